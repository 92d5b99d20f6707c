//! Holds the replies of handlers that have committed nothing, until the store has confirmed that this run is still the current one.
//!
//! During a partition or after a pause, another node may have taken the actor over. A request that changes nothing in this outdated copy
//! might have changed the current state, and a refusal might be wrong there. No commit would reveal that. So such a reply waits for a check
//! of the run's token that has begun after its request arrived, or for a later commit (H10).
//!
//! One check is under way at a time, and the replies that come meanwhile share the next. Nothing else waits for a check: not the next
//! handler, not a commit, and not the reply to a `ReadOnly` request.
//!
//! If the store does not answer, a reply is given up shortly before its call times out. The caller then learns that the database is the
//! cause, which a timeout would not tell.
//!
//! - **H10** Without a commit, these wait for a later commit or a check of the token: the reply of a `Handle`, the refusal of `if_exists`
//!   for a `Handle`, the result of a stream's handler, and the reply to a request about tasks. That does not apply to exclusive actors.
//!   With 2,048 waiting replies the actor takes no requests for up to 500 ms, and then gives up further replies until the check ends. While
//!   checks are inconclusive, it keeps only the latest 256. It also gives up a reply when a twentieth of its call's remaining time is left.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use super::effects::{Act, Release};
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
/// A reply is given up when this fraction of its call's remaining time is left, so that the error still reaches the caller.
const RESERVE_DIVISOR: u32 = 20;

/// A reply that waits. If it is dropped, its call ends in doubt.
struct Waiting {
    send: Act,
    give_up_at: Time,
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
    /// No waiting reply is to be given up before this time.
    next_expiry: Option<Time>,
    /// The timer for that time. `None` until it is next polled.
    expiry_timer: Option<Sleep>,
}

/// Whether more replies come than the check that is under way can keep up with.
#[derive(Default)]
enum Backlog {
    #[default]
    None,
    /// The actor takes no requests until the check ends or this timer fires.
    Blocking(Sleep),
    /// The actor takes requests again, and gives up the replies for which there is no room.
    Dropping,
}

impl Acknowledgements {
    /// Holds a reply whose earlier handlers are all committed, and whose caller waits until this time.
    pub(super) fn push(&mut self, send: Act, until: Time, child: &ChildContext, subscribers: &mut Subscribers) {
        if matches!(self.backlog, Backlog::Dropping) {
            send(subscribers, Release::Unconfirmed);
            return;
        }
        let now = child.monotonic_now();
        let remaining = until.since(now);
        let give_up_at = now + (remaining - remaining / RESERVE_DIVISOR);
        if self.next_expiry.is_none_or(|next| give_up_at < next) {
            self.next_expiry = Some(give_up_at);
            self.expiry_timer = None;
        }
        self.waiting.push_back(Waiting { send, give_up_at });
        // An outage may last, and the actor must go on taking its `ReadOnly` requests.
        if self.is_stalled {
            self.give_up_oldest(STALLED_MAX, subscribers);
        }
    }

    /// Gives up all replies but this many of the latest.
    fn give_up_oldest(&mut self, kept: usize, subscribers: &mut Subscribers) {
        let excess = self.waiting.len().saturating_sub(kept);
        for waiting in self.waiting.drain(..excess) {
            (waiting.send)(subscribers, Release::Unconfirmed);
        }
        self.covered = self.covered.saturating_sub(excess);
    }

    /// Gives up all replies, because the run ends before the store is back.
    pub(super) fn give_up_all(&mut self, subscribers: &mut Subscribers) {
        self.give_up_oldest(0, subscribers);
    }

    /// Gives up the replies whose calls are about to time out.
    fn give_up_expired(&mut self, now: Time, subscribers: &mut Subscribers) {
        let covered = self.covered;
        for (index, waiting) in std::mem::take(&mut self.waiting).into_iter().enumerate() {
            if waiting.give_up_at > now {
                self.waiting.push_back(waiting);
                continue;
            }
            (waiting.send)(subscribers, Release::Unconfirmed);
            if index < covered {
                self.covered -= 1;
            }
        }
        self.is_stalled &= !self.waiting.is_empty();
        self.next_expiry = self.waiting.iter().map(|waiting| waiting.give_up_at).min();
        self.expiry_timer = None;
    }

    fn poll_expiry(&mut self, cx: &mut Context<'_>, child: &ChildContext, subscribers: &mut Subscribers) {
        while let Some(due) = self.next_expiry {
            let timer = self.expiry_timer.get_or_insert_with(|| child.sleep(due.since(child.monotonic_now())));
            if Pin::new(timer).poll(cx).is_pending() {
                return;
            }
            self.give_up_expired(child.monotonic_now().max(due), subscribers);
        }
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
            (waiting.send)(subscribers, Release::Confirmed);
        }
        if self.waiting.is_empty() {
            // An actor with tasks or subscribers is not parked, and would keep the buffer while it is idle.
            self.waiting = VecDeque::new();
            self.next_expiry = None;
            self.expiry_timer = None;
        }
    }

    /// Acts on the result of the check that is under way, if it has come. An error ends the run.
    pub(super) fn poll_check(&mut self, cx: &mut Context<'_>, subscribers: &mut Subscribers) -> Result<(), SaveError> {
        let Some(check) = &mut self.check else { return Ok(()) };
        let Poll::Ready(result) = Pin::new(check).poll(cx) else { return Ok(()) };
        self.check = None;
        if let Err(SaveError::Store { .. }) = result {
            self.give_up_all(subscribers);
        }
        match result? {
            TokenVerdict::Confirmed => self.send_first(self.covered, subscribers),
            TokenVerdict::Inconclusive => {
                self.covered = 0;
                self.backlog = Backlog::None;
                self.give_up_oldest(STALLED_MAX, subscribers);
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
        self.poll_check(cx, subscribers)?;
        self.poll_expiry(cx, child, subscribers);
        while self.check.is_none() && !self.waiting.is_empty() {
            self.covered = self.waiting.len();
            self.check = Some(child.check_token());
            self.poll_check(cx, subscribers)?;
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
