//! `batch`: many seeds on all cores.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use clap::Args;
use haulout_sim::crew::Ended;
use haulout_sim::scenario::span;
use haulout_sim::tally::Total;
use haulout_sim::wall::Stopwatch;
use haulout_sim::{CaseCounts, Verdict, crew};
use indicatif::{ProgressBar, ProgressStyle};

use super::Wrong;
use super::args::{Given, reproduce};
use super::run::undecided;

/// A seed that takes this long is named, because it may never end.
const SLOW_AFTER: Duration = Duration::from_mins(2);

/// The arguments of `batch`.
#[derive(Args)]
pub(crate) struct Batch {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Runs as many seeds as fit into this wall time, instead of a fixed number.
    #[arg(long, value_parser = span::parse, conflicts_with = "seeds")]
    budget: Option<Duration>,
    #[command(flatten)]
    given: Given,
    /// Stops at the first failure.
    #[arg(long)]
    fail_fast: bool,
    /// Writes the scenario of every seed that did not pass, or left a case undecided, into this directory.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Reports events that occurred less often than this as not tested.
    #[arg(long, default_value_t = 1)]
    at_least: u64,
    /// The number of parallel runs [default: all cores].
    #[arg(long)]
    jobs: Option<usize>,
}

impl Batch {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        self.given.scenario(Some(self.from))?;
        let began = Stopwatch::start();
        let bar = self.bar();
        let mut results = Results::default();
        let count = if self.budget.is_some() { u64::MAX / 2 } else { self.seeds };
        let seeds = self.from..self.from + count;
        let jobs = self.jobs.unwrap_or_else(crew::cores);

        // Panics of nodes are caught and counted. Hundreds of backtraces would hide the report.
        std::panic::set_hook(Box::new(|_| {}));
        let (begins, begun) = mpsc::channel();
        let mut running = BTreeMap::new();
        let scenario = |seed| {
            let _ = begins.send((seed, Stopwatch::start()));
            self.given.scenario(Some(seed)).map_err(|error| error.to_string())
        };

        crew::run_all_with_cases(jobs, seeds, scenario, |seed, ended, cases| {
            bar.inc(1);
            running.extend(begun.try_iter());
            running.remove(&seed);
            if let Some(slow) = running.first_entry().filter(|oldest| oldest.get().elapsed() >= SLOW_AFTER) {
                let (slow_seed, _) = slow.remove_entry();
                bar.suspend(|| println!("SLOW seed={slow_seed} is still running"));
            }

            results.add(seed, &ended, &cases);
            let undecided = undecided(&cases);
            if ended.verdict != Verdict::Passed || !undecided.is_empty() {
                bar.suspend(|| self.print_seed(seed, &ended, &undecided));
                self.keep(seed, &ended.scenario);
            }
            let spent = self.budget.is_some_and(|budget| began.elapsed() >= budget);
            let fails_fast = self.fail_fast && results.exit_code > 0;
            !spent && !fails_fast
        })?;

        bar.finish_and_clear();
        self.report(&results, began.elapsed());
        Ok(results.exit_code)
    }

    fn print_seed(&self, seed: u64, ended: &Ended, undecided: &[String]) {
        match &ended.verdict {
            Verdict::Passed => {}
            Verdict::Failed(violation) => println!("{} seed={seed}: {}", ended.headline, violation.detail),
            Verdict::Inconclusive(_) => println!("{} seed={seed}", ended.headline),
        }
        for line in undecided {
            println!("{line} seed={seed}");
        }
        println!("reproduce: {}", reproduce("run", seed, &self.given));
    }

    fn bar(&self) -> ProgressBar {
        if !std::io::stderr().is_terminal() {
            return ProgressBar::hidden();
        }
        let bar = if self.budget.is_some() { ProgressBar::new_spinner() } else { ProgressBar::new(self.seeds) };
        let style =
            ProgressStyle::with_template("{elapsed_precise} {wide_bar} {pos}/{len} seeds, {per_sec}, {eta} left");
        bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
    }

    fn keep(&self, seed: u64, scenario: &haulout_sim::Scenario) {
        let Some(dir) = &self.out else { return };
        let file = dir.join(format!("seed-{seed}.toml"));
        let written = std::fs::create_dir_all(dir).and_then(|()| std::fs::write(&file, scenario.to_string()));
        if let Err(error) = written {
            eprintln!("can't write {}: {error}", file.display());
        }
    }

    fn report(&self, results: &Results, wall: Duration) {
        let Results { total, cases, broken, inconclusive, .. } = results;
        println!("{total}");
        let missing: Vec<String> = total.coverage.below(self.at_least);
        println!("events that occurred:");
        for (name, count) in total.coverage.0.iter().filter(|(_, count)| **count > 0) {
            println!("  {name:<28} {count}");
        }
        if !missing.is_empty() {
            println!("NOT TESTED: fewer than {} of: {}", self.at_least, missing.join(", "));
        }

        println!("{cases}");
        let never_judged = cases.never_judged();
        if !never_judged.is_empty() {
            println!("NOT JUDGED: no case of: {}", never_judged.join(", "));
        }
        for (invariant, (seeds, first)) in broken {
            println!("violated: {invariant} in {seeds} seeds, first {first}");
        }

        let failed: u64 = broken.values().map(|(seeds, _)| seeds).sum();
        let last = self.from + total.runs.saturating_sub(1);
        let verdict = match (failed, inconclusive) {
            (0, 0) => "PASSED".to_owned(),
            (0, _) => format!("INCONCLUSIVE {inconclusive} of {}", total.runs),
            (_, _) => format!("FAILED {failed} of {}", total.runs),
        };
        println!(
            "{verdict} seeds {}..={last} in {}: {:.0} simulated seconds per second",
            self.from,
            span::format(Duration::from_millis(wall.as_millis() as u64)),
            total.simulated.as_secs_f64() / wall.as_secs_f64().max(0.001)
        );
    }
}

/// The runs so far, added up.
#[derive(Default)]
struct Results {
    total: Total,
    cases: CaseCounts,
    /// For each violated invariant, the number of seeds and the lowest one.
    broken: BTreeMap<&'static str, (u64, u64)>,
    inconclusive: u64,
    exit_code: u8,
}

impl Results {
    fn add(&mut self, seed: u64, ended: &Ended, cases: &CaseCounts) {
        self.total.add(&ended.tally);
        self.cases.add(cases);
        self.exit_code = worse(self.exit_code, ended.verdict.exit_code());
        if matches!(ended.verdict, Verdict::Inconclusive(_)) {
            self.inconclusive += 1;
        }
        if let Some(invariant) = ended.verdict.broken() {
            let (seeds, lowest) = self.broken.entry(invariant).or_insert((0, seed));
            *seeds += 1;
            *lowest = seed.min(*lowest);
        }
    }
}

/// Returns the more severe of two exit codes: safety, then liveness, then inconclusive.
fn worse(one: u8, other: u8) -> u8 {
    match (one, other) {
        (0, code) | (code, 0) => code,
        (one, other) => one.min(other),
    }
}
