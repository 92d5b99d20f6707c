//! Stops children for a move only as fast as their states can be sent. A child is down from its stop until its state has arrived, so
//! it is better for it to wait for the link while it still runs.
//!
//! The size of a state is known only after the stop. Until then it is estimated from the earlier ones of its kind. Kinds that never
//! use state are not held up.

use std::time::Duration;

use super::sending::Route;
use super::{States, Transfers};
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::table::{Asker, Phase};
use crate::proto::{InstanceId, Time};
use crate::spec::Kind;

/// How many windows of state may wait for one member. A window takes about 50 ms.
const WINDOWS: usize = 2;
/// For how long a stopping child reserves room. Children that are slow to stop are then stopped at about the rate of the link, instead
/// of a few at a time.
const RESERVED_FOR: Duration = Duration::from_millis(100);
/// The estimate for a kind whose first state has not been seen, in bytes: four are stopped at once.
const FIRST_GUESS: usize = 32 << 10;

/// The expected size of a state, for each kind that uses state on this node; `None` until one was seen.
#[derive(Debug, Default)]
pub(super) struct Sizes(OrdMap<Kind, Option<usize>>);

impl Sizes {
    /// Keeps a moving average.
    pub(super) fn note(&mut self, kind: &Kind, bytes: usize) {
        let expected = self.0.entry(kind.clone()).or_default();
        *expected = Some(expected.map_or(bytes, |before| (7 * before + bytes) / 8));
    }

    fn expected(&self, kind: &Kind) -> Option<usize> {
        self.0.get(kind).map(|expected| expected.unwrap_or(FIRST_GUESS))
    }
}

/// The stops of children that move to one member.
#[derive(Debug, Default)]
pub(super) struct Stops {
    /// Children that keep running for now, with the time of the last ask for each.
    deferred: OrdMap<ChildKey, Time>,
    /// Children that are stopping, since when, and the room for their states.
    reserved: OrdMap<ChildKey, (Time, usize)>,
    reserved_bytes: usize,
}

impl Stops {
    pub(super) fn is_empty(&self) -> bool {
        self.deferred.is_empty() && self.reserved.is_empty()
    }

    fn reserve(&mut self, now: Time, key: &ChildKey, bytes: usize) {
        self.release(key);
        self.deferred.remove(key);
        self.reserved.insert(key.clone(), (now, bytes));
        self.reserved_bytes += bytes;
    }

    /// Returns whether the child had reserved room.
    pub(super) fn release(&mut self, key: &ChildKey) -> bool {
        let Some((_, bytes)) = self.reserved.remove(key) else { return false };
        self.reserved_bytes -= bytes;
        true
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.reserved.retain(|_, (since, _)| now.since(*since) < RESERVED_FOR);
        self.reserved_bytes = self.reserved.values().map(|(_, bytes)| bytes).sum();
    }
}

impl Route {
    /// On a stalled route the children would time out a few at a time, so all of them stop.
    fn has_room(&self, cx: &Context) -> bool {
        self.outgoing.backlog() + self.stops.reserved_bytes < WINDOWS * self.outgoing.window() || self.is_stalled(cx)
    }
}

impl States {
    /// Whether a child of this kind that moves to a member has to keep running for now. If all children stopped at once, the last one
    /// would be down until every state has been sent.
    pub(crate) fn is_link_full(&self, cx: &Context, kind: &Kind, to: InstanceId) -> bool {
        let is_paced = self.sizes.expected(kind).is_some();
        is_paced && self.routes.get(to).is_some_and(|route| !route.has_room(cx))
    }
}

impl Transfers<'_> {
    /// Records that a run has asked for its state, so that children of its kind are expected to hand one over.
    pub(crate) fn note_stateful(&mut self, key: &ChildKey) {
        if let Some(record) = self.table.live(key) {
            self.states.sizes.0.entry(record.value.spec.kind.clone()).or_default();
        }
    }

    /// Queues the stop of a child that moves to its owner if that `is_deferred`, and otherwise reserves room for its state.
    pub(crate) fn pace_stop(&mut self, cx: &mut Context, key: &ChildKey, is_deferred: bool) {
        let (Some(run), Some(to)) = (self.table.run(key), self.table.owner(key)) else { return };
        let Some(bytes) = self.states.sizes.expected(&run.spec().kind) else { return };

        let route = self.states.routes.to(cx, to);
        if is_deferred {
            route.stops.deferred.insert(key.clone(), cx.now());
        } else {
            route.stops.reserve(cx.now(), key, bytes);
        }
        self.set_transfer_timer(cx);
    }

    /// Frees the room of a child that has ended for a move, with or without a state. Returns whether stops for that member are paced.
    pub(crate) fn note_stopped(&mut self, key: &ChildKey, kind: &Kind, to: InstanceId) -> bool {
        if self.states.routes.release(key) {
            self.states.sizes.note(kind, 0);
        }
        self.states.routes.get(to).is_some()
    }

    /// Returns the next deferred child for which there is room now, if the member still asks for it.
    pub(crate) fn next_stop(&mut self, cx: &Context, to: InstanceId) -> Option<(ChildKey, Asker)> {
        let route = self.states.routes.to(cx, to);
        while route.has_room(cx) {
            let (key, asked) = route.stops.deferred.pop_first()?;
            let is_wanted = cx.now().since(asked) < cx.config().profile.ask_ttl() && self.table.owner(&key) == Some(to);
            if is_wanted
                && let Some(run) = self.table.run(&key)
                && matches!(run.phase(), Phase::Starting | Phase::Running)
                && let Some(asker) = run.asker()
                && asker.instance == to
            {
                return Some((key, asker.clone()));
            }
        }
        None
    }
}
