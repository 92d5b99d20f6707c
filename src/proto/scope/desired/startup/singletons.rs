//! What singletons and listers need beyond other start-up children.
//!
//! A lister applies the children of its rows as a set, so they are records of a user, which no start-up list would remove. A release that
//! has dropped the lister has no code to do that either. So they are removed here, together with their lister.
//!
//! A node that is cut off agrees with its own list. If it removed what that lacks, the store or the end of the partition would carry the
//! removals to the healthy nodes, which would stop their children and forget the suspensions. So it waits while members are missing.

use std::time::Duration;

use super::{AGREED_FOR, Entry, KEPT_AFTER_LOSS, StartupList, TURN, outlasts_lists};
use crate::base::ordered::OrdSet;
use crate::logging::line;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::desired::Writer;
use crate::proto::scope::roster::Member;
use crate::proto::scope::table::Table;
use crate::proto::{InstanceId, Rule, Time, Wakeup};
use crate::spec::{ChildId, Kind};

/// How many children one step of the protocol loop removes.
const REMOVED_PER_STEP: usize = 2_048;
/// A singleton that differs from this node's list is reported when no member with a list has come or gone for this long. Until then, a
/// deploy is probably under way.
const REPORTED_AFTER: Duration = Duration::from_mins(1);

impl Entry {
    /// Whether this is a singleton or a lister, and a user has started a child of another kind under its id.
    pub(super) fn is_blocked_by(&self, record: &Record<Desired>) -> bool {
        let kind = &self.spec.spec().kind;
        kind.singleton_name().is_some() && !record.is_declared() && record.value.spec.kind != *kind
    }
}

impl StartupList {
    /// Returns the entries that are singletons or listers.
    fn singletons(&self) -> impl Iterator<Item = (&ChildKey, &Entry)> {
        self.entries.iter().filter(|(_, entry)| entry.spec.spec().kind.singleton_name().is_some())
    }

    /// Whether a record blocks a singleton or a lister of this list.
    pub(in crate::proto::scope::desired) fn is_blocked_by(&self, key: &ChildKey, record: &Record<Desired>) -> bool {
        !self.singleton_kinds.is_empty() && self.entries.get(key).is_some_and(|entry| entry.is_blocked_by(record))
    }

    /// Returns the children that users have started under the ids of this list's singletons, with their kinds.
    fn blocking_children<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = (&'a ChildKey, &'a Kind)> {
        self.singletons().filter_map(|(key, entry)| {
            let record = table.live(key).filter(|record| entry.is_blocked_by(record))?;
            Some((key, &record.value.spec.kind))
        })
    }

    /// Returns the singletons and listers that do not run as this list declares them, each with the end of a sentence that says so.
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime reports the status"))]
    pub(crate) fn unmet_singletons(&self, now: Time, table: &Table) -> Vec<(ChildId, String)> {
        let has_lasted = now.since(self.lists.since) >= REPORTED_AFTER;
        let mut unmet = Vec::new();
        for (key, entry) in self.singletons() {
            let Some(record) = table.record(key) else { continue };
            let is_lister = entry.spec.spec().kind.lister_name().is_some();
            let text = if record.is_ended() && is_lister {
                "was terminated, so its children do not follow the rows: use haulout restart".to_owned()
            } else if record.is_ended() {
                format!("is declared, but was terminated: to start it, use haulout restart {}", key.id())
            } else if entry.matches(record) || !has_lasted {
                continue;
            } else if entry.is_blocked_by(record) {
                let kind = &record.value.spec.kind;
                format!(
                    "does not run, because a child of the kind {kind} has its id: finish the deploy that removes that kind"
                )
            } else if record.is_declared() && self.agreed.is_none() {
                "does not have its declared options, such as being exclusive, because its members have different start-up children: \
                 finish the deploy, or use haulout terminate and then haulout restart"
                    .to_owned()
            } else {
                continue;
            };
            unmet.push((key.id().clone(), text));
        }
        unmet
    }

    /// Whether a member may be missing whose singletons should not be removed or replaced.
    fn misses_members(&self, cx: &Context, store_has_strangers: bool) -> bool {
        let is_missing = store_has_strangers || cx.now() < self.singletons_kept_until;
        is_missing && cx.obeys(Rule::LostMembersKeepSingletons)
    }

    /// Whether a record is the child of a row, and this list lacks its lister.
    pub(in crate::proto::scope::desired) fn lacks_lister_of(&self, record: &Record<Desired>) -> bool {
        let Some(name) = record.value.spec.kind.list_name() else { return false };
        !self.singleton_kinds.iter().any(|kind| kind.lister_name() == Some(name))
    }

    /// Remembers that the table has to be searched, if a new record is a singleton, a lister or a row that this list does not have.
    pub(in crate::proto::scope::desired) fn note_if_dropped(&mut self, key: &ChildKey, record: &Record<Desired>) {
        self.may_have_dropped = self.may_have_dropped || self.has_dropped(key, record);
    }

    /// Whether a record is a singleton, a lister or the child of a row that this list does not have.
    fn has_dropped(&self, key: &ChildKey, record: &Record<Desired>) -> bool {
        let is_singleton = record.value.spec.kind.singleton_name().is_some();
        (is_singleton && !self.entries.contains_key(key)) || self.lacks_lister_of(record)
    }
}

/// Whether a member that is down had not begun to leave.
///
/// The report that it is down can overtake its last record, so `left` alone would take some leaves for crashes. An operator's drain is not
/// a leave: that member is meant to stay.
fn is_lost(cx: &Context, member: &Member) -> bool {
    let was_leaving = member.record.draining && !member.record.is_drained;
    let is_excused = was_leaving && cx.obeys(Rule::LeavingMembersAreNotLost);
    !member.record.left && !is_excused
}

impl Writer<'_> {
    /// Notes how members with other singletons have gone, before they are removed. A later leave shows that a deploy is dropping those.
    /// The same holds for members that could run a child which blocks a singleton of this node.
    pub(crate) fn note_departed_singletons(&mut self, cx: &mut Context, down: &OrdSet<InstanceId>) {
        let list = &self.declarations.startup;
        let blocking = Vec::from_iter(list.blocking_children(self.table).map(|(_, kind)| kind.clone()));
        let is_foreign = |kind: &Kind| kind.singleton_name().is_some() && !list.singleton_kinds.contains(kind);
        let is_concerned = |kind: &Kind| is_foreign(kind) || blocking.contains(kind);
        let members = down.iter().filter_map(|instance| self.roster.get(*instance));
        let departed = Vec::from_iter(members.filter(|member| member.record.kinds.iter().any(is_concerned)));

        let list = &mut self.declarations.startup;
        if departed.iter().any(|member| is_lost(cx, member)) {
            list.singletons_kept_until = cx.now() + KEPT_AFTER_LOSS;
        } else if departed.iter().any(|member| member.record.left) {
            // Only a finished leave ends the wait. A member that has merely begun one may be cut off, together with the lost ones.
            list.singletons_kept_until = cx.now();
        }
        // A member without start-up children changes no agreement when it goes, so nothing else would lead to a check.
        if !blocking.is_empty() && !departed.is_empty() {
            self.schedule_check(cx);
        }
    }

    /// Removes the singletons and listers that the agreed list lacks, and the children of their rows.
    pub(super) fn remove_dropped_singletons(&mut self, cx: &mut Context, store_has_strangers: bool) {
        let list = &self.declarations.startup;
        if !list.may_have_dropped {
            return;
        }
        // A suspended or terminated lister would not start its children again when its node is back, so they are kept with it.
        let stopped = self.table.declared().filter(|(_, record)| outlasts_lists(cx.rules(), record));
        let stopped: OrdSet<&[u8]> = stopped.map(|(key, _)| key.id().as_bytes()).collect();
        let is_kept = |record: &Record<Desired>| {
            let has_stopped_lister =
                record.value.spec.kind.list_name().is_some_and(|name| stopped.contains(&name.as_bytes()));
            has_stopped_lister || outlasts_lists(cx.rules(), record)
        };
        let live = self.table.iter().filter_map(|(key, entry)| Some((key, entry.live()?)));
        let mut dropped = live.filter(|(key, record)| list.has_dropped(key, record)).peekable();
        let has_dropped = dropped.peek().is_some();
        let removable = dropped.filter(|(_, record)| !is_kept(record));
        let keys: Vec<ChildKey> = removable.take(REMOVED_PER_STEP).map(|(key, _)| key.clone()).collect();
        self.declarations.startup.may_have_dropped = has_dropped;
        if keys.is_empty() || cx.lacks(Rule::DroppedSingletonsEnd) {
            return;
        }
        if self.declarations.startup.misses_members(cx, store_has_strangers) {
            self.check_again(cx, AGREED_FOR);
            return;
        }

        self.remove_all(cx, &keys, "no running release has it");
        if keys.len() == REMOVED_PER_STEP {
            self.check_again(cx, TURN);
        }
    }

    /// Replaces the children that users have started under the ids of this node's singletons, once no member can run them.
    ///
    /// Other start-up children leave such a child alone, because commands take precedence over their lists. But a user can't update a
    /// child to a singleton, so a release that turns one into a singleton has no other way.
    pub(super) fn replace_blocking_children(&mut self, cx: &mut Context, store_has_strangers: bool) {
        let list = &self.declarations.startup;
        let is_known = |kind: &Kind| self.roster.iter().any(|(_, member)| member.record.kinds.contains(kind));
        let mut replaced = Vec::new();
        for (key, kind) in list.blocking_children(self.table) {
            if !is_known(kind) && self.is_agreed_for(&list.entries[key].spec.spec().kind) {
                replaced.push((key.clone(), kind.clone()));
            }
        }
        if replaced.is_empty() || cx.lacks(Rule::SingletonsReplaceStartedChildren) {
            return;
        }
        if list.misses_members(cx, store_has_strangers) {
            self.check_again(cx, AGREED_FOR);
            return;
        }

        for (key, kind) in replaced {
            line!(
                SCOPE,
                [scope = self.table.scope_name(), id = key.id().clone(), kind],
                info!(scope = &*scope, child = %id, %kind, "a singleton replaces a child whose kind no member has any more")
            );
            self.write_listed(cx, &key);
        }
    }

    /// Schedules a check, unless one is pending. Postponing that for each changed row would keep it from ever taking place.
    pub(in crate::proto::scope::desired) fn check_rows_later(&mut self, cx: &mut Context) {
        if self.declarations.startup.next_check.is_none() {
            self.schedule_check(cx);
        }
    }

    fn check_again(&mut self, cx: &mut Context, after: Duration) {
        let list = &mut self.declarations.startup;
        if list.next_check.is_none() {
            list.next_check = Some(cx.now() + after);
            cx.set_scope_timer(self.table.scope(), after, Wakeup::Settle, ScopeTimer::StartupList);
        }
    }
}
