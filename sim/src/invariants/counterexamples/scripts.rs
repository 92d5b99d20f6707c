//! Invariants that no single rule upholds. A script continues a run that has passed, and spoils it in one of three ways: with a fault that
//! is not recorded and so excuses nothing, by leaving the cluster busy when it should be idle, or, as a last resort, by altering the record.

use std::time::Duration;

use haulout::proto::Command;
use haulout::proto::store::Operation;
use haulout::{ChildId, ChildInfo, ChildSpec};

use super::scenario;
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::invariants::nodes::resources::sizes_are_within;
use crate::invariants::{ALL, Evidence};
use crate::{Bounds, Cluster, NodeIdx, Treatment, Verdict, Violation};

/// Spoils a cluster, or the listing that it has agreed on.
type Script = fn(&mut Cluster, &mut Vec<ChildInfo>);

const A: NodeIdx = NodeIdx(0);
const B: NodeIdx = NodeIdx(1);
/// It runs `cache` in [`QUIET`].
const C: NodeIdx = NodeIdx(2);

const QUIET: &str = "quiet-cluster";
/// A runs the exclusive child `billing`.
const STORE: &str = "store-clock-of-another-node-jumps";

/// An invariant, a scenario, and what makes it fail afterwards.
pub(super) const SCRIPTS: &[(&str, &str, Script)] = &[
    // Faults that are not recorded.
    ("no-false-alarm", QUIET, |cluster, _| isolate(cluster, secs(10))),
    ("members-agree", QUIET, |cluster, _| isolate(cluster, secs(10))),
    ("overlaps-end", QUIET, |cluster, _| isolate(cluster, bounds(cluster).resolving + secs(10))),
    ("blocked-ways-are-real", QUIET, |cluster, _| lose_datagrams(cluster)),
    ("no-false-conflict", QUIET, |cluster, _| hide(cluster, share_an_address)),
    ("stop-budget", QUIET, |cluster, _| hide(cluster, pause_during_a_stop)),
    ("calls-end", QUIET, |cluster, _| hide(cluster, pause_a_caller)),
    ("locks-move", STORE, |cluster, _| delay_a_lock(cluster)),
    // A cluster that is not idle.
    ("states-agree", QUIET, |cluster, _| start(cluster, Duration::ZERO)),
    ("nothing-pending", QUIET, |cluster, _| begin_a_stop(cluster)),
    ("runs-once", QUIET, |cluster, _| start(cluster, secs(1))),
    ("rests", QUIET, |cluster, _| start(cluster, secs(1))),
    ("nothing-left-over", QUIET, |cluster, _| _ = cluster.terminate(A, "cache")),
    ("calls-are-answered", QUIET, |cluster, _| _ = cluster.terminate(A, "cache")),
    ("store-rests", STORE, |cluster, _| start(cluster, secs(1))),
    ("empty-slots-go", STORE, |cluster, _| keep_a_slot(cluster)),
    ("nothing-is-left", "store-fails-before-an-idle-stop", call_again),
    // An altered record.
    ("runs-are-asked-for", QUIET, |cluster, _| cluster.history_mut().calls.clear()),
    ("takers-ask-anew", QUIET, |cluster, _| take_over_a_terminated_child(cluster)),
    ("down-is-final", "node-is-paused-and-replaced", |cluster, _| cluster.history_mut().renewals.clear()),
    ("renewals-have-a-cause", QUIET, |cluster, _| renew_an_identity(cluster)),
    ("members-are-as-they-joined", QUIET, |cluster, _| join_with_other_weights(cluster)),
    ("sets-are-exact", "start-follows-a-terminate", |_, listing| listing.clear()),
    ("refusals-need-overload", QUIET, |cluster, _| refuse_a_call(cluster)),
    ("placement", QUIET, |cluster, listing| list_on_another_node(cluster, listing)),
    ("drains-name-what-stays", "operator-drains-a-node", |cluster, _| forget_what_stays(cluster)),
    // `violation` lowers the limits.
    ("limits-hold", QUIET, |cluster, _| start(cluster, secs(1))),
];

/// Goal: each invariant detects what its script does. Method: it must hold before the script, and not after it.
#[test]
fn the_other_invariants_detect_their_scripts() {
    let mut missed = Vec::new();
    for (invariant, name, script) in SCRIPTS {
        // The phases after the last event take most of the time, and only the idle one is needed here.
        let mut scenario = scenario(name);
        scenario.end.heal = false;
        let ran = scenario.run();
        assert_eq!(ran.verdict, Verdict::Passed, "{name}");
        let mut cluster = ran.cluster;
        cluster.run_for(bounds(&cluster).rest);
        let mut listing = cluster.listing(A).expect("a listing");
        assert_eq!(violation(invariant, &cluster, &listing), None, "before the script");
        script(&mut cluster, &mut listing);
        if violation(invariant, &cluster, &listing).is_none_or(|violation| violation.invariant != *invariant) {
            missed.push(invariant);
        }
    }
    assert!(missed.is_empty(), "these invariants hold after their scripts: {missed:?}");
}

/// Checks one invariant, as at the end of a run that has converged on this listing.
fn violation(name: &str, cluster: &Cluster, listing: &[ChildInfo]) -> Option<Violation> {
    let view = &View::of(cluster, cluster.scope());
    let bounds = &bounds(cluster);
    let core = &cluster.up();
    let evidence = Evidence { view, bounds, startup: &[], core, converged: Some(listing) };
    if name == "limits-hold" {
        return sizes_are_within(&evidence, |size| if size.name == "desired children" { Some(8) } else { size.max })
            .err();
    }
    let invariant = ALL.iter().find(|invariant| invariant.name == name).expect("an invariant");
    (invariant.check)(&evidence).err()
}

fn bounds(cluster: &Cluster) -> Bounds {
    Bounds::new(&cluster.options().config, cluster.nodes().count(), cluster.options().link)
}

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn cache() -> ChildId {
    ChildId::new("cache").expect("an id")
}

/// Starts ten more children.
fn start(cluster: &mut Cluster, then: Duration) {
    for number in 0..10 {
        let _ = cluster.start(A, ChildSpec::raw(format!("new-{number}"), "steady", Vec::new()).expect("a spec"));
    }
    cluster.run_for(then);
}

fn isolate(cluster: &mut Cluster, lasting: Duration) {
    cluster.drop_if(|packet| [packet.from, packet.to].contains(&C));
    cluster.run_for(lasting);
}

fn lose_datagrams(cluster: &mut Cluster) {
    cluster.drop_if(|packet| !packet.is_stream && (packet.from, packet.to) == (A, B));
    cluster.run_for(secs(30));
}

/// Removes the faults of a script from the history.
fn hide(cluster: &mut Cluster, script: fn(&mut Cluster)) {
    script(cluster);
    cluster.history_mut().faults.clear();
}

fn share_an_address(cluster: &mut Cluster) {
    cluster.add_twin(C);
    cluster.run_for(secs(20));
}

fn begin_a_stop(cluster: &mut Cluster) {
    let terminate = cluster.terminate(A, "cache");
    cluster.wait(terminate);
    cluster.run_for(Duration::from_millis(100));
}

fn pause_during_a_stop(cluster: &mut Cluster) {
    begin_a_stop(cluster);
    cluster.pause(C);
    cluster.run_for(secs(10));
}

fn pause_a_caller(cluster: &mut Cluster) {
    cluster.ask(A, cluster.scope(), &cache(), secs(1));
    cluster.pause(A);
    cluster.run_for(secs(2));
}

fn refuse_a_call(cluster: &mut Cluster) {
    cluster.ask(A, cluster.scope(), &cache(), secs(1));
    let now = cluster.now();
    let ask = cluster.asks_mut().last_mut().expect("a call");
    ask.ended = Some((now, Err(haulout::Undelivered::Overloaded.into())));
}

/// The child moves to B, whose renewals are slow.
fn delay_a_lock(cluster: &mut Cluster) {
    cluster.run_for(bounds(cluster).reach);
    cluster.on_store_message(|message| match message.operation {
        Operation::Renew(_) if message.node == B => Treatment::Delay(Duration::from_millis(600)),
        _ => Treatment::Pass,
    });
    let _ = cluster.leave(A);
    cluster.run_for(secs(10));
}

/// The child ends, and the release of its lock is lost.
fn keep_a_slot(cluster: &mut Cluster) {
    cluster.on_store_message(|message| match message.operation {
        Operation::Write { .. } | Operation::Read { .. } => Treatment::Pass,
        _ => Treatment::Drop,
    });
    let _ = cluster.terminate(A, "billing");
    cluster.run_for(secs(1));
}

/// An on-demand child is still there.
fn call_again(cluster: &mut Cluster, listing: &mut Vec<ChildInfo>) {
    let spec = ChildSpec::raw("cart", "steady", "saves idle:1s ").expect("a spec");
    cluster.ask_on_demand(A, spec, secs(1));
    cluster.run_for(Duration::from_millis(500));
    *listing = cluster.listing(A).expect("a listing");
}

/// The node of a child dies while that stops after a terminate, and B begins the next run.
fn take_over_a_terminated_child(cluster: &mut Cluster) {
    let last = cluster.journal().of(&cache()).last().cloned().expect("a run");
    begin_a_stop(cluster);
    cluster.crash(C);
    cluster.run_for(secs(1));
    let next = Run { node: B, instance: cluster.instance(B).expect("it is up"), began: cluster.now(), ..last };
    cluster.journal_mut().begin(next);
}

fn renew_an_identity(cluster: &mut Cluster) {
    let renewal = (cluster.now(), cluster.instance(A).expect("it is up"));
    cluster.history_mut().renewals.push(renewal);
}

fn join_with_other_weights(cluster: &mut Cluster) {
    for call in &mut cluster.history_mut().calls {
        if let Command::JoinScope(setup) = &mut call.command {
            setup.weight += 1;
        }
    }
}

fn list_on_another_node(cluster: &Cluster, listing: &mut [ChildInfo]) {
    for child in listing {
        child.node = Some(cluster.name(A).into());
    }
}

fn forget_what_stays(cluster: &mut Cluster) {
    let lists = cluster.operator.inspections.iter_mut().flat_map(|inspection| inspection.drained.values_mut());
    for stuck in lists {
        stuck.clear();
    }
}
