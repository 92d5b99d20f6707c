//! A child can be started from any node, and runs once with the latest spec.

use std::assert_matches;
use std::collections::BTreeSet;

use haulout::proto::packet::Codec;
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Fanout, Reply};
use haulout::{Restart, StartError, UpdateError};
use haulout_sim::{Datagram, Options, Plan, Range};

use crate::support::*;

/// Goal: concurrent starts result in one child. Method: all five nodes start it in the same instant, over many seeds. The journal has one
/// run.
#[test]
fn a_child_requested_on_every_node_at_the_same_moment_runs_once_and_nothing_restarts() {
    for seed in 0..12 {
        let mut cluster = cluster(seed, 5);
        let requests: Vec<_> = cluster.up().into_iter().map(|node| cluster.start(node, spec("child"))).collect();
        for request in requests {
            assert_matches!(cluster.wait(request), Reply::Started(Ok(_)), "seed {seed}");
        }
        cluster.converge_to(secs(10), &["child"]);
        cluster.run_for(secs(20));
        assert_eq!(runs(&cluster, "child").len(), 1, "seed {seed}");
    }
}

/// Goal: starting a running child again changes nothing. Method: every node starts the same spec. Each reports that it is not new, and no
/// run begins.
#[test]
fn the_same_spec_again_is_a_no_op() {
    let mut cluster = cluster(1, 3);
    assert!(start(&mut cluster, A, spec("child")));
    cluster.converge_to(SOON, &["child"]);
    for node in cluster.up() {
        assert!(!start(&mut cluster, node, spec("child")));
    }
    assert_stays_idle(&mut cluster, secs(20));
    assert_eq!(runs(&cluster, "child").len(), 1);
}

/// Goal: starting another spec with an id in use fails, and the error shows why. Method: every node starts a different spec. Each error
/// contains the existing spec, which keeps running.
#[test]
fn another_spec_under_a_live_id_is_refused_with_the_existing_one() {
    let mut cluster = cluster(2, 3);
    start(&mut cluster, A, spec("child"));
    cluster.converge_to(SOON, &["child"]);
    for node in cluster.up() {
        let request = cluster.start(node, spec("child").restart(Restart::Transient));
        match cluster.wait(request) {
            Reply::Started(Err(StartError::AlreadyStarted { existing })) => {
                assert_eq!(*existing, *spec("child").spec())
            }
            other => panic!("{other:?}"),
        }
    }
    assert_stays_idle(&mut cluster, secs(20));
    assert_eq!(alive(&cluster, "child").spec.restart, Restart::Permanent);
}

/// Goal: an update from any node causes one stop and one start. Method: each node updates in turn. Every update adds one run with the new
/// spec, after the previous run has ended.
#[test]
fn update_child_replaces_the_spec_with_one_stop_and_one_start() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 3);
        let stop = Plan { stop_delay: Range::millis(80, 80), ..Plan::default() };
        cluster.children().plan_kind("kind", stop);
        start(&mut cluster, A, spec("child"));
        cluster.converge_to(SOON, &["child"]);
        for (number, node) in cluster.up().into_iter().enumerate() {
            let new = spec("child").max_restarts(10 + number as u32, secs(5));
            let request = cluster.update(node, new.clone());
            assert_matches!(cluster.wait(request), Reply::Updated(Ok(true)));
            cluster.run_for(SOON);
            cluster.converge_to(SOON, &["child"]);
            assert_eq!(*alive(&cluster, "child").spec, *new.spec());
            assert_eq!(runs(&cluster, "child").len(), number + 2, "seed {seed}");
        }
        assert_no_overlap(&cluster);
        assert_epochs_rise(&runs(&cluster, "child"));
    }
}

/// Goal: an update with the spec that runs restarts nothing.
/// Method: every node updates to the same spec; the journal still has one run.
#[test]
fn an_update_to_the_same_spec_restarts_nothing() {
    let mut cluster = cluster(3, 3);
    start(&mut cluster, A, spec("child"));
    cluster.converge_to(SOON, &["child"]);
    for node in cluster.up() {
        let request = cluster.update(node, spec("child"));
        assert_matches!(cluster.wait(request), Reply::Updated(Ok(false)));
    }
    assert_stays_idle(&mut cluster, secs(20));
}

/// Goal: an update starts nothing by accident.
/// Method: every node updates an id that nobody started; all say so, and nothing runs.
#[test]
fn an_update_of_an_unknown_child_says_so() {
    let mut cluster = cluster(4, 3);
    for node in cluster.up() {
        let request = cluster.update(node, spec("child"));
        assert_matches!(cluster.wait(request), Reply::Updated(Err(UpdateError::NotFound)));
    }
    assert_stays_idle(&mut cluster, secs(20));
}

/// Goal: an id can be reused after a terminate, and the old version never returns. Method: terminate, then start another spec, at once on
/// the same node or on others. Then every node restarts in turn. No run of the old spec may begin after the terminate.
#[test]
fn an_id_can_be_reused_after_terminate_and_the_old_version_never_returns() {
    for seed in 0..6 {
        let mut cluster = cluster(seed, 3);
        let nodes = cluster.up();
        start(&mut cluster, nodes[0], spec("child"));
        cluster.converge_to(SOON, &["child"]);
        terminate(&mut cluster, nodes[1], "child");
        let terminated = cluster.now();
        if seed % 2 == 0 {
            cluster.converge_to(SOON, &[]);
        }
        let node = if seed % 2 == 0 { nodes[2] } else { nodes[1] };
        assert!(start(&mut cluster, node, spec("child").restart(Restart::Transient)), "seed {seed}");
        cluster.run_for(SOON);
        cluster.converge_to(SOON, &["child"]);
        for node in nodes {
            cluster.crash(node);
            cluster.run_for(millis(300));
            cluster.restart(node);
            cluster.converge_to(RECOVERY, &["child"]);
        }
        let later: Vec<_> = runs(&cluster, "child").into_iter().filter(|run| run.began > terminated).collect();
        assert!(!later.is_empty());
        assert!(later.iter().all(|run| run.spec.restart == Restart::Transient), "seed {seed}: {later:?}");
        assert_no_overlap(&cluster);
    }
}

/// Goal: the acknowledged start is not lost with the node that took it.
/// Method: a start waits for two acknowledgements, then its node loses its power; the child runs.
#[test]
fn an_acknowledged_replicated_start_survives_the_node_that_took_it() {
    for seed in 0..6 {
        let mut cluster = cluster(seed, 3);
        let node = cluster.up()[seed as usize % 3];
        let scope = cluster.scope();
        let start = haulout::proto::Command::Start { scope, spec: spec("child"), replicated: 2 };
        assert_matches!(cluster.call(node, start), Reply::Started(Ok(true)));
        cluster.lose_power(node);
        cluster.run_for(DETECTION_MAX);
        cluster.converge_to(RECOVERY, &["child"]);
    }
}

/// Goal: a command works on a node that has not yet received the child's record. Method: in the instant of the start, one node waits for
/// the child and another updates it. An unknown id is still not found.
#[test]
fn a_node_looks_up_a_child_that_it_does_not_know() {
    for seed in 0..6 {
        let mut cluster = cluster(seed, 3);
        start(&mut cluster, A, spec("child"));
        let waited = cluster.wait_until_running(B, "child");
        let updated = cluster.update(C, spec("child").restart(Restart::Transient));
        assert_matches!(cluster.wait(updated), Reply::Updated(Ok(true)), "seed {seed}");
        assert_matches!(cluster.wait(waited), Reply::Running(Ok(_)), "seed {seed}");
        cluster.converge_to(SOON, &["child"]);
        assert_eq!(alive(&cluster, "child").spec.restart, Restart::Transient);
        let unknown = cluster.update(C, spec("nobody"));
        assert_matches!(cluster.wait(unknown), Reply::Updated(Err(UpdateError::NotFound)));
    }
}

/// Goal: in a large cluster, a batch of starts costs a few datagrams per pair of members, not one per child, and batching does not delay a
/// single start. Method: 600 children at once on 30 nodes, which must all run in time, and then one more.
#[test]
fn many_starts_in_a_large_cluster_are_asked_for_in_batches() {
    let nodes = 30;
    let mut cluster = cluster(1, nodes);
    let asked = cluster.total_stats().asks_sent;
    let sent = cluster.traffic().datagrams;
    let wanted = start_many(&mut cluster, 600);
    cluster.run_for(SOON);
    let running = cluster.journal().alive().filter(|run| run.is_running()).count();
    assert_eq!(running, wanted.len());
    let asks = cluster.total_stats().asks_sent - asked;
    let datagrams = cluster.traffic().datagrams - sent;
    assert!(asks >= 600 * (nodes as u64 - 1), "every member is asked");
    assert!(datagrams < asks, "{datagrams} datagrams for {asks} Asks and their answers");

    cluster.run_for(secs(5));
    let before = cluster.now();
    start(&mut cluster, A, spec("single"));
    cluster.run_for(SOON);
    let run = cluster.journal().alive().find(|run| run.id.to_string() == "single").expect("it runs");
    assert!(run.began.since(before) <= ROUND_TRIP * 2, "after {:?}", run.began.since(before));
    assert_invariants(&cluster);
}

/// Whether a datagram asks for a child.
fn is_question(datagram: &Datagram, codec: &Codec) -> bool {
    let mut scratch = Vec::new();
    let Ok(packet) = codec.peek(&datagram.bytes, &mut scratch) else { return false };
    let mut rest = packet.messages;
    while let Ok((message, after)) = postcard::take_from_bytes::<Message>(rest) {
        if matches!(message, Message::Scoped(ScopeMessage::Ask(_))) {
            return true;
        }
        rest = after;
    }
    false
}

/// Goal: an owner paces its Asks, so that the members do not all answer at once. The child starts after the last answer. Method: 30 nodes
/// that may each send four Asks per millisecond. The test checks when each member is asked.
#[test]
fn many_members_are_asked_a_few_at_a_time() {
    let options = Options { fanout: Fanout::at_most(1), capture: true, ..Options::seeded(4) };
    let mut cluster = cluster_with(options, 30);
    cluster.run_for(secs(5));
    let before = cluster.now();
    start(&mut cluster, A, spec("child"));
    cluster.run_for(SOON);
    let codec = Codec::plaintext(&cluster.options().config.cluster);
    let sent = cluster.captured().iter().filter(|datagram| datagram.sent >= before);
    let asked: Vec<_> = sent.filter(|datagram| is_question(datagram, &codec)).collect();
    assert_eq!(asked.iter().map(|datagram| datagram.to).collect::<BTreeSet<_>>().len(), 29);
    for first in &asked {
        let within = asked.iter().filter(|other| (first.sent..first.sent + millis(1)).contains(&other.sent)).count();
        assert!(within <= 4, "{within} within a millisecond");
    }
    let run = alive(&cluster, "child");
    assert!(run.began.since(before) <= millis(8) + ROUND_TRIP * 2, "after {:?}", run.began.since(before));
    assert_invariants(&cluster);
}
