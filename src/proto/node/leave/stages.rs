//! The stages of a leave. A stage begins when the children of lower stages run elsewhere, or have used up their share of the time.

use crate::base::ordered::OrdSet;
use crate::logging::line;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::node::scopes::Scopes;

/// The stages that are still to come. There are none if all children have the same stage.
#[derive(Debug, Default)]
pub(super) struct Stages {
    later: OrdSet<i8>,
    /// Until when the current stage may hold the later ones up.
    until: Time,
    /// The lowest stage that is still waited for. Those below it have timed out.
    awaited_from: i8,
}

impl Stages {
    pub(super) fn new(stages: impl Iterator<Item = i8>) -> Self {
        Stages { later: stages.collect(), until: Time::ZERO, awaited_from: i8::MIN }
    }

    /// Whether children wait for a stage that has not begun.
    pub(super) fn has_more(&self) -> bool {
        !self.later.is_empty()
    }

    /// Makes the next stage the last one.
    pub(super) fn skip_rest(&mut self) {
        self.later.clear();
    }

    /// Begins the next stage, with an equal share of the time until `deadline`.
    pub(super) fn begin_next(&mut self, cx: &mut Context, scopes: &mut Scopes, deadline: Time) {
        let stage = match self.later.pop_first() {
            Some(stage) if self.has_more() => stage,
            // The last stage takes all that is left, including children that arrived after the leave began.
            _ => i8::MAX,
        };
        self.renew_share(cx.now(), deadline);
        cx.set_leave_stage(stage);
        for scope in scopes.values_mut() {
            scope.begin_stage(cx);
        }
    }

    /// Gives the current stage an equal share of the time that is left.
    pub(super) fn renew_share(&mut self, now: Time, deadline: Time) {
        self.until = now + deadline.since(now) / (self.later.len() as u32 + 1);
    }

    /// Does what remains of the current stage, and returns whether the next may begin. `draining` has the stages of the children that
    /// have not moved yet.
    pub(super) fn finish_current(
        &mut self,
        cx: &mut Context,
        scopes: &mut Scopes,
        mut draining: impl Iterator<Item = i8>,
        awaits_newcomer: bool,
        deadline: Time,
    ) -> bool {
        let stage = cx.leave_stage();
        let stages = self.awaited_from..=stage;
        // A stage whose children this node keeps on purpose has not had its turn.
        if cx.now() >= self.until && cx.is_lingering() && scopes.values().any(|scope| scope.has_stranded_runs(&stages))
        {
            self.renew_share(cx.now(), deadline);
        }
        if cx.now() >= self.until {
            line!(NODE, [stage], info!(stage, "a stage of the leave timed out, so the next one begins"));
            self.awaited_from = stage.saturating_add(1);
            return true;
        }

        if draining.any(|stage| stages.contains(&stage)) {
            return false;
        }
        let is_any_settling = scopes.values().any(|scope| scope.roster().is_any_settling());
        let keeps_stranded = awaits_newcomer || is_any_settling || cx.is_lingering();
        let mut unfinished = 0;
        for scope in scopes.values_mut() {
            unfinished += scope.finish_stages(cx, &stages, keeps_stranded);
        }
        unfinished == 0
    }
}
