//! Holds back requests to children after a pause. If the others may have declared this node down, its runs may have been replaced, and
//! whatever they acknowledge would be lost. So they get no requests until the node knows.
//!
//! A pause of `suspicion_min` begins the hold, and three members are probed. The hold ends when they have answered, when the node has
//! rejoined and stopped its replaced runs, or after another `suspicion_min`.

use std::time::Duration;

use super::pauses::pause_min;
use crate::base::ordered::OrdSet;
use crate::proto::context::{Context, Timer};
use crate::proto::wire::Message;
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};

/// How many members are probed at once. A single one may be silent, or may have been paused too.
const PROBED_MAX: usize = 3;
/// Set in the numbers of these probes. Other probes have random numbers, half of which have it too.
const PROBE_BIT: u64 = 1 << 63;

/// Whether requests are held back.
#[derive(Debug, Default)]
pub(super) struct RequestHold {
    current: Option<Hold>,
}

/// A wait for the verdict of the others. A member that has declared this node down answers a probe by saying so; any other echoes it.
#[derive(Debug)]
struct Hold {
    /// Echoes with another number answer probes from before the pause.
    number: u64,
    since: Time,
    unanswered: OrdSet<InstanceId>,
    is_answered: bool,
}

impl RequestHold {
    /// Returns until when runs may get requests, given the next deadline of the node.
    pub(super) fn allowed_until(&self, cx: &Context, deadline: Option<Time>) -> Time {
        // After a long pause the runs here may have been replaced, and must not answer callers on this node or its clients.
        let may_hold = cx.size() > 1 && cx.obeys(Rule::PauseHoldsRequests);
        let due = match deadline {
            Some(due) if may_hold => due,
            _ => return Time::from_nanos(u64::MAX),
        };
        if self.current.is_some() {
            return Time::ZERO;
        }
        // From this time on, the next input would begin a hold.
        (cx.now() + cx.config().profile.suspicion_min()).max(due + pause_min(cx))
    }

    /// Begins a hold if the node may have been declared down in the `downtime` since its last input.
    pub(super) fn handle_pause(&mut self, cx: &mut Context, downtime: Duration) {
        if downtime >= cx.config().profile.suspicion_min() && cx.size() > 1 && cx.serves_calls() {
            let number = PROBE_BIT | cx.stats().pauses;
            self.current = Some(Hold { number, since: cx.now(), unanswered: OrdSet::new(), is_answered: false });
            self.probe(cx, number);
        }
    }

    /// Probes a few members. Ends the hold instead if one has answered, and the others had until now to object, or if the time is up.
    pub(super) fn probe(&mut self, cx: &mut Context, number: u64) {
        let Some(hold) = self.current.as_mut().filter(|hold| hold.number == number) else { return };
        if hold.is_answered || cx.now().since(hold.since) >= cx.config().profile.suspicion_min() {
            self.release();
            return;
        }
        let members = cx.membership_mut().sample(PROBED_MAX);
        hold.unanswered = members.iter().map(|member| member.instance).collect();
        for member in members {
            cx.send_datagram(member.addr, &Message::Probe(number));
        }
        cx.set_timer(cx.config().profile.question_period(), Wakeup::Membership, Timer::Hold(number));
    }

    /// Handles an echo. Returns whether it answers one of these probes.
    pub(super) fn handle_echo(&mut self, from: Identity, number: u64) -> bool {
        let Some(hold) = self.current.as_mut().filter(|hold| hold.number == number) else { return false };
        hold.is_answered = true;
        hold.unanswered.remove(&from.instance);
        if hold.unanswered.is_empty() {
            self.release();
        }
        true
    }

    pub(super) fn release(&mut self) {
        self.current = None;
    }
}
