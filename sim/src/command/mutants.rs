//! `mutants`: mutation testing of the checker. Each protocol rule is disabled in turn, and the invariants alone must detect it.

mod entry;
mod scenarios;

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
use entry::Entry;

/// The arguments of `mutants`.
#[derive(Args)]
pub(crate) struct Mutants {
    /// The number of seeds to try on each rule. With 0, only the scenarios of the rules are run.
    #[arg(long, default_value_t = 300)]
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
    /// Only rules that have their own scenario, most of them because random runs rarely depend on them.
    #[arg(long, conflicts_with = "only_quick")]
    only_rare: bool,
    /// Only the mutants that must be detected: no rule that only a scripted test finds, and redundant rules only in pairs.
    #[arg(long, conflicts_with_all = ["only_quick", "only_rare"])]
    only_necessary: bool,
    /// Only the rules given with `--without`, each on its own.
    #[command(flatten)]
    given: Given,
}

/// A protocol that lacks a rule.
struct Mutant {
    entry: Entry,
    /// The partner of that rule, if it is disabled too.
    partner: Option<Rule>,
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

        let mut by_profile: BTreeMap<String, Vec<Mutant>> = BTreeMap::new();
        for mutant in self.mutants()? {
            by_profile.entry(mutant.entry.profile.name()).or_default().push(mutant);
        }

        let mut missed = Vec::new();
        let mut failing = 0;
        for (profile, mutants) in by_profile {
            let runs = self.given.or_profile(mutants[0].entry.profile);
            let clean = self.findings(&runs, &[], &Findings::default())?;
            println!("{:<34}  {clean}", format!("nothing, in {profile}"));
            failing += clean.seeds.len();
            for mutant in mutants {
                if !self.try_mutant(&runs, &mutant, &clean)? {
                    missed.push(mutant.name());
                }
            }
        }

        if missed.is_empty() && failing == 0 {
            println!("PASSED the absence of every necessary rule that was tried was detected");
            return Ok(0);
        }
        println!("FAILED undetected: {missed:?}; seeds that fail with all rules enabled: {failing}");
        Ok(1)
    }

    /// Prints what detects a mutant, and returns whether that is what its entry claims.
    fn try_mutant(&self, runs: &Given, mutant: &Mutant, clean: &Findings) -> Result<bool, Wrong> {
        let findings = self.findings(runs, &mutant.rules(), clean)?;
        println!("{:<34}  {findings}", mutant.name());

        // The scenario is run even if a seed has detected the mutant, or it could become useless unnoticed.
        if !self.only_quick
            && mutant.partner == mutant.entry.partner
            && let Some(text) = mutant.entry.scenario
        {
            let result = mutant.violated_in(text.parse()?);
            match &result {
                Ok(invariant) => println!("    its scenario violates {invariant}"),
                Err(reason) => println!("    its scenario shows nothing: {reason}"),
            }
            return Ok(result.is_ok());
        }
        if findings.seeds.is_empty()
            && mutant.partner.is_none()
            && let Some(excuse) = mutant.entry.excuse()
        {
            println!("    {excuse}");
            return Ok(true);
        }
        Ok(!findings.seeds.is_empty())
    }

    /// Returns the mutants that the options select: rules on their own, and pairs of redundant rules.
    fn mutants(&self) -> Result<Vec<Mutant>, Wrong> {
        let mut mutants: Vec<Mutant> = Vec::new();
        for rule in Rule::ALL {
            let entry = Entry::of(rule)?;
            let alone = Mutant { entry, partner: None };
            let with_partner = Mutant { entry, partner: entry.partner };
            if !self.given.without.is_empty() {
                mutants.extend(self.given.without.contains(&rule).then_some(alone));
            } else if self.only_quick {
                mutants.extend(entry.is_quick.then_some(alone));
            } else if self.only_rare {
                mutants.extend(entry.scenario.is_some().then_some(with_partner));
            } else {
                if !self.only_necessary || entry.excuse().is_none() {
                    mutants.push(alone);
                }
                // Two rules that name each other are one pair.
                if let Some(partner) = entry.partner
                    && !mutants.iter().any(|earlier| earlier.rules() == [partner, rule])
                {
                    mutants.push(with_partner);
                }
            }
        }
        Ok(mutants)
    }

    /// Runs the seeds without these rules. Invariants that also fail with all rules enabled are ignored.
    fn findings(&self, runs: &Given, without: &[Rule], clean: &Findings) -> Result<Findings, Wrong> {
        let mut given = runs.clone();
        let began = Stopwatch::start();
        given.without = without.to_vec();
        let mut findings = Findings::default();
        let scenario = |seed| given.scenario(Some(seed)).map_err(|error| error.to_string());
        crew::run_all(crew::cores(), self.from..self.from + self.seeds, scenario, |seed, ended| {
            findings.add(seed, &ended.verdict, clean);
            without.is_empty() || !self.first || findings.seeds.is_empty()
        })?;
        findings.took = began.elapsed();
        Ok(findings)
    }
}

impl Mutant {
    fn rules(&self) -> Vec<Rule> {
        std::iter::once(self.entry.rule).chain(self.partner).collect()
    }

    fn name(&self) -> String {
        let names: Vec<String> = self.rules().iter().map(|rule| format!("{rule:?}")).collect();
        names.join("+")
    }

    /// Returns the invariant that this mutant violates in a scenario that otherwise passes, or else what has happened.
    fn violated_in(&self, mut scenario: Scenario) -> Result<&'static str, String> {
        let intact = scenario.run();
        if intact.verdict != Verdict::Passed {
            return Err(format!("with all rules enabled: {}", intact.headline()));
        }

        scenario.cluster.without.extend(self.rules().iter().map(|rule| format!("{rule:?}")));
        let ran = scenario.run();
        match self.entry.invariant {
            Some(expected) if ran.violations.iter().any(|violation| violation.invariant == expected) => Ok(expected),
            Some(expected) => Err(format!("{expected} holds: {}", ran.headline())),
            None => ran.verdict.broken().ok_or_else(|| ran.headline()),
        }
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
