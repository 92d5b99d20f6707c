//! What the handles of children share with the calls that are made through them.

use std::sync::Arc;
use std::time::Duration;

use crate::error::{CallError, Undelivered};
use crate::proto::rpc::{RequestOptions, Target};
use crate::proto::{RunId, ScopeId};
use crate::runtime::rpc::clients::gateway::Gateway;
use crate::runtime::rpc::dispatcher::Dispatcher;
use crate::runtime::rpc::wrappers;
use crate::spec::Spec;

/// The default timeout of a call.
pub(in crate::runtime) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The means to reach the children of a scope.
#[derive(Clone, Debug)]
pub(in crate::runtime) struct Access {
    pub(in crate::runtime) dispatcher: Arc<Dispatcher>,
    pub(in crate::runtime) scope: ScopeId,
    /// Set for a client.
    pub(in crate::runtime) gateway: Option<Arc<Gateway>>,
    /// The run from whose context the handles come.
    pub(in crate::runtime) run: Option<RunId>,
}

impl Access {
    pub(in crate::runtime) fn of_node(dispatcher: &Arc<Dispatcher>, scope: ScopeId) -> Self {
        Access { dispatcher: dispatcher.clone(), scope, gateway: None, run: None }
    }

    pub(super) fn hold(self, to: Target, start: Option<Arc<Spec>>) -> Arc<ChildHandle> {
        self.dispatcher.with(|calls, _| calls.hold(&to));
        Arc::new(ChildHandle { access: self, to, start, if_exists: false, is_counted: true })
    }
}

/// Keeps a child's routing state cached while handles to it exist.
pub(in crate::runtime::rpc) struct ChildHandle {
    pub(in crate::runtime::rpc) access: Access,
    pub(in crate::runtime::rpc) to: Target,
    /// The spec with which calls start the child.
    pub(super) start: Option<Arc<Spec>>,
    /// Whether its requests are only for an actor that has a saved state.
    pub(super) if_exists: bool,
    /// Whether its calls count in the metrics of calls.
    pub(in crate::runtime::rpc) is_counted: bool,
}

impl Drop for ChildHandle {
    fn drop(&mut self) {
        self.access.dispatcher.with(|calls, _| calls.release(&self.to));
    }
}

impl ChildHandle {
    pub(super) fn options(&self) -> RequestOptions {
        let Some(start) = self.start.clone() else { return RequestOptions::default() };
        let by = self.access.dispatcher.polls.current().or(self.access.run);
        RequestOptions { start: Some(start), by, ..RequestOptions::default() }
    }

    /// Adds the reason why the child was not reached, if it is known.
    pub(in crate::runtime::rpc) fn explain(&self, mut error: CallError) -> CallError {
        if self.if_exists {
            error = wrappers::explain_if_exists(error);
        }
        match self.access.gateway.as_ref().and_then(|gateway| gateway.outage()) {
            Some(why) if error == Undelivered::NotReached.into() => Undelivered::NoNode(why).into(),
            _ => self.access.dispatcher.explain(&self.to, error),
        }
    }
}
