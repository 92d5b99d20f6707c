//! Streams. A task of the run sends numbered items as fast as it may, and the subscriber takes them at its own pace.

use std::collections::BTreeMap;
use std::task::Poll;
use std::time::Duration;

use haulout::proto::Time;
use haulout::proto::rpc::{CallNo, ItemResult, ReplyAddress, RequestOptions};
use haulout::{ChildSpec, StreamError};

use super::{Due, Waits, body, number_in};
use crate::NodeIdx;
use crate::cluster::{Cluster, Scheduled};

/// How a simulated stream behaves.
#[derive(Clone, Copy, Debug)]
pub struct StreamPlan {
    /// The number of items.
    pub items: usize,
    /// Every third item has this many bytes, and the others a few.
    pub large_bytes: usize,
    /// Whether the child finishes the stream after the last item. Otherwise it keeps it open.
    pub is_finished: bool,
    /// How long the subscriber takes for each item.
    pub pause: Duration,
    /// After how long the subscriber drops the stream.
    pub lifetime: Duration,
}

/// A subscription, and what has become of it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Subscription {
    /// Its plan.
    pub plan: StreamPlan,
    /// How many items the child has sent.
    pub sent: usize,
    /// The numbers of the items that the subscriber has taken.
    pub received: Vec<usize>,
    /// The most bytes that were sent and not taken, without the last item.
    pub ahead_bytes_max: usize,
    /// When the subscriber saw it end, and with which error.
    pub ended: Option<(Time, Option<StreamError>)>,
    /// When the subscriber dropped it.
    pub dropped: Option<Time>,
    ahead_bytes: usize,
    back: Option<ReplyAddress>,
    call: Option<CallNo>,
}

impl Cluster {
    /// Like [`ask_on_demand`](Self::ask_on_demand), but the child answers with a stream.
    pub fn subscribe(&mut self, node: NodeIdx, spec: ChildSpec, within: Duration, plan: StreamPlan) -> Option<usize> {
        self.instance(node)?;
        let subscription = Subscription {
            plan,
            sent: 0,
            received: Vec::new(),
            ahead_bytes_max: 0,
            ended: None,
            dropped: None,
            ahead_bytes: 0,
            back: None,
            call: None,
        };
        self.subscriptions.insert(self.asks.len(), subscription);
        self.ask_to_start(node, spec, within, RequestOptions { is_subscription: true, ..RequestOptions::default() })
    }

    /// Returns all subscriptions, by their index in [`asks`](Self::asks).
    pub fn subscriptions(&self) -> &BTreeMap<usize, Subscription> {
        &self.subscriptions
    }

    /// Answers a subscription that a run has taken.
    pub(super) fn open_stream(&mut self, at: NodeIdx, number: usize, back: ReplyAddress) {
        self.subscriptions.entry(number).and_modify(|subscription| subscription.back = Some(back));
        self.with_calls(at, |state, local, _| state.calls.open_stream(local, back));
        self.send_items(at, number);
    }

    /// Sends items until the stream is full or all are sent.
    pub(super) fn send_items(&mut self, at: NodeIdx, number: usize) {
        while let Some(&Subscription { plan, sent, back: Some(back), .. }) = self.subscriptions.get(&number) {
            let item = body(sent, if sent % 3 == 1 { plan.large_bytes } else { 0 });
            let mut result = ItemResult::Closed;
            let bytes = item.len();
            self.with_calls(at, |state, local, _| {
                if sent < plan.items {
                    result = state.calls.send_item(local, back, &item.into(), Some(&Waits::Stream(number)));
                }
                // The runtime does this when the sender is dropped.
                if result == ItemResult::Closed && (plan.is_finished || !state.calls.is_awaited(back, None)) {
                    state.calls.end_stream(local, back, (sent < plan.items).then_some(StreamError::Dropped));
                } else if sent == plan.items {
                    state.calls.is_awaited(back, Some(Waits::Stream(number)));
                }
            });
            if result != ItemResult::Sent {
                return;
            }

            let Some(subscription) = self.subscriptions.get_mut(&number) else { return };
            subscription.ahead_bytes_max = subscription.ahead_bytes_max.max(subscription.ahead_bytes);
            subscription.sent = sent + 1;
            subscription.ahead_bytes += bytes;
        }
    }

    /// Lets the subscriber of a stream that has opened take its items.
    pub(super) fn begin_reading(&mut self, at: NodeIdx, boot: u32, number: usize) {
        let state = self.slots[at.0].process.as_mut().and_then(|process| process.rpc_state.as_mut());
        let (Some(state), Some(subscription)) = (state, self.subscriptions.get_mut(&number)) else { return };
        // The timeout of the call no longer applies.
        subscription.call = state.numbers.remove(&number);
        self.queue.push(self.now, Scheduled::Call(at, boot, Due::TakeItem(number)));
        self.queue.push(self.now + subscription.plan.lifetime, Scheduled::Call(at, boot, Due::Unsubscribe(number)));
    }

    pub(super) fn take_item(&mut self, at: NodeIdx, boot: u32, number: usize) {
        let Some(call) = self.subscriptions.get(&number).and_then(|subscription| subscription.call) else { return };
        let mut next = Poll::Pending;
        self.with_calls(at, |state, local, _| next = state.calls.next_item(local, call, || Waits::Subscriber(number)));
        let (Poll::Ready(next), Some(subscription)) = (next, self.subscriptions.get_mut(&number)) else { return };
        match next {
            Some(Ok(item)) => {
                subscription.received.push(number_in(&item));
                subscription.ahead_bytes = subscription.ahead_bytes.saturating_sub(item.len());
                self.queue.push(self.now + subscription.plan.pause, Scheduled::Call(at, boot, Due::TakeItem(number)));
            }
            end => {
                subscription.call = None;
                subscription.ended = Some((self.now, end.and_then(Result::err)));
            }
        }
    }

    pub(super) fn unsubscribe(&mut self, at: NodeIdx, number: usize) {
        let Some(subscription) = self.subscriptions.get_mut(&number) else { return };
        if let Some(call) = subscription.call.take() {
            subscription.dropped = Some(self.now);
            self.with_calls(at, |state, local, _| state.calls.give_up(local, call));
        }
    }
}
