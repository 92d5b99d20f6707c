//! V4 to V7: a run whose token another node has taken passes no check, and does not outlast the split.

use std::cell::Cell;
use std::rc::Rc;

use haulout::ChildId;
use haulout::proto::store::{Operation, notice_key};
use haulout::proto::{Rule, Rules};
use haulout_sim::{CHECKS, Cluster, NodeIdx, ONLY_LOADS, Passage, SAVES, StorePath, Treatment};

use super::support::{cluster, holds};
use crate::support::{A, B, C, RECOVERY, id_owned, needs, run_child, runs, scenario_needs, secs, spec};

/// Returns a cluster in which a runs a child that has loaded and then does what these words say, and the id of that child.
fn with_reader(rules: Rules, names: &[&str], words: &str) -> (Cluster, String) {
    let mut cluster = cluster(rules, names);
    let id = id_owned(names, &[(names.len(), "a")]);
    let args = format!("{SAVES} {ONLY_LOADS} {words}");
    run_child(&mut cluster, A, spec(&id, args.leak()));
    cluster.run_for(secs(15));
    (cluster, id)
}

fn cut_off_from_store(cluster: &mut Cluster, node: NodeIdx, passage: Passage) {
    cluster.set_store_path(node, StorePath::with(passage, passage));
}

/// Counts the requests in which a reads the slots of its runs from now on.
fn count_slot_reads(cluster: &mut Cluster) -> Rc<Cell<usize>> {
    let count = Rc::new(Cell::new(0));
    let counted = count.clone();
    cluster.on_store_message(move |message| {
        let is_read = matches!(message.operation, Operation::ReadSlots(keys) if *keys != [notice_key()]);
        if message.node == A && message.answer.is_none() && is_read {
            counted.set(counted.get() + 1);
        }
        Treatment::Pass
    });
    count
}

/// Goal: no outdated run stays. Method: the node with the newer runs restarts before the partition ends.
#[test]
fn an_outdated_run_does_not_outlive_the_newer_one() {
    scenario_needs(Rule::SplitsAreVerified, "store-outdated-run-outlives-the-newer-one");
}

/// Goal: an outdated run passes no check. Method: both sides of a partition reach the store.
#[test]
fn an_outdated_run_fails_its_check() {
    scenario_needs(Rule::TokensAreChecked, "store-outdated-run-checks-its-token");
}

/// Goal: passes cost nothing on a healthy day, and one request after a crash. Method: a member leaves and returns, and then it crashes.
#[test]
fn a_deploy_causes_no_pass_and_a_crash_causes_one() {
    let (mut cluster, id) = with_reader(Rules::default(), &["a", "b"], "");
    let reads = count_slot_reads(&mut cluster);
    let leave = cluster.leave(B);
    cluster.wait(leave);
    cluster.run_for(secs(1));
    cluster.restart(B);
    cluster.converge(RECOVERY);
    cluster.run_for(secs(60));
    assert_eq!(reads.get(), 0);

    cluster.crash(B);
    cluster.run_for(secs(60));
    assert_eq!(reads.get(), 1);
    assert_eq!(runs(&cluster, &id).len(), 1);
}

/// Goal: the sides of a partition do not take the token from each other. Method: a partition of two minutes, and then its end.
#[test]
fn no_pass_is_made_until_a_partition_ends() {
    let (mut cluster, id) = with_reader(Rules::default(), &["a", "b"], "");
    let reads = count_slot_reads(&mut cluster);
    cluster.cut(A, B);
    cluster.run_for(secs(120));
    assert_eq!(reads.get(), 0);
    assert_eq!(runs(&cluster, &id).len(), 2);

    cluster.heal();
    cluster.run_for(secs(60));
    holds(&cluster, "no-run-stays-outdated").unwrap();
    holds(&cluster, "reported-losses-are-real").unwrap();
}

/// Goal: no outdated run stays. Method: b can load only late in a long partition, and crashes afterwards.
#[test]
fn a_split_lasts_while_the_store_shows_a_live_stranger() {
    needs(Rule::StrangersProlongSplits, |rules| {
        let (mut cluster, _) = with_reader(rules, &["a", "b"], "");
        cluster.set_store_path(B, StorePath::for_states(Passage::Refused));
        cluster.cut(A, B);
        cluster.run_for(secs(30));
        cluster.set_store_path(B, StorePath::default());
        cluster.run_for(secs(30));
        cluster.crash(B);
        cluster.heal();
        cluster.run_for(secs(90));
        holds(&cluster, "no-run-stays-outdated")
    });
}

/// Goal: no outdated run stays. Method: b takes a for dead while a has no store, begins a cluster of its own, and crashes later. So a never
/// has b as a member, and only the store shows the split.
#[test]
fn a_stranger_that_was_never_a_member_causes_a_pass() {
    let (mut cluster, id) = with_reader(Rules::default(), &["a"], "");
    cut_off_from_store(&mut cluster, A, Passage::Cut);
    cluster.add_node("b");
    cluster.cut(A, B);
    cluster.expect(secs(9), "b runs the child too", |cluster| runs(cluster, &id).len() == 2);
    cluster.run_for(secs(1) / 10);
    cluster.set_store_path(A, StorePath::default());
    cluster.run_for(secs(5));
    cluster.crash(B);
    cluster.run_for(secs(20));
    assert_eq!(cluster.stats(A).runs_superseded, 1);
}

/// Goal: an outage passes no check and ends no run. Method: the store refuses requests, or loses them, and then returns.
#[test]
fn checks_are_inconclusive_while_the_database_is_away() {
    for passage in [Passage::Refused, Passage::Cut] {
        let (mut cluster, id) = with_reader(Rules::default(), &["a", "b", "c"], CHECKS);
        for node in [A, B, C] {
            cut_off_from_store(&mut cluster, node, passage);
        }
        cluster.run_for(secs(1));
        let confirmed = cluster.stats(A).token_checks_confirmed;
        cluster.run_for(secs(60));
        assert_eq!(cluster.stats(A).token_checks_confirmed, confirmed);
        assert!(cluster.stats(A).token_checks_inconclusive > 0);

        for node in [A, B, C] {
            cluster.set_store_path(node, StorePath::default());
        }
        cluster.run_for(secs(10));
        assert!(cluster.stats(A).token_checks_confirmed > confirmed);
        assert_eq!(runs(&cluster, &id).len(), 1);
    }
}

/// Goal: an outdated run passes no check. Method: the cable of its node is pulled.
#[test]
fn a_node_that_is_cut_off_from_everything_passes_no_check() {
    needs(Rule::OutagesPassNoCheck, |rules| {
        let (mut cluster, _) = with_reader(rules, &["a", "b"], CHECKS);
        cluster.cut(A, B);
        cut_off_from_store(&mut cluster, A, Passage::Cut);
        cluster.run_for(secs(60));
        holds(&cluster, "outdated-runs-pass-no-check")
    });
}

/// Goal: the same for a node that has had no sign of another. Method: the only node is cut off, and a replacement begins a cluster.
#[test]
fn a_replaced_node_that_never_had_a_member_passes_no_check() {
    needs(Rule::OutagesPassNoCheck, |rules| {
        let (mut cluster, id) = with_reader(rules, &["a"], CHECKS);
        cut_off_from_store(&mut cluster, A, Passage::Cut);
        cluster.run_for(secs(30));
        cluster.add_node("b");
        cluster.cut(A, B);
        cluster.expect(secs(30), "b runs the child too", |cluster| runs(cluster, &id).len() == 2);
        cluster.run_for(secs(30));
        holds(&cluster, "outdated-runs-pass-no-check")
    });
}

/// Goal: a run that only reads stops within a lease after its state was changed in the store, and then the passes end.
#[test]
fn a_run_stops_after_an_operator_has_taken_its_token() {
    needs(Rule::OutsideChangesAreNoticed, |rules| {
        let (mut cluster, id) = with_reader(rules, &["a", "b"], "");
        let reads = count_slot_reads(&mut cluster);
        cluster.take_token_as_operator(&ChildId::new(id).unwrap());
        cluster.run_for(secs(7));
        if cluster.stats(A).runs_superseded != 1 {
            return Err("the run goes on".into());
        }
        cluster.run_for(secs(60));
        assert!(reads.get() <= 3, "{}", reads.get());
        assert_eq!(cluster.stats(A).children_with_lost_commits, 0);
        Ok(())
    });
}
