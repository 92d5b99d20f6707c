//! The requests that wait for the connection: their order, their progress and their timeouts. It reads no clock.

use std::collections::VecDeque;
use std::time::Instant;

use super::database::is_read;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, PROGRESS_INTERVAL};
use crate::runtime::store::{Queued, Request};

#[derive(Default)]
pub(super) struct Queue {
    waiting: VecDeque<Waiting>,
    /// Whether the last attempt to write found the lock taken, and a write still waits.
    is_blocked: bool,
    /// Whether a read goes next although a write is older. Reads and attempts to write alternate while the queue is blocked.
    is_turn_of_reads: bool,
    /// The progress since the last [`Queue::advance`].
    progress: Progress,
}

struct Waiting {
    request: Request,
    deadline: Instant,
    /// When the request was submitted, or its progress was last reported.
    reported: Instant,
}

/// Which of the waiting requests have come closer to their turn.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    #[default]
    None,
    Reads,
    All,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn push(&mut self, queued: Queued) {
        let (request, submitted) = queued;
        self.waiting.push_back(Waiting { deadline: submitted + request.timeout, request, reported: submitted });
    }

    /// Notes that another process has committed, so that the write lock is not stuck.
    pub(super) fn note_commit(&mut self) {
        self.progress = Progress::All;
    }

    /// Restarts the timeouts of the requests that have made progress, and fails those whose time is up.
    pub(super) fn advance(&mut self, now: Instant) {
        let progress = std::mem::take(&mut self.progress);
        for Waiting { request, deadline, reported } in &mut self.waiting {
            if progress == Progress::All || (progress == Progress::Reads && is_read(&request.operation)) {
                *deadline = now + request.timeout;
                if now >= *reported + PROGRESS_INTERVAL {
                    *reported = now;
                    (request.progress)();
                }
            }
        }

        if self.waiting.iter().any(|waiting| waiting.deadline <= now) {
            let (expired, in_time) = self.waiting.drain(..).partition(|waiting| waiting.deadline <= now);
            self.waiting = in_time;
            for waiting in expired {
                (waiting.request.done)(Err(StoreError::Timeout));
            }
            self.is_blocked &= self.waiting.iter().any(|waiting| !is_read(&waiting.request.operation));
        }
    }

    /// Returns the next request with its position: the oldest of a session, or else the oldest. Reads overtake a blocked write, and
    /// everything overtakes a check for messages.
    pub(super) fn choose(&self) -> Option<(usize, &Request)> {
        let requests = || self.waiting.iter().map(|waiting| &waiting.request).enumerate();
        if self.is_turn_of_reads
            && let Some(read) = requests().find(|(_, request)| is_read(&request.operation))
        {
            return Some(read);
        }
        if let Some(of_session) = requests().find(|(_, request)| request.operation.is_for_session()) {
            return Some(of_session);
        }
        let possible = requests().filter(|(_, request)| !self.is_blocked || !is_read(&request.operation));
        possible.min_by_key(|(_, request)| request.operation.is_check())
    }

    /// Notes that the request at this position has found a lock taken. It keeps its place.
    pub(super) fn block(&mut self, at: usize) {
        self.is_turn_of_reads = self.waiting.get(at).is_some_and(|waiting| !is_read(&waiting.request.operation));
        self.is_blocked |= self.is_turn_of_reads;
    }

    /// Answers the request at this position. A read brings no blocked write closer to its turn.
    pub(super) fn complete(&mut self, at: usize, result: Result<Answer>) {
        let Some(Waiting { request, .. }) = self.waiting.remove(at) else { return };
        self.is_turn_of_reads = false;
        self.is_blocked &= is_read(&request.operation);
        self.progress = self.progress.max(if self.is_blocked { Progress::Reads } else { Progress::All });
        (request.done)(result);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};
    use std::time::Duration;

    use super::*;
    use crate::proto::store::{Operation, Scale};
    use crate::runtime::store::tests::support::renewal;
    use crate::runtime::store::{export, now};

    /// A queue in virtual time. Its requests have a timeout of 300 ms, and log what happens to them.
    struct Fixture {
        queue: Queue,
        now: Instant,
        log: Arc<Mutex<Vec<String>>>,
    }

    impl Fixture {
        fn new() -> Fixture {
            Fixture { queue: Queue::default(), now: now(), log: Arc::default() }
        }

        fn push(&mut self, name: &'static str, operation: Operation) {
            let log = self.log.clone();
            let same = self.log.clone();
            let timeout = Duration::from_millis(300);
            let progress = Box::new(move || log.lock().unwrap().push(format!("{name} progress")));
            let done = Box::new(move |result| {
                let outcome = match result {
                    Err(StoreError::Timeout) => "Err(Timeout)".to_owned(),
                    other => format!("{other:?}"),
                };
                same.lock().unwrap().push(format!("{name} {outcome}"));
            });
            let request = Request {
                scope: export::name("shop", "bank"),
                operation,
                timeout,
                scale: Scale::WHOLE,
                progress,
                done,
            };
            self.queue.push((request, self.now));
        }

        /// Spends 50 ms on the next request.
        fn step(&mut self, is_locked: bool) {
            match self.queue.choose() {
                Some((at, request)) if is_locked && !is_read(&request.operation) => self.queue.block(at),
                Some((at, _)) => self.queue.complete(at, Ok(Answer::Done)),
                None => assert!(self.queue.is_empty()),
            }
            self.now += Duration::from_millis(50);
            self.queue.advance(self.now);
        }

        fn lines(&self, part: &str) -> Vec<String> {
            self.log.lock().unwrap().iter().filter(|line| line.contains(part)).cloned().collect()
        }
    }

    #[test]
    fn a_request_behind_others_that_complete_reports_progress_and_never_times_out() {
        for operation in [Operation::Probe, Operation::Scopes] {
            let mut fixture = Fixture::new();
            for _ in 0..40 {
                fixture.push("early", operation.clone());
            }
            fixture.push("last", Operation::Probe);
            for _ in 0..41 {
                fixture.step(false);
            }
            assert_eq!(fixture.lines("Ok(Done)").len(), 41);
            assert_eq!(fixture.lines("last progress").len(), 20);
        }
    }

    #[test]
    fn reads_that_overtake_a_blocked_write_do_not_keep_it_alive() {
        let mut fixture = Fixture::new();
        fixture.push("write", Operation::Probe);
        for _ in 0..20 {
            fixture.push("read", Operation::Identify);
        }
        for _ in 0..30 {
            fixture.step(true);
        }
        assert_eq!(fixture.lines("write"), ["write Err(Timeout)"]);
        assert_eq!(fixture.lines("read Ok(Done)").len(), 20);
    }

    #[test]
    fn a_blocked_request_lives_as_long_as_another_process_commits() {
        let mut fixture = Fixture::new();
        fixture.push("write", Operation::Probe);
        for _ in 0..20 {
            fixture.queue.note_commit();
            fixture.step(true);
        }
        assert_eq!(fixture.lines("write"), ["write progress"; 10]);
        for _ in 0..6 {
            fixture.step(true);
        }
        assert_eq!(fixture.lines("write")[10..], ["write Err(Timeout)"]);
    }

    #[test]
    fn a_check_for_messages_lets_later_requests_go_first() {
        let mut fixture = Fixture::new();
        fixture.push("check", Operation::CheckOutside);
        fixture.push("probe", Operation::Probe);
        fixture.push("read", Operation::Scopes);
        for _ in 0..3 {
            fixture.step(false);
        }
        assert_eq!(fixture.lines("Ok"), ["probe Ok(Done)", "read Ok(Done)", "check Ok(Done)"]);
    }

    #[test]
    fn renewals_overtake_other_requests_and_keep_their_own_order() {
        let mut fixture = Fixture::new();
        fixture.push("probe", Operation::Probe);
        fixture.push("first", Operation::Renew(renewal(1, 1)));
        fixture.step(true);
        fixture.push("second", Operation::Renew(renewal(1, 2)));
        for is_locked in [true, false, false, false] {
            fixture.step(is_locked);
        }
        assert_eq!(fixture.lines("Ok"), ["first Ok(Done)", "second Ok(Done)", "probe Ok(Done)"]);
    }
}
