//! Decides which runs are idle, and closes their inboxes.
//!
//! A run is idle while it waits for a request, no caller waits for it, and it has neither durable messages nor other work. The check and
//! the closing are one step, so a request is either seen by the check or returned to its caller.

use std::time::Duration;

use super::wire::{RunMark, Target};
use super::{Calls, unsure};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::store::mailbox::Mailbox;
use crate::proto::store::messages::Carried;
use crate::proto::{Epoch, Rule, Rules, ScopeId, Time};
use crate::spec::Kind;

/// How long an on-demand run waits for its first request before it can be idle. That request is usually on its way.
const FIRST_REQUEST_WAIT: Duration = Duration::from_secs(1);

/// How a run uses its inbox.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// When the run last finished a request.
    last: Time,
    /// The number of replies and streams that a caller waits for.
    open: usize,
    /// Until when its first request is expected.
    expects_until: Time,
    /// Whether a wake call has come that the run has not seen.
    is_woken: bool,
    /// The message that the wake call has carried, unless another wake call has come since.
    carried: Option<Box<Carried>>,
    /// Whether the run has been made to fetch because its first request was missing.
    has_assumed_wake_call: bool,
    /// Whether the run fetches or holds durable messages.
    has_messages: bool,
    /// Whether it has work of its own, such as the tasks of an actor.
    has_work: bool,
    /// Whether its node has to be told when it is next used.
    is_watched: bool,
    /// Its entry in [`Candidates`].
    listed: Option<Box<(Kind, Time)>>,
}

impl Usage {
    pub(super) fn begin_watch(&mut self) {
        self.is_watched = true;
    }

    /// Ends the watch of a run that is used. Returns whether there was a watch.
    pub(super) fn end_watch(&mut self) -> bool {
        std::mem::take(&mut self.is_watched)
    }

    pub(super) fn note_taken(&mut self) {
        self.open += 1;
        self.expects_until = Time::ZERO;
    }

    pub(super) fn note_wake_call(&mut self, carried: Option<Carried>) {
        self.carried = if self.is_woken { None } else { carried.map(Box::new) };
        self.is_woken = true;
        self.expects_until = Time::ZERO;
    }

    /// Returns whether a wake call has come since the last call, and drops what it has carried.
    pub(super) fn take_wake_call(&mut self) -> bool {
        self.carried = None;
        std::mem::take(&mut self.is_woken)
    }

    /// Returns `true` once for an on-demand run that has had no request, because a wake call may have started it and timed out (A11).
    fn assume_wake_call(&mut self) -> bool {
        if self.expects_until == Time::ZERO || self.has_assumed_wake_call {
            return false;
        }
        self.has_assumed_wake_call = true;
        true
    }

    pub(super) fn note_answered(&mut self, now: Time) {
        self.open = self.open.saturating_sub(1);
        self.last = now;
    }

    /// Records that the run has begun to wait for a request.
    pub(super) fn note_waiting(&mut self, now: Time) {
        self.last = now;
    }

    /// Returns when a run that has no request will have been idle for `timeout`, unless a caller waits for it.
    pub(super) fn idle_at(&self, timeout: Duration, rules: Rules) -> Option<Time> {
        // An open reply may be a stream, and its subscriber would lose it if the child stopped.
        let is_awaited = self.open > 0 && rules.obeys(Rule::OpenRepliesPreventIdle);
        // With a short timeout, every run would otherwise end before its first request arrives.
        let expects_until = if rules.lacks(Rule::FirstRequestIsAwaited) { Time::ZERO } else { self.expects_until };
        let is_working = self.has_work && rules.obeys(Rule::WorkPreventsIdle);
        if is_awaited || is_working || self.is_woken || self.has_messages {
            return None;
        }
        Some((self.last + timeout).max(expects_until))
    }
}

/// The on-demand runs of each kind, by a time at or before their last use. Requests do not update it, so they cost nothing here.
#[derive(Debug, Default)]
pub(super) struct Candidates(OrdMap<(ScopeId, Kind), OrdSet<(Time, Target)>>);

impl Candidates {
    fn insert(&mut self, to: &Target, usage: &mut Usage, kind: &Kind) {
        self.remove(to, usage);
        usage.listed = Some(Box::new((kind.clone(), usage.last)));
        self.0.entry((to.scope(), kind.clone())).or_default().insert((usage.last, to.clone()));
    }

    pub(super) fn remove(&mut self, to: &Target, usage: &mut Usage) {
        let Some(listed) = usage.listed.take() else { return };
        let (kind, at) = *listed;
        if let Some(runs) = self.0.get_mut(&(to.scope(), kind)) {
            runs.remove(&(at, to.clone()));
        }
    }

    fn after(&self, group: &(ScopeId, Kind), previous: Option<(Time, Target)>) -> Option<(Time, Target)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let runs = self.0.get(group)?;
        let start = previous.map_or(Unbounded, Excluded);
        runs.range((start, Unbounded)).next().cloned()
    }
}

impl<C, W> Calls<C, W> {
    /// Opens the inbox of an on-demand run as it starts, so that the first request need not be sent twice.
    pub fn open_on_demand(&mut self, now: Time, to: &Target, run: RunMark, kind: &Kind) {
        self.open_inbox(now, to.clone(), run);
        self.set_kind(to, kind);
        if let Some((usage, candidates)) = self.inboxes.usage(to) {
            usage.last = now;
            usage.expects_until = now + FIRST_REQUEST_WAIT;
            candidates.insert(to, usage, kind);
        }
    }

    /// Passes a wake call on to the mailbox of a run, and notes whether that is busy. Call it before each [`take`](Self::take), and again after
    /// each change of the mailbox. Returns `false` if the inbox is closed, and the run must neither fetch nor take messages.
    pub fn check_mailbox(&mut self, now: Time, to: &Target, run: RunMark, mailbox: &mut Mailbox) -> bool {
        let is_uncalled = self.inbox_len(to) == Some(0) && self.rules.obeys(Rule::UncalledRunsFetch);
        let Some(usage) = self.inboxes.usage_of(to, run) else { return false };

        let carried = usage.carried.take();
        let is_woken = usage.take_wake_call();
        if let Some(carried) = carried {
            mailbox.offer(*carried);
        } else if is_woken {
            mailbox.wake_call();
        } else if is_uncalled {
            let is_assumed = usage.assume_wake_call();
            if is_assumed {
                mailbox.wake_call();
            }
        }

        if mailbox.has_delivered() {
            // The run was started for its durable messages, so it must not hold its room for a request that nobody has sent.
            usage.expects_until = Time::ZERO;
        }
        if usage.has_messages {
            usage.last = now;
        }
        usage.has_messages = mailbox.is_busy();
        if usage.has_messages && usage.end_watch() {
            self.report_work(to, run.epoch);
        }
        true
    }

    /// Notes whether a run has work of its own, which keeps it from being idle (K5).
    pub fn note_work(&mut self, now: Time, to: &Target, run: RunMark, has_work: bool) {
        let Some(usage) = self.inboxes.usage_of(to, run) else { return };
        if usage.has_work {
            usage.last = now;
        }
        usage.has_work = has_work;
        if has_work && usage.end_watch() {
            self.report_work(to, run.epoch);
        }
    }

    /// Returns when a run will have been idle for `timeout` if no request comes. Returns `None` while it is in use.
    pub fn idle_at(&self, to: &Target, timeout: Duration) -> Option<Time> {
        self.inboxes.idle_at(to, timeout).map(|(at, _)| at)
    }

    /// Closes the inbox of a run if it has been idle for `timeout`. The driver must then call
    /// [`Node::stop_idle`](crate::proto::Node::stop_idle).
    pub fn close_if_idle(&mut self, now: Time, to: &Target, epoch: Epoch, timeout: Duration) -> bool {
        let Some((idle_at, run)) = self.inboxes.idle_at(to, timeout) else { return false };
        if idle_at > now || run.epoch != epoch {
            return false;
        }
        self.inboxes.close(to, run, false, &mut self.conns);
        self.settle(now, &unsure);
        true
    }

    /// Closes the inboxes of up to `count` idle on-demand runs of a kind, the least recently used first. The driver must call
    /// [`Node::stop_idle`](crate::proto::Node::stop_idle) for each.
    pub fn evict(&mut self, now: Time, scope: ScopeId, kind: &Kind, count: usize) -> Vec<(Target, Epoch)> {
        let group = (scope, kind.clone());
        let mut previous = None;
        let mut closed = Vec::new();
        while closed.len() < count
            && let Some((listed, to)) = self.inboxes.candidates.after(&group, previous.take())
            && let Some((usage, candidates)) = self.inboxes.usage(&to)
        {
            if usage.last > listed {
                candidates.insert(&to, usage, kind);
            } else if let Some((_, run)) = self.inboxes.idle_at(&to, Duration::ZERO)
                && self.close_if_idle(now, &to, run.epoch, Duration::ZERO)
            {
                closed.push((to.clone(), run.epoch));
            } else if listed < now
                && let Some((usage, candidates)) = self.inboxes.usage(&to)
            {
                // The run is in use, so the next search need not pass it.
                usage.last = now;
                candidates.insert(&to, usage, kind);
            }
            previous = Some((listed, to));
        }
        closed
    }
}
