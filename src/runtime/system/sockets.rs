//! Opens the two sockets of a node: UDP and TCP on the same port.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

use socket2::{Domain, Protocol, Socket, Type};

use super::simulation::{self, Port, Simulated};
use super::{tcp, udp};
use crate::error::StartNodeError;

/// The most connections that wait to be accepted.
const LISTEN_BACKLOG: i32 = 1_024;

/// The number of attempts to find a port that is free for both TCP and UDP.
const PORT_ATTEMPTS: usize = 32;

/// The port of a node, before a tokio runtime polls its sockets.
pub(crate) enum BoundPort {
    Real(Sockets),
    Simulated(Simulated<dyn Port>),
}

impl BoundPort {
    /// Like [`open`]. A simulated host has one address, which stands for any in `bind`.
    pub(crate) fn open(bind: SocketAddr, buffer_bytes: usize) -> Result<Self, StartNodeError> {
        match simulation::current() {
            Some(system) => system.bind(bind.port()).map(Self::Simulated).map_err(|error| bind_error(bind, error)),
            None => open(bind, buffer_bytes).map(Self::Real),
        }
    }

    pub(crate) fn addr(&self) -> SocketAddr {
        match self {
            Self::Real(sockets) => sockets.addr,
            Self::Simulated(port) => port.addr(),
        }
    }

    /// Returns the size of the receive buffer, if a kernel has granted one.
    pub(crate) fn datagram_buffer_bytes(&self) -> Option<usize> {
        if let Self::Real(sockets) = self { Some(sockets.datagram_buffer_bytes) } else { None }
    }

    /// Registers both sockets with the current tokio runtime.
    pub(crate) fn attach(self) -> Result<(udp::UdpSocket, tcp::TcpListener), StartNodeError> {
        match self {
            Self::Real(Sockets { datagrams, listener, addr, .. }) => {
                let datagrams = tokio::net::UdpSocket::from_std(datagrams).map_err(|error| bind_error(addr, error))?;
                let listener = tokio::net::TcpListener::from_std(listener).map_err(|error| bind_error(addr, error))?;
                Ok((udp::UdpSocket::Real(datagrams), tcp::TcpListener::Real(listener)))
            }
            Self::Simulated(ref port) => {
                Ok((udp::UdpSocket::Simulated(port.clone()), tcp::TcpListener::Simulated(port.clone())))
            }
        }
    }
}

/// The real sockets of a node or a doctor.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) datagrams: UdpSocket,
    pub(crate) listener: TcpListener,
    /// The bound address, with the port that was chosen.
    pub(crate) addr: SocketAddr,
    /// The size of the receive buffer that the kernel has granted.
    pub(crate) datagram_buffer_bytes: usize,
}

/// Opens both sockets at `bind`, and requests UDP buffers of `buffer_bytes`. Port 0 picks a port that is free for both.
pub(crate) fn open(bind: SocketAddr, buffer_bytes: usize) -> Result<Sockets, StartNodeError> {
    let attempts = if bind.port() == 0 { PORT_ATTEMPTS } else { 1 };
    let mut result = open_once(bind, buffer_bytes);
    for _ in 1..attempts {
        match result {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => result = open_once(bind, buffer_bytes),
            _ => break,
        }
    }
    result.map_err(|error| bind_error(bind, error))
}

fn bind_error(addr: SocketAddr, source: io::Error) -> StartNodeError {
    match source.kind() {
        io::ErrorKind::AddrInUse => StartNodeError::AddressInUse { addr },
        _ => StartNodeError::Bind { addr, source },
    }
}

fn open_once(bind: SocketAddr, buffer_bytes: usize) -> io::Result<Sockets> {
    let listener = listen(bind)?;
    let addr = listener.local_addr()?;
    let datagrams = datagrams(addr, buffer_bytes)?;
    let granted = datagrams.recv_buffer_size()?;
    // Linux reports double the size, to account for its bookkeeping.
    let datagram_buffer_bytes = if cfg!(target_os = "linux") { granted / 2 } else { granted };
    Ok(Sockets { datagrams: datagrams.into(), listener, addr, datagram_buffer_bytes })
}

/// Returns the source address of the default route, for the IP version of `version`.
pub(crate) fn route_source(version: SocketAddr) -> io::Result<IpAddr> {
    // These addresses are reserved for documentation.
    let elsewhere = match version {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::new(198, 51, 100, 1), 9)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1), 9)),
    };
    source_towards(elsewhere)
}

/// Returns the source address of the route to `to`. Nothing is sent: the kernel only consults its routing table.
pub(crate) fn source_towards(to: SocketAddr) -> io::Result<IpAddr> {
    if simulation::current().is_some() {
        return Err(io::Error::other("a simulated host has no routing table"));
    }
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(to)?;
    Ok(socket.local_addr()?.ip())
}

fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    // Lets a restarted node bind its port while old connections are in TIME_WAIT. On other systems than Unix, the option would let two live
    // processes share a port.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

fn datagrams(addr: SocketAddr, buffer_bytes: usize) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    // Errors are ignored: the socket also works with smaller buffers.
    let _ = socket.set_recv_buffer_size(buffer_bytes);
    let _ = socket.set_send_buffer_size(buffer_bytes);
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn open(bind: SocketAddr) -> Result<Sockets, StartNodeError> {
        super::open(bind, 64 << 10)
    }

    /// Goal: the reported buffer size is the usable size that the kernel granted. Method: request a size that every kernel grants, and one
    /// that no Unix does.
    #[test]
    fn buffers_are_as_large_as_the_kernel_grants() {
        assert_eq!(super::open(ANY_PORT, 64 << 10).unwrap().datagram_buffer_bytes, 64 << 10);
        // Windows reports whatever was asked for.
        #[cfg(not(windows))]
        assert!(super::open(ANY_PORT, 1 << 30).unwrap().datagram_buffer_bytes < 1 << 30);
    }

    const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

    #[test]
    fn a_free_port_is_the_same_for_both_sockets() {
        let sockets = open(ANY_PORT).unwrap();
        assert_ne!(sockets.addr.port(), 0);
        assert_eq!(sockets.datagrams.local_addr().unwrap(), sockets.addr);
        assert_eq!(sockets.listener.local_addr().unwrap(), sockets.addr);
    }

    #[test]
    fn a_port_that_another_node_has_is_refused_by_name() {
        let first = open(ANY_PORT).unwrap();
        let error = open(first.addr).unwrap_err();
        assert_matches!(error, StartNodeError::AddressInUse { addr } if addr == first.addr);
        assert!(error.to_string().contains(&first.addr.to_string()), "{error}");
    }

    #[test]
    fn a_port_that_is_taken_for_udp_only_is_refused_and_tcp_is_given_back() {
        // A port that is free for UDP alone may belong to a TCP connection.
        let Sockets { datagrams: udp, addr, .. } = open(ANY_PORT).unwrap();
        assert_matches!(open(addr), Err(StartNodeError::AddressInUse { .. }));
        drop(udp);
        assert_eq!(open(addr).unwrap().addr, addr);
    }

    #[test]
    fn an_address_of_another_machine_says_what_to_change() {
        let elsewhere = SocketAddr::from(([192, 0, 2, 1], 0));
        let error = open(elsewhere).unwrap_err();
        assert_matches!(error, StartNodeError::Bind { .. });
        assert!(error.to_string().contains("set bind to"), "{error}");
    }
}
