//! Rules for on-demand children of several kinds, at their limit, and being deleted.

use std::assert_matches;

use haulout::proto::store::Operation;
use haulout::proto::{Command, Reply, Rule, Rules};
use haulout::{CallError, ChildSpec, Undelivered};
use haulout_sim::journal::Run;
use haulout_sim::store_log::AccessResult;
use haulout_sim::{Cluster, NodeOptions, Options, Plan, Range, SAVES, STORE, StreamPlan, Treatment};

use crate::support::*;

const NAMES: [&str; 2] = ["a", "b"];

fn with(rules: Rules, set_up: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.make_kinds_types();
    set_up(&mut cluster);
    for name in NAMES {
        let kinds = ["kind", "other"].map(String::from).into();
        cluster.add_node_with(name, NodeOptions { kinds, ..cluster.node_options() });
    }
    cluster.converge(RECOVERY);
    cluster
}

fn of_b(count: usize) -> Vec<String> {
    ids_owned(&NAMES, "b", count)
}

/// Calls a child through a, and returns the index of the run that has replied.
fn call(cluster: &mut Cluster, spec: ChildSpec) -> Result<usize, CallError> {
    let number = cluster.ask_on_demand(A, spec, secs(2)).expect("a runs");
    result(cluster, number)
}

fn result(cluster: &mut Cluster, number: usize) -> Result<usize, CallError> {
    cluster.expect(secs(3), "the call ends", |cluster| cluster.asks()[number].ended.is_some());
    cluster.asks()[number].ended.clone().expect("a result").1
}

fn is_refused_for_kind(cluster: &mut Cluster, id: &str) -> Guarantee {
    match call(cluster, ChildSpec::raw(id, "other", SAVES).expect("a spec")) {
        Err(CallError::Undelivered(error @ Undelivered::NotStarted { .. })) if error.to_string().contains("kind") => {
            Ok(())
        }
        other => Err(format!("the call has ended with {other:?}")),
    }
}

/// Goal: a child does not carry out the calls for another kind.
#[test]
fn a_call_does_not_reach_a_child_of_another_kind() {
    needs(Rule::KindsDoNotMix, |rules| {
        let mut cluster = with(rules, |_| {});
        let id = &of_b(1)[0];
        assert_eq!(call(&mut cluster, spec(id, "")), Ok(0));
        is_refused_for_kind(&mut cluster, id)?;
        assert_eq!(call(&mut cluster, spec(id, "")), Ok(0));
        Ok(())
    });
}

/// Goal: a child does not overwrite the state of another kind, and leaves nothing behind. Method: only the state is left.
#[test]
fn a_call_does_not_start_a_child_on_the_state_of_another_kind() {
    needs(Rule::KindsDoNotMix, |rules| {
        let mut cluster = with(rules, |cluster| {
            cluster.use_store(Some(STORE));
            cluster.set_idle_timeout(Some(millis(500)));
        });
        let id = &of_b(1)[0];
        assert_eq!(call(&mut cluster, spec(id, SAVES)), Ok(0));
        is_gone(&mut cluster, id).expect("it is idle");
        is_refused_for_kind(&mut cluster, id)?;
        assert_eq!((lists(&mut cluster, B, id), runs(&cluster, id).len()), (false, 1));
        assert_eq!(call(&mut cluster, spec(id, SAVES)), Ok(1));
        Ok(())
    });
}

/// Goal: healthy children start. Method: as many children as the limit allows keep failing.
#[test]
fn a_failed_child_takes_no_room() {
    needs(Rule::FailedChildrenTakeNoRoom, |rules| {
        let mut cluster = with(rules, |cluster| {
            cluster.set_on_demand_max(Some(2));
            cluster.set_idle_timeout(Some(secs(600)));
            cluster
                .children()
                .plan_args(b"broken", Plan::ending(Range::fixed(millis(1)), haulout::Outcome::Error("no".into())));
        });
        let ids = of_b(3);
        for id in &ids[..2] {
            cluster.ask_on_demand(A, spec(id, "broken"), secs(2));
        }
        cluster.run_for(millis(500));
        call(&mut cluster, spec(&ids[2], "")).map(drop).map_err(|error| error.to_string())
    });
}

/// Goal: children that call each other do not stall, and the limit still bounds the node. Method: every run has a subscriber.
#[test]
fn a_child_that_another_waits_for_may_exceed_the_limit() {
    needs(Rule::AwaitedStartsExceedLimit, |rules| {
        let mut cluster = with(rules, |cluster| cluster.set_on_demand_max(Some(8)));
        let ids = of_b(20);
        let plan = StreamPlan { items: 1, large_bytes: 0, is_finished: false, pause: millis(1), lifetime: secs(600) };
        for id in &ids[..8] {
            cluster.subscribe(A, spec(id, ""), secs(2), plan);
        }
        cluster.run_for(SOON);
        assert!(call(&mut cluster, spec(&ids[8], "")).is_err(), "the node is full");
        let calls: Vec<_> =
            ids[9..].iter().filter_map(|id| cluster.ask_on_demand_from(0, spec(id, ""), secs(2))).collect();
        for number in calls {
            result(&mut cluster, number).map_err(|error| error.to_string())?;
        }
        let runs = cluster.journal().runs();
        let beside = |run: &Run| {
            runs.iter().filter(|it| it.began <= run.began && it.ended.is_none_or(|at| at > run.began)).count()
        };
        assert_eq!(runs.iter().map(beside).max(), Some(9), "an eighth more is the bound for one step");
        Ok(())
    });
}

fn delete(cluster: &mut Cluster, id: &str) -> haulout_sim::Request {
    cluster.send(A, Command::Delete { scope: cluster.scope(), id: child(id), with_keys: false })
}

fn has_state(cluster: &Cluster) -> bool {
    cluster.stored(cluster.scope()).slots.values().any(|(_, state)| state.is_some())
}

/// Goal: a deleted state stays deleted. Method: the run is cut off from the other node, and keeps saving.
#[test]
fn a_run_cannot_save_after_a_delete() {
    let mut cluster = with(Rules::default(), |cluster| cluster.use_store(Some(STORE)));
    let id = &of_b(1)[0];
    assert_eq!(call(&mut cluster, spec(id, SAVES)), Ok(0));
    cluster.expect(secs(10), "a save", |cluster| has_state(cluster));
    cluster.cut(A, B);
    let request = delete(&mut cluster, id);
    accepted(&mut cluster, request);
    for _ in 0..100 {
        assert!(!has_state(&cluster));
        cluster.run_for(millis(100));
    }
    cluster.heal();
    assert_eq!((is_gone(&mut cluster, id), has_state(&cluster)), (Ok(()), false));
}

/// Goal: after a delete, no child answers from the deleted state. Method: a call starts the child again just before its state is erased.
#[test]
fn a_delete_ends_a_run_that_has_loaded_meanwhile() {
    needs(Rule::DeletesEndLaterRuns, |rules| {
        let mut cluster = with(rules, |cluster| cluster.use_store(Some(STORE)));
        let id = &of_b(1)[0];
        assert_eq!(call(&mut cluster, spec(id, SAVES)), Ok(0));
        cluster.expect(secs(10), "a save", |cluster| has_state(cluster));
        cluster.set_save_interval(Some(Range::fixed(secs(1_000))));
        cluster.on_store_message(|message| match message.operation {
            Operation::Erase { .. } if message.answer.is_none() => Treatment::Delay(millis(500)),
            _ => Treatment::Pass,
        });
        let request = delete(&mut cluster, id);
        cluster.run_for(millis(200));
        assert_eq!(call(&mut cluster, spec(id, SAVES)), Ok(1));
        assert_matches!(cluster.wait(request), Reply::Terminated(Ok(())));
        let mut accesses = cluster.store_log().accesses.iter();
        assert!(accesses.any(|it| it.run == 1 && matches!(it.result, AccessResult::Loaded(Some(_)))));
        match call(&mut cluster, spec(id, SAVES)) {
            Ok(2) => Ok(()),
            other => Err(format!("the next call has ended with {other:?}")),
        }
    });
}

/// Goal: a queue for room empties quickly once a child can be stopped. Method: a stream keeps the only child busy for two seconds.
#[test]
fn a_queue_for_room_moves_on_after_a_long_wait() {
    assert_holds(|rules| {
        let mut cluster = with(rules, |cluster| cluster.set_on_demand_max(Some(1)));
        let ids = of_b(4);
        let plan = StreamPlan { items: 1, large_bytes: 0, is_finished: false, pause: millis(1), lifetime: secs(2) };
        cluster.subscribe(A, spec(&ids[0], ""), secs(2), plan);
        cluster.run_for(millis(100));
        for id in &ids[1..] {
            cluster.ask_on_demand(A, spec(id, ""), secs(20));
        }
        cluster.run_for(secs(10));
        let mut starts = Vec::from_iter(ids[1..].iter().map(|id| runs(&cluster, id)[0].began));
        starts.sort_unstable();
        let spread = starts[2].since(starts[0]);
        if spread < millis(100) { Ok(()) } else { Err(format!("the queue has taken {spread:?} to empty")) }
    });
}
