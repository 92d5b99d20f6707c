//! Holding requests after a pause. If the process was paused for so long that the others may have declared it down, its runs may have been
//! replaced, and whatever they acknowledge would be lost. So they get no requests until it is known.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Node;
use crate::proto::context::Alarm;
use crate::proto::wire::Message;
use crate::proto::{Identity, InstanceId, Rule, Time, Wakeup};

/// How many members are probed at once. One alone may be silent, or may have been paused too.
const PROBED_MAX: usize = 3;
/// Set in the numbers of these probes. Other probes have random numbers, half of which have it too.
const PROBE_BIT: u64 = 1 << 63;

/// A wait for the others' verdict. A member that has declared this node down answers a probe with that, and any other with an echo.
#[derive(Debug)]
pub(super) struct Hold {
    /// Echoes with another number answer probes from before the pause.
    number: u64,
    since: Time,
    unanswered: BTreeSet<InstanceId>,
    is_answered: bool,
}

impl Node {
    /// Until when runs may be handed requests. Read it after the outputs of each input are performed.
    ///
    /// It is a lease because the children of a paused process continue before its protocol loop can tell them anything.
    pub fn requests_allowed_until(&self) -> Time {
        let has_members = !self.cx.membership.active().is_empty() && !self.cx.rules.lacks(Rule::PauseHoldsRequests);
        let profile = self.cx.config.profile;
        match self.poll_timeout() {
            Some(_) if has_members && self.calls.hold.is_some() => Time::ZERO,
            // The same times from which `pass_time` and `hold_requests` take a gap for a pause.
            Some((due, _)) if has_members => (self.cx.now + profile.suspicion_min()).max(due + profile.ask_ttl() / 2),
            _ => Time::from_nanos(u64::MAX),
        }
    }

    /// This process was paused, and has not run for so long.
    pub(super) fn hold_requests(&mut self, gap: Duration) {
        let may_be_down = gap >= self.cx.config.profile.suspicion_min() && !self.cx.membership.active().is_empty();
        if may_be_down && self.calls.are_served {
            let (number, since) = (PROBE_BIT | self.cx.stats.pauses, self.cx.now);
            self.calls.hold = Some(Hold { number, since, unanswered: BTreeSet::new(), is_answered: false });
            self.probe_for_hold(number);
        }
    }

    /// Probes again, unless a member has answered or the time is up. The other members have had until now to object.
    pub(super) fn probe_for_hold(&mut self, number: u64) {
        let profile = self.cx.config.profile;
        let Some(hold) = self.calls.hold.as_mut().filter(|hold| hold.number == number) else { return };
        if hold.is_answered || self.cx.now.since(hold.since) >= profile.suspicion_min() {
            self.calls.hold = None;
            return;
        }
        let members = self.cx.membership.sample(PROBED_MAX);
        hold.unanswered = members.iter().map(|member| member.instance).collect();
        for member in members {
            self.send_alone(member.addr, &Message::Probe(number));
        }
        self.cx.set_timer(profile.question_period(), Wakeup::Membership, Alarm::Hold(number));
    }

    /// Takes an echo. Says whether it answers such a probe.
    pub(super) fn take_echo_for_hold(&mut self, from: Identity, number: u64) -> bool {
        let Some(hold) = self.calls.hold.as_mut().filter(|hold| hold.number == number) else { return false };
        hold.is_answered = true;
        hold.unanswered.remove(&from.instance);
        self.calls.hold.take_if(|hold| hold.unanswered.is_empty());
        true
    }
}
