//! Addresses that are known before their nodes start, and are reused when they restart.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::process;

/// Below Linux's ephemeral range, so that no outgoing connection takes the port of a node that is down.
const PORTS: std::ops::Range<u32> = 12_000..32_000;

/// Returns `count` free loopback addresses. Concurrent runs start their search at different ports.
pub(crate) fn free(count: usize) -> Result<Vec<SocketAddr>, String> {
    let span = PORTS.end - PORTS.start;
    let first = process::id().wrapping_mul(31) % span;
    let ports = (0..span).map(|n| (PORTS.start + (first + n) % span) as u16);
    let addrs = ports.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let free: Vec<_> = addrs.filter(is_free).take(count).collect();
    if free.len() < count { Err(format!("no {count} ports are free")) } else { Ok(free) }
}

fn is_free(addr: &SocketAddr) -> bool {
    UdpSocket::bind(addr).is_ok() && TcpListener::bind(addr).is_ok()
}
