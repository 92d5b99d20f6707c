//! Packs outgoing messages into datagrams and frames: SWIM packets with piggybacked data, batches, and gossip.

use crate::proto::context::Context;
use crate::proto::packet::{DATAGRAM_BYTES_MAX, OPEN_BYTES_MAX};
use crate::proto::stats::traffic::Topic;
use crate::proto::transport::outbox::{Batch, Item, Turn};
use crate::proto::wire::{FRAME_BYTES_TARGET, Message, Roots, ScopeMessage, encode, encode_sender};
use crate::proto::{InstanceId, Rule, ScopeId, Site, Stats};

/// How many new members fit into a packet beside an answer. A receiver that misses others sees that the hashes differ.
const RECENT_BESIDE_ANSWER_MAX: usize = 16;
/// The number of random members that get each round of gossip.
const GOSSIP_FANOUT: usize = 3;
/// Datagrams per member and round. With one, the last rumours would wait for half a minute when a large cluster starts.
const GOSSIP_PACKETS_MAX: usize = 4;

/// What the packer needs from the scopes of the node.
pub(crate) trait ScopeHeaders {
    /// Returns the roots to piggyback on a SWIM packet, or `None` if there is no scope. `turn` rotates the choice among many scopes.
    fn piggyback_roots(&self, turn: usize) -> Option<Roots>;
    /// Returns the message that must precede certain messages of a scope to this member.
    fn lead(&self, scope: ScopeId, to: InstanceId) -> Option<ScopeMessage>;
}

/// The buffers in which packets are assembled.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    swim: Vec<u8>,
    packet: Vec<u8>,
}

impl Packer {
    /// Packs everything that is waiting to be sent.
    pub(crate) fn flush(&mut self, cx: &mut Context, scopes: &impl ScopeHeaders) {
        while let Some(to) = cx.membership_mut().poll_packet(&mut self.swim) {
            cx.count().swim_packets_sent += 1;
            cx.count().swim_bytes_sent += self.swim.len() as u64;
            cx.codec().begin(&mut self.packet, &self.swim);
            if !cx.membership().has_left() {
                piggyback(cx, scopes, &mut self.packet);
            }
            cx.transmit(to.addr, &self.packet);
        }

        while let Some(batch) = cx.outbox().pop() {
            self.send_batch(cx, scopes, &batch);
            cx.outbox().recycle(batch);
        }

        let now = cx.now();
        while let Some(batch) = cx.questions_mut().pop(now) {
            self.send_batch(cx, scopes, &batch);
            cx.questions_mut().queued.recycle(batch);
        }
        cx.schedule_questions();
    }

    fn send_batch(&mut self, cx: &mut Context, scopes: &impl ScopeHeaders, batch: &Batch) {
        if batch.is_bulk() || cx.fires(Site::StreamBatch) {
            send_frames(cx, scopes, batch);
        } else {
            send_datagrams(cx, scopes, batch, &mut self.packet);
        }
    }
}

/// Sends a round of gossip to a few random members.
pub(crate) fn gossip(cx: &mut Context) {
    let mut packet = Vec::with_capacity(DATAGRAM_BYTES_MAX);
    for member in cx.membership_mut().sample(GOSSIP_FANOUT) {
        let mut turn = cx.gossip_mut().turn();
        for _ in 0..GOSSIP_PACKETS_MAX {
            cx.begin_packet(&mut packet);
            if fill_rumours(cx, &mut packet, &mut turn) == 0 {
                break;
            }
            cx.transmit(member.addr, &packet);
        }
    }
    cx.schedule_gossip();
}

/// Fills the rest of a SWIM packet: first with the roots of a few scopes, then with rumours.
fn piggyback(cx: &mut Context, scopes: &impl ScopeHeaders, packet: &mut Vec<u8>) {
    let roots = scopes.piggyback_roots(cx.stats().datagrams_sent as usize);
    if (roots.is_none() && cx.gossip().is_empty()) || cx.fires(Site::DropPiggyback) {
        return;
    }
    encode_sender(packet, cx.me());
    if let Some(roots) = roots.filter(|roots| !roots.is_empty()) {
        cx.count().encode(packet, &Message::Roots(roots));
    }
    let mut turn = cx.gossip_mut().turn();
    fill_rumours(cx, packet, &mut turn);
}

/// Appends as many rumours as fit, and returns their number.
fn fill_rumours(cx: &mut Context, packet: &mut Vec<u8>, turn: &mut Turn) -> usize {
    let start = packet.len();
    let filled = cx.gossip_mut().fill(packet, OPEN_BYTES_MAX, turn);
    cx.count().note_sent(Topic::Record, filled, packet.len() - start);
    filled
}

fn send_datagrams(cx: &mut Context, scopes: &impl ScopeHeaders, batch: &Batch, packet: &mut Vec<u8>) {
    let mut writer = Writer::new(batch.to.instance);
    let is_single = cx.fires(Site::SingleBatch);
    packet.clear();

    for (item, bytes) in batch.items() {
        cx.count().note_sent(item.topic, item.messages, bytes.len());
        let end = packet.len();
        let written = writer;
        if end > 0 {
            writer.write(cx, scopes, packet, &item, bytes);
            if packet.len() <= OPEN_BYTES_MAX && !is_single {
                continue;
            }
            packet.truncate(end);
            writer = written;
            writer.finish(cx.count());
            cx.transmit(batch.to.addr, packet);
        }

        cx.begin_packet(packet);
        writer.write(cx, scopes, packet, &item, bytes);
        if packet.len() > OPEN_BYTES_MAX {
            // The headers are too long for a datagram: this member has many kinds or labels.
            writer.finish(cx.count());
            cx.send_frame(batch.to, std::mem::take(packet));
        }
    }

    if !packet.is_empty() {
        writer.finish(cx.count());
        cx.transmit(batch.to.addr, packet);
    }
}

fn send_frames(cx: &mut Context, scopes: &impl ScopeHeaders, batch: &Batch) {
    let mut frame = Vec::new();
    let mut writer = Writer::new(batch.to.instance);
    let bytes_max = if cx.fires(Site::SingleBatch) { 0 } else { FRAME_BYTES_TARGET };

    for (item, bytes) in batch.items() {
        cx.count().note_sent(item.topic, item.messages, bytes.len());
        if frame.len() + bytes.len() > bytes_max && !frame.is_empty() {
            writer.finish(cx.count());
            cx.send_frame(batch.to, std::mem::take(&mut frame));
        }
        if frame.is_empty() {
            frame = cx.frame();
            frame.reserve(FRAME_BYTES_TARGET.min(batch.len()));
        }
        writer.write(cx, scopes, &mut frame, &item, bytes);
    }

    if !frame.is_empty() {
        writer.finish(cx.count());
        cx.send_frame(batch.to, frame);
    }
}

/// Tracks which header messages a packet already contains, so that each is written once.
#[derive(Clone, Copy)]
struct Writer {
    to: InstanceId,
    scope: Option<ScopeId>,
    has_members: bool,
    has_lead: bool,
    headers: usize,
    header_bytes: usize,
}

impl Writer {
    fn new(to: InstanceId) -> Self {
        Writer { to, scope: None, has_members: false, has_lead: false, headers: 0, header_bytes: 0 }
    }

    fn write(&mut self, cx: &Context, scopes: &impl ScopeHeaders, packet: &mut Vec<u8>, item: &Item, bytes: &[u8]) {
        if item.wants_members && !self.has_members {
            self.has_members = true;
            self.write_header(packet, &Message::Members(cx.membership().summary(RECENT_BESIDE_ANSWER_MAX)));
        }
        if let Some(scope) = item.scope
            && self.scope != Some(scope)
            && (self.scope.is_none() || cx.obeys(Rule::ScopesAreNamed))
        {
            self.scope = Some(scope);
            self.has_lead = false;
            self.write_header(packet, &Message::Scope(scope));
        }
        if item.wants_lead && !self.has_lead {
            self.has_lead = true;
            if let Some(lead) = item.scope.and_then(|scope| scopes.lead(scope, self.to)) {
                self.write_header(packet, &Message::Scoped(lead));
            }
        }
        packet.extend_from_slice(bytes);
    }

    fn write_header(&mut self, packet: &mut Vec<u8>, message: &Message) {
        let start = packet.len();
        encode(packet, message);
        self.headers += 1;
        self.header_bytes += packet.len() - start;
    }

    /// Adds the headers to the traffic metrics when the packet is sent, and starts over for the next one.
    fn finish(&mut self, stats: &mut Stats) {
        stats.note_sent(Topic::Handover, self.headers, self.header_bytes);
        *self = Writer::new(self.to);
    }
}
