//! The progress of a periodic job: which tick or requested run comes next, and when. This file reads no clock and runs nothing.

mod duplicates;
mod owed;
mod requests;
#[cfg(test)]
mod tests;
mod tries;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use self::owed::Owed;
use self::requests::Request;
use self::tries::{CRASHES_MAX, Tries};
use super::schedule::Schedule;
use crate::admin::{AttemptOutcome, JobAttempt, OwedTick, PeriodicStatus};
use crate::runtime::child::error_text::ERROR_BYTES_MAX;
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::monitoring::handler_monitor::abridged_to;
use crate::runtime::observe::jobs::JobProgress;

/// How many attempts and failed ticks are remembered. All are in every save.
const ATTEMPTS_MAX: usize = 20;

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
    /// The count for `next_tick`.
    #[serde(flatten)]
    tries: Tries,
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
    /// The latest ticks that have failed and have not succeeded since. An operator may repeat them even if they are not owed.
    #[serde(default)]
    failed_ticks: Vec<SystemTime>,
    /// The last `twin` whose work a tick of the old schedule has done. `done_until` has then advanced to it, even if it is in the future.
    #[serde(default)]
    covered_tick: Option<SystemTime>,
    #[serde(default)]
    owed: Owed,
    /// When the first attempt since the last success has failed, and how many have.
    #[serde(default)]
    failing_since: Option<SystemTime>,
    #[serde(default)]
    failures_in_a_row: u64,

    /// The ticks that this run has given up, and has yet to report.
    #[serde(skip)]
    given_up: Vec<OwedTick>,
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
    /// An operator has withdrawn the manual run.
    Cancellation,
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
            tries: Tries::default(),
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
            owed: Owed::default(),
            failing_since: None,
            failures_in_a_row: 0,
            given_up: Vec::new(),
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

    /// Makes the progress of an earlier run that of a new one.
    pub(super) fn take_over(&mut self, schedule: &Schedule, now: SystemTime) -> Result<(), Invalid> {
        self.complete_counts();
        self.end_cut_off_attempt(schedule, now)?;
        self.adopt(schedule, now)
    }

    /// Derives the counts that 0.2.0 does not store from the failures that it does store.
    fn complete_counts(&mut self) {
        if let Some(&TickFailure { attempts, at, .. }) = self.pending_failure() {
            self.tries.set_failures(attempts, at);
        }
        if self.is_failing()
            && self.failing_since.is_none()
            && let Some(&TickFailure { attempts, at, .. }) = self.last_failure()
        {
            self.failing_since = Some(at);
            self.failures_in_a_row = attempts.into();
        }
    }

    /// Records the end of an attempt that an earlier run has left running.
    fn end_cut_off_attempt(&mut self, schedule: &Schedule, now: SystemTime) -> Result<(), Invalid> {
        if !self.looks_crashed() {
            self.close_attempt(AttemptOutcome::Interrupted, None, None);
            return Ok(());
        }
        let Some(due) = self.close_attempt(AttemptOutcome::Crashed, None, None) else { return Ok(()) };
        if !self.tries_of(due).count_crash() {
            return Ok(());
        }
        let error = format!(
            "it was running in {CRASHES_MAX} crashes, so it may end its process, for example by using up the memory"
        );
        self.fail(schedule, due, now, error.into(), 0)
    }

    /// Changes to the schedule of this release, if an earlier run had another.
    ///
    /// The change must not cost the work of a tick. So the next tick of the old schedule stays if it is due, and also if the new schedule
    /// has moved that tick to a time that has passed.
    fn adopt(&mut self, schedule: &Schedule, now: SystemTime) -> Result<(), Invalid> {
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
        let ready = self.requests.iter().find(|request| request.tries.waits_until(now).is_none());
        let was_manual = self.attempts.last().is_some_and(|attempt| attempt.is_manual);
        Ok(match (step, ready) {
            (Step::Skipped, _) => Step::Skipped,
            (Step::Run(due), _) if was_manual => Step::Run(due),
            (_, Some(request)) => Step::Run(request.due()),
            (Step::WaitUntil(until), None) => {
                let retries = self.requests.iter().filter_map(|request| request.tries.waits_until(now));
                Step::WaitUntil(retries.chain(until).min())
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
            if let Some(error) = self.pending_failure().map(|failure| failure.error.clone()) {
                self.give_up(schedule, Due { tick, is_manual: false }, now, &error);
            }
            let (last, count) = schedule.skip_from(tick, now);
            self.late_tick.get_or_insert(tick);
            self.skipped_ticks = self.skipped_ticks.saturating_add(count);
            self.pass(schedule, last)?;
            return Ok(Step::Skipped);
        }

        match self.tries.waits_until(now) {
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
        self.tries = Tries::default();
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
        self.end_without_result(AttemptOutcome::Interrupted, now)
    }

    fn end_without_result(&mut self, outcome: AttemptOutcome, now: SystemTime) -> bool {
        let duration = self.running().and_then(|attempt| now.duration_since(attempt.started).ok());
        self.close_attempt(outcome, duration, None).is_some()
    }

    /// Records the end of an attempt that the last run of a suspended or terminated job has left running.
    pub(super) fn end_abandoned_attempt(&mut self) {
        self.close_attempt(AttemptOutcome::Interrupted, None, None);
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
            Ending::Cancellation => (AttemptOutcome::Cancelled, None),
        };
        let Some(due) = self.close_attempt(outcome, Some(duration), error) else { return Ok(()) };
        match ending {
            Ending::Success => self.finish(schedule, due, now),
            Ending::Failure(_, error) => self.fail(schedule, due, now, error.clone(), schedule.retries),
            Ending::Interruption | Ending::Cancellation => Ok(()),
        }
    }

    pub(super) fn running(&self) -> Option<&JobAttempt> {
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
        self.end_failures();
        self.failed_ticks.retain(|failed| *failed != tick);
        self.owed.remove(tick);
        if let Some(index) = self.request_index(due) {
            let request = self.requests.remove(index);
            if request.is_scheduled {
                self.finished_tick = self.finished_tick.max(Some(tick));
                self.settle_earlier_ticks(schedule);
            }
            return Ok(());
        }

        self.finished_tick = Some(tick);
        self.settle_earlier_ticks(schedule);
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
        self.failing_since.get_or_insert(now);
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        if !self.failed_ticks.contains(&tick) {
            self.failed_ticks.drain(..(self.failed_ticks.len() + 1).saturating_sub(ATTEMPTS_MAX));
            self.failed_ticks.push(tick);
        }

        let attempts = self.tries_of(due).count_failure(now);
        let request = self.request_index(due);
        let last_failure = if request.is_some() { &mut self.request_failure } else { &mut self.failure };
        *last_failure = Some(TickFailure { tick, attempts, at: now, error: error.clone() });
        if attempts <= retries {
            return Ok(());
        }

        self.give_up(schedule, due, now, &error);
        match request {
            Some(index) => _ = self.requests.remove(index),
            None => self.pass(schedule, tick)?,
        }
        Ok(())
    }

    fn tries_of(&mut self, due: Due) -> &mut Tries {
        match self.request_index(due) {
            Some(index) => &mut self.requests[index].tries,
            None => &mut self.tries,
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.has_failed_last.unwrap_or(self.last_failure().map(|failure| failure.tick) > self.finished_tick)
    }

    fn end_failures(&mut self) {
        self.has_failed_last = Some(false);
        self.failing_since = None;
        self.failures_in_a_row = 0;
    }

    fn last_failure(&self) -> Option<&TickFailure> {
        self.failure.iter().chain(&self.request_failure).max_by_key(|failure| failure.at)
    }

    /// Returns the number of the last attempt that has failed, among those at its tick.
    pub(super) fn failed_attempts(&self) -> u32 {
        self.last_failure().map_or(0, |failure| failure.attempts)
    }
}

// The work that is owed.
impl Ticks {
    fn give_up(&mut self, schedule: &Schedule, due: Due, now: SystemTime, error: &str) {
        // A tick of the schedule stays one if its repeat fails too, so that a later tick can still settle it.
        let is_manual = self.request_index(due).is_some_and(|index| !self.requests[index].is_scheduled);
        let error = abridged_to(error, ERROR_BYTES_MAX);
        let entry = OwedTick { tick: due.tick, is_manual, given_up_at: now, error };
        self.given_up.push(entry.clone());
        self.owe(schedule, entry);
    }

    fn owe(&mut self, schedule: &Schedule, entry: OwedTick) {
        self.owed.add(entry);
        self.settle_earlier_ticks(schedule);
    }

    /// Unless the job catches up, each of its ticks stands for the earlier ones.
    fn settle_earlier_ticks(&mut self, schedule: &Schedule) {
        if !schedule.catches_up {
            self.owed.keep_latest(self.finished_tick);
        }
    }

    /// Returns the ticks that were given up since the last call.
    pub(super) fn take_given_up(&mut self) -> Vec<OwedTick> {
        std::mem::take(&mut self.given_up)
    }
}

// For operators.
impl Ticks {
    pub(super) fn progress(&self, schedule: &Schedule) -> JobProgress {
        let failure = self.last_failure();
        let manual_runs = self.requests.iter().filter(|request| request.is_manual);
        let requested = Vec::from_iter(manual_runs.map(|request| request.tick));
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
            manual_runs: requested.len(),
            requested,
            owed: self.owed.listed().to_vec(),
            unlisted: self.owed.unlisted(),
            owed_count: self.owed.count(),
            failing_since: self.failing_since,
            failures_in_a_row: self.failures_in_a_row,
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
