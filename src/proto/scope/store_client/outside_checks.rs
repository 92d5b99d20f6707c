//! Checks for messages from outside between two polls, so that a message to an idle scope does not wait for up to a second (O12).
//!
//! A sender in SQL can't notify the nodes, because PostgreSQL commits the transactions that notify one at a time. So a node asks the store
//! at a short interval. One node is enough for that, and the cost of an idle scope then does not grow with its nodes. If the members
//! disagree on that node, or if it makes no checks, the polls of all nodes still find every message.
//!
//! - **O12** One node *checks* for messages between its polls, every 25 ms by default. It is the member with the lowest instance id that
//!   reaches the store and can run any of the accepted kinds. A check only reads, and sees only committed messages. It misses a message
//!   whose transaction has stayed open while more than 1,000 other messages were sent, which then waits for the next poll.
//!
//! In a measurement with 16 senders, `NOTIFY` cut their commits from about 2,000 a second to about 120. It also fails in a prepared
//! transaction, and PgBouncer in transaction mode has no `LISTEN`.

use std::time::Duration;

use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::scope::roster::Roster;
use crate::proto::store::outside_messages::AcceptedKind;
use crate::proto::store::{Answer, Operation};
use crate::proto::{ScopeId, Time};

/// When this node checks next. The checks have a channel of their own, so that a move never waits for one.
#[derive(Debug)]
pub(crate) struct OutsideChecks {
    pub(crate) channel: Channel,
    /// The time from the answer to a check until the next one. A slow database therefore gets fewer.
    interval: Duration,
    /// Whether this node is the one that checks.
    has_duty: bool,
    due: Time,
}

impl OutsideChecks {
    pub(super) fn new(interval: Duration) -> Self {
        OutsideChecks { channel: Channel::default(), interval, has_duty: false, due: Time::ZERO }
    }

    /// Gives the duty to the first member that reaches the store and can run any of these kinds. A member without them, such as one of a
    /// web tier, may not have opted in.
    pub(super) fn review_duty(&mut self, cx: &Context, roster: &Roster, kinds: &[AcceptedKind]) {
        let able = roster.iter().filter(|(_, member)| {
            member.is_candidate() && member.is_store_working() && kinds.iter().any(|kind| member.knows_kind(&kind.spec))
        });
        self.has_duty = able.map(|(instance, _)| instance).min() == Some(cx.me().instance);
    }

    /// Returns when the check in flight times out, or else when the next one is due if it is needed.
    pub(super) fn deadline(&self, is_needed: bool) -> Option<Time> {
        self.channel.deadline((is_needed && self.has_duty).then_some(self.due))
    }

    pub(super) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.has_duty && self.due <= cx.now() && self.channel.is_ready(cx.now()) {
            self.channel.send(cx, scope, self.channel.stretched(REQUEST_TIMEOUT), Operation::CheckOutside);
        }
    }

    /// Handles the result of a check, and returns whether messages wait.
    pub(crate) fn handle(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) -> bool {
        let result = result.and_then(|answer| match answer {
            Answer::Checked(is_waiting) => Ok(is_waiting),
            _ => Err(unexpected()),
        });
        self.due = cx.now() + self.interval;
        self.channel.finish(cx, result).is_some_and(|(_, is_waiting)| is_waiting)
    }
}
