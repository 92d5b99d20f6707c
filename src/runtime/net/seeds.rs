//! Looking the seeds up, again at each try and each by itself, and telling the operator about those that are not found.
//!
//! There is no time limit here: the system's own resolver has one for each name server, and asks the next one after that.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::connections::Inbound;
use super::sockets::source_towards;
use crate::config::Config;
use crate::config::host_port::{HostPort, HostPortError};
use crate::logging::line;
use crate::proto::{Lookup, Time};

/// How often the operator is told about one seed.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// How long a port of this host has to refuse a connection. Windows takes two seconds.
const REFUSED_WITHIN: Duration = Duration::from_secs(3);

/// A seed, by its place in the configuration, and its addresses or why it has none.
#[derive(Debug)]
pub(crate) struct Resolved {
    pub(crate) seed: usize,
    pub(crate) addrs: Result<Vec<SocketAddr>, String>,
    /// Those of them that are of the other IP version and may be this node's own.
    local: Vec<SocketAddr>,
}

/// The seeds of a node.
#[derive(Debug)]
pub(crate) struct Seeds {
    seeds: Vec<String>,
    /// The IP address to which the node's sockets are bound, with the port that it advertises.
    bound: SocketAddr,
    resolving: BTreeSet<usize>,
    /// Those that were found once. What is known of them stays in use while the name service fails.
    found: BTreeSet<usize>,
    warned: BTreeMap<usize, Time>,
    /// The address that others are told, while it was chosen here and no seed was found that sees another one.
    chosen: Option<IpAddr>,
}

impl Seeds {
    /// `advertised`: what others are told.
    pub(crate) fn new(config: &Config, advertised: SocketAddr) -> Self {
        let (seeds, bound) = (config.seeds.clone(), SocketAddr::new(config.bind.ip(), advertised.port()));
        for read in seeds.iter().filter_map(|seed| seed.parse().ok()).filter(HostPort::is_ambiguous) {
            line!(
                MEMBERSHIP,
                [read],
                warn!(
                    seed = %read,
                    "an IPv6 address has no brackets, so its last group is taken for the port; write it as in seed"
                )
            );
        }
        let is_chosen = config.advertise.is_none() && bound.ip().is_unspecified();
        Seeds {
            seeds,
            bound,
            resolving: BTreeSet::new(),
            found: BTreeSet::new(),
            warned: BTreeMap::new(),
            chosen: is_chosen.then_some(advertised.ip()),
        }
    }

    /// Looks up every seed that is not being looked up; [`Inbound::Seed`] follows for each as soon as it is answered.
    pub(crate) fn resolve(&mut self, inbox: &mpsc::Sender<Inbound>) {
        for (seed, name) in self.seeds.iter().enumerate() {
            if self.resolving.insert(seed) {
                let (name, inbox, bound) = (name.clone(), inbox.clone(), self.bound);
                tokio::spawn(async move {
                    let addrs = resolve(&name).await;
                    let local = local_among(bound, addrs.as_deref().unwrap_or_default()).await;
                    let _ = inbox.send(Inbound::Seed(Resolved { seed, addrs, local })).await;
                });
            }
        }
    }

    /// What was found; `None` if that changes nothing. A seed that is not found is warned of, at most once a minute.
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

    /// On a host with several addresses, the default route may be another one than the way to the seeds.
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
                    "this host reaches a seed from another address than others are told; set advertise to the one at which \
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

/// The first seed that sees this host under another address than the advertised one, and that address. Whoever is on this host
/// itself, and talks to it by loopback, reaches every address of it.
fn other_source(
    advertised: IpAddr,
    seeds: &[SocketAddr],
    source: impl Fn(SocketAddr) -> Option<IpAddr>,
) -> Option<(SocketAddr, IpAddr)> {
    let sources = seeds.iter().filter_map(|seed| Some((*seed, source(*seed)?)));
    sources.into_iter().find(|(_, source)| *source != advertised && !source.is_loopback())
}

/// The addresses of the other IP version that may be this node's own: of this host, with its port, and not another process's.
pub(crate) async fn local_among(bound: SocketAddr, addrs: &[SocketAddr]) -> Vec<SocketAddr> {
    // A socket that is bound to `[::]` may accept IPv4 itself.
    let takes_both = bound.is_ipv6() && bound.ip().is_unspecified();
    let mut local = Vec::new();
    for &addr in addrs.iter().filter(|addr| addr.is_ipv4() != bound.is_ipv4() && addr.port() == bound.port()) {
        // `localhost` has both versions even where the host has IPv6 switched off.
        let is_here = addr.ip().is_loopback() || source_towards(addr).is_ok_and(|source| source == addr.ip());
        if is_here && (takes_both || !matches!(timeout(REFUSED_WITHIN, TcpStream::connect(addr)).await, Ok(Ok(_)))) {
            local.push(addr);
        }
    }
    local
}

/// Leaves out addresses of the other version of IP: sockets that are bound to this address can't reach them.
pub(crate) fn reachable(bound: SocketAddr, mut addrs: Vec<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
    let is_known = !addrs.is_empty();
    addrs.retain(|addr| addr.is_ipv4() == bound.is_ipv4());
    match addrs.is_empty() && is_known {
        true => Err(format!("it has no address of the same IP version as `bind`, which is {}", bound.ip())),
        false => Ok(addrs),
    }
}

/// Looks a seed up.
pub(crate) async fn resolve(seed: &str) -> Result<Vec<SocketAddr>, String> {
    let place: HostPort = seed.parse().map_err(|error: HostPortError| error.to_string())?;
    let found = lookup_host((place.host(), place.port())).await.map_err(|error| error.to_string())?;
    Ok(found.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: an operator hears when others are told an address at which a seed can't reach this host. Method: a host with two
    /// networks and a seed in each, and one on the host itself.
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
