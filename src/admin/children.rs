//! Children by their condition, and filters for them.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::Verdict;
use crate::status::{ChildInfo, ChildState, NotRunning};

/// How a child is doing. Unlike [`ChildState`](crate::ChildState), it considers all its runs and where it belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Condition {
    /// It runs on two nodes or more.
    Doubled,
    /// No member can run it.
    Unplaced,
    /// It waits for a restart, has just been restarted after an error, or [keeps failing](Failures::is_crash_loop). Or it is a periodic
    /// job or a lister whose last attempt in this run has failed.
    Failing,
    /// It waits for its node to return, for its lock, or for room.
    Waiting,
    /// It is on its way to another node.
    Moving,
    /// It is about to run for the first time.
    Starting,
    /// It was told to stop, and is not moving.
    Stopping,
    /// It runs, and stays where it is.
    Running,
    /// It is an actor that [starts when it is needed](crate::ChildState::Dormant).
    Dormant,
    /// It has been [suspended](crate::ChildState::Suspended), and has no run.
    Suspended,
}

impl Condition {
    /// All conditions, the most urgent first.
    pub const ALL: &'static [Condition] = {
        use Condition::*;
        &[Doubled, Unplaced, Failing, Waiting, Moving, Starting, Stopping, Running, Dormant, Suspended]
    };

    /// Returns its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Condition::Doubled => "doubled",
            Condition::Unplaced => "unplaced",
            Condition::Failing => "failing",
            Condition::Waiting => "waiting",
            Condition::Moving => "moving",
            Condition::Starting => "starting",
            Condition::Stopping => "stopping",
            Condition::Running => "running",
            Condition::Dormant => "dormant",
            Condition::Suspended => "suspended",
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A child and its condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildSummary {
    /// Its entry in a listing.
    pub info: ChildInfo,
    /// How it is doing.
    pub condition: Condition,
    /// The node of its other run if it is doubled, and the node that it goes to if it is moving.
    pub other_node: Option<Arc<str>>,
    /// Its recent failures, if it is failing. `None` if its node has not answered.
    #[serde(default)]
    pub failures: Option<Failures>,
    /// Which of the causes of `Unplaced::NotReady` applies to the child.
    #[serde(default)]
    pub(crate) obstacle: Option<Verdict>,
    /// Whether its run is up, and its last attempt at a tick or a listing has failed.
    #[serde(default)]
    pub(crate) has_failed_attempt: bool,
}

impl ChildSummary {
    /// Whether it is failing only because its last attempt at a tick or a listing has failed.
    pub(crate) fn has_failing_attempts(&self) -> bool {
        self.condition == Condition::Failing && self.failures.is_none() && self.has_failed_attempt
    }

    /// Says why it is doubled, unplaced, failing or waiting, or who has suspended it. Returns `None` in other conditions. The wording may
    /// change.
    pub fn reason(&self) -> Option<String> {
        let ChildSummary { info, condition, other_node, obstacle, .. } = self;
        if *condition > Condition::Waiting && *condition != Condition::Suspended {
            return None;
        }
        Some(match (condition, &info.state, obstacle) {
            (Condition::Doubled, ..) => {
                format!(
                    "it runs on {} and {}",
                    info.node.as_deref().unwrap_or("?"),
                    other_node.as_deref().unwrap_or("?")
                )
            }
            (.., Some(Verdict::NoLease)) => NotRunning::NoLease.to_string(),
            (.., Some(verdict)) => format!("the member that could run it {verdict}"),
            (_, ChildState::Unplaced(why), _) => why.to_string(),
            (_, ChildState::Suspended(by), _) => format!("it was suspended by {by}"),
            (_, ChildState::WaitingForNode(node), _) => format!("{node} has not come back yet"),
            _ => info.last_error.as_deref().unwrap_or("it keeps ending").into(),
        })
    }
}

/// The failures of a child in a row on its current node, each within 10 minutes of the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Failures {
    /// Their number.
    pub count: u32,
    /// The time of the first.
    pub first: SystemTime,
    /// The time of the last.
    pub last: SystemTime,
    /// When its backoff ends, if it is in one.
    pub next_retry: Option<SystemTime>,
}

impl Failures {
    /// Whether they are three or more. The child then counts as failing even while it runs, until it has run three times as long as
    /// it did at most between them: at least 30 s, and at most 10 minutes.
    pub fn is_crash_loop(&self) -> bool {
        self.count >= 3
    }
}

/// What a list of children is sorted by. Ties are sorted by id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChildOrder {
    /// The id.
    #[default]
    Id,
    /// The condition, the most urgent first.
    Condition,
    /// The kind.
    Kind,
    /// The name of the node. Children without one come first.
    Node,
    /// The number of restarts, the highest first.
    Restarts,
    /// Since when it has been in its state, or has been failing, the latest first.
    Since,
}

/// Selects children. A child must meet every criterion that is set, so the default selects all.
///
/// # Example
/// ```
/// use haulout::admin::{ChildFilter, Condition};
///
/// let mut filter = ChildFilter::default();
/// filter.conditions = vec![Condition::Failing, Condition::Unplaced];
/// filter.limit = Some(20);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ChildFilter {
    /// Its id contains this text.
    pub text: Option<String>,
    /// It has this kind.
    pub kind: Option<String>,
    /// It is listed on the node with this name.
    pub node: Option<String>,
    /// It has one of these conditions. Empty means any.
    pub conditions: Vec<Condition>,
    /// At most this many children are returned, the first in `order`. The others are only counted.
    pub limit: Option<usize>,
    /// This many children are skipped first. Beyond 4,096 with the limit, the node sends all that match. Default: 0.
    #[serde(default)]
    pub offset: usize,
    /// Default: by id.
    #[serde(default)]
    pub order: ChildOrder,
    /// Whether that order is reversed. Default: `false`.
    #[serde(default)]
    pub is_reversed: bool,
    /// Whether `text` matches in upper and lower case alike. Default: `false`.
    #[serde(default)]
    pub ignores_case: bool,
}

impl ChildFilter {
    /// Whether a child meets all criteria.
    pub fn matches(&self, child: &ChildSummary) -> bool {
        let has = |id: &str, text: &str| id.contains(text) || self.ignores_case && folded(id).contains(&folded(text));
        let contains = |text: &String| match std::str::from_utf8(child.info.id.as_bytes()) {
            Ok(id) => has(id, text),
            Err(_) => {
                has(&child.info.id.to_string(), text) || has(&String::from_utf8_lossy(child.info.id.as_bytes()), text)
            }
        };
        (self.conditions.is_empty() || self.conditions.contains(&child.condition))
            && self.kind.as_deref().is_none_or(|kind| kind == child.info.kind.as_str())
            && self.node.as_deref().is_none_or(|node| Some(node) == child.info.node.as_deref())
            && self.text.as_ref().is_none_or(contains)
    }

    /// Compares two children in its order.
    pub fn compare(&self, a: &ChildSummary, b: &ChildSummary) -> Ordering {
        let since = |child: &ChildSummary| child.failures.map(|failures| failures.first).or(child.info.since);
        let order = match self.order {
            ChildOrder::Id => Ordering::Equal,
            ChildOrder::Condition => a.condition.cmp(&b.condition),
            ChildOrder::Kind => a.info.kind.cmp(&b.info.kind),
            ChildOrder::Node => a.info.node.cmp(&b.info.node),
            ChildOrder::Restarts => b.info.restarts.cmp(&a.info.restarts),
            ChildOrder::Since => since(b).cmp(&since(a)),
        };
        let order = order.then_with(|| a.info.id.cmp(&b.info.id));
        if self.is_reversed { order.reverse() } else { order }
    }
}

/// Upper case, because the lower case of a Greek sigma depends on its position.
fn folded(text: &str) -> String {
    text.to_uppercase()
}

/// The children that match a [`ChildFilter`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FoundChildren {
    /// The children, in the filter's order.
    pub children: Vec<ChildSummary>,
    /// How many match, including those beyond the filter's limit.
    pub matched: usize,
}
