//! TCP listeners and streams, and their socket options.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::tcp::{ReadHalf, WriteHalf};

use super::simulation::{self, Port, Simulated};

/// How long a connection is idle before the kernel sends a keepalive. Some firewalls forget idle connections after 350 seconds, and two
/// keepalives fit into that time.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(150);

/// The kernel probes an accepted connection after this long without a packet. A live caller pings more often.
const PROBE_AFTER: Duration = Duration::from_secs(5);

pub(crate) enum TcpListener {
    Real(tokio::net::TcpListener),
    Simulated(Simulated<dyn Port>),
}

impl TcpListener {
    pub(crate) async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Real(listener) => listener.accept().await.map(|(stream, from)| (Stream::Real(stream), from)),
            Self::Simulated(port) => {
                let stream = poll_fn(|cx| port.poll_accept(cx).map(TcpStream::Simulated)).await;
                stream.peer_addr().map(|from| (stream, from))
            }
        }
    }
}

/// A stream or one of its halves.
#[derive(Debug)]
pub(crate) enum Stream<R> {
    Real(R),
    Simulated(Simulated<dyn simulation::Stream>),
}

pub(crate) type TcpStream = Stream<tokio::net::TcpStream>;

/// A stream on its way from one tokio runtime to another.
pub(crate) type DetachedStream = Stream<std::net::TcpStream>;

impl TcpStream {
    pub(crate) async fn connect(to: SocketAddr) -> io::Result<Self> {
        match simulation::current().map(|system| system.connect(to)) {
            Some(stream) => poll_fn(|cx| stream.poll_connected(cx)).await.map(|()| Self::Simulated(stream)),
            None => tokio::net::TcpStream::connect(to).await.map(Self::Real),
        }
    }

    /// Sets the socket options. The connection works without them, so errors are ignored.
    pub(crate) fn prepare(&self) {
        let Self::Real(stream) = self else { return };
        // Frames are already coalesced, so the kernel need not wait for more.
        let _ = stream.set_nodelay(true);
        let _ = SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.local_addr(),
            Self::Simulated(stream) => Ok(stream.local_addr()),
        }
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Real(stream) => stream.peer_addr(),
            Self::Simulated(stream) => Ok(stream.peer_addr()),
        }
    }

    pub(crate) fn split(&mut self) -> (Stream<ReadHalf<'_>>, Stream<WriteHalf<'_>>) {
        match self {
            Self::Real(stream) => {
                let (reader, writer) = stream.split();
                (Stream::Real(reader), Stream::Real(writer))
            }
            Self::Simulated(stream) => (Stream::Simulated(stream.clone()), Stream::Simulated(stream.clone())),
        }
    }

    pub(crate) fn detach(self) -> io::Result<DetachedStream> {
        match self {
            Self::Real(stream) => stream.into_std().map(Stream::Real),
            Self::Simulated(stream) => Ok(Stream::Simulated(stream)),
        }
    }
}

impl DetachedStream {
    /// Registers the stream with the current tokio runtime.
    pub(crate) fn attach(self) -> io::Result<TcpStream> {
        match self {
            Self::Real(stream) => tokio::net::TcpStream::from_std(stream).map(Stream::Real),
            Self::Simulated(stream) => Ok(Stream::Simulated(stream)),
        }
    }

    /// Makes the kernel close an accepted connection whose peer has vanished. If the peer is only busy, its kernel answers the probes.
    ///
    /// Keepalives cover an idle connection. With data in flight, a member replaces the connection itself; a client that has vanished
    /// can't, so it has 10 s to accept more of it.
    pub(crate) fn expect_keepalives(&self, is_client: bool) {
        let stream = match self {
            Self::Real(stream) => stream,
            Self::Simulated(stream) => {
                stream.keep_alive(PROBE_AFTER);
                return;
            }
        };

        let socket = SockRef::from(stream);
        let keepalive = TcpKeepalive::new().with_time(PROBE_AFTER);
        #[cfg(any(target_os = "linux", target_os = "android", target_os = "macos", target_os = "freebsd"))]
        let keepalive = keepalive.with_interval(Duration::from_secs(1)).with_retries(5);
        // The connection works without either option, so errors are ignored.
        let _ = socket.set_tcp_keepalive(&keepalive);
        if is_client {
            #[cfg(any(target_os = "linux", target_os = "android"))]
            let _ = socket.set_tcp_user_timeout(Some(2 * PROBE_AFTER));
        }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Stream<R> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Simulated(stream) => stream.poll_read(cx, buffer),
        }
    }
}

impl<R: AsyncWrite + Unpin> AsyncWrite for Stream<R> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Simulated(stream) => stream.poll_write(cx, &[IoSlice::new(bytes)]),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_write_vectored(cx, parts),
            Self::Simulated(stream) => stream.poll_write(cx, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Real(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Simulated(stream) => {
                stream.shut_down();
                Poll::Ready(Ok(()))
            }
        }
    }
}
