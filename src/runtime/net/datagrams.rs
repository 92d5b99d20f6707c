//! Reads the UDP socket. While the node can't keep up, small datagrams overtake large ones.
//!
//! In a large move, an overloaded node may need seconds for the asks that wait in its socket. A suspicion that waited behind them would be
//! refuted too late, and the node would be declared down with its states. The messages of failure detection travel alone, so their size
//! identifies them without decrypting anything.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use crate::logging::line;
use crate::proto::Time;
use crate::proto::packet::DATAGRAM_BYTES_MAX;
use crate::runtime::system::udp::UdpSocket;

/// The largest datagram that overtakes. An encrypted suspicion between IPv6 addresses has about 130 bytes.
const SMALL_BYTES_MAX: usize = 192;
/// How many large datagrams are set aside, 1.4 MB at most. It is less than the replay window, so they are still accepted later.
const BACKLOG_MAX: usize = 1_024;

/// The UDP socket, and the large datagrams that were set aside so that small ones could overtake them.
pub(crate) struct Datagrams {
    socket: UdpSocket,
    /// One byte longer than the largest valid datagram, so that a longer one is refused by its length.
    buffer: Vec<u8>,
    backlog: VecDeque<(SocketAddr, Box<[u8]>)>,
}

impl Datagrams {
    pub(crate) fn new(socket: UdpSocket) -> Self {
        Datagrams { socket, buffer: vec![0; DATAGRAM_BYTES_MAX + 1], backlog: VecDeque::new() }
    }

    pub(crate) fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.socket.try_send_to(bytes, to)
    }

    /// Resolves when there may be something to take.
    pub(crate) async fn ready(&self) {
        if self.backlog.is_empty() {
            // The next read reports any error.
            let _ = self.socket.readable().await;
        }
    }

    /// Handles up to `count_max` datagrams in order, for up to `time_max`. If the time runs out, it then spends as much again on the
    /// small ones that are waiting. Returns how many it has handled.
    pub(crate) fn take(
        &mut self,
        count_max: usize,
        time_max: Duration,
        clock: impl Fn() -> Time,
        mut handle: impl FnMut(Time, SocketAddr, &[u8]),
    ) -> usize {
        let mut taken = 0;
        let mut now = clock();
        let until = now + time_max;
        while now < until {
            if taken == count_max {
                return taken;
            } else if let Some((from, bytes)) = self.backlog.pop_front() {
                handle(now, from, &bytes);
            } else if let Some((from, length)) = self.receive() {
                handle(now, from, &self.buffer[..length]);
            } else {
                self.backlog.shrink_to_fit();
                return taken;
            }
            taken += 1;
            now = clock();
        }

        let until = now + time_max;
        while now < until
            && self.backlog.len() < BACKLOG_MAX
            && let Some((from, length)) = self.receive()
        {
            if length <= SMALL_BYTES_MAX {
                handle(now, from, &self.buffer[..length]);
                taken += 1;
            } else {
                self.backlog.push_back((from, self.buffer[..length].into()));
            }
            now = clock();
        }
        taken
    }

    /// Reads one datagram into the buffer. `recvmmsg` would need unsafe code. Kernel drops are not counted, because they are reported only
    /// in a control message that std does not read, and in a file that takes a millisecond to read.
    fn receive(&mut self) -> Option<(SocketAddr, usize)> {
        match self.socket.try_recv_from(&mut self.buffer) {
            Ok((length, from)) => {
                line!(NET, [from, length], trace!(%from, length, "datagram received"));
                Some((from, length))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            // An earlier datagram could not be delivered. The socket stays readable, so the next turn continues.
            Err(error) => {
                line!(NET, [error = error.to_string()], trace!(%error, "receiving a datagram failed"));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Sends numbered datagrams of these sizes, and returns the numbers in the order in which they are handled, if each takes `cost`.
    async fn handled_order(sizes: &[usize], cost: Duration) -> Vec<u8> {
        let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let to = socket.local_addr().unwrap();
        let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        for (number, size) in (0..).zip(sizes) {
            sender.send_to(&vec![number; *size], to).unwrap();
        }
        let mut datagrams = Datagrams::new(UdpSocket::Real(socket));
        let now = Cell::new(Time::ZERO);
        let mut order = Vec::new();
        while order.len() < sizes.len() {
            datagrams.ready().await;
            let handle = |_, _, bytes: &[u8]| {
                assert_eq!(bytes.len(), sizes[usize::from(bytes[0])]);
                order.push(bytes[0]);
                now.set(now.get() + cost);
            };
            datagrams.take(100, Duration::from_millis(5), || now.get(), handle);
        }
        order
    }

    /// Goal: a suspicion does not wait behind asks, and nothing is lost. Method: a small datagram behind large ones, on a node that keeps
    /// up and on one that does not.
    #[tokio::test]
    async fn small_datagrams_overtake_only_under_overload() {
        let sizes = [1_400, 1_400, 1_400, 1_400, SMALL_BYTES_MAX, 1_400];
        assert_eq!(handled_order(&sizes, Duration::ZERO).await, [0, 1, 2, 3, 4, 5]);
        assert_eq!(handled_order(&sizes, Duration::from_millis(5)).await, [0, 4, 1, 2, 3, 5]);
    }
}
