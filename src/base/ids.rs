//! Identifiers on the wire: instances, identities, scopes, dots and epochs.
//!
//! An *instance* is one execution of a node's process. Its *identity* is what failure detection knows it by: its address, the instance, and
//! a counter that the node raises to refute a report of its death. A *dot* identifies one write to a replicated map, and so one version of
//! a child. An *epoch* identifies one run of such a version.

use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU64;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use twox_hash::XxHash3_64;

/// One instance of a node: a random number chosen at every process start.
///
/// If a restarted node kept its id, its first write would reuse an old dot. The other nodes would take that write for removed, and a start
/// would be lost.
///
/// The order of instances says nothing about their age. A fast restart on the same address is a new instance. The number is never 0, so
/// `Option<InstanceId>` takes no extra memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId(NonZeroU64);

impl InstanceId {
    /// The smallest id.
    pub const LOWEST: InstanceId = InstanceId(NonZeroU64::MIN);

    /// Creates the id with this number. 0 is mapped to `u64::MAX`.
    pub const fn new(number: u64) -> Self {
        match NonZeroU64::new(number) {
            Some(number) => InstanceId(number),
            None => InstanceId(NonZeroU64::MAX),
        }
    }

    /// Returns the id as a number.
    pub const fn get(self) -> u64 {
        self.0.get()
    }
}

impl Serialize for InstanceId {
    /// Writes eight bytes, because a varint would make a random number longer.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.get().to_be_bytes().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for InstanceId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let number = u64::from_be_bytes(<[u8; 8]>::deserialize(deserializer)?);
        NonZeroU64::new(number).map(InstanceId).ok_or_else(|| D::Error::custom("an instance id can't be 0"))
    }
}

impl fmt::Display for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.get())
    }
}

impl fmt::Debug for InstanceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The identity of a node in SWIM. It is kept small, because every membership update carries it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The advertised address, for both UDP and TCP.
    pub addr: SocketAddr,
    /// A counter that a node increments when it rejoins after being declared down. The instance stays the same.
    pub bump: u32,
    /// The instance of the node.
    pub instance: InstanceId,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}.{}", self.addr, self.instance, self.bump)
    }
}

/// A scope on the wire: the hash of its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScopeId([u8; 8]);

impl ScopeId {
    /// The smallest id.
    pub const LOWEST: ScopeId = ScopeId([0; 8]);

    /// Returns the id of the scope with this name.
    pub fn of(name: &str) -> Self {
        ScopeId(XxHash3_64::oneshot(name.as_bytes()).to_be_bytes())
    }

    /// Returns the id of the empty name, which no scope has.
    pub fn none() -> Self {
        ScopeId::of("")
    }

    /// Returns the id as a number.
    pub const fn get(self) -> u64 {
        u64::from_be_bytes(self.0)
    }
}

impl fmt::Debug for ScopeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "scope-{:016x}", self.get())
    }
}

/// The unique id of one write: its writer and a serial number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    /// The instance that made the write.
    pub writer: InstanceId,
    /// The serial number. Each writer counts from 1, without gaps.
    pub n: u64,
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.writer, self.n)
    }
}

/// Identifies one run of a child. It is greater than the epoch of every earlier run that its node knew of.
///
/// Epochs are compared by `birth`, then by `run`. They can repeat after a partition or a pause, and start over when the whole cluster
/// restarts, so an epoch is not a fencing token. `ChildContext::token` is one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Epoch {
    /// The logical clock of the child's version (one accepted start or update).
    #[doc(alias = "version", alias = "logical_clock")]
    pub birth: u64,
    /// How many times this version has been started, including this run.
    pub run: u32,
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.birth, self.run)
    }
}

/// The id of one run of a child, unique within this node's instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId(pub u64);

/// The id of a command, chosen by the caller. Each command gets exactly one reply unless it is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);
