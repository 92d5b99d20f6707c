//! When each stage of a leave begins: those of lower stages have ended here and run elsewhere, or have had their share of the time.

use std::collections::BTreeSet;
use std::time::Duration;

use super::HEIR_PATIENCE;
use crate::logging::line;
use crate::proto::node::Node;
use crate::proto::{Rule, Time};

/// The stages of a leave. Where all children have the same there are none.
#[derive(Debug, Default)]
pub(super) struct Stages {
    /// Those that have not begun.
    later: BTreeSet<i8>,
    /// Until when the present one may hold them up.
    until: Time,
    /// Children of this stage and the next ones may: those before it have had their time.
    patient_from: i8,
}

impl Stages {
    /// Whether children wait for a stage that has not begun.
    pub(super) fn are_left(&self) -> bool {
        !self.later.is_empty()
    }
}

impl Node {
    /// Finds the stages of the children that run here, and begins with the first.
    pub(super) fn begin_stages(&mut self) {
        if let Some(leaving) = self.leaving.as_mut().filter(|_| !self.cx.rules.lacks(Rule::LeaveInStages)) {
            let later = leaving.handing_over.values().map(|ran| ran.stage).collect();
            leaving.stages = Stages { later, until: self.cx.now, patient_from: i8::MIN };
        }
        self.begin_next_stage();
    }

    /// Begins the next stages that nothing holds up any more.
    pub(super) fn follow_stages(&mut self, awaits_heir: bool) {
        while self.leaving.as_ref().is_some_and(|leaving| leaving.stages.are_left()) && self.finish_stage(awaits_heir) {
            self.begin_next_stage();
        }
    }

    /// Does what is left to do of the present stage. Says whether the next one may begin.
    fn finish_stage(&mut self, awaits_heir: bool) -> bool {
        let (now, stage) = (self.cx.now, self.cx.leave_stage);
        let Some(leaving) = &mut self.leaving else { return false };
        if now >= leaving.stages.until {
            line!(NODE, [stage], info!(stage, "a stage of the leave takes too long, so the next one begins"));
            leaving.stages.patient_from = stage.saturating_add(1);
            return true;
        }
        let stages = leaving.stages.patient_from..=stage;
        if leaving.handing_over.values().any(|ran| stages.contains(&ran.stage)) {
            return false;
        }
        let awaits_heir = awaits_heir || self.scopes.values().any(|scope| scope.is_anybody_settling());
        let mut left = 0;
        for scope in self.scopes.values_mut() {
            left += scope.finish_stages(&mut self.cx, &stages, awaits_heir);
        }
        left == 0
    }

    fn begin_next_stage(&mut self) {
        let now = self.cx.now;
        let Some(leaving) = &mut self.leaving else { return };
        let (stage, left) = (leaving.stages.later.pop_first(), leaving.stages.later.len());
        leaving.stages.until = now + leaving.deadline.since(now) / (left as u32 + 1);
        // The last one is for whatever is left, also if it was not here when the leave began.
        self.cx.leave_stage = stage.filter(|_| left > 0).unwrap_or(i8::MAX);
        // In a small cluster everybody is told at once.
        leaving.heirs.clear();
        leaving.next_heirs = now + if self.cx.is_small() { HEIR_PATIENCE } else { Duration::ZERO };
        leaving.patience = HEIR_PATIENCE;
        for scope in self.scopes.values_mut() {
            scope.begin_stage(&mut self.cx);
        }
    }

    /// Everything was told to stop: no child waits for its stage any more.
    pub(super) fn end_stages(&mut self) {
        if let Some(leaving) = self.leaving.as_mut().filter(|leaving| leaving.stages.are_left()) {
            leaving.stages.later.clear();
            self.begin_next_stage();
        }
    }
}
