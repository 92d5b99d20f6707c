//! Why a child does not run, for users that ask, and for the log when a call has waited in vain.

use super::Node;
use crate::proto::crdt::ChildKey;
use crate::proto::{RequestId, ScopeId};
use crate::spec::ChildId;
use crate::status::NotRunning;

impl Node {
    /// Why a child does not run, as far as this node knows; `None` if it runs. Fails if the child or the scope is not known here.
    pub fn why_not_running(&self, scope: ScopeId, id: &ChildId) -> Result<Option<NotRunning>, Unknown> {
        let scope = self.scopes.get(&scope).filter(|_| !self.has_left).ok_or(Unknown::Scope)?;
        let key = ChildKey::new(id.clone());
        if scope.is_settled() && scope.life(&key).is_none() {
            return Err(Unknown::Child);
        }
        Ok(scope.why_not_running(self.cx.now, &self.cx.standing, &key))
    }

    /// The child for which a call waits that has not been answered, and why that does not run.
    pub fn awaited(&self, request: RequestId) -> Option<(ScopeId, ChildId, NotRunning)> {
        let (scope, id) = self.scopes.values().find_map(|scope| Some((scope, scope.asked_for(request)?)))?;
        let reason = scope.why_not_running(self.cx.now, &self.cx.standing, &ChildKey::new(id.clone()))?;
        Some((scope.id, id, reason))
    }
}

/// What a question was about that can't be answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// This node is not in the scope, or has left.
    Scope,
    /// Nobody has told this node of the child.
    Child,
}
