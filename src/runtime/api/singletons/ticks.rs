//! Which tick of a periodic job runs next, and when. This file reads no clock and runs nothing.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::schedule::Schedule;
use crate::admin::PeriodicStatus;

/// The wait before the first retry of a tick, the factor by which it grows, and its limit.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_FACTOR: u32 = 4;
const RETRY_MAX: Duration = Duration::from_secs(300);

/// The reason why a schedule can't be followed.
type Invalid = &'static str;

/// The state of a periodic job. The names of the fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ticks {
    /// No tick up to this time runs again. It never goes back, even if the clock does.
    done_until: SystemTime,
    /// The tick that followed `done_until` in the schedule of the run that has saved this. If the present schedule gives another one, the
    /// schedule has changed.
    next_tick: Option<SystemTime>,
    /// The last tick that has succeeded.
    finished_tick: Option<SystemTime>,
    failure: Option<TickFailure>,
}

/// The last attempt that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct TickFailure {
    tick: SystemTime,
    /// How many attempts at that tick have failed.
    attempts: u32,
    at: SystemTime,
    error: Arc<str>,
}

impl TickFailure {
    fn retry_at(&self) -> SystemTime {
        let factor = RETRY_FACTOR.saturating_pow(self.attempts.saturating_sub(1));
        let delay = RETRY_MIN.saturating_mul(factor).min(RETRY_MAX);
        self.at.checked_add(delay).unwrap_or(self.at)
    }
}

/// What a job does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Run(SystemTime),
    /// A tick was passed over because a later one is due. There may be more.
    Skipped,
    /// `None` if the schedule has no further tick.
    WaitUntil(Option<SystemTime>),
}

impl Ticks {
    /// Returns the state of a new job, which waits for its first tick.
    pub(super) fn new(schedule: &Schedule, now: SystemTime) -> Result<Self, Invalid> {
        Ok(Ticks { done_until: now, next_tick: schedule.after(now)?, finished_tick: None, failure: None })
    }

    /// Returns the more advanced of a saved state and one that was handed over.
    pub(super) fn later(saved: Option<Ticks>, handed_over: Option<Ticks>) -> Option<Ticks> {
        saved.into_iter().chain(handed_over).max_by_key(|ticks| ticks.done_until)
    }

    /// Changes to the schedule of this release, if an earlier run had another. No tick of the new schedule that is in the past runs.
    pub(super) fn adopt(&mut self, schedule: &Schedule, now: SystemTime) -> Result<(), Invalid> {
        if schedule.after(self.done_until)? == self.next_tick {
            return Ok(());
        }
        // A tick that the deploy itself has cut off or delayed still runs, unless a later one is due.
        if let Some(due) = self.next_tick.filter(|tick| *tick <= now)
            && schedule.after(due)?.is_none_or(|later| later > now)
        {
            return Ok(());
        }
        self.pass(schedule, now.max(self.done_until))
    }

    /// Decides what to do now, and passes over a tick that must not run any more.
    pub(super) fn step(&mut self, schedule: &Schedule, now: SystemTime) -> Result<Step, Invalid> {
        let Some(tick) = self.next_tick.filter(|tick| *tick <= now) else { return Ok(Step::WaitUntil(self.next_tick)) };
        let following = schedule.after(tick)?;
        let retry_at = self.pending_failure().map(TickFailure::retry_at);
        let is_overtaken = following.is_some_and(|following| following <= now);
        if is_overtaken && !schedule.catches_up {
            let before_latest = schedule.before_latest(now).unwrap_or(tick);
            self.pass(schedule, before_latest.max(tick))?;
            return Ok(Step::Skipped);
        }

        match retry_at {
            Some(_) if is_overtaken => {
                self.pass(schedule, tick)?;
                Ok(Step::Skipped)
            }
            Some(retry_at) if retry_at > now => Ok(Step::WaitUntil(Some(following.unwrap_or(retry_at).min(retry_at)))),
            Some(_) | None => Ok(Step::Run(tick)),
        }
    }

    pub(super) fn finish(&mut self, schedule: &Schedule, tick: SystemTime) -> Result<(), Invalid> {
        self.finished_tick = Some(tick);
        self.pass(schedule, tick)
    }

    /// Records a failed attempt, and gives its tick up after the last retry. Returns the number of the attempt.
    pub(super) fn fail(
        &mut self,
        schedule: &Schedule,
        tick: SystemTime,
        now: SystemTime,
        error: Arc<str>,
    ) -> Result<u32, Invalid> {
        let attempts = self.pending_failure().map_or(0, |failure| failure.attempts).saturating_add(1);
        self.failure = Some(TickFailure { tick, attempts, at: now, error });
        if attempts > schedule.retries {
            self.pass(schedule, tick)?;
        }
        Ok(attempts)
    }

    pub(super) fn awaits_retry(&self) -> bool {
        self.pending_failure().is_some()
    }

    /// Returns the time until the next tick is due. It is zero if a tick is due or waits for a retry.
    pub(super) fn time_left(&self, now: SystemTime) -> Duration {
        self.next_tick.map_or(RETRY_MAX, |tick| tick.duration_since(now).unwrap_or_default())
    }

    fn pending_failure(&self) -> Option<&TickFailure> {
        self.failure.as_ref().filter(|failure| Some(failure.tick) == self.next_tick)
    }

    /// Makes the first tick after a time the next one. The state stays usable for a release with a correct schedule if this one fails.
    fn pass(&mut self, schedule: &Schedule, time: SystemTime) -> Result<(), Invalid> {
        self.done_until = time;
        self.next_tick = None;
        self.next_tick = schedule.after(time)?;
        Ok(())
    }

    pub(super) fn status(&self, is_running: bool) -> PeriodicStatus {
        let failure = self.failure.as_ref();
        PeriodicStatus {
            next_tick: self.next_tick,
            is_running,
            finished_tick: self.finished_tick,
            failed_tick: failure.map(|failure| failure.tick),
            failed_attempts: failure.map_or(0, |failure| failure.attempts),
            last_error: failure.map(|failure| failure.error.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn at(second: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(second)
    }

    fn every(seconds: u64) -> Schedule {
        Schedule::every(Duration::from_secs(seconds))
    }

    /// The same times as `every`, without the shortcut to the latest tick.
    fn as_function(seconds: u64) -> Schedule {
        Schedule::from_fn(move |after| every(seconds).after(after).unwrap())
    }

    /// Finishes all ticks that are due at a second, and returns them.
    fn run_due(ticks: &mut Ticks, schedule: &Schedule, now: u64) -> Vec<u64> {
        let mut ran = Vec::new();
        loop {
            match ticks.step(schedule, at(now)).unwrap() {
                Step::Run(tick) => {
                    ran.push(tick.duration_since(UNIX_EPOCH).unwrap().as_secs());
                    ticks.finish(schedule, tick).unwrap();
                }
                Step::Skipped => {}
                Step::WaitUntil(_) => return ran,
            }
        }
    }

    #[test]
    fn only_the_latest_missed_tick_runs_unless_the_job_catches_up() {
        for schedule in [every(60), as_function(60)] {
            for (catches_up, expected) in [(false, vec![300]), (true, vec![120, 180, 240, 300])] {
                let schedule = schedule.clone().catch_up(catches_up);
                let mut ticks = Ticks::new(&schedule, at(60)).unwrap();
                assert_eq!(run_due(&mut ticks, &schedule, 119), [0; 0]);
                assert_eq!(run_due(&mut ticks, &schedule, 300), expected);
                assert_eq!(run_due(&mut ticks, &schedule, 200), [0; 0]);
                assert_eq!(ticks.next_tick, Some(at(360)));
            }
        }
    }

    #[test]
    fn retries_wait_longer_each_time_and_end_at_their_limit_or_with_the_next_tick() {
        let attempts = |schedule: Schedule, period: u64| {
            let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
            let mut seconds = Vec::new();
            for now in period..2 * period {
                if let Step::Run(tick) = ticks.step(&schedule, at(now)).unwrap() {
                    seconds.push(now - period);
                    ticks.fail(&schedule, tick, at(now), "no".into()).unwrap();
                }
            }
            assert_eq!(run_due(&mut ticks, &schedule, 2 * period), [2 * period]);
            seconds
        };
        assert_eq!(attempts(every(3_600), 3_600), [0, 1, 5, 21, 85, 341]);
        assert_eq!(attempts(every(1_000).retries(u32::MAX), 1_000), [0, 1, 5, 21, 85, 341, 641, 941]);
        assert_eq!(attempts(every(60).catch_up(true), 60), [0, 1, 5, 21]);
        assert_eq!(attempts(every(60).retries(0), 60), [0]);
    }

    #[test]
    fn a_changed_schedule_replays_nothing_and_keeps_a_tick_that_was_cut_off() {
        let after_change = |period: u64, now: u64| {
            let mut ticks = Ticks::new(&every(1_000), at(0)).unwrap();
            let schedule = every(period).catch_up(true);
            ticks.adopt(&schedule, at(now)).unwrap();
            (run_due(&mut ticks, &schedule, now), ticks.next_tick.unwrap())
        };
        assert_eq!(after_change(70, 500), (vec![], at(560)));
        assert_eq!(after_change(7_000, 500), (vec![], at(7_000)));
        assert_eq!(after_change(70, 1_010), (vec![1_000], at(1_050)));
        assert_eq!(after_change(70, 5_000), (vec![], at(5_040)));
    }

    #[test]
    fn the_stored_form_is_readable() {
        let time = |second: u64| serde_json::json!({"secs_since_epoch": second, "nanos_since_epoch": 0});
        let failure = serde_json::json!({"tick": time(120), "attempts": 1, "at": time(121), "error": "no"});
        let stored = serde_json::json!({"done_until": time(60), "next_tick": time(120), "finished_tick": time(60), "failure": failure});

        let mut ticks = Ticks::new(&every(60), at(0)).unwrap();
        ticks.finish(&every(60), at(60)).unwrap();
        ticks.fail(&every(60), at(120), at(121), "no".into()).unwrap();
        assert_eq!(serde_json::from_value::<Ticks>(stored).unwrap(), ticks);
    }

    #[test]
    fn a_schedule_may_end_but_not_stand_still() {
        let once = Schedule::from_fn(|after| (after < at(10)).then_some(at(10)));
        let mut ticks = Ticks::new(&once, at(0)).unwrap();
        assert_eq!(run_due(&mut ticks, &once, 100), [10]);
        assert_eq!(ticks.step(&once, at(200)), Ok(Step::WaitUntil(None)));
        assert!(Ticks::new(&Schedule::from_fn(Some), at(0)).is_err());
        assert_eq!(Ticks::new(&Schedule::every(Duration::MAX), at(5)).unwrap().next_tick, None);
    }
}
