//! TCP connections. Segments arrive in order, are sent again while their host is unreachable, and wait for a slow reader.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::ReadBuf;

use super::super::schedule::{millis, pending, wake};
use super::{HostId, Network, State, host_of, ip_of};
use crate::runtime::sync::lock;
use crate::runtime::system::simulation;

/// How many bytes may be written that the peer has not read.
const WINDOW_BYTES: usize = 1 << 20;

/// The first pause before a segment is sent again, in milliseconds. As on Linux, it doubles each time.
const RETRANSMIT_AFTER: u64 = 200;

/// After this many attempts, or 14 minutes, a connection fails.
const RETRANSMITS_MAX: u32 = 12;

/// The ids of the two ends of a connection differ in their lowest bit.
pub(super) type EndId = u64;

enum Segment {
    Connect,
    Accept,
    Data(Vec<u8>),
    /// The process has read this many bytes.
    Window(usize),
    Finish,
    Reset,
}

/// The kernel's state of one end.
pub(super) struct End {
    local: SocketAddr,
    peer: SocketAddr,
    is_connected: bool,
    /// Whether the process has closed it. It stays until its segments have arrived.
    is_closed: bool,
    error: Option<ErrorKind>,
    outgoing: Outgoing,
    incoming: Incoming,
}

#[derive(Default)]
struct Outgoing {
    /// Each with its earliest arrival. A delivery is scheduled while there are any.
    segments: VecDeque<(u64, Segment)>,
    unread_bytes: usize,
    writer: Option<Waker>,
}

#[derive(Default)]
struct Incoming {
    bytes: BytesMut,
    is_finished: bool,
    /// How much was read since the last [`Segment::Window`].
    read_bytes: usize,
    reader: Option<Waker>,
}

impl End {
    fn new(local: SocketAddr, peer: SocketAddr, is_connected: bool) -> Self {
        End {
            local,
            peer,
            is_connected,
            is_closed: false,
            error: None,
            outgoing: Outgoing::default(),
            incoming: Incoming::default(),
        }
    }

    pub(super) fn host(&self) -> HostId {
        host_of(self.local)
    }
}

impl State {
    fn fail(&mut self, id: EndId, error: ErrorKind) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        end.error.get_or_insert(error);
        end.outgoing.segments.clear();
        wake(&mut end.incoming.reader);
        wake(&mut end.outgoing.writer);
        if end.is_closed {
            self.ends.remove(&id);
        }
    }
}

impl Network {
    pub(crate) fn connect(self: &Arc<Self>, host: HostId, peer: SocketAddr) -> Arc<dyn simulation::Stream> {
        let mut state = lock(&self.state);
        state.connections += 1;
        let id = 2 * state.connections;
        let local = SocketAddr::new(ip_of(host), 0x8000 | state.connections as u16);
        let end = state.ends.entry(id).or_insert(End::new(local, peer, false));
        self.send(id, end, Segment::Connect);
        Arc::new(Stream { network: self.clone(), id, local, peer })
    }

    pub(super) fn close(self: &Arc<Self>, state: &mut State, id: EndId) {
        let Some(end) = state.ends.get_mut(&id).filter(|end| !end.is_closed) else { return };
        if end.is_connected && end.error.is_none() {
            end.is_closed = true;
            let last = if end.incoming.bytes.is_empty() { Segment::Finish } else { Segment::Reset };
            self.send(id, end, last);
        } else {
            state.ends.remove(&id);
        }
    }

    fn send(self: &Arc<Self>, id: EndId, end: &mut End, segment: Segment) {
        if end.error.is_some() {
            return;
        }
        let arrival = self.arrival();
        if end.outgoing.segments.is_empty() {
            self.at(arrival, end.peer, move |network, state| network.deliver(state, id, 0));
        }
        end.outgoing.segments.push_back((arrival, segment));
    }

    /// Delivers the first segment of an end, and schedules the next.
    fn deliver(self: &Arc<Self>, state: &mut State, id: EndId, attempts: u32) {
        let Some(&End { local, peer, .. }) = state.ends.get(&id) else { return };
        if attempts == RETRANSMITS_MAX {
            state.fail(id, ErrorKind::TimedOut);
            return;
        }
        if !state.reaches(local, peer) {
            let again = self.schedule.now() + (RETRANSMIT_AFTER << attempts);
            self.at(again, peer, move |network, state| network.deliver(state, id, attempts + 1));
            return;
        }

        let Some(end) = state.ends.get_mut(&id) else { return };
        let Some((_, segment)) = end.outgoing.segments.pop_front() else { return };
        match end.outgoing.segments.front() {
            Some((next, _)) => self.at(*next, peer, move |network, state| network.deliver(state, id, 0)),
            None if end.is_closed => {
                state.ends.remove(&id);
            }
            None => {}
        }

        let received = match segment {
            Segment::Connect => self.accept(state, id ^ 1, End::new(peer, local, true)),
            segment => self.receive(state, id ^ 1, segment),
        };
        if let Err(error) = received {
            self.at(self.arrival(), local, move |_, state| state.fail(id, error));
        }
    }

    fn accept(self: &Arc<Self>, state: &mut State, id: EndId, end: End) -> Result<(), ErrorKind> {
        let queues = state.ports.get_mut(&end.local).ok_or(ErrorKind::ConnectionRefused)?;
        queues.add_connection(id, end.peer);
        let end = state.ends.entry(id).or_insert(end);
        self.send(id, end, Segment::Accept);
        Ok(())
    }

    fn receive(self: &Arc<Self>, state: &mut State, id: EndId, segment: Segment) -> Result<(), ErrorKind> {
        let end = state.ends.get_mut(&id).filter(|end| end.error.is_none()).ok_or(ErrorKind::ConnectionReset)?;
        match segment {
            Segment::Window(_) => wake(&mut end.outgoing.writer),
            _ => wake(&mut end.incoming.reader),
        }
        match segment {
            Segment::Connect | Segment::Accept => end.is_connected = true,
            Segment::Data(_) if end.is_closed => self.send(id, end, Segment::Reset),
            Segment::Data(bytes) => end.incoming.bytes.extend_from_slice(&bytes),
            Segment::Window(bytes) => end.outgoing.unread_bytes -= bytes,
            Segment::Finish => end.incoming.is_finished = true,
            Segment::Reset => state.fail(id, ErrorKind::ConnectionReset),
        }
        Ok(())
    }

    fn probe_later(self: &Arc<Self>, id: EndId, local: SocketAddr, peer: SocketAddr, interval: u64, was_lost: bool) {
        self.at(self.schedule.now() + interval, local, move |network, state| {
            if !state.ends.contains_key(&id) {
                return;
            }
            let is_answered = state.reaches(local, peer);
            if is_answered && !state.ends.contains_key(&(id ^ 1)) {
                state.fail(id, ErrorKind::ConnectionReset);
            } else if !is_answered && was_lost {
                state.fail(id, ErrorKind::TimedOut);
            } else {
                network.probe_later(id, local, peer, interval, !is_answered);
            }
        });
    }
}

/// A process's handle to an end. Once the process has ended, it does nothing.
pub(super) struct Stream {
    pub(super) network: Arc<Network>,
    pub(super) id: EndId,
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
}

impl Stream {
    fn poll<T>(&self, poll: impl FnOnce(&mut End) -> Poll<T>) -> Poll<T> {
        match lock(&self.network.state).ends.get_mut(&self.id) {
            Some(end) if !end.is_closed => poll(end),
            _ => Poll::Pending,
        }
    }
}

impl simulation::Stream for Stream {
    fn local_addr(&self) -> SocketAddr {
        self.local
    }

    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    fn poll_connected(&self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|end| match end.error {
            _ if end.is_connected => Poll::Ready(Ok(())),
            Some(error) => Poll::Ready(Err(error.into())),
            None => pending(&mut end.incoming.reader, cx),
        })
    }

    fn poll_read(&self, cx: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll(|end| {
            let Incoming { bytes, is_finished, read_bytes, reader } = &mut end.incoming;
            if bytes.is_empty() && !*is_finished {
                return match end.error {
                    Some(error) => Poll::Ready(Err(error.into())),
                    None => pending(reader, cx),
                };
            }
            let length = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes.split_to(length));
            *read_bytes += length;
            if *read_bytes >= WINDOW_BYTES / 2 {
                let window = Segment::Window(std::mem::take(read_bytes));
                self.network.send(self.id, end, window);
            }
            Poll::Ready(Ok(()))
        })
    }

    fn poll_write(&self, cx: &Context<'_>, parts: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        self.poll(|end| match (end.error, WINDOW_BYTES - end.outgoing.unread_bytes) {
            (Some(error), _) => Poll::Ready(Err(error.into())),
            (None, 0) => pending(&mut end.outgoing.writer, cx),
            (None, room) => {
                let mut bytes = Vec::new();
                for part in parts {
                    bytes.extend_from_slice(&part[..part.len().min(room - bytes.len())]);
                }
                let length = bytes.len();
                end.outgoing.unread_bytes += length;
                self.network.journal.hash(&bytes);
                self.network.send(self.id, end, Segment::Data(bytes));
                Poll::Ready(Ok(length))
            }
        })
    }

    fn shut_down(&self) {
        if let Some(end) = lock(&self.network.state).ends.get_mut(&self.id) {
            self.network.send(self.id, end, Segment::Finish);
        }
    }

    fn keep_alive(&self, interval: Duration) {
        self.network.probe_later(self.id, self.local, self.peer, millis(interval), false);
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.network.close(&mut lock(&self.network.state), self.id);
    }
}
