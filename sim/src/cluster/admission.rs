//! Admission: which nodes can be admitted to the cluster, and when each one was.

use haulout::proto::Rules;
use haulout::{Event, Security};

use super::{Cluster, Slot};
use crate::NodeIdx;

impl Cluster {
    /// Disables exactly these rules in every node that starts from now on, as if another revision were deployed.
    pub fn deploy(&mut self, without: Rules) {
        self.options.sabotage = without;
    }

    /// Sets the service version of every node that starts from now on. Default: 1.
    pub fn set_version(&mut self, version: &str) {
        self.version = version.into();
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
