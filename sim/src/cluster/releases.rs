//! Nodes that play an earlier release.
//!
//! Such a node runs today's code with the capabilities of its release. So it tests how today's nodes behave beside it, and not the old code.

use haulout::proto::crdt::{Capabilities, Capability};
use haulout::proto::{Rule, Rules};

use super::Cluster;
use crate::NodeIdx;

/// The label of a node that names its release, such as `0.1.6`.
pub(crate) const RELEASE_LABEL: &str = "@release";

/// Returns the patch number of an earlier release. 0.1.0 differs in more than capabilities, so it has the event `deploy` instead.
pub(crate) fn parse_release(release: &str) -> Option<u8> {
    let patch = release.strip_prefix("0.1.")?.parse().ok()?;
    let is_known = patch > 0 && Capabilities::of_release(patch).is_some();
    is_known.then_some(patch)
}

impl Cluster {
    fn release_of(&self, node: NodeIdx) -> Option<u8> {
        parse_release(self.slots[node.0].options.labels.get(RELEASE_LABEL)?)
    }

    /// Whether a node plays a release that lacks a capability.
    fn lacks(&self, node: NodeIdx, capability: Capability) -> bool {
        let capabilities = self.release_of(node).and_then(Capabilities::of_release);
        capabilities.is_some_and(|capabilities| !capabilities.has(capability))
    }

    /// Whether any node plays a release that lacks a capability.
    pub(crate) fn has_node_without(&self, capability: Capability) -> bool {
        (0..self.slots.len()).any(|node| self.lacks(NodeIdx(node), capability))
    }

    /// Returns the rules for the next process of a node.
    pub(super) fn rules_of(&self, node: NodeIdx) -> Rules {
        let Some(patch) = self.release_of(node) else { return self.options.sabotage };
        let rules = self.options.sabotage.as_release(patch);
        if self.lacks(node, Capability::Overrides) { rules.and(Rule::UpdatesKeepSuspensions) } else { rules }
    }
}
