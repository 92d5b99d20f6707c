//! What a node sends: the queues of messages, rumours and datagrams, and the connections.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Context, NodeParams, Timer};
use crate::config::Limits;
use crate::proto::packet::Codec;
use crate::proto::transport::links::{Connections, Ended, IDLE_TIMEOUT, Links};
use crate::proto::transport::outbox::{Gossip, Outbox};
use crate::proto::transport::request_pacing::{RequestPacer, TURN};
use crate::proto::transport::transmits::Transmits;
use crate::proto::wire::{Exchange, Message, ScopeMessage, encode_sender};
use crate::proto::{ConnId, Identity, Rule, ScopeId, Site, Time, Transmit, Wakeup};

/// How often idle connections are closed, while there are connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// How long after a lack of sockets connections may still fail for it. A handshake has timed out by then.
const SHORTAGE_LASTS: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Network {
    codec: Codec,
    links: Links,
    sweep_set: bool,
    transmits: Transmits,
    outbox: Outbox,
    questions: RequestPacer,
    gossip: Gossip,
    gossip_set: bool,
    gossip_full: Option<Time>,
    via: Option<Identity>,
    /// When this process last failed to create a socket.
    shortage: Option<Time>,
}

impl Network {
    pub(super) fn new(codec: Codec, limits: &Limits, params: &NodeParams) -> Self {
        Network {
            codec,
            links: Links::new(limits.streams_max, limits.stream_backlog_bytes_max),
            sweep_set: false,
            transmits: Transmits::default(),
            outbox: Outbox::default(),
            questions: RequestPacer::new(params.instance, params.fanout),
            gossip: Gossip::default(),
            gossip_set: false,
            gossip_full: None,
            via: None,
            shortage: None,
        }
    }
}

/// The parts of the network.
impl Context {
    pub(crate) fn codec(&self) -> &Codec {
        &self.network.codec
    }

    pub(crate) fn codec_mut(&mut self) -> &mut Codec {
        &mut self.network.codec
    }

    pub(crate) fn links(&self) -> &Links {
        &self.network.links
    }

    pub(crate) fn links_mut(&mut self) -> &mut Links {
        &mut self.network.links
    }

    pub(crate) fn outbox(&mut self) -> &mut Outbox {
        &mut self.network.outbox
    }

    pub(crate) fn questions(&self) -> &RequestPacer {
        &self.network.questions
    }

    pub(crate) fn questions_mut(&mut self) -> &mut RequestPacer {
        &mut self.network.questions
    }

    pub(crate) fn gossip(&self) -> &Gossip {
        &self.network.gossip
    }

    pub(crate) fn gossip_mut(&mut self) -> &mut Gossip {
        &mut self.network.gossip
    }

    pub(crate) fn connections(&mut self) -> Connections<'_> {
        let now = self.now();
        let Network { links, codec, .. } = &mut self.network;
        Connections { table: links, now, codec, out: &mut self.outputs, stats: &mut self.stats }
    }

    /// Returns when a rumour was last dropped because the gossip queue was full.
    pub(crate) fn gossip_full(&self) -> Option<Time> {
        self.network.gossip_full
    }

    pub(crate) fn note_shortage(&mut self, now: Time) {
        self.network.shortage = Some(now);
    }

    /// Whether this process has lately failed to create a socket, which may be why a connection fails.
    pub(crate) fn has_shortage(&self) -> bool {
        self.network.shortage.is_some_and(|at| self.now().since(at) < SHORTAGE_LASTS)
    }

    /// Returns the relaying member, while relayed messages are handled.
    pub(crate) fn via(&self) -> Option<Identity> {
        self.network.via
    }

    pub(crate) fn set_via(&mut self, relay: Option<Identity>) {
        self.network.via = relay;
    }

    /// Returns whether all datagrams have been taken, and frees their buffer for reuse if so.
    pub(crate) fn recycle_transmits(&mut self) -> bool {
        self.network.transmits.recycle()
    }

    pub(crate) fn pop_transmit(&mut self) -> Option<Transmit<'_>> {
        self.network.transmits.pop(&mut self.stats)
    }
}

/// Sending.
impl Context {
    pub(crate) fn send(&mut self, to: Identity, message: &Message) {
        self.network.outbox.push(to, message);
    }

    pub(crate) fn send_scoped(&mut self, to: Identity, scope: ScopeId, message: ScopeMessage) {
        self.network.outbox.push_scoped(to, scope, message);
    }

    /// Returns the outbox for questions that many members get at once. In a large cluster, such questions are paced.
    fn question_outbox(&mut self) -> &mut Outbox {
        if self.is_small() { &mut self.network.outbox } else { &mut self.network.questions.queued }
    }

    /// Sends a member a question that many members get at once.
    pub(crate) fn ask(&mut self, to: Identity, scope: ScopeId, question: ScopeMessage) {
        self.question_outbox().push_scoped(to, scope, question);
    }

    /// Sends messages that all of these members answer. Each gets all of them or none.
    pub(crate) fn ask_all(&mut self, to: impl Iterator<Item = Identity>, scope: ScopeId, messages: &[ScopeMessage]) {
        self.question_outbox().push_together(to, scope, messages);
    }

    /// Sends a question through a relay.
    pub(crate) fn ask_through(&mut self, relay: Identity, question: &Message) {
        if self.is_small() {
            self.send(relay, question);
        } else {
            self.network.questions.push_relayed(relay, question);
        }
    }

    /// Schedules the next turn of paced questions, if any are waiting.
    pub(crate) fn schedule_questions(&mut self) {
        if self.network.questions.needs_turn() {
            self.set_timer(TURN, Wakeup::Ask, Timer::Questions);
        }
    }

    /// Returns how long it takes to ask all members.
    pub(crate) fn asking_time(&self) -> Duration {
        TURN * self.network.questions.turns(self.membership().active().len())
    }

    /// Sends a message to every member of a small cluster. Does nothing in a large one.
    pub(crate) fn send_to_all(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.network.outbox.push_to_all(self.members.active(), scope, message);
        }
    }

    /// Sends a message directly to every member. In a large cluster it is paced with the questions, and shares their packets.
    pub(crate) fn broadcast(&mut self, scope: ScopeId, message: ScopeMessage) {
        let outbox = if self.is_small() { &mut self.network.outbox } else { &mut self.network.questions.queued };
        outbox.push_to_all(self.members.active(), scope, message);
    }

    /// Sends a message to every member: directly in a small cluster, by gossip in a large one.
    pub(crate) fn publish(&mut self, scope: ScopeId, message: ScopeMessage) {
        if self.is_small() {
            self.send_to_all(scope, message);
        } else {
            self.spread(scope, message);
        }
    }

    /// Sends a step of an exchange, always over TCP.
    pub(crate) fn send_exchange(&mut self, to: Identity, scope: ScopeId, step: Exchange) {
        self.send_on_stream(to, scope, ScopeMessage::Exchange(step));
    }

    /// Sends a message over TCP, so that it arrives before the next step of an exchange.
    pub(crate) fn send_on_stream(&mut self, to: Identity, scope: ScopeId, message: ScopeMessage) {
        let mut frame = self.frame();
        self.stats.encode(&mut frame, &Message::Scope(scope));
        self.stats.encode(&mut frame, &Message::Scoped(message));
        self.send_frame(to, frame);
    }

    /// Sends a message at once in a datagram of its own, outside any batch.
    pub(crate) fn send_datagram(&mut self, to: SocketAddr, message: &Message) {
        let me = self.me();
        self.network.transmits.push(&mut self.network.codec, to, |codec, packet| {
            codec.extend(packet, &[]);
            encode_sender(packet, me);
            self.stats.encode(packet, message);
        });
    }

    /// Encrypts a finished packet and queues it as a datagram.
    pub(crate) fn transmit(&mut self, to: SocketAddr, packet: &[u8]) {
        self.network.transmits.push(&mut self.network.codec, to, |_, bytes| bytes.extend_from_slice(packet));
    }

    /// Starts a packet in `buffer`, with the header and the sender.
    pub(crate) fn begin_packet(&self, buffer: &mut Vec<u8>) {
        self.network.codec.begin(buffer, &[]);
        encode_sender(buffer, self.me());
    }

    /// Returns a new frame that has no messages yet.
    pub(crate) fn frame(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(256);
        self.begin_packet(&mut frame);
        frame
    }

    /// Sends a message in a frame of its own on this connection.
    pub(crate) fn send_on(&mut self, conn: ConnId, message: &Message) {
        let mut frame = self.frame();
        self.stats.encode(&mut frame, message);
        self.connections().send_on(conn, frame);
    }

    /// Sends a frame to a member.
    pub(crate) fn send_frame(&mut self, to: Identity, frame: Vec<u8>) {
        self.connections().send(to, frame);
        self.set_sweep_timer();
    }

    /// Schedules a [`sweep`](Self::sweep) if any connection may need one.
    pub(crate) fn schedule_sweep(&mut self) {
        if !self.network.sweep_set && !self.network.links.is_quiescent() {
            self.set_sweep_timer();
        }
    }

    fn set_sweep_timer(&mut self) {
        if !self.network.sweep_set {
            self.network.sweep_set = true;
            self.set_timer(SWEEP_INTERVAL, Wakeup::Stream, Timer::Sweep);
        }
    }

    /// Closes and returns the connections that are idle or whose handshake is overdue.
    pub(crate) fn sweep(&mut self) -> Vec<Ended> {
        self.network.sweep_set = false;
        let idle_max = if self.sites.fires(Site::CloseStream) { Duration::from_secs(1) } else { IDLE_TIMEOUT };
        self.connections().sweep(idle_max)
    }

    /// Schedules the next round of gossip, if rumours are left.
    pub(crate) fn schedule_gossip(&mut self) {
        self.network.gossip_set = !self.network.gossip.is_empty() && self.size() > 1;
        if self.network.gossip_set {
            self.set_timer(self.config.profile.gossip_interval(), Wakeup::Gossip, Timer::Gossip);
        }
    }

    /// Spreads a new record by gossip: piggybacked on other packets, and in packets of its own while rumours are queued.
    pub(crate) fn spread(&mut self, scope: ScopeId, message: ScopeMessage) {
        let members = self.size();
        if members == 1 {
            return;
        }
        let is_queued = self.network.gossip.add(scope, message, members, self.me().instance);
        // Without the rule, the rumour counts as heard from the start.
        if self.lacks(Rule::UnheardRumoursAreRepeated) {
            self.network.gossip.note_datagram();
        }
        if !is_queued {
            self.stats.gossip_dropped += 1;
            if self.network.gossip.is_full() {
                self.network.gossip_full = Some(self.now());
            }
        } else if !self.network.gossip_set {
            self.schedule_gossip();
        }
    }
}
