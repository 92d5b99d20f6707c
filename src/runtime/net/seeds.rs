//! Resolves the seeds, separately and again for each attempt, and warns about those that do not resolve.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;

use super::connections::Inbound;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::config::Config;
use crate::config::host_port::HostPort;
use crate::logging::line;
use crate::proto::{Lookup, Time};
use crate::runtime::sync::erased;
use crate::runtime::system::lookup::resolve;
use crate::runtime::system::sockets::source_towards;
use crate::runtime::system::tcp::TcpStream;

/// The minimum interval between warnings about one seed.
const WARN_INTERVAL: Duration = Duration::from_mins(1);

/// How long a local port may take to refuse a connection. Windows takes two seconds.
const REFUSED_WITHIN: Duration = Duration::from_secs(3);

/// The result of a lookup. `seed` is the index in the configuration.
#[derive(Debug)]
pub(crate) struct Resolved {
    pub(crate) seed: usize,
    pub(crate) addrs: Result<Vec<SocketAddr>, String>,
    /// The addresses of the other IP version that may be this node's own.
    local: Vec<SocketAddr>,
}

/// The seeds of a node.
#[derive(Debug)]
pub(crate) struct Seeds {
    seeds: Vec<String>,
    /// The IP address to which the node's sockets are bound, with the port that it advertises.
    bound: SocketAddr,
    resolving: OrdSet<usize>,
    /// Seeds that have resolved before. Their addresses stay in use while the name service fails.
    found: OrdSet<usize>,
    warned: OrdMap<usize, Time>,
    /// The advertised address, if it was chosen automatically and no seed has been found to see a different one.
    chosen: Option<IpAddr>,
}

impl Seeds {
    /// Creates the seeds of a node with the given advertised address.
    pub(crate) fn new(config: &Config, advertised: SocketAddr) -> Self {
        let seeds = config.seeds.clone();
        let bound = SocketAddr::new(config.bind.ip(), advertised.port());
        for read in seeds.iter().filter_map(|seed| seed.parse().ok()).filter(HostPort::is_ambiguous) {
            line!(
                MEMBERSHIP,
                [read],
                warn!(
                    seed = %read,
                    "an IPv6 address has no brackets, so its last group is read as the port; write it as shown in seed"
                )
            );
        }

        let is_chosen = config.advertise.is_none() && bound.ip().is_unspecified();
        let chosen = is_chosen.then_some(advertised.ip());
        Seeds { seeds, bound, resolving: OrdSet::new(), found: OrdSet::new(), warned: OrdMap::new(), chosen }
    }

    /// Starts a lookup for each seed that has none in progress. [`Inbound::Seed`] follows for each as soon as it finishes.
    pub(crate) fn resolve(&mut self, inbox: &mpsc::Sender<Inbound>) {
        for (seed, name) in self.seeds.iter().enumerate() {
            if self.resolving.insert(seed) {
                let name = name.clone();
                let inbox = inbox.clone();
                let bound = self.bound;
                tokio::spawn(erased(async move {
                    let addrs = resolve(&name).await;
                    let local = local_among(bound, addrs.as_deref().unwrap_or_default()).await;
                    let _ = inbox.send(Inbound::Seed(Resolved { seed, addrs, local })).await;
                }));
            }
        }
    }

    /// Returns the result for the state machine, or `None` if it changes nothing. Logs a failure at most once a minute.
    pub(crate) fn resolved(&mut self, now: Time, Resolved { seed, addrs, local }: Resolved) -> Option<Lookup> {
        self.resolving.remove(&seed);
        match addrs {
            Ok(addrs) => {
                self.found.insert(seed);
                match reachable(self.bound, addrs.clone()) {
                    Ok(usable) => self.compare_sources(&usable),
                    Err(error) => self.warn(now, seed, &error),
                }
                Some(Lookup::FoundWithLocal { addrs, local })
            }
            Err(error) => {
                self.warn(now, seed, &error);
                (!self.found.contains(&seed)).then_some(Lookup::Missing)
            }
        }
    }

    /// Warns if the route to a seed has a different source address than the default route, as it may on a multihomed host.
    fn compare_sources(&mut self, seeds: &[SocketAddr]) {
        let Some(advertised) = self.chosen else { return };
        if let Some((seed, source)) = other_source(advertised, seeds, |seed| source_towards(seed).ok()) {
            self.chosen = None;
            line!(
                MEMBERSHIP,
                [advertised, source, seed],
                warn!(
                    %advertised,
                    %source,
                    %seed,
                    "this host reaches a seed from an address other than the advertised one; set advertise to the one at which \
                     all others reach this node"
                )
            );
        }
    }

    fn warn(&mut self, now: Time, seed: usize, error: &str) {
        if self.warned.get(&seed).is_some_and(|last| now.since(*last) < WARN_INTERVAL) {
            return;
        }
        line!(
            MEMBERSHIP,
            [name = self.seeds[seed].clone(), error],
            warn!(seed = %name, %error, "seed does not resolve; correct it in the configuration, or check the name service")
        );
        self.warned.insert(seed, now);
    }
}

/// Returns the first seed that sees this host at an address other than the advertised one, and that address. Seeds on loopback are skipped,
/// because they reach every address of this host.
fn other_source(
    advertised: IpAddr,
    seeds: &[SocketAddr],
    source: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Option<(SocketAddr, IpAddr)> {
    let sources = seeds.iter().filter_map(|seed| Some((*seed, source(*seed)?)));
    sources.into_iter().find(|(_, source)| *source != advertised && !source.is_loopback())
}

/// Returns the addresses of the other IP version that may be this node's own: on this host, with its port, and not another process's.
pub(crate) async fn local_among(bound: SocketAddr, addrs: &[SocketAddr]) -> Vec<SocketAddr> {
    // A socket that is bound to `[::]` may accept IPv4 itself.
    let takes_both = bound.is_ipv6() && bound.ip().is_unspecified();
    let mut local = Vec::new();
    for &addr in addrs.iter().filter(|addr| addr.is_ipv4() != bound.is_ipv4() && addr.port() == bound.port()) {
        // `localhost` has both versions even where the host has IPv6 switched off.
        let is_here = addr.ip().is_loopback() || source_towards(addr).is_ok_and(|source| source == addr.ip());
        if !is_here {
            continue;
        }
        if takes_both {
            local.push(addr);
            continue;
        }
        let has_listener = matches!(timeout(REFUSED_WITHIN, TcpStream::connect(addr)).await, Ok(Ok(_)));
        if !has_listener {
            local.push(addr);
        }
    }
    local
}

/// Removes the addresses of the other IP version, which sockets bound to `bound` can't reach.
pub(crate) fn reachable(bound: SocketAddr, mut addrs: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
    let is_known = !addrs.is_empty();
    addrs.retain(|addr| addr.is_ipv4() == bound.is_ipv4());
    if is_known && addrs.is_empty() {
        return Err(format!("it has no address of the same IP version as `bind`, which is {}", bound.ip()));
    }
    Ok(addrs)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the operator is warned if a seed can't reach this host at the advertised address. Method: a host on two networks, with a seed
    /// in each and one on loopback.
    #[test]
    fn a_seed_that_sees_another_address_is_named() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let seeds: Vec<SocketAddr> =
            ["127.0.0.1:1", "192.0.2.7:1", "10.0.0.7:1"].map(|seed| seed.parse().unwrap()).into();
        let source = |seed: SocketAddr| match seed.ip().to_string().as_str() {
            "127.0.0.1" => Some(ip("127.0.0.1")),
            "192.0.2.7" => Some(ip("192.0.2.1")),
            _ => Some(ip("10.0.0.1")),
        };
        assert_eq!(other_source(ip("192.0.2.1"), &seeds, source), Some((seeds[2], ip("10.0.0.1"))));
        assert_eq!(other_source(ip("192.0.2.1"), &seeds[..2], source), None);
        assert_eq!(other_source(ip("192.0.2.1"), &seeds, |_| None), None);
    }

    /// Goal: an address of this host counts as the node's own only with its port, and while no other process listens there.
    #[tokio::test]
    async fn a_neighbour_on_this_host_is_not_this_node() {
        let neighbour = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = neighbour.local_addr().unwrap();
        let bound = SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, addr.port()));
        let addrs = [bound, addr, SocketAddr::new(addr.ip(), addr.port() - 1)];
        assert_eq!(local_among(bound, &addrs).await, []);
        drop(neighbour);
        assert_eq!(local_among(bound, &addrs).await, [addr]);
    }

    #[test]
    fn this_host_talks_to_itself_from_loopback() {
        assert_eq!(source_towards("127.0.0.1:9".parse().unwrap()).unwrap(), IpAddr::from([127, 0, 0, 1]));
    }
}
