//! What a handle or a request of an operator may touch on the protocol loop. None of it blocks or runs user code.

use super::Driver;
use crate::proto::{Node, ScopeId, Stats};
use crate::runtime::child::kinds::Conversions;
use crate::runtime::observe::history::Histories;
use crate::runtime::observe::snapshot::Snapshot;
use crate::runtime::store::SavedStates;
use crate::spec::Kind;

/// See the module.
pub(crate) struct LoopAccess<'a>(pub(super) &'a mut Driver);

impl<'a> LoopAccess<'a> {
    pub(crate) fn read<T>(self, read: impl FnOnce(&Node) -> T) -> T {
        read(&self.0.node.read())
    }

    pub(crate) fn stats(self) -> Stats {
        self.0.stats()
    }

    pub(crate) fn snapshot(self) -> Snapshot {
        self.0.snapshot()
    }

    pub(crate) fn histories(self) -> &'a mut Histories {
        &mut self.0.histories
    }

    pub(crate) fn saved_states(self, scope: ScopeId) -> Option<SavedStates> {
        self.0.stores.saved_states(scope)
    }

    /// Returns `None` for an unknown kind, and `Some(None)` for one without a type.
    pub(crate) fn conversions(self, scope: ScopeId, kind: &Kind) -> Option<Option<Conversions>> {
        Some(self.0.scopes.get(&scope)?.runners.get(kind)?.conversions)
    }
}
