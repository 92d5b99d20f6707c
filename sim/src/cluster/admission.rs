//! Admission: which nodes can be admitted to the cluster, and when each one was.

use haulout::proto::{InstanceId, Rule, Rules};
use haulout::{Event, Security};

use super::{Cluster, Slot};
use crate::NodeIdx;

/// The rules that nodes of 0.1.0 lack. Such nodes neither call back nor visit their seeds, and start their start-up children only once.
pub const FIRST_RELEASE: Rules = Rules::without(Rule::DatagramsBeforeJoin)
    .and(Rule::JoinersMustReceiveUdp)
    .and(Rule::GreetedBeforeJoin)
    .and(Rule::ListsAreFollowed);

impl Cluster {
    /// Disables exactly these rules in every node that starts from now on, as if another revision were deployed.
    pub fn deploy(&mut self, without: Rules) {
        self.options.sabotage = without;
        self.is_mixed = true;
    }

    /// Sets the service version of every node that starts from now on. Default: 1.
    pub fn set_version(&mut self, version: &str) {
        self.version = version.into();
    }

    /// Whether nodes of two revisions were deployed.
    pub(crate) fn is_mixed(&self) -> bool {
        self.is_mixed
    }

    /// Whether an instance behaved like 0.1.0 in a cluster to which another revision was deployed.
    pub(crate) fn is_first_release(&self, instance: InstanceId) -> bool {
        self.is_mixed && self.without_lists.contains(&instance)
    }

    /// Whether a node of 0.1.0 is still alive.
    pub(crate) fn has_first_release(&self) -> bool {
        self.history.lives.iter().any(|life| life.to.is_none() && self.is_first_release(life.instance))
    }

    /// Whether a node can never be admitted: it is configured for another cluster, has only keys that this cluster never had, or loses
    /// its datagrams.
    pub fn is_stranger(&self, node: NodeIdx) -> bool {
        let Slot { options, host_network, .. } = &self.slots[node.0];
        let has_other_keys = match (&self.options.config.security, &options.config.security) {
            (Security::Keyring { .. }, Security::Keyring { keys, .. }) => {
                keys.iter().all(|key| !self.keys.contains(key))
            }
            _ => false,
        };
        options.config.cluster != self.options.config.cluster || has_other_keys || !host_network.firewall.is_open()
    }

    /// Records when a node first reports that it belongs to a cluster.
    pub(super) fn note_entered(&mut self, node: NodeIdx, event: &Event) {
        if !matches!(event, Event::Standing(standing) if standing.is_let_in()) {
            return;
        }
        let now = self.now;
        let instance = self.instance(node);
        let life = self.history.lives.iter_mut().rev().find(|life| Some(life.instance) == instance);
        if let Some(life) = life {
            life.entered.get_or_insert(now);
        }
    }
}
