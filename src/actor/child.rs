//! An actor as a kind of child: its registration and its loop.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::actor_ref::spec;
use super::kind::KindState;
use super::requests::{are_names_unique, route};
use super::run::Run;
use super::state::read;
use super::{Actor, ActorOptions};
use crate::{BoxError, ChildContext, Request, ScopeBuilder, StopReason};

impl ScopeBuilder {
    /// Registers a kind of [actor](crate::actor), so that this node can run it, and turns [durable messages](Self::durable_messages) on.
    ///
    /// # Errors
    /// [`join`](Self::join) fails if the scope has no [store](Self::store). Two requests with the same name are a compile error.
    pub fn actor<A: Actor>(self) -> Self {
        self.actor_with::<A>(ActorOptions::default())
    }

    /// Like [`actor`](Self::actor), with local resources or another idle timeout. [`ActorOptions`] has an example.
    pub fn actor_with<A: Actor>(self, options: ActorOptions) -> Self {
        const { assert!(are_names_unique::<A>(), "two requests of this actor have the same NAME") };
        let (options, kind) = (Arc::new(options), Arc::<KindState>::default());
        let scope = self.kind_fn(A::KIND, move |ctx, _| run::<A>(ctx, options.clone(), kind.clone()));
        let scope = scope.check_states(A::KIND, |saved| read::<A>(saved).map(drop).map_err(|error| error.to_string()));
        // An actor that was started as a plain child leaves no spec with its alarms. An invalid kind is reported above.
        match spec::<A>(format!("{}/", A::KIND).as_bytes()) {
            Ok(spec) => scope.start_for_messages(spec),
            Err(_) => scope.durable_messages(),
        }
    }
}

/// Starts an actor, and does nothing else.
#[derive(Serialize, Deserialize)]
struct Start {}

impl Request for Start {
    const NAME: &'static str = "haulout:start";
    type Reply = ();
}

/// H5: after a failed commit it returns, and everything that waits ends in doubt.
async fn run<A: Actor>(ctx: ChildContext, options: Arc<ActorOptions>, kind: Arc<KindState>) -> Result<(), BoxError> {
    if A::EXCLUSIVE && ctx.token().is_none() {
        return Box::pin(restart_as_exclusive::<A>(ctx)).await;
    }
    let mut run = Run::<A>::load(&ctx, options.clone(), kind).await?;
    let mut inbox = ctx.inbox().idle_timeout(options.idle_timeout);
    while let Some(mut received) = run.commits.during(inbox.next()).await? {
        if received.read::<Start>().is_none() {
            route(&mut run, received).await?;
        }
        // H7: one batch is being committed, and one is filled.
        run.commits.reduce_to(2).await?;
    }
    Ok(run.commits.reduce_to(0).await?)
}

/// Replaces a child whose spec lacks the option: that of an older version, of its alarms, or of a caller without the actor's type.
async fn restart_as_exclusive<A: Actor>(ctx: ChildContext) -> Result<(), BoxError> {
    let mut inbox = ctx.inbox().idle_timeout(Duration::ZERO);
    while let Some(received) = inbox.next().await {
        received.refuse("this actor is exclusive, but its spec was not: it restarts now, so try again");
    }
    if ctx.stop_reason() == Some(StopReason::Idle) {
        ctx.on_demand(spec::<A>(ctx.id().as_bytes())?).send(Start {}).detach()?;
    }
    Ok(())
}
