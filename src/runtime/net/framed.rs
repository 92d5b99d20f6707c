//! A framed TCP connection for code that has no protocol loop: clients and the doctor.

use std::io;
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::runtime::net::connections;
use crate::runtime::net::frames::{self, Decoder};
use crate::runtime::system::tcp::{DetachedStream, TcpStream};

/// Sends and receives one frame at a time.
pub(crate) struct FramedConnection {
    stream: TcpStream,
    decoder: Decoder,
}

impl FramedConnection {
    pub(crate) async fn dial(to: SocketAddr) -> io::Result<Self> {
        let stream = connections::dial(to).await?;
        stream.prepare();
        Ok(FramedConnection { stream, decoder: Decoder::trusted() })
    }

    /// Wraps a connection from an untrusted peer.
    #[cfg(feature = "doctor")]
    pub(crate) fn accepted(stream: tokio::net::TcpStream) -> Self {
        FramedConnection { stream: TcpStream::Real(stream), decoder: Decoder::untrusted() }
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.stream.local_addr()
    }

    /// Returns the socket and the bytes that were read after the last frame.
    pub(crate) fn into_parts(self) -> io::Result<(DetachedStream, BytesMut)> {
        Ok((self.stream.detach()?, self.decoder.into_rest()))
    }

    pub(crate) async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::new();
        frames::encode(frame, &mut bytes);
        self.stream.write_all(&bytes).await
    }

    /// Returns the next frame, or `None` if the peer has closed the connection.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Bytes>> {
        loop {
            match self.decoder.next() {
                Ok(Some(frame)) => return Ok(Some(frame)),
                Ok(None) => {}
                Err(oversized) => {
                    let text = format!("it announced a frame of {} bytes", oversized.announced);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, text));
                }
            }
            if self.stream.read_buf(self.decoder.buffer()).await? == 0 {
                return Ok(None);
            }
        }
    }
}
