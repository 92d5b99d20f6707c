//! A dead process is detected at once through its connections, and similar symptoms are not mistaken for a crash.

use std::assert_matches;
use std::time::Duration;

use haulout::proto::packet::{Codec, seal_plaintext};
use haulout::proto::wire::Message;
use haulout::proto::{FaultSites, Identity, Reply, Site};
use haulout::{ChildSpec, Config, Event, Limits, Profile};
use haulout_sim::{Cluster, NodeIdx, Options};

use crate::support::*;

/// The time for a connection attempt, the probe timeout, and the reports of the witnesses.
const NOTICED_MAX: Duration = millis(100);

/// A cluster of two has no witnesses, so silence counts only after SWIM's probe timeout.
const PAIR_NOTICED_MAX: Duration = Profile::Lan.probe_rtt().saturating_add(NOTICED_MAX);

/// Returns idle nodes that watch each other. Watchers are chosen shortly after a membership change.
fn watching(options: Options, nodes: usize) -> Cluster {
    let mut cluster = cluster_with(options, nodes);
    cluster.run_for(SOON);
    cluster
}

/// Asserts that no member was reported as down or crashed.
#[track_caller]
fn assert_nobody_is_accused(cluster: &Cluster) {
    let accuses = |event: &Event| matches!(event, Event::MemberCrashed(_) | Event::MemberDown(_));
    for node in cluster.nodes() {
        assert!(!cluster.events(node).iter().any(|(.., event)| accuses(event)), "{node} accuses a member");
    }
}

fn pairs(cluster: &Cluster) -> Vec<(NodeIdx, NodeIdx)> {
    let nodes = || cluster.nodes();
    nodes().flat_map(|one| nodes().filter(move |&other| other != one).map(move |other| (one, other))).collect()
}

fn crash_checks(cluster: &Cluster) -> u64 {
    cluster.up().into_iter().map(|node| cluster.stats(node).looks).sum()
}

/// Goal: in clusters of any size but two, all nodes detect a crash within 100 ms, and its children fail over once. Method: one node is
/// killed. Where gossip spreads the death, its rounds add to that time.
#[test]
fn a_killed_process_is_noticed_at_once_and_its_children_run_elsewhere() {
    for (seed, nodes) in [(1, 2), (2, 3), (3, 5), (4, 10), (5, 30)] {
        let mut cluster = watching(Options::seeded(seed), nodes);
        let all = start_many(&mut cluster, 30);
        let died = cluster.now();
        cluster.crash(B);
        let gossip = if nodes > 5 { secs(1) } else { Duration::ZERO };
        let noticed = if nodes == 2 { PAIR_NOTICED_MAX } else { NOTICED_MAX };
        cluster.expect(noticed + gossip, "all know", |cluster| {
            cluster.up().iter().all(|&node| cluster.members(node).len() == nodes - 1)
        });
        println!("{nodes} nodes: after {:?}", cluster.now().since(died));
        converge_to(&mut cluster, SOON, &all);
        assert_no_overlap(&cluster);
        let rejoins: u64 = cluster.up().into_iter().map(|node| cluster.stats(node).rejoins).sum();
        assert_eq!(rejoins, 0);
        assert_invariants(&cluster);
    }
}

/// Goal: a machine that loses power closes no connections, so no crash is declared and it is left to the probes.
#[test]
fn a_machine_without_power_is_left_to_the_probes() {
    let mut cluster = watching(Options::seeded(1), 3);
    cluster.lose_power(B);
    cluster.run_for(SOON);
    assert!(cluster.up().iter().all(|&node| cluster.members(node).len() == 3));
    cluster
        .expect(DETECTION_MAX, "all know", |cluster| cluster.up().iter().all(|&node| cluster.members(node).len() == 2));
    assert_eq!(cluster.total_stats().crashes_declared, 0);
}

/// Goal: a node that leaves or chooses other watchers triggers no crash check. Method: nodes join until the watchers have changed, then one
/// leaves.
#[test]
fn a_graceful_close_triggers_no_crash_check() {
    let mut cluster = watching(Options::seeded(1), 3);
    for number in 3..9 {
        cluster.add_node(&name(number));
        cluster.run_for(SOON);
    }
    let leave = cluster.leave(C);
    cluster.wait(leave);
    cluster.run_for(SOON);
    assert_eq!(crash_checks(&cluster), 0);
    assert_eq!(cluster.total_stats().watches_lost, 0);
}

/// Goal: persistent connections cost nothing when idle, and each node has a bounded number of them. Method: 30 idle nodes for ten minutes.
/// Only the regular exchanges send frames, and no persistent connection is replaced.
#[test]
fn persistent_connections_cost_nothing_when_idle() {
    let mut cluster = watching(Options::seeded(1), 30);
    cluster.run_for(secs(60));
    let before = cluster.total_stats();
    cluster.run_for(secs(600));
    let after = cluster.total_stats();
    assert_eq!(after.frames_sent, before.frames_sent);
    assert_eq!(after.streams_opened, before.streams_opened);
    assert_eq!((after.watches_lost, after.looks), (0, 0));
    let standing = |node: NodeIdx| {
        let sizes = cluster.node(node).expect("it is running").sizes();
        sizes.into_iter().find(|size| size.name == "standing streams").expect("it is counted").len
    };
    let most = cluster.up().into_iter().map(standing).max().unwrap_or_default();
    assert!((3..=16).contains(&most), "{most} persistent connections on one node");
}

/// Goal: persistent connections leave room for others, and nodes without room for them still work. Method: a limit of two connections per
/// node.
#[test]
fn connection_limits_apply_to_persistent_connections() {
    let limits = Limits { streams_max: 2, ..Limits::default() };
    let config = Config { limits, ..Options::seeded(1).config };
    let mut cluster = watching(Options { config, ..Options::seeded(1) }, 3);
    let all = start_many(&mut cluster, 30);
    cluster.run_for(secs(30));
    let stats = cluster.total_stats();
    assert!(stats.watches_refused > 0 && stats.watches_opened == 0, "{stats:?}");
    cluster.crash(C);
    converge_to(&mut cluster, DETECTION_MAX, &all);
    assert_eq!(cluster.total_stats().crashes_declared, 0);
}

/// Goal: a new firewall between members, or a link that drops its connections, has no effect. Method: both, between all of four nodes.
/// Connections are reopened when that is possible again.
#[test]
fn broken_connections_are_reopened_and_nobody_is_accused() {
    let mut cluster = watching(Options::seeded(1), 4);
    let all = start_many(&mut cluster, 20);
    for (one, other) in pairs(&cluster) {
        cluster.reset_streams(one, other);
    }
    cluster.run_for(SOON);
    for (one, other) in pairs(&cluster) {
        cluster.reject(one, other);
    }
    cluster.run_for(secs(10));
    cluster.heal();
    cluster.run_for(secs(10));
    assert_nobody_is_accused(&cluster);
    assert!(crash_checks(&cluster) > 0);
    cluster.crash(B);
    cluster
        .expect(NOTICED_MAX, "all know", |cluster| cluster.up().iter().all(|&node| cluster.members(node).len() == 3));
    converge_to(&mut cluster, SOON, &all);
}

/// Goal: crash checks are bounded, and end even if no witness answers. Method: seven of eight nodes die at once. The survivor can't
/// distinguish that from a fault in its own network, so it waits for the probes. Then it runs all children.
#[test]
fn the_last_node_waits_for_the_probes() {
    let mut cluster = watching(Options::seeded(1), 8);
    let all = start_many(&mut cluster, 20);
    for node in cluster.nodes().skip(1) {
        cluster.crash(node);
    }
    cluster.run_for(SOON);
    assert_eq!(cluster.stats(A).crashes_declared, 0);
    assert!(cluster.stats(A).looks_unclear > 0);
    cluster.expect(secs(60), "it is alone", |cluster| cluster.members(A).len() == 1);
    converge_to(&mut cluster, RECOVERY, &all);
}

/// Goal: refused connections do not block the answers of a crash check, however much other traffic there is. Method: firewalls between all
/// nodes break every connection and refuse new ones, and every message that may use TCP does.
#[test]
fn answers_to_a_crash_check_never_use_tcp() {
    for nodes in [2, 3, 5] {
        let fault_sites = FaultSites::seeded(1).with(Site::StreamBatch, 1.0);
        let mut cluster = watching(Options { fault_sites, ..Options::seeded(1) }, nodes);
        for (one, other) in pairs(&cluster) {
            cluster.reject(one, other);
        }
        cluster.run_for(secs(60));
        assert!(crash_checks(&cluster) > 0);
        assert_nobody_is_accused(&cluster);
    }
}

/// Goal: an unreachable port, or a link that breaks every connection at once, causes few connection attempts. Method: each for an hour.
/// Afterwards watchers are found again and a crash is detected at once.
#[test]
fn reconnecting_to_watchers_backs_off() {
    /// The delay doubles, so there are six attempts until it reaches five minutes, and then one every five minutes.
    const CHOICES_PER_HOUR: u64 = 6 + 12;
    let mut cluster = watching(Options::seeded(1), 3);
    let opened = |cluster: &Cluster| cluster.total_stats().streams_opened - cluster.total_stats().looks;
    // Each of three nodes has two watchers. Anti-entropy also opens a connection now and then.
    let most = 3 * 2 * CHOICES_PER_HOUR;
    let before = opened(&cluster);
    for (one, other) in pairs(&cluster) {
        cluster.reject(one, other);
    }
    cluster.run_for(secs(3600));
    let refused = opened(&cluster) - before;
    assert!((20..=most).contains(&refused), "{refused} attempts");
    cluster.heal();
    cluster.run_for(secs(301));
    let before = opened(&cluster);
    for _ in 0..3600 {
        for (one, other) in pairs(&cluster) {
            cluster.reset_streams(one, other);
        }
        cluster.run_for(SOON);
    }
    let reset = opened(&cluster) - before;
    assert!((20..=most).contains(&reset), "{reset} attempts");
    cluster.run_for(secs(301));
    assert_nobody_is_accused(&cluster);
    cluster.crash(B);
    cluster
        .expect(NOTICED_MAX, "both know", |cluster| cluster.up().iter().all(|&node| cluster.members(node).len() == 2));
}

/// Goal: forged or replayed requests for crash checks cause a bounded number of connections, and do not hide a real crash. Method: a member
/// requests 200 checks of a live node within two seconds, each ending before the next. Then that node dies.
#[test]
fn requested_crash_checks_are_rate_limited() {
    const PER_SECOND: u64 = 64;
    let mut cluster = watching(Options::seeded(1), 3);
    let identity = |cluster: &Cluster, node| cluster.node(node).expect("it is running").identity();
    let asker = identity(&cluster, B);
    let suspect = identity(&cluster, C);
    let request = |number| -> Vec<u8> {
        let mut packet = Vec::new();
        Codec::plaintext(&Config::default().cluster).begin(&mut packet, &[]);
        let packet =
            postcard::serialize_with_flavor::<Identity, _>(&asker, packet).expect("an identity can be written");
        let look = Message::Look(number, suspect);
        let mut packet = postcard::serialize_with_flavor(&look, packet).expect("a request can be written");
        seal_plaintext(&mut packet, 0);
        packet
    };
    let before = cluster.stats(A);
    for number in 0..200 {
        cluster.inject(B, A, &request(number));
        cluster.run_for(millis(10));
    }
    let after = cluster.stats(A);
    assert!((PER_SECOND..=3 * PER_SECOND).contains(&(after.looks - before.looks)), "{}", after.looks - before.looks);
    assert!(after.refused_limit > before.refused_limit);
    cluster.crash(C);
    cluster
        .expect(NOTICED_MAX, "both know", |cluster| cluster.up().iter().all(|&node| cluster.members(node).len() == 2));
}

/// Goal: failover is not delayed when many nodes die at once, although hardly two nodes then have the same member list. Answers need not
/// wait for a member table. Method: a tenth of forty nodes is killed.
#[test]
fn when_many_die_at_once_answers_wait_for_no_table() {
    let mut cluster = watching(Options::seeded(6), 40);
    let all = start_many(&mut cluster, 120);
    cluster.run_for(SOON);
    let answered = |cluster: &Cluster| -> (u64, u64) {
        let stats = cluster.up().into_iter().map(|node| cluster.stats(node));
        stats.fold((0, 0), |(free, deferred), stats| (free + stats.answers_free, deferred + stats.frees_deferred))
    };
    for node in (0..40).step_by(10) {
        cluster.crash(NodeIdx(node));
    }
    let before = answered(&cluster);
    cluster.run_for(secs(2));
    let (free, deferred) = answered(&cluster);
    println!("{} of {} answers waited", deferred - before.1, free - before.0);
    assert!(free - before.0 > 100 && deferred == before.1);
    converge_to(&mut cluster, SOON, &all);
    assert_invariants(&cluster);
}

/// Goal: when a third of the nodes die at once, no death is left to SWIM's probes because its watchers or witnesses died too. Method:
/// twenty of sixty nodes are killed. Probes would take seconds.
#[test]
fn a_third_that_dies_at_once_is_noticed_at_once() {
    for seed in 1..=3 {
        let mut cluster = watching(Options::seeded(seed), 60);
        let all = start_many(&mut cluster, 120);
        cluster.run_for(SOON);
        let died = cluster.now();
        for node in (0..60).step_by(3) {
            cluster.crash(NodeIdx(node));
        }
        cluster.expect(millis(500), "all know", |cluster| {
            cluster.up().iter().all(|&node| cluster.members(node).len() == 40)
        });
        println!("after {:?}", cluster.now().since(died));
        converge_to(&mut cluster, RECOVERY, &all);
        assert_invariants(&cluster);
    }
}

/// Goal: a command that waits for a member returns when that member is gone and no other is left. Method: one update right after the other
/// node has crashed, and another at the moment it is declared down.
#[test]
fn commands_return_when_the_last_other_member_is_gone() {
    let mut cluster = cluster(1, 2);
    start(&mut cluster, A, spec("child"));
    cluster.converge_to(SOON, &["child"]);
    let with_args = |args: &'static [u8]| ChildSpec::raw("child", "kind", args).expect("a short id");
    cluster.crash(B);
    let first = cluster.update(A, with_args(b"first"));
    cluster.expect(secs(10), "it is declared down", |cluster| {
        cluster.events(A).iter().any(|(_, _, event)| matches!(event, Event::MemberDown(_)))
    });
    let second = cluster.update(A, with_args(b"second"));
    for call in [first, second] {
        assert_matches!(cluster.wait(call), Reply::Updated(Ok(true)));
    }
}
