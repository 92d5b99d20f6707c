//! When a death report is confirmed: only if the member does not answer this node either.
//!
//! In SWIM a death is final, and every member accepts it. But when a partition heals, the other side reports the members of this side as
//! dead, and a node that accepted that would start children that its neighbours still run. So each report is verified with a few probes,
//! each with twice the timeout of the one before. For a live member that costs a round trip. For one that is suspected here or whose port
//! refuses, it takes a moment; otherwise about as long as the shortest suspicion.

use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::{ConnId, Identity, InstanceId, Time};

/// Ports that are dialled at once. A refusal takes one round trip, and further members wait their turn.
const DIALS_MAX: usize = 32;
/// Unanswered probes that confirm a report without other evidence. At 10 % packet loss each way, and with answers as slow as the fifth
/// timeout, one in a thousand verifications errs. They take about as long as the shortest suspicion, because nothing else shows that the
/// member is silent.
const PROBES: u32 = 7;
/// The unanswered probes that confirm a report about a suspect, which has already been notified several times and has not refuted.
const PROBES_OF_SUSPECT: u32 = 4;
/// The unanswered probes that confirm a report if the port refuses. A refusal alone is not proof, since a firewall may be the cause.
const PROBES_IF_REFUSED: u32 = 1;

/// The verification of one report.
#[derive(Debug)]
pub(crate) struct DeathReport {
    pub(crate) member: Identity,
    /// The number of its probes.
    pub(crate) number: u64,
    /// When the next probe is due.
    pub(crate) next: Time,
    /// The timeout of the current probe.
    pub(crate) timeout: Duration,
    /// The connection that tests its port.
    conn: Option<ConnId>,
    first_timeout: Duration,
    late_after: Duration,
    /// Whether the member was already suspected when the report arrived.
    pub(crate) was_suspected: bool,
    /// Whether its port refuses.
    pub(crate) refused: bool,
    unanswered: u32,
}

impl DeathReport {
    /// Starts with the first probe sent. A timer that fires more than `late_after` late does not count.
    pub(crate) fn new(member: Identity, number: u64, now: Time, first_timeout: Duration, late_after: Duration) -> Self {
        DeathReport {
            member,
            number,
            next: now + first_timeout,
            timeout: first_timeout,
            conn: None,
            first_timeout,
            late_after,
            was_suspected: false,
            refused: false,
            unanswered: 0,
        }
    }

    /// Counts an unanswered probe, unless the timer is very late: then this process was paused, and the answer may be waiting to be read. A
    /// timer that is a little late only gives the member more time, so it counts.
    pub(crate) fn tick(&mut self, now: Time) {
        if now.since(self.next) <= self.late_after {
            self.unanswered += 1;
        }
        self.timeout = self.first_timeout * (1 << self.unanswered);
        self.next = now + self.timeout;
    }

    /// Whether enough probes went unanswered.
    pub(crate) fn is_confirmed(&self) -> bool {
        let enough = match self {
            DeathReport { refused: true, .. } => PROBES_IF_REFUSED,
            DeathReport { was_suspected: true, .. } => PROBES_OF_SUSPECT,
            _ => PROBES,
        };
        self.unanswered >= enough
    }
}

/// The reports that are being verified.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    of: OrdMap<InstanceId, DeathReport>,
    /// The members whose ports are being tested, by connection.
    dials: OrdMap<ConnId, InstanceId>,
    /// The members whose ports are still to be tested.
    undialled: OrdSet<InstanceId>,
}

impl Reports {
    pub(crate) fn insert(&mut self, report: DeathReport) {
        self.undialled.insert(report.member.instance);
        self.of.insert(report.member.instance, report);
    }

    pub(crate) fn get(&mut self, instance: InstanceId) -> Option<&mut DeathReport> {
        self.of.get_mut(&instance)
    }

    /// Ends a verification. Returns the connection that is still testing the port.
    pub(crate) fn remove(&mut self, instance: InstanceId) -> Option<ConnId> {
        self.undialled.remove(&instance);
        let conn = self.of.remove(&instance)?.conn?;
        self.dials.remove(&conn);
        Some(conn)
    }

    /// Whether another port should be dialled now.
    pub(crate) fn may_dial(&self) -> bool {
        self.dials.len() < DIALS_MAX && !self.undialled.is_empty()
    }

    /// Assigns the next member to this connection, and returns it.
    pub(crate) fn dial(&mut self, conn: ConnId) -> Option<Identity> {
        let instance = self.undialled.pop_first()?;
        let report = self.of.get_mut(&instance)?;
        report.conn = Some(conn);
        self.dials.insert(conn, instance);
        Some(report.member)
    }

    /// Records the result of a dial. Returns `false` if the connection is not one of these.
    pub(crate) fn end_dial(&mut self, conn: ConnId, refused: bool) -> bool {
        let Some(instance) = self.dials.remove(&conn) else { return false };
        let Some(report) = self.of.get_mut(&instance) else { return false };
        report.conn = None;
        report.refused = refused;
        true
    }

    /// Returns the reported members for which `keep` is false.
    pub(crate) fn all_but(&self, keep: impl Fn(Identity) -> bool) -> Vec<InstanceId> {
        self.of.iter().filter(|(_, report)| !keep(report.member)).map(|(&instance, _)| instance).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::testing::member;

    const TIMEOUT: Duration = Duration::from_millis(10);

    fn report() -> DeathReport {
        DeathReport::new(member(1), 7, Time::ZERO, TIMEOUT, TIMEOUT * 30)
    }

    fn confirmed_after(report: &mut DeathReport) -> Duration {
        let began = report.next - report.timeout;
        while !report.is_confirmed() {
            report.tick(report.next);
        }
        report.next.since(began) - report.timeout
    }

    #[test]
    fn more_evidence_confirms_a_report_sooner() {
        assert_eq!(confirmed_after(&mut report()), TIMEOUT * 127);
        assert_eq!(confirmed_after(&mut DeathReport { was_suspected: true, ..report() }), TIMEOUT * 15);
        let mut reports = Reports::default();
        reports.insert(report());
        assert!(reports.dial(ConnId(3)).is_some());
        assert!(!reports.end_dial(ConnId(4), true), "another connection");
        assert!(reports.end_dial(ConnId(3), true));
        let refused = reports.get(InstanceId::new(1)).expect("it is there");
        assert!(!refused.is_confirmed(), "a firewall refuses too");
        assert_eq!(confirmed_after(refused), TIMEOUT);
    }

    /// Goal: each port is dialled once, a few at a time, and the next when one refuses or its verification ends. Method: four more reports
    /// than the limit. Of the dialled members one refuses and one answers, and so does one that waits.
    #[test]
    fn ports_are_tried_a_few_at_a_time_and_each_once() {
        let instance = |n: usize| InstanceId::new(n as u64);
        let mut reports = Reports::default();
        for n in 1..=DIALS_MAX + 4 {
            reports.insert(DeathReport { member: member(n as u64), ..report() });
        }
        let mut conns = (1..).map(ConnId);
        let mut dial_all = |reports: &mut Reports| -> usize {
            std::iter::from_fn(|| reports.may_dial().then(|| reports.dial(conns.next()?))).flatten().count()
        };
        assert_eq!(dial_all(&mut reports), DIALS_MAX);
        assert!(reports.end_dial(ConnId(1), true), "it refused");
        assert_eq!(reports.remove(instance(2)), Some(ConnId(2)), "it answered");
        assert_eq!(reports.remove(instance(DIALS_MAX + 1)), None, "it answered before its turn");
        assert_eq!(dial_all(&mut reports), 2);
        assert!(reports.end_dial(ConnId(3), false));
        assert_eq!(dial_all(&mut reports), 1);
        assert!(reports.end_dial(ConnId(4), false));
        assert_eq!(dial_all(&mut reports), 0, "each was tried once");
    }

    #[test]
    fn a_timer_after_a_pause_does_not_count_but_slightly_late_ones_do() {
        let mut held_up = report();
        for _ in 1..PROBES {
            held_up.tick(held_up.next);
        }
        held_up.tick(held_up.next + TIMEOUT * 31);
        assert!(!held_up.is_confirmed(), "the last question may have been answered meanwhile");
        held_up.tick(held_up.next);
        assert!(held_up.is_confirmed());
        let mut slow = report();
        for _ in 1..=PROBES {
            slow.tick(slow.next + TIMEOUT * 30);
        }
        assert!(slow.is_confirmed());
    }
}
