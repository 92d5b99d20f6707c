//! Starts a child for which the members have given their permission.
//!
//! The round becomes a run (`start_run`), and the runtime is told to start the run's code (`launch`). A restart in place needs no round,
//! and only takes the second step.

use super::safety::start::StartPermit;
use super::start_reason::{reason_after_wait, start_reason};
use super::{Clearance, Permissions, Runner, expected};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, ClaimState};
use crate::proto::scope::table::{Confirmation, Phase, PublishedWait, Run, StartWait};
use crate::proto::{Epoch, InstanceId, Loss, Output, Rule, StartChild};
use crate::spec::Restart;
use crate::status::reasons::StartReason;
use crate::status::{Event, SilentMember};

impl Runner<'_> {
    /// Turns the round of a child into a run. No run comes to a node in any other way.
    pub(super) fn start_run(&mut self, cx: &mut Context, key: &ChildKey, permit: StartPermit) {
        let (clearance, missing) = permit.redeem();
        let Some(record) = expected(self.table.record(key)) else { return };
        let epoch = Epoch { birth: record.birth, run: record.value.run };
        // A temporary child gets one run. Its node may have crashed or stopped it, so it is the next owner that removes it.
        if record.value.spec.restart == Restart::Temporary && epoch.run > 0 {
            cx.count().temporaries_ended += 1;
            let why = end_of_temporary(&start_reason(self.table, self.roster, key));
            cx.note_loss(self.table.scope(), key.id(), Loss::Child(why.into()));
            self.stop_waiting(cx, key);
            self.writer().remove(cx, key, None);
            return;
        }

        let spec = record.value.spec.clone();
        let version = record.dot;
        self.permissions().end_round(cx, key);
        let reason = start_reason(self.table, self.roster, key);
        let Some(round) = expected(self.table.round_mut(key)) else { return };
        // A start that has had to ask again continues as the same run, which may hold room or a lock already.
        let mut run = round.waiting_run.take().unwrap_or_else(|| Box::new(Run::new(spec, version, epoch, cx.now())));
        // The run remembers which member has sent its state. If that one is leaving, it waits for the claim of this run.
        run.take_over(round, self.states.source(key), !clearance.silent().is_empty());
        run.confirm(Confirmation { at: cx.now(), last_epoch: epoch, missing: missing.into() });
        self.state.downtimes.begin(run.downtime_mut(), cx.now());
        self.table.set_run(key, run);

        let reason = reason_after_wait(self.table, self.roster, key).unwrap_or(reason);
        self.launch(cx, key, reason, clearance);
    }

    /// Starts the next run of a child that is active here, unless it has to wait.
    pub(super) fn launch(&mut self, cx: &mut Context, key: &ChildKey, reason: StartReason, clearance: Clearance) {
        let arrival = clearance.is_arrival().then_some(&reason);
        let wait = self.pass_waits(cx, key, StartWait::BEFORE_LAUNCHING, arrival);
        if let Some(wait) = wait {
            self.claims().begin_wait(cx, key, reason, wait, clearance);
            return;
        }

        let Some(record) = expected(self.table.record(key)) else { return };
        let version = record.dot;
        let last = Epoch { birth: record.birth, run: record.value.run };
        let prepared = self.permissions().take_prepared(cx, key, version);
        let Some(run) = expected(self.table.run_mut(key)) else { return };
        let waited_for = run.waiting_start().and_then(|wait| match &wait.published {
            Some(PublishedWait::Lock(holder)) => Some(holder.clone()),
            _ => None,
        });
        let id = prepared.unwrap_or_else(|| cx.next_run());
        // Each run gets a higher epoch, or watchers and callers would miss a restart.
        run.launch(id, version, last, cx.now(), cx.obeys(Rule::RestartRaisesEpoch));
        let id = key.id().clone();
        let spec = run.spec().clone();
        let is_temporary = spec.restart == Restart::Temporary;
        let epoch = run.epoch();
        let run = run.id();

        let (inherited, state_status) = self.transfers().state_for_run(cx, key, epoch, &reason);
        self.table.raise_run(key, epoch.run);
        self.table.add_run_id(run, key);
        self.table.set_phase(key, Phase::Starting, cx.budget_mut());
        if self.waiters.demand().is_admitted(key) {
            // A child that was admitted for a waiting call holds an extra start slot, and must not take an ordinary one as well.
            let now = cx.now();
            cx.budget_mut().started(now, run);
        }

        cx.count().starts += 1;
        let token = self.store.as_mut().and_then(|store| store.locks.assign(cx.now(), key, run));
        let scope = self.table.scope();
        let start = StartChild { scope, run, id, spec, epoch, reason, inherited, state_status, token, waited_for };
        cx.output(if prepared.is_some() { Output::PermitChild(start) } else { Output::StartChild(start) });
        self.claims().write_claim(cx, key, ClaimState::Starting);
        self.permissions().report_unconfirmed(cx, key, epoch, clearance.silent());
        // The leave has waited for the store to record this run, and would not ask for its stop again.
        if is_temporary && self.stops.is_stopping_all() {
            self.stop_for_leave(cx, key);
        }
    }
}

impl Permissions<'_> {
    /// Reports a start without the permission of silent members, which may run a duplicate.
    fn report_unconfirmed(&self, cx: &mut Context, key: &ChildKey, epoch: Epoch, silent: &[InstanceId]) {
        if silent.is_empty() {
            return;
        }
        let silent = silent.iter().filter_map(|instance| cx.membership().identity_of(*instance)).map(|member| {
            let name = self.roster.name_of(member.instance).unwrap_or_else(|| member.addr.to_string().into());
            SilentMember { name, addr: member.addr, instance: member.instance }
        });

        let event = Event::StartedUnconfirmed { id: key.id().clone(), epoch, silent: silent.collect() };
        cx.count().starts_without_answer += 1;
        cx.event(self.table.scope(), event);
    }
}

/// Returns why a temporary child is removed, given the reason for which another child would start again.
fn end_of_temporary(reason: &StartReason) -> String {
    match reason {
        StartReason::Moved { from } => format!("temporary, and {from} stopped it, as in a deploy"),
        StartReason::TakenOver { from, crashed: true } => format!("temporary, and {from} crashed"),
        StartReason::TakenOver { from, crashed: false } => format!("temporary, and {from} stopped responding"),
        _ => "temporary, and its only run has ended".into(),
    }
}
