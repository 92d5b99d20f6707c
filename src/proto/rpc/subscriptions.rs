//! The caller side of streams. A subscription begins when its call ends with [`Answer::Opened`], and lasts at most as long as its
//! connection. Its items wait here until the subscriber takes them, or are passed on to the client for which the call was relayed.

use std::collections::VecDeque;
use std::task::Poll;

use bytes::Bytes;

use super::replies::streams::{WINDOW_BYTES, cost_of};
use super::wire::{Answer, CallNo, Question, Target};
use super::{Calls, unsure};
use crate::base::ordered::OrdMap;
use crate::error::StreamError;
use crate::proto::{ConnId, Rule, Time};

/// The most streams that a node relays for one client.
///
/// The text of `Refusal::StreamLimit` names this number.
pub(super) const RELAYED_MAX: usize = 65_536;

#[derive(Debug)]
struct Subscription<W> {
    /// The connection to the child's node, until the stream has ended.
    conn: Option<ConnId>,
    to: Target,
    /// How much the host may still send.
    credit: i64,
    sink: Sink<W>,
}

#[derive(Debug)]
enum Sink<W> {
    Local(Buffer<W>),
    /// A client's connection, and its number for the call.
    Client(ConnId, CallNo),
}

#[derive(Debug)]
struct Buffer<W> {
    items: VecDeque<Bytes>,
    /// The cost of the items that were taken since credit was last given.
    taken: u32,
    error: Option<StreamError>,
    waker: Option<W>,
}

/// The streams that this node receives, for its own subscribers and for clients.
#[derive(Debug)]
pub(super) struct Subscriptions<W> {
    open: OrdMap<CallNo, Subscription<W>>,
    /// For each client, maps its call numbers to this node's.
    relayed: OrdMap<ConnId, OrdMap<CallNo, CallNo>>,
}

impl<W> Subscriptions<W> {
    pub(super) fn new() -> Self {
        Subscriptions { open: OrdMap::new(), relayed: OrdMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Adds the stream of a call, which may have been relayed for a `client`.
    pub(super) fn add(&mut self, call: CallNo, conn: ConnId, to: Target, client: Option<(ConnId, CallNo)>) {
        let sink = match client {
            Some((client, number)) => {
                self.relayed.entry(client).or_default().insert(number, call);
                Sink::Client(client, number)
            }
            None => Sink::Local(Buffer { items: VecDeque::new(), taken: 0, error: None, waker: None }),
        };
        self.open.insert(call, Subscription { conn: Some(conn), to, credit: WINDOW_BYTES.into(), sink });
    }

    pub(super) fn contains(&self, call: CallNo) -> bool {
        self.open.contains_key(&call)
    }

    /// Returns this node's number for a client's stream.
    pub(super) fn of_client(&self, client: ConnId, number: CallNo) -> Option<CallNo> {
        self.relayed.get(&client)?.get(&number).copied()
    }

    pub(super) fn relayed_len(&self, client: ConnId) -> usize {
        self.relayed.get(&client).map_or(0, OrdMap::len)
    }

    fn remove(&mut self, call: CallNo) -> Option<Subscription<W>> {
        let subscription = self.open.remove(&call)?;
        if let Sink::Client(client, number) = subscription.sink
            && let Some(numbers) = self.relayed.get_mut(&client)
        {
            numbers.remove(&number);
        }
        Some(subscription)
    }

    fn on(&mut self, conn: ConnId, call: CallNo) -> Option<&mut Subscription<W>> {
        self.open.get_mut(&call).filter(|subscription| subscription.conn == Some(conn))
    }
}

impl<C, W> Calls<C, W> {
    /// Returns the next item of the stream that a call has opened, its error, or `None` after its last item. If there is nothing yet,
    /// `waker` is woken when there is. [`give_up`](Self::give_up) drops the stream.
    pub fn next_item(
        &mut self,
        now: Time,
        call: CallNo,
        waker: impl FnOnce() -> W,
    ) -> Poll<Option<Result<Bytes, StreamError>>> {
        let Some(Subscription { conn, sink: Sink::Local(buffer), .. }) = self.subscriptions.open.get_mut(&call) else {
            return Poll::Ready(Some(Err(StreamError::Lost)));
        };
        let Some(item) = buffer.items.pop_front() else {
            if conn.is_some() {
                buffer.waker = Some(waker());
                return Poll::Pending;
            }
            let error = buffer.error.take();
            self.subscriptions.remove(call);
            return Poll::Ready(error.map(Err));
        };

        buffer.taken += cost_of(&item);
        if buffer.taken >= WINDOW_BYTES / 4 {
            let bytes = std::mem::take(&mut buffer.taken);
            self.give_credit(call, bytes);
            self.settle(now, &unsure);
        }
        Poll::Ready(Some(Ok(item)))
    }

    /// Lets the host of a stream send more.
    pub(super) fn give_credit(&mut self, call: CallNo, bytes: u32) {
        if let Some(Subscription { conn: Some(conn), credit, .. }) = self.subscriptions.open.get_mut(&call) {
            *credit = (*credit + i64::from(bytes)).min(WINDOW_BYTES.into());
            self.conns.ask(*conn, Question::Credit { call, bytes });
        }
    }

    pub(super) fn receive_item(&mut self, conn: ConnId, call: CallNo, body: Bytes) {
        let Some(subscription) = self.subscriptions.on(conn, call) else { return };
        // A host that sends without credit violates the protocol, and could fill this node's memory.
        if subscription.credit <= 0 && self.rules.obeys(Rule::StreamsNeedCredit) {
            self.end_subscription(conn, call, Some(StreamError::Lost));
            self.conns.broken.push(conn);
            return;
        }

        subscription.credit -= i64::from(cost_of(&body));
        match &mut subscription.sink {
            Sink::Local(buffer) => {
                buffer.items.push_back(body);
                self.conns.wake(buffer.waker.take());
            }
            Sink::Client(client, call) => self.conns.relay_item(*client, *call, body),
        }
    }

    /// Ends a stream. The subscriber learns of that after the items that have arrived.
    pub(super) fn end_subscription(&mut self, conn: ConnId, call: CallNo, error: Option<StreamError>) {
        let Some(subscription) = self.subscriptions.on(conn, call) else { return };
        subscription.conn = None;
        match &mut subscription.sink {
            Sink::Local(buffer) => {
                buffer.error = error;
                self.conns.wake(buffer.waker.take());
            }
            Sink::Client(client, number) => {
                self.conns.answer(*client, Answer::StreamEnded { call: *number, error });
                self.subscriptions.remove(call);
            }
        }
    }

    /// Drops a stream, and tells its host.
    pub(super) fn unsubscribe(&mut self, call: CallNo) {
        if let Some(Subscription { conn: Some(conn), to, .. }) = self.subscriptions.remove(call) {
            self.conns.ask(conn, Question::GiveUp { call, to });
        }
    }

    /// Ends the streams that came from a connection, and drops those that went to it.
    pub(super) fn end_subscriptions_on(&mut self, conn: ConnId) {
        let lost = self.subscriptions.open.iter().filter(|(_, subscription)| subscription.conn == Some(conn));
        // Without an error, a stream whose node has died would look complete.
        let error = if self.rules.lacks(Rule::LostStreamsFail) { None } else { Some(StreamError::Lost) };
        for call in lost.map(|(call, _)| *call).collect::<Vec<_>>() {
            self.end_subscription(conn, call, error.clone());
        }

        let relayed = self.subscriptions.relayed.remove(&conn).unwrap_or_default();
        for call in relayed.into_values() {
            self.unsubscribe(call);
        }
    }
}
