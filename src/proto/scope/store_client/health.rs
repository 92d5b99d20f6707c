//! Tracks whether this node's loads and saves work.
//!
//! A node should not stop a child that can't save, or take over one that can't load. Its lease does not tell, because renewals use another
//! connection and other rows. So the node records the results of its loads and saves. If there is no recent one, it sends a *probe*: a
//! request that needs what loads and saves need, and changes nothing.
//!
//! - **F1** A member *works* if it has a lease and does not say that its loads and saves fail. A member record says whether loads, saves or
//!   probes have been failing for a second, and which kinds have loaded on that node. A node probes when it is in doubt: after a failed
//!   request or renewal, and when another member begins to fail. It takes over a running child of such a kind only within 5 s of a
//!   successful request, and a runner does not yield to a member that fails. Without this rule, a node with a lease passes for healthy, and
//!   children move to where they can't load. See `uses_store` in `src/proto/scope/roster/kinds.rs`, and `owner_cannot_load` in
//!   `src/proto/scope/stops/waits.rs`.

use std::time::Duration;

use crate::error::StoreError;
use crate::proto::Time;

/// A failure counts once it has lasted this long. A single broken connection says nothing about the node.
const FAILING_MIN: Duration = Duration::from_secs(1);
/// How long after a committed save or probe a run may be stopped. One that is stopped in an outage is down until that ends.
const CAN_SAVE_FOR: Duration = Duration::from_millis(10);
/// How long after any successful request a running child may be taken over.
const CONFIRMED_FOR: Duration = Duration::from_secs(5);
/// The pause between two probes while requests fail.
const PROBE_PAUSE: Duration = Duration::from_millis(250);

/// The requests that can fail independently: a lock on the counter blocks only loads, and a full disk may fail only saves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Load,
    Save,
    Probe,
}

impl Class {
    const ALL: [Class; 3] = [Class::Load, Class::Save, Class::Probe];
}

/// Consecutive failed requests of one class.
#[derive(Debug)]
struct Failure {
    /// When the first of them was sent.
    first_sent: Time,
    /// When the last of them was sent.
    last_sent: Time,
    /// When the last of them failed.
    last: Time,
    error: StoreError,
}

/// The recent results of loads, saves and probes, and when the next probe is wanted.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// Indexed by [`Class`]. `None` if that class is not failing.
    failures: [Option<Failure>; 3],
    /// When a save or probe was last committed.
    saved: Option<Time>,
    /// When a request of any class was last answered.
    succeeded: Option<Time>,
    /// The earliest time for which a probe was asked.
    probe_due: Option<Time>,
    /// When a request last succeeded after one had failed.
    recovered: Time,
}

impl Health {
    /// Whether a run that is stopped now can expect its save to be committed.
    pub(crate) fn can_save(&self, now: Time) -> bool {
        self.is_recent(now, self.saved, CAN_SAVE_FOR)
    }

    /// Whether a run that starts now can expect to load.
    pub(crate) fn is_confirmed(&self, now: Time) -> bool {
        self.is_recent(now, self.succeeded, CONFIRMED_FOR)
    }

    fn is_recent(&self, now: Time, success: Option<Time>, within: Duration) -> bool {
        !self.has_failure() && success.is_some_and(|at| now.since(at) <= within)
    }

    /// Whether the last request of any class has failed.
    pub(crate) fn has_failure(&self) -> bool {
        self.failures.iter().any(Option::is_some)
    }

    /// Returns since when no request has failed, or `None` if the last one of any class has.
    pub(super) fn working_since(&self) -> Option<Time> {
        (!self.has_failure()).then_some(self.recovered)
    }

    /// Returns the error with which requests keep failing, and when the last of them was sent.
    pub(crate) fn failing(&self) -> Option<(&StoreError, Time)> {
        let lasting =
            self.failures.iter().flatten().filter(|failure| failure.last.since(failure.first_sent) >= FAILING_MIN);
        lasting.map(|failure| (&failure.error, failure.last_sent)).max_by_key(|(_, sent)| *sent)
    }

    /// Returns since when requests of a class have been failing, and the error. Failing probes count too, because a probe needs only what
    /// loads and saves need.
    pub(super) fn blocked_since(&self, class: Class) -> Option<(Time, &StoreError)> {
        let failure = self.failures[class as usize].as_ref().or(self.failures[Class::Probe as usize].as_ref())?;
        Some((failure.first_sent, &failure.error))
    }

    /// Asks for a probe at this time, unless a save is committed first.
    pub(crate) fn probe_at(&mut self, at: Time) {
        self.probe_due = Some(self.probe_due.map_or(at, |due| due.min(at)));
    }

    /// Returns when to probe. `is_tried` says whether a request of a class is queued or in flight. Its result will tell more than a probe.
    pub(super) fn probe_due(&self, is_tried: impl Fn(Class) -> bool) -> Option<Time> {
        if is_tried(Class::Probe) {
            return None;
        }
        // Only an answer ends a failure. If no request of the failed class is left to bring one, a probe has to.
        let mut failed = None;
        for class in Class::ALL {
            if !is_tried(class)
                && let Some(failure) = &self.failures[class as usize]
            {
                failed = failed.max(Some(failure.last));
            }
        }
        match failed {
            Some(at) => Some(at + PROBE_PAUSE),
            // Each failed class is being retried, or a save is about to show what the probe would.
            None if self.has_failure() || is_tried(Class::Save) => None,
            None => self.probe_due,
        }
    }

    pub(super) fn note_failure(&mut self, now: Time, class: Class, sent: Time, error: &StoreError) {
        let failure = &mut self.failures[class as usize];
        let first_sent = failure.as_ref().map_or(sent, |failure| failure.first_sent);
        *failure = Some(Failure { first_sent, last_sent: sent, last: now, error: error.clone() });
    }

    /// Notes an answer, which ends the failure of its class and that of probes. The answer to a probe also ends the failures of the other
    /// classes, unless a request of that class is waiting and will give a better result.
    pub(super) fn note_answer(&mut self, now: Time, class: Class, is_tried: impl Fn(Class) -> bool) {
        if self.has_failure() {
            self.recovered = now;
        }
        for other in Class::ALL {
            let is_over = other == class || other == Class::Probe || (class == Class::Probe && !is_tried(other));
            if is_over {
                self.failures[other as usize] = None;
            }
        }
        self.succeeded = Some(now);
    }

    /// Ends the failure of probes, because the request that has kept all loads and saves from being sent has succeeded.
    pub(super) fn note_unblocked(&mut self, now: Time) {
        let failure = self.failures[Class::Probe as usize].take();
        if failure.is_some() {
            self.recovered = now;
        }
    }

    /// Notes that a save or a probe was committed.
    pub(super) fn note_saved(&mut self, now: Time) {
        self.saved = Some(now);
        self.probe_due = None;
    }
}
