//! Which version of the service is being deployed.

use super::{Member, Roster};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::InstanceId;
use crate::spec::Spec;

fn is_present(member: &Member) -> bool {
    member.record.settled && !member.record.left
}

impl Roster {
    /// Returns the version that has appeared last, or `None` if all members have the same. A node of an older version that restarts, is
    /// replaced or is rolled back to does not make that the newest, as long as that version is never absent.
    pub(crate) fn newest_version(&self) -> Option<&str> {
        let mut appeared: OrdMap<&str, u64> = OrdMap::new();
        for (_, member) in self.iter().filter(|(_, member)| is_present(member)) {
            let first = appeared.entry(&member.record.version).or_insert(u64::MAX);
            *first = member.version_appeared.min(*first);
        }
        let (newest, _) = appeared.iter().max_by_key(|(_, clock)| **clock)?;
        (appeared.len() > 1).then_some(newest)
    }

    /// Whether a member of another version than this node's has one of this node's kinds.
    pub(super) fn shares_kind_with_other_version(&self) -> bool {
        let Some(me) = self.get(self.me) else { return false };
        let shares_kind = |other: &Member| me.record.kinds.iter().any(|kind| other.record.kinds.contains(kind));
        self.others()
            .any(|(_, other)| is_present(other) && other.record.version != me.record.version && shares_kind(other))
    }

    /// Returns when this node's version has appeared, for the record with which it settles. Otherwise an old version would become the
    /// newest when its last member from before the deploy is replaced.
    ///
    /// Returns `None` if this node is the first of its version, or if there is no other version. Any other then appears later anyway.
    pub(crate) fn inherited_appearance(&self) -> Option<u64> {
        let version = &self.get(self.me)?.record.version;
        if self.others().all(|(_, member)| member.record.version == *version) {
            return None;
        }
        let alike = self.others().filter(|(_, member)| member.record.settled && member.record.version == *version);
        alike.map(|(_, member)| member.version_appeared).min()
    }

    /// Whether a deploy has replaced the version of a member that is among the `down` ones: no other has that version, and one has
    /// settled since it appeared. A new version whose only process crashes is absent too, but nothing has come after it.
    pub(crate) fn is_version_replaced(&self, member: &Member, down: &OrdSet<InstanceId>) -> bool {
        let mut survivors = self.iter().filter(|(instance, other)| !down.contains(instance) && is_present(other));
        let is_gone = survivors.clone().all(|(_, other)| other.record.version != member.record.version);
        is_gone && survivors.any(|(_, other)| other.record.joined > member.version_appeared)
    }

    /// Whether a member of another version than this node's could run this spec.
    pub(crate) fn has_other_version_for(&self, spec: &Spec) -> bool {
        let Some(me) = self.get(self.me) else { return false };
        self.others().any(|(_, other)| other.record.version != me.record.version && other.is_eligible(spec))
    }

    /// Whether a member has the newest version, and one with an older version could run this spec instead.
    pub(crate) fn may_fall_back(&self, member: InstanceId, spec: &Spec) -> bool {
        let Some(newest) = self.newest_version() else { return false };
        let has_older = self.iter().any(|(_, other)| other.record.version != newest && other.is_eligible(spec));
        has_older && self.get(member).is_some_and(|member| member.record.version == newest)
    }
}
