//! A state that haulout keeps for a child whose code is the user's, as for a periodic job.
//!
//! The user's closure gets the context of the run, and a save of its own would replace that state. So once the state is reserved, the
//! context's public methods refuse to touch it.

use std::sync::atomic::Ordering;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::state_codec::{self, StateType};
use crate::error::{LoadError, SaveError, StateError};
use crate::runtime::child::context::ChildContext;

/// The only access to the saved and the handed-over state of a run.
pub(crate) struct ReservedState(ChildContext);

impl ChildContext {
    /// Makes this context and its clones refuse to load, save, inherit and hand over state.
    pub(crate) fn reserve_state(&self) -> ReservedState {
        self.signal().use_state(|state| state.is_reserved = true);
        if let Some(store) = self.store_use() {
            store.is_reserved.store(true, Ordering::Relaxed);
        }
        ReservedState(self.clone())
    }

    /// Whether the saved state is reserved. Unlike the check for handed-over state, this allocates nothing for the run.
    pub(super) fn is_saved_state_reserved(&self) -> bool {
        self.store_use().is_some_and(|store| store.is_reserved.load(Ordering::Relaxed))
    }
}

impl ReservedState {
    /// Returns what the previous run has handed over. A state of another type is from a child that had this id before, and is ignored.
    pub(crate) fn inherited<S: DeserializeOwned>(&self) -> Option<S> {
        state_codec::read(self.0.inherited_bytes()?).ok()
    }

    /// Sets what the next run inherits.
    pub(crate) fn hand_over<S: Serialize>(&self, state: Option<&S>) -> Result<(), StateError> {
        // The state is small, and the limit for the states of users must not keep it from being handed over.
        let written = state.map(|state| state_codec::write(state, None, usize::MAX)).transpose()?;
        self.0.signal().use_state(|state| state.replace_handed_over(written));
        Ok(())
    }

    pub(crate) async fn load<S: DeserializeOwned>(&self) -> Result<Option<S>, LoadError> {
        self.0.load_as(StateType::of::<S>(), super::saved_state::decode_unversioned).await
    }

    pub(crate) async fn save<S: Serialize + Sync>(&self, state: &S) -> Result<(), SaveError> {
        let encoded = self.0.encode(state)?;
        self.0.replace_saved(Some(encoded.0), None).await
    }
}
