//! The progress of one periodic job, and the text of its problem.

use std::time::{Duration, SystemTime};

use super::moment;
use crate::admin::PeriodicStatus;
use crate::spec::ChildId;
use crate::status::reasons::StopReason;

/// Progress may lie this far in the future without being reported, because the clocks of nodes differ a little.
const AHEAD_MAX: Duration = Duration::from_secs(10);
/// A stop that waits for an attempt is reported after this time, which is the default shutdown timeout.
const STOP_WAIT_MAX: Duration = Duration::from_secs(5);

/// The progress of a job, with what is needed to judge it. The user's schedule must not run on the protocol loop, so this has its answers.
#[derive(Clone, Debug)]
pub(crate) struct JobProgress {
    pub(crate) status: PeriodicStatus,
    /// No tick up to this time runs again.
    pub(crate) done_until: SystemTime,
    /// When the next tick is overdue, unless it has finished.
    pub(crate) overdue_at: Option<SystemTime>,
    /// The first tick that was overdue since a tick has last finished in time.
    pub(crate) late_tick: Option<SystemTime>,
    /// Why and when the run got its stop signal, if an attempt has been running since.
    pub(crate) stop: Option<(StopReason, SystemTime)>,
}

/// The rest of a sentence that begins with the id of a job, and when the problem began.
pub(super) type JobProblem = (String, Option<SystemTime>);

impl JobProgress {
    fn is_ahead(&self, now: SystemTime) -> bool {
        self.done_until.duration_since(now).is_ok_and(|ahead| ahead > AHEAD_MAX)
    }

    /// Whether the tick that the job is at should have finished.
    fn is_overdue(&self, now: SystemTime) -> bool {
        self.overdue_at.is_some_and(|at| at <= now)
    }

    /// Whether the job does not keep to its schedule.
    pub(super) fn is_stalled(&self, now: SystemTime) -> bool {
        self.is_ahead(now) || self.is_overdue(now) || self.late_tick.is_some() || self.status.next_tick.is_none()
    }

    /// Returns the problem of a job that should be running. `absence` is why the job runs nowhere.
    pub(super) fn problem(&self, now: SystemTime, id: &ChildId, absence: Option<&str>) -> Option<JobProblem> {
        let Some((mut text, since)) = self.present_problem(now, id, absence) else { return self.owed_problem(id) };
        if let Some(owed) = self.describe_owed(id) {
            text = format!("{text}; it {owed}");
        }
        Some((text, since))
    }

    /// Returns the problem of a job that owes work, and has no other problem.
    pub(super) fn owed_problem(&self, id: &ChildId) -> Option<JobProblem> {
        let mut text = self.describe_owed(id)?;
        let owed = &self.status.owed;
        if let Some(last) = owed.iter().max_by_key(|owed| owed.given_up_at) {
            text = format!("{text}; the last error: {}", last.error);
        }
        let first_unlisted = self.status.unlisted.map(|unlisted| unlisted.first);
        let since = owed.iter().map(|owed| owed.given_up_at).chain(first_unlisted).min();
        Some((text, since))
    }

    fn describe_owed(&self, id: &ChildId) -> Option<String> {
        let listed = match &self.status.owed[..] {
            [] => None,
            [one] if one.is_manual => Some(format!("the manual run for {}", moment(one.tick))),
            [one] => Some(format!("the tick of {}", moment(one.tick))),
            all @ [first, .., last] => {
                Some(format!("{} ticks from {} to {}", all.len(), moment(first.tick), moment(last.tick)))
            }
        };
        let unlisted = self.status.unlisted.map(|unlisted| {
            let range = format!("from {} to {}", moment(unlisted.first), moment(unlisted.last));
            format!("{} earlier ticks {range} that it only counts", unlisted.count)
        });
        let (work, option) = match (listed, unlisted) {
            (Some(listed), Some(unlisted)) => (format!("{listed}, and {unlisted}"), "--failed"),
            (Some(listed), None) => (listed, "--failed"),
            (None, unlisted) => (unlisted?, "--tick TIME"),
        };
        Some(format!("owes {work}: use haulout run {id} {option}, or haulout dismiss {id}"))
    }

    /// Says for how long the attempts have been failing.
    fn describe_failures(&self) -> String {
        let status = &self.status;
        let attempts = match status.failures_in_a_row {
            1 => "1 attempt has".into(),
            count => format!("{count} attempts have"),
        };
        let since = status.failing_since.map(|since| format!(" since {}", moment(since))).unwrap_or_default();
        match status.succeeded_at.or(status.finished_tick) {
            Some(at) => format!("{attempts} failed{since}, and the last success was at {}", moment(at)),
            None => format!("{attempts} failed{since}, and the job has never succeeded"),
        }
    }

    fn present_problem(&self, now: SystemTime, id: &ChildId, absence: Option<&str>) -> Option<JobProblem> {
        let status = &self.status;
        if self.is_ahead(now) {
            let text = format!(
                "runs no tick until {}, because its progress lies in the future: correct the clock that is or was wrong, and then use \
                 haulout delete {id} and haulout restart {id}",
                moment(self.done_until)
            );
            return Some((text, None));
        }
        if let Some((reason, since)) = &self.stop
            && !matches!(reason, StopReason::Moved { .. } | StopReason::Leaving { .. })
            && now.duration_since(*since).is_ok_and(|waited| waited > STOP_WAIT_MAX)
        {
            let text = format!(
                "was told to stop ({reason}), and the stop waits: {}; to end the attempt now, use haulout abort {id}",
                self.activity(now, absence)
            );
            return Some((text, Some(*since)));
        }

        // A tick that fails until the next one is due is late too, but its error says more.
        if status.is_failing() && !self.is_overdue(now) {
            let error = status.last_error.as_deref().unwrap_or_default();
            let is_retried = status
                .failed_tick
                .is_some_and(|tick| Some(tick) == status.next_tick || status.requested.contains(&tick));
            let outlook = if is_retried { "is retried" } else { "was given up" };
            let text = format!("has a tick that failed and {outlook}: {error}; {}", self.describe_failures());
            return Some((text, status.failing_since));
        }
        let overdue_tick = status.next_tick.filter(|_| self.is_overdue(now));
        if let Some(tick) = self.late_tick.or(overdue_tick) {
            let mut text = format!(
                "is overdue: no tick since that of {} has finished before the next one fell due; {}",
                moment(tick),
                self.activity(now, absence)
            );
            if status.is_failing() {
                text = format!("{text}; {}", self.describe_failures());
            }
            let since = status.failing_since.map_or(tick, |since| since.min(tick));
            return Some((text, Some(since)));
        }
        if status.next_tick.is_none() {
            return Some(("has no next tick: correct its schedule, or remove the job".into(), status.finished_tick));
        }
        None
    }

    /// Says what the job is doing.
    fn activity(&self, now: SystemTime, absence: Option<&str>) -> String {
        let status = &self.status;
        if let Some(why) = absence {
            return format!("it runs nowhere: {why}");
        }
        if let Some(attempt) = status.running() {
            let what = if attempt.is_manual { "a manual run for" } else { "the tick of" };
            let lasted = Duration::from_secs(now.duration_since(attempt.started).unwrap_or_default().as_secs());
            let lasted = humantime::format_duration(lasted);
            let before = status.attempts.iter().rev().nth(1);
            let before =
                before.map(|before| format!(", and the attempt before it has the outcome \"{}\"", before.outcome));
            let before = before.unwrap_or_default();
            return format!(
                "{what} {} has been running on {} for {lasted}{before}",
                moment(attempt.tick),
                attempt.node
            );
        }
        match (status.next_tick, &status.last_error) {
            (Some(tick), Some(error)) if status.failed_tick == Some(tick) => {
                format!("the tick of {} waits for a retry: {error}", moment(tick))
            }
            (Some(tick), _) if tick <= now => format!("the tick of {} waits for a save", moment(tick)),
            (Some(tick), _) => format!("it waits for the tick of {}", moment(tick)),
            (None, _) => "it has no next tick".into(),
        }
    }
}
