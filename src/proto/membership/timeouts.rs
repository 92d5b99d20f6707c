//! Scales the intervals and timeouts of a node by the cluster size and by the lag that [`health`](super::health) measures.

use std::time::Duration;

use super::foca_config::{Conditions, foca_config, suspicion_max};
use super::{Health, Membership};
use crate::proto::Rule;

/// The stretch factor from which the node counts as overloaded, and gossips to one member instead of three.
const STRAINED_FROM: u32 = 4;

impl Membership {
    pub(crate) fn health(&mut self) -> &mut Health {
        &mut self.health
    }

    /// Returns a duration stretched for the current lag.
    pub(crate) fn stretched(&self, usual: Duration) -> Duration {
        usual * self.stretch()
    }

    /// Returns the current stretch factor.
    pub(crate) fn stretch(&self) -> u32 {
        if self.rules.lacks(Rule::OverloadExtendsProbeTimeouts) { 1 } else { 1 + self.health.strain(self.profile) }
    }

    /// Returns the duration of a suspicion that no other member confirms.
    pub(crate) fn suspicion_max(&self) -> Duration {
        suspicion_max(self.profile, self.adjusted_to.class)
    }

    /// Reconfigures foca when the cluster size crosses a power of two, or overload begins or ends.
    pub(super) fn adjust(&mut self) {
        let conditions = Conditions {
            class: (self.active.len() + 1).next_power_of_two().ilog2(),
            is_strained: self.stretch() >= STRAINED_FROM,
        };
        if conditions == self.adjusted_to {
            return;
        }
        if self.foca.set_config(foca_config(self.profile, conditions)).is_ok() {
            self.adjusted_to = conditions;
        }
    }
}
