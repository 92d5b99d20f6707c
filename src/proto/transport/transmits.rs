//! The queue of outgoing datagrams.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::ops::Range;

use crate::proto::packet::{Binding, Codec};
use crate::proto::{Stats, Transmit};

/// Encrypted datagrams, stored in one buffer that is reused.
#[derive(Debug, Default)]
pub(crate) struct Transmits {
    bytes: Vec<u8>,
    queue: VecDeque<(SocketAddr, Range<usize>)>,
}

impl Transmits {
    /// Returns whether all datagrams have been taken, and frees their buffer for reuse if so.
    pub(crate) fn recycle(&mut self) -> bool {
        if self.queue.is_empty() {
            self.bytes.clear();
        }
        self.queue.is_empty()
    }

    /// Encrypts and queues the packet that `write` appends.
    pub(crate) fn push(&mut self, codec: &mut Codec, to: SocketAddr, write: impl FnOnce(&Codec, &mut Vec<u8>)) {
        let start = self.bytes.len();
        write(codec, &mut self.bytes);
        codec.seal(&mut self.bytes, start, Binding::Datagram);
        self.queue.push_back((to, start..self.bytes.len()));
    }

    pub(crate) fn pop(&mut self, stats: &mut Stats) -> Option<Transmit<'_>> {
        let (to, range) = self.queue.pop_front()?;
        stats.datagrams_sent += 1;
        stats.datagram_bytes_sent += range.len() as u64;
        Some(Transmit { to, bytes: &self.bytes[range] })
    }
}
