//! An operator's access to saved states: reading, exporting and deleting them without a node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::{PendingMessages, ScopeName, Store};
use crate::error::{LoadError, StoreError};
use crate::proto::crdt::ChildKey;
use crate::proto::crdt::{Desired, Record};
use crate::proto::store::Erased;
use crate::proto::store::request_keys::ERASE_WITH_KEYS_MAX;
use crate::proto::store::{
    Answer, Basis, Load, Loaded, Operation, SAVED_BYTES_MAX, Save, Saved, notice_key, state_header,
};
use crate::proto::{InstanceId, RunId};
use crate::runtime::codec::stored_state;
use crate::runtime::system::random::random;
use crate::spec::ChildId;

/// Enough for a page of 24 MiB over a slow link.
pub(super) const TIMEOUT: Duration = Duration::from_mins(1);

/// How often a delete tries again at once, because a running child's save has locked the row or its next run has loaded.
const DELETE_ATTEMPTS: u64 = 20;

/// The state of an actor whose rows are being imported. MessagePack never uses the first byte, so no release loads it as any type.
pub(super) const UNFINISHED_IMPORT: &[u8] = b"\xc1\x00unfinished import";

/// The saved states of one scope, from [`Store::saved_states`].
///
/// Reading does not disturb running children. Concurrent calls of `get`, `put` and `delete` share their statements, so make many at once
/// to change many states. Each statement times out after 60 s.
#[derive(Clone, Debug)]
pub struct SavedStates {
    pub(super) store: Store,
    pub(super) scope: Arc<ScopeName>,
}

/// The saved state of one child.
#[derive(Clone, PartialEq, Eq)]
pub struct SavedState {
    id: ChildId,
    bytes: Bytes,
}

/// The error returned by [`SavedStates::delete`] and [`SavedStates::put`].
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeleteStateError {
    /// The child is exclusive, and a node holds its lock. Nothing was changed. If all nodes have crashed, a delete waits for their lease
    /// and then frees their locks, unless the lease is longer than a minute. A put does not wait.
    #[error("nothing was changed, because a node holds the lock of this exclusive child: terminate the child first")]
    Locked,
    /// The store has failed. The state may or may not be changed, and it is safe to try again.
    #[error("the state may or may not be changed: {0}")]
    Store(#[from] StoreError),
}

impl SavedStates {
    /// Returns the saved state of a child, or `None` if it has none.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(states: haulout::SavedStates) -> Result<(), haulout::BoxError> {
    /// let balance: Option<u64> = states.get("account-7").await?.map(|state| state.decode()).transpose()?;
    /// # Ok(()) }
    /// ```
    pub async fn get(&self, id: impl AsRef<[u8]>) -> Result<Option<SavedState>, StoreError> {
        let Ok(id) = ChildId::new(id) else { return Ok(None) };
        let Answer::Got(mut states) = self.run_in_batch(Operation::Get(vec![ChildKey::new(id.clone())])).await? else {
            return Err(unexpected_answer());
        };
        Ok(states.pop().flatten().map(|bytes| SavedState { id, bytes }))
    }

    /// Returns the next states in the order of their ids' bytes: from the beginning, or after this id. An empty page is the last.
    ///
    /// A page has up to 1,000 states, and ends early after 8 MiB. Each page is read at one moment, but different pages are not.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(states: haulout::SavedStates) -> Result<(), haulout::BoxError> {
    /// let mut page = states.page(None).await?;
    /// while let Some(last) = page.last() {
    ///     for state in &page {
    ///         println!("{} {}", state.id(), state.decode::<serde_json::Value>()?);
    ///     }
    ///     page = states.page(Some(last.id())).await?;
    /// }
    /// # Ok(()) }
    /// ```
    #[doc(alias = "list", alias = "export")]
    pub async fn page(&self, after: Option<&ChildId>) -> Result<Vec<SavedState>, StoreError> {
        let Answer::States(states) = self.run(Operation::List(after.cloned().map(ChildKey::new))).await? else {
            return Err(unexpected_answer());
        };
        Ok(states.into_iter().map(|(key, bytes)| SavedState { id: key.id().clone(), bytes }).collect())
    }

    /// Deletes the saved state of a child with its alarms and tables, and returns whether it had one.
    ///
    /// A run that has loaded the state is superseded: it can't save any more, and restarts without state within about 10 s.
    ///
    /// # Errors
    /// [`DeleteStateError::Locked`] while a live node holds the lock of an exclusive child. If all nodes have crashed, the delete takes as
    /// long as their lease. [`DeleteStateError::Store`] if the database fails.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(states: haulout::SavedStates) -> Result<(), haulout::BoxError> {
    /// if !states.delete("account-7").await? {
    ///     println!("account-7 had no saved state");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn delete(&self, id: impl AsRef<[u8]>) -> Result<bool, DeleteStateError> {
        // A mistyped name must not create rows, and a run without state need not be superseded.
        let Some(SavedState { id, .. }) = self.get(id).await? else { return Ok(false) };
        let key = ChildKey::new(id);
        self.despite_dead_holder(|| self.replace(key.clone(), None)).await?;
        Ok(true)
    }

    /// Like [`delete`](Self::delete), and also deletes the idempotency keys of that actor, as
    /// [`Supervisor::delete_child_with_keys`](crate::Supervisor::delete_child_with_keys) does. Returns whether it had a state or any key.
    ///
    /// A running actor stops within about 10 s. Until then, it may answer `ReadOnly` requests with the erased data.
    ///
    /// # Errors
    /// As for `delete`.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(states: haulout::SavedStates) -> Result<(), haulout::BoxError> {
    /// states.delete_with_keys(&haulout::ChildId::new("customer/42")?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn delete_with_keys(&self, id: &ChildId) -> Result<bool, DeleteStateError> {
        let messages = PendingMessages { store: self.store.clone(), scope: self.scope.clone() };
        let has_keys = messages.keys_from(id).await?.first().is_some_and(|key| key.to() == id);
        let had_data = has_keys || self.get(id.as_bytes()).await?.is_some();
        // An actor that has a state may record its first key at any moment, and one without may have sent itself messages.
        if !had_data && messages.page(Some(id), None).await?.is_empty() {
            return Ok(false);
        }
        let key = ChildKey::new(id.clone());
        let erase = async |token| {
            let erase = Operation::Erase { floor: 0, slots: vec![(key.clone(), token)], with_keys: true };
            let answer = self.store.run(&self.scope, erase, ERASE_WITH_KEYS_MAX).await?;
            Ok(matches!(answer, Answer::Erased(all) if all == [Erased::Done]))
        };
        self.despite_dead_holder(|| self.with_token(&key, &erase)).await?;
        Ok(had_data)
    }

    /// Sets the saved state of a child to [bytes that were read](SavedState::bytes) from a store. It is for imports.
    ///
    /// A run that has loaded the state is superseded: it can't save any more, and restarts with this state within about 10 s. An actor
    /// keeps its tables.
    ///
    /// # Errors
    /// As for [`delete`](Self::delete), and [`StoreError::Config`] if there are more than 16 MiB.
    #[doc(alias = "import")]
    pub async fn put(&self, id: &ChildId, bytes: impl Into<Bytes>) -> Result<(), DeleteStateError> {
        self.replace(ChildKey::new(id.clone()), Some(SavedStates::limited(bytes.into())?)).await
    }

    pub(super) fn limited(state: Bytes) -> Result<Bytes, StoreError> {
        if state.len() > SAVED_BYTES_MAX {
            Err(super::invalid("a saved state is limited to 16 MiB"))
        } else {
            Ok(state)
        }
    }

    /// Returns the next ids after `after` that begin with `prefix` and have a state.
    pub(crate) async fn ids(&self, prefix: &[u8], after: Option<&[u8]>) -> Result<Vec<ChildKey>, StoreError> {
        let Some((last, rest)) = prefix.split_last().filter(|(last, _)| (1..0xff).contains(*last)) else {
            return Ok(Vec::new());
        };
        // The first page begins above every id that is below the prefix.
        let after = match after {
            None => [rest, &[last - 1], &[0xff; 256]].concat(),
            Some(after) => [prefix, after].concat(),
        };
        let before = [rest, &[last + 1]].concat();
        match self.run(Operation::ListIds { after: after.into(), before: before.into() }).await? {
            Answer::Ids(ids) => Ok(ids),
            _ => Err(unexpected_answer()),
        }
    }

    /// Returns the next keys of the actors of a kind that have a saved state. An empty page is the last.
    pub(crate) async fn actor_keys(&self, kind: &str, after: Option<&str>) -> Result<Vec<String>, StoreError> {
        let prefix = format!("{kind}/");
        let mut after = after.map(|after| after.as_bytes().to_vec());
        loop {
            let ids = self.ids(prefix.as_bytes(), after.as_deref()).await?;
            let keys = Vec::from_iter(ids.iter().filter_map(|id| id.id().as_bytes().get(prefix.len()..)));
            // No handle of an actor leads to an id that is not UTF-8.
            let valid = Vec::from_iter(keys.iter().filter_map(|key| String::from_utf8(key.to_vec()).ok()));
            match keys.last() {
                Some(last) if valid.is_empty() => after = Some(last.to_vec()),
                _ => return Ok(valid),
            }
        }
    }

    async fn replace(&self, key: ChildKey, state: Option<Bytes>) -> Result<(), DeleteStateError> {
        let token = self.with_token(&key, async |token| {
            let save = Save { key: key.clone(), token, number: 1, state: state.clone(), kind: None };
            match self.run_in_batch(Operation::Save(vec![save])).await? {
                Answer::Saved(saved) => Ok(saved == [Saved::Done]),
                Answer::SavedOrRejected(mut results) => {
                    let rejection = results.pop().and_then(|result| result.rejection);
                    Err(rejection.unwrap_or_else(unexpected_answer))
                }
                _ => Err(unexpected_answer()),
            }
        });
        let token = token.await?;
        if state.is_none() {
            // The state is gone, and an empty row that stays behind does no harm.
            let _ = self.run_in_batch(Operation::Forget(vec![(key, token)])).await;
        }
        Ok(())
    }

    /// Makes a change. If the child is locked, it tries again after it has found out whether all nodes are dead.
    async fn despite_dead_holder<T, F: Future<Output = Result<T, DeleteStateError>>>(
        &self,
        change: impl Fn() -> F,
    ) -> Result<T, DeleteStateError> {
        match change().await {
            Err(DeleteStateError::Locked) => {}
            result => return result,
        }
        self.expire_dead_sessions(random_instance()?).await?;
        change().await
    }

    /// Takes tokens until `save` says that it has succeeded with one, and returns that.
    pub(super) async fn with_token<F: Future<Output = Result<bool, StoreError>>>(
        &self,
        key: &ChildKey,
        save: impl Fn(u64) -> F,
    ) -> Result<u64, DeleteStateError> {
        let load = |key: ChildKey| Load {
            key,
            basis: Basis::First { run: RunId(1), version: None },
            other_kinds: [].into(),
            takes_large: true,
        };
        let _turn = self.store.child_turns.take(key).await;
        for _ in 0..DELETE_ATTEMPTS {
            // Taking a token supersedes the child's run. The new token of the notice tells the nodes to look for such runs (V7). Each load
            // has a new instance, because a repetition would get the same tokens again.
            let loads = vec![load(notice_key()), load(key.clone())];
            let answer = self.run_in_batch(Operation::Load { instance: random_instance()?, floor: 0, loads }).await?;
            let Answer::Loaded(loaded) = answer else { return Err(unexpected_answer().into()) };
            let token = match loaded.get(1) {
                Some(Loaded::State(token, _)) => *token,
                Some(Loaded::Locked) => return Err(DeleteStateError::Locked),
                // The row is busy.
                _ => continue,
            };
            // If the notice is busy a second time, another operator is changing it after this token was taken, which does as well.
            if !matches!(loaded.first(), Some(Loaded::State(..))) {
                let loads = vec![load(notice_key())];
                self.run(Operation::Load { instance: random_instance()?, floor: 0, loads }).await?;
            }
            if save(token).await? {
                return Ok(token);
            }
        }
        Err(StoreError::Timeout.into())
    }

    /// Like [`run`](Self::run), for an operation that may share its statement with those of concurrent calls.
    pub(super) async fn run_in_batch(&self, operation: Operation) -> Result<Answer, StoreError> {
        self.store.batches.run(&self.store, &self.scope, operation).await
    }

    /// Returns the name of each scope of this cluster, with its states.
    pub(in crate::runtime) async fn of_all_scopes(&self) -> Result<Vec<(Arc<str>, SavedStates)>, StoreError> {
        let cluster = &self.scope.cluster;
        let names = self.store.scopes(cluster).await?;
        Ok(names.into_iter().map(|name| (name.as_str().into(), self.store.saved_states(cluster, &name))).collect())
    }

    /// Returns how many children of this scope are meant to run. That reads all of them.
    pub(in crate::runtime) async fn count_children(&self) -> Result<usize, StoreError> {
        let Answer::Snapshot(snapshot) = self.run(Operation::Snapshot { unless: None }).await? else {
            return Err(unexpected_answer());
        };
        let is_wanted = |record: &Record<Desired>| !record.is_ended() && !record.value.spec.is_suspended();
        Ok(snapshot.rows.iter().flatten().filter(|(_, row)| is_wanted(&row.record)).count())
    }

    /// Returns the node that holds the lock of each child.
    pub(in crate::runtime) async fn lock_holders(
        &self,
        ids: &[ChildId],
    ) -> Result<Vec<Option<InstanceId>>, StoreError> {
        match self.run(Operation::ReadLocks(ids.iter().cloned().map(ChildKey::new).collect())).await? {
            Answer::Locks(holders) if holders.len() == ids.len() => Ok(holders),
            _ => Err(unexpected_answer()),
        }
    }

    pub(super) async fn run(&self, operation: Operation) -> Result<Answer, StoreError> {
        self.store.run(&self.scope, operation, TIMEOUT).await
    }
}

/// Returns an instance that stands for this operator in the store.
fn random_instance() -> Result<InstanceId, StoreError> {
    let bytes = random().map_err(|error| StoreError::Unreachable(error.to_string().into()))?;
    Ok(InstanceId::new(u64::from_be_bytes(bytes)))
}

pub(super) fn unexpected_answer() -> StoreError {
    StoreError::Database("the answer does not match the request".into())
}

impl SavedState {
    /// Returns the id of the child.
    pub fn id(&self) -> &ChildId {
        &self.id
    }

    /// Returns the version of the actor that has saved it. It is 0 for an actor that declares none, and for a plain child.
    pub fn version(&self) -> u32 {
        let (version, _) = state_header::split(&self.bytes);
        version
    }

    /// Returns the state as it is stored, which includes its [version](Self::version).
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether this is the placeholder that [`StoredRows::put`](crate::actor::StoredRows::put) stores until it has written all rows.
    ///
    /// An actor can't load it, and has only a part of its rows. Repeat the import to replace it.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(states: haulout::SavedStates) -> Result<(), haulout::StoreError> {
    /// if states.get("diary/ann").await?.is_some_and(|state| state.is_unfinished_import()) {
    ///     println!("import diary/ann again");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn is_unfinished_import(&self) -> bool {
        self.bytes == UNFINISHED_IMPORT
    }

    /// Deserializes the state in the form of its [version](Self::version), without a migration. `serde_json::Value` reads any state that
    /// JSON can represent.
    ///
    /// # Errors
    /// [`LoadError::Deserialize`] if the state is not a `T`.
    ///
    /// # Example
    /// ```no_run
    /// # fn example(state: haulout::SavedState) -> Result<(), haulout::LoadError> {
    /// println!("{:#}", state.decode::<serde_json::Value>()?);
    /// # Ok(()) }
    /// ```
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, LoadError> {
        stored_state::decode(&self.bytes)
    }
}

impl fmt::Debug for SavedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("SavedState");
        fields.field("id", &self.id).field("version", &self.version()).field("len", &self.bytes.len()).finish()
    }
}
