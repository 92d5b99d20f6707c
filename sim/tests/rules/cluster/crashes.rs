//! The evidence that is required to declare a crash. Each symptom alone has other possible causes.

use haulout::Event;
use haulout::proto::Rule;
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Range};

use crate::support::*;

const D: NodeIdx = NodeIdx(3);

/// Returns idle nodes that watch each other. Watchers are chosen shortly after a membership change.
fn watching(rules: haulout::proto::Rules, names: &[&str]) -> Cluster {
    let mut cluster = cluster(rules, names);
    cluster.run_for(SOON);
    cluster
}

/// Checks that no crash was reported, since all nodes are alive.
fn no_crash(cluster: &Cluster) -> Guarantee {
    let said =
        cluster.nodes().flat_map(|node| cluster.events(node).iter().map(move |(at, _, event)| (node, at, event)));
    let mut crashes = said.filter(|(.., event)| matches!(event, Event::MemberCrashed(_)));
    crashes.next().map_or(Ok(()), |(node, at, event)| Err(format!("{node} reported at {at:?}: {event:?}")))
}

/// Blocks all traffic between two nodes: connections are refused and datagrams are dropped.
fn reject_all(cluster: &mut Cluster, from: NodeIdx, to: NodeIdx) {
    cluster.cut_class(from, to, PacketClass::Datagrams);
    cluster.cut_class(to, from, PacketClass::Datagrams);
    cluster.reject(from, to);
}

/// Goal: a member behind a firewall is not considered crashed. Method: a firewall breaks all connections to one of three nodes and refuses
/// new ones, but lets datagrams pass.
#[test]
fn a_member_that_answers_probes_has_not_crashed() {
    needs(Rule::CrashIsSilent, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c"]);
        for from in [A, B] {
            cluster.reject(from, C);
        }
        cluster.run_for(secs(10));
        no_crash(&cluster)
    });
}

/// Goal: a paused process is not considered crashed. Method: its connections break while it is paused for a second, which is less than the
/// suspicion timeout.
#[test]
fn a_silent_member_that_accepts_connections_has_not_crashed() {
    needs(Rule::CrashIsRefused, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c"]);
        cluster.pause(C);
        for other in [A, B] {
            cluster.reset_streams(other, C);
        }
        cluster.run_for(secs(1));
        cluster.resume(C);
        cluster.run_for(secs(10));
        no_crash(&cluster)
    });
}

/// Breaks the network of one of three nodes: all its connections are refused and all its datagrams are dropped.
fn isolated(rules: haulout::proto::Rules) -> Guarantee {
    let mut cluster = watching(rules, &["a", "b", "c"]);
    for other in [B, C] {
        reject_all(&mut cluster, A, other);
    }
    cluster.run_for(secs(2));
    no_crash(&cluster)
}

/// Goal: a single witness is not enough to declare a crash.
#[test]
fn one_witness_of_a_crash_is_not_enough() {
    needs(Rule::CrashHasTwoWitnesses, isolated);
}

/// Goal: a member that gets no answer from any witness declares no crash.
#[test]
fn an_isolated_node_accuses_nobody() {
    needs(Rule::IsolatedNodeDeclaresNoCrash, isolated);
}

/// Goal: two members that share a broken network do not accuse the members that neither can reach. Method: two of five nodes reach only
/// each other, and make the same observations.
#[test]
fn two_isolated_nodes_accuse_nobody() {
    needs(Rule::IsolatedNodeDeclaresNoCrash, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c", "d", "e"]);
        for other in [C, D, NodeIdx(4)] {
            for from in [A, B] {
                reject_all(&mut cluster, from, other);
            }
        }
        cluster.run_for(secs(2));
        no_crash(&cluster)
    });
}

/// Goal: two members behind the same broken link do not bring down a member that others can reach. Method: two of four nodes can't reach a
/// third, but the fourth can.
#[test]
fn a_member_that_one_witness_reaches_has_not_crashed() {
    needs(Rule::OneWhoReachesItSuffices, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c", "d"]);
        for from in [A, B] {
            reject_all(&mut cluster, from, D);
        }
        cluster.run_for(secs(2));
        no_crash(&cluster)
    });
}

/// Goal: a crash check waits for the only witness that reaches the member, even if its report is lost or late. Method: three of five nodes
/// can't reach a member for 179 ms, and the fifth needs 110 ms to find out that it can.
#[test]
fn the_only_witness_that_reaches_a_member_is_awaited() {
    needs(Rule::WitnessIsHeard, |rules| {
        for seed in 0..20 {
            let options = Options { sabotage: rules, ..Options::seeded(seed) };
            let mut cluster = cluster_with(options, &["a", "b", "c", "d", "e"]);
            cluster.run_for(SOON);
            let late = Link { delay: Range::millis(55, 55), ..Link::default() };
            for other in [A, B, C] {
                reject_all(&mut cluster, other, NodeIdx(4));
            }
            cluster.set_link_between(D, NodeIdx(4), Some(late));
            cluster.set_link_between(NodeIdx(4), D, Some(late));
            cluster.run_for(millis(179));
            cluster.heal();
            cluster.run_for(secs(2));
            no_crash(&cluster).map_err(|seen| format!("seed {seed}: {seen}"))?;
        }
        Ok(())
    });
}

/// Goal: without witnesses, a few lost answers are not enough to declare a crash. Method: connections between two nodes are refused and 30
/// % of datagrams are lost, so that some crash checks get no answer. Both nodes run checks.
#[test]
#[ignore = "slow"]
fn a_member_that_sends_probes_has_not_crashed() {
    needs(Rule::ProbersAreAlive, |rules| {
        let crashed = (0..100).filter(|&seed| {
            let mut cluster = cluster_with(Options { sabotage: rules, ..Options::seeded(seed) }, &["a", "b"]);
            cluster.run_for(SOON);
            let bad = Link { loss: 0.3, ..Link::default() };
            cluster.set_link_between(A, B, Some(bad));
            cluster.set_link_between(B, A, Some(bad));
            cluster.reject(A, B);
            cluster.run_for(secs(1));
            no_crash(&cluster).is_err()
        });
        let crashed = crashed.count();
        if crashed == 0 { Ok(()) } else { Err(format!("{crashed} of 100 reported that the other had crashed")) }
    });
}

/// Goal: a member that has just sent a packet is not considered crashed. Method: a firewall between two nodes opens after the last probe of
/// their crash checks, and they start a child together.
#[test]
fn a_member_that_sends_during_a_crash_check_is_probed_again() {
    needs(Rule::RecentSendersAreProbedAgain, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.run_for(SOON);
        reject_all(&mut cluster, A, B);
        cluster.run_for(millis(420));
        cluster.heal();
        run_child(&mut cluster, A, spec("seal", ""));
        cluster.run_for(SOON);
        no_crash(&cluster)
    });
}

/// Goal: a minority with a broken network does not replace, one by one, every witness that could contradict it. Method: four of ten nodes
/// can't reach the other six for less than the silence timeout. Some of the six happen to have two witnesses in the minority, but that must
/// not lead to all six being declared down.
#[test]
#[ignore = "slow"]
fn an_isolated_minority_does_not_bring_down_all_others() {
    needs(Rule::WitnessReplacementNeedsMajority, |rules| {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
        let mut worst = 0;
        for seed in 1..=10 {
            let options = Options { sabotage: rules, ..Options::seeded(seed) };
            let mut cluster = cluster_with(options, &names);
            cluster.run_for(SOON);
            let (few, others): (Vec<_>, Vec<_>) = cluster.nodes().partition(|node| node.0 < 4);
            for &from in &few {
                for &other in others.iter() {
                    reject_all(&mut cluster, from, other);
                }
            }
            cluster.run_for(secs(1));
            let left = few.iter().map(|&node| cluster.members(node).len()).min().unwrap_or_default();
            worst = worst.max(names.len() - left);
        }
        if worst <= 4 { Ok(()) } else { Err(format!("{worst} of six were declared down")) }
    });
}

/// Goal: a connection that was refused many seconds ago proves no crash.
#[test]
fn an_old_refusal_proves_no_crash() {
    scenario_needs(Rule::RefusalExpires, "stale-refusal");
}

/// Lets these nodes run for the last 30 ms of so many periods of 100 ms.
fn throttle(cluster: &mut Cluster, nodes: &[NodeIdx], periods: u64) {
    for _ in 0..periods {
        for node in nodes {
            cluster.pause(*node);
        }
        cluster.run_for(millis(70));
        for node in nodes {
            cluster.resume(*node);
        }
        cluster.run_for(millis(30));
    }
}

/// Goal: a CPU limit on the only witness delays a failover by a few of its periods.
#[test]
fn a_throttled_node_confirms_a_crash() {
    assert_holds(|rules| {
        let mut cluster = watching(rules, &["a", "b", "c"]);
        cluster.crash(C);
        cluster.run_for(millis(5));
        throttle(&mut cluster, &[B], 6);
        if cluster.members(A).len() == 2 { Ok(()) } else { Err("c is still a member".into()) }
    });
}

/// Goal: throttled nodes declare no live member down. Method: its port refuses, and it is throttled with them, or its answers are lost until
/// their checks have restarted.
#[test]
fn throttled_nodes_wait_for_the_answer_of_a_live_member() {
    for throttled in [&[B][..], &[A, B], &[B, C], &[A, B, C]] {
        for silent_periods in 0..2 {
            let mut cluster = watching(haulout::proto::Rules::default(), &["a", "b", "c"]);
            cluster.drop_if(|packet| packet.from == C && !packet.is_stream);
            for from in [A, B] {
                cluster.reject(from, C);
            }
            cluster.run_for(millis(5));
            throttle(&mut cluster, throttled, silent_periods);
            cluster.no_hook();
            throttle(&mut cluster, throttled, 20);
            no_crash(&cluster).unwrap();
            assert_eq!(cluster.members(A).len(), 3);
        }
    }
}

/// Goal: a crash is noticed at once from the moment at which children can have moved to the member.
#[test]
fn a_crash_just_after_a_join_is_noticed_at_once() {
    needs(Rule::FirstWatchersAreChosenAtOnce, |rules| {
        let mut cluster = watching(rules, &["a"]);
        cluster.add_node("b");
        cluster.expect(secs(4), "b is a member", |cluster| cluster.members(A).len() == 2);
        cluster.run_for(millis(50));
        cluster.crash(B);
        cluster.run_for(secs(1));
        (cluster.members(A).len() == 1).then_some(()).ok_or("the crash is unnoticed after a second".into())
    });
}
