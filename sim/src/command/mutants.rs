//! `mutants`: mutation testing of the checker. Each protocol rule is disabled in turn, and the invariants alone must detect it.

mod expectations;
mod profiles;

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
use expectations::{HARMLESS, QUICK, RARE, TOGETHER};
use profiles::PROFILES;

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
    /// Only the mutants that must be detected: no harmless rule, and redundant rules only in pairs.
    #[arg(long, conflicts_with_all = ["only_quick", "only_rare"])]
    only_necessary: bool,
    /// Only the rules given with `--without`, each on its own.
    #[command(flatten)]
    given: Given,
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

        let mut missed = Vec::new();
        let mut failing = 0;
        for (profile, rules) in PROFILES {
            let mutants: Vec<_> = self.mutants().into_iter().filter(|mutant| rules.contains(&mutant[0])).collect();
            let name = format!("nothing, in {}", profile.name());
            let runs = self.given.or_profile(profile);
            if !mutants.is_empty() {
                let clean = self.findings(&runs, &[], &Findings::default())?;
                println!("{name:<34}  {clean}");
                failing += clean.seeds.len();
                missed.extend(self.undetected(&runs, mutants, &clean)?);
            }
        }

        if missed.is_empty() && failing == 0 {
            println!("PASSED the absence of every necessary rule that was tried was detected");
            return Ok(0);
        }
        println!("FAILED undetected: {missed:?}; seeds that fail with all rules enabled: {failing}");
        Ok(1)
    }

    /// Tries these mutants, and returns the names of those that should have been detected.
    fn undetected(&self, runs: &Given, mutants: Vec<Vec<Rule>>, clean: &Findings) -> Result<Vec<String>, Wrong> {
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
            return RARE.iter().map(|&(rule, _)| with_partner(rule)).collect();
        }
        let alone =
            Rule::ALL.iter().filter(|rule| !self.only_necessary || excuse(**rule).is_none()).map(|&rule| vec![rule]);
        let together = TOGETHER.iter().filter(|(rule, other, _)| {
            let mirrored = TOGETHER.iter().any(|(a, b, _)| (a, b) == (other, rule));
            !mirrored || (*rule as u64) < *other as u64
        });
        alone.chain(together.map(|&(rule, other, _)| vec![rule, other])).collect()
    }

    /// Whether this mutant is expected to go undetected. Prints the reason.
    fn excused(&self, mutant: &[Rule]) -> bool {
        let [rule] = mutant else { return false };
        let Some(why) = excuse(*rule) else { return false };
        println!("    {why}");
        true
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

        if findings.seeds.is_empty()
            && let Some((_, text)) = RARE.iter().find(|(rule, _)| without == with_partner(*rule))
        {
            let mut scenario: Scenario = text.parse()?;
            scenario.cluster.without.extend(without.iter().map(|rule| format!("{rule:?}")));
            findings.add(scenario.seed, &scenario.run().verdict, clean);
        }
        findings.took = began.elapsed();
        Ok(findings)
    }
}

/// Returns why the absence of a rule alone need not be detected.
fn excuse(rule: Rule) -> Option<String> {
    if let Some((_, why)) = HARMLESS.iter().find(|(other, _)| *other == rule) {
        return Some(format!("harmless: {why}"));
    }
    let (_, other, why) = TOGETHER.iter().find(|(one, ..)| *one == rule)?;
    Some(format!("{other:?} upholds the invariant too: {why}"))
}

/// Returns a rule, followed by the other one that upholds the same promise, if there is one.
fn with_partner(rule: Rule) -> Vec<Rule> {
    match TOGETHER.iter().find(|(one, ..)| *one == rule) {
        Some(&(_, other, _)) => vec![rule, other],
        None => vec![rule],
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
