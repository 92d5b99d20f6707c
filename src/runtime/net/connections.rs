//! The streams of a node: dialling, accepting, and one task per stream that moves frames both ways.
//!
//! The protocol loop never waits for a stream. What it sends is queued within a bound; what a stream brings waits in
//! a bounded channel, and when that is full the stream is not read, so that a fast sender is slowed by TCP.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::frames::{self, Decoder, Oversized};
use super::seeds::Resolved;
use crate::config::Limits;
use crate::logging::line;
use crate::proto::{ConnId, HALF_OPEN_MAX, MAX_FRAME_BYTES};

/// What waits for the protocol loop at most; with the largest frames it is 136 MiB, usually far less.
pub(crate) const INBOX_MAX: usize = 128;

/// A peer that does not take a connection in this time is better tried again later.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a stream that was closed may take to send what is queued. A peer that takes nothing for so long is stopped or
/// cut off, and must not hold a task, its backlog and a slot for ever.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// How long a stream that this node closed is still read, so that what was sent last is not lost to a reset.
const LINGER: Duration = Duration::from_secs(1);

/// How often the operator is told of a shortage that lasts, and how long none may fail before the next one is another.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
const SHORTAGE_OVER: Duration = Duration::from_secs(1);

/// The pause after an accept that failed for want of something, of file descriptors usually.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a stream is idle before the kernel asks the other end for a sign of life. Firewalls forget connections that carry
/// nothing, some after 350 seconds; two such signs come in that time.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(150);

/// Small frames are put together into writes of at least this size where enough are queued.
const WRITE_BYTES: usize = 128 * 1024;

/// What tasks of the protocol loop's runtime bring to it.
#[derive(Debug)]
pub(crate) enum Inbound {
    /// Somebody opened a stream.
    Accepted { stream: TcpStream, from: SocketAddr },
    /// A dialled stream is open.
    Connected(ConnId),
    /// A frame arrived.
    Frame(ConnId, Bytes),
    /// A stream ended, other than by [`Connections::close`].
    Closed(ConnId, Ending),
    /// A stream that was [handed over](Connections::upgrade), with what was read of it behind the last whole frame.
    Upgraded(ConnId, std::net::TcpStream, BytesMut),
    /// An attempt to resolve the seeds ended.
    Seed(Resolved),
}

/// How a stream ended.
#[derive(Debug)]
pub(crate) enum Ending {
    /// It could not be opened: nobody listens there.
    Refused,
    /// The peer closed it, or the network did.
    Lost(io::Error),
    /// The peer announced a frame that is too large.
    Oversized(usize),
    /// It goes on elsewhere; this was read behind the last whole frame.
    Upgraded(BytesMut),
}

/// The streams of a node, as the protocol loop sees them.
#[derive(Debug)]
pub(crate) struct Connections {
    inbox: mpsc::Sender<Inbound>,
    conns: BTreeMap<ConnId, Conn>,
    /// Closed by this side for a reason that the state machine has not been told.
    broken: Vec<ConnId>,
    tasks: JoinSet<()>,
    accepted: u64,
    /// Held once by this and once by each task of an accepted stream: its count is the number of those.
    slots: Arc<()>,
    accepted_max: usize,
    backlog_bytes_max: usize,
}

#[derive(Debug)]
struct Conn {
    queue: mpsc::UnboundedSender<Vec<u8>>,
    backlog_bytes: Arc<AtomicUsize>,
    task: AbortHandle,
    /// To be told when the other end of an accepted stream has shaken hands.
    trusted: Option<oneshot::Sender<()>>,
    /// To be told when the stream is to go on elsewhere.
    upgrade_signal: Option<oneshot::Sender<()>>,
    has_sent: bool,
}

impl Connections {
    pub(crate) fn new(limits: &Limits, inbox: mpsc::Sender<Inbound>) -> Self {
        Connections {
            inbox,
            conns: BTreeMap::new(),
            broken: Vec::new(),
            tasks: JoinSet::new(),
            accepted: 0,
            slots: Arc::new(()),
            // The state machine decides which half-open ones stay. Those that it throws out need room until they are gone.
            accepted_max: limits.streams_max + 2 * HALF_OPEN_MAX,
            backlog_bytes_max: limits.stream_backlog_bytes_max,
        }
    }

    /// Brings every stream that is opened to this node to the inbox, until this is dropped.
    pub(crate) fn listen(&mut self, listener: TcpListener) {
        let inbox = self.inbox.clone();
        self.tasks.spawn(accept(listener, inbox));
    }

    /// Takes in an accepted stream and names it; `None` where there are too many, and it is closed.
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

    /// The other end of a stream has shaken hands: it may send large frames.
    pub(crate) fn trust(&mut self, conn: ConnId) {
        if let Some(trusted) = self.conns.get_mut(&conn).and_then(|open| open.trusted.take()) {
            // Fails only if the task has ended, which the inbox tells.
            let _ = trusted.send(());
        }
    }

    /// Opens a stream; [`Inbound::Connected`] or [`Inbound::Closed`] follows.
    pub(crate) fn connect(&mut self, conn: ConnId, to: SocketAddr) {
        self.add(conn, None, |link| async move {
            match dial(to).await {
                Ok(stream) => {
                    let _ = link.inbox.send(Inbound::Connected(conn)).await;
                    serve(stream, link, None).await;
                }
                Err(error) => {
                    line!(NET, [to, text = error.to_string()], debug!(%to, error = %text, "a node can't be dialled"));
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
        let task = self.tasks.spawn(task(link));
        self.conns.insert(
            conn,
            Conn { queue, backlog_bytes, task, trusted, upgrade_signal: Some(upgrade_signal), has_sent: false },
        );
    }

    /// Gives a stream away when what is queued has been sent. [`Inbound::Upgraded`] follows all frames that were read, or
    /// [`Inbound::Closed`] if it ends before.
    pub(crate) fn upgrade(&mut self, conn: ConnId) {
        if let Some(open) = self.conns.get_mut(&conn)
            && let Some(upgrade_signal) = open.upgrade_signal.take()
        {
            // In this order: who writes ends when the queue is gone, and must not take that for the end of the stream.
            let _ = upgrade_signal.send(());
            open.queue = mpsc::unbounded_channel().0;
        }
    }

    /// Queues a frame. A stream whose peer takes too little is closed instead; see [`take_broken`](Self::take_broken).
    pub(crate) fn send(&mut self, conn: ConnId, frame: Vec<u8>) {
        let Some(open) = self.conns.get_mut(&conn) else { return };
        open.has_sent = true;
        let length = frame.len();
        let backlog = open.backlog_bytes.fetch_add(length, Ordering::Relaxed) + length;
        if length > MAX_FRAME_BYTES {
            line!(
                NET,
                [length],
                error!(length, "bug: a frame is too large for any member, so its stream is closed; report it")
            );
            self.abandon(conn);
        } else if backlog > self.backlog_bytes_max {
            line!(
                NET,
                [backlog],
                warn!(backlog, "a member reads too slowly, so its stream is closed; look for an overloaded node")
            );
            self.abandon(conn);
        } else {
            // Fails only if the task has ended, which the inbox tells.
            let _ = open.queue.send(frame);
        }
    }

    fn abandon(&mut self, conn: ConnId) {
        if let Some(open) = self.conns.remove(&conn) {
            open.task.abort();
            self.broken.push(conn);
        }
    }

    /// Closes a stream after what is queued has been sent; at once where nothing ever was. Nothing more is heard of it.
    pub(crate) fn close(&mut self, conn: ConnId) {
        let Some(Conn { task, has_sent, .. }) = self.conns.remove(&conn) else { return };
        if !has_sent {
            return task.abort();
        }
        tokio::spawn(async move {
            sleep(FLUSH_MAX).await;
            task.abort();
        });
    }

    /// Whether the state machine still wants to hear of this stream.
    pub(crate) fn is_open(&self, conn: ConnId) -> bool {
        self.conns.contains_key(&conn)
    }

    /// Forgets a stream that ended; `false` if it was closed before.
    pub(crate) fn ended(&mut self, conn: ConnId) -> bool {
        self.conns.remove(&conn).is_some()
    }

    /// How many bytes wait to be sent, on all streams.
    pub(crate) fn backlog_bytes(&self) -> usize {
        self.conns.values().map(|conn| conn.backlog_bytes.load(Ordering::Relaxed)).sum()
    }

    /// Streams that [`send`](Self::send) closed since the last look.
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
                    error!(%error, "bug: the task of a stream panicked; report it")
                );
            }
        }
    }

    /// Stops accepting, sends what is queued on every stream, and waits for that, at most `within`.
    pub(crate) async fn finish(mut self, within: Duration, inbox: mpsc::Receiver<Inbound>) {
        // Readers that wait for room in the inbox end now, and so does the task that accepts.
        drop(inbox);
        self.conns.clear();
        let ended = timeout(within, async { while self.tasks.join_next().await.is_some() {} }).await;
        if ended.is_err() {
            line!(NET, [], debug!("streams were closed with something still queued"));
        }
    }
}

/// A task's end of a stream.
struct Link {
    conn: ConnId,
    inbox: mpsc::Sender<Inbound>,
    queued: mpsc::UnboundedReceiver<Vec<u8>>,
    backlog_bytes: Arc<AtomicUsize>,
    /// Rings when the stream is to go on elsewhere.
    upgrade_requested: oneshot::Receiver<()>,
}

/// When streams could not be accepted.
#[derive(Default)]
struct Shortage {
    last: Option<Instant>,
    warned: Option<Instant>,
}

impl Shortage {
    /// Notes another failure. The first one of a shortage is told, and then one a minute.
    fn should_warn(&mut self, now: Instant) -> bool {
        let is_new = self.last.replace(now).is_none_or(|last| now.duration_since(last) > SHORTAGE_OVER);
        let is_due = is_new || self.warned.is_none_or(|warned| now.duration_since(warned) >= WARN_INTERVAL);
        if is_due {
            self.warned = Some(now);
        }
        is_due
    }
}

async fn accept(listener: TcpListener, inbox: mpsc::Sender<Inbound>) {
    let mut shortage = Shortage::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = inbox.closed() => return,
        };
        match accepted {
            Ok((stream, from)) => {
                if inbox.send(Inbound::Accepted { stream, from }).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                if shortage.should_warn(Instant::now()) {
                    line!(
                        NET,
                        [error = error.to_string()],
                        warn!(
                            %error,
                            "streams can't be accepted; see the error, and raise the limit of open files if it is that"
                        )
                    );
                }
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

pub(crate) async fn dial(to: SocketAddr) -> io::Result<TcpStream> {
    let stream = timeout(DIAL_TIMEOUT, TcpStream::connect(to)).await.map_err(|_| io::ErrorKind::TimedOut)??;
    // On loopback a port that nobody listens on can connect to itself, if it is chosen as the local port too.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// Neither setting decides whether the stream works, so a system that refuses one is let be.
pub(crate) fn prepare(stream: &TcpStream) {
    // Frames are put together here, so the kernel need not wait for more.
    let _ = stream.set_nodelay(true);
    let _ = SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_IDLE));
}

async fn serve(mut stream: TcpStream, link: Link, trust: Option<oneshot::Receiver<()>>) {
    prepare(&stream);
    let Link { conn, inbox, queued, backlog_bytes, upgrade_requested } = link;
    let ending = {
        let (reader, writer) = stream.split();
        let mut writing = pin!(write_frames(writer, queued, &backlog_bytes));
        let ending = tokio::select! {
            biased;
            ending = read_frames(reader, conn, (trust, upgrade_requested), &inbox) => Some(ending),
            flushed = &mut writing => flushed.err().map(Ending::Lost),
        };
        match ending {
            Some(Ending::Upgraded(_)) => writing.await.err().map(Ending::Lost).or(ending),
            ending => ending,
        }
    };
    // Either fails only if nobody is left to care.
    match ending {
        Some(Ending::Upgraded(rest)) => {
            let upgrade_signal = stream.into_std().map(|stream| Inbound::Upgraded(conn, stream, rest));
            drop(inbox.send(upgrade_signal.unwrap_or_else(|error| Inbound::Closed(conn, Ending::Lost(error)))).await);
        }
        Some(ending) => drop(inbox.send(Inbound::Closed(conn, ending)).await),
        None => drop(timeout(LINGER, discard(stream)).await),
    }
}

/// Reads until the stream ends. A stranger, whose trust is outstanding, may send frames of the size of a Hello; a larger one
/// waits for the handshake that such frames must have led to.
async fn read_frames(
    mut reader: impl AsyncRead + Unpin,
    conn: ConnId,
    (mut trust, upgrade_requested): (Option<oneshot::Receiver<()>>, oneshot::Receiver<()>),
    inbox: &mpsc::Sender<Inbound>,
) -> Ending {
    let mut upgrade_signal = pin!(async move {
        if upgrade_requested.await.is_err() {
            // It is closed instead.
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
            if trust.as_mut().is_some_and(|trust| trust.try_recv().is_ok()) {
                trust = None;
                decoder.trust();
            }
            match decoder.next() {
                Ok(Some(frame)) => {
                    has_spoken = true;
                    if inbox.send(Inbound::Frame(conn, frame)).await.is_err() {
                        // The node ends; the writer is left to send what is queued.
                        return std::future::pending().await;
                    }
                }
                Ok(None) => break,
                Err(Oversized { announced }) => {
                    let awaited = trust.take().filter(|_| has_spoken && announced <= MAX_FRAME_BYTES);
                    let Some(trust) = awaited else { return Ending::Oversized(announced) };
                    if trust.await.is_err() {
                        return Ending::Oversized(announced);
                    }
                    decoder.trust();
                }
            }
        }
    }
}

/// Writes what is queued until this node closes the stream.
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

/// Says that nothing more comes, and reads until the peer says so too: closing with something unread would reset the
/// stream, and what was sent last with it.
async fn discard(mut stream: TcpStream) {
    if stream.shutdown().await.is_ok() {
        let mut scratch = vec![0; 4_096];
        while stream.read(&mut scratch).await.is_ok_and(|read| read > 0) {}
    }
}

#[cfg(test)]
mod tests;
