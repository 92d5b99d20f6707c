//! Removes the rows of dropped tables and the expired keys of requests (W6, O5).
//!
//! Deleting a large table within a commit would block the whole batch, so the commit only hides its rows. A *sweep* removes a bounded
//! number of them later, and is repeated while it finds more.
//!
//! Sweeps may be lost or repeated, and any node may make them. A node makes one after its start. It makes no more while the scope has
//! neither tables nor keys.

use std::time::Duration;

use super::channel::rescaled;
use super::{Channel, REQUEST_TIMEOUT};
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::store::rows::{RowChanges, Swept};
use crate::proto::store::{Answer, Operation};
use crate::proto::{ScopeId, Time};

/// The first sweep leaves the store to the loads of a node that has just started.
const FIRST_AFTER: Duration = Duration::from_secs(10);
/// The time between two sweeps while nothing is known to wait for one.
const INTERVAL: Duration = Duration::from_mins(1);
/// The wait after a commit that has hidden rows, so that several share a sweep.
const GATHER_TIME: Duration = Duration::from_secs(5);
/// The pause between two steps, which leaves most of the database's time to others.
const STEP_PAUSE: Duration = Duration::from_millis(100);

/// When this node sweeps next, and the sweep in flight.
#[derive(Debug)]
pub(crate) struct Sweeps {
    pub(crate) channel: Channel,
    /// `None` while a sweep is in flight or none is needed.
    due: Option<Time>,
    /// From when the next sweep also scans for tables whose actor was deleted without them. At most one in each [`INTERVAL`] does.
    scan_at: Time,
    /// Whether the last sweep that was sent scans.
    is_scanning: bool,
}

impl Sweeps {
    pub(crate) fn new(now: Time) -> Self {
        Sweeps { channel: Channel::default(), due: Some(now + FIRST_AFTER), scan_at: now, is_scanning: false }
    }

    fn sweep_by(&mut self, at: Time) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }

    /// Schedules a sweep after this node has committed these changes. `None` stands for the keys of moved messages, which expire too.
    pub(crate) fn note_write(&mut self, now: Time, changes: Option<&RowChanges>) {
        let delay = if changes.is_some_and(RowChanges::hides_rows) { GATHER_TIME } else { INTERVAL };
        self.sweep_by(now + delay);
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.channel.deadline(self.due)
    }

    pub(crate) fn send(&mut self, cx: &mut Context, scope: ScopeId) {
        if self.channel.is_ready(cx.now()) && self.due.is_some_and(|due| due <= cx.now()) {
            self.due = None;
            let scans = self.scan_at <= cx.now();
            self.is_scanning = scans;
            if scans {
                self.scan_at = cx.now() + INTERVAL;
            }
            self.channel.send(cx, scope, REQUEST_TIMEOUT * 5, Operation::Sweep { scans });
        }
    }

    /// Nothing waits for a sweep, so its failure does not count as one of the store.
    pub(crate) fn handle(&mut self, cx: &Context, result: Result<Answer, StoreError>) {
        self.channel.abandon();
        let scale = self.channel.scale();
        self.channel.set_scale(rescaled(cx, scale, &result));
        match result {
            // The step may have been too large, so a smaller one repeats it (T6).
            Err(StoreError::Timeout) if !scale.is_smallest() => {
                if self.is_scanning {
                    self.scan_at = cx.now();
                }
                self.sweep_by(cx.now() + STEP_PAUSE);
            }
            Ok(Answer::Swept(Swept { has_more: true, .. })) => self.sweep_by(cx.now() + STEP_PAUSE),
            // The next write resumes the sweeps. A scope that uses neither tables nor keys needs no rights on them, so a refusal is not
            // retried.
            Ok(Answer::Swept(Swept { is_needed: false, .. })) | Err(StoreError::Permission(_)) => {}
            // The sweep is complete or has failed. Keys expire without any write, so another one follows with the next scan.
            _ => self.sweep_by(self.scan_at.max(cx.now() + GATHER_TIME)),
        }
    }
}
