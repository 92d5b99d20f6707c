//! Which operations are checked together, and which of those checks must hold.

use super::model::Action;
use super::steps::Step;
use crate::history::Phase;
use crate::workload::{Kind, Operation, Workload};

/// A selection of an actor's operations. Reads from memory may be stale, so most views leave some out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum View {
    /// The writes, even those that change nothing, and the reads that commit or that get rows from the store.
    Writes,
    /// `Writes`, and the compare-and-sets that have found another value.
    Refusals,
    /// `Writes`, and all reads after the nodes have had their time to catch up.
    Calm,
    All,
}

impl View {
    pub(super) fn of(workload: Workload) -> Vec<View> {
        match workload {
            Workload::Register => vec![View::Writes, View::Refusals, View::Calm, View::All],
            Workload::Flag | Workload::Idempotent | Workload::Log => vec![View::Writes, View::Calm, View::All],
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            View::Writes => "writes",
            View::Refusals => "refusals",
            View::Calm => "calm",
            View::All => "all",
        }
    }

    pub(super) fn select<'a>(self, steps: &[Step<'a>]) -> Vec<Step<'a>> {
        steps.iter().copied().filter(|step| self.includes(step)).collect()
    }

    fn includes(self, step: &Step<'_>) -> bool {
        if !step.action.is_read() || asks_store(step) {
            return true;
        }
        match self {
            View::Writes => false,
            View::Refusals => matches!(step.action, Action::Mismatch { .. }),
            View::Calm => step.record.invocation.phase >= Phase::Calm,
            View::All => true,
        }
    }
}

/// Whether a read goes to the store, because it commits or needs rows.
fn asks_store(step: &Step<'_>) -> bool {
    match (step.record.invocation.operation, step.action) {
        (Operation::ReadWithKey(_) | Operation::CallWithKey(_), _) => true,
        // A call gets the value by `SaveAndGet`.
        (Operation::Call(_), Action::Get { .. }) => true,
        // An actor that has no rows answers from memory.
        (_, Action::List { found }) => found.length > 0,
        _ => false,
    }
}

/// A row of the table of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    pub(super) workload: Workload,
    pub(super) view: View,
    pub(super) kind: Kind,
}

impl Row {
    /// Whether the guarantees promise that these histories are linearizable.
    pub(super) fn must_hold(self) -> bool {
        match self.workload {
            // haulout may repeat such a put after another caller's later write.
            Workload::Idempotent => false,
            // During a fault, an outdated copy answers `ReadOnly` requests, unless the actor is exclusive.
            Workload::Register | Workload::Flag | Workload::Log => self.view != View::All || self.kind.is_exclusive(),
        }
    }
}
