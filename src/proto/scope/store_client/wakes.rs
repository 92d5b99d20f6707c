//! Wakes the children whose durable messages are due, and follows the store's clock.
//!
//! A message is a row in the store, which notifies nobody, and its receiver may run on any node or nowhere. So the store keeps a *wake row*
//! for each child that has messages, with the time at which to wake it. Every node *polls* for the rows whose time has come, and makes a
//! *wake call* to each of those children. That is an empty call, which starts the child if needed and makes its run fetch. For the messages
//! that it has committed itself, a node makes the wake call without a poll (A8 to A11).
//!
//! A poll only postpones a wake row, which stays until the child's messages are gone. So polls and wake calls may be lost or repeated, and
//! any wake call may be dropped here: a later poll brings the child again.
//!
//! Open wake calls are limited for each *group* of receivers, so that the backlog of one kind does not delay the alarms of all others. A
//! kind has two groups: one for children that were polled before without fetching, and one for the rest. A group that has reached its limit
//! is *behind*. The usual polls pass over its rows, and it makes polls of its own as it gets room (A14).
//!
//! Only the store's clock decides what is due. Its times are `u64` microseconds here, and those of this node are [`Time`]s.
//!
//! - **A9** Only the store's clock decides what is due, so that one wrong node can't fire alarms early. A node's loads wait for its first
//!   poll, so `ctx.now()` follows that clock too. Leases still compare no wall clocks.
//! - **A10** Polls share no statement with renewals, and in PostgreSQL no connection. Otherwise a poll that has to pass many dead rows
//!   would delay the lease.
//! - **A14** The children of a kind form two groups with the bounds of A11. The usual polls skip a group that has no room for wake calls.
//!   When the group has room again, the node polls for it separately. All children that are not on demand count as one kind. At
//!   `on_demand_max`, children with callers start first, except for one turn in eight.
//! - **A16** Polls and fetches begin at a cursor, so that they do not pass all dead rows and backlogs. Polls also sweep from the start,
//!   once a second unless that is slow, which finds a row behind a cursor. A fetch begins at the wake time if that is earlier, and at the
//!   start after a poll. A run never concludes from its cursor alone that it has nothing due.
//! - **A17** If a run's next message is due within half a second, its node makes a wake call without a poll. The wake time is then up to a
//!   second ahead, and moves only when it comes close. Otherwise each frequent alarm would leave four dead wake rows, which every later
//!   commit of the child passes.

use std::sync::Arc;
use std::time::Duration;

use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::admin::UNMOVED_TOO_LONG;
use crate::base::log_throttle::LogThrottle;
use crate::base::ordered::OrdMap;
use crate::error::{CallError, StoreError};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::Table;
use crate::proto::store::messages::{
    Carried, Committed, Exchange, Polled, Scan, Scanned, TIME_MAX, Wake, WakeGroup, micros,
};
use crate::proto::store::outside_messages::{OutsideStatus, Unmoved};
use crate::proto::store::{Answer, Operation};
use crate::proto::{Output, Rule, Time};
use crate::spec::{ChildId, Spec};

mod cursor;
mod soon;
mod wake_calls;

use cursor::Cursor;
use soon::Soon;
use wake_calls::{WakeCall, WakeCalls};

/// The longest time between two polls. It bounds the delay of a message whose sender has crashed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two polls, so that alarms which are close together share one.
const POLL_PAUSE: Duration = Duration::from_millis(20);
/// The most children in a poll: half of a group's wake calls, so that the nodes share a backlog.
const POLLED_MAX: usize = 256;
/// How often a poll also counts the overdue messages.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// How often a warning is logged at most, and for how many children.
const WARN_INTERVAL: Duration = Duration::from_secs(30);
const WARNED_CHILDREN_MAX: usize = 8;

/// What a poll is for.
#[derive(Debug, Default, PartialEq, Eq)]
enum Purpose {
    /// The poll takes no children, and only reads the clock.
    #[default]
    Clock,
    /// The poll takes the children of all groups that are not behind.
    Usual,
    /// The poll takes only the children of this group, which is behind.
    Behind(WakeGroup),
}

/// The polls of a group that is behind.
#[derive(Debug)]
struct Behind {
    /// The group's own cursor. It began where the usual cursor stood when the group fell behind.
    cursor: Cursor,
    /// When the group's last poll was sent.
    polled: Time,
}

/// The specs with which messages start children that have none in their wake row, each for the ids with a prefix.
#[derive(Debug, Default)]
pub(crate) struct Starts(pub(crate) Vec<(ChildId, Arc<Spec>)>);

impl Starts {
    /// Returns the spec with the longest prefix that matches.
    pub(super) fn find(&self, key: &ChildKey) -> Option<&Arc<Spec>> {
        let found = self.0.iter().filter(|(prefix, _)| key.id().as_bytes().starts_with(prefix.as_bytes()));
        found.max_by_key(|(prefix, _)| prefix.as_bytes().len()).map(|(_, spec)| spec)
    }
}

/// The schedule of this node's polls, its open wake calls, and its estimate of the store's clock.
#[derive(Debug)]
pub(crate) struct Wakes {
    pub(crate) channel: Channel,
    pub(crate) starts: Starts,
    /// Whether polls also ask for messages from outside.
    pub(crate) reports_outside: bool,
    /// When the last poll was sent.
    polled: Option<Time>,
    /// What the last poll was for.
    purpose: Purpose,
    /// When the next usual poll is due.
    poll_at: Time,
    /// From when the next poll also counts the overdue messages.
    count_at: Time,
    /// Where the next usual poll begins.
    cursor: Cursor,
    /// The groups that are behind.
    behind: OrdMap<WakeGroup, Behind>,
    /// The earliest wake time that this node has committed since its last poll began. That poll may have missed the row, so the cursors go
    /// back to it before the next one. If they did so at once, the answer in flight would move them on again.
    rewind_to: Option<u64>,
    wake_calls: WakeCalls,
    soon: Soon,
    /// What the store's clock showed at [`Time::ZERO`]. `None` until the store has first reported its time.
    origin: Option<u64>,
    /// Why the tables for messages can't be used.
    refusal: Option<StoreError>,
    /// The number of overdue messages, and how long ago the oldest was due.
    overdue: (u64, Duration),
    /// The number of messages from outside that wait to be moved, and how long ago the oldest was sent.
    unmoved: (u64, Duration),
    overdue_warnings: LogThrottle<()>,
    unmoved_warnings: LogThrottle<()>,
    refusal_warnings: LogThrottle<()>,
    failure_warnings: LogThrottle<ChildKey>,
}

impl Wakes {
    pub(crate) fn new() -> Self {
        Wakes {
            channel: Channel::default(),
            starts: Starts::default(),
            reports_outside: false,
            polled: None,
            purpose: Purpose::Clock,
            poll_at: Time::ZERO,
            count_at: Time::ZERO,
            cursor: Cursor::default(),
            behind: OrdMap::new(),
            rewind_to: None,
            wake_calls: WakeCalls::new(LogThrottle::new(WARN_INTERVAL, WARNED_CHILDREN_MAX)),
            soon: Soon::default(),
            origin: None,
            refusal: None,
            overdue: (0, Duration::ZERO),
            unmoved: (0, Duration::ZERO),
            overdue_warnings: LogThrottle::new(WARN_INTERVAL, 1),
            unmoved_warnings: LogThrottle::new(WARN_INTERVAL, 1),
            refusal_warnings: LogThrottle::new(WARN_INTERVAL, 1),
            failure_warnings: LogThrottle::new(WARN_INTERVAL, WARNED_CHILDREN_MAX),
        }
    }

    /// Whether loads have to wait, so that a run that has loaded knows the store's time (A9).
    pub(crate) fn awaits_clock(&self) -> bool {
        self.origin.is_none() && self.refusal.is_none()
    }

    /// Returns why a commit with messages would fail. Once the tables have worked for this node, it returns `None`, and commits are retried
    /// as in an outage.
    pub(crate) fn refusal(&self) -> Option<&StoreError> {
        if self.origin.is_none() { self.refusal.as_ref() } else { None }
    }

    /// Returns the number of overdue messages, and how long ago the oldest was due.
    pub(crate) fn overdue(&self) -> (u64, Duration) {
        self.overdue
    }

    /// Whether a wake call to a child is under way.
    pub(crate) fn is_waking(&self, key: &ChildKey) -> bool {
        self.wake_calls.is_open(key)
    }

    /// Returns the number of messages from outside that wait to be moved, and how long ago the oldest was sent.
    pub(crate) fn unmoved(&self) -> (u64, Duration) {
        self.unmoved
    }

    /// Returns how many children a usual poll may take.
    fn usual_room(&self, cx: &Context) -> usize {
        // With groups, full ones are passed over, so there is always room. Without them, all wake calls share one limit, and a poll takes
        // half of what is left of it.
        if self.wake_calls.has_groups {
            POLLED_MAX
        } else {
            self.wake_calls.room(cx, &WakeGroup::default()).div_ceil(2)
        }
    }

    /// Returns the group that is behind, has room and has waited longest for its poll.
    fn next_behind(&self, cx: &Context) -> Option<&WakeGroup> {
        let with_room = self.behind.iter().filter(|(group, _)| self.wake_calls.wants_more(cx, group));
        with_room.min_by_key(|(_, behind)| behind.polled).map(|(group, _)| group)
    }

    /// Returns when the next poll is due, or when the one in flight times out.
    fn poll_due(&self, cx: &Context, may_poll: bool) -> Option<Time> {
        // The first poll is due at once, because loads wait for the store's clock.
        let Some(last) = self.polled else { return self.channel.deadline(Some(Time::ZERO)) };
        let is_wanted = (may_poll && self.usual_room(cx) > 0) || self.awaits_clock();
        let due = if !is_wanted {
            // No child can be taken now, but the estimate of the clock has to stay current.
            last + POLL_INTERVAL
        } else if may_poll && self.next_behind(cx).is_some() {
            // A group with a backlog has room again.
            last + POLL_PAUSE
        } else {
            self.poll_at.clamp(last + POLL_PAUSE, last + POLL_INTERVAL)
        };
        self.channel.deadline(Some(due))
    }

    /// Returns when [`send`](Self::send) has something to do. `may_poll` says whether this node can reach children. If not, its polls only
    /// read the clock.
    pub(crate) fn deadline(&self, cx: &Context, may_poll: bool) -> Option<Time> {
        let deadlines = [self.poll_due(cx, may_poll), self.wake_calls.deadline(), self.soon.deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Makes the wake calls that have become due or have got room, and sends a poll if one is due.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, may_poll: bool) {
        self.wake_calls.expire(cx, table);
        while let Some(key) = self.soon.pop_due(cx.now()) {
            // If the run has ended or the wake call finds no room, the child's wake time follows within a second.
            if table.run(&key).is_some() {
                _ = self.wake_call(cx, table, &key, WakeCall { start: None, polls: 0, carried: None });
            }
        }

        if self.channel.is_busy() || self.poll_due(cx, may_poll).is_none_or(|due| due > cx.now()) {
            return;
        }
        if let Some(at) = self.rewind_to.take() {
            self.cursor.rewind(at);
            for Behind { cursor, .. } in self.behind.values_mut() {
                cursor.rewind(at);
            }
        }

        // A usual poll that is due gets every other turn, however many groups are behind. It gets no more, so that it can't starve them
        // either.
        let is_usual_due = self.poll_at <= cx.now() && self.purpose != Purpose::Usual;
        self.purpose = if !may_poll || self.usual_room(cx) == 0 {
            Purpose::Clock
        } else if !is_usual_due && let Some(group) = self.next_behind(cx) {
            Purpose::Behind(group.clone())
        } else {
            Purpose::Usual
        };

        let (count_max, scan) = self.begin_scan(cx);
        let count_max = self.channel.scale().of(count_max);
        let counts_overdue = self.count_at <= cx.now();
        let reports_outside = self.reports_outside;
        let poll = Operation::Poll { count_max, counts_overdue, reports_outside, scan };
        self.polled = Some(cx.now());
        self.channel.send(cx, table.scope(), self.channel.stretched(REQUEST_TIMEOUT), poll);
    }

    /// Returns how many children the next poll may take, and which rows it reads, according to its purpose.
    fn begin_scan(&mut self, cx: &Context) -> (usize, Scan) {
        // A row can be committed behind the cursor, where only a sweep from the start finds it.
        let may_sweep = cx.obeys(Rule::PollsRescanFromStart);
        if let Purpose::Behind(group) = &self.purpose
            && let Some(Behind { cursor, polled }) = self.behind.get_mut(group)
        {
            *polled = cx.now();
            let scan = Scan { from: cursor.begin(cx.now(), may_sweep), groups: vec![group.clone()], is_inverted: true };
            // The poll takes half of the group's room, so that other nodes get a share of the backlog.
            return (self.wake_calls.room(cx, group).div_ceil(2), scan);
        }
        if self.purpose == Purpose::Clock {
            // The usual poll stays due, so that it is sent as soon as this node can take children.
            self.poll_at = cx.now();
            return (0, Scan::default());
        }
        // The answer and this node's commits bring the next poll forward if a child is due sooner.
        self.poll_at = cx.now() + POLL_INTERVAL;
        let from = self.cursor.begin(cx.now(), may_sweep);
        let groups = self.behind.keys().cloned().collect();
        (self.usual_room(cx), Scan { from, groups, is_inverted: false })
    }

    /// Moves the cursor of the poll that has been answered, and decides when the next one is due. `clock` is the store's time in the
    /// answer.
    fn end_scan(&mut self, cx: &Context, sent: Time, scanned: Scanned, clock: u64) {
        self.wake_calls.has_groups = cx.obeys(Rule::WakeCallLimitIsPerKind);
        if !self.wake_calls.has_groups {
            self.behind.clear();
        }

        let up_to = match scanned {
            Scanned::All => None,
            Scanned::UpTo(position) => Some(position),
        };
        match &self.purpose {
            Purpose::Clock => {}
            Purpose::Usual => {
                let has_more = self.cursor.end(sent, cx.now(), up_to, clock);
                if has_more {
                    self.poll_at = cx.now();
                }
            }
            Purpose::Behind(group) => {
                let Some(Behind { cursor, .. }) = self.behind.get_mut(group) else { return };
                let has_more = cursor.end(sent, cx.now(), up_to, clock);
                if !has_more {
                    self.behind.remove(group);
                    // The group has caught up, so the usual polls include it again. One follows at once, for rows that have become due
                    // meanwhile.
                    self.poll_at = cx.now();
                }
            }
        }
    }

    /// Handles the result of a poll. Returns what it reports of the messages from outside.
    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        table: &Table,
        result: Result<Answer, StoreError>,
    ) -> Option<OutsideStatus> {
        let result = result.and_then(|answer| match answer {
            Answer::Polled(polled) => Ok(polled),
            _ => Err(unexpected()),
        });
        if let Err(error @ StoreError::Permission(_)) = &result {
            self.note_refusal(cx, table, error);
        }
        // The counts pass all dead rows at the start of their tables, however small their limit is. If that takes too long, the next polls
        // must do without them, or no child would be woken.
        if matches!(result, Err(StoreError::Timeout)) && self.channel.scale().is_smallest() {
            self.count_at = cx.now() + COUNT_INTERVAL;
        }
        // Loads wait for the first poll, so each of its failures counts.
        let finished =
            if self.awaits_clock() { self.channel.finish(cx, result) } else { self.channel.finish_sized(cx, result) };
        let Some((sent, polled)) = finished else {
            // The poll is repeated as soon as the channel's backoff allows.
            self.poll_at = cx.now();
            return None;
        };

        let Polled { now, wakes, scanned, next, overdue, outside, unmoved } = polled;
        self.note_clock(cx, table, sent, now);
        self.end_scan(cx, sent, scanned, now);
        for (key, Wake { spec, polls, .. }) in wakes {
            let wake_call = WakeCall { start: spec, polls, carried: None };
            // The poll has postponed the row, so no node gets this child again for a second or more. Its wake call therefore waits for
            // room.
            if let Err((group, wake_call)) = self.wake_call(cx, table, &key, wake_call) {
                self.wake_calls.queue(key, &group, wake_call);
            }
        }

        if let Some(at) = next {
            self.poll_by(at);
        }
        if let Some((messages, oldest)) = overdue {
            self.note_overdue(cx, table, now, messages, oldest);
            self.note_unmoved(cx, table, now, unmoved.unwrap_or_default());
        }
        outside
    }

    fn note_unmoved(&mut self, cx: &Context, table: &Table, now: u64, unmoved: Unmoved) {
        let (_, wait_before) = self.unmoved;
        let wait = Duration::from_micros(now.saturating_sub(unmoved.oldest.unwrap_or(now)));
        self.unmoved = (unmoved.count, wait);
        // After a full stop or a long transaction, old messages wait for a moment. So the warning needs two counts in a row.
        if wait_before.min(wait) >= UNMOVED_TOO_LONG && self.unmoved_warnings.note(cx.now(), ()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), messages = unmoved.count, wait_secs = wait.as_secs()],
                warn!(
                    scope = &*scope,
                    messages, wait_secs, "messages from outside wait to be moved; see haulout messages list --summary"
                )
            );
        }
    }

    fn note_overdue(&mut self, cx: &Context, table: &Table, now: u64, messages: u64, oldest: u64) {
        let (before, _) = self.overdue;
        let late = Duration::from_micros(now.saturating_sub(oldest));
        self.overdue = (messages, late);
        self.count_at = cx.now() + COUNT_INTERVAL;
        // After a full stop, messages are overdue for a moment. So the warning needs two counts in a row.
        if before.min(messages) > 0 && self.overdue_warnings.note(cx.now(), ()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), messages, late_secs = late.as_secs()],
                warn!(scope = &*scope, messages, late_secs, "durable messages are overdue; see haulout messages list")
            );
        }
    }

    fn note_refusal(&mut self, cx: &Context, table: &Table, error: &StoreError) {
        self.refusal = Some(error.clone());
        if self.refusal_warnings.note(cx.now(), ()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), error = error.clone()],
                error!(
                    scope = &*scope, %error,
                    "actors and durable messages can't use the tables durable_messages and wakes, and a node that starts stays not \
                     ready; run the SQL of Store::schema_sql, and GRANT the rights on all tables and functions again"
                )
            );
        }
    }

    /// Updates the estimate of the store's clock, given that it showed `time` at some moment between `sent` and now.
    ///
    /// The estimate changes only if it contradicts that, and then as little as possible, so that it does not jump with each answer's
    /// latency. The first estimate is the lowest possible one.
    pub(crate) fn note_clock(&mut self, cx: &mut Context, table: &Table, sent: Time, time: u64) {
        let origin_if = |at: Time| time.min(TIME_MAX).saturating_sub(micros(at.since(Time::ZERO)));
        let origin = self.origin.unwrap_or(0).clamp(origin_if(cx.now()), origin_if(sent));
        if self.origin != Some(origin) {
            self.origin = Some(origin);
            cx.output(Output::StoreClock { scope: table.scope(), origin });
        }
    }

    /// Polls again when the store's clock shows this time, at the latest.
    fn poll_by(&mut self, at: u64) {
        self.poll_at = self.poll_at.min(self.local_time(at));
    }

    /// Converts a time of the store's clock to one of this node's.
    fn local_time(&self, at: u64) -> Time {
        Time::ZERO + Duration::from_micros(at.saturating_sub(self.origin.unwrap_or(0)))
    }

    /// Makes sure that a poll finds a wake time which this node has committed, as soon as that time has come.
    pub(crate) fn note_wake(&mut self, at: u64) {
        self.rewind_to = Some(self.rewind_to.map_or(at, |earlier| earlier.min(at)));
        self.poll_by(at);
    }

    /// Schedules the next wake of a child from the result of its own commit. `now` is the store's time.
    pub(crate) fn note_own_times(&mut self, now: u64, key: &ChildKey, committed: &Committed) {
        // A time that has already come needs no poll, because the run fetches what is due by itself.
        if let Some(at) = committed.wake_at
            && at > now
        {
            self.note_wake(at);
        }
        // Only a commit that has touched the child's own messages knows when the next is due. Any other must not clear that time.
        if committed.fetched.has_more.is_some() {
            self.soon.set(key, committed.wake_call_at.map(|at| self.local_time(at)));
        }
    }

    /// Counts a commit that the store has made at its time `now`, and wakes the receivers of its messages.
    pub(crate) fn note_commit(
        &mut self,
        cx: &mut Context,
        table: &Table,
        now: u64,
        from: &ChildKey,
        exchange: &Exchange,
        carried: &[Carried],
    ) {
        let Exchange { changes, failures, .. } = exchange;
        cx.count().durable_messages_sent += changes.sends.len() as u64;
        cx.count().durable_messages_done += changes.done.len() as u64;
        cx.count().durable_messages_failed += failures.len() as u64;

        // The sender needs no wake call for messages to itself, because it learns of them from the answer.
        let to_others = changes.sends.iter().filter(|send| send.to != *from);
        let mut sends = to_others.map(|send| (&send.to, &send.spec, send.due.unwrap_or(now)));
        self.note_sends(cx, table, now, &mut sends, carried);
        if let Some((id, error)) = failures.first().cloned()
            && self.failure_warnings.note(cx.now(), from.clone()).is_some()
        {
            line!(
                SCOPE,
                [scope = table.scope_name(), child = from.id().clone(), id, error],
                warn!(scope = &*scope, %child, %id, %error, "a durable message has failed and will be retried; see the error")
            );
        }
    }

    /// Wakes the receivers of messages that the store has added at its time `now`, each with its spec and its due time.
    pub(crate) fn note_sends(
        &mut self,
        cx: &mut Context,
        table: &Table,
        now: u64,
        sends: &mut dyn Iterator<Item = (&ChildKey, &Option<Arc<Spec>>, u64)>,
        carried: &[Carried],
    ) {
        // One wake call is enough for all messages to a child.
        let mut receivers = OrdMap::new();
        for (to, spec, due) in sends {
            if due > now {
                self.note_wake(due);
            } else {
                receivers.insert(to.clone(), spec.clone());
            }
        }
        for (to, start) in receivers {
            let carried = carried.iter().find(|carried| carried.row.to == to).cloned().map(Box::new);
            // No poll has postponed this row. So if its group has no room, it is left to a poll and is not queued.
            if self.wake_call(cx, table, &to, WakeCall { start, polls: 0, carried }).is_err() {
                self.note_wake(now);
            }
        }
    }

    /// Makes a wake call. If its group has no room, marks that as behind, and returns the group and the wake call.
    fn wake_call(
        &mut self,
        cx: &mut Context,
        table: &Table,
        key: &ChildKey,
        mut wake_call: WakeCall,
    ) -> Result<(), (WakeGroup, WakeCall)> {
        // The store groups a row by the spec that it has there. So the kind is taken before a spec from `starts` is filled in below.
        let kind = wake_call.start.as_ref().map(|spec| spec.kind.clone());
        // Children without a spec share their groups, so those that are down count as repeats, or they would take the places of the others.
        let is_down = || !table.claims(key).any(|(_, claim)| claim.state == ClaimState::Running);
        // `polls` includes the poll that has just returned the child.
        let is_repeat = wake_call.polls > 1 || kind.is_none() && is_down();
        let group = self.wake_calls.counted_in(WakeGroup { kind, is_repeat });
        // An actor that was started as a plain child has no spec in its wake row. If it no longer exists, the spec for its id starts it.
        if wake_call.start.is_none() && table.live(key).is_none() {
            wake_call.start = self.starts.find(key).cloned();
        }

        let Err(wake_call) = self.wake_calls.try_wake(cx, table, key, &group, wake_call) else { return Ok(()) };
        if self.wake_calls.has_groups {
            self.behind
                .entry(group.clone())
                .or_insert_with(|| Behind { cursor: self.cursor.fork(cx.now()), polled: Time::ZERO });
        }
        Err((group, wake_call))
    }

    /// Handles the result of a wake call.
    pub(crate) fn woken(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, result: Result<(), CallError>) {
        self.wake_calls.end(cx, table, key, result);
    }
}
