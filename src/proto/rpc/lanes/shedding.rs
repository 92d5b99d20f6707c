//! Refuses calls on the caller's side, if they keep expiring after they have waited there for room in their child's inbox.
//!
//! A quick child takes all that its inbox holds well within a timeout. The long queue is then in the lanes, and its own node
//! gets each request only when that has little time left.

use super::{Call, Calling, Lane};
use crate::base::overload::{Overload, Stay};
use crate::error::{CallError, Undelivered};
use crate::proto::rpc::CallNo;
use crate::proto::{Rule, Time};

impl Lane {
    /// Whether a new call may join the lane. A send always does.
    pub(super) fn admits<C>(&mut self, now: Time, call: &Call<C>) -> bool {
        self.overload.take_if(|overload| overload.is_over(now, self.calls == 0));
        let Some(overload) = &mut self.overload else { return true };

        overload.note_arrival(now, self.calls == 0);
        let stay = Stay { since: now, until: call.until };
        let is_admitted = !call.request.wants_reply || overload.admits(now, stay, self.waiting.len());
        if !is_admitted {
            overload.note_refused(now, stay);
        }
        is_admitted
    }

    /// Records a reply from the child.
    pub(super) fn note_served(&mut self, now: Time) {
        if let Some(overload) = &mut self.overload {
            overload.note_served(now, self.calls > 1);
        }
    }
}

impl<C, W> Calling<'_, C, W> {
    /// Counts a call that fails now, if it has run out of time behind a full inbox. Returns the error for its caller.
    pub(super) fn note_failure(&mut self, now: Time, no: CallNo, error: CallError) -> CallError {
        use Undelivered::{InboxFull, NotTaken, Overloaded};

        let Some(call) = self.state.calls.get(&no) else { return error };
        let Some(lane) = self.state.lanes.get_mut(&call.to) else { return error };
        let stay = Stay { since: call.since, until: call.until };
        let is_untaken = matches!(error, CallError::Undelivered(InboxFull | NotTaken | Overloaded));
        let counts = is_untaken && lane.why == Some(InboxFull) && stay.has_expired(now);
        if !counts || !lane.may_shed || self.state.rules.lacks(Rule::OverloadIsShed) {
            return error;
        }

        lane.overload.take_if(|overload| overload.is_over(now, false));
        let overload = lane.overload.get_or_insert_with(|| Box::new(Overload::new(now)));
        overload.note_expired(now, stay);
        if !call.request.wants_reply {
            overload.note_expired_send(stay);
            return error;
        }
        if !overload.is_serving(now) || error == Overloaded.into() {
            return error;
        }
        self.conns.shed.note(now, &call.to);
        Overloaded.into()
    }
}
