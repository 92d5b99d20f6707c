//! A TCP proxy on loopback that makes the link to the database slow or unreliable.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

/// The proxy ends with the runtime of its test.
#[derive(Default)]
pub(super) struct Proxy {
    pub(super) port: u16,
    /// The port to which new connections lead.
    target: AtomicU16,
    /// How many connections it has accepted, which is the number of the next one.
    pub(super) accepted: AtomicU64,
    /// Connections with a lower number carry nothing, and neither side learns that the other has closed.
    dead_below: AtomicU64,
    /// Connections with a lower number are closed.
    closed_below: AtomicU64,
    /// New connections are closed at once.
    pub(super) refuses: AtomicBool,
    /// A pause before it forwards each piece of up to 16 kB.
    pub(super) pause_ms: AtomicU64,
    /// A pause before it connects to the server.
    pub(super) accept_ms: AtomicU64,
    /// Whether it holds back the end of each answer for a moment, and counts the requests that come meanwhile. It needs plain text.
    pub(super) delays_ready: AtomicBool,
    /// How many requests were sent before the answer to the last one had ended.
    pub(super) overlaps: AtomicU64,
}

impl Proxy {
    pub(super) fn to(server: &str) -> Arc<Proxy> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(64).unwrap();
        let proxy = Arc::new(Proxy { port: listener.local_addr().unwrap().port(), ..Proxy::default() });
        proxy.point_to(server);
        let own = proxy.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(own.clone().serve(own.accepted.fetch_add(1, Relaxed), near, own.target.load(Relaxed)));
            }
        });
        proxy
    }

    pub(super) fn point_to(&self, server: &str) {
        self.target.store(super::port(server), Relaxed);
    }

    /// Kills all connections, also those that are opened before [`Proxy::end_outage`].
    pub(super) fn begin_outage(&self) {
        self.dead_below.store(u64::MAX, Relaxed);
    }

    /// Only new connections work after this.
    pub(super) fn end_outage(&self) {
        self.dead_below.store(self.accepted.load(Relaxed), Relaxed);
    }

    pub(super) fn close_all(&self) {
        self.closed_below.store(self.accepted.load(Relaxed), Relaxed);
    }

    async fn serve(self: Arc<Self>, number: u64, mut near: TcpStream, server: u16) {
        if self.refuses.load(Relaxed) {
            return;
        }
        sleep(Duration::from_millis(self.accept_ms.load(Relaxed))).await;
        self.hang_if_dead(number).await;
        let mut far = TcpStream::connect(("127.0.0.1", server)).await.unwrap();
        let _ = (near.set_nodelay(true), far.set_nodelay(true));
        if self.delays_ready.load(Relaxed) {
            let _ = self.count_overlaps(near, far).await;
            return;
        }
        let near = near.split();
        let far = far.split();
        let closed = async {
            while number >= self.closed_below.load(Relaxed) {
                sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            () = closed => {}
            () = self.forward(number, near.0, far.1) => {}
            () = self.forward(number, far.0, near.1) => {}
        }
    }

    async fn count_overlaps(&self, mut near: TcpStream, mut far: TcpStream) -> std::io::Result<()> {
        const READY_WHILE_IDLE: &[u8] = b"Z\0\0\0\x05I";
        let mut request = vec![0; 1 << 20];
        let mut answer = vec![0; 1 << 20];
        let mut client_messages = ClientMessages::new();
        loop {
            tokio::select! {
                len = near.read(&mut request) => {
                    let bytes = &request[..len?];
                    if bytes.is_empty() {
                        return Ok(());
                    }
                    let syncs = client_messages.count_syncs(bytes);
                    self.overlaps.fetch_add(syncs.saturating_sub(1), Relaxed);
                    far.write_all(bytes).await?;
                }
                len = far.read(&mut answer) => {
                    let bytes = &answer[..len?];
                    if bytes.is_empty() {
                        return Ok(());
                    }
                    let Some(before) = bytes.strip_suffix(READY_WHILE_IDLE) else {
                        near.write_all(bytes).await?;
                        continue;
                    };
                    near.write_all(before).await?;
                    if timeout(Duration::from_millis(20), near.peek(&mut [0])).await.is_ok() {
                        self.overlaps.fetch_add(1, Relaxed);
                    }
                    near.write_all(READY_WHILE_IDLE).await?;
                }
            }
        }
    }

    async fn hang_if_dead(&self, number: u64) {
        if number < self.dead_below.load(Relaxed) {
            std::future::pending::<()>().await;
        }
    }

    async fn forward(&self, number: u64, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) {
        let mut buffer = vec![0; 16 << 10];
        loop {
            let len = from.read(&mut buffer).await.unwrap_or(0);
            if let pause @ 1.. = self.pause_ms.load(Relaxed) {
                sleep(Duration::from_millis(pause)).await;
            }
            self.hang_if_dead(number).await;
            if len == 0 || to.write_all(&buffer[..len]).await.is_err() {
                return;
            }
        }
    }
}

/// Splits the bytes from a client into messages. A search for the bytes of a Sync would not do, because parameters can contain those bytes.
struct ClientMessages {
    /// The beginning of a message whose end has not arrived.
    unfinished: Vec<u8>,
}

impl ClientMessages {
    fn new() -> ClientMessages {
        // Only the startup message has no type. With this byte in front, it has the same form as the other messages.
        ClientMessages { unfinished: vec![0] }
    }

    /// Returns how many Sync messages end in the next bytes from the client.
    fn count_syncs(&mut self, bytes: &[u8]) -> u64 {
        self.unfinished.extend(bytes);
        let mut syncs = 0;
        while let Some(&[kind, len @ ..]) = self.unfinished.first_chunk::<5>() {
            // The length counts its own four bytes, but not the type.
            let message_len = 1 + u32::from_be_bytes(len) as usize;
            if self.unfinished.len() < message_len {
                break;
            }
            self.unfinished.drain(..message_len);
            if kind == b'S' {
                syncs += 1;
            }
        }
        syncs
    }
}

#[test]
fn only_whole_messages_count_as_syncs() {
    const STARTUP: &[u8] = b"\0\0\0\x09\0\x03\0\0\0";
    const SYNC: &[u8] = b"S\0\0\0\x04";
    // A statement has these bytes if the random id of the store ends in `S`, because the length of the next parameter is 4.
    const BIND: &[u8] = b"B\0\0\0\x09S\0\0\0\x04";
    let bytes = [STARTUP, BIND, SYNC, BIND, SYNC].concat();
    for chunk_len in 1..=bytes.len() {
        let mut messages = ClientMessages::new();
        let syncs: u64 = bytes.chunks(chunk_len).map(|chunk| messages.count_syncs(chunk)).sum();
        assert_eq!(syncs, 2, "in chunks of {chunk_len} bytes");
    }
}
