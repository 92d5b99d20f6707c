//! `mutants`: the test of the tester. Each rule of the protocols is taken out, and the invariants alone must notice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use clap::Args;
use haulout::proto::Rule;
use haulout_sim::scenario::span;
use haulout_sim::wall::Stopwatch;
use haulout_sim::{Scenario, Verdict, crew};

use super::Wrong;
use super::args::Given;

/// The arguments of `mutants`.
#[derive(Args)]
pub(crate) struct Mutants {
    /// How many seeds are tried on each rule.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Goes on to the next rule as soon as a seed has found one.
    #[arg(long)]
    first: bool,
    /// Only rules that are found within few seeds: a short form, which shows that failures are seen at all.
    #[arg(long)]
    only_quick: bool,
    /// Only rules that few seeds depend on, each of which has a scenario of its own.
    #[arg(long, conflicts_with = "only_quick")]
    only_rare: bool,
    /// Only the rules given with `--without`, each on its own.
    #[command(flatten)]
    given: Given,
}

/// Rules without which no promise is broken, and why.
const HARMLESS: &[(Rule, &str)] = &[
    (
        Rule::LastRunLeaves,
        "it takes a child that moves to a node of the first release and back before the next sync, which few runs have",
    ),
    (
        Rule::EndsAreAsked,
        "a watcher is told that a child is gone and not how it has ended, as when its last node is lost",
    ),
    (
        Rule::NewLifeEndsOutcome,
        "a watcher is told the outcome of an earlier life, with its epoch, as by a member that was cut off",
    ),
    (
        Rule::LatenessDelaysExcuses,
        "a child runs twice for a moment on nodes that are slower than confirm_timeout, which is a fault",
    ),
    (Rule::CallsAwaitLaterRun, "a call is answered by a run that is about to yield, as in any partition"),
    (Rule::PauseHoldsRequests, "the same after a pause, for callers that have not declared the node down"),
    (Rule::BacklogHoldsRequests, "replies pile up in memory"),
    (Rule::LeaveDrainsCalls, "calls in flight end as in doubt, which is true"),
    (Rule::DownEndsCalls, "few runs have a member that replies within a second of being declared down"),
    (Rule::BusyAreAskedOnce, "a bulk of starts on a scarce processor takes longer"),
    (Rule::LateAnswersTeach, "the same"),
    (Rule::LatenessThinsAsks, "the same for a bulk of moves"),
    (Rule::ParcelsAreRepeated, "children of a set that were lost on their way start after the next exchange"),
    (Rule::SequelsOnlyToReaders, "a node of the first release refuses them, which is as if they were lost"),
    (Rule::StopOnlyWhenAsked, "a child that moves stops before its successor may start: it runs nowhere for longer"),
    (
        Rule::ClaimsAreHints,
        "a release that was lost blocks the start until the next exchange: the child runs nowhere for longer",
    ),
    (
        Rule::ExchangeTable,
        "a death that a member missed is found by its own probes: members agree later, within the bound for healing",
    ),
    (
        Rule::ReplacedIsNotGone,
        "of two starts of one id either may win; both are lost only if the node with the winner dies right then",
    ),
    (
        Rule::BuddyMessages,
        "a suspect that is not told may be given up under loss though it lives: a false death, which only a fault leads \
         to, and which the rules for rejoining heal",
    ),
    (
        Rule::ReplayWindow,
        "every rule holds when any packet arrives again at any time; what counts once is only cheaper and says less",
    ),
    (
        Rule::LivesProveThemselves,
        "a former life that is taken for a member is given up a few seconds later, and nothing runs on it",
    ),
    (
        Rule::DeafAccusesNobody,
        "healthy members take new identities because of a node that hears nobody: false deaths, which only a fault leads to, \
         and which the rules for rejoining heal",
    ),
    (
        Rule::SilenceIsConfirmed,
        "a node that hears nothing itself gives healthy members up sooner: false deaths, which only a fault leads to, and \
         which the rules for rejoining heal",
    ),
    (
        Rule::PauseRenewsSuspicions,
        "a node that was cut off and then stood still gives up the only other one too soon: a false death, which only a \
         fault leads to, and which the rules for rejoining heal",
    ),
    (
        Rule::PauseAsks,
        "a node that was given up while it stood still hears of it from whoever it talks to next, up to some seconds later",
    ),
    (Rule::PauseRestartsDoubts, "as without PauseRenewsSuspicions, some questions later"),
    (
        Rule::PauseRestartsWait,
        "a newcomer that stood still before it heard of anybody runs its start-up children beside others until it does: \
         strangers whom a fault kept apart",
    ),
    (
        Rule::PauseEndsLooks,
        "a member that was cut off from two others is taken for crashed although it is back: a false death, which only a \
         fault leads to, and which the rules for rejoining heal",
    ),
    (
        Rule::DatagramsBeforeJoin,
        "a newcomer that nobody hears is asked before every start until it is given up: children start late",
    ),
    (Rule::DiallersAreHeard, "the same; besides, whoever visits its seeds first needs it not"),
    (Rule::FewAreTried, "a host that can start no child interrupts more of them when it joins, each for a moment"),
    (
        Rule::TroubleStays,
        "a child that can't start anywhere is tried on one node after the other: it runs nowhere either way",
    ),
    (
        Rule::AbsencesAreTold,
        "of two nodes that are restarted at once, the first that is back may start a child of the other one: it moves once more",
    ),
    (
        Rule::DependenciesGoFirst,
        "it takes more called children at once than the reserve holds, which no random run has",
    ),
    (Rule::RetriesYield, "a new child waits longer for a start slot"),
    (Rule::SuccessorsAreOfAnotherVersion, "children move more often in a rollback"),
    (Rule::OneLateMemberIsNoOverload, "a second pause is noticed later, within the bound for healing"),
    (Rule::HeartbeatsAreExpectedSoon, "the same"),
    (Rule::UnusableSeedsAreAwaited, "it takes a seed with an IPv6 address, which no random run has"),
    (Rule::RestartsRaiseNoAlarm, "a new process logs a warning that is not true"),
    (Rule::StateIsChunked, "nodes act as those of 0.1.1, and no random run has a state above 1 MiB"),
    (Rule::StateHasWindow, "it takes megabytes of state to delay a heartbeat, which no random run has"),
    (Rule::ProgressResetsStateTimeout, "no transfer of a random run takes as long as state_timeout"),
    (Rule::StopsArePaced, "children that move are down for longer"),
    (Rule::AsksArePaced, "more asks are sent"),
    (Rule::StateIsAnnounced, "it takes a leave that times out in a transfer without a fault, which few runs have"),
    (Rule::StateSenderIsAwaited, "a state is lost to a pause, which is a fault"),
    (Rule::StateTimeoutNeedsAsks, "the same"),
    (Rule::StateIsOfferedAgain, "it takes a move that is called off and then a failed start, which few runs have"),
    (Rule::UnreadableStateIsDropped, "no random run has a state that does not decode"),
    (
        Rule::StateFollowsRecord,
        "it takes a rollback of a list or two equal starts at once, which few runs with states have",
    ),
    (Rule::SurvivorHasNewestState, "it takes a duplicate that never comes up, which few runs have"),
    (Rule::MembersAreAwaited, "the first nodes run everything until the others have come, and nothing runs twice"),
    (
        Rule::MostLiveToReplace,
        "a few that share a broken network take more of the others for crashed before they would give them up anyway: false \
         deaths, which only a fault leads to, and which the rules for rejoining heal",
    ),
];

/// Rules of which either keeps a promise alone, and why. Both taken out together must be missed.
const TOGETHER: &[(Rule, Rule, &str)] = &[
    (
        Rule::FreeExpires,
        Rule::PauseVoidsRounds,
        "whoever stood still forgets its permissions; whoever is cut off can talk to nobody, so that its run is a \
         duplicate of a partition",
    ),
    (Rule::PauseVoidsRounds, Rule::FreeExpires, "permissions expire before anybody may take over"),
    (
        Rule::RejoinVoidsRounds,
        Rule::FreeExpires,
        "whoever was declared down was silent for longer than its permissions live",
    ),
    (Rule::Challenge, Rule::YieldToLaterRun, "of two runs the earlier one yields as soon as it hears of the other"),
    (Rule::YieldToLaterRun, Rule::Challenge, "the owner asks whoever else runs its child to stop"),
];

/// Rules that few random runs depend on, each with a scenario that does. It is tried if no seed finds the rule.
const RARE: &[(Rule, &str)] = &[
    (Rule::KnownSeedsAreVisited, include_str!("../../regressions/name-service-falls-silent.toml")),
    (Rule::WhoSpeaksIsProbed, include_str!("../../regressions/heard-at-the-end-of-a-crash-check.toml")),
    (Rule::IndirectRemovalsCount, include_str!("../../regressions/start-after-indirect-removal.toml")),
    (Rule::WinnerCountsOn, include_str!("../../regressions/concurrent-starts-with-one-birth.toml")),
    (Rule::RelistAfterSync, include_str!("../../regressions/terminate-during-a-stalled-pull.toml")),
    (Rule::RefusalExpires, include_str!("../../regressions/stale-refusal.toml")),
    (Rule::CalledChildrenStart, include_str!("../../regressions/init-calls-a-sibling.toml")),
];

/// Rules that a few seeds find.
const QUICK: &[Rule] = &[
    Rule::Ask,
    Rule::AskAll,
    Rule::FreeOnlyWhenStopped,
    Rule::OnlyAnswersCount,
    Rule::CompletedIsDone,
    Rule::DownVoidsClaims,
    Rule::RestartRaisesEpoch,
    Rule::UpdateEndsRun,
    Rule::HigherBirthWins,
    Rule::TiesByDot,
    Rule::RemovedStaysRemoved,
    Rule::ExchangeRemoves,
    Rule::SeenAsRanges,
    Rule::CrashIsSilent,
    Rule::CrashIsRefused,
    Rule::CrashHasTwoWitnesses,
    Rule::ScopesAreNamed,
];

/// In how many seeds which invariant was broken.
#[derive(Default)]
struct Findings {
    by: BTreeMap<&'static str, u64>,
    seeds: BTreeSet<u64>,
    tried: u64,
    took: Duration,
}

impl Mutants {
    /// Fails if the seeds are not clean with every rule in place, or if a rule that keeps a promise was not missed.
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        // A mutant that panics is counted; hundreds of backtraces would hide the table.
        std::panic::set_hook(Box::new(|_| {}));
        println!("{:<34}  {:>5}  {:>5}  {:>5}  {:>7}  broken", "taken out", "found", "tried", "first", "wall");
        let clean = self.findings(&[], &Findings::default())?;
        println!("{:<34}  {clean}", "nothing");
        let mut missed = Vec::new();
        for mutant in self.mutants() {
            let findings = self.findings(&mutant, &clean)?;
            let name: Vec<String> = mutant.iter().map(|rule| format!("{rule:?}")).collect();
            println!("{:<34}  {findings}", name.join("+"));
            if findings.seeds.is_empty() && !self.excused(&mutant) {
                missed.push(name.join("+"));
            }
        }
        if missed.is_empty() && clean.seeds.is_empty() {
            println!("PASSED every rule that keeps a promise was missed");
            return Ok(0);
        }
        println!("FAILED not found: {missed:?}; found with every rule in place: {}", clean.seeds.len());
        Ok(1)
    }

    /// Every rule on its own, then those together of which one would do.
    fn mutants(&self) -> Vec<Vec<Rule>> {
        if !self.given.without.is_empty() {
            return self.given.without.iter().map(|&rule| vec![rule]).collect();
        }
        if self.only_quick {
            return QUICK.iter().map(|&rule| vec![rule]).collect();
        }
        if self.only_rare {
            return RARE.iter().map(|&(rule, _)| vec![rule]).collect();
        }
        let alone = Rule::ALL.iter().map(|&rule| vec![rule]);
        let together = TOGETHER.iter().filter(|(rule, other, _)| {
            let mirrored = TOGETHER.iter().any(|(a, b, _)| (a, b) == (other, rule));
            !mirrored || (*rule as u64) < *other as u64
        });
        alone.chain(together.map(|&(rule, other, _)| vec![rule, other])).collect()
    }

    /// Whether it was to be expected that nothing is broken; says why.
    fn excused(&self, mutant: &[Rule]) -> bool {
        let [rule] = mutant else { return false };
        let harmless = HARMLESS.iter().filter(|(harmless, _)| harmless == rule);
        let why: Vec<String> = harmless
            .map(|(_, why)| format!("breaks no promise: {why}"))
            .chain(
                TOGETHER
                    .iter()
                    .filter(|(one, ..)| one == rule)
                    .map(|(_, other, why)| format!("{other:?} keeps the promise too: {why}")),
            )
            .collect();
        why.iter().for_each(|why| println!("    {why}"));
        !why.is_empty()
    }

    /// What comes of the seeds without these rules. What is broken with every rule in place says nothing.
    fn findings(&self, without: &[Rule], clean: &Findings) -> Result<Findings, Wrong> {
        let began = Stopwatch::start();
        let mut given = self.given.clone();
        given.without = without.to_vec();
        let mut findings = Findings::default();
        let scenario = |seed| given.scenario(Some(seed)).map_err(|error| error.to_string());
        crew::run_all(crew::cores(), self.from..self.from + self.seeds, scenario, |seed, ended| {
            findings.add(seed, &ended.verdict, clean);
            without.is_empty() || !self.first || findings.seeds.is_empty()
        })?;
        if let Some((rule, text)) = RARE.iter().find(|(rule, _)| without == [*rule] && findings.seeds.is_empty()) {
            let mut scenario: Scenario = text.parse()?;
            scenario.cluster.without.push(format!("{rule:?}"));
            findings.add(scenario.seed, &scenario.run().verdict, clean);
        }
        findings.took = began.elapsed();
        Ok(findings)
    }
}

impl Findings {
    fn add(&mut self, seed: u64, verdict: &Verdict, clean: &Findings) {
        self.tried += 1;
        if let Some(invariant) = verdict.broken().filter(|name| !clean.by.contains_key(name)) {
            *self.by.entry(invariant).or_default() += 1;
            self.seeds.insert(seed);
        }
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.seeds.first().map_or("-".into(), |seed| seed.to_string());
        let wall = span::format(Duration::from_secs(self.took.as_secs()));
        write!(f, "{:>5}  {:>5}  {first:>5}  {wall:>7}  ", self.seeds.len(), self.tried)?;
        let by: Vec<String> = self.by.iter().map(|(invariant, seeds)| format!("{invariant} {seeds}")).collect();
        f.write_str(&by.join(", "))
    }
}
