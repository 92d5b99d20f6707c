//! What a node or a client does with the store of its scope: sending a message from outside (O3), and listing the actors of a kind.
//!
//! A client has no store, so it asks its node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;

use super::answers::{Answer, Answers};
use super::handle::Admin;
use super::requests::{Attempt, ListActors, SendOutside};
use crate::error::{AdminError, ClientError, SendError, StoreError};
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::micros;
use crate::proto::store::outside_messages::{OutsideRow, Sent};
use crate::proto::store::request_keys::{Digest, GENERATED_BYTES, GENERATED_PREFIX};
use crate::proto::{ScopeId, Time};
use crate::runtime::rpc::Access;
use crate::runtime::store::messages_and_keys::{is_refusal, is_valid};
use crate::runtime::system::random::random;
use crate::spec::{ChildSpec, Spec};
use crate::status::StoreStatus;

const NO_STORE: &str = "the node has no store in this scope: pass one to ScopeBuilder::store";
/// A generated key is good for this much longer than its send, because the estimate of the store's clock may be behind.
const DEADLINE_SLACK: Duration = Duration::from_secs(60);
/// A longer send is cut to this, which bounds how long its key is kept.
const WITHIN_MAX: Duration = Duration::from_secs(86_400);
/// The first and the longest pause before another attempt.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(500);

/// Tries until the message is stored. One without a key gets a generated one, so that it counts once however many attempts arrive.
pub(in crate::runtime) async fn send(access: &Access, mut row: OutsideRow, within: Duration) -> Result<(), SendError> {
    let dispatcher = &access.dispatcher;
    let is_generated = row.key.is_none();
    let until = dispatcher.clock.now() + within.min(WITHIN_MAX);
    let mut doubt = None;
    let mut pause = RETRY_PAUSE_MIN;
    if is_generated {
        let random: [u8; GENERATED_BYTES - 1] =
            random().map_err(|error| SendError::NotSent(error.to_string().into()))?;
        row.key = Some([&[GENERATED_PREFIX][..], &random].concat().into());
    }
    let mut cause: Option<Arc<str>> = None;
    loop {
        let origin = dispatcher.store_origin.load(Ordering::Relaxed);
        if is_generated && doubt.is_none() {
            // While the store's clock is unknown, the attempt is late, and only reads it.
            row.deadline =
                Some(if origin == 0 { 0 } else { origin + micros(until.since(Time::ZERO) + DEADLINE_SLACK) });
        }
        let left = until.since(dispatcher.clock.now());
        let attempt = dispatcher.timers.timeout(left, attempt(access, row.clone(), left)).await;
        // The last attempt may have had only milliseconds, so its silence says less than the error of an earlier one.
        let silence = || Ok(Attempt::Failed(cause.clone().unwrap_or_else(|| "the node did not answer in time".into())));
        let why = match attempt.ok().flatten().unwrap_or_else(silence) {
            Ok(Attempt::Done) => return Ok(()),
            Ok(Attempt::Late(now)) if doubt.is_none() => {
                let origin = now.saturating_sub(micros(dispatcher.clock.now().since(Time::ZERO)));
                dispatcher.store_origin.store(origin.max(1), Ordering::Relaxed);
                if row.deadline == Some(0) {
                    continue;
                }
                "the store's clock has jumped".into()
            }
            Ok(Attempt::Failed(why)) if row.deadline != Some(0) => Arc::clone(doubt.insert(why)),
            Ok(Attempt::Failed(why) | Attempt::Unreached(why)) => why,
            Ok(Attempt::Late(_) | Attempt::NotOptedIn) => {
                return Err(doubt.map_or(SendError::NotOptedIn, SendError::InDoubt));
            }
            Err(why) => return Err(doubt.map_or(SendError::NotSent(why.into()), SendError::InDoubt)),
        };
        if until.since(dispatcher.clock.now()) <= pause {
            return Err(doubt.map_or(SendError::NotSent(why), SendError::InDoubt));
        }
        cause = Some(why);
        dispatcher.timers.sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
    }
}

/// Returns `None` if the node has not answered. The error is a refusal, which a retry would get again.
///
/// Each step gets less time than the one that waits for it, so that the error comes from the one that knows the cause.
async fn attempt(access: &Access, row: OutsideRow, within: Duration) -> Option<Answer<Attempt>> {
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
        let checked = |spec: Spec| ChildSpec::from_parts(&id, spec).and_then(ChildSpec::into_on_demand).map(Arc::new);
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
        let within = within.map_or(WITHIN_MAX, |within| within.min(WITHIN_MAX));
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
        let queue = self.in_loop(move |access| access.send_queue(scope)).await?.ok_or(NO_STORE)?;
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

    pub(super) async fn list_actors(&self, ListActors { scope, kind, after }: ListActors) -> Answer<Vec<String>> {
        let states = self.in_loop(move |access| access.saved_states(scope)).await?.ok_or(NO_STORE)?;
        let prefix = format!("{kind}/");
        let mut after = after.map(|after| Bytes::from(after.into_bytes()));
        loop {
            let ids = states.ids(prefix.as_bytes(), after.as_deref()).await.map_err(|error| error.to_string())?;
            let keys = Vec::from_iter(ids.iter().filter_map(|id| id.id().as_bytes().get(prefix.len()..)));
            // No handle of an actor leads to an id that is not UTF-8.
            let valid = Vec::from_iter(keys.iter().filter_map(|key| String::from_utf8(key.to_vec()).ok()));
            match keys.last() {
                Some(last) if valid.is_empty() => after = Some(Bytes::copy_from_slice(last)),
                _ => return Ok(valid),
            }
        }
    }
}

impl Admin {
    pub(in crate::runtime) async fn actor_keys(
        &self,
        kind: &str,
        after: Option<&str>,
    ) -> Result<Vec<String>, AdminError> {
        self.ask_home(ListActors { scope: self.access.scope, kind: kind.into(), after: after.map(str::to_owned) }).await
    }
}
