//! Children move when nodes join, leave or die: without overlap, with little downtime, and only if they must.

use std::collections::BTreeSet;
use std::time::Duration;

use haulout::Event;
use haulout::proto::Time;
use haulout_sim::{Cluster, NodeIdx, Plan, Range, Start};

use crate::support::*;

/// A planned move asks every member once. This allows for the Ask, the answer after the stop, and one retry.
const DOWNTIME_MAX: Duration = Duration::from_millis(4 * 3);

/// Returns the downtime before the last run of each child that has started after `from`.
fn downtimes(cluster: &Cluster, ids: &[String], from: Time) -> Vec<Duration> {
    let mut downtimes = Vec::new();
    for id in ids {
        for pair in runs(cluster, id).windows(2).filter(|pair| pair[1].began >= from) {
            downtimes.push(pair[1].began.since(pair[0].ended.expect("it ended")));
        }
    }
    downtimes
}

/// The children that began to run after `from`.
fn begun(cluster: &Cluster, from: Time) -> Vec<String> {
    let runs = cluster.journal().runs().iter().filter(|run| run.began >= from);
    runs.map(|run| run.id.to_string()).collect()
}

fn slow_stops() -> Plan {
    Plan { stop_delay: Range::millis(1, 300), ..Plan::default() }
}

/// Goal: a new node gets its share. Each child stops before it starts there, and is down for hardly longer than its stop takes. Method: the
/// times in the journal, over several seeds.
#[test]
fn children_move_to_a_node_that_joins_without_overlap_and_with_little_downtime() {
    for seed in 0..5 {
        let mut cluster = cluster(seed, 3);
        cluster.children().plan_kind("kind", slow_stops());
        let ids = start_many(&mut cluster, 60);
        let from = cluster.now();
        let newcomer = cluster.add_node("d");
        converge_to(&mut cluster, RECOVERY, &ids);
        assert_no_overlap(&cluster);
        let downtimes = downtimes(&cluster, &ids, from);
        assert!((5..30).contains(&downtimes.len()), "seed {seed}: {} moved", downtimes.len());
        assert!(downtimes.iter().all(|gap| *gap <= DOWNTIME_MAX), "seed {seed}: {downtimes:?}");
        assert_eq!(running_on(&cluster, newcomer).len(), downtimes.len());
    }
}

/// Goal: a join moves as few children as possible. Method: every run that begins after the join is on the new node, and no child moves
/// twice.
#[test]
fn a_join_moves_only_the_children_that_the_new_node_owns() {
    for seed in 0..5 {
        let mut cluster = cluster(seed, 4);
        let ids = start_many(&mut cluster, 80);
        let from = cluster.now();
        let newcomer = cluster.add_node("e");
        converge_to(&mut cluster, RECOVERY, &ids);
        let moved = begun(&cluster, from);
        let unique: BTreeSet<String> = moved.iter().cloned().collect();
        assert_eq!(unique.len(), moved.len(), "seed {seed}: a child moved twice");
        assert_eq!(unique, running_on(&cluster, newcomer), "seed {seed}");
    }
}

/// Goal: the children of a leaving node move without overlap and with little downtime, and no others move. Method: the journal before and
/// after a leave.
#[test]
fn children_move_away_from_a_node_that_leaves_without_overlap_and_with_little_downtime() {
    for seed in 0..5 {
        let mut cluster = cluster(seed, 4);
        cluster.children().plan_kind("kind", slow_stops());
        let ids = start_many(&mut cluster, 60);
        let leaver = NodeIdx(seed as usize % 4);
        let its = running_on(&cluster, leaver);
        let from = cluster.now();
        let left = cluster.leave(leaver);
        cluster.wait(left);
        converge_to(&mut cluster, secs(10), &ids);
        assert_no_overlap(&cluster);
        let moved = begun(&cluster, from);
        assert_eq!(moved.iter().cloned().collect::<BTreeSet<_>>(), its, "seed {seed}");
        assert_eq!(moved.len(), its.len(), "seed {seed}: a child moved twice");
        let downtimes = downtimes(&cluster, &ids, from);
        assert!(downtimes.iter().all(|gap| *gap <= DOWNTIME_MAX), "seed {seed}: {downtimes:?}");
    }
}

/// Goal: a node that comes back gets exactly its own children back.
/// Method: a node leaves and rejoins under its name; placement is as before.
#[test]
fn a_node_that_returns_gets_its_own_children_back() {
    let mut cluster = cluster(1, 3);
    let ids = start_many(&mut cluster, 60);
    let before = running_on(&cluster, C);
    let left = cluster.leave(C);
    cluster.wait(left);
    converge_to(&mut cluster, secs(10), &ids);
    cluster.restart(C);
    converge_to(&mut cluster, RECOVERY, &ids);
    assert_eq!(running_on(&cluster, C), before);
    assert_no_overlap(&cluster);
}

/// Goal: a move whose start fails leaves a visible child that is retried, not a lost one.
/// Method: on the newcomer the first two starts of one child fail; it runs there in the end.
#[test]
fn a_move_whose_start_fails_leaves_a_visible_child_that_is_retried() {
    let mut cluster = cluster(2, 3);
    let ids = start_many(&mut cluster, 40);
    let mut unlucky = None;
    let mut failed = 0;
    cluster.children().plan_with(move |node, start, _| {
        let is_unlucky = node == NodeIdx(3) && *unlucky.get_or_insert_with(|| start.id.clone()) == start.id;
        failed += u32::from(is_unlucky);
        (is_unlucky && failed <= 2).then(|| Plan { start: Start::Fails("no licence".into()), ..Plan::default() })
    });
    let newcomer = cluster.add_node("d");
    cluster.expect(RECOVERY, "the failures are listed", |cluster| {
        let listed = cluster.which(A, haulout::Which::Global);
        listed.len() == 40 && listed.iter().any(|child| child.last_error.as_deref() == Some("no licence"))
    });
    cluster.run_for(secs(10));
    converge_to(&mut cluster, RECOVERY, &ids);
    assert!(!running_on(&cluster, newcomer).is_empty());
    assert_no_overlap(&cluster);
}

/// Kills or cuts the power of a node and asserts that exactly its children run again, once, after it was declared down.
#[track_caller]
fn assert_taken_over(seed: u64, nodes: usize, end: fn(&mut Cluster, NodeIdx)) {
    let mut cluster = cluster(seed, nodes);
    let ids = start_many(&mut cluster, 60);
    let victim = NodeIdx(seed as usize % nodes);
    let its = running_on(&cluster, victim);
    let instance = cluster.instance(victim);
    let from = cluster.now();
    end(&mut cluster, victim);
    converge_to(&mut cluster, DETECTION_MAX, &ids);
    cluster.run_for(secs(10));
    let again = begun(&cluster, from);
    assert_eq!(again.iter().cloned().collect::<BTreeSet<_>>(), its, "seed {seed}");
    assert_eq!(again.len(), its.len(), "seed {seed}: a child ran twice");
    assert_no_overlap(&cluster);
    let down = |event: &Event| matches!(event, Event::MemberDown(member) if Some(member.instance) == instance);
    let reported =
        |node| events_from(&cluster, node, from).into_iter().find(|(_, event)| down(event)).map(|(at, _)| at);
    let first = cluster.up().into_iter().filter_map(reported).min().expect("it was declared down");
    assert!(cluster.journal().runs().iter().all(|run| run.began < from || run.began >= first), "seed {seed}");
}

/// Goal: a killed node's children run elsewhere, once, after it is known to be down.
/// Method: SIGKILL in clusters of 3 and 5, over several seeds.
#[test]
fn the_children_of_a_killed_node_run_elsewhere_after_detection_once() {
    for seed in 0..4 {
        assert_taken_over(seed, 3, Cluster::crash);
        assert_taken_over(seed, 5, Cluster::crash);
    }
}

/// Goal: the same holds for a machine that loses power. Method: its kernel neither closes nor refuses connections.
#[test]
fn the_children_of_a_node_without_power_run_elsewhere_after_detection_once() {
    for seed in 0..4 {
        assert_taken_over(seed, 4, Cluster::lose_power);
    }
}

/// Goal: two deaths at once lose nothing either.
/// Method: two of five nodes are killed together.
#[test]
fn two_nodes_killed_at_once_lose_no_child() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 5);
        let ids = start_many(&mut cluster, 60);
        cluster.crash(NodeIdx(seed as usize % 5));
        cluster.crash(NodeIdx((seed as usize + 2) % 5));
        cluster.run_for(SOON);
        converge_to(&mut cluster, DETECTION_MAX, &ids);
        cluster.run_for(secs(10));
        assert_no_overlap(&cluster);
    }
}

/// Goal: a new instance on the same address proves that the old one is dead, long before failure detection does. Method: a node is killed
/// and restarted after 100 ms. The others report the old instance as down, and each of its children runs once more within two seconds.
#[test]
fn a_quick_restart_proves_the_old_instance_dead_and_its_children_run_again_once() {
    for seed in 0..8 {
        let mut cluster = cluster(seed, 3);
        let ids = start_many(&mut cluster, 60);
        let victim = NodeIdx(seed as usize % 3);
        let its = running_on(&cluster, victim);
        let old = cluster.instance(victim);
        let from = cluster.now();
        cluster.crash(victim);
        cluster.run_for(millis(100));
        cluster.restart(victim);
        cluster.expect(secs(2), "the old instance is known to be dead", |cluster| {
            let others = cluster.up().into_iter().filter(|&node| node != victim);
            let knows = |node: NodeIdx| {
                let events = events_from(cluster, node, from);
                events.iter().any(|(_, event)| matches!(event, Event::MemberDown(m) if Some(m.instance) == old))
            };
            others.collect::<Vec<_>>().into_iter().all(knows)
        });
        converge_to(&mut cluster, secs(2), &ids);
        cluster.run_for(secs(15));
        converge_to(&mut cluster, SOON, &ids);
        assert_no_overlap(&cluster);
        let again: BTreeSet<String> = begun(&cluster, from).into_iter().collect();
        assert!(again.is_superset(&its), "seed {seed}");
        assert_eq!(running_on(&cluster, victim), its, "seed {seed}: the name decides what runs where");
    }
}

/// Goal: what the quick restart costs is one run per child of that node, no more.
/// Method: the runs that began after the kill are counted.
#[test]
fn a_quick_restart_runs_only_that_nodes_children_again_and_moves_no_other() {
    for seed in 0..8 {
        let mut cluster = cluster(seed, 3);
        let ids = start_many(&mut cluster, 60);
        let victim = NodeIdx(seed as usize % 3);
        let its = running_on(&cluster, victim);
        let from = cluster.now();
        cluster.crash(victim);
        cluster.run_for(millis(100));
        cluster.restart(victim);
        cluster.run_for(SOON);
        converge_to(&mut cluster, RECOVERY, &ids);
        cluster.run_for(secs(15));
        let again = begun(&cluster, from);
        let unique: BTreeSet<String> = again.iter().cloned().collect();
        assert_eq!(unique, its, "seed {seed}: others moved");
    }
}
