//! The task that reads and writes one connection for calls, and detects when it is dead.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::task::yield_now;

use super::Dispatcher;
use super::clients::client_server::ClientServer;
use super::connection_registry::Signals;
use crate::logging::line;
use crate::proto::rpc::{Answer, Ciphers, Decryptor, Encryptor, Incoming, Question};
use crate::proto::{ConnId, InstanceId, ScopeId};
use crate::runtime::net::frames::{self, Decoder};
use crate::runtime::sync::first_of;
use crate::runtime::system::tcp::DetachedStream;

/// A client pings its node after this long without receiving anything.
const PING_AFTER: Duration = Duration::from_millis(500);
/// After this many unanswered pings the client drops the connection: slightly later than members declare a node down, and within the
/// default timeout of a call.
const PINGS_MAX: u32 = 5;

/// A connection that has completed its handshake and is being passed from the protocol loop to the dispatcher.
pub(in crate::runtime) struct Upgrade {
    pub(in crate::runtime) peer: InstanceId,
    ciphers: Ciphers,
    /// The scope, if either end is a client.
    client_of: Option<ScopeId>,
    /// Frames that the loop read before it released the connection.
    pub(in crate::runtime) early: Vec<Bytes>,
    /// Whether the protocol has closed it meanwhile. It is then drained as soon as it is served.
    pub(in crate::runtime) is_closing: bool,
}

impl Upgrade {
    pub(in crate::runtime) fn new(peer: InstanceId, ciphers: Ciphers, client_of: Option<ScopeId>) -> Self {
        Upgrade { peer, ciphers, client_of, early: Vec::new(), is_closing: false }
    }

    /// Registers the connection and spawns its task.
    pub(in crate::runtime) fn complete(
        self,
        conn: ConnId,
        stream: DetachedStream,
        rest: BytesMut,
        dispatcher: &Arc<Dispatcher>,
    ) {
        // Before the task runs, so that the next output of the protocol loop finds the connection.
        dispatcher.with(|calls, now| match (conn.is_accepted(), self.client_of) {
            (true, Some(_)) => calls.accepted_client(now, conn, self.peer),
            (true, None) => calls.accepted(conn, self.peer),
            (false, _) => calls.opened(now, self.peer, conn),
        });

        let guard = CloseGuard { dispatcher: dispatcher.clone(), conn };
        let is_closing = self.is_closing;
        dispatcher.spawn_connection(conn, self.peer, |signals| async move {
            if let Err(error) = serve(self, stream, rest, signals, &guard).await {
                line!(
                    CALLS,
                    [conn, error = error.to_string()],
                    debug!(?conn, %error, "a connection for calls has ended")
                );
            }
        });
        if is_closing {
            dispatcher.drain(conn);
        }
    }
}

/// Ends the calls of a connection, however its task ends.
struct CloseGuard {
    dispatcher: Arc<Dispatcher>,
    conn: ConnId,
}

impl Drop for CloseGuard {
    fn drop(&mut self) {
        self.dispatcher.ended(self.conn);
    }
}

async fn serve(
    upgrade: Upgrade,
    stream: DetachedStream,
    rest: BytesMut,
    signals: Signals,
    guard: &CloseGuard,
) -> io::Result<()> {
    let CloseGuard { dispatcher, conn } = guard;
    if conn.is_accepted() {
        stream.expect_keepalives(upgrade.client_of.is_some());
    }
    let mut stream = stream.attach()?;
    let Upgrade { ciphers: Ciphers { sending, hearing }, client_of, early, .. } = upgrade;
    let peer = stream.peer_addr()?;

    let (reader, writer) = stream.split();
    let is_batching = &AtomicBool::new(false);
    let has_received = &AtomicBool::new(true);
    let decoder = Decoder::resume(rest);
    let incoming = Incoming::default();
    let reader = Reader { reader, decoder, hearing, incoming, early, is_batching, has_received };
    let writing = pin!(write(writer, sending, dispatcher, *conn, is_batching));

    if conn.is_accepted() {
        let mut server =
            client_of.map(|scope| ClientServer::new(dispatcher.clone(), *conn, scope, peer, signals.drains));
        let check_mark = dispatcher.check_mark();
        let handle = |questions: &mut Vec<Question>, read| {
            if let Some(server) = &mut server {
                server.take_requests(questions);
            }
            dispatcher.with(|calls, now| {
                for question in questions.drain(..) {
                    calls.handle_question(now, *conn, question, &check_mark);
                }
                calls.note_progress(now, *conn, read);
            });
        };
        first_of([pin!(reader.run(handle)), writing, pin!(dispatcher.confirm_checks(signals.checks))]).await
    } else {
        let handle = |answers: &mut Vec<Answer>, _| {
            if !answers.is_empty() {
                dispatcher.with(|calls, now| {
                    for answer in answers.drain(..) {
                        calls.handle_answer(now, *conn, answer);
                    }
                });
            }
        };
        let timeout = async {
            match client_of {
                Some(_) => gateway_timeout(dispatcher, *conn, has_received).await,
                None => member_timeout(dispatcher, *conn, has_received).await,
            }
            Err(io::ErrorKind::TimedOut.into())
        };
        first_of([pin!(reader.run(handle)), writing, pin!(timeout)]).await
    }
}

/// Sleeps, and then lets the runtime poll its sockets. If the runtime was blocked, pending data is read before it counts as silence.
async fn pause(dispatcher: &Dispatcher, duration: Duration) {
    dispatcher.timers.sleep(duration).await;
    yield_now().await;
}

/// Resolves when a connection to a member is dead.
async fn member_timeout(dispatcher: &Arc<Dispatcher>, conn: ConnId, has_received: &AtomicBool) {
    loop {
        let next = dispatcher.with(|calls, now| {
            let has_heard = has_received.swap(false, Ordering::Relaxed);
            calls.tick(now, conn, has_heard)
        });
        let Some(next) = next else { break };
        pause(dispatcher, next).await;
    }

    dispatcher.dead_connections.fetch_add(1, Ordering::Relaxed);
    line!(
        CALLS,
        [conn],
        warn!(?conn, "a connection for calls has gone dead and is replaced; check firewalls between the nodes")
    );
}

/// Resolves when a client's node has gone silent. It counts pings, not time, so that a pause of the client is not blamed on the node.
async fn gateway_timeout(dispatcher: &Arc<Dispatcher>, conn: ConnId, has_received: &AtomicBool) {
    let mut pings = 0;
    while pings <= PINGS_MAX {
        pause(dispatcher, PING_AFTER).await;
        if has_received.swap(false, Ordering::Relaxed) {
            pings = 0;
        } else {
            pings += 1;
            dispatcher.with(|calls, now| calls.ping(now, conn));
        }
    }
}

struct Reader<'a, R> {
    reader: R,
    decoder: Decoder,
    hearing: Decryptor,
    incoming: Incoming,
    early: Vec<Bytes>,
    /// Whether the last read held several messages.
    is_batching: &'a AtomicBool,
    /// Set whenever bytes arrive.
    has_received: &'a AtomicBool,
}

impl<R: AsyncRead + Unpin> Reader<'_, R> {
    /// Passes the messages of each read to `handle`, with the number of bytes read.
    async fn run<M: DeserializeOwned>(mut self, mut handle: impl FnMut(&mut Vec<M>, usize)) -> io::Result<()> {
        let mut opened = Vec::new();
        let mut messages = Vec::new();
        let mut read = 0;
        let mut take = |frame: &[u8], messages: &mut Vec<M>| {
            self.hearing.open(frame, &mut opened)?;
            self.incoming.read(&opened, |message| messages.push(message))
        };
        for frame in self.early {
            take(&frame, &mut messages).map_err(malformed)?;
        }

        loop {
            while let Some(frame) = self.decoder.next().map_err(malformed)? {
                take(&frame, &mut messages).map_err(malformed)?;
            }
            if !messages.is_empty() {
                self.is_batching.store(messages.len() > 1, Ordering::Relaxed);
            }
            handle(&mut messages, read);

            read = self.reader.read_buf(self.decoder.buffer()).await?;
            if read == 0 {
                return Ok(());
            }
            self.has_received.store(true, Ordering::Relaxed);
        }
    }
}

fn malformed<E>(_: E) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "malformed frame")
}

/// Sends queued messages, as many in each frame as are waiting.
async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut sending: Encryptor,
    dispatcher: &Arc<Dispatcher>,
    conn: ConnId,
    is_batching: &AtomicBool,
) -> io::Result<()> {
    loop {
        let mut frame = next_frame(dispatcher, conn, is_batching).await;
        sending.seal(&mut frame);
        let head = frames::head(&frame);
        writer.write_all_buf(&mut Buf::chain(&head[..], &frame[..])).await?;
    }
}

/// Waits for the next frame to send.
///
/// If the last read held several messages, it has woken several tasks that are about to send. tokio would run the writer right after the
/// first of them, and each message would cost a system call at both ends. So the writer yields to them first.
async fn next_frame(dispatcher: &Arc<Dispatcher>, conn: ConnId, is_batching: &AtomicBool) -> Vec<u8> {
    let mut has_waited = false;
    loop {
        let next = poll_fn(|cx| {
            dispatcher.with(|calls, now| {
                if !has_waited && is_batching.load(Ordering::Relaxed) && calls.has_frame(conn) {
                    return Poll::Ready(None);
                }
                match calls.next_frame(now, conn, || cx.waker().clone()) {
                    Some(frame) => Poll::Ready(Some(frame)),
                    None => Poll::Pending,
                }
            })
        });
        match next.await {
            Some(frame) => return frame,
            None => yield_now().await,
        }
        has_waited = true;
    }
}
