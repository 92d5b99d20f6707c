//! Deleting an actor with its idempotency keys, from a node or a client (O8).
//!
//! It notes when the last key expires, deletes the actor, and then deletes the keys that expire by that time. So the actor never runs
//! without its keys, and a successor that starts in between keeps its own.

use super::answers::{Answer, Answers};
use super::requests::DeleteKeys;
use crate::error::{ClientError, DurabilityError, TerminateError, Unavailable};
use crate::proto::ScopeId;
use crate::proto::store::request_keys::NO_EXPIRY;
use crate::runtime::rpc::{Access, CALL_TIMEOUT, Dispatcher, Gateway};
use crate::runtime::store::PendingMessages;
use crate::spec::ChildId;

/// Returns `None` if the scope has no store.
async fn store_of(dispatcher: &Dispatcher, scope: ScopeId) -> Result<Option<PendingMessages>, Unavailable> {
    dispatcher.in_loop(move |access| access.messages(scope)).await
}

/// `delete` deletes the actor.
pub(in crate::runtime) async fn on_node(
    access: Access,
    id: &ChildId,
    delete: impl Future<Output = Result<(), TerminateError>>,
) -> Result<(), TerminateError> {
    let Some(store) = store_of(&access.dispatcher, access.scope).await? else { return delete.await };
    let last_expiry = store.delete_keys_expiring_by(id, NO_EXPIRY).await.map_err(DurabilityError::NotApplied)?;
    delete.await?;
    store.delete_keys_expiring_by(id, last_expiry).await.map_err(DurabilityError::NotDurable)?;
    Ok(())
}

/// Does the same through a client's node.
pub(in crate::runtime) async fn on_client(
    gateway: &std::sync::Arc<Gateway>,
    scope: ScopeId,
    id: &ChildId,
    delete: impl Future<Output = Result<(), ClientError>>,
) -> Result<(), ClientError> {
    let step = |expiring_by| gateway.ask(DeleteKeys { scope, id: id.clone(), expiring_by }, 4 * CALL_TIMEOUT);
    let last_expiry = step(NO_EXPIRY).await?;
    delete.await?;
    match step(last_expiry).await {
        // A refusal would say that nothing was changed.
        Err(ClientError::Refused(why)) => Err(ClientError::NotDurable(why)),
        result => result.map(drop),
    }
}

impl Answers<'_> {
    pub(super) async fn delete_keys(&self, request: DeleteKeys) -> Answer<u64> {
        let store = store_of(self.0, request.scope).await.map_err(|why| why.to_string())?;
        let Some(store) = store else { return Ok(NO_EXPIRY) };
        store.delete_keys_expiring_by(&request.id, request.expiring_by).await.map_err(|error| error.to_string())
    }
}
