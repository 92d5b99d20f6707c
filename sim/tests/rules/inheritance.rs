//! Why what a run has left goes before the permission to start the next one, and to no later one.

use haulout::proto::{Rule, Rules};
use haulout::{Config, Outcome};
use haulout_sim::{Cluster, Options, PacketClass, Plan, Range};

use crate::support::*;

/// Whose states the runs of the cluster were given, by their places in its journal.
fn inherited(cluster: &Cluster) -> Vec<Option<usize>> {
    let journal = cluster.journal();
    (0..journal.runs().len()).map(|place| journal.inherited(place)).collect()
}

/// Goal: a child that moves goes on with what it had. Method: a node joins to which it belongs. What it has left is more than a datagram
/// holds, and streams between the two are broken for half a second.
#[test]
fn a_child_that_moves_takes_its_state_along() {
    needs(Rule::StateGoesFirst, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        cluster.children().plan(stopping_in(secs(2)));
        run_child(&mut cluster, A, spec(&id, "1"));
        let b = cluster.add_node("b");
        cluster.expect(secs(10), "it is to stop", |cluster| runs(cluster, &id)[0].signalled.is_some());
        cluster.run_for(SOON);
        cluster.cut_class(A, b, PacketClass::Streams);
        cluster.run_for(millis(1_500));
        cluster.heal();
        runs_once(&mut cluster, &id, "1")?;
        match inherited(&cluster)[..] {
            [None, Some(0)] => Ok(()),
            ref other => Err(format!("the runs were given the states of {other:?}")),
        }
    });
}

/// Goal: nobody goes on with what is long over. Method: a child moves to a node of the first release, which takes no state, and back when that
/// one is gone.
#[test]
fn a_child_that_has_run_elsewhere_gets_no_old_state() {
    needs(Rule::LastRunLeaves, |rules: Rules| {
        // The safety net forgets it too.
        let config = Config { sync_interval: secs(60), ..Config::default() };
        let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &["a"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        run_child(&mut cluster, A, spec(&id, "1"));
        cluster.deploy(rules.and(Rule::ListsAreFollowed));
        let b = cluster.add_node("b");
        cluster.expect(secs(10), "it has moved", |cluster| runs_on(cluster, &id, b));
        cluster.crash(b);
        runs_once(&mut cluster, &id, "1")?;
        match inherited(&cluster)[..] {
            [None, None, None] => Ok(()),
            ref other => Err(format!("the runs were given the states of {other:?}")),
        }
    });
}

/// Goal: nobody waits for a state that does not come. Method: what a child has left is more than a datagram holds, and the new owner gets no
/// stream from the old one.
#[test]
fn a_state_that_does_not_arrive_holds_nobody_up_for_long() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    cluster.children().hand_over();
    let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
    cluster.children().plan(stopping_in(secs(1)));
    run_child(&mut cluster, A, spec(&id, "1"));
    let b = cluster.add_node("b");
    cluster.expect(secs(10), "it is to stop", |cluster| runs(cluster, &id)[0].signalled.is_some());
    cluster.cut_class(A, b, PacketClass::Streams);
    cluster.expect(secs(2), "it has stopped", |cluster| !runs(cluster, &id)[0].is_alive());
    assert!(!cluster.run_until(millis(1_900), |cluster| runs_on(cluster, &id, b)), "it did not wait");
    cluster.expect(millis(400), "it runs without", |cluster| runs_on(cluster, &id, b));
    assert_eq!(inherited(&cluster), [None, None]);
}

/// Goal: a state is kept until a run that had it is up, and no update gets it. Method: a child fails, fails to start, and lives; then it is
/// updated.
#[test]
fn a_state_outlasts_failed_starts() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    cluster.children().hand_over();
    cluster.children().plan_with(|_, start, _| match start.epoch.run {
        1 => Some(Plan::ending(Range::fixed(millis(10)), Outcome::Error("lost".into()))),
        2 => Some(Plan::failing("not yet")),
        _ => None,
    });
    run_child(&mut cluster, A, spec("child", "1"));
    cluster.expect(secs(30), "it lives", |cluster| runs(cluster, "child").len() == 3);
    assert_eq!(inherited(&cluster), [None, Some(0), Some(0)]);
    cluster.children().plan_with(|_, _, _| None);
    let update = cluster.update(A, spec("child", "2"));
    accepted(&mut cluster, update);
    runs_once(&mut cluster, "child", "2").unwrap();
    assert_eq!(inherited(&cluster), [None, Some(0), Some(0), None]);
}

/// Goal: a state reaches a node that was already given it once, before a start that failed.
#[test]
#[ignore = "slow"]
fn a_state_is_sent_again_after_a_failed_start() {
    scenario_needs(Rule::StateIsOfferedAgain, "state-after-failed-start");
}

/// Goal: the timeout for a state does not run out while nobody asks for it.
#[test]
#[ignore = "slow"]
fn a_state_waits_for_an_owner_that_does_not_ask() {
    scenario_needs(Rule::StateTimeoutNeedsAsks, "state-while-the-owner-waits");
}
