//! Looks up the child of a lane, and has it started if one of the waiting calls is on demand.

use std::sync::Arc;
use std::time::Duration;

use super::{Calling, Lane, Lanes, Route};
use crate::base::backoff::Backoff;
use crate::error::Undelivered;
use crate::proto::rpc::wire::kind_hash;
use crate::proto::rpc::{CallNo, CallOutput, Target};
use crate::proto::{Epoch, InstanceId, Rule, Start, Time};
use crate::spec::Spec;

/// The delay before looking up a child again that was not where it was expected.
const PAUSE: Backoff = Backoff { min: Duration::from_millis(1), max: Duration::from_millis(64) };
/// After this many lookups without a reply, about 1 s, a lane stops waiting for the child's previous node.
const PREVIOUS_HOST_TRIES: u32 = 21;

/// A refusal of an overloaded node also ends the calls that have joined its lookup, unless they could wait this much longer.
const LATER_DEADLINE: Duration = Duration::from_secs(1);

impl Lane {
    /// Whether replies from a node other than `host` may still be on their way. They would be rejected once a later run has replied.
    fn awaits_other_than(&self, host: InstanceId) -> bool {
        self.calls > self.waiting.len() && self.host != Some(host) && self.tries < PREVIOUS_HOST_TRIES
    }
}

impl<C> Lanes<C> {
    /// Returns the spec with which a call starts its child.
    pub(super) fn start_of(&self, call: CallNo) -> Option<&Arc<Spec>> {
        self.calls.get(&call)?.request.options.start.as_ref()
    }

    /// Returns the deadline of a call that an overloaded node may refuse. It never refuses a send.
    fn deadline_of(&self, call: CallNo) -> Option<Time> {
        self.calls.get(&call).filter(|call| call.request.wants_reply).map(|call| call.until)
    }

    /// Returns the latest deadline of the waiting calls, if all of them may be refused.
    fn last_deadline(&self, to: &Target) -> Option<Time> {
        let mut waiting = self.lanes.get(to)?.waiting.iter();
        waiting.try_fold(Time::ZERO, |latest, call| Some(latest.max(self.deadline_of(*call)?)))
    }

    fn first_start(&self, to: &Target) -> Option<Arc<Spec>> {
        self.lanes.get(to)?.waiting.iter().find_map(|call| self.start_of(*call)).cloned()
    }
}

impl<C, W> Calling<'_, C, W> {
    /// Requests a lookup of the child, excluding the run `not`.
    pub(super) fn seek(&mut self, to: &Target, not: Option<Epoch>) {
        let start = self.state.first_start(to);
        let until = if start.is_some() { self.state.last_deadline(to) } else { None };
        let Some(lane) = self.state.lanes.get_mut(to) else { return };
        let by = lane.waiting.iter().find_map(|call| self.state.calls.get(call)?.request.options.by);
        let is_wake_call = |call: &CallNo| self.state.calls.get(call).is_some_and(|call| call.request.is_wake_call());
        let is_wake_call = start.is_some() && lane.waiting.iter().all(is_wake_call);
        let starts = start.as_ref().map(|spec| kind_hash(&spec.kind));
        lane.route = Route::LookingUp { starts, is_wake_call, until };

        // It is normal that an on-demand child has ended since its last call.
        let tries_before_pause = if start.is_some() { 2 } else { 1 };
        let pause = match lane.tries.checked_sub(tries_before_pause) {
            Some(pauses) => PAUSE.nth(pauses),
            None => Duration::ZERO,
        };
        if start.is_some() {
            lane.why = None;
        }
        let start = start.map(|spec| Start { spec, is_wake_call, until });
        self.out.push_back(CallOutput::Seek { to: to.clone(), not, pause, start, by });
    }

    /// Handles the result of a lookup.
    pub(in crate::proto::rpc) fn found(&mut self, now: Time, to: &Target, found: Result<InstanceId, Undelivered>) {
        let route = self.state.lanes.get(to).map(|lane| lane.route);
        let Some(Route::LookingUp { starts, until, .. }) = route else { return };
        let may_start = starts.is_some();
        // The child has ended during the lookup, or an on-demand call has come since that began.
        let starts_again = found.as_ref().is_err_and(|why| *why == Undelivered::NotFound || !may_start)
            && self.state.first_start(to).is_some()
            && self.state.rules.obeys(Rule::EndedChildIsStartedAgain);

        let Some(lane) = self.state.lanes.get_mut(to) else { return };
        match found {
            // A slow reply from before the move would be rejected as superseded once the next run has replied.
            Ok(host) if lane.awaits_other_than(host) && self.state.rules.obeys(Rule::MovesAwaitReplies) => {
                lane.route = Route::Unknown;
                lane.tries += 1;
                self.advance(now, to);
            }
            Ok(host) => {
                lane.route = Route::To(host);
                lane.host = Some(host);
                self.advance(now, to);
            }
            Err(_) if starts_again => {
                if may_start {
                    lane.tries += 1;
                }
                self.seek(to, None);
            }
            Err(Undelivered::Overloaded) => {
                lane.route = Route::Unknown;
                let latest = until.map(|until| until + LATER_DEADLINE);
                for no in Vec::from_iter(lane.waiting.iter().copied()) {
                    if self.state.deadline_of(no).is_some_and(|deadline| Some(deadline) <= latest) {
                        self.end(no, Err(Undelivered::Overloaded.into()));
                    }
                }
                self.advance(now, to);
            }
            Err(why) => {
                lane.route = Route::Unknown;
                lane.tries = 0;
                let is_of_start = matches!(why, Undelivered::NotStarted { .. } | Undelivered::Unsupported(_));
                // A call for another kind may well be able to start its child.
                let is_affected = |no: &CallNo| {
                    let kind = self.state.calls.get(no).and_then(|call| call.request.options.kind());
                    match (kind, starts) {
                        (Some(kind), Some(tried)) => kind == tried,
                        _ => true,
                    }
                };
                let affected = Vec::from_iter(lane.waiting.iter().copied().filter(is_affected));
                for no in affected {
                    let is_missing = is_of_start && self.state.start_of(no).is_none();
                    let why = if is_missing { Undelivered::NotFound } else { why.clone() };
                    self.end(no, Err(why.into()));
                }
                self.advance(now, to);
            }
        }
    }

    pub(in crate::proto::rpc) fn lookup_timed_out(&mut self, now: Time, to: &Target) {
        if let Some(lane) = self.state.lanes.get_mut(to).filter(|lane| matches!(lane.route, Route::LookingUp { .. })) {
            lane.route = Route::Unknown;
            self.advance(now, to);
        }
    }
}
