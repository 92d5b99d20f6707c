//! Holds the replies of handlers that have committed nothing, until the store has confirmed that this run is still the current one.
//!
//! During a partition or after a pause, another node may have taken the actor over. A request that changes nothing in this outdated copy
//! might have changed the current state, and a refusal might be wrong there. No commit would reveal that. So such a reply waits for a check
//! of the run's token that has begun after its request arrived, or for a later commit (H10).
//!
//! One check is under way at a time, and the replies that come meanwhile share the next. Nothing else waits for a check: not the next
//! handler, not a commit, and not the reply to a `ReadOnly` request.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use super::effects::Act;
use crate::actor::api::streams::Subscribers;
use crate::for_actors::{Sleep, Time, TokenCheck, TokenVerdict};
use crate::{ChildContext, SaveError};

/// With this many waiting replies, the actor takes no requests, so that a slow store can't fill the memory. They are as many as two commits
/// have (H7).
const WAITING_MAX: usize = 2_048;
/// For how long a check may keep the actor from taking requests. `ReadOnly` requests would otherwise time out behind it.
const BLOCKING_MAX: Duration = Duration::from_millis(500);
/// The most replies that wait while checks are inconclusive. A client may have 1,024 open calls to one actor, and needs room among those
/// for its `ReadOnly` requests.
const STALLED_MAX: usize = 256;

/// A reply that waits. If it is dropped, its call ends in doubt.
struct Waiting {
    send: Act,
    /// When its caller stops waiting.
    until: Time,
}

/// The replies that wait for a check, and the check that is under way.
#[derive(Default)]
pub(super) struct Acknowledgements {
    /// The oldest first.
    waiting: VecDeque<Waiting>,
    check: Option<TokenCheck>,
    /// How many of the first replies were waiting when that check began.
    covered: usize,
    /// Whether replies wait whose last check was inconclusive.
    is_stalled: bool,
    backlog: Backlog,
}

/// Whether more replies come than the check that is under way can keep up with.
#[derive(Default)]
enum Backlog {
    #[default]
    None,
    /// The actor takes no requests until the check ends or this timer fires.
    Blocking(Sleep),
    /// The actor takes requests again, and drops the replies for which there is no room.
    Dropping,
}

impl Acknowledgements {
    /// Holds a reply whose earlier handlers are all committed.
    pub(super) fn push(&mut self, send: Act, until: Time) {
        if matches!(self.backlog, Backlog::Dropping) {
            return;
        }
        self.waiting.push_back(Waiting { send, until });
        // An outage may last, and the actor must go on taking its `ReadOnly` requests.
        if self.is_stalled {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let excess = self.waiting.len().saturating_sub(STALLED_MAX);
        self.waiting.drain(..excess);
        self.covered = self.covered.saturating_sub(excess);
    }

    /// Whether no reply waits and no check is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.check.is_none()
    }

    /// Whether the actor has to wait for a check before it takes another request.
    pub(super) fn is_full(&self) -> bool {
        self.waiting.len() >= WAITING_MAX && !matches!(self.backlog, Backlog::Dropping)
    }

    /// Whether a stopping actor should stay for its replies. It does not wait for the end of an outage.
    pub(super) fn is_worth_waiting_for(&self) -> bool {
        !self.waiting.is_empty() && !self.is_stalled
    }

    /// Sends all replies, because the store has accepted a commit that has begun after them.
    pub(super) fn note_commit(&mut self, subscribers: &mut Subscribers) {
        self.send_first(self.waiting.len(), subscribers);
    }

    fn send_first(&mut self, count: usize, subscribers: &mut Subscribers) {
        self.covered = 0;
        self.is_stalled = false;
        self.backlog = Backlog::None;
        for waiting in self.waiting.drain(..count) {
            (waiting.send)(subscribers, None);
        }
        if self.waiting.is_empty() {
            // An actor with tasks or subscribers is not parked, and would keep the buffer while it is idle.
            self.waiting = VecDeque::new();
        }
    }

    /// Acts on the result of the check that is under way, if it has come. An error ends the run.
    pub(super) fn poll_check(
        &mut self,
        cx: &mut Context<'_>,
        child: &ChildContext,
        subscribers: &mut Subscribers,
    ) -> Result<(), SaveError> {
        let Some(check) = &mut self.check else { return Ok(()) };
        let Poll::Ready(result) = Pin::new(check).poll(cx) else { return Ok(()) };
        self.check = None;
        match result? {
            TokenVerdict::Confirmed | TokenVerdict::Waived => self.send_first(self.covered, subscribers),
            TokenVerdict::Inconclusive => {
                let now = child.monotonic_now();
                self.covered = 0;
                self.backlog = Backlog::None;
                self.waiting.retain(|waiting| waiting.until > now);
                self.drop_oldest();
                // Without a reply no further check follows, and nothing would show the end of the outage.
                self.is_stalled = !self.waiting.is_empty();
            }
        }
        Ok(())
    }

    /// Like [`poll_check`](Self::poll_check), and begins the next check if replies wait for one.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        child: &ChildContext,
        subscribers: &mut Subscribers,
    ) -> Result<(), SaveError> {
        self.poll_check(cx, child, subscribers)?;
        while self.check.is_none() && !self.waiting.is_empty() {
            self.covered = self.waiting.len();
            self.check = Some(child.check_token());
            self.poll_check(cx, child, subscribers)?;
        }
        if self.is_full() {
            self.limit_blocking(cx, child);
        }
        Ok(())
    }

    fn limit_blocking(&mut self, cx: &mut Context<'_>, child: &ChildContext) {
        if matches!(self.backlog, Backlog::None) {
            self.backlog = Backlog::Blocking(child.sleep(BLOCKING_MAX));
        }
        if let Backlog::Blocking(timer) = &mut self.backlog
            && Pin::new(timer).poll(cx).is_ready()
        {
            self.backlog = Backlog::Dropping;
        }
    }
}
