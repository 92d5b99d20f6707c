//! Wakes the children whose durable messages are due: claims them in the store, and knocks (A8 to A11). It also follows the store's clock.
//!
//! Claims and knocks may be lost or repeated, because the store keeps a child's wake time until its messages are gone.

use std::sync::Arc;
use std::time::Duration;

use super::{Channel, REQUEST_TIMEOUT, unexpected};
use crate::error::{CallError, StoreError};
use crate::logging::{Escaped, line};
use crate::proto::base::log_throttle::LogThrottle;
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::Table;
use crate::proto::store::messages::{Claimed, Exchange, TIME_MAX, micros};
use crate::proto::store::{Answer, Operation};
use crate::proto::{Output, Rule, Time};
use crate::spec::Spec;

/// The longest time between two claims. It bounds the delay of a message whose sender has crashed.
const CLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest one, so that alarms which are close together share a claim.
const CLAIM_PAUSE: Duration = Duration::from_millis(20);
/// How often a claim also counts the overdue messages.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);
/// A11: the most open knocks.
const KNOCKS_MAX: usize = 512;
/// Enough for a start or a move. A child that can't start takes one of the open knocks for this long.
const KNOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// A failed knock is logged from this claim on, 15 s after the first. A failover takes less.
const CLAIMS_REPORTED: u32 = 5;
/// How often a warning is logged at most, and for how many children.
const WARN_INTERVAL: Duration = Duration::from_secs(30);
const WARNED_CHILDREN_MAX: usize = 8;

/// A knock that has no result yet.
#[derive(Debug)]
struct Knock {
    start: Option<Arc<Spec>>,
    claims: u32,
    /// Whether another message has become due, which the fetch for this knock may miss.
    is_repeated: bool,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Wakes {
    pub(crate) channel: Channel,
    claimed: Option<Time>,
    claim_at: Time,
    count_at: Time,
    knocks: OrdMap<ChildKey, Knock>,
    /// What the store's clock showed at [`Time::ZERO`].
    origin: Option<u64>,
    /// Why the tables for messages can't be used.
    refusal: Option<StoreError>,
    /// The number of overdue messages, and how long ago the oldest was due.
    overdue: (u64, Duration),
    overdue_warnings: LogThrottle<()>,
    failure_warnings: LogThrottle<ChildKey>,
    knock_warnings: LogThrottle<ChildKey>,
}

impl Wakes {
    pub(crate) fn new() -> Self {
        Wakes {
            channel: Channel::default(),
            claimed: None,
            claim_at: Time::ZERO,
            count_at: Time::ZERO,
            knocks: OrdMap::new(),
            origin: None,
            refusal: None,
            overdue: (0, Duration::ZERO),
            overdue_warnings: LogThrottle::new(WARN_INTERVAL, 1),
            failure_warnings: LogThrottle::new(WARN_INTERVAL, WARNED_CHILDREN_MAX),
            knock_warnings: LogThrottle::new(WARN_INTERVAL, WARNED_CHILDREN_MAX),
        }
    }

    /// A9: whether loads have to wait, so that a run that has loaded knows the store's time.
    pub(crate) fn awaits_clock(&self) -> bool {
        self.origin.is_none() && self.refusal.is_none()
    }

    /// Returns why a commit would fail, and with it the plain saves in its batch. A node that has used the tables keeps trying instead.
    pub(crate) fn refusal(&self) -> Option<&StoreError> {
        self.refusal.as_ref().filter(|_| self.origin.is_none())
    }

    pub(crate) fn overdue(&self) -> (u64, Duration) {
        self.overdue
    }

    fn room(&self, cx: &Context) -> usize {
        if cx.lacks(Rule::KnocksAreBounded) { KNOCKS_MAX } else { KNOCKS_MAX - self.knocks.len() }
    }

    /// `may_claim` says whether this node can reach children. If not, it only reads the clock.
    pub(crate) fn deadline(&self, cx: &Context, may_claim: bool) -> Option<Time> {
        let wanted = |last: Time| match may_claim && self.room(cx) > 0 || self.awaits_clock() {
            true => self.claim_at.clamp(last + CLAIM_PAUSE, last + CLAIM_INTERVAL),
            false => last + CLAIM_INTERVAL,
        };
        self.channel.deadline(Some(self.claimed.map_or(Time::ZERO, wanted)))
    }

    /// Sends a claim if one is due.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, may_claim: bool) {
        if self.channel.is_busy() || self.deadline(cx, may_claim).is_none_or(|due| due > cx.now()) {
            return;
        }
        (self.claimed, self.claim_at) = (Some(cx.now()), cx.now() + CLAIM_INTERVAL);
        let count_max = if may_claim { self.room(cx).div_ceil(2) } else { 0 };
        let claim = Operation::Claim { count_max, counts_overdue: self.count_at <= cx.now() };
        self.channel.send(cx, table.scope(), self.channel.stretched(REQUEST_TIMEOUT), claim);
    }

    /// Handles the result of a claim.
    pub(crate) fn handle(&mut self, cx: &mut Context, table: &Table, result: Result<Answer, StoreError>) {
        let result = result.and_then(|answer| match answer {
            Answer::Claimed(claimed) => Ok(claimed),
            _ => Err(unexpected()),
        });
        if let Err(error @ StoreError::Permission(_)) = &result {
            self.refusal = Some(error.clone());
        }
        let Some((sent, Claimed { now, wakes, next, overdue })) = self.channel.finish(cx, result) else {
            return self.claim_at = cx.now();
        };
        self.note_clock(cx, table, sent, now);
        wakes.into_iter().for_each(|(key, wake)| self.knock(cx, table, &key, wake.spec, wake.claims));
        next.into_iter().for_each(|at| self.claim_by(at));
        let Some((messages, oldest)) = overdue else { return };
        let (before, late) = (self.overdue.0, Duration::from_micros(now.saturating_sub(oldest)));
        (self.overdue, self.count_at) = ((messages, late), cx.now() + COUNT_INTERVAL);
        // After a full stop, messages are overdue for a moment.
        if before.min(messages) > 0 && self.overdue_warnings.note(cx.now(), ()).is_some() {
            line!(
                SCOPE,
                [scope = table.scope_name(), messages, late_secs = late.as_secs()],
                warn!(scope = &*scope, messages, late_secs, "durable messages are overdue; see haulout messages list")
            );
        }
    }

    /// Moves the estimate of the store's clock as little as possible, given that it showed `time` between `sent` and now.
    pub(crate) fn note_clock(&mut self, cx: &mut Context, table: &Table, sent: Time, time: u64) {
        let origin_if = |at: Time| time.min(TIME_MAX).saturating_sub(micros(at.since(Time::ZERO)));
        let origin = self.origin.unwrap_or(0).clamp(origin_if(cx.now()), origin_if(sent));
        if self.origin.replace(origin) != Some(origin) {
            cx.output(Output::StoreClock { scope: table.scope(), origin });
        }
    }

    /// Claims again when the store's clock shows this time, at the latest.
    pub(crate) fn claim_by(&mut self, at: u64) {
        self.claim_at =
            self.claim_at.min(Time::ZERO + Duration::from_micros(at.saturating_sub(self.origin.unwrap_or(0))));
    }

    /// Acts on a commit that the store has made at its time `now`. The sender learns of its own messages from the answer.
    pub(crate) fn note_commit(
        &mut self,
        cx: &mut Context,
        table: &Table,
        now: u64,
        from: &ChildKey,
        exchange: &Exchange,
    ) {
        let Exchange { changes, failures, .. } = exchange;
        cx.count().durable_messages_sent += changes.sends.len() as u64;
        cx.count().durable_messages_done += changes.done.len() as u64;
        cx.count().durable_messages_failed += failures.len() as u64;
        let mut receivers = OrdMap::new();
        for send in changes.sends.iter().filter(|send| send.to != *from) {
            match send.due.filter(|due| *due > now) {
                Some(due) => self.claim_by(due),
                None => _ = receivers.insert(send.to.clone(), send.spec.clone()),
            }
        }
        receivers.into_iter().for_each(|(to, start)| self.knock(cx, table, &to, start, 0));
        if let Some((id, error)) = failures.first().cloned()
            && self.failure_warnings.note(cx.now(), from.clone()).is_some()
        {
            line!(
                SCOPE,
                [scope = table.scope_name(), child = from.id().clone(), id, error],
                warn!(scope = &*scope, child = %Escaped(&child), %id, error = %Escaped(&error), "a durable message has failed and will be retried; see the error")
            );
        }
    }

    fn knock(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, start: Option<Arc<Spec>>, claims: u32) {
        if let Some(open) = self.knocks.get_mut(key) {
            *open = Knock { start: start.or(open.start.take()), claims: claims.max(open.claims), is_repeated: true };
        } else if self.room(cx) == 0 {
            self.claim_at = cx.now();
        } else {
            self.knocks.insert(key.clone(), Knock { start: start.clone(), claims, is_repeated: false });
            cx.output(Output::Knock { scope: table.scope(), id: key.id().clone(), start, timeout: KNOCK_TIMEOUT });
        }
    }

    /// Handles the result of a knock. A later claim repeats one that has failed.
    pub(crate) fn knocked(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, result: Result<(), CallError>) {
        let Some(Knock { start, claims, is_repeated }) = self.knocks.remove(key) else { return };
        cx.count().knocks_failed += u64::from(result.is_err());
        match result {
            Ok(()) if is_repeated => self.knock(cx, table, key, start, claims),
            Err(error) if claims >= CLAIMS_REPORTED && self.knock_warnings.note(cx.now(), key.clone()).is_some() => {
                line!(
                    SCOPE,
                    [scope = table.scope_name(), child = key.id().clone(), error],
                    warn!(scope = &*scope, child = %Escaped(&child), error = %Escaped(&error), "durable messages wait for a child that can't be reached; see the error")
                );
            }
            _ => {}
        }
    }
}
