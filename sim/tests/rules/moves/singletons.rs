//! Rules by which a singleton or a lister leaves a faulty host.

use haulout::proto::{Command, Rule};
use haulout::{ChildId, ChildSpec};
use haulout_sim::{Cluster, NodeIdx, Options};

use crate::support::*;

const SCENARIO: &str = "singletons-meet-a-faulty-host";

/// Adds a node that lists this child, and that owns it if its weight is the highest.
fn add(cluster: &mut Cluster, name: &str, weight: u16, listed: &ChildSpec) -> NodeIdx {
    let mut options = cluster.node_options();
    options.children = vec![listed.clone()];
    options.kinds = vec![listed.spec().kind.to_string()];
    options.weight = weight;
    cluster.add_node_with(name, options)
}

fn nodes_of(cluster: &Cluster, id: &ChildId) -> Vec<NodeIdx> {
    let mut nodes: Vec<_> = cluster.journal().of(id).map(|run| run.node).collect();
    nodes.dedup();
    nodes
}

/// Goal: a singleton that is up and then fails moves, although no sibling shows that its kind works elsewhere.
#[test]
fn the_only_child_of_a_kind_leaves_a_faulty_host() {
    scenario_needs(Rule::LoneChildrenAreTried, SCENARIO);
}

/// Goal: a lister goes on to the third host if its listings fail on the first two.
#[test]
fn a_stalled_lister_finds_the_host_that_works() {
    needs(Rule::StalledChildrenMove, |rules| {
        let lister = ChildSpec::raw("feeds", "haulout:lister:feeds", "connects:attempts").unwrap();
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        for (node, name, weight) in [(A, "a", 60_000), (B, "b", 250), (C, "c", 1)] {
            cluster.children().lack(node, node != C);
            add(&mut cluster, name, weight, &lister);
        }
        cluster.run_for(secs(25));
        if runs_on(&cluster, "feeds", C) {
            Ok(())
        } else {
            Err(format!("it ran on {:?}", nodes_of(&cluster, lister.id())))
        }
    });
}

/// Goal: the evidence that halts a rollout lasts. Method: a staying singleton fails on a node of a new version, whose decline keeps it
/// from being the owner. Ten minutes later, the old node restarts the singleton.
#[test]
#[ignore = "slow"]
fn a_new_version_keeps_declining_what_it_cannot_test() {
    needs(Rule::DeclinesOutlastRollouts, |rules| {
        let job = ChildSpec::raw("job", "haulout:singleton:job", "connects:run").unwrap().staying().unwrap();
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        let restart = |cluster: &mut Cluster| {
            _ = cluster.send(A, Command::Restart { scope: cluster.scope(), id: child("job") });
        };
        cluster.set_version("1");
        add(&mut cluster, "a", 1, &job);
        cluster.run_for(secs(10));
        cluster.set_version("2");
        cluster.children().lack(B, true);
        add(&mut cluster, "b", 60_000, &job);
        cluster.run_for(secs(40));
        restart(&mut cluster);
        cluster.run_for(secs(600));
        assert_eq!(nodes_of(&cluster, job.id()), [A, B, A]);

        restart(&mut cluster);
        cluster.run_for(secs(10));
        let nodes = nodes_of(&cluster, job.id());
        if nodes == [A, B, A] { Ok(()) } else { Err(format!("it ran on {nodes:?}")) }
    });
}
