//! Round-trip times of SWIM's direct probes, measured from its packets.

use std::collections::VecDeque;
use std::time::Duration;

use foca::{Header, Message};

use super::{Membership, Reachability};
use crate::proto::stats::nanos;
use crate::proto::{Identity, InstanceId, Stats, Time};
use crate::status::Blocked;

/// Unanswered probes that are remembered: enough for answers that take several probe periods.
const UNANSWERED_MAX: usize = 8;

/// A probe that this node has sent.
#[derive(Clone, Copy, Debug)]
struct Probe {
    member: Identity,
    number: u8,
    sent: Time,
}

impl Probe {
    fn is_answered_by(&self, member: Identity, number: u8) -> bool {
        self.member == member && self.number == number
    }
}

/// The answer to a probe.
#[derive(Clone, Copy, Debug)]
struct Answer {
    from: InstanceId,
    arrived: Time,
    round_trip: Duration,
}

/// The probes in flight, and the round trips of earlier ones.
#[derive(Debug)]
pub(crate) struct Probes {
    last: Option<Probe>,
    /// Earlier probes without an answer, the latest last.
    unanswered: VecDeque<Probe>,
    /// The member that answered the last probe only indirectly.
    indirect: Option<(Identity, u8)>,
    /// The last answer.
    answer: Option<Answer>,
    rtt: Duration,
    rtt_max: Duration,
}

impl Default for Probes {
    fn default() -> Self {
        // Allocated in full, so that no packet causes an allocation.
        let unanswered = VecDeque::with_capacity(UNANSWERED_MAX + 1);
        Probes { last: None, unanswered, indirect: None, answer: None, rtt: Duration::ZERO, rtt_max: Duration::ZERO }
    }
}

impl Probes {
    /// Notes that a member was probed with this number.
    pub(crate) fn sent(&mut self, now: Time, member: Identity, number: u8, stats: &mut Stats) {
        stats.probes_sent += 1;
        if let Some(earlier) = self.last {
            self.unanswered.push_back(earlier);
        }
        self.last = Some(Probe { member, number, sent: now });
        if self.unanswered.len() > UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
    }

    /// Returns the round trip of an answer that arrives now, even if it is too late.
    fn took(&self, now: Time, member: Identity, number: u8) -> Option<Duration> {
        let all = self.unanswered.iter().chain(&self.last);
        let probe = all.rev().find(|probe| probe.is_answered_by(member, number))?;
        Some(now.since(probe.sent))
    }

    /// Returns the general delay that an answer with this round trip shows, or `None` if it shows none.
    ///
    /// A member that was paused answers all its probes at once, and a slow member says nothing about the others. So a delay counts only as
    /// far as the previous answer shares it. That answer must have arrived before this probe was sent, and from another member if there is
    /// one.
    fn confirmed(&mut self, now: Time, member: InstanceId, took: Duration, is_pair: bool) -> Option<Duration> {
        let earlier = self.answer.replace(Answer { from: member, arrived: now, round_trip: took })?;
        let shared = earlier.round_trip.min(took);
        if now.since(earlier.arrived) < took {
            self.answer = Some(Answer { round_trip: shared, ..earlier });
            return None;
        }
        (earlier.from != member || is_pair).then_some(shared)
    }

    /// Notes an answer. Returns whether it is the first answer to the last probe. No other counts, because numbers repeat.
    pub(crate) fn answered(&mut self, now: Time, member: Identity, number: u8, stats: &mut Stats) -> bool {
        let Some(probe) = self.last.take_if(|probe| probe.is_answered_by(member, number)) else { return false };
        let rtt = now.since(probe.sent);
        stats.probes_answered += 1;
        self.rtt = if self.rtt.is_zero() { rtt } else { (self.rtt * 7 + rtt) / 8 };
        self.rtt_max = self.rtt_max.max(rtt);
        true
    }

    /// Notes an indirect answer to a probe. Returns `true` once if that probe still lacks a direct answer.
    fn answered_indirectly(&mut self, member: Identity, number: u8) -> bool {
        let is_open = self.last.is_some_and(|probe| probe.is_answered_by(member, number));
        if !is_open || self.indirect == Some((member, number)) {
            return false;
        }
        self.indirect = Some((member, number));
        true
    }

    /// Fills in the gauges.
    pub(crate) fn measure(&self, stats: &mut Stats) {
        stats.probe_rtt_nanos = nanos(self.rtt);
        stats.probe_rtt_nanos_max = nanos(self.rtt_max);
    }
}

impl Membership {
    /// Records what a packet shows about this node's probes. Returns whether it answers the last one.
    pub(super) fn note_probe_answers(&mut self, now: Time, header: &Header<Identity>, stats: &mut Stats) -> bool {
        self.reachability.heard(header.src.instance);
        match header.message {
            Message::Ack(number) => {
                // One late member may have been paused. Taking that for overload would slow down the detection of its next pause.
                let is_pair = self.active.len() == 1;
                let round_trip = self.probes.took(now, header.src, number);
                let took = round_trip.and_then(|took| self.probes.confirmed(now, header.src.instance, took, is_pair));
                if let Some(took) = took {
                    self.health.note_lateness(now, now - took / 2);
                }

                // Even an answer that is too late for its probe shows that datagrams pass both ways.
                self.reachability.answered(header.src.instance);
                self.probes.answered(now, header.src, number, stats)
            }
            Message::ForwardedAck { origin, probe_number } => {
                let is_only_indirect = self.probes.answered_indirectly(origin, probe_number);
                if !is_only_indirect || !self.is_active(origin) {
                    return false;
                }
                if let Some(blocked) = self.reachability.answered_indirectly(origin.instance) {
                    self.unreached.push_back((origin, blocked));
                }
                false
            }
            _ => false,
        }
    }

    /// Returns a member that answers others but not this node, and what is blocked.
    pub(crate) fn poll_unreached(&mut self) -> Option<(Identity, Blocked)> {
        self.unreached.pop_front()
    }

    pub(crate) fn reachability(&mut self) -> &mut Reachability {
        &mut self.reachability
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::{at, member};

    /// Goal: only a delay that lasts and is not one member's counts. Method: answers as (millisecond, member, round trip).
    #[test]
    fn a_delay_counts_when_a_later_probe_of_another_member_confirms_it() {
        let longest = |is_pair, answers: &[(u64, u64, u64)]| {
            let mut probes = Probes::default();
            let confirmed = answers.iter().filter_map(|&(at, member, took)| {
                let now = Time::from_nanos(at * 1_000_000);
                let took = Duration::from_millis(took);
                probes.confirmed(now, InstanceId::new(member), took, is_pair)
            });
            confirmed.max().unwrap_or_default().as_millis()
        };
        let two_paused = [(0, 3, 1), (7_000, 1, 6_000), (7_000, 2, 5_000), (7_001, 1, 4_000), (8_000, 3, 1)];
        assert_eq!(longest(false, &two_paused), 1);
        let one_slow = [(1_000, 1, 800), (2_000, 1, 800), (3_000, 1, 800)];
        assert_eq!((longest(false, &one_slow), longest(true, &one_slow)), (0, 800));
        assert_eq!(longest(false, &[(2_000, 1, 1_500), (3_000, 2, 1_500), (4_000, 2, 1_500)]), 1_500);
    }

    /// Goal: an answer counts once, and only for the probe that it answers. Method: answers of another member, of an
    /// earlier number, the right one, and the right one again.
    #[test]
    fn only_the_answer_to_the_last_probe_is_measured() {
        let mut probes = Probes::default();
        let mut stats = Stats::default();
        probes.sent(at(0), member(1), 7, &mut stats);
        probes.answered(at(1), member(2), 7, &mut stats);
        probes.answered(at(2), member(1), 6, &mut stats);
        probes.answered(at(3), member(1), 7, &mut stats);
        probes.answered(at(9), member(1), 7, &mut stats);
        probes.measure(&mut stats);
        assert_eq!((stats.probes_sent, stats.probes_answered), (1, 1));
        assert_eq!((stats.probe_rtt_nanos, stats.probe_rtt_nanos_max), (3_000_000, 3_000_000));
    }
}
