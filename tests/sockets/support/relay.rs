//! A relay in front of a node, whose connections can be frozen.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::free_addr;

/// Passes connections, and the datagrams of one other node, until it is dropped.
pub(crate) struct Relay {
    pub(crate) addr: SocketAddr,
    freeze: Arc<Notify>,
    _tasks: JoinSet<()>,
}

impl Relay {
    pub(crate) async fn to(node: SocketAddr) -> Relay {
        let (addr, freeze, mut tasks) = (free_addr(), Arc::new(Notify::new()), JoinSet::new());
        tasks.spawn(pass_datagrams(UdpSocket::bind(addr).await.unwrap(), node));
        tasks.spawn(pass_connections(TcpListener::bind(addr).await.unwrap(), node, freeze.clone()));
        Relay { addr, freeze, _tasks: tasks }
    }

    /// The connections that are open now stay open, and carry nothing any more. New ones work.
    pub(crate) fn freeze(&self) {
        self.freeze.notify_waiters();
    }
}

async fn pass_datagrams(socket: UdpSocket, node: SocketAddr) {
    let (mut buffer, mut other) = (vec![0; 65_536], None);
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        other = Some(from).filter(|from| *from != node).or(other);
        if let Some(to) = if from == node { other } else { Some(node) } {
            socket.send_to(&buffer[..length], to).await.ok();
        }
    }
}

async fn pass_connections(listener: TcpListener, node: SocketAddr, freeze: Arc<Notify>) {
    let mut connections = JoinSet::new();
    while let Ok((mut near, _)) = listener.accept().await {
        let Ok(mut far) = TcpStream::connect(node).await else { continue };
        let freeze = freeze.clone();
        connections.spawn(async move {
            tokio::select! {
                biased;
                () = freeze.notified() => std::future::pending().await,
                _ = copy_bidirectional(&mut near, &mut far) => {}
            }
        });
    }
}
