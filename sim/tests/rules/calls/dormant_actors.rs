//! Rules for the leave of a node that has more idle actors than it can stop in time.

use std::time::Duration;

use haulout::Shutdown;
use haulout::proto::{Command, Reply, Rule, Rules};
use haulout_sim::{Cluster, NodeOptions, Options, Request, SAVES, STORE};

use crate::support::*;

const NAMES: [&str; 2] = ["a", "b"];
/// Slow stops begin at a rate of 1,280 a second, so these take more than two seconds.
const ACTORS: usize = 3_000;
const STOP_TIME: Duration = millis(500);

/// Starts the actors on b, and calls the last one again when the others count as unused. Returns its id too.
fn with_one_in_use(rules: Rules) -> (Cluster, String) {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.use_store(Some(STORE));
    cluster.set_save_interval(None);
    cluster.set_idle_timeout(Some(secs(600)));
    cluster.children().plan(stopping_in(STOP_TIME));
    for name in NAMES {
        let labels = [("@actors".into(), "600s".into())].into();
        cluster.add_node_with(name, NodeOptions { labels, ..cluster.node_options() });
    }
    cluster.converge(RECOVERY);

    let mut ids = ids_owned(&NAMES, "b", ACTORS + 1);
    let used = ids.pop().expect("an id");
    for batch in ids.chunks(200) {
        for id in batch {
            call(&mut cluster, id);
        }
        cluster.run_for(millis(200));
    }
    cluster.run_for(secs(7));
    call(&mut cluster, &used);
    cluster.run_for(secs(1));
    assert_eq!(cluster.journal().runs().len(), ACTORS + 1);
    (cluster, used)
}

fn call(cluster: &mut Cluster, id: &str) {
    // A leave reports children as stuck a second after this timeout.
    let shutdown = Shutdown::Timeout(STOP_TIME + millis(100));
    cluster.ask_on_demand(A, spec(id, SAVES).shutdown(shutdown), secs(5));
}

fn leave(cluster: &mut Cluster, timeout: Duration) -> Request {
    cluster.send(B, Command::Leave { timeout })
}

/// Goal: a process that is killed in a long leave has no actor in use.
#[test]
fn an_actor_in_use_moves_before_the_unused_ones_have_stopped() {
    needs(Rule::UsedActorsMoveFirst, |rules| {
        let (mut cluster, used) = with_one_in_use(rules);
        let _ = leave(&mut cluster, secs(10));
        cluster.run_for(2 * STOP_TIME);
        if runs_on(&cluster, &used, A) { Ok(()) } else { Err("it has not moved".into()) }
    });
}

/// Goal: the timeout of a leave neither starts unused actors again nor makes the leave fail.
#[test]
fn unused_actors_become_dormant_after_the_timeout_of_a_leave() {
    needs(Rule::LateLeavesKeepActorsDormant, |rules| {
        let (mut cluster, used) = with_one_in_use(rules);
        let request = leave(&mut cluster, millis(100));
        cluster.run_for(secs(15));
        let reply = cluster.reply(request);
        assert!(matches!(reply, Some(Reply::Left(Ok(())))), "{reply:?}");
        assert!(runs_on(&cluster, &used, A));
        let started_again = cluster.journal().runs().len() - (ACTORS + 1);
        if started_again == 1 { Ok(()) } else { Err(format!("{started_again} actors have started again")) }
    });
}
