//! Orders events after the log: when a user receives an event, its log line and all earlier ones have been written.
//!
//! An event waits for these lines, and is sent immediately if there are none. A blocked log delays events by one second. After that they
//! are sent ahead of their lines until the log has caught up.

use std::collections::VecDeque;
use std::time::Duration;

use super::log_writer::LogWriter;
use crate::proto::{ScopeId, Time};
use crate::status::Event;

/// The number of a scope's events that are buffered for a slow receiver.
pub(crate) const EVENTS_KEPT: usize = 1_024;

/// The longest that an event waits for the log: far more than a working log takes, but short enough for the users who wait.
pub(crate) const LOG_WAIT_MAX: Duration = Duration::from_secs(1);

/// The events of a node that wait for their log lines.
#[derive(Debug, Default)]
pub(crate) struct EventQueue {
    waiting: VecDeque<Waiting>,
    /// The log counts as blocked until this many lines are written.
    blocked_until: u64,
}

#[derive(Debug)]
struct Waiting {
    since: Time,
    /// The number of lines submitted before this event.
    lines: u64,
    scope: ScopeId,
    event: Event,
}

impl EventQueue {
    /// Queues an event whose line has been submitted. Returns it if it can be sent immediately.
    pub(crate) fn add(&mut self, now: Time, writer: &LogWriter, scope: ScopeId, event: Event) -> Option<Event> {
        let written = writer.written();
        if self.waiting.is_empty() && (written < self.blocked_until || written == writer.submitted()) {
            return Some(event);
        }
        self.waiting.push_back(Waiting { since: now, lines: writer.submitted(), scope, event });
        None
    }

    /// Returns the next event that may be sent.
    pub(crate) fn next(&mut self, now: Time, writer: &LogWriter) -> Option<(ScopeId, Event)> {
        let first = self.waiting.front()?;
        let written = writer.written();
        if written < first.lines && now.since(first.since) >= LOG_WAIT_MAX {
            self.blocked_until = writer.submitted();
        }
        // No receiver buffers more than `EVENTS_KEPT`, so holding more back would only lose them.
        let may_go = written >= first.lines || written < self.blocked_until || self.waiting.len() > EVENTS_KEPT;
        if may_go { self.pop() } else { None }
    }

    /// Returns the next event, without regard to the log.
    pub(crate) fn pop(&mut self) -> Option<(ScopeId, Event)> {
        self.waiting.pop_front().map(|next| (next.scope, next.event))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the latest time at which [`next`](Self::next) yields an event.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.waiting.front().map(|first| first.since + LOG_WAIT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::logging;
    use crate::proto::testing::at;
    use crate::runtime::observe::log_writer::NodeSpan;
    use crate::runtime::observe::workers::Workers;
    use crate::status::Event::{Rejoined, Settled};

    const LONG: Duration = Duration::from_secs(30);

    /// Goal: events are sent in order, after their lines. A blocked log delays them by one second, and later ones not at all until it has
    /// caught up. Method: lines that the test releases at chosen times.
    #[test]
    fn events_wait_for_their_lines_and_not_for_a_blocked_log() {
        let workers = Workers::start(0).unwrap();
        let writer = LogWriter::begin(&workers, NodeSpan::new("seal".into()));
        let scope = ScopeId::of("jobs");
        let mut queue = EventQueue::default();
        let line = || {
            let (go_on, released) = mpsc::channel::<()>();
            logging::write(None, move || {
                let _ = released.recv_timeout(LONG);
            });
            go_on
        };
        let wait_until_written = |lines| {
            while writer.written() < lines {
                std::thread::yield_now();
            }
        };
        assert_eq!(queue.add(at(0), &writer, scope, Settled), Some(Settled), "nothing is to be written");

        let first = line();
        let second = line();
        assert_eq!(queue.add(at(0), &writer, scope, Settled), None);
        assert_eq!(queue.add(at(0), &writer, scope, Rejoined), None, "it stays behind the other one");
        assert_eq!(queue.next(at(999), &writer), None);
        drop((first, second));
        wait_until_written(2);
        assert_eq!(queue.next(at(999), &writer), Some((scope, Settled)));
        assert_eq!(queue.next(at(999), &writer), Some((scope, Rejoined)));

        let blocked = line();
        assert_eq!(queue.add(at(2_000), &writer, scope, Settled), None);
        assert_eq!(queue.poll_timeout(), Some(at(3_000)));
        assert_eq!(queue.next(at(3_000), &writer), Some((scope, Settled)));
        assert_eq!(queue.add(at(3_000), &writer, scope, Rejoined), Some(Rejoined), "it is known to be blocked");
        drop(blocked);
        wait_until_written(3);
        let last = line();
        assert_eq!(queue.add(at(4_000), &writer, scope, Settled), None, "it has caught up, so they wait again");
        for _ in 0..EVENTS_KEPT {
            assert_eq!(queue.add(at(4_000), &writer, scope, Rejoined), None);
        }
        assert_eq!(queue.next(at(4_000), &writer), Some((scope, Settled)), "no receiver keeps as many");
        assert_eq!(queue.next(at(4_000), &writer), None);
        drop(last);
        drop(writer);
        workers.finish(LONG);
    }
}
