//! The cost of start rounds in a large cluster, where each start asks every member. It measures starts while one member is silent, and
//! mass failovers from one node and from a tenth of the nodes. All times are virtual, with 1 % loss.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use super::growth::until_running;
use super::{CONVERGE_TIMEOUT, spec};
use crate::cluster::{Cluster, NodeOptions, Options, Treatment};
use crate::{Link, NodeIdx};

/// The loss of every link.
const LOSS: f64 = 0.01;
/// The weight of a node. One node weighs as much as all others together, so half of the children run there.
const WEIGHT: u16 = 50;
/// Children that start one after the other while a member is silent.
const STARTS: usize = 10;
/// The time between two of these starts.
const START_INTERVAL: Duration = Duration::from_millis(50);
/// The window in which arrivals are counted. A busy node needs about this long until it reads its socket again.
const BURST: Duration = Duration::from_millis(1);
/// How many small datagrams fit into a Linux socket buffer of the default size (208 KiB), at 768 bytes each.
const BUFFER_DATAGRAMS: u32 = 277;
/// The pause after a phase, so that its effects do not count towards the next one.
const CALM: Duration = Duration::from_secs(15);

/// The cost of a failover.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Failover {
    /// The number of children that failed over.
    pub children: usize,
    /// From the crash until all run again.
    pub took: Duration,
    /// The datagrams that all nodes sent in that time.
    pub datagrams_total: u64,
    /// The mean number of datagrams per surviving member.
    pub datagrams: f64,
    /// The most datagrams that one member received.
    pub datagrams_max: u32,
    /// The most datagrams sent to one member within a millisecond.
    pub burst_max: u32,
    /// Start rounds that a member's death invalidated.
    pub rounds_voided: u64,
}

/// The results for one cluster size.
#[derive(Clone, Debug, PartialEq)]
pub struct Asking {
    /// The number of nodes.
    pub nodes: usize,
    /// How long each start took while a member was silent, shortest first.
    pub silent: Vec<Duration>,
    /// The loss of one node that runs as many children as there are nodes.
    pub one: Failover,
    /// The loss of a tenth of the nodes at once.
    pub tenth: Failover,
}

impl fmt::Display for Failover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} children run again after {:.2} s; {} datagrams, {:.0} per member, max {}, max {} in {BURST:?} (a socket buffer \
             holds {BUFFER_DATAGRAMS}); {} rounds voided",
            self.children,
            self.took.as_secs_f64(),
            self.datagrams_total,
            self.datagrams,
            self.datagrams_max,
            self.burst_max,
            self.rounds_voided,
        )
    }
}

impl fmt::Display for Asking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |share: usize| self.silent[(self.silent.len() - 1) * share / 100].as_secs_f64() * 1e3;
        writeln!(f, "{} nodes, {} % of all datagrams lost", self.nodes, LOSS * 100.0)?;
        writeln!(
            f,
            "  a start with one silent member: median {:.0} ms, longest {:.0} ms (of {STARTS}, one each {START_INTERVAL:?})",
            of(50),
            of(100)
        )?;
        writeln!(f, "  one node lost:        {}", self.one)?;
        write!(f, "  a tenth of them lost: {}", self.tenth)
    }
}

/// Measures one cluster size. Calls `over` after each phase, to show progress.
///
/// # Panics
/// If the cluster does not form or children do not run. Either is a bug.
pub fn measure(nodes: usize, mut over: impl FnMut(&str)) -> Asking {
    let mut cluster = Cluster::new(Options { link: Link { loss: LOSS, ..Link::default() }, ..Options::seeded(1) });
    let heavy = add_node(&mut cluster, 0, WEIGHT * u16::try_from(nodes - 1).expect("the node count fits a weight"));
    for node in 1..nodes {
        add_node(&mut cluster, node, WEIGHT);
    }
    cluster.converge(CONVERGE_TIMEOUT);
    over("formed");

    let children = 2 * nodes;
    for child in 0..children {
        let _ = cluster.start(NodeIdx(child % nodes), spec(child));
    }
    until_running(&mut cluster, children);
    settle(&mut cluster);
    over("all children run");

    let silent = starts_beside_silent(&mut cluster, nodes, children);
    settle(&mut cluster);
    over("starts with one silent member");

    let one = fail_over(&mut cluster, &[heavy]);
    settle(&mut cluster);
    over("one node lost");

    let tenth: Vec<NodeIdx> = (1..nodes).step_by(10).map(NodeIdx).collect();
    let tenth = fail_over(&mut cluster, &tenth);
    Asking { nodes, silent, one, tenth }
}

fn add_node(cluster: &mut Cluster, number: usize, weight: u16) -> NodeIdx {
    let options = NodeOptions { weight, ..cluster.node_options() };
    cluster.add_node_with(&format!("node-{number}"), options)
}

fn settle(cluster: &mut Cluster) {
    cluster.converge(CONVERGE_TIMEOUT);
    cluster.run_for(CALM);
}

/// Pauses one member and starts children on others. The member resumes before the next phase.
fn starts_beside_silent(cluster: &mut Cluster, nodes: usize, first: usize) -> Vec<Duration> {
    let silent = NodeIdx(nodes / 2);
    cluster.pause(silent);
    let mut began = Vec::new();
    for number in 0..STARTS {
        began.push(cluster.now());
        let _ = cluster.start(NodeIdx(1 + number), spec(first + number));
        cluster.run_for(START_INTERVAL);
    }

    until_running(cluster, first + STARTS);
    let started = |number: usize| cluster.journal().of(spec(first + number).id()).find_map(|run| run.started);
    let mut took: Vec<Duration> =
        began.iter().enumerate().map(|(number, began)| started(number).expect("it runs").since(*began)).collect();
    took.sort();
    cluster.resume(silent);
    took
}

/// The number of datagrams that were sent to one node.
#[derive(Clone, Copy, Default)]
struct Sent {
    total: u32,
    /// Within the current [`BURST`].
    lately: u32,
}

fn fail_over(cluster: &mut Cluster, lost: &[NodeIdx]) -> Failover {
    let running = cluster.journal().alive().count();
    let children = cluster.journal().alive().filter(|run| lost.contains(&run.node)).count();
    let sent = Rc::new(RefCell::new(vec![Sent::default(); cluster.nodes().count()]));
    let seen = sent.clone();
    cluster.on_packet(move |packet| {
        if !packet.is_stream {
            let count = &mut seen.borrow_mut()[packet.to.0];
            count.total += 1;
            count.lately += 1;
        }
        Treatment::Pass
    });

    let from = cluster.now();
    let voided = cluster.total_stats().rounds_voided;
    let mut burst_max = 0;
    for &node in lost {
        cluster.crash(node);
    }

    let up = cluster.up();
    while cluster.journal().alive().filter(|run| run.started.is_some()).count() < running {
        assert!(cluster.now().since(from) < CONVERGE_TIMEOUT, "not all children run again");
        cluster.run_for(BURST);
        let mut sent = sent.borrow_mut();
        for node in &up {
            burst_max = burst_max.max(sent[node.0].lately);
        }
        for count in sent.iter_mut() {
            count.lately = 0;
        }
    }

    cluster.no_hook();
    let sent = sent.borrow();
    let datagrams_total: u64 = sent.iter().map(|count| u64::from(count.total)).sum();
    Failover {
        children,
        took: cluster.now().since(from),
        datagrams_total,
        datagrams: datagrams_total as f64 / cluster.up().len() as f64,
        datagrams_max: up.iter().map(|node| sent[node.0].total).max().unwrap_or(0),
        burst_max,
        rounds_voided: cluster.total_stats().rounds_voided - voided,
    }
}
