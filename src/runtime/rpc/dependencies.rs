//! Detects that an `init` calls or watches a child, so that the protocol can give that child a start slot before more of those who wait.

use super::{Dispatcher, LoopRequest};
use crate::proto::rpc::Target;
use crate::proto::{ScopeId, placement};
use crate::runtime::child::init::{INIT, Init};
use crate::spec::ChildId;

impl Dispatcher {
    /// Reports that the current task is about to wait for a child, if the task is in an `init`.
    pub(in crate::runtime) fn note_dependency(&self, scope: ScopeId, id: &ChildId) {
        let is_new = |init: &Init| {
            // A process may have several nodes and clients.
            if !std::ptr::eq(&**init.child.dispatcher(), self) {
                return None;
            }
            let called = placement::hash_key(id.as_bytes());
            let called_before = init.called.replace(called);
            (called != called_before).then_some(init.child.run())
        };
        if let Ok(Some(run)) = INIT.try_with(is_new) {
            self.send_to_loop(LoopRequest::Dependency(run, Target::new(scope, id.clone())));
        }
    }
}
