//! The task that samples the loads of runs. A node on which no run reports one has none.

use std::sync::{Arc, Weak};

use crate::base::ordered::OrdMap;
use crate::proto::ScopeId;
use crate::proto::load::{LoadAverage, LoadReport, SAMPLE_INTERVAL};
use crate::runtime::observe::loads::{Meter, Sampled};
use crate::runtime::rpc::Dispatcher;
use crate::runtime::sync::{erased, lock};
use crate::spec::ChildId;

/// How many runs are sampled before other tasks get their turn.
const SAMPLED_AT_ONCE: usize = 4_096;

/// Samples a run from now on, until it ends.
pub(super) fn register(dispatcher: &Arc<Dispatcher>, scope: ScopeId, id: ChildId, meter: &Arc<Meter>) {
    let sampled = dispatcher.clock.now();
    let mut state = lock(&dispatcher.loads.0);
    state.new.push(Sampled { scope, id, meter: Arc::downgrade(meter), average: LoadAverage::default(), sampled });
    let was_sampling = std::mem::replace(&mut state.is_sampling, true);
    drop(state);
    if !was_sampling {
        dispatcher.user.spawn(erased(keep_sampling(Arc::downgrade(dispatcher))));
    }
}

/// Ends when no run is left, or the node is gone.
async fn keep_sampling(dispatcher: Weak<Dispatcher>) {
    let mut runs = Vec::new();
    while let Some(sleep) = dispatcher.upgrade().map(|dispatcher| dispatcher.timers.sleep(SAMPLE_INTERVAL)) {
        sleep.await;
        let Some(dispatcher) = dispatcher.upgrade() else { return };
        runs.append(&mut lock(&dispatcher.loads.0).new);
        let mut reports = sample_all(&dispatcher, &mut runs).await;

        let mut state = lock(&dispatcher.loads.0);
        // A scope whose last run has gone has the load 0.
        for scope in state.reports.keys() {
            reports.entry(*scope).or_default();
        }
        for (scope, mut report) in reports {
            report.finish();
            state.reports.insert(scope, Arc::new(report.clone()));
            dispatcher.tell_loop(move |access| access.set_loads(scope, report));
        }
        if runs.is_empty() && state.new.is_empty() {
            state.is_sampling = false;
            return;
        }
    }
}

/// Samples the runs, and removes those that have ended.
async fn sample_all(dispatcher: &Dispatcher, runs: &mut Vec<Sampled>) -> OrdMap<ScopeId, LoadReport> {
    let mut reports = OrdMap::<ScopeId, LoadReport>::new();
    let mut now = dispatcher.clock.now();
    for (position, mut run) in std::mem::take(runs).into_iter().enumerate() {
        if position % SAMPLED_AT_ONCE == SAMPLED_AT_ONCE - 1 {
            tokio::task::yield_now().await;
            now = dispatcher.clock.now();
        }
        if run.sample(now) {
            reports.entry(run.scope).or_default().add(&run.id, run.average);
            runs.push(run);
        }
    }
    reports
}
