//! The doctor's network endpoint: the node's sockets and keys, and the UDP probes in flight.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Mutex;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Check, Finding, Outcome};
use crate::base::postcard_writer::append;
use crate::config::Config;
use crate::error::StartNodeError;
use crate::proto::packet::{Binding, Codec, DATAGRAM_BYTES_MAX, Refused, Sender, StreamNonce};
use crate::proto::wire::{Message, encode_sender};
use crate::proto::{Identity, InstanceId};
use crate::runtime::driver::launch;
use crate::runtime::net::keyring;
use crate::runtime::sync::lock;
use crate::runtime::system::clock::{self, Clock};
use crate::runtime::system::random::random;
use crate::runtime::system::sockets;

/// The round-trip timeout of a datagram: enough for the other side of the world and a slow host.
const ANSWER_MAX: Duration = Duration::from_millis(500);

/// The smallest probe. No answer is longer, whatever addresses and numbers it contains.
pub(super) const QUESTION_BYTES_MIN: usize = 128;

/// Sends and receives packets in the name of the configured node.
pub(super) struct Endpoint {
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) datagrams: UdpSocket,
    /// Whether the sockets are bound to the node's own port, so that others can examine it.
    pub(super) has_port: bool,
    me: Identity,
    bound: SocketAddr,
    codec: Mutex<Codec>,
    questions: Mutex<Questions>,
    clock: Clock,
}

/// The UDP probes in flight.
struct Questions {
    next: u64,
    /// Each sender receives the peer's wall-clock time.
    open: BTreeMap<u64, oneshot::Sender<u64>>,
}

/// The result of a UDP probe.
pub(super) struct Answer {
    pub(super) round_trip: Duration,
    /// How far the peer's clock is ahead, in milliseconds, accurate to the round-trip time.
    pub(super) ahead_ms: i128,
}

impl Endpoint {
    /// Binds the node's port. If that is in use, binds another one and returns no listener.
    pub(super) fn open(mut config: Config) -> Result<(Endpoint, Option<TcpListener>), StartNodeError> {
        config.check()?;
        keyring::load(&mut config.security)?;
        Handle::try_current().map_err(|_| StartNodeError::NoRuntime)?;

        let open = |bind| sockets::open(bind, config.limits.datagram_buffer_bytes);
        let (opened, has_port) = match open(config.bind) {
            Err(StartNodeError::AddressInUse { .. }) => (open(SocketAddr::new(config.bind.ip(), 0))?, false),
            opened => (opened?, true),
        };
        let bound = if has_port { opened.addr } else { config.bind };
        let addr = launch::advertised(config.advertise, bound)?;

        let instance = InstanceId::new(u64::from_be_bytes(random()?));
        let sender = Sender { instance, salt: random()? };
        let codec = Codec::keyed(&config.cluster, config.security.keys().unwrap_or_default(), sender);
        let datagrams = UdpSocket::from_std(opened.datagrams);
        let questions = Questions { next: u64::from_be_bytes(random()?), open: BTreeMap::new() };
        let endpoint = Endpoint {
            name: config.name.unwrap_or_else(|| addr.to_string()),
            cluster: config.cluster,
            datagrams: datagrams.map_err(|source| StartNodeError::Bind { addr: bound, source })?,
            has_port,
            me: Identity { addr, bump: 0, instance },
            bound,
            codec: Mutex::new(codec),
            questions: Mutex::new(questions),
            clock: Clock::start(),
        };
        Ok((endpoint, has_port.then_some(opened.listener)))
    }

    /// Returns the advertised address.
    pub(super) fn addr(&self) -> SocketAddr {
        self.me.addr
    }

    pub(super) fn describe(&self) -> Finding {
        let bound = self.bound;
        let addr = self.me.addr;
        let name = &self.name;
        if self.has_port {
            let detail = format!("{bound} is free for TCP and UDP, and advertised as {addr} by {name:?}");
            Finding::here(Check::Address, Outcome::Passed, detail)
        } else {
            let detail = format!(
                "{bound} is in use, as it is while the node runs: only outgoing traffic is examined. For traffic to \
                 this node, run the check on another one"
            );
            Finding::here(Check::Address, Outcome::Skipped, detail)
        }
    }

    /// Builds a packet with one message, padded to `bytes`.
    pub(super) fn packet(&self, message: &impl Serialize, bytes: usize, binding: Binding) -> Vec<u8> {
        let mut codec = lock(&self.codec);
        let mut packet = Vec::new();
        codec.begin(&mut packet, &[]);
        encode_sender(&mut packet, self.me);
        append(&mut packet, message);
        packet.resize(packet.len().max(bytes.saturating_sub(codec.end_bytes())), 0);
        codec.seal(&mut packet, 0, binding);
        packet
    }

    /// Returns the sender of a packet and its message. Handshake frames are also read if they come from another cluster.
    pub(super) fn read<T: DeserializeOwned>(&self, packet: &[u8], binding: Binding) -> Result<(Identity, T), Refused> {
        let codec = lock(&self.codec);
        let mut opened = Vec::new();
        let packet = match binding {
            Binding::Hello | Binding::Welcome(_) => codec.open_foreign(packet, binding, &mut opened)?,
            _ => codec.open(packet, binding, &mut opened)?,
        };
        let (message, _) = postcard::take_from_bytes(packet.messages).map_err(|_| Refused::Malformed)?;
        Ok((packet.from.ok_or(Refused::Malformed)?, message))
    }

    /// Generates the nonce that binds frames to one connection.
    pub(super) fn stream_nonce(&self) -> StreamNonce {
        // `open` has shown that random numbers are available.
        random().unwrap_or_default()
    }

    /// Sends datagrams of the given size, one at a time, until one is answered by a datagram of the same size.
    ///
    /// # Errors
    /// The system's error for the last send.
    pub(super) async fn ask(&self, to: SocketAddr, bytes: usize, attempts: usize) -> io::Result<Option<Answer>> {
        debug_assert!((QUESTION_BYTES_MIN..=DATAGRAM_BYTES_MAX).contains(&bytes));
        let mut sent = Ok(None);
        for _ in 0..attempts {
            let (number, answer) = self.begin_question();
            let question = self.packet(&Message::Examine(number), bytes, Binding::Datagram);
            let asked = self.clock.now();
            let asked_ms = clock::wall_ms();
            sent = self.datagrams.send_to(&question, to).await.map(|_| None);
            let answer = timeout(ANSWER_MAX, answer).await;
            lock(&self.questions).open.remove(&number);
            if let Ok(Ok(wall_ms)) = answer {
                let round_trip = self.clock.now().since(asked);
                let halfway_ms = i128::from(asked_ms) + round_trip.as_millis() as i128 / 2;
                return Ok(Some(Answer { round_trip, ahead_ms: i128::from(wall_ms) - halfway_ms }));
            }
        }
        sent
    }

    fn begin_question(&self) -> (u64, oneshot::Receiver<u64>) {
        let (answered, answer) = oneshot::channel();
        let mut questions = lock(&self.questions);
        let number = questions.next;
        questions.next = number.wrapping_add(1);
        questions.open.insert(number, answered);
        (number, answer)
    }

    /// Handles a datagram, and returns the answer to send.
    pub(super) fn take_datagram(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        match self.read(bytes, Binding::Datagram).ok()? {
            (_, Message::Examine(number)) if bytes.len() >= QUESTION_BYTES_MIN => {
                let answer = Message::Examined(number, clock::wall_ms());
                Some(self.packet(&answer, bytes.len(), Binding::Datagram))
            }
            (_, Message::Examined(number, wall_ms)) => {
                let answered = lock(&self.questions).open.remove(&number)?;
                // Fails only if the answer came too late.
                let _ = answered.send(wall_ms);
                None
            }
            _ => None,
        }
    }
}
