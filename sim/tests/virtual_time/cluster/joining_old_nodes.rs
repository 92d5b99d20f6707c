//! Joining a cluster of 0.1.0 nodes, which do not call back. A reachable node joins at once, and a node that can't receive unsolicited
//! datagrams stays out.

use std::time::Duration;

use haulout::proto::{Rule, Rules};
use haulout::{Event, Standing};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, FIRST_RELEASE, Firewall, NodeIdx, NodeOptions, Options, for_each_seed};

use crate::cluster::joining::{keyed, standings};
use crate::support::*;

/// Returns a cluster of 0.1.0 nodes. Nodes that are added later use these rules.
fn old_cluster(options: Options, nodes: usize, rules: Rules) -> Cluster {
    let mut cluster = cluster_with(Options { sabotage: FIRST_RELEASE, ..options }, nodes);
    cluster.deploy(rules);
    cluster
}

fn newcomer(cluster: &mut Cluster, children: &[String], firewall: Firewall) -> NodeIdx {
    let children = children.iter().map(|id| spec(id)).collect();
    let node = cluster.add_node_with("newcomer", NodeOptions { children, ..cluster.node_options() });
    cluster.set_firewall(node, firewall);
    node
}

/// Goal: a node that can't receive unsolicited datagrams runs nothing, reports why and is not a member, and starts do not wait for it. It
/// joins once it is reachable. Method: clusters of one to eight nodes, and both kinds of firewall. With a single member, only one kind can
/// be detected.
#[test]
fn an_unreachable_node_stays_out_until_it_can_be_reached() {
    for_each_seed(0..=15, |seed| {
        let nodes = 1 + seed as usize / 2 % 8;
        let unasked = seed % 2 == 0 && nodes > 1;
        let mut cluster = old_cluster(keyed(seed), nodes, Rules::default());
        let mut wanted = start_many(&mut cluster, 12);
        let before = cluster.journal().runs().len();
        let newcomer =
            newcomer(&mut cluster, &wanted, Firewall { unasked, translated: !unasked, ..Firewall::default() });
        cluster.run_for(millis(seed * 50));
        wanted.push("meanwhile".into());
        start(&mut cluster, A, spec("meanwhile"));
        let runs = |cluster: &mut Cluster| cluster.journal().of(&id("meanwhile")).any(Run::is_running);
        assert!(cluster.run_until(secs(1), runs), "seed {seed}: a child waits for the newcomer");
        cluster.run_for(secs(40));
        let reported = standings(&cluster, newcomer);
        assert!(matches!(reported[..], [Standing::Unheard { .. }]), "seed {seed}: {reported:?}");
        assert_eq!(cluster.journal().runs().len(), before + 1, "seed {seed}: children moved or ran twice");
        for node in cluster.up() {
            let mut events = cluster.events(node).iter();
            let is_of_newcomer =
                |event: &Event| matches!(event, Event::MemberUp(member) if member.name.as_ref() == "newcomer");
            assert!(!events.any(|(.., event)| is_of_newcomer(event)), "seed {seed}: it is a member");
        }
        cluster.set_firewall(newcomer, Firewall::default());
        converge_to(&mut cluster, RECOVERY, &wanted);
        assert_eq!(standings(&cluster, newcomer).last(), Some(&Standing::Member));
        assert_no_overlap(&cluster);
    });
}

/// Returns how long a new node takes to settle in a cluster of 0.1.0 nodes.
fn time_to_settle(seed: u64, nodes: usize, rules: Rules) -> Duration {
    let mut cluster = old_cluster(keyed(seed), nodes, rules);
    let from = cluster.now();
    let newcomer = newcomer(&mut cluster, &[], Firewall::default());
    let has_settled =
        |cluster: &mut Cluster| cluster.events(newcomer).iter().any(|(.., event)| *event == Event::Settled);
    assert!(cluster.run_until(secs(10), has_settled), "seed {seed}: it has not settled");
    assert_eq!(cluster.events(newcomer).iter().filter(|(.., event)| *event == Event::Rejoined).count(), 0);
    cluster.now().since(from)
}

/// Goal: the reachability check barely delays a reachable node. Method: the same cluster with and without the rule.
#[test]
fn a_reachable_node_joins_at_once() {
    for_each_seed(0..=23, |seed| {
        let nodes = [1, 2, 3, 5, 9, 24][seed as usize % 6];
        let [with, without] = [Rules::default(), Rules::without(Rule::GreetedBeforeJoin)];
        let [with, without] = [with, without].map(|rules| time_to_settle(seed, nodes, rules));
        assert!(with <= without + millis(20), "seed {seed}: {with:?} instead of {without:?}");
    });
}
