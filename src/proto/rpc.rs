//! The state machine for calls to children. It tracks which requests may have been delivered, and which may be sent again.
//!
//! Each node has one [`Calls`]. As a caller it keeps a *lane*, an ordered queue of requests, for each child (`lanes.rs`). As a host it
//! keeps an inbox for each child that accepts requests (`inboxes.rs`). The two sides talk over dedicated connections and bypass the
//! protocol loop, which only looks up where a child runs. Local children are called in the same way, without a connection. A client has
//! lanes too. They all lead to one node, which relays the requests (`relays.rs`). A request can be answered by a stream, which
//! the host sends (`replies/streams.rs`) and the caller buffers (`subscriptions.rs`).
//!
//! This module does not decide where a child runs, or interpret requests.
//!
//! # The path of a request
//!
//! `Calls` and the protocol loop never wait for each other. The loop only locates children, and performs the handshake on new connections.
//! Both ends send their protocol number in that handshake, and close the connection if they do not accept the other's number. A connection
//! stays open after its first call.
//!
//! - A request waits in its lane until the child is located and a connection to its node is open. It is then sent after the earlier
//!   requests.
//! - The request is returned if no run accepts requests, if the inbox is full, or if the run stops before it has taken the request. Its
//!   lane then pauses until the child is located again or the inbox has room, and sends all waiting requests in order.
//! - The request is withdrawn when nine tenths of its timeout have elapsed. If no run has taken it, the caller learns that it was not
//!   executed.
//! - When a connection closes, the unanswered requests that were sent on it are in doubt. The next connection declares the old one closed,
//!   so that no delayed request is executed.
//! - A request that reaches an older run than the run that replied last is returned. If no other node has the later run, the child restarts
//!   with a higher epoch. Runs are compared within one version of the child. Another version counts as older if the child's node knows that
//!   it has ended.

mod connections;
mod draining;
mod framing;
mod idle;
mod inboxes;
mod keepalive;
mod lanes;
mod load;
mod metadata;
mod relays;
mod replies;
mod subscriptions;
mod watching;
mod wire;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use super::packet::call_encryption::{Ciphers, Decryptor, Encryptor, Malformed};
use super::{ConnId, Epoch, InstanceId, Rules, RunId, ScopeId, Start, Stats, Time};
use crate::error::{CallError, Unavailable, Undelivered};
use crate::spec::Kind;
use connections::{Connection, Connections, LocalMessage};
pub use draining::LINGER;
pub use framing::{Incoming, MESSAGE_BYTES_MAX};
use inboxes::Inboxes;
pub use inboxes::{OtherKinds, ReplyAddress, Taken};
use lanes::{Calling, Lanes};
pub use load::{InboxLoad, UnopenedInbox};
pub use metadata::{METADATA_BYTES_MAX, Metadata};
use relays::Relays;
use replies::Replies;
pub use replies::streams::{ItemResult, WINDOW_BYTES};
use subscriptions::Subscriptions;
pub use watching::Used;
pub use wire::{
    Answer, CallNo, Ended, MarkState, Question, Request, RequestName, RequestOptions, Returned, RunMark, Target,
};

/// The largest request and the largest reply, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// The most requests that can wait in an inbox.
pub const REQUESTS_MAX: usize = 1_024;
/// An inbox is full once its requests total this many bytes. The last request may exceed the limit.
pub const WAITING_BYTES_MAX: usize = 16 << 20;
/// The backlog at which a connection is *choked*: new requests wait at the caller, and the host holds received ones in their inboxes.
const CHOKED_BYTES: usize = 32 << 20;

/// An action that the driver of [`Calls`] must perform.
#[derive(Debug)]
pub enum CallOutput<C, W> {
    /// After a pause, look up where a child runs, and report it with [`Calls::found`].
    Seek {
        /// The child.
        to: Target,
        /// A run to exclude, because it no longer accepts requests.
        not: Option<Epoch>,
        /// How long to wait before the lookup.
        pause: Duration,
        /// How to start the child if there is none.
        start: Option<Start>,
        /// A run on this node that waits for the child. If the lookup has to wait, treat it like `Awaited`.
        by: Option<RunId>,
    },
    /// A run on this node waits for a lookup: call [`Node::note_dependency`](super::Node::note_dependency).
    Awaited {
        /// The child.
        to: Target,
        /// The run.
        by: RunId,
    },
    /// Open a connection to a node, and report the result with [`Calls::opened`] or [`Calls::unreachable`].
    Dial(InstanceId),
    /// A call has ended.
    Ended {
        /// The caller to notify.
        caller: C,
        /// The reply, or why there is none.
        result: Result<Bytes, CallError>,
    },
    /// Wake the task that registered this waker.
    Wake(W),
    /// A local run is older than one that has already replied to a caller. The child must restart with a higher epoch.
    Outrun {
        /// The child.
        to: Target,
        /// The epoch of the later run.
        epoch: Epoch,
    },
    /// Watched runs have come into use: call [`Calls::take_used`].
    Used,
    /// A client's request has failed. Report that with [`Calls::answer`], adding what the node knows about the reason.
    Failed {
        /// The client's connection, and its number for the call.
        from: (ConnId, CallNo),
        /// The child.
        to: Target,
        /// The error.
        error: CallError,
    },
    /// Close a connection, because it is drained, is dead or has violated the protocol.
    Close(ConnId),
    /// A connection has been silent. Pass this to [`Node::check_calls`](super::Node::check_calls).
    Check {
        /// The member at its other end.
        host: InstanceId,
        /// The connection.
        conn: ConnId,
    },
}

type Outputs<C, W> = VecDeque<CallOutput<C, W>>;

/// The state of all calls on one node. `C` identifies the caller of a call. `W` wakes a waiting task: a run that waits for requests, or a
/// connection's writer that waits for frames.
pub struct Calls<C, W> {
    lanes: Lanes<C>,
    inboxes: Inboxes<W>,
    replies: Replies<W>,
    subscriptions: Subscriptions<W>,
    relays: Relays,
    conns: Connections<W>,
    outputs: Outputs<C, W>,
    /// Whether the node is leaving, and so makes no new calls.
    is_draining: bool,
    requests_taken: u64,
    /// haulout's own children, whose calls the metrics leave out.
    uncounted: Vec<Target>,
    rules: Rules,
}

impl<C, W> Calls<C, W> {
    /// Creates the state for the node `me`.
    pub fn new(me: InstanceId, rules: Rules) -> Self {
        Calls {
            lanes: Lanes::new(me, rules),
            inboxes: Inboxes::new(rules),
            replies: Replies::new(),
            subscriptions: Subscriptions::new(),
            relays: Relays::new(rules),
            conns: Connections::new(CHOKED_BYTES, rules),
            outputs: VecDeque::new(),
            is_draining: false,
            requests_taken: 0,
            uncounted: Vec::new(),
            rules,
        }
    }

    /// Makes this the state of a client, whose node starts on-demand children for it.
    #[must_use]
    pub fn of_client(mut self) -> Self {
        self.conns.is_client = true;
        self
    }

    /// Sets a smaller backlog at which connections choke, so that simulations can reach it.
    #[must_use]
    pub fn choking_at(mut self, bytes: usize) -> Self {
        self.conns.choked_bytes = bytes;
        self
    }

    fn calling(&mut self) -> Calling<'_, C, W> {
        Calling { state: &mut self.lanes, conns: &mut self.conns, out: &mut self.outputs }
    }

    /// Returns the next action. Call this until it returns `None`.
    pub fn poll_output(&mut self) -> Option<CallOutput<C, W>> {
        self.outputs.pop_front()
    }

    /// Starts a call, which ends with [`CallOutput::Ended`]. The deadline `until` is sent with the request, but the driver must enforce it
    /// with [`withdraw`](Self::withdraw) and [`give_up`](Self::give_up).
    pub fn call(
        &mut self,
        now: Time,
        until: Time,
        to: &Target,
        request: Request,
        caller: C,
        check_mark: CheckMark<'_>,
    ) -> CallNo {
        if self.is_draining {
            self.outputs.push_back(CallOutput::Ended { caller, result: Err(Unavailable::NodeGone.into()) });
            // No call has this number.
            return 0;
        }
        let no = self.calling().call(now, until, to, request, Some(caller));
        self.settle(now, check_mark);
        no
    }

    /// Returns the callers of the pending calls that were made since the last sweep, which has left its position in `swept`.
    pub fn sweep(&mut self, swept: &mut CallNo) -> impl Iterator<Item = &mut C> + use<'_, C, W> {
        let after = std::mem::replace(swept, self.lanes.made);
        self.lanes.callers_after(after)
    }

    /// Withdraws a call that is about to time out. If no run has taken the request, none will, and the call ends.
    pub fn withdraw(&mut self, now: Time, call: CallNo) {
        self.calling().withdraw(now, call);
        self.settle(now, &unsure);
    }

    /// Ends a call now, without waiting for an answer, or drops the stream that it has opened.
    pub fn give_up(&mut self, now: Time, call: CallNo) {
        self.unsubscribe(call);
        self.calling().give_up(now, call);
        self.settle(now, &unsure);
    }

    /// Keeps the lane of a child until a matching [`release`](Self::release).
    pub fn hold(&mut self, to: &Target) {
        self.lanes.hold(to);
    }

    /// See [`hold`](Self::hold).
    pub fn release(&mut self, to: &Target) {
        self.lanes.release(to);
    }

    /// Answers [`CallOutput::Seek`] with the node that runs the child, or with the error for the calls that wait for it.
    pub fn found(&mut self, now: Time, to: &Target, found: Result<InstanceId, Undelivered>, check_mark: CheckMark<'_>) {
        self.lanes.drop_unknown_mark(to, check_mark);
        self.calling().found(now, to, found);
        self.settle(now, check_mark);
    }

    /// Reports that a lookup has timed out. It is repeated if calls are still waiting.
    pub fn lookup_timed_out(&mut self, now: Time, to: &Target) {
        self.calling().lookup_timed_out(now, to);
    }

    /// Notes that a node is being dialled although no call requested it. [`opened`](Self::opened) or [`unreachable`](Self::unreachable)
    /// must follow.
    pub fn dialling(&mut self, host: InstanceId) {
        self.lanes.dialling(host);
    }

    /// Registers a connection that this node has dialled.
    pub fn opened(&mut self, now: Time, host: InstanceId, conn: ConnId) {
        self.conns.open.insert(conn, Connection::new(host));
        self.calling().opened(now, host, conn);
        self.settle(now, &unsure);
    }

    /// Registers a connection from another node.
    pub fn accepted(&mut self, conn: ConnId, caller: InstanceId) {
        self.conns.open.insert(conn, Connection::new(caller));
        if self.is_draining {
            self.conns.answer(conn, Answer::Bye);
        }
    }

    /// Registers a connection from a client, whose requests are relayed.
    pub fn accepted_client(&mut self, now: Time, conn: ConnId, client: InstanceId) {
        self.accepted(conn, client);
        self.relays.add(now, conn);
    }

    /// Sends an answer to a client on behalf of the node.
    pub fn answer(&mut self, now: Time, conn: ConnId, answer: Answer) {
        self.conns.answer(conn, answer);
        self.settle(now, &unsure);
    }

    /// Reports that dialling a node has failed.
    pub fn unreachable(&mut self, now: Time, host: InstanceId) {
        self.calling().unreachable(now, host);
    }

    /// Reports that a connection has ended.
    pub fn closed(&mut self, now: Time, conn: ConnId) {
        let Some(connection) = self.conns.open.remove(&conn) else { return };
        if let Some(waker) = connection.waker {
            self.outputs.push_back(CallOutput::Wake(waker));
        }
        self.forget_connection(now, conn);
        self.calling().closed(now, conn);
        self.settle(now, &unsure);
    }

    fn forget_connection(&mut self, now: Time, conn: ConnId) {
        self.inboxes.caller_gone(conn, &mut self.conns);
        self.end_replies_on(now, conn);
        self.end_subscriptions_on(conn);
        self.forget_client(now, conn);
    }

    /// Handles a message from a caller.
    pub fn handle_question(&mut self, now: Time, conn: ConnId, question: Question, check_mark: CheckMark<'_>) {
        self.take_question(now, conn, question.into_received(), check_mark);
        self.settle(now, check_mark);
    }

    fn take_question(&mut self, now: Time, conn: ConnId, question: Question, check_mark: CheckMark<'_>) {
        let is_draining = match self.conns.open.get_mut(&conn) {
            Some(connection) => {
                if matches!(question, Question::Ask { .. }) {
                    connection.unanswered += 1;
                }
                connection.is_draining
            }
            None if conn == ConnId::LOCAL => false,
            None => return,
        };

        match question {
            // A peer that has only a dropped key must not be able to stay by keeping the connection busy.
            Question::Ask { call, .. } if is_draining => {
                self.conns.answer(conn, Answer::Returned { call, why: Returned::AfterReturned });
            }
            Question::Anew => self.close_abandoned(now, conn),
            Question::Ping => self.conns.answer(conn, Answer::Pong),
            _ if self.relays.has(conn) => self.relay(now, conn, question, check_mark),
            Question::GiveUp { call, .. } => self.abandon_reply(now, conn, call),
            Question::Credit { call, bytes } => self.add_credit(conn, call, bytes),
            _ => {
                if let Some(output) = self.inboxes.handle(now, conn, question, check_mark, &mut self.conns) {
                    self.outputs.push_back(output);
                }
            }
        }
    }

    /// Closes the other connections from the same peer, which has abandoned them. Their waiting requests are not delivered.
    fn close_abandoned(&mut self, now: Time, conn: ConnId) {
        let Some(peer) = self.conns.open.get(&conn).map(|connection| connection.peer) else { return };
        let mut abandoned = Vec::new();
        for (&other, connection) in &self.conns.open {
            if other != conn && other.is_accepted() && connection.peer == peer {
                abandoned.push(other);
            }
        }

        for other in abandoned {
            self.conns.open.remove(&other);
            self.forget_connection(now, other);
            self.outputs.push_back(CallOutput::Close(other));
        }
    }

    /// Handles a message from a host.
    pub fn handle_answer(&mut self, now: Time, conn: ConnId, answer: Answer) {
        self.take_answer(now, conn, answer);
        self.settle(now, &unsure);
    }

    fn take_answer(&mut self, now: Time, conn: ConnId, answer: Answer) {
        match answer {
            Answer::Item { call, body } => self.receive_item(conn, call, body),
            Answer::StreamEnded { call, error } => self.end_subscription(conn, call, error),
            Answer::Opened { call, run } => {
                let Some(to) = self.lanes.subscribed_to(conn, call).cloned() else { return };
                self.subscriptions.add(call, conn, to.clone(), self.relays.origin(call));
                self.lanes.hold(&to);
                self.calling().handle(now, conn, answer);
                // The call has failed if a later run had replied before.
                if !self.lanes.has_seen(&to, &run) {
                    self.unsubscribe(call);
                }
                self.lanes.release(&to);
            }
            _ => self.calling().handle(now, conn, answer),
        }
    }

    /// Whether a connection has such a large backlog that nothing should be added to it.
    pub fn is_choked(&self, conn: ConnId) -> bool {
        self.conns.is_choked(conn)
    }

    /// Whether a connection has data to send.
    pub fn has_frame(&self, conn: ConnId) -> bool {
        self.conns.open.get(&conn).is_some_and(|connection| connection.outgoing.waiting_bytes() > 0)
    }

    /// Returns the next frame to send on a connection. If there is none, `waker` is woken when there is.
    pub fn next_frame(&mut self, now: Time, conn: ConnId, waker: impl FnOnce() -> W) -> Option<Vec<u8>> {
        let connection = self.conns.open.get_mut(&conn)?;
        let Some(frame) = connection.outgoing.next_frame() else {
            connection.waker = Some(waker());
            return None;
        };

        if connection.is_choked && connection.outgoing.waiting_bytes() < self.conns.choked_bytes / 2 {
            connection.is_choked = false;
            connection.excess_bytes = 0;
            self.inboxes.release(&mut self.conns);
            self.resume_client(conn);
            self.calling().drained(now, conn);
            self.settle(now, &unsure);
        }
        self.resume_streams(now, conn);
        Some(frame)
    }

    /// Whether a connection is registered as open.
    pub fn is_open(&self, conn: ConnId) -> bool {
        self.conns.is_open(conn)
    }

    /// Records the kind of the run whose inbox was just opened, which then refuses on-demand calls for a kind of another type.
    pub fn set_kind(&mut self, to: &Target, kind: &Kind) {
        self.inboxes.set_kind(to, kind);
    }

    /// Sets whether the overloaded children of a scope refuse calls, from [`Node::has_shedding`](super::Node::has_shedding).
    pub fn set_shedding(&mut self, scope: ScopeId, is_on: bool) {
        self.conns.without_shedding.retain(|other| *other != scope);
        if !is_on {
            self.conns.without_shedding.push(scope);
        }
    }

    /// Sets which kinds of a scope are different types, from [`Node::other_kinds`](super::Node::other_kinds).
    pub fn set_other_kinds(&mut self, scope: ScopeId, kinds: Arc<OtherKinds>) {
        if kinds.is_empty() {
            self.inboxes.other_kinds.remove(&scope);
        } else {
            self.inboxes.other_kinds.insert(scope, kinds);
        }
    }

    /// Opens the inbox of a run. If it is already open, wakes the task that waits on it.
    pub fn open_inbox(&mut self, now: Time, to: Target, run: RunMark) {
        if let Some(waker) = self.inboxes.open(to, run, &mut self.conns) {
            self.outputs.push_back(CallOutput::Wake(waker));
        }
        self.settle(now, &unsure);
    }

    /// Closes the inbox of a run. Waiting requests go to the next run. So do those that the run dropped unread, unless it has failed.
    pub fn close_inbox(&mut self, now: Time, to: &Target, run: RunMark, has_failed: bool) {
        self.inboxes.close(to, run, has_failed, &mut self.conns);
        self.settle(now, &unsure);
    }

    /// Returns the next request for a run. If there is none, `waker` is woken when there is.
    pub fn take(&mut self, now: Time, to: &Target, run: RunMark, waker: impl FnOnce() -> W) -> Option<Taken> {
        let taken = self.inboxes.take(now, to, run, waker, &mut self.conns);
        if let Some(Taken { back, request, .. }) = &taken {
            if to.node().is_none() && !self.uncounted.contains(to) {
                self.requests_taken += 1;
            }
            self.begin_reply(now, to, *back, request);
        }
        self.settle(now, &unsure);
        taken
    }

    /// Replaces [`take`](Self::take) after [the lease](super::Node::requests_allowed_until) has expired. `waker` is woken by
    /// [`release_requests`](Self::release_requests).
    pub fn hold_requests(&mut self, to: &Target, run: RunMark, waker: W) {
        self.inboxes.hold(to, run, waker);
    }

    /// Lets runs take requests again.
    pub fn release_requests(&mut self, now: Time) {
        self.inboxes.release(&mut self.conns);
        self.settle(now, &unsure);
    }

    /// Reports that a run has dropped a request unread. If the run takes another one, the request ends with `how`. Otherwise see
    /// [`close_inbox`](Self::close_inbox).
    pub fn leave_unread(&mut self, now: Time, to: &Target, back: ReplyAddress, how: Ended) {
        self.end_reply(now, back.conn, back.call);
        self.inboxes.leave_unread(to, back, how, &mut self.conns);
        self.settle(now, &unsure);
    }

    /// Returns the numbers of pending calls and of open inboxes.
    pub fn sizes(&self) -> (usize, usize) {
        (self.lanes.len(), self.inboxes.len())
    }

    /// Leaves the calls to a child out of the metrics.
    #[cfg(feature = "runtime")]
    pub(crate) fn leave_uncounted(&mut self, to: Target) {
        if !self.uncounted.contains(&to) {
            self.uncounted.push(to);
        }
    }

    /// Adds the metrics of calls to `stats`.
    pub fn measure(&self, stats: &mut Stats) {
        stats.requests_taken += self.requests_taken;
        stats.requests_shed += self.conns.shed.count;
        let uncounted: usize = self.uncounted.iter().map(|to| self.lanes.len_of(to)).sum();
        stats.calls_in_flight += self.lanes.len().saturating_sub(uncounted) as u64;
        self.relays.measure(stats);
    }

    /// Returns how many requests wait in the inbox of a child, if it has one here.
    pub fn inbox_len(&self, to: &Target) -> Option<usize> {
        self.inboxes.waiting_len(to)
    }

    /// Returns the requests that wait in the inbox of a child, in order of arrival.
    pub fn queued_requests(&self, to: &Target) -> impl Iterator<Item = &Request> {
        self.inboxes.waiting_requests(to)
    }

    /// Returns the numbers of replies and streams that runs have open, and of streams that this node receives.
    pub fn open_replies(&self) -> (usize, usize) {
        (self.replies.len(), self.subscriptions.len())
    }

    /// Delivers the messages between the two sides of this node, and emits the pending wake-ups and closes.
    fn settle(&mut self, now: Time, check_mark: CheckMark<'_>) {
        loop {
            // A client learns of its stream before the next message adds an item.
            if let Some((no, result)) = self.lanes.relayed.pop_front() {
                self.end_relay(now, no, result);
            } else if let Some(message) = self.conns.local.pop_front() {
                match message {
                    LocalMessage::Question(question) => self.take_question(now, ConnId::LOCAL, question, check_mark),
                    LocalMessage::Answer(conn, answer) => self.take_answer(now, conn, answer),
                }
            } else if let Some(no) = self.lanes.taken.pop_front() {
                self.relay_taken(no);
            } else {
                break;
            }
        }

        self.announce_used();
        if !self.conns.woken.is_empty() {
            self.outputs.extend(self.conns.woken.drain(..).map(CallOutput::Wake));
        }
        while let Some(conn) = self.conns.broken.pop() {
            self.outputs.push_back(CallOutput::Close(conn));
        }
    }
}

/// Looks up what the node knows about a run.
pub type CheckMark<'a> = &'a dyn Fn(&Target, &RunMark) -> MarkState;

/// The [`CheckMark`] for inputs that add no request to an inbox.
fn unsure(_: &Target, _: &RunMark) -> MarkState {
    MarkState::Unsure
}

#[cfg(test)]
mod tests;
