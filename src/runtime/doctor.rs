//! Checks whether the nodes of a configuration can reach each other, before a deployment or for troubleshooting. The command
//! `haulout doctor` is built on this module. A service that keeps its configuration elsewhere can call it directly.
//!
//! [`check`] stands in for the configured node and examines the seeds and the members that they report, without joining the cluster. It
//! tests each running node from outside: its TCP port, the handshake (cluster, versions, key, name), UDP round trips up to the largest
//! datagram, and its clock. If [`serve`] runs in place of a node, it also examines the checking host at its advertised address and sends
//! the findings back. Both need the node's configuration and keys.

mod endpoint;
mod examination;
mod responder;

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::endpoint::Endpoint;
use self::examination::{Examined, examine};
use self::responder::respond;
use crate::config::Config;
use crate::error::StartNodeError;
use crate::runtime::net::seeds::{local_among, reachable};
use crate::runtime::system::lookup::resolve;

/// The most addresses that one check examines. Check a larger cluster from several nodes.
const ADDRS_MAX: usize = 256;

/// The subject of a [`Finding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Check {
    /// Whether this node's address is free.
    Address,
    /// Whether a seed resolves to an address.
    Seed,
    /// Whether a port accepts TCP connections.
    Tcp,
    /// Whether the peer accepts this node: cluster name, version, placement function, key and node name.
    Handshake,
    /// Whether small datagrams make the round trip.
    Udp,
    /// Whether the largest datagrams, of 1,400 bytes, make the round trip.
    Size,
    /// The offset between the clocks. It affects only the timestamps in listings.
    Clock,
    /// Whether the reverse direction could be examined.
    Return,
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Check::Address => "address",
            Check::Seed => "seed",
            Check::Tcp => "tcp",
            Check::Handshake => "handshake",
            Check::Udp => "udp",
            Check::Size => "size",
            Check::Clock => "clock",
            Check::Return => "return",
        })
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The check passed.
    Passed,
    /// The check found a problem that would affect a cluster.
    Failed,
    /// The check could not be made, so the result is unknown.
    Skipped,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Outcome::Passed => "ok",
            Outcome::Failed => "FAILED",
            Outcome::Skipped => "skipped",
        })
    }
}

/// One line of the doctor's report.
///
/// It is displayed as `FAILED  udp        to 10.0.0.11:7946: no answer to 5 datagrams; ...`: the outcome, the check, the direction and the
/// remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// What was checked.
    pub check: Check,
    /// The result.
    pub outcome: Outcome,
    /// The direction: `here`, or `to` or `from` an address.
    pub way: String,
    /// What was found and, if the check failed or was skipped, what to do.
    pub detail: String,
}

impl Finding {
    fn new(check: Check, outcome: Outcome, way: impl Into<String>, detail: impl Into<String>) -> Self {
        Finding { check, outcome, way: way.into(), detail: detail.into() }
    }

    fn here(check: Check, outcome: Outcome, detail: impl Into<String>) -> Self {
        Finding::new(check, outcome, "here", detail)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<7} {:<9} {}: {}", self.outcome, self.check, self.way, self.detail)
    }
}

/// Examines the nodes of a configuration, from the host on which its node runs or will run.
///
/// Calls `report` with each finding, in order, and returns the number of failed checks. If the configured port is free, it is bound during
/// the check. A check takes a few seconds regardless of how many seeds do not answer, and examines at most 256 addresses.
///
/// # Errors
/// [`StartNodeError`] if a node could not start with this configuration. A port that is in use is not an error, because the node may be
/// running.
///
/// # Example
/// ```no_run
/// # async fn example(config: haulout::Config) -> Result<(), haulout::StartNodeError> {
/// let failed = haulout::doctor::check(config, |finding| println!("{finding}")).await?;
/// assert_eq!(failed, 0, "the network is not ready");
/// # Ok(())
/// # }
/// ```
pub async fn check(config: Config, mut report: impl FnMut(&Finding)) -> Result<usize, StartNodeError> {
    let seeds = config.seeds.clone();
    let (endpoint, listener) = Endpoint::open(config)?;
    let mut failed = 0;
    let mut note = |finding: &Finding| {
        if finding.outcome == Outcome::Failed {
            failed += 1;
        }
        report(finding);
    };
    note(&endpoint.describe());

    let endpoint = Arc::new(endpoint);
    // A peer that asks to be examined prints the findings itself.
    let (found, _) = mpsc::unbounded_channel();
    tokio::select! {
        () = examine_all(&endpoint, seeds, &mut note) => {}
        () = respond(&endpoint, listener, found) => {}
    }
    Ok(failed)
}

/// Stands in for the configured node, so that [`check`] on other hosts can examine this one, and examines each of those hosts in return.
///
/// Calls `report` with each finding. It runs until it is dropped.
///
/// # Errors
/// [`StartNodeError`] if the node could not start with this configuration, or is already running.
pub async fn serve(config: Config, mut report: impl FnMut(&Finding)) -> Result<(), StartNodeError> {
    let addr = config.bind;
    let (endpoint, Some(listener)) = Endpoint::open(config)? else {
        return Err(StartNodeError::AddressInUse { addr });
    };
    report(&endpoint.describe());
    let (found, mut findings) = mpsc::unbounded_channel();
    let endpoint = Arc::new(endpoint);
    let reporting = async {
        while let Some(finding) = findings.recv().await {
            report(&finding);
        }
    };
    tokio::select! {
        () = respond(&endpoint, Some(listener), found) => {}
        () = reporting => {}
    }
    Ok(())
}

/// Examines the seeds, and then the members that they report.
async fn examine_all(endpoint: &Arc<Endpoint>, seeds: Vec<String>, note: &mut impl FnMut(&Finding)) {
    let mut known = BTreeSet::from([endpoint.addr()]);
    let mut next = BTreeSet::new();
    let lookups: JoinSet<_> = seeds.into_iter().map(|seed| async { (resolve(&seed).await, seed) }).collect();
    let mut unusable = None;
    for (addrs, seed) in lookups.join_all().await {
        let found = addrs.as_deref().unwrap_or_default();
        let local = local_among(endpoint.addr(), found).await;
        let is_unusable = |addr: &SocketAddr| addr.is_ipv4() != endpoint.addr().is_ipv4() && !local.contains(addr);
        unusable = unusable.or(found.iter().copied().find(is_unusable));
        match addrs.and_then(|addrs| reachable(endpoint.addr(), addrs)) {
            Ok(addrs) => next.extend(addrs),
            Err(error) => {
                let detail = format!("{seed:?} does not resolve: {error}; correct seeds, or the name service");
                note(&Finding::here(Check::Seed, Outcome::Failed, detail));
            }
        }
    }

    next.remove(&endpoint.addr());
    if next.is_empty()
        && let Some(addr) = unusable
    {
        let detail = format!(
            "seeds lists other nodes only with a different IP version than bind, such as {addr}: use one version"
        );
        note(&Finding::here(Check::Seed, Outcome::Failed, detail));
    } else if next.is_empty() {
        let detail = "seeds names no node but this one, so there is nothing to examine: list the other nodes";
        note(&Finding::here(Check::Seed, Outcome::Skipped, detail));
    }

    while !next.is_empty() {
        let room = ADDRS_MAX.saturating_sub(known.len());
        let mut addrs = Vec::new();
        for addr in std::mem::take(&mut next) {
            if addrs.len() == room {
                break;
            }
            let is_new = known.insert(addr);
            if is_new {
                addrs.push(addr);
            }
        }
        for Examined { findings, members } in examine_at_once(endpoint, addrs).await {
            for finding in &findings {
                note(finding);
            }
            next.extend(members.into_iter().filter(|member| !known.contains(member)));
        }
    }
}

/// Examines addresses concurrently, and returns the results in the same order.
async fn examine_at_once(endpoint: &Arc<Endpoint>, addrs: Vec<SocketAddr>) -> Vec<Examined> {
    let mut tasks = JoinSet::new();
    for (place, addr) in addrs.into_iter().enumerate() {
        let endpoint = endpoint.clone();
        tasks.spawn(async move { (place, examine(&endpoint, addr, true).await) });
    }
    let mut examined = tasks.join_all().await;
    examined.sort_by_key(|(place, _)| *place);
    examined.into_iter().map(|(_, examined)| examined).collect()
}
