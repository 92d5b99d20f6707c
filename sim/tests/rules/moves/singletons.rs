//! Rules by which a singleton or a lister leaves a faulty host.

use haulout::proto::{Command, Rule, Rules};
use haulout::{ChildId, ChildSpec, Outcome};
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range};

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

/// Adds a node of version 1, and then the owner of this child with version 2. `prepare` runs before the second node starts.
fn deploy_onto_b(rules: Rules, child: &ChildSpec, prepare: impl Fn(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.set_version("1");
    add(&mut cluster, "a", 1, child);
    cluster.run_for(secs(10));
    cluster.set_version("2");
    prepare(&mut cluster);
    add(&mut cluster, "b", 60_000, child);
    cluster
}

/// Goal: the evidence that halts a rollout is current. Method: a periodic job fails on the new version for a minute.
#[test]
fn a_new_version_tries_again_what_it_has_declined() {
    needs(Rule::NewVersionsTryAgain, |rules| {
        let job = ChildSpec::raw("job", "haulout:singleton:job", "connects:attempts").unwrap();
        let mut cluster = deploy_onto_b(rules, &job, |cluster| cluster.children().lack(B, true));
        cluster.run_for(secs(60));
        assert_eq!(nodes_of(&cluster, job.id()), [A, B, A]);
        cluster.children().lack(B, false);
        cluster.run_for(secs(90));
        if runs_on(&cluster, "job", B) { Ok(()) } else { Err("it stays on the old version".into()) }
    });
}

/// Goal: an old node runs what the new version can't load, without a restart on the new one. Method: the load fails in `run` or in `init`.
#[test]
fn a_child_whose_state_a_new_version_cannot_read_falls_back() {
    use haulout_sim::children::{NEWER_SAVE, Start, UNREADABLE_SAVE};

    let in_run = |error: &str| Plan::ending(Range::millis(1, 1), Outcome::Error(error.into()));
    let in_init = Plan { start: Start::Fails(UNREADABLE_SAVE.into()), ..Plan::default() };
    for plan in [in_run(UNREADABLE_SAVE), in_run(NEWER_SAVE), in_init] {
        needs(Rule::UnreadableActorsFallBack, |rules| {
            let mut cluster = deploy_onto_b(rules, &spec("boot", ""), |_| {});
            cluster.run_for(secs(40));
            cluster.children().plan(plan.clone());
            let tenant = spec("tenant", "");
            cluster.ask_on_demand(A, tenant.clone(), secs(2));
            cluster.run_for(secs(1));
            let nodes = Vec::from_iter(cluster.journal().of(tenant.id()).map(|run| run.node).take(2));
            if nodes == [B, A] { Ok(()) } else { Err(format!("it ran on {nodes:?}")) }
        });
    }
}

/// Goal: a member that joins gets a child between two attempts, even if the second follows the first at once. A leave does not wait.
#[test]
fn a_join_waits_for_the_end_of_an_attempt_and_a_leave_does_not() {
    use haulout::proto::Progress;

    needs(Rule::MovesAwaitAttempts, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = ids_owned(&["a", "b"], "b", 1).remove(0);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.report_progress(A, &child(&id), Progress::Began);
        cluster.add_node("b");
        cluster.run_for(secs(600));
        if runs(&cluster, &id).len() > 1 {
            return Err("the child has moved during its attempt".into());
        }

        cluster.report_progress(A, &child(&id), Progress::Made);
        cluster.report_progress(A, &child(&id), Progress::Began);
        cluster.run_for(millis(100));
        assert!(runs_on(&cluster, &id, B));
        cluster.report_progress(B, &child(&id), Progress::Began);
        cluster.run_for(millis(100));
        let _ = cluster.leave(B);
        cluster.run_for(secs(1));
        assert!(runs_on(&cluster, &id, A));
        no_overlap(&cluster)
    });
}
