//! Why there are extra start slots, and why retries get only a share of the others.

use std::time::Duration;

use haulout::ChildSpec;
use haulout::proto::wire::ScopeMessage;
use haulout::proto::{Command, Rule, Rules};
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range, Start, Treatment};

use crate::support::*;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Returns three nodes with four start slots each, and so eight more for each level of extra slots.
fn tight(rules: Rules) -> Cluster {
    let mut options = Options { sabotage: rules, ..Options::default() };
    options.config.limits.starting_max = 4;
    cluster_with(options, &NAMES)
}

fn needing(id: &str, needed: &str) -> ChildSpec {
    ChildSpec::raw(id, "kind", format!("needs:{needed}")).expect("a spec")
}

fn running(cluster: &Cluster) -> usize {
    cluster.journal().alive().filter(|run| run.is_running()).count()
}

/// A caller outside any `init` waits for a child.
fn call(cluster: &mut Cluster, node: NodeIdx, id: &str) {
    let _ = cluster.send(node, Command::Seek { scope: cluster.scope(), id: child(id), not: None });
}

fn all_run_within(cluster: &mut Cluster, count: usize, within: Duration) -> Guarantee {
    match cluster.run_until(within, |cluster| running(cluster) == count) {
        true => no_overlap(cluster),
        false => Err(format!("{} of {count} children run after {within:?}", running(cluster))),
    }
}

/// Goal: children that call a sibling in `init` do not keep it from starting, on their node or on another. Method: the node of a chain of
/// twelve and of its hundred callers crashes.
#[test]
fn a_called_child_starts_although_its_callers_hold_all_slots() {
    needs(Rule::CalledChildrenStart, |rules| {
        let mut cluster = tight(rules);
        let ids = ids_owned(&NAMES, "c", 112);
        run_child(&mut cluster, A, spec(&ids[0], ""));
        for (number, id) in ids.iter().enumerate().skip(1) {
            run_child(&mut cluster, A, needing(id, &ids[(number - 1).min(11)]));
        }
        cluster.run_for(SOON);
        cluster.crash(C);
        all_run_within(&mut cluster, ids.len(), secs(2))
    });
}

/// Goal: children that are called do not use up the extra slots that their own dependencies need. Method: 40 chains of three start in the
/// worst order on one node, while a user of another one calls the head of each.
#[test]
fn a_dependency_starts_although_its_callers_fill_the_reserve() {
    needs(Rule::DependenciesGoFirst, |rules| {
        let mut cluster = tight(rules);
        let ids = ids_owned(&NAMES, "a", 124);
        cluster.children().plan_args(b"slow", Plan { start_delay: Range::fixed(secs(4)), ..Plan::default() });
        let (slow, chains) = ids.split_at(4);
        let specs = chains.iter().enumerate().map(|(number, id)| match chains.get(number + 40) {
            Some(next) => needing(id, next),
            None => spec(id, ""),
        });
        for spec in slow.iter().map(|id| spec(id, "slow")).chain(specs) {
            let start = cluster.start(A, spec);
            accepted(&mut cluster, start);
        }
        for id in chains[..40].iter() {
            call(&mut cluster, B, id);
        }
        all_run_within(&mut cluster, chains.len(), SOON)
    });
}

/// Goal: extra slots are bounded, survive lost reminders, are not used by `wait_until_running`, and are freed. Method: 60 slow children
/// on one node are first awaited and then called from another, whose first reminders are lost.
#[test]
fn calls_from_outside_get_one_level_of_the_reserve() {
    let mut cluster = tight(Rules::default());
    let ids = ids_owned(&NAMES, "a", 60);
    cluster.children().plan(Plan { start_delay: Range::fixed(secs(2)), ..Plan::default() });
    for id in &ids {
        let start = cluster.start(B, spec(id, ""));
        accepted(&mut cluster, start);
        let _ = cluster.wait_until_running(B, id);
    }
    let starting = |cluster: &Cluster| cluster.journal().alive().filter(|run| !run.is_running()).count();
    cluster.run_for(millis(200));
    assert_eq!(starting(&cluster), 4);

    let is_reminder = |message: &ScopeMessage| matches!(message, ScopeMessage::Wanted(..));
    cluster.on_packet(move |packet| if has_message(packet, is_reminder) { Treatment::Drop } else { Treatment::Pass });
    for id in ids.iter() {
        call(&mut cluster, B, id);
    }
    cluster.run_for(millis(50));
    assert_eq!(starting(&cluster), 4);
    cluster.no_hook();
    let mut most = 0;
    cluster.expect(secs(12), "all run", |cluster| {
        most = most.max(starting(cluster));
        running(cluster) == ids.len()
    });
    assert_eq!(most, 4 + 8);
    assert_eq!(cluster.node(A).expect("it runs").measured().start_slots_taken, 0);
}

/// Goal: children that keep failing slowly do not delay a new child. Method: twenty of them on a single node.
#[test]
fn retries_leave_slots_to_first_attempts() {
    assert_holds(|rules| {
        let mut options = Options { sabotage: rules, ..Options::default() };
        options.config.limits.starting_max = 4;
        options.config.backoff_max = secs(2);
        let mut cluster = cluster_with(options, &["a"]);
        let failing =
            Plan { start_delay: Range::fixed(secs(3)), start: Start::Fails("timeout".into()), ..Plan::default() };
        cluster.children().plan_args(b"failing", failing);
        for number in 0..20 {
            let start = cluster.start(A, spec(&format!("failing-{number}"), "failing"));
            accepted(&mut cluster, start);
        }
        cluster.run_for(secs(40));
        let _ = cluster.start(A, spec("new", ""));
        all_run_within(&mut cluster, 1, millis(100))?;
        cluster.children().plan_args(b"failing", Plan::default());
        all_run_within(&mut cluster, 21, secs(10))
    });
}

/// Goal: the checker notices a called child that gets no start slot.
#[test]
fn a_sibling_that_gets_no_slot_breaks_an_invariant() {
    scenario_needs(Rule::CalledChildrenStart, "init-calls-a-sibling");
}
