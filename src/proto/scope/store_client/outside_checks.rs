//! Checks for messages from outside between two polls, so that a message to an idle scope does not wait for up to a second (O12).
//!
//! A sender in SQL can't notify the nodes, because PostgreSQL commits the transactions that notify one at a time. So a node asks the store
//! at a short interval. One node is enough for that, and the cost of an idle scope then does not grow with its nodes. If the members
//! disagree on that node, or if it makes no checks, the polls of all nodes still find every message.
//!
//! - **O12** One node *checks* for messages between its polls: every 25 ms, and every 250 ms after a minute without a message, unless the
//!   user has set an interval. It is the member with the lowest instance id that reaches the store and can run any of the accepted kinds.
//!   The scopes of a node check at the same moments, and share a statement. A check only reads, and sees only committed messages. It misses
//!   a message whose transaction has stayed open while more than 1,000 other messages were sent, which then waits for the next poll.
//!
//! In a measurement with 16 senders, `NOTIFY` cut their commits from about 2,000 a second to about 120. It also fails in a prepared
//! transaction, and PgBouncer in transaction mode has no `LISTEN`.

use std::time::Duration;

use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::scope::roster::Roster;
use crate::proto::store::outside_messages::{AcceptedKind, Checked};
use crate::proto::store::{Answer, Operation};
use crate::proto::{ScopeId, Time};

/// With this time between two checks, an idle scope handles a message within 30 ms, for about 1 % of a core of the database.
const INTERVAL: Duration = Duration::from_millis(25);
/// The time between two checks of a quiet scope. At [`INTERVAL`], the checks would be four fifths of its traffic with the database.
const QUIET_INTERVAL: Duration = Duration::from_millis(250);
/// A scope is quiet when it has had no message for this long.
const QUIET_AFTER: Duration = Duration::from_mins(1);

/// When this node checks next. The checks have a channel of their own, so that a move never waits for one.
#[derive(Debug)]
pub(crate) struct OutsideChecks {
    pub(crate) channel: Channel,
    /// The interval that the user has set. An interval lasts from the answer to a check until the next one, so a slow database gets fewer.
    fixed_interval: Option<Duration>,
    /// Whether this node is the one that checks.
    has_duty: bool,
    /// Whether the scope has other members, which may move a message before a check has seen it.
    has_others: bool,
    /// When this node last learnt of a message, or else when its first check ended.
    last_message: Option<Time>,
    /// See [`Checked::last_number`].
    last_number: Option<u64>,
    due: Time,
}

impl OutsideChecks {
    pub(super) fn new(fixed_interval: Option<Duration>) -> Self {
        OutsideChecks {
            channel: Channel::default(),
            fixed_interval,
            has_duty: false,
            has_others: false,
            last_message: None,
            last_number: None,
            due: Time::ZERO,
        }
    }

    /// Gives the duty to the first member that reaches the store and can run any of these kinds. A member without them, such as one of a
    /// web tier, may not have opted in.
    pub(super) fn review_duty(&mut self, cx: &Context, roster: &Roster, kinds: &[AcceptedKind]) {
        let able = roster.iter().filter(|(_, member)| {
            member.is_candidate() && member.is_store_working() && kinds.iter().any(|kind| member.knows_kind(&kind.spec))
        });
        self.has_duty = able.map(|(instance, _)| instance).min() == Some(cx.me().instance);
        self.has_others = roster.others().any(|(_, member)| !member.record.left);
        // A node without the duty misses most messages. If it takes over, it must not take the scope for a quiet one.
        if !self.has_duty {
            self.last_message = None;
        }
    }

    /// Notes that the scope has had a message, which ends its quiet.
    pub(super) fn note_message(&mut self, now: Time) {
        self.last_message = Some(now);
    }

    fn is_quiet(&self, now: Time) -> bool {
        self.fixed_interval.is_none() && self.last_message.is_some_and(|last| now.since(last) >= QUIET_AFTER)
    }

    /// Returns when the check in flight times out, or else when the next one is due if it is needed.
    pub(super) fn deadline(&self, is_needed: bool) -> Option<Time> {
        self.channel.deadline((is_needed && self.has_duty).then_some(self.due))
    }

    pub(super) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if !self.has_duty || self.due > cx.now() || !self.channel.is_ready(cx.now()) {
            return;
        }
        // The scopes that are not quiet are about to check, and can take this one along.
        if self.is_quiet(cx.now())
            && let Some(round) = cx.planned_round(INTERVAL)
        {
            self.due = round;
            return;
        }
        self.channel.send(cx, scope, self.channel.stretched(REQUEST_TIMEOUT), Operation::CheckOutside);
    }

    /// Handles the result of a check, and returns whether messages wait.
    pub(crate) fn handle(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) -> bool {
        let result = result.and_then(|answer| match answer {
            Answer::Checked(checked) => Ok(checked),
            _ => Err(unexpected()),
        });
        let finished = self.channel.finish(cx, result);
        let Checked { is_waiting, last_number } = finished.map(|(_, checked)| checked).unwrap_or_default();

        // A new number may be that of another scope's message. So it counts only where it can be the only trace of this scope's.
        let is_new_number = last_number.is_some() && last_number != self.last_number;
        if is_waiting || (is_new_number && self.has_others) || self.last_message.is_none() {
            self.note_message(cx.now());
        }
        self.last_number = last_number.or(self.last_number);

        let usual = if self.is_quiet(cx.now()) { QUIET_INTERVAL } else { INTERVAL };
        self.due = cx.join_round(self.fixed_interval.unwrap_or(usual));
        is_waiting
    }
}
