//! The error of an invalid child spec.

use thiserror::Error;

use super::{GROUP_CHILDREN_MAX, Kind};
use crate::debug_with_message::debug_with_message;

/// The error returned for an invalid child spec. Nothing was changed.
#[derive(Clone, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum SpecError {
    /// The id is empty or too long. Use 1 to 255 bytes.
    #[error("child id is {len} bytes long: it must be 1 to 255 bytes")]
    IdLength {
        /// The length in bytes.
        len: usize,
    },
    /// The kind is empty or too long. Use 1 to 255 bytes.
    #[error("kind is {len} bytes long: it must be 1 to 255 bytes")]
    KindLength {
        /// The length in bytes.
        len: usize,
    },
    /// The serialized arguments exceed 64 KiB. Pass a reference to the data, such as a key or URL, instead.
    #[error("arguments are {len} bytes long, but at most 65536 are allowed: pass a reference to the data instead")]
    ArgsLength {
        /// The length in bytes.
        len: usize,
    },
    /// The node selector has more than 8 labels or more than 1,024 bytes. Options such as a group or a leave stage count as labels.
    #[error(
        "the node selector has {labels} labels with {bytes} bytes in total, but at most 8 labels and 1024 bytes are \
         allowed (a group and a leave stage count as one label each)"
    )]
    NodeSelector {
        /// The number of labels.
        labels: usize,
        /// Their total length in bytes.
        bytes: usize,
    },
    /// The group name is empty or too long. Use 1 to 255 bytes.
    #[error("group name is {len} bytes long: it must be 1 to 255 bytes")]
    GroupLength {
        /// The length in bytes.
        len: usize,
    },
    /// The group already has [`GROUP_CHILDREN_MAX`] children. Use several groups, or no group: large numbers of children spread evenly
    /// without one.
    #[error("group {group} already has the maximum of {GROUP_CHILDREN_MAX} children: use another group, or none")]
    GroupFull {
        /// The name of the group.
        group: Box<str>,
    },
    /// The child differs from its group in its kind, in its node selector, or in whether it stays on its node. Make these the same, or
    /// use another group.
    #[error(
        "this child's kind, node selector or staying differs from that of group {group} (kind {kind}): make them the \
         same, or use another group"
    )]
    GroupDiffers {
        /// The name of the group.
        group: Box<str>,
        /// The kind of the group's children.
        kind: Kind,
    },
    /// The leave stage is invalid. This happens only with specs that haulout did not create. Set the stage with
    /// [`leave_stage`](crate::ChildSpec::leave_stage).
    #[error(
        "{text:?} is not a valid leave stage: use a non-zero number from -128 to 127, without a plus sign or leading zeros"
    )]
    LeaveStage {
        /// The invalid value.
        text: Box<str>,
    },
    /// The time to wait for the node is out of range. Use 1 ms to 1 hour, or let the child move immediately.
    #[error("{text} ms is not a valid time to wait for a node: use a whole number from 1 to 3600000 (one hour)")]
    NodeWait {
        /// The invalid value, in milliseconds.
        text: Box<str>,
    },
    /// A child in a group cannot wait for its node: its placement depends on the rest of the group, which is rebalanced when the node goes
    /// down. Remove the child from the group, or let it move.
    #[error(
        "children of group {group} cannot wait for their node, because a group is rebalanced when a node goes down: \
         remove the group or the wait"
    )]
    NodeWaitInGroup {
        /// The name of the group.
        group: Box<str>,
    },
    /// The arguments could not be serialized.
    #[error("cannot serialize the arguments: {0}")]
    Serialize(String),
    /// The arguments cannot be deserialized as the requested child type.
    #[error("cannot deserialize the arguments: {0}")]
    Deserialize(String),
    /// The serialized arguments do not deserialize, or deserialize to a different value. Either a skipped field has no default, or a custom
    /// `Deserialize` does not match its `Serialize`.
    #[error(
        "arguments of type {type_name} cannot be deserialized again ({reason}), so no node could run the child: add \
         #[serde(default)] to skipped fields, and make Deserialize match Serialize"
    )]
    NotReadBack {
        /// The name of the type that implements `Child`.
        type_name: &'static str,
        /// What went wrong.
        reason: String,
    },
    /// The spec has both `exclusive` and `init_first`, whose `init` runs while another node still runs the child. Choose one of the two.
    #[error("an exclusive child cannot have init_first, whose init overlaps the previous run: choose one of the two")]
    ExclusiveInitFirst,
    /// The child is exclusive, but this node has joined the scope without a store.
    #[error("an exclusive child needs a store, and this node has none in the scope: pass one to ScopeBuilder::store")]
    ExclusiveWithoutStore,
}

debug_with_message!(
    SpecError: IdLength, KindLength, ArgsLength, NodeSelector, GroupLength, GroupFull, GroupDiffers, LeaveStage,
    NodeWait, NodeWaitInGroup, Serialize, Deserialize, NotReadBack, ExclusiveInitFirst, ExclusiveWithoutStore
);
