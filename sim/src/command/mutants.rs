//! `mutants`: mutation testing of the checker. Each protocol rule is disabled in turn, and the invariants alone must detect it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use clap::Args;
use haulout::proto::{Rule, Rules};
use haulout_sim::scenario::span;
use haulout_sim::trace::TraceText;
use haulout_sim::wall::Stopwatch;
use haulout_sim::{Scenario, Verdict, Violation, crew, on_demand, plans};

use super::Wrong;
use super::args::Given;

/// The arguments of `mutants`.
#[derive(Args)]
pub(crate) struct Mutants {
    /// The number of seeds to try on each rule.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Moves on to the next rule as soon as one seed has detected the mutant.
    #[arg(long)]
    first: bool,
    /// Only rules that few seeds suffice to detect: a quick test that failures are seen at all.
    #[arg(long)]
    only_quick: bool,
    /// Only rules that random runs rarely depend on. Each has its own scenario.
    #[arg(long, conflicts_with = "only_quick")]
    only_rare: bool,
    /// Only the rules given with `--without`, each on its own.
    #[command(flatten)]
    given: Given,
}

/// Rules whose absence violates no invariant, with the reason.
const HARMLESS: &[(Rule, &str)] = &[
    (Rule::LastRunLeaves, "needs a child that moves to a 0.1.0 node and back before the next sync, which is rare"),
    (Rule::EndsAreAsked, "a watcher learns that a child is gone but not how it ended, as when its last node is lost"),
    (
        Rule::NewLifeEndsOutcome,
        "a watcher receives the outcome and epoch of an earlier version, as it could from a cut-off member",
    ),
    (
        Rule::LatenessDelaysExcuses,
        "a child briefly runs twice on nodes that are slower than confirm_timeout, which is a fault",
    ),
    (Rule::CallsAwaitLaterRun, "a call is answered by a run that is about to yield, as in any partition"),
    (
        Rule::PauseHoldsRequests,
        "after a pause, a run that is about to yield answers callers that have not declared its node down",
    ),
    (
        Rule::UnmergedAsksCount,
        "needs a lost record, and a first call on that member before it is sent again, which is rare",
    ),
    (Rule::StaleRunsRemoveNothing, "after a pause, a child that is in use restarts once, as it may after any fault"),
    (Rule::BacklogHoldsRequests, "replies pile up in memory"),
    (Rule::LeaveDrainsCalls, "calls in flight end as in doubt, which is true"),
    (Rule::LeaveAwaitsWelcomedCallers, "as without LeaveDrainsCalls"),
    (Rule::HandshakesKeepTheirKeys, "as without LeaveDrainsCalls"),
    (Rule::MovesAwaitReplies, "as without LeaveDrainsCalls"),
    (Rule::LargeWinnersAreSent, "the child starts 0.4 s later"),
    (Rule::CallersCheckTheirVersion, "a call waits for the next exchange, and may fail as undelivered"),
    (Rule::DownEndsCalls, "few runs have a member that replies within a second of being declared down"),
    (Rule::BusyAreAskedOnce, "a batch of starts takes longer under CPU contention"),
    (Rule::LateAnswersTeach, "a batch of starts takes longer under CPU contention"),
    (Rule::LatenessThinsAsks, "a batch of moves takes longer under CPU contention"),
    (Rule::ParcelsAreRepeated, "children of a set whose records were lost start after the next exchange"),
    (Rule::SequelsOnlyToReaders, "a 0.1.0 node rejects deltas, which is equivalent to losing them"),
    (Rule::StopOnlyWhenAsked, "a child that moves stops before its successor may start, so it is down for longer"),
    (Rule::ClaimsAreHints, "a lost release blocks the start until the next exchange, so the child is down for longer"),
    (
        Rule::ExchangeTable,
        "a member's own probes find a death that it missed, so members agree later, but within the healing bound",
    ),
    (
        Rule::ReplacedIsNotGone,
        "either of two starts of one id may win; both are lost only if the winner's node dies at that moment",
    ),
    (
        Rule::BuddyMessages,
        "a live suspect that is not notified may be declared down under loss; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::ReplayWindow,
        "every rule tolerates any replay at any time; dropping replays only saves work and reveals less",
    ),
    (
        Rule::LivesProveThemselves,
        "an old instance that is mistaken for a member is declared down a few seconds later, and nothing runs on it",
    ),
    (
        Rule::DeafAccusesNobody,
        "a node that receives nothing makes healthy members renew their identity; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::SilenceIsConfirmed,
        "a node that receives nothing declares healthy members down sooner; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::PauseRenewsSuspicions,
        "a node that was cut off and then paused declares its only peer down too soon; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::PauseAsks,
        "a node that was declared down while paused learns of it from its next peer, up to a few seconds later",
    ),
    (Rule::PauseRestartsDoubts, "as without PauseRenewsSuspicions, but a few probes later"),
    (
        Rule::PauseRestartsWait,
        "a new node that pauses before it finds a peer duplicates start-up children until it does, which the fault excuses",
    ),
    (
        Rule::PauseEndsLooks,
        "a member that was cut off from two others is declared crashed after its return; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::DatagramsBeforeJoin,
        "every start round waits for an unreachable new node until it is declared down, so children start late",
    ),
    (Rule::DiallersAreHeard, "as without DatagramsBeforeJoin; a node that visits its seeds first does not need it"),
    (Rule::FewAreTried, "a host that can start no child briefly interrupts more of them when it joins"),
    (
        Rule::TroubleStays,
        "a child that can't start anywhere is tried on one node after another, and is down either way",
    ),
    (
        Rule::AbsencesAreTold,
        "of two nodes that are restarted at once, the first to return may start a child of the other, which costs one more move",
    ),
    (Rule::DependenciesGoFirst, "needs more called children at once than the reserve holds, which no random run has"),
    (Rule::RetriesYield, "a new child waits longer for a start slot"),
    (Rule::SuccessorsAreOfAnotherVersion, "children move more often in a rollback"),
    (Rule::OneLateMemberIsNoOverload, "a second pause is detected later, but within the healing bound"),
    (Rule::HeartbeatsAreExpectedSoon, "as without OneLateMemberIsNoOverload"),
    (Rule::UnusableSeedsAreAwaited, "needs a seed with an IPv6 address, which no random run has"),
    (Rule::RestartsRaiseNoAlarm, "a new process logs a false warning"),
    (Rule::StateIsChunked, "nodes behave like 0.1.1, and no random run has a state above 1 MiB"),
    (Rule::StateHasWindow, "needs megabytes of state to delay a heartbeat, which no random run has"),
    (Rule::ProgressResetsStateTimeout, "no transfer of a random run takes as long as state_timeout"),
    (Rule::StopsArePaced, "children that move are down for longer"),
    (Rule::AsksArePaced, "more start permission requests are sent"),
    (Rule::StateIsAnnounced, "needs a leave that times out during a transfer without a fault, which is rare"),
    (Rule::StateSenderIsAwaited, "a state is lost to a pause, which is a fault"),
    (Rule::StateTimeoutNeedsAsks, "a state is lost to a pause, which is a fault"),
    (Rule::StateIsOfferedAgain, "needs a cancelled move followed by a failed start, which is rare"),
    (Rule::UnreadableStateIsDropped, "no random run has a state that does not decode"),
    (
        Rule::StateFollowsRecord,
        "needs a rollback of a list or two equal concurrent starts, which is rare in runs with state",
    ),
    (Rule::SurvivorHasNewestState, "needs a duplicate that never finishes starting, which is rare"),
    (Rule::SavingStopsArePaced, "children that save when they stop are down for longer"),
    (Rule::FailedChildrenTakeNoRoom, "no random run has on-demand children that fail"),
    (Rule::AwaitedStartsExceedLimit, "no random run has on-demand children that call each other"),
    (Rule::KindsDoNotMix, "no random run has on-demand children of two types"),
    (Rule::DeletesEndLaterRuns, "no random run deletes a child"),
    (Rule::MembersAreAwaited, "the first nodes run everything until the others join, and nothing runs twice"),
    (
        Rule::MostLiveToReplace,
        "a few nodes with a broken network declare more of the others crashed, ahead of SWIM; this needs a fault, and rejoining heals it",
    ),
];

/// Pairs of redundant rules, with the reason. Either one upholds the invariant alone, but disabling both must be detected.
const TOGETHER: &[(Rule, Rule, &str)] = &[
    (
        Rule::FreeExpires,
        Rule::PauseVoidsRounds,
        "a paused node discards its permissions, and a run on a cut-off node is a duplicate that the partition excuses",
    ),
    (Rule::PauseVoidsRounds, Rule::FreeExpires, "permissions expire before any node may take over"),
    (
        Rule::RejoinVoidsRounds,
        Rule::FreeExpires,
        "a node that was declared down was silent for longer than its permissions last",
    ),
    (Rule::Challenge, Rule::YieldToLaterRun, "the earlier of two runs yields as soon as its node learns of the other"),
    (Rule::YieldToLaterRun, Rule::Challenge, "the owner asks any other node that runs its child to stop it"),
];

/// Rules that few random runs depend on, each with a scenario that does. The scenario is tried if no seed detects the mutant.
const RARE: &[(Rule, &str)] = &[
    (Rule::KnownSeedsAreVisited, include_str!("../../regressions/name-service-falls-silent.toml")),
    (Rule::WhoSpeaksIsProbed, include_str!("../../regressions/heard-at-the-end-of-a-crash-check.toml")),
    (Rule::IndirectRemovalsCount, include_str!("../../regressions/start-after-indirect-removal.toml")),
    (Rule::WinnerCountsOn, include_str!("../../regressions/concurrent-starts-with-one-birth.toml")),
    (Rule::RelistAfterSync, include_str!("../../regressions/terminate-during-a-stalled-pull.toml")),
    (Rule::RefusalExpires, include_str!("../../regressions/stale-refusal.toml")),
    (Rule::CalledChildrenStart, include_str!("../../regressions/init-calls-a-sibling.toml")),
    (Rule::LeaseCountsFromSending, include_str!("../../regressions/store-answers-late-before-a-pause.toml")),
    (Rule::LeaseHasMargin, include_str!("../../regressions/store-clocks-drift-apart.toml")),
    (Rule::ExpiryCountsFromArrival, include_str!("../../regressions/store-request-late-before-a-pause.toml")),
    (Rule::RenewalsAreOrdered, include_str!("../../regressions/store-renewal-is-replayed.toml")),
    (Rule::ReleaseAwaitsCommit, include_str!("../../regressions/store-job-ends-while-writes-fail.toml")),
    (Rule::LoadRespectsLock, include_str!("../../regressions/store-ordinary-version-loads.toml")),
    (Rule::OwnersNeedLease, include_str!("../../regressions/store-owner-without-a-lease.toml")),
    (Rule::OneStorePerScope, include_str!("../../regressions/store-of-another-cluster.toml")),
    (Rule::DurableAwaitsBackfill, include_str!("../../regressions/store-is-added-before-a-full-stop.toml")),
    (Rule::LastNodeRepairsStore, include_str!("../../regressions/store-is-added-during-a-full-stop.toml")),
    (Rule::SupersededJobsComplete, include_str!("../../regressions/store-job-ends-as-it-is-superseded.toml")),
    (Rule::RefusalOutlastsResets, include_str!("../../regressions/resets-hide-a-refusal.toml")),
    (Rule::PausedChildrenAreNotStuck, include_str!("../../regressions/pause-during-a-leave.toml")),
];

/// Rules whose absence is detected within a few seeds.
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
    Rule::RepliesAwaitCommit,
    Rule::CommandsReadFirst,
    Rule::LockIsExclusive,
    Rule::SavesAreFenced,
    Rule::MovesAwaitStore,
    Rule::EndedChildIsStartedAgain,
    Rule::OnDemandIsLimited,
    Rule::LostStreamsFail,
    Rule::DrainedNodesAreNotAwaited,
];

/// Whether a rule has an effect only in a scope with a store. Such rules are tried with the store profile.
fn is_of_store(rule: Rule) -> bool {
    is_among(rule, Rule::StoreRemembersRemovals, Rule::OneStorePerScope)
        || is_among(rule, Rule::ProgressIsNoTimeout, Rule::StoreFailuresAreDeclined)
}

/// Whether a rule concerns only on-demand children and streams.
fn is_of_on_demand(rule: Rule) -> bool {
    is_among(rule, Rule::EndedChildIsStartedAgain, Rule::LostStreamsFail)
        || is_among(rule, Rule::FailedChildrenTakeNoRoom, Rule::DeletesEndLaterRuns)
}

/// Whether a rule concerns only what operators do.
fn is_of_operators(rule: Rule) -> bool {
    is_among(rule, Rule::PlansKeepStayingChildren, Rule::RestartNeedsOwner)
}

fn is_among(rule: Rule, first: Rule, last: Rule) -> bool {
    (first as usize..=last as usize).contains(&(rule as usize))
}

/// The runs in which a mutant is looked for.
enum Runs {
    Scenarios(Box<Given>),
    /// An experiment with a generator of its own, which returns the first violation of a seed.
    Own(fn(u64, Rules) -> Option<Violation>),
}

/// How many seeds violated each invariant.
#[derive(Default)]
struct Findings {
    by: BTreeMap<&'static str, u64>,
    seeds: BTreeSet<u64>,
    tried: u64,
    took: Duration,
}

impl Mutants {
    /// Fails if a seed fails with all rules enabled, or if the absence of a necessary rule goes undetected.
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        // Panics of mutants are counted. Hundreds of backtraces would hide the table.
        std::panic::set_hook(Box::new(|_| {}));
        println!("{:<34}  {:>5}  {:>5}  {:>5}  {:>7}  violated", "disabled", "found", "tried", "first", "wall");
        let (mut missed, mut failing) = (Vec::new(), 0);
        let (on_demand, others): (Vec<_>, Vec<_>) = self.mutants().into_iter().partition(|it| is_of_on_demand(it[0]));
        let (of_store, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| is_of_store(it[0]));
        let (of_operators, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| is_of_operators(it[0]));
        let first_on_demand = |seed, rules| on_demand::run(seed, rules, TraceText::Off).violations.into_iter().next();
        for (name, runs, mutants) in [
            ("nothing", Runs::Scenarios(self.given.clone().into()), others),
            ("nothing, with a store", Runs::Scenarios(self.given.with_store().into()), of_store),
            ("nothing, on demand", Runs::Own(first_on_demand), on_demand),
            ("nothing, with an operator", Runs::Own(|seed, rules| plans::run(seed, rules).violation), of_operators),
        ] {
            if !mutants.is_empty() {
                let clean = self.findings(&runs, &[], &Findings::default())?;
                println!("{name:<34}  {clean}");
                failing += clean.seeds.len();
                missed.extend(self.undetected(&runs, mutants, &clean)?);
            }
        }
        if missed.is_empty() && failing == 0 {
            println!("PASSED the absence of every necessary rule was detected");
            return Ok(0);
        }
        println!("FAILED undetected: {missed:?}; seeds that fail with all rules enabled: {failing}");
        Ok(1)
    }

    /// Tries these mutants, and returns the names of those that should have been detected.
    fn undetected(&self, runs: &Runs, mutants: Vec<Vec<Rule>>, clean: &Findings) -> Result<Vec<String>, Wrong> {
        let mut missed = Vec::new();
        for mutant in mutants {
            let findings = self.findings(runs, &mutant, clean)?;
            let name: Vec<String> = mutant.iter().map(|rule| format!("{rule:?}")).collect();
            println!("{:<34}  {findings}", name.join("+"));
            if findings.seeds.is_empty() && !self.excused(&mutant) {
                missed.push(name.join("+"));
            }
        }
        Ok(missed)
    }

    /// Returns every rule on its own, then the pairs of redundant rules.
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

    /// Whether this mutant is expected to go undetected. Prints the reason.
    fn excused(&self, mutant: &[Rule]) -> bool {
        let [rule] = mutant else { return false };
        let harmless = HARMLESS.iter().filter(|(harmless, _)| harmless == rule);
        let why: Vec<String> = harmless
            .map(|(_, why)| format!("violates no invariant: {why}"))
            .chain(
                TOGETHER
                    .iter()
                    .filter(|(one, ..)| one == rule)
                    .map(|(_, other, why)| format!("{other:?} upholds the invariant too: {why}")),
            )
            .collect();
        why.iter().for_each(|why| println!("    {why}"));
        !why.is_empty()
    }

    /// Runs the seeds without these rules. Invariants that also fail with all rules enabled are ignored.
    fn findings(&self, runs: &Runs, without: &[Rule], clean: &Findings) -> Result<Findings, Wrong> {
        let mut given = match runs {
            Runs::Scenarios(given) => Given::clone(given),
            Runs::Own(run) => return Ok(self.own_findings(*run, without, clean)),
        };
        let began = Stopwatch::start();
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

    fn own_findings(&self, run: fn(u64, Rules) -> Option<Violation>, without: &[Rule], clean: &Findings) -> Findings {
        let (began, mut findings) = (Stopwatch::start(), Findings::default());
        let rules = without.iter().fold(Rules::default(), |rules, rule| rules.and(*rule));
        let work = |seed| run(seed, rules);
        crew::each(crew::cores(), self.from..self.from + self.seeds, work, |seed, violation| {
            findings.add(seed, &violation.map_or(Verdict::Passed, Verdict::Failed), clean);
            without.is_empty() || !self.first || findings.seeds.is_empty()
        });
        Findings { took: began.elapsed(), ..findings }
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
