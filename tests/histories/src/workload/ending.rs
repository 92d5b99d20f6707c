//! The end of a run: a read of what is saved of each actor, which shows any acknowledged write that was lost.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use haulout::{BoxError, Client, Config, Store};
use tokio::time::sleep;

use super::endpoint::PlannedOperation;
use super::operator::undo_commands;
use super::{ActorId, Change, Endpoint, Operation, Query, Recorder, SCOPE, Workload};
use crate::history::Outcome;

/// How often the store is asked for pending messages, a second apart.
const MESSAGE_CHECKS_MAX: usize = 60;

/// How often a final read is tried, a second apart.
const READ_ATTEMPTS_MAX: usize = 12;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes the final reads. Call it in the final phase. The checker reports the reads that have failed.
///
/// # Errors
/// If durable messages are not delivered.
pub(crate) async fn finish(
    client: &Client,
    store: &Store,
    nodes: &[String],
    recorder: &Arc<Recorder>,
) -> Result<(), BoxError> {
    undo_commands(client, nodes, recorder.seed).await;
    await_messages(store).await?;
    let endpoint = Endpoint::of_client("final", client.clone(), recorder.clone());
    join_all(ActorId::all().into_iter().map(|actor| read_saved(&endpoint, actor))).await;
    Ok(())
}

/// Waits until no message is pending, because the checker expects each acknowledged message in the final list.
async fn await_messages(store: &Store) -> Result<(), BoxError> {
    let messages = store.messages(&Config::default().cluster, SCOPE);
    for _ in 0..MESSAGE_CHECKS_MAX {
        // A message leaves the first list when it enters the second, so in this order none is missed.
        let outside = messages.outside(None).await?;
        let pending = messages.page(None, None).await?;
        if outside.is_empty() && pending.is_empty() {
            return Ok(());
        }
        // A message that has failed several times has a long backoff.
        messages.retry(pending.iter().map(|message| message.id())).await?;
        sleep(Duration::from_secs(1)).await;
    }
    Err("durable messages are still pending a minute after the callers have stopped".into())
}

async fn read_saved(endpoint: &Endpoint, actor: ActorId) {
    read_with_retries(endpoint, actor, Operation::Call(Change::SaveAndGet)).await;
    if actor.workload == Workload::Log {
        read_with_retries(endpoint, actor, Operation::Read(Query::List)).await;
    }
}

/// Repeats an operation until it succeeds or the attempts are used up.
async fn read_with_retries(endpoint: &Endpoint, actor: ActorId, operation: Operation) {
    for _ in 0..READ_ATTEMPTS_MAX {
        let id = endpoint.recorder.new_id();
        let outcome = endpoint.perform(PlannedOperation { id, actor, operation, within: READ_TIMEOUT }).await;
        if let Outcome::Ok(_) = outcome {
            return;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
