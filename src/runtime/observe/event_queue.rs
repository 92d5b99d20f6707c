//! Events on their way to users: whoever receives one finds its line in the log, and all lines before it.
//!
//! So an event waits until these are written, and where nothing is to be written it goes at once. A log that takes nothing holds
//! events up for a second. Then they go before their lines, and so do all later ones until the log has caught up.

use std::collections::VecDeque;
use std::time::Duration;

use super::log_writer::Writing;
use crate::proto::{ScopeId, Time};
use crate::runtime::api::supervisor::EVENTS_KEPT;
use crate::status::Event;

/// How long an event waits for the log at most: far longer than a log takes that works, and less than a user should be without news.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);

/// The events of a node that wait for their lines.
#[derive(Debug, Default)]
pub(crate) struct News {
    waiting: VecDeque<Waiting>,
    /// The log is blocked until so many lines are written.
    blocked_until: u64,
}

#[derive(Debug)]
struct Waiting {
    since: Time,
    /// How many lines there were when it happened.
    lines: u64,
    scope: ScopeId,
    event: Event,
}

impl News {
    /// Takes an event, whose line has been handed over. Gives it back if it can go at once.
    pub(crate) fn add(&mut self, now: Time, writing: &Writing, scope: ScopeId, event: Event) -> Option<Event> {
        let written = writing.written();
        if self.waiting.is_empty() && (written < self.blocked_until || written == writing.handed_over()) {
            return Some(event);
        }
        self.waiting.push_back(Waiting { since: now, lines: writing.handed_over(), scope, event });
        None
    }

    /// The next event that may go.
    pub(crate) fn next(&mut self, now: Time, writing: &Writing) -> Option<(ScopeId, Event)> {
        let first = self.waiting.front()?;
        let written = writing.written();
        if written < first.lines && now.since(first.since) >= PATIENCE {
            self.blocked_until = writing.handed_over();
        }
        // No receiver keeps more than so many: if they waited longer, that would only lose them.
        let may_go = written >= first.lines || written < self.blocked_until || self.waiting.len() > EVENTS_KEPT;
        if may_go { self.pop() } else { None }
    }

    /// The next event, whether it may go or not.
    pub(crate) fn pop(&mut self) -> Option<(ScopeId, Event)> {
        self.waiting.pop_front().map(|next| (next.scope, next.event))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// When [`next`](Self::next) has one at the latest.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.waiting.front().map(|first| first.since + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::logging;
    use crate::runtime::observe::log_writer::NodeSpan;
    use crate::runtime::observe::workers::Couriers;

    const LONG: Duration = Duration::from_secs(30);

    fn at(millis: u64) -> Time {
        Time::from_nanos(millis * 1_000_000)
    }

    /// Goal: events go in their order behind their lines, a blocked log holds them up for a second and no longer, and later ones
    /// not at all until it has caught up. Method: lines that are written when the test lets them, at chosen times.
    #[test]
    fn events_wait_for_their_lines_and_not_for_a_blocked_log() {
        let couriers = Couriers::hire(0).unwrap();
        let writing = Writing::begin(&couriers, NodeSpan::new("seal".into()));
        let (scope, mut news) = (ScopeId::of("jobs"), News::default());
        let line = || {
            let (go_on, told) = mpsc::channel::<()>();
            logging::write(move || {
                let _ = told.recv_timeout(LONG);
            });
            go_on
        };
        let wait_until_written = |lines| {
            while writing.written() < lines {
                std::thread::yield_now();
            }
        };
        assert_eq!(news.add(at(0), &writing, scope, Event::Settled), Some(Event::Settled), "nothing is to be written");

        let (first, second) = (line(), line());
        assert_eq!(news.add(at(0), &writing, scope, Event::Settled), None);
        assert_eq!(news.add(at(0), &writing, scope, Event::Rejoined), None, "it stays behind the other one");
        assert_eq!(news.next(at(999), &writing), None);
        drop((first, second));
        wait_until_written(2);
        assert_eq!(news.next(at(999), &writing), Some((scope, Event::Settled)));
        assert_eq!(news.next(at(999), &writing), Some((scope, Event::Rejoined)));

        let blocked = line();
        assert_eq!(news.add(at(2_000), &writing, scope, Event::Settled), None);
        assert_eq!(news.poll_timeout(), Some(at(3_000)));
        assert_eq!(news.next(at(3_000), &writing), Some((scope, Event::Settled)));
        assert_eq!(
            news.add(at(3_000), &writing, scope, Event::Rejoined),
            Some(Event::Rejoined),
            "it is known to be blocked"
        );
        drop(blocked);
        wait_until_written(3);
        let last = line();
        assert_eq!(news.add(at(4_000), &writing, scope, Event::Settled), None, "it has caught up, so they wait again");
        for _ in 0..EVENTS_KEPT {
            assert_eq!(news.add(at(4_000), &writing, scope, Event::Rejoined), None);
        }
        assert_eq!(news.next(at(4_000), &writing), Some((scope, Event::Settled)), "no receiver keeps as many");
        assert_eq!(news.next(at(4_000), &writing), None);
        drop(last);
        drop(writing);
        couriers.finish(LONG);
    }
}
