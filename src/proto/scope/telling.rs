//! Starts and updates on their way: to those who must act on them, and, where a call waits for that, to every settled member.
//!
//! May not: write records, or tell of removals. That is done in `calls` and `removals`.

use std::time::Duration;

use super::removals::Due;
use super::{Child, Scope};
use crate::proto::base::instance_set::Few;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::handover::RELAY_FROM_ATTEMPT;
use crate::proto::wire::{INLINE_SPEC_BYTES_MAX, ScopeMessage};
use crate::proto::{Dot, Identity, InstanceId, Reply, RequestId, Rule, Time, Wakeup};

/// How often a direct message is sent that nobody waits for; after that it is left to gossip and anti-entropy.
const DIRECT_TRIES_MAX: u32 = 12;

/// How much later a direct message is repeated for each other one that is on its way: about what a member needs for
/// one, so that a bulk is not sent again while it is still being taken in.
pub(super) const DIRECT_PACE: Duration = Duration::from_micros(20);

/// So many members are told at once, and more in turns: whoever is to act on it should not wait.
const ACTING_MAX: usize = 8;

/// The present record of a child on its way.
#[derive(Debug)]
pub(super) struct Direct {
    token: u32,
    dot: Dot,
    pending: Few,
    acked: Few,
    tries: u32,
    began: Time,
    /// Whether every settled member is to have it.
    is_for_all: bool,
    waits: Vec<Wait>,
}

/// A call that is answered when others have a record.
#[derive(Debug)]
struct Wait {
    request: RequestId,
    /// How many have to have it in any case.
    count: usize,
    /// Whether every settled member has to that is not excused.
    needs_all: bool,
    reply: Reply,
}

impl Direct {
    /// Takes out the calls that can be answered now.
    fn answered(&mut self) -> Vec<Wait> {
        let acked = self.acked.len();
        let is_answered = |wait: &mut Wait| !wait.needs_all && acked >= wait.count;
        self.waits.extract_if(.., is_answered).collect()
    }
}

impl Scope {
    /// Every other member that has settled, so that users may call it.
    pub(super) fn settled_others(&self) -> impl Iterator<Item = InstanceId> {
        let others = self.members.iter().filter(|(instance, _)| **instance != self.me);
        others.filter(|(_, member)| member.record.settled && !member.record.left).map(|(instance, _)| *instance)
    }

    /// Whether nobody has to be told before a call is answered.
    pub(super) fn needs_nobody(&self, cx: &Context) -> bool {
        cx.rules.lacks(Rule::CallsKeepOrder) || self.settled_others().next().is_none()
    }

    /// Who must act on a change of a child: its owner, and whoever says that it runs it.
    pub(super) fn acting_on(&self, key: &ChildKey) -> Few {
        let mut acting: Few = self.foreign_claims(key).map(|(instance, _)| instance).collect();
        acting.extend(self.owner(key).filter(|owner| *owner != self.me));
        acting
    }

    /// Tells of a start, and answers it when `count` members have it.
    pub(super) fn send_desired(&mut self, cx: &mut Context, key: &ChildKey, waits: (RequestId, usize, Reply)) {
        let (request, count, reply) = waits;
        let mut told = self.acting_on(key);
        self.add_witnesses(cx, &mut told, count);
        self.publish_desired(cx, key);
        let count = count.min(told.len());
        let wait = if count == 0 {
            cx.reply(request, reply);
            None
        } else {
            self.waits.insert(request, key.clone());
            Some(Wait { request, count, needs_all: false, reply })
        };
        self.send_direct(cx, key, told, wait);
    }

    /// Tells the present record of a child to those who must act on it. No call waits for that.
    pub(super) fn tell_acting(&mut self, cx: &mut Context, key: &ChildKey) {
        self.send_direct(cx, key, self.acting_on(key), None);
    }

    /// Answers a call when every settled member has the present record of a child.
    pub(super) fn answer_when_known(&mut self, cx: &mut Context, key: &ChildKey, waits: (RequestId, usize, Reply)) {
        let (request, count, reply) = waits;
        if self.is_known(cx, key) {
            cx.reply(request, reply);
            return;
        }
        self.waits.insert(request, key.clone());
        self.tell_all(cx, key, Some(Wait { request, count, needs_all: true, reply }));
    }

    /// Whether every settled member has the present record of a child, as far as this node has made sure of it.
    pub(super) fn is_known(&self, cx: &Context, key: &ChildKey) -> bool {
        self.children.get(key).is_some_and(Child::is_known) || self.needs_nobody(cx)
    }

    /// Makes sure that every settled member has the present record of a child.
    pub(super) fn make_known(&mut self, cx: &mut Context, key: &ChildKey) {
        if !self.directs.get(key).is_some_and(|direct| direct.is_for_all) {
            self.tell_all(cx, key, None);
        }
    }

    fn tell_all(&mut self, cx: &mut Context, key: &ChildKey, wait: Option<Wait>) {
        let mut all = self.acting_on(key);
        all.extend(self.settled_others());
        let held = self.children.record(key).map(|record| record.dot);
        let Some(direct) = self.directs.get_mut(key).filter(|direct| Some(direct.dot) == held) else {
            self.send_direct(cx, key, all, wait);
            if let Some(direct) = self.directs.get_mut(key) {
                direct.is_for_all = true;
            }
            return;
        };
        direct.waits.extend(wait);
        if std::mem::replace(&mut direct.is_for_all, true) {
            return;
        }
        all.retain(|instance| !direct.acked.contains(instance) && !direct.pending.contains(instance));
        direct.pending.extend(all.iter());
        self.put_directly(cx, key, &all);
    }

    /// Passes a record on where the owner's Asks will not: an owner tells every member in its Asks. Other children of a group may have
    /// to move for this one, before it is asked for.
    pub(super) fn publish_desired(&self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.children.record(key) else { return };
        let spec = &record.value.spec;
        let is_alone = self.owner(key).is_some() && spec.group().is_none();
        let is_told_by_asks = is_alone && spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX;
        let put = || ScopeMessage::Put(key.clone(), record.clone());
        if !is_told_by_asks {
            cx.send_to_all(self.id, put());
        }
        if !is_told_by_asks || !cx.is_small() {
            cx.spread(self.id, put());
        }
    }

    /// Adds members until as many are told as have to acknowledge.
    fn add_witnesses(&self, cx: &mut Context, told: &mut Few, count: usize) {
        if told.len() < count {
            for identity in cx.membership.sample(cx.membership.active().len()) {
                if told.len() >= count {
                    break;
                }
                // Members of the cluster that are not in the scope keep nothing of it.
                if self.members.get(&identity.instance).is_some_and(|member| !member.record.left) {
                    told.insert(identity.instance);
                }
            }
        }
    }

    fn send_direct(&mut self, cx: &mut Context, key: &ChildKey, pending: Few, wait: Option<Wait>) {
        let Some(record) = self.children.record(key).filter(|_| !pending.is_empty()) else {
            // Nobody is left to be told: whoever was may have gone since the call was made.
            return wait.into_iter().for_each(|wait| self.answer_wait(cx, wait.request, wait.reply));
        };
        self.direct_tokens = self.direct_tokens.wrapping_add(1);
        let (token, dot) = (self.direct_tokens, record.dot);
        let mut waits: Vec<Wait> = wait.into_iter().collect();
        let mut is_for_all = false;
        if let Some(older) = self.directs.remove(key) {
            waits.extend(older.waits);
            is_for_all = older.is_for_all;
        }
        let acked = Few::default();
        let direct = Direct { token, dot, pending, acked, tries: 0, began: cx.now, is_for_all, waits };
        self.directs.insert(key.clone(), direct);
        self.repeat_direct(cx, key, token);
    }

    /// Sends a record to those who have not acknowledged it.
    pub(crate) fn repeat_direct(&mut self, cx: &mut Context, key: &ChildKey, token: u32) {
        let owner = self.children.get(key).and_then(Child::owner).filter(|owner| *owner != self.me);
        let Some(direct) = self.directs.get_mut(key).filter(|direct| direct.token == token) else { return };
        direct.tries += 1;
        direct.pending.retain(|instance| cx.membership.identity_of(instance).is_some());
        if direct.tries > 1 {
            let acked = &direct.acked;
            direct.pending.extend(owner.filter(|owner| !acked.contains(*owner)));
        }
        let needed = direct.waits.iter().map(|wait| wait.count).max().unwrap_or(0);
        if direct.is_for_all && direct.acked.len() >= needed.min(direct.acked.len() + direct.pending.len()) {
            let (unheard, began) = (&self.unheard, direct.began);
            let before = direct.pending.len();
            direct.pending.retain(|instance| !unheard.is_excused(cx, instance, began));
            cx.stats.answers_unconfirmed += (before - direct.pending.len()) as u64;
        }
        let is_awaited = direct.is_for_all || !direct.waits.is_empty();
        if direct.pending.is_empty() || (direct.tries > DIRECT_TRIES_MAX && !is_awaited) {
            self.end_direct(cx, key);
            return;
        }
        let (tries, to) = (direct.tries, direct.pending.clone());
        cx.stats.directs_retried += u64::from(tries > 1);
        self.put_directly(cx, key, &to);
        if tries >= RELAY_FROM_ATTEMPT {
            self.put_through_others(cx, key, &to, tries == RELAY_FROM_ATTEMPT);
        }
        let others = u32::try_from(self.directs.len()).unwrap_or(u32::MAX);
        let retry = cx.call_retry(tries) + DIRECT_PACE.saturating_mul(others);
        cx.set_timer(retry, Wakeup::Ask, Alarm::Direct(self.id, key.clone(), token));
    }

    fn put_directly(&mut self, cx: &mut Context, key: &ChildKey, to: &Few) {
        let Some(record) = self.children.record(key) else { return };
        let put = ScopeMessage::PutDirect(key.clone(), record.clone());
        let to: Vec<Identity> = to.iter().filter_map(|instance| cx.membership.identity_of(instance)).collect();
        self.unheard.note_told(cx.now, &to);
        if to.len() > ACTING_MAX {
            cx.ask_all(to.into_iter(), self.id, &[put]);
        } else {
            cx.outbox.push_to_all(to.into_iter(), self.id, put);
        }
    }

    fn put_through_others(&self, cx: &mut Context, key: &ChildKey, to: &Few, is_first: bool) {
        let Some(record) = self.children.record(key) else { return };
        let put = ScopeMessage::PutDirect(key.clone(), record.clone());
        for target in to.iter() {
            if let Some(target) = cx.membership.identity_of(target) {
                cx.stats.directs_relayed += self.relay(cx, target, std::slice::from_ref(&put));
            }
        }
        if is_first {
            // An owner that is silent tells nobody in its Asks, and until it is known to be down this node alone would
            // know of the start.
            let put = ScopeMessage::Put(key.clone(), record.clone());
            cx.send_to_all(self.id, put.clone());
            cx.spread(self.id, put);
        }
    }

    /// A member has what it was told directly. An Ask for the life says so too.
    pub(crate) fn handle_ack(&mut self, cx: &mut Context, from: InstanceId, key: &ChildKey, dot: Dot) {
        let Some(direct) = self.directs.get_mut(key).filter(|direct| direct.dot == dot) else { return };
        if !direct.pending.remove(from) {
            return;
        }
        direct.acked.insert(from);
        // Whoever was to acknowledge and is gone does not count: the last one that is left completes it.
        if direct.pending.is_empty() {
            self.end_direct(cx, key);
            return;
        }
        let answered = direct.answered();
        answered.into_iter().for_each(|wait| self.answer_wait(cx, wait.request, wait.reply));
    }

    fn end_direct(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(direct) = self.directs.remove(key) else { return };
        if direct.is_for_all {
            self.children.set_known(key, true);
            self.mark_awaited(key);
        }
        direct.waits.into_iter().for_each(|wait| self.answer_wait(cx, wait.request, wait.reply));
    }

    /// The record of a child has changed. Whoever waits for the former one to be known waits for what took its place: members
    /// may have neither yet.
    pub(super) fn follow_direct(&mut self, cx: &mut Context, key: &ChildKey) {
        self.children.set_known(key, false);
        let held = self.children.record(key).map(|record| record.dot);
        let is_over = |direct: &Direct| Some(direct.dot) != held;
        if !self.directs.get(key).is_some_and(is_over) {
            return;
        }
        let Some(direct) = self.directs.remove(key).filter(|direct| !direct.waits.is_empty()) else { return };
        if held.is_some() {
            direct.waits.into_iter().for_each(|wait| self.tell_all(cx, key, Some(Wait { needs_all: true, ..wait })));
        } else {
            let dues = direct.waits.into_iter().map(|wait| Due::Answer(wait.request, Box::new(wait.reply)));
            self.tell_removal(cx, key, direct.dot, dues.collect());
        }
    }

    pub(super) fn forget_direct(&mut self, key: &ChildKey, request: RequestId) {
        if let Some(direct) = self.directs.get_mut(key) {
            direct.waits.retain(|wait| wait.request != request);
        }
    }
}
