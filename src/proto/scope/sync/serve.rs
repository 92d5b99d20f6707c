//! The side of a pull that sends records.

use std::collections::VecDeque;

use super::descent::{descend, seen_bytes_max};
use super::{PULL_TIMEOUT, Syncer};
use crate::base::ordered::OrdSet;
use crate::proto::context::Context;
use crate::proto::crdt::comparison::SeenStep;
use crate::proto::crdt::replica::{Span, Value};
use crate::proto::crdt::{Comparison, Desired, Key, Owned, RecordStore, Replica, trie};
use crate::proto::scope::table::Replicas;
use crate::proto::wire::{Exchange, FRAME_BYTES_TARGET, Message, Opening, Snap, Turn};
use crate::proto::{Dot, Identity, InstanceId, Site, Time};

/// How many pulls a node serves per scope at once. A further peer tries again, or asks another member.
const SERVED_MAX: usize = 16;
/// How many spans one pull may ask for.
const SPANS_MAX: usize = 65_536;

/// A pull that this node serves.
#[derive(Debug)]
pub(super) struct Serve {
    pub(super) used: Time,
    /// Whether the peer has answered the snapshot.
    is_continued: bool,
    desired: Listing,
    owned: Listing,
    /// Members that have gone down since the snapshot, and that were not reported to the peer.
    down: OrdSet<InstanceId>,
}

impl Serve {
    pub(super) fn note_down(&mut self, instance: InstanceId) {
        self.down.insert(instance);
    }

    fn is_compared(&self) -> bool {
        self.desired.seen.is_complete() && self.owned.seen.is_complete()
    }
}

/// The progress of a served pull in one replica.
#[derive(Debug)]
struct Listing {
    /// The dots that this node had seen at the snapshot, compared with the peer's.
    seen: Comparison,
    depth: u8,
    /// The spans that are still to be sent.
    spans: VecDeque<(u64, u64)>,
}

impl Listing {
    /// Takes the snapshot, and queues the spans that are known to differ. Returns `None` if the request is invalid.
    fn begin<K: Key, V: Value>(
        replica: &Replica<K, V>,
        store: &impl RecordStore<K, V>,
        theirs: &Opening,
        bytes_max: usize,
    ) -> Option<(Listing, Snap)> {
        let (comparison, seen) = Comparison::answer(replica.seen().clone(), theirs.seen, bytes_max);
        let depth = replica.depth() as u8;
        let mut listing = Listing { seen: comparison, depth, spans: VecDeque::new() };
        let mut records = descend(replica, store, depth, &[(0, 0, theirs.records)])?;
        listing.queue(std::mem::take(&mut records.list))?;
        Some((listing, Snap { top: replica.top(), depth, turn: Turn { seen, records } }))
    }

    /// Answers the peer's turn. Returns `None` if it is invalid.
    fn take_turn<K: Key, V: Value>(
        &mut self,
        replica: &Replica<K, V>,
        store: &impl RecordStore<K, V>,
        theirs: Turn,
        bytes_max: usize,
    ) -> Option<Turn> {
        let seen = self.seen.take(theirs.seen, bytes_max)?;
        let mut records = descend(replica, store, self.depth, &theirs.records.nodes)?;
        self.queue(theirs.records.list)?;
        self.queue(std::mem::take(&mut records.list))?;
        Some(Turn { seen, records })
    }

    fn queue(&mut self, nodes: Vec<(u8, u32)>) -> Option<()> {
        for (level, index) in nodes {
            if !trie::is_node(level, index) || self.spans.len() >= SPANS_MAX {
                return None;
            }
            self.spans.push_back(trie::span(level, index));
        }
        Some(())
    }

    /// Lists queued spans until `room` bytes are used up.
    fn next_spans<K: Key, V: Value>(
        &mut self,
        replica: &Replica<K, V>,
        store: &impl RecordStore<K, V>,
        room: &mut usize,
        bytes_of: impl Fn(&V) -> usize,
    ) -> Vec<Span<K, V>> {
        /// The size of a listed record without its value.
        const RECORD_BYTES: usize = 64;
        let mut listed = Vec::new();
        while *room > 0
            && let Some((first, last)) = self.spans.pop_front()
        {
            let has_seen = |dot: Dot| self.seen.theirs().contains(dot);
            let span = replica.list(store, first..=last, has_seen, |body| {
                *room = room.saturating_sub(RECORD_BYTES + body.map_or(0, &bytes_of));
                *room > 0
            });
            let (_, last_listed) = span.positions;
            if last_listed < last {
                self.spans.push_front((last_listed + 1, last));
            }
            *room = room.saturating_sub(16);
            listed.push(span);
        }
        listed
    }
}

/// Estimates the encoded size of a child's record.
fn desired_bytes(value: &Desired) -> usize {
    value.spec.payload_bytes() + value.spec.kind.as_str().len() + 24
}

/// Estimates the encoded size of a member record or claim.
fn owned_bytes(value: &Owned) -> usize {
    match value {
        Owned::Member(member) => 64 + member.kinds.iter().map(|kind| kind.as_str().len() + 1).sum::<usize>(),
        Owned::Claim(claim) => 48 + claim.shown_text().map_or(0, |text| text.len()),
    }
}

impl Syncer<'_> {
    pub(super) fn serve_pull(
        &mut self,
        cx: &mut Context,
        from: Identity,
        session: u32,
        members: u64,
        their_desired: &Opening,
        their_owned: &Opening,
    ) -> bool {
        let scope = self.table.scope();
        // A node that has missed a death would otherwise detect it only by its own probes.
        if members != cx.membership().hash() {
            cx.send(from, &Message::Table(cx.membership().table()));
        }

        // A peer has only one pull open, so it has abandoned any earlier one.
        self.state.served.retain(|(puller, _), _| *puller != from.instance);
        if self.state.served.len() >= SERVED_MAX {
            // Peers silently drop their pulls from a node that has not settled. Those pulls must not keep others out.
            self.state.served.retain(|_, serve| serve.is_continued || cx.now().since(serve.used) < PULL_TIMEOUT);
        }
        if self.state.served.len() >= SERVED_MAX || cx.fires(Site::BusyExchange) {
            cx.count().pulls_refused += 1;
            cx.send_exchange(from, scope, Exchange::Busy { session });
            return true;
        }

        let Replicas { desired, owned, storage } = self.table.replicas();
        let everything = desired.sums_below(storage, 0, 0).present();
        let desired = Listing::begin(desired, storage, their_desired, seen_bytes_max(cx));
        let owned = Listing::begin(owned, storage, their_owned, seen_bytes_max(cx));
        let Some((desired, desired_snap)) = desired else { return false };
        let Some((owned, owned_snap)) = owned else { return false };
        if everything > 0 && desired.spans.len() == everything {
            cx.count().pulls_full += 1;
        }

        let serve = Serve { used: cx.now(), is_continued: false, desired, owned, down: OrdSet::new() };
        self.state.served.insert((from.instance, session), serve);
        let settled = self.state.is_settled();
        let desired = Box::new(desired_snap);
        let owned = Box::new(owned_snap);
        cx.send_exchange(from, scope, Exchange::Snap { session, settled, desired, owned });
        true
    }

    pub(super) fn serve_descend(
        &mut self,
        cx: &mut Context,
        from: Identity,
        session: u32,
        desired: Turn,
        owned: Turn,
    ) -> bool {
        let Some(serve) = self.state.served.get_mut(&(from.instance, session)) else { return true };
        serve.used = cx.now();
        serve.is_continued = true;
        let replicas = self.table.replicas();
        let desired = serve.desired.take_turn(replicas.desired, replicas.storage, desired, seen_bytes_max(cx));
        let owned = serve.owned.take_turn(replicas.owned, replicas.storage, owned, seen_bytes_max(cx));
        let (Some(desired), Some(owned)) = (desired, owned) else { return false };

        if serve.is_compared() && desired.records.nodes.is_empty() && owned.records.nodes.is_empty() {
            return self.serve_more(cx, from, session, (desired.seen, owned.seen));
        }
        let desired = Box::new(desired);
        let owned = Box::new(owned);
        cx.send_exchange(from, self.table.scope(), Exchange::Deeper { session, desired, owned });
        true
    }

    /// Sends the next chunk of the spans that differ.
    pub(super) fn serve_more(
        &mut self,
        cx: &mut Context,
        to: Identity,
        session: u32,
        seen: (SeenStep, SeenStep),
    ) -> bool {
        let Some(serve) = self.state.served.get_mut(&(to.instance, session)) else { return true };
        if !serve.is_compared() {
            return false;
        }

        serve.used = cx.now();
        let gone = std::mem::take(&mut serve.down).into_iter().collect();
        let mut room = if cx.fires(Site::SmallChunk) { 1 } else { 4 * FRAME_BYTES_TARGET };
        let replicas = self.table.replicas();
        let desired = serve.desired.next_spans(replicas.desired, replicas.storage, &mut room, desired_bytes);
        let owned = serve.owned.next_spans(replicas.owned, replicas.storage, &mut room, owned_bytes);

        let last = serve.desired.spans.is_empty() && serve.owned.spans.is_empty();
        if last {
            cx.count().pulls_served += 1;
            self.state.served.remove(&(to.instance, session));
            self.placement.owners(self.table, self.roster).send_absences(cx, to);
            self.share_preferences(cx, to);
        }
        let spans = Exchange::Spans { session, last, gone, seen: Box::new(seen), desired, owned };
        cx.send_exchange(to, self.table.scope(), spans);
        true
    }
}
