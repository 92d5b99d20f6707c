//! What has happened in a scope.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::base::ids::InstanceId;
use crate::spec::{ChildId, Kind};

/// The type of a [`HistoryEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HistoryEvent {
    /// A child has started, and no earlier run is known.
    Started,
    /// A child has moved here from `member`.
    Moved,
    /// A child was taken over from `member`, which is down.
    TakenOver,
    /// A child has started again. The restart after a failure has no entry of its own.
    Restarted,
    /// A child was told to stop, other than for a move or an update.
    Stopped,
    /// A child has failed, or could not start.
    Failed,
    /// A node has left a child to the others.
    Declined,
    /// A child is done.
    Completed,
    /// A node has stopped its copy of a child that may have run twice.
    RanTwice,
    /// A client has started a child. `detail` says who, as for the next four events.
    StartRequested,
    /// A child was terminated.
    Terminated,
    /// The spec of a child was replaced.
    Updated,
    /// The restart of a child was requested.
    RestartRequested,
    /// A set of children was applied.
    Applied,
    /// `member` has joined the scope.
    MemberJoined,
    /// `member` has left gracefully.
    MemberLeft,
    /// The process of `member` has ended without leaving.
    MemberCrashed,
    /// `member` was declared down.
    MemberDown,
    /// `member` was drained.
    Drained,
    /// `member` is no longer drained.
    Undrained,
    /// The store has begun to fail on a node.
    StoreFailed,
    /// The store works again on a node.
    StoreRecovered,
    /// A child was removed although nobody terminated it, or its spec lost to a concurrent start. `detail` says why. An idle child is
    /// recorded as `Stopped` instead, and one that is done as `Completed`.
    Removed = 23,
    /// A state was not handed over to the next run, or a last save was not confirmed. `detail` says why.
    StateLost = 24,
    /// A child was suspended. `detail` says by whom, as for the next event.
    Suspended = 25,
    /// A child was resumed.
    Resumed = 26,
    /// A child was told to move to `member`, or back if there is none. `detail` says by whom.
    MoveRequested = 27,
    /// An event of a later version of haulout.
    // serde needs it last, and its discriminant is released.
    #[serde(other)]
    Unknown = 22,
}

/// Something that a node has done or observed. `Display` gives a sentence without the time and the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryEntry {
    /// When it happened, or when the first of those that it stands for did.
    pub at: SystemTime,
    /// When the last of those that it stands for happened. `None` for a single event.
    #[serde(default)]
    pub last_at: Option<SystemTime>,
    /// The node that has recorded it.
    pub node: Arc<str>,
    /// What happened.
    pub event: HistoryEvent,
    /// The child. `None` for events of members, and for a summary of many children.
    pub child: Option<ChildId>,
    /// The kind of the child or children, if it is known.
    pub kind: Option<Kind>,
    /// For a summary, the number of children. For a child, how often this has happened in a row. Otherwise 1.
    pub count: u64,
    /// The member that it is about, or from which the child came.
    pub member: Option<Arc<str>>,
    /// The reason, the error, the version of a member, or who asked.
    pub detail: Option<Arc<str>>,
    /// The instance that has recorded it, and its number there.
    pub(crate) origin: (InstanceId, u64),
    /// The instance of the member that it is about.
    pub(crate) subject: Option<InstanceId>,
}

impl HistoryEntry {
    /// Returns the part of the sentence that follows the child, such as "moved here from b".
    pub fn predicate(&self) -> String {
        use HistoryEvent::*;
        let was = if self.child.is_none() && self.count > 1 { "were" } else { "was" };
        let member = self.member.as_deref().unwrap_or("a member");
        let detail = self.detail.as_deref().unwrap_or_default();
        let with =
            |text: String, separator| if detail.is_empty() { text } else { format!("{text}{separator}{detail}") };
        match self.event {
            Started => with("started".into(), ": "),
            Moved => format!("moved here from {member}"),
            TakenOver => with(format!("{was} taken over from {member}"), ", "),
            Restarted => with("restarted".into(), " "),
            Stopped => with(format!("{was} told to stop"), ": "),
            Failed => with("failed".into(), ": "),
            Declined => with("could not run here".into(), ": "),
            Completed => with("completed".into(), ": "),
            RanTwice => with("may have run twice".into(), ", for "),
            StartRequested => with(format!("{was} started"), " by "),
            Terminated => with(format!("{was} terminated"), " by "),
            Updated => with(format!("{was} updated"), " by "),
            RestartRequested => with(format!("{was} told to restart"), " by "),
            Applied => with("a set was applied".into(), ": "),
            MemberJoined => with(format!("{member} joined"), ", with version "),
            MemberLeft => format!("{member} left"),
            MemberCrashed => format!("{member} crashed"),
            MemberDown => format!("{member} was declared down"),
            Drained => with(format!("{member} was drained"), " by "),
            Undrained => with(format!("{member} was undrained"), " by "),
            StoreFailed => with("the store failed".into(), ": "),
            StoreRecovered => "the store works again".into(),
            Removed => with(format!("{was} removed"), ": "),
            StateLost => with("lost state".into(), ": "),
            Suspended => with(format!("{was} suspended"), " by "),
            Resumed => with(format!("{was} resumed"), " by "),
            MoveRequested if self.member.is_some() => with(format!("{was} told to move to {member}"), " by "),
            MoveRequested => with(format!("{was} told to move back"), " by "),
            Unknown => with("something unknown happened".into(), ": "),
        }
    }

    /// Whether it is about one child or many.
    pub fn is_about_children(&self) -> bool {
        use HistoryEvent::*;
        self.event <= RestartRequested
            || matches!(self.event, Removed | StateLost | Suspended | Resumed | MoveRequested)
    }

    /// Adds the count and the times of a similar entry.
    #[cfg(feature = "runtime")]
    pub(crate) fn absorb(&mut self, other: &HistoryEntry) {
        self.last_at = Some(self.last_at.unwrap_or(self.at).max(other.last_at.unwrap_or(other.at)));
        self.at = self.at.min(other.at);
        self.count = self.count.saturating_add(other.count);
    }
}

impl fmt::Display for HistoryEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.child {
            Some(child) => write!(f, "{child} ")?,
            None if self.is_about_children() => {
                write!(f, "{} more {} ", self.count, if self.count == 1 { "child" } else { "children" })?;
                if let Some(kind) = &self.kind {
                    write!(f, "of kind {kind} ")?;
                }
            }
            None => {}
        }
        f.write_str(&self.predicate())
    }
}
