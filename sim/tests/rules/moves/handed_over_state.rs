//! Rules that deliver handed-over state to the next run before it may start, and never to a later run.

use haulout::proto::wire::{ScopeMessage, Verdict};
use haulout::proto::{Rule, Rules};
use haulout::{Config, Outcome, Profile, StateStatus};
use haulout_sim::{Cluster, Options, PacketClass, Plan, Range};

use crate::support::*;

/// Returns, for each run, the journal index of the run whose state it inherited.
fn inherited(cluster: &Cluster) -> Vec<Option<usize>> {
    let journal = cluster.journal();
    (0..journal.runs().len()).map(|place| journal.inherited(place)).collect()
}

/// Goal: a child that moves keeps its state. Method: its new owner joins. The state is larger than a datagram, and connections between the
/// two nodes are broken for half a second.
#[test]
fn a_child_that_moves_keeps_its_state() {
    needs(Rule::StateGoesFirst, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        cluster.children().plan(stopping_in(secs(2)));
        run_child(&mut cluster, A, spec(&id, "1"));
        let b = cluster.add_node("b");
        cluster.expect(secs(10), "it gets the stop signal", |cluster| runs(cluster, &id)[0].signalled.is_some());
        cluster.run_for(SOON);
        cluster.cut_class(A, b, PacketClass::Streams);
        cluster.run_for(millis(1_500));
        cluster.heal();
        runs_once(&mut cluster, &id, "1")?;
        match inherited(&cluster)[..] {
            [None, Some(0)] => Ok(()),
            ref other => Err(format!("the runs inherited the states of {other:?}")),
        }
    });
}

/// Goal: no run resumes from an outdated state. Method: a child moves to another node, and back when that node has crashed. The
/// first node had kept a copy of the state that it sent.
#[test]
fn a_child_that_has_run_elsewhere_gets_no_old_state() {
    needs(Rule::StateGoesOnlyToNextRun, |rules: Rules| {
        // The periodic reconciliation would also discard the state.
        let config = Config { sync_interval: secs(60), ..Config::default() };
        let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &["a"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
        run_child(&mut cluster, A, spec(&id, "1"));
        let b = cluster.add_node("b");
        cluster.expect(secs(10), "it has moved", |cluster| runs_on(cluster, &id, b));
        cluster.crash(b);
        runs_once(&mut cluster, &id, "1")?;
        match inherited(&cluster)[..] {
            [None, Some(0), None] => Ok(()),
            ref other => Err(format!("the runs inherited the states of {other:?}")),
        }
    });
}

/// Goal: a start does not wait long for a state that never arrives. Method: the state is larger than a datagram, and the old owner can't
/// connect to the new one.
#[test]
fn a_missing_state_delays_a_start_only_briefly() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    cluster.children().hand_over();
    let id = id_owned(&["a", "b"], &[(1, "a"), (2, "b")]);
    cluster.children().plan(stopping_in(secs(1)));
    run_child(&mut cluster, A, spec(&id, "1"));
    let b = cluster.add_node("b");
    cluster.expect(secs(10), "it gets the stop signal", |cluster| runs(cluster, &id)[0].signalled.is_some());
    cluster.cut_class(A, b, PacketClass::Streams);
    cluster.expect(secs(2), "it has stopped", |cluster| !runs(cluster, &id)[0].is_alive());
    assert!(!cluster.run_until(millis(1_900), |cluster| runs_on(cluster, &id, b)), "it did not wait");
    cluster.expect(millis(400), "it runs without the state", |cluster| runs_on(cluster, &id, b));
    assert_eq!(inherited(&cluster), [None, None]);
    assert_eq!(cluster.journal().state_status(1), StateStatus::Lost);
    cluster.run_for(secs(10));
    assert_eq!([A, b].map(|node| cluster.stats(node).states_lost), [0, 1]);
}

/// Goal: a state is kept until a run that received it is up, and is not passed across an update. Method: a child fails, fails to start, and
/// then runs. Then it is updated.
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
    cluster.expect(secs(30), "it keeps running", |cluster| runs(cluster, "child").len() == 3);
    assert_eq!(inherited(&cluster), [None, Some(0), Some(0)]);
    cluster.children().plan_with(|_, _, _| None);
    let update = cluster.update(A, spec("child", "2"));
    accepted(&mut cluster, update);
    runs_once(&mut cluster, "child", "2").unwrap();
    assert_eq!(inherited(&cluster), [None, Some(0), Some(0), None]);
}

/// Goal: a state is resent to a node that received it before a failed start. Method: updates move a child to b, which is kept from starting
/// it, back to a, where it fails, and to b again.
#[test]
fn a_state_is_sent_again_after_a_failed_start() {
    needs(Rule::StateIsOfferedAgain, |rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        for name in ["a", "b"] {
            let mut options = cluster.node_options();
            options.labels = [("node".into(), name.into())].into();
            cluster.add_node_with(name, options);
        }
        cluster.converge(RECOVERY);
        cluster.children().hand_over();
        let on = |node: &str| spec("child", "").keep_state().and_then(|it| it.node_selector([("node", node)])).unwrap();
        run_child(&mut cluster, A, on("a"));
        cluster.children().lack(A, true);
        let is_free =
            |message: &ScopeMessage| matches!(message, ScopeMessage::Answer(it) if it.verdict == Verdict::Free);
        cluster.drop_if(move |packet| packet.from == A && has_message(packet, is_free));
        for node in ["b", "a", "b"] {
            let update = cluster.update(A, on(node));
            accepted(&mut cluster, update);
            cluster.run_for(millis(50));
        }
        cluster.no_hook();
        runs_once(&mut cluster, "child", "")?;
        match inherited(&cluster)[..] {
            [None, Some(0), Some(0)] => Ok(()),
            ref other => Err(format!("the runs inherited the states of {other:?}")),
        }
    });
}

/// Goal: the state timeout does not expire while no owner asks for the state. Method: both nodes are paused for seven seconds, which the
/// profile allows, and TCP works only a little later.
#[test]
fn a_state_waits_for_an_owner_that_does_not_ask() {
    needs(Rule::StateTimeoutNeedsAsks, |rules| {
        let config = Config { profile: Profile::Wan, ..Options::default().config };
        let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &["a", "b"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        run_child(&mut cluster, A, spec(&id, "1"));
        cluster.cut_class(A, B, PacketClass::Streams);
        let _ = cluster.leave(A);
        cluster.run_for(millis(200));
        for node in [A, B] {
            cluster.pause(node);
        }
        cluster.run_for(secs(7));
        for node in [A, B] {
            cluster.resume(node);
        }
        cluster.run_for(millis(300));
        cluster.heal();
        runs_once(&mut cluster, &id, "1")?;
        each_inherits(&cluster)
    });
}

/// Goal: if the next version can't decode a state, only that state is lost. Method: five children move to a node on which `init` fails if
/// it gets a state.
#[test]
fn an_unreadable_state_is_dropped() {
    needs(Rule::UnreadableStateIsDropped, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.children().hand_over();
        cluster.children().misread_states(B);
        let ids = ids_owned(&["a", "b"], "b", 5);
        for id in ids.iter() {
            run_child(&mut cluster, A, spec(id, "1"));
        }
        cluster.add_node("b");
        if !cluster.run_until(SOON, |cluster| ids.iter().all(|id| runs_on(cluster, id, B))) {
            return Err("they do not run on the new node".into());
        }
        cluster.run_for(secs(10));
        let journal = cluster.journal();
        let mut up = journal.runs().iter().enumerate().filter(|(_, run)| run.is_running());
        assert!(up.all(|(place, _)| journal.state_status(place) == StateStatus::Lost));
        assert_eq!((journal.runs().len(), cluster.total_stats().states_lost), (15, 5));
        Ok(())
    });
}

/// Goal: a start-up child keeps its state through a deploy that changes its arguments, and through the rollback. Method: two nodes
/// restart with each list.
#[test]
fn a_start_up_child_keeps_its_state_in_both_directions() {
    needs(Rule::StateFollowsRecord, |rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        cluster.children().hand_over();
        for name in ["a", "b"] {
            let mut options = cluster.node_options();
            options.children = vec![spec("boot", "1")];
            cluster.add_node_with(name, options);
        }
        for args in ["2", "1", "2", "1"] {
            for node in [A, B] {
                cluster.converge(RECOVERY);
                let leave = cluster.leave(node);
                cluster.wait(leave);
                cluster.relist(node, vec![spec("boot", args)]);
                cluster.restart(node);
            }
            runs_once(&mut cluster, "boot", args)?;
        }
        each_inherits(&cluster)
    });
}

/// Checks that each run but the first inherited the state of the previous run.
fn each_inherits(cluster: &Cluster) -> Guarantee {
    let inherited = inherited(cluster);
    let is_right =
        inherited.len() > 1 && inherited.iter().enumerate().all(|(place, from)| *from == place.checked_sub(1));
    is_right.then_some(()).ok_or_else(|| format!("the runs inherited the states of {inherited:?}"))
}

/// Goal: `keep_state` carries a state across updates, including to another node and back to a spec without the option, but not across a
/// terminate. Method: the second spec requires a label that only the other node has.
#[test]
fn an_update_keeps_the_state_if_a_spec_says_so() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    let mut options = cluster.node_options();
    options.labels = [("zone".into(), "b".into())].into();
    cluster.add_node_with("b", options);
    cluster.converge(RECOVERY);
    cluster.children().hand_over_bytes(50_000);
    cluster.children().plan(stopping_in(millis(100)));
    let id = id_owned(&["a", "b"], &[(2, "a")]);
    let keeping = |args| spec(&id, args).keep_state().unwrap();
    run_child(&mut cluster, A, spec(&id, "1"));
    for (spec, node) in
        [(keeping("2").node_selector([("zone", "b")]).unwrap(), B), (spec(&id, "1"), A), (keeping("3"), A)]
    {
        let update = cluster.update(A, spec);
        accepted(&mut cluster, update);
        cluster.run_for(SOON);
        assert!(runs_on(&cluster, &id, node));
    }
    each_inherits(&cluster).unwrap();

    let _ = cluster.terminate(A, &id);
    cluster.run_for(millis(10));
    let _ = cluster.start(A, keeping("3"));
    runs_once(&mut cluster, &id, "3").unwrap();
    assert_eq!((&inherited(&cluster)[4..], cluster.total_stats().states_lost), (&[None][..], 0));
}

/// Goal: a child that two nodes started concurrently keeps its state when it moves. Method: the winning start has a higher logical clock,
/// and arrives while the other one runs.
#[test]
fn a_state_outlasts_an_equal_start_that_wins() {
    needs(Rule::StateFollowsRecord, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        cluster.clog(A, B);
        cluster.clog(B, A);
        let _ = cluster.start(A, spec(&id, "1"));
        cluster.expect(secs(2), "it runs", |cluster| runs_on(cluster, &id, A));
        let _ = cluster.start(B, spec("earlier", ""));
        let _ = cluster.terminate(B, "earlier");
        let _ = cluster.start(B, spec(&id, "1"));
        cluster.run_for(millis(10));
        cluster.heal();
        runs_once(&mut cluster, &id, "1")?;
        let _ = cluster.leave(A);
        runs_once(&mut cluster, &id, "1")?;
        let inherited = inherited(&cluster);
        if inherited.last() == Some(&Some(0)) {
            Ok(())
        } else {
            Err(format!("the runs inherited the states of {inherited:?}"))
        }
    });
}

/// Goal: a run keeps its state although a duplicate with a higher epoch has come and gone. Method: the other side of a partition starts the
/// child, and is still in `init` when the partition heals.
#[test]
fn a_run_that_outlives_a_duplicate_keeps_its_state() {
    needs(Rule::SurvivorHasNewestState, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        run_child(&mut cluster, A, spec(&id, "1"));
        cluster.run_for(SOON);
        cluster.children().plan(Plan { start_delay: Range::fixed(secs(25)), ..Plan::default() });
        cluster.cut(A, B);
        cluster.expect(secs(20), "there are two", |cluster| runs(cluster, &id).len() == 2);
        cluster.children().plan(Plan::default());
        cluster.heal();
        runs_once(&mut cluster, &id, "1")?;
        let _ = cluster.leave(A);
        runs_once(&mut cluster, &id, "1")?;
        match inherited(&cluster)[..] {
            [None, None, Some(0)] => Ok(()),
            ref other => Err(format!("the runs inherited the states of {other:?}")),
        }
    });
}

/// Goal: a state that is left over from a partition costs no other child its state in a later leave. Method: see the scenario.
#[test]
fn a_leftover_state_does_not_hold_up_a_leave() {
    scenario_needs(Rule::LeaveSkipsLeftoverStates, "state-left-over-from-a-duplicate");
}

/// Goal: a state waits for a node that declines the child and later withdraws the decline. Method: a child with `init_first` can't be
/// prepared on the only other node, so it runs until `leave_timeout`.
#[test]
fn a_state_reaches_a_node_that_withdraws_its_decline() {
    let mut cluster = cluster(Rules::default(), &["a", "b"]);
    cluster.children().hand_over();
    let id = id_owned(&["a", "b"], &[(2, "a")]);
    run_child(&mut cluster, A, spec(&id, "1").init_first().unwrap());
    cluster.children().lack(B, true);
    let _ = cluster.leave(A);
    cluster.run_for(SOON);
    cluster.children().lack(B, false);
    cluster.expect(secs(15), "it has moved", |cluster| runs_on(cluster, &id, B));
    assert_eq!((inherited(&cluster).pop(), cluster.total_stats().states_lost), (Some(Some(0)), 0));
}

/// Goal: each state that a paused node could not pass on is counted as lost. Method: its children are taken over during the pause. It
/// then stops its old runs, and gets the states of their replacements.
#[test]
fn states_from_before_a_pause_are_counted_as_lost() {
    let names = ["a", "b", "c"];
    let mut cluster = cluster(Rules::default(), &names);
    cluster.children().hand_over();
    let ids = ids_owned(&names, "a", 100);
    for id in ids.iter() {
        run_child(&mut cluster, A, spec(id, ""));
    }
    cluster.pause(A);
    cluster.run_for(secs(10));
    cluster.resume(A);
    cluster.run_for(secs(30));
    assert!(ids.iter().all(|id| runs_on(&cluster, id, A)));
    assert_eq!([A, B, C].map(|node| cluster.stats(node).states_lost), [100, 0, 0]);
}

/// Goal: a state from a partition does not replace a later one. Method: both sides take a child over, so their runs have one epoch. One
/// run survives, and moves to the other node much later.
#[test]
fn a_duplicate_with_the_same_epoch_leaves_no_state_behind() {
    for owner in ["a", "b"] {
        let mut cluster = cluster(Rules::default(), &["a", "b", "c"]);
        cluster.children().hand_over();
        let id = id_owned(&["a", "b", "c"], &[(2, owner), (3, "c")]);
        run_child(&mut cluster, A, spec(&id, "1"));
        cluster.run_for(SOON);
        cluster.cut(A, B);
        cluster.crash(C);
        cluster.expect(secs(30), "both sides run it", |cluster| runs(cluster, &id).len() == 3);
        cluster.heal();
        runs_once(&mut cluster, &id, "1").unwrap();
        cluster.run_for(secs(20));
        let last = runs(&cluster, &id).iter().position(|run| run.is_alive());
        let _ = cluster.leave(if owner == "a" { A } else { B });
        runs_once(&mut cluster, &id, "1").unwrap();
        assert_eq!(inherited(&cluster).last(), Some(&last), "{owner}");
    }
}

/// Goal: the same for a state from a partition that a third node has received, and has never started a run with.
#[test]
#[ignore = "slow"]
fn a_received_state_with_the_same_epoch_is_dropped() {
    scenario_needs(Rule::ReceivedTiesAreDropped, "received-state-ties-with-a-later-one");
}
