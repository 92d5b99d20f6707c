//! Rules for on-demand children and streams.

use std::time::Duration;

use haulout::proto::rpc::WINDOW_BYTES;
use haulout::proto::wire::ScopeMessage;
use haulout::proto::{Fanout, Rule, Rules};
use haulout::{CallError, ChildSpec, Outcome, StopReason, StreamError, Undelivered};
use haulout_sim::{Cluster, NodeIdx, Options, Passage, Plan, Range, STORE, StorePath, StreamPlan, Subscription};

use crate::support::*;

const NAMES: [&str; 3] = ["a", "b", "c"];
/// Longer than a node that has joined searches before its first calls.
const NEW_FOR: Duration = secs(4);

fn with(rules: Rules, idle: Duration, set_up: impl FnOnce(&mut Cluster)) -> Cluster {
    with_options(Options { sabotage: rules, ..Options::default() }, idle, set_up)
}

fn with_options(options: Options, idle: Duration, set_up: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(options);
    cluster.let_children_reply();
    cluster.set_idle_timeout(Some(idle));
    set_up(&mut cluster);
    for name in NAMES {
        cluster.add_node(name);
    }
    cluster.converge(RECOVERY);
    cluster
}

/// Returns the id of a child that b owns.
fn id() -> String {
    ids_owned(&NAMES, "b", 1).remove(0)
}

fn call(cluster: &mut Cluster, node: NodeIdx) {
    cluster.ask_on_demand(node, spec(&id(), ""), secs(5));
}

fn all_succeed(cluster: &Cluster) -> Guarantee {
    let failed = cluster.asks().iter().find(|ask| !matches!(ask.ended, Some((_, Ok(_)))));
    failed.map_or(Ok(()), |ask| Err(format!("a call has ended with {:?}", ask.ended)))
}

fn is_never_stopped_as(cluster: &Cluster, reason: &StopReason) -> Guarantee {
    let is_so = (0..cluster.journal().runs().len()).any(|run| cluster.stop_reason(run) == Some(reason));
    if is_so { Err(format!("a run was stopped: {reason}")) } else { Ok(()) }
}

/// Subscribes from a to a stream that is never finished, and returns it after `then`.
fn subscription(rules: Rules, pause: Duration, then: impl FnOnce(&mut Cluster)) -> (Cluster, Subscription) {
    let mut cluster = with(rules, millis(100), |_| {});
    let plan = StreamPlan { items: 60, large_bytes: 50_000, is_finished: false, pause, lifetime: secs(600) };
    cluster.subscribe(A, spec(&id(), ""), secs(5), plan);
    cluster.run_for(secs(2));
    then(&mut cluster);
    cluster.run_for(secs(10));
    let subscription = cluster.subscriptions()[&0].clone();
    (cluster, subscription)
}

fn ends_with(subscription: &Subscription, error: StreamError) -> Guarantee {
    match &subscription.ended {
        Some((_, ended)) if *ended == Some(error) => Ok(()),
        other => Err(format!("the stream has ended with {other:?}")),
    }
}

/// Goal: a caller does not notice an idle end. Method: a call comes while the run is stopping.
#[test]
fn a_call_that_meets_the_end_starts_the_child_again() {
    needs(Rule::EndedChildIsStartedAgain, |rules| {
        let mut cluster = with(rules, millis(100), |cluster| cluster.children().plan(stopping_in(millis(500))));
        call(&mut cluster, A);
        cluster.expect(secs(2), "it is stopping", |cluster| cluster.stop_reason(0).is_some());
        call(&mut cluster, A);
        cluster.run_for(secs(6));
        all_succeed(&cluster).and(no_overlap(&cluster)).and(is_gone(&mut cluster, &id()))
    });
}

/// Goal: a first call does not replace a run. Method: the arguments are too large for an ask, and c misses the record.
#[test]
fn a_member_that_has_missed_the_record_does_not_start_the_child_again() {
    needs(Rule::UnmergedAsksCount, |rules| {
        let mut cluster = with(rules, secs(60), |_| {});
        let large = |filling: &str| ChildSpec::raw(id(), "kind", filling.repeat(3_000)).expect("a spec");
        cluster.run_for(NEW_FOR);
        cluster.cut(A, C);
        cluster.ask_on_demand(A, large("a"), secs(5));
        cluster.expect(secs(1), "it runs", |cluster| runs_on(cluster, &id(), B));
        cluster.ask_on_demand(C, large("c"), secs(5));
        cluster.heal();
        cluster.run_for(secs(6));
        all_succeed(&cluster).and(is_never_stopped_as(&cluster, &StopReason::Updated))
    });
}

/// Goal: the first call on a node that has missed a start while it joined does not replace the run.
#[test]
fn a_node_that_joins_during_a_start_does_not_start_the_child_again() {
    scenario_needs(Rule::UnmergedAsksCount, "on-demand-joiner-misses-a-start");
}

/// Goal: a call does not wait for a version that is over. Method: in a large cluster, c permits the start, and then misses
/// the run, its idle end and every exchange.
#[test]
fn a_caller_learns_of_an_idle_end_that_it_has_missed() {
    needs(Rule::CallersCheckTheirVersion, |rules| {
        let options = Options { sabotage: rules, fanout: Fanout::at_most(1), ..Options::default() };
        let mut cluster = with_options(options, millis(500), |_| {});
        cluster.run_for(NEW_FOR);
        let id = id();
        let misses_all = Switch::default();
        let is_missed = misses_all.clone();
        let misses_claims = Switch::on();
        let are_claims_missed = misses_claims.clone();
        let watched = id.clone();
        cluster.drop_if(move |packet| {
            let is_about_it = packet.bytes.windows(watched.len()).any(|bytes| bytes == watched.as_bytes());
            let is_exchange = has_message(packet, |it| matches!(it, ScopeMessage::Exchange(_)));
            // With the claim, c would not wait for a run, but call the old one until the next exchange.
            let is_claim = is_about_it && has_message(packet, |it| matches!(it, ScopeMessage::PutOwned(..)));
            packet.to == C && (is_about_it && is_missed.is_on() || is_exchange || is_claim && are_claims_missed.is_on())
        });
        call(&mut cluster, A);
        cluster.expect(secs(1), "it runs", |cluster| runs_on(cluster, &id, B));
        cluster.run_for(millis(300));
        misses_all.set(true);
        cluster.run_for(secs(10));
        misses_all.set(false);
        misses_claims.set(false);
        call(&mut cluster, C);
        cluster.run_for(secs(6));
        all_succeed(&cluster)
    });
}

/// Goal: a child with a subscriber is not idle.
#[test]
fn a_stream_keeps_its_child_alive() {
    needs(Rule::OpenRepliesPreventIdle, |rules| {
        is_never_stopped_as(&subscription(rules, Duration::ZERO, |_| {}).0, &StopReason::Idle)
    });
}

/// Goal: a first call succeeds whatever the idle timeout is. Method: a timeout that is shorter than a round trip.
#[test]
fn a_new_run_waits_for_its_first_request() {
    needs(Rule::FirstRequestIsAwaited, |rules| {
        let mut cluster = with(rules, Duration::from_micros(1), |_| {});
        call(&mut cluster, A);
        cluster.run_for(secs(6));
        all_succeed(&cluster)
    });
}

/// Goal: a child is stopped as idle only when it can save. Method: the store fails just before the idle timeout.
#[test]
fn an_idle_stop_waits_for_the_store() {
    needs(Rule::IdleStopsAwaitStore, |rules| {
        let mut cluster = with(rules, millis(500), |cluster| cluster.use_store(Some(STORE)));
        call(&mut cluster, A);
        cluster.run_for(millis(450));
        cluster.set_store_path(B, StorePath::with(Passage::Cut, Passage::Open));
        cluster.run_for(secs(20));
        let postponed = is_never_stopped_as(&cluster, &StopReason::Idle);
        cluster.set_store_path(B, StorePath::default());
        cluster.run_for(secs(10));
        postponed.and(is_gone(&mut cluster, &id()))
    });
}

/// Goal: a first call in an outage of the store fails with an error that invites a retry, and leaves nothing behind.
#[test]
fn a_first_call_fails_while_the_store_is_down() {
    let mut cluster = with(Rules::default(), secs(600), |cluster| cluster.use_store(Some(STORE)));
    cluster.set_store_path(A, StorePath::with(Passage::Cut, Passage::Open));
    call(&mut cluster, A);
    cluster.run_for(secs(6));
    let error = cluster.asks()[0].ended.clone().and_then(|(_, result)| result.err());
    let is_temporary =
        matches!(error, Some(CallError::Undelivered(Undelivered::NotStarted { is_temporary: true, .. })));
    assert!(is_temporary && cluster.journal().runs().is_empty(), "{error:?}");
}

/// Lets the run on b be replaced during a fault, and become idle, while its successor is called all the time.
fn replaced_while_idle(rules: Rules, fault: impl FnOnce(&mut Cluster), recovery: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = with(rules, secs(10), |cluster| cluster.children().plan(stopping_in(millis(500))));
    let call_for = |cluster: &mut Cluster, seconds| {
        for _ in 0..seconds {
            call(cluster, A);
            cluster.run_for(secs(1));
        }
    };
    call_for(&mut cluster, 1);
    fault(&mut cluster);
    call_for(&mut cluster, 12);
    recovery(&mut cluster);
    call_for(&mut cluster, 12);
    cluster
}

/// Goal: a run that was replaced does not end a child that is in use. Method: it is paused while it stops as idle.
#[test]
fn a_run_that_was_paused_does_not_remove_its_child() {
    needs(Rule::StaleRunsRemoveNothing, |rules| {
        let pause = |cluster: &mut Cluster| {
            cluster.expect(secs(10), "it is stopping", |cluster| cluster.stop_reason(0).is_some());
            cluster.pause(B);
        };
        let cluster = replaced_while_idle(rules, pause, |cluster| cluster.resume(B));
        let first = cluster.journal().runs()[0].epoch.birth;
        let is_same = cluster.journal().runs().iter().all(|run| run.epoch.birth == first);
        if is_same { Ok(()) } else { Err("the child was removed and started again".into()) }
    });
}

/// Goal: a child that deletes its state when it is terminated keeps it. Method: the run beyond a partition ends as idle.
#[test]
fn an_idle_end_elsewhere_is_not_a_terminate() {
    needs(Rule::IdleIsNoTerminate, |rules| {
        let cluster = replaced_while_idle(rules, |cluster| cluster.split(&[B]), Cluster::heal);
        is_never_stopped_as(&cluster, &StopReason::Terminated)
    });
}

/// Goal: a node has no more on-demand children than its limit, and still serves all calls.
#[test]
fn a_new_child_waits_for_room() {
    needs(Rule::OnDemandIsLimited, |rules| {
        let mut cluster = with(rules, secs(600), |cluster| cluster.set_on_demand_max(Some(2)));
        for id in ids_owned(&NAMES, "b", 10) {
            cluster.ask_on_demand(A, spec(&id, ""), secs(5));
        }
        cluster.run_for(secs(6));
        let running = cluster.journal().runs().iter().filter(|run| run.ended.is_none()).count();
        all_succeed(&cluster).and(if running == 2 { Ok(()) } else { Err(format!("{running} children run")) })
    });
}

/// Goal: little is queued for a slow subscriber.
#[test]
fn a_stream_waits_for_its_subscriber() {
    needs(Rule::StreamsNeedCredit, |rules| {
        let (_, it) = subscription(rules, millis(100), |_| {});
        assert!(it.received.iter().copied().eq(0..60));
        if it.ahead_bytes_max < WINDOW_BYTES as usize {
            Ok(())
        } else {
            Err(format!("{} bytes were queued", it.ahead_bytes_max))
        }
    });
}

/// Goal: a subscriber learns that its child has ended, although a task still holds the stream.
#[test]
fn a_stream_ends_with_its_run() {
    needs(Rule::StreamsEndWithRun, |rules| {
        ends_with(
            &subscription(rules, Duration::ZERO, |cluster| _ = cluster.terminate(C, &id())).1,
            StreamError::Terminated,
        )
    });
}

/// Goal: a subscriber learns that the node of its child has died.
#[test]
fn a_stream_fails_with_its_connection() {
    needs(Rule::LostStreamsFail, |rules| {
        ends_with(&subscription(rules, Duration::ZERO, |cluster| cluster.lose_power(B)).1, StreamError::Lost)
    });
}

/// Goal: an on-demand child that never becomes idle, because it keeps failing, does not stay for ever. Method: its `init` fails, or its
/// run.
#[test]
fn a_child_that_keeps_failing_is_removed() {
    for plan in [Plan::failing("no"), Plan::ending(Range::fixed(millis(1)), Outcome::Error("no".into()))] {
        let mut cluster = with(Rules::default(), secs(600), |cluster| cluster.children().plan(plan));
        call(&mut cluster, A);
        cluster.run_for(secs(60));
        assert_eq!((is_gone(&mut cluster, &id()), cluster.total_stats().removed_failing), (Ok(()), 1));
    }
}

/// Goal: a child whose arguments no member reads any more does not block its id.
#[test]
fn a_child_that_no_member_can_run_is_replaced() {
    let mut cluster = with(Rules::default(), secs(600), |cluster| {
        for node in 0..3 {
            cluster.children().misread(NodeIdx(node), b"old");
        }
    });
    for args in ["old", "new"] {
        cluster.ask_on_demand(A, spec(&id(), args), secs(5));
        cluster.run_for(secs(1));
    }
    let has_succeeded: Vec<_> = cluster.asks().iter().map(|ask| ask.ended.as_ref().map(|(_, it)| it.is_ok())).collect();
    assert_eq!((has_succeeded, runs_once(&mut cluster, &id(), "new")), (vec![Some(false), Some(true)], Ok(())));
}

/// Goal: a last save is given up only for another run or a command. Method: during an outage, a node beyond a partition removes the record
/// as dormant.
#[test]
fn a_removal_as_dormant_does_not_end_a_last_save() {
    scenario_needs(Rule::IdleEndsKeepLastSaves, "actor-is-removed-during-its-last-save");
}

/// Goal: a first call does not wait for an exchange. Method: calls with large arguments race in a large cluster, just after a node has
/// joined, so the winning version is sent to the previous owner.
#[test]
fn a_large_version_that_wins_reaches_the_owner() {
    assert_holds(|rules| {
        // The caller's check would deliver it too, but only after 0.4 s.
        run_scenario("on-demand-large-version-wins", rules.and(Rule::CallersCheckTheirVersion))
    });
}
