//! Checks that this node can decode the arguments of a child before another member is asked to stop it. Two versions of a service may
//! disagree on them, and a child that has to move back has been down for nothing.
//!
//! Decoding runs the user's code, so the result arrives later as an event. Until then the child stays where it is.

use std::sync::Arc;

use super::Runner;
use crate::logging::{Escaped, line};
use crate::proto::context::Context;
use crate::proto::crdt::{BucketMap, ChildKey, ClaimState};
use crate::proto::{ChildEvent, Dot, Output, Rule, RunId};
use crate::spec::Spec;
use crate::status::Event;

/// The checks in progress, each with the run id under which its result arrives, and the version.
#[derive(Debug, Default)]
pub(super) struct ArgumentChecks(BucketMap<ChildKey, (RunId, Dot)>);

impl ArgumentChecks {
    pub(super) fn contains(&self, key: &ChildKey) -> bool {
        self.0.contains_key(key)
    }
}

/// Counts and logs that the arguments of a child can't be decoded here.
pub(super) fn report_unreadable(cx: &mut Context, key: &ChildKey, error: &Arc<str>) {
    cx.count().declines += 1;
    line!(
        SCOPE,
        [id = key.id().clone(), error = error.clone()],
        warn!(child = %Escaped(&id), error = %Escaped(&error), "child can't run here, so another node is tried; see its error")
    );
}

impl Runner<'_> {
    /// Begins to start a child that this node owns. If it runs elsewhere, it is first prepared, or its arguments are checked.
    pub(super) fn take_over(&mut self, cx: &mut Context, key: &ChildKey, version: Dot, spec: &Arc<Spec>) {
        if self.prepare(cx, key, version, spec) {
            return;
        }
        let is_elsewhere = self.table.foreign_claims(key).any(|(_, claim)| claim.state != ClaimState::Stopping);
        let is_prepared = self.state.preparations.contains(key);
        if !is_elsewhere || spec.args.is_empty() || is_prepared || cx.lacks(Rule::ReadBeforeAsked) {
            return self.begin_round(cx, key);
        }
        let run = cx.next_run();
        self.state.runs.insert(run, key.clone());
        self.state.argument_checks.0.put(key.clone(), (run, version));
        cx.output(Output::ReadArguments { scope: self.table.scope(), run, spec: spec.clone() });
    }

    /// Handles an event if it is the result of a check. Returns whether it is.
    pub(super) fn end_argument_check(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        run: RunId,
        event: &ChildEvent,
    ) -> bool {
        let Some(&(_, version)) = self.state.argument_checks.0.get(key).filter(|(id, _)| *id == run) else {
            return false;
        };
        self.state.runs.remove(run);
        self.state.argument_checks.0.remove(key);
        let current = self.table.live(key).filter(|record| record.dot == version);
        let is_due = current.is_some_and(|record| !self.owners().awaits_stage(key, &record.value.spec));
        match event {
            _ if !is_due || !self.table.is_idle(key) || !self.table.is_owner(key) => self.table.mark(key),
            ChildEvent::Declined(error) => {
                report_unreadable(cx, key, error);
                self.decline_idle(cx, key, Some(error));
                cx.event(self.table.scope(), Event::ChildDeclined { id: key.id().clone(), error: error.clone() });
            }
            _ => self.begin_round(cx, key),
        }
        true
    }
}
