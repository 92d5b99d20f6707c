//! The loads that runs report, and their sums for the balancer, the metrics and operators. `child::load_sampler` fills them.

use std::sync::{Arc, Mutex, Weak};

use crate::base::ordered::OrdMap;
use crate::proto::load::{LoadAverage, LoadReport, SAMPLE_INTERVAL};
use crate::proto::{ScopeId, Time};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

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
pub(in crate::runtime) struct Sampled {
    pub(in crate::runtime) scope: ScopeId,
    pub(in crate::runtime) id: ChildId,
    pub(in crate::runtime) meter: Weak<Meter>,
    pub(in crate::runtime) average: LoadAverage,
    pub(in crate::runtime) sampled: Time,
}

impl Sampled {
    /// Adds a sample to the average. Returns `false` if the run has ended.
    pub(in crate::runtime) fn sample(&mut self, now: Time) -> bool {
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
pub(crate) struct Loads(pub(in crate::runtime) Mutex<State>);

#[derive(Debug, Default)]
pub(in crate::runtime) struct State {
    pub(in crate::runtime) new: Vec<Sampled>,
    pub(in crate::runtime) is_sampling: bool,
    pub(in crate::runtime) reports: OrdMap<ScopeId, Arc<LoadReport>>,
}

impl Loads {
    /// Returns the loads of a scope, or `None` if no run of it has ever reported one.
    pub(crate) fn report(&self, scope: ScopeId) -> Option<Arc<LoadReport>> {
        lock(&self.0).reports.get(&scope).cloned()
    }
}
