//! Rules that keep a node that was not admitted from doing harm.

use std::assert_matches;

use haulout::proto::{Reply, Rule, Rules};
use haulout::{Standing, Unavailable};
use haulout_sim::journal::Run;
use haulout_sim::{NameService, NodeOptions, PacketClass, STORE};

use crate::support::*;

/// Goal: a node that the cluster refuses runs nothing. Method: a node with another cluster name has the same seeds and the same start-up
/// child.
#[test]
fn a_refused_node_does_not_form_its_own_cluster() {
    needs(Rule::RefusedNodeFormsNoCluster, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let mut options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        options.config.cluster = "another".into();
        let stranger = cluster.add_node_with("c", options);
        cluster.run_for(secs(30));
        match runs(&cluster, "seal").iter().filter(|run| run.node == stranger).count() {
            0 => Ok(()),
            count => Err(format!("the child ran {count} times on a node of another cluster, too")),
        }
    });
}

/// Goal: a node without seeds starts although another service has the address of its dead predecessor. Method: the only node restarts in
/// another cluster and without the store.
#[test]
fn a_refusal_ends_with_the_session_of_its_address() {
    needs(Rule::RefusalsEndWithSessions, |rules| {
        let mut cluster = cluster(rules, &[]);
        cluster.use_store(Some(STORE));
        let mut options = cluster.node_options();
        options.config.seeds.clear();
        cluster.add_node_with("a", options.clone());
        cluster.converge(RECOVERY);
        cluster.crash(A);
        cluster.use_store_on("a", None);
        cluster.node_options_mut(A).config.cluster = "another".into();
        cluster.restart(A);

        let next = cluster.add_node_with("b", options);
        cluster.run_for(secs(5));
        assert_matches!(cluster.node(next).unwrap().standing(), Standing::Refused { .. });
        cluster.run_for(secs(20));
        match cluster.node(next).unwrap().standing() {
            Standing::Alone => Ok(()),
            other => Err(format!("the next node is {other:?}")),
        }
    });
}

/// Goal: nor does a refused node form a cluster when its later visits are cut off before the reply.
#[test]
fn a_broken_connection_does_not_end_a_refusal() {
    scenario_needs(Rule::RefusalOutlastsResets, "resets-hide-a-refusal");
}

/// Goal: four nodes that start together form one cluster, although at first only two pairs succeed in joining each other.
#[test]
fn a_node_with_a_member_still_waits_for_a_seed_that_has_accepted_it() {
    scenario_needs(Rule::AcceptingSeedsAreAwaited, "resets-split-a-cold-start");
}

/// Goal: with a store, a call through a new node succeeds although the only other node has left before either had settled.
#[test]
fn a_seed_that_has_left_is_not_awaited() {
    scenario_needs(Rule::GoneSeedsAreNotAwaited, "store-only-member-leaves-during-a-cold-start");
}

/// Goal: the exclusive children of a node that is back at once do not wait for pulls. Method: two nodes of a large cluster restart.
#[test]
fn a_quick_restart_delays_no_exclusive_child() {
    assert_holds(|rules| run_scenario("node-restarts-at-once-in-a-large-cluster", rules));
}

/// Goal: a node whose datagrams are lost never becomes a member, because all members would wait for its answers. Method: a new node is
/// behind a firewall that passes only TCP, while a child starts on a healthy member.
#[test]
fn a_node_without_udp_delays_no_start() {
    needs(Rule::DatagramsBeforeJoin, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let newcomer = cluster.add_node("c");
        for other in [A, B] {
            cluster.cut_class(newcomer, other, PacketClass::Datagrams);
            cluster.cut_class(other, newcomer, PacketClass::Datagrams);
        }
        cluster.run_for(secs(2));
        let start = cluster.start(A, spec("seal", ""));
        accepted(&mut cluster, start);
        match cluster.run_until(SOON, |cluster| cluster.journal().of(&child("seal")).any(Run::is_running)) {
            true => Ok(()),
            false => Err("the child has not started after a second".into()),
        }
    });
}

/// Goal: a new node that failed to reach its seeds retries before it settles alone, whatever DNS does. Method: its first connections are
/// refused, and only its first lookup is answered in time.
#[test]
fn seeds_are_retried_while_dns_does_not_answer() {
    needs(Rule::KnownSeedsAreVisited, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let mut options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        options.config.begin_alone = true;
        let newcomer = cluster.add_node_with("c", options);
        for seed in [A, B] {
            cluster.reject(newcomer, seed);
        }
        cluster.run_for(millis(20));
        cluster.set_name_service(newcomer, NameService { late: secs(20), ..NameService::default() });
        cluster.heal();
        cluster.run_for(secs(30));
        no_overlap(&cluster)
    });
}

/// Goal: a node whose seeds all have the other IP version forms no cluster, and reports why. Method: its seeds are its own address and two
/// IPv6 addresses, for longer than it waits for DNS.
#[test]
fn a_node_that_can_use_no_seed_runs_nothing() {
    needs(Rule::UnusableSeedsAreAwaited, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let mut options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        options.config.seeds = ["10.0.0.3:7946", "[fd00::1]:7946", "[fd00::2]:7946"].map(String::from).into();
        let newcomer = cluster.add_node_with("c", options);
        cluster.run_for(secs(60));
        no_overlap(&cluster)?;
        assert_matches!(cluster.standing(newcomer), Standing::OtherIpVersion { .. });
        let start = cluster.start(newcomer, spec("other", ""));
        assert_matches!(cluster.wait(start), Reply::Unavailable(Unavailable::OtherIpVersion));
        Ok(())
    });
}

/// Goal: a node whose seeds do not resolve forms no cluster, names a seed, and joins when that resolves.
#[test]
fn a_node_whose_seeds_do_not_resolve_runs_nothing() {
    needs(Rule::UnresolvedSeedsAreAwaited, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        let names = NameService { missing_until: cluster.now() + secs(90), ..NameService::default() };
        let newcomer = cluster.add_node_with("c", options);
        cluster.crash(newcomer);
        cluster.set_name_service(newcomer, names);
        cluster.restart(newcomer);
        cluster.run_for(secs(70));
        no_overlap(&cluster)?;
        let start = cluster.start(newcomer, spec("other", ""));
        let reply = cluster.wait(start);
        assert_matches!(reply, Reply::Unavailable(Unavailable::Unresolved { seed: "10.0.0.1:7946" }));
        cluster.run_for(secs(25));
        assert_eq!(*cluster.standing(newcomer), Standing::Member);
        Ok(())
    });
}

/// Goal: names that appear late lead to one cluster, although the nodes resolve them at different times.
#[test]
fn a_node_that_was_joined_waits_for_its_own_seeds() {
    scenario_needs(Rule::MembersAwaitTheirSeeds, "seeds-are-joined-before-they-resolve");
}

/// Goal: the error of a node with another node's name does not blame its key or its cluster name.
#[test]
fn a_node_with_a_name_in_use_says_so() {
    let mut cluster = cluster(Rules::default(), &["a", "b"]);
    let twin = cluster.add_node("a");
    cluster.run_for(secs(40));
    let start = cluster.start(twin, spec("other", ""));
    let reply = cluster.wait(start);
    assert_matches!(reply, Reply::Unavailable(Unavailable::Duplicate));
}

/// Goal: addresses of the other IP version do no harm next to usable ones, even if those resolve later. Method: the seeds have both
/// versions, and the usable name of the other node resolves only after a minute.
#[test]
fn a_node_joins_as_soon_as_a_seed_has_a_usable_address() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    let mut options = cluster.node_options();
    options.config.seeds = ["10.0.0.1:7946", "[fd00::1]:7946"].map(String::from).into();
    let newcomer = cluster.add_node_with("b", options);
    let missing_until = cluster.now() + secs(60);
    cluster.set_name_service(newcomer, NameService { missing_until, missing: vec![0], ..NameService::default() });
    cluster.run_for(secs(59));
    assert_matches!(cluster.standing(newcomer), Standing::OtherIpVersion { .. });
    cluster.run_for(secs(3));
    assert_eq!(*cluster.standing(newcomer), Standing::Member);
}

/// Goal: a node that is not among its seeds and reaches none of them runs nothing, says why, and joins when it can.
#[test]
fn a_node_that_is_no_seed_begins_no_cluster() {
    needs(Rule::OnlySeedsBeginClusters, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        let newcomer = cluster.add_node_with("c", options);
        cluster.cut(newcomer, A);
        cluster.cut(newcomer, B);
        cluster.run_for(secs(45));
        no_overlap(&cluster)?;
        let start = cluster.start(newcomer, spec("other", ""));
        assert_matches!(cluster.wait(start), Reply::Unavailable(Unavailable::Unanswered));
        cluster.heal();
        cluster.run_for(secs(15));
        assert_eq!(*cluster.standing(newcomer), Standing::Member);
        Ok(())
    });
}
