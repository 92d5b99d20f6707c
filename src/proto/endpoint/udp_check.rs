//! Datagrams that test whether UDP passes between two hosts, for joining nodes and for `haulout doctor`.
//!
//! The asking side needs the keys of the cluster but does not become a member: as one, it would be given children and be missed
//! afterwards. It learns no more than it needs, and an answer is never longer than its question.

use std::net::SocketAddr;

use crate::base::rate_limit::TokenBucket;
use crate::proto::context::Context;
use crate::proto::packet::Packet;
use crate::proto::wire::{Message, encode, encode_sender};
use crate::proto::{Identity, Time};

/// Answers per second. Enough for a thousand nodes that start at once, while forged questions cost at most 1 % of a core.
const PER_SECOND_MAX: usize = 4_096;
/// Makes a question at least as long as its answer.
const PADDING: [u8; 32] = [0; 32];

/// Answers the checks of others, at a limited rate.
#[derive(Debug)]
pub(crate) struct UdpResponder {
    answers: TokenBucket,
}

impl UdpResponder {
    pub(crate) fn new(now: Time) -> Self {
        UdpResponder { answers: TokenBucket::per_second(PER_SECOND_MAX, now) }
    }

    /// Answers to the source address with as many bytes as the question has. That tests this size without amplifying.
    pub(crate) fn answer(&mut self, cx: &mut Context, from: SocketAddr, number: u64, question: &Packet<'_>) {
        let mut answer = Vec::new();
        cx.codec().begin(&mut answer, &[]);
        let room = answer.len() + question.from.map_or(0, sender_bytes) + question.messages.len();
        encode_sender(&mut answer, cx.me());
        encode(&mut answer, &Message::Examined(number, cx.wall_ms()));

        if answer.len() > room {
            cx.count().refused_malformed += 1;
        } else if !self.answers.allows(cx.now()) {
            cx.count().refused_limit += 1;
        } else {
            answer.resize(room, 0);
            cx.count().examinations += 1;
            cx.transmit(from, &answer);
        }
    }

    /// Sends a datagram to a visiting node, which learns from it that it can receive unsolicited UDP.
    pub(crate) fn call_back(&mut self, cx: &mut Context, visitor: Identity, number: u64) {
        if visitor.addr != cx.me().addr && self.answers.allows(cx.now()) {
            cx.send_datagram(visitor.addr, &Message::Examined(number, cx.wall_ms()));
        }
    }
}

/// Asks a node to send `number` back.
pub(crate) fn ask(cx: &mut Context, to: SocketAddr, number: u64) {
    let mut question = Vec::new();
    cx.begin_packet(&mut question);
    encode(&mut question, &Message::Examine(number));
    question.extend_from_slice(&PADDING);
    cx.transmit(to, &question);
}

fn sender_bytes(sender: Identity) -> usize {
    let mut bytes = Vec::new();
    encode_sender(&mut bytes, sender);
    bytes.len()
}
