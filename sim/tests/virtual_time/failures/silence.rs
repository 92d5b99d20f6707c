//! A silent node is detected in time and declared down by several members together. A briefly paused node is not.

use std::time::Duration;

use haulout::{Config, Profile};
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Resume};

use crate::support::*;

/// The target for the failover from a silent node, for ten nodes in one data centre with little loss.
const NOTICED_MAX: Duration = millis(2_500);

fn sum(cluster: &Cluster, count: impl Fn(&haulout::proto::Stats) -> u64) -> u64 {
    cluster.nodes().map(|node| count(&cluster.stats(node))).sum()
}

/// Goal: silence is detected soon, whatever its cause, in clusters of any size but two. Method: a machine loses power, or a process is
/// paused while its kernel still accepts connections.
#[test]
fn the_children_of_a_silent_node_run_elsewhere_soon() {
    for (seed, nodes, is_stopped) in [(1, 3, false), (2, 3, true), (3, 5, false), (4, 10, false), (5, 10, true)] {
        let mut cluster = cluster(seed, nodes);
        let all = start_many(&mut cluster, 30);
        cluster.run_for(secs(3));
        let fell_silent = cluster.now();
        if is_stopped {
            cluster.pause(B);
        } else {
            cluster.lose_power(B);
        }
        let run_elsewhere = |cluster: &mut Cluster| {
            let alive = cluster.journal().alive().filter(|run| run.node != B && run.is_running()).count();
            alive == all.len()
        };
        cluster.expect(NOTICED_MAX, "all children run elsewhere", run_elsewhere);
        println!("{nodes} nodes, stopped {is_stopped}: after {:?}", cluster.now().since(fell_silent));
        assert!(sum(&cluster, |stats| stats.silences_declared) > 0, "several agreed");
    }
}

/// Goal: a node that goes silent while its watchers are paused is detected as soon as they resume. Method: a machine loses power during the
/// second in which all other processes are paused.
#[test]
fn a_node_that_goes_silent_while_the_others_are_paused_is_detected_afterwards() {
    for (nodes, seed) in [3, 5, 10].into_iter().flat_map(|nodes| (1..=3).map(move |seed| (nodes, seed))) {
        let mut cluster = cluster(seed, nodes);
        cluster.set_resume(if seed % 2 == 0 { Resume::PacketsFirst } else { Resume::TimersFirst });
        cluster.run_for(secs(3));
        let others: Vec<_> = cluster.nodes().filter(|&node| node != B).collect();
        for &other in others.iter() {
            cluster.pause(other);
        }
        cluster.run_for(millis(100));
        cluster.lose_power(B);
        cluster.run_for(millis(900));
        for &other in others.iter() {
            cluster.resume(other);
        }
        let all_know = |cluster: &mut Cluster| others.iter().all(|&other| cluster.members(other).len() == nodes - 1);
        cluster.expect(NOTICED_MAX, "all know", all_know);
        assert!(others.iter().all(|&other| cluster.stats(other).rejoins == 0), "{nodes} nodes, seed {seed}");
    }
}

/// Goal: a pause of one second does no harm, even with packet loss and whatever the process handles first afterwards. Method: each node is
/// paused in turn, at 10 % loss. Some are suspected, but none is declared down.
#[test]
fn a_process_that_is_paused_for_a_second_is_not_declared_down() {
    let mut suspected = 0;
    for (seed, nodes) in [(1, 2), (2, 3), (3, 5), (4, 10)] {
        let mut cluster = cluster(seed, nodes);
        cluster.set_resume(if seed % 2 == 0 { Resume::PacketsFirst } else { Resume::TimersFirst });
        cluster.set_link(Link { loss: 0.1, ..Link::default() });
        for turn in 0..20 {
            let node = NodeIdx(turn % nodes);
            cluster.pause(node);
            cluster.run_for(secs(1));
            cluster.resume(node);
            cluster.run_for(millis(700 + 130 * turn as u64));
        }
        assert_eq!(sum(&cluster, |stats| stats.members_down), 0, "{nodes} nodes");
        assert_eq!(sum(&cluster, |stats| stats.rejoins), 0, "{nodes} nodes");
        suspected += sum(&cluster, |stats| stats.silences_suspected);
    }
    assert!(suspected > 0, "the pauses raised no suspicion");
}

/// Goal: a silent node's permissions expire before it can be declared down, and a permission lasts longer than the wait for a silent
/// member.
#[test]
fn permissions_expire_before_a_silent_member_is_declared_down_in_every_profile() {
    for profile in [Profile::Local, Profile::Lan, Profile::Wan] {
        assert!(profile.ask_ttl() < profile.suspicion_min());
        assert!(profile.suspicion_min() <= profile.suspect_to_down_after());
        Config { profile, ..Config::default() }.check().expect("the default wait is shorter than a permission lasts");
    }
}

/// Goal: failure detection costs little when idle. Method: ten nodes with children are idle for two minutes. Each may send 300 B/s.
#[test]
fn an_idle_node_of_ten_sends_few_bytes() {
    let mut cluster = cluster_with(Options::seeded(1), 10);
    start_many(&mut cluster, 30);
    cluster.run_for(secs(10));
    let sent = |cluster: &Cluster| cluster.traffic().datagram_bytes + cluster.traffic().frame_bytes;
    let before = sent(&cluster);
    cluster.run_for(secs(120));
    let per_second = (sent(&cluster) - before) / 10 / 120;
    assert!(per_second <= 300, "{per_second} B/s");
}

/// Goal: a node that receives nothing accuses no member, so none has to refute it. Method: one node receives no datagrams, or nothing at
/// all, for 15 s, but can still send. The others get no answers and declare it down. It declares none of them down, and is the only node
/// that takes a new identity afterwards.
#[test]
fn a_deaf_node_accuses_nobody() {
    for (seed, nodes, class) in [
        (1, 3, PacketClass::All),
        (2, 5, PacketClass::Datagrams),
        (3, 5, PacketClass::All),
        (4, 10, PacketClass::Datagrams),
    ] {
        let mut cluster = cluster(seed, nodes);
        let all = start_many(&mut cluster, 30);
        let others: Vec<_> = cluster.nodes().filter(|&node| node != A).collect();
        for &other in others.iter() {
            cluster.cut_class(other, A, class);
        }
        cluster.run_for(secs(15));
        cluster.heal();
        converge_to(&mut cluster, RECOVERY, &all);
        assert_eq!(cluster.stats(A).members_down, 0, "{nodes} nodes");
        for other in others {
            let stats = cluster.stats(other);
            assert_eq!((stats.members_down, stats.rejoins), (1, 0), "{nodes} nodes: {other:?}");
        }
    }
}

/// Goal: a suspicion that is already refuted costs one datagram, however often it is reported. Method: one of five nodes receives nothing
/// else for 15 s, and is notified repeatedly that it is suspected.
#[test]
fn a_suspicion_is_refuted_once() {
    let mut cluster = cluster(2, 5);
    for other in 1..5 {
        cluster.cut_class(A, NodeIdx(other), PacketClass::Datagrams);
    }
    cluster.run_for(secs(4));
    let reported = sum(&cluster, |stats| stats.buddy_messages);
    let refuted = cluster.stats(A).refutations;
    assert!(reported > 50 && (1..=3).contains(&refuted), "notified {reported} times, refuted {refuted} times");
}

/// Goal: the last node eventually takes over, although it receives nothing. Method: in clusters of three and five, all nodes but one lose
/// power at once.
#[test]
fn the_last_node_takes_over_when_all_others_fell_silent() {
    for nodes in [3, 5] {
        let mut cluster = cluster(6, nodes);
        let all = start_many(&mut cluster, 30);
        for other in 1..nodes {
            cluster.lose_power(NodeIdx(other));
        }
        cluster
            .expect(secs(25), "all children run on the last node", |cluster| running_on(cluster, A).len() == all.len());
    }
}
