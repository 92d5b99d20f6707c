//! What the test's thread is doing, for the watchdog.

use std::sync::{Arc, Mutex};
use std::task::Waker;

use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// One step of a process.
#[derive(Clone)]
pub(crate) struct Step {
    pub(crate) number: u64,
    pub(crate) process: Arc<str>,
    /// Makes the executor check whether the run is over.
    pub(crate) waker: Waker,
    /// The child that was polled last, and whether that poll is in progress.
    pub(crate) child: Option<(ChildId, bool)>,
    pub(crate) polls: u64,
}

#[derive(Default)]
pub(crate) struct Activity(Mutex<Option<Step>>);

impl Activity {
    pub(crate) fn begin_step(&self, process: &Arc<str>, waker: &Waker) {
        let mut step = lock(&self.0);
        let number = step.as_ref().map_or(0, |last| last.number + 1);
        *step = Some(Step { number, process: process.clone(), waker: waker.clone(), child: None, polls: 0 });
    }

    pub(super) fn begin_poll(&self, child: &ChildId) {
        if let Some(step) = &mut *lock(&self.0) {
            step.child = Some((child.clone(), true));
            step.polls += 1;
        }
    }

    /// Returns whether a child was being polled.
    pub(super) fn end_poll(&self) -> bool {
        match &mut *lock(&self.0) {
            Some(Step { child: Some((_, is_polled)), .. }) => std::mem::take(is_polled),
            _ => false,
        }
    }

    pub(crate) fn sample(&self) -> Option<Step> {
        lock(&self.0).clone()
    }
}
