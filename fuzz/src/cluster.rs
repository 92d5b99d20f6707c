//! Three real nodes in virtual time. The fuzzer controls the network and the machines, and may forge messages.

use std::time::Duration;

use haulout::ChildSpec;
use haulout::proto::InstanceId;
use haulout::proto::wire::Message;
use haulout_sim::{Cluster, NodeIdx, NodeState, Options, invariants};
use serde::{Deserialize, Serialize};

use crate::peers::{Contents, Peers};
use crate::script::read;

/// Long enough for three nodes to converge after any fault.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);

/// One event in a cluster. Node numbers are taken modulo three.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ClusterStep {
    /// A node receives a datagram of arbitrary bytes.
    Noise { at: u8, bytes: Vec<u8> },
    /// A node receives a forged datagram that appears to come from a peer.
    Forged { at: u8, from: u8, swim: Vec<u8>, messages: Vec<Message> },
    /// A user starts a child.
    Start { on: u8, child: u8 },
    /// A user terminates a child.
    Terminate { on: u8, child: u8 },
    /// A process crashes, or is restarted if it is down.
    Crash(u8),
    /// A process is paused, or resumed if it is paused.
    Pause(u8),
    /// The path from one node to the other is cut.
    Cut { from: u8, to: u8 },
    /// All paths are restored.
    Heal,
    /// This many milliseconds pass.
    Wait(u16),
}

/// Runs arbitrary events on a cluster. With any messages, tables must stay within their limits and no node may livelock. Without
/// forged messages, every guarantee must hold and the cluster must converge.
pub fn cluster(bytes: &[u8]) {
    let mut cluster = Cluster::new(Options::seeded(1));
    for number in 0..3u64 {
        let mut options = cluster.node_options();
        options.instance = Some(InstanceId::new(number + 1));
        cluster.add_node_with(&format!("n{number}"), options);
    }
    // Give each restarted process a new instance id.
    for node in cluster.nodes() {
        cluster.node_options_mut(node).instance = None;
    }
    cluster.run_for(Duration::from_secs(3));
    let steps: Vec<ClusterStep> = read(bytes);
    let is_honest = !steps.iter().any(|step| matches!(step, ClusterStep::Forged { .. }));
    for step in steps {
        apply(&mut cluster, step);
    }
    if is_honest {
        for node in cluster.nodes() {
            match cluster.state(node) {
                NodeState::Up => {}
                NodeState::Paused => cluster.resume(node),
                NodeState::Down | NodeState::Off => cluster.restart(node),
            }
        }
        cluster.heal();
        cluster.converge(CONVERGENCE_TIMEOUT);
        if let Err(violation) = invariants::check_safety(&cluster) {
            panic!("{violation:?}");
        }
    } else {
        cluster.run_for(Duration::from_secs(3));
    }
    check(&cluster);
}

fn apply(cluster: &mut Cluster, step: ClusterStep) {
    let node = |number: u8| NodeIdx(usize::from(number % 3));
    match step {
        ClusterStep::Noise { at, bytes } => cluster.inject(node(at.wrapping_add(1)), node(at), &bytes),
        ClusterStep::Forged { at, from, swim, messages } => {
            let contents = Contents { swim: &swim, messages: &messages, noise: &[] };
            cluster.inject(node(from), node(at), &Peers::new(&[]).datagram(from, contents));
        }
        ClusterStep::Start { on, child } if cluster.state(node(on)) == NodeState::Up => {
            let id = format!("child-{}", child % 16);
            let spec = ChildSpec::raw(id.as_str(), "kind", id.clone().into_bytes()).expect("a spec");
            let _ = cluster.start(node(on), spec);
        }
        ClusterStep::Terminate { on, child } if cluster.state(node(on)) == NodeState::Up => {
            let _ = cluster.terminate(node(on), &format!("child-{}", child % 16));
        }
        ClusterStep::Start { .. } | ClusterStep::Terminate { .. } => {}
        ClusterStep::Crash(number) => match cluster.state(node(number)) {
            NodeState::Up | NodeState::Paused => cluster.crash(node(number)),
            NodeState::Down | NodeState::Off => cluster.restart(node(number)),
        },
        ClusterStep::Pause(number) => match cluster.state(node(number)) {
            NodeState::Up => cluster.pause(node(number)),
            NodeState::Paused => cluster.resume(node(number)),
            NodeState::Down | NodeState::Off => {}
        },
        ClusterStep::Cut { from, to } => cluster.cut_one_way(node(from), node(to)),
        ClusterStep::Heal => cluster.heal(),
        ClusterStep::Wait(millis) => cluster.run_for(Duration::from_millis(u64::from(millis) % 10_000)),
    }
    check(cluster);
}

fn check(cluster: &Cluster) {
    for node in cluster.nodes().filter_map(|node| cluster.node(node)) {
        for size in node.sizes() {
            assert!(size.max.is_none_or(|max| size.len <= max), "{size:?}");
        }
    }
}
