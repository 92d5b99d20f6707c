//! Scopes share nodes, packets and connections, and nothing else.

use haulout::Kind;
use haulout::proto::{Command, Rule, Rules, ScopeId, ScopeSetup};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, NodeOptions, Options};

use crate::support::*;

#[track_caller]
fn start_in(cluster: &mut Cluster, scope: ScopeId, id: &str, args: &'static str) {
    let start = cluster.send(A, Command::Start { scope, spec: spec(id, args), replicated: 0 });
    accepted(cluster, start);
}

/// Goal: a message about one scope is never applied to another. Method: the same id is started in two scopes at once. The node's first
/// packets are lost, so it repeats both Asks, with their specs, in one packet. The spec of the second scope, which has had a child before,
/// looks newer.
#[test]
fn scopes_are_named() {
    needs(Rule::ScopesAreNamed, |rules| {
        let options = Options { sabotage: rules, scopes: vec!["second".into()], ..Options::default() };
        let mut cluster = cluster_with(options, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        let homes: Vec<_> = cluster.scopes().into_iter().zip(["mine", "theirs"]).collect();
        start_in(&mut cluster, homes[1].0, "earlier", "");
        cluster.try_converge(RECOVERY)?;
        cluster.drop_if(|packet| packet.from == A);
        for &(scope, args) in homes.iter() {
            start_in(&mut cluster, scope, &id, args);
        }
        cluster.run_for(millis(1));
        cluster.no_hook();
        cluster.try_converge(RECOVERY)?;
        let id = child(&id);
        let alive = cluster.journal().alive().filter(|run| run.id == id).map(|run| (run.scope, &run.spec.args[..]));
        let alive: Vec<_> = alive.collect();
        let expected: Vec<_> = homes.iter().map(|&(scope, args)| (scope, args.as_bytes())).collect();
        if alive == expected { Ok(()) } else { Err(format!("{alive:?} instead of {expected:?}")) }
    });
}

/// Adds a node that places no children until there are three members.
fn add_one_of_three(cluster: &mut Cluster, name: &str) {
    let options = NodeOptions { joins: false, ..cluster.node_options() };
    let node = cluster.add_node_with(name, options);
    let setup = ScopeSetup {
        name: cluster.options().scope.clone(),
        kinds: vec![Kind::new("kind").expect("a kind")],
        weight: 100,
        labels: Vec::new(),
        version: String::new(),
        children: vec![spec("seal", "")],
        types: Vec::new(),
        on_demand_max: Vec::new(),
        actors: Vec::new(),
        skipping_kinds: Vec::new(),
        has_quarantine: true,
        may_be_reserve: true,
        has_shedding: true,
        load_min: None,
        members_min: 3,
    };
    let _ = cluster.send(node, Command::JoinScope(setup));
}

/// Goal: the first node does not run all children while it waits for the others. Afterwards the number of members does not matter. Method:
/// three nodes start ten seconds apart, then two of them crash.
#[test]
fn the_first_child_waits_for_the_members_that_were_asked_for() {
    needs(Rule::MembersAreAwaited, |rules: Rules| {
        let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
        for name in ["a", "b"] {
            add_one_of_three(&mut cluster, name);
            cluster.run_for(secs(10));
        }
        if !runs(&cluster, "seal").is_empty() {
            return Err("the child ran before the third member had come".into());
        }
        add_one_of_three(&mut cluster, "c");
        cluster.run_for(secs(5));
        runs_once(&mut cluster, "seal", "")?;
        let runner = runs(&cluster, "seal")[0].node;
        let bystander = if runner == A { B } else { A };
        cluster.crash(runner);
        cluster.crash(bystander);
        cluster.run_for(secs(30));
        match runs(&cluster, "seal").iter().any(Run::is_running) {
            true => Ok(()),
            false => Err("the last member does not run the child, because others are gone".into()),
        }
    });
}
