//! A sorted set of instances that needs no allocation for up to two elements.

use smallvec::SmallVec;

use crate::base::ids::InstanceId;

/// A small sorted set of instances. It uses binary search, so large sets work too.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InstanceSet(SmallVec<InstanceId, 2>);

impl InstanceSet {
    /// Adds an instance. Returns whether it was new.
    pub(crate) fn insert(&mut self, instance: InstanceId) -> bool {
        let Err(place) = self.0.binary_search(&instance) else { return false };
        self.0.insert(place, instance);
        true
    }

    /// Removes an instance. Returns whether it was present.
    pub(crate) fn remove(&mut self, instance: InstanceId) -> bool {
        let Ok(place) = self.0.binary_search(&instance) else { return false };
        self.0.remove(place);
        true
    }

    pub(crate) fn contains(&self, instance: InstanceId) -> bool {
        self.0.binary_search(&instance).is_ok()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = InstanceId> {
        self.0.iter().copied()
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(InstanceId) -> bool) {
        self.0.retain(|instance| stays(*instance));
    }
}

impl Extend<InstanceId> for InstanceSet {
    fn extend<I: IntoIterator<Item = InstanceId>>(&mut self, instances: I) {
        for instance in instances {
            self.insert(instance);
        }
    }
}

impl FromIterator<InstanceId> for InstanceSet {
    fn from_iter<I: IntoIterator<Item = InstanceId>>(instances: I) -> Self {
        let mut set = InstanceSet::default();
        set.extend(instances);
        set
    }
}
