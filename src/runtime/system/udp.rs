//! The UDP socket of a node.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;

use super::simulation::{Port, Simulated};

/// Has the methods of tokio's type.
pub(crate) enum UdpSocket {
    Real(tokio::net::UdpSocket),
    Simulated(Simulated<dyn Port>),
}

impl UdpSocket {
    pub(crate) fn try_send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        match self {
            Self::Real(socket) => socket.try_send_to(bytes, to),
            Self::Simulated(port) => {
                port.send(bytes, to);
                Ok(bytes.len())
            }
        }
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Real(socket) => socket.readable().await,
            Self::Simulated(port) => poll_fn(|cx| port.poll_readable(cx).map(Ok)).await,
        }
    }

    pub(crate) fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        match self {
            Self::Real(socket) => socket.try_recv_from(buffer),
            Self::Simulated(port) => port.receive(buffer).ok_or_else(|| io::ErrorKind::WouldBlock.into()),
        }
    }
}
