//! Watches a run from another thread, in real time. Virtual time stands still while any task is busy, so its limit can't end a spin.

use std::io::{Write, stderr};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use super::report::Report;
use super::world::World;
use super::world::activity::Step;
use crate::logging::Escaped;

/// The watchdog counts samples instead of reading a clock, so a stop in a debugger counts as one.
const SAMPLES: u32 = 10;

/// Calls `run`, and ends it if one step takes longer than `limit`. Returns whether that happened.
pub(super) fn watch(world: &World, test: Option<&str>, limit: Duration, run: impl FnOnce()) -> bool {
    std::thread::scope(|scope| {
        let (running, ended) = mpsc::channel();
        let watchdog = scope.spawn(move || {
            let Some((step, why)) = next_stall(world, limit, &ended) else { return false };
            world.journal.end(Err(why.clone()));
            step.waker.wake();
            if next_stall(world, limit.max(Duration::from_secs(2)) / 2, &ended).is_some() {
                let report = Report { failure: Some(why), ..Report::new(world, test) };
                // Not `eprintln`, whose output the test harness would hold back.
                let _ = writeln!(stderr(), "\n{report}\nThe task never yields, so the process is aborted.");
                std::process::abort();
            }
            true
        });
        run();
        drop(running);
        watchdog.join().unwrap_or(true)
    })
}

/// Waits for a step that lasts for `limit`, and explains it. Returns `None` when the run has ended.
fn next_stall(world: &World, limit: Duration, ended: &Receiver<()>) -> Option<(Step, String)> {
    let mut last = None::<Step>;
    let mut unchanged = 0;
    while ended.recv_timeout(limit / SAMPLES) == Err(RecvTimeoutError::Timeout) {
        let Some(step) = world.activity.sample() else { continue };
        let before = last.replace(step.clone());
        let Some(before) = before.filter(|before| before.number == step.number) else {
            unchanged = 0;
            continue;
        };
        unchanged += 1;
        if unchanged == SAMPLES {
            let culprit = culprit(&step, step.polls != before.polls);
            let remedy = "let it sleep or wait for input, or raise Test::watchdog";
            return Some((step, format!("{culprit} has spun or blocked for {limit:?} of real time: {remedy}")));
        }
    }
    None
}

fn culprit(Step { process, child, .. }: &Step, is_polled_again: bool) -> String {
    match child {
        Some((id, is_polled)) if *is_polled || is_polled_again => format!("child {} on {process}", Escaped(id)),
        Some((id, _)) => format!("a task of {process}, where child {} ran last,", Escaped(id)),
        None => format!("a task of {process}"),
    }
}
