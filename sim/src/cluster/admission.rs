//! Who may be let into the cluster, and since when each node is.

use haulout::proto::{InstanceId, Rule, Rules};
use haulout::{Event, Security};

use super::{Cluster, Slot};
use crate::NodeIdx;

/// What nodes of the first release lack. They neither call back nor visit their seeds, and start what they list once.
pub const FIRST_RELEASE: Rules = Rules::without(Rule::DatagramsBeforeJoin)
    .and(Rule::DiallersAreHeard)
    .and(Rule::GreetedBeforeJoin)
    .and(Rule::ListsAreFollowed);

impl Cluster {
    /// Takes these rules, and no others, out of every node that starts from now on, as when another revision is deployed.
    pub fn deploy(&mut self, without: Rules) {
        self.options.sabotage = without;
        self.is_mixed = true;
    }

    /// Says of which version of the service every node is that starts from now on. Default: 1.
    pub fn set_version(&mut self, version: &str) {
        self.version = version.into();
    }

    /// Whether nodes of two revisions were deployed.
    pub(crate) fn is_mixed(&self) -> bool {
        self.is_mixed
    }

    /// Whether an instance was a node of the first release, in a cluster to which another revision was deployed.
    pub(crate) fn is_first_release(&self, instance: InstanceId) -> bool {
        self.is_mixed && self.without_lists.contains(&instance)
    }

    /// Whether a node of the first release is still there.
    pub(crate) fn has_first_release(&self) -> bool {
        self.history.lives.iter().any(|life| life.to.is_none() && self.is_first_release(life.instance))
    }

    /// Whether a node can never be let in: it is configured for another cluster, or with keys that this one never had, or its
    /// datagrams are lost.
    pub fn is_stranger(&self, node: NodeIdx) -> bool {
        let Slot { options, surroundings, .. } = &self.slots[node.0];
        let has_other_keys = match (&self.options.config.security, &options.config.security) {
            (Security::Keyring { .. }, Security::Keyring { keys, .. }) => {
                keys.iter().all(|key| !self.keys.contains(key))
            }
            _ => false,
        };
        options.config.cluster != self.options.config.cluster || has_other_keys || !surroundings.firewall.is_open()
    }

    /// Notes when a node first says that it belongs to a cluster.
    pub(super) fn note_entered(&mut self, node: NodeIdx, event: &Event) {
        if !matches!(event, Event::Standing(standing) if standing.is_let_in()) {
            return;
        }
        let (now, instance) = (self.now, self.instance(node));
        let life = self.history.lives.iter_mut().rev().find(|life| Some(life.instance) == instance);
        if let Some(life) = life {
            life.entered.get_or_insert(now);
        }
    }
}
