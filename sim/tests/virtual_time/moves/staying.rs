//! Children that stay where they run. Only commands, crashes and a leaving node interrupt them.

use std::assert_matches;

use haulout::ChildSpec;
use haulout::proto::Reply;
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Start};

use crate::support::*;

fn staying(id: &str) -> ChildSpec {
    spec(id).staying().expect("room for it")
}

/// Returns a cluster of three nodes with `count` staying children.
fn cluster_of(seed: u64, count: usize) -> (Cluster, Vec<String>) {
    let mut cluster = cluster(seed, 3);
    let ids = ids(count);
    for id in &ids {
        assert!(start(&mut cluster, A, staying(id)));
    }
    converge_to(&mut cluster, RECOVERY, &ids);
    (cluster, ids)
}

/// Goal: a node that joins takes no staying child and stops asking once it knows where they run, and listings give the reason. It takes its
/// share of the other children and of those that start later. Method: both sorts of children. Two nodes join, and the cluster becomes idle.
#[test]
fn children_that_stay_are_left_where_they_run() {
    for seed in 0..3 {
        let (mut cluster, ids) = cluster_of(seed, 40);
        let movable: Vec<String> = (0..40).map(|number| format!("movable-{number}")).collect();
        for id in movable.iter() {
            assert!(start(&mut cluster, B, spec(id)));
        }
        let all = [&ids[..], &movable].concat();
        converge_to(&mut cluster, RECOVERY, &all);
        let newcomers = [cluster.add_node("d"), cluster.add_node("e")];
        converge_to(&mut cluster, RECOVERY, &all);
        assert!(ids.iter().all(|id| runs(&cluster, id).len() == 1), "seed {seed}");
        assert!(newcomers.iter().all(|node| !running_on(&cluster, *node).is_empty()), "seed {seed}");
        assert!(ids.iter().all(|id| info(&mut cluster, newcomers[0], id).is_some_and(|info| info.stays)));
        assert!(!info(&mut cluster, newcomers[0], &movable[0]).expect("listed").stays);

        let asked = |cluster: &Cluster| newcomers.map(|node| cluster.stats(node).asks_sent);
        let before = asked(&cluster);
        assert_stays_idle(&mut cluster, secs(60));
        assert_eq!(asked(&cluster), before, "seed {seed}: they ask again and again");

        let later: Vec<String> = (0..40).map(|number| format!("later-{number}")).collect();
        for id in later.iter() {
            assert!(start(&mut cluster, C, staying(id)));
        }
        converge_to(&mut cluster, RECOVERY, &[&all[..], &later].concat());
        assert!(newcomers.iter().all(|node| later.iter().any(|id| runner(&cluster, id) == *node)), "seed {seed}");
        assert_invariants(&cluster);
    }
}

/// Goal: a staying child moves at once when its node goes away, and no other child moves. Method: a new node owns some of them. Then the
/// other nodes leave, crash and return.
#[test]
fn children_that_stay_follow_when_their_node_goes() {
    for seed in 0..3 {
        let (mut cluster, ids) = cluster_of(seed, 40);
        cluster.add_node("d");
        converge_to(&mut cluster, RECOVERY, &ids);
        let had = |cluster: &Cluster| [A, B, C].map(|node| running_on(cluster, node));
        let [on_a, on_b, _] = had(&cluster);
        let left = cluster.leave(A);
        cluster.wait(left);
        converge_to(&mut cluster, secs(5), &ids);
        assert!(ids.iter().all(|id| runs(&cluster, id).len() == 1 + usize::from(on_a.contains(id))), "seed {seed}");
        cluster.restart(A);
        converge_to(&mut cluster, RECOVERY, &ids);
        assert!(running_on(&cluster, A).is_empty(), "seed {seed}: the others stay where they are");

        let moved_to_b = running_on(&cluster, B).difference(&on_b).count();
        cluster.crash(B);
        converge_to(&mut cluster, DETECTION_MAX, &ids);
        let all: usize = ids.iter().map(|id| runs(&cluster, id).len()).sum();
        assert_eq!(all, 40 + on_a.len() + on_b.len() + moved_to_b, "seed {seed}");
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}

/// Goal: a child that stays can be terminated, updated and restarted like any other. Method: all of them, while a newcomer owns it.
#[test]
fn children_that_stay_obey_commands() {
    let (mut cluster, ids) = cluster_of(4, 30);
    cluster.add_node("d");
    converge_to(&mut cluster, RECOVERY, &ids);
    let update = cluster.update(B, staying(&ids[0]).restart(haulout::Restart::Transient));
    assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
    terminate(&mut cluster, C, &ids[1]);
    converge_to(&mut cluster, secs(5), &[&ids[..1], &ids[2..]].concat());
    assert_eq!(runs(&cluster, &ids[0]).len(), 2);
    // A child that is updated to be movable moves to its owner.
    for id in &ids[2..] {
        let update = cluster.update(B, spec(id));
        assert_matches!(cluster.wait(update), Reply::Updated(Ok(true)));
    }
    converge_to(&mut cluster, secs(5), &[&ids[..1], &ids[2..]].concat());
    assert!(running_on(&cluster, NodeIdx(3)).len() > 1);
    assert_no_overlap(&cluster);
}

/// Goal: a child that stays and can't run on its node any more is not stuck there. Method: it crashes, and fails to start from then on
/// wherever it was.
#[test]
fn a_child_that_can_not_stay_goes_elsewhere() {
    let mut cluster = cluster(5, 3);
    let mut first = None;
    cluster.children().plan_with(move |node, _, _| {
        let is_ill = *first.get_or_insert(node) == node;
        Some(if is_ill { Plan { start: Start::Fails("no disk".into()), ..Plan::default() } } else { Plan::default() })
    });
    start(&mut cluster, A, staying("child"));
    cluster.run_for(secs(30));
    cluster.converge_to(secs(5), &["child"]);
    assert_no_overlap(&cluster);
}

/// Goal: after a partition, one of two runs of a staying child remains, whichever node owns it. Method: clusters that are partitioned for a
/// minute.
#[test]
fn of_two_runs_after_a_split_one_stays() {
    for seed in 0..6 {
        let mut cluster = cluster_with(Options::seeded(seed), 4);
        let ids = ids(20);
        for id in ids.iter() {
            assert!(start(&mut cluster, A, staying(id)));
        }
        converge_to(&mut cluster, RECOVERY, &ids);
        cluster.split(&[A, B]);
        cluster.run_for(secs(60));
        cluster.heal();
        converge_to(&mut cluster, RECOVERY, &ids);
        assert_stays_idle(&mut cluster, secs(60));
        assert_invariants(&cluster);
    }
}
