//! What members tell each other about moved children and about their loads.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::proto::crdt::ChildKey;
use crate::proto::{Dot, InstanceId};

/// Into how many buckets the preferences are divided when two members compare them.
pub const BUCKETS: usize = 32;

/// Who has moved a child. Each has its own entry, and the operator's comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mover {
    /// A user, with `move_child`.
    Operator,
    /// A node that was too busy.
    Balancer,
}

/// The place on which a child should run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preference {
    /// `None` if the preference has ended. For a child that waits for its node, it is the name of that node.
    pub place: Option<Arc<str>>,
    /// Who has asked for it; empty for the balancer.
    pub by: Arc<str>,
    /// The version of the child that its writer held.
    pub version: Dot,
    /// A logical clock. With the writer, it decides between two preferences for one child.
    pub clock: u64,
    /// The member that has written it.
    pub writer: InstanceId,
}

/// A preference on its way to another member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferenceReport {
    /// The child.
    pub key: ChildKey,
    /// Whose entry it is.
    pub mover: Mover,
    /// The preference.
    pub preference: Preference,
    /// How long ago it was written.
    pub age: Duration,
    /// For how long it has had no effect, because it has ended or its place or child is gone.
    pub unused_for: Option<Duration>,
}

/// A load that can be compared for equality, as messages are. It is never negative or infinite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load(u32);

impl Load {
    /// Rounds a load to the precision of an `f32`.
    pub fn new(load: f64) -> Self {
        Load((load as f32).to_bits())
    }

    /// Returns the load, or 0 if the sender has not sent a valid one.
    pub fn get(self) -> f64 {
        let load = f64::from(f32::from_bits(self.0));
        if load.is_finite() && load > 0.0 { load } else { 0.0 }
    }
}

/// The load of a member that balances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoad {
    /// The sum of the loads of its children.
    pub load: Load,
    /// What would be left if it handed over the children that may move and would fit elsewhere, except the heaviest.
    pub floor: Load,
    /// Whether it takes children. It does not while its own fail.
    pub accepts: bool,
    /// The loads that it has just handed to other members, which their own reports don't show yet.
    pub gives: Vec<(InstanceId, Load)>,
}

/// What a member that balances adds to its [`NodeLoad`], unless it is empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadDetails {
    /// The old loads of the children that have moved to it, and have not reported as much there.
    pub unshown: Load,
    /// The hashes of the places that have no holder at the moment, each with the time since it had one.
    pub vacant_places: Vec<(u64, Duration)>,
}
