//! Tracks which members still have to acknowledge a request. Records, removals, searches and inquiries all retry through this.

use std::time::Duration;

use super::backlog_delay;
use crate::base::instance_set::InstanceSet;
use crate::base::silence::Silence;
use crate::proto::context::Context;
use crate::proto::{Identity, InstanceId, Time};

/// A member that is not silent and still has not acknowledged after this long has reached one of its own limits.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(5);
/// The longest retry delay. Commands add little load compared with Asks, and an overload may end at any moment.
const RETRY_MAX: Duration = Duration::from_secs(6);

/// The acknowledgements of one request.
#[derive(Debug)]
pub(crate) struct Acks {
    pending: InstanceSet,
    received: InstanceSet,
    tries: u32,
    began: Time,
}

impl Acks {
    pub(crate) fn new(now: Time, pending: InstanceSet) -> Self {
        Acks { pending, received: InstanceSet::default(), tries: 0, began: now }
    }

    /// Records an acknowledgement. Returns whether it was pending.
    pub(crate) fn receive(&mut self, from: InstanceId) -> bool {
        let was_pending = self.pending.remove(from);
        if !was_pending {
            return false;
        }
        self.received.insert(from)
    }

    /// Waits for a further member, unless it has acknowledged. Returns whether it is new.
    pub(crate) fn expect(&mut self, member: InstanceId) -> bool {
        if self.received.contains(member) {
            return false;
        }
        self.pending.insert(member)
    }

    /// Waits for a member again, because its answer has turned out not to count.
    pub(crate) fn reject(&mut self, member: InstanceId) {
        self.received.remove(member);
        self.pending.insert(member);
    }

    pub(crate) fn is_pending(&self, member: InstanceId) -> bool {
        self.pending.contains(member)
    }

    pub(crate) fn pending(&self) -> &InstanceSet {
        &self.pending
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// The number of members that have acknowledged.
    pub(crate) fn received(&self) -> usize {
        self.received.len()
    }

    /// How often the request has been sent.
    pub(crate) fn tries(&self) -> u32 {
        self.tries
    }

    /// Stops waiting for members that are down and, with `may_excuse`, for silent ones. Returns how many were excused.
    pub(crate) fn prune(&mut self, cx: &Context, silence: &Silence, may_excuse: bool) -> u64 {
        self.pending.retain(|member| cx.membership().identity_of(member).is_some());
        let before = self.pending.len();
        if may_excuse {
            let is_overdue = cx.now().since(self.began) >= cx.patience(ACKNOWLEDGED_WITHIN);
            let is_excused =
                |member| cx.is_silent(silence, member) || is_overdue && silence.of(cx.now(), member).is_none();
            self.pending.retain(|member| !is_excused(member));
        }
        (before - self.pending.len()) as u64
    }

    /// Counts another try, and returns the members to send it to.
    pub(crate) fn next_try(&mut self, cx: &Context, silence: &mut Silence) -> Vec<Identity> {
        self.tries += 1;
        let to: Vec<Identity> = self.pending.iter().filter_map(|member| cx.membership().identity_of(member)).collect();
        for member in &to {
            silence.note_sent(cx.now(), member.instance);
        }
        to
    }

    /// Returns the delay until the next try: at least `min`, and longer with `in_flight` other requests.
    pub(crate) fn retry_delay(&self, cx: &Context, min: Duration, in_flight: usize) -> Duration {
        cx.ask_retry(self.tries).min(RETRY_MAX).max(min) + backlog_delay(in_flight)
    }
}
