//! The actors of a run: each kind has the same seven keys.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The options of an actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Kind {
    Plain,
    Exclusive,
    /// With `skip_slow_members`.
    Skip,
    SkipExclusive,
}

impl Kind {
    pub(crate) const ALL: [Kind; 4] = [Kind::Plain, Kind::Exclusive, Kind::Skip, Kind::SkipExclusive];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Kind::Plain => "plain",
            Kind::Exclusive => "exclusive",
            Kind::Skip => "skip",
            Kind::SkipExclusive => "skip-exclusive",
        }
    }

    pub(crate) const fn is_exclusive(self) -> bool {
        matches!(self, Kind::Exclusive | Kind::SkipExclusive)
    }
}

/// What callers do with an actor, besides reading its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Workload {
    /// Swaps and compare-and-sets, with values that never repeat.
    Register,
    /// Puts of 0, 1 or 2, so that many puts change nothing. One of the keys is also deleted.
    Flag,
    /// Puts that are declared idempotent, so that haulout repeats them without a key.
    Idempotent,
    /// Appends to a table by a call or by a durable message, and reads of the table.
    Log,
}

impl Workload {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Register => "reg",
            Workload::Flag => "flag",
            Workload::Idempotent => "idem",
            Workload::Log => "log",
        }
    }

    fn key_count(self) -> u8 {
        match self {
            Workload::Register => 3,
            Workload::Flag => 2,
            Workload::Idempotent | Workload::Log => 1,
        }
    }
}

/// One actor. It is shown like `plain/reg0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ActorId {
    pub(crate) kind: Kind,
    pub(crate) workload: Workload,
    pub(crate) number: u8,
}

impl ActorId {
    pub(crate) fn all() -> Vec<ActorId> {
        Kind::ALL.into_iter().flat_map(ActorId::of_kind).collect()
    }

    pub(crate) fn of_kind(kind: Kind) -> Vec<ActorId> {
        let mut actors = Vec::new();
        for workload in [Workload::Register, Workload::Flag, Workload::Idempotent, Workload::Log] {
            for number in 0..workload.key_count() {
                actors.push(ActorId { kind, workload, number });
            }
        }
        actors
    }

    /// Whether callers delete this actor now and then.
    pub(crate) fn is_deleted(self) -> bool {
        self.workload == Workload::Flag && self.number == 1
    }

    /// Returns its key. That includes the seed, so that each run places the actors differently.
    pub(crate) fn key(self, seed: u64) -> String {
        format!("{}{}-{seed}", self.workload.name(), self.number)
    }

    pub(crate) fn child_id(self, seed: u64) -> String {
        format!("{}/{}", self.kind.name(), self.key(seed))
    }
}

impl fmt::Display for ActorId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}{}", self.kind.name(), self.workload.name(), self.number)
    }
}
