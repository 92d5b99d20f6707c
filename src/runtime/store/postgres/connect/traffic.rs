//! Watches the bytes of a socket, to tell a slow transfer from a silent connection.
//!
//! tokio-postgres shows nothing between a request and its answer, and a large state may take longer than any fixed timeout. So the socket
//! is wrapped, and records when bytes last moved. The same wrapper finds the process id in the login, and feeds the [`ErrorGate`].

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::error_gate::ErrorGate;
use crate::runtime::sync::lock;

/// The end of an upload is still in the buffers of proxies and of the server when its last byte is written. It counts as moving for as
/// long again as it has taken, up to this limit.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);

/// A server's messages during a login take about 1 kB.
const GREETING_BYTES_MAX: usize = 16 << 10;

/// The type and the length of BackendKeyData. The process id follows.
const KEY_DATA: &[u8] = b"K\0\0\0\x0c";
/// The message that ends a login.
const READY_FOR_QUERY: &[u8] = b"Z\0\0\0\x05I";

/// When bytes last moved on a socket.
pub(crate) struct Traffic {
    state: Mutex<State>,
    /// Notified when the first byte arrives.
    answered: Arc<Notify>,
}

#[derive(Default)]
struct State {
    heard_at: Option<Instant>,
    /// The first and the last write since then.
    writes: Option<(Instant, Instant)>,
    /// What the server has sent during the login. `None` afterwards.
    greeting: Option<Vec<u8>>,
    /// `None` during the login.
    gate: Option<ErrorGate>,
    is_encrypted: bool,
}

impl State {
    fn record(&mut self, bytes: &[u8]) {
        if let Some(greeting) = &mut self.greeting
            && greeting.len() < GREETING_BYTES_MAX
        {
            greeting.extend(bytes);
        }
        if let Some(gate) = &mut self.gate {
            gate.note_received(bytes);
        }
    }
}

impl Traffic {
    pub(super) fn new(answered: Arc<Notify>) -> Traffic {
        Traffic { state: Mutex::default(), answered }
    }

    /// When the last byte arrived.
    pub(crate) fn heard_at(&self) -> Option<Instant> {
        lock(&self.state).heard_at
    }

    /// When the last byte moved in either direction. After an upload this may be in the future.
    pub(crate) fn moved_at(&self) -> Option<Instant> {
        let state = lock(&self.state);
        match state.writes {
            Some((first, last)) => Some(last + (last - first).min(DRAIN_TIME_MAX)),
            None => state.heard_at,
        }
    }

    pub(crate) fn note_encryption(&self) {
        lock(&self.state).is_encrypted = true;
    }

    pub(crate) fn note_decrypted(&self, bytes: &[u8]) {
        lock(&self.state).record(bytes);
    }

    /// Notes that the login has ended. Returns the process id that the server named in it, which tokio-postgres keeps to itself.
    pub(super) fn end_login(&self) -> Option<i32> {
        let mut state = lock(&self.state);
        let greeting = state.greeting.take()?;
        // The gate counts bytes from header to header, so it can only begin at the end of a message.
        if greeting.ends_with(READY_FOR_QUERY) {
            state.gate = Some(ErrorGate::default());
        }
        let pid = greeting.windows(KEY_DATA.len() + 4).find_map(|window| window.strip_prefix(KEY_DATA))?;
        pid.try_into().ok().map(i32::from_be_bytes)
    }

    fn note_read(&self, bytes: &[u8]) {
        let mut state = lock(&self.state);
        state.writes = None;
        let is_first = state.heard_at.is_none();
        state.heard_at = Some(Instant::now());
        if is_first {
            self.answered.notify_one();
        }
        if !state.is_encrypted {
            state.record(bytes);
        }
    }

    fn poll_gate(&self, cx: &Context<'_>) -> Poll<()> {
        match &mut lock(&self.state).gate {
            Some(gate) => gate.poll_write(cx),
            None => Poll::Ready(()),
        }
    }

    fn note_flushed(&self) {
        if let Some(gate) = &mut lock(&self.state).gate {
            gate.note_flushed();
        }
    }

    fn note_write(&self) {
        let mut state = lock(&self.state);
        let now = Instant::now();
        let first = state.writes.map_or(now, |(first, _)| first);
        state.writes = Some((first, now));
    }
}

/// A socket that reports its traffic.
pub(super) struct Metered<S> {
    socket: S,
    traffic: Arc<Traffic>,
}

impl<S> Metered<S> {
    pub(super) fn new(socket: S, traffic: Arc<Traffic>) -> Metered<S> {
        // An attempt opens a second socket if it changes to or from TLS. The server still counts as having answered.
        let heard_at = traffic.heard_at();
        *lock(&traffic.state) = State { heard_at, greeting: Some(Vec::new()), ..State::default() };
        Metered { socket, traffic }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let poll = Pin::new(&mut self.socket).poll_read(cx, buf);
        if buf.filled().len() > before {
            self.traffic.note_read(&buf.filled()[before..]);
        }
        poll
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.traffic.poll_gate(cx));
        let poll = Pin::new(&mut self.socket).poll_write(cx, buf);
        if let Poll::Ready(Ok(1..)) = poll {
            self.traffic.note_write();
        }
        poll
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.traffic.poll_gate(cx));
        let poll = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        if let Poll::Ready(Ok(1..)) = poll {
            self.traffic.note_write();
        }
        poll
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
        self.traffic.note_flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
