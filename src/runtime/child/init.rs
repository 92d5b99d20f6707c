//! Tells code that it runs in a child's `init`, and lets it wait there without using up the `start_timeout`.

use std::cell::Cell;
use std::future::Future;
use std::sync::Arc;

use super::context::ChildContext;
use crate::runtime::rpc::LoopRequest;

/// The `init` that a task runs.
pub(in crate::runtime) struct Init {
    pub(in crate::runtime) child: ChildContext,
    /// A hash of the child that it called last. A loop of calls is reported once.
    pub(in crate::runtime) called: Cell<u64>,
}

tokio::task_local! {
    pub(in crate::runtime) static INIT: Init;
}

/// Marks a future as the `init` of this run.
pub(super) fn scope<F: Future>(child: ChildContext, init: F) -> impl Future<Output = F::Output> {
    INIT.scope(Init { child, called: Cell::new(0) }, init)
}

/// Returns the run whose `init` the current task is in.
pub(in crate::runtime) fn current() -> Option<ChildContext> {
    INIT.try_with(|init| init.child.clone()).ok()
}

/// The wait of an `init` for a shared rate. The run has no deadline until this is dropped.
pub(in crate::runtime) struct InitWait<'a>(&'a ChildContext);

impl<'a> InitWait<'a> {
    pub(in crate::runtime) fn begin(child: &'a ChildContext, rate: &Arc<str>) -> Self {
        child.dispatcher().send_to_loop(LoopRequest::InitWait(child.run(), Some(rate.clone())));
        InitWait(child)
    }
}

impl Drop for InitWait<'_> {
    fn drop(&mut self) {
        self.0.dispatcher().send_to_loop(LoopRequest::InitWait(self.0.run(), None));
    }
}
