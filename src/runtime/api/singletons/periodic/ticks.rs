//! The progress of a periodic job: which tick or requested run comes next, and when. This file reads no clock and runs nothing.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::schedule::Schedule;
use crate::admin::{AttemptOutcome, JobAttempt, PeriodicStatus};
use crate::runtime::child::error_text::ERROR_BYTES_MAX;
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::monitoring::handler_monitor::abridged_to;
use crate::runtime::observe::jobs::{JobProgress, moment};

/// The wait before the first retry of a tick, the factor by which it grows, and its limit.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_FACTOR: u32 = 4;
const RETRY_MAX: Duration = Duration::from_mins(5);
/// A tick that was running in this many crashes is given up, because it probably causes them.
const CRASHES_MAX: u32 = 3;
/// How many attempts and failed ticks are remembered, and how many requested runs may wait. All are in every save.
const ATTEMPTS_MAX: usize = 20;
const REQUESTS_MAX: usize = 20;

/// The reason why a schedule can't be followed.
type Invalid = &'static str;

/// The state of a periodic job. The names of the fields are a stored format. A state that 0.1.9 has stored has only the first four,
/// so the others have defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ticks {
    /// No tick of the schedule up to this time runs again. It never goes back, even if the clock does.
    done_until: SystemTime,
    /// The tick that followed `done_until` in the schedule of the run that has saved this. If the present schedule gives another one, the
    /// schedule has changed.
    next_tick: Option<SystemTime>,
    /// The last tick that has succeeded.
    finished_tick: Option<SystemTime>,
    /// The last failed attempt at a tick of the schedule.
    failure: Option<TickFailure>,

    /// It rises with each change.
    #[serde(default)]
    revision: u64,
    /// When the job began without any earlier progress. It knows nothing of the ticks up to that time.
    #[serde(default)]
    began: Option<SystemTime>,
    /// In how many crashes `next_tick` was running.
    #[serde(default)]
    crashes: u32,
    /// The first tick that was overdue since a tick has last finished in time.
    #[serde(default)]
    late_tick: Option<SystemTime>,
    #[serde(default)]
    skipped_ticks: u64,
    #[serde(default)]
    succeeded_at: Option<SystemTime>,
    #[serde(default)]
    has_failed_last: Option<bool>,
    /// The runs outside of the schedule that have not finished, in the order of their requests.
    #[serde(default)]
    requests: Vec<Request>,
    /// The last failed attempt at one of those.
    #[serde(default)]
    request_failure: Option<TickFailure>,
    /// The oldest first. If a run finds that the last one is still running, that attempt was cut off.
    #[serde(default)]
    attempts: Vec<JobAttempt>,
    /// Whether the running attempt has had the stop signal.
    #[serde(default)]
    is_stopping: bool,
    /// The latest ticks that have failed and have not succeeded since, which an operator may repeat.
    #[serde(default)]
    failed_ticks: Vec<SystemTime>,
    /// The last `twin` whose work a tick of the old schedule has done. `done_until` has then advanced to it, even if it is in the future.
    #[serde(default)]
    covered_tick: Option<SystemTime>,

    /// If `next_tick` is from an old schedule, the tick of the present schedule that stands for the same work. Only one of the two runs.
    #[serde(skip)]
    twin: Option<SystemTime>,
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

/// A run outside of the schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Request {
    tick: SystemTime,
    /// `false` for a tick that a duplicate of the job has left unfinished.
    is_manual: bool,
    /// Whether `tick` is a tick of the schedule, and not the time of the request.
    is_scheduled: bool,
    has_begun: bool,
    failed_attempts: u32,
    crashes: u32,
    retry_at: Option<SystemTime>,
}

/// What an attempt is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) tick: SystemTime,
    pub(super) is_manual: bool,
}

/// What a job does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Run(Due),
    /// A tick was passed over because a later one is due. There may be more.
    Skipped,
    /// `None` if the schedule has no further tick.
    WaitUntil(Option<SystemTime>),
}

/// How an attempt has ended.
#[derive(Debug)]
pub(super) enum Ending {
    Success,
    /// With the error.
    Failure(AttemptOutcome, Arc<str>),
    /// The job is stopping, and leaves the tick to its next run.
    Interruption,
}

/// Returns when to try again after the attempt with this number has failed.
fn retry_time(failed_at: SystemTime, attempts: u32) -> SystemTime {
    let factor = RETRY_FACTOR.saturating_pow(attempts.saturating_sub(1));
    let delay = RETRY_MIN.saturating_mul(factor).min(RETRY_MAX);
    failed_at.checked_add(delay).unwrap_or(failed_at)
}

fn distance(one: SystemTime, other: SystemTime) -> Duration {
    one.duration_since(other).unwrap_or_else(|error| error.duration())
}

/// Returns the first tick after a time, if it follows that time by less than half of the schedule's period.
fn twin_of(schedule: &Schedule, time: SystemTime) -> Result<Option<SystemTime>, Invalid> {
    let Some(next) = schedule.after(time)? else { return Ok(None) };
    let is_close = schedule.after(next)?.is_some_and(|later| distance(time, next) < distance(next, later) / 2);
    Ok(is_close.then_some(next))
}

impl Request {
    fn new(tick: SystemTime, is_manual: bool, is_scheduled: bool) -> Self {
        Request { tick, is_manual, is_scheduled, has_begun: false, failed_attempts: 0, crashes: 0, retry_at: None }
    }

    fn due(&self) -> Due {
        Due { tick: self.tick, is_manual: self.is_manual }
    }
}

// Taking over from another run.
impl Ticks {
    /// Returns the state of a new job, which waits for its first tick.
    pub(super) fn new(schedule: &Schedule, now: SystemTime) -> Result<Self, Invalid> {
        Ok(Ticks {
            done_until: now,
            next_tick: schedule.after(now)?,
            finished_tick: None,
            failure: None,
            revision: 0,
            began: Some(now),
            crashes: 0,
            late_tick: None,
            skipped_ticks: 0,
            succeeded_at: None,
            has_failed_last: None,
            requests: Vec::new(),
            request_failure: None,
            attempts: Vec::new(),
            is_stopping: false,
            failed_ticks: Vec::new(),
            covered_tick: None,
            twin: None,
        })
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn is_later_than(&self, other: &Ticks) -> bool {
        (self.done_until, self.revision) > (other.done_until, other.revision)
    }

    /// Returns the more advanced of a saved state and one that was handed over.
    pub(super) fn later(saved: Option<Ticks>, handed_over: Option<Ticks>) -> Option<Ticks> {
        match (saved, handed_over) {
            (Some(saved), Some(handed_over)) if saved.is_later_than(&handed_over) => Some(saved),
            (saved, handed_over) => handed_over.or(saved),
        }
    }

    /// Whether a run that finds this state would count a crash.
    pub(super) fn looks_crashed(&self) -> bool {
        self.running().is_some() && !self.is_stopping
    }

    /// Records the end of an attempt that an earlier run has left running. Returns its tick if that is given up.
    pub(super) fn end_cut_off_attempt(
        &mut self,
        schedule: &Schedule,
        now: SystemTime,
    ) -> Result<Option<SystemTime>, Invalid> {
        if !self.looks_crashed() {
            self.close_attempt(AttemptOutcome::Interrupted, None, None);
            return Ok(None);
        }
        let Some(due) = self.close_attempt(AttemptOutcome::Crashed, None, None) else { return Ok(None) };
        let crashes = match self.request_index(due) {
            Some(index) => &mut self.requests[index].crashes,
            None => &mut self.crashes,
        };
        *crashes += 1;
        if *crashes < CRASHES_MAX {
            return Ok(None);
        }
        let error = format!(
            "it was running in {CRASHES_MAX} crashes, so it may end its process, for example by using up the memory"
        );
        self.fail(schedule, due, now, error.into(), 0)?;
        Ok(Some(due.tick))
    }

    /// Changes to the schedule of this release, if an earlier run had another.
    ///
    /// The change must not cost the work of a tick. So the next tick of the old schedule stays if it is due, and also if the new schedule
    /// has moved that tick to a time that has passed.
    pub(super) fn adopt(&mut self, schedule: &Schedule, now: SystemTime) -> Result<(), Invalid> {
        let first = schedule.after(self.done_until)?;
        if first == self.next_tick {
            return Ok(());
        }
        let passed = first.filter(|first| *first <= now);
        if let Some(old) = self.next_tick {
            let is_moved = passed.is_some_and(|first| distance(first, old) < distance(self.done_until, first));
            if old <= now || is_moved {
                self.twin = twin_of(schedule, old)?;
                return Ok(());
            }
        }
        // Unless it has to, the job does not count from now. A function with a random delay looks changed at every start, and each start
        // would postpone its tick.
        self.pass(schedule, if passed.is_some() { now } else { self.done_until })
    }

    /// Stops counting the earlier ticks as overdue.
    pub(super) fn forget_lateness(&mut self) {
        self.late_tick = None;
        self.revision += 1;
    }
}

// Deciding what runs.
impl Ticks {
    /// Decides what to do now, and passes over a tick that must not run any more. Requested runs and due ticks take turns.
    pub(super) fn step(&mut self, schedule: &Schedule, now: SystemTime) -> Result<Step, Invalid> {
        let step = self.step_in_schedule(schedule, now)?;
        let ready = self.requests.iter().find(|request| request.retry_at.is_none_or(|at| at <= now));
        let was_manual = self.attempts.last().is_some_and(|attempt| attempt.is_manual);
        Ok(match (step, ready) {
            (Step::Skipped, _) => Step::Skipped,
            (Step::Run(due), _) if was_manual => Step::Run(due),
            (_, Some(request)) => Step::Run(request.due()),
            (Step::WaitUntil(until), None) => {
                Step::WaitUntil(self.requests.iter().filter_map(|request| request.retry_at).chain(until).min())
            }
            (run, None) => run,
        })
    }

    fn step_in_schedule(&mut self, schedule: &Schedule, now: SystemTime) -> Result<Step, Invalid> {
        let Some(tick) = self.next_tick.filter(|tick| *tick <= now) else { return Ok(Step::WaitUntil(self.next_tick)) };
        let following = schedule.after(tick)?;
        let is_overtaken = following.is_some_and(|following| following <= now);
        if is_overtaken && self.twin.is_some() {
            self.pass(schedule, tick)?;
            return Ok(Step::Skipped);
        }
        if is_overtaken && !schedule.catches_up {
            let (last, count) = schedule.skip_from(tick, now);
            self.late_tick.get_or_insert(tick);
            self.skipped_ticks = self.skipped_ticks.saturating_add(count);
            self.pass(schedule, last)?;
            return Ok(Step::Skipped);
        }

        let retry_at = self.pending_failure().map(|failure| retry_time(failure.at, failure.attempts));
        match retry_at.filter(|at| *at > now) {
            Some(retry_at) => {
                let skipped_at = following.filter(|_| !is_overtaken);
                Ok(Step::WaitUntil(Some(skipped_at.unwrap_or(retry_at).min(retry_at))))
            }
            None => Ok(Step::Run(Due { tick, is_manual: false })),
        }
    }

    pub(super) fn awaits_retry(&self) -> bool {
        self.pending_failure().is_some()
    }

    /// Returns the time until something is due. It is zero while a tick waits for a retry, or a requested run has not finished.
    pub(super) fn time_left(&self, now: SystemTime) -> Duration {
        if !self.requests.is_empty() {
            return Duration::ZERO;
        }
        self.next_tick.map_or(Duration::MAX, |tick| tick.duration_since(now).unwrap_or_default())
    }

    /// Returns the ticks of the schedule that are due and have not finished, as far as they are known without the schedule.
    pub(super) fn unfinished(&self, now: SystemTime) -> Vec<SystemTime> {
        let adopted = self.requests.iter().filter(|request| !request.is_manual).map(|request| request.tick);
        adopted.chain(self.next_tick.filter(|tick| *tick <= now)).collect()
    }

    fn pending_failure(&self) -> Option<&TickFailure> {
        self.failure.as_ref().filter(|failure| Some(failure.tick) == self.next_tick)
    }

    /// Makes the first tick after a time the next one. The state stays usable for a release with a correct schedule if this one fails.
    fn pass(&mut self, schedule: &Schedule, time: SystemTime) -> Result<(), Invalid> {
        self.revision += 1;
        self.crashes = 0;
        self.twin = None;
        self.done_until = time;
        self.next_tick = None;
        self.next_tick = schedule.after(time)?;
        Ok(())
    }
}

// Attempts.
impl Ticks {
    pub(super) fn begin(&mut self, due: Due, node: &str, now: SystemTime) {
        self.revision += 1;
        if let Some(index) = self.request_index(due) {
            self.requests[index].has_begun = true;
        }
        self.attempts.drain(..(self.attempts.len() + 1).saturating_sub(ATTEMPTS_MAX));
        self.attempts.push(JobAttempt {
            tick: due.tick,
            is_manual: due.is_manual,
            node: node.into(),
            started: now,
            duration: None,
            outcome: AttemptOutcome::Running,
            error: None,
        });
    }

    /// Notes that the running attempt has had the stop signal.
    pub(super) fn note_stop(&mut self) {
        self.is_stopping = true;
        self.revision += 1;
    }

    /// Records that the run has ended without the result of its attempt. Returns whether an attempt was running.
    pub(super) fn interrupt(&mut self, now: SystemTime) -> bool {
        let duration = self.running().and_then(|attempt| now.duration_since(attempt.started).ok());
        self.close_attempt(AttemptOutcome::Interrupted, duration, None).is_some()
    }

    /// Records the end of the running attempt. A tick is given up after its last retry.
    pub(super) fn end(
        &mut self,
        schedule: &Schedule,
        now: SystemTime,
        duration: Duration,
        ending: &Ending,
    ) -> Result<(), Invalid> {
        let (outcome, error) = match ending {
            Ending::Success => (AttemptOutcome::Succeeded, None),
            Ending::Failure(outcome, error) => (*outcome, Some(abridged_to(error, ERROR_BYTES_MAX))),
            Ending::Interruption => (AttemptOutcome::Interrupted, None),
        };
        let Some(due) = self.close_attempt(outcome, Some(duration), error) else { return Ok(()) };
        match ending {
            Ending::Success => self.finish(schedule, due, now),
            Ending::Failure(_, error) => self.fail(schedule, due, now, error.clone(), schedule.retries),
            Ending::Interruption => Ok(()),
        }
    }

    fn running(&self) -> Option<&JobAttempt> {
        self.attempts.last().filter(|attempt| attempt.outcome == AttemptOutcome::Running)
    }

    /// Ends the running attempt in the history, and returns what it was for.
    fn close_attempt(
        &mut self,
        outcome: AttemptOutcome,
        duration: Option<Duration>,
        error: Option<Arc<str>>,
    ) -> Option<Due> {
        let attempt = self.attempts.last_mut().filter(|attempt| attempt.outcome == AttemptOutcome::Running)?;
        attempt.outcome = outcome;
        attempt.duration = duration;
        attempt.error = error;
        self.is_stopping = false;
        self.revision += 1;
        Some(Due { tick: attempt.tick, is_manual: attempt.is_manual })
    }

    fn finish(&mut self, schedule: &Schedule, due: Due, now: SystemTime) -> Result<(), Invalid> {
        let tick = due.tick;
        self.succeeded_at = Some(now);
        self.has_failed_last = Some(false);
        self.failed_ticks.retain(|failed| *failed != tick);
        if let Some(index) = self.request_index(due) {
            let request = self.requests.remove(index);
            if request.is_scheduled {
                self.finished_tick = self.finished_tick.max(Some(tick));
            }
            return Ok(());
        }

        self.finished_tick = Some(tick);
        self.covered_tick = self.twin;
        self.pass(schedule, self.twin.unwrap_or(tick))?;
        let is_late = self.next_tick.is_some_and(|next| next <= now);
        self.late_tick = is_late.then(|| self.late_tick.unwrap_or(tick));
        Ok(())
    }

    /// Records a failure, and gives the tick up if more than `retries` attempts have failed.
    fn fail(
        &mut self,
        schedule: &Schedule,
        due: Due,
        now: SystemTime,
        error: Arc<str>,
        retries: u32,
    ) -> Result<(), Invalid> {
        let tick = due.tick;
        self.has_failed_last = Some(true);
        if !self.failed_ticks.contains(&tick) {
            self.failed_ticks.drain(..(self.failed_ticks.len() + 1).saturating_sub(ATTEMPTS_MAX));
            self.failed_ticks.push(tick);
        }
        if let Some(index) = self.request_index(due) {
            let request = &mut self.requests[index];
            let attempts = request.failed_attempts.saturating_add(1);
            request.failed_attempts = attempts;
            request.retry_at = Some(retry_time(now, attempts));
            self.request_failure = Some(TickFailure { tick, attempts, at: now, error });
            if attempts > retries {
                self.requests.remove(index);
            }
            return Ok(());
        }

        let attempts = self.pending_failure().map_or(0, |failure| failure.attempts).saturating_add(1);
        self.failure = Some(TickFailure { tick, attempts, at: now, error });
        if attempts > retries { self.pass(schedule, tick) } else { Ok(()) }
    }

    fn last_failure(&self) -> Option<&TickFailure> {
        self.failure.iter().chain(&self.request_failure).max_by_key(|failure| failure.at)
    }

    /// Returns the number of the last attempt that has failed, among those at its tick.
    pub(super) fn failed_attempts(&self) -> u32 {
        self.last_failure().map_or(0, |failure| failure.attempts)
    }
}

// Runs outside of the schedule. An error is the reason of a refusal.
impl Ticks {
    fn request_index(&self, due: Due) -> Option<usize> {
        self.requests.iter().position(|request| request.due() == due)
    }

    fn add_request(&mut self, request: Request) -> Result<(), String> {
        if self.request_index(request.due()).is_some() {
            return Ok(());
        }
        if self.requests.len() >= REQUESTS_MAX {
            return Err(format!("{REQUESTS_MAX} manual runs of the job have not finished: try again later"));
        }
        self.requests.push(request);
        self.revision += 1;
        Ok(())
    }

    /// Makes sure that a manual run begins after this time. One that has not begun yet will do.
    pub(super) fn request_run(&mut self, now: SystemTime) -> Result<(), String> {
        if self.requests.iter().any(|request| !request.is_scheduled && !request.has_begun) {
            return Ok(());
        }
        // A run is known by its time, so this one must differ from one that has begun at the same instant.
        let earlier = self.requests.iter().filter(|request| !request.is_scheduled).map(|request| request.tick);
        let tick = earlier.max().map_or(now, |earlier| now.max(earlier + Duration::from_micros(1)));
        self.add_request(Request::new(tick, true, false))
    }

    /// Requests a manual run for a tick that has failed. Operators see whole seconds, so the time need only be in the second of the tick.
    pub(super) fn request_repeat(&mut self, time: SystemTime) -> Result<(), String> {
        let second = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let failed = self.repeatable_ticks();
        let exact = failed.iter().find(|tick| **tick == time);
        let Some(&tick) = exact.or_else(|| failed.iter().rfind(|tick| second(**tick) == second(time))) else {
            let known = Vec::from_iter(failed.into_iter().map(moment)).join(", ");
            let known = if known.is_empty() { "it has none".into() } else { format!("those are {known}") };
            return Err(format!("{} is not among the latest failed ticks of the job: {known}", moment(time)));
        };
        if Some(tick) == self.next_tick {
            return Err(format!(
                "the tick of {} has not been given up, so the job tries it again by itself",
                moment(tick)
            ));
        }
        let is_manual_run = self.attempts.iter().any(|attempt| attempt.tick == tick && attempt.is_manual)
            && !self.attempts.iter().any(|attempt| attempt.tick == tick && !attempt.is_manual);
        self.add_request(Request::new(tick, true, !is_manual_run))
    }

    /// Returns the latest ticks that were attempted and have not succeeded, the oldest first.
    fn repeatable_ticks(&self) -> Vec<SystemTime> {
        let ended = self.attempts.iter().filter(|attempt| attempt.outcome != AttemptOutcome::Running);
        let mut ticks = Vec::from_iter(ended.map(|attempt| attempt.tick));
        ticks.extend(&self.failed_ticks);
        // A state without a history has only its last failure.
        ticks.extend(self.failure.as_ref().map(|failure| failure.tick).filter(|tick| Some(*tick) > self.finished_tick));
        let has_succeeded = |tick: &SystemTime| {
            self.attempts.iter().any(|attempt| attempt.tick == *tick && attempt.outcome == AttemptOutcome::Succeeded)
        };
        ticks.retain(|tick| !has_succeeded(tick));
        ticks.sort_unstable();
        ticks.dedup();
        ticks
    }

    /// Takes a tick that a duplicate of the job has left unfinished, unless this progress has covered that tick.
    pub(super) fn adopt_tick(&mut self, tick: SystemTime) -> Result<(), String> {
        let is_unknown = self.began.is_some_and(|began| tick <= began) && self.finished_tick != Some(tick);
        if is_unknown { self.add_request(Request::new(tick, false, true)) } else { Ok(()) }
    }
}

// For operators.
impl Ticks {
    pub(super) fn progress(&self, schedule: &Schedule) -> JobProgress {
        let failure = self.last_failure();
        let status = PeriodicStatus {
            next_tick: self.next_tick,
            is_running: self
                .running()
                .is_some_and(|attempt| !attempt.is_manual && Some(attempt.tick) == self.next_tick),
            finished_tick: self.finished_tick,
            failed_tick: failure.map(|failure| failure.tick),
            failed_attempts: self.failed_attempts(),
            last_error: failure.map(|failure| failure.error.clone()),
            succeeded_at: self.succeeded_at,
            skipped_ticks: self.skipped_ticks,
            manual_runs: self.requests.iter().filter(|request| request.is_manual).count(),
            attempts: self.attempts.clone(),
            has_failed_last: self.has_failed_last,
        };

        // This also runs while a panic of the schedule ends the run.
        let after = |tick| guarded(|| Ok(schedule.after(tick)?)).ok().flatten();
        let overdue_at = self.twin.or(self.next_tick).and_then(after);
        let covering_tick = self.finished_tick.filter(|_| self.covered_tick == Some(self.done_until));
        let done_until = covering_tick.unwrap_or(self.done_until);
        JobProgress { status, done_until, overdue_at, late_tick: self.late_tick, stop: None }
    }
}
