//! Rules for the actors that stay on a node which does not own them, until they are used or that node has left.

use std::time::Duration;

use haulout::proto::{Command, Rule, Rules};
use haulout::{ChildSpec, StartReason};
use haulout_sim::{Cluster, NodeOptions, Options, Passage, Range, SAVES, STORE, StorePath};

use crate::support::*;

const NAMES: [&str; 2] = ["a", "b"];
/// After this time without a request, an actor counts as unused.
const UNUSED_AFTER: Duration = secs(6);

fn add_node(cluster: &mut Cluster, name: &str) {
    let labels = [("@actors".into(), "600s".into())].into();
    cluster.add_node_with(name, NodeOptions { labels, ..cluster.node_options() });
}

fn call(cluster: &mut Cluster, actor: ChildSpec) {
    cluster.ask_on_demand(A, actor, secs(5));
}

/// Starts so many actors on b, and waits until they count as unused. Returns their ids.
fn with_idle(rules: Rules, count: usize, actor: impl Fn(&str) -> ChildSpec) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.use_store(Some(STORE));
    cluster.set_save_interval(None);
    cluster.set_idle_timeout(Some(secs(600)));
    for name in NAMES {
        add_node(&mut cluster, name);
    }
    cluster.converge(RECOVERY);

    let ids = ids_owned(&NAMES, "b", count);
    for batch in ids.chunks(200) {
        for id in batch {
            call(&mut cluster, actor(id));
        }
        cluster.run_for(millis(200));
    }
    cluster.run_for(UNUSED_AFTER);
    assert_eq!(cluster.journal().runs().len(), count);
    (cluster, ids)
}

fn plain(id: &str) -> ChildSpec {
    spec(id, "")
}

/// Adds the node c, and returns those of the ids that it owns.
fn join_third(cluster: &mut Cluster, ids: &[String]) -> Vec<String> {
    add_node(cluster, "c");
    cluster.run_for(secs(3));
    let of_c = ids_owned(&["a", "b", "c"], "c", 4 * ids.len());
    ids.iter().filter(|id| of_c.contains(id)).cloned().collect()
}

fn idle_stops(cluster: &Cluster) -> usize {
    cluster.journal().runs().iter().filter(|run| run.signalled.is_some()).count()
}

/// Returns how long the leave of b takes.
fn leave(cluster: &mut Cluster) -> Duration {
    let began = cluster.now();
    let request = cluster.send(B, Command::Leave { timeout: secs(10) });
    accepted(cluster, request);
    cluster.now().since(began)
}

fn assert_all_answered(cluster: &Cluster) {
    let is_answered = |ask: &&haulout_sim::Ask| matches!(ask.ended, Some((_, Ok(_))));
    assert_eq!(cluster.asks().iter().filter(is_answered).count(), cluster.asks().len());
}

#[test]
fn a_join_and_a_leave_stop_no_parked_actor() {
    assert_holds(|rules| {
        let (mut cluster, ids) = with_idle(rules, 300, plain);
        join_third(&mut cluster, &ids);
        if idle_stops(&cluster) > 0 {
            return Err("the join has stopped actors".into());
        }

        leave(&mut cluster);
        let left = cluster.now();
        let first_end = cluster.journal().runs().iter().map(|run| run.ended).min().flatten();
        assert!(first_end.is_some_and(|ended| left.since(ended) < millis(5)), "they end with their node");
        cluster.run_for(secs(2));
        assert_eq!(cluster.journal().runs().len(), ids.len(), "they are dormant");

        // The other nodes do not take the claims that were left for a crash.
        call(&mut cluster, plain(&ids[0]));
        cluster.run_for(millis(100));
        assert_eq!(runs(&cluster, &ids[0])[1].reason, StartReason::Moved { from: "b".into() });
        Ok(())
    });
}

#[test]
fn a_parked_actor_moves_at_its_next_request() {
    needs(Rule::UsedActorsMove, |rules| {
        let (mut cluster, ids) = with_idle(rules, 30, plain);
        let of_c = join_third(&mut cluster, &ids);
        call(&mut cluster, plain(&of_c[0]));
        cluster.run_for(millis(200));
        assert_all_answered(&cluster);
        assert!(runs_on(&cluster, &of_c[1], B));
        if runs_on(&cluster, &of_c[0], C) { Ok(()) } else { Err("it has not moved".into()) }
    });
}

/// Goal: an operator gets an empty node. Method: the join has parked a part of the actors before the drain.
#[test]
fn a_drained_node_keeps_no_parked_actor() {
    let (mut cluster, ids) = with_idle(Rules::default(), 300, plain);
    join_third(&mut cluster, &ids);
    let _ = cluster.send(B, Command::Drain { is_drained: true });
    cluster.run_for(secs(2));
    assert!(!cluster.journal().runs().iter().any(|run| run.is_alive()));
}

/// Goal: stages keep their order. Method: a join has parked actors of two stages before the leave.
#[test]
fn parked_actors_end_in_their_stage_of_a_leave() {
    let staged = |id: &str| plain(id).leave_stage(i8::from(id.ends_with('1'))).expect("a stage");
    let (mut cluster, ids) = with_idle(Rules::default(), 60, staged);
    join_third(&mut cluster, &ids);
    leave(&mut cluster);

    let of_stage = |stage| cluster.journal().runs().iter().filter(move |run| run.spec.leave_stage() == stage);
    let last_of_first = of_stage(0).map(|run| run.ended).max().flatten().expect("they have ended");
    let first_of_last = of_stage(1).map(|run| run.signalled).min().flatten().expect("they have ended");
    assert!(last_of_first < first_of_last);
}

/// Goal: the leave ends, and every call is answered. Method: each millisecond, a call comes for another actor. Each call
/// changes the claims, so the node may wait the whole second that it allows for the members to have its last writes.
#[test]
fn calls_to_parked_actors_do_not_prolong_a_leave() {
    needs(Rule::ParkedInboxesAreClosed, |rules| {
        let (mut cluster, ids) = with_idle(rules, 1_400, plain);
        let _ = cluster.send(B, Command::Leave { timeout: secs(10) });
        for id in &ids[..1_300] {
            call(&mut cluster, plain(id));
            cluster.run_for(millis(1));
        }
        if cluster.node(B).is_some() {
            return Err("b has not left".into());
        }
        cluster.run_for(secs(2));
        assert_all_answered(&cluster);
        Ok(())
    });
}

#[test]
fn an_exclusive_actor_ends_before_its_session() {
    scenario_needs(Rule::OnlyFinishedActorsAreParked, "exclusive-actors-are-idle-in-a-leave");
}

/// Goal: a deploy leaves no empty slots in the store. Method: these actors have loaded, and have never saved.
#[test]
fn an_actor_without_a_saved_state_is_stopped() {
    let (mut cluster, ids) = with_idle(Rules::default(), 30, |id| spec(id, SAVES));
    let of_c = join_third(&mut cluster, &ids);
    assert_eq!(idle_stops(&cluster), of_c.len());
}

/// Goal: idle actors still answer while they could not load elsewhere.
#[test]
fn parked_actors_answer_in_a_leave_while_the_store_is_away() {
    let (mut cluster, ids) = with_idle(Rules::default(), 3, plain);
    cluster.set_save_interval(Some(Range::fixed(secs(600))));
    cluster.set_store_path(B, StorePath::with(Passage::Cut, Passage::Cut));
    cluster.run_for(UNUSED_AFTER);
    let _ = cluster.send(B, Command::Leave { timeout: secs(30) });
    cluster.run_for(secs(3));
    call(&mut cluster, plain(&ids[0]));
    cluster.run_for(millis(100));
    assert_all_answered(&cluster);
    assert_eq!(cluster.asks().last().map(|ask| ask.taken[0].1), Some(runs_index(&cluster, &ids[0])));
    cluster.run_for(secs(10));
    assert!(cluster.node(B).is_none());
}

fn runs_index(cluster: &Cluster, id: &str) -> usize {
    cluster.journal().runs().iter().position(|run| run.id.as_bytes() == id.as_bytes()).expect("a run")
}
