//! The events that can happen to a node, as steps that are decoded from arbitrary bytes.
//!
//! Steps are encoded with postcard, like messages. Recorded traffic can therefore be stored as a corpus, and changing a byte gives
//! either another valid message or one step fewer.

use std::net::SocketAddr;

use haulout::proto::wire::Message;
use haulout::proto::{Identity, InstanceId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Further steps are ignored, to keep each input cheap.
const STEPS_MAX: usize = 96;

/// One thing that happens to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    /// A datagram of arbitrary bytes arrives.
    Noise(Vec<u8>),
    /// A datagram arrives that appears to come from this peer: its SWIM part, its messages, and arbitrary trailing bytes.
    Datagram { from: u8, swim: Vec<u8>, messages: Vec<Message>, noise: Vec<u8> },
    /// An incoming connection is accepted.
    Accepted,
    /// The connection with this index among the open ones is established.
    Connected(u8),
    /// The connection with this index is refused.
    Refused(u8),
    /// The connection with this index is closed.
    Closed(u8),
    /// A frame of arbitrary bytes arrives on a connection.
    NoiseFrame { stream: u8, bytes: Vec<u8> },
    /// A frame arrives that appears to come from this peer.
    Frame { stream: u8, from: u8, messages: Vec<Message>, noise: Vec<u8> },
    /// The seeds resolve to this many peers.
    Seeds(u8),
    /// The run with this index among the active ones reports an event.
    Child { run: u8, report: Report },
    /// A user starts a child.
    Start { child: u8, args: u16 },
    /// A user replaces a child's spec.
    Update { child: u8, args: u16 },
    /// A user terminates a child.
    Terminate(u8),
    /// A user lists all children.
    List,
    /// A user waits for a child.
    Await(u8),
    /// The user cancels the command issued this many commands ago.
    Cancel(u8),
    /// A user makes the node leave, with this timeout in milliseconds.
    Leave(u16),
    /// This many milliseconds pass.
    Wait(u16),
    /// The process is paused for this many milliseconds.
    Pause(u16),
    /// A datagram arrives in which only the header and trailer are valid for this peer.
    MalformedDatagram { from: u8, bytes: Vec<u8> },
    /// The datagram that arrived this many datagrams ago is replayed twice.
    Repeat(u8),
}

/// What a child does.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Report {
    Started,
    Declined,
    Succeeded,
    Failed,
    Panicked,
}

/// Decodes steps, skipping bytes that do not decode.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Vec<T> {
    let mut steps = Vec::new();
    let mut rest = bytes;
    while !rest.is_empty() && steps.len() < STEPS_MAX {
        match postcard::take_from_bytes(rest) {
            Ok((step, after)) => {
                steps.push(step);
                rest = after;
            }
            Err(_) => rest = &rest[1..],
        }
    }
    steps
}

/// Encodes steps.
pub fn write<T: Serialize>(steps: &[T]) -> Vec<u8> {
    steps
        .iter()
        .take(STEPS_MAX)
        .fold(Vec::new(), |bytes, step| postcard::serialize_with_flavor(step, bytes).expect("a step"))
}

/// Returns the identity of a peer. Peers are numbered like the simulator's nodes: 0 is the node itself, 8 is a newer instance at its
/// address, and so on.
pub fn identity(peer: u8) -> Identity {
    let place = peer % 8 + 1;
    let addr = SocketAddr::from(([10, 0, 0, place], 7946));
    Identity { addr, bump: 0, instance: InstanceId::new(u64::from(peer) + 1) }
}
