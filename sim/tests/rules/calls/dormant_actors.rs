//! Rules for the leave of a node that has more idle actors than it can stop at once, and for the records that dormant ones leave.

use std::time::Duration;

use haulout::proto::{Command, Rule, Rules};
use haulout::{ChildSpec, Outcome, Shutdown};
use haulout_sim::{Cluster, NodeIdx, NodeOptions, Options, Passage, Plan, Range, Request, SAVES, STORE, StorePath};

use crate::support::*;

const NAMES: [&str; 2] = ["a", "b"];
/// Slow stops begin at a rate of 1,280 a second.
const STOP_TIME: Duration = millis(200);
/// After this time without a request, an actor counts as unused.
const UNUSED_AFTER: Duration = secs(6);

fn add_node(cluster: &mut Cluster, name: &str) {
    let labels = [("@actors".into(), "600s".into())].into();
    cluster.add_node_with(name, NodeOptions { labels, ..cluster.node_options() });
}

fn actor(id: &str, args: &'static str) -> ChildSpec {
    // A leave reports children as stuck a second after this timeout.
    spec(id, args).shutdown(Shutdown::Timeout(STOP_TIME + millis(100)))
}

fn call(cluster: &mut Cluster, actor: ChildSpec) {
    cluster.ask_on_demand(A, actor, secs(5));
    cluster.run_for(millis(200));
}

/// Starts so many actors on b, and waits until they count as unused. Returns the id of one more, which b would own.
fn with_unused(rules: Rules, count: usize) -> (Cluster, String) {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.use_store(Some(STORE));
    cluster.set_save_interval(None);
    cluster.set_idle_timeout(Some(secs(600)));
    cluster.children().plan(stopping_in(STOP_TIME));
    for name in NAMES {
        add_node(&mut cluster, name);
    }
    cluster.converge(RECOVERY);

    let mut ids = ids_owned(&NAMES, "b", count + 1);
    let spare = ids.pop().expect("an id");
    for batch in ids.chunks(200) {
        for id in batch {
            cluster.ask_on_demand(A, actor(id, SAVES), secs(5));
        }
        cluster.run_for(millis(200));
    }
    cluster.run_for(UNUSED_AFTER);
    assert_eq!(cluster.journal().runs().len(), count);
    (cluster, spare)
}

fn leave(cluster: &mut Cluster, timeout: Duration) -> Request {
    cluster.send(B, Command::Leave { timeout })
}

/// Goal: a process that is killed in a long leave has no actor in use.
#[test]
fn an_actor_in_use_moves_before_the_unused_ones_have_stopped() {
    let (mut cluster, used) = with_unused(Rules::default(), 800);
    call(&mut cluster, actor(&used, SAVES));
    let _ = leave(&mut cluster, secs(10));
    cluster.run_for(2 * STOP_TIME);
    assert!(runs_on(&cluster, &used, A));
}

/// Goal: the timeout of a leave neither starts unused actors again nor makes the leave fail. Method: their stops take longer than a
/// child may take before it counts as stuck.
#[test]
fn unused_actors_become_dormant_after_the_timeout_of_a_leave() {
    const UNUSED: usize = 2_200;
    needs(Rule::LateLeavesKeepActorsDormant, |rules| {
        let (mut cluster, used) = with_unused(rules, UNUSED);
        call(&mut cluster, actor(&used, SAVES));
        let request = leave(&mut cluster, millis(100));
        accepted(&mut cluster, request);
        cluster.run_for(secs(2));
        let started_again = cluster.journal().runs().len() - (UNUSED + 1);
        if started_again != 1 {
            return Err(format!("{started_again} actors have started again"));
        }
        assert!(runs_on(&cluster, &used, A));
        Ok(())
    });
}

/// Goal: the timeout of a leave holds in an outage. Method: every stop begins a save that hangs until the run is aborted.
#[test]
fn saves_that_hang_do_not_hold_up_the_stops_after_the_timeout_of_a_leave() {
    let (mut cluster, _) = with_unused(Rules::default(), 800);
    cluster.set_save_interval(Some(Range::fixed(secs(600))));
    cluster.set_store_path(B, StorePath::with(Passage::Cut, Passage::Cut));
    cluster.run_for(millis(100));
    let _ = leave(&mut cluster, millis(100));
    cluster.run_for(secs(1));
    let runs = cluster.journal().runs();
    assert_eq!(runs.iter().filter(|run| run.signalled.is_none()).count(), 0);
}

/// Goal: a node starts nothing after the timeout of its leave. Method: the last actor in the queue fails before its turn.
#[test]
fn an_actor_that_fails_after_the_timeout_of_a_leave_does_not_restart_there() {
    const FAILS: &str = "saves, and fails";
    let (mut cluster, id) = with_unused(Rules::default(), 800);
    let plan = Plan::ending(Range::fixed(UNUSED_AFTER + millis(500)), Outcome::Error("no".into()));
    cluster.children().plan_args(FAILS.as_bytes(), plan);
    call(&mut cluster, actor(&id, FAILS));
    cluster.run_for(UNUSED_AFTER);
    let request = leave(&mut cluster, millis(100));
    accepted(&mut cluster, request);
    let on_b = Vec::from_iter(runs(&cluster, &id).into_iter().filter(|run| run.node == B));
    assert_eq!(on_b.len(), 1);
    assert_eq!(on_b[0].signalled, None, "it has failed by itself");
}

/// Goal: a leave does not wait for its timeout. Method: a join has queued an actor in use, whose stage begins only after its turn.
#[test]
fn an_actor_that_a_join_has_queued_moves_in_its_stage_of_a_leave() {
    let (mut cluster, _) = with_unused(Rules::default(), 1_600);
    let names = ["a", "b", "c"];
    let of_b = ids_owned(&NAMES, "b", 1_700).split_off(1_600);
    let of_c = ids_owned(&names, "c", 2_000);
    let id = of_b.iter().find(|id| of_c.contains(id)).expect("an id that moves from b to c");
    call(&mut cluster, actor(id, SAVES).leave_stage(1).expect("a stage"));
    add_node(&mut cluster, "c");
    let has_stops = |cluster: &Cluster| cluster.journal().runs().iter().any(|run| run.signalled.is_some());
    cluster.expect(secs(3), "b stops its actors", |cluster| has_stops(cluster));

    let began = cluster.now();
    let request = leave(&mut cluster, secs(20));
    accepted(&mut cluster, request);
    assert!(cluster.now().since(began) < secs(5));
    assert!(runs_on(&cluster, id, C));
}

fn records(cluster: &Cluster, node: NodeIdx) -> u64 {
    let stats = cluster.node(node).and_then(|node| node.measured_scope(cluster.scope()));
    stats.expect("the node is in the scope").children_desired
}

/// Goal: deploys that come more often than the idle timeout do not keep dormant actors for ever. Method: their node crashes, and then
/// their next owner is replaced. The last one has them for a tenth of that timeout.
#[test]
fn an_actor_that_was_already_dormant_goes_before_its_idle_timeout() {
    needs(Rule::DormantActorsDoNotPileUp, |rules| {
        let (mut cluster, _) = with_unused(rules, 10);
        cluster.crash(B);
        cluster.run_for(secs(5));
        add_node(&mut cluster, "c");
        cluster.run_for(secs(3));
        cluster.crash(A);
        cluster.run_for(secs(20));
        assert_eq!(records(&cluster, C), 10);
        cluster.run_for(secs(40));
        if records(&cluster, C) == 0 { Ok(()) } else { Err("records are left".into()) }
    });
}

#[test]
fn the_records_of_a_kind_that_no_member_has_go_after_ten_minutes() {
    needs(Rule::RemovedKindsAreForgotten, |rules| {
        let (mut cluster, _) = with_unused(rules, 10);
        cluster.add_node_with("c", NodeOptions { kinds: vec!["other".into()], ..cluster.node_options() });
        cluster.run_for(secs(3));
        cluster.crash(A);
        cluster.crash(B);
        cluster.run_for(secs(590));
        assert_eq!(records(&cluster, C), 10);
        cluster.run_for(secs(40));
        if records(&cluster, C) == 0 { Ok(()) } else { Err("records are left".into()) }
    });
}

#[test]
fn a_dormant_actor_waits_for_room() {
    scenario_needs(Rule::DormantActorsWaitForRoom, "actors-wake-on-a-full-node");
}

#[test]
fn an_evicted_actor_stays_down_in_the_last_leave() {
    assert_holds(|rules| {
        let ran = read_scenario("actors-are-evicted-in-the-last-leave", rules).run();
        let runs = ran.cluster.journal().runs().len();
        if runs == 4 { Ok(()) } else { Err(format!("4 calls have caused {runs} runs")) }
    });
}
