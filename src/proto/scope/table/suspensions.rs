//! An index of the children that are suspended, or have been resumed. The records themselves say what is suspended.

use super::Table;
use crate::base::ordered::OrdSet;
use crate::proto::crdt::{ChildKey, Desired, Record};

#[derive(Debug, Default)]
pub(super) struct Suspensions {
    suspended: OrdSet<ChildKey>,
    /// The children whose current version has replaced a suspended one.
    resumed: OrdSet<ChildKey>,
}

impl Table {
    /// Updates the index after the record of a child has replaced `old`, or has been removed.
    pub(crate) fn update_suspension(&mut self, key: &ChildKey, old: Option<&Record<Desired>>) {
        let was_suspended = old.is_some_and(|old| old.value.spec.is_suspended());
        let new = self.live(key);
        let is_suspended = new.is_some_and(|new| new.value.spec.is_suspended());
        let is_resumed = was_suspended && !is_suspended && new.is_some_and(|new| new.over.is_some());

        let Suspensions { suspended, resumed } = &mut self.suspensions;
        if is_suspended {
            suspended.insert(key.clone());
        } else if was_suspended {
            suspended.remove(key);
        }
        if is_resumed {
            resumed.insert(key.clone());
        } else if !resumed.is_empty() {
            resumed.remove(key);
        }
    }

    pub(crate) fn is_suspended(&self, key: &ChildKey) -> bool {
        !self.suspensions.suspended.is_empty() && self.suspensions.suspended.contains(key)
    }

    pub(crate) fn suspended(&self) -> impl Iterator<Item = &ChildKey> {
        self.suspensions.suspended.iter()
    }

    /// Whether this node has seen the current version of a child end a suspension.
    pub(crate) fn is_resumed(&self, key: &ChildKey) -> bool {
        !self.suspensions.resumed.is_empty() && self.suspensions.resumed.contains(key)
    }
}
