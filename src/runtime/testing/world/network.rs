//! The hosts, which of them can reach each other, and how long a packet takes.

mod ports;
mod streams;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};

use super::journal::Journal;
use super::rng::Rng;
use super::schedule::Schedule;
use super::{HostId, TEST_HOST};
use crate::runtime::sync::lock;

/// The name that resolves to all nodes, like a headless Service of Kubernetes.
pub(crate) const CLUSTER_NAME: &str = "nodes.test";

/// The port of the first node on a host.
pub(crate) const PORT: u16 = 7946;

/// The address of host 0. Hosts are on loopback, where a configuration needs no key.
const FIRST_IP: u32 = Ipv4Addr::LOCALHOST.to_bits();

pub(crate) fn ip_of(host: HostId) -> IpAddr {
    Ipv4Addr::from_bits(FIRST_IP + host as u32).into()
}

/// Returns the host that would have this address. It need not exist.
fn host_of(addr: SocketAddr) -> HostId {
    match addr {
        SocketAddr::V4(addr) => addr.ip().to_bits().wrapping_sub(FIRST_IP) as HostId,
        SocketAddr::V6(_) => HostId::MAX,
    }
}

pub(crate) struct Network {
    schedule: Arc<Schedule>,
    journal: Arc<Journal>,
    rng: Rng,
    latency_max: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    hosts: Vec<Host>,
    ports: BTreeMap<SocketAddr, ports::Queues>,
    ends: BTreeMap<streams::EndId, streams::End>,
    connections: u64,
}

#[derive(Default)]
struct Host {
    is_off: bool,
    /// Whether [`CLUSTER_NAME`] resolves to it.
    is_listed: bool,
    /// Its side of the partitions.
    side: u32,
}

impl State {
    fn reaches(&self, from: SocketAddr, to: SocketAddr) -> bool {
        let from = host_of(from);
        let to = host_of(to);
        let is_linked = |target: &Host| from == TEST_HOST || to == TEST_HOST || self.hosts[from].side == target.side;
        self.hosts.get(to).is_some_and(|target| !target.is_off && is_linked(target))
    }
}

impl Network {
    pub(super) fn new(rng: Rng, schedule: Arc<Schedule>, journal: Arc<Journal>) -> Self {
        let state = Mutex::new(State { hosts: vec![Host::default()], ..State::default() });
        Network { schedule, journal, latency_max: rng.within(1..6), rng, state }
    }

    pub(crate) fn add_host(&self) -> HostId {
        let hosts = &mut lock(&self.state).hosts;
        hosts.push(Host { is_listed: true, ..Host::default() });
        hosts.len() - 1
    }

    pub(crate) fn unlist(&self, host: HostId) {
        lock(&self.state).hosts[host].is_listed = false;
    }

    pub(crate) fn is_listed(&self, host: HostId) -> bool {
        lock(&self.state).hosts[host].is_listed
    }

    pub(super) fn resolve(&self, name: &str) -> Result<Vec<IpAddr>, String> {
        if name != CLUSTER_NAME {
            let unknown = |_| format!("a test resolves only {CLUSTER_NAME}: use the seeds of host.config()");
            return name.parse().map(|ip| vec![ip]).map_err(unknown);
        }
        let hosts = &lock(&self.state).hosts;
        Ok((0..hosts.len()).filter(|host| hosts[*host].is_listed).map(ip_of).collect())
    }

    /// Moves these hosts to a side of their own.
    pub(crate) fn partition(&self, group: impl Iterator<Item = HostId>) {
        let hosts = &mut lock(&self.state).hosts;
        let side = hosts.iter().map(|host| host.side).max().unwrap_or(0) + 1;
        for host in group {
            hosts[host].side = side;
        }
    }

    /// Returns whether there was a partition.
    pub(crate) fn heal(&self) -> bool {
        let mut was_partitioned = false;
        for host in &mut lock(&self.state).hosts {
            was_partitioned |= host.side > 0;
            host.side = 0;
        }
        was_partitioned
    }

    /// A host without power forgets its connections, and answers nothing.
    pub(super) fn set_power(&self, host: HostId, is_on: bool) {
        let mut state = lock(&self.state);
        state.hosts[host].is_off = !is_on;
        if !is_on {
            state.ends.retain(|_, end| end.host() != host);
        }
    }

    /// Does what a kernel does when the process of a host has ended.
    pub(super) fn close_sockets(self: &Arc<Self>, host: HostId) {
        let mut state = lock(&self.state);
        state.ports.retain(|addr, _| host_of(*addr) != host);
        let ends: Vec<_> = state.ends.iter().filter(|(_, end)| end.host() == host).map(|(id, _)| *id).collect();
        for id in ends {
            self.close(&mut state, id);
        }
    }

    /// Returns when a packet arrives that is sent now.
    fn arrival(&self) -> u64 {
        self.schedule.now() + self.rng.within(1..self.latency_max + 1)
    }

    /// Schedules an input for the host with this address.
    fn at(self: &Arc<Self>, at: u64, addr: SocketAddr, act: impl FnOnce(&Arc<Self>, &mut State) + Send + 'static) {
        let network = self.clone();
        self.schedule.add(at, Some(host_of(addr)), move || act(&network, &mut lock(&network.state)));
    }
}
