//! A host for each node, which is a network namespace, and a router between them that can drop any direction of any link.
//!
//! The router is the namespace of the run itself. The database and the clients live there, so cuts between nodes don't affect them.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};

use haulout::BoxError;
use tokio::process::Command;

use super::namespaces::check_isolated;
use super::tools::{run, run_line};

const NODE_PORT: u16 = 7946;

/// An address of the router that all hosts reach.
pub(super) const DATABASE_ADDR: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 9, 0, 1)), 5432);

/// The chain `links` sees the packets between hosts, and `database` those that the router sends.
const CHAINS: &str = "add table ip faults
    add chain ip faults links { type filter hook forward priority 0; }
    add chain ip faults database { type filter hook output priority 0; }";

/// The host of a node, by its number from 1. It is shown as the name of that node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Host(pub(super) u8);

impl Host {
    pub(super) fn all(count: u8) -> Vec<Host> {
        (1..=count).map(Host).collect()
    }

    fn addr(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 8, self.0, 2)
    }

    fn gateway(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 8, self.0, 1)
    }

    /// Where its node listens.
    pub(super) fn node_addr(self) -> SocketAddr {
        (self.addr(), NODE_PORT).into()
    }

    /// Returns a command that runs a program on this host. The spawned process executes the program directly, and so gets the signals.
    pub(super) fn command(self, program: &std::path::Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.to_string()]);
        command.arg(program);
        command
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node-{}", self.0)
    }
}

/// One direction between two hosts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) from: Host,
    pub(super) to: Host,
}

/// The packets that a cut drops.
#[derive(Clone, Copy, Debug)]
pub(super) enum Packets {
    All,
    Udp,
    Tcp,
}

pub(super) struct Network {
    pub(super) hosts: Vec<Host>,
}

impl Network {
    pub(super) async fn create(host_count: u8) -> Result<Network, BoxError> {
        check_isolated()?;
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        run_line("ip link set lo up").await?;
        run_line(&format!("ip addr add {}/32 dev lo", DATABASE_ADDR.ip())).await?;
        nft(CHAINS).await?;
        let hosts = Host::all(host_count);
        for host in &hosts {
            connect(*host).await?;
        }
        Ok(Network { hosts })
    }

    /// Drops packets silently, until [`heal`](Self::heal).
    pub(super) async fn cut(&self, links: &[Link], packets: Packets) -> Result<(), BoxError> {
        let protocol = match packets {
            Packets::All => "",
            Packets::Udp => "meta l4proto udp",
            Packets::Tcp => "meta l4proto tcp",
        };
        let mut rules = String::new();
        for Link { from, to } in links {
            rules +=
                &format!("add rule ip faults links ip saddr {} ip daddr {} {protocol} drop\n", from.addr(), to.addr());
        }
        nft(&rules).await
    }

    pub(super) async fn heal(&self) -> Result<(), BoxError> {
        nft("flush chain ip faults links").await
    }

    /// Drops what the database sends to a host, until [`heal_database`](Self::heal_database). The host's requests still arrive.
    pub(super) async fn cut_database(&self, host: Host) -> Result<(), BoxError> {
        nft(&format!("add rule ip faults database ip daddr {} tcp sport {} drop", host.addr(), DATABASE_ADDR.port()))
            .await
    }

    pub(super) async fn heal_database(&self) -> Result<(), BoxError> {
        nft("flush chain ip faults database").await
    }
}

/// Creates a host, and connects it to the router. The namespace and the router's end of the cable both have the node's name.
async fn connect(host: Host) -> Result<(), BoxError> {
    let addr = host.addr();
    let gateway = host.gateway();
    let commands = [
        format!("ip netns add {host}"),
        format!("ip link add {host} type veth peer name eth0 netns {host}"),
        format!("ip addr add {gateway}/24 dev {host}"),
        format!("ip link set {host} up"),
        format!("ip -n {host} link set lo up"),
        format!("ip -n {host} addr add {addr}/24 dev eth0"),
        format!("ip -n {host} link set eth0 up"),
        format!("ip -n {host} route add default via {gateway}"),
    ];
    for command in commands {
        run_line(&command).await?;
    }
    Ok(())
}

/// Applies commands of nftables, one on each line, all at once.
async fn nft(commands: &str) -> Result<(), BoxError> {
    run(Command::new("nft").arg(commands)).await
}
