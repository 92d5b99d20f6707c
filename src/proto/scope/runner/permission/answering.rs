//! Answers the members that ask for permission to start a child.
//!
//! A Free promises that the child does not run here, and will not. So a node that runs the child answers Busy, and sends its Free only when
//! the run has ended and its state has arrived at the asker. It stops the run only for the member that it too regards as the owner.
//! Otherwise two members with different views could take the child from each other without end.

use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::runner::{Permissions, Runner};
use crate::proto::scope::stops::Purpose;
use crate::proto::scope::table::{Asker, Local, Phase, Table};
use crate::proto::wire::{Answer, Ask, Fate, INLINE_SPEC_BYTES_MAX, ScopeMessage, Verdict};
use crate::proto::{Identity, InstanceId, Rule};
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Answers an ask whose version has been merged and reconciled.
    pub(crate) fn handle_ask(&mut self, cx: &mut Context, from: InstanceId, ask: &Ask) {
        let Ask { ref key, round, attempt, version: asked, birth, .. } = *ask;
        let asker = Asker { instance: from, round, attempt, asked, birth, via: cx.via() };
        self.permissions().note_asker(cx, key, from);
        // Racing calls may have written two versions. If the one here wins, this node can't say so before it has merged the asker's, and
        // answers Busy. The asker gets the winner from its writer.
        let wins = |held: &Record<Desired>| (held.birth, held.dot) > (birth, asked) && ask.over != Some(held.dot);
        let is_contested = || {
            !self.table.has_seen(asked)
                && self.table.live(key).is_some_and(|held| held.value.spec.is_on_demand() && wins(held))
        };
        let verdict = match self.table.local(key) {
            _ if is_contested() && cx.obeys(Rule::UnmergedAsksCount) => Verdict::Busy,
            _ if has_uncounted_runs(self.table, ask) && cx.obeys(Rule::AnswersAwaitRunNumbers) => Verdict::Busy,
            Local::Idle(_) => Verdict::Free,
            // Two members ask for one child. Unless this node regards itself as the owner, it gives way.
            Local::Waiting(_) if self.table.is_owner(key) => Verdict::Busy,
            Local::Waiting(_) => {
                self.stop_waiting(cx, key);
                Verdict::Free
            }
            Local::Active(_) => self.yield_run(cx, key, &asker),
        };
        self.expiry().update_after_ask(cx, key);
        self.permissions().answer(cx, key, &asker, verdict);
    }

    /// Stops a run for a member that asks for the child, if that member is the owner and the run may move now.
    pub(in super::super) fn yield_run(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker) -> Verdict {
        let is_recorded = self.stops().waits().awaits_record(cx, key);
        if is_recorded {
            // The child has to start here. It has no claim yet, so its callers remind only the owner, and this node must note their demand.
            self.waiters.demand_mut().add_wanted(cx.now(), self.table, key, 1);
        }

        let awaits_stage = self.stops().waits().awaits_stage(cx, key);
        let Some(run) = self.table.run(key) else { return Verdict::Free };
        let is_owner = self.table.owner(key) == Some(asker.instance);
        let is_postponed = run.phase() == Phase::Stopping || is_owner && awaits_stage || is_recorded;
        // The child's code is not running, so there is nothing to stop.
        if !is_postponed && is_owner && run.phase().is_waiting() {
            self.end_run(cx, key);
            return Verdict::Free;
        }

        let stops = !is_postponed && is_owner && self.owners().may_move(key, run, cx.is_draining());
        // The asker is remembered, so that it gets its Free when the run has ended and need not wait for its next attempt.
        if (is_postponed || stops)
            && let Some(run) = self.table.run_mut(key)
        {
            run.set_asker(asker);
        }
        if is_owner && awaits_stage {
            self.stops.note_early_ask(key);
        }
        if !stops {
            return Verdict::Busy;
        }
        // If the asker has a run too, this one is a duplicate. Its stop is demanded, and waits for nothing.
        let runs_there = self.decisions().duplicate_claims(cx, key).any(|(claimer, _)| claimer == asker.instance);
        let purpose = Purpose::Move(cx.now());
        if !runs_there && !self.stops().may_stop(cx, key, purpose) {
            return Verdict::Busy;
        }

        cx.count().stops_for_move += 1;
        let to = self.roster.display_name(asker.instance);
        if runs_there {
            self.stop_run(cx, key, StopReason::Superseded { by: Some(to) });
        } else {
            let reason = self.decisions().reason_for_move(cx, key, to);
            self.stop_to_save(cx, key, reason);
        }
        // The Free follows when the run has ended, or the next run would overlap one that is still stopping.
        if cx.lacks(Rule::FreeOnlyWhenStopped) { Verdict::Free } else { Verdict::Busy }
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
        } else if other.dot.writer == self.table.me() && cx.obeys(Rule::LargeWinnersAreSent) {
            cx.send_scoped(to, self.table.scope(), ScopeMessage::Put(key.clone(), other));
        }
    }
}

/// Whether the asker would repeat the run numbers of a concurrent version with the same logical clock. An answer carries them only
/// once the asker's version is merged, which an open pull or a large spec delays.
fn has_uncounted_runs(table: &Table, ask: &Ask) -> bool {
    let is_ahead = |held: &Record<Desired>| held.birth == ask.birth && held.value.run > ask.run;
    ask.birth > 0 && !table.has_seen(ask.version) && table.record(&ask.key).is_some_and(is_ahead)
}
