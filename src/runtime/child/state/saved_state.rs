//! What a run does with the store: loading and saving its state, and its fencing token.

use std::fmt;
use std::future::Future;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::state_codec::{self, StateType};
use super::store_use::Completed;
use crate::error::{LoadError, SaveError, StateError};
use crate::proto::ChildEvent;
use crate::proto::crdt::LoadFailure;
use crate::proto::store::mailbox::{Generation, Mailbox, StateChange};
use crate::proto::store::messages::Changes;
use crate::proto::store::{SAVED_BYTES_MAX, state_header};
use crate::runtime::child::context::ChildContext;
use crate::runtime::child::error_text::shortened;
use crate::runtime::child::stop_signal::StopLevel;
use crate::runtime::codec::{shapes, stored_state};

/// A serialized state, from [`ChildContext::encode`]. Cheap to clone. Two are equal if their bytes are.
#[derive(Clone, PartialEq, Eq)]
pub struct EncodedState(pub(crate) Bytes);

impl EncodedState {
    /// Deserializes the state. Fields that serde skips have their defaults. It does not check the [version](Self::version).
    ///
    /// # Errors
    /// [`LoadError::Deserialize`] if the state is not an `S`.
    pub fn decode<S: DeserializeOwned>(&self) -> Result<S, LoadError> {
        stored_state::decode(&self.0)
    }

    /// Returns the version of the state's type. It is 0 unless [`with_version`](Self::with_version) has set another.
    pub fn version(&self) -> u32 {
        let (version, _) = state_header::split(&self.0);
        version
    }

    /// Returns the state with this version. Once it is committed with a version above 0, only [`ChildContext::load_with`] loads it, which
    /// has an example. Such a state takes 7 more bytes, and costs a copy.
    ///
    /// # Errors
    /// [`SaveError::TooLarge`] if it then exceeds 16 MiB.
    pub fn with_version(&self, version: u32) -> Result<EncodedState, SaveError> {
        let state = state_header::join(version, self.value());
        let len = state.len();
        let max = SAVED_BYTES_MAX;
        if len > max { Err(SaveError::TooLarge { len, max }) } else { Ok(EncodedState(state)) }
    }

    /// Returns its size in bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// Returns its bytes without the version.
    pub(crate) fn value(&self) -> Bytes {
        let (_, value) = state_header::split(&self.0);
        self.0.slice_ref(value)
    }
}

// How an actor compares a saved state with what it has read. See `shapes`.
impl EncodedState {
    pub(crate) fn is_like(&self, other: &EncodedState) -> bool {
        shapes::are_alike(&self.value(), &other.value())
    }

    pub(crate) fn is_read_like(&self, other: &EncodedState, saved: Option<&EncodedState>) -> bool {
        shapes::are_read_alike(&self.value(), &other.value(), saved.map(EncodedState::value).as_ref())
    }
}

impl fmt::Debug for EncodedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncodedState").field("len", &self.0.len()).finish()
    }
}

/// What the open commit of a mailbox adds to a save.
pub(in crate::runtime::child) struct OpenCommit {
    pub(in crate::runtime::child) generation: Generation,
    pub(in crate::runtime::child) changes: Changes,
    pub(in crate::runtime::child) state_change: StateChange,
}

/// Deserializes a state that was saved without a version.
pub(super) fn decode_unversioned<S: DeserializeOwned>(state: &EncodedState) -> Result<S, LoadError> {
    match state.version() {
        0 => state.decode(),
        found => Err(LoadError::NewerVersion { found, supported: 0 }),
    }
}

/// Returns what the error of a load says about the saved state. `None` if the state is not the cause.
pub(in crate::runtime::child) fn failure_of(error: &LoadError) -> Option<LoadFailure> {
    let text = || shortened(&error.to_string());
    match error {
        LoadError::Deserialize { .. } | LoadError::Migration { .. } => Some(LoadFailure::Unreadable(text())),
        LoadError::NewerVersion { .. } => Some(LoadFailure::Newer(text())),
        LoadError::NoStore | LoadError::InInit | LoadError::Superseded | LoadError::Store(_) | LoadError::Reserved => {
            None
        }
    }
}

/// # Saved state
///
/// A child can save a state in the scope's [store](crate::manual::store). That state survives a crash.
impl ChildContext {
    /// Returns the state that a run of this child has [saved](Self::save), or `None` if there is no saved state. Call this method once,
    /// before the first save.
    ///
    /// After the load, only this run can save. If an older run of the child is still running elsewhere, its saves are refused and it is
    /// stopped.
    ///
    /// The state belongs to the child's id. It outlives updates, terminations and a stop of all nodes, until it is
    /// [deleted](crate::Supervisor::delete_child). If the child also [hands over](Self::hand_over) state, the loaded state is the one to
    /// trust.
    ///
    /// A load costs one or two database statements, which are shared with the other children of this node. This future is cancel safe.
    ///
    /// While the store fails, the load is retried for the length of the store's [lease](crate::Store::lease), which is 10 s by default.
    /// Time spent waiting behind other requests or on a slow transfer does not count towards that limit. If only this node can't reach the
    /// store, the run's first load fails sooner, and the child moves to another node.
    ///
    /// If the child also hands over state when it moves (`hand_over`), trust the loaded state rather than the handed-over state.
    ///
    /// # Errors
    /// Returns a [`LoadError`], and leaves the saved state unchanged. In particular, a state that can't be deserialized is kept, and this
    /// run can't overwrite it. The type may change between versions of the service in the same ways as
    /// [arguments](crate::Child#how-arguments-may-change).
    ///
    /// If the load can't read the state and the run then fails, haulout takes the state for the cause, whatever the run's error says.
    /// During a deploy, an on-demand child then moves to a node of the older version at once. That no longer holds once the run has
    /// loaded again, deleted the state, finished its `init` or taken another request.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext};
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// struct Books { balance: u64 }
    ///
    /// async fn deposit(ctx: &ChildContext, amount: u64) -> Result<u64, BoxError> {
    ///     let mut books: Books = ctx.load().await?.unwrap_or_default();
    ///     books.balance += amount;
    ///     ctx.save(&books).await?;
    ///     Ok(books.balance)
    /// }
    /// ```
    #[doc(alias = "restore", alias = "read_state")]
    pub async fn load<S: DeserializeOwned>(&self) -> Result<Option<S>, LoadError> {
        self.load_with(decode_unversioned).await
    }

    /// Replaces the child's saved state, which may take up to 16 MiB. The run must [`load`](Self::load) the state before its first save,
    /// and `load` has an example.
    ///
    /// When this method returns `Ok`, the database has committed the state. So save first, and reply to a caller afterwards.
    ///
    /// The state is serialized when you call this method, not when you await the future. The saves of all children of this node share
    /// database statements. If you drop the future, the save may still take effect, but never after a later save.
    ///
    /// While the store fails, the save is retried for the length of the store's [lease](crate::Store::lease). Time spent waiting behind
    /// other requests or on a slow transfer does not count towards that limit.
    ///
    /// # Saving after the stop signal
    /// A child may save after its stop signal. If the child is stopped because it is idle, because it moves, or because its node leaves,
    /// the save is retried without limit. The [shutdown timeout](crate::Shutdown) is suspended in the meantime, so do not put your own
    /// timeout around the save.
    ///
    /// # Errors
    /// Returns a [`SaveError`], which says whether the state may have been saved. The simplest reaction is to return the error from the
    /// run, because the next run loads what was really saved.
    #[doc(alias = "persist", alias = "checkpoint", alias = "write_state")]
    pub fn save<'a, S: Serialize + ?Sized>(
        &'a self,
        state: &S,
    ) -> impl Future<Output = Result<(), SaveError>> + Send + use<'a, S> {
        let written = self.check_save().and_then(|_| self.encode(state));
        async move { self.replace_saved(Some(written?.0), None).await }
    }

    /// Deletes the child's saved state, and cancels the child's alarms.
    ///
    /// The run must have called [`load`](Self::load) before. A load that could not deserialize the state is enough. In all other respects,
    /// this method works like a [`save`](Self::save).
    ///
    /// To remove a child together with its state, use [`Supervisor::delete_child`](crate::Supervisor::delete_child). Do not rely on calling
    /// this method when the stop reason is [`StopReason::Terminated`](crate::StopReason::Terminated). A child never sees that reason if it
    /// has already ended as idle, or is already stopping or moving.
    ///
    /// # Errors
    /// Returns the same errors as [`save`](Self::save).
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext};
    /// async fn empty_cart(ctx: &ChildContext, items: &mut Vec<String>) -> Result<(), BoxError> {
    ///     ctx.delete_saved().await?;
    ///     items.clear();
    ///     Ok(())
    /// }
    /// ```
    #[doc(alias = "clear_state")]
    pub async fn delete_saved(&self) -> Result<(), SaveError> {
        self.commit_encoded(None).await
    }

    /// Like [`load`](Self::load), but deserializes the state with your function `read`, for example to migrate an older format.
    ///
    /// # Errors
    /// Returns the errors of `load`, and any error that `read` returns. If `read` fails, the state is kept, and this run can't overwrite
    /// it.
    ///
    /// # Example
    /// ```
    /// # async fn example(ctx: haulout::ChildContext) -> Result<(), haulout::BoxError> {
    /// let cents = ctx.load_with(|saved| match saved.version() {
    ///     0 => Ok(saved.decode::<u64>()? * 100),
    ///     1 => saved.decode(),
    ///     found => Err(haulout::LoadError::NewerVersion { found, supported: 1 }),
    /// });
    /// let cents = cents.await?.unwrap_or(0) + 5;
    /// ctx.commit_encoded(Some(ctx.encode(&cents)?.with_version(1)?)).await?;
    /// # Ok(()) }
    /// ```
    pub async fn load_with<S: DeserializeOwned>(
        &self,
        read: impl FnOnce(&EncodedState) -> Result<S, LoadError>,
    ) -> Result<Option<S>, LoadError> {
        if self.is_saved_state_reserved() {
            return Err(LoadError::Reserved);
        }
        let loaded = self.load_as(StateType::of::<S>(), read).await;
        self.note_result_of_load(loaded.as_ref().err());
        loaded
    }

    /// Notes that the run has got on with its work, even if its last load has failed.
    pub(in crate::runtime::child) fn note_going_on(&self) {
        if let Some(store) = self.store_use() {
            store.forget_failed_load();
        }
    }

    fn note_result_of_load(&self, error: Option<&LoadError>) {
        if let Some(store) = self.store_use() {
            store.set_failed_load(error.and_then(failure_of));
        }
    }

    /// Serializes a state as [`save`](Self::save) would, without saving it. Pass the result to [`commit_encoded`](Self::commit_encoded), or
    /// keep it as a snapshot for undoing changes.
    ///
    /// # Errors
    /// Returns a [`SaveError`] if the scope has no store, if the run has not loaded its state, or if the state can't be serialized or
    /// exceeds 16 MiB.
    ///
    /// # Example
    /// ```
    /// # fn example(ctx: &haulout::ChildContext, mut items: Vec<String>) -> Result<(), haulout::BoxError> {
    /// let before = ctx.encode(&items)?;
    /// items.clear();
    /// items = before.decode()?;
    /// # Ok(()) }
    /// ```
    pub fn encode<S: Serialize + ?Sized>(&self, state: &S) -> Result<EncodedState, SaveError> {
        let store = self.store_use().ok_or(SaveError::NoStore)?;
        let read_as = store.loaded_as().ok_or(SaveError::NotLoaded)?;
        state_codec::write(state, Some(read_as), SAVED_BYTES_MAX).map(EncodedState).map_err(|error| match error {
            StateError::TooLarge { len, max, .. } => SaveError::TooLarge { len, max },
            error => error.into(),
        })
    }

    /// Like `load_with`, for a caller that hides the type of the state.
    pub(crate) async fn load_as<S>(
        &self,
        read_as: &'static StateType,
        read: impl FnOnce(&EncodedState) -> Result<S, LoadError>,
    ) -> Result<Option<S>, LoadError> {
        let store = self.store_use().ok_or(LoadError::NoStore)?;
        let send = || {
            store.with_mailbox(Mailbox::begin_load);
            self.send_event(ChildEvent::Load);
            Ok(())
        };
        let Some(Completed::Load(result)) = store.request(send).await else {
            return Err(LoadError::Superseded);
        };
        let (_, saved) = result?;
        let state = saved.map(|bytes| read(&EncodedState(bytes))).transpose();
        store.note_load(read_as, state.is_ok());
        state
    }

    pub(in crate::runtime::child) fn check_save(&self) -> Result<Generation, SaveError> {
        let store = self.store_use().ok_or(SaveError::NoStore)?;
        if self.is_saved_state_reserved() {
            return Err(StateError::Reserved.into());
        }
        store.with_mailbox(|mailbox| mailbox.check_save()).unwrap_or(Ok(Generation::default()))
    }

    /// Without a `commit`, no state means a delete.
    pub(in crate::runtime::child) async fn replace_saved(
        &self,
        state: Option<Bytes>,
        commit: Option<Box<OpenCommit>>,
    ) -> Result<(), SaveError> {
        let store = self.store_use().ok_or(SaveError::NoStore)?;
        let mut may_be_saved = false;
        let send = || {
            let deletes = state.is_none();
            let may_fetch = self.stop_level() == StopLevel::Run;
            let exchange = store.with_mailbox(|mailbox| match commit {
                Some(commit) => {
                    let OpenCommit { generation, changes, state_change } = *commit;
                    mailbox.send_commit(generation, changes, state_change, may_fetch).map(Some)
                }
                None => Ok(mailbox.send_save(deletes, may_fetch)),
            });
            let event = match exchange.transpose()?.flatten() {
                Some(exchange) => ChildEvent::Commit(state, exchange),
                None => ChildEvent::Save(state),
            };
            self.send_event(event);
            may_be_saved = true;
            Ok(())
        };
        match store.request(send).await {
            Some(Completed::Save(Ok(_))) => {
                store.forget_failed_load();
                Ok(())
            }
            Some(Completed::Save(Err(error))) => Err(error),
            _ => Err(SaveError::Superseded { may_be_saved }),
        }
    }
}

/// # Fencing
///
/// A run may still be executing after a newer run has replaced it. These methods keep the old run from acting on other systems.
impl ChildContext {
    /// Returns the fencing token of this run. The token is a number below 2^53 that is higher than the token of every earlier run of the
    /// child, even across a stop of all nodes.
    ///
    /// An [exclusive](crate::ChildSpec::exclusive) run has a token from its start. Any other run gets a token with its first
    /// [`load`](Self::load), and this method returns `None` until then.
    ///
    /// Send the token with each write to another system, and have that system reject any token that is lower than the highest it has seen.
    /// For writes to the store's own PostgreSQL database, run `SELECT haulout.check_token(id, token)` in your transaction.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext};
    /// # async fn charge(_: u64) -> Result<(), BoxError> { Ok(()) }
    /// async fn bill(ctx: &ChildContext) -> Result<(), BoxError> {
    ///     charge(ctx.token().ok_or("start this child with exclusive()")?).await
    /// }
    /// ```
    #[doc(alias = "fencing_token")]
    pub fn token(&self) -> Option<u64> {
        self.store_use()?.token()
    }

    /// Returns whether this run still holds its lock in the store. Always `true` for a child that is not
    /// [exclusive](crate::ChildSpec::exclusive).
    ///
    /// Once the result is `false`, haulout does not poll the run's own future again. So you need this check only in code that runs for long
    /// without awaiting, and in tasks or threads that the run has spawned. The check reads a clock, and does not lock a mutex.
    ///
    /// # Example
    /// ```
    /// # use haulout::ChildContext;
    /// # fn export_next_row() -> bool { false }
    /// fn export(ctx: ChildContext) {
    ///     while ctx.is_authorised() && export_next_row() {}
    /// }
    /// ```
    #[doc(alias = "is_authorized", alias = "is_leader")]
    pub fn is_authorised(&self) -> bool {
        self.store_use().is_none_or(|store| store.is_authorised())
    }

    /// Makes haulout abort the whole process if this [exclusive](crate::ChildSpec::exclusive) run keeps executing after its lease has
    /// ended.
    ///
    /// haulout can stop a run only at an await point. An *overrun* is a run that has not reached an await point 100 ms after the end of its
    /// lease. By default, haulout logs an error, and the run continues until it awaits, possibly at the same time as the next run on
    /// another node.
    ///
    /// Call this method at the start of a child that blocks its thread, and whose effects you can't fence with a [token](Self::token). The
    /// setting applies only to this run, and has no effect if the child is not exclusive.
    ///
    /// # Example
    /// ```
    /// # use haulout::{BoxError, ChildContext};
    /// # fn drive_the_crane() {}
    /// async fn run(ctx: ChildContext) -> Result<(), BoxError> {
    ///     ctx.abort_process_on_overrun();
    ///     drive_the_crane();
    ///     Ok(())
    /// }
    /// ```
    pub fn abort_process_on_overrun(&self) {
        if let Some(store) = self.store_use() {
            store.abort_process_on_overrun();
        }
    }
}
