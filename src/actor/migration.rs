//! Reads a saved state by its version: an older one is migrated, and a newer one is refused.

use std::cmp::Ordering;

use super::actor_type::ActorType;
use super::erased::AnyState;
use super::panics::guarded;
use crate::LoadError;
use crate::messages::EncodedState;

impl ActorType {
    /// Deserializes a saved state of any version.
    pub(super) fn read(&self, saved: &EncodedState) -> Result<Box<dyn AnyState>, LoadError> {
        let migrate = || guarded(|| (self.migrate)(saved)).unwrap_or_else(|panic| Err(panic.into()));
        match saved.version().cmp(&self.version) {
            Ordering::Equal => (self.decode)(saved),
            Ordering::Greater => Err(LoadError::NewerVersion { found: saved.version(), supported: self.version }),
            Ordering::Less => migrate().map_err(|error| {
                let reason = match error.downcast_ref() {
                    Some(LoadError::Deserialize { reason, .. }) => reason.clone(),
                    _ => error.to_string(),
                };
                LoadError::Migration { found: saved.version(), reason }
            }),
        }
    }
}
