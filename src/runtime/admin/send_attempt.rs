//! One attempt to store a message from outside (O3). A client has no store, so it asks its node.
//!
//! `api::send_to_actor` repeats the attempts.

use std::sync::Arc;
use std::time::Duration;

use super::answers::{Answer, Answers, NO_STORE};
use super::requests::{Attempt, SendOutside};
use crate::error::{ClientError, StoreError};
use crate::proto::ScopeId;
use crate::proto::crdt::ChildKey;
use crate::proto::store::outside_messages::{OutsideRow, Sent};
use crate::proto::store::request_keys::Digest;
use crate::runtime::rpc::Access;
use crate::runtime::store::messages_and_keys::{is_refusal, is_valid};
use crate::spec::{ChildSpec, Spec};
use crate::status::StoreStatus;

/// A longer send is cut to this, which bounds how long its key is kept.
pub(in crate::runtime) const SEND_WITHIN_MAX: Duration = Duration::from_hours(24);

/// Returns `None` if the node has not answered. The error is a refusal, which a retry would get again.
///
/// Each step gets less time than the one that waits for it, so that the error comes from the one that knows the cause.
pub(in crate::runtime) async fn attempt_send(
    access: &Access,
    row: OutsideRow,
    within: Duration,
) -> Option<Answer<Attempt>> {
    let Some(gateway) = &access.gateway else {
        return Some(Answers(&access.dispatcher).store_outside(access.scope, row, within * 19 / 20).await);
    };
    let OutsideRow { to, spec, name, body, due, key, digest, deadline, .. } = row;
    let request = SendOutside {
        scope: access.scope,
        id: to.id().clone(),
        spec: spec.as_deref().cloned(),
        name,
        body,
        due,
        key,
        digest: digest.0,
        deadline,
        within: Some(within * 17 / 20),
    };
    match gateway.ask(request, within * 9 / 10).await {
        Ok(attempt) => Some(Ok(attempt)),
        Err(ClientError::Refused(why)) => Some(Err(why.to_string())),
        Err(error @ ClientError::NoNode(_)) => Some(Ok(Attempt::Unreached(error.to_string().into()))),
        Err(_) => None,
    }
}

impl Answers<'_> {
    pub(super) async fn send_outside(&self, request: SendOutside) -> Answer<Attempt> {
        let SendOutside { scope, id, spec, name, body, due, key, digest, deadline, within } = request;
        let checked = |spec: Spec| ChildSpec::checked_from(&id, spec).and_then(ChildSpec::into_on_demand).map(Arc::new);
        let spec = spec.map(checked).transpose().map_err(|error| error.to_string())?;
        let row = OutsideRow {
            to: ChildKey::new(id),
            spec,
            name,
            body,
            due,
            key,
            digest: Digest(digest),
            deadline,
            sent: None,
        };
        if !is_valid(&row) {
            return Err("the message exceeds a limit".into());
        }
        let within = within.map_or(SEND_WITHIN_MAX, |within| within.min(SEND_WITHIN_MAX));
        self.store_outside(scope, row, within).await
    }

    /// Returns why the store has not answered in time, as far as this node knows.
    async fn cause_of_timeout(&self, scope: ScopeId) -> StoreError {
        match self.read(move |node| node.store_status(scope)).await {
            Ok(StoreStatus::Failing(error)) => error,
            _ => StoreError::Timeout,
        }
    }

    async fn store_outside(&self, scope: ScopeId, row: OutsideRow, within: Duration) -> Answer<Attempt> {
        let queue = match self.in_loop(move |access| access.send_queue(scope)).await?.ok_or(NO_STORE)? {
            Ok(queue) => queue,
            Err(objection) => return Ok(Attempt::Unreached(objection.to_string().into())),
        };
        let Ok(outcome) = self.0.timers.timeout(within, queue.send(row)).await else {
            let cause = self.cause_of_timeout(scope).await;
            return Ok(Attempt::Failed(cause.to_string().into()));
        };
        Ok(match outcome {
            Ok((_, Sent::Done)) => {
                _ = self.in_loop(move |access| access.note_sent(scope)).await;
                Attempt::Done
            }
            Ok((now, Sent::Late)) => Attempt::Late(now),
            Ok((_, Sent::NotOptedIn | Sent::Unknown)) => Attempt::NotOptedIn,
            Err(error) if is_refusal(&error) => return Err(error.to_string()),
            Err(error) => Attempt::Failed(error.to_string().into()),
        })
    }
}
