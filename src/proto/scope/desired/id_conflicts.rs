//! Detects two services that were given the same cluster and scope names by mistake. If they list the same id, only one of the two
//! children runs, and both services log a warning.

use super::Writer;
use crate::logging::line;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::roster::Member;
use crate::spec::Kind;

impl<'a> Writer<'a> {
    /// Returns a listed child in whose place another service runs its own, the first time that one is found. The other service can't see
    /// the conflict until this node publishes it.
    pub(super) fn find_conflict(&mut self) -> Option<ChildKey> {
        let (key, other) = self.declarations.startup.entries.iter().find_map(|(key, entry)| {
            let record = self.table.live(key).filter(|record| record.birth == 0 && !entry.matches(record))?;
            Some((key.clone(), self.other_service_with(&record.value.spec.kind)?))
        })?;
        let is_first = self.warn_of_conflict(&key, other);
        is_first.then_some(key)
    }

    /// Returns a member that knows this kind and none of this node's. A new version of the same service would share some.
    fn other_service_with(&self, kind: &Kind) -> Option<&'a Member> {
        let mine = &self.roster.get(self.table.me())?.record.kinds;
        let is_other = |kinds: &[Kind]| kinds.contains(kind) && !kinds.iter().any(|kind| mine.contains(kind));
        self.roster.iter().map(|(_, member)| member).find(|member| is_other(&member.record.kinds))
    }

    /// Warns if another member has published a conflict with one of this node's start-up children.
    pub(super) fn check_reported_conflicts(&mut self) {
        let list = &self.declarations.startup;
        if list.is_conflict_logged || list.entries.is_empty() {
            return;
        }
        let found = self.roster.others().find_map(|(_, member)| {
            let hash = member.record.contested?;
            Some((list.entries.keys().find(|key| key.hash() == hash)?.clone(), member))
        });
        if let Some((key, other)) = found {
            self.warn_of_conflict(&key, other);
        }
    }

    /// Returns whether this is the first warning.
    fn warn_of_conflict(&mut self, key: &ChildKey, other: &Member) -> bool {
        if self.declarations.startup.is_conflict_logged {
            return false;
        }
        self.declarations.startup.is_conflict_logged = true;

        let kinds = other.record.kinds.iter().map(Kind::as_str).collect::<Vec<_>>().join(", ");
        let scope = self.table.scope_name();
        let id = key.id();
        let name = &other.record.name;
        let addr = other.addr;
        line!(
            SCOPE,
            [scope, id, name, addr, kinds],
            warn!(
                scope = &*scope, child = %id, member = %name, %addr, kinds,
                "another service lists a start-up child of the same id in this scope; use a different cluster or scope name for one"
            )
        );
        true
    }
}
