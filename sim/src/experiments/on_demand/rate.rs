//! How many first calls a cluster sustains.

use std::time::Duration;

use haulout::{ChildSpec, Config, Profile};

use crate::base::wall_clock::Stopwatch;
use crate::scenario::CALL_TIMEOUT;
use crate::{Cluster, NodeIdx, Options};

/// Each child ends this long after its call, so that as many end as start.
const IDLE_TIMEOUT: Duration = Duration::from_millis(20);

/// The result of [`first_calls`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FirstCalls {
    /// The calls per second of virtual time, in which nodes need no processor time.
    pub per_second: f64,
    /// The median duration of a call.
    pub median: Duration,
    /// The calls that failed.
    pub failed: usize,
    /// The datagrams and frames that one node sends for each child, from its start to its removal.
    pub packets_per_node: f64,
    /// The real time that simulating one node takes for each child. It includes the simulator's own work.
    pub cpu_per_node: Duration,
}

/// Makes `calls` calls to different children that do not exist, through all nodes in turn and with `in_flight` at a time.
///
/// # Panics
/// If `nodes` or `calls` is 0.
pub fn first_calls(nodes: usize, calls: usize, in_flight: usize) -> FirstCalls {
    let config = Config { profile: Profile::Lan, ..Config::default() };
    let mut cluster = Cluster::new(Options { config, ..Options::seeded(1) });
    cluster.let_children_reply();
    cluster.set_reply_bytes(0);
    cluster.set_idle_timeout(Some(IDLE_TIMEOUT));
    for number in 0..nodes {
        cluster.add_node(&format!("node-{number}"));
    }
    cluster.converge(Duration::from_secs(90));

    let packets = |cluster: &Cluster| cluster.total_stats().datagrams_sent + cluster.total_stats().frames_sent;
    let began = cluster.now();
    let packets_before = packets(&cluster);
    let stopwatch = Stopwatch::start();
    let mut open = Vec::new();
    while cluster.asks().len() < calls || !open.is_empty() {
        while open.len() < in_flight && cluster.asks().len() < calls {
            let number = cluster.asks().len();
            let spec = ChildSpec::raw(format!("child-{number}"), "kind", "").expect("a spec");
            if let Some(call) = cluster.ask_on_demand(NodeIdx(number % nodes), spec, CALL_TIMEOUT) {
                open.push(call);
            }
        }
        cluster.run_for(Duration::from_micros(200));
        open.retain(|number| cluster.asks()[*number].ended.is_none());
    }

    let per_second = calls as f64 / cluster.now().since(began).as_secs_f64();
    cluster.run_for(IDLE_TIMEOUT * 5);
    let mut times = Vec::new();
    for ask in cluster.asks() {
        if let Some((at, Ok(_))) = &ask.ended {
            times.push(at.since(ask.asked));
        }
    }
    times.sort_unstable();
    FirstCalls {
        per_second,
        median: times.get(times.len() / 2).copied().unwrap_or_default(),
        failed: calls - times.len(),
        packets_per_node: (packets(&cluster) - packets_before) as f64 / (calls * nodes) as f64,
        cpu_per_node: stopwatch.elapsed() / (calls * nodes) as u32,
    }
}
