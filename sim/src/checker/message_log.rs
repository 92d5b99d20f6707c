//! What an observer could record about durable messages: what accounts have sent and received, and what each transaction has changed.
//!
//! A message is named by its index in [`MessageLog::sent`], which is also its body.
//!
//! The simulated children that exchange messages are *accounts*, and a message may carry a credit. A lost or repeated message then shows as
//! a change in the sum of all money.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use haulout::proto::Time;
use haulout::proto::store::messages::MessageRow;
use haulout::{ChildId, Kind, Spec};
use serde::{Deserialize, Serialize};

use crate::NodeIdx;

/// The name of the table of an account.
pub(crate) const TABLE: &str = "latest";

/// The keys and values of a table.
pub(crate) type RowMap = BTreeMap<Bytes, Bytes>;

/// The saved state of an account. All accounts start at zero, and may be overdrawn.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Books {
    pub(crate) cents: i64,
    /// The messages that have changed it, in that order.
    pub(crate) applied: Vec<usize>,
}

impl Books {
    /// Distinguishes the state of an account from that of other children.
    const PREFIX: &[u8] = b"account:";

    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::serialize_with_flavor(self, Self::PREFIX.to_vec()).expect("numbers can be serialized")
    }

    /// Returns the table rows that belong to this state: one for each of its three latest messages, with its balance.
    pub(crate) fn rows(&self) -> RowMap {
        let row = |index: &usize| (index.to_be_bytes().to_vec().into(), self.cents.to_string().into());
        self.applied.iter().rev().take(3).map(row).collect()
    }

    pub(crate) fn decode(state: &[u8]) -> Option<Books> {
        postcard::from_bytes(state.strip_prefix(Self::PREFIX)?).ok()
    }
}

/// Returns the index of a stored message.
pub(crate) fn index_of(row: &MessageRow) -> usize {
    index_in(&row.content.body)
}

/// Returns the index in the body of a message.
pub(crate) fn index_in(body: &[u8]) -> usize {
    u64::from_le_bytes(*body.first_chunk().expect("an index")) as usize
}

/// A message or alarm that an account has added to a commit. That commit may never be made.
#[derive(Debug)]
pub(crate) struct Sent {
    pub(crate) at: Time,
    pub(crate) from: ChildId,
    pub(crate) to: ChildId,
    /// The spec of the receiver, if that is on demand.
    pub(crate) spec: Option<Arc<Spec>>,
    pub(crate) cents: i64,
    pub(crate) alarm: Option<Arc<str>>,
    /// When it is due, in microseconds by the store's clock.
    pub(crate) due: Option<u64>,
    /// How long after `at` that is, unless the clock is stepped.
    pub(crate) delay: Duration,
    pub(crate) fate: Fate,
}

/// What has happened to a message.
#[derive(Debug, Default)]
pub(crate) struct Fate {
    /// The requests that have fetched it. A repeated one counts once.
    pub(crate) fetches: Vec<Fetch>,
    pub(crate) deliveries: Vec<Delivery>,
    /// When its handler first failed.
    pub(crate) failed: Option<Time>,
    /// When it first ended a run in an attempt that the store had counted.
    pub(crate) ended_run: Option<Time>,
    /// When the store first confirmed a request that reports its failure, and how many fetches it had had then.
    pub(crate) reported: Option<(Time, usize)>,
    /// When the store last confirmed a request that cancels it.
    pub(crate) cancelled: Option<Time>,
}

impl Fate {
    /// Returns whether an uncounted fetch of the run with this token explains a delivery. Each such fetch explains only one.
    pub(crate) fn take_uncounted_fetch(&mut self, token: Option<u64>) -> bool {
        let last_of_run = self.fetches.iter_mut().rfind(|fetch| Some(fetch.request.0) == token);
        last_of_run.is_some_and(|fetch| std::mem::take(&mut fetch.awaits_uncounted_delivery))
    }
}

/// A request that has fetched a message.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) at: Time,
    /// Its token and number.
    pub(crate) request: (u64, u64),
    pub(crate) store_clock: u64,
    /// Whether the request has fetched no other message.
    pub(crate) is_alone: bool,
    /// The attempt that the store has counted for it.
    pub(crate) attempt: u32,
    /// Whether the fetch has counted no attempt, and its run has not delivered the message yet.
    pub(crate) awaits_uncounted_delivery: bool,
    /// Whether the store has since heard that the run gives the message back.
    pub(crate) is_returned: bool,
}

/// A node has made a wake call.
#[derive(Debug)]
pub(crate) struct WakeCall {
    pub(crate) at: Time,
    pub(crate) node: NodeIdx,
    pub(crate) to: ChildId,
    /// The kind with which it starts the child.
    pub(crate) kind: Option<Kind>,
    /// How many wake calls of that kind the node then had open.
    pub(crate) open: usize,
    pub(crate) has_failed: bool,
}

/// An account was found idle.
#[derive(Debug)]
pub(crate) struct IdleStop {
    pub(crate) at: Time,
    pub(crate) id: ChildId,
    /// The number of messages that it had taken and not acknowledged.
    pub(crate) held: usize,
}

/// A message has reached its handler.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) at: Time,
    /// Whether the run had lost its token, and so could commit nothing.
    pub(crate) is_superseded: bool,
    /// Whether it has come in a wake call, without a fetch.
    pub(crate) is_carried: bool,
    /// Whether the store has counted this attempt before it began.
    pub(crate) is_counted: bool,
}

/// A transaction that may have changed accounts or messages.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) at: Time,
    /// The stored messages before and after it, in ascending order.
    pub(crate) pending: [Vec<usize>; 2],
    /// The states that it was to save, before and after it.
    pub(crate) books: Vec<[Books; 2]>,
    /// The messages that may go without a trace in a state: cancelled alarms, and those that a delete acknowledges.
    pub(crate) released: Vec<usize>,
    /// The messages that must go with their credits, because it erases the account that has sent them to itself.
    pub(crate) erased: Vec<usize>,
    /// The messages from outside that it has taken from their table.
    pub(crate) moved: Vec<usize>,
    /// If it has taken any, those that it has left there.
    pub(crate) unmoved: Vec<usize>,
    /// How many of its accounts had rows that matched their state before it.
    pub(crate) with_right_rows: usize,
    /// One of those accounts whose rows no longer match its state afterwards.
    pub(crate) wrong_rows: Option<ChildId>,
    /// A message whose receiver would afterwards not be woken in time.
    pub(crate) without_wake: Option<usize>,
    /// Whether its runs could not notice a restore, because an old load was replayed or a token was issued twice.
    pub(crate) is_restore_hidden: bool,
}

/// A run has got the rows of its table.
#[derive(Debug)]
pub(crate) struct RowRead {
    pub(crate) at: Time,
    pub(crate) of: ChildId,
    /// Whether they are those of its last commit that was confirmed when it asked, or of a later one.
    pub(crate) is_own: bool,
    /// See [`Transaction::is_restore_hidden`].
    pub(crate) is_restore_hidden: bool,
}

/// The record of all messages of a simulated run, and of the transactions, wake calls and operator actions that concerned them.
#[derive(Debug, Default)]
pub(crate) struct MessageLog {
    pub(crate) sent: Vec<Sent>,
    pub(crate) transactions: Vec<Transaction>,
    /// The accounts that keep a table.
    pub(crate) with_rows: BTreeSet<ChildId>,
    pub(crate) reads: Vec<RowRead>,
    /// The tokens of the loads that were sent before a restore and carried out after it.
    pub(crate) late_loads: Vec<u64>,
    /// When an operator has deleted the messages to a child.
    pub(crate) deletions: Vec<(Time, ChildId)>,
    /// When an operator has retried the messages to a child.
    pub(crate) retries: Vec<(Time, ChildId)>,
    pub(crate) wake_calls: Vec<WakeCall>,
    pub(crate) idle_stops: Vec<IdleStop>,
    /// The messages that were left when the time for their delivery was over.
    pub(crate) undelivered: Option<Vec<usize>>,
}
