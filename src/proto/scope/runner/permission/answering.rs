//! Answers asks. A node stops a child only for the member that it too regards as the owner, and answers Free only when the run has
//! ended and its state has arrived there.

use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::roster::Member;
use crate::proto::scope::runner::Runner;
use crate::proto::scope::runner::stops::paced_stops::Purpose;
use crate::proto::scope::table::{Asker, Local, Phase, Run};
use crate::proto::transport::state_transfer::Receipt;
use crate::proto::wire::{Answer, Ask, Fate, INLINE_SPEC_BYTES_MAX, ScopeMessage, Verdict};
use crate::proto::{Epoch, Identity, InstanceId, Rule};
use crate::status::reasons::StopReason;

impl Runner<'_> {
    /// Answers an ask whose version has been merged and reconciled.
    pub(crate) fn handle_ask(&mut self, cx: &mut Context, from: InstanceId, ask: &Ask) {
        let Ask { ref key, round, attempt, version: asked, birth, .. } = *ask;
        let asker = Asker { instance: from, round, attempt, asked, birth, via: cx.via() };
        // Without the asker's record, this node can't answer that it is replaced. The asker is sent the winner by its writer.
        let wins = |held: &Record<Desired>| (held.birth, held.dot) > (birth, asked) && ask.over != Some(held.dot);
        let is_contested = || {
            !self.table.has_seen(asked)
                && self.table.live(key).is_some_and(|held| held.value.spec.is_on_demand() && wins(held))
        };
        let verdict = match self.table.local(key) {
            _ if is_contested() && !cx.lacks(Rule::UnmergedAsksCount) => Verdict::Busy,
            _ if self.has_uncounted_runs(ask) && !cx.lacks(Rule::AnswersAwaitRunNumbers) => Verdict::Busy,
            Local::Idle(_) => Verdict::Free,
            Local::Waiting(_) if self.table.is_owner(key) => Verdict::Busy,
            Local::Waiting(_) => {
                self.stop_waiting(cx, key);
                Verdict::Free
            }
            Local::Active(_) => self.yield_run(cx, key, &asker),
        };
        if self.table.is_left_dormant(key) {
            // The asker takes itself for the owner, and its run must not meet the removal of the record.
            self.begin_dormancy(cx, key);
        }
        self.answer(cx, key, &asker, verdict);
    }

    /// Whether the asker would repeat the run numbers of a concurrent version with the same logical clock. An answer carries them only
    /// once the asker's version is merged, which an open pull or a large spec delays.
    fn has_uncounted_runs(&self, ask: &Ask) -> bool {
        let is_ahead = |held: &Record<Desired>| held.birth == ask.birth && held.value.run > ask.run;
        ask.birth > 0 && !self.table.has_seen(ask.version) && self.table.record(&ask.key).is_some_and(is_ahead)
    }

    /// Stops a run for a member that asks for the child, if that member is the owner and the run may move now.
    pub(in super::super) fn yield_run(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker) -> Verdict {
        let is_recorded = self.is_being_recorded(cx, key);
        if is_recorded {
            // It has no claim yet, so its callers remind only the owner.
            self.waiters.demand_mut().add_wanted(cx.now(), self.table, key, 1);
        }

        let Some(run) = self.table.run(key) else { return Verdict::Free };
        let is_owner = self.table.owner(key) == Some(asker.instance);
        let is_postponed = run.phase() == Phase::Stopping || is_owner && self.waits_for_stage(cx, key) || is_recorded;
        if !is_postponed && is_owner && run.phase().is_waiting() {
            self.end_run(cx, key);
            return Verdict::Free;
        }

        let stops = !is_postponed && is_owner && self.owners().may_move(key, run, cx.is_draining());
        if (is_postponed || stops)
            && let Some(run) = self.table.run_mut(key)
        {
            run.set_asker(asker);
        }
        if !stops {
            return Verdict::Busy;
        }
        let runs_there = self.table.foreign_claims(key).any(|(claimer, _)| claimer == asker.instance);
        if !runs_there && self.defers_move(cx, key, asker.instance) {
            return Verdict::Busy;
        }

        cx.count().stops_for_move += 1;
        let to = self.roster.display_name(asker.instance);
        let returns = || self.owners().awaited_after(cx.now(), key, Some(self.table.me())).is_some();
        let reason = match (runs_there, cx.is_draining()) {
            (true, _) => StopReason::Superseded { by: Some(to) },
            (false, true) => StopReason::Leaving { to: (!returns()).then_some(to) },
            (false, false) => StopReason::Moved { to },
        };
        if runs_there {
            self.stop_run(cx, key, reason)
        } else {
            self.stop_to_save(cx, key, reason)
        }
        // The Free follows when the run has ended, or the next run would overlap one that is still stopping.
        if cx.lacks(Rule::FreeOnlyWhenStopped) { Verdict::Free } else { Verdict::Busy }
    }

    /// Whether a child that is to move to a member keeps running for now: for its work or because its state could not be saved, loaded or
    /// sent at once.
    fn defers_move(&mut self, cx: &mut Context, key: &ChildKey, to: InstanceId) -> bool {
        let cannot_load = |run: &Run| {
            self.roster.get(to).is_some_and(Member::is_store_failing)
                && self.roster.kinds().uses_store(&run.spec().kind)
                // That member is about to decline the child if there is a better one.
                && (!cx.is_draining() || self.owners().next_with_store(key, run.spec(), run.version()).is_some())
        };
        if self.table.run(key).is_some_and(cannot_load) && !cx.lacks(Rule::MovesAwaitStore) {
            return true;
        }

        // The first of these that defers the stop also queues it.
        let purpose = Purpose::Move(cx.now());
        if self.stops().waits_for_work(cx, key, purpose) {
            return true;
        }
        if self.stops().waits_for_turn(cx, key, purpose) {
            return true;
        }
        self.transfers().defers_stop(cx, key, to)
    }

    /// Continues the move of a child that has waited for its turn.
    pub(in super::super) fn yield_to_asker(&mut self, cx: &mut Context, key: &ChildKey) {
        if let Some(asker) = self.table.run(key).and_then(|run| run.asker().cloned()) {
            self.yield_run(cx, key, &asker);
        }
    }

    /// Sends an answer, with what this node knows of the version that was asked for.
    pub(in super::super) fn answer(&mut self, cx: &mut Context, key: &ChildKey, asker: &Asker, verdict: Verdict) {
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
        } else if has_won && !cx.lacks(Rule::ReplacedIsNotGone) {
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
        } else if other.dot.writer == self.table.me() && !cx.lacks(Rule::LargeWinnersAreSent) {
            cx.send_scoped(to, self.table.scope(), ScopeMessage::Put(key.clone(), other));
        }
    }

    /// Handles a member's receipt for a state. Once it has the whole state, it may start the child.
    pub(crate) fn handle_receipt(
        &mut self,
        cx: &mut Context,
        from: InstanceId,
        key: &ChildKey,
        epoch: Epoch,
        receipt: Receipt,
    ) {
        let Some(waiting) = self.transfers().handle_receipt(cx, from, key, epoch, receipt) else { return };
        if let Some(asker) = waiting {
            self.answer(cx, key, &asker, Verdict::Free);
        }
        self.transfers().send_chunks(cx, from);
        self.resume_stops(cx, from);
    }

    /// Sends overdue chunks again, and stops the children whose states there is room for by now.
    pub(crate) fn check_transfers(&mut self, cx: &mut Context) {
        for (member, elapsed) in self.transfers().take_ticks(cx.now()) {
            self.transfers().tick(cx, member, elapsed);
            self.resume_stops(cx, member);
            self.transfers().send_chunks(cx, member);
        }
    }

    /// Stops the children that move to a member, as far as the link to it has room for their states.
    pub(in super::super) fn resume_stops(&mut self, cx: &mut Context, to: InstanceId) {
        while let Some((key, asker)) = self.transfers().next_stop(cx, to) {
            let verdict = self.yield_run(cx, &key, &asker);
            debug_assert!(verdict == Verdict::Busy || cx.lacks(Rule::FreeOnlyWhenStopped));
        }
    }
}
