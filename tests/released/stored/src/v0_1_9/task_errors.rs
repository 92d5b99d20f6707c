//! The errors of two tasks, which an actor has kept in its state. An operator has cancelled one task. The other has failed with the text
//! of that cancellation, and must not count as cancelled.

use std::future::pending;

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Retry, Task, TaskContext, TaskError};
use haulout::{BoxError, Node, Store, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::node::CLUSTER;
use crate::waiting::{LONG, until};

const SCOPE: &str = "desk";
const CANCELLED: &str = "an operator has cancelled the task";

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Clerk {
    errors: Vec<TaskError>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Errand {
    Hangs,
    FailsWith(String),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Assign {
    errand: Errand,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ReadErrors {}

impl_request!(Assign as "assign" => ());
impl_request!(ReadErrors as "read-errors" => Vec<TaskError>);

impl Actor for Clerk {
    const KIND: &'static str = "clerk";
    type Requests = (Assign, ReadErrors, Background<Errand>);
}

impl Handle<Assign> for Clerk {
    async fn handle(&mut self, assign: Assign, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("errand", assign.errand);
        Ok(())
    }
}

impl Handle<ReadErrors> for Clerk {
    async fn handle(&mut self, _: ReadErrors, _: &mut ActorContext<Self>) -> Result<Vec<TaskError>, BoxError> {
        Ok(self.errors.clone())
    }
}

impl Task<Clerk> for Errand {
    const NAME: &'static str = "errand";
    type Output = ();

    async fn run(self, _: &TaskContext<Clerk>) -> Result<(), BoxError> {
        match self {
            Errand::Hangs => pending().await,
            Errand::FailsWith(text) => Err(Retry::never(text).into()),
        }
    }
}

impl Finish<Errand> for Clerk {
    async fn finish(&mut self, result: Result<(), TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.errors.extend(result.err());
        Ok(())
    }
}

async fn join(node: &Node, store: &Store) -> Supervisor {
    let supervisor = node.scope(SCOPE).store(store.clone()).actor::<Clerk>().join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}

async fn saved_errors(store: &Store) -> Vec<TaskError> {
    let state = store.saved_states(CLUSTER, SCOPE).get("clerk/ann").await.unwrap();
    state.unwrap().decode::<Clerk>().unwrap().errors
}

pub(super) async fn fill(node: &Node, store: &Store) {
    let supervisor = join(node, store).await;
    let ann = supervisor.actor::<Clerk>("ann");
    ann.call(Assign { errand: Errand::Hangs }).within(LONG).await.unwrap();
    assert_eq!(supervisor.cancel_tasks("clerk/ann", None).await, Ok(1));
    until("the task is cancelled", async || saved_errors(store).await.len() == 1).await;

    ann.call(Assign { errand: Errand::FailsWith(CANCELLED.into()) }).within(LONG).await.unwrap();
    until("the task has failed", async || saved_errors(store).await.len() == 2).await;
}

fn check_errors(errors: &[TaskError]) {
    let seen: Vec<_> = errors.iter().map(|error| (error.to_string(), error.is_cancelled())).collect();
    assert_eq!(seen, [(CANCELLED.into(), true), (format!("the attempt has failed: {CANCELLED}"), false)]);
}

pub(super) async fn check_stored(store: &Store) {
    check_errors(&saved_errors(store).await);
}

pub(super) async fn check_with_a_node(node: &Node, store: &Store) {
    let supervisor = join(node, store).await;
    check_errors(&supervisor.actor::<Clerk>("ann").call(ReadErrors {}).within(LONG).await.unwrap());
}
