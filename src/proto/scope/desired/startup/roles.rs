//! Updates start-up children while the members have different lists.
//!
//! The lists of one service agree when its deploy has ended. But if several roles share a scope, such as web servers and workers, their
//! lists differ for ever. Only the members that can run a child then decide its spec. Unlisted children are not removed, because a member
//! publishes only the hash of its list, so nobody knows whether another role lists them.

use super::Entry;
use super::StartupList;
use crate::admin::{LIST_REPORTED_MAX, LISTS_DIFFER_FOR, ListReport};
use crate::base::sort::sort_by;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::desired::Writer;
use crate::proto::scope::table::Table;
use crate::proto::{Rule, Time};
use crate::spec::Kind;

/// The lists that the members have.
#[derive(Debug, Default)]
pub(super) struct Lists {
    /// The hash of each member that has a list, sorted.
    hashes: Vec<u64>,
    /// When a member with a list last came or went.
    pub(super) since: Time,
}

impl Lists {
    /// Replaces the hashes. Returns whether a list has appeared, or its last member has gone.
    pub(super) fn update(&mut self, now: Time, mut hashes: Vec<u64>) -> bool {
        sort_by(&mut hashes, Ord::cmp);
        if hashes == self.hashes {
            return false;
        }
        self.since = now;
        let mut before = std::mem::replace(&mut self.hashes, hashes.clone());
        before.dedup();
        hashes.dedup();
        before != hashes
    }

    /// Returns the hash that all members with a list have, or 0 if none has one.
    pub(super) fn agreed(&self) -> Option<u64> {
        let first = self.hashes.first().copied().unwrap_or(0);
        self.hashes.iter().all(|hash| *hash == first).then_some(first)
    }
}

impl StartupList {
    /// Returns what the status needs to know of this list, if the lists of the members have differed for long.
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime reports the status"))]
    pub(crate) fn report(&self, now: Time, table: &Table) -> Option<ListReport> {
        if self.agreed.is_some() || now.since(self.lists.since) < LISTS_DIFFER_FOR {
            return None;
        }
        let sends_ids = self.turn == 0 && self.entries.len() <= LIST_REPORTED_MAX;
        let listed = sends_ids.then(|| self.entries.keys().map(|key| ListReport::hash_of(key.id())).collect());
        let unlisted = table.declared().filter(|(key, _)| !self.entries.contains_key(key) && table.run(key).is_some());
        let unlisted = unlisted.take(LIST_REPORTED_MAX).map(|(key, _)| key.id().clone()).collect();
        Some(ListReport { hash: self.hash, listed, unlisted })
    }
}

impl Writer<'_> {
    /// Replaces the start-up children that differ from this node's list, if all members that can run them have that list.
    pub(super) fn follow_own_role(&mut self, cx: &mut Context) {
        let entries = &self.declarations.startup.entries;
        let outdated = entries.iter().filter(|(key, entry)| self.is_outdated_in_role(key, entry));
        let replaced: Vec<ChildKey> = outdated.map(|(key, _)| key.clone()).collect();
        if replaced.is_empty() || cx.lacks(Rule::RolesFollowTheirLists) {
            return;
        }
        line!(
            SCOPE,
            [scope = self.table.scope_name(), replaced = replaced.len()],
            info!(scope = &*scope, replaced, "start-up children follow the list")
        );
        for key in &replaced {
            self.write_listed(cx, key);
        }
    }

    fn is_outdated_in_role(&self, key: &ChildKey, entry: &Entry) -> bool {
        let Some(record) = self.table.live(key) else { return false };
        // If this node could not run the child, two roles that both can't would keep replacing each other's spec.
        let can_run = self.roster.get(self.table.me()).is_some_and(|me| me.knows_kind(entry.spec.spec()));
        can_run
            && record.is_declared()
            && !entry.matches(record)
            && self.is_agreed_for(&entry.spec.spec().kind)
            && self.is_agreed_for(&record.value.spec.kind)
    }

    /// Whether every member that has a kind has this node's list, or no list at all.
    pub(super) fn is_agreed_for(&self, kind: &Kind) -> bool {
        let members = self.roster.iter().map(|(_, member)| member);
        let mut able = members.filter(|member| !member.record.left && member.record.kinds.contains(kind));
        able.all(|member| {
            member.record.startup_hash == 0 || member.record.startup_hash == self.declarations.startup.hash
        })
    }
}
