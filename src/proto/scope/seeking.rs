//! Where calls to a child go: whoever has requests for it asks, and is answered when it runs or will not.

use super::Scope;
use crate::error::{Unavailable, Undelivered};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState};
use crate::proto::rpc::{MarkState, RunMark};
use crate::proto::{Epoch, InstanceId, Reply, RequestId, Rule, Rules};
use crate::spec::Restart;
use crate::status::NotRunning;
use crate::status::reasons::StopReason;

/// No child is started so often: whoever says so is mistaken, and numbers must not run out.
const RUN_MAX: u32 = u32::MAX / 2;

impl Scope {
    /// The node that runs a child in another run than this one, or why none will; `None` if that is still to come, or if the child is
    /// not known here.
    pub(crate) fn host_of(
        &self,
        key: &ChildKey,
        not: Option<Epoch>,
        rules: Rules,
    ) -> Option<Result<InstanceId, Undelivered>> {
        let record = self.children.live(key)?;
        let runs = self.claims(key).filter(|(_, claim)| claim.life == record.dot && claim.state == ClaimState::Running);
        let found = runs.filter(|(_, claim)| Some(claim.epoch) != not).max_by_key(|(_, claim)| claim.epoch);
        if let Some((instance, run)) = found {
            // A member that has rejoined still has its old run, which will yield to the later one.
            let is_later = |(other, claim): (InstanceId, &Claim)| {
                let is_up = matches!(claim.state, ClaimState::Starting | ClaimState::Running | ClaimState::Stopping);
                is_up && claim.life == record.dot && (claim.epoch, other) > (run.epoch, instance)
            };
            if self.claims(key).any(is_later) && !rules.lacks(Rule::CallsAwaitLaterRun) {
                return None;
            }
            let member = self.members.get(&instance)?;
            let takes_calls = instance == self.me || member.abilities.takes_calls();
            return Some(match takes_calls {
                true => Ok(instance),
                false => Err(Undelivered::NodeTooOld { node: member.record.name.clone() }),
            });
        }
        if self.owner(key).is_some() || self.claims(key).next().is_some() {
            return None;
        }
        let reason = self.unplaced_reason(key, &record.value.spec, record.dot);
        Some(Err(Undelivered::NotRunning(NotRunning::Unplaced(reason))))
    }

    /// Answers when the child runs in another run than this one, or will not.
    pub(super) fn seek(&mut self, cx: &mut Context, request: RequestId, key: &ChildKey, not: Option<Epoch>) {
        self.sought.insert(request, not);
        self.waiters.get_or_insert_with(key, Vec::new).push(request);
        self.waits.insert(request, key.clone());
        self.tell_seekers(cx, key);
        self.begin_reminders(cx, key);
    }

    /// Answers those who seek a child that has changed.
    pub(super) fn tell_seekers(&mut self, cx: &mut Context, key: &ChildKey) {
        if self.sought.is_empty() {
            return;
        }
        let Some(mut waiting) = self.waiters.remove(key) else { return };
        waiting.retain(|request| {
            let Some(not) = self.sought.get(request) else { return true };
            let found = if self.children.live(key).is_none() {
                Some(Err(Undelivered::NotFound))
            } else {
                self.host_of(key, *not, cx.rules)
            };
            let Some(found) = found else { return true };
            self.sought.remove(request);
            self.answer_wait(cx, *request, Reply::Found(found));
            false
        });
        if !waiting.is_empty() {
            self.waiters.insert(key.clone(), waiting);
        }
    }

    /// A later run of a child than the one here is known to have been up: the next one has to be above it.
    pub(crate) fn outrun(&mut self, cx: &mut Context, key: &ChildKey, epoch: Epoch) {
        let here = self.own_run(key).map(|run| run.epoch);
        let is_behind = here.is_some_and(|here| here.birth == epoch.birth && here.run < epoch.run);
        let held = self.children.live(key).filter(|record| record.birth == epoch.birth);
        // A Temporary child has one run, and would end with it.
        if !is_behind || held.is_none_or(|record| record.value.spec.restart == Restart::Temporary) {
            return;
        }
        if let Some(value) = self.children.value_mut(key) {
            value.run = value.run.max(epoch.run.min(RUN_MAX));
        }
        self.stop_run(cx, key, StopReason::Superseded { by: None });
    }

    /// The run of a child that this node has.
    pub(crate) fn own_run(&self, key: &ChildKey) -> Option<RunMark> {
        let is_up = |claim: &Claim| matches!(claim.state, ClaimState::Starting | ClaimState::Running);
        let (_, claim) = self.claims(key).find(|(instance, claim)| *instance == self.me && is_up(claim))?;
        Some(RunMark { life: claim.life, epoch: claim.epoch })
    }

    /// What is known here about a run that has replied to a caller.
    pub(crate) fn check_mark(&self, key: &ChildKey, run: &RunMark) -> MarkState {
        let is_seen = self.desired.seen().contains(run.life);
        match self.children.live(key) {
            // A start-up child has the same life in every cluster that lists it, so only the number of a run can be foreign.
            Some(record) if record.dot == run.life && record.birth == 0 && record.value.run < run.epoch.run => {
                MarkState::Unknown
            }
            Some(record) if record.dot == run.life => MarkState::Live(*run),
            _ if !is_seen => MarkState::Unknown,
            Some(record) if record.birth == run.epoch.birth && record.birth != 0 => {
                MarkState::Live(RunMark { life: record.dot, ..*run })
            }
            _ => MarkState::Over,
        }
    }

    /// This node is about to leave. Calls for children that will wait for its return must not delay that.
    pub(crate) fn refuse_seekers_of_waiting(&mut self, cx: &mut Context) {
        let is_waiting =
            |request: &&RequestId| self.waits.get(request).is_some_and(|key| self.is_left_waiting(cx.now, key));
        for request in self.sought.keys().filter(is_waiting).copied().collect::<Vec<_>>() {
            self.cancel(request);
            cx.reply(request, Reply::Unavailable(Unavailable::NodeGone));
        }
    }

    /// Whether a member has left or was about to, with no run that a successor could have replaced unasked.
    pub(crate) fn has_given_up_runs(&self, member: InstanceId) -> bool {
        let has_runs = || {
            let owned = self.children.owned_by(member);
            owned.iter().any(|(_, record)| record.value.claim().is_some_and(Claim::is_live))
        };
        self.members.get(&member).is_none_or(|member| member.record.left || member.record.draining && !has_runs())
    }
}
