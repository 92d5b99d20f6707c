//! May I answer Free?
//!
//! A Free promises that the child does not run on this node, and that it will not start here without a new round. So this node gives a
//! Free only when it has no run and no round, or after it has given up one that runs no code. Otherwise it answers Busy. If it stops the run
//! for the asker, it sends the Free when the run has ended.

use crate::proto::scope::table::Phase;
use crate::proto::wire::Verdict;
use crate::proto::{Rule, Rules};

/// What this node does with the child that a member asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holding {
    Nothing,
    /// It is asking for the child itself. `is_owner` says whether it still regards itself as the owner.
    Round {
        is_owner: bool,
    },
    Run(HeldRun),
}

/// The run that a member asks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeldRun {
    pub(crate) phase: Phase,
    /// This node too regards the asker as the owner. If runs were stopped for other askers, two members with different views could take
    /// the child from each other without end.
    pub(crate) is_asker_owner: bool,
    /// The child is not one that stays on its node.
    pub(crate) may_move: bool,
    /// This node is leaving, and keeps the child until the child's stage begins.
    pub(crate) awaits_stage: bool,
    /// The child is temporary, and the store is about to record that it can only run here.
    pub(crate) awaits_record: bool,
}

/// What this node can't tell the asker yet, because it has not merged the asker's version of the child.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Untold {
    /// A racing call has written another version, which wins.
    pub(crate) has_winner: bool,
    /// A concurrent version has used run numbers that the asker would repeat.
    pub(crate) has_run_numbers: bool,
}

/// What this node does about an Ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// It has nothing to give up.
    Permit,
    /// It gives up its own round.
    GiveUpRound,
    /// It ends a run that waits for its start or restart. No code is running, so that takes no time.
    EndRun,
    /// It keeps what it has. The asker will ask again.
    Refuse,
    /// It keeps the run for now, and remembers the asker for the Free that follows the end of the run.
    Postpone,
    /// It remembers the asker too, and stops the run as soon as nothing else has to be waited for.
    StopRun,
}

impl Response {
    /// Returns the answer that is sent once the response has been carried out.
    pub(crate) fn verdict(self, rules: Rules) -> Verdict {
        match self {
            Response::Permit | Response::GiveUpRound | Response::EndRun => Verdict::Free,
            Response::StopRun if rules.lacks(Rule::FreeOnlyWhenStopped) => Verdict::Free,
            // A run that has been told to stop is still running, and the next run would overlap it.
            Response::StopRun | Response::Postpone | Response::Refuse => Verdict::Busy,
        }
    }
}

/// Decides what to do about an Ask.
pub(crate) fn respond(holding: Holding, untold: Untold, rules: Rules) -> Response {
    if untold.has_winner && rules.obeys(Rule::UnmergedAsksCount) {
        return Response::Refuse;
    }
    if untold.has_run_numbers && rules.obeys(Rule::AnswersAwaitRunNumbers) {
        return Response::Refuse;
    }
    match holding {
        Holding::Nothing => Response::Permit,
        // Two members ask for one child. They refuse each other until they agree on the owner, which costs only time.
        Holding::Round { is_owner: true } => Response::Refuse,
        Holding::Round { is_owner: false } => Response::GiveUpRound,
        Holding::Run(run) => respond_with_run(run),
    }
}

fn respond_with_run(run: HeldRun) -> Response {
    if run.phase == Phase::Stopping || run.awaits_record {
        Response::Postpone
    } else if !run.is_asker_owner {
        Response::Refuse
    } else if run.awaits_stage {
        Response::Postpone
    } else if run.phase.is_waiting() {
        Response::EndRun
    } else if run.may_move {
        Response::StopRun
    } else {
        Response::Refuse
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::scope::table::StartWait;

    const BACKOFF: Phase = Phase::Waiting(Some(StartWait::Backoff));
    /// A run that its owner asks for, and that nothing keeps here.
    const RUN: HeldRun = HeldRun {
        phase: Phase::Running,
        is_asker_owner: true,
        may_move: true,
        awaits_stage: false,
        awaits_record: false,
    };

    /// Goal: each state of a child has the right response and answer. Method: a table.
    #[test]
    fn only_the_owner_gets_a_run_stopped() {
        use Verdict::{Busy, Free};
        let table = [
            (Holding::Nothing, Response::Permit, Free),
            (Holding::Round { is_owner: true }, Response::Refuse, Busy),
            (Holding::Round { is_owner: false }, Response::GiveUpRound, Free),
            (Holding::Run(RUN), Response::StopRun, Busy),
            (Holding::Run(HeldRun { phase: Phase::Starting, ..RUN }), Response::StopRun, Busy),
            (Holding::Run(HeldRun { phase: Phase::Stopping, ..RUN }), Response::Postpone, Busy),
            (Holding::Run(HeldRun { phase: BACKOFF, ..RUN }), Response::EndRun, Free),
            (Holding::Run(HeldRun { may_move: false, ..RUN }), Response::Refuse, Busy),
            (Holding::Run(HeldRun { may_move: false, phase: BACKOFF, ..RUN }), Response::EndRun, Free),
            (Holding::Run(HeldRun { awaits_stage: true, ..RUN }), Response::Postpone, Busy),
            (Holding::Run(HeldRun { awaits_record: true, phase: BACKOFF, ..RUN }), Response::Postpone, Busy),
            (Holding::Run(HeldRun { is_asker_owner: false, ..RUN }), Response::Refuse, Busy),
            (Holding::Run(HeldRun { is_asker_owner: false, phase: BACKOFF, ..RUN }), Response::Refuse, Busy),
            (Holding::Run(HeldRun { is_asker_owner: false, awaits_stage: true, ..RUN }), Response::Refuse, Busy),
            (Holding::Run(HeldRun { is_asker_owner: false, phase: Phase::Stopping, ..RUN }), Response::Postpone, Busy),
        ];
        for (holding, expected, verdict) in table {
            let response = respond(holding, Untold::default(), Rules::default());
            assert_eq!((response, response.verdict(Rules::default())), (expected, verdict), "{holding:?}");

            // Nothing is given up for an asker that is about to learn that it must not start its version as it is.
            for (has_winner, has_run_numbers) in [(true, false), (false, true)] {
                let untold = Untold { has_winner, has_run_numbers };
                assert_eq!(respond(holding, untold, Rules::default()), Response::Refuse, "{holding:?}, {untold:?}");
            }
        }
    }

    /// Goal: a node never answers Free while the code of the child runs there, and never keeps a run for which it has answered Free.
    /// Method: every combination of the facts about a run.
    #[test]
    fn no_free_is_given_while_a_child_runs() {
        for phase in [Phase::Starting, Phase::Running, Phase::Stopping, Phase::Waiting(None), BACKOFF] {
            for bits in 0..16 {
                let [is_asker_owner, may_move, awaits_stage, awaits_record] = [1, 2, 4, 8].map(|bit| bits & bit != 0);
                let run = HeldRun { phase, is_asker_owner, may_move, awaits_stage, awaits_record };
                let response = respond(Holding::Run(run), Untold::default(), Rules::default());
                if response.verdict(Rules::default()) == Verdict::Free {
                    assert!(phase.is_waiting() && response == Response::EndRun, "{run:?}: {response:?}");
                }
                assert!(is_asker_owner || matches!(response, Response::Refuse | Response::Postpone), "{run:?}");
            }
        }
    }

    /// Goal: each mutant makes the mistake that it stands for. Method: an Ask that gets Busy with all rules gets Free without one of them.
    #[test]
    #[cfg(feature = "simulation")]
    fn each_mutant_answers_free_too_early() {
        let table = [
            (Rule::FreeOnlyWhenStopped, Holding::Run(RUN), Untold::default()),
            (Rule::UnmergedAsksCount, Holding::Nothing, Untold { has_winner: true, has_run_numbers: false }),
            (Rule::AnswersAwaitRunNumbers, Holding::Nothing, Untold { has_winner: false, has_run_numbers: true }),
        ];
        for (rule, holding, untold) in table {
            let answer = |rules| respond(holding, untold, rules).verdict(rules);
            assert_eq!(
                (answer(Rules::default()), answer(Rules::without(rule))),
                (Verdict::Busy, Verdict::Free),
                "{rule:?}"
            );
        }
    }
}
