//! Refuses the requests that an overloaded inbox can't answer in time. [`Overload`] decides which those are.

use std::time::Duration;

use super::{Inbox, Waiting};
use crate::base::overload::{Overload, Stay};
use crate::error::Undelivered;
use crate::proto::rpc::Connections;
use crate::proto::rpc::wire::{Answer, Ended, Target};
use crate::proto::{Rule, Time};

/// A run that waits for requests takes one sooner than this. A request that has waited longer has found it busy.
const TAKEN_AT_ONCE: Duration = Duration::from_millis(1);

impl Waiting {
    fn stay(&self) -> Stay {
        Stay { since: self.since, until: self.until }
    }

    /// Whether it may stay behind so many others. A send always does: nobody may be waiting for it who could send it again.
    fn is_admitted(&self, now: Time, overload: &Overload, ahead: usize) -> bool {
        let may_be_refused = self.request.wants_reply && overload.is_costly(self.request.name.as_bytes());
        !may_be_refused || overload.admits(now, self.stay(), ahead)
    }
}

impl<W> Inbox<W> {
    /// Whether a new request may join the inbox. Otherwise it has been refused.
    pub(super) fn admits(&mut self, new: &Waiting, to: &Target, conns: &mut Connections<W>) -> bool {
        let now = new.since;
        self.overload.take_if(|overload| overload.is_over(now, self.waiting.is_empty()));
        let Some(overload) = &mut self.overload else { return true };

        let is_stricter = if overload.is_costly(new.request.name.as_bytes()) {
            overload.note_arrival(now, self.waiting.is_empty())
        } else {
            overload.note_cheap_arrival(now, self.waiting.is_empty())
        };
        self.shed(now, if is_stricter { usize::MAX } else { 1 }, to, conns);
        let is_admitted = self.overload.as_ref().is_none_or(|known| new.is_admitted(now, known, self.waiting.len()));
        if !is_admitted {
            self.refuse(now, new, to, conns);
        }
        is_admitted
    }

    /// Refuses the requests that may not stay, from the oldest on, until `kept_max` have been found that may.
    pub(super) fn shed(&mut self, now: Time, kept_max: usize, to: &Target, conns: &mut Connections<W>) {
        let mut kept = 0;
        while kept < kept_max
            && let Some(overload) = &self.overload
            && let Some(waiting) = self.waiting.get(kept)
        {
            if waiting.is_admitted(now, overload, kept) {
                kept += 1;
            } else if let Some(refused) = self.remove(kept, to, conns) {
                self.refuse(now, &refused, to, conns);
            }
        }
    }

    fn refuse(&mut self, now: Time, refused: &Waiting, to: &Target, conns: &mut Connections<W>) {
        if let Some(overload) = &mut self.overload {
            overload.note_refused(now, refused.stay());
        }
        conns.shed.note(now, to);
        conns.answer(refused.conn, Answer::Failed { call: refused.call, error: Undelivered::Overloaded.into() });
    }

    /// Ends a request that was removed from the inbox because its caller has withdrawn it, or its time is up.
    pub(super) fn end_untaken(&mut self, now: Time, untaken: &Waiting, to: &Target, conns: &mut Connections<W>) {
        let stay = untaken.stay();
        let has_expired = stay.has_expired(now);
        let is_missed = has_expired || stay.is_given_up(now, self.waiting.front().map(Waiting::stay));
        // A request from a choked connection has waited for its own caller, and not for the child.
        let has_waited_for_child = to.node().is_none() && !conns.is_choked(untaken.conn);
        let may_shed = conns.may_shed(to) && conns.rules.obeys(Rule::OverloadIsShed);
        let counts = is_missed && has_waited_for_child && may_shed;
        if counts {
            self.overload.take_if(|overload| overload.is_over(now, false));
            let overload = self.overload.get_or_insert_with(|| Box::new(Overload::new(now)));
            overload.note_expired(now, stay);
            if !untaken.request.wants_reply {
                overload.note_expired_send(stay);
            }
        }

        let is_expired_call = counts && has_expired && untaken.request.wants_reply;
        if is_expired_call && self.overload.as_ref().is_some_and(|overload| overload.is_serving(now)) {
            self.refuse(now, untaken, to, conns);
        } else {
            conns.answer(untaken.conn, Answer::Ended { call: untaken.call, how: Ended::TimeUp });
        }
    }

    /// Records that the run takes a request.
    pub(super) fn note_served(&mut self, now: Time, taken: &Waiting) {
        if let Some(overload) = &mut self.overload {
            let has_waited = now.since(taken.since) >= TAKEN_AT_ONCE || overload.was_queued(taken.since);
            overload.note_served(now, has_waited);
            overload.note_name(now, taken.request.name.as_bytes(), taken.since);
        }
    }
}
