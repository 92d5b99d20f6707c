//! What members tell each other about downs, and about the children that may have caused them.
//!
//! Clocks differ between nodes, so every time is an age. Names and service versions are only compared, so they are sent as hashes.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::proto::crdt::ChildKey;
use crate::proto::{Dot, InstanceId};

/// The last down of one process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Down {
    /// The process.
    pub instance: InstanceId,
    /// The hash of its name.
    pub name: u64,
    /// The hash of its service version.
    pub service: u64,
    /// What the down is attributed to.
    pub cause: DownCause,
    /// The logical clock of the member records at that time. A member with a later `joined` has started since.
    pub clock: u64,
    /// If the process is known to have ended: the hashes of the children that it ran or had just asked for.
    pub children: Vec<u64>,
}

/// What a down is attributed to. If two members disagree, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DownCause {
    /// The node, because nothing else explains it.
    Node,
    /// Unknown: the same process has come back. Only it knows whether it was paused or cut off.
    Returned,
    /// One of its children.
    Child,
    /// Something that half of the members or more had in common, such as the network.
    Shared,
    /// The member was leaving, or a deploy has replaced all members with its version.
    Leave,
}

/// A [`Down`] with its age.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DownReport {
    /// The down.
    pub down: Down,
    /// How long ago it happened.
    pub ago: Duration,
}

/// The evidence against a child that was running when processes ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    /// How many processes have ended while it ran.
    pub crashes: u16,
    /// Whether one of those had started after the first crash, so that a deploy does not explain them.
    pub is_confirmed: bool,
    /// How often it has been the only plausible cause of a crash since then.
    pub convictions: u16,
    /// Why it does not have to wait.
    pub release: Release,
    /// The suspects with which it is tried.
    pub batch: Batch,
    /// The hashes of the names of the last processes that have ended, the latest first.
    pub names: Vec<u64>,
    /// [`Down::clock`] of the first crash, or of a later one that has had no suspect.
    pub first_clock: u64,
    /// The version of the child in the last crash.
    pub version: Dot,
    /// The hashes of the service versions that have crashed with it.
    pub services: Vec<u64>,
    /// How long it may need to end a process, with a margin.
    pub trial: Duration,
}

/// A part of the suspects of one crash, which are tried on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Batch {
    /// The process that has ended.
    pub crashed: InstanceId,
    /// The number of the part.
    pub index: u16,
}

/// Why a suspect does not have to wait. If two members disagree, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Release {
    /// The suspect is not released, and has to wait.
    None,
    /// An operator has granted it one trial.
    Operator,
    /// A task or a durable message is due for it, and those have rules of their own for crashes.
    Work,
}

/// A [`Suspicion`] with its child and its ages.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspectReport {
    /// The child.
    pub key: ChildKey,
    /// The evidence.
    pub suspicion: Suspicion,
    /// How long ago the last process ended.
    pub crashed_ago: Duration,
    /// The member that is trying it, and for how long it has.
    pub tried: Option<(InstanceId, Duration)>,
}
