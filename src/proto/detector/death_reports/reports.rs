//! Deaths that others tell of: believed only when the member does not answer this node either.
//!
//! In SWIM a death is final, and whoever hears of it believes it. But the other side of a split that heals tells of the
//! deaths of this side's members: a node that believed it would run what its own neighbours run. So each such death is
//! checked by a few questions, each with twice as long for the answer as the one before. Where the member lives, that costs
//! a round trip; where it is suspected here, or its port refuses, a moment; else about as long as the shortest suspicion.
//!
//! May not: send anything, or say what a death means.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::proto::{ConnId, Identity, InstanceId, Time};

/// Ports tried at once; a port that refuses does so within a round trip. Where more die together, the others take their
/// turns.
const DIALS_MAX: usize = 32;
/// Questions without an answer after which a death is believed for which nothing speaks but that it was told. With a tenth
/// of all datagrams lost, both ways, and answers that take as long as the fifth question, one check in a thousand errs. It
/// lasts about as long as the shortest suspicion: nothing else says that the member is silent.
const PROBES: u32 = 7;
/// The same where the member was suspected: this node has told it so several times, and it has not said that it lives.
const PROBES_OF_SUSPECT: u32 = 4;
/// The same where the port refuses. That alone is no proof, as a firewall may be the reason.
const PROBES_IF_REFUSED: u32 = 1;

/// A member that was said to be dead.
#[derive(Debug)]
pub(crate) struct DeathReport {
    pub(crate) member: Identity,
    /// The number of the questions that it is asked.
    pub(crate) number: u64,
    /// When it is asked again.
    pub(crate) next: Time,
    /// How long it has for the answer.
    pub(crate) timeout: Duration,
    /// The stream that tries its port.
    conn: Option<ConnId>,
    first_timeout: Duration,
    late_after: Duration,
    was_suspected: bool,
    /// Whether its port refuses.
    pub(crate) refused: bool,
    unanswered: u32,
}

impl DeathReport {
    /// It has been asked once, and has so long for the answer. `late_after`: how late a turn may be that counts.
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

    /// It was suspected here when its death was told.
    pub(crate) fn of_suspect(self) -> Self {
        DeathReport { was_suspected: true, ..self }
    }

    /// The time for an answer is over. A turn that comes too late does not count: this process stood still, and the answer
    /// may wait to be read. One that is always a little late waits the longer for each answer, and may count.
    pub(crate) fn tick(&mut self, now: Time) {
        self.unanswered += u32::from(now.since(self.next) <= self.late_after);
        self.timeout = self.first_timeout * (1 << self.unanswered);
        self.next = now + self.timeout;
    }

    /// Whether what was told is true as far as this node can see.
    pub(crate) fn is_confirmed(&self) -> bool {
        let enough = match self {
            DeathReport { refused: true, .. } => PROBES_IF_REFUSED,
            DeathReport { was_suspected: true, .. } => PROBES_OF_SUSPECT,
            _ => PROBES,
        };
        self.unanswered >= enough
    }
}

/// Those that are being checked.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    of: BTreeMap<InstanceId, DeathReport>,
    /// Whose ports are tried, by the streams that do.
    dials: BTreeMap<ConnId, InstanceId>,
    /// Whose ports are still to be tried.
    undialled: BTreeSet<InstanceId>,
}

impl Reports {
    pub(crate) fn contains(&self, instance: InstanceId) -> bool {
        self.of.contains_key(&instance)
    }

    pub(crate) fn insert(&mut self, report: DeathReport) {
        self.undialled.insert(report.member.instance);
        self.of.insert(report.member.instance, report);
    }

    pub(crate) fn get(&mut self, instance: InstanceId) -> Option<&mut DeathReport> {
        self.of.get_mut(&instance)
    }

    /// Ends a check; gives the stream that still tries the port.
    pub(crate) fn remove(&mut self, instance: InstanceId) -> Option<ConnId> {
        self.undialled.remove(&instance);
        let conn = self.of.remove(&instance)?.conn?;
        self.dials.remove(&conn);
        Some(conn)
    }

    /// Whether one more port is to be tried now.
    pub(crate) fn may_dial(&self) -> bool {
        self.dials.len() < DIALS_MAX && !self.undialled.is_empty()
    }

    /// Says whose port this stream is to try.
    pub(crate) fn dial(&mut self, conn: ConnId) -> Option<Identity> {
        let instance = self.undialled.pop_first()?;
        let report = self.of.get_mut(&instance)?;
        report.conn = Some(conn);
        self.dials.insert(conn, instance);
        Some(report.member)
    }

    /// The stream that tries a port has ended, or was taken; `false` if it is no such stream.
    pub(crate) fn end_dial(&mut self, conn: ConnId, refused: bool) -> bool {
        let Some(report) = self.dials.remove(&conn).and_then(|instance| self.of.get_mut(&instance)) else {
            return false;
        };
        report.conn = None;
        report.refused = refused;
        true
    }

    /// Those of members that this does not hold for.
    pub(crate) fn all_but(&self, keep: impl Fn(Identity) -> bool) -> Vec<InstanceId> {
        self.of.iter().filter(|(_, report)| !keep(report.member)).map(|(&instance, _)| instance).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(10);

    fn report() -> DeathReport {
        let addr = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
        let member = Identity { addr, bump: 0, instance: InstanceId::new(1) };
        DeathReport::new(member, 7, Time::ZERO, TIMEOUT, TIMEOUT * 30)
    }

    fn confirmed_after(report: &mut DeathReport) -> Duration {
        let began = report.next - report.timeout;
        while !report.is_confirmed() {
            report.tick(report.next);
        }
        report.next.since(began) - report.timeout
    }

    #[test]
    fn silence_proves_it_the_sooner_the_more_speaks_for_it() {
        assert_eq!(confirmed_after(&mut report()), TIMEOUT * 127);
        assert_eq!(confirmed_after(&mut report().of_suspect()), TIMEOUT * 15);
        let mut reports = Reports::default();
        reports.insert(report());
        assert!(reports.dial(ConnId(3)).is_some());
        assert!(!reports.end_dial(ConnId(4), true), "another stream");
        assert!(reports.end_dial(ConnId(3), true));
        let refused = reports.get(InstanceId::new(1)).expect("it is there");
        assert!(!refused.is_confirmed(), "a firewall refuses too");
        assert_eq!(confirmed_after(refused), TIMEOUT);
    }

    /// Goal: ports are tried a few at a time and each once, and the others' turn comes when one has refused or its check ends.
    /// Method: four more than may be tried at once; of the first, one refuses and one answers, and so does one that waits.
    #[test]
    fn ports_are_tried_a_few_at_a_time_and_each_once() {
        let instance = |n: usize| InstanceId::new(n as u64);
        let mut reports = Reports::default();
        for n in 1..=DIALS_MAX + 4 {
            let member = Identity { instance: instance(n), ..report().member };
            reports.insert(DeathReport { member, ..report() });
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
    fn a_turn_that_comes_after_a_pause_does_not_count_and_a_little_late_ones_do() {
        let mut held_up = report();
        (1..PROBES).for_each(|_| held_up.tick(held_up.next));
        held_up.tick(held_up.next + TIMEOUT * 31);
        assert!(!held_up.is_confirmed(), "the last question may have been answered meanwhile");
        held_up.tick(held_up.next);
        assert!(held_up.is_confirmed());
        let mut slow = report();
        (1..=PROBES).for_each(|_| slow.tick(slow.next + TIMEOUT * 30));
        assert!(slow.is_confirmed());
    }
}
