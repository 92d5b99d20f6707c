//! Removals on their way to every settled member: only then the call is answered that made them, or the end of a child told.
//! A call that comes after the answer, wherever it is made, then finds the child gone.
//!
//! Removals that leave together travel as one, with a search at their end. Its answer shows that all of them have arrived, and
//! tells what that member still holds of these children: a terminate also removes what an update or another start that it
//! crossed has made.
//!
//! May not: decide what is removed.

use std::collections::BTreeMap;
use std::time::Duration;

use smallvec::SmallVec;

use super::Scope;
use super::heard::Heard;
use super::telling::DIRECT_PACE;
use crate::proto::base::instance_set::Few;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::handover::RELAY_FROM_ATTEMPT;
use crate::proto::transport::outbox::MESSAGES_BYTES_MAX;
use crate::proto::wire::{FRAME_BYTES_TARGET, ScopeMessage};
use crate::proto::{Dot, Identity, InstanceId, Reply, RequestId, Rule, Time, Wakeup};
use crate::status::Event;

/// A bulk takes a stream, which repeats by itself what is lost; only what was on a stream that broke is sent again.
const BULK_RETRY: Duration = Duration::from_millis(500);
/// How many other lives are told of at once behind a search.
const MET_MAX: usize = 64;
/// How often a terminate follows a life that took the place of what it has removed. More are not in one moment.
const FOLLOWED_MAX: u8 = 16;

/// Who is told when everybody knows of a removal.
#[derive(Debug)]
pub(super) enum Due {
    /// A user who has terminated the child.
    Terminated {
        request: RequestId,
        /// How many members have to know of it in any case.
        replicated: usize,
    },
    /// A user whose call the removal has overtaken.
    Answer(RequestId, Box<Reply>),
    /// Everybody who listens to the scope on this node.
    Event(Box<Event>),
}

pub(super) type Dues = SmallVec<[Due; 1]>;

/// One life that is removed.
#[derive(Debug)]
struct Removal {
    key: ChildKey,
    dot: Dot,
    birth: u64,
    dues: Dues,
    course: Course,
}

/// What one call has removed before. Another life may have crossed it, and is removed too.
#[derive(Clone, Copy, Debug)]
struct Course {
    /// The life that was removed first, and the highest birth heard of by then. Others know by this life what they had written
    /// when they heard of the call.
    first: (Dot, u64),
    /// How many lives were removed since.
    followed: u8,
}

impl Removal {
    /// Whether a user wants the child gone, whatever life of it there is.
    fn is_call(&self) -> bool {
        self.dues.iter().any(|due| matches!(due, Due::Terminated { .. }))
    }

    fn messages(&self) -> impl Iterator<Item = ScopeMessage> {
        let first = Some(self.course.first).filter(|(dot, _)| *dot != self.dot);
        let del = |(dot, birth)| ScopeMessage::Del { key: self.key.clone(), dot, birth, direct: false };
        first.into_iter().chain([(self.dot, self.birth)]).map(del)
    }
}

/// Removals that have left together.
#[derive(Debug)]
struct Told {
    removals: Vec<Removal>,
    pending: Few,
    confirmed: usize,
    tries: u32,
    is_bulk: bool,
    began: Time,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Those that leave with the next packets.
    fresh: Vec<Removal>,
    told: BTreeMap<u64, Told>,
    /// How many removals have left and are not known everywhere.
    on_their_way: u32,
    /// Children that others have told to be removed, and that are held here in another life.
    met: Vec<Met>,
    heard: Heard,
}

/// A removal that has met another life.
#[derive(Debug)]
struct Met {
    by: InstanceId,
    key: ChildKey,
    removed: Dot,
    /// What this node has written with a lower serial number did not know of the removal.
    next: u64,
}

impl Removals {
    /// How many nobody may know of yet.
    pub(super) fn len(&self) -> usize {
        self.fresh.len() + self.on_their_way as usize
    }
}

impl Scope {
    /// R2: removes a child everywhere. Whoever is to be told is, when every settled member knows of it.
    pub(super) fn remove_desired(&mut self, cx: &mut Context, key: &ChildKey, due: Option<Due>) {
        let acting = if cx.is_small() { Few::default() } else { self.acting_on(key) };
        let Some(removed) = self.take_out(cx, key) else { return };
        let (dot, birth) = (removed, self.desired.top());
        if !cx.is_small() {
            // All are told in turns, and whoever runs it should stop it at once.
            let del = ScopeMessage::Del { key: key.clone(), dot, birth, direct: false };
            let acting: Vec<_> = acting.iter().filter_map(|instance| cx.membership.identity_of(instance)).collect();
            cx.outbox.push_to_all(acting.into_iter(), self.id, del.clone());
            cx.spread(self.id, del);
            self.placeholder(key).into_iter().for_each(|put| cx.spread(self.id, put));
        }
        while let Some(rival) = self.rivals.first(key).map(|rival| rival.dot) {
            self.rivals.forget(key, rival);
            self.tell_removal(cx, key, rival, Dues::new());
        }
        self.tell_removal(cx, key, dot, due.into_iter().collect());
    }

    /// Removes a child here; which life it was. Where a list would bring the child back, its place is held from now on.
    fn take_out(&mut self, cx: &mut Context, key: &ChildKey) -> Option<Dot> {
        let removed = match self.entry_to_hold(cx, key) {
            None => self.desired.remove(&mut self.children, key)?,
            Some(entry) => {
                let held = self.children.record(key).cloned()?;
                let run = if held.birth == 0 { held.value.run } else { 0 };
                self.desired.write_lowest(&mut self.children, key.clone(), Desired { run, ..Desired::ended(entry) });
                held
            }
        };
        let dot = removed.dot;
        self.desired_changed(cx, key.clone(), Some(removed));
        Some(dot)
    }

    /// What holds the place of a child, to be told behind its removal.
    fn placeholder(&self, key: &ChildKey) -> Option<ScopeMessage> {
        let ended = self.children.record(key).filter(|_| self.is_held_for(key))?;
        Some(ScopeMessage::Put(key.clone(), ended.clone()))
    }

    /// Whether the place of a child is held. There may be none of these records, and then nothing is looked up.
    fn is_held_for(&self, key: &ChildKey) -> bool {
        self.children.ended() > 0 && self.children.record(key).is_some_and(Record::is_ended)
    }

    /// Whoever held another life has not taken what holds the place of the child, and never will: a new one is told behind the
    /// removal of that life.
    fn hold_again(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.is_held_for(key)
            && let Some(held) = self.children.record(key).cloned()
        {
            self.desired.write_lowest(&mut self.children, key.clone(), held.value.clone());
            self.desired_changed(cx, key.clone(), Some(held));
        }
    }

    /// Tells every member that a life is over.
    pub(super) fn tell_removal(&mut self, cx: &mut Context, key: &ChildKey, dot: Dot, dues: Dues) {
        let course = Course { first: (dot, self.desired.top()), followed: 0 };
        self.tell_removal_for(cx, key, dot, dues, course);
    }

    fn tell_removal_for(&mut self, cx: &mut Context, key: &ChildKey, dot: Dot, mut dues: Dues, course: Course) {
        if self.needs_nobody(cx) {
            self.give_notice(cx, std::mem::take(&mut dues));
        }
        let birth = self.desired.top();
        self.removals.fresh.push(Removal { key: key.clone(), dot, birth, dues, course });
    }

    fn give_notice(&mut self, cx: &mut Context, dues: Dues) {
        for due in dues {
            match due {
                Due::Terminated { request, .. } => self.answer_wait(cx, request, Reply::Terminated(Ok(()))),
                Due::Answer(request, reply) => self.answer_wait(cx, request, *reply),
                Due::Event(event) => cx.event(self.id, *event),
            }
        }
    }

    /// The node is gone: what has ended here is told without waiting for others.
    pub(super) fn tell_what_ended(&mut self, cx: &mut Context) {
        let removals = std::mem::take(&mut self.removals);
        let told = removals.told.into_values().flat_map(|told| told.removals);
        for due in removals.fresh.into_iter().chain(told).flat_map(|removal| removal.dues) {
            if let Due::Event(event) = due {
                cx.event(self.id, *event);
            }
        }
    }

    /// Sends what was removed since packets left last.
    pub(crate) fn send_removals(&mut self, cx: &mut Context) {
        self.removals.met.clear();
        if self.removals.fresh.is_empty() {
            return;
        }
        let fresh = std::mem::take(&mut self.removals.fresh);
        let bytes: usize = fresh.iter().map(|removal| self.room_for(removal)).sum();
        let is_bulk = bytes > 2 * MESSAGES_BYTES_MAX;
        let room = if is_bulk { FRAME_BYTES_TARGET / 2 } else { MESSAGES_BYTES_MAX };
        let mut group: Vec<Removal> = Vec::new();
        let mut filled = 0;
        for removal in fresh {
            // What one takes at most, and the search for it at the end.
            let needed = self.room_for(&removal);
            if filled + 2 * needed > room && !group.is_empty() {
                self.send_group(cx, std::mem::take(&mut group), is_bulk);
                filled = 0;
            }
            filled += needed;
            group.push(removal);
        }
        self.send_group(cx, group, is_bulk);
    }

    /// The bytes that one removal takes at most.
    fn room_for(&self, removal: &Removal) -> usize {
        const REMOVAL: usize = 48;
        const PLACEHOLDER: usize = 112;
        let id = removal.key.id().as_bytes().len();
        let told = if removal.course.followed > 0 { 2 } else { 1 };
        told * (REMOVAL + id) + if self.is_held_for(&removal.key) { PLACEHOLDER + id } else { 0 }
    }

    fn messages_about(&self, removals: &[Removal]) -> Vec<ScopeMessage> {
        let placeholders = removals.iter().filter_map(|removal| self.placeholder(&removal.key));
        removals.iter().flat_map(Removal::messages).chain(placeholders).collect()
    }

    fn send_group(&mut self, cx: &mut Context, removals: Vec<Removal>, is_bulk: bool) {
        self.find_tokens += 1;
        let token = self.find_tokens;
        let pending: Few = self.settled_others().collect();
        if cx.is_small() {
            let is_other = |identity: &&Identity| !pending.contains(identity.instance);
            let others = cx.membership.active().values().filter(is_other).copied().collect::<Vec<_>>();
            let messages = self.messages_about(&removals);
            cx.ask_all(others.into_iter(), self.id, &messages);
        }
        self.removals.on_their_way += removals.len() as u32;
        let told = Told { removals, pending, confirmed: 0, tries: 0, is_bulk, began: cx.now };
        self.removals.told.insert(token, told);
        self.repeat_removals(cx, token);
    }

    /// Tells removals to those that have not shown that they know of them.
    pub(crate) fn repeat_removals(&mut self, cx: &mut Context, token: u64) {
        let Some(told) = self.removals.told.get_mut(&token) else { return };
        told.tries += 1;
        told.pending.retain(|instance| cx.membership.identity_of(instance).is_some());
        let replicated = told.removals.iter().flat_map(|removal| &removal.dues).map(|due| match due {
            Due::Terminated { replicated, .. } => *replicated,
            Due::Answer(..) | Due::Event(_) => 0,
        });
        if told.confirmed >= replicated.max().unwrap_or(0) {
            let (unheard, began, before) = (&self.unheard, told.began, told.pending.len());
            told.pending.retain(|instance| !unheard.is_excused(cx, instance, began));
            cx.stats.answers_unconfirmed += (before - told.pending.len()) as u64;
        }
        if told.pending.is_empty() {
            self.end_removals(cx, token);
            return;
        }
        let search = told.removals.last().map(|last| ScopeMessage::Find(token, last.key.clone()));
        let to: Vec<Identity> =
            told.pending.iter().filter_map(|instance| cx.membership.identity_of(instance)).collect();
        let (tries, is_bulk) = (told.tries, told.is_bulk);
        let Some(told) = self.removals.told.get(&token) else { return };
        let mut messages = self.messages_about(&told.removals);
        messages.extend(search);
        cx.stats.directs_retried += u64::from(tries > 1);
        self.unheard.note_told(cx.now, &to);
        if tries >= RELAY_FROM_ATTEMPT && !is_bulk {
            for target in &to {
                cx.stats.directs_relayed += self.relay(cx, *target, &messages);
            }
        }
        cx.ask_all(to.into_iter(), self.id, &messages);
        let retry = cx.call_retry(tries).max(if is_bulk { BULK_RETRY } else { Duration::ZERO });
        let retry = retry + DIRECT_PACE.saturating_mul(self.removals.on_their_way);
        cx.set_timer(retry, Wakeup::Ask, Alarm::Removals(self.id, token));
    }

    fn end_removals(&mut self, cx: &mut Context, token: u64) {
        let Some(told) = self.removals.told.remove(&token) else { return };
        self.removals.on_their_way -= told.removals.len() as u32;
        told.removals.into_iter().for_each(|removal| self.give_notice(cx, removal.dues));
    }

    /// Somebody tells that a life is over. Another one of that child may be held here, or be on its way to somebody.
    pub(super) fn note_met(&mut self, cx: &Context, from: InstanceId, key: ChildKey, dot: Dot) {
        self.rivals.forget(&key, dot);
        // In large clusters others pass it on.
        let by = cx.is_small().then_some(from);
        let next = self.removals.heard.note(cx.now, &key, (by, dot), self.desired.next_dot().n);
        let is_any = self.children.live(&key).is_some() || self.rivals.first(&key).is_some();
        // The first one of a call says since when it is known here.
        let is_new = |met: &Met| met.by != from || met.key != key;
        if is_any && self.removals.met.len() <= MET_MAX && self.removals.met.iter().all(is_new) {
            self.removals.met.push(Met { by: from, key, removed: dot, next });
        }
    }

    /// A life that was held here is over, says an answer or a pull. The terminate itself may arrive later.
    pub(super) fn note_indirect_removal(&mut self, cx: &Context, key: &ChildKey, dot: Dot) {
        if !cx.rules.lacks(Rule::IndirectRemovalsCount) {
            self.removals.heard.note(cx.now, key, (None, dot), self.desired.next_dot().n);
        }
    }

    /// The life of a child that a removal has met here. If this node did not know of the removal when it wrote that life, the answer
    /// names it as one that took the place of what was removed.
    fn other_life(&self, met: &Met) -> Option<Record<Desired>> {
        let mut other = self.children.live(&met.key).or_else(|| self.rivals.first(&met.key))?.clone();
        if other.dot.writer == self.me && other.dot.n < met.next {
            other.over.get_or_insert(met.removed);
        }
        Some(other)
    }

    /// Somebody looks for a child; or wants to know whether removals have arrived, and what is still held of these children.
    pub(super) fn answer_find(&mut self, cx: &mut Context, from: Identity, token: u64, key: ChildKey) {
        let met = std::mem::take(&mut self.removals.met);
        let (met, others): (Vec<_>, Vec<_>) = met.into_iter().partition(|met| met.by == from.instance);
        self.removals.met = others;
        // With more than can be told at once the rest is told when the removals are repeated.
        let is_all = met.len() <= MET_MAX;
        let (last, before): (Vec<_>, Vec<_>) = met.into_iter().partition(|met| met.key == key);
        let found = |met: &Met| ScopeMessage::Found(token, met.key.clone(), self.other_life(met));
        let mut answer: Vec<_> = before.iter().take(MET_MAX).map(found).collect();
        if is_all {
            let held = || self.children.live(&key).cloned();
            let other = last.first().map_or_else(held, |met| self.other_life(met));
            answer.push(ScopeMessage::Found(token, key, other));
        }
        self.send_back(cx, from, cx.via, &answer);
    }

    /// A member knows of removals. Says whether the answer was about any.
    pub(super) fn removals_found(
        &mut self,
        cx: &mut Context,
        from: Identity,
        token: u64,
        key: &ChildKey,
        held: Option<&Record<Desired>>,
    ) -> bool {
        let Some(told) = self.removals.told.get_mut(&token) else { return false };
        if !told.pending.contains(from.instance) {
            return true;
        }
        let is_last = told.removals.last().is_some_and(|last| last.key == *key);
        let removed = told.removals.iter_mut().rfind(|removal| removal.key == *key);
        if let (Some(removal), Some(held)) = (removed, held)
            && removal.course.followed < FOLLOWED_MAX
        {
            let is_gone = self.desired.seen().contains(held.dot)
                && self.children.record(key).is_none_or(|record| record.dot != held.dot);
            // It was made by somebody who did not know of the removal yet. Its writer says so; of what others hold, only the birth
            // may show it.
            let course = removal.course;
            let is_crossing = held.over.is_some() || held.birth <= course.first.1;
            let is_own = held.dot.writer == self.me;
            let is_followed = removal.is_call() && is_crossing && !is_own && !cx.rules.lacks(Rule::TerminateFollows);
            if is_gone || is_followed {
                let dues = std::mem::take(&mut removal.dues);
                self.take_delete(cx, key, held.dot, held.birth);
                self.hold_again(cx, key);
                self.tell_removal_for(cx, key, held.dot, dues, Course { followed: course.followed + 1, ..course });
            }
        }
        let Some(told) = self.removals.told.get_mut(&token).filter(|_| is_last) else { return true };
        told.pending.remove(from.instance);
        told.confirmed += 1;
        if told.pending.is_empty() {
            self.end_removals(cx, token);
        }
        true
    }
}
