//! Calls to children: who may have got which request, and what may be sent again.
//!
//! One [`Calls`] is a node's part in all of them. As who calls it keeps a lane for each child (`lanes.rs`), as who runs children an
//! inbox for each that takes requests (`inboxes.rs`). What the two say to each other goes over streams of its own, and never
//! through the protocol loop, which only says where a child runs. A child of the same node is reached in the same way, without a
//! stream. A client has lanes too, and all of them lead to one node, which passes its requests on (`relays.rs`).
//!
//! May not: decide where a child runs; know what a request means.

mod connections;
mod draining;
mod encryption;
mod framing;
mod inboxes;
mod keepalive;
mod lanes;
mod messages;
mod relays;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::crdt::Abilities;
use super::{ConnId, Epoch, InstanceId, Rules, Time};
use crate::error::{CallError, Unavailable, Undelivered};
use connections::{Inside, Line, Lines};
pub use draining::LINGER;
pub use encryption::{Hearing, Seals, Sending};
pub use framing::{Incoming, MESSAGE_BYTES_MAX, Malformed};
use inboxes::Inboxes;
pub use inboxes::{Back, Taken};
use lanes::Lanes;
pub use messages::{Answer, CallNo, Ended, MarkState, Question, Request, RequestName, Returned, RunMark, Target};
use relays::Relays;

/// The largest request and the largest reply, in bytes.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// How many requests wait for a child, at most.
pub const REQUESTS_MAX: usize = 1_024;
/// When they have so many bytes together, no further one is taken. The last one may exceed that.
pub const WAITING_BYTES_MAX: usize = 16 << 20;
/// While so many bytes wait to be sent on a stream, it is choked: requests wait with their callers, and at the other end in their inboxes.
const CHOKED_BYTES: usize = 32 << 20;

/// What the caller of this has to do.
#[derive(Debug)]
pub enum CallOutput<C, W> {
    /// Find out where a child runs, after a pause, and say it by [`Calls::found`]. Where a run is given it runs there no more.
    Seek {
        /// Which child.
        to: Target,
        /// Not in this run.
        not: Option<Epoch>,
        /// How long to wait before.
        pause: Duration,
    },
    /// Open a stream to a node: [`Calls::opened`] or [`Calls::unreachable`] follows.
    Dial(InstanceId),
    /// A call has ended.
    Ended {
        /// Whose.
        caller: C,
        /// The reply, or why there is none.
        result: Result<Bytes, CallError>,
    },
    /// Something has come for whoever left this.
    Wake(W),
    /// A child runs here in a run that is older than one that has replied: it has to start anew, above that.
    Outrun {
        /// Which child.
        to: Target,
        /// The later run.
        epoch: Epoch,
    },
    /// A request of a client has brought no reply: say so by [`Calls::answer`], with what the node knows of the reason.
    Failed {
        /// On which stream it came, and its number there.
        from: (ConnId, CallNo),
        /// To whom it was.
        to: Target,
        /// Why.
        error: CallError,
    },
    /// A stream is drained, dead, or brings nonsense, and is to be closed.
    Close(ConnId),
    /// A stream has been silent: pass this to [`Node::check_calls`](super::Node::check_calls).
    Check {
        /// The member at its other end.
        host: InstanceId,
        /// Which stream.
        conn: ConnId,
    },
}

type Outputs<C, W> = VecDeque<CallOutput<C, W>>;

/// What follows from a question, on the side of the child.
enum Happened<W> {
    Wake(W),
    Outrun { to: Target, epoch: Epoch },
}

/// A node's part in all calls. `C` is what the caller knows a call by, and `W` wakes whoever waits: a run for requests, or a sender for
/// something to send.
pub struct Calls<C, W> {
    lanes: Lanes<C>,
    inboxes: Inboxes<W>,
    relays: Relays,
    lines: Lines<W>,
    outputs: Outputs<C, W>,
    /// The node leaves, and makes no new calls.
    is_draining: bool,
    rules: Rules,
}

impl<C, W> Calls<C, W> {
    /// No calls yet, on this node.
    pub fn new(me: InstanceId, rules: Rules) -> Self {
        Calls {
            lanes: Lanes::new(me, rules),
            inboxes: Inboxes::new(rules),
            relays: Relays::new(rules),
            lines: Lines::new(CHOKED_BYTES),
            outputs: VecDeque::new(),
            is_draining: false,
            rules,
        }
    }

    /// The same with streams that choke at a smaller backlog, so that a simulation reaches it.
    #[must_use]
    pub fn choking_at(mut self, bytes: usize) -> Self {
        self.lines.choked_bytes = bytes;
        self
    }

    /// What is to be done, until there is nothing.
    pub fn poll_output(&mut self) -> Option<CallOutput<C, W>> {
        self.outputs.pop_front()
    }

    /// Asks a child. [`CallOutput::Ended`] follows. `until` goes with the request; whoever calls keeps the time, by
    /// [`withdraw`](Self::withdraw) and [`give_up`](Self::give_up).
    pub fn call(
        &mut self,
        (now, until): (Time, Time),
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
        let no = self.lanes.call(now, (to, request, until), Some(caller), &mut self.lines, &mut self.outputs);
        self.settle(now, check_mark);
        no
    }

    /// The time of a call is nearly up. If no run has got the request none will, and the call ends.
    pub fn withdraw(&mut self, now: Time, call: CallNo) {
        self.lanes.withdraw(call, &mut self.lines, &mut self.outputs);
        self.settle(now, &unsure);
    }

    /// A call ends now, with or without an answer.
    pub fn give_up(&mut self, now: Time, call: CallNo) {
        self.lanes.give_up(call, &mut self.lines, &mut self.outputs);
        self.settle(now, &unsure);
    }

    /// What is known of a child is kept until it is released as often.
    pub fn hold(&mut self, to: &Target) {
        self.lanes.hold(to);
    }

    /// See [`hold`](Self::hold).
    pub fn release(&mut self, to: &Target) {
        self.lanes.release(to);
    }

    /// The answer to [`CallOutput::Seek`]: the node that runs the child, or why calls end that wait for it.
    pub fn found(&mut self, now: Time, to: &Target, found: Result<InstanceId, Undelivered>, check_mark: CheckMark<'_>) {
        self.lanes.drop_unknown_mark(to, check_mark);
        self.lanes.found(now, to, found, &mut self.lines, &mut self.outputs);
        self.settle(now, check_mark);
    }

    /// It was not found out for long where a child runs. It is sought again if anybody still waits.
    pub fn sought_in_vain(&mut self, now: Time, to: &Target) {
        self.lanes.sought_in_vain(now, to, &mut self.lines, &mut self.outputs);
    }

    /// A node is dialled though no call has asked for it: [`opened`](Self::opened) or [`unreachable`](Self::unreachable) follows.
    pub fn dialling(&mut self, host: InstanceId) {
        self.lanes.dialling(host);
    }

    /// A stream that was dialled to a node is open.
    pub fn opened(&mut self, now: Time, host: InstanceId, conn: ConnId, abilities: Abilities) {
        self.open(conn, host, abilities);
        self.lanes.opened(now, host, conn, &mut self.lines, &mut self.outputs);
        self.settle(now, &unsure);
    }

    /// This node has opened a stream to this one.
    pub fn accepted(&mut self, conn: ConnId, caller: InstanceId, abilities: Abilities) {
        self.open(conn, caller, abilities);
        if self.is_draining {
            self.lines.answer(conn, Answer::Bye);
        }
    }

    /// A client has opened a stream to this node: what it asks there is passed on.
    pub fn accepted_client(&mut self, now: Time, conn: ConnId, client: InstanceId, abilities: Abilities) {
        self.accepted(conn, client, abilities);
        self.relays.add(now, conn);
    }

    /// Says something to a client in the name of the node.
    pub fn answer(&mut self, now: Time, conn: ConnId, answer: Answer) {
        self.lines.answer(conn, answer);
        self.settle(now, &unsure);
    }

    fn open(&mut self, conn: ConnId, peer: InstanceId, abilities: Abilities) {
        self.lines.open.insert(conn, Line::new(peer, abilities));
    }

    /// A node could not be dialled.
    pub fn unreachable(&mut self, now: Time, host: InstanceId) {
        self.lanes.unreachable(now, host, &mut self.lines, &mut self.outputs);
    }

    /// A stream has ended.
    pub fn closed(&mut self, now: Time, conn: ConnId) {
        if let Some(line) = self.lines.open.remove(&conn) {
            self.outputs.extend(line.waker.map(CallOutput::Wake));
            self.inboxes.caller_gone(conn, &mut self.lines);
            self.forget_client(conn);
            self.lanes.closed(now, conn, &mut self.lines, &mut self.outputs);
            self.settle(now, &unsure);
        }
    }

    /// Somebody asks a child of this node.
    pub fn handle_question(&mut self, now: Time, conn: ConnId, question: Question, check_mark: CheckMark<'_>) {
        self.take_question(now, conn, question, check_mark);
        self.settle(now, check_mark);
    }

    fn take_question(&mut self, now: Time, conn: ConnId, question: Question, check_mark: CheckMark<'_>) {
        let is_parting = match self.lines.open.get_mut(&conn) {
            Some(line) => {
                line.unanswered += usize::from(matches!(question, Question::Ask { .. }));
                line.is_parting
            }
            None if conn == ConnId::LOCAL => false,
            None => return,
        };
        match question {
            // A peer that has only a dropped key must not be able to stay by keeping the connection busy.
            Question::Ask { call, .. } if is_parting => {
                return self.lines.answer(conn, Answer::Returned { call, why: Returned::Behindhand });
            }
            Question::Anew => return self.forget_others(conn),
            Question::Ping => return self.lines.answer(conn, Answer::Pong),
            _ if self.relays.has(conn) => return self.relay(now, conn, question, check_mark),
            _ => {}
        }
        match self.inboxes.handle(now, conn, question, check_mark, &mut self.lines) {
            Some(Happened::Wake(waker)) => self.outputs.push_back(CallOutput::Wake(waker)),
            Some(Happened::Outrun { to, epoch }) => self.outputs.push_back(CallOutput::Outrun { to, epoch }),
            None => {}
        }
    }

    /// Whoever called on this stream has lost all others: what they brought is not carried out any more.
    fn forget_others(&mut self, conn: ConnId) {
        let Some(peer) = self.lines.open.get(&conn).map(|line| line.peer) else { return };
        let of_peer = |(other, line): (&ConnId, &Line<W>)| {
            (*other != conn && other.is_accepted() && line.peer == peer).then_some(*other)
        };
        for other in self.lines.open.iter().filter_map(of_peer).collect::<Vec<_>>() {
            self.lines.open.remove(&other);
            self.inboxes.caller_gone(other, &mut self.lines);
            self.forget_client(other);
            self.outputs.push_back(CallOutput::Close(other));
        }
    }

    /// The node of a child answers this one.
    pub fn handle_answer(&mut self, now: Time, conn: ConnId, answer: Answer) {
        self.lanes.handle(now, conn, answer, &mut self.lines, &mut self.outputs);
        self.settle(now, &unsure);
    }

    /// Whether so much waits to be sent on a stream that nothing should be added to it.
    pub fn is_choked(&self, conn: ConnId) -> bool {
        self.lines.is_choked(conn)
    }

    /// Whether something waits to be sent on a stream.
    pub fn has_frame(&self, conn: ConnId) -> bool {
        self.lines.open.get(&conn).is_some_and(|line| line.outgoing.waiting_bytes() > 0)
    }

    /// The next frame for a stream. If there is none, `waker` comes back when there is.
    pub fn next_frame(&mut self, now: Time, conn: ConnId, waker: impl FnOnce() -> W) -> Option<Vec<u8>> {
        let line = self.lines.open.get_mut(&conn)?;
        let Some(frame) = line.outgoing.next_frame() else {
            line.waker = Some(waker());
            return None;
        };
        if line.is_choked && line.outgoing.waiting_bytes() < self.lines.choked_bytes / 2 {
            (line.is_choked, line.excess_bytes) = (false, 0);
            self.inboxes.release(&mut self.lines);
            self.resume_client(conn);
            self.lanes.drained(now, conn, &mut self.lines, &mut self.outputs);
            self.settle(now, &unsure);
        }
        Some(frame)
    }

    /// Whether a stream is open, as far as this knows.
    pub fn is_open(&self, conn: ConnId) -> bool {
        self.lines.is_open(conn)
    }

    /// A run takes requests from now on. If it did so before, whoever waited for it is woken.
    pub fn open_inbox(&mut self, now: Time, to: Target, run: RunMark) {
        let waker = self.inboxes.open(to, run, &mut self.lines);
        self.outputs.extend(waker.map(CallOutput::Wake));
        self.settle(now, &unsure);
    }

    /// A run takes no more requests. What it has not taken goes to the next one, and so does what it has dropped unread, unless it has
    /// failed.
    pub fn close_inbox(&mut self, now: Time, to: &Target, run: RunMark, has_failed: bool) {
        self.inboxes.close(to, run, has_failed, &mut self.lines);
        self.settle(now, &unsure);
    }

    /// The next request for a run. If there is none, `waker` comes back when there is.
    pub fn take(&mut self, now: Time, to: &Target, run: RunMark, waker: impl FnOnce() -> W) -> Option<Taken> {
        let taken = self.inboxes.take(now, to, run, waker, &mut self.lines);
        self.settle(now, &unsure);
        taken
    }

    /// In place of [`take`](Self::take), when [the time for that](super::Node::requests_allowed_until) is over: `waker` comes back after
    /// [`release_requests`](Self::release_requests).
    pub fn hold_requests(&mut self, to: &Target, run: RunMark, waker: W) {
        self.inboxes.hold(to, run, waker);
    }

    /// Runs may take requests again.
    pub fn release_requests(&mut self, now: Time) {
        self.inboxes.release(&mut self.lines);
        self.settle(now, &unsure);
    }

    /// A run has dropped a request that it had not read. If it takes another one, this ends like that. Otherwise see
    /// [`close_inbox`](Self::close_inbox).
    pub fn leave_unread(&mut self, now: Time, to: &Target, back: Back, how: Ended) {
        self.inboxes.leave_unread(to, back, how, &mut self.lines);
        self.settle(now, &unsure);
    }

    /// A run replies, or ends a request without a reply.
    pub fn reply(&mut self, now: Time, to: Back, reply: Result<Bytes, Ended>) {
        let Back { conn, call, run } = to;
        self.lines.answer(
            conn,
            match reply {
                Ok(body) => Answer::Replied { call, run, body },
                Err(how) => Answer::Ended { call, how },
            },
        );
        self.settle(now, &unsure);
    }

    /// How many calls wait for their answers, and how many inboxes are open.
    pub fn sizes(&self) -> (usize, usize) {
        (self.lanes.len(), self.inboxes.len())
    }

    /// Brings what the two sides of this node have said to each other, and collects who is to be woken.
    fn settle(&mut self, now: Time, check_mark: CheckMark<'_>) {
        loop {
            if let Some(message) = self.lines.inside.pop_front() {
                match message {
                    Inside::Question(question) => self.take_question(now, ConnId::LOCAL, question, check_mark),
                    Inside::Answer(answer) => {
                        self.lanes.handle(now, ConnId::LOCAL, answer, &mut self.lines, &mut self.outputs);
                    }
                }
            } else if let Some((no, result)) = self.lanes.relayed.pop_front() {
                self.end_relay(no, result);
            } else if let Some(no) = self.lanes.taken.pop_front() {
                self.relay_taken(no);
            } else {
                break;
            }
        }
        self.outputs.extend(self.lines.woken.drain(..).map(CallOutput::Wake));
        while let Some(conn) = self.lines.broken.pop() {
            self.outputs.push_back(CallOutput::Close(conn));
        }
    }
}

/// Looks up what the node knows about a run.
pub type CheckMark<'a> = &'a dyn Fn(&Target, &RunMark) -> MarkState;

/// For inputs that bring no request to an inbox.
fn unsure(_: &Target, _: &RunMark) -> MarkState {
    MarkState::Unsure
}

#[cfg(test)]
mod tests;
