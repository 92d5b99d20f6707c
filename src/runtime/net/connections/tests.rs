//! Connections over real loopback sockets, without a protocol.

use std::assert_matches;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::Receiver;

use super::*;

const SOON: Duration = Duration::from_secs(20);

struct Bench {
    connections: Connections,
    inbox: Receiver<Inbound>,
    addr: SocketAddr,
}

impl Bench {
    async fn new(limits: Limits) -> Self {
        let (sender, inbox) = mpsc::channel(INBOX_MAX);
        let mut connections = Connections::new(&limits, sender);
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let addr = listener.local_addr().unwrap();
        connections.listen(super::TcpListener::Real(listener));
        Bench { connections, inbox, addr }
    }

    async fn inbound(&mut self) -> Inbound {
        timeout(SOON, self.inbox.recv()).await.expect("something arrives in time").unwrap()
    }

    /// Connects a peer, and returns its socket and the id of the accepted connection.
    async fn peer(&mut self) -> (TcpStream, Option<ConnId>) {
        let peer = TcpStream::connect(self.addr).await.unwrap();
        let Inbound::Accepted { stream, .. } = self.inbound().await else { panic!("not accepted") };
        (peer, self.connections.accept(stream))
    }
}

async fn read_all(mut peer: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    timeout(SOON, peer.read_to_end(&mut bytes)).await.expect("an end in time").unwrap();
    bytes
}

async fn until(expected: &str, is_so: impl Fn() -> bool) {
    let wait = async {
        while !is_so() {
            tokio::task::yield_now().await;
        }
    };
    timeout(SOON, wait).await.expect(expected);
}

#[tokio::test]
async fn two_nodes_exchange_frames_in_order() {
    let mut left = Bench::new(Limits::default()).await;
    let mut right = Bench::new(Limits::default()).await;
    let dialled = ConnId(1);
    left.connections.connect(dialled, right.addr);
    let Inbound::Accepted { stream, .. } = right.inbound().await else { panic!("not accepted") };
    let accepted = right.connections.accept(stream).unwrap();
    assert_matches!(left.inbound().await, Inbound::Connected(conn) if conn == dialled);
    for n in 0..300_u32 {
        left.connections.send(dialled, vec![1; n as usize]);
        right.connections.send(accepted, n.to_be_bytes().to_vec());
    }
    for n in 0..300_u32 {
        assert_matches!(right.inbound().await, Inbound::Frame(_, bytes) if bytes == vec![1; n as usize]);
        assert_matches!(left.inbound().await, Inbound::Frame(_, bytes) if bytes[..] == n.to_be_bytes());
    }
}

#[tokio::test]
async fn closing_sends_the_queue_and_reports_nothing() {
    let mut bench = Bench::new(Limits::default()).await;
    let (mut peer, conn) = bench.peer().await;
    let conn = conn.unwrap();
    // This side never reads these bytes, so a plain close would reset the connection.
    peer.write_all(&[0, 0]).await.unwrap();
    for _ in 0..8 {
        bench.connections.send(conn, vec![7; 1 << 20]);
    }
    bench.connections.close(conn);
    assert!(!bench.connections.is_open(conn));
    assert_eq!(read_all(peer).await.len(), 8 * ((1 << 20) + 4));
    assert!(bench.inbox.try_recv().is_err());
}

#[tokio::test]
async fn finishing_sends_what_is_queued_and_closes_the_port() {
    let mut bench = Bench::new(Limits::default()).await;
    let (peer, conn) = bench.peer().await;
    bench.connections.send(conn.unwrap(), vec![7; 1 << 20]);
    let reading = tokio::spawn(read_all(peer));
    bench.connections.finish(SOON, bench.inbox).await;
    assert_eq!(reading.await.unwrap().len(), (1 << 20) + 4);
    assert!(TcpStream::connect(bench.addr).await.is_err());
}

#[tokio::test]
async fn an_oversized_frame_closes_the_connection() {
    let mut bench = Bench::new(Limits::default()).await;
    let (mut peer, conn) = bench.peer().await;
    peer.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let Inbound::Closed(closed, Ending::Oversized(announced)) = bench.inbound().await else { panic!("not closed") };
    assert_eq!(Some(closed), conn);
    assert_eq!(announced, u32::from_be_bytes(*b"GET ") as usize);
}

#[tokio::test]
async fn a_large_frame_before_the_handshake_closes_the_connection() {
    let mut bench = Bench::new(Limits::default()).await;
    let (mut hasty, conn) = bench.peer().await;
    hasty.write_all(&(MAX_FRAME_BYTES as u32).to_be_bytes()).await.unwrap();
    let Inbound::Closed(closed, Ending::Oversized(announced)) = bench.inbound().await else { panic!("not closed") };
    assert_eq!((Some(closed), announced), (conn, MAX_FRAME_BYTES));

    let (mut polite, conn) = bench.peer().await;
    let conn = conn.unwrap();
    let mut bytes = Vec::new();
    frames::encode(&[1; 100], &mut bytes);
    frames::encode(&[2; 100_000], &mut bytes);
    polite.write_all(&bytes).await.unwrap();
    assert_matches!(bench.inbound().await, Inbound::Frame(_, bytes) if bytes.len() == 100);
    bench.connections.trust(conn);
    assert_matches!(bench.inbound().await, Inbound::Frame(_, bytes) if bytes.len() == 100_000);
}

#[tokio::test]
async fn an_unused_connection_closes_immediately() {
    let mut bench = Bench::new(Limits::default()).await;
    let (peer, conn) = bench.peer().await;
    bench.connections.close(conn.unwrap());
    assert!(read_all(peer).await.is_empty());
    until("its place is free", || Arc::strong_count(&bench.connections.slots) <= 1).await;
}

#[tokio::test]
async fn the_end_of_a_connection_is_reported_after_its_last_frame() {
    let mut bench = Bench::new(Limits::default()).await;
    let (mut peer, _) = bench.peer().await;
    peer.write_all(&[0, 0, 0, 1, 42, 0, 0]).await.unwrap();
    drop(peer);
    assert_matches!(bench.inbound().await, Inbound::Frame(_, bytes) if bytes[..] == [42]);
    assert_matches!(bench.inbound().await, Inbound::Closed(_, Ending::Lost(_)));
}

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_until_one_ends() {
    let mut bench = Bench::new(Limits { streams_max: 2, ..Limits::default() }).await;
    assert_eq!(bench.connections.accepted_max, 2 + 2 * HALF_OPEN_MAX);
    // Both ends of that many connections would exceed the usual limit of open files.
    bench.connections.accepted_max = 8;
    let (first, accepted) = bench.peer().await;
    assert!(accepted.is_some());
    let mut others = Vec::new();
    for _ in 1..bench.connections.accepted_max {
        let (peer, accepted) = bench.peer().await;
        assert!(accepted.is_some());
        others.push(peer);
    }
    let (third, accepted) = bench.peer().await;
    assert!(accepted.is_none());
    assert!(read_all(third).await.is_empty());
    drop(first);
    assert_matches!(bench.inbound().await, Inbound::Closed(..));
    timeout(SOON, async {
        while bench.peer().await.1.is_none() {
            tokio::task::yield_now().await;
        }
    })
    .await
    .expect("the slot is free again");
}

#[tokio::test]
async fn a_slow_reader_loses_its_connection() {
    let mut bench = Bench::new(Limits { stream_backlog_bytes_max: 10_000, ..Limits::default() }).await;
    let (_peer, conn) = bench.peer().await;
    let conn = conn.unwrap();
    for _ in 0..11 {
        bench.connections.send(conn, vec![0; 1_000]);
    }
    assert!(bench.connections.has_broken());
    assert_eq!(bench.connections.take_broken(), [conn]);
    assert!(!bench.connections.has_broken() && !bench.connections.is_open(conn));
}

#[tokio::test]
async fn a_closed_port_is_reported_as_refused() {
    let mut bench = Bench::new(Limits::default()).await;
    let nobody = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap().local_addr().unwrap();
    bench.connections.connect(ConnId(3), nobody);
    assert_matches!(bench.inbound().await, Inbound::Closed(ConnId(3), Ending::Refused));
}

#[tokio::test]
async fn a_reader_that_nobody_empties_slows_its_peer_and_loses_nothing() {
    let mut bench = Bench::new(Limits::default()).await;
    let (mut peer, conn) = bench.peer().await;
    bench.connections.trust(conn.unwrap());
    // Far more than the socket buffers and a full inbox hold.
    let frames = INBOX_MAX + 96;
    let length = |number| if number < INBOX_MAX { 1 + number } else { 1 << 20 };
    let sending = tokio::spawn(async move {
        for number in 0..frames {
            let mut frame = Vec::new();
            frames::encode(&vec![1; length(number)], &mut frame);
            peer.write_all(&frame).await.unwrap();
        }
        peer
    });
    until("a full inbox in time", || bench.inbox.len() >= INBOX_MAX).await;
    assert!(!sending.is_finished());
    for number in 0..frames {
        assert_matches!(bench.inbound().await, Inbound::Frame(_, bytes) if bytes.len() == length(number));
    }
    sending.await.unwrap();
}

/// Goal: connections survive a firewall that forgets idle ones after 350 seconds, as some clouds do. Method: read the keepalive time back
/// from the kernel.
#[tokio::test]
async fn the_kernel_keeps_idle_connections_alive() {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let stream = dial(listener.local_addr().unwrap()).await.unwrap();
    stream.prepare();
    let super::TcpStream::Real(stream) = &stream else { panic!("it is simulated") };
    let socket = SockRef::from(stream);
    assert!(socket.keepalive().unwrap());
    // Windows can set the time, but not report it.
    #[cfg(not(windows))]
    assert!(socket.tcp_keepalive_time().unwrap() * 2 < Duration::from_secs(350));
}

#[test]
fn accept_failures_are_logged_at_first_and_once_a_minute() {
    let mut shortage = AcceptFailures::default();
    let began = Instant::now();
    let mut warned = |after: &[u64]| {
        let at = after.iter().map(|millis| began + Duration::from_millis(*millis));
        at.map(|now| shortage.should_warn(now)).collect::<Vec<_>>()
    };
    assert_eq!(warned(&[0, 100, 200]), [true, false, false]);
    assert_eq!(warned(&[9_000, 9_100]), [true, false], "another one");
    let lasting: Vec<u64> = (9_200..129_200).step_by(100).collect();
    assert_eq!(warned(&lasting).into_iter().filter(|warned| *warned).count(), 2);
}
