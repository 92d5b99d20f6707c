//! The TCP connections of a node: dialling, accepting, and one task per connection that moves frames both ways.
//!
//! The protocol loop never waits for a connection. Outgoing frames are queued up to a limit. Incoming frames wait in a bounded channel;
//! while that is full the socket is not read, so TCP slows a fast sender down.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::frames::{self, Decoder, Oversized};
use super::seeds::Resolved;
use super::shortage::is_shortage;
use crate::base::ordered::OrdMap;
use crate::config::Limits;
use crate::logging::line;
use crate::proto::{ConnId, HALF_OPEN_MAX, MAX_FRAME_BYTES};
use crate::runtime::sync::erased;
use crate::runtime::system::tcp::{DetachedStream, TcpListener, TcpStream};

/// The capacity of the channel to the protocol loop: 136 MiB with the largest frames, usually far less.
pub(crate) const INBOX_MAX: usize = 128;

/// The connect timeout. A peer that takes longer is better tried again later.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a closed connection may take to send its queue. A peer that reads nothing for this long is paused or unreachable, and must not
/// hold a task, a backlog and a slot forever.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// How long a connection is still read after this node has closed it, so that a reset does not discard the last frames sent.
const LINGER: Duration = Duration::from_secs(1);

/// How often lasting accept failures are logged, and after how long without a failure the next one counts as new.
const WARN_INTERVAL: Duration = Duration::from_mins(1);
const SHORTAGE_OVER: Duration = Duration::from_secs(1);

/// The pause after a failed accept, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Small frames are coalesced into writes of at least this size, if enough are queued.
const WRITE_BYTES: usize = 128 * 1024;

/// A message to the protocol loop from a task on its runtime.
#[derive(Debug)]
pub(crate) enum Inbound {
    /// A peer has opened a connection.
    Accepted { stream: TcpStream, from: SocketAddr },
    /// A dialled connection is open.
    Connected(ConnId),
    /// A frame arrived.
    Frame(ConnId, Bytes),
    /// A connection ended, other than by [`Connections::close`].
    Closed(ConnId, Ending),
    /// A connection was [upgraded](Connections::upgrade). The buffer holds the bytes that were read but not delivered as frames.
    Upgraded(ConnId, DetachedStream, BytesMut),
    /// A connection could not be accepted, because this process lacks descriptors or memory.
    Shortage(io::Error),
    /// The lookup of a seed has finished.
    Seed(Resolved),
}

/// How a connection ended.
#[derive(Debug)]
pub(crate) enum Ending {
    /// The peer's port refused it.
    Refused,
    /// The peer closed it, or the network did.
    Lost(io::Error),
    /// The peer announced a frame that is too large.
    Oversized(usize),
    /// It was upgraded. The buffer holds the bytes that were read but not delivered as frames.
    Upgraded(BytesMut),
}

/// The connections of a node, as the protocol loop sees them.
#[derive(Debug)]
pub(crate) struct Connections {
    inbox: mpsc::Sender<Inbound>,
    conns: OrdMap<ConnId, Conn>,
    /// Connections that were closed here, and that the state machine does not know to be closed yet.
    broken: Vec<ConnId>,
    tasks: JoinSet<()>,
    accepted: u64,
    /// Each task of an accepted connection holds a clone, so the reference count is their number plus one.
    slots: Arc<()>,
    accepted_max: usize,
    backlog_bytes_max: usize,
}

#[derive(Debug)]
struct Conn {
    queue: mpsc::UnboundedSender<Vec<u8>>,
    backlog_bytes: Arc<AtomicUsize>,
    task: AbortHandle,
    /// Tells the task of an accepted connection that the peer has completed the handshake.
    trusted: Option<oneshot::Sender<()>>,
    /// Tells the task to release the connection.
    upgrade_signal: Option<oneshot::Sender<()>>,
    has_sent: bool,
}

impl Connections {
    pub(crate) fn new(limits: &Limits, inbox: mpsc::Sender<Inbound>) -> Self {
        Connections {
            inbox,
            conns: OrdMap::new(),
            broken: Vec::new(),
            tasks: JoinSet::new(),
            accepted: 0,
            slots: Arc::new(()),
            // The state machine decides which half-open connections stay. Those that it evicts need room until they are gone.
            accepted_max: limits.streams_max + 2 * HALF_OPEN_MAX,
            backlog_bytes_max: limits.stream_backlog_bytes_max,
        }
    }

    /// Accepts connections and sends them to the inbox, until `self` is dropped.
    pub(crate) fn listen(&mut self, listener: TcpListener) {
        let inbox = self.inbox.clone();
        self.tasks.spawn(erased(accept(listener, inbox)));
    }

    /// Registers an accepted connection and returns its id. If there are too many, closes it and returns `None`.
    pub(crate) fn accept(&mut self, stream: TcpStream) -> Option<ConnId> {
        if Arc::strong_count(&self.slots) > self.accepted_max {
            return None;
        }
        self.accepted += 1;
        let conn = ConnId::accepted(self.accepted);
        let slot = self.slots.clone();
        let (trusted, trust) = oneshot::channel();
        self.add(conn, Some(trusted), |link| async move {
            let _slot = slot;
            serve(stream, link, Some(trust)).await;
        });
        Some(conn)
    }

    /// Allows large frames on a connection whose peer has completed the handshake.
    pub(crate) fn trust(&mut self, conn: ConnId) {
        if let Some(open) = self.conns.get_mut(&conn)
            && let Some(trusted) = open.trusted.take()
        {
            // Fails only if the task has ended, which it reports through the inbox.
            let _ = trusted.send(());
        }
    }

    /// Opens a connection. [`Inbound::Connected`] or [`Inbound::Closed`] follows.
    pub(crate) fn connect(&mut self, conn: ConnId, to: SocketAddr) {
        self.add(conn, None, |link| async move {
            match dial(to).await {
                Ok(stream) => {
                    let _ = link.inbox.send(Inbound::Connected(conn)).await;
                    serve(stream, link, None).await;
                }
                Err(error) => {
                    line!(
                        NET,
                        [to, text = error.to_string()],
                        debug!(%to, error = %text, "connecting to a node failed")
                    );
                    let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
                    let ending = if is_refused { Ending::Refused } else { Ending::Lost(error) };
                    let _ = link.inbox.send(Inbound::Closed(conn, ending)).await;
                }
            }
        });
    }

    fn add<Fut>(&mut self, conn: ConnId, trusted: Option<oneshot::Sender<()>>, task: impl FnOnce(Link) -> Fut)
    where
        Fut: Future<Output = ()> + Send + 'static,
    {
        let (queue, queued) = mpsc::unbounded_channel();
        let backlog_bytes = Arc::new(AtomicUsize::new(0));
        let (upgrade_signal, upgrade_requested) = oneshot::channel();
        let link =
            Link { conn, inbox: self.inbox.clone(), queued, backlog_bytes: backlog_bytes.clone(), upgrade_requested };
        let task = self.tasks.spawn(erased(task(link)));
        let upgrade_signal = Some(upgrade_signal);
        self.conns.insert(conn, Conn { queue, backlog_bytes, task, trusted, upgrade_signal, has_sent: false });
    }

    /// Releases a connection for use by calls, once its queue is sent. [`Inbound::Upgraded`] follows after all frames that were read, or
    /// [`Inbound::Closed`] if the connection ends first.
    pub(crate) fn upgrade(&mut self, conn: ConnId) {
        if let Some(open) = self.conns.get_mut(&conn)
            && let Some(upgrade_signal) = open.upgrade_signal.take()
        {
            // In this order: the writer ends when the queue is dropped, which must not be mistaken for a close.
            let _ = upgrade_signal.send(());
            let (closed_queue, _) = mpsc::unbounded_channel();
            open.queue = closed_queue;
        }
    }

    /// Queues a frame. If the peer reads too slowly, closes the connection instead; see [`take_broken`](Self::take_broken).
    pub(crate) fn send(&mut self, conn: ConnId, frame: Vec<u8>) {
        let Some(open) = self.conns.get_mut(&conn) else { return };
        open.has_sent = true;
        let length = frame.len();
        let backlog = open.backlog_bytes.fetch_add(length, Ordering::Relaxed) + length;
        if length > MAX_FRAME_BYTES {
            line!(
                NET,
                [length],
                error!(length, "bug: a frame is too large for any member, so its connection is closed; report it")
            );
            self.abandon(conn);
        } else if backlog > self.backlog_bytes_max {
            line!(
                NET,
                [backlog],
                warn!(backlog, "a member reads too slowly, so its connection is closed; look for an overloaded node")
            );
            self.abandon(conn);
        } else {
            // Fails only if the task has ended, which it reports through the inbox.
            let _ = open.queue.send(frame);
        }
    }

    fn abandon(&mut self, conn: ConnId) {
        if let Some(open) = self.conns.remove(&conn) {
            open.task.abort();
            self.broken.push(conn);
        }
    }

    /// Closes a connection after its queue is sent, or immediately if nothing was ever sent. No further events are reported for it.
    pub(crate) fn close(&mut self, conn: ConnId) {
        let Some(Conn { task, has_sent, .. }) = self.conns.remove(&conn) else { return };
        if !has_sent {
            task.abort();
            return;
        }
        tokio::spawn(erased(async move {
            sleep(FLUSH_MAX).await;
            task.abort();
        }));
    }

    /// Whether the state machine still expects events for this connection.
    pub(crate) fn is_open(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// Forgets a connection that has ended. Returns `false` if it was already closed.
    pub(crate) fn ended(&mut self, conn: ConnId) -> bool {
        self.conns.remove(&conn).is_some()
    }

    /// Returns the bytes queued on all connections.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.conns.values().map(|conn| conn.backlog_bytes.load(Ordering::Relaxed)).sum()
    }

    /// Returns the connections that [`send`](Self::send) has closed since the last call.
    pub(crate) fn take_broken(&mut self) -> Vec<ConnId> {
        std::mem::take(&mut self.broken)
    }

    pub(crate) fn has_broken(&self) -> bool {
        !self.broken.is_empty()
    }

    /// Forgets tasks that have ended.
    pub(crate) fn reap(&mut self) {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Err(error) = ended
                && error.is_panic()
            {
                line!(
                    NET,
                    [error = error.to_string()],
                    error!(%error, "bug: the task of a connection panicked; report it")
                );
            }
        }
    }

    /// Stops accepting and waits, at most `within`, until all queues are sent.
    pub(crate) async fn finish(mut self, within: Duration, inbox: mpsc::Receiver<Inbound>) {
        // This ends the accept task, and unblocks readers that wait for room in the inbox.
        drop(inbox);
        self.conns.clear();
        let ended = timeout(within, async { while self.tasks.join_next().await.is_some() {} }).await;
        if ended.is_err() {
            line!(NET, [], debug!("connections were closed with unsent frames"));
        }
    }
}

/// The task's side of a [`Conn`].
struct Link {
    conn: ConnId,
    inbox: mpsc::Sender<Inbound>,
    queued: mpsc::UnboundedReceiver<Vec<u8>>,
    backlog_bytes: Arc<AtomicUsize>,
    /// Resolves when the task is to release the connection.
    upgrade_requested: oneshot::Receiver<()>,
}

/// Rate-limits the warning about failed accepts.
#[derive(Default)]
struct AcceptFailures {
    last: Option<Instant>,
    warned: Option<Instant>,
}

impl AcceptFailures {
    /// Records a failure, and returns whether to log it: the first of a series, then one a minute.
    fn should_warn(&mut self, now: Instant) -> bool {
        let is_new = self.last.is_none_or(|last| now.duration_since(last) > SHORTAGE_OVER);
        self.last = Some(now);
        let is_due = is_new || self.warned.is_none_or(|warned| now.duration_since(warned) >= WARN_INTERVAL);
        if is_due {
            self.warned = Some(now);
        }
        is_due
    }
}

async fn accept(listener: TcpListener, inbox: mpsc::Sender<Inbound>) {
    let mut failures = AcceptFailures::default();
    loop {
        let accepted = tokio::select! {
            biased;
            () = inbox.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                if inbox.send(Inbound::Accepted { stream, from }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if failures.should_warn(Instant::now()) {
                    line!(
                        NET,
                        [error = error.to_string()],
                        warn!(
                            %error,
                            "connections can't be accepted; see the error, and check the limit of open files"
                        )
                    );
                }
                if is_shortage(&error) {
                    let _ = inbox.send(Inbound::Shortage(error)).await;
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

pub(crate) async fn dial(to: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(DIAL_TIMEOUT, TcpStream::connect(to)).await.map_err(|_| io::ErrorKind::TimedOut)??;
    // On loopback, a connection to an unused port can connect to itself if that port is also chosen as the local one.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

async fn serve(mut stream: TcpStream, link: Link, trust: Option<oneshot::Receiver<()>>) {
    stream.prepare();
    let Link { conn, inbox, queued, backlog_bytes, upgrade_requested } = link;
    let ending = {
        let (reader, writer) = stream.split();
        let mut writing = pin!(write_frames(writer, queued, &backlog_bytes));
        let ending = tokio::select! {
            biased;
            ending = read_frames(reader, conn, trust, upgrade_requested, &inbox) => Some(ending),
            flushed = &mut writing => flushed.err().map(Ending::Lost),
        };
        match ending {
            Some(Ending::Upgraded(_)) => match writing.await {
                Ok(()) => ending,
                Err(error) => Some(Ending::Lost(error)),
            },
            ending => ending,
        }
    };

    // These sends fail only if the loop is gone.
    match ending {
        Some(Ending::Upgraded(rest)) => {
            let inbound = match stream.detach() {
                Ok(stream) => Inbound::Upgraded(conn, stream, rest),
                Err(error) => Inbound::Closed(conn, Ending::Lost(error)),
            };
            let _ = inbox.send(inbound).await;
        }
        Some(ending) => {
            let _ = inbox.send(Inbound::Closed(conn, ending)).await;
        }
        None => {
            let _ = timeout(LINGER, discard(stream)).await;
        }
    }
}

/// Reads until the connection ends. An untrusted peer may send frames up to the size of a Hello. A larger frame after those waits until the
/// loop has accepted the handshake.
async fn read_frames(
    mut reader: impl AsyncRead + Unpin,
    conn: ConnId,
    mut trust: Option<oneshot::Receiver<()>>,
    upgrade_requested: oneshot::Receiver<()>,
    inbox: &mpsc::Sender<Inbound>,
) -> Ending {
    let mut upgrade_signal = pin!(async move {
        if upgrade_requested.await.is_err() {
            // The connection is being closed instead.
            std::future::pending::<()>().await;
        }
    });
    let mut decoder = if trust.is_some() { Decoder::untrusted() } else { Decoder::trusted() };
    let mut has_spoken = false;

    loop {
        let read = tokio::select! {
            biased;
            () = &mut upgrade_signal => return Ending::Upgraded(decoder.into_rest()),
            read = reader.read_buf(decoder.buffer()) => read,
        };
        match read {
            Ok(0) => return Ending::Lost(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) => {}
            Err(error) => return Ending::Lost(error),
        }

        loop {
            if let Some(signal) = &mut trust
                && let Ok(()) = signal.try_recv()
            {
                trust = None;
                decoder.trust();
            }
            match decoder.next() {
                Ok(Some(frame)) => {
                    has_spoken = true;
                    if inbox.send(Inbound::Frame(conn, frame)).await.is_err() {
                        // The node is shutting down. The writer goes on sending its queue.
                        return std::future::pending().await;
                    }
                }
                Ok(None) => break,
                Err(Oversized { announced }) => {
                    let Some(trust) = trust.take() else { return Ending::Oversized(announced) };
                    if !has_spoken || announced > MAX_FRAME_BYTES {
                        return Ending::Oversized(announced);
                    }
                    if trust.await.is_err() {
                        return Ending::Oversized(announced);
                    }
                    decoder.trust();
                }
            }
        }
    }
}

/// Writes queued frames until this node closes the connection.
async fn write_frames(
    mut writer: impl AsyncWrite + Unpin,
    mut queued: mpsc::UnboundedReceiver<Vec<u8>>,
    backlog_bytes: &AtomicUsize,
) -> io::Result<()> {
    const FRAMES_AT_ONCE: usize = 256;
    let mut batch = Vec::new();
    let mut out = Vec::new();
    while queued.recv_many(&mut batch, FRAMES_AT_ONCE).await > 0 {
        for frame in batch.drain(..) {
            frames::encode(&frame, &mut out);
            if out.len() >= WRITE_BYTES {
                writer.write_all(&out).await?;
                out.clear();
            }
            backlog_bytes.fetch_sub(frame.len(), Ordering::Relaxed);
        }
        writer.write_all(&out).await?;
        out.clear();
        out.shrink_to(WRITE_BYTES);
    }
    Ok(())
}

/// Shuts down the write half and reads until the peer does the same. Closing with unread data would reset the connection and discard the
/// last frames sent.
async fn discard(mut stream: TcpStream) {
    if stream.shutdown().await.is_ok() {
        let mut scratch = vec![0; 4_096];
        while stream.read(&mut scratch).await.is_ok_and(|read| read > 0) {}
    }
}

#[cfg(test)]
mod tests;
