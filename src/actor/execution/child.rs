//! An actor as a kind of child: the loop of its run.
//!
//! A node may have a million actors that only wait for a request, so their memory matters. The loop therefore has two levels. `serve` has
//! all that handlers, commits and tasks need, and returns when nothing is left to do. `run` then *parks* the actor: it keeps little more
//! than the state until the next request.

use std::sync::Arc;

use super::commits::Next;
use super::kind::KindState;
use super::run::{Parked, Run};
use crate::actor::ActorOptions;
use crate::actor::tasks::TaskRequest;
use crate::for_actors::StartActor;
use crate::{BoxError, ChildContext, Inbox, Received, Spec};

/// What every run of a kind starts with.
pub(super) struct Registration {
    pub(super) options: Arc<ActorOptions>,
    pub(super) kind: Arc<KindState>,
    pub(super) specs: Specs,
}

/// The spec with which callers start an actor, and the one that this node gives it.
pub(super) struct Specs {
    pub(super) plain: Arc<Spec>,
    pub(super) with_options: Arc<Spec>,
}

impl Specs {
    /// Whether this node's options change the spec.
    pub(super) fn has_options(&self) -> bool {
        self.plain != self.with_options
    }
}

/// Runs an actor. After a failed commit it returns, and everything that waits ends in doubt (H5).
///
/// This future is most of the memory of an idle actor. So it only waits for a request, and all other steps are boxed.
#[allow(clippy::manual_async_fn, reason = "an `async fn` keeps its arguments twice")]
pub(super) fn run(child: ChildContext, registration: Arc<Registration>) -> impl Future<Output = Result<(), BoxError>> {
    async move {
        let Some(mut parked) = Box::pin(start(&child, &registration)).await? else { return Ok(()) };
        let mut inbox = child.inbox().idle_timeout(registration.options.idle_timeout);
        let mut first = None;
        loop {
            match Box::pin(serve(parked, first, &mut inbox, &registration.options)).await? {
                Some(next) => parked = next,
                None => return Ok(()),
            }
            child.set_parked(true);
            match inbox.next().await {
                Some(received) => first = Some(Box::new(received)),
                None => return Ok(()),
            }
            child.set_parked(false);
        }
    }
}

/// Loads the actor. Returns `None` if this run has ended, so that one with another spec can follow.
async fn start(child: &ChildContext, registration: &Registration) -> Result<Option<Parked>, BoxError> {
    let Registration { kind, specs, .. } = registration;
    // An exclusive actor must not run without its lock. It can have been started without one, by a spec from before the kind was exclusive:
    // that of a dormant actor, of an alarm, or of a caller without the actor's type.
    let lacks_lock = kind.actor.is_exclusive && child.token().is_none();
    // If a node without this kind has started the actor, its spec lacks the kind's options.
    let lacks_options = specs.has_options() && child.has_spec(&specs.plain).await?;
    if lacks_lock || lacks_options {
        child.update_spec(&specs.with_options).await?;
        // The update restarts the actor. This run does not open its inbox, so the waiting requests go to the next.
        child.stopping().await;
        return Ok(None);
    }
    Parked::load(child, kind.clone()).await.map(Some)
}

/// Handles requests and the outcomes of tasks until nothing is left to do. Returns `None` if the actor has stopped.
async fn serve(
    parked: Parked,
    first: Option<Box<Received>>,
    inbox: &mut Inbox,
    options: &Arc<ActorOptions>,
) -> Result<Option<Parked>, BoxError> {
    let mut run = Run::resume(parked, options.clone());
    let mut next = match first {
        Some(received) => Next::Request(Some(*received)),
        None => run.commits.next(inbox).await?,
    };
    loop {
        // The handlers are boxed too, because an actor with tasks or subscribers waits here.
        match next {
            Next::Nothing => return Ok(Some(run.park())),
            Next::Request(None) => break,
            Next::Request(Some(mut received)) => {
                if let Some(tasks) = &run.commits.tasks {
                    tasks.note_request(&received);
                }
                let acknowledges_until = run.acknowledges_until(&received);
                if let Some(request) = TaskRequest::read(&mut received, acknowledges_until) {
                    run.handle_task_request(request);
                } else if received.read::<StartActor>().is_none() {
                    // Any request but `StartActor`, which has served its purpose by starting the actor.
                    Box::pin(run.route(received)).await?;
                }
            }
            Next::Task(step) => Box::pin(run.take_task_step(step)).await?,
        }
        run.commits.make_room().await?;
        next = run.commits.next(inbox).await?;
    }
    // The actor has to stop. Its last handlers and tasks are committed first, so that their callers get replies and no work is repeated.
    run.commits.stop_tasks();
    run.commits.finish().await?;
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: an idle actor stays small. tokio rounds a task up to 128 bytes, and with a larger future it takes 640 in place of 512.
    #[test]
    fn the_future_of_a_parked_actor_is_small() {
        fn future_bytes<F>(_: fn(ChildContext, Arc<Registration>) -> F) -> usize {
            size_of::<F>()
        }
        let bytes = future_bytes(run);
        assert!(bytes <= 296, "{bytes}");
    }
}
