//! A stream without a protocol loop, frame by frame.

use std::io;
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::runtime::net::connections;
use crate::runtime::net::frames::{self, Decoder};

/// See the module.
pub(crate) struct FramedConnection {
    stream: TcpStream,
    decoder: Decoder,
}

impl FramedConnection {
    pub(crate) async fn dial(to: SocketAddr) -> io::Result<Self> {
        let stream = connections::dial(to).await?;
        connections::prepare(&stream);
        Ok(FramedConnection { stream, decoder: Decoder::trusted() })
    }

    /// Of somebody who may be anybody.
    #[cfg(feature = "doctor")]
    pub(crate) fn accepted(stream: TcpStream) -> Self {
        FramedConnection { stream, decoder: Decoder::untrusted() }
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.stream.local_addr()
    }

    /// The stream, and what was read of it behind the last frame.
    pub(crate) fn into_parts(self) -> io::Result<(std::net::TcpStream, BytesMut)> {
        Ok((self.stream.into_std()?, self.decoder.into_rest()))
    }

    pub(crate) async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::new();
        frames::encode(frame, &mut bytes);
        self.stream.write_all(&bytes).await
    }

    /// The next frame; `None` where the other end has said all.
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
