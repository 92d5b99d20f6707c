//! What whoever watches a child is told, and why members are asked for that.

use haulout::proto::{Rule, Rules};
use haulout::{ChildStatus, Outcome, Restart};
use haulout_sim::{Cluster, Plan, Range, Treatment, Watch};

use crate::support::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three nodes, and the id of a child of b.
fn three(rules: Rules) -> (Cluster, String) {
    let mut cluster = cluster(rules, &NAMES);
    cluster.children().plan_args(b"job", Plan::ending(Range::fixed(millis(5)), Outcome::Error("no luck".into())));
    (cluster, ids_owned(&NAMES, "b", 1).remove(0))
}

/// The same, where that child was a job that has failed.
fn after_a_job(rules: Rules) -> (Cluster, String) {
    let (mut cluster, id) = three(rules);
    let start = cluster.start(C, spec(&id, "job").restart(Restart::Temporary));
    accepted(&mut cluster, start);
    cluster.run_for(SOON);
    (cluster, id)
}

fn watch(cluster: &mut Cluster, id: &str) {
    let scope = cluster.scope();
    cluster.watch_child(A, scope, &child(id));
}

fn is_told(cluster: &mut Cluster, is_right: impl Fn(&ChildStatus) -> bool) -> Promise {
    cluster.run_for(secs(2));
    let last = cluster.watches().last().and_then(Watch::last);
    if last.is_some_and(is_right) { Ok(()) } else { Err(format!("the watcher knows {last:?}")) }
}

fn has_failed(status: &ChildStatus) -> bool {
    matches!(status, ChildStatus::Completed { outcome: Outcome::Error(error), .. } if &**error == "no luck")
}

/// Goal: a watcher follows a child that runs elsewhere. Method: it is watched before it is started, and then its node is killed.
#[test]
fn a_watcher_hears_where_a_child_runs() {
    needs(Rule::ClaimsWakeWatchers, |rules| {
        let (mut cluster, id) = three(rules);
        watch(&mut cluster, &id);
        is_told(&mut cluster, |status| *status == ChildStatus::Gone)?;
        run_child(&mut cluster, C, spec(&id, ""));
        is_told(&mut cluster, |status| matches!(status, ChildStatus::Running(at) if &*at.node == "b"))?;
        cluster.crash(B);
        is_told(&mut cluster, |status| matches!(status, ChildStatus::Running(at) if &*at.node != "b"))
    });
}

/// Goal: the outcome of a job is told on every node, and not taken back. Method: it is watched after its end and beside a silent
/// member; then its last node is killed.
#[test]
fn a_watcher_hears_how_a_child_has_ended_elsewhere() {
    needs(Rule::EndsAreAsked, |rules| {
        let (mut cluster, id) = after_a_job(rules);
        cluster.pause(C);
        watch(&mut cluster, &id);
        is_told(&mut cluster, has_failed)?;
        cluster.crash(B);
        cluster.run_for(REST);
        is_told(&mut cluster, has_failed)
    });
}

/// Goal: whoever starts a child on one node and watches it on another is not told that it is gone. Method: the start is late there.
#[test]
fn a_child_that_is_on_its_way_is_not_gone() {
    needs(Rule::EndsAreAsked, |rules| {
        let (mut cluster, id) = three(rules);
        let late = id.clone();
        cluster.on_packet(move |packet| {
            let is_late = packet.to == A && says(packet, |message| brings(message, &late));
            if is_late { Treatment::Hold } else { Treatment::Pass }
        });
        let start = cluster.start(C, spec(&id, ""));
        accepted(&mut cluster, start);
        watch(&mut cluster, &id);
        cluster.run_for(millis(20));
        cluster.no_hook();
        is_told(&mut cluster, |status| matches!(status, ChildStatus::Running(_)))?;
        let told = &cluster.watches()[0].told;
        if told.iter().any(|(_, status)| *status == ChildStatus::Gone) { Err(format!("{told:?}")) } else { Ok(()) }
    });
}

/// Goal: an outcome belongs to one life. Method: after a job its id is used again, for a child that is terminated.
#[test]
fn a_terminated_child_has_no_outcome_of_an_earlier_life() {
    needs(Rule::NewLifeEndsOutcome, |rules| {
        let (mut cluster, id) = after_a_job(rules);
        run_child(&mut cluster, C, spec(&id, ""));
        let terminate = cluster.terminate(C, &id);
        accepted(&mut cluster, terminate);
        watch(&mut cluster, &id);
        is_told(&mut cluster, |status| *status == ChildStatus::Gone)
    });
}
