//! Writes one line for each change that an operator makes.
//!
//! These lines are a record, so they are never folded, and have a capacity of their own that other lines can't use. They share
//! the worker of the other lines, because a blocked log would otherwise take both workers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::log_writer::LogWriter;
use crate::logging::target;

/// The capacity of the queue. A line takes about 300 bytes.
const WAITING_MAX: u64 = 16_384;
/// The longest text in a field, in characters.
const FIELD_CHARS_MAX: usize = 300;

/// A change without its payload. Clients send it to their node, so the names of its fields stay.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OperatorChange {
    /// Who claims to ask.
    pub(crate) by: String,
    /// The addresses that the request has come from, the operator's first. It may be empty.
    pub(crate) from: String,
    pub(crate) scope: String,
    pub(crate) action: String,
    /// The id of a child, or the name of a node.
    pub(crate) subject: String,
    /// `None` while the change is under way.
    pub(crate) outcome: Option<String>,
}

impl OperatorChange {
    /// Cuts long fields, so that the queue is bounded in bytes too.
    pub(crate) fn shorten(&mut self) {
        let OperatorChange { by, from, scope, action, subject, outcome } = self;
        for field in [by, from, scope, action, subject].into_iter().chain(outcome) {
            if let Some((end, _)) = field.char_indices().nth(FIELD_CHARS_MAX) {
                *field = format!("{}...", &field[..end]);
            }
        }
    }
}

pub(crate) struct OperatorLog {
    writer: Arc<LogWriter>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    waiting: AtomicU64,
    left_out: AtomicU64,
    /// How many of `left_out` no warning has mentioned yet.
    unreported: AtomicU64,
}

impl OperatorLog {
    pub(crate) fn new(writer: Arc<LogWriter>) -> Self {
        OperatorLog { writer, counts: Arc::default() }
    }

    /// Queues the line of a change. It never waits for the log.
    pub(crate) fn add(&self, mut change: OperatorChange) {
        let counts = self.counts.clone();
        if counts.waiting.fetch_add(1, Ordering::Relaxed) >= WAITING_MAX {
            counts.waiting.fetch_sub(1, Ordering::Relaxed);
            counts.left_out.fetch_add(1, Ordering::Relaxed);
            counts.unreported.fetch_add(1, Ordering::Relaxed);
            return;
        }
        change.shorten();
        self.writer.take_regardless(Box::new(move || {
            counts.waiting.fetch_sub(1, Ordering::Relaxed);
            write(change);
            let left_out = counts.unreported.swap(0, Ordering::Relaxed);
            if left_out > 0 {
                warn!(target: target::OPERATOR, left_out, "changes by operators were left out because the log is blocked or too slow; check its reader");
            }
        }));
    }

    pub(crate) fn left_out(&self) -> u64 {
        self.counts.left_out.load(Ordering::Relaxed)
    }
}

fn write(OperatorChange { by, from, scope, action, subject, outcome }: OperatorChange) {
    let outcome = outcome.as_deref().unwrap_or("unknown, because the connection has ended");
    // The fields are quoted, so that a name can't pass for another field.
    info!(target: target::OPERATOR, ?by, ?from, ?scope, ?action, ?subject, outcome, "an operator has asked for a change");
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;
    use crate::runtime::observe::log_writer::NodeSpan;
    use crate::runtime::observe::workers::Workers;

    /// Goal: a blocked log uses bounded memory, and what it loses is counted. Method: an earlier line blocks.
    #[test]
    fn what_a_blocked_log_does_not_take_is_counted() {
        let workers = Workers::start(0).unwrap();
        let writer = LogWriter::new(&workers, NodeSpan::new("seal".into()));
        let (release, released) = mpsc::channel::<()>();
        writer.take_regardless(Box::new(move || _ = released.recv()));

        let log = OperatorLog::new(writer);
        let text = String::new;
        let change =
            OperatorChange { by: text(), from: text(), scope: text(), action: text(), subject: text(), outcome: None };
        for _ in 0..WAITING_MAX + 3 {
            log.add(change.clone());
        }
        assert_eq!(log.left_out(), 3);
        drop(release);
        workers.finish(Duration::from_secs(10));
        assert_eq!(log.counts.waiting.load(Ordering::Relaxed), 0);
    }
}
