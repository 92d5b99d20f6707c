//! What an operator can ask a cluster: its status, why a child runs where it does, what a change would move, and what has happened.
//!
//! This module has the answers, as plain data. The questions are methods of `Supervisor` and `Client`, such as `status`, `explain`, `plan`,
//! `drain` and `history`. The program `haulout` and the console are built on them.
//!
//! Answers show what the queried nodes know at that moment. Times are by the wall clock of the node that recorded them. Ids, errors and
//! labels come from users, so escape them before you show them in a terminal or a page.
//!
//! The types are sent between nodes with their field names. New fields need a default.

mod activity;
mod children;
mod explanation;
mod handlers;
mod history;
mod periodic;
mod plan;
mod problems;
mod rates;
mod startup_lists;
mod status;
mod tasks;
mod unknown_fields;

pub use activity::{Activity, BusyChildren, ChildLoad, HeavyChild, MemberLoad, Minute};
pub use children::{ChildFilter, ChildOrder, ChildSummary, Condition, Failures, FoundChildren};
pub use explanation::{Candidate, Explanation, Preference, Verdict};
#[cfg(feature = "runtime")]
pub(crate) use handlers::HUNG_AFTER;
pub use handlers::{HandlerError, HandlerStats, Handlers, RunningHandler};
pub use history::{HistoryEntry, HistoryEvent};
pub use periodic::{AttemptOutcome, JobAttempt, JobInfo, Jobs, OwedTick, PeriodicStatus, UnlistedTicks};
pub use plan::{DrainProgress, Plan, PlannedMove, StuckChild};
pub use problems::{Problem, ProblemKind};
pub use rates::RateStatus;
pub(crate) use startup_lists::{LIST_REPORTED_MAX, LISTS_DIFFER_FOR, ListReport};
#[allow(unused_imports, reason = "only the back ends of a store count overdue messages")]
pub(crate) use status::OVERDUE_MAX;
pub(crate) use status::UNMOVED_TOO_LONG;
#[doc(hidden)]
pub use status::rounded;
pub use status::{Counts, LostMember, MemberStatus, NodeReport, OverdueMessages, Report, ScopeStatus, UnmovedMessages};
#[cfg(feature = "runtime")]
pub(crate) use status::{
    HaltedRollout, ListFailure, LostCommits, Observations, RefusedHost, SingletonProblem, UnknownField,
};
pub use tasks::{TaskInfo, TaskState, TaskWait};

#[cfg(feature = "runtime")]
pub use crate::runtime::admin::{ChildDescription, History};
