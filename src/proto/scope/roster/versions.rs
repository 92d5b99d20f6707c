//! Which version of the service is being deployed.

use super::Roster;
use crate::proto::InstanceId;
use crate::proto::base::ordered::OrdMap;
use crate::spec::Spec;

impl Roster {
    /// Returns the version whose first member has settled last, or `None` if all members have the same. A node of an older version that
    /// restarts, or is rolled back to, does not make that the newest.
    pub(crate) fn newest_version(&self) -> Option<&str> {
        let mut first_joined: OrdMap<&str, u64> = OrdMap::new();
        for (_, member) in self.iter().filter(|(_, member)| member.record.settled && !member.record.left) {
            let first = first_joined.entry(&member.record.version).or_insert(u64::MAX);
            *first = member.record.joined.min(*first);
        }
        let (newest, _) = first_joined.iter().max_by_key(|(_, joined)| **joined)?;
        (first_joined.len() > 1).then_some(newest)
    }

    /// Whether a member has the newest version, and one with an older version could run this spec instead.
    pub(crate) fn may_fall_back(&self, member: InstanceId, spec: &Spec) -> bool {
        let Some(newest) = self.newest_version() else { return false };
        let has_older = self.iter().any(|(_, other)| other.record.version != newest && other.is_eligible(spec));
        has_older && self.get(member).is_some_and(|member| member.record.version == newest)
    }
}
