//! The rules that keep a node that is not let in from doing harm.

use haulout::proto::{Reply, Rule, Rules};
use haulout::{Standing, Unavailable};
use haulout_sim::journal::Run;
use haulout_sim::{FIRST_RELEASE, Firewall, NameService, NodeOptions, PacketClass};

use crate::support::*;

/// Goal: a node that its cluster refuses runs nothing. Method: one with the name of another cluster has the same seeds and the
/// same start-up child.
#[test]
fn whoever_is_refused_begins_no_cluster() {
    needs(Rule::ShutOutWaits, |rules| {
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

/// Goal: a node whose datagrams are lost never becomes a member, since all would wait for its answers. Method: a newcomer with
/// a firewall that lets streams pass alone; meanwhile a child starts on a healthy member.
#[test]
fn whoever_is_not_heard_is_not_waited_for() {
    needs_one_of(Rule::DatagramsBeforeJoin, Rule::DiallersAreHeard, |rules| {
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

/// Goal: a node whom only answers reach becomes no member, since it would give all others up and run everything again. Method: it
/// comes to a cluster of the first release, and its datagrams come from another address than it says.
#[test]
fn whoever_hears_answers_alone_is_not_let_in() {
    needs(Rule::GreetedBeforeJoin, |rules| {
        let mut cluster = cluster(FIRST_RELEASE, &["a", "b", "c"]);
        run_child(&mut cluster, A, spec("seal", ""));
        cluster.deploy(rules);
        let options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        let newcomer = cluster.add_node_with("d", options);
        cluster.set_firewall(newcomer, Firewall { translated: true, ..Firewall::default() });
        cluster.run_for(secs(60));
        no_overlap(&cluster)
    });
}

/// Goal: a newcomer that has missed its seeds once tries them again before it begins alone, whatever the name service does.
/// Method: its first streams are refused, and only its first lookup is answered in time.
#[test]
fn seeds_are_visited_again_while_the_name_service_is_silent() {
    needs(Rule::KnownSeedsAreVisited, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        run_child(&mut cluster, A, spec("seal", ""));
        let options = NodeOptions { children: vec![spec("seal", "")], ..cluster.node_options() };
        let newcomer = cluster.add_node_with("c", options);
        [A, B].into_iter().for_each(|seed| cluster.reject(newcomer, seed));
        cluster.run_for(millis(20));
        cluster.set_name_service(newcomer, NameService { late: secs(20), ..NameService::default() });
        cluster.heal();
        cluster.run_for(secs(30));
        no_overlap(&cluster)
    });
}

/// Goal: a node whose seeds are all of the other IP version begins no cluster, and says why. Method: its seeds are its own address and
/// two of IPv6, for longer than it waits for names.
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
        assert!(matches!(cluster.standing(newcomer), Standing::OtherIpVersion { .. }));
        let start = cluster.start(newcomer, spec("other", ""));
        assert!(matches!(cluster.wait(start), Reply::Unavailable(Unavailable::OtherIpVersion)));
        Ok(())
    });
}

/// Goal: addresses of the other version do no harm beside usable ones, even if those come later. Method: the seeds have both, and the
/// usable name of the other node resolves only after a minute.
#[test]
fn a_node_joins_as_soon_as_a_seed_has_a_usable_address() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    let mut options = cluster.node_options();
    options.config.seeds = ["10.0.0.1:7946", "[fd00::1]:7946"].map(String::from).into();
    let newcomer = cluster.add_node_with("b", options);
    let missing_until = cluster.now() + secs(60);
    cluster.set_name_service(newcomer, NameService { missing_until, missing: vec![0], ..NameService::default() });
    cluster.run_for(secs(59));
    assert!(matches!(cluster.standing(newcomer), Standing::OtherIpVersion { .. }));
    cluster.run_for(secs(3));
    assert_eq!(*cluster.standing(newcomer), Standing::Member);
}
