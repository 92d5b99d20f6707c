//! Rules for the delivery, order and retry of calls to children.

use std::time::Duration;

use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Rule, Rules};
use haulout::{CallError, ChildId, InDoubt, Outcome, Undelivered};
use haulout_sim::{Ask, Cluster, NodeIdx, Options, Plan, Range};

use crate::support::*;

/// Returns a cluster of a, b and optionally c whose children reply to calls, and a child that runs on b.
pub(super) fn with_child(rules: Rules, names: &[&str]) -> (Cluster, ChildId) {
    with_planned(rules, names, Plan::default())
}

/// Like [`with_child`], but runs on b follow the given plan.
fn with_planned(rules: Rules, names: &[&str], on_b: Plan) -> (Cluster, ChildId) {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    for name in names {
        let mut options = cluster.node_options();
        // The calling node runs no children.
        if *name == "a" {
            options.kinds = vec!["another".into()];
        }
        cluster.add_node_with(name, options);
    }
    cluster.children().plan_with(move |node, _, _| (node == B).then(|| on_b.clone()));
    cluster.converge(RECOVERY);
    let id = ids_owned(names, "b", 1).remove(0);
    run_child(&mut cluster, A, spec(&id, ""));
    cluster.run_for(SOON);
    (cluster, child(&id))
}

pub(super) fn ask(cluster: &mut Cluster, on: NodeIdx, id: &ChildId, within: Duration) {
    let scope = cluster.scope();
    cluster.ask(on, scope, id, within);
}

/// Returns how often each request was taken, in the order in which they were sent.
fn taken(cluster: &Cluster) -> Vec<usize> {
    cluster.asks().iter().map(|ask| ask.taken.len()).collect()
}

/// Goal: no request is executed twice. Method: the connection breaks while the child processes a request.
#[test]
fn a_request_that_may_have_arrived_is_not_resent() {
    needs(Rule::SentIsNotRepeated, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b"]);
        for _ in 0..40 {
            ask(&mut cluster, A, &id, secs(5));
        }
        let is_under_way = |cluster: &mut Cluster| taken(cluster).iter().sum::<usize>() == 20;
        cluster.expect(SOON, "half of them are taken", is_under_way);
        cluster.reset_streams(A, B);
        cluster.run_for(secs(6));
        let twice = taken(&cluster).into_iter().filter(|taken| *taken > 1).count();
        if twice == 0 { Ok(()) } else { Err(format!("{twice} requests were taken twice")) }
    });
}

/// Goal: no request overtakes an earlier one. Method: under a steady stream of requests, the child is updated repeatedly and restarts at
/// once on the same node.
#[test]
fn a_returned_request_is_not_overtaken() {
    needs(Rule::ReturnsKeepOrder, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b"]);
        for number in 0..400 {
            ask(&mut cluster, A, &id, secs(5));
            cluster.run_for(Duration::from_micros(100));
            if number % 100 == 50 {
                let args = ["one", "two"][number / 100 % 2];
                let _ = cluster.update(A, spec(&id.to_string(), args));
            }
        }
        cluster.run_for(secs(6));
        let order: Vec<_> = cluster.asks().iter().filter_map(|ask| ask.taken.first()).collect();
        if order.is_sorted() { Ok(()) } else { Err(format!("some of {} requests overtook others", order.len())) }
    });
}

/// Goal: a request that is reported as not executed is never executed. Method: a caller abandons a request while the child processes
/// another one.
#[test]
fn an_abandoned_request_is_not_executed() {
    needs(Rule::WithdrawnIsNotTaken, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b"]);
        for _ in 0..2_000 {
            ask(&mut cluster, A, &id, millis(200));
        }
        cluster.run_for(secs(10));
        let is_undone = |result: &CallError| {
            matches!(result, CallError::Undelivered(Undelivered::NotTaken | Undelivered::InboxFull))
        };
        let abandoned = cluster
            .asks()
            .iter()
            .filter(|ask| ask.ended.as_ref().is_some_and(|(_, result)| result.as_ref().is_err_and(is_undone)));
        let (abandoned, done) = (abandoned.clone().count(), abandoned.filter(|ask| !ask.taken.is_empty()).count());
        assert!(abandoned > 0, "the child was too fast");
        if done == 0 { Ok(()) } else { Err(format!("{done} of {abandoned} abandoned requests were executed")) }
    });
}

/// Goal: a reply never comes from an older run than the previous reply. Method: c is partitioned and also runs the child, which restarts
/// often on b. Then b dies and c rejoins.
#[test]
fn no_reply_is_older_than_the_one_before() {
    needs(Rule::OlderRunsAreSilent, |rules| {
        let restarts = Plan::ending(Range::fixed(secs(2)), Outcome::Error("as planned".into()));
        let (mut cluster, id) = with_planned(rules, &["a", "b", "c"], restarts);
        cluster.split(&[C]);
        for _ in 0..60 {
            ask(&mut cluster, A, &id, secs(5));
            cluster.run_for(secs(1));
        }
        cluster.crash(B);
        cluster.heal();
        for _ in 0..60 {
            ask(&mut cluster, A, &id, secs(5));
            cluster.run_for(millis(200));
        }
        let run_of = |ask: &Ask| Some(cluster.journal().runs()[*ask.ended.as_ref()?.1.as_ref().ok()?].epoch);
        let epochs: Vec<_> = cluster.asks().iter().filter_map(run_of).collect();
        assert!(epochs.len() > 60, "too few replies: {epochs:?}");
        if epochs.is_sorted() { Ok(()) } else { Err(format!("replies came from epochs {epochs:?}")) }
    });
}

/// Returns for each call the run that replied or the error, or `None` if it is still pending.
pub(super) fn results(cluster: &Cluster) -> Vec<Option<Result<usize, CallError>>> {
    cluster.asks().iter().map(|ask| ask.ended.clone().map(|(_, result)| result)).collect()
}

/// Pauses b until a has declared it down.
fn pause_until_down(cluster: &mut Cluster) {
    cluster.pause(B);
    let is_down = |cluster: &mut Cluster| cluster.node(A).is_some_and(|a| a.active().len() == 1);
    cluster.expect(secs(10), "b is declared down", is_down);
}

/// Goal: calls to a member that is declared down fail at once, and later calls reach the successor. Method: b is paused with a call in
/// flight, and another call is made after a has declared b down.
#[test]
fn calls_to_a_member_that_is_down_end_at_once() {
    needs(Rule::DownEndsCalls, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b", "c"]);
        ask(&mut cluster, A, &id, secs(20));
        cluster.run_for(SOON);
        cluster.pause(B);
        ask(&mut cluster, A, &id, secs(20));
        pause_until_down(&mut cluster);
        ask(&mut cluster, A, &id, secs(20));
        cluster.run_for(millis(800));
        match &results(&cluster)[..] {
            [Some(Ok(old)), Some(Err(CallError::InDoubt(InDoubt::Lost))), Some(Ok(new))] if old != new => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

/// Goal: a replaced run receives no calls after its node has rejoined. Method: b is partitioned until the child begins a slow start on c.
/// It rejoins before that start has finished, and learns of it only afterwards.
#[test]
fn calls_wait_for_the_run_that_survives() {
    needs(Rule::CallsAwaitLaterRun, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b", "c"]);
        let slow = Plan { start_delay: Range::fixed(secs(8)), ..Plan::default() };
        cluster.children().plan_with(move |node, _, _| (node == C).then(|| slow.clone()));
        cluster.split(&[B]);
        cluster.expect(secs(10), "it starts on c", |cluster| cluster.journal().of(&id).any(|run| run.node == C));
        cluster.run_for(SOON);
        ask(&mut cluster, A, &id, secs(20));
        let tells_of_claims = |message: &Message| {
            matches!(message, Message::Scoped(ScopeMessage::PutOwned(..) | ScopeMessage::Exchange(_)))
        };
        cluster.drop_if(move |packet| packet.to == B && messages(packet).iter().any(tells_of_claims));
        cluster.heal();
        cluster.expect(secs(10), "it is up on c", |cluster| runs_on(cluster, &id.to_string(), C));
        assert_eq!(cluster.node(A).map(|a| a.active().len()), Some(2), "b has not rejoined");
        cluster.run_for(SOON);
        cluster.no_hook();
        cluster.run_for(secs(20));
        match &results(&cluster)[..] {
            [Some(Ok(run))] if cluster.journal().runs()[*run].node == C => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
}

/// Goal: a run that was replaced during a pause takes no request after it. Method: requests wait in its inbox and with a caller on its own
/// node when the process continues.
#[test]
fn a_node_that_was_paused_holds_requests_back() {
    needs(Rule::PauseHoldsRequests, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b", "c"]);
        for _ in 0..200 {
            ask(&mut cluster, B, &id, secs(30));
        }
        cluster.run_for(millis(20));
        pause_until_down(&mut cluster);
        cluster.run_for(SOON);
        let resumed = cluster.now();
        cluster.resume(B);
        cluster.run_for(secs(20));
        let taken = cluster.asks().iter().flat_map(|ask| &ask.taken).filter(|(at, _)| *at >= resumed);
        let (old, new): (Vec<&(_, usize)>, _) =
            taken.partition(|(_, run)| cluster.journal().runs()[*run].began < resumed - secs(2));
        assert!(new.len() > 100, "only {} requests have reached a later run", new.len());
        if old.is_empty() { Ok(()) } else { Err(format!("the replaced run took {}", old.len())) }
    });
}

/// Goal: after a pause, a node holds requests for one round trip, for a bounded time if no member answers, and not at all if it is alone.
/// Method: both nodes are paused, and b is called when it resumes.
#[test]
fn requests_are_held_no_longer_than_needed() {
    let cases =
        [("answers", millis(0)..millis(10)), ("is silent", secs(1)..millis(1_500)), ("is gone", millis(0)..millis(1))];
    for (other, expected) in cases {
        let (mut cluster, id) = with_child(Rules::default(), &["a", "b"]);
        if other == "is gone" {
            cluster.crash(A);
            cluster.run_for(secs(10));
        }
        cluster.pause(A);
        cluster.pause(B);
        cluster.run_for(secs(5));
        if other == "answers" {
            cluster.resume(A);
        }
        cluster.resume(B);
        ask(&mut cluster, B, &id, secs(5));
        cluster.run_for(secs(5));
        let Ask { asked, taken, .. } = &cluster.asks()[0];
        assert!(expected.contains(&taken[0].0.since(*asked)), "a {other}: {asked:?}, {taken:?}");
    }
}

/// Goal: replies do not accumulate on the child's node. Method: the child produces large replies faster than they can be sent.
#[test]
fn requests_wait_while_replies_are_backed_up() {
    needs(Rule::BacklogHoldsRequests, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b"]);
        cluster.set_reply_bytes(500_000);
        for _ in 0..20 {
            ask(&mut cluster, A, &id, secs(5));
        }
        let mut most = 0;
        cluster.expect(secs(5), "all are answered", |cluster| {
            let answered = results(cluster).into_iter().flatten().flatten().count();
            most = most.max(taken(cluster).iter().sum::<usize>() - answered);
            answered == 20
        });
        if most <= 3 { Ok(()) } else { Err(format!("{most} replies waited at once")) }
    });
}

/// Goal: calls in flight are answered although their node leaves. Method: a leaves while several seconds' worth of its requests wait in an
/// inbox.
#[test]
fn a_node_that_leaves_waits_for_its_calls() {
    needs(Rule::LeaveDrainsCalls, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b"]);
        for _ in 0..300 {
            ask(&mut cluster, A, &id, secs(9));
        }
        let leave = cluster.leave(A);
        cluster.wait(leave);
        let answered = results(&cluster).into_iter().flatten().flatten().count();
        if answered == 300 { Ok(()) } else { Err(format!("{answered} of 300 calls were answered")) }
    });
}

/// Goal: a call to a child that waits for its node to return does not keep that node from leaving. Method: the node itself calls the child
/// while it stops.
#[test]
fn a_call_that_needs_the_node_gone_does_not_delay_its_leave() {
    let (mut cluster, id) = with_planned(Rules::default(), &["a", "b", "c"], stopping_in(millis(100)));
    let update = cluster.update(A, spec(&id.to_string(), "").wait_for_node(secs(60)).expect("an option"));
    accepted(&mut cluster, update);
    cluster.run_for(secs(5));
    let began = cluster.now();
    let leave = cluster.leave(B);
    cluster.run_for(millis(50));
    ask(&mut cluster, B, &id, secs(9));
    cluster.wait(leave);
    assert!(cluster.now().since(began) < SOON, "{:?}", cluster.now().since(began));
    assert_eq!(results(&cluster), [Some(Err(haulout::Unavailable::NodeGone.into()))]);
}
