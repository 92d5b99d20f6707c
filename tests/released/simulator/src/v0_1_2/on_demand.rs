//! On-demand children and streams, and the random runs with them and with an operator's plans.

use std::time::Duration;

use haulout::{ChildSpec, StopReason};
use haulout_sim::on_demand::{self, Faults, FirstCalls, Setup};
use haulout_sim::trace::TraceText;
use haulout_sim::{Cluster, NodeIdx, Options, StreamPlan, Subscription, Violation, plans};

use crate::secs;

fn cluster() -> (Cluster, NodeIdx, ChildSpec) {
    let mut cluster = Cluster::new(Options { kinds: vec!["room".into()], ..Options::seeded(7) });
    cluster.let_children_reply();
    cluster.set_idle_timeout(Some(secs(1)));
    cluster.set_on_demand_max(Some(10));
    cluster.set_reply_bytes(100);
    let [node, _] = ["n0", "n1"].map(|name| cluster.add_node(name));
    cluster.converge(secs(10));
    (cluster, node, ChildSpec::raw("a", "room", "").unwrap())
}

#[test]
fn a_call_starts_a_child_that_stops_when_it_is_idle() {
    let (mut cluster, node, spec) = cluster();
    let ask: usize = cluster.ask_on_demand(node, spec, secs(5)).unwrap();
    cluster.run_for(secs(10));
    assert!(matches!(cluster.asks()[ask].ended, Some((_, Ok(_)))));
    assert_eq!((cluster.stop_reason(0), cluster.call_state_len(node)), (Some(&StopReason::Idle), [0; 4]));
}

/// `StreamPlan` has only public fields, so it can't gain one.
#[test]
fn a_stream_follows_its_plan() {
    let (mut cluster, node, spec) = cluster();
    let plan = StreamPlan { items: 3, large_bytes: 10, is_finished: true, pause: Duration::ZERO, lifetime: secs(60) };
    let ask = cluster.subscribe(node, spec, secs(5), plan).unwrap();
    cluster.run_for(secs(5));
    let Subscription { plan, sent, received, ahead_bytes_max, ended, dropped, .. } =
        cluster.subscriptions()[&ask].clone();
    assert_eq!((plan.items, sent, received, dropped), (3, 3, vec![0, 1, 2], None));
    assert!(ahead_bytes_max < 1 << 20 && matches!(ended, Some((_, None))));
}

#[test]
fn first_calls_can_be_measured() {
    let FirstCalls { per_second, median, failed, packets_per_node, cpu_per_node, .. } =
        on_demand::first_calls(2, 10, 2);
    assert!(per_second > 0.0 && packets_per_node > 0.0 && failed == 0);
    let _: [Duration; 2] = [median, cpu_per_node];
}

/// What a seed generates may change, so the compiler checks these and nothing runs them.
#[test]
fn random_runs_have_their_types() {
    let _ = || {
        let on_demand::Ran { setup, cluster, violations, .. } = on_demand::run(1, Default::default(), TraceText::Off);
        let _: (Cluster, Vec<Violation>) = (cluster, violations);
        let _: [usize; 3] = [setup.nodes, setup.ids, setup.args_bytes];
        let _: [bool; 4] = [setup.has_store, setup.is_exclusive, setup.is_large, setup.has_streams];
        let Setup { faults, loss, idle_timeout, max, .. } = setup;
        let _: (f64, Duration, Option<usize>) = (loss, idle_timeout, max);
        // `Faults` is exhaustive, so it can't gain a variant.
        let (Faults::None | Faults::Deploy | Faults::All) = faults;
        let plans::Ran { violation, moves, .. } = plans::run(1, Default::default());
        let _: (Option<Violation>, usize) = (violation, moves);
    };
    let mut invariants = on_demand::INVARIANTS.iter().chain(&plans::INVARIANTS);
    assert!(invariants.all(|(name, statement)| !name.is_empty() && !statement.is_empty()));
}
