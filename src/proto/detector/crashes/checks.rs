//! The logic of a crash check, without I/O: does the port refuse, do probes go unanswered, do other members see the same?
//!
//! When a process dies, its kernel closes its connections and refuses new ones within a millisecond, whereas silence takes seconds to
//! assess. No sign is proof alone: a firewall refuses, a stopped process is silent (but its kernel accepts), a connection may break at some
//! limit, and a node whose own network is broken sees every member that way. So a member counts as crashed only if its port refuses *and*
//! it answers nothing, two members observe that, and no witness reaches it.

use std::time::Duration;

use crate::proto::{ConnId, Identity, InstanceId, Rule, Rules, Time};

/// Probes, one per interval, before silence counts. At 10 % packet loss each way, all of them fail in one of a thousand checks.
pub(crate) const PROBES: u32 = 4;
/// The intervals after which a check that waits for witnesses ends, unless `duration_max` is longer.
const TICKS_MAX: u32 = 3 * PROBES;
/// Dials per check. A connection that is accepted and closed at once may be one of the last that a dying process got.
const DIALS_MAX: u32 = 3;
/// Members that get the result of one check. Any others ask again.
const ASKERS_MAX: usize = 16;
/// The longest delay that a CPU limit explains. Its usual period is 100 ms.
const THROTTLED_MAX: Duration = Duration::from_millis(200);

/// The result of dialling the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    /// No result yet.
    Dialled,
    /// The connection was accepted: a process exists, running or not.
    Accepts,
    /// The host says that nothing listens.
    Refuses,
    /// The port could not be tested.
    Unknown,
}

/// The state of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Conclusion {
    /// It is still in progress.
    Open,
    /// The member answers, or its process exists, or a witness reaches it.
    Alive,
    /// It ended without a result.
    Unclear,
    /// It ran only on request, and the askers have the result.
    Reported,
    /// The process of the member has ended.
    Crashed,
}

/// One check of one member.
#[derive(Debug)]
pub(crate) struct Check {
    pub(crate) suspect: Identity,
    /// The time between two probes.
    pub(crate) interval: Duration,
    /// When the next probe is due.
    pub(crate) next: Time,
    /// Whether this node has its own reason for the check, rather than only a request.
    pub(crate) accuses: bool,
    /// How long the check may last if the process appears to have ended and the witnesses are silent. When many members die together, their
    /// deaths become known in this time and other witnesses are asked.
    duration_max: Duration,
    began: Time,
    waited: Duration,
    /// The connection that tests the port.
    pub(crate) conn: Option<ConnId>,
    dialled: Time,
    port: Port,
    dials: u32,
    answered: bool,
    ticks: u32,
    /// Whether a delay of this process has restarted the check.
    has_restarted: bool,
    askers: Vec<(Identity, u64)>,
    /// The witnesses, and whether each reports the member as gone.
    witnesses: Vec<(Identity, Option<bool>)>,
    /// A witness that is alive but has not reported yet.
    slow_witness: Option<InstanceId>,
    /// Whether a witness went down before it reported.
    has_lost_witness: bool,
}

impl Check {
    pub(crate) fn new(suspect: Identity, now: Time, interval: Duration, duration_max: Duration) -> Self {
        Check {
            suspect,
            interval,
            next: now + interval,
            accuses: false,
            duration_max,
            began: now,
            waited: Duration::ZERO,
            conn: None,
            dialled: now,
            port: Port::Dialled,
            dials: 0,
            answered: false,
            ticks: 0,
            has_restarted: false,
            askers: Vec::new(),
            witnesses: Vec::new(),
            slow_witness: None,
            has_lost_witness: false,
        }
    }

    /// Notes that this connection tests the port.
    pub(crate) fn dialled(&mut self, now: Time, conn: ConnId) {
        self.conn = Some(conn);
        self.dialled = now;
        self.dials += 1;
        self.port = Port::Dialled;
    }

    pub(crate) fn accepted(&mut self) {
        self.port = Port::Accepts;
    }

    /// Notes that the port refuses. That took a round trip, so answers may take as long.
    pub(crate) fn refused(&mut self, now: Time) {
        self.conn = None;
        self.port = Port::Refuses;
        self.interval = self.interval.max(now.since(self.dialled));
    }

    /// Notes that the connection closed or failed to open. Returns whether to dial again.
    pub(crate) fn closed(&mut self) -> bool {
        self.conn = None;
        // A port that has accepted still counts as accepting: a connection limit may have caused the close.
        if self.port != Port::Accepts {
            self.port = Port::Unknown;
        }
        self.port == Port::Accepts && self.dials < DIALS_MAX
    }

    pub(crate) fn answered(&mut self) {
        self.answered = true;
    }

    /// Notes a datagram from the member that is not an answer. It may be the last of a process that has ended since, so it earns the member
    /// only one more probe, and only until `duration_max`.
    pub(crate) fn note_datagram(&mut self, now: Time) {
        if now.since(self.began) < self.duration_max {
            self.ticks = self.ticks.min(PROBES - 2);
        }
    }

    /// Adds a member that wants the result.
    pub(crate) fn add_asker(&mut self, asker: (Identity, u64)) {
        if self.askers.len() < ASKERS_MAX && !self.askers.contains(&asker) {
            self.askers.push(asker);
        }
    }

    /// Takes the members that want the result, with the numbers of their requests.
    pub(crate) fn take_askers(&mut self) -> Vec<(Identity, u64)> {
        std::mem::take(&mut self.askers)
    }

    /// Whether witnesses should be asked.
    pub(crate) fn wants_witnesses(&self, rules: Rules) -> bool {
        self.accuses && (self.port == Port::Refuses || rules.lacks(Rule::CrashIsRefused))
    }

    /// Returns the witnesses that have not reported.
    pub(crate) fn silent_witnesses(&self) -> Vec<Identity> {
        self.witnesses.iter().filter(|(_, seen)| seen.is_none()).map(|(witness, _)| *witness).collect()
    }

    /// Whether there are no witnesses yet, or one went down before it reported.
    pub(crate) fn lacks_witnesses(&self, is_member: impl Fn(Identity) -> bool) -> bool {
        self.witnesses.is_empty() || self.witnesses.iter().any(|&(witness, seen)| seen.is_none() && !is_member(witness))
    }

    /// Fills up the witnesses from `chosen`, replacing those that went down before they reported.
    pub(crate) fn choose_witnesses(&mut self, chosen: Vec<Identity>, is_member: impl Fn(Identity) -> bool) {
        let asked = self.witnesses.len();
        self.witnesses.retain(|&(witness, seen)| seen.is_some() || is_member(witness));
        self.has_lost_witness |= self.witnesses.len() < asked;
        let most = chosen.len().max(self.witnesses.len());
        for witness in chosen {
            // A witness with a new identity is still the same process.
            if self.witnesses.iter().all(|(other, _)| other.instance != witness.instance) {
                self.witnesses.push((witness, None));
            }
        }
        self.witnesses.truncate(most);
    }

    /// Records the report of a witness. One that has reached the member once contradicts a crash, whatever it sees later.
    pub(crate) fn witnessed(&mut self, by: Identity, gone: bool) {
        for (_, seen) in self.witnesses.iter_mut().filter(|(witness, _)| witness.instance == by.instance) {
            *seen = Some(gone && seen.unwrap_or(true));
        }
    }

    /// Whether silent witnesses should be probed themselves, because their reports are overdue.
    pub(crate) fn doubts_witnesses(&self) -> bool {
        self.ticks >= PROBES
    }

    /// Notes an echo from a witness that has not reported. Returns whether `witness` is one.
    pub(crate) fn note_slow_witness(&mut self, witness: Identity) -> bool {
        let is_one = self.silent_witnesses().contains(&witness);
        if is_one {
            self.slow_witness = Some(witness.instance);
        }
        is_one
    }

    /// Advances to the next probe. If that is late by more than the timeout, this process was delayed itself: the check restarts, and the
    /// witnesses are asked again.
    ///
    /// Under a CPU limit that would happen in every period. So further short delays only do not count, as long as the evidence is no older
    /// than in any other check.
    pub(crate) fn tick(&mut self, now: Time) {
        let delay = now.since(self.next);
        let is_throttled = self.has_restarted && delay <= THROTTLED_MAX && now.since(self.began) < self.duration_max;
        if delay <= self.timeout() {
            self.ticks += 1;
        } else if is_throttled {
            // An answer may be waiting unread, so the member gets one more probe.
            self.ticks = self.ticks.min(PROBES - 1);
        } else {
            self.has_restarted = true;
            self.ticks = 0;
            self.began = now;
            for (_, seen) in &mut self.witnesses {
                *seen = None;
            }
            self.slow_witness = None;
        }
        self.waited = now.since(self.began);
        let wait = if self.ticks < TICKS_MAX { self.interval } else { self.timeout() };
        self.next = now + wait;
    }

    /// Forgets a refusal that is older than `age_max`. On an overloaded node a check may take many seconds, in which a firewall may
    /// have opened again.
    pub(crate) fn expire_refusal(&mut self, now: Time, age_max: Duration) {
        if self.port == Port::Refuses && now.since(self.dialled) > age_max {
            self.port = Port::Unknown;
        }
    }

    /// Returns how long the member has to answer.
    pub(crate) fn timeout(&self) -> Duration {
        self.interval * PROBES
    }

    /// Whether to probe again. Probes continue for the whole check, so that a process that resumes can contradict it.
    pub(crate) fn needs_probe(&self) -> bool {
        !self.answered
    }

    /// Returns whether the member is gone by this node's own observation, or `None` if that is still open.
    pub(crate) fn observation(&self, rules: Rules) -> Option<bool> {
        let is_silent = !self.answered && self.ticks >= PROBES;
        if is_silent && rules.lacks(Rule::CrashIsRefused) {
            return Some(true);
        }
        // A refusal alone may come from a firewall, and silence alone from a pause. Only both together show a crash.
        match self.port {
            Port::Refuses if is_silent || rules.lacks(Rule::CrashIsSilent) => Some(true),
            // A silent member that accepts is stopped or too slow. That is not proof of a crash.
            Port::Accepts if self.answered || is_silent => Some(false),
            _ if self.answered && rules.obeys(Rule::CrashIsSilent) => Some(false),
            _ => None,
        }
    }

    /// Returns the conclusion so far. `decides_alone`: there is no other member to ask. `most_are_alive`: far more members are alive than
    /// are or appear to be down.
    pub(crate) fn conclusion(&self, decides_alone: bool, most_are_alive: bool, rules: Rules) -> Conclusion {
        let is_over = self.ticks >= TICKS_MAX;
        match self.observation(rules) {
            Some(false) => return Conclusion::Alive,
            // The asker waits longer, and would treat a missing report as agreement or as a dead witness.
            None if self.ticks >= PROBES && !self.askers.is_empty() && !is_over && self.port != Port::Unknown => {
                return Conclusion::Open;
            }
            None if self.port == Port::Unknown || self.ticks >= PROBES => return Conclusion::Unclear,
            None => return Conclusion::Open,
            Some(true) if !self.accuses => return if is_over { Conclusion::Reported } else { Conclusion::Open },
            Some(true) => {}
        }

        let count = |what| self.witnesses.iter().filter(|(_, seen)| *seen == what).count();
        let missing = count(None);
        // A silent witness may have died at the same moment. A live one may be the only member that reaches the suspect, with its report
        // lost or late, so it gets the full length of a check. If most are silent, this node's network is broken, and those that agree may
        // share the fault.
        let has_slow_witness =
            self.witnesses.iter().any(|(by, seen)| seen.is_none() && self.slow_witness == Some(by.instance));
        let is_waited_for = has_slow_witness && rules.obeys(Rule::WitnessIsHeard);
        let ticks = if is_waited_for { TICKS_MAX + 1 } else { 2 * PROBES };
        let are_enough = missing == 0 || missing == 1 && self.witnesses.len() >= 3 && self.ticks >= ticks;
        // Otherwise a few members on a broken network would replace, one by one, all witnesses that could contradict them.
        let may_conclude = are_enough
            && (most_are_alive || !self.has_lost_witness || rules.lacks(Rule::WitnessReplacementNeedsMajority));

        // If there are other members, one of them must agree, or a node with a broken network would declare all others down.
        if decides_alone || rules.lacks(Rule::CrashHasTwoWitnesses) {
            Conclusion::Crashed
        } else if count(Some(false)) > 0 && rules.obeys(Rule::OneWhoReachesItSuffices) {
            Conclusion::Alive
        } else if count(Some(true)) > 0 && may_conclude {
            Conclusion::Crashed
        } else if !is_over || self.waited < self.duration_max {
            Conclusion::Open
        } else if rules.lacks(Rule::IsolatedNodeDeclaresNoCrash) {
            Conclusion::Crashed
        } else {
            Conclusion::Unclear
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member;

    /// Returns a check on this node's own initiative, with members 2, 3 and 4 as witnesses.
    fn check(sign: impl FnOnce(&mut Check), ticks: u32) -> Check {
        let mut check = Check::new(member(1), Time::ZERO, Duration::from_millis(10), Duration::from_millis(200));
        check.accuses = true;
        check.dialled(Time::ZERO, ConnId(1));
        check.choose_witnesses(vec![member(2), member(3), member(4)], |_| true);
        sign(&mut check);
        for _ in 0..ticks {
            check.tick(check.next);
        }
        check
    }

    /// Goal: no single sign, and no contradicted one, leads to a death. Method: a table of port results, witness reports and elapsed
    /// intervals.
    #[test]
    fn a_crash_needs_a_refusal_silence_a_witness_and_no_contradiction() {
        type Sign = fn(&mut Check);
        type Row = (Sign, &'static [(u64, bool)], u32, Conclusion);
        let closed: Sign = |check| assert!(!check.closed());
        let refused: Sign = |check| check.refused(Time::ZERO);
        let refused_but_answered: Sign = |check| {
            check.refused(Time::ZERO);
            check.answered();
        };
        let table: [Row; 18] = [
            (|_| {}, &[], 3, Conclusion::Open),
            (|_| {}, &[], 4, Conclusion::Unclear),
            (closed, &[], 0, Conclusion::Unclear),
            (Check::accepted, &[], 3, Conclusion::Open),
            (Check::accepted, &[(2, true), (3, true), (4, true)], 4, Conclusion::Alive),
            (refused, &[], 3, Conclusion::Open),
            (refused, &[], 11, Conclusion::Open),
            (refused, &[], 13, Conclusion::Open),
            (refused, &[], 14, Conclusion::Unclear),
            (refused_but_answered, &[(2, true), (3, true), (4, true)], 0, Conclusion::Alive),
            (refused, &[(2, true)], 13, Conclusion::Open),
            (refused, &[(2, true)], 14, Conclusion::Unclear),
            (refused, &[(2, true), (3, true)], 7, Conclusion::Open),
            (refused, &[(2, true), (3, true)], 8, Conclusion::Crashed),
            (refused, &[(2, true), (3, true), (4, true)], 3, Conclusion::Open),
            (refused, &[(2, true), (3, true), (4, true)], 4, Conclusion::Crashed),
            (refused, &[(2, true), (3, true), (4, false)], 4, Conclusion::Alive),
            (refused, &[(2, true), (3, false), (4, true), (3, true)], 4, Conclusion::Alive),
        ];
        for (number, (sign, seen, ticks, expected)) in table.into_iter().enumerate() {
            let mut check = check(sign, ticks);
            for &(by, gone) in seen {
                check.witnessed(member(by), gone);
            }
            assert_eq!(check.conclusion(false, true, Rules::default()), expected, "row {number}");
        }
    }

    #[test]
    fn in_a_pair_one_check_decides_and_a_witness_never_accuses() {
        let mut check = check(|check| check.refused(Time::ZERO), 4);
        assert_eq!(check.conclusion(true, true, Rules::default()), Conclusion::Crashed);
        check.accuses = false;
        assert_eq!(check.observation(Rules::default()), Some(true));
        assert_eq!(check.conclusion(true, true, Rules::default()), Conclusion::Open);
    }

    #[test]
    fn a_check_restarts_after_this_process_was_delayed() {
        let mut check = check(|check| check.refused(Time::ZERO), 3);
        check.tick(check.next + Duration::from_millis(41));
        assert_eq!(check.conclusion(true, true, Rules::default()), Conclusion::Open);
        for _ in 0..4 {
            check.tick(check.next);
        }
        assert_eq!(check.conclusion(true, true, Rules::default()), Conclusion::Crashed);
    }

    #[test]
    fn witnesses_are_asked_again_after_this_process_was_delayed() {
        let mut check = check(|check| check.refused(Time::ZERO), 3);
        for witness in 2..=4 {
            check.witnessed(member(witness), true);
        }
        check.tick(check.next + Duration::from_millis(41));
        assert_eq!(check.silent_witnesses().len(), 3);
        for _ in 0..4 {
            check.tick(check.next);
        }
        assert_eq!(check.conclusion(false, true, Rules::default()), Conclusion::Open);
    }

    /// Goal: a witness that dies is replaced unless it has reported; live ones are not. Method: one of three agrees, then it and another
    /// one die.
    #[test]
    fn a_witness_that_dies_is_replaced() {
        let mut check = check(|check| check.refused(Time::ZERO), 4);
        check.witnessed(member(2), true);
        assert!(!check.lacks_witnesses(|_| true));
        let is_member = |witness| witness != member(2) && witness != member(3);
        assert!(check.lacks_witnesses(is_member));
        check.choose_witnesses(vec![member(4), member(5), member(6)], is_member);
        assert_eq!(check.silent_witnesses(), [member(4), member(5)]);
        check.witnessed(member(3), false);
        assert_eq!(
            check.conclusion(false, true, Rules::default()),
            Conclusion::Open,
            "the dead witness's report comes too late"
        );
        check.witnessed(member(5), true);
        check.witnessed(member(4), true);
        assert_eq!(check.conclusion(false, true, Rules::default()), Conclusion::Crashed);
        assert_eq!(check.conclusion(false, false, Rules::default()), Conclusion::Open, "most are dead");
    }

    #[test]
    fn a_witness_with_a_new_identity_does_not_count_twice() {
        let mut check = check(|check| check.refused(Time::ZERO), 8);
        check.witnessed(member(2), true);
        let renamed = Identity { bump: 1, ..member(2) };
        let is_member = |witness| witness != member(2) && witness != member(4);
        check.choose_witnesses(vec![renamed, member(3), member(5)], is_member);
        assert_eq!(check.silent_witnesses(), [member(3), member(5)]);
        check.witnessed(renamed, true);
        assert_eq!(check.conclusion(false, true, Rules::default()), Conclusion::Open);
    }

    /// Goal: a witness with a slower path to the member than it expects still reports. Method: its probe is answered after five intervals;
    /// without an answer, the check ends on time.
    #[test]
    fn a_witness_waits_for_an_answer_as_long_as_a_check_may_last() {
        let mut check = check(|check| check.accuses = false, 4);
        assert_eq!(check.conclusion(false, true, Rules::default()), Conclusion::Unclear, "no member has asked");
        check.add_asker((member(9), 7));
        assert_eq!(check.conclusion(false, true, Rules::default()), Conclusion::Open);
        check.tick(check.next);
        check.answered();
        assert_eq!(check.observation(Rules::default()), Some(false));
        assert_eq!(check.take_askers(), [(member(9), 7)]);
        let mut silent = self::check(|check| check.add_asker((member(9), 7)), 12);
        silent.accuses = false;
        assert_eq!(silent.conclusion(false, true, Rules::default()), Conclusion::Unclear);
    }

    #[test]
    fn a_slow_refusal_extends_the_timeout() {
        let check = check(|check| check.refused(Time::ZERO + Duration::from_millis(30)), 1);
        assert_eq!(check.next, Time::ZERO + Duration::from_millis(10 + 30));
    }

    #[test]
    fn a_port_that_accepts_and_closes_is_tried_again_a_few_times() {
        let mut check = check(Check::accepted, 0);
        for dial in 2..=3 {
            assert!(check.closed());
            check.dialled(Time::ZERO, ConnId(dial));
            check.accepted();
        }
        assert!(!check.closed());
        for _ in 0..4 {
            check.tick(check.next);
        }
        assert_eq!(check.conclusion(true, true, Rules::default()), Conclusion::Alive, "the port still accepts");
    }
}
