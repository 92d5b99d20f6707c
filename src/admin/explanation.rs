//! Why a child runs where it does, or nowhere.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::ChildSummary;
use crate::status::NotRunning;

/// Why a child runs where it does, or nowhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Explanation {
    /// The child.
    pub child: ChildSummary,
    /// The reason in one sentence. Its wording may change.
    pub summary: String,
    /// Why it is not running. `None` if it is running, or was terminated and is stopping.
    pub not_running: Option<NotRunning>,
    /// Since when it has been in this situation, if the queried node knows. For an unplaced child, at most since that node joined.
    /// For a failing one, the first of its [failures](ChildSummary::failures).
    pub since: Option<SystemTime>,
    /// All members, in the order in which placement prefers them for this child.
    pub candidates: Vec<Candidate>,
    /// Where it was moved, if it was.
    #[serde(default)]
    pub preference: Option<Preference>,
}

/// The place that a child prefers, because an operator or the balancer has moved it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Preference {
    /// The [place](crate::MemberInfo::place). For a child that waits for its node, it is the name of that node.
    pub place: Arc<str>,
    /// The name of the node that holds this place now. `None` if no member does.
    #[serde(default)]
    pub node: Option<Arc<str>>,
    /// Who has moved the child, or `None` for the balancer.
    pub by: Option<Arc<str>>,
    /// Whether the preference decides the child's owner now. It does not while the place is gone or can't have the child.
    pub is_followed: bool,
}

/// A member, as a place for one child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Candidate {
    /// The name of the member.
    pub node: Arc<str>,
    /// Whether it may run the child.
    pub verdict: Verdict,
}

/// Whether a member may run a child, or the first thing that rules it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Verdict {
    /// Placement assigns the child to it.
    Owner,
    /// It could run the child, but comes after the owner.
    Eligible,
    /// It could run the child, but has its share of the child's group.
    GroupShareTaken,
    /// It could run the child, but waits to replace an older node.
    WaitsForPlace,
    /// It has not registered the child's kind.
    UnknownKind,
    /// It lacks a label of the child's node selector.
    MissingLabel {
        /// The name of the label.
        name: Arc<str>,
        /// The value that the child requires.
        value: Arc<str>,
    },
    /// Its version of haulout does not know an option of the child.
    TooOld,
    /// It could not decode the child's arguments or start it, with this error.
    Declined(Arc<str>),
    /// An operator has drained it.
    Drained,
    /// It is leaving.
    Leaving,
    /// It does not have the state of the scope yet.
    NotSettled,
    /// Another live member has its name.
    NameConflict,
    /// The child is exclusive, and the member has no lease in the store.
    NoLease,
    /// It could run the child, but is a reserve because it is [flapping](crate::MemberInfo::flapping).
    Flapping,
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verdict::Owner => "owns the child",
            Verdict::Eligible => "could run it, but comes later",
            Verdict::GroupShareTaken => "has its share of the child's group",
            Verdict::WaitsForPlace => "waits to replace an older node",
            Verdict::UnknownKind => "has not registered the child's kind",
            Verdict::MissingLabel { name, value } => return write!(f, "lacks the label {name}={value}"),
            Verdict::TooOld => "is too old for an option of the child",
            Verdict::Declined(error) => return write!(f, "has declined the child: {error}"),
            Verdict::Drained => "is drained",
            Verdict::Leaving => "is leaving",
            Verdict::NotSettled => "has not settled yet",
            Verdict::NameConflict => "has the name of another live member",
            Verdict::NoLease => "has no lease in the store",
            Verdict::Flapping => "is a reserve, because it keeps going down",
        })
    }
}
