//! The side of a pull that asks for records.

use super::descent::{LEVEL_MAX, descend, seen_bytes_max};
use super::{Chunk, PULL_TIMEOUT, SyncState, Syncer};
use crate::proto::context::Context;
use crate::proto::crdt::comparison::SeenStep;
use crate::proto::crdt::replica::Value;
use crate::proto::crdt::trie::{self, Sums};
use crate::proto::crdt::{Comparison, Key, RecordStore, Replica, Seen};
use crate::proto::scope::table::{Replicas, Table};
use crate::proto::wire::{Exchange, FRAME_BYTES_TARGET, Opening, Snap, Step, Turn};
use crate::proto::{Identity, InstanceId, Rule, Site, Time};

/// One value for the children's records, and one for the member records and claims.
#[derive(Debug, Default)]
struct PerReplica<T> {
    desired: T,
    owned: T,
}

/// The open pull of this node.
#[derive(Debug)]
pub(super) struct Pull {
    pub(super) from: InstanceId,
    pub(super) session: u32,
    pub(super) progress: Time,
    /// What is left of a chunk that takes several steps.
    pub(super) postponed: Option<Chunk>,
    /// The top-level sums that were sent with the request, until the snapshot has arrived.
    first_sums: Option<PerReplica<Sums>>,
    /// The levels at which this node asks for listings.
    depths: PerReplica<u8>,
    /// Whether the comparison of seen dots is complete.
    is_compared: bool,
    /// Whether the peer had settled when it took the snapshot.
    is_settled: bool,
}

impl Pull {
    pub(super) fn has_snapshot(&self) -> bool {
        self.first_sums.is_none()
    }
}

impl SyncState {
    /// Returns the versions of children that a member has seen, if the open pull is from that member and has found them out.
    pub(in super::super) fn seen_by<'a>(&self, table: &'a Table, member: InstanceId) -> Option<&'a Seen> {
        self.pull.as_ref().filter(|pull| pull.from == member && pull.is_compared)?;
        table.desired().seen_by_peer()
    }
}

fn begin<K: Key, V: Value>(replica: &mut Replica<K, V>, store: &impl RecordStore<K, V>) -> Opening {
    let (comparison, seen) = Comparison::begin(replica.seen().clone());
    replica.begin_pull(comparison);
    Opening { seen, records: replica.sums_below(store, 0, 0) }
}

/// Takes the peer's snapshot of one replica, and returns the next turn.
fn take_snapshot<K: Key, V: Value>(
    replica: &mut Replica<K, V>,
    store: &impl RecordStore<K, V>,
    mut first: Sums,
    depth: u8,
    snap: Snap,
    bytes_max: usize,
) -> Option<Turn> {
    replica.open_pull(snap.top);
    // Records that have changed here since the request were compared by their old sums, and before the rules of an open pull applied.
    // So they are compared again.
    for &(level, index, _) in &snap.turn.records.nodes {
        if level != 1 || !trie::is_node(level, index) {
            return None;
        }
        first.0[index as usize] = replica.sums_below(store, 0, 0).0[index as usize];
    }

    let again = descend(replica, store, depth, &[(0, 0, first)])?;
    let mut turn = take_turn(replica, store, depth, snap.turn, bytes_max)?;
    turn.records.nodes.extend(again.nodes);
    turn.records.list.extend(again.list);
    Some(turn)
}

/// Answers the peer's turn for one replica.
fn take_turn<K: Key, V: Value>(
    replica: &mut Replica<K, V>,
    store: &impl RecordStore<K, V>,
    depth: u8,
    theirs: Turn,
    bytes_max: usize,
) -> Option<Turn> {
    let seen = replica.compare_seen(theirs.seen, bytes_max)?;
    let records = descend(replica, store, depth, &theirs.records.nodes)?;
    Some(Turn { seen, records })
}

/// Returns the level at which to ask for a listing: one below the peer's leaves. This node sends a message in that turn anyway, and
/// sums are shorter than lists.
fn listing_depth(leaves: u8) -> u8 {
    leaves.saturating_add(1).min(LEVEL_MAX)
}

impl Syncer<'_> {
    /// Starts the next queued pull, unless one is open.
    pub(crate) fn next_pull(&mut self, cx: &mut Context) {
        while self.state.pull.is_none() {
            let Some(from) = self.state.queue.pop_front() else { return };
            let Some(identity) = cx.membership().identity_of(from) else { continue };
            self.state.sessions = self.state.sessions.wrapping_add(1);
            let session = self.state.sessions;
            let Replicas { desired, owned, storage } = self.table.replicas();
            let desired = Box::new(begin(desired, storage));
            let owned = Box::new(begin(owned, storage));

            self.state.last_pull = Some(cx.now());
            self.state.differing.remove(&from);
            self.state.pull = Some(Pull {
                from,
                session,
                progress: cx.now(),
                postponed: None,
                first_sums: Some(PerReplica { desired: desired.records, owned: owned.records }),
                depths: PerReplica::default(),
                is_compared: false,
                is_settled: false,
            });
            let members = cx.membership().hash();
            cx.send_exchange(identity, self.table.scope(), Exchange::Pull { session, members, desired, owned });
            self.check_within(cx, PULL_TIMEOUT);
        }
    }

    pub(super) fn pull_snapshot(
        &mut self,
        cx: &mut Context,
        from: Identity,
        is_settled: bool,
        desired: Snap,
        owned: Snap,
    ) -> bool {
        if !is_settled && self.awaits_settling(from.instance) {
            self.drop_pull();
            self.next_pull(cx);
            return true;
        }
        let Some(pull) = &mut self.state.pull else { return true };
        let Some(mut first) = pull.first_sums.take() else { return false };
        let replicas = self.table.replicas();
        if cx.lacks(Rule::CompareAgain) {
            first.desired = replicas.desired.sums_below(replicas.storage, 0, 0);
        }
        pull.progress = cx.now();
        pull.is_settled = is_settled;
        pull.depths = PerReplica { desired: listing_depth(desired.depth), owned: listing_depth(owned.depth) };

        let storage = replicas.storage;
        let desired =
            take_snapshot(replicas.desired, storage, first.desired, pull.depths.desired, desired, seen_bytes_max(cx));
        let owned = take_snapshot(replicas.owned, storage, first.owned, pull.depths.owned, owned, seen_bytes_max(cx));
        let (Some(desired), Some(owned)) = (desired, owned) else { return false };
        self.send_turns(cx, from, desired, owned);
        true
    }

    /// Whether to drop the pull from a member that has not settled. The roots keep differing, which causes another pull later.
    ///
    /// Such a member still lacks most children, and to find that it has removed none of them takes several passes over a large table. The
    /// pull is not dropped if this node lacks the member's record, if the member is leaving, or after this node was declared down.
    fn awaits_settling(&self, member: InstanceId) -> bool {
        let is_staying = self.roster.get(member).is_some_and(|member| !member.record.draining);
        let is_large = self.table.len() > self.table.step_len();
        is_staying && is_large && self.state.is_settled() && !self.state.resync.contains(&member)
    }

    pub(super) fn pull_deeper(&mut self, cx: &mut Context, from: Identity, desired: Turn, owned: Turn) -> bool {
        let Some(pull) = self.state.pull.as_mut().filter(|pull| pull.has_snapshot()) else { return false };
        pull.progress = cx.now();
        let replicas = self.table.replicas();
        let desired = take_turn(replicas.desired, replicas.storage, pull.depths.desired, desired, seen_bytes_max(cx));
        let owned = take_turn(replicas.owned, replicas.storage, pull.depths.owned, owned, seen_bytes_max(cx));
        let (Some(desired), Some(owned)) = (desired, owned) else { return false };
        self.send_turns(cx, from, desired, owned);
        true
    }

    fn send_turns(&mut self, cx: &mut Context, to: Identity, mut desired: Turn, mut owned: Turn) {
        if cx.fires(Site::FullExchange) {
            desired.records = Step::everything();
            owned.records = Step::everything();
        }
        self.filter_comparison(cx);
        if let Some(&Pull { session, .. }) = self.state.pull.as_ref() {
            let desired = Box::new(desired);
            let owned = Box::new(owned);
            cx.send_exchange(to, self.table.scope(), Exchange::Descend { session, desired, owned });
        }
    }

    /// Takes the last step of the comparison of seen dots. Returns whether it is complete, so that the listing can be merged.
    pub(super) fn end_comparison(
        &mut self,
        cx: &mut Context,
        down: &[InstanceId],
        desired: SeenStep,
        owned: SeenStep,
    ) -> bool {
        let replicas = self.table.replicas();
        // These members went down on the peer after its snapshot. Their records here must stay.
        replicas.owned.forget_in_pull(down);
        let mut is_valid = replicas.desired.compare_seen(desired, FRAME_BYTES_TARGET).is_some();
        if is_valid {
            is_valid = replicas.owned.compare_seen(owned, FRAME_BYTES_TARGET).is_some();
        }
        self.filter_comparison(cx);
        is_valid && self.state.pull.as_ref().is_some_and(|pull| pull.is_compared)
    }

    /// Once the peer's seen dots are known, removes those that this node must not adopt.
    fn filter_comparison(&mut self, cx: &mut Context) {
        let Some(pull) = self.state.pull.as_mut().filter(|pull| !pull.is_compared) else { return };
        let me = self.table.me();
        let replicas = self.table.replicas();
        let next_dots = [replicas.desired.next_dot(), replicas.owned.next_dot()];
        let (Some(desired), Some(owned)) = (replicas.desired.comparison(), replicas.owned.comparison()) else { return };
        if !desired.is_complete() || !owned.is_complete() {
            return;
        }

        pull.is_compared = true;
        let is_inactive = |writer: &InstanceId| *writer != me && cx.membership().identity_of(*writer).is_none();
        for writer in owned.theirs().writers().into_iter().filter(is_inactive) {
            owned.forget(writer);
        }

        // A peer that has seen more of this instance's writes than it has made must not make the next ones look deleted (R7).
        let mut forged = Vec::new();
        for (seen, next) in [desired, owned].into_iter().zip(next_dots) {
            if seen.theirs().last(me) >= next.n {
                seen.forget(me);
                forged.push(next);
            }
        }
        for dot in forged {
            self.table.refuse_forged(cx, dot);
        }
    }

    /// Keeps the rest of a chunk for the next step.
    pub(in super::super) fn postpone_chunk(&mut self, cx: &Context, chunk: Chunk) {
        if let Some(pull) = &mut self.state.pull {
            pull.progress = cx.now();
            pull.postponed = Some(chunk);
        }
    }

    /// Asks for the next chunk after one has been merged.
    pub(crate) fn continue_pull(&mut self, cx: &mut Context, from: Identity) {
        if let Some(pull) = &mut self.state.pull {
            pull.progress = cx.now();
            cx.send_exchange(from, self.table.scope(), Exchange::More { session: pull.session });
        }
    }

    /// Ends the pull after its last chunk has been merged. Returns whether the peer had settled.
    pub(crate) fn finish_pull(&mut self, cx: &mut Context) -> bool {
        let Some(pull) = self.state.pull.take() else { return false };
        let replicas = self.table.replicas();
        replicas.desired.finish_pull();
        replicas.owned.finish_pull();
        cx.count().pulls_completed += 1;
        self.state.synced = self.state.synced.max(self.state.last_pull.unwrap_or_default());
        self.state.resync.remove(&pull.from);
        pull.is_settled
    }
}
