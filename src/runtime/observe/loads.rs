//! Samples the loads that runs report, for the balancer, the metrics and operators. A node on which no run reports one does nothing here.

use std::sync::{Arc, Mutex, Weak};

use crate::proto::base::ordered::OrdMap;
use crate::proto::load::{LoadAverage, LoadReport, SAMPLE_INTERVAL};
use crate::proto::{ScopeId, Time};
use crate::runtime::rpc::Dispatcher;
use crate::runtime::sync::{erased, lock};
use crate::spec::ChildId;

/// How many runs are sampled before other tasks get their turn.
const SAMPLED_AT_ONCE: usize = 4_096;
/// The highest load of one run. The sums of any number of them are then finite, also as an `f32`.
const LOAD_MAX: f64 = 1e24;

/// What one run has reported.
#[derive(Debug, Default)]
pub(crate) struct Meter(Mutex<Reading>);

#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    level: f64,
    /// The work since the last sample.
    added: f64,
    has_ended: bool,
}

/// Returns 0 for NaN and for negative numbers, which would spoil the sums of all members.
fn bounded(load: f64) -> f64 {
    if load > 0.0 { load.min(LOAD_MAX) } else { 0.0 }
}

impl Meter {
    pub(crate) fn set(&self, load: f64) {
        lock(&self.0).level = bounded(load);
    }

    pub(crate) fn add(&self, work: f64) {
        let mut reading = lock(&self.0);
        reading.added = bounded(reading.added + bounded(work));
    }

    pub(crate) fn end(&self) {
        lock(&self.0).has_ended = true;
    }
}

/// A run that is sampled.
#[derive(Debug)]
struct Sampled {
    scope: ScopeId,
    id: ChildId,
    meter: Weak<Meter>,
    average: LoadAverage,
    sampled: Time,
}

impl Sampled {
    /// Adds a sample to the average. Returns `false` if the run has ended.
    fn sample(&mut self, now: Time) -> bool {
        let Some(meter) = self.meter.upgrade() else { return false };
        let mut reading = lock(&meter.0);
        let elapsed = now.since(self.sampled);
        // The work of a moment would look like a huge rate.
        if elapsed >= SAMPLE_INTERVAL / 2 {
            let added = std::mem::take(&mut reading.added);
            self.average.add(reading.level + added / elapsed.as_secs_f64());
            self.sampled = now;
        }
        !reading.has_ended
    }
}

/// The runs that have begun to report, and the latest sums.
#[derive(Debug, Default)]
pub(crate) struct Loads(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    new: Vec<Sampled>,
    is_sampling: bool,
    reports: OrdMap<ScopeId, Arc<LoadReport>>,
}

impl Loads {
    /// Returns the loads of a scope, or `None` if no run of it has ever reported one.
    pub(crate) fn report(&self, scope: ScopeId) -> Option<Arc<LoadReport>> {
        lock(&self.0).reports.get(&scope).cloned()
    }
}

/// Samples a run from now on, until it ends.
pub(in crate::runtime) fn register(dispatcher: &Arc<Dispatcher>, scope: ScopeId, id: ChildId, meter: &Arc<Meter>) {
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
