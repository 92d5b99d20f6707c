//! The runs outside of the schedule, and the other changes that operators ask for. An error is the reason of a refusal.

use std::ops::RangeBounds;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::tries::Tries;
use super::{Due, Ticks};
use crate::admin::AttemptOutcome;
use crate::runtime::api::singletons::periodic::schedule::Schedule;
use crate::runtime::child::kinds::guarded;
use crate::runtime::job_orders::{Amendment, TickRange};
use crate::runtime::observe::jobs::moment;

/// How many requested runs may wait. All are in every save.
pub(super) const REQUESTS_MAX: usize = 20;
/// How many of the ticks that can be repeated a refusal names.
const NAMED_MAX: usize = 20;
/// Operators see the time of a tick in milliseconds or in seconds.
const PRECISIONS: [Duration; 3] = [Duration::from_nanos(1), Duration::from_millis(1), Duration::from_secs(1)];

/// A run outside of the schedule. The names of the fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) tick: SystemTime,
    /// `false` for a tick that a duplicate of the job has left unfinished.
    pub(super) is_manual: bool,
    /// Whether `tick` is a tick of the schedule, and not the time of the request.
    pub(super) is_scheduled: bool,
    pub(super) has_begun: bool,
    #[serde(flatten)]
    pub(super) tries: Tries,
}

impl Request {
    pub(super) fn new(tick: SystemTime, is_manual: bool, is_scheduled: bool) -> Self {
        Request { tick, is_manual, is_scheduled, has_begun: false, tries: Tries::default() }
    }

    pub(super) fn due(&self) -> Due {
        Due { tick: self.tick, is_manual: self.is_manual }
    }
}

/// Returns the latest of these ticks that matches a time as precisely as any of them does.
fn matching(ticks: &[SystemTime], time: SystemTime) -> Option<SystemTime> {
    for precision in PRECISIONS {
        let rounded =
            |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() / precision.as_nanos();
        if let Some(tick) = ticks.iter().rfind(|tick| rounded(**tick) == rounded(time)) {
            return Some(*tick);
        }
    }
    None
}

// Adding runs.
impl Ticks {
    pub(super) fn request_index(&self, due: Due) -> Option<usize> {
        self.requests.iter().position(|request| request.due() == due)
    }

    pub(super) fn add_request(&mut self, request: Request) -> Result<(), String> {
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
    pub(in super::super) fn request_run(&mut self, now: SystemTime) -> Result<(), String> {
        // The repeat of an earlier run has the time of that run, so it can't serve a new request.
        let is_new = |request: &Request| !request.is_scheduled && self.owed.find(request.tick).is_none();
        if self.requests.iter().any(|request| is_new(request) && !request.has_begun) {
            return Ok(());
        }
        // A run is known by its time, so this one must differ from one that has begun at the same instant.
        let earlier = self.requests.iter().filter(|request| !request.is_scheduled).map(|request| request.tick);
        let tick = earlier.max().map_or(now, |earlier| now.max(earlier + Duration::from_micros(1)));
        self.add_request(Request::new(tick, true, false))
    }

    /// Requests a manual run for a tick that has failed.
    pub(in super::super) fn request_repeat(&mut self, schedule: &Schedule, time: SystemTime) -> Result<(), String> {
        let failed = self.repeatable_ticks();
        let Some(tick) = matching(&failed, time).or_else(|| self.unlisted_tick(schedule, time)) else {
            let latest = &failed[failed.len().saturating_sub(NAMED_MAX)..];
            let known = Vec::from_iter(latest.iter().copied().map(moment)).join(", ");
            let known = if known.is_empty() { "it has none".into() } else { format!("those are {known}") };
            return Err(format!("{} is not among the latest failed ticks of the job: {known}", moment(time)));
        };
        if Some(tick) == self.next_tick {
            return Err(format!(
                "the tick of {} has not been given up, so the job tries it again by itself",
                moment(tick)
            ));
        }
        let is_manual_run = match self.owed.find(tick) {
            Some(owed) => owed.is_manual,
            None => {
                self.attempts.iter().any(|attempt| attempt.tick == tick && attempt.is_manual)
                    && !self.attempts.iter().any(|attempt| attempt.tick == tick && !attempt.is_manual)
            }
        };
        self.add_request(Request::new(tick, true, !is_manual_run))
    }

    /// Returns the ticks that are owed, and the latest others that were attempted and have not succeeded. The oldest comes first.
    fn repeatable_ticks(&self) -> Vec<SystemTime> {
        let ended = self.attempts.iter().filter(|attempt| attempt.outcome != AttemptOutcome::Running);
        let mut ticks = Vec::from_iter(ended.map(|attempt| attempt.tick));
        ticks.extend(&self.failed_ticks);
        // A state without a history has only its last failure.
        ticks.extend(self.failure.as_ref().map(|failure| failure.tick).filter(|tick| Some(*tick) > self.finished_tick));
        ticks.retain(|tick| !self.has_succeeded(*tick));
        ticks.extend(self.owed.listed().iter().map(|owed| owed.tick));
        ticks.sort_unstable();
        ticks.dedup();
        ticks
    }

    /// Whether the history has a successful attempt at a tick.
    fn has_succeeded(&self, tick: SystemTime) -> bool {
        self.attempts.iter().any(|attempt| attempt.tick == tick && attempt.outcome == AttemptOutcome::Succeeded)
    }

    /// Returns the tick of the schedule at a time, if that tick may be among those that are owed and only counted.
    fn unlisted_tick(&self, schedule: &Schedule, time: SystemTime) -> Option<SystemTime> {
        let unlisted = self.owed.unlisted()?;
        let before = time.checked_sub(Duration::from_nanos(1))?.min(unlisted.last);
        // The user's function may not expect the time that an operator has typed.
        let next = guarded(|| Ok(schedule.after(before)?)).ok()??;
        let tick = matching(&[next], time)?;
        let may_be_owed = unlisted.spans(tick) && !self.has_succeeded(tick);
        may_be_owed.then_some(tick)
    }
}

// Taking work away.
impl Ticks {
    /// Returns how many ticks or runs the change has removed.
    pub(in super::super) fn amend(&mut self, amendment: Amendment, now: SystemTime) -> u64 {
        let (count, ticks) = match amendment {
            Amendment::Dismiss(ticks) => (self.owed.dismiss(&ticks), ticks),
            Amendment::Cancel(ticks) => (self.cancel(&ticks, now), ticks),
        };
        // A failure that 0.2.0 has stored is not owed, and has to be dismissed all the same.
        let names_failure = matches!(amendment, Amendment::Dismiss(_))
            && self.last_failure().is_some_and(|failure| ticks.contains(&failure.tick));
        let has_ended_failure = (count > 0 || names_failure) && self.end_failure_without_work();
        let count = count.max(u64::from(has_ended_failure));
        if count > 0 {
            self.revision += 1;
        }
        count
    }

    /// Removes the manual runs in a range, and ends the running attempt if it is for one of them.
    fn cancel(&mut self, ticks: &TickRange, now: SystemTime) -> u64 {
        if self.running().is_some_and(|attempt| attempt.is_manual && ticks.contains(&attempt.tick)) {
            self.end_without_result(AttemptOutcome::Cancelled, now);
        }
        let before = self.requests.len();
        self.requests.retain(|request| !(request.is_manual && ticks.contains(&request.tick)));
        (before - self.requests.len()) as u64
    }

    /// Stops counting the job as failing, if nothing that has failed is still owed or retried. Returns whether that is a change.
    pub(super) fn end_failure_without_work(&mut self) -> bool {
        let is_retried = self.awaits_retry() || self.requests.iter().any(|request| request.tries.has_failed());
        if !self.is_failing() || is_retried || self.owed.count() > 0 {
            return false;
        }
        self.end_failures();
        true
    }
}
