//! Open ports: their datagrams, and the connections that wait to be accepted.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::super::schedule::{pending, wake};
use super::streams::{EndId, Stream};
use super::{HostId, Network, PORT, ip_of};
use crate::runtime::sync::lock;
use crate::runtime::system::simulation;

/// How many datagrams wait for a paused process. Later ones are lost.
const DATAGRAMS_MAX: usize = 2_048;

/// What waits at a port.
#[derive(Default)]
pub(super) struct Queues {
    datagrams: VecDeque<(SocketAddr, Vec<u8>)>,
    reader: Option<Waker>,
    backlog: VecDeque<(EndId, SocketAddr)>,
    acceptor: Option<Waker>,
}

impl Queues {
    pub(super) fn add_connection(&mut self, id: EndId, from: SocketAddr) {
        self.backlog.push_back((id, from));
        wake(&mut self.acceptor);
    }
}

/// A process's handle to a port. Once the process has ended, it does nothing.
struct Port {
    network: Arc<Network>,
    addr: SocketAddr,
}

impl Network {
    pub(crate) fn bind(self: &Arc<Self>, host: HostId, port: u16) -> io::Result<Arc<dyn simulation::Port>> {
        let open = &mut lock(&self.state).ports;
        let candidates = if port == 0 { PORT..=u16::MAX } else { port..=port };
        let free = candidates.map(|port| SocketAddr::new(ip_of(host), port)).find(|addr| !open.contains_key(addr));
        let addr = free.ok_or(io::ErrorKind::AddrInUse)?;
        open.insert(addr, Queues::default());
        Ok(Arc::new(Port { network: self.clone(), addr }))
    }
}

impl Port {
    fn with<T>(&self, act: impl FnOnce(&mut Queues) -> T) -> Option<T> {
        lock(&self.network.state).ports.get_mut(&self.addr).map(act)
    }
}

impl simulation::Port for Port {
    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn send(&self, bytes: &[u8], to: SocketAddr) {
        let is_open = lock(&self.network.state).ports.contains_key(&self.addr);
        if !is_open {
            return;
        }

        let from = self.addr;
        let bytes = bytes.to_vec();
        self.network.journal.hash(&bytes);
        self.network.at(self.network.arrival(), to, move |_, state| {
            if state.reaches(from, to)
                && let Some(queues) = state.ports.get_mut(&to)
                && queues.datagrams.len() < DATAGRAMS_MAX
            {
                queues.datagrams.push_back((from, bytes));
                wake(&mut queues.reader);
            }
        });
    }

    fn poll_readable(&self, cx: &Context<'_>) -> Poll<()> {
        self.with(|queues| if queues.datagrams.is_empty() { pending(&mut queues.reader, cx) } else { Poll::Ready(()) })
            .unwrap_or(Poll::Pending)
    }

    fn receive(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        let (from, bytes) = self.with(|queues| queues.datagrams.pop_front())??;
        let length = bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&bytes[..length]);
        Some((length, from))
    }

    fn poll_accept(&self, cx: &Context<'_>) -> Poll<Arc<dyn simulation::Stream>> {
        let next = self.with(|queues| match queues.backlog.pop_front() {
            Some(connection) => Poll::Ready(connection),
            None => pending(&mut queues.acceptor, cx),
        });
        let Some(Poll::Ready((id, peer))) = next else { return Poll::Pending };
        Poll::Ready(Arc::new(Stream { network: self.network.clone(), id, local: self.addr, peer }))
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        let mut state = lock(&self.network.state);
        for (id, _) in state.ports.remove(&self.addr).unwrap_or_default().backlog {
            self.network.close(&mut state, id);
        }
    }
}
