//! A relay in front of a node, whose connections can be frozen.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::free_addr;

/// Forwards connections, and the datagrams of one other node, until it is dropped.
pub(crate) struct Relay {
    pub(crate) addr: SocketAddr,
    faults: Arc<Faults>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Faults {
    freeze: Notify,
    drops_packets: AtomicBool,
    cuts_left: AtomicUsize,
}

impl Relay {
    pub(crate) async fn to(node: SocketAddr) -> Relay {
        let addr = free_addr();
        let faults = Arc::<Faults>::default();
        let mut tasks = JoinSet::new();
        tasks.spawn(pass_datagrams(UdpSocket::bind(addr).await.unwrap(), node));
        tasks.spawn(pass_connections(TcpListener::bind(addr).await.unwrap(), node, faults.clone()));
        Relay { addr, faults, _tasks: tasks }
    }

    /// Stops forwarding on the open connections without closing them. New connections work.
    pub(crate) fn freeze(&self) {
        self.faults.freeze.notify_waiters();
    }

    /// Like [`freeze`](Self::freeze), but the node's packets are not even acknowledged, as if the peers had lost power.
    #[cfg(target_os = "linux")]
    pub(crate) fn vanish(&self) {
        self.faults.drops_packets.store(true, Ordering::SeqCst);
        self.freeze();
    }

    /// Closes each of the next `count` connections right after the node's first frame.
    pub(crate) fn cut_handshakes(&self, count: usize) {
        self.faults.cuts_left.store(count, Ordering::SeqCst);
    }
}

async fn pass_datagrams(socket: UdpSocket, node: SocketAddr) {
    let mut buffer = vec![0; 65_536];
    let mut other = None;
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        other = Some(from).filter(|from| *from != node).or(other);
        if let Some(to) = if from == node { other } else { Some(node) } {
            socket.send_to(&buffer[..length], to).await.ok();
        }
    }
}

async fn pass_connections(listener: TcpListener, node: SocketAddr, faults: Arc<Faults>) {
    let mut connections = JoinSet::new();
    while let Ok((mut near, _)) = listener.accept().await {
        let Ok(mut far) = TcpStream::connect(node).await else { continue };
        let is_cut = faults.cuts_left.load(Ordering::SeqCst) > 0;
        faults.cuts_left.fetch_sub(is_cut.into(), Ordering::SeqCst);
        let faults = faults.clone();
        connections.spawn(async move {
            if is_cut {
                return drop(cut_handshake(near, far).await);
            }
            tokio::select! {
                biased;
                () = faults.freeze.notified() => {}
                _ = copy_bidirectional(&mut near, &mut far) => return,
            }
            if faults.drops_packets.load(Ordering::SeqCst) {
                // A socket filter of one instruction, `ret #0`, accepts no packet.
                #[cfg(target_os = "linux")]
                socket2::SockRef::from(&far).attach_filter(&[socket2::SockFilter::new(6, 0, 0, 0)]).unwrap();
            }
            std::future::pending().await
        });
    }
}

/// Passes one frame each way and closes the connection.
async fn cut_handshake(mut near: TcpStream, mut far: TcpStream) -> std::io::Result<()> {
    far.write_all(&read_frame(&mut near).await?).await?;
    let answer = read_frame(&mut far).await?;
    // The frame and the FIN arrive in one segment.
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&near).set_tcp_cork(true)?;
    near.write_all(&answer).await?;
    near.shutdown().await
}

async fn read_frame(from: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let length = from.read_u32().await?;
    let mut frame = length.to_be_bytes().to_vec();
    from.take(length.into()).read_to_end(&mut frame).await?;
    Ok(frame)
}
