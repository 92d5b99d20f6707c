//! Fast detection of crashed processes. When a watch connection closes, this node dials the member's port, probes it, and asks
//! witnesses to do the same. [`checks`] decides what the results prove.

use std::collections::VecDeque;
use std::time::Duration;

use super::watchers::watchers_of;
use crate::base::ordered::OrdMap;
use crate::logging::line;
use crate::proto::context::{Context, Timer};
use crate::proto::wire::Message;
use crate::proto::{ConnId, Identity, Output, Rule, StreamEvent, Time, Wakeup};

mod checks;

pub(super) use checks::PROBES;
use checks::{Check, Conclusion};

/// Concurrent checks. Further members are left to SWIM's probes.
pub(crate) const CHECKS_MAX: usize = 64;
/// How many of the concurrent checks may be on request of other members, so that this node can still start its own.
const ASKED_MAX: usize = CHECKS_MAX / 2;
/// Checks per second on request. Each dials a third member, which forged requests must not turn into an attack.
const ASKED_PER_SECOND_MAX: usize = 64;
/// The shortest time that a member gets to answer: far longer than a round trip in a data centre or a usual scheduling delay.
const TIMEOUT_MIN: Duration = Duration::from_millis(25);

/// The member that a check has found to have crashed, if any. The caller declares it down.
type Crashed = Option<Identity>;

/// Runs the crash checks of this node.
#[derive(Debug, Default)]
pub(crate) struct CrashDetector {
    /// The checks in progress, by number.
    checks: OrdMap<u64, Check>,
    /// The start times of the checks on request in the last second.
    asked: VecDeque<Time>,
}

impl CrashDetector {
    /// Returns the number of checks in progress.
    pub(crate) fn len(&self) -> usize {
        self.checks.len()
    }

    /// Checks a member, on this node's own initiative or for `asker`, which comes with the number of its request.
    #[must_use]
    pub(crate) fn check(&mut self, cx: &mut Context, suspect: Identity, asker: Option<(Identity, u64)>) -> Crashed {
        if cx.membership().has_left() || !cx.membership().is_active(suspect) {
            return None;
        }

        let number = match self.number_of(suspect) {
            Some(number) => number,
            None => self.begin(cx, suspect, asker.is_some())?,
        };
        let check = self.checks.get_mut(&number)?;
        match asker {
            Some(asker) => check.add_asker(asker),
            // Only the initiator asks witnesses. Otherwise two members could ask each other forever.
            None if !check.accuses => {
                check.accuses = true;
                ask_witnesses(cx, check, number);
            }
            None => {}
        }
        self.evaluate(cx, number)
    }

    fn begin(&mut self, cx: &mut Context, suspect: Identity, is_asked: bool) -> Option<u64> {
        let number = cx.random();
        let interval = probe_timeout(cx) / PROBES;
        if !self.reserve(cx.now(), is_asked) {
            cx.count().refused_limit += 1;
            return None;
        }

        cx.count().looks += 1;
        let duration_max = cx.config().profile.suspicion_min() * 2 / 3;
        let mut check = Check::new(suspect, cx.now(), interval, duration_max);
        dial(cx, &mut check);
        self.checks.insert(number, check);
        cx.send_datagram(suspect.addr, &Message::Probe(number));
        cx.set_timer(interval, Wakeup::Membership, Timer::CrashCheck(number));
        Some(number)
    }

    /// Returns whether there is room for another check, and counts it against the rate limit if it is on request.
    fn reserve(&mut self, now: Time, is_asked: bool) -> bool {
        self.asked.retain(|begun| now.since(*begun) < Duration::from_secs(1));
        let on_request = self.checks.values().filter(|check| !check.accuses).count();
        let may_be_asked = on_request < ASKED_MAX && self.asked.len() < ASKED_PER_SECOND_MAX;
        let has_room = self.checks.len() < CHECKS_MAX && (!is_asked || may_be_asked);
        if has_room && is_asked {
            self.asked.push_back(now);
        }
        has_room
    }

    fn number_of(&self, suspect: Identity) -> Option<u64> {
        self.checks.iter().find(|(_, check)| check.suspect == suspect).map(|(&number, _)| number)
    }

    /// Whether a check dialled this connection.
    pub(crate) fn owns(&self, conn: ConnId) -> bool {
        self.checks.values().any(|check| check.conn == Some(conn))
    }

    /// Handles an event on a connection that a check dialled.
    #[must_use]
    pub(crate) fn handle_stream(&mut self, cx: &mut Context, conn: ConnId, event: StreamEvent<'_>) -> Crashed {
        let (&number, check) = self.checks.iter_mut().find(|(_, check)| check.conn == Some(conn))?;
        match event {
            StreamEvent::Connected => check.accepted(),
            StreamEvent::Refused => {
                check.refused(cx.now());
                ask_witnesses(cx, check, number);
            }
            StreamEvent::Closed => {
                if check.closed() {
                    dial(cx, check);
                }
            }
            StreamEvent::Accepted { .. } | StreamEvent::Frame(_) => {}
        }
        self.evaluate(cx, number)
    }

    /// Sends the next probe of a check.
    #[must_use]
    pub(crate) fn handle_timer(&mut self, cx: &mut Context, number: u64) -> Crashed {
        let now = cx.now();
        let check = self.checks.get_mut(&number).filter(|check| check.next <= now)?;
        check.tick(now);
        if cx.obeys(Rule::RefusalExpires) {
            // After this time, the silence detector is just as fast.
            check.expire_refusal(now, cx.config().profile.suspicion_min());
        }

        if check.needs_probe() {
            cx.send_datagram(check.suspect.addr, &Message::Probe(number));
        }
        cx.set_timer(check.next.since(now), Wakeup::Membership, Timer::CrashCheck(number));
        ask_witnesses(cx, check, number);
        self.evaluate(cx, number)
    }

    /// Returns the checks that have no witnesses, or one that went down before it answered.
    pub(crate) fn lacking_witnesses(&self, cx: &Context) -> Vec<u64> {
        let is_member = |witness| cx.membership().is_active(witness);
        self.checks.iter().filter(|(_, check)| check.lacks_witnesses(is_member)).map(|(&number, _)| number).collect()
    }

    /// Asks other members in place of the witnesses that went down.
    #[must_use]
    pub(crate) fn replace_witnesses(&mut self, cx: &mut Context, number: u64) -> Crashed {
        ask_witnesses(cx, self.checks.get_mut(&number)?, number);
        self.evaluate(cx, number)
    }

    /// Notes any datagram from a member. If it is being checked, the network may have healed since the last probe.
    pub(crate) fn note_datagram(&mut self, cx: &Context, from: Identity) {
        if let Some(number) = self.number_of(from)
            && cx.obeys(Rule::RecentSendersAreProbedAgain)
            && let Some(check) = self.checks.get_mut(&number)
        {
            check.note_datagram(cx.now());
        }
    }

    /// Answers a probe.
    #[must_use]
    pub(crate) fn handle_probe(&mut self, cx: &mut Context, from: Identity, number: u64) -> Crashed {
        cx.send_datagram(from.addr, &Message::Echo(number));
        // If both ends of a closed connection check each other, the probe proves that its sender outlived the connection.
        let own = self.number_of(from)?;
        if cx.lacks(Rule::ProbersAreAlive) {
            return None;
        }
        self.checks.get_mut(&own)?.answered();
        self.evaluate(cx, own)
    }

    /// Records an echo if it comes from the member under that check. The caller then [evaluates](Self::evaluate) the check.
    pub(crate) fn note_echo_of_suspect(&mut self, from: Identity, number: u64) -> bool {
        let Some(check) = self.checks.get_mut(&number) else { return false };
        let is_from_suspect = check.suspect.addr == from.addr;
        if is_from_suspect {
            check.answered();
        }
        is_from_suspect
    }

    /// Records an echo if it comes from a witness of that check: the witness is alive, and its report may be on its way.
    pub(crate) fn note_echo_of_witness(&mut self, from: Identity, number: u64) -> bool {
        let Some(check) = self.checks.get_mut(&number) else { return false };
        check.note_slow_witness(from)
    }

    /// Handles a request to be a witness.
    #[must_use]
    pub(crate) fn handle_request(
        &mut self,
        cx: &mut Context,
        from: Identity,
        number: u64,
        suspect: Identity,
    ) -> Crashed {
        if suspect == cx.me() {
            cx.send_datagram(from.addr, &Message::Looked(number, false));
            return None;
        }
        self.check(cx, suspect, Some((from, number)))
    }

    /// Handles the report of a witness.
    #[must_use]
    pub(crate) fn handle_report(&mut self, cx: &mut Context, from: Identity, number: u64, is_gone: bool) -> Crashed {
        self.checks.get_mut(&number)?.witnessed(from, is_gone);
        self.evaluate(cx, number)
    }

    /// Reports this node's observation to the members that asked for it, and ends the check if it has a conclusion.
    #[must_use]
    pub(crate) fn evaluate(&mut self, cx: &mut Context, number: u64) -> Crashed {
        let most_are_alive = self.most_are_alive(cx);
        let check = self.checks.get_mut(&number)?;
        let suspect = check.suspect;
        // The check may have begun in a larger cluster, with a shorter timeout.
        let decides_alone = is_pair(cx) && check.timeout() >= cx.config().profile.probe_rtt();
        let verdict = check.conclusion(decides_alone, most_are_alive, cx.rules());

        if let Some(is_gone) = check.observation(cx.rules()) {
            for (asker, request) in check.take_askers() {
                cx.send_datagram(asker.addr, &Message::Looked(request, is_gone));
            }
        }

        match verdict {
            Conclusion::Open => return None,
            Conclusion::Alive => {
                cx.count().looks_alive += 1;
                if let Some(peer) = cx.known_peer(suspect.instance) {
                    peer.hung_up = None;
                }
            }
            Conclusion::Unclear => cx.count().looks_unclear += 1,
            Conclusion::Reported | Conclusion::Crashed => {}
        }
        line!(
            MEMBERSHIP,
            [suspect, verdict, check = format!("{check:?}")],
            debug!(member = ?suspect, ?verdict, %check, "finished a crash check")
        );
        self.end_if(cx, |_, check| check.suspect == suspect);
        (verdict == Conclusion::Crashed).then_some(suspect)
    }

    /// Whether fewer than three in eight members went down recently or appear to be gone. That allows for the loss of a third.
    fn most_are_alive(&self, cx: &Context) -> bool {
        let seen_gone = self.checks.values().filter(|check| check.observation(cx.rules()) == Some(true)).count();
        let dead = cx.membership().recently_gone() + seen_gone;
        3 * cx.size().saturating_sub(seen_gone) > 5 * dead
    }

    /// Ends all checks without a conclusion, because this node's own observations can't be trusted any more.
    pub(crate) fn cancel_all(&mut self, cx: &mut Context) {
        self.end_if(cx, |_, _| true);
    }

    /// Ends the checks of members that are down or have a new identity.
    pub(crate) fn forget_inactive(&mut self, cx: &mut Context) {
        self.end_if(cx, |cx, check| !cx.membership().is_active(check.suspect));
    }

    fn end_if(&mut self, cx: &mut Context, is_over: impl Fn(&Context, &Check) -> bool) {
        self.checks.retain(|_, check| {
            let is_over = is_over(cx, check);
            if is_over && let Some(conn) = check.conn {
                cx.output(Output::Close { conn });
            }
            !is_over
        });
    }
}

/// Returns how long a member has to answer probes.
///
/// Normally that is a tenth of SWIM's probe timeout, which also allows for indirect probes. It grows with the round trips measured when
/// watch connections open: four times the shortest, or twice the longest within a cap, since one lost packet makes that a second.
/// Round trips of Asks are no guide, because in a batch they mostly measure processing. In a cluster of two, no member can contradict a
/// verdict, so the member gets SWIM's full timeout.
pub(super) fn probe_timeout(cx: &Context) -> Duration {
    let probe_rtt = cx.config().profile.probe_rtt();
    if is_pair(cx) {
        return probe_rtt;
    }
    let usual = (probe_rtt / 10).max(TIMEOUT_MIN);
    let (shortest, longest) = cx.links().watch_round_trips();
    let for_shortest = shortest * 4;
    let for_longest = (longest * 2).min(usual * 4);
    usual.max(for_shortest).max(for_longest).min(probe_rtt)
}

fn is_pair(cx: &Context) -> bool {
    cx.size() == 2
}

fn dial(cx: &mut Context, check: &mut Check) {
    let conn = cx.connections().next_conn();
    check.dialled(cx.now(), conn);
    cx.output(Output::Connect { conn, to: check.suspect.addr });
}

/// Asks the witnesses that have not reported yet, replacing any that went down. Witnesses are the watchers of the suspect, which are
/// probably checking it already.
fn ask_witnesses(cx: &mut Context, check: &mut Check, number: u64) {
    if !check.wants_witnesses(cx.rules()) {
        return;
    }
    let is_member = |witness| cx.membership().is_active(witness);
    if check.lacks_witnesses(is_member) {
        check.choose_witnesses(watchers_of(check.suspect.instance, cx.membership()), is_member);
    }
    for witness in check.silent_witnesses() {
        cx.count().witnesses_asked += 1;
        cx.send_datagram(witness.addr, &Message::Look(number, check.suspect));
        if check.doubts_witnesses() {
            cx.send_datagram(witness.addr, &Message::Probe(number));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member;

    /// Goal: checks on request are bounded in number and rate, and leave room for this node's own.
    #[test]
    fn checks_on_request_are_bounded_and_leave_room_for_others() {
        let mut detector = CrashDetector::default();
        for (is_asked, expected) in [(true, ASKED_MAX), (false, CHECKS_MAX)] {
            while detector.len() <= CHECKS_MAX && detector.reserve(Time::ZERO, is_asked) {
                let check = Check::new(member(1), Time::ZERO, TIMEOUT_MIN, TIMEOUT_MIN);
                detector.checks.insert(detector.len() as u64, check);
            }
            assert_eq!(detector.len(), expected);
        }
        let mut detector = CrashDetector::default();
        assert_eq!((0..100).filter(|_| detector.reserve(Time::ZERO, true)).count(), ASKED_PER_SECOND_MAX);
        assert!(detector.reserve(Time::ZERO + Duration::from_secs(1), true));
    }
}
