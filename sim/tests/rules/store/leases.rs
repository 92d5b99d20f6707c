//! L1 to L4, and L6: a lease ends for its holder before it expires for anyone else.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::store::{Operation, StoreSetup};
use haulout::proto::{Rule, Rules};
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Passage, STORE, StorePath, Treatment};

use super::support::{cluster, empty, exclusive, holds, of_a, split_with};
use crate::support::{A, B, Guarantee, RECOVERY, Switch, millis, needs, run_child, runs, runs_on, secs};

/// Returns a cluster in which a runs an exclusive child. Its clock is 5 % slow, and that of b, which has this lease, 5 % fast.
fn drifting(rules: Rules, lease: Duration) -> Cluster {
    let mut cluster = empty(rules);
    cluster.use_store_on("b", Some(StoreSetup { lease, ..STORE }));
    for (name, drift_ppm) in [("a", -50_000), ("b", 50_000)] {
        cluster.add_node_with(name, NodeOptions { drift_ppm, ..cluster.node_options() });
    }
    cluster.converge(RECOVERY);
    run_child(&mut cluster, A, exclusive(""));
    cluster.run_for(secs(2));
    cluster
}

/// Runs until the next request of a node or the next answer to it, which is held.
fn hold_next(cluster: &mut Cluster, node: NodeIdx, is_answer: bool) {
    let is_held = Rc::new(Cell::new(false));
    let seen = is_held.clone();
    cluster.on_store_message(move |message| {
        let is_next = message.node == node && message.answer.is_some() == is_answer && !seen.replace(true);
        if is_next { Treatment::Hold } else { Treatment::Pass }
    });
    cluster.expect(secs(2), "a message of the store", |_| is_held.get());
}

/// Pauses a, whose run stays authorised until its lease ends, and waits for b to take over.
fn fail_over(cluster: &mut Cluster) -> Guarantee {
    cluster.pause(A);
    cluster.expect(secs(20), "b takes over", |cluster| runs_on(cluster, &of_a(), B));
    holds(cluster, "one-authorised-run")
}

/// Goal: a repeated request changes nothing. Method: every renewal arrives again a few seconds later.
#[test]
fn a_late_renewal_is_ignored() {
    needs(Rule::RenewalsAreOrdered, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.on_store_message(|_| Treatment::Again(millis(3_500)));
        run_child(&mut cluster, A, exclusive(""));
        cluster.run_for(secs(10));
        holds(&cluster, "leases-hold")
    });
}

/// Goal: one authorised run. Method: the holder's last answer is late.
#[test]
fn a_lease_counts_from_its_request() {
    needs(Rule::LeaseCountsFromSending, |rules| {
        let mut cluster = drifting(rules, STORE.lease);
        hold_next(&mut cluster, A, true);
        cluster.run_for(millis(1_400));
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Open));
        cluster.release_store_messages();
        cluster.run_for(millis(1));
        fail_over(&mut cluster)
    });
}

/// Goal: one authorised run. Method: the holder's clock is slow, and the observer's is fast.
#[test]
fn a_lease_allows_for_drift() {
    needs(Rule::LeaseHasMargin, |rules| fail_over(&mut drifting(rules, STORE.lease)));
}

/// Goal: one authorised run. Method: the observer's request is late, so it sees a renewal that was made after it was sent.
#[test]
fn an_expiry_counts_from_the_answer() {
    needs(Rule::ExpiryCountsFromArrival, |rules| {
        let mut cluster = drifting(rules, STORE.lease);
        hold_next(&mut cluster, B, false);
        cluster.run_for(millis(1_350));
        cluster.release_store_messages();
        fail_over(&mut cluster)
    });
}

/// Goal: one authorised run. Method: the observer's clock jumps when the holder falls silent, by a part of the lease or by more.
#[test]
fn a_jump_of_the_clock_expires_no_other_session() {
    for by in [secs(4), secs(60)] {
        needs(Rule::ExpirySkipsPauses, |rules| {
            let mut cluster = cluster(rules, &["a", "b"]);
            run_child(&mut cluster, A, exclusive(""));
            cluster.run_for(secs(2));
            cluster.pause(A);
            cluster.run_for(secs(2));
            cluster.jump_clock(B, by);
            fail_over(&mut cluster)
        });
    }
}

/// Goal: one authorised run. Method: the observer has a shorter lease than the holder.
#[test]
fn a_session_expires_after_its_own_lease() {
    needs(Rule::ExpiryUsesHoldersLease, |rules| fail_over(&mut drifting(rules, secs(2))));
}

/// Goal: one authorised run. Method: the holder renews its session and starts again, while its expiry is on the way to the store.
#[test]
fn a_session_that_was_renewed_meanwhile_does_not_expire() {
    needs(Rule::ExpiryIsConditional, |rules| {
        // With this lease, a does not expire the session of b in turn.
        let mut cluster = empty(rules);
        cluster.add_node("a");
        cluster.use_store_on("b", Some(StoreSetup { lease: secs(60), ..STORE }));
        cluster.add_node("b");
        cluster.converge(RECOVERY);
        split_with(&mut cluster, exclusive(""));
        let is_healthy = Switch::on();
        let switch = is_healthy.clone();
        cluster.on_store_message(move |message| match message.operation {
            Operation::Renew(renewal)
                if message.node == B && message.answer.is_none() && !renewal.expire.is_empty() =>
            {
                switch.set(false);
                Treatment::Hold
            }
            _ => Treatment::Pass,
        });
        cluster.set_store_path(A, StorePath::with(Passage::Refused, Passage::Open));
        cluster.expect(secs(15), "b expires the session", |_| !is_healthy.is_on());
        cluster.set_store_path(A, StorePath::default());
        cluster.expect(secs(1), "a starts again", |cluster| runs(cluster, &of_a()).len() == 2);
        cluster.release_store_messages();
        cluster.run_for(secs(3));
        holds(&cluster, "one-authorised-run")
    });
}

/// Goal: one authorised run. Method: the holder gets a new lease after another node has taken over.
#[test]
fn a_new_lease_does_not_revive_a_run() {
    needs(Rule::LapsedGrantsAreVoid, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        split_with(&mut cluster, exclusive(""));
        cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Cut));
        cluster.run_for(secs(15));
        cluster.set_store_path(A, StorePath::default());
        cluster.run_for(secs(5));
        holds(&cluster, "one-authorised-run")
    });
}
