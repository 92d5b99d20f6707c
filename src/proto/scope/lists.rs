//! Start-up children follow the lists of the members. What any of them lists and nobody holds is started. What nobody lists any
//! more ends once all tell the same list. Where somebody has ended a start-up child for good, a record holds its place.
//!
//! Each life of a start-up child is named by a hash of its entry, so that it is one life however many nodes start it. Its birth is
//! 0: whatever users write concurrently wins. What they have written is never touched here.
//!
//! While a node of the first release is in the scope, which tells no list, all nodes do as it does: a start-up child is started once.

mod strangers;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Scope;
use super::removals::Dues;
use crate::logging::line;
use crate::proto::base::hash::fmix64;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{Ability, ChildKey, Desired, EntryName, MemberRecord, Record};
use crate::proto::{Dot, InstanceId, Rule, ScopeId, Time, Wakeup};
use crate::spec::{ChildId, ChildSpec, Restart};
use crate::status::Event;

/// How long all members have to tell the same list before it is followed. What a node that restarts alone lists ends meanwhile
/// only if it takes longer.
const AGREED_FOR: Duration = Duration::from_secs(3);
/// One member after the other looks whether something is left to do, so that not all tell all of the same.
const TURN: Duration = Duration::from_millis(200);
const TURNS_MAX: u32 = 20;
/// So many start-up children that lists have removed are remembered by name.
const REMOVED_MAX: usize = 32;
/// How far apart the first runs of two lives of one entry are numbered.
const RUNS_OF_A_LIFE: u64 = 1 << 16;

/// A start-up child that this node lists.
#[derive(Debug)]
struct Entry {
    spec: ChildSpec,
    name: EntryName,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Lists {
    entries: BTreeMap<ChildKey, Entry>,
    /// What others are told of them.
    hash: u64,
    /// The list that all members tell that have one; 0 if none has.
    agreed: Option<u64>,
    /// Whether a member did not follow lists when this was looked at last.
    was_mixed: bool,
    /// When a listed child last disappeared without a record that holds its place.
    disappeared: Option<Time>,
    /// Children that a later list has removed, the first ones by id. Nodes of the first release do not start them again.
    removed: BTreeSet<ChildId>,
    /// When the next look is due.
    due: Option<Time>,
    /// How many others look before this node does.
    turn: u32,
    /// Whether users were told that another service uses the same ids.
    is_stranger_told: bool,
}

impl Entry {
    /// The writer of its lives: the same on every node that lists it, unless it has a map in its arguments.
    fn writer(&self) -> InstanceId {
        InstanceId::new(self.name.plain)
    }

    /// Whether a child runs as this entry says. Its record may have another writer, who has written it in another form.
    fn is_held(&self, held: &Record<Desired>) -> bool {
        !held.is_ended() && (held.dot.writer == self.writer() || self.spec.asks_for(&held.value.spec))
    }
}

impl Lists {
    pub(super) fn new(scope: ScopeId, children: Vec<ChildSpec>) -> Self {
        let entry = |spec: ChildSpec| {
            let name = EntryName::of(scope, &spec);
            (ChildKey::new(spec.id().clone()), Entry { spec, name })
        };
        let entries: BTreeMap<_, _> = children.into_iter().map(entry).collect();
        let sum = entries.values().fold(0u64, |sum, entry| sum.wrapping_add(fmix64(entry.name.hash())));
        let hash = if entries.is_empty() { 0 } else { sum.max(1) };
        Lists {
            entries,
            hash,
            agreed: Some(hash),
            was_mixed: false,
            disappeared: None,
            removed: BTreeSet::new(),
            due: None,
            turn: 0,
            is_stranger_told: false,
        }
    }

    /// What the others are told of them, 0 if there are none.
    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn writers(&self) -> impl Iterator<Item = InstanceId> {
        self.entries.values().map(Entry::writer)
    }
}

/// The run above which those of a life are numbered. All lives of lists have one birth, so their epochs rise by this: above those of
/// the life that it replaces, and of any earlier one of this entry.
fn first_run(spec: &ChildSpec, n: u64, displaced: Option<&Record<Desired>>) -> u32 {
    if spec.spec().restart == Restart::Temporary {
        return 0; // or it would count as done
    }
    let earlier = u32::try_from((n - 1).saturating_mul(RUNS_OF_A_LIFE)).unwrap_or(u32::MAX / 2);
    earlier.max(displaced.filter(|held| held.birth == 0).map_or(0, |held| held.value.run))
}

/// Whether a run of this life was heard of, or of the one that it replaces.
pub(super) fn has_run(held: &Record<Desired>) -> bool {
    let is_numbered_from_0 = held.birth > 0;
    held.value.run > 0 && (is_numbered_from_0 || !u64::from(held.value.run).is_multiple_of(RUNS_OF_A_LIFE))
}

impl Scope {
    /// This node has settled: what it lists and nobody holds is started.
    pub(super) fn start_listed(&mut self, cx: &mut Context) {
        for (key, name) in self.listed() {
            match self.children.record(&key) {
                // A list has removed it and this one brings it back; or a user has ended it on a node of the first release, which this
                // one may not have seen yet. The look that follows can tell.
                None if self.desired.seen().of(InstanceId::new(name.plain)).is_some() => {}
                None => self.write_listed(cx, &key),
                Some(held) if held.is_ended() && !held.ends(name) => self.write_listed(cx, &key),
                Some(held) if held.is_ended() || self.lists.entries[&key].is_held(held) => {}
                Some(_) => cx.event(self.id, Event::StartupDiffers { id: key.id().clone() }),
            }
        }
        self.look_at_lists_soon(cx);
    }

    fn listed(&self) -> Vec<(ChildKey, EntryName)> {
        self.lists.entries.iter().map(|(key, entry)| (key.clone(), entry.name)).collect()
    }

    /// Starts a child that this node lists, over what holds its place. Serial numbers go on, since what was removed stays removed.
    fn write_listed(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(entry) = self.lists.entries.get(key) else { return };
        let (spec, writer) = (&entry.spec, entry.writer());
        if cx.rules.lacks(Rule::StartupIsOneLife) {
            return self.write_desired(cx, key, self.desired_spec(spec.clone()));
        }
        let seen = self.desired.seen().last(writer);
        let is_once = self.is_mixed() || cx.rules.lacks(Rule::ListedAgainIsNew);
        let dot = Dot { writer, n: if is_once { 1 } else { seen.saturating_add(1) } };
        let displaced = self.children.record(key).cloned();
        let run = first_run(spec, dot.n, displaced.as_ref());
        let value = Desired { spec: self.desired_spec(spec.clone()), run };
        if self.desired.write_fixed(&mut self.children, key.clone(), dot, value) {
            self.desired_changed(cx, key.clone(), displaced);
            self.publish_desired(cx, key);
        }
    }

    /// Whether a member does not follow lists.
    fn is_mixed(&self) -> bool {
        !self.abilities.has(Ability::FollowedLists)
    }

    /// Whether start-up children follow the lists: every member has to understand that.
    pub(super) fn follows_lists(&self, cx: &Context) -> bool {
        !self.is_mixed() && !cx.rules.lacks(Rule::ListsAreFollowed)
    }

    /// Members have come, gone or changed: they may tell other lists.
    pub(super) fn note_lists(&mut self, cx: &mut Context) {
        let told = || self.members.values().filter(|member| !member.record.left && member.list != 0);
        let first = told().map(|member| member.list).next().unwrap_or(0);
        let agreed = told().all(|member| member.list == first).then_some(first);
        self.look_for_strangers();
        let is_listing = |member: &super::ScopeMember| member.record.settled && member.list == self.lists.hash;
        let before = self.members.range(..self.me).filter(|(_, member)| is_listing(member)).count();
        self.lists.turn = u32::try_from(before).unwrap_or(TURNS_MAX).min(TURNS_MAX);
        let is_mixed = self.is_mixed();
        let was_mixed = std::mem::replace(&mut self.lists.was_mixed, is_mixed);
        if std::mem::replace(&mut self.lists.agreed, agreed) == agreed && was_mixed == is_mixed {
            return;
        }
        if was_mixed && !is_mixed && self.is_settled() {
            self.hold_places(cx);
        } else if is_mixed {
            self.warn_of_removed();
        }
        self.look_at_lists_soon(cx);
    }

    /// The record of a child has changed that a list may have written, and may be gone.
    pub(super) fn note_unlisted(&mut self, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        let is_listed = |old: &Record<Desired>| old.birth == 0 && !old.is_ended() && old.revision().is_none();
        if self.children.record(key).is_some() {
            self.lists.removed.remove(key.id());
        } else if displaced.is_some_and(is_listed) && !self.is_mixed() {
            self.lists.removed.insert(key.id().clone());
            if self.lists.removed.len() > REMOVED_MAX {
                self.lists.removed.pop_last();
            }
        }
    }

    /// A node of the first release has joined. It lists what it always has, and starts nothing of that a second time.
    fn warn_of_removed(&mut self) {
        let removed: Vec<ChildId> = std::mem::take(&mut self.lists.removed).into_iter().collect();
        if !removed.is_empty() {
            line!(
                SCOPE,
                [scope = self.name.clone(), removed],
                warn!(
                    scope = &*scope,
                    children = ?removed,
                    "nodes of version 0.1.0 do not start these children again, which a later list had removed; start them if they are needed"
                )
            );
        }
    }

    /// The last node that did not follow lists has gone. What was listed and has ended by then was ended by users.
    fn hold_places(&mut self, cx: &mut Context) {
        for (key, name) in self.listed() {
            if self.children.record(&key).is_none() && self.desired.seen().of(InstanceId::new(name.plain)).is_some() {
                self.desired.write_lowest(&mut self.children, key.clone(), Desired::ended(name));
                self.desired_changed(cx, key.clone(), None);
                self.publish_desired(cx, &key);
            }
        }
    }

    /// The record of a child has changed. Most changes are none of the lists' business.
    pub(super) fn note_listed(&mut self, cx: &mut Context, key: &ChildKey) {
        let listed = || self.lists.entries.get(key);
        let is_due = match self.children.record(key) {
            None => listed().is_some(),
            Some(held) if held.birth > 0 || held.revision().is_some() => false,
            Some(held) => !listed().is_some_and(|entry| held.ends(entry.name) || entry.is_held(held)),
        };
        if !is_due {
            return;
        }
        if self.children.record(key).is_none() {
            self.lists.disappeared = Some(cx.now);
        }
        self.look_at_lists_soon(cx);
    }

    /// Whether a user may have ended a listed child that has disappeared. The record that holds its place may have been lost on the way.
    /// And members that count a node of the first release keep no such record, while this node may be the last to hear that it is back.
    fn may_have_missed_an_end(&self, cx: &Context) -> bool {
        self.lists.disappeared.is_some_and(|at| !self.has_synced_after(at)) && !cx.rules.lacks(Rule::RelistAfterSync)
    }

    /// Looks at the lists when nothing has changed for a while.
    fn look_at_lists_soon(&mut self, cx: &mut Context) {
        let after = AGREED_FOR + TURN * self.lists.turn;
        if self.is_settled() && self.lists.due.replace(cx.now + after).is_none() {
            cx.set_timer(after, Wakeup::Settle, Alarm::Lists(self.id));
        }
    }

    /// Brings the start-up children in line with the lists.
    pub(crate) fn look_at_lists(&mut self, cx: &mut Context) {
        let Some(due) = self.lists.due else { return };
        if due > cx.now {
            cx.set_timer(due.since(cx.now), Wakeup::Settle, Alarm::Lists(self.id));
            return;
        }
        self.lists.due = None;
        if !self.follows_lists(cx) {
            self.remove_where(cx, |_, held| held.is_ended());
            return;
        }
        if self.lists.agreed == Some(self.lists.hash) {
            self.follow_list(cx);
        } else {
            self.note_contested(cx);
        }
        for (key, _) in self.listed() {
            match self.children.record(&key) {
                Some(_) => {}
                None if self.may_have_missed_an_end(cx) => self.look_at_lists_soon(cx),
                None => self.write_listed(cx, &key),
            }
        }
    }

    /// All members tell the list of this node: what it lacks ends, and what it changes is replaced.
    fn follow_list(&mut self, cx: &mut Context) {
        let ended = self.remove_where(cx, |listed, held| listed.is_none() && held.revision().is_none());
        let replaced =
            self.of_lists(|listed, held| listed.is_some_and(|entry| !held.ends(entry.name) && !entry.is_held(held)));
        if ended + replaced.len() > 0 {
            let (scope, replaced) = (self.name.clone(), replaced.len());
            line!(
                SCOPE,
                [scope, ended, replaced],
                info!(scope = &*scope, ended, replaced, "start-up children follow the list")
            );
        }
        replaced.iter().for_each(|key| self.write_listed(cx, key));
    }

    /// The children that lists have written of which this holds, given this node's entry and the record.
    fn of_lists(&self, is_one: impl Fn(Option<&Entry>, &Record<Desired>) -> bool) -> Vec<ChildKey> {
        let written = self.children.iter().filter_map(|(key, entry)| Some((key, entry.record.as_ref()?)));
        let written = written.filter(|(_, held)| held.birth == 0);
        written.filter(|(key, held)| is_one(self.lists.entries.get(*key), held)).map(|(key, _)| key.clone()).collect()
    }

    fn remove_where(&mut self, cx: &mut Context, is_one: impl Fn(Option<&Entry>, &Record<Desired>) -> bool) -> usize {
        let keys = self.of_lists(is_one);
        for key in &keys {
            if let Some(removed) = self.desired.remove(&mut self.children, key) {
                let dot = removed.dot;
                self.desired_changed(cx, key.clone(), Some(removed));
                self.tell_removal(cx, key, dot, Dues::new());
            }
        }
        keys.len()
    }

    /// The entry whose place is to be held when a user ends the child, or it is done: otherwise whoever lists it would bring it back.
    pub(super) fn entry_to_hold(&self, cx: &Context, key: &ChildKey) -> Option<EntryName> {
        if !self.follows_lists(cx) || cx.rules.lacks(Rule::EndedHoldsItsPlace) {
            return None;
        }
        let (listed, held) = (self.lists.entries.get(key), self.children.live(key)?);
        if held.birth > 0 || listed.is_some_and(|entry| entry.is_held(held)) {
            return listed.map(|entry| entry.name);
        }
        Some(EntryName::of(self.id, &ChildSpec::of_desired(key.id().clone(), &held.value.spec)))
    }

    /// How many children are gone when this node is: nobody else has the scope's state, and this node's list does not bring them back.
    pub(crate) fn last_copies(&self) -> usize {
        let has_copy = |record: &MemberRecord| record.settled && !record.left;
        if self.members.iter().any(|(instance, member)| *instance != self.me && has_copy(&member.record)) {
            return 0;
        }
        let is_live = |(key, entry): &(&ChildKey, &Entry)| {
            self.children.record(key).is_some_and(|held| held.birth == 0 && entry.is_held(held))
        };
        self.children.desired() - self.children.ended() - self.lists.entries.iter().filter(is_live).count()
    }
}
