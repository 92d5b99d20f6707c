//! Opts in to messages from outside, and moves them to the durable messages.
//!
//! A program outside the cluster sends a message by appending a row in its own transaction, which notifies nobody. So a node first tells
//! the store which kinds it accepts, and each of its polls for durable messages then reports whether such rows wait. If they do, the node
//! *moves* them: one transaction drops the repeats and turns the rest into durable messages (O1, O2).
//!
//! Polls can be a second apart. So one node also [checks](super::outside_checks) for messages between its polls, and a node that has found
//! messages keeps moving at a short interval for a while, in case more follow.

use std::sync::Arc;
use std::time::Duration;

use super::outside_checks::OutsideChecks;
use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::base::log_throttle::LogThrottle;
use crate::error::StoreError;
use crate::logging::line;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::roster::Roster;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::micros;
use crate::proto::store::outside_messages::{
    AcceptedKind, MOVED_ALONE_MAX, MOVED_MAX, Moved, OutsideSetup, OutsideStatus,
};
use crate::proto::store::{Answer, Operation};

/// The time between two moves while messages are arriving.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// How long the node keeps that up after the last message.
const POLL_TIME: Duration = Duration::from_millis(1_200);
/// A move of this many messages is followed by the next at once.
const BACKLOG: usize = 32;
/// How long moves stay small after one has had several kinds, or has failed for another reason than a timeout. A kind with only a few
/// messages a minute then does not wait for large moves, and a database that lacks the memory for those spends its time on small ones.
const SMALL_MOVES_TIME: Duration = Duration::from_mins(1);
/// The wait after the store has refused the opt-in.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);
/// How often a warning is logged at most, and for how many actors.
const WARN_INTERVAL: Duration = Duration::from_secs(30);
const WARNED_ACTORS_MAX: usize = 8;

/// When this node has to opt in or move messages next, and the request in flight.
#[derive(Debug)]
pub(crate) struct Outside {
    pub(crate) channel: Channel,
    pub(crate) checks: OutsideChecks,
    kinds: Arc<[AcceptedKind]>,
    /// How long the keys of moved messages are kept, to detect repeats.
    retention: Duration,
    /// When to opt in. `None` once the store has recorded that.
    accept_at: Option<Time>,
    /// Whether the store has refused a request for lack of tables or rights, since the last successful opt-in.
    is_refused: bool,
    /// When the next move is due. `None` if it takes a poll or a send of this node to cause one.
    move_at: Option<Time>,
    /// Until when moves follow each other at [`POLL_INTERVAL`].
    polls_until: Time,
    /// Until when moves are small, because a recent one had several kinds, or has failed (O9).
    small_moves_until: Time,
    refusal_warnings: LogThrottle<()>,
    conflict_warnings: LogThrottle<ChildKey>,
}

impl Outside {
    pub(crate) fn new(setup: OutsideSetup) -> Self {
        let OutsideSetup { kinds, retention, check_interval } = setup;
        Outside {
            channel: Channel::default(),
            checks: OutsideChecks::new(check_interval),
            kinds: kinds.into(),
            retention,
            accept_at: Some(Time::ZERO),
            is_refused: false,
            move_at: None,
            polls_until: Time::ZERO,
            small_moves_until: Time::ZERO,
            refusal_warnings: LogThrottle::new(WARN_INTERVAL, 1),
            conflict_warnings: LogThrottle::new(WARN_INTERVAL, WARNED_ACTORS_MAX),
        }
    }

    /// Whether the node has to stay not ready, because senders would be refused. An outage of the store does not count.
    pub(crate) fn holds_ready(&self, is_store_out: bool) -> bool {
        self.accept_at.is_some() && (self.is_refused || !is_store_out)
    }

    /// Acts on what a poll has reported, or on a message that this node has sent.
    pub(crate) fn note(&mut self, now: Time, status: OutsideStatus) {
        match status {
            // The store has forgotten the opt-in, as after the restore of an older backup.
            OutsideStatus::Closed => {
                self.accept_at.get_or_insert(now);
            }
            OutsideStatus::Waiting => self.move_at = Some(now),
            OutsideStatus::Empty => {}
        }
    }

    /// Decides whether this node is the one that checks for messages.
    pub(crate) fn review_checks(&mut self, cx: &Context, roster: &Roster) {
        self.checks.review_duty(cx, roster, &self.kinds);
    }

    /// Returns when the next request is due or times out. `may_move` says whether this node can wake the receivers of what it moves.
    pub(crate) fn deadline(&self, may_move: bool) -> Option<Time> {
        let deadlines = [self.move_deadline(may_move), self.checks.deadline(self.needs_checks(may_move))];
        deadlines.into_iter().flatten().min()
    }

    fn move_deadline(&self, may_move: bool) -> Option<Time> {
        let move_at = if may_move { self.move_at } else { None };
        self.channel.deadline(self.accept_at.or(move_at))
    }

    /// A check is of no use while a move is due or under way.
    fn needs_checks(&self, may_move: bool) -> bool {
        may_move && self.accept_at.is_none() && self.move_at.is_none() && !self.channel.is_busy()
    }

    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, may_move: bool) {
        if self.needs_checks(may_move) {
            self.checks.send(cx, table.scope());
        }
        if self.channel.is_busy() || self.move_deadline(may_move).is_none_or(|due| due > cx.now()) {
            return;
        }

        let operation = match self.accept_at {
            Some(_) => Operation::Accept(self.kinds.clone()),
            None => {
                self.move_at = None;
                let count_max = if cx.now() < self.small_moves_until { MOVED_MAX } else { MOVED_ALONE_MAX };
                Operation::Move { retention: micros(self.retention), count_max: self.channel.scale().of(count_max) }
            }
        };
        self.channel.send(cx, table.scope(), self.channel.stretched(REQUEST_TIMEOUT), operation);
    }

    /// Handles the result of a request. For a move, returns when it was sent and what it has moved. A move that has timed out is
    /// followed by a smaller one (T6). After any other failure, the next poll reports the messages again.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        table: &Table,
        result: Result<Answer, StoreError>,
    ) -> Option<(Time, Moved)> {
        let result = result.and_then(|answer| match answer {
            Answer::Done => Ok(None),
            Answer::Moved(moved) => Ok(Some(moved)),
            _ => Err(unexpected()),
        });
        if let Err(error @ StoreError::Permission(_)) = &result {
            self.note_refusal(cx, table, error);
        }

        let is_move = self.accept_at.is_none();
        match &result {
            Ok(_) => {}
            Err(StoreError::Timeout) if is_move => self.move_at = Some(cx.now()),
            Err(StoreError::Timeout) => {}
            Err(_) => self.small_moves_until = cx.now() + SMALL_MOVES_TIME,
        }

        let finished = if is_move { self.channel.finish_sized(cx, result) } else { self.channel.finish(cx, result) };
        let (sent, moved) = finished?;
        // An answer without a move is that to the opt-in.
        let Some(moved) = moved else {
            self.accept_at = None;
            self.is_refused = false;
            return None;
        };

        let count = moved.count + moved.repeats;
        if count > 0 {
            self.checks.note_message(cx.now());
        }
        // If another node is moving, messages are arriving too.
        if count > 0 || moved.is_busy {
            self.polls_until = cx.now() + POLL_TIME;
        }
        if moved.has_several_kinds() {
            self.small_moves_until = cx.now() + SMALL_MOVES_TIME;
        }
        if self.move_at.is_none() && cx.now() < self.polls_until {
            let next = if count >= BACKLOG { cx.now() } else { sent + POLL_INTERVAL };
            self.move_at = Some(next);
        }
        self.report(cx, table, &moved);
        Some((sent, moved))
    }

    fn note_refusal(&mut self, cx: &Context, table: &Table, error: &StoreError) {
        self.is_refused = true;
        if self.accept_at.is_some() {
            self.accept_at = Some(cx.now() + REFUSAL_PAUSE);
        }
        if self.refusal_warnings.note(cx.now(), ()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), error = error.clone()],
                error!(
                    scope = &*scope, %error,
                    "messages from outside can't use their tables, and a node that starts stays not ready; run the SQL of \
                     Store::schema_sql, and GRANT the rights on all tables and functions again"
                )
            );
        }
    }

    fn report(&mut self, cx: &mut Context, table: &Table, moved: &Moved) {
        let Moved { count, repeats, conflicts, conflicts_left_out, .. } = moved;
        cx.count().outside_messages_moved += *count as u64;
        cx.count().outside_messages_repeated += *repeats as u64;
        cx.count().outside_messages_conflicting += (conflicts.len() + conflicts_left_out) as u64;

        for (to, key) in conflicts {
            if self.conflict_warnings.note(cx.now(), to.clone()).is_none() {
                continue;
            }
            line!(
                SCOPE,
                [scope = table.scope_name(), child = to.id().clone(), key = String::from_utf8_lossy(key).into_owned()],
                warn!(scope = &*scope, %child, %key, "a message from outside is dropped, because its key was already processed with another request; if it is a new request, give it a key of its own")
            );
        }
    }
}
