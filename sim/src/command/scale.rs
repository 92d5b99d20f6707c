//! `scale`: what everyday operations cost as a cluster grows.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use clap::Args;
use haulout::proto::Time;
use haulout::{ChildSpec, Config, Profile};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, NodeIdx, Options};

use super::Wrong;

/// Longer than any change takes to settle.
const REST: Duration = Duration::from_secs(90);
const CHILDREN_PER_NODE: usize = 10;
/// How many awaited starts are measured.
const STARTS: usize = 21;
/// First calls come at this interval, and their children end after the other time.
const CALL_INTERVAL: Duration = Duration::from_millis(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const CALLS: usize = 1_000;
/// How long a new process takes until it is ready, after the orchestrator has created it.
const READY_AFTER: Duration = Duration::from_secs(5);

/// The arguments of `scale`.
#[derive(Args)]
pub(crate) struct Scale {
    /// The sizes of the clusters.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(4..=300), default_value = "5,20,100")]
    nodes: Vec<u16>,
}

impl Scale {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        println!(
            "| nodes | an awaited start | a first call | its bytes per node | moves per child in a deploy (max) | longest downtime in it \
             | moves with 25 % unavailable | failover of a third |"
        );
        println!("|---:|---:|---:|---:|---:|---:|---:|---:|");
        for nodes in self.nodes.iter().map(|nodes| usize::from(*nodes)) {
            let mut cluster = with_children(nodes);
            let start = awaited_start(&mut cluster);
            let (call, bytes) = first_calls(&mut cluster);
            let surge = deploy(&mut cluster, "2", 0);
            let unavailable = deploy(&mut cluster, "3", nodes / 4);
            let failover = lose_a_third(&mut cluster);
            println!(
                "| {nodes} | {start:.1?} | {call:.1?} | {bytes} B | {:.2} ({}) | {:.0?} | {:.2} ({}) | {failover:.0?} |",
                surge.moves_mean, surge.moves_max, surge.downtime_max, unavailable.moves_mean, unavailable.moves_max
            );
        }
        Ok(0)
    }
}

fn spec(id: String) -> ChildSpec {
    ChildSpec::raw(id, "kind", "").expect("a spec")
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

fn with_children(nodes: usize) -> Cluster {
    let config = Config { profile: Profile::Lan, ..Config::default() };
    let mut cluster = Cluster::new(Options { config, ..Options::seeded(1) });
    cluster.let_children_reply();
    cluster.set_reply_bytes(0);
    for number in 0..nodes {
        cluster.add_node(&format!("1-{number}"));
    }
    cluster.converge(REST);
    for number in 0..nodes * CHILDREN_PER_NODE {
        let _ = cluster.start(NodeIdx(0), spec(format!("child-{number}")));
    }
    cluster.converge(REST);
    cluster
}

/// Returns the median time from a start until its node knows that the child runs.
fn awaited_start(cluster: &mut Cluster) -> Duration {
    let mut times = Vec::new();
    for number in 0..STARTS {
        let id = format!("awaited-{number}");
        let began = cluster.now();
        let start = cluster.start(NodeIdx(0), spec(id.clone()));
        cluster.wait(start);
        let running = cluster.wait_until_running(NodeIdx(0), &id);
        cluster.wait(running);
        times.push(cluster.now().since(began));
    }
    cluster.converge(REST);
    median(times)
}

/// Returns the median time of a first call, and the bytes that one node sends for the start and the idle stop of one child.
fn first_calls(cluster: &mut Cluster) -> (Duration, u64) {
    let sent = |cluster: &Cluster| cluster.traffic().datagram_bytes + cluster.traffic().frame_bytes;
    let nodes = cluster.up();
    let sent_before = sent(cluster);
    cluster.set_idle_timeout(Some(IDLE_TIMEOUT));
    for number in 0..CALLS {
        cluster.ask_on_demand(nodes[number % nodes.len()], spec(format!("session-{number}")), Duration::from_secs(5));
        cluster.run_for(CALL_INTERVAL);
    }
    cluster.run_for(2 * IDLE_TIMEOUT);
    cluster.set_idle_timeout(None);

    let bytes = (sent(cluster) - sent_before) / (CALLS * nodes.len()) as u64;
    let answered = cluster.asks().iter().filter_map(|ask| match &ask.ended {
        Some((at, Ok(_))) => Some(at.since(ask.asked)),
        _ => None,
    });
    let times = Vec::from_iter(answered);
    assert_eq!(times.len(), CALLS, "some first calls have failed");
    cluster.converge(REST);
    (median(times), bytes)
}

/// What the children have gone through in a deploy.
struct Deployed {
    moves_mean: f64,
    moves_max: usize,
    downtime_max: Duration,
}

/// Replaces all nodes as a Kubernetes Deployment does, with a surge of 25 % and so many unavailable nodes.
fn deploy(cluster: &mut Cluster, version: &str, unavailable: usize) -> Deployed {
    let began = cluster.now();
    let mut old = VecDeque::from(cluster.up());
    let size = old.len();
    let mut ready = 0;
    cluster.set_version(version);
    loop {
        let spare = (old.len() + ready + unavailable).saturating_sub(size).min(old.len());
        let leaves = Vec::from_iter(old.drain(..spare).map(|node| cluster.leave(node)));
        cluster.run_for(READY_AFTER);
        for leave in leaves {
            cluster.wait(leave);
        }
        if ready == size {
            break;
        }

        let created = (size + size.div_ceil(4) - old.len() - ready).min(size - ready);
        for number in ready..ready + created {
            let mut options = cluster.node_options();
            // An orchestrator's name service names nodes that are running.
            let running = cluster.up().into_iter().rev().take(3);
            options.config.seeds = running.map(|node| cluster.addr(node).to_string()).collect();
            cluster.add_node_with(&format!("{version}-{number}"), options);
        }
        ready += created;
        cluster.converge(REST);
    }
    cluster.converge(REST);

    let downtimes = downtimes(cluster, began);
    Deployed {
        moves_mean: downtimes.values().map(Vec::len).sum::<usize>() as f64 / downtimes.len() as f64,
        moves_max: downtimes.values().map(Vec::len).max().unwrap_or(0),
        downtime_max: downtimes.values().flatten().copied().max().unwrap_or_default(),
    }
}

/// Kills a third of the processes at once. Returns the time until the last of their children runs again.
fn lose_a_third(cluster: &mut Cluster) -> Duration {
    let began = cluster.now();
    for node in cluster.up().into_iter().skip(2).step_by(3) {
        cluster.crash(node);
    }
    cluster.run_for(Duration::from_secs(1));
    cluster.converge(REST);
    downtimes(cluster, began).into_values().flatten().max().unwrap_or_default()
}

/// Returns, for each child, the time without a run before each of the runs that began after `since`.
fn downtimes(cluster: &Cluster, since: Time) -> BTreeMap<String, Vec<Duration>> {
    let mut previous: BTreeMap<String, &Run> = BTreeMap::new();
    let mut downtimes: BTreeMap<String, Vec<Duration>> = BTreeMap::new();
    for run in cluster.journal().runs() {
        let id = run.id.to_string();
        let ended = previous.insert(id.clone(), run).and_then(|previous| previous.ended);
        if let Some(ended) = ended.filter(|_| run.began > since) {
            downtimes.entry(id).or_default().push(run.began.since(ended));
        }
    }
    downtimes
}
