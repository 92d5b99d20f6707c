//! Delivers the record of a started or updated child: to the members that must act on it, and to every settled member if a command
//! waits for that.

use std::time::Duration;

use super::{Acks, Delivery, DeliveryState, Notice, RELAY_FROM_ATTEMPT};
use crate::base::instance_set::InstanceSet;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Child;
use crate::proto::wire::{INLINE_SPEC_BYTES_MAX, ScopeMessage};
use crate::proto::{Dot, Identity, InstanceId, Reply, RequestId, Wakeup};

/// How often a record is sent if no command waits for it. After that it is left to gossip and anti-entropy.
const TRIES_MAX: u32 = 12;
/// Up to this many members are sent a record at once, so that those that must act on it don't wait. More are paced.
const UNPACED_MAX: usize = 8;

/// The current record of a child, on its way.
#[derive(Debug)]
pub(super) struct Put {
    token: u32,
    dot: Dot,
    acks: Acks,
    /// Whether every settled member has to get it.
    is_for_all: bool,
    waits: Vec<AwaitedCopies>,
}

/// A command that is answered when other members have a record.
#[derive(Debug)]
struct AwaitedCopies {
    request: RequestId,
    /// How many members must have it in any case.
    count: usize,
    /// Whether every settled member must have it, except silent ones.
    needs_all: bool,
    reply: Reply,
}

impl DeliveryState {
    /// Removes a cancelled command. Its change is still delivered.
    pub(crate) fn cancel(&mut self, key: &ChildKey, request: RequestId) {
        if let Some(put) = self.puts.get_mut(key) {
            put.waits.retain(|wait| wait.request != request);
        }
    }
}

impl Delivery<'_> {
    /// Sends a start, and answers its command when `count` members have it.
    pub(crate) fn send_start(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        request: RequestId,
        count: usize,
        reply: Reply,
    ) {
        let mut members = self.affected(key);
        self.add_witnesses(cx, &mut members, count);
        self.publish(cx, key);
        let count = count.min(members.len());
        if count == 0 {
            cx.reply(request, reply);
            self.begin_put(cx, key, members, None);
            return;
        }
        self.waiters.add(request, key);
        self.begin_put(cx, key, members, Some(AwaitedCopies { request, count, needs_all: false, reply }));
    }

    /// Adds random members until there are `count`.
    fn add_witnesses(&self, cx: &mut Context, members: &mut InstanceSet, count: usize) {
        if members.len() >= count {
            return;
        }
        let others = cx.membership().active().len();
        for identity in cx.membership_mut().sample(others) {
            // Nodes of the cluster that are not in the scope store nothing of it.
            if members.len() < count && self.roster.get(identity.instance).is_some_and(|member| !member.record.left) {
                members.insert(identity.instance);
            }
        }
    }

    /// Sends the record of a child to the members that must act on it.
    pub(crate) fn send_to_affected(&mut self, cx: &mut Context, key: &ChildKey) {
        self.begin_put(cx, key, self.affected(key), None);
    }

    /// Answers a command when every settled member has the record of a child. `count` members must have it in any case.
    pub(crate) fn answer_when_replicated(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        request: RequestId,
        count: usize,
        reply: Reply,
    ) {
        if self.is_replicated(cx, key) && self.needed_joiners(cx, count).is_empty() {
            cx.reply(request, reply);
            return;
        }
        self.waiters.add(request, key);
        self.send_to_all(cx, key, Some(AwaitedCopies { request, count, needs_all: true, reply }));
    }

    /// Like [`answer_when_replicated`](Self::answer_when_replicated), but also waits for a member that an earlier delivery has left out
    /// because it was silent, or that is not known to have settled.
    pub(crate) fn answer_when_member_has(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        member: InstanceId,
        request: RequestId,
    ) {
        self.waiters.add(request, key);
        self.send_to_all(cx, key, Some(AwaitedCopies { request, count: 0, needs_all: true, reply: Reply::Ready }));
        let Some(put) = self.state.puts.get_mut(key) else { return };
        let is_new = put.acks.expect(member);
        if is_new && let Some(identity) = cx.membership().identity_of(member) {
            self.state.silence.note_sent(cx.now(), member);
            self.send_put(cx, key, &[identity]);
        }
    }

    /// Whether this node has made sure that every settled member has the record of a child.
    pub(crate) fn is_replicated(&self, cx: &Context, key: &ChildKey) -> bool {
        self.table.child(key).is_some_and(Child::is_replicated) || self.is_alone(cx, 0)
    }

    /// Makes sure that every settled member gets the record of a child.
    pub(crate) fn replicate(&mut self, cx: &mut Context, key: &ChildKey) {
        if !self.state.puts.get(key).is_some_and(|put| put.is_for_all) {
            self.send_to_all(cx, key, None);
        }
    }

    fn send_to_all(&mut self, cx: &mut Context, key: &ChildKey, wait: Option<AwaitedCopies>) {
        let mut all = self.affected(key);
        all.extend(self.roster.settled_others());
        all.extend(self.needed_joiners(cx, wait.as_ref().map_or(0, |wait| wait.count)).iter());
        let Some(put) = self.state.puts.get_mut(key).filter(|put| self.table.holds(key, put.dot)) else {
            self.begin_put(cx, key, all, wait);
            if let Some(put) = self.state.puts.get_mut(key) {
                put.is_for_all = true;
            }
            return;
        };
        // A further command may need more copies, and so members that are still joining.
        let needs_copies = wait.as_ref().is_some_and(|wait| wait.count > 0);
        if let Some(wait) = wait {
            put.waits.push(wait);
        }
        if put.is_for_all && !needs_copies {
            return;
        }
        put.is_for_all = true;

        let mut to = Vec::new();
        for member in all.iter() {
            let is_new = put.acks.expect(member);
            if is_new && let Some(identity) = cx.membership().identity_of(member) {
                self.state.silence.note_sent(cx.now(), identity.instance);
                to.push(identity);
            }
        }
        self.send_put(cx, key, &to);
    }

    /// Publishes a record without waiting for acknowledgements, unless the owner's asks will carry it to every member. A child in a
    /// group is always published, because others of its group may have to move before it is asked for.
    pub(crate) fn publish(&self, cx: &mut Context, key: &ChildKey) {
        let Some(record) = self.table.record(key) else { return };
        let spec = &record.value.spec;
        let is_asked_for = self.table.owner(key).is_some() && !spec.is_suspended();
        let is_in_asks = is_asked_for && spec.group().is_none() && spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX;
        let put = || ScopeMessage::Put(key.clone(), record.clone());
        if !is_in_asks {
            cx.send_to_all(self.table.scope(), put());
        }
        // In a large cluster, the asks of a batch can take seconds. But a caller waits for an on-demand child, so its asks go first.
        if !is_in_asks || !cx.is_small() && !spec.is_on_demand() {
            cx.spread(self.table.scope(), put());
        }
    }

    fn begin_put(&mut self, cx: &mut Context, key: &ChildKey, pending: InstanceSet, wait: Option<AwaitedCopies>) {
        let dot = match self.table.record(key) {
            Some(record) if !pending.is_empty() => record.dot,
            // The members may have gone since the command was given.
            _ => {
                self.answer_all(cx, wait);
                return;
            }
        };

        self.state.put_tokens = self.state.put_tokens.wrapping_add(1);
        let token = self.state.put_tokens;
        let older = self.state.puts.remove(key);
        let is_for_all = older.as_ref().is_some_and(|older| older.is_for_all);
        let waits = wait.into_iter().chain(older.into_iter().flat_map(|older| older.waits)).collect();
        let put = Put { token, dot, acks: Acks::new(cx.now(), pending), is_for_all, waits };
        self.state.puts.insert(key.clone(), put);
        self.retry_put(cx, key, token);
    }

    /// Sends a record to the members that have not acknowledged it.
    pub(crate) fn retry_put(&mut self, cx: &mut Context, key: &ChildKey, token: u32) {
        let owner = self.table.owner(key).filter(|owner| *owner != self.table.me());
        let in_flight = self.state.puts.len();
        let Some(put) = self.state.puts.get_mut(key).filter(|put| put.token == token) else { return };
        if let Some(owner) = owner
            && put.acks.tries() > 0
        {
            put.acks.expect(owner);
        }

        let may_excuse = put.is_for_all && put.waits.iter().all(|wait| put.acks.received() >= wait.count);
        let excused = put.acks.prune(cx, &self.state.silence, may_excuse);
        cx.count().answers_unconfirmed += excused;
        let is_awaited = put.is_for_all || !put.waits.is_empty();
        if put.acks.is_complete() || (put.acks.tries() >= TRIES_MAX && !is_awaited) {
            self.end_put(cx, key);
            return;
        }

        let to = put.acks.next_try(cx, &mut self.state.silence);
        let tries = put.acks.tries();
        let retry = put.acks.retry_delay(cx, Duration::ZERO, in_flight);
        if tries > 1 {
            cx.count().directs_retried += 1;
        }
        self.send_put(cx, key, &to);
        if tries >= RELAY_FROM_ATTEMPT {
            self.relay_put(cx, key, &to, tries == RELAY_FROM_ATTEMPT);
        }
        cx.set_scope_timer(self.table.scope(), retry, Wakeup::Ask, ScopeTimer::Put(key.clone(), token));
    }

    fn send_put(&self, cx: &mut Context, key: &ChildKey, to: &[Identity]) {
        let Some(record) = self.table.record(key) else { return };
        let put = ScopeMessage::PutDirect(key.clone(), record.clone());
        if to.len() > UNPACED_MAX {
            cx.ask_all(to.iter().copied(), self.table.scope(), &[put]);
        } else {
            cx.outbox().push_to_all(to.iter().copied(), self.table.scope(), put);
        }
    }

    fn relay_put(&self, cx: &mut Context, key: &ChildKey, to: &[Identity], is_first: bool) {
        let Some(record) = self.table.record(key) else { return };
        let put = [ScopeMessage::PutDirect(key.clone(), record.clone())];
        for target in to {
            let relays = self.relay(cx, *target, &put);
            cx.count().directs_relayed += relays;
        }
        if is_first {
            // A silent owner sends no asks, so until it is declared down only this node would know of the start.
            let put = ScopeMessage::Put(key.clone(), record.clone());
            cx.send_to_all(self.table.scope(), put.clone());
            cx.spread(self.table.scope(), put);
        }
    }

    /// Sends the writer of a version the concurrent one that has won here, if only one of the two is suspended. Its command must not
    /// return before it has combined them.
    pub(crate) fn repeat_winner(&mut self, cx: &mut Context, to: Identity, key: &ChildKey, was_suspended: bool) {
        if self.table.is_suspended(key) != was_suspended
            && let Some(winner) = self.table.live(key).cloned()
        {
            let via = cx.via();
            self.reply(cx, to, via, &[ScopeMessage::Put(key.clone(), winner)]);
        }
    }

    /// Records that a member has this version of a child. An ask for the version proves that too.
    pub(crate) fn handle_ack(&mut self, cx: &mut Context, from: InstanceId, key: &ChildKey, dot: Dot) {
        let Some(put) = self.state.puts.get_mut(key).filter(|put| put.dot == dot) else { return };
        if !put.acks.receive(from) {
            return;
        }
        // Members that have gone don't count, so the acknowledgement of the last one that is left completes the delivery.
        if put.acks.is_complete() {
            self.end_put(cx, key);
            return;
        }

        let acked = put.acks.received();
        let answered: Vec<AwaitedCopies> =
            put.waits.extract_if(.., |wait| !wait.needs_all && acked >= wait.count).collect();
        self.answer_all(cx, answered);
    }

    fn end_put(&mut self, cx: &mut Context, key: &ChildKey) {
        let Some(put) = self.state.puts.remove(key) else { return };
        if put.is_for_all {
            self.table.set_replicated(key, true);
            self.waiters.mark_if_awaited(self.table, key);
        }
        self.answer_all(cx, put.waits);
    }

    fn answer_all(&mut self, cx: &mut Context, waits: impl IntoIterator<Item = AwaitedCopies>) {
        for wait in waits {
            self.waiters.answer(cx, wait.request, wait.reply);
        }
    }

    /// Call after the record of a child has changed. Commands that waited for the old record now wait for its replacement or removal,
    /// because some members may have neither.
    pub(crate) fn record_changed(&mut self, cx: &mut Context, key: &ChildKey) {
        self.table.set_replicated(key, false);
        if self.state.puts.get(key).is_none_or(|put| self.table.holds(key, put.dot)) {
            return;
        }
        let Some(put) = self.state.puts.remove(key) else { return };
        if put.waits.is_empty() {
            return;
        }

        if self.table.record(key).is_some() {
            for wait in put.waits {
                self.send_to_all(cx, key, Some(AwaitedCopies { needs_all: true, ..wait }));
            }
        } else {
            let notices = put.waits.into_iter().map(|wait| Notice::Reply(wait.request, Box::new(wait.reply)));
            self.queue_removal(cx, key, put.dot, notices.collect());
        }
    }
}
