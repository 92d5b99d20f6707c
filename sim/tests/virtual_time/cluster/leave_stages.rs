//! A leaving node drains its children stage by stage, and reports its progress.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::{Command, Reply, ScopeId, Time};
use haulout::{ChildSpec, Event, LeaveError};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, NodeIdx, NodeState, Options, Plan, Range};

use crate::support::*;

fn staged(id: &str, stage: i8) -> ChildSpec {
    spec(id).leave_stage(stage).expect("room for a stage")
}

fn stopping_in(delay: Duration) -> Plan {
    Plan { stop_delay: Range::fixed(delay), ..Plan::default() }
}

/// Starts `count` children through one node, at stages -1, 0 and 1 in turn.
fn start_staged(cluster: &mut Cluster, count: usize) -> Vec<String> {
    let ids = ids(count);
    for (number, id) in ids.iter().enumerate() {
        start(cluster, A, staged(id, (number % 3) as i8 - 1));
    }
    converge_to(cluster, RECOVERY, &ids);
    ids
}

/// Asserts that no child on `leaver` got the stop signal before all children of lower stages had ended there and were up on their new
/// nodes, if any. Returns the number of children at each stage.
#[track_caller]
fn assert_in_order(cluster: &Cluster, leaver: NodeIdx, from: Time) -> BTreeMap<i8, usize> {
    let is_later = |run: &&Run| run.ended.is_none_or(|ended| ended >= from);
    let there: Vec<&Run> = cluster.journal().runs().iter().filter(|run| run.node == leaver).filter(is_later).collect();
    let mut stages = BTreeMap::new();
    for run in &there {
        *stages.entry(run.spec.leave_stage()).or_default() += 1;
        let over = |before: &Run| {
            let next = cluster.journal().of(&before.id).find(|next| next.epoch > before.epoch);
            next.map_or(before.ended, |next| next.started)
        };
        for before in there.iter().filter(|before| before.spec.leave_stage() < run.spec.leave_stage()) {
            let over = over(before);
            let signalled = run.signalled;
            assert!(over.is_some() && over <= signalled, "{}: {over:?}, {}: {signalled:?}", before.id, run.id);
        }
    }
    stages
}

/// Goal: children of a lower stage run elsewhere before others are stopped, and stages add no delay. Method: children of three stages that
/// take up to 50 ms to stop, in clusters of several sizes, one of them large enough to use gossip.
#[test]
fn stages_are_drained_in_order() {
    for (seed, nodes) in [(0, 2), (1, 3), (2, 5), (3, 24)] {
        let mut cluster = cluster(seed, nodes);
        cluster.children().plan_kind("kind", Plan { stop_delay: Range::millis(1, 50), ..Plan::default() });
        let ids = start_staged(&mut cluster, 12 * nodes);
        let from = cluster.now();
        let leave = cluster.leave(A);
        assert_matches!(cluster.wait(leave), Reply::Left(Ok(())), "seed {seed}");
        let took = cluster.now().since(from);
        assert!(took < millis(400), "seed {seed}: it took {took:?}");
        assert_eq!(assert_in_order(&cluster, A, from).len(), 3, "seed {seed}");
        converge_to(&mut cluster, secs(5), &ids);
        assert_no_overlap(&cluster);
        assert_stays_idle(&mut cluster, secs(20));
        assert_invariants(&cluster);
    }
}

/// Goal: stages are ordered across all scopes of a node. Method: a writer in one scope, and in another a consumer that takes a second to
/// stop.
#[test]
fn one_order_holds_for_all_scopes() {
    let mut cluster = cluster(10, 2);
    for node in [A, B] {
        let joined = cluster.join_scope(node, "other", &["kind"], Vec::new());
        assert_matches!(cluster.wait(joined), Reply::Joined(Ok(_)));
    }
    cluster.converge(RECOVERY);
    cluster.children().plan_args(b"consumer", stopping_in(secs(1)));
    let command = Command::Start { scope: ScopeId::of("other"), spec: staged("consumer", -1), replicated: 0 };
    assert_matches!(cluster.call(A, command), Reply::Started(Ok(true)));
    cluster.expect(SOON, "it runs", |cluster| runs(cluster, "consumer").iter().any(Run::is_running));
    let leaver = runner(&cluster, "consumer");
    let writers = start_many(&mut cluster, 10);
    let from = cluster.now();
    let leave = cluster.leave(leaver);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    assert_eq!(assert_in_order(&cluster, leaver, from).len(), 2);
    let signalled = writers.iter().flat_map(|id| runs(&cluster, id)).filter_map(|run| run.signalled).min();
    assert!(signalled.is_some_and(|signalled| signalled.since(from) >= secs(1)), "{signalled:?}");
}

/// Goal: the order also holds if no node can take the children over, because none is left or none has the labels. Method: one node alone,
/// and with another one. The leave takes as long as the stops of all stages together.
#[test]
fn children_without_a_new_owner_are_stopped_in_order() {
    for others in [0, 1] {
        let mut cluster = Cluster::new(Options::seeded(4));
        let mut options = cluster.node_options();
        options.labels.insert("disk".into(), "yes".into());
        cluster.add_node_with("a", options);
        if others > 0 {
            cluster.add_node("b");
        }
        cluster.converge(RECOVERY);
        cluster.children().plan(stopping_in(secs(1)));
        for (number, id) in ids(9).iter().enumerate() {
            let spec = staged(id, (number % 3) as i8 - 2).node_selector([("disk", "yes")]).expect("a selector");
            start(&mut cluster, A, spec);
        }
        converge_to(&mut cluster, RECOVERY, &ids(9));
        let from = cluster.now();
        let leave = cluster.leave(A);
        assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
        assert_eq!(assert_in_order(&cluster, A, from), [(-2, 3), (-1, 3), (0, 3)].into());
        let took = cluster.now().since(from);
        // If there are other nodes, the last stage waits for one that can run its children, as a leave without stages does.
        let expected = if others == 0 { secs(3)..millis(3_400) } else { secs(11)..millis(11_400) };
        assert!(expected.contains(&took), "{others} others: it took {took:?}");
    }
}

/// Goal: a child that does not end delays later stages only for its share of the timeout, and is named in the error. Method: a child that
/// runs for a minute after its abort is followed by two stages. With a timeout of 10 s, the next stage begins after a third of that, and
/// the last one when that stage is done.
#[test]
fn a_child_that_does_not_end_does_not_block_later_stages() {
    let mut cluster = cluster(5, 3);
    let stuck = Plan { stop_delay: Range::fixed(secs(60)), abort_delay: secs(60), ..Plan::default() };
    cluster.children().plan_args(b"stuck", stuck);
    start(&mut cluster, A, staged("stuck", -5));
    cluster.converge_to(SOON, &["stuck"]);
    let leaver = runner(&cluster, "stuck");
    let ids = start_staged_beside(&mut cluster, 30, "stuck");
    let from = cluster.now();
    let leave = cluster.leave(leaver);
    let answer = cluster.wait(leave);
    assert_matches!(&answer, Reply::Left(Err(LeaveError::StillRunning { children })) if *children == [id("stuck")]);
    let signalled = |stage: i8| {
        let runs = cluster.journal().runs().iter().filter(|run| run.node == leaver && run.spec.leave_stage() == stage);
        let signalled: Vec<Duration> = runs.filter_map(|run| Some(run.signalled?.since(from))).collect();
        (signalled.iter().min().copied().unwrap_or_default(), signalled.iter().max().copied().unwrap_or_default())
    };
    let first = signalled(0);
    let last = signalled(1);
    assert!(first.0 >= secs(10) / 3 && first.1 < last.0 && last.1 < millis(3_450), "{first:?}, {last:?}");
    assert_eq!(cluster.state(leaver), NodeState::Up);
    let reported = progress(&cluster, leaver, from);
    let names = reported.iter().filter(|(.., waits_for)| waits_for.as_deref() == Some("stuck")).count();
    assert!(names >= 1 && reported.len() <= 6, "{reported:?}");
    cluster.run_for(secs(120));
    let leave = cluster.leave(leaver);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    let mut all = ids;
    all.push("stuck".into());
    converge_to(&mut cluster, SOON, &all);
    assert_no_overlap(&cluster);
}

/// Starts equally many children at stages 0 and 1, next to one that is already running.
fn start_staged_beside(cluster: &mut Cluster, count: usize, other: &str) -> Vec<String> {
    let ids = ids(count);
    for (number, id) in ids.iter().enumerate() {
        start(cluster, A, staged(id, (number % 2) as i8));
    }
    let mut all = ids.clone();
    all.push(other.into());
    converge_to(cluster, RECOVERY, &all);
    ids
}

/// Goal: children that wait for their stage use no start slots on their new nodes, and cause no Asks. Method: 300 of them wait behind a
/// child that takes 3 s to stop, with 4 slots on each node. Meanwhile a new child must start at once.
#[test]
fn later_stages_delay_no_other_start() {
    let mut options = Options::seeded(6);
    options.config.limits.starting_max = 4;
    let mut cluster = cluster_with(options, 3);
    cluster.children().plan_args(b"slow", stopping_in(secs(3)));
    start(&mut cluster, A, staged("slow", -1));
    cluster.converge_to(SOON, &["slow"]);
    let leaver = runner(&cluster, "slow");
    let other = bystander(&cluster, "slow");
    for id in ids(300) {
        start(&mut cluster, other, spec(&id));
    }
    cluster
        .expect(RECOVERY, "all run", |cluster| cluster.journal().alive().filter(|run| run.is_running()).count() == 301);
    cluster.run_for(secs(5));
    let from = cluster.now();
    let asked = cluster.total_stats().answers_busy;
    let leave = cluster.leave(leaver);
    cluster.run_for(secs(1));
    start(&mut cluster, other, spec("new"));
    cluster.expect(millis(50), "it runs", |cluster| runs(cluster, "new").iter().any(Run::is_running));
    cluster.run_for(secs(1));
    let asked = cluster.total_stats().answers_busy - asked;
    // Only the Asks for the slow child. The later ones are also relayed through two other members.
    assert!(asked < 100, "{asked} asks were answered with Busy");
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    assert_in_order(&cluster, leaver, from);
    assert_no_overlap(&cluster);
}

/// Lets a node with so many labels leave in three stages. Returns how many asks were answered with Busy.
fn busy_answers_in_a_staged_leave(labels: usize) -> u64 {
    let mut cluster = Cluster::new(Options::seeded(7));
    for name in ["a", "b", "c"] {
        let mut options = cluster.node_options();
        options.labels = (0..labels).map(|number| (format!("label-{number}"), String::new())).collect();
        cluster.add_node_with(name, options);
    }
    cluster.converge(RECOVERY);
    cluster.children().plan_kind("kind", stopping_in(millis(300)));
    let ids = start_staged(&mut cluster, 30);
    let from = cluster.now();
    let busy = cluster.total_stats().answers_busy;
    let leave = cluster.leave(A);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    let busy = cluster.total_stats().answers_busy - busy;
    let took = cluster.now().since(from);
    assert!((millis(900)..millis(1_100)).contains(&took), "it took {took:?}");
    assert_eq!(assert_in_order(&cluster, A, from).len(), 3);
    converge_to(&mut cluster, secs(5), &ids);
    assert_no_overlap(&cluster);
    busy
}

/// Goal: a node with the most labels announces its stages too, so that no more owners ask too early than without labels.
#[test]
fn a_node_with_the_most_labels_announces_its_stages() {
    assert_eq!(busy_answers_in_a_staged_leave(15), busy_answers_in_a_staged_leave(0));
}

/// Goal: a duplicate run is stopped at once, whatever its stage. Method: a node is partitioned until the others run its children. When it
/// rejoins it begins to leave, while a child that takes 4 s to stop holds back the later stage.
#[test]
fn duplicates_wait_for_no_stage() {
    let mut cluster = cluster(8, 3);
    cluster.children().plan_args(b"slow", stopping_in(secs(4)));
    start(&mut cluster, A, staged("slow", -1));
    cluster.converge_to(SOON, &["slow"]);
    let leaver = runner(&cluster, "slow");
    let mut ids = start_staged_beside(&mut cluster, 30, "slow");
    cluster.split(&[leaver]);
    cluster.expect(RECOVERY, "the others run everything", |cluster| {
        let elsewhere = cluster.journal().alive().filter(|run| run.node != leaver && run.is_running());
        elsewhere.count() == 31
    });
    cluster.heal();
    let leave = cluster.leave(leaver);
    cluster.expect(RECOVERY, "they have met", |cluster| cluster.members(leaver).len() == 3);
    cluster.expect(secs(2), "nothing but the slow one is left", |cluster| running_on(cluster, leaver).len() <= 1);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    ids.push("slow".into());
    converge_to(&mut cluster, secs(5), &ids);
}

/// Returns a node's progress reports: the children that remain, their total, and the child that it waits for.
fn progress(cluster: &Cluster, node: NodeIdx, from: Time) -> Vec<(Time, u64, u64, Option<String>)> {
    let events = events_from(cluster, node, from).into_iter();
    let reported = events.filter_map(|(at, event)| match event {
        Event::LeaveUnderWay { left, of, waits_for } => Some((at, left, of, waits_for.map(|id| id.to_string()))),
        _ => None,
    });
    reported.collect()
}

/// Goal: a leave reports its progress and the child that it waits for, without an event for each child. Method: a hundred children, of
/// which one takes 4 s to stop.
#[test]
fn a_leave_reports_its_progress() {
    let mut cluster = cluster(9, 2);
    cluster.children().plan_args(b"child-007", stopping_in(millis(4_200)));
    start_many(&mut cluster, 100);
    let leaver = runner(&cluster, "child-007");
    let from = cluster.now();
    let of = running_on(&cluster, leaver).len() as u64;
    let leave = cluster.leave(leaver);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    let reported = progress(&cluster, leaver, from);
    let seen: Vec<_> = reported.iter().map(|(_, left, of, waits_for)| (*left, *of, waits_for.as_deref())).collect();
    assert_eq!(seen, [(of, of, None), (1, of, None), (1, of, Some("child-007")), (0, of, None)], "{reported:?}");
    assert!(reported[3].0.since(from) >= millis(4_200));
}
