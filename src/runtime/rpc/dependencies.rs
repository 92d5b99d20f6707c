//! Detects that an `init` calls or watches a child, so that the protocol can give that child a start slot before more of those who wait.

use std::cell::Cell;
use std::future::Future;

use super::{Dispatcher, LoopRequest};
use crate::proto::rpc::Target;
use crate::proto::{RunId, ScopeId, placement};
use crate::spec::ChildId;

/// The `init` that a task runs.
struct Init {
    /// The address of its node's dispatcher: a process may have several nodes and clients.
    node: usize,
    run: RunId,
    /// A hash of the child that it called last. A loop of calls is reported once.
    called: Cell<u64>,
}

tokio::task_local! {
    static INIT: Init;
}

impl Dispatcher {
    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }

    /// Marks a future as the `init` of a run of this node.
    pub(in crate::runtime) fn in_init<F: Future>(
        &self,
        run: RunId,
        init: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        INIT.scope(Init { node: self.address(), run, called: Cell::new(0) }, init)
    }

    /// Reports that the current task is about to wait for a child, if the task is in an `init`.
    pub(in crate::runtime) fn note_dependency(&self, scope: ScopeId, id: &ChildId) {
        let is_new = |init: &Init| {
            if init.node != self.address() {
                return None;
            }
            let called = placement::hash_key(id.as_bytes());
            let called_before = init.called.replace(called);
            (called != called_before).then_some(init.run)
        };
        if let Ok(Some(run)) = INIT.try_with(is_new) {
            self.send_to_loop(LoopRequest::Dependency(run, Target::new(scope, id.clone())));
        }
    }
}
