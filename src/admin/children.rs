//! Children by their condition, and filters for them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::status::ChildInfo;

/// How a child is doing. Unlike [`ChildState`](crate::ChildState), it considers all its runs and where it belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Condition {
    /// It runs on two nodes or more.
    Doubled,
    /// No member can run it.
    Unplaced,
    /// It waits for a restart, or has just been restarted after an error.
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
}

impl Condition {
    /// All conditions, the most urgent first.
    pub const ALL: &'static [Condition] = {
        use Condition::*;
        &[Doubled, Unplaced, Failing, Waiting, Moving, Starting, Stopping, Running]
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
    /// At most this many children are returned, those with the lowest ids. The others are only counted.
    pub limit: Option<usize>,
}

impl ChildFilter {
    /// Whether a child meets all criteria.
    pub fn matches(&self, child: &ChildSummary) -> bool {
        let contains = |text: &String| match std::str::from_utf8(child.info.id.as_bytes()) {
            Ok(id) => id.contains(text),
            Err(_) => child.info.id.to_string().contains(text),
        };
        (self.conditions.is_empty() || self.conditions.contains(&child.condition))
            && self.kind.as_deref().is_none_or(|kind| kind == child.info.kind.as_str())
            && self.node.as_deref().is_none_or(|node| Some(node) == child.info.node.as_deref())
            && self.text.as_ref().is_none_or(contains)
    }
}

/// The children that match a [`ChildFilter`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FoundChildren {
    /// The children, sorted by id.
    pub children: Vec<ChildSummary>,
    /// How many match, including those beyond the filter's limit.
    pub matched: usize,
}
