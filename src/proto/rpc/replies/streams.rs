//! The streams with which runs answer subscriptions, and their flow control.
//!
//! The host may send while it has *credit*, and the subscriber gives credit back as it takes items. A slow subscriber therefore leaves
//! nothing queued on the connection.

use bytes::Bytes;

use super::{Open, State};
use crate::error::StreamError;
use crate::error::causes::Unsent;
use crate::proto::rpc::wire::{Answer, CallNo, Ended, Target};
use crate::proto::rpc::{Calls, ReplyAddress, unsure};
use crate::proto::{ConnId, Epoch, Rule, Time};

/// The credit of a new stream, in bytes. The last item may exceed it.
pub const WINDOW_BYTES: u32 = 256 << 10;

/// Returns the credit that an item takes. The surcharge bounds the number of small items.
pub(in crate::proto::rpc) fn cost_of(item: &Bytes) -> u32 {
    item.len() as u32 + 64
}

/// The result of [`Calls::send_item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemResult {
    /// The item is queued.
    Sent,
    /// There is no room for it now.
    Full,
    /// The stream has ended.
    Closed,
}

impl<C, W> Calls<C, W> {
    /// Answers a request with a stream. If its caller waits for one reply, that is the first item.
    pub fn open_stream(&mut self, now: Time, back: ReplyAddress) {
        let ReplyAddress { conn, call, run } = back;
        let Some(open) = self.replies.open.get_mut(&(conn, call)) else { return };
        if open.state == State::Subscription {
            open.state = State::Stream { credit: WINDOW_BYTES.into(), is_congested: false };
            self.replies.streams.insert((open.to.clone(), run.epoch, conn, call));
            self.conns.answer(conn, Answer::Opened { call, run });
            self.settle(now, &unsure);
        }
    }

    /// Adds an item to a stream. If there is no room and a `waker` is given, it is woken when there may be.
    ///
    /// A sender that can wait does so long before the connection chokes, so that streams do not hold up other calls.
    pub fn send_item(&mut self, now: Time, back: ReplyAddress, body: &Bytes, waker: Option<&W>) -> ItemResult
    where
        W: Clone,
    {
        let ReplyAddress { conn, call, .. } = back;
        let Some(open) = self.replies.open.get_mut(&(conn, call)) else { return ItemResult::Closed };
        let (credit, is_congested) = match &mut open.state {
            State::Stream { credit, is_congested } => (credit, is_congested),
            State::Abandoned => return ItemResult::Closed,
            State::Call | State::Subscription => {
                self.reply(now, back, Ok(body.clone()));
                return ItemResult::Sent;
            }
        };

        // Without credit, the items for a slow subscriber would accumulate without bound.
        let has_credit = *credit > 0 || self.rules.lacks(Rule::StreamsNeedCredit);
        let must_wait = if waker.is_some() { self.conns.is_congested(conn) } else { self.conns.is_choked(conn) };
        if has_credit && !must_wait {
            *credit -= i64::from(cost_of(body));
            self.conns.answer(conn, Answer::Item { call, body: body.clone() });
            self.settle(now, &unsure);
            return ItemResult::Sent;
        }

        if let Some(waker) = waker {
            open.waker = Some(waker.clone());
            if has_credit && !*is_congested {
                *is_congested = true;
                self.replies.congested.entry(conn).or_default().push(call);
            }
        }
        ItemResult::Full
    }

    /// Handles credit from a subscriber.
    pub(in crate::proto::rpc) fn add_credit(&mut self, conn: ConnId, call: CallNo, bytes: u32) {
        let Some(open) = self.replies.open.get_mut(&(conn, call)) else { return };
        if let State::Stream { credit, .. } = &mut open.state {
            *credit = (*credit + i64::from(bytes)).min(WINDOW_BYTES.into());
            self.conns.wake(open.waker.take());
        }
    }

    /// Wakes the streams that wait for a connection, if it has room for them.
    pub(in crate::proto::rpc) fn resume_streams(&mut self, now: Time, conn: ConnId) {
        if self.replies.congested.is_empty() || self.conns.is_congested(conn) {
            return;
        }
        for call in self.replies.congested.remove(&conn).unwrap_or_default() {
            if let Some(Open { state: State::Stream { is_congested, .. }, waker, .. }) =
                self.replies.open.get_mut(&(conn, call))
            {
                *is_congested = false;
                self.conns.wake(waker.take());
            }
        }
        self.settle(now, &unsure);
    }

    /// Ends a stream, as complete if there is no `error`. Does nothing if it has ended.
    pub fn end_stream(&mut self, now: Time, back: ReplyAddress, error: Option<StreamError>) {
        let ReplyAddress { conn, call, .. } = back;
        match self.replies.open.get(&(conn, call)).map(|open| open.state) {
            None => {}
            Some(State::Stream { .. }) => {
                self.end_reply(now, conn, call);
                self.conns.answer(conn, Answer::StreamEnded { call, error });
                self.settle(now, &unsure);
            }
            Some(_) => {
                let how = match error {
                    Some(StreamError::Crashed) => Ended::Crashed,
                    Some(StreamError::Unsent(why)) => Ended::Unsent(Unsent::Unwritable(&why).encode()),
                    _ => Ended::Dropped,
                };
                self.reply(now, back, Err(how));
            }
        }
    }

    /// Ends the streams of a run that has ended, including those that its tasks still hold.
    pub fn end_streams(&mut self, now: Time, to: &Target, epoch: Epoch, error: &StreamError) {
        if self.rules.lacks(Rule::StreamsEndWithRun) {
            return;
        }
        let streams = self.replies.streams.range((to.clone(), epoch, ConnId::LOCAL, 0)..);
        let of_run = streams.take_while(|(child, run, ..)| (child, *run) == (to, epoch));
        let open = of_run.filter_map(|(_, _, conn, call)| self.replies.open.get(&(*conn, *call)));
        for back in open.map(|open| open.back).collect::<Vec<_>>() {
            self.end_stream(now, back, Some(error.clone()));
        }
    }
}
