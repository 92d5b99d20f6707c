//! Passes the log lines of the protocol loop to a worker thread, which writes them within the node's span.
//!
//! The loop only counts lines. The queue is bounded: further lines are dropped and counted, and the count is logged once the log accepts
//! lines again.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;
use tracing::{Span, error_span};

use super::workers::{DeliveryQueue, Workers};
use crate::logging::repeats::Repeats;
use crate::logging::{self, Line, line, target};
use crate::proto::Time;
use crate::runtime::sync::lock;

/// The capacity of the queue: minutes of normal logging, or one second of packet traces. About a megabyte.
const WAITING_MAX: u64 = 4_096;

/// The minimum interval between warnings about dropped lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The span around all lines of a node. It is created on first use, and never by the protocol loop, because a subscriber may also write
/// when a span is created.
#[derive(Clone, Debug)]
pub(crate) struct NodeSpan {
    name: Arc<str>,
    span: Arc<OnceLock<Span>>,
}

impl NodeSpan {
    pub(crate) fn new(name: Arc<str>) -> Self {
        NodeSpan { name, span: Arc::default() }
    }

    /// Returns the name of the node.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn get(&self) -> &Span {
        // At ERROR level, so that no level filter removes it.
        self.span.get_or_init(|| error_span!(target: target::NODE, parent: None, "node", name = &*self.name))
    }
}

/// The protocol loop's end of the log queue.
pub(crate) struct LogWriter {
    queue: DeliveryQueue<Line>,
    submitted: AtomicU64,
    written: Arc<Written>,
    left_out: AtomicU64,
    /// Dropped lines that no warning has mentioned yet.
    unreported: AtomicU64,
    last_report: Mutex<Time>,
    repeats: Mutex<Repeats>,
}

#[derive(Default)]
struct Written {
    lines: AtomicU64,
    changed: Notify,
}

/// Counts a line as written, even if writing it panics.
struct Counted<'a>(&'a Written);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.lines.fetch_add(1, Ordering::Release);
        // Wakes the loop only if it is waiting for a line to be written.
        self.0.changed.notify_one();
    }
}

impl LogWriter {
    /// Creates a queue that gets no lines, for a loop that shares its thread.
    pub(crate) fn new(workers: &Workers, span: NodeSpan) -> Arc<Self> {
        let written = Arc::<Written>::default();
        let counts = written.clone();
        let queue = workers.queue(move |line: Line| {
            let _counted = Counted(&counts);
            span.get().in_scope(line);
        });
        Arc::new(LogWriter {
            queue,
            submitted: AtomicU64::new(0),
            written,
            left_out: AtomicU64::new(0),
            unreported: AtomicU64::new(0),
            last_report: Mutex::default(),
            repeats: Mutex::default(),
        })
    }

    /// Redirects the lines of this thread to a worker thread.
    pub(crate) fn begin(workers: &Workers, span: NodeSpan) -> Arc<Self> {
        let writer = LogWriter::new(workers, span);
        let takes = Arc::downgrade(&writer);
        logging::redirect_to(move |warning, line| {
            let Some(writer) = takes.upgrade() else { return };
            let is_admitted = match warning {
                Some(warning) => lock(&writer.repeats).admit(warning),
                None => true,
            };
            if is_admitted {
                writer.take(line);
            }
        });
        writer
    }

    fn take(&self, line: Line) {
        if self.has_room() {
            self.take_regardless(line);
        } else {
            self.left_out.fetch_add(1, Ordering::Relaxed);
            self.unreported.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn has_room(&self) -> bool {
        self.submitted().saturating_sub(self.written()) < WAITING_MAX
    }

    /// Queues a line from any thread, even if the queue is full. The caller must bound the number of such lines.
    pub(super) fn take_regardless(&self, line: Line) {
        self.submitted.fetch_add(1, Ordering::Relaxed);
        self.queue.push(line);
    }

    /// Returns the number of lines queued so far, excluding dropped ones.
    pub(crate) fn submitted(&self) -> u64 {
        self.submitted.load(Ordering::Relaxed)
    }

    /// Returns how many of the queued lines have been written.
    pub(crate) fn written(&self) -> u64 {
        self.written.lines.load(Ordering::Acquire)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.written() == self.submitted()
    }

    /// Returns the number of dropped lines.
    pub(crate) fn left_out(&self) -> u64 {
        self.left_out.load(Ordering::Relaxed)
    }

    /// Resolves when more lines have been written since the last call.
    pub(crate) async fn progress(&self) {
        self.written.changed.notified().await;
    }

    /// Resolves when everything is written.
    pub(crate) async fn done(&self) {
        while !self.is_done() {
            self.progress().await;
        }
    }

    /// Returns when [`report_repeats`](Self::report_repeats) is due.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        lock(&self.repeats).poll_timeout().map(|due| Time::ZERO + due)
    }

    /// Sums up the bursts of warnings that have ended by `now`, or all.
    pub(crate) fn report_repeats(&self, now: Option<Time>) {
        let ended = lock(&self.repeats).take_ended(now.map(|now| now.since(Time::ZERO)));
        for (warning, times) in ended {
            self.take(Box::new(move || {
                tracing::warn!(target: target::NODE, times, warning, "a warning was repeated; see its earlier lines");
            }));
        }
    }

    /// Logs the number of dropped lines, if the queue has room.
    pub(crate) fn report_dropped(&self, now: Time) {
        let left_out = self.unreported.load(Ordering::Relaxed);
        if left_out > 0 && self.has_room() && now.since(*lock(&self.last_report)) >= REPORT_INTERVAL {
            self.unreported.store(0, Ordering::Relaxed);
            *lock(&self.last_report) = now;
            line!(
                NODE,
                [left_out],
                warn!(left_out, "lines were left out because the log is blocked or too slow; check its reader")
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Goal: a blocked log uses bounded memory, and dropped lines are counted and reported once it recovers. Method: queue more lines than
    /// fit behind one that blocks.
    #[test]
    fn what_a_blocked_log_does_not_take_is_left_out_and_counted() {
        let workers = Workers::start(0).unwrap();
        let writer = LogWriter::begin(&workers, NodeSpan::new("seal".into()));
        let (go_on, released) = mpsc::channel::<()>();
        logging::write(None, move || {
            let _ = released.recv();
        });
        let (writes, written) = mpsc::channel();
        for number in 1..WAITING_MAX + 7 {
            let writes = writes.clone();
            logging::write(None, move || writes.send(number).unwrap());
        }
        assert_eq!((writer.submitted(), writer.left_out()), (WAITING_MAX, 7));
        let now = Time::ZERO + REPORT_INTERVAL;
        writer.report_dropped(now);
        assert_eq!(writer.unreported.load(Ordering::Relaxed), 7, "there is no room to report it");
        drop((go_on, writes));
        assert!(written.iter().eq(1..WAITING_MAX), "the others are written, in their order");
        while !writer.is_done() {
            std::thread::yield_now();
        }
        writer.report_dropped(now);
        assert_eq!((writer.unreported.load(Ordering::Relaxed), writer.left_out()), (0, 7));
        drop(writer);
        workers.finish(REPORT_INTERVAL);
    }
}
