//! Passes evidence on to the members that may lack it.
//!
//! Most members have seen the same downs, and need no message. A joining member gets everything with its first pull. A member that asks
//! for a suspect gets the suspicion with each answer, and so can't start the child without it. The owner of a suspect that does not run
//! there is reminded, in case it does not know that it is the owner. So are the members that run a suspect at the same time. And the member
//! that tries a suspect reports that to all others once, because one that has noticed the crash only after the next run had begun has not
//! accused the child.

use super::Evidence;
use crate::proto::base::ordered::{OrdMap, OrdSet};
use crate::proto::context::Context;
use crate::proto::crdt::{Capability, ChildKey};
use crate::proto::scope::placement::Hold;
use crate::proto::wire::ScopeMessage;
use crate::proto::wire::evidence::{DownCause, DownReport, SuspectReport};
use crate::proto::{InstanceId, Rule};

/// The most suspects in one message.
const SUSPECTS_PER_MESSAGE: usize = 128;
/// The most suspects of which one member is reminded at a time. It starts those, and the next ones follow.
const REMINDED_MAX: usize = 1_024;
/// The probability that a review reminds the owner of a suspect that pauses. A pause may last half an hour, and is not urgent.
const PAUSED_SHARE: f64 = 0.1;

impl Evidence<'_> {
    /// Handles the beginning of a member's pull. If it is joining, it gets the evidence first, on the same connection.
    pub(crate) fn note_pull(&mut self, cx: &mut Context, from: InstanceId) {
        let is_joining = self.roster.get(from).is_none_or(|member| !member.record.settled);
        let has_evidence = !self.state.downs.is_empty() || !self.state.suspects.all.is_empty();
        if is_joining && has_evidence {
            self.state.uninformed.insert(from);
            self.inform_members(cx);
        }
    }

    /// Handles a member that has become active. If it was down before, it has only been paused or cut off.
    pub(crate) fn member_up(&mut self, instance: InstanceId) {
        self.state.downs.note_return(instance);
        // It can't know that others have stalled with it, and would count this down against itself.
        if self.state.downs.cause_of(instance) == Some(DownCause::Shared) {
            self.state.uninformed.insert(instance);
        }
    }

    /// Sends the evidence to the members that wait for it. An older version would count these messages as malformed.
    pub(super) fn inform_members(&mut self, cx: &mut Context) {
        for instance in std::mem::take(&mut self.state.uninformed) {
            let Some(to) = cx.membership().identity_of(instance) else { continue };
            if self.roster.get(instance).is_none() {
                self.state.uninformed.insert(instance);
                continue;
            }
            if !self.roster.supports(instance, Capability::Evidence) || cx.lacks(Rule::EvidenceIsPassedOn) {
                continue;
            }

            self.state.downs.expire(cx.now());
            for reports in self.state.downs.reports(cx.now()) {
                cx.send_on_stream(to, self.table.scope(), ScopeMessage::Downs(reports));
            }
            let all = self.state.suspects.all.iter();
            let suspects: Vec<_> = all.map(|(key, suspect)| suspect.report(cx.now(), key)).collect();
            for reports in suspects.chunks(SUSPECTS_PER_MESSAGE) {
                cx.send_on_stream(to, self.table.scope(), ScopeMessage::Suspects(reports.to_vec()));
            }
        }
    }

    /// Sends one suspicion to a member, ahead of anything else that is sent to it next.
    pub(super) fn send_suspect(&self, cx: &mut Context, to: InstanceId, key: &ChildKey) {
        if let Some(suspect) = self.state.suspects.all.get(key) {
            let report = suspect.report(cx.now(), key);
            self.send_suspects(cx, to, &[report]);
        }
    }

    /// Sends one suspicion to all members.
    pub(super) fn announce(&self, cx: &mut Context, key: &ChildKey) {
        for (instance, _) in self.roster.others() {
            self.send_suspect(cx, instance, key);
        }
    }

    /// Sends all members the suspects whose trials have begun here. A member without a suspicion would compute another owner, so it
    /// would explain the child wrongly, and might wait for a member that waits for it in turn.
    pub(super) fn announce_trials(&mut self, cx: &mut Context) {
        if cx.lacks(Rule::TrialsAreAnnounced) {
            return;
        }
        // In a large cluster this takes several reviews, so that it never sends much at once.
        let count_max = REMINDED_MAX.div_ceil(self.roster.len().max(1));
        let mut reports = Vec::new();
        for (key, suspect) in self.state.suspects.all.iter_mut() {
            if reports.len() == count_max {
                break;
            }
            let is_tried_here = suspect.attempt.is_some_and(|attempt| attempt.on == self.table.me());
            if is_tried_here && !suspect.is_announced {
                suspect.is_announced = true;
                reports.push(suspect.report(cx.now(), key));
            }
        }
        for (instance, _) in self.roster.others() {
            self.send_suspects(cx, instance, &reports);
        }
    }

    /// Sends the suspicions of the children that run nowhere, or have to move, to their owners.
    pub(super) fn remind_owners(&self, cx: &mut Context) {
        let reminds_of_pauses = cx.fraction() < PAUSED_SHARE;
        let mut by_owner: OrdMap<InstanceId, Vec<SuspectReport>> = OrdMap::new();
        let mut overdue = OrdSet::new();
        for (key, trial) in self.placement.trials() {
            let is_paused = matches!(trial.hold, Some(Hold::Pause(_)));
            let runs_there = self.table.claims(key).any(|(member, claim)| member == trial.owner && claim.is_live());
            if trial.owner == self.table.me() || runs_there || is_paused && !reminds_of_pauses {
                continue;
            }
            if trial.hold.is_none() && !self.placement.owners(self.table, self.roster).is_unstarted(key) {
                overdue.insert(trial.owner);
            }
            let reports = by_owner.entry(trial.owner).or_default();
            if let Some(suspect) = self.state.suspects.all.get(key)
                && reports.len() < REMINDED_MAX
            {
                reports.push(suspect.report(cx.now(), key));
            }
        }
        for (owner, mut reports) in by_owner {
            // That member may lack other suspects, and so have another plan.
            if overdue.contains(&owner) {
                let all = self.state.suspects.all.iter().take(REMINDED_MAX);
                reports.extend(all.map(|(key, suspect)| suspect.report(cx.now(), key)));
            }
            self.send_suspects(cx, owner, &reports);
        }
    }

    /// Sends the suspicions of the children that have several runs to the members that run them.
    ///
    /// After a partition, one of those may lack the suspicion and compute another owner. A run that is still starting ends only if the
    /// owner asks and its member agrees that the asker is the owner, so both runs would continue.
    pub(super) fn remind_duplicates(&self, cx: &mut Context) {
        if cx.lacks(Rule::DuplicatesLearnOfSuspicions) {
            return;
        }
        let mut by_runner: OrdMap<InstanceId, Vec<SuspectReport>> = OrdMap::new();
        for (key, suspect) in self.state.suspects.all.iter() {
            let runs = || self.table.claims(key).filter(|(_, claim)| claim.is_live());
            if runs().count() < 2 {
                continue;
            }
            for (runner, _) in runs() {
                let reports = by_runner.entry(runner).or_default();
                if reports.len() < REMINDED_MAX {
                    reports.push(suspect.report(cx.now(), key));
                }
            }
        }
        by_runner.remove(&self.table.me());
        for (runner, reports) in by_runner {
            self.send_suspects(cx, runner, &reports);
        }
    }

    fn send_suspects(&self, cx: &mut Context, to: InstanceId, reports: &[SuspectReport]) {
        if !self.roster.supports(to, Capability::Quarantine) || cx.lacks(Rule::EvidenceIsPassedOn) {
            return;
        }
        let Some(to) = cx.membership().identity_of(to) else { return };
        for some in reports.chunks(SUSPECTS_PER_MESSAGE) {
            cx.send_scoped(to, self.table.scope(), ScopeMessage::Suspects(some.to_vec()));
        }
    }

    /// Merges the downs that a member reports.
    pub(crate) fn merge_downs(&mut self, cx: &mut Context, reports: Vec<DownReport>, is_settled: bool) {
        for report in reports {
            if report.down.instance != self.table.me() {
                self.state.downs.merge(cx.now(), report);
            } else if report.down.cause == DownCause::Shared {
                self.state.flapping.forget_stalls_since(cx.now() - report.ago);
            }
        }
        // A node that is joining decides this when it settles.
        if is_settled {
            self.review_flapping(cx);
        }
    }

    /// Merges the suspects that a member reports, and answers with the suspicions that rank higher here.
    ///
    /// The sender would otherwise keep its own, and might wait for this node to start a child that this node leaves to another. The
    /// exchange ends, because each answer ranks higher than the report before it.
    pub(crate) fn merge_suspects(&mut self, cx: &mut Context, from: InstanceId, reports: Vec<SuspectReport>) {
        let is_lenient = self.is_lenient();
        let mut answers = Vec::new();
        for report in reports {
            match self.state.suspects.outranking(&report, is_lenient) {
                Some(known) => answers.push(known.report(cx.now(), &report.key)),
                None => self.state.suspects.merge(cx, self.table, report, is_lenient),
            }
        }
        if !cx.lacks(Rule::OutrankedReportsAreAnswered) {
            self.send_suspects(cx, from, &answers);
        }
    }
}
