//! Carries out operations through a node or a client, and records them.

use std::sync::Arc;
use std::time::Duration;

use haulout::actor::{Actor, ActorRef};
use haulout::{CallError, Client, Supervisor};

use super::cell::{Apply, Assign, Cell, Read};
use super::{ActorId, Bug, Change, Kind, Operation, Recorder, Reply};
use crate::history::Outcome;

/// How often a call with a key is made before it stays in doubt.
const ATTEMPTS_MAX: usize = 3;

/// A way into the cluster, under the name that the history shows as the caller.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(super) name: String,
    pub(super) recorder: Arc<Recorder>,
    via: Via,
}

#[derive(Clone)]
enum Via {
    Node(Supervisor),
    Client(Client),
}

/// An operation that is about to be carried out.
#[derive(Clone, Copy)]
pub(super) struct PlannedOperation {
    /// Also the idempotency key, if the operation has one.
    pub(super) id: u64,
    pub(super) actor: ActorId,
    pub(super) operation: Operation,
    /// The timeout of each call.
    pub(super) within: Duration,
}

impl Endpoint {
    pub(crate) fn of_node(name: &str, supervisor: Supervisor, recorder: Arc<Recorder>) -> Endpoint {
        Endpoint { name: name.into(), recorder, via: Via::Node(supervisor) }
    }

    pub(crate) fn of_client(name: &str, client: Client, recorder: Arc<Recorder>) -> Endpoint {
        Endpoint { name: name.into(), recorder, via: Via::Client(client) }
    }

    pub(super) async fn perform(&self, planned: PlannedOperation) -> Outcome {
        self.recorder.invoke(planned.id, &self.name, planned.actor, planned.operation);
        let outcome = match planned.actor.kind {
            Kind::Plain => self.send::<{ Kind::Plain as usize }>(planned).await,
            Kind::Exclusive => self.send::<{ Kind::Exclusive as usize }>(planned).await,
            Kind::Skip => self.send::<{ Kind::Skip as usize }>(planned).await,
            Kind::SkipExclusive => self.send::<{ Kind::SkipExclusive as usize }>(planned).await,
        };
        self.recorder.complete(planned.id, outcome.clone());
        outcome
    }

    async fn send<const KIND: usize>(&self, planned: PlannedOperation) -> Outcome {
        let PlannedOperation { id, within, .. } = planned;
        let actor = self.actor::<Cell<KIND>>(planned.actor);
        match planned.operation {
            Operation::Read(query) => self.outcome_of(actor.call(Read { query }).within(within).await),
            Operation::ReadWithKey(query) => self.repeat(|| actor.call(Read { query }).key(id).within(within)).await,
            Operation::Call(change) => self.outcome_of(actor.call(self.request(id, change)).within(within).await),
            Operation::CallWithKey(change) if self.recorder.bug == Some(Bug::NoKey) => {
                self.repeat(|| actor.call(self.request(id, change)).within(within)).await
            }
            Operation::CallWithKey(change) => {
                self.repeat(|| actor.call(self.request(id, change)).key(id).within(within)).await
            }
            Operation::Send(change) => done_or_in_doubt(actor.send(self.request(id, change)).await),
            Operation::IdempotentPut { value } => self.outcome_of(actor.call(Assign { value }).within(within).await),
            Operation::DeleteChild => self.delete_child(planned.actor).await,
        }
    }

    fn actor<A: Actor>(&self, actor: ActorId) -> ActorRef<A> {
        let key = actor.key(self.recorder.seed);
        match &self.via {
            Via::Node(supervisor) => supervisor.actor(&key),
            Via::Client(client) => client.actor(&key),
        }
    }

    async fn delete_child(&self, actor: ActorId) -> Outcome {
        let child = actor.child_id(self.recorder.seed);
        match &self.via {
            Via::Node(supervisor) => done_or_in_doubt(supervisor.delete_child(child.as_str()).await),
            Via::Client(client) => done_or_in_doubt(client.delete_child(child.as_str()).await),
        }
    }

    fn request(&self, id: u64, change: Change) -> Apply {
        let skips_save = self.recorder.bug == Some(Bug::Unsaved) && id.is_multiple_of(4);
        Apply { change, skips_save }
    }

    /// Repeats a call while it is in doubt, as the manual advises for calls with a key.
    async fn repeat<C>(&self, call: impl Fn() -> C) -> Outcome
    where
        C: IntoFuture<Output = Result<Reply, CallError>>,
    {
        let mut was_in_doubt = false;
        for _ in 0..ATTEMPTS_MAX {
            match call().await {
                Ok(reply) => return Outcome::Ok(reply),
                Err(CallError::InDoubt(_)) => was_in_doubt = true,
                // This attempt had no effect, but the earlier one may still have.
                Err(_) if was_in_doubt => {}
                Err(error) => return self.outcome_of(Err(error)),
            }
        }
        Outcome::InDoubt
    }

    fn outcome_of(&self, result: Result<Reply, CallError>) -> Outcome {
        let error = match result {
            Ok(reply) => return Outcome::Ok(reply),
            Err(error) => error,
        };
        // A compare-and-set that refuses has the value that it found as its error.
        if let Some(text) = error.handler_error()
            && let Ok(value) = text.parse()
        {
            return Outcome::Ok(Reply::Value { value, last_put: None });
        }
        if error.is_safe_to_retry() || self.recorder.bug == Some(Bug::DoubtIsFailure) {
            return Outcome::Undelivered;
        }
        Outcome::InDoubt
    }
}

fn done_or_in_doubt<T, E>(result: Result<T, E>) -> Outcome {
    match result {
        Ok(_) => Outcome::Ok(Reply::Done),
        Err(_) => Outcome::InDoubt,
    }
}
