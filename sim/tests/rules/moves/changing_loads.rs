//! Rules of the balancer for loads that depend on the time, on the node, or on the age of the run.

use haulout::Shutdown;
use haulout::proto::{Rule, Rules};
use haulout_sim::Cluster;

use super::balance::{NAMES, add, count_on, has_moved, moves, plain, with_loads};
use crate::support::*;

/// Returns three nodes, each with ten equal children that have run for `age_secs`. Those of a come first.
fn even(rules: Rules, age_secs: u64) -> (Cluster, Vec<String>) {
    let (mut cluster, _) = with_loads(rules, &[], plain);
    let ids = NAMES.map(|name| ids_owned(&NAMES, name, 10)).concat();
    for id in &ids {
        run_child(&mut cluster, A, spec(id, ""));
        cluster.set_load(id, 1.0);
    }
    cluster.run_for(secs(age_secs));
    (cluster, ids)
}

/// Goal: three minutes of work move nothing, however much it is.
#[test]
#[ignore = "slow"]
fn periodic_work_is_not_chased() {
    assert_holds(|rules| {
        let (mut cluster, _) = even(rules, 70);
        cluster.scale_loads(50.0, Some(A), None);
        cluster.run_for(secs(180));
        cluster.scale_loads(1.0, Some(A), None);
        cluster.run_for(secs(100));
        has_moved(&cluster, 0)
    });
}

#[test]
fn a_stalled_node_attracts_few_children() {
    scenario_needs(Rule::MovesMustShow, "loads-vanish-on-one-node");
}

/// Goal: a stalled node is back at its share after each try, and is tried ever more rarely. Method: three hours have two tries.
#[test]
#[ignore = "slow"]
fn a_stalled_node_gives_children_back() {
    needs(Rule::FailedMovesAreUndone, |rules| {
        let (mut cluster, ids) = even(rules, 70);
        cluster.scale_loads(0.0, Some(C), None);
        cluster.run_for(secs(3 * 3_600));
        let tried = cluster.journal().runs().iter().filter(|run| run.node == C).count() - 10;
        match (count_on(&cluster, &ids, C), tried) {
            (10, 4) => Ok(()),
            other => Err(format!("the children on c, and those that were tried there: {other:?}")),
        }
    });
}

/// Goal: a child whose cache fills slowly is not sent back, which would empty that cache again. Method: moved children report 2 % of their
/// load for the rest of the test.
#[test]
#[ignore = "slow"]
fn a_child_with_a_little_of_its_load_stays() {
    let (mut cluster, ids) = with_loads(Rules::default(), &[1.0; 12], plain);
    for node in [B, C] {
        cluster.scale_loads(0.02, Some(node), None);
    }
    cluster.run_for(secs(3_000));
    assert!(moves(&cluster) > 0);
    assert_eq!(ids.iter().map(|id| runs(&cluster, id).len()).max(), Some(2));
}

/// Goal: a node hands over no more than its excess. Method: it has six children too many, which take 100 s to stop.
#[test]
#[ignore = "slow"]
fn a_slow_move_counts_once() {
    assert_holds(|rules| {
        let (mut cluster, _) = with_loads(rules, &[], plain);
        cluster.children().plan(stopping_in(secs(100)));
        for id in [("a", 38), ("b", 26), ("c", 26)].map(|(name, count)| ids_owned(&NAMES, name, count)).concat() {
            run_child(&mut cluster, A, spec(&id, "").shutdown(Shutdown::Timeout(secs(200))));
            cluster.set_load(&id, 1.0);
        }
        cluster.run_for(secs(400));
        has_moved(&cluster, 6)
    });
}

/// Replaces c by a node of another version, on which each run reports this multiple of its load for 7 minutes.
fn deploy(rules: Rules, factor: f64) -> Guarantee {
    let (mut cluster, _) = even(rules, 80);
    cluster.set_version("2");
    let new = add(&mut cluster, "d");
    cluster.scale_loads(factor, Some(new), Some(secs(420)));
    cluster.run_for(secs(5));
    let leave = cluster.leave(C);
    _ = cluster.wait(leave);
    cluster.run_for(secs(500));
    has_moved(&cluster, 0)
}

#[test]
#[ignore = "slow"]
fn a_deploy_moves_children_that_catch_up_once() {
    assert_holds(|rules| deploy(rules, 5.0));
}

#[test]
#[ignore = "slow"]
fn a_deploy_moves_children_that_warm_up_once() {
    needs(Rule::MovesMustShow, |rules| deploy(rules, 0.1));
}

#[test]
#[ignore = "slow"]
fn a_node_that_has_crashed_may_warm_up() {
    assert_holds(|rules| {
        let (mut cluster, _) = even(rules, 500);
        cluster.crash(C);
        cluster.scale_loads(0.1, Some(C), Some(secs(300)));
        cluster.run_for(secs(15));
        cluster.restart(C);
        cluster.run_for(secs(400));
        has_moved(&cluster, 0)
    });
}

/// Goal: the survivors of a crash do not pass on the children that catch up. Method: they only have to on a.
#[test]
#[ignore = "slow"]
fn children_that_are_taken_over_may_catch_up() {
    assert_holds(|rules| {
        let (mut cluster, _) = even(rules, 500);
        cluster.scale_loads(5.0, Some(A), Some(secs(300)));
        cluster.crash(C);
        cluster.run_for(secs(400));
        has_moved(&cluster, 0)
    });
}

/// Goal: a liveness probe that restarts a stalled node does not let it keep what it has attracted.
#[test]
#[ignore = "slow"]
fn a_stalled_node_gives_children_back_after_a_restart() {
    let (mut cluster, ids) = even(Rules::default(), 70);
    cluster.scale_loads(0.0, Some(C), None);
    cluster.run_for(secs(400));
    assert_eq!(count_on(&cluster, &ids, C), 12);
    cluster.crash(C);
    cluster.run_for(secs(15));
    cluster.restart(C);
    cluster.run_for(secs(900));
    assert_eq!(count_on(&cluster, &ids, C), 10);
}

/// Goal: moves are not undone because all loads have fallen just after them.
#[test]
#[ignore = "slow"]
fn a_lull_undoes_no_move() {
    let (mut cluster, ids) = even(Rules::default(), 70);
    for id in &ids[..10] {
        cluster.set_load(id, 3.0);
    }
    cluster.run_for(secs(240));
    cluster.scale_loads(0.02, None, None);
    cluster.run_for(secs(120));
    let kept = count_on(&cluster, &ids, A);
    assert!(kept < 10);
    cluster.run_for(secs(900));
    assert!(count_on(&cluster, &ids, A) <= kept);
}
