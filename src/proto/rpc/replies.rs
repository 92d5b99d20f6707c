//! The requests that runs have taken and not answered.
//!
//! A reply may come long after its request, and the caller may have given up or lost its connection by then. So each request is remembered
//! here until it ends, with its way back and whether its caller still waits. `streams` handles those that are answered with many items.

use bytes::Bytes;

use super::wire::{Answer, CallNo, Ended, Request, Target};
use super::{Calls, ReplyAddress, unsure};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::{ConnId, Epoch, Time};

pub(super) mod streams;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The caller waits for one reply.
    Call,
    /// The caller waits for a stream.
    Subscription,
    /// The caller has given up. Its connection still counts the request as unanswered.
    Abandoned,
    Stream {
        credit: i64,
        is_congested: bool,
    },
}

#[derive(Debug)]
struct Open<W> {
    to: Target,
    back: ReplyAddress,
    state: State,
    /// When the run took the request, if it is a call. A send and a stream have no reply that could be timed.
    taken: Option<Time>,
    /// The task that waits for credit, or for the caller to go.
    waker: Option<W>,
}

/// The open requests and streams of this node's runs, by connection and call number.
#[derive(Debug)]
pub(super) struct Replies<W> {
    open: OrdMap<(ConnId, CallNo), Open<W>>,
    /// The streams by their run.
    streams: OrdSet<(Target, Epoch, ConnId, CallNo)>,
    /// The streams that wait for their connection's backlog to shrink, in order.
    congested: OrdMap<ConnId, Vec<CallNo>>,
}

impl<W> Replies<W> {
    pub(super) fn new() -> Self {
        Replies { open: OrdMap::new(), streams: OrdSet::new(), congested: OrdMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }
}

impl<C, W> Calls<C, W> {
    /// Records a request that a run has taken.
    pub(super) fn begin_reply(&mut self, now: Time, to: &Target, back: ReplyAddress, request: &Request) {
        let state = if request.options.is_subscription { State::Subscription } else { State::Call };
        let taken = (state == State::Call && request.wants_reply).then_some(now);
        let open = Open { to: to.clone(), back, state, taken, waker: None };
        // Only a faulty caller uses a number twice.
        if let Some(earlier) = self.replies.open.insert((back.conn, back.call), open) {
            self.release_reply(now, earlier);
        }
    }

    /// Forgets a request or a stream. Returns whether its caller was waiting for a stream to open.
    pub(super) fn end_reply(&mut self, now: Time, conn: ConnId, call: CallNo) -> bool {
        let Some(open) = self.replies.open.remove(&(conn, call)) else { return false };
        let is_subscription = open.state == State::Subscription;
        self.release_reply(now, open);
        is_subscription
    }

    fn release_reply(&mut self, now: Time, Open { to, back, state, taken, waker }: Open<W>) {
        self.conns.wake(waker);
        self.inboxes.note_ended(now, &to, back.run, taken, state != State::Abandoned);
        if matches!(state, State::Stream { .. }) {
            self.replies.streams.remove(&(to, back.run.epoch, back.conn, back.call));
        }
    }

    /// Sends a run's reply, or ends a request without one. A subscriber gets a reply as a stream of one item.
    pub fn reply(&mut self, now: Time, to: ReplyAddress, reply: Result<Bytes, Ended>) {
        let ReplyAddress { conn, call, run } = to;
        let is_subscription = self.end_reply(now, conn, call);
        match reply {
            Ok(body) if is_subscription => {
                self.conns.answer(conn, Answer::Opened { call, run });
                self.conns.answer(conn, Answer::Item { call, body });
                self.conns.answer(conn, Answer::StreamEnded { call, error: None });
            }
            Ok(body) => self.conns.answer(conn, Answer::Replied { call, run, body }),
            Err(how) => self.conns.answer(conn, Answer::Ended { call, how }),
        }
        self.settle(now, &unsure);
    }

    /// Whether the caller of a request or a stream still waits. If so, `waker` is woken when it may have gone.
    pub fn is_awaited(&mut self, back: ReplyAddress, waker: Option<W>) -> bool {
        let Some(open) = self.replies.open.get_mut(&(back.conn, back.call)) else { return false };
        if open.state == State::Abandoned {
            return false;
        }
        if waker.is_some() {
            open.waker = waker;
        }
        true
    }

    /// Handles a caller that has given up a call or dropped a stream.
    pub(super) fn abandon_reply(&mut self, now: Time, conn: ConnId, call: CallNo) {
        let Some(open) = self.replies.open.get_mut(&(conn, call)) else { return };
        match open.state {
            State::Stream { .. } => {
                self.end_reply(now, conn, call);
            }
            State::Call | State::Subscription => {
                open.state = State::Abandoned;
                self.conns.wake(open.waker.take());
                self.inboxes.note_ended(now, &open.to, open.back.run, None, true);
            }
            State::Abandoned => {}
        }
    }

    /// Forgets the requests and streams of a connection that has ended.
    pub(super) fn end_replies_on(&mut self, now: Time, conn: ConnId) {
        let calls = self.replies.open.range((conn, 0)..=(conn, CallNo::MAX)).map(|((_, call), _)| *call);
        for call in calls.collect::<Vec<_>>() {
            self.end_reply(now, conn, call);
        }
        self.replies.congested.remove(&conn);
    }
}
