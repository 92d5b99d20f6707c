//! How fast a node asks and how long it waits: by the size of the cluster, and by how late it and the others are at present.
//!
//! May not: measure anything. That is done in [`health`](super::health).

use std::time::Duration;

use super::foca_config::{foca_config, suspicion_max};
use super::{Health, Membership};
use crate::proto::Rule;

/// From how many times longer than usual on everything counts as late: each turn tells one member where it told three.
const STRAINED_FROM: u32 = 4;

impl Membership {
    /// How well this node is.
    pub(crate) fn health(&mut self) -> &mut Health {
        &mut self.health
    }

    /// How long this may take, or is to wait, as late as things are at present.
    pub(crate) fn stretched(&self, usual: Duration) -> Duration {
        usual * self.stretch()
    }

    /// How many times longer than usual everything takes at present.
    pub(crate) fn stretch(&self) -> u32 {
        if self.rules.lacks(Rule::LatenessStretches) { 1 } else { 1 + self.health.strain(self.profile) }
    }

    /// How long a suspicion lasts that nobody confirms.
    pub(crate) fn suspicion_max(&self) -> Duration {
        suspicion_max(self.profile, self.adjusted_to.0)
    }

    /// foca's parameters follow the size of the cluster, by powers of two, and whether everything is late.
    pub(super) fn adjust(&mut self) {
        let adjusted = ((self.active.len() + 1).next_power_of_two().ilog2(), self.stretch() >= STRAINED_FROM);
        if adjusted != self.adjusted_to && self.foca.set_config(foca_config(self.profile, adjusted)).is_ok() {
            self.adjusted_to = adjusted;
        }
    }
}
