//! Runs many seeds in parallel.

use std::any::Any;
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use crate::checker::verdict::Verdict;
use crate::invariants::CaseCounts;
use crate::results::metrics::Tally;
use crate::run::{Settings, run_with_cases};
use crate::scenario::Scenario;

/// The result of one run of a batch.
pub struct Ended {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// Whether all invariants held.
    pub verdict: Verdict,
    /// The verdict as one line of text.
    pub headline: String,
    /// The metrics of the run.
    pub tally: Tally,
}

/// Returns the number of parallel runs that keeps this machine busy.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Calls `work` for each number on `jobs` threads, and passes the results to `take` in order of completion. Numbers are handed out in
/// order, until `take` returns `false`.
pub fn each<T: Send>(
    jobs: usize,
    numbers: Range<u64>,
    work: impl Fn(u64) -> T + Sync,
    mut take: impl FnMut(u64, T) -> bool,
) {
    let next = AtomicU64::new(numbers.start);
    let enough = AtomicBool::new(false);
    // Bounded, so that results never pile up behind a slow `take`.
    let (send, receive) = mpsc::sync_channel(jobs * 4);

    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            let send = send.clone();
            let next = &next;
            let enough = &enough;
            let work = &work;
            scope.spawn(move || {
                while !enough.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= numbers.end {
                        return;
                    }
                    let result = work(number);
                    if send.send((number, result)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(send);
        for (number, result) in &receive {
            if !take(number, result) {
                enough.store(true, Ordering::Relaxed);
            }
        }
    });
}

/// Runs the scenario of each seed on `jobs` threads, and passes the results to `take` in order of completion, until `take` returns
/// `false`.
///
/// # Errors
/// Returns the first error from `scenario`.
pub fn run_all<E: Send>(
    jobs: usize,
    seeds: Range<u64>,
    scenario: impl Fn(u64) -> Result<Scenario, E> + Sync,
    mut take: impl FnMut(u64, Ended) -> bool,
) -> Result<(), E> {
    run_all_with_cases(jobs, seeds, scenario, |seed, ended, _| take(seed, ended))
}

/// Like [`run_all`], but also passes the number of cases that each invariant judged and excused in the run.
///
/// # Errors
/// Returns the first error from `scenario`.
pub fn run_all_with_cases<E: Send>(
    jobs: usize,
    seeds: Range<u64>,
    scenario: impl Fn(u64) -> Result<Scenario, E> + Sync,
    mut take: impl FnMut(u64, Ended, CaseCounts) -> bool,
) -> Result<(), E> {
    let mut result = Ok(());
    let mut more = true;
    let work = |seed| scenario(seed).map(|scenario| end(&scenario));
    each(jobs, seeds, work, |seed, ended| {
        match ended {
            Ok((ended, cases)) if more => more = take(seed, ended, cases),
            Ok(_) => {}
            Err(error) => {
                more = false;
                result = Err(error);
            }
        }
        more
    });
    result
}

/// Runs a test for each seed, on all cores.
///
/// ```
/// use haulout_sim::{Scenario, for_each_seed};
///
/// for_each_seed(1..=3, |seed| {
///     Scenario::new(seed).lasting(std::time::Duration::from_secs(5)).run().assert_passed();
/// });
/// ```
///
/// # Panics
/// If the test panics for any seed. The message is that of the lowest failing seed.
#[track_caller]
pub fn for_each_seed(seeds: RangeInclusive<u64>, test: impl Fn(u64) + Sync) {
    let mut failed: BTreeMap<u64, Box<dyn Any + Send>> = BTreeMap::new();
    let work = |seed| catch_unwind(AssertUnwindSafe(|| test(seed)));
    // Seeds are handed out in order, so the lowest failing seed is always among those that ran.
    each(cores(), *seeds.start()..seeds.end().saturating_add(1), work, |seed, result| {
        if let Err(panic) = result {
            failed.insert(seed, panic);
        }
        failed.is_empty()
    });

    if let Some((seed, panic)) = failed.pop_first() {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message");
        panic!("seed {seed} of {seeds:?}: {text}");
    }
}

fn end(scenario: &Scenario) -> (Ended, CaseCounts) {
    let (ran, cases) = run_with_cases(scenario, Settings::default());
    (Ended { headline: ran.headline(), scenario: ran.scenario, verdict: ran.verdict, tally: ran.tally }, cases)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(test: impl Fn(u64) + Sync) -> String {
        let panic = catch_unwind(AssertUnwindSafe(|| for_each_seed(1..=40, test))).expect_err("some seeds fail");
        panic.downcast_ref::<String>().expect("a message").clone()
    }

    /// Goal: a test over seeds always reports the same seed. Method: later seeds fail sooner than earlier ones.
    #[test]
    fn the_lowest_failing_seed_is_reported() {
        let slowly = |seed: u64| (0..(40 - seed) * 1_000).fold(seed, |sum, next| std::hint::black_box(sum ^ next));
        let said = message(|seed| assert!(seed % 7 != 6, "it was {} and {}", seed, slowly(seed) > 0));
        assert_eq!(said, "seed 6 of 1..=40: it was 6 and true");
        for_each_seed(1..=5, |seed| assert!(seed < 6));
    }

    #[test]
    fn only_work_in_progress_finishes_after_take_returns_false() {
        let mut taken = Vec::new();
        each(
            1,
            0..1_000,
            |number| number * 2,
            |number, double| {
                taken.push((number, double));
                number < 3
            },
        );
        assert_eq!(taken[..4], [(0, 0), (1, 2), (2, 4), (3, 6)]);
        assert!(taken.len() < 20, "{taken:?}");
    }
}
