//! Checks the ticks of the periodic job, which writes `tick PID MILLISECONDS` to the ledger when a tick begins.
//!
//! The job has a store and catches up, so docs/schedules.md lets it lose no tick. It may repeat only a tick whose end was not saved. No
//! deploy aborts a tick here, so that can only be the last tick of a process that was killed.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::ledger::Checker;

const PERIOD_MS: u64 = 500;

#[derive(Clone, Copy)]
struct Tick {
    pid: u32,
    due_ms: u64,
}

#[derive(Default)]
pub(super) struct Ticks {
    last: Option<Tick>,
    killed: BTreeSet<u32>,
    count: usize,
    repeats: usize,
    /// How often the job has continued in another process.
    moves: usize,
}

impl Ticks {
    pub(super) fn note_kill(&mut self, pid: u32) {
        self.killed.insert(pid);
    }

    /// Whether every tick up to this time has begun.
    pub(super) fn have_reached(&self, time: SystemTime) -> bool {
        self.last.is_some_and(|last| UNIX_EPOCH + Duration::from_millis(last.due_ms + PERIOD_MS) > time)
    }

    pub(super) fn summary(&self) -> String {
        format!(
            "{} ticks ran in order through {} moves, {} of them again after a crash",
            self.count, self.moves, self.repeats
        )
    }

    fn add(&mut self, tick: Tick) -> Result<(), String> {
        let Some(last) = self.last.replace(tick) else {
            self.count = 1;
            return Ok(());
        };
        let has_moved = tick.pid != last.pid;
        self.moves += usize::from(has_moved);

        let next_ms = last.due_ms + PERIOD_MS;
        if tick.due_ms == next_ms {
            self.count += 1;
        } else if tick.due_ms > next_ms {
            return Err(format!("the tick {next_ms} was lost"));
        } else if tick.due_ms == last.due_ms && has_moved && self.killed.contains(&last.pid) {
            self.repeats += 1;
        } else {
            return Err(format!(
                "the tick {} ran again in process {}, although it had finished",
                tick.due_ms, tick.pid
            ));
        }
        Ok(())
    }
}

impl Checker for Ticks {
    fn record(&mut self, line: &str) -> Result<(), String> {
        let malformed = || format!("the ledger has the line {line:?}");
        let ["tick", pid, due_ms] = line.split(' ').collect::<Vec<_>>()[..] else { return Err(malformed()) };
        let pid = pid.parse().map_err(|_| malformed())?;
        let due_ms = due_ms.parse().map_err(|_| malformed())?;
        self.add(Tick { pid, due_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case follows the ticks 500 and 1000 of process 1, which is killed in some cases.
    #[test]
    fn only_the_last_tick_of_a_killed_process_may_repeat_and_none_may_be_lost() {
        for (is_killed, line, fault) in [
            (false, "tick 1 1500", None),
            (false, "tick 2 1500", None),
            (true, "tick 2 1000", None),
            (false, "tick 2 1000", Some("the tick 1000 ran again")),
            (true, "tick 1 1000", Some("the tick 1000 ran again")),
            (true, "tick 2 500", Some("the tick 500 ran again")),
            (true, "tick 2 2000", Some("the tick 1500 was lost")),
        ] {
            let mut ticks = Ticks::default();
            ticks.record("tick 1 500").unwrap();
            ticks.record("tick 1 1000").unwrap();
            if is_killed {
                ticks.note_kill(1);
            }
            match (ticks.record(line), fault) {
                (Ok(()), None) => {}
                (Err(error), Some(fault)) if error.starts_with(fault) => {}
                (result, _) => panic!("{line}: {result:?}"),
            }
        }
    }
}
