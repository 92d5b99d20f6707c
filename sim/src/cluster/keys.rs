//! The keyrings of the nodes, and key rotation.

use haulout::proto::Command;
use haulout::{Key, Security};

use super::{Cluster, Request};
use crate::NodeIdx;

impl Cluster {
    /// Sets the keyring of nodes that are added from now on.
    pub fn set_keyring_of_newcomers(&mut self, keys: &[Key]) {
        self.options.config.security = keyring(keys);
        self.note_keys(keys);
    }

    /// Gives a node a new keyring, now and for its later starts.
    pub fn set_keyring(&mut self, node: NodeIdx, keys: &[Key]) -> Request {
        self.slots[node.0].options.config.security = keyring(keys);
        self.note_keys(keys);
        self.send(node, Command::SetKeyring { keys: keys.to_vec() })
    }

    /// Remembers every key, so that the simulator can decrypt all packets.
    pub(super) fn note_keys(&mut self, keys: &[Key]) {
        let added: Vec<_> = keys.iter().filter(|key| !self.keys.contains(key)).cloned().collect();
        if !added.is_empty() {
            self.keys.extend(added);
            self.observer.set_keys(&self.keys);
        }
    }
}

fn keyring(keys: &[Key]) -> Security {
    Security::Keyring { keys: keys.to_vec(), file: None, env: None }
}
