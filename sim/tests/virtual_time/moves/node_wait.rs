//! Children that wait for their node to return, and start there again.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::{Reply, Time};
use haulout::{ChildSpec, ChildState, NotRunning, Restart};
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range};

use crate::support::*;

/// How long these children wait.
const WAIT: Duration = secs(60);

fn waiting(id: &str) -> ChildSpec {
    spec(id).wait_for_node(WAIT).expect("room for it")
}

/// Returns a cluster with `count` children that wait for their node, and as many that do not.
fn cluster_of(seed: u64, nodes: usize, count: usize) -> (Cluster, Vec<String>, Vec<String>) {
    let mut cluster = cluster_with(Options { seed_nodes: nodes - 1, ..Options::seeded(seed) }, nodes);
    let waits = ids(count);
    for id in waits.iter() {
        assert!(start(&mut cluster, A, waiting(id)));
    }
    let moves: Vec<String> = (0..count).map(|number| format!("moves-{number}")).collect();
    for id in moves.iter() {
        assert!(start(&mut cluster, B, spec(id)));
    }
    converge_to(&mut cluster, RECOVERY, &[&waits[..], &moves].concat());
    (cluster, waits, moves)
}

fn leave(cluster: &mut Cluster, nodes: &[NodeIdx]) {
    let left: Vec<_> = nodes.iter().map(|node| cluster.leave(*node)).collect();
    for left in left {
        assert_matches!(cluster.wait(left), Reply::Left(Ok(())));
    }
}

/// Returns the number of different nodes on which a child has run.
fn places(cluster: &Cluster, id: &str) -> usize {
    runs(cluster, id).iter().map(|run| run.node).collect::<BTreeSet<_>>().len()
}

/// Returns the time of the first start of any of these children after `from`.
fn first_start(cluster: &Cluster, ids: &BTreeSet<String>, from: Time) -> Option<Time> {
    ids.iter().flat_map(|id| runs(cluster, id)).map(|run| run.began).filter(|began| *began > from).min()
}

/// Goal: while all nodes are replaced under the same names, a waiting child runs nowhere else and is interrupted once. Method: one at a
/// time and several at once, with and without versions. The last node, which is not a seed, returns with another address.
#[test]
fn children_return_with_their_nodes() {
    for (seed, at_once, has_version) in [(0, 1, false), (1, 1, true), (2, 3, false), (3, 3, true), (4, 5, true)] {
        let (mut cluster, waits, moves) = cluster_of(seed, 7, 60);
        cluster.children().hand_over();
        if has_version {
            cluster.set_version("2");
        }
        for nodes in cluster.up().chunks(at_once) {
            leave(&mut cluster, nodes);
            cluster.run_for(secs(5));
            for &node in nodes {
                if node == NodeIdx(6) {
                    cluster.readdress(node);
                }
                cluster.restart(node);
            }
            converge_to(&mut cluster, secs(15), &[&waits[..], &moves].concat());
        }
        cluster.run_for(secs(60));
        converge_to(&mut cluster, secs(5), &[&waits[..], &moves].concat());
        for id in &waits {
            assert_eq!((runs(&cluster, id).len(), places(&cluster, id)), (2, 1), "seed {seed}: {id}");
        }
        let journal = cluster.journal();
        let with_state = (0..journal.runs().len()).filter(|place| journal.inherited(*place).is_some()).count();
        assert_eq!(with_state, journal.runs().len() - waits.len() - moves.len(), "seed {seed}");
        assert!(moves.iter().any(|id| places(&cluster, id) > 1));
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}

/// Goal: a waiting child starts elsewhere when its timeout expires, not before and not much later, and moves back to its node. Method: a
/// node that leaves, and one that crashes.
#[test]
fn children_wait_until_their_timeout() {
    for seed in 0..4 {
        let (mut cluster, waits, moves) = cluster_of(seed, 3, 40);
        let mine: BTreeSet<String> = running_on(&cluster, B).into_iter().filter(|id| waits.contains(id)).collect();
        let from = cluster.now();
        if seed % 2 == 0 {
            leave(&mut cluster, &[B])
        } else {
            cluster.crash(B)
        }
        let gone = cluster.now();
        cluster.run_for(secs(30));
        let asked = cluster.total_stats().asks_sent;
        let stats = cluster.node(A).map(|_| ());
        assert!(stats.is_some() && moves.iter().all(|id| runner(&cluster, id) != B), "the others moved at once");
        cluster.run_for(secs(25));
        assert_eq!(first_start(&cluster, &mine, from), None, "seed {seed}");
        assert_eq!(cluster.total_stats().asks_sent, asked, "seed {seed}: nobody asks while they wait");
        converge_to(&mut cluster, secs(18), &[&waits[..], &moves].concat());
        let waited = first_start(&cluster, &mine, from).expect("they run").since(gone);
        assert!((WAIT..WAIT + DETECTION_MAX).contains(&waited), "seed {seed}: {waited:?}");
        cluster.restart(B);
        converge_to(&mut cluster, RECOVERY, &[&waits[..], &moves].concat());
        assert!(mine.is_subset(&running_on(&cluster, B)), "seed {seed}");
        assert_no_overlap(&cluster);
        assert_invariants(&cluster);
    }
}

/// Goal: every node reports which node a child waits for, and for how long. Method: listings and reasons while it waits, and when it runs
/// again.
#[test]
fn listings_say_for_which_node_a_child_waits() {
    let (mut cluster, waits, _) = cluster_of(5, 4, 20);
    let home = runner(&cluster, &waits[0]);
    let name = cluster.name(home).to_owned();
    leave(&mut cluster, &[home]);
    cluster.run_for(secs(10));
    let scope = cluster.scope();
    for node in cluster.up() {
        assert_eq!(state(&mut cluster, node, &waits[0]), Some(ChildState::WaitingForNode(name.as_str().into())));
        let reason = cluster.node(node).map(|it| it.why_not_running(scope, &id(&waits[0])));
        let Some(Ok(Some(reason))) = reason else { panic!("{reason:?}") };
        assert_matches!(&reason, NotRunning::WaitingForNode { left, .. } if (secs(48)..secs(51)).contains(left));
        assert!(
            reason.to_string().starts_with(&format!("it is waiting for {name} to come back, for at most 5")),
            "{reason}"
        );
    }
    cluster.restart(home);
    cluster.converge(RECOVERY);
    assert_eq!(state(&mut cluster, home, &waits[0]), Some(ChildState::Running));
}

/// Goal: a wait ends when it becomes pointless. Method: of the children of a node that has left, one is updated, one is terminated, and one
/// is updated not to wait. Then the node returns without their kind.
#[test]
fn a_pointless_wait_ends() {
    let (mut cluster, mut waits, moves) = cluster_of(6, 3, 40);
    let mine: Vec<String> = waits.iter().filter(|id| runner(&cluster, id) == B).cloned().collect();
    leave(&mut cluster, &[B]);
    cluster.run_for(secs(5));
    terminate(&mut cluster, A, &mine[0]);
    waits.retain(|id| *id != mine[0]);
    for new in [waiting(&mine[1]).restart(Restart::Transient), spec(&mine[2])] {
        let update = cluster.update(C, new);
        assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
    }
    cluster.run_for(SOON);
    assert!(mine[1..3].iter().all(|id| runner(&cluster, id) != B));
    assert!(mine[3..].iter().all(|id| runs(&cluster, id).len() == 1), "the others wait");
    cluster.node_options_mut(B).kinds = vec!["other".into()];
    cluster.restart(B);
    converge_to(&mut cluster, secs(10), &[&waits[..], &moves].concat());
    assert_no_overlap(&cluster);
    assert_invariants(&cluster);
}

/// Goal: a child waits only for the node that ran it. Method: children are started while a node is away, and a staying child that runs on a
/// node other than its owner loses that node.
#[test]
fn only_the_node_that_had_a_child_is_waited_for() {
    let (mut cluster, waits, moves) = cluster_of(7, 3, 40);
    leave(&mut cluster, &[B]);
    let later: Vec<String> = (0..40).map(|number| format!("later-{number}")).collect();
    for id in &later {
        assert!(start(&mut cluster, A, waiting(id).staying().expect("room for it")));
    }
    cluster.run_for(SOON);
    assert!(later.iter().all(|id| alive(&cluster, id).is_running()));
    cluster.restart(B);
    let all = [&waits[..], &moves, &later].concat();
    converge_to(&mut cluster, RECOVERY, &all);
    assert!(later.iter().all(|id| runs(&cluster, id).len() == 1), "they stay");
    let on_c: Vec<String> = later.iter().filter(|id| runner(&cluster, id) == C).cloned().collect();
    leave(&mut cluster, &[C]);
    cluster.run_for(SOON);
    // The children that b owns move there, and those that c owns wait for it.
    let moved = on_c.iter().filter(|id| runs(&cluster, id).len() == 2).count();
    assert!(0 < moved && moved < on_c.len(), "{moved} of {}", on_c.len());
    cluster.restart(C);
    converge_to(&mut cluster, RECOVERY, &all);
    assert_no_overlap(&cluster);
    assert_invariants(&cluster);
}

/// Goal: waiting children do not slow down a leave, with or without stages, and none is prepared needlessly. Method: children of three
/// stages that take a second to stop and ten to start.
#[test]
fn a_leave_takes_no_longer() {
    let mut cluster = cluster(8, 3);
    for (number, id) in ids(30).iter().enumerate() {
        let staged = waiting(id).leave_stage((number % 3) as i8 - 1).and_then(ChildSpec::init_first);
        start(&mut cluster, A, staged.expect("room for it"));
    }
    converge_to(&mut cluster, RECOVERY, &ids(30));
    cluster.children().plan(Plan {
        stop_delay: Range::fixed(millis(300)),
        start_delay: Range::fixed(secs(10)),
        ..Plan::default()
    });
    let from = cluster.now();
    leave(&mut cluster, &[B]);
    let took = cluster.now().since(from);
    assert!(took < millis(1_500), "{took:?}");
    cluster.restart(B);
    converge_to(&mut cluster, RECOVERY, &ids(30));
    assert!(ids(30).iter().all(|id| places(&cluster, id) == 1));
    assert_invariants(&cluster);
}

/// Goal: children do not wait indefinitely for a node whose leave is stuck. Method: one child runs for ten minutes after its abort. The
/// node's other children wait for a minute.
#[test]
fn a_node_that_can_not_leave_is_not_awaited() {
    let mut cluster = cluster(9, 3);
    let stuck = Plan { stop_delay: Range::fixed(secs(600)), abort_delay: secs(600), ..Plan::default() };
    cluster.children().plan_args(b"stuck", stuck);
    start(&mut cluster, A, spec("stuck"));
    cluster.converge_to(SOON, &["stuck"]);
    let leaver = runner(&cluster, "stuck");
    for id in ids(30).iter() {
        assert!(start(&mut cluster, A, waiting(id)));
    }
    cluster.run_for(secs(5));
    let mine: BTreeSet<String> = ids(30).into_iter().filter(|id| runner(&cluster, id) == leaver).collect();
    let from = cluster.now();
    let _ = cluster.leave(leaver);
    cluster.run_for(secs(100));
    let waited = first_start(&cluster, &mine, from).map(|began| began.since(from));
    assert!(waited.is_some_and(|waited| (WAIT..WAIT + SOON).contains(&waited)), "{waited:?}");
    assert!(mine.iter().all(|id| runner(&cluster, id) != leaver));
    assert_no_overlap(&cluster);
}

/// Goal: no child is lost or runs twice, whichever node goes away while children wait. Method: the node that holds them back crashes or
/// leaves, the returning node crashes again, and a partition occurs in between.
#[test]
fn no_waiting_child_is_lost_whichever_node_goes() {
    for seed in 10..22 {
        let (mut cluster, waits, moves) = cluster_of(seed, 5, 40);
        leave(&mut cluster, &[B]);
        cluster.run_for(secs(5));
        match seed % 4 {
            0 => cluster.crash(C),
            1 => leave(&mut cluster, &[C]),
            2 => {
                cluster.restart(B);
                cluster.run_for(millis(150 * (seed - 9)));
                cluster.crash(B);
            }
            _ => {
                cluster.split(&[A, C]);
                cluster.run_for(secs(30));
                cluster.heal();
            }
        }
        cluster.run_for(secs(10));
        if seed % 3 == 0 {
            cluster.restart(B);
        }
        converge_to(&mut cluster, secs(200), &[&waits[..], &moves].concat());
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}
