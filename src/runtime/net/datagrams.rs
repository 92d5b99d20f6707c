//! Reads the UDP socket. While the node can't keep up, small datagrams overtake large ones.
//!
//! In a large move, an overloaded node may need seconds for the asks that wait in its socket. A suspicion that waited behind them would be
//! refuted too late, and the node would be declared down with its states. The messages of failure detection travel alone, so their size
//! identifies them without decrypting anything. If the overload lasts, the oldest large datagrams are dropped, so that the socket is
//! still read.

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
/// A full backlog drops a datagram that has waited this long. A node that works through its backlog sooner only has a burst, and loses
/// nothing: it reads a full socket buffer of the default size before a suspicion ends.
const STALE_AFTER: Duration = Duration::from_millis(250);

/// A large datagram that was set aside.
struct Waiting {
    from: SocketAddr,
    bytes: Box<[u8]>,
    since: Time,
}

/// The UDP socket, and the large datagrams that were set aside so that small ones could overtake them.
pub(crate) struct Datagrams {
    socket: UdpSocket,
    /// One byte longer than the largest valid datagram, so that a longer one is refused by its length.
    buffer: Vec<u8>,
    backlog: VecDeque<Waiting>,
    dropped: u64,
}

impl Datagrams {
    pub(crate) fn new(socket: UdpSocket) -> Self {
        Datagrams { socket, buffer: vec![0; DATAGRAM_BYTES_MAX + 1], backlog: VecDeque::new(), dropped: 0 }
    }

    pub(crate) fn send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.socket.try_send_to(bytes, to)
    }

    /// Returns how many datagrams the backlog has dropped since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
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
            } else if let Some(waiting) = self.backlog.pop_front() {
                handle(now, waiting.from, &waiting.bytes);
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
            && self.can_set_aside(now)
            && let Some((from, length)) = self.receive()
        {
            if length <= SMALL_BYTES_MAX {
                handle(now, from, &self.buffer[..length]);
                taken += 1;
            } else {
                self.set_aside(Waiting { from, bytes: self.buffer[..length].into(), since: now });
            }
            now = clock();
        }
        taken
    }

    fn can_set_aside(&self, now: Time) -> bool {
        let is_stale = |oldest: &Waiting| now.since(oldest.since) >= STALE_AFTER;
        self.backlog.len() < BACKLOG_MAX || self.backlog.front().is_some_and(is_stale)
    }

    /// The oldest datagram makes room, because its sender is the likeliest to have repeated it already.
    fn set_aside(&mut self, waiting: Waiting) {
        if self.backlog.len() == BACKLOG_MAX {
            self.backlog.pop_front();
            self.dropped += 1;
        }
        self.backlog.push_back(waiting);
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

    /// A node that handles one large datagram in each turn.
    struct SlowNode {
        datagrams: Datagrams,
        sender: std::net::UdpSocket,
        now: Cell<Time>,
        cost: Duration,
        handled_sizes: Vec<usize>,
    }

    impl SlowNode {
        /// Returns a node that has got 50 large datagrams in each of 22 turns, which is more than its backlog holds.
        async fn flooded(cost: Duration) -> SlowNode {
            let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let sender = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
            sender.connect(socket.local_addr().unwrap()).unwrap();
            let datagrams = Datagrams::new(UdpSocket::Real(socket));
            let mut node = SlowNode { datagrams, sender, now: Cell::new(Time::ZERO), cost, handled_sizes: Vec::new() };
            for _ in 0..22 {
                node.send(50, SMALL_BYTES_MAX + 1).await;
                node.take_turn();
            }
            node
        }

        async fn send(&self, count: usize, size: usize) {
            for _ in 0..count {
                self.sender.send(&vec![0; size]).unwrap();
            }
            self.datagrams.socket.readable().await.unwrap();
        }

        fn take_turn(&mut self) {
            let handle = |_, _, bytes: &[u8]| {
                self.handled_sizes.push(bytes.len());
                self.now.set(self.now.get() + self.cost);
            };
            self.datagrams.take(100, self.cost, || self.now.get(), handle);
        }
    }

    /// Goal: a suspicion overtakes however long an overload lasts, and what is dropped for that is counted.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs loopback to deliver a datagram before `send` returns")]
    async fn a_small_datagram_overtakes_a_full_backlog() {
        let mut node = SlowNode::flooded(Duration::from_millis(20)).await;
        node.send(1, SMALL_BYTES_MAX).await;
        node.take_turn();
        assert_eq!(node.handled_sizes.last(), Some(&SMALL_BYTES_MAX));
        assert_eq!(node.datagrams.take_dropped(), 1_100 - 22 - 1_024);
        assert_eq!(node.datagrams.take_dropped(), 0);
    }

    /// Goal: a node that soon catches up with a burst loses none of it.
    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs loopback to deliver a datagram before `send` returns")]
    async fn a_burst_beyond_the_backlog_waits_in_the_socket() {
        let mut node = SlowNode::flooded(Duration::from_millis(1)).await;
        assert_eq!(node.datagrams.backlog.len(), BACKLOG_MAX);
        for _ in 0..1_100 {
            node.take_turn();
        }
        assert_eq!((node.handled_sizes.len(), node.datagrams.take_dropped()), (1_100, 0));
    }
}
