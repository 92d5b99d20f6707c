//! Two services in one scope, which were given the same cluster and scope names by mistake. Where they use the same ids, only one of
//! their children runs, and both say so.

use super::Entry;
use crate::logging::line;
use crate::proto::InstanceId;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::Scope;
use crate::spec::Kind;

impl Scope {
    /// The one whose child does not run says so to the other,
    /// which can't see it. A new version of a service has some kind in common with the old one.
    pub(super) fn note_contested(&mut self, cx: &mut Context) {
        let is_contested = |(key, entry): &(&ChildKey, &Entry)| {
            let held = self.children.record(key).filter(|held| held.birth == 0 && !held.is_ended());
            held.is_some_and(|held| !entry.is_held(held) && self.stranger_with(&held.value.spec.kind).is_some())
        };
        let Some((key, _)) = self.lists.entries.iter().find(is_contested) else { return };
        let key = key.clone();
        if !self.lists.is_stranger_told {
            self.change_member(cx, |record| record.add_contested(key.hash()));
        }
        let kind = self.children.record(&key).map(|held| held.value.spec.kind.clone());
        let stranger = kind.and_then(|kind| self.stranger_with(&kind));
        self.warn_of_stranger(&key, stranger);
    }

    /// A member that knows this kind and none of this node's.
    fn stranger_with(&self, kind: &Kind) -> Option<InstanceId> {
        let mine = &self.members.get(&self.me)?.record.kinds;
        let is_stranger = |kinds: &[Kind]| kinds.contains(kind) && !kinds.iter().any(|kind| mine.contains(kind));
        self.members.iter().find(|(_, member)| is_stranger(&member.record.kinds)).map(|(instance, _)| *instance)
    }

    /// Others may say that one of this node's start-up children stands in the way of theirs.
    pub(super) fn look_for_strangers(&mut self) {
        if self.lists.is_stranger_told || self.lists.entries.is_empty() {
            return;
        }
        let told = self.members.iter().filter(|(instance, _)| **instance != self.me);
        let contested = told.filter_map(|(instance, member)| Some((*instance, member.record.contested()?)));
        let found = contested.into_iter().find_map(|(instance, hash)| {
            self.lists.entries.keys().find(|key| key.hash() == hash).map(|key| (key.clone(), instance))
        });
        if let Some((key, stranger)) = found {
            self.warn_of_stranger(&key, Some(stranger));
        }
    }

    fn warn_of_stranger(&mut self, key: &ChildKey, stranger: Option<InstanceId>) {
        let Some(member) = stranger.and_then(|stranger| self.members.get(&stranger)) else { return };
        if std::mem::replace(&mut self.lists.is_stranger_told, true) {
            return;
        }
        let kinds = member.record.kinds.iter().map(Kind::as_str).collect::<Vec<_>>().join(", ");
        line!(
            SCOPE,
            [
                scope = self.name.clone(),
                id = key.id().clone(),
                name = member.record.name.clone(),
                addr = member.addr,
                kinds
            ],
            warn!(
                scope = &*scope, child = %id, member = %name, %addr, kinds,
                "another service lists a start-up child of the same id in this scope; give one of the two another cluster or scope name"
            )
        );
    }
}
