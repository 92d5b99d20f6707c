//! Rules for what is reported to the watcher of a child.

use haulout::proto::{Rule, Rules};
use haulout::{ChildStatus, Outcome, Restart};
use haulout_sim::{Cluster, Plan, Range, Treatment, Watch};

use crate::support::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Returns three nodes, and the id of a child that b owns.
fn three(rules: Rules) -> (Cluster, String) {
    let mut cluster = cluster(rules, &NAMES);
    cluster.children().plan_args(b"job", Plan::ending(Range::fixed(millis(5)), Outcome::Error("no luck".into())));
    (cluster, ids_owned(&NAMES, "b", 1).remove(0))
}

/// Like [`three`], after that child has run as a job and failed.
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

fn last_status_is(cluster: &mut Cluster, is_right: impl Fn(&ChildStatus) -> bool) -> Guarantee {
    cluster.run_for(secs(2));
    let last = cluster.watches().last().and_then(Watch::last);
    if last.is_some_and(is_right) { Ok(()) } else { Err(format!("the watcher last saw {last:?}")) }
}

fn has_failed(status: &ChildStatus) -> bool {
    matches!(status, ChildStatus::Completed { outcome: Outcome::Error(error), .. } if &**error == "no luck")
}

/// Goal: a watcher follows a child that runs elsewhere. Method: it is watched before it is started, and then its node is killed.
#[test]
fn a_watcher_learns_where_a_child_runs() {
    needs(Rule::ClaimsWakeWatchers, |rules| {
        let (mut cluster, id) = three(rules);
        watch(&mut cluster, &id);
        last_status_is(&mut cluster, |status| *status == ChildStatus::Gone)?;
        run_child(&mut cluster, C, spec(&id, ""));
        last_status_is(&mut cluster, |status| matches!(status, ChildStatus::Running(at) if &*at.node == "b"))?;
        cluster.crash(B);
        last_status_is(&mut cluster, |status| matches!(status, ChildStatus::Running(at) if &*at.node != "b"))
    });
}

/// Goal: the outcome of a job is reported on every node and is not retracted. Method: the job is watched after it has ended, while one
/// member is silent. Then its last node is killed.
#[test]
fn a_watcher_learns_the_outcome_from_another_node() {
    needs(Rule::EndsAreAsked, |rules| {
        let (mut cluster, id) = after_a_job(rules);
        cluster.pause(C);
        watch(&mut cluster, &id);
        last_status_is(&mut cluster, has_failed)?;
        cluster.crash(B);
        cluster.run_for(RECOVERY);
        last_status_is(&mut cluster, has_failed)
    });
}

/// Goal: a child that is started on one node and watched on another is not reported as gone. Method: the start reaches the second node
/// late.
#[test]
fn a_child_whose_start_is_in_flight_is_not_gone() {
    needs(Rule::EndsAreAsked, |rules| {
        let (mut cluster, id) = three(rules);
        let late = id.clone();
        cluster.on_packet(move |packet| {
            let is_late = packet.to == A && has_message(packet, |message| carries_record(message, &late));
            if is_late { Treatment::Hold } else { Treatment::Pass }
        });
        let start = cluster.start(C, spec(&id, ""));
        accepted(&mut cluster, start);
        watch(&mut cluster, &id);
        cluster.run_for(millis(20));
        cluster.no_hook();
        last_status_is(&mut cluster, |status| matches!(status, ChildStatus::Running(_)))?;
        let reported = &cluster.watches()[0].told;
        if reported.iter().any(|(_, status)| *status == ChildStatus::Gone) {
            Err(format!("{reported:?}"))
        } else {
            Ok(())
        }
    });
}

/// Goal: an outcome belongs to one version. Method: the id of a finished job is reused for a child that is then terminated.
#[test]
fn a_terminated_child_has_no_outcome_of_an_earlier_version() {
    needs(Rule::NewVersionClearsOutcome, |rules| {
        let (mut cluster, id) = after_a_job(rules);
        run_child(&mut cluster, C, spec(&id, ""));
        let terminate = cluster.terminate(C, &id);
        accepted(&mut cluster, terminate);
        watch(&mut cluster, &id);
        last_status_is(&mut cluster, |status| *status == ChildStatus::Gone)
    });
}

/// Goal: a user who waits for the end of a terminated child is not answered while the child is still stopping.
#[test]
fn a_terminated_child_is_gone_only_when_its_run_has_ended() {
    needs(Rule::EndsAwaitTheLastRun, |rules| {
        let (mut cluster, id) = three(rules);
        cluster.children().plan_args(b"slow", stopping_in(secs(3)));
        run_child(&mut cluster, C, spec(&id, "slow"));
        watch(&mut cluster, &id);
        let terminate = cluster.terminate(C, &id);
        accepted(&mut cluster, terminate);
        last_status_is(&mut cluster, |status| matches!(status, ChildStatus::NotRunning(_)))?;
        last_status_is(&mut cluster, |status| *status == ChildStatus::Gone)
    });
}
