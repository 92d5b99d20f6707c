//! Free ports, so that seeds are known before any node is started.

use std::hash::BuildHasher;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// The ports to search: above those of well-known services, and below Linux's ephemeral range, where an outgoing connection could take
/// a port before its node binds it.
const PORTS: std::ops::Range<u16> = 10_000..32_768;

/// Returns `count` loopback ports that are free for both UDP and TCP. Concurrent runs rarely pick the same ones.
///
/// The ports are not kept open. A child process holds copies of its parent's sockets until shortly after the spawn returns, so a port
/// that was released just before its node starts would sometimes still be in use.
pub(crate) fn free_ports(count: usize) -> io::Result<Vec<SocketAddr>> {
    let span = usize::from(PORTS.end - PORTS.start);
    let from = (random() % span as u64) as usize;
    let around = PORTS.cycle().skip(from).take(span);
    let addrs = around.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let free: Vec<_> = addrs.filter(is_free).take(count).collect();
    match free.len() == count {
        true => Ok(free),
        false => Err(io::Error::new(io::ErrorKind::AddrInUse, format!("fewer than {count} ports are free"))),
    }
}

#[allow(clippy::disallowed_types, reason = "used because it differs between processes")]
fn random() -> u64 {
    std::hash::RandomState::new().hash_one(())
}

fn is_free(addr: &SocketAddr) -> bool {
    UdpSocket::bind(addr).is_ok() && TcpListener::bind(addr).is_ok()
}
