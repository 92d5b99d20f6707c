//! Anti-entropy: a node pulls from another one the records that differ (rule R5). Also settling, which needs the first pull.
//!
//! An exchange is two independent pulls. The serving node first takes a snapshot of the dots that it has seen. The pulling node adopts
//! that snapshot last, when it has received everything that differs. In between, the two take turns descending their hash tries, of seen
//! dots and of records, and the serving node lists the spans that differ, one chunk per request.
//!
//! A pull updates only the node that pulls. That direction is the one that helps when gossip overflows on many nodes at once.
//!
//! This file decides when to pull, and from which member. Nothing here changes a record: the spans go back to the `Scope`.

use std::collections::VecDeque;
use std::time::Duration;

use super::placement::Placement;
use super::roster::Roster;
use super::table::Table;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::replica::Span;
use crate::proto::crdt::{ChildKey, Desired, Owned, OwnedKey};
use crate::proto::wire::Exchange;
use crate::proto::{Identity, InstanceId, Site, Time, Wakeup};

mod descent;
mod preferences;
mod pull;
mod serve;
mod settling;
#[cfg(test)]
mod tests;

use pull::Pull;
use serve::Serve;
use settling::Settling;

/// A pull that makes no progress for this long is aborted.
const PULL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a peer's root must differ before it is pulled from, unless gossip is full. A change that is still spreading needs no pull.
const DIFFER_MIN: Duration = Duration::from_millis(500);
/// The shortest time between two pulls, unless a member has joined or rejoined, or gossip is full.
const PULL_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two pulls in a large cluster while changes keep arriving. Two nodes that receive them at different times
/// nearly always differ, and what is on its way to both needs no pull. It is not longer because something else may be missing.
const BUSY_PULL_INTERVAL: Duration = Duration::from_secs(5);
/// This many changes between two root comparisons are a batch. In a small cluster a batch travels over TCP, which loses nothing, so roots
/// must then differ for [`BUSY_PULL_INTERVAL`].
const BATCH_CHANGES: u64 = 1_024;
/// With more rumours than this in the queue, which take about three seconds to spread, a node no longer relies on gossip.
const RUMOURS_MAX: usize = 256;
/// The time between pulls after gossip has dropped something. In a batch or a failover it then drops on every node, and only pulls bring
/// the rest. It is not shorter because nodes learn roots from SWIM packets, of which about four arrive per second.
const OVERFLOW_PULL_INTERVAL: Duration = Duration::from_millis(250);
/// How long that lasts. Each pull combines what two nodes know, so even a thousand members need only ten.
const OVERFLOW_MAX: Duration = Duration::from_secs(5);
/// A node that was declared down pulls from every member for at most this long before it restarts children again. A member that can't
/// be reached over TCP must not block that for ever.
const RESYNC_MAX: Duration = Duration::from_secs(5);
/// The delay before a required pull is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// A served pull that is not continued for this long is dropped.
const SERVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many members may be queued for a pull.
const QUEUE_MAX: usize = 1_024;

/// This node's own pull, the pulls that it serves, and how far it has come in settling.
#[derive(Debug, Default)]
pub(crate) struct SyncState {
    /// `None` once this node has settled.
    settling: Option<Settling>,
    pull: Option<Pull>,
    sessions: u32,
    queue: VecDeque<InstanceId>,
    served: OrdMap<(InstanceId, u32), Serve>,
    /// Since when each peer's root has differed.
    differing: OrdMap<InstanceId, Time>,
    last_pull: Option<Time>,
    /// When this node last had everything that another member had: their roots were equal, or a pull began that was then completed.
    synced: Time,
    settled: Time,
    /// This node's root at the last comparison, and when it was found to have changed.
    compared_root: u64,
    root_changed: Time,
    /// How many claims had changed by then, and until when a batch is assumed to continue.
    compared_changes: u64,
    batch_until: Time,
    /// The members to pull from because this node was declared down, and since when.
    resync: OrdSet<InstanceId>,
    resync_since: Time,
    next_check: Option<Time>,
}

impl SyncState {
    pub(super) fn new(now: Time, members_min: usize) -> Self {
        SyncState { settling: Some(Settling::new(now, members_min)), ..SyncState::default() }
    }

    /// Whether this node has the state of the scope, and may own children.
    pub(super) fn is_settled(&self) -> bool {
        self.settling.is_none()
    }

    /// Whether this node is still catching up after it was declared down. Until it has, no child is restarted in place.
    pub(super) fn is_resyncing(&self) -> bool {
        !self.resync.is_empty()
    }

    /// Whether this node may lack a child that was started without its permission, while it was joining. The member that it pulled from
    /// may not have had the record yet.
    pub(super) fn may_lack_early_starts(&self) -> bool {
        /// The time in which a record reaches all members, with a TCP retransmission or two.
        const SPREADS_WITHIN: Duration = Duration::from_secs(2);
        !self.has_synced_after(self.settled + SPREADS_WITHIN)
    }

    /// Whether the open pull waits for the rest of a chunk to be merged.
    pub(super) fn has_postponed_chunk(&self) -> bool {
        self.pull.as_ref().is_some_and(|pull| pull.postponed.is_some())
    }

    pub(super) fn take_postponed_chunk(&mut self) -> Option<Chunk> {
        self.pull.as_mut()?.postponed.take()
    }

    /// Whether this node has caught up with another member after this time.
    pub(super) fn has_synced_after(&self, at: Time) -> bool {
        self.synced > at
    }
}

/// [`SyncState`] with the parts that it uses.
pub(crate) struct Syncer<'a> {
    pub(super) state: &'a mut SyncState,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a Placement,
}

/// The result of one step of an exchange.
pub(super) enum Handled {
    Done {
        is_valid: bool,
    },
    /// Records that the caller has to merge before it calls [`Syncer::continue_pull`].
    Chunk(Chunk),
}

/// The spans of one message of a pull that are not merged yet.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) from: Identity,
    pub(super) desired: VecDeque<Span<ChildKey, Desired>>,
    pub(super) owned: VecDeque<Span<OwnedKey, Owned>>,
    pub(super) is_last: bool,
}

impl Chunk {
    pub(super) fn is_empty(&self) -> bool {
        self.desired.is_empty() && self.owned.is_empty()
    }
}

impl Syncer<'_> {
    /// Queues a pull from a member.
    pub(super) fn pull_soon(&mut self, cx: &mut Context, instance: InstanceId) {
        let is_queued = self.state.queue.contains(&instance) || self.is_pulling_from(instance);
        if !is_queued && self.state.queue.len() < QUEUE_MAX {
            self.state.queue.push_back(instance);
        }
        self.next_pull(cx);
    }

    fn is_pulling_from(&self, instance: InstanceId) -> bool {
        self.state.pull.as_ref().is_some_and(|pull| pull.from == instance)
    }

    /// Compares a member's root hash with this node's, and pulls if they have differed for long enough. `is_last` says that the
    /// member is about to leave.
    pub(crate) fn handle_root(&mut self, cx: &mut Context, from: Identity, root: u64, is_last: bool) {
        let now = cx.now();
        let mine = self.table.root();
        let state = &mut *self.state;
        if state.compared_root != mine {
            state.compared_root = mine;
            state.root_changed = now;
            let changes = self.table.owned_replica().seen().changes();
            if changes - state.compared_changes >= BATCH_CHANGES {
                state.batch_until = now + DIFFER_MIN;
            }
            state.compared_changes = changes;
        }

        let was_full = cx.gossip_full().is_some_and(|full| now.since(full) < OVERFLOW_MAX);
        let is_overflow = was_full && !cx.is_small() && state.pull.is_none();
        let is_spreading = now.since(state.root_changed) < DIFFER_MIN && cx.gossip().len() < RUMOURS_MAX;
        // What a member knew before it joined or rejoined is not being gossiped.
        let is_new = cx.uptime_of(from.instance).is_some_and(|uptime| uptime < 2 * PULL_INTERVAL);
        let interval = if is_overflow {
            OVERFLOW_PULL_INTERVAL
        } else if is_spreading && !is_new && !cx.is_small() {
            BUSY_PULL_INTERVAL
        } else {
            PULL_INTERVAL
        };

        let may_pull = state.last_pull.is_none_or(|last| now.since(last) >= interval);
        let is_due = if root == mine {
            state.synced = now;
            state.differing.remove(&from.instance);
            may_pull && cx.fires(Site::NeedlessPull)
        } else {
            let since = *state.differing.entry(from.instance).or_insert(now);
            let is_first = is_new && since == now && (may_pull || cx.is_small());
            let is_batch = now < state.batch_until && cx.is_small() && !is_new;
            let differ_min = if is_batch { BUSY_PULL_INTERVAL } else { DIFFER_MIN };
            is_last || is_first || (may_pull && (is_overflow || now.since(since) >= differ_min))
        };
        if is_due {
            self.pull_soon(cx, from.instance);
        }
    }

    /// Handles one step of an exchange. The caller then calls [`end_step`](Self::end_step).
    pub(super) fn handle_step(&mut self, cx: &mut Context, from: Identity, step: Exchange) -> Handled {
        let open = self.state.pull.as_ref().filter(|pull| pull.from == from.instance).map(|pull| pull.session);
        let is_valid = match step {
            Exchange::Pull { session, members, desired, owned } => {
                self.serve_pull(cx, from, session, members, &desired, &owned)
            }
            Exchange::Descend { session, desired, owned } => self.serve_descend(cx, from, session, *desired, *owned),
            Exchange::More { session } => self.serve_more(cx, from, session, Default::default()),
            Exchange::Snap { session, .. }
            | Exchange::Deeper { session, .. }
            | Exchange::Spans { session, .. }
            | Exchange::Busy { session }
            | Exchange::Absent { session }
                if open != Some(session) =>
            {
                true
            }
            Exchange::Snap { settled, desired, owned, .. } => self.pull_snapshot(cx, from, settled, *desired, *owned),
            Exchange::Deeper { desired, owned, .. } => self.pull_deeper(cx, from, *desired, *owned),
            Exchange::Spans { last, gone, seen, desired, owned, .. } => {
                let (desired_seen, owned_seen) = *seen;
                // The peer sends a chunk only when it is asked for it, which is after the previous one is merged.
                if !self.state.has_postponed_chunk() && self.end_comparison(cx, &gone, desired_seen, owned_seen) {
                    let desired = Span::join_adjacent(desired).into();
                    let owned = Span::join_adjacent(owned).into();
                    return Handled::Chunk(Chunk { from, desired, owned, is_last: last });
                }
                false
            }
            Exchange::Absent { .. } => {
                self.state.resync.remove(&from.instance);
                self.skip_pull(cx);
                true
            }
            Exchange::Busy { .. } => {
                self.skip_pull(cx);
                true
            }
        };
        Handled::Done { is_valid }
    }

    /// Aborts the pull if a step of it was invalid.
    pub(super) fn end_step(&mut self, cx: &mut Context, from: Identity, is_valid: bool) {
        if self.state.pull.as_ref().is_some_and(Pull::has_snapshot) && cx.fires(Site::AbortPull) {
            self.skip_pull(cx);
        }
        if !is_valid {
            cx.count().refused_malformed += 1;
            if self.is_pulling_from(from.instance) {
                self.skip_pull(cx);
            }
        }
    }

    /// Makes sure that [`check`](Self::check) runs within this time.
    fn check_within(&mut self, cx: &mut Context, after: Duration) {
        let at = cx.now() + after;
        if self.state.next_check.is_none_or(|next| next > at || next <= cx.now()) {
            self.state.next_check = Some(at);
            cx.set_scope_timer(self.table.scope(), after, Wakeup::Stream, ScopeTimer::Sync);
        }
    }

    /// Aborts a stalled pull, drops stalled served ones, and starts the next pull.
    pub(super) fn check(&mut self, cx: &mut Context) {
        let now = cx.now();
        if let Some(pull) = &self.state.pull {
            if now.since(pull.progress) >= PULL_TIMEOUT {
                // The connection may be stuck in retransmissions that outlast a partition, so the next pull gets a new one.
                cx.connections().close_peer(pull.from);
                self.abort_pull(cx);
            } else {
                self.check_within(cx, (pull.progress + PULL_TIMEOUT).since(now));
            }
        }

        self.state.served.retain(|_, serve| now.since(serve.used) < SERVE_TIMEOUT);
        if now.since(self.state.resync_since) >= RESYNC_MAX {
            self.state.resync.clear();
        }
        for instance in self.state.resync.clone() {
            self.pull_soon(cx, instance);
        }
        self.next_pull(cx);
    }

    /// Ends the open pull without adopting what its peer has seen.
    fn drop_pull(&mut self) -> Option<Pull> {
        let pull = self.state.pull.take()?;
        let replicas = self.table.replicas();
        replicas.desired.abort_pull();
        replicas.owned.abort_pull();
        Some(pull)
    }

    fn abort_pull(&mut self, cx: &mut Context) {
        let Some(pull) = self.drop_pull() else { return };
        cx.count().pulls_aborted += 1;
        // An immediate retry would loop with a peer that refuses. Settling and differing roots retry by themselves.
        if self.state.resync.contains(&pull.from) {
            self.check_within(cx, RETRY_INTERVAL);
        }
    }

    fn skip_pull(&mut self, cx: &mut Context) {
        self.abort_pull(cx);
        self.next_pull(cx);
    }

    /// Restarts the open pull after this node has taken a new identity. Requests under the old one may have been refused.
    pub(crate) fn restart_pull(&mut self, cx: &mut Context) {
        if let Some(from) = self.state.pull.as_ref().map(|pull| pull.from) {
            self.state.queue.push_front(from);
            self.skip_pull(cx);
        }
    }

    /// Ends all exchanges with a member that is down.
    pub(super) fn member_down(&mut self, cx: &mut Context, instance: InstanceId) {
        self.state.queue.retain(|queued| *queued != instance);
        self.state.differing.remove(&instance);
        self.state.resync.remove(&instance);
        if let Some(settling) = &mut self.state.settling {
            settling.forget(instance);
        }
        for serve in self.state.served.values_mut() {
            serve.note_down(instance);
        }
        self.connection_lost(cx, instance);
    }

    /// Ends the exchanges that used the connection to a member.
    pub(super) fn connection_lost(&mut self, cx: &mut Context, instance: InstanceId) {
        self.state.served.retain(|(other, _), _| *other != instance);
        if self.is_pulling_from(instance) {
            self.skip_pull(cx);
        }
    }

    /// Pulls from every member, because this node was declared down.
    pub(super) fn resync(&mut self, cx: &mut Context) {
        self.state.resync = cx.membership().active().keys().copied().collect();
        self.state.resync_since = cx.now();
        for instance in self.state.resync.clone() {
            self.pull_soon(cx, instance);
        }
    }
}
