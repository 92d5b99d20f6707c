//! What the protocol loop shows to users: events, log lines, the join status and metrics.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::timeout;

use super::Scopes;
use crate::proto::{ScopeId, Time};
use crate::runtime::observe::event_log::EventLog;
use crate::runtime::observe::event_queue::{EventQueue, LOG_WAIT_MAX};
use crate::runtime::observe::log_writer::LogWriter;
#[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
use crate::runtime::observe::metrics::Metrics;
use crate::runtime::observe::workers::{DeliveryQueue, Workers};
use crate::status::{Event, Standing};

/// The loop's outputs to users. None of them blocks.
pub(super) struct Observers {
    pub(super) log: EventLog,
    events: EventQueue,
    pub(super) log_writer: Arc<LogWriter>,
    pub(super) standing: DeliveryQueue<Standing>,
    #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
    pub(super) metrics: Metrics,
}

impl Observers {
    pub(super) fn new(workers: &Workers, log_writer: Arc<LogWriter>, standing: watch::Sender<Standing>) -> Self {
        Observers {
            log: EventLog::default(),
            events: EventQueue::default(),
            log_writer,
            standing: workers.queue(move |now| {
                // Receivers may have the first value already.
                standing.send_if_modified(|known| {
                    let before = std::mem::replace(known, now);
                    before != *known
                });
            }),
            #[cfg(any(feature = "metrics", feature = "metrics-0-25"))]
            metrics: Metrics::new(workers),
        }
    }

    /// Logs an event, and sends it to the subscribers of its scope once the line is written.
    pub(super) fn emit(&mut self, now: Time, scopes: &Scopes, scope: ScopeId, event: Event) {
        let Some(parts) = scopes.get(&scope) else { return };
        self.log.event(now, &parts.name, &event);
        if let Some(event) = self.events.add(now, &self.log_writer, scope, event) {
            send(scopes, scope, event);
        }
    }

    /// Sends the events whose log lines are written or that have waited long enough, and reports dropped lines.
    pub(super) fn end_turn(&mut self, now: Time, scopes: &Scopes) {
        while let Some((scope, event)) = self.events.next(now, &self.log_writer) {
            send(scopes, scope, event);
        }
        self.log_writer.report_dropped(now);
        self.log_writer.report_repeats(Some(now));
    }

    /// Returns when [`end_turn`](Self::end_turn) must be called even if nothing else happens.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.events.poll_timeout().into_iter().chain(self.log_writer.poll_timeout()).min()
    }

    /// Resolves when the log has made progress while events are waiting for it.
    pub(super) async fn log_progress(&self) {
        if self.events.is_empty() {
            std::future::pending::<()>().await;
        }
        self.log_writer.progress().await;
    }

    /// Waits a limited time for the log to write all lines.
    pub(super) async fn flush_log(&self) {
        self.log_writer.report_repeats(None);
        let _ = timeout(LOG_WAIT_MAX, self.log_writer.done()).await;
    }

    /// Sends the remaining events, even if the log has not caught up.
    pub(super) fn finish(&mut self, scopes: &Scopes) {
        while let Some((scope, event)) = self.events.pop() {
            send(scopes, scope, event);
        }
    }
}

fn send(scopes: &Scopes, scope: ScopeId, event: Event) {
    if let Some(parts) = scopes.get(&scope) {
        // Fails only if there are no subscribers.
        let _ = parts.events.send(event);
    }
}
