//! Answers the members that ask for permission to start a child.
//!
//! [`respond`] decides what this node does about an Ask. This file collects the facts for that, gives up what has to be given up, and sends
//! the answer. A Free is also held back until the child's state has arrived at the asker.

use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::runner::safety::answer::{HeldRun, Holding, Response, Untold, respond};
use crate::proto::scope::runner::{Permissions, Runner};
use crate::proto::scope::stops::{Purpose, Waits};
use crate::proto::scope::table::{Asker, Local, Table};
use crate::proto::wire::{Answer, Ask, Fate, INLINE_SPEC_BYTES_MAX, ScopeMessage, Verdict};
use crate::proto::{Identity, InstanceId, Rule};
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Answers an ask whose version has been merged and reconciled.
    pub(crate) fn handle_ask(&mut self, cx: &mut Context, from: InstanceId, ask: &Ask) {
        let Ask { ref key, round, attempt, version: asked, birth, .. } = *ask;
        let asker = Asker { instance: from, round, attempt, asked, birth, via: cx.via() };
        self.permissions().note_asker(cx, key, from);

        let holding = self.holding(cx, key, from);
        let response = respond(holding, untold(self.table, ask), cx.rules());
        let verdict = self.carry_out(cx, key, &asker, holding, response);
        self.expiry().update_after_ask(cx, key);
        self.permissions().answer(cx, key, &asker, verdict);
    }

    /// Takes up an ask that has had to wait: stops the run if the asker is still the owner and the run may move now.
    pub(in super::super) fn yield_run(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker) -> Verdict {
        let holding = self.holding(cx, key, asker.instance);
        let response = respond(holding, Untold::default(), cx.rules());
        self.carry_out(cx, key, asker, holding, response)
    }

    /// Returns what this node does with a child that a member asks for.
    fn holding(&self, cx: &Context, key: &ChildKey, asker: InstanceId) -> Holding {
        let owners = self.owners();
        let waits = Waits { state: self.stops, owners, states: self.states, store: self.store.as_deref() };
        match self.table.local(key) {
            Local::Idle(_) => Holding::Nothing,
            Local::Waiting(_) => Holding::Round { is_owner: self.table.is_owner(key) },
            Local::Active(run) => Holding::Run(HeldRun {
                phase: run.phase(),
                is_asker_owner: self.table.owner(key) == Some(asker),
                may_move: owners.may_move(key, run, cx.is_draining()),
                awaits_stage: waits.awaits_stage(cx, key),
                awaits_record: waits.awaits_record(cx, key),
            }),
        }
    }

    /// Does what a response says, and returns the answer.
    fn carry_out(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        asker: &Asker,
        holding: Holding,
        response: Response,
    ) -> Verdict {
        // The asker is remembered, so that it gets its Free when the run has ended and need not wait for its next attempt.
        if let Response::Postpone | Response::StopRun = response
            && let Some(run) = self.table.run_mut(key)
        {
            run.set_asker(asker);
        }

        match (response, holding) {
            (Response::GiveUpRound, _) => self.stop_waiting(cx, key),
            (Response::EndRun, _) => self.end_run(cx, key),
            (Response::Postpone, Holding::Run(run)) => self.note_postponed(cx, key, run),
            (Response::StopRun, _) => {
                let has_stopped = self.stop_for_asker(cx, key, asker.instance);
                if !has_stopped {
                    return Verdict::Busy;
                }
            }
            (Response::Permit | Response::Refuse | Response::Postpone, _) => {}
        }
        response.verdict(cx.rules())
    }

    /// Makes sure that the wait for which an ask is postponed comes to an end.
    fn note_postponed(&mut self, cx: &Context, key: &ChildKey, run: HeldRun) {
        if run.awaits_record {
            // The child has to start here. It has no claim yet, so its callers remind only the owner, and this node must note their demand.
            self.waiters.demand_mut().add_wanted(cx.now(), self.table, key, 1);
        }
        if run.is_asker_owner && run.awaits_stage {
            self.stops.note_early_ask(key);
        }
    }

    /// Stops a run for the owner of its child, unless the stop has to wait. Returns whether it has.
    fn stop_for_asker(&mut self, cx: &mut Context, key: &ChildKey, asker: InstanceId) -> bool {
        // If the asker has a run too, this one is a duplicate. Its stop is demanded, and waits for nothing.
        let runs_there = self.decisions().duplicate_claims(cx, key).any(|(claimer, _)| claimer == asker);
        let purpose = Purpose::Move(cx.now());
        if !runs_there && !self.stops().may_stop(cx, key, purpose) {
            return false;
        }

        cx.count().stops_for_move += 1;
        let to = self.roster.display_name(asker);
        if runs_there {
            self.stop_run(cx, key, StopReason::Superseded { by: Some(to) });
        } else {
            let reason = self.decisions().reason_for_move(cx, key, to);
            self.stop_to_save(cx, key, reason);
        }
        true
    }

    /// Stops the children that move to a member, as far as the link to it has room for their states.
    pub(crate) fn yield_queued_runs(&mut self, cx: &mut Context, to: InstanceId) {
        while let Some((key, asker)) = self.transfers().next_stop(cx, to) {
            let verdict = self.yield_run(cx, &key, &asker);
            debug_assert!(verdict == Verdict::Busy || cx.lacks(Rule::FreeOnlyWhenStopped));
        }
    }
}

impl Permissions<'_> {
    /// Sends an answer, with what this node knows of the version that was asked for.
    pub(crate) fn answer(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker, verdict: Verdict) {
        let Some(to) = cx.membership().identity_of(asker.instance) else { return };
        let verdict = match verdict {
            // Every Free of this scope passes here, also one that has waited for the end of a run or for the receipt of its state.
            Verdict::Free if !self.table.is_idle(key) && cx.obeys(Rule::FreeOnlyWhenStopped) => Verdict::Busy,
            Verdict::Free if self.transfers().withholds_for_state(cx, key, asker) => Verdict::Busy,
            verdict => verdict,
        };

        let held = self.table.record(key);
        let is_same = held.is_some_and(|record| record.dot == asker.asked);
        let is_over = !is_same && self.table.has_seen(asker.asked);
        let run = match held {
            Some(record) if is_same => record.value.run,
            _ => 0,
        };
        let other = if is_over { held } else { None };
        let has_won = other.is_some_and(|other| {
            other.over == Some(asker.asked) || (other.birth, other.dot) > (asker.birth, asker.asked)
        });
        // An asker that is told `Gone` drops its version at once. If the winner's node then crashed, both versions would be lost.
        let fate = if !is_over {
            Fate::Fine
        } else if has_won && cx.obeys(Rule::ReplacedIsNotGone) {
            Fate::Replaced
        } else {
            Fate::Gone(self.table.desired().top())
        };

        match verdict {
            Verdict::Free => cx.count().answers_free += 1,
            Verdict::Busy => cx.count().answers_busy += 1,
        }
        if let Some(other) = other.cloned() {
            self.send_other_version(cx, to, asker, key, other);
        }
        self.update_asker(cx, key, to);
        let Asker { round, attempt, asked, .. } = *asker;
        let answer = Answer { key: key.clone(), to: to.instance, round, attempt, verdict, asked, fate, run };
        match asker.via {
            None => cx.send_scoped(to, self.table.scope(), ScopeMessage::Answer(answer)),
            via => self.delivery().reply(cx, to, via, &[ScopeMessage::Answer(answer)]),
        }
    }

    /// Sends an asker the version that has replaced the one it asked for. A large one comes only from its writer, which may have sent it
    /// to another owner at first.
    fn send_other_version(
        &mut self,
        cx: &mut Context,
        to: Identity,
        asker: &Asker,
        key: &ChildKey,
        other: Record<Desired>,
    ) {
        if other.value.spec.payload_bytes() <= INLINE_SPEC_BYTES_MAX {
            self.delivery().reply(cx, to, asker.via, &[ScopeMessage::Put(key.clone(), other)]);
        } else if other.dot.writer == self.table.me() {
            cx.send_scoped(to, self.table.scope(), ScopeMessage::Put(key.clone(), other));
        }
    }
}

/// Returns what an answer can't say until the asker's version is merged, which an open pull or a large spec delays.
fn untold(table: &Table, ask: &Ask) -> Untold {
    if table.has_seen(ask.version) {
        return Untold::default();
    }
    // Racing calls may have written two versions. If the one here wins, the asker gets it from its writer.
    let wins = |held: &Record<Desired>| (held.birth, held.dot) > (ask.birth, ask.version) && ask.over != Some(held.dot);
    let is_ahead = |held: &Record<Desired>| held.birth == ask.birth && held.value.run > ask.run;
    Untold {
        has_winner: table.live(&ask.key).is_some_and(|held| held.value.spec.is_on_demand() && wins(held)),
        has_run_numbers: ask.birth > 0 && table.record(&ask.key).is_some_and(is_ahead),
    }
}
