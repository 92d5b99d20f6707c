//! Tells code that it runs in a child's `init`, and lets it wait there without using up the `start_timeout`.

use std::future::Future;
use std::sync::Arc;

use super::context::ChildContext;
use crate::runtime::rpc::LoopRequest;

tokio::task_local! {
    static CHILD: ChildContext;
}

impl ChildContext {
    /// Runs the child's `init` and records its calls as dependencies.
    ///
    /// It is boxed, because a task is as large as its largest step: the child would keep the memory of its `init` for life.
    pub(crate) fn in_init<F: Future>(&self, init: F) -> impl Future<Output = F::Output> + use<F> {
        Box::pin(CHILD.scope(self.clone(), self.dispatcher().in_init(self.run(), init)))
    }
}

/// Returns the run whose `init` the current task is in.
pub(in crate::runtime) fn current() -> Option<ChildContext> {
    CHILD.try_with(ChildContext::clone).ok()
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
