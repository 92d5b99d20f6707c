//! The status of a scope: its members, what they report, and its children by condition.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};

use super::{ChildLoad, ChildSummary, Condition, RateStatus, RunningHandler, TaskInfo};
use crate::spec::{ChildId, Kind};
use crate::status::MemberInfo;

/// Overdue messages are counted up to this number.
pub(crate) const OVERDUE_MAX: u64 = 10_000;
/// A message from outside that has waited this long to be moved is reported.
pub(crate) const UNMOVED_TOO_LONG: Duration = Duration::from_secs(10);

/// Numbers of children by their condition. Conditions without a child are left out.
pub type Counts = BTreeMap<Condition, usize>;

/// The status of a scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ScopeStatus {
    /// The name of the scope.
    pub scope: Arc<str>,
    /// The node that has listed the members and counted the children.
    pub node: Arc<str>,
    /// The live members, sorted by name.
    pub members: Vec<MemberStatus>,
    /// All children.
    pub children: Counts,
    /// Up to 100 children of each condition other than `Running` and `Dormant`, the most urgent condition first. Periodic jobs and
    /// listers whose attempts fail have 100 places of their own.
    pub examples: Vec<ChildSummary>,
    /// The children of up to 1,000 kinds.
    #[serde(default)]
    pub kinds: BTreeMap<Kind, Counts>,
    /// A few actors that can't load their states, each with its first failure and the error. The asking side adds them.
    #[serde(default)]
    pub(crate) unloadable: Vec<(ChildId, SystemTime, Arc<str>)>,
    /// The other scopes of the store that have no member, each with its number of children. The asking side adds them.
    #[serde(default)]
    pub(crate) abandoned_scopes: Vec<(Arc<str>, usize)>,
}

/// One member in a [`ScopeStatus`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// What the other members know of it.
    pub info: MemberInfo,
    /// The children that are listed on it.
    pub children: Counts,
    /// What it says itself.
    pub report: Report,
}

/// The answer of a member to a status request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Report {
    /// It has answered.
    Answered(NodeReport),
    /// It runs a release of haulout before the previous one, and can't be asked. That is a [problem](ScopeStatus::problems).
    TooOld,
    /// It has not answered within a second.
    Silent,
}

/// What a node reports about itself in one scope.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReport {
    /// Its version of haulout.
    pub haulout: Arc<str>,
    /// The time since it started.
    pub uptime: Duration,
    /// The requests that its children have taken since then, in all scopes.
    pub requests_taken: u64,
    /// The number of kinds that it can't start although other members can.
    pub kinds_declined: u64,
    /// The status of the scope's store in words, or `None` if the node has no store.
    pub store: Option<Arc<str>>,
    /// Whether that status needs attention.
    pub has_store_problem: bool,
    /// The overdue messages of the whole scope, as it last counted them. `None` if there are none, or if it does not use durable messages.
    #[serde(default)]
    pub overdue_messages: Option<OverdueMessages>,
    /// The messages from outside that wait to be moved, as it last counted them. `None` if there are none.
    #[serde(default)]
    pub unmoved_messages: Option<UnmovedMessages>,
    /// The [fingerprints](crate::Key::fingerprint) of its keys. It encrypts with the first. Empty in plaintext mode. Always `Some`.
    #[serde(default)]
    pub keys: Option<Vec<String>>,
    #[serde(default)]
    pub(crate) observations: Option<Box<Observations>>,
    #[serde(default)]
    pub(crate) rates: Vec<RateStatus>,
}

/// The trouble that one node sees in a scope.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Observations {
    /// Each with how long ago it was lost, the oldest first.
    pub(crate) lost: Vec<(LostMember, Duration)>,
    pub(crate) refused: Vec<RefusedHost>,
    /// The largest of the inboxes that are behind, and the number of all.
    pub(crate) behind: Vec<ChildLoad>,
    pub(crate) behind_count: usize,
    pub(crate) store_failing_since: Option<SystemTime>,
    /// A few of the handlers that hang, each with when it began, and the number of all.
    pub(crate) hung: Vec<(RunningHandler, SystemTime)>,
    pub(crate) hung_count: usize,
    /// A few actors whose states may be unreadable, each with its first failure.
    pub(crate) suspects: Vec<(ChildId, SystemTime)>,
    /// A failing task of each of a few types, and the number of all.
    pub(crate) failing_tasks: Vec<TaskInfo>,
    pub(crate) failing_task_count: usize,
    /// A stored task of each of a few types that it does not know, and the kind and the name of each type that it knows.
    pub(crate) unknown_tasks: Vec<TaskInfo>,
    pub(crate) task_types: Option<Vec<(Kind, Arc<str>)>>,
    pub(crate) lost_commits: Option<LostCommits>,
    /// Its `limits.children_max`.
    pub(crate) children_max: Option<u64>,
    pub(crate) halted_rollout: Option<HaltedRollout>,
    /// The children whose requests the node has lately refused, and the kinds whose starts it has lately refused.
    pub(crate) overloaded: Vec<ChildId>,
    pub(crate) overloaded_kinds: Vec<Kind>,
    /// The error with which it has lately failed to create a socket.
    pub(crate) shortage: Option<Arc<str>>,
    /// Which of several writable database servers its store has lately chosen, in words.
    pub(crate) server_choice: Option<Arc<str>>,
    /// Which of its store's tables an anonymous role can read, in words.
    pub(crate) exposure: Option<Arc<str>>,
    /// The moved children for whose first permits its readiness check waits.
    pub(crate) rollout_waiters: u32,
    pub(crate) list_failures: Vec<ListFailure>,
    pub(crate) singleton_problems: Vec<SingletonProblem>,
    pub(crate) startup_list: Option<super::ListReport>,
    /// The fields for which it has lately undone a handler.
    pub(crate) blocking_fields: Vec<UnknownField>,
    /// The fields with data that its actors keep, and that no newer release has written.
    pub(crate) unexplained_fields: Vec<UnknownField>,
}

/// A saved field that a member does not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnknownField {
    pub(crate) kind: Arc<str>,
    /// The table whose rows have the field. `None` for a field of the state.
    pub(crate) table: Option<Arc<str>>,
    pub(crate) name: Arc<str>,
    /// The last actor that has had the field.
    pub(crate) child: ChildId,
    pub(crate) since: SystemTime,
}

/// What is wrong with a singleton, a periodic job or a lister, although its run has not failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SingletonProblem {
    pub(crate) id: ChildId,
    /// The rest of a sentence that begins with the id.
    pub(crate) text: Arc<str>,
    pub(crate) since: Option<SystemTime>,
    /// Whether it is about the ticks of a periodic job. Several members may report that in different words.
    #[serde(default)]
    pub(crate) is_of_ticks: bool,
}

/// What was wrong with the last listing of rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListFailure {
    pub(crate) lister: ChildId,
    /// Since when every listing has had a failure.
    pub(crate) since: SystemTime,
    pub(crate) error: Arc<str>,
}

/// Why a member has failed the readiness check of a rolling update, which it has not passed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HaltedRollout {
    /// The kind that its version can't start.
    pub(crate) kind: Kind,
    /// A node on which that has failed, and the last error there.
    pub(crate) node: Arc<str>,
    pub(crate) error: Option<Arc<str>>,
}

/// The commits that a member has recently found the database to have lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostCommits {
    /// When the member found the first lost commit.
    pub(crate) since: SystemTime,
    /// A few of the affected children, and the number of all.
    pub(crate) children: Vec<ChildId>,
    pub(crate) count: usize,
}

/// A host from which a node or a client keeps trying to connect in vain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RefusedHost {
    pub(crate) ip: IpAddr,
    pub(crate) reason: Arc<str>,
    pub(crate) since: SystemTime,
}

/// A member that has gone without leaving, and that nothing has replaced. See [`ScopeStatus::lost_members`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LostMember {
    /// What was last known of it.
    pub info: MemberInfo,
    /// When it was declared down.
    pub at: SystemTime,
    /// Whether its process is known to have ended. Otherwise it may also be paused or cut off.
    pub has_crashed: bool,
}

/// The durable messages and alarms of a scope that are not acknowledged 30 s after their due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OverdueMessages {
    /// Their number, up to 10,000.
    pub count: u64,
    /// How long ago the oldest was due.
    pub oldest: Duration,
}

impl fmt::Display for OverdueMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => f.write_str("1 durable message is overdue by")?,
            count @ OVERDUE_MAX.. => write!(f, "{count} or more durable messages are overdue, the oldest by")?,
            count => write!(f, "{count} durable messages are overdue, the oldest by")?,
        }
        write!(f, " {}", rounded(self.oldest))
    }
}

/// The [messages from outside](crate::manual::sql) of a scope that no node has moved to their actors yet. Each usually waits less than a
/// second. It is a [problem](ScopeStatus::problems) when the oldest has waited 10 s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UnmovedMessages {
    /// Their number, up to 10,000.
    pub count: u64,
    /// How long ago the oldest was sent.
    pub oldest: Duration,
}

impl fmt::Display for UnmovedMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => f.write_str("1 message from outside waits to be moved, for")?,
            count @ OVERDUE_MAX.. => {
                write!(f, "{count} or more messages from outside wait to be moved, the oldest for")?
            }
            count => write!(f, "{count} messages from outside wait to be moved, the oldest for")?,
        }
        write!(f, " {}", rounded(self.oldest))
    }
}

/// Formats a duration in the largest unit of which it has at least two, such as `12m`. It is public for the program `haulout`.
#[doc(hidden)]
pub fn rounded(duration: Duration) -> String {
    let secs = duration.as_secs();
    let units = [(86_400, "d"), (3_600, "h"), (60, "m")];
    let (length, unit) = units.into_iter().find(|(length, _)| secs >= 2 * length).unwrap_or((1, "s"));
    format!("{}{unit}", secs / length)
}

impl MemberStatus {
    /// Returns its state in a word or two: `up`, `drained`, `leaving`, `joining`, `standby`, `flapping` or `not answering`.
    pub fn state(&self) -> &'static str {
        match &self.info {
            // At the end of its leave, a node takes no more requests.
            info if info.draining && !info.drained && self.children.is_empty() => "leaving",
            _ if self.report == Report::Silent => "not answering",
            info if info.drained => "drained",
            info if info.draining => "leaving",
            info if !info.settled => "joining",
            info if info.flapping => "flapping",
            info if info.waits_for_place => "standby",
            _ => "up",
        }
    }
}

impl ScopeStatus {
    /// Returns the members that have answered, with their reports.
    pub(crate) fn reports(&self) -> impl Iterator<Item = (&MemberInfo, &NodeReport)> + Clone {
        self.members.iter().filter_map(|member| match &member.report {
            Report::Answered(report) => Some((&member.info, report)),
            _ => None,
        })
    }

    pub(super) fn observations(&self) -> impl Iterator<Item = &Observations> + Clone {
        self.reports().filter_map(|(_, report)| report.observations.as_deref())
    }

    /// Returns up to 64 members that have crashed or were declared down, the oldest first.
    ///
    /// Each is listed until it returns or a new member takes its place, and for at most an hour. A member that was leaving or drained is
    /// not listed.
    pub fn lost_members(&self) -> Vec<LostMember> {
        let all = self.observations().flat_map(|seen| &seen.lost);
        let oldest = all.clone().map(|(_, age)| *age).max().unwrap_or_default();
        let witnesses = self
            .reports()
            .filter(|(_, report)| report.uptime >= oldest)
            .filter_map(|(_, report)| report.observations.as_deref());
        // The shortest list, because a member that was cut off takes a leave for a loss.
        let Some(shortest) = witnesses.map(|seen| &seen.lost).min_by_key(|lost| lost.len()) else { return Vec::new() };

        let mut members = Vec::new();
        for (lost, _) in shortest {
            if self.members.iter().any(|live| live.info.name == lost.info.name) {
                continue;
            }
            let has_crashed =
                all.clone().any(|(other, _)| other.has_crashed && other.info.instance == lost.info.instance);
            members.push(LostMember { has_crashed, ..lost.clone() });
        }
        members
    }

    /// Returns the highest count of overdue messages that a member reports. Each counts those of the whole scope, every 5 s.
    ///
    /// The count of a member with a store problem may be older, so it is used only if there is no other.
    pub fn overdue_messages(&self) -> Option<OverdueMessages> {
        let counts =
            self.reports().filter_map(|(_, report)| Some((!report.has_store_problem, report.overdue_messages?)));
        counts.max_by_key(|(is_fresh, overdue)| (*is_fresh, overdue.count, overdue.oldest)).map(|(_, overdue)| overdue)
    }

    /// Returns the messages from outside that wait to be moved, from the member that reports the longest wait. Each member with durable
    /// messages counts them every 5 s, whether or not it has opted in. A member with a store problem is ignored, because its count is old.
    pub fn unmoved_messages(&self) -> Option<UnmovedMessages> {
        let fresh = self.reports().filter(|(_, report)| !report.has_store_problem);
        fresh.filter_map(|(_, report)| report.unmoved_messages).max_by_key(|unmoved| unmoved.oldest)
    }
}
