//! How far a periodic job has come, and what became of its attempts.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use crate::spec::ChildId;

/// The [periodic jobs](crate::manual::schedules) of a scope. `jobs` returns this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Jobs {
    /// The jobs that the members declare, ordered by id.
    pub jobs: Vec<JobInfo>,
    /// The members that have not answered. Their jobs may be missing, or lack their progress.
    pub missing: Vec<Arc<str>>,
}

/// One periodic job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobInfo {
    /// Its name.
    pub id: ChildId,
    /// Its schedule, for people to read, such as `every 5s` or `0 3 * * * in Europe/Berlin`.
    pub schedule: Arc<str>,
    /// The node that runs it. `None` if it runs nowhere.
    pub node: Option<Arc<str>>,
    /// Whether it is suspended.
    pub is_suspended: bool,
    /// Its progress, with only the last two attempts and the two oldest ticks that are owed. `describe` has the others. `None` if no member
    /// knows the progress.
    pub progress: Option<PeriodicStatus>,
    /// What the status reports about it, as the rest of a sentence that begins with its id.
    pub problem: Option<Arc<str>>,
}

/// The progress of a [periodic job](crate::manual::schedules). `describe` returns this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeriodicStatus {
    /// The tick that is running, waits for a retry, or is due next. `None` if the schedule has no further tick, or the job is terminated.
    pub next_tick: Option<SystemTime>,
    /// Whether the closure is running for `next_tick`. A manual run shows only in `attempts`.
    pub is_running: bool,
    /// The last tick that has succeeded.
    pub finished_tick: Option<SystemTime>,
    /// The last tick or manual run of which an attempt has failed. It stays when a retry or a later tick succeeds. To find the
    /// ticks that should be repeated, use `owed`.
    pub failed_tick: Option<SystemTime>,
    /// How many attempts at `failed_tick` have failed.
    pub failed_attempts: u32,
    /// The error of the last of those attempts. The middle of an error that is longer than 2,048 bytes is left out.
    pub last_error: Option<Arc<str>>,
    /// When the last successful attempt has ended, which may have been a manual run.
    #[serde(default)]
    pub succeeded_at: Option<SystemTime>,
    /// How many ticks never finished because a later tick was due, since the job was first started.
    #[serde(default)]
    pub skipped_ticks: u64,
    /// How many manual runs have been requested, and have neither finished nor been given up.
    #[serde(default)]
    pub manual_runs: usize,
    /// The times that the closure gets in those runs, in the order of their requests.
    #[serde(default)]
    pub requested: Vec<SystemTime>,
    /// The [work that was given up](crate::manual::schedules#work-that-is-owed), and has been neither repeated with success nor dismissed.
    /// The list has the latest 100 ticks, the oldest first.
    #[serde(default)]
    pub owed: Vec<OwedTick>,
    /// The older ticks that are owed, for which the list has no room.
    #[serde(default)]
    pub unlisted: Option<UnlistedTicks>,
    /// How many ticks are owed in all.
    #[serde(default)]
    pub owed_count: u64,
    /// When the first of the attempts that have failed in a row has ended. `None` unless the job [is failing](Self::is_failing).
    #[serde(default)]
    pub failing_since: Option<SystemTime>,
    /// How many attempts have failed since then, at any tick and on any node.
    #[serde(default)]
    pub failures_in_a_row: u64,
    /// The latest 20 attempts, the oldest first. The last one may be running.
    #[serde(default)]
    pub attempts: Vec<JobAttempt>,
    /// `None` if the job has never ended an attempt on a node that records this.
    #[serde(default)]
    pub(crate) has_failed_last: Option<bool>,
}

impl PeriodicStatus {
    /// Whether the last attempt that has ended was a failure. One that a stop or a single crash has cut off does not count. A job also
    /// stops failing when an operator has dismissed or cancelled all the work that has failed.
    pub fn is_failing(&self) -> bool {
        self.has_failed_last.unwrap_or(self.failed_tick > self.finished_tick)
    }

    /// Returns the attempt that is running.
    pub fn running(&self) -> Option<&JobAttempt> {
        self.attempts.last().filter(|attempt| attempt.outcome == AttemptOutcome::Running)
    }
}

/// A tick or a manual run that a periodic job has given up. Pass `tick` to `repeat_tick`, or to `dismiss_ticks`.
// The names of the fields are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OwedTick {
    /// The time that the closure got.
    pub tick: SystemTime,
    /// Whether it was a manual run. No later tick settles a manual run.
    pub is_manual: bool,
    /// When it was last given up.
    pub given_up_at: SystemTime,
    /// The error of its last attempt. The middle of an error that is longer than 256 bytes is left out.
    pub error: Arc<str>,
}

/// The ticks that a periodic job owes beyond the 100 that it lists. They stay counted until they are dismissed, even if you repeat them.
// The names of the fields are a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnlistedTicks {
    /// Their number.
    pub count: u64,
    /// The earliest of them.
    pub first: SystemTime,
    /// The latest of them. Other ticks between `first` and `last` may have succeeded.
    pub last: SystemTime,
}

impl UnlistedTicks {
    /// Whether a tick may be one of these.
    #[cfg(feature = "runtime")]
    pub(crate) fn spans(&self, tick: SystemTime) -> bool {
        (self.first..=self.last).contains(&tick)
    }
}

/// One call of the closure of a periodic job.
// The names of the fields and of the outcomes are a stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct JobAttempt {
    /// The time that the closure got.
    pub tick: SystemTime,
    /// Whether an operator or the program has requested it.
    pub is_manual: bool,
    /// The name of its node.
    pub node: Arc<str>,
    /// When it began.
    pub started: SystemTime,
    /// How long it took. `None` while it runs, and if its node could not record the end.
    pub duration: Option<Duration>,
    /// How it has ended.
    pub outcome: AttemptOutcome,
    /// Why it has failed. The middle of an error that is longer than 256 bytes is left out.
    pub error: Option<Arc<str>>,
}

/// How an attempt of a periodic job has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AttemptOutcome {
    /// It has not ended.
    Running,
    /// The closure has returned `Ok`.
    Succeeded,
    /// The closure has returned an error, or has panicked.
    Failed,
    /// It has exceeded its timeout. That counts as a failure.
    TimedOut,
    /// An operator has aborted it. That counts as a failure.
    Aborted,
    /// A stop of the job has cut it off, as in a deploy or an outage of the store. That uses up no retry.
    Interrupted,
    /// Its node has vanished, for example because the process has ended. That uses up no retry.
    Crashed,
    /// An operator has cancelled its manual run. That is no failure, and the run is not retried.
    Cancelled,
    /// An outcome that a later version of haulout has recorded.
    #[serde(other)]
    Unknown,
}

impl fmt::Display for AttemptOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AttemptOutcome::Running => "running",
            AttemptOutcome::Succeeded => "succeeded",
            AttemptOutcome::Failed => "failed",
            AttemptOutcome::TimedOut => "timed out",
            AttemptOutcome::Aborted => "aborted",
            AttemptOutcome::Interrupted => "interrupted",
            AttemptOutcome::Crashed => "crashed",
            AttemptOutcome::Cancelled => "cancelled",
            AttemptOutcome::Unknown => "unknown",
        })
    }
}
