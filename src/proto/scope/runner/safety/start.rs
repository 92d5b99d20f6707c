//! May I start this child?
//!
//! A child can only come to a node with a [`StartPermit`], and only this file can make one. There are two ways to get a permit: the members
//! have answered ([`may_start`]), or they have answered before and the store has since bound the child to this node ([`Recorded`]).
//!
//! A permit becomes the [`Clearance`] of the child's first run here. It expires, so a start that has to wait for room or for the store may
//! have to ask again.

use std::time::Duration;

use super::clearance::Clearance;
use crate::proto::scope::table::{Round, Run};
use crate::proto::{InstanceId, Rule, Rules, Time};

/// The right to start one run of a child on this node.
#[derive(Debug)]
#[must_use]
pub(crate) struct StartPermit(Grounds);

/// What a [`StartPermit`] rests on.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Grounds {
    /// When the first of the answers expires. A start that waits for longer has to ask again.
    pub(crate) until: Time,
    /// The active members whose Free is missing. Usually there are none.
    pub(crate) missing: Vec<InstanceId>,
    /// The members that were excused because of their silence. One of them may run the child, so the start is reported as unconfirmed.
    pub(crate) silent: Vec<InstanceId>,
    /// How many slow members were skipped.
    pub(crate) skipped: usize,
}

/// A round at one moment.
pub(crate) struct Tally<'a, Others> {
    pub(crate) round: &'a Round,
    /// All other active members. Even one that drains, or has other kinds, may still run the child.
    pub(crate) others: Others,
    /// The number of active members, with this node.
    pub(crate) size: usize,
    pub(crate) now: Time,
    /// For how long an answer is valid.
    pub(crate) ask_ttl: Duration,
}

/// Which exceptions from the rule a round may make at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leniency {
    /// None. Each member gets at least one Ask for the child, and the time to answer it.
    Strict,
    /// Members that have been silent for too long are excused.
    Excuses,
    /// Slow members are skipped as well, once the time for that has come. `permission/skipping.rs` says when that is safe.
    ExcusesAndSkips,
}

/// What the owner knows about a member whose Free is missing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Absence {
    /// It has answered nothing for `confirm_timeout`.
    pub(crate) is_silent: bool,
    /// It has a claim on the child.
    pub(crate) claims_child: bool,
    /// It has begun to send the child's state.
    pub(crate) sends_state: bool,
    /// It can't start the child without this node's permission, so a round that skips slow members may skip it.
    pub(crate) is_skippable: bool,
    /// It could be the owner of the child. Only the mutant of `Rule::AskAll` reads this, and wrongly ignores the other members.
    pub(crate) may_own: bool,
}

impl Absence {
    /// Whether the start may go ahead without this member, which would otherwise stop all starts in the cluster.
    pub(crate) fn is_excused(self) -> bool {
        self.is_silent && !self.claims_child && !self.sends_state
    }
}

/// The rule on which safety rests: a child may start only when every other active member has answered Free in this round, and none of
/// those answers has expired. `absence_of` is asked about each member for which that is not so, and the [`Leniency`] says which of those
/// may be left out. Such an exception is a risk that is taken on purpose: the member may run the child.
pub(crate) fn may_start(
    tally: Tally<'_, impl Iterator<Item = InstanceId>>,
    leniency: Leniency,
    absence_of: impl Fn(InstanceId) -> Absence,
    rules: Rules,
) -> Option<StartPermit> {
    let size = tally.size;
    let is_skip_due = leniency == Leniency::ExcusesAndSkips && tally.round.skip.is_due(tally.now);
    let mut grounds = tally.into_grounds();

    let mut awaited = Vec::from_iter(grounds.missing.iter().map(|member| (*member, absence_of(*member))));
    if rules.lacks(Rule::AskAll) {
        awaited.retain(|(_, absence)| absence.may_own);
    }
    if rules.lacks(Rule::OnlyAnswersCount) && leniency != Leniency::Strict {
        awaited.clear();
    }

    // Answers may have expired since the skip was planned, so the majority is counted again.
    let skips = is_skip_due && is_majority(size - awaited.len(), size, rules);
    for (member, absence) in awaited {
        if skips && absence.is_skippable {
            grounds.skipped += 1;
        } else if leniency != Leniency::Strict && absence.is_excused() {
            grounds.silent.push(member);
        } else {
            return None;
        }
    }
    Some(StartPermit(grounds))
}

/// Returns the clearance for a restart in place, if the child has had a run on this node since it came here.
pub(crate) fn may_restart(run: &Run) -> Option<Clearance> {
    run.has_launched().then(Clearance::in_place)
}

/// Whether `count` members are most of a cluster of this size. A node that reaches fewer may have been declared down by the rest.
pub(crate) fn is_majority(count: usize, size: usize, rules: Rules) -> bool {
    2 * count > size || rules.lacks(Rule::SkipsNeedMajority)
}

/// Shows that a temporary child may start on this node although its permission has expired.
///
/// The members had permitted the start, which then waited for the store to record this node as the child's only runner. No other node can
/// start the child any more. But another node has become the owner meanwhile, and would never permit the start again.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recorded(());

impl Recorded {
    /// Returns the proof, if the store may have recorded this node for the current version of a child that no other member claims.
    pub(crate) fn check(may_be_runner: bool, is_current: bool, is_claimed: bool) -> Option<Recorded> {
        (may_be_runner && is_current && !is_claimed).then_some(Recorded(()))
    }

    /// Returns the permit. The members that were `silent` in the earlier round may still run an earlier version of the child.
    pub(crate) fn permit(
        self,
        tally: Tally<'_, impl Iterator<Item = InstanceId>>,
        silent: Vec<InstanceId>,
    ) -> StartPermit {
        StartPermit(Grounds { silent, ..tally.into_grounds() })
    }
}

impl StartPermit {
    /// Returns a permit for a round that has asked nobody, if the simulator has disabled the asking.
    pub(crate) fn for_mutant(tally: Tally<'_, impl Iterator<Item = InstanceId>>, rules: Rules) -> Option<Self> {
        rules.lacks(Rule::Ask).then(|| StartPermit(tally.into_grounds()))
    }

    pub(crate) fn grounds(&self) -> &Grounds {
        &self.0
    }

    /// Returns the clearance for the run, and the active members whose Free is missing.
    pub(crate) fn redeem(self) -> (Clearance, Vec<InstanceId>) {
        let Grounds { until, missing, silent, .. } = self.0;
        (Clearance::permitted(until, silent), missing)
    }
}

impl<Others: Iterator<Item = InstanceId>> Tally<'_, Others> {
    fn into_grounds(self) -> Grounds {
        let Tally { round, others, now, ask_ttl, .. } = self;
        // Without other members there is no answer that could expire, and the permit lasts as long as one would.
        let until = round.first_expiry().unwrap_or(now + ask_ttl);
        let missing = others.filter(|member| round.lacks_free(*member, now)).collect();
        Grounds { until, missing, silent: Vec::new(), skipped: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::scope::table::Skip;
    use crate::proto::testing::spec;
    use crate::proto::{Dot, Epoch, RunId};

    const TTL: Duration = Duration::from_secs(2);
    const NOW: u64 = 10;

    /// What the owner knows about another member.
    #[derive(Clone, Copy, Debug)]
    enum Other {
        /// Its Free expires in this second.
        FreeUntil(u64),
        Missing(Absence),
    }

    const FREE: Other = Other::FreeUntil(NOW + 1);
    const EXPIRED: Other = Other::FreeUntil(NOW);
    const UNKNOWN: Absence =
        Absence { is_silent: false, claims_child: false, sends_state: false, is_skippable: false, may_own: true };
    const LATE: Other = Other::Missing(UNKNOWN);
    const LATE_WITH_OTHER_KINDS: Other = Other::Missing(Absence { may_own: false, ..UNKNOWN });
    const SKIPPABLE: Other = Other::Missing(Absence { is_skippable: true, ..UNKNOWN });
    const SILENT: Other = Other::Missing(Absence { is_silent: true, ..UNKNOWN });
    const SILENT_CLAIMER: Other = Other::Missing(Absence { is_silent: true, claims_child: true, ..UNKNOWN });
    const SILENT_SENDER: Other = Other::Missing(Absence { is_silent: true, sends_state: true, ..UNKNOWN });

    fn at(secs: u64) -> Time {
        Time::ZERO + Duration::from_secs(secs)
    }

    fn member(index: usize) -> InstanceId {
        InstanceId::new(index as u64 + 1)
    }

    fn round_with(others: &[Other]) -> Round {
        let mut round = Round::new(1, Dot { writer: member(0), n: 1 });
        for (index, other) in others.iter().enumerate() {
            if let Other::FreeUntil(until) = other {
                round.add_free(member(index), at(*until));
            }
        }
        round
    }

    fn tally(round: &Round, others: usize) -> Tally<'_, impl Iterator<Item = InstanceId>> {
        Tally { round, others: (0..others).map(member), size: others + 1, now: at(NOW), ask_ttl: TTL }
    }

    fn decide(others: &[Other], leniency: Leniency, skip: Skip, rules: Rules) -> Option<Grounds> {
        let mut round = round_with(others);
        round.skip = skip;
        let absence_of = |instance| {
            let index = (0..others.len()).find(|index| member(*index) == instance).expect("a member");
            if let Other::Missing(absence) = others[index] { absence } else { UNKNOWN }
        };
        may_start(tally(&round, others.len()), leniency, absence_of, rules).map(|permit| permit.0)
    }

    /// Goal: a start needs a valid Free of every other member, and makes only the stated exceptions. Method: a table of what is known
    /// about the others, with the numbers of silent and skipped members that a permit has.
    #[test]
    fn a_start_needs_a_valid_free_of_every_member() {
        use Leniency::{Excuses, ExcusesAndSkips, Strict};
        let due = Skip::At(at(NOW));
        type Row = (&'static [Other], Leniency, Skip, Option<(usize, usize)>);
        let table: [Row; 22] = [
            (&[], Strict, Skip::Unplanned, Some((0, 0))),
            (&[FREE, FREE], Strict, Skip::Unplanned, Some((0, 0))),
            (&[FREE, FREE], ExcusesAndSkips, due, Some((0, 0))),
            // A majority is not enough, and neither is an answer that has expired.
            (&[FREE, FREE, FREE, LATE], Strict, Skip::Unplanned, None),
            (&[FREE, FREE, FREE, LATE], ExcusesAndSkips, due, None),
            (&[FREE, EXPIRED], Strict, Skip::Unplanned, None),
            (&[FREE, EXPIRED], Excuses, Skip::Unplanned, None),
            (&[FREE, LATE_WITH_OTHER_KINDS], Excuses, Skip::Unplanned, None),
            // A silent member is excused once it was asked, unless there is a sign that it has the child.
            (&[FREE, SILENT], Strict, Skip::Unplanned, None),
            (&[FREE, SILENT], Excuses, Skip::Unplanned, Some((1, 0))),
            (&[SILENT, SILENT], Excuses, Skip::Unplanned, Some((2, 0))),
            (&[SILENT, LATE], Excuses, Skip::Unplanned, None),
            (&[FREE, SILENT_CLAIMER], ExcusesAndSkips, due, None),
            (&[FREE, SILENT_SENDER], ExcusesAndSkips, due, None),
            // A slow member is skipped only with that option, at the planned time, and by a majority.
            (&[FREE, SKIPPABLE], ExcusesAndSkips, due, Some((0, 1))),
            (&[FREE, SKIPPABLE], Strict, due, None),
            (&[FREE, SKIPPABLE], Excuses, due, None),
            (&[FREE, SKIPPABLE], ExcusesAndSkips, Skip::At(at(NOW + 1)), None),
            (&[FREE, SKIPPABLE], ExcusesAndSkips, Skip::Never, None),
            (&[FREE, SKIPPABLE, SKIPPABLE], ExcusesAndSkips, due, None),
            (&[FREE, FREE, SKIPPABLE, SILENT], ExcusesAndSkips, due, Some((1, 1))),
            (&[FREE, EXPIRED, SKIPPABLE, SILENT], ExcusesAndSkips, due, None),
        ];
        for (others, leniency, skip, expected) in table {
            let grounds = decide(others, leniency, skip, Rules::default());
            let found = grounds.as_ref().map(|grounds| (grounds.silent.len(), grounds.skipped));
            assert_eq!(found, expected, "{others:?}, {leniency:?}, {skip:?}");
            if let Some(grounds) = grounds {
                assert_eq!(grounds.missing.len(), grounds.silent.len() + grounds.skipped, "{others:?}");
            }
        }
    }

    /// Goal: a permit ends with the first of its answers. Method: three members, and a node that is alone.
    #[test]
    fn a_permit_expires_with_its_first_answer() {
        let until = |others: &[Other]| {
            decide(others, Leniency::Strict, Skip::Unplanned, Rules::default()).map(|grounds| grounds.until)
        };
        assert_eq!(until(&[Other::FreeUntil(NOW + 2), FREE, Other::FreeUntil(NOW + 2)]), Some(at(NOW + 1)));
        assert_eq!(until(&[]), Some(at(NOW) + TTL));
    }

    /// Goal: only a recorded child starts without answers, and its permit says whose answers it lacks. Method: all combinations of the
    /// three facts.
    #[test]
    fn only_a_recorded_child_starts_without_answers() {
        for bits in 0..8 {
            let [may_be_runner, is_current, is_claimed] = [1, 2, 4].map(|bit| bits & bit != 0);
            assert_eq!(Recorded::check(may_be_runner, is_current, is_claimed).is_some(), bits == 3, "{bits:03b}");
        }

        let round = round_with(&[FREE, LATE, LATE]);
        let recorded = Recorded::check(true, true, false).expect("a proof");
        let StartPermit(grounds) = recorded.permit(tally(&round, 3), vec![member(2)]);
        assert_eq!((grounds.missing, grounds.silent), (vec![member(1), member(2)], vec![member(2)]));
        assert!(StartPermit::for_mutant(tally(&round, 3), Rules::default()).is_none());
    }

    #[test]
    fn only_a_child_that_has_run_here_restarts_without_a_permit() {
        let version = Dot { writer: member(0), n: 1 };
        let mut run = Run::new(spec("child").spec().clone().into(), version, Epoch::default(), at(NOW));
        assert!(may_restart(&run).is_none());
        run.launch(RunId(1), version, Epoch::default(), at(NOW), true);
        assert!(may_restart(&run).is_some_and(|clearance| !clearance.is_arrival()));
    }

    /// Goal: each mutant makes the mistake that it stands for. Method: a round that all rules refuse gets a permit without one of them.
    #[test]
    #[cfg(feature = "simulation")]
    fn each_mutant_permits_too_much() {
        let table: [(Rule, &[Other]); 3] = [
            (Rule::AskAll, &[FREE, LATE_WITH_OTHER_KINDS]),
            (Rule::OnlyAnswersCount, &[FREE, LATE]),
            (Rule::SkipsNeedMajority, &[SKIPPABLE, SKIPPABLE]),
        ];
        for (rule, others) in table {
            let permits = |rules| decide(others, Leniency::ExcusesAndSkips, Skip::At(at(NOW)), rules).is_some();
            assert_eq!((permits(Rules::default()), permits(Rules::without(rule))), (false, true), "{rule:?}");
        }
    }
}
