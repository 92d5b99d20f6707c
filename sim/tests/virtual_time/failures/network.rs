//! Loss, delay, duplication, reordering and partitions: the guarantees hold, and clusters converge.

use std::time::Duration;

use haulout::proto::placement::{self, Candidate};
use haulout::{Blocked, Event};
use haulout_sim::{Cluster, Link, NodeIdx, PacketClass, Range};

use crate::support::*;

/// Seeds and sizes of clusters.
const SIZES: [(u64, usize); 3] = [(0, 3), (1, 3), (2, 10)];

fn link(loss: f64, duplicate: f64, delay_ms: (u64, u64)) -> Link {
    Link { loss, duplicate, delay: Range::millis(delay_ms.0, delay_ms.1), ..Link::default() }
}

/// Starts and terminates children through all nodes, and adds and removes nodes, over such links. Asserts that the cluster converges *on
/// these links* to the desired children, and that no child ran twice without a fault that allows it.
#[track_caller]
fn assert_guarantees_hold(seed: u64, nodes: usize, link: Link) {
    let mut cluster = cluster(seed, nodes);
    cluster.set_link(link);
    let mut wanted = ids(40);
    for (number, child) in wanted.iter().enumerate() {
        start(&mut cluster, NodeIdx(number % nodes), spec(child));
        if number % 10 == 0 {
            cluster.run_for(millis(100));
        }
    }
    converge_to(&mut cluster, RECOVERY, &wanted);
    for (number, child) in wanted.drain(..10).enumerate() {
        terminate(&mut cluster, NodeIdx((number + 1) % nodes), &child);
    }
    let newcomer = cluster.add_node("newcomer");
    cluster.run_for(SOON);
    converge_to(&mut cluster, RECOVERY, &wanted);
    let leave = cluster.leave(NodeIdx(nodes - 1));
    cluster.wait(leave);
    converge_to(&mut cluster, RECOVERY, &wanted);
    cluster.crash(newcomer);
    cluster.run_for(SOON);
    converge_to(&mut cluster, RECOVERY, &wanted);
    assert_stays_idle(&mut cluster, secs(20));
    assert_invariants(&cluster);
}

/// Goal: the guarantees hold at 10 % loss. Method: starts, terminates, a join, a leave and a crash in clusters of 3 and 10.
#[test]
fn guarantees_hold_at_10_percent_loss() {
    for (seed, nodes) in SIZES {
        assert_guarantees_hold(seed, nodes, link(0.1, 0.0, (1, 2)));
    }
}

/// Goal: the guarantees hold at 25 % loss. Method: as at 10 %.
#[test]
fn guarantees_hold_at_25_percent_loss() {
    for (seed, nodes) in SIZES {
        assert_guarantees_hold(seed, nodes, link(0.25, 0.0, (1, 2)));
    }
}

/// Goal: the guarantees hold with long and variable delays. Method: 20 to 120 ms, so that most datagrams are reordered.
#[test]
fn guarantees_hold_with_long_delays_and_reordering() {
    for (seed, nodes) in SIZES {
        assert_guarantees_hold(seed, nodes, link(0.0, 0.0, (20, 120)));
    }
}

/// Goal: every datagram may arrive twice.
/// Method: half of them do, out of order.
#[test]
fn guarantees_hold_with_duplication_and_reordering() {
    for (seed, nodes) in SIZES {
        assert_guarantees_hold(seed, nodes, link(0.0, 0.5, (1, 60)));
    }
}

/// Goal: the guarantees hold with all these faults together. Method: 15 % loss, 20 % duplication, and delays of 1 to 80 ms.
#[test]
fn guarantees_hold_with_loss_duplication_and_reordering() {
    for (seed, nodes) in SIZES {
        assert_guarantees_hold(seed, nodes, link(0.15, 0.2, (1, 80)));
    }
}

/// Partitions the cluster with `cut`, lets both sides work for `during`, heals it, and asserts that exactly the desired children run once.
#[track_caller]
fn assert_heals(seed: u64, nodes: usize, during: Duration, cut: impl Fn(&mut Cluster)) {
    let mut cluster = cluster(seed, nodes);
    let mut wanted = start_many(&mut cluster, 40);
    cut(&mut cluster);
    cluster.run_for(during);
    // Each side terminates some and starts others.
    for (number, child) in wanted.drain(..8).enumerate() {
        let request = cluster.terminate(NodeIdx(number % nodes), &child);
        cluster.wait(request);
    }
    for number in 0..8 {
        let child = format!("new-{number}");
        start(&mut cluster, NodeIdx(number % nodes), spec(&child));
        wanted.push(child);
    }
    cluster.run_for(secs(5));
    cluster.heal();
    cluster.run_for(millis(1));
    converge_to(&mut cluster, RECOVERY, &wanted);
    assert_stays_idle(&mut cluster, secs(20));
    assert_invariants(&cluster);
}

/// Goal: both sides of a partition keep working. After it heals, each child runs once and terminated children stay terminated. Method:
/// partitions of 3 and 10 nodes, shorter and longer than failure detection takes.
#[test]
fn after_a_partition_each_desired_child_runs_once() {
    for (seed, during) in [(0, secs(2)), (1, secs(15)), (2, secs(60))] {
        assert_heals(seed, 3, during, |cluster| cluster.split(&[A]));
        assert_heals(seed, 10, during, |cluster| cluster.split(&[A, B, C]));
    }
}

/// Goal: a link that is cut in one or both directions does not split the cluster if other nodes can relay. Method: a long cut between two
/// nodes. They still see each other as members, and no child runs twice.
#[test]
fn a_cut_between_two_nodes_that_others_bridge_separates_nobody() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 5);
        let mut wanted = start_many(&mut cluster, 20);
        if seed % 2 == 0 {
            cluster.cut(A, B)
        } else {
            cluster.cut_one_way(A, B)
        }
        for number in 0..30 {
            let child = format!("new-{number}");
            start(&mut cluster, NodeIdx(number % 5), spec(&child));
            wanted.push(child);
            cluster.run_for(SOON);
        }
        converge_to(&mut cluster, secs(20), &wanted);
        let downs: u64 = cluster.up().into_iter().map(|node| cluster.stats(node).members_down).sum();
        assert_eq!(downs, 0, "seed {seed}");
        assert_no_overlap(&cluster);
        cluster.heal();
        cluster.run_for(secs(10));
        converge_to(&mut cluster, RECOVERY, &wanted);
    }
}

/// Goal: children start on time although one pair can't talk.
/// Method: while two nodes are cut off from each other, a start runs within `confirm_timeout` and a few round trips.
#[test]
fn a_cut_between_two_nodes_hardly_delays_a_start() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 5);
        cluster.cut(A, B);
        for number in 0..20 {
            let child = format!("new-{number}");
            start(&mut cluster, NodeIdx(number % 5), spec(&child));
            let what = format!("{child} runs");
            cluster.expect(millis(1_500), &what, |cluster| cluster.journal().alive().count() == number + 1);
        }
    }
}

/// Goal: an event reports that a start stopped waiting for a member, and names the instance. Method: a child is started while another node
/// is paused, and then while no node is silent.
#[test]
fn a_start_that_did_not_wait_for_a_silent_member_names_it() {
    let mut cluster = cluster(3, 3);
    let paused = cluster.instance(C).expect("it runs");
    let placed = |cluster: &Cluster, node: NodeIdx, round: u32| {
        let id = |number| format!("{round}-{number}");
        let members = cluster.members(A);
        let owner = |id: &str| {
            let candidates: Vec<_> = members
                .iter()
                .map(|member| (Candidate::new(member.name.clone(), member.weight), member.addr))
                .collect();
            placement::owner(placement::hash_key(id.as_bytes()), candidates.iter().map(|(one, addr)| (one, *addr)))
        };
        (0..).map(id).find(|id| owner(id) == Some(cluster.addr(node))).expect("each node owns some")
    };
    let unconfirmed = |cluster: &Cluster| {
        let events = cluster.events(A).iter();
        events.filter(|(.., event)| matches!(event, Event::StartedUnconfirmed { .. })).count()
    };
    let child = placed(&cluster, A, 0);
    start(&mut cluster, A, spec(&child));
    cluster.run_for(secs(1));
    assert_eq!((unconfirmed(&cluster), cluster.stats(A).starts_without_answer), (0, 0));

    cluster.pause(C);
    let child = placed(&cluster, A, 1);
    start(&mut cluster, A, spec(&child));
    cluster.run_for(millis(1_500));
    let run = alive(&cluster, &child);
    let reported = cluster.events(A).iter().find_map(|(.., event)| match event {
        Event::StartedUnconfirmed { id, epoch, silent } => Some((id.clone(), *epoch, silent.clone())),
        _ => None,
    });
    let (id, epoch, silent) = reported.expect("it is reported");
    assert_eq!((id, epoch), (run.id, run.epoch));
    let silent: Vec<_> = silent.iter().map(|member| (&*member.name, member.addr, member.instance)).collect();
    assert_eq!(silent, [(cluster.name(C), cluster.addr(C), paused)]);
    assert_eq!((unconfirmed(&cluster), cluster.stats(A).starts_without_answer), (1, 1));
}

/// Goal: a node recovers from a one-way partition. Method: a node that can't receive, then one that can't send, in clusters of 3 and 10.
#[test]
fn a_node_recovers_from_a_one_way_partition() {
    for (seed, nodes) in SIZES {
        assert_heals(seed, nodes, secs(30), |cluster| {
            for node in cluster.up().into_iter().skip(1) {
                cluster.cut_one_way(node, A);
            }
        });
        assert_heals(seed, nodes, secs(30), |cluster| {
            for node in cluster.up().into_iter().skip(1) {
                cluster.cut_one_way(A, node);
            }
        });
    }
}

/// Goal: duplicates from a partition end soon after the sides see each other again. Method: the time from the first member-up event across
/// the sides to the end of the last overlap.
#[test]
fn duplicates_are_resolved_soon_after_the_sides_meet() {
    for seed in 0..4 {
        let mut cluster = cluster(seed, 4);
        let wanted = start_many(&mut cluster, 40);
        cluster.split(&[A, B]);
        cluster.run_for(secs(30));
        let healed = cluster.now();
        cluster.heal();
        cluster.run_for(millis(1));
        converge_to(&mut cluster, RECOVERY, &wanted);
        let met = cluster.up().into_iter().filter_map(|node| {
            let events = events_from(&cluster, node, healed);
            events.iter().find(|(_, event)| matches!(event, haulout::Event::MemberUp(_))).map(|(at, _)| *at)
        });
        let met = met.min().expect("they met");
        let overlaps = cluster.journal().overlaps();
        assert!(!overlaps.is_empty());
        let last = overlaps.iter().map(|overlap| overlap.to.expect("resolved")).max().expect("some");
        assert!(last.since(met) < secs(3), "seed {seed}: {:?} after they met", last.since(met));
        assert!(met.since(healed) < secs(15), "seed {seed}: they met after {:?}", met.since(healed));
    }
}

/// Starts and terminates children, and adds and removes a node, on such links. Then repairs the links, and asserts that the cluster
/// converges *afterwards* and has kept the guarantees that these faults do not excuse.
#[track_caller]
fn assert_recovers(seed: u64, link: Link) -> Cluster {
    let mut cluster = cluster(seed, 4);
    cluster.set_link(link);
    let mut wanted = ids(30);
    for (number, child) in wanted.iter().enumerate() {
        let _ = cluster.start(NodeIdx(number % 4), spec(child));
        cluster.run_for(millis(200));
    }
    cluster.run_for(secs(20));
    cluster.crash(C);
    cluster.run_for(secs(20));
    cluster.restart(C);
    cluster.run_for(secs(20));
    cluster.set_link(Link::default());
    cluster.run_for(secs(10));
    converge_to(&mut cluster, RECOVERY, &wanted);
    for (number, child) in wanted.drain(..10).enumerate() {
        terminate(&mut cluster, NodeIdx(number % 4), &child);
    }
    cluster.run_for(SOON);
    converge_to(&mut cluster, RECOVERY, &wanted);
    assert_stays_idle(&mut cluster, secs(20));
    assert_invariants(&cluster);
    cluster
}

/// Goal: stragglers, bursts of loss and copies that arrive minutes late do no lasting harm. Method: each for 90 seconds, with starts and a
/// crash. Then the cluster must converge.
#[test]
fn stragglers_bad_periods_and_late_copies_do_no_lasting_harm() {
    for seed in 0..2 {
        assert_recovers(seed, Link { tail: 0.1, tail_delay: Range::millis(100, 3_000), ..Link::default() });
        let bursts = Link {
            burst_loss: 0.9,
            burst_every: Range::millis(1_000, 5_000),
            burst_length: Range::millis(200, 3_000),
            ..Link::default()
        };
        assert!(assert_recovers(seed, bursts).traffic().lost_to_noise > 0);
        let replays = Link { replay: 0.3, replay_after: Range::millis(1_000, 90_000), ..Link::default() };
        assert!(assert_recovers(seed, replays).traffic().replayed > 0);
    }
}

/// Goal: low bandwidth, a small MTU and broken connections only cause delays. Method: 64 KiB/s; datagrams above 200 bytes are lost; one
/// frame in ten breaks its connection.
#[test]
fn narrow_links_and_broken_connections_do_no_lasting_harm() {
    for seed in 0..2 {
        assert_recovers(seed, Link { bandwidth: Some(64 * 1024), queue_bytes: 16 * 1024, ..Link::default() });
        assert!(assert_recovers(seed, Link { mtu: Some(200), ..Link::default() }).traffic().lost_to_mtu > 0);
        assert!(assert_recovers(seed, Link { reset: 0.1, ..Link::default() }).traffic().resets > 0);
    }
}

/// Goal: corrupted and truncated datagrams are rejected. Method: one in five is damaged, and each that arrives is counted as corrupt.
#[test]
fn damaged_datagrams_are_refused() {
    for seed in 0..2 {
        let cluster = assert_recovers(seed, Link { truncate: 0.2, ..Link::default() });
        assert!(cluster.traffic().truncated > 0);
        let cluster = assert_recovers(seed, Link { corrupt: 0.2, ..Link::default() });
        assert!(cluster.traffic().corrupted > 0);
        let refused: u64 = cluster.up().into_iter().map(|node| cluster.stats(node).refused_corrupt).sum();
        assert!(refused > 0 && refused <= cluster.traffic().corrupted, "{refused}");
    }
}

/// Goal: nothing is lost permanently if only TCP or only UDP is blocked. Method: one protocol is blocked to and from one node while both
/// sides work, and then restored.
#[test]
fn a_cluster_recovers_from_blocked_tcp_or_udp() {
    for (seed, nodes) in SIZES {
        for class in [PacketClass::Streams, PacketClass::Datagrams] {
            assert_heals(seed, nodes, secs(30), |cluster| {
                for node in cluster.up().into_iter().skip(1) {
                    cluster.cut_class(node, A, class);
                    cluster.cut_class(A, node, class);
                }
            });
        }
    }
}

/// Goal: gossip alone keeps nodes members. Method: TCP is blocked between all nodes for two minutes.
#[test]
fn nodes_without_tcp_stay_members() {
    for seed in 0..3 {
        let mut cluster = cluster(seed, 4);
        let wanted = start_many(&mut cluster, 16);
        let nodes = cluster.up();
        for &from in &nodes {
            for &to in nodes.iter().filter(|to| **to != from) {
                cluster.cut_class(from, to, PacketClass::Streams);
            }
        }
        assert!(cluster.cuts().iter().all(|(.., class)| *class == PacketClass::Streams));
        cluster.run_for(secs(120));
        let downs: u64 = nodes.iter().map(|&node| cluster.stats(node).members_down).sum();
        assert_eq!(downs, 0, "seed {seed}");
        assert_no_overlap(&cluster);
        cluster.heal();
        cluster.run_for(SOON);
        converge_to(&mut cluster, RECOVERY, &wanted);
    }
}

/// Goal: a clogged link and the burst after it do no lasting harm. Method: all traffic to one node is queued, for shorter and longer than
/// failure detection takes, and then delivered at once.
#[test]
fn the_burst_after_a_clogged_link_does_no_harm() {
    for (seed, during) in [(0, secs(1)), (1, secs(10)), (2, secs(60))] {
        assert_heals(seed, 4, during, |cluster| {
            for node in cluster.up().into_iter().skip(1) {
                cluster.clog(node, A);
            }
        });
    }
}

/// Goal: the simulator records a link that is worse than the others as a fault of both ends, but not a better one. Method: the history
/// after each change.
#[test]
fn only_a_link_that_is_worse_than_the_others_is_a_fault() {
    let mut cluster = cluster(0, 2);
    let open = |cluster: &Cluster| cluster.history().faults.iter().filter(|fault| fault.to.is_none()).count();
    cluster.set_link_between(A, B, Some(link(0.5, 0.0, (1, 1))));
    assert_eq!(open(&cluster), 1);
    cluster.set_link_between(A, B, Some(Link { delay: Range::millis(1, 1), ..Link::default() }));
    assert_eq!(open(&cluster), 0);
    cluster.set_link(link(0.5, 0.0, (1, 100)));
    assert_eq!(open(&cluster), 2, "loss and weather");
    cluster.set_link(Link::default());
    cluster.cut_class(A, B, PacketClass::Streams);
    cluster.cut_class(A, B, PacketClass::Datagrams);
    assert_eq!(open(&cluster), 1, "one cut of everything");
    cluster.mend_class(A, B, PacketClass::Streams);
    assert_eq!(cluster.cuts(), [(A, B, PacketClass::Datagrams)]);
    cluster.heal();
    assert_eq!(open(&cluster), 0);
}

/// Goal: both sides report a firewall between two hosts and what it blocks, although the cluster works around it. Method: one direction of
/// a link drops datagrams, and another refuses connections. Nothing else may be reported.
#[test]
fn a_partly_reachable_member_is_reported_with_what_is_blocked() {
    let mut cluster = cluster(5, 4);
    let wanted = start_many(&mut cluster, 12);
    cluster.cut_class(A, B, PacketClass::Datagrams);
    cluster.reject(C, B);
    cluster.run_for(secs(240));
    let nodes: Vec<NodeIdx> = cluster.nodes().collect();
    let said = nodes.into_iter().flat_map(|node| {
        cluster.events(node).iter().filter_map(move |(.., event)| match event {
            Event::MemberUnreached { member, blocked } => Some((node, member.name.to_string(), *blocked)),
            _ => None,
        })
    });
    let said: Vec<_> = said.collect();
    let expected =
        [(A, name(1), Blocked::DatagramsTo), (B, name(0), Blocked::DatagramsFrom), (C, name(1), Blocked::StreamsTo)];
    assert_eq!(said, expected);
    converge_to(&mut cluster, RECOVERY, &wanted);
    assert_no_overlap(&cluster);
}

/// Goal: a slow link is not reported as blocked. Method: every direct answer to a probe arrives after the next probe has been sent.
#[test]
fn a_slow_link_is_not_reported_as_blocked() {
    let mut cluster = cluster(5, 4);
    start_many(&mut cluster, 12);
    cluster.set_link_between(A, B, Some(link(0.0, 0.0, (1_500, 1_500))));
    cluster.run_for(secs(240));
    for node in [A, B] {
        let report = cluster.events(node).iter().find(|(.., event)| matches!(event, Event::MemberUnreached { .. }));
        assert_eq!(report, None);
    }
}
