//! A node that was not admitted runs nothing and takes over nothing: it was refused, its datagrams are blocked, or DNS is slow.

use std::assert_matches;

use haulout::{Config, Event, Security, Standing};
use haulout_sim::journal::Run;
use haulout_sim::{
    Cluster, Firewall, Link, NameService, NodeIdx, NodeOptions, Options, PacketClass, Range, for_each_seed,
};

use crate::input::security::ring;
use crate::support::*;

/// The fault of a new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrong {
    Cluster,
    Key,
    TakenName,
    /// Its outgoing datagrams, its incoming datagrams or both are lost.
    Datagrams {
        out: bool,
        back: bool,
    },
    /// DNS answers late, and first reports that the names do not exist.
    Names,
}

const WRONGS: [Wrong; 7] = [
    Wrong::Cluster,
    Wrong::Key,
    Wrong::TakenName,
    Wrong::Datagrams { out: true, back: false },
    Wrong::Datagrams { out: false, back: true },
    Wrong::Datagrams { out: true, back: true },
    Wrong::Names,
];

fn keyed(seed: u64) -> Options {
    let security = Security::Keyring { keys: ring(&[7]), file: None, env: None };
    Options { config: Config { security, ..Config::default() }, ..Options::seeded(seed) }
}

/// Adds a node with this fault. It has the same start-up children as the others.
fn newcomer(cluster: &mut Cluster, wrong: Wrong, children: &[String]) -> NodeIdx {
    let mut options = NodeOptions { children: children.iter().map(|id| spec(id)).collect(), ..cluster.node_options() };
    let mut name = "newcomer";
    match wrong {
        Wrong::Cluster => options.config.cluster = "another".into(),
        Wrong::Key => options.config.security = Security::Keyring { keys: ring(&[9]), file: None, env: None },
        Wrong::TakenName => name = "d",
        Wrong::Datagrams { .. } | Wrong::Names => {}
    }
    let others = cluster.up();
    let node = cluster.add_node_with(name, options);
    for other in others {
        match wrong {
            Wrong::Datagrams { out, back } => {
                out.then(|| cluster.cut_class(node, other, PacketClass::Datagrams));
                back.then(|| cluster.cut_class(other, node, PacketClass::Datagrams));
            }
            Wrong::Names => {
                let missing_until = cluster.now() + secs(cluster.options().seed % 15);
                let late = secs(cluster.options().seed % 9);
                cluster.set_name_service(node, NameService { late, missing_until, ..NameService::default() });
            }
            Wrong::Cluster | Wrong::Key | Wrong::TakenName => {}
        }
    }
    node
}

fn standings(cluster: &Cluster, node: NodeIdx) -> Vec<Standing> {
    let standing = |event: &Event| match event {
        Event::Standing(standing) => Some(standing.clone()),
        _ => None,
    };
    cluster.events(node).iter().filter_map(|(.., event)| standing(event)).collect()
}

/// Goal: a node that is not admitted runs nothing, disturbs no member and reports why. A node that only had to wait for DNS becomes a
/// member. Method: a node with each fault in turn joins a cluster with children, sometimes while a member restarts. The test checks the
/// journal.
#[test]
fn a_node_that_is_not_admitted_runs_nothing_and_takes_over_nothing() {
    for_each_seed(0..=69, |seed| {
        let wrong = WRONGS[seed as usize % WRONGS.len()];
        let mut cluster = cluster_with(keyed(seed), 4);
        let wanted = start_many(&mut cluster, 12);
        let before = cluster.journal().runs().len();
        let newcomer = newcomer(&mut cluster, wrong, &wanted);
        if seed % 3 == 0 {
            cluster.run_for(millis(100 * seed));
            cluster.crash(C);
            cluster.run_for(secs(1));
            cluster.restart(C);
        }
        cluster.run_for(secs(40));
        let runs = cluster.journal().runs()[before..].iter();
        let on_newcomer = runs.clone().filter(|run| run.node == newcomer).count();
        let standings = standings(&cluster, newcomer);
        let last = standings.last().expect("it has reported a standing");
        assert_eq!(cluster.standing(newcomer), last, "seed {seed}: the node reports the same standing as its scopes");
        match wrong {
            Wrong::Names => assert_eq!(*last, Standing::Member, "seed {seed}"),
            Wrong::Datagrams { .. } => assert_matches!(last, Standing::Unheard { .. }, "seed {seed}: {standings:?}"),
            _ => assert_matches!(last, Standing::Refused { .. }, "seed {seed}: {standings:?}"),
        }
        if wrong != Wrong::Names {
            assert_eq!(on_newcomer, 0, "seed {seed}: {wrong:?} ran children");
            assert!(!standings.contains(&Standing::Alone), "seed {seed}: {standings:?}");
        }
        assert_eq!(cluster.journal().overlaps(), [], "seed {seed}: {wrong:?} duplicated children");
        if seed % 3 != 0 && wrong != Wrong::Names {
            let disturbed: Vec<&Run> = runs.collect();
            assert!(disturbed.is_empty(), "seed {seed}: {wrong:?} restarted these: {disturbed:?}");
        }
    });
}

/// Goal: a node joins without a restart once its fault is repaired. Method: its UDP port is opened after a while.
#[test]
fn a_node_joins_once_its_datagrams_pass() {
    for wrong in &WRONGS[3..6] {
        let mut cluster = cluster_with(keyed(3), 3);
        let wanted = start_many(&mut cluster, 12);
        let newcomer = newcomer(&mut cluster, *wrong, &wanted);
        cluster.run_for(secs(20));
        cluster.heal();
        converge_to(&mut cluster, RECOVERY, &wanted);
        assert_eq!(standings(&cluster, newcomer).last(), Some(&Standing::Member));
        assert_eq!(cluster.journal().overlaps(), []);
    }
}

/// Goal: a node that can't receive unsolicited datagrams runs nothing, reports why and is not a member, and starts do not wait for it. It
/// joins once it is reachable. Method: clusters of one to eight nodes, and both kinds of firewall. With a single member, only one kind can
/// be detected.
#[test]
fn an_unreachable_node_stays_out_until_it_can_be_reached() {
    for_each_seed(0..=15, |seed| {
        let nodes = 1 + seed as usize / 2 % 8;
        let unasked = seed % 2 == 0 && nodes > 1;
        let mut cluster = cluster_with(keyed(seed), nodes);
        let mut wanted = start_many(&mut cluster, 12);
        let before = cluster.journal().runs().len();
        let children = wanted.iter().map(|id| spec(id)).collect();
        let newcomer = cluster.add_node_with("newcomer", NodeOptions { children, ..cluster.node_options() });
        cluster.set_firewall(newcomer, Firewall { unasked, translated: !unasked, ..Firewall::default() });
        cluster.run_for(millis(seed * 50));
        wanted.push("meanwhile".into());
        start(&mut cluster, A, spec("meanwhile"));
        let runs = |cluster: &mut Cluster| cluster.journal().of(&id("meanwhile")).any(Run::is_running);
        assert!(cluster.run_until(secs(1), runs), "seed {seed}: a child waits for the newcomer");
        cluster.run_for(secs(40));
        let reported = standings(&cluster, newcomer);
        assert_matches!(reported[..], [Standing::Unheard { .. }], "seed {seed}: {reported:?}");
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

/// Goal: slow DNS does not split a cluster. Method: four nodes start together, and the seed names resolve at a different time for each.
#[test]
fn nodes_whose_names_resolve_late_start_as_one_cluster() {
    for_each_seed(0..=39, |seed| {
        let mut cluster = Cluster::new(Options::seeded(seed));
        let children = ids(8);
        for number in 0..4 {
            let options =
                NodeOptions { children: children.iter().map(|id| spec(id)).collect(), ..cluster.node_options() };
            let node = cluster.add_node_with(&name(number), options);
            let random = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(16 * number as u32);
            let missing_until = cluster.now() + millis(random % 12_000);
            let late = millis(random >> 8 & 0xFFF);
            cluster.set_name_service(node, NameService { late, missing_until, ..NameService::default() });
        }
        converge_to(&mut cluster, RECOVERY, &children);
        assert_eq!(cluster.journal().overlaps(), [], "seed {seed}");
    });
}

/// Goal: when a whole service restarts and DNS is slow, no child starts twice. Method: eight nodes whose names all resolve after six
/// seconds, on links so slow that some nodes meet before others.
#[test]
fn nodes_whose_names_all_come_late_know_each_other_before_anything_runs() {
    for_each_seed(0..=39, |seed| {
        let link = Link { delay: Range::millis(1, 40), tail: 0.2, ..Link::default() };
        let mut cluster = Cluster::new(Options { link, ..Options::seeded(seed) });
        let children = ids(8);
        let missing_until = cluster.now() + millis(6_000);
        for number in 0..8 {
            let options =
                NodeOptions { children: children.iter().map(|id| spec(id)).collect(), ..cluster.node_options() };
            let node = cluster.add_node_with(&name(number), options);
            cluster.set_name_service(node, NameService { missing_until, ..NameService::default() });
        }
        converge_to(&mut cluster, RECOVERY, &children);
        assert_eq!(cluster.journal().overlaps(), [], "seed {seed}");
    });
}
