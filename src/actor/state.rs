//! The state of an actor: how it is loaded, and how the changes of a handler are kept or undone (H2, H6).

use super::Actor;
use super::commits::Write;
use super::effects::Effects;
use super::panics::guarded;
use crate::messages::EncodedState;
use crate::{BoxError, ChildContext};

pub(super) struct State<A> {
    pub(super) value: A,
    child: ChildContext,
    /// The state after the last handler.
    encoded: EncodedState,
    /// Whether the store has it, or is about to. An actor that keeps its `Default` and sets no alarm takes no row.
    is_stored: bool,
    /// Whether the last handler has changed it.
    is_changed: bool,
}

impl<A: Actor> State<A> {
    pub(super) async fn load(child: &ChildContext) -> Result<Self, BoxError> {
        let saved = child.load::<A>().await?;
        let (is_stored, value) = (saved.is_some(), saved.unwrap_or_default());
        Ok(State { encoded: child.encode(&value)?, value, child: child.clone(), is_stored, is_changed: false })
    }

    /// Keeps the changes of a handler that has returned `Ok`, or returns why it fails after all.
    pub(super) fn keep(&mut self, effects: &mut Effects) -> Result<(), String> {
        if let Some(error) = effects.error.take() {
            return Err(error.to_string());
        } else if effects.deletes {
            self.value = A::default();
        }
        let encoded = guarded(|| self.child.encode(&self.value))?.map_err(|error| error.to_string())?;
        self.is_changed = std::mem::replace(&mut self.encoded, encoded) != self.encoded;
        self.is_stored = !effects.deletes && (self.is_stored || self.is_changed || effects.set_any_alarm());
        Ok(())
    }

    /// Undoes the changes of a handler that has failed. An error ends the run.
    pub(super) fn undo(&mut self) -> Result<(), BoxError> {
        self.value = self.encoded.decode()?;
        // H6: a decoded `HashMap` has another order.
        self.encoded = self.child.encode(&self.value)?;
        Ok(())
    }

    /// Returns what the commit of the last handler does to the saved state.
    pub(super) fn take_write(&mut self) -> Write {
        (self.is_stored.then(|| self.encoded.clone()), std::mem::take(&mut self.is_changed))
    }
}
