//! The start budget: slow starts and moves begin a few at a time, and scopes take turns.

use std::assert_matches;
use std::time::Duration;

use haulout::Event;
use haulout::proto::{Command, Fanout, Reply, ScopeId, Time};
use haulout_sim::children::Plan;
use haulout_sim::random::Range;
use haulout_sim::{Cluster, NodeIdx, Options};

use crate::support::*;

/// Returns a cluster whose nodes have `starting_max` start slots, and whose children take `init_ms` to start.
fn slow(nodes: usize, starting_max: usize, init_ms: u64) -> Cluster {
    let mut options = Options::seeded(11);
    options.config.limits.starting_max = starting_max;
    let mut cluster = cluster_with(options, nodes);
    cluster.children().plan(Plan { start_delay: Range::fixed(millis(init_ms)), ..Plan::default() });
    cluster
}

/// Returns the highest number of starting children on any node.
fn starting(cluster: &Cluster) -> usize {
    let starting = |node: NodeIdx| {
        let mine = cluster.journal().alive().filter(move |run| run.node == node);
        mine.filter(|run| !run.is_running()).count()
    };
    cluster.up().into_iter().map(starting).max().unwrap_or(0)
}

fn running(cluster: &Cluster) -> usize {
    cluster.journal().alive().filter(|run| run.is_running()).count()
}

/// Goal: slow starts use all start slots, and no more. Method: 60 children that take half a second each, on three nodes with four slots
/// each. They need five rounds of half a second, plus at most the imbalance between the nodes.
#[test]
fn slow_starts_keep_to_the_budget() {
    let mut cluster = slow(3, 4, 500);
    for id in ids(60) {
        let request = cluster.start(A, spec(&id));
        assert_matches!(cluster.wait(request), Reply::Started(Ok(true)));
    }
    let mut most = 0;
    cluster.expect(secs(6), "all run", |cluster| {
        most = most.max(starting(cluster));
        running(cluster) == 60
    });
    assert_eq!(most, 4);
    assert!(cluster.total_stats().starts_held > 0);
    assert_invariants(&cluster);
}

/// Goal: a node that joins interrupts only a few children at a time, however slowly they start there. Method: 40 children run on one node,
/// and a node with two slots joins. About half of them move, and at most two are down at any moment.
#[test]
fn a_join_interrupts_few_children_at_once() {
    let mut cluster = slow(1, 2, 100);
    start_many(&mut cluster, 40);
    cluster.add_node("b");
    let mut fewest = 40;
    let moved = |cluster: &Cluster| cluster.journal().alive().filter(|run| run.node == B && run.is_running()).count();
    cluster.expect(RECOVERY, "its share runs there", |cluster| {
        fewest = fewest.min(running(cluster));
        running(cluster) == 40 && moved(cluster) >= 12 && starting(cluster) == 0
    });
    assert!((38..40).contains(&fewest), "{fewest} ran at the worst moment");
    cluster.converge(RECOVERY);
    assert_invariants(&cluster);
}

/// Returns a node's progress reports, each with its time and the numbers of pending and running children.
fn progress(cluster: &Cluster, node: NodeIdx, from: Time) -> Vec<(Time, u64, u64, Duration)> {
    let events = events_from(cluster, node, from).into_iter();
    let reported = events.filter_map(|(at, event)| match event {
        Event::StartsUnderWay { left, running, waited } => Some((at, left, running, waited)),
        _ => None,
    });
    reported.collect()
}

/// Goal: a node reports the progress of many slow starts. Method: 40 children that take half a second each, on one node with four slots. A
/// report comes every second, pending and running children add up to the total, and the longest wait grows. The last report comes when none
/// is pending. A batch that finishes within a second is not reported.
#[test]
fn a_slow_batch_is_reported_every_second_and_a_quick_one_is_not() {
    let mut cluster = slow(1, 4, 500);
    let began = cluster.now();
    start_many(&mut cluster, 40);
    cluster.expect(secs(10), "all run", |cluster| running(cluster) == 40);
    cluster.run_for(secs(3));
    let reported = progress(&cluster, A, began);
    assert!((4..=7).contains(&reported.len()), "{reported:?}");
    assert!(reported.iter().all(|(_, left, running, _)| left + running == 40), "{reported:?}");
    assert!(
        reported.array_windows().all(|[last, next]| next.0.since(last.0) == secs(1) && next.1 < last.1),
        "{reported:?}"
    );
    let (last, earlier) = reported.split_last().unwrap();
    assert!(last.1 <= 4 && earlier.iter().all(|(_, left, ..)| *left > 4), "{reported:?}");
    assert!(earlier.array_windows().all(|[last, next]| next.3 > last.3), "{reported:?}");

    let mut cluster = slow(1, 4, 50);
    let began = cluster.now();
    start_many(&mut cluster, 40);
    cluster.expect(secs(1), "all run", |cluster| running(cluster) == 40);
    cluster.run_for(secs(3));
    assert!(cluster.total_stats().starts_held > 0);
    assert_eq!(progress(&cluster, A, began), []);
}

/// Goal: a steady flow of starts is not reported as a batch, although in a large cluster each waits briefly to share its Asks. Method:
/// three nodes use the large-cluster paths. A few children start at once, and a second later some start every 0.5 ms, so that some are
/// pending at every check.
#[test]
fn starts_that_only_wait_for_batching_are_not_reported() {
    let mut cluster = cluster_with(Options { fanout: Fanout::at_most(1), ..Options::seeded(11) }, 3);
    let began = cluster.now();
    for number in 0..630 {
        let _ = cluster.start(A, spec(&name(number)));
        if number == 30 {
            cluster.run_for(millis(990));
        } else if number > 30 && number % 15 == 0 {
            cluster.run_for(Duration::from_micros(500));
        }
    }
    cluster.expect(RECOVERY, "all run", |cluster| running(cluster) == 630);
    cluster.run_for(secs(3));
    let reported: Vec<_> = cluster.up().into_iter().flat_map(|node| progress(&cluster, node, began)).collect();
    assert_eq!(reported, []);
}

/// Goal: a batch in one scope does not starve another scope. Method: with one slot, 30 slow children start in one scope and then three in
/// another. These three must run before more than a few of the 30 do.
#[test]
fn scopes_take_turns() {
    let mut cluster = slow(1, 1, 100);
    let other = ScopeId::of("other");
    let joined = cluster.join_scope(A, "other", &["kind"], Vec::new());
    assert_matches!(cluster.wait(joined), Reply::Joined(Ok(_)));
    cluster.converge(RECOVERY);
    for id in ids(30) {
        start(&mut cluster, A, spec(&id));
    }
    for child in ["x", "y", "z"] {
        let command = Command::Start { scope: other, spec: spec(child), replicated: 0 };
        assert_matches!(cluster.call(A, command), Reply::Started(Ok(true)));
    }
    let in_other =
        |cluster: &Cluster| cluster.journal().alive().filter(|run| run.scope == other && run.is_running()).count() == 3;
    cluster.expect(secs(3), "the others run", |cluster| in_other(cluster));
    let first = running(&cluster) - 3;
    assert!(first <= 6, "{first} children of the batch started first");
}

/// Goal: a start that hangs does not block the others forever. Method: one slot. The first child takes a minute, more than `start_timeout`,
/// and the others start instantly. They run once the first has held the slot for five seconds.
#[test]
fn a_start_that_hangs_releases_its_slot() {
    let mut cluster = slow(1, 1, 0);
    let hanging = Plan { start_delay: Range::fixed(secs(60)), ..Plan::default() };
    cluster.children().plan_args(b"hanging", hanging);
    start(&mut cluster, A, spec("hanging"));
    for id in ids(10) {
        start(&mut cluster, A, spec(&id));
    }
    cluster.run_for(secs(4));
    assert_eq!(running(&cluster), 0);
    cluster.expect(secs(2), "the others run", |cluster| running(cluster) == 10);
    assert_invariants(&cluster);
}

/// Goal: children that wait for a slot cause no traffic. Method: three nodes with two slots, and 200 children whose `init` takes two
/// seconds. There are little more than two Asks per started child.
#[test]
fn children_that_wait_for_a_slot_send_no_asks() {
    let mut cluster = slow(3, 2, 2_000);
    for id in ids(200) {
        start(&mut cluster, A, spec(&id));
    }
    cluster.run_for(secs(30));
    let stats = cluster.total_stats();
    let begun = cluster.journal().runs().len() as u64;
    assert!(begun >= 60, "{begun} have begun");
    assert!(stats.asks_sent <= 2 * (2 * begun + 3 * 16), "{} asks for {begun} starts", stats.asks_sent);
    assert_eq!(stats.asks_relayed, 0);
}

/// Goal: restarts also respect the budget. Method: 20 children on one node with two slots fail once, at the same moment.
#[test]
fn restarts_keep_to_the_budget() {
    let mut cluster = slow(1, 2, 100);
    let mut begun = 0;
    cluster.children().plan_with(move |_, _, _| {
        begun += 1;
        let end = (begun <= 20).then(|| (Range::fixed(secs(5)), haulout::Outcome::Error("tired".into())));
        Some(Plan { start_delay: Range::fixed(millis(100)), end, ..Plan::default() })
    });
    for id in ids(20) {
        start(&mut cluster, A, spec(&id));
    }
    let mut most = 0;
    cluster.expect(secs(30), "all run for the second time", |cluster| {
        most = most.max(starting(cluster));
        cluster.journal().runs().len() == 40 && running(cluster) == 20
    });
    assert_eq!(most, 2);
    assert_invariants(&cluster);
}
