//! Declaring shared rates, which joins their hidden scopes, and getting their handles.

use std::sync::Arc;

use super::node::Node;
use super::scope_builder::ScopeBuilder;
use crate::error::{JoinScopeError, RateError, Unavailable};
use crate::proto::ScopeId;
use crate::proto::rpc::Target;
use crate::runtime::child::context::ChildContext;
use crate::runtime::rates::{Pool, RateLimit, SharedRate, keeper};

/// The longest name of a rate, which leaves room for the prefix in the name of its scope.
const NAME_BYTES_MAX: usize = 200;

impl Node {
    /// Returns a rate that this node has [declared](ScopeBuilder::shared_rate) in any scope. [`SharedRate`] has an example.
    ///
    /// # Errors
    /// [`RateError::Undeclared`] for any other name.
    pub fn shared_rate(&self, name: &str) -> Result<SharedRate, RateError> {
        self.rates().get(name)
    }

    /// Joins the scope of a rate, unless this node has declared it before.
    pub(super) async fn declare_rate(
        &self,
        by: ScopeId,
        name: Arc<str>,
        limit: RateLimit,
    ) -> Result<(), JoinScopeError> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            return Err(JoinScopeError::InvalidRate { name, reason: "its name must have 1 to 200 bytes" });
        }
        let pool = Pool::new(self.dispatcher(), self.instance(), name.clone(), limit);
        match self.rates().insert(&pool) {
            Some(known) if known.limit == limit => {
                known.note_declared_in(by);
                return Ok(());
            }
            Some(_) => {
                let reason = "this node has declared it with another limit: use one limit for each name";
                return Err(JoinScopeError::InvalidRate { name, reason });
            }
            None => pool.note_declared_in(by),
        }

        // On a task of its own, so that a `join` which is cancelled does not leave the rate half declared.
        let joining = self.dispatcher().user.spawn(self.downgrade().join_rate(pool));
        joining.await.map_err(|_| Unavailable::NodeGone)?
    }

    async fn join_rate(self, pool: Arc<Pool>) -> Result<(), JoinScopeError> {
        let for_keeper = pool.clone();
        let mut scope = ScopeBuilder::new(self.clone(), pool.scope_name()).quarantine(false);
        scope = scope.kind_fn(keeper::KIND, move |ctx, _| keeper::run(ctx, for_keeper.clone()));
        // A keeper must be able to hand over while the runtime of the children is blocked.
        if let Some(runtime) = self.dispatcher().timers.own_runtime() {
            scope = scope.spawning_on(runtime);
        }
        let target = Target::new(pool.scope(), keeper::spec().id().clone());
        self.dispatcher().with(|calls, _| calls.leave_uncounted(target));
        for (key, value) in pool.limit.labels() {
            scope = scope.label(key, value);
        }
        let supervisor = scope.join_alone().await.inspect_err(|_| self.rates().remove(&pool.name))?;
        pool.note_joined(supervisor.members());
        Ok(())
    }
}

/// # Shared rates
impl ChildContext {
    /// Returns the shared rate that this node has [declared](ScopeBuilder::shared_rate) under `name`. [`SharedRate`] has an example.
    ///
    /// # Errors
    /// Returns [`RateError::Undeclared`] if this node has not declared the name.
    pub fn shared_rate(&self, name: &str) -> Result<SharedRate, RateError> {
        self.supervisor().node().shared_rate(name)
    }
}
