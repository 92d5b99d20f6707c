//! L5 and L7: who is granted a lock, and when it is released.

use haulout::proto::{Rule, Rules};
use haulout::{Outcome, Restart};
use haulout_sim::{Passage, Plan, Range, StorePath, Treatment};

use super::support::{cluster, exclusive, holds, of_a, split_with, treat_writes};
use crate::support::{A, B, Guarantee, needs, run_child, runs, runs_on, scenario_needs, secs, stopping_in};

/// Goal: one authorised run. Method: both sides of a partition reach the store.
#[test]
fn a_lock_has_one_holder() {
    needs(Rule::LockIsExclusive, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        split_with(&mut cluster, exclusive(""));
        holds(&cluster, "one-authorised-run")
    });
}

/// Lets a job succeed on a while b waits for its lock. The writes of a are treated in this way.
fn job_runs_once(rules: Rules, writes: Treatment) -> Guarantee {
    let mut cluster = cluster(rules, &["a", "b"]);
    cluster.children().plan(Plan::ending(Range::fixed(secs(20)), Outcome::Success));
    split_with(&mut cluster, exclusive("").restart(Restart::Transient));
    treat_writes(&mut cluster, A, writes);
    cluster.run_for(secs(30));
    (runs(&cluster, &of_a()).len() == 1).then_some(()).ok_or("the job ran again".into())
}

/// Goal: a job that has succeeded is not run again. Method: the other side of a partition waits for its lock.
#[test]
fn a_completed_job_is_not_granted() {
    needs(Rule::GrantNeedsLiveVersion, |rules| job_runs_once(rules, Treatment::Pass));
}

/// Goal: as above. Method: as above, and the writes of the completion are lost.
#[test]
fn a_lock_is_kept_until_the_completion_is_stored() {
    needs(Rule::ReleaseAwaitsCommit, |rules| job_runs_once(rules, Treatment::Drop));
}

/// Goal: one authorised run. Method: the holder leaves, and its run is slow to stop while the other side of a partition waits.
#[test]
fn a_lock_is_kept_until_the_run_has_ended() {
    needs(Rule::ReleaseAwaitsExit, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().plan(stopping_in(secs(4)));
        split_with(&mut cluster, exclusive(""));
        let _ = cluster.leave(A);
        cluster.expect(secs(60), "b takes over", |cluster| runs_on(cluster, &of_a(), B));
        holds(&cluster, "one-authorised-run")
    });
}

/// Goal: an exclusive child runs while any node can reach the store. Method: only its owner is cut off from the store.
#[test]
fn a_child_leaves_a_node_without_a_lease() {
    needs(Rule::OwnersNeedLease, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, exclusive(""));
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
        let has_moved = cluster.run_until(secs(30), |cluster| runs_on(cluster, &of_a(), B));
        has_moved.then_some(()).ok_or("it runs nowhere".into())
    });
}

/// Goal: no node waits for ever for the lock of a child that runs elsewhere, even if the owner never asks for the child.
#[test]
fn only_the_owner_waits_for_a_held_lock() {
    scenario_needs(Rule::OnlyOwnersAwaitHeldLocks, "lock-is-awaited-beside-a-failing-owner");
}

/// Goal: a delete waits for a holder whose session its node has not heard of. Method: a's renewals are held while b joins, takes the child
/// over and is cut off.
#[test]
fn a_delete_waits_for_a_holder_with_an_unknown_session() {
    use haulout::proto::Command;
    use haulout::proto::store::Operation;

    use crate::support::{child, id_owned, millis, spec};

    needs(Rule::DeletesAwaitUnreachedHolders, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        cluster.on_store_message(|message| match message.operation {
            Operation::Renew(_) if message.node == A && message.answer.is_some() => Treatment::Hold,
            _ => Treatment::Pass,
        });
        cluster.add_node("b");
        cluster.expect(secs(4), "b settles", |cluster| {
            cluster.members(A).iter().filter(|member| member.settled).count() == 2
        });
        run_child(&mut cluster, A, spec(&id, "").exclusive().expect("a spec"));
        cluster.run_for(millis(50));
        assert!(runs_on(&cluster, &id, B));

        cluster.cut(A, B);
        let _ = cluster.send(A, Command::Delete { scope: cluster.scope(), id: child(&id), with_keys: false });
        cluster.run_for(secs(3));
        holds(&cluster, "deletes-stop-exclusive-runs")
    });
}
