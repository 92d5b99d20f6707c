//! Runs days twice, in processes of their own, and reports those that are clearly worse.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use clap::{Args, ValueEnum};
use haulout::BoxError;

use crate::day::Day;
use crate::outcome::Outcome;
use crate::prices::price;
use crate::service::Variant;
use crate::subject::Subject;
use crate::verdict::{Pair, worse};

/// How many runs a sample gets for as long as it looks worse. Most days need only the first.
const RUNS: [u64; 3] = [1, 3, 5];
/// The first runs of the samples of which one must confirm a finding.
const CONFIRMING_SAMPLES: [u64; 2] = [5, 10];

#[derive(Args)]
pub(crate) struct Compare {
    /// The seed of the first day. The default days include some that have shown regressions.
    #[arg(long, default_value_t = 120)]
    from: u64,
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    days: u64,
    /// What to judge on every day. By default, each day draws one comparison of releases and one protection.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Subject>,
    /// This program, built against the previous release.
    #[arg(long)]
    previous: PathBuf,
    /// This program, built against the revision to judge.
    #[arg(long)]
    current: PathBuf,
    /// How the command that repeats a day begins.
    #[arg(long)]
    invoked_as: String,
}

impl Compare {
    /// Returns whether no day was worse.
    pub(crate) fn run(&self) -> Result<bool, BoxError> {
        let next = AtomicU64::new(0);
        let failed = AtomicU64::new(0);
        let work = || {
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= self.days {
                    return;
                }
                let has_passed = self.judge_day(self.from.wrapping_add(number));
                failed.fetch_add(u64::from(!has_passed), Ordering::Relaxed);
            }
        };
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
                scope.spawn(work);
            }
        });
        let failed = failed.into_inner();
        println!("days: {} passed, {failed} failed", self.days - failed);
        Ok(failed == 0)
    }

    fn judge_day(&self, seed: u64) -> bool {
        let day = Day::draw(seed);
        let mut runs = Runs { seed, known: BTreeMap::new() };
        let mut report = String::new();
        let subjects = if self.only.is_empty() { Subject::draw(&day).to_vec() } else { self.only.clone() };
        for subject in subjects {
            let name = name_of(subject);
            report += &match self.judge(&day, subject, &mut runs) {
                Ok(None) => continue,
                Ok(Some(finding)) => format!("WORSE: day {seed}, {name}: {finding}\n"),
                Err(error) => format!("BROKEN: day {seed}, {name}: {error}\n"),
            };
            report += &format!("  repeat: {} --from {seed} --days 1 --only {name}\n", self.invoked_as);
        }
        if !report.is_empty() {
            println!("{report}{day}\n");
        }
        report.is_empty()
    }

    /// Returns what is worse with the subject, if anything is.
    ///
    /// Among a hundred comparisons, one sample may look worse by chance, so another must agree. One larger sample would not do, because its
    /// spread is larger too, and would excuse more.
    fn judge(&self, day: &Day, subject: Subject, runs: &mut Runs) -> Result<Option<String>, BoxError> {
        let Some(finding) = self.judge_sample(day, subject, runs, 0)? else { return Ok(None) };
        for first_run in CONFIRMING_SAMPLES {
            if self.judge_sample(day, subject, runs, first_run)?.is_some() {
                return Ok(Some(finding));
            }
        }
        println!("not confirmed by other runs: day {}, {}: {finding}\n", runs.seed, name_of(subject));
        Ok(None)
    }

    /// Returns what is worse in the runs from `first_run` on, if anything is.
    fn judge_sample(
        &self,
        day: &Day,
        subject: Subject,
        runs: &mut Runs,
        first_run: u64,
    ) -> Result<Option<String>, BoxError> {
        let (without, with) = subject.variants();
        let baseline = if subject.compares_releases() { &self.previous } else { &self.current };
        let mut pairs = Vec::new();
        let mut measures = Vec::new();
        for count in RUNS {
            for run in first_run + pairs.len() as u64..first_run + count {
                let before = runs.outcome(baseline, without, run)?;
                let after = runs.outcome(&self.current, with, run)?;
                pairs.push(Pair { run, before, after });
            }
            measures = worse(day, &pairs, |measure, pair| price(subject, day, measure, pair));
            if measures.is_empty() {
                return Ok(None);
            }
        }
        pairs.sort_by(|one, other| one.loss(measures[0]).total_cmp(&other.loss(measures[0])));
        let Pair { run, before, after } = &pairs[pairs.len() / 2];
        Ok(Some(format!("{measures:?}, as in run {run}\n  before:{before}\n  after: {after}")))
    }
}

/// The runs of one day so far. All subjects share those with the defaults.
struct Runs {
    seed: u64,
    known: BTreeMap<(PathBuf, String, u64), Outcome>,
}

impl Runs {
    fn outcome(&mut self, program: &Path, variant: Variant, run: u64) -> Result<Outcome, BoxError> {
        let key = (program.to_owned(), name_of(variant), run);
        if let Some(outcome) = self.known.get(&key) {
            return Ok(outcome.clone());
        }
        let mut command = Command::new(program);
        command.args(["day", &self.seed.to_string(), "--variant", &key.1, "--run", &run.to_string(), "--json"]);
        let printed = output_of(&mut command)?;
        let outcome: Outcome =
            serde_json::from_str(&printed).map_err(|error| format!("{command:?} has printed no outcome: {error}"))?;
        // Two runs in which nothing works are equal, and would pass.
        if outcome.answered() == 0.0 {
            return Err(format!("{command:?} has answered no call").into());
        }
        self.known.insert(key, outcome.clone());
        Ok(outcome)
    }
}

/// Runs a command, and returns what it has printed.
fn output_of(command: &mut Command) -> Result<String, BoxError> {
    let output = command.output().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?} has failed with {}: {stderr}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}

fn name_of(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}
