//! D1 to D5: what was acknowledged survives a stop of all nodes.

use haulout::proto::store::Operation;
use haulout::proto::{Reply, Rule};
use haulout::{ChildStatus, Restart, StartError};
use haulout_sim::{Cluster, Treatment, Watch};

use super::support::{cluster, cold_start, exclusive, holds, of_a, treat_writes};
use crate::support::{
    A, B, SOON, accepted, child, is_gone, needs, run_child, runs, runs_on, runs_once, scenario_needs, secs, spec,
};

/// Goal: a terminated child stays terminated. Method: the write of its start reaches the store after that of its terminate.
#[test]
fn a_late_write_does_not_resurrect_a_child() {
    needs(Rule::StoreRemembersRemovals, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        treat_writes(&mut cluster, A, Treatment::Hold);
        // The start takes effect when its write has timed out.
        let start = cluster.start(A, spec("x", ""));
        cluster.wait(start);
        cluster.run_for(SOON / 10);
        let terminate = cluster.terminate(B, "x");
        accepted(&mut cluster, terminate);
        cold_start(&mut cluster);
        is_gone(&mut cluster, "x")
    });
}

/// Goal: updates never remove a child. Method: b's update of the second version reaches the store while that still has the first.
#[test]
fn an_update_that_is_refused_does_not_end_the_version_before_it() {
    needs(Rule::RefusedChangesRemoveNothing, |rules| {
        // The start takes effect before its write, as an apply does.
        let mut cluster = cluster(rules.and(Rule::FirstWritesWin), &["a", "b"]);
        treat_writes(&mut cluster, A, Treatment::Hold);
        let start = cluster.start(A, spec("x", "first"));
        cluster.run_for(SOON / 10);
        let _ = cluster.update(A, spec("x", "second"));
        cluster.run_for(SOON / 10);
        cluster.cut(A, B);
        treat_writes(&mut cluster, B, Treatment::Hold);
        let _ = cluster.update(B, spec("x", "third"));
        cluster.run_for(SOON / 10);
        treat_writes(&mut cluster, B, Treatment::Drop);
        cluster.release_store_messages();
        accepted(&mut cluster, start);
        cluster.run_for(SOON / 10);
        cold_start(&mut cluster);
        holds(&cluster, "commands-are-durable")
    });
}

/// Goal: "not found" is final. Method: b terminates a version before a has sent it, and b's own write of that version arrives last.
#[test]
fn a_version_that_ends_before_it_is_sent_does_not_come_back() {
    needs(Rule::WrittenVersionsAreJournaled, |rules| {
        // The start takes effect before its write, as an apply does.
        let mut cluster = cluster(rules.and(Rule::FirstWritesWin), &["a", "b"]);
        treat_writes(&mut cluster, A, Treatment::Drop);
        let _ = cluster.start(A, spec("blocks-the-journal", ""));
        cluster.run_for(SOON / 10);
        treat_writes(&mut cluster, B, Treatment::Hold);
        let start = cluster.start(A, spec("x", ""));
        cluster.run_for(SOON / 10);
        let _ = cluster.start(B, spec("x", "finds the first"));
        cluster.run_for(SOON / 10);
        let _ = cluster.terminate(B, "x");
        accepted(&mut cluster, start);
        cluster.run_for(SOON / 10);
        let terminate = cluster.terminate(A, "x");
        cluster.wait(terminate);
        cold_start(&mut cluster);
        holds(&cluster, "commands-are-durable")
    });
}

/// Goal: a terminate ends a child that its node has not heard of. Method: start and terminate on two sides of a partition.
#[test]
fn a_command_sees_what_was_acknowledged_elsewhere() {
    needs(Rule::CommandsReadFirst, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.cut(A, B);
        cluster.run_for(secs(10));
        run_child(&mut cluster, A, spec("x", ""));
        let terminate = cluster.terminate(B, "x");
        cluster.wait(terminate);
        cold_start(&mut cluster);
        is_gone(&mut cluster, "x")
    });
}

/// Goal: an acknowledged start survives. Method: all writes are lost, and the node is killed after its reply.
#[test]
fn a_start_is_acknowledged_only_after_its_commit() {
    needs(Rule::RepliesAwaitCommit, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        treat_writes(&mut cluster, A, Treatment::Drop);
        let start = cluster.start(A, spec("x", ""));
        cluster.wait(start);
        cold_start(&mut cluster);
        holds(&cluster, "commands-are-durable")
    });
}

/// Goal: a temporary child runs at most once. Method: all nodes stop while it runs.
#[test]
fn a_temporary_child_does_not_run_again_after_a_cold_start() {
    needs(Rule::TemporaryRunsAreRecorded, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, B, spec(&of_a(), "").restart(Restart::Temporary));
        cold_start(&mut cluster);
        (runs(&cluster, &of_a()).len() == 1).then_some(()).ok_or("it ran twice".into())
    });
}

/// Goal: a start beside a silent member is reported. Method: the store records a temporary child's node so late that the permission has
/// expired, and the node is leaving.
#[test]
fn a_recorded_start_reports_the_silent_members() {
    scenario_needs(Rule::RecordedStartsStayUnconfirmed, "temporary-start-waits-into-a-leave");
}

/// Goal: a temporary child gets its one run. Method: while its start waits for the store, the claim of a terminated version arrives.
#[test]
fn a_late_claim_does_not_end_a_recorded_start() {
    scenario_needs(Rule::EndedRunsAreNoDuplicates, "late-claim-meets-a-temporary-start");
}

/// Goal: a node knows the durable children as soon as it answers. Method: list them when it has settled after a cold start.
#[test]
fn a_cold_start_begins_with_the_stored_children() {
    needs(Rule::ColdStartLoads, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        run_child(&mut cluster, A, spec("x", ""));
        cold_start(&mut cluster);
        holds(&cluster, "commands-are-durable")
    });
}

/// Goal: a living node repairs a store that was restored. Method: restore a backup from before a start, and stop all nodes later.
#[test]
fn a_restored_store_is_repaired() {
    needs(Rule::StoreIsCompared, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let backup = cluster.back_up_store();
        run_child(&mut cluster, A, spec("x", ""));
        cluster.restore_store(backup);
        cluster.run_for(secs(5));
        cold_start(&mut cluster);
        crate::support::runs_once(&mut cluster, "x", "")
    });
}

/// Goal: a child whose node is cut off is not reported as gone while it holds its lock. Method: that node can't read the children in the
/// store for a while, so it does not learn of the terminate.
#[test]
fn an_exclusive_child_is_gone_only_when_its_lock_is_free() {
    needs(Rule::LostRunsAreRemembered, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, B, exclusive(""));
        cluster.run_for(SOON);
        cluster.on_store_message(|message| match message.operation {
            Operation::Snapshot { .. } if message.node == A => Treatment::Drop,
            _ => Treatment::Pass,
        });
        cluster.cut(A, B);
        cluster.watch_child(B, cluster.scope(), &child(&of_a()));
        let terminate = cluster.terminate(B, &of_a());
        accepted(&mut cluster, terminate);
        cluster.run_for(secs(30));
        assert!(runs_on(&cluster, &of_a(), A));
        let is_gone = |cluster: &Cluster| cluster.watches().last().and_then(Watch::last) == Some(&ChildStatus::Gone);
        if is_gone(&cluster) {
            return Err(format!("the child is reported as gone while it runs: {:?}", cluster.watches()[0].told));
        }
        cluster.crash(A);
        cluster.expect(secs(15), "the lock expires", |cluster| is_gone(cluster));
        Ok(())
    });
}

/// Goal: an acknowledged temporary child begins. Method: the only node leaves while the store is recording it as the runner.
#[test]
fn a_recorded_temporary_child_begins_although_its_node_leaves() {
    needs(Rule::LeavesAwaitRecords, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.on_store_message(|message| match message.operation {
            Operation::Write { changes, .. } if changes.iter().any(|change| change.runs_here) => {
                Treatment::Delay(SOON / 4)
            }
            _ => Treatment::Pass,
        });
        let _ = cluster.start(A, spec("x", "").restart(Restart::Temporary));
        cluster.run_for(SOON / 10);
        let leave = cluster.leave(A);
        cluster.wait(leave);
        cold_start(&mut cluster);
        cluster.run_for(secs(5));
        (runs(&cluster, "x").len() == 1).then_some(()).ok_or("it has never begun".into())
    });
}

/// Goal: a start that is acknowledged as new keeps its spec. Method: two nodes start one id at the same moment.
#[test]
fn of_two_starts_of_one_id_only_one_is_acknowledged() {
    needs(Rule::FirstWritesWin, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let starts = [cluster.start(A, spec("x", "first")), cluster.start(B, spec("x", "second"))];
        let replies = starts.map(|start| cluster.wait(start).clone());
        holds(&cluster, "commands-are-durable")?;
        let args = match replies {
            [Reply::Started(Ok(true)), Reply::Started(Err(StartError::AlreadyStarted { .. }))] => "first",
            [Reply::Started(Err(StartError::AlreadyStarted { .. })), Reply::Started(Ok(true))] => "second",
            replies => return Err(format!("the replies were {replies:?}")),
        };
        runs_once(&mut cluster, "x", args)?;
        assert_eq!(runs(&cluster, "x").len(), 1, "the refused spec never runs");
        Ok(())
    });
}
