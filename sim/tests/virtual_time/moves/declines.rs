//! Long-term behaviour of hosts that temporarily can't start a kind.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::ScopeStats;
use haulout::{ChildSpec, Outcome};
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range};

const C: NodeIdx = NodeIdx(2);

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Nodes on which no child can start now.
#[derive(Clone, Default)]
struct Broken(Rc<RefCell<BTreeSet<NodeIdx>>>);

impl Broken {
    fn set(&self, nodes: &[usize]) {
        *self.0.borrow_mut() = nodes.iter().map(|&node| NodeIdx(node)).collect();
    }
}

fn cluster(nodes: usize) -> (Cluster, Broken) {
    let mut cluster = Cluster::new(Options::default());
    let broken = Broken::default();
    let now = broken.clone();
    cluster
        .children()
        .plan_with(move |node, _, _| now.0.borrow().contains(&node).then(|| Plan::failing("no database")));
    for name in ["a", "b", "c", "d", "e"].into_iter().take(nodes) {
        cluster.add_node(name);
    }
    cluster.converge(secs(30));
    (cluster, broken)
}

fn start(cluster: &mut Cluster, name: &str, count: usize) {
    for number in 0..count {
        let spec = ChildSpec::raw(format!("{name}-{number}"), "kind", "").expect("a spec");
        let _ = cluster.start(NodeIdx(0), spec);
    }
}

fn running(cluster: &Cluster) -> usize {
    cluster.journal().runs().iter().filter(|run| run.is_running()).count()
}

fn running_on(cluster: &Cluster, node: NodeIdx) -> usize {
    cluster.journal().runs().iter().filter(|run| run.is_running() && run.node == node).count()
}

fn metrics(cluster: &Cluster, node: NodeIdx) -> ScopeStats {
    cluster.node(node).expect("it is running").measured().scopes
}

fn starts_on(cluster: &Cluster, node: NodeIdx) -> usize {
    cluster.journal().runs().iter().filter(|run| run.node == node).count()
}

/// Goal: a broken host that joins a healthy cluster interrupts three children for well under a second, and takes its share within 100 s
/// of being repaired. Method: 2,000 children, and afterwards a new one every second. Until then it tests itself now and then.
#[test]
fn a_broken_host_interrupts_few_and_comes_back() {
    let (mut cluster, broken) = cluster(2);
    start(&mut cluster, "child", 2_000);
    cluster.expect(secs(60), "all run", |cluster| running(cluster) == 2_000);
    broken.set(&[2]);
    cluster.add_node("c");
    cluster.expect(secs(10), "c has tried", |cluster| starts_on(cluster, C) == 3);
    cluster.expect(Duration::from_millis(500), "all run again", |cluster| running(cluster) == 2_000);
    cluster.run_for(secs(300));
    // The pauses before its tests are 30, 30, 30, 40 and 80 s.
    assert_eq!((running(&cluster), starts_on(&cluster, C)), (2_000, 3 + 5));
    assert_eq!(metrics(&cluster, C).kinds_declined, 1);
    broken.set(&[]);
    for second in 0..100 {
        start(&mut cluster, &format!("later-{second}"), 1);
        cluster.run_for(secs(1));
    }
    assert!(running_on(&cluster, C) > 500, "{} run on c", running_on(&cluster, C));
    assert_eq!(running(&cluster), 2_100);
    assert_eq!(metrics(&cluster, C).kinds_declined, 0);
    cluster.converge(secs(30));
}

/// Goal: of thousands of new children, few are tried on a host that can start none. Method: one of three hosts is broken from the
/// beginning.
#[test]
fn thousands_of_new_children_are_not_each_tried_on_a_broken_host() {
    let (mut cluster, broken) = cluster(3);
    broken.set(&[2]);
    start(&mut cluster, "first", 10);
    cluster.run_for(secs(10));
    start(&mut cluster, "child", 3_000);
    cluster.expect(secs(10), "all run", |cluster| running(cluster) == 3_010);
    assert!(starts_on(&cluster, C) < 30, "{} starts on c", starts_on(&cluster, C));
}

/// Goal: when a dependency of all children fails on every node, no child is lost or unplaced, few move, and all recover. Method: all
/// children fail within a few seconds, and can't start for five minutes.
#[test]
fn an_outage_on_all_nodes_loses_no_child() {
    let (mut cluster, broken) = cluster(3);
    let ending = Plan::ending(Range::new(secs(20), secs(30)), Outcome::Error("connection lost".into()));
    cluster.children().plan(ending);
    start(&mut cluster, "child", 300);
    cluster.expect(secs(10), "all run", |cluster| running(cluster) == 300);
    let before: Vec<usize> = (0..3).map(|node| running_on(&cluster, NodeIdx(node))).collect();
    broken.set(&[0, 1, 2]);
    cluster.run_for(secs(330));
    assert_eq!(running(&cluster), 0);
    assert_eq!(metrics(&cluster, C).children_unplaced, 0);
    cluster.children().plan(Plan::default());
    broken.set(&[]);
    cluster.expect(secs(80), "all run again", |cluster| running(cluster) == 300);
    let after: Vec<usize> = (0..3).map(|node| running_on(&cluster, NodeIdx(node))).collect();
    assert_eq!(before, after, "they run on their original nodes");
}

/// Goal: when a dependency fails on one host only, its children move to the others. Method: the children on c fail 30 seconds after they
/// started, and then can't start there.
#[test]
fn a_host_that_breaks_later_gives_its_children_away() {
    let (mut cluster, _) = cluster(3);
    let lost = Rc::new(Cell::new(false));
    let is_lost = lost.clone();
    cluster.children().plan_with(move |node, _, _| {
        let ending = || Plan::ending(Range::new(secs(20), secs(30)), Outcome::Error("connection lost".into()));
        (node == C).then(|| if is_lost.get() { Plan::failing("no database") } else { ending() })
    });
    start(&mut cluster, "child", 30);
    cluster.expect(secs(10), "all run", |cluster| running(cluster) == 30);
    lost.set(true);
    cluster.expect(secs(90), "all run elsewhere", |cluster| running(cluster) == 30 && running_on(cluster, C) == 0);
}

/// Goal: clusters of one or two nodes retry their children forever. Method: all starts fail for five minutes.
#[test]
fn small_clusters_keep_retrying() {
    for nodes in [1, 2] {
        let (mut cluster, broken) = cluster(nodes);
        broken.set(&[0, 1]);
        start(&mut cluster, "child", 20);
        cluster.run_for(secs(300));
        assert_eq!(metrics(&cluster, NodeIdx(0)).children_unplaced, 0, "of {nodes}");
        broken.set(&[]);
        cluster.expect(secs(80), "all run", |cluster| running(cluster) == 20);
        cluster.converge(secs(80));
    }
}

/// Goal: a healthy node can drain its children although their next owner can't start them. Method: b leaves while c is broken.
#[test]
fn a_broken_host_holds_up_no_leave() {
    let (mut cluster, broken) = cluster(2);
    start(&mut cluster, "child", 60);
    cluster.expect(secs(10), "all run", |cluster| running(cluster) == 60);
    broken.set(&[2]);
    cluster.add_node("c");
    cluster.run_for(secs(20));
    let _ = cluster.leave(NodeIdx(1));
    cluster.run_for(secs(2));
    assert_eq!((running(&cluster), running_on(&cluster, NodeIdx(0))), (60, 60));
}
