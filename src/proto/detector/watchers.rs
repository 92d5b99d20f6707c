//! The watchers of this node: a few members to which it keeps a TCP connection open and sends heartbeats.
//!
//! A watch connection carries nothing after its handshake and costs nothing while both ends are alive. When it closes, the other end
//! starts a [crash check](super::crashes).
//!
//! The watched node opens these connections, because it chooses its watchers: the first members in a rendezvous order of their own.

use std::time::Duration;

use crate::base::backoff::Backoff;
use crate::base::hash::fmix64;
use crate::proto::context::{Context, Timer};
use crate::proto::membership::Membership;
use crate::proto::packet::Packet;
use crate::proto::transport::links::Ended;
use crate::proto::wire::{Message, Purpose};
use crate::proto::{ConnId, Identity, InstanceId, Rule, Time, Wakeup};

/// Watchers per member. Two must see a crash; the third covers one of them being dead, cut off or paused. Both ends notice a closed
/// connection, so about six members watch each node.
pub(super) const WATCHERS: usize = 3;
/// How long after a membership change watchers are chosen again, so that many changes cause one choice.
const CHOICE_DELAY: Duration = Duration::from_millis(200);
/// The backoff after a watcher was unreachable, had no room or was soon lost again. It doubles up to the maximum, so a port that is
/// never reachable costs almost nothing.
const RETRY: Backoff = Backoff { min: Duration::from_secs(5), max: Duration::from_mins(5) };
/// A connection that stayed open this long does not count as a failure.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// The chosen watchers, and when to choose again.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    chosen: Vec<Identity>,
    next_choice: Option<Time>,
    /// Consecutive choices after which a watcher was missing.
    failures: u32,
}

impl Watchers {
    /// Resets the backoff and chooses again shortly.
    pub(crate) fn choose_soon(&mut self, cx: &mut Context) {
        self.failures = 0;
        self.choose_within(cx, CHOICE_DELAY);
    }

    /// Chooses again after a change of members. A node without watchers does so at once: children move to a new member within
    /// milliseconds, and only the probes of SWIM would notice a crash meanwhile.
    pub(crate) fn members_changed(&mut self, cx: &mut Context) {
        let has_watcher = self.chosen.iter().any(|watcher| cx.membership().identity_of(watcher.instance).is_some());
        if !has_watcher && cx.size() > 1 && cx.obeys(Rule::FirstWatchersAreChosenAtOnce) {
            self.choose_within(cx, Duration::ZERO);
        }
        self.choose_soon(cx);
    }

    /// Chooses again after the backoff. All failures of one choice count as one.
    fn choose_later(&mut self, cx: &mut Context) {
        if self.next_choice.is_none() {
            let after = RETRY.nth(self.failures);
            self.failures = self.failures.saturating_add(1);
            self.choose_within(cx, after);
        }
    }

    fn choose_within(&mut self, cx: &mut Context, after: Duration) {
        let at = cx.now() + after;
        if self.next_choice.is_none_or(|planned| at < planned) {
            self.next_choice = Some(at);
            cx.set_timer(after, Wakeup::Stream, Timer::Watch);
        }
    }

    /// Dials the watchers that are missing, and disconnects those that are no longer chosen.
    pub(crate) fn handle_timer(&mut self, cx: &mut Context) {
        if self.next_choice.is_none_or(|at| at > cx.now()) {
            return;
        }
        self.next_choice = None;

        self.chosen = watchers_of(cx.me().instance, cx.membership());
        let open: Vec<_> = cx.links().watches().collect();
        for &(conn, peer) in &open {
            if !self.chosen.iter().any(|watcher| watcher.instance == peer) {
                unwatch(cx, conn);
            }
        }
        for watcher in &self.chosen {
            if !open.iter().any(|(_, peer)| *peer == watcher.instance) {
                cx.connections().dial(watcher.addr, Some(watcher.instance), Purpose::Watch);
            }
        }
        cx.schedule_sweep();
    }

    /// Handles a frame on a watch connection. The only valid ones announce an orderly close or refuse the connection.
    pub(crate) fn handle_frame(&mut self, cx: &mut Context, conn: ConnId, packet: &Packet<'_>) {
        if !matches!(postcard::from_bytes(packet.messages), Ok(Message::Unwatch | Message::Refuse(_))) {
            cx.count().refused_malformed += 1;
        }
        self.abandon(cx, conn);
    }

    /// Closes a watch connection whose other end has no room, is the wrong instance, or is done with it.
    pub(crate) fn abandon(&mut self, cx: &mut Context, conn: ConnId) {
        let Some(ended) = cx.connections().close(conn) else { return };
        if ended.was_dialled {
            self.choose_later(cx);
        }
    }

    /// Schedules the replacement of a closed connection. That is up to the end that dialled it.
    pub(crate) fn handle_closed(&mut self, cx: &mut Context, ended: Ended) {
        if !ended.was_dialled {
            return;
        }
        let was_stable = ended.was_open && cx.now().since(ended.used) >= STABLE_AFTER;
        if was_stable {
            self.choose_soon(cx);
        } else {
            self.choose_later(cx);
        }
    }

    /// Sends a heartbeat to the next watcher, round robin.
    pub(crate) fn send_heartbeat(&self, cx: &mut Context) {
        cx.set_timer(heartbeat_period(cx), Wakeup::Membership, Timer::Heartbeat);
        if cx.membership().is_muted(cx.now()) || self.chosen.is_empty() {
            return;
        }
        let turn = cx.stats().pulses_sent as usize % self.chosen.len();
        cx.count().pulses_sent += 1;
        cx.send_datagram(self.chosen[turn].addr, &self.heartbeat(cx));
    }

    /// Starts over after this node has taken a new identity.
    pub(crate) fn handle_new_identity(&self, cx: &mut Context) {
        // The watchers closed their ends when they declared the old identity down. If that was lost, ours would stay open forever.
        for (conn, _) in cx.links().watches().collect::<Vec<_>>() {
            unwatch(cx, conn);
        }
        // The watchers expect nothing of the new identity yet, and the next regular heartbeat may be far off.
        for watcher in &self.chosen {
            cx.send_datagram(watcher.addr, &self.heartbeat(cx));
        }
    }

    /// Returns a heartbeat, which tells its receiver when to expect the next one.
    fn heartbeat(&self, cx: &Context) -> Message {
        let next_within = heartbeat_period(cx) * self.chosen.len() as u32;
        Message::Heartbeat(next_within.as_millis() as u32)
    }
}

fn heartbeat_period(cx: &Context) -> Duration {
    cx.membership().stretched(cx.config().profile.pulse_period())
}

/// Closes a watch connection without causing a crash check at its other end.
pub(crate) fn unwatch(cx: &mut Context, conn: ConnId) {
    cx.send_on(conn, &Message::Unwatch);
    cx.connections().close(conn);
}

/// Returns the watchers of an instance, chosen among the other members that this node knows.
pub(super) fn watchers_of(watched: InstanceId, membership: &Membership) -> Vec<Identity> {
    first_by_rendezvous(watched, WATCHERS, membership.active().values().copied())
}

/// Returns the `count` members that rank highest for an instance. With rendezvous hashing, a membership change alters few choices.
pub(super) fn first_by_rendezvous(
    of: InstanceId,
    count: usize,
    among: impl Iterator<Item = Identity>,
) -> Vec<Identity> {
    let mut best: Vec<(u64, Identity)> = Vec::with_capacity(count + 1);
    for member in among.filter(|member| member.instance != of) {
        let score = fmix64(fmix64(of.get()) ^ member.instance.get().rotate_left(32));
        let at = best.partition_point(|(other_score, other)| (*other_score, other.instance) > (score, member.instance));
        if at < count {
            best.insert(at, (score, member));
            best.truncate(count);
        }
    }
    best.into_iter().map(|(_, member)| member).collect()
}
