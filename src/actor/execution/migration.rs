//! Reads a saved state by its version.
//!
//! During a deploy or after a rollback, a node meets states that other versions of the service have written. An older one goes through the
//! user's migration. A newer one is refused, because this code could misread it and then overwrite it.

use std::cmp::Ordering;

use super::actor_type::ActorType;
use super::erased::AnyState;
use super::panics::guarded;
use crate::LoadError;
use crate::for_actors::store_only;
use crate::for_actors::unknown_fields::{Format, Saved};
use crate::messages::EncodedState;

/// A saved state that has been deserialized.
pub(super) struct Loaded {
    pub(super) value: Box<dyn AnyState>,
    /// What the current type has read, or `None` if the value comes from a migration.
    pub(super) saved: Option<Saved>,
}

impl ActorType {
    /// Deserializes a saved state of any version.
    pub(super) fn read(&self, stored: &EncodedState) -> Result<Loaded, LoadError> {
        store_only!();
        match stored.version().cmp(&self.version) {
            Ordering::Equal => {
                let mut saved = Saved::new(Format::MessagePack, &stored.value());
                let value = saved.read(self.decode).map_err(|reason| self.unreadable(reason))?;
                Ok(Loaded { value, saved: Some(saved) })
            }
            Ordering::Greater => Err(LoadError::NewerVersion { found: stored.version(), supported: self.version }),
            Ordering::Less => Ok(Loaded { value: self.read_older(stored)?, saved: None }),
        }
    }

    fn read_older(&self, saved: &EncodedState) -> Result<Box<dyn AnyState>, LoadError> {
        let reason = match guarded(|| (self.migrate)(saved)) {
            Ok(Ok(state)) => return Ok(state),
            Ok(Err(error)) => match error.downcast_ref() {
                // Only the reason is kept, because it is wrapped in another `LoadError` below.
                Some(LoadError::Deserialize { reason, .. }) => reason.clone(),
                _ => error.to_string(),
            },
            Err(panic) => panic,
        };
        Err(LoadError::Migration { found: saved.version(), reason })
    }
}
