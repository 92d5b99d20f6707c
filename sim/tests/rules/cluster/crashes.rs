//! What has to be seen before a member is taken for crashed: each sign alone has another explanation.

use haulout::Event;
use haulout::proto::Rule;
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Range};

use crate::support::*;

const D: NodeIdx = NodeIdx(3);

/// Nodes at rest that watch each other: watchers are chosen a moment after the members have changed.
fn watching(rules: haulout::proto::Rules, names: &[&str]) -> Cluster {
    let mut cluster = cluster(rules, names);
    cluster.run_for(SOON);
    cluster
}

/// Nobody was said to have crashed, for all live.
fn no_crash(cluster: &Cluster) -> Promise {
    let said =
        cluster.nodes().flat_map(|node| cluster.events(node).iter().map(move |(at, _, event)| (node, at, event)));
    let mut crashes = said.filter(|(.., event)| matches!(event, Event::MemberCrashed(_)));
    crashes.next().map_or(Ok(()), |(node, at, event)| Err(format!("{node} said at {at:?}: {event:?}")))
}

/// Nothing gets from one node to the other or back: streams seem to be refused, datagrams are lost.
fn reject_all(cluster: &mut Cluster, from: NodeIdx, to: NodeIdx) {
    cluster.cut_class(from, to, PacketClass::Datagrams);
    cluster.cut_class(to, from, PacketClass::Datagrams);
    cluster.reject(from, to);
}

/// Goal: a member behind a firewall is not taken for crashed.
/// Method: the firewall comes up, breaks every stream to one of three nodes and refuses new ones; datagrams pass.
#[test]
fn whoever_answers_has_not_crashed_though_its_port_refuses() {
    needs(Rule::CrashIsSilent, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c"]);
        [A, B].into_iter().for_each(|from| cluster.reject(from, C));
        cluster.run_for(secs(10));
        no_crash(&cluster)
    });
}

/// Goal: a process that is stopped is not taken for crashed.
/// Method: it is stopped for a second, which is too short for a suspicion to end, and meanwhile its streams break.
#[test]
fn whoever_listens_has_not_crashed_though_it_is_silent() {
    needs(Rule::CrashIsRefused, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c"]);
        cluster.pause(C);
        [A, B].into_iter().for_each(|other| cluster.reset_streams(other, C));
        cluster.run_for(secs(1));
        cluster.resume(C);
        cluster.run_for(secs(10));
        no_crash(&cluster)
    });
}

/// One of three nodes has a broken network of its own: whatever it dials seems to refuse, and no datagram gets through.
fn unwell(rules: haulout::proto::Rules) -> Promise {
    let mut cluster = watching(rules, &["a", "b", "c"]);
    [B, C].into_iter().for_each(|other| reject_all(&mut cluster, A, other));
    cluster.run_for(secs(2));
    no_crash(&cluster)
}

/// Goal: what one member sees alone is not believed.
#[test]
fn one_who_sees_a_crash_alone_is_not_believed() {
    needs(Rule::CrashHasTwoWitnesses, unwell);
}

/// Goal: a member that hears nothing from those it asks does not judge.
#[test]
fn one_who_reaches_nobody_accuses_nobody() {
    needs(Rule::UnwellAccusesNobody, unwell);
}

/// Goal: two members that share a broken network do not accuse those whom neither of them reaches.
/// Method: two of five nodes can't reach the other three. They reach each other, and see the same.
#[test]
fn two_who_reach_nobody_else_accuse_nobody() {
    needs(Rule::UnwellAccusesNobody, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c", "d", "e"]);
        for other in [C, D, NodeIdx(4)] {
            [A, B].into_iter().for_each(|from| reject_all(&mut cluster, from, other));
        }
        cluster.run_for(secs(2));
        no_crash(&cluster)
    });
}

/// Goal: two members behind the same broken line do not bring down one that the others reach.
/// Method: two of four nodes can't reach a third one. The fourth one can.
#[test]
fn whoever_is_reached_by_one_has_not_crashed() {
    needs(Rule::OneWhoReachesItSuffices, |rules| {
        let mut cluster = watching(rules, &["a", "b", "c", "d"]);
        [A, B].into_iter().for_each(|from| reject_all(&mut cluster, from, D));
        cluster.run_for(secs(2));
        no_crash(&cluster)
    });
}

/// Goal: the only one that reaches a member is waited for, so that a word that is lost or late brings down nobody. Method: three of five
/// nodes can't reach another one for 179 ms, and the fifth one needs 110 ms to find out that it can.
#[test]
fn the_only_one_who_reaches_a_member_is_heard() {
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

/// Goal: where nobody else can contradict, bad luck with a few answers is not enough. Method: streams between two nodes are refused and
/// three in ten datagrams are lost, so that in some looks no probe is answered. Both look.
#[test]
#[ignore = "slow"]
fn whoever_looks_at_a_node_has_not_crashed() {
    needs(Rule::WhoLooksLives, |rules| {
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
        if crashed == 0 { Ok(()) } else { Err(format!("{crashed} of 100 said that the other had crashed")) }
    });
}

/// Goal: nobody is taken for crashed who has just been heard. Method: a firewall between two nodes opens after the last probe of
/// their looks, and they start a child together.
#[test]
fn whoever_speaks_during_a_look_is_probed_again() {
    needs(Rule::WhoSpeaksIsProbed, |rules| {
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

/// Goal: a few that share a broken network do not, one after the other, replace all who could contradict them.
/// Method: four of ten nodes can't reach the other six for less than silence takes to judge. By chance two witnesses are on
/// their side for some; that all of the six are held for dead must not come of it.
#[test]
#[ignore = "slow"]
fn a_few_who_share_a_broken_network_do_not_bring_down_all_others() {
    needs(Rule::MostLiveToReplace, |rules| {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
        let mut worst = 0;
        for seed in 1..=10 {
            let options = Options { sabotage: rules, ..Options::seeded(seed) };
            let mut cluster = cluster_with(options, &names);
            cluster.run_for(SOON);
            let (few, others): (Vec<_>, Vec<_>) = cluster.nodes().partition(|node| node.0 < 4);
            for &from in &few {
                others.iter().for_each(|&other| reject_all(&mut cluster, from, other));
            }
            cluster.run_for(secs(1));
            let left = few.iter().map(|&node| cluster.members(node).len()).min().unwrap_or_default();
            worst = worst.max(names.len() - left);
        }
        if worst <= 4 { Ok(()) } else { Err(format!("{worst} of six were held for dead")) }
    });
}

/// Goal: a connection that was refused many seconds ago proves no crash.
#[test]
fn an_old_refusal_proves_no_crash() {
    scenario_needs(Rule::RefusalExpires, "stale-refusal");
}
