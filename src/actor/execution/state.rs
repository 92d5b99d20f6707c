//! The state of an actor: how it is loaded, and how the changes of a handler are kept or undone.
//!
//! The state is held twice: as the value that handlers change, and as the bytes that the last successful handler has left. Comparing new
//! bytes with those shows whether a handler needs a commit, and decoding them undoes one that has failed (H2, H6).
//!
//! Two things could still go wrong in the next run. It might not be able to deserialize the state, so a changed state is read back before
//! its commit (H8). And it might load another value than this run has shown to callers, if a default or a migration uses the clock or a
//! random number. So a load reads twice, and a state that is *unstable* in that way is saved before the first handler (H9).
//!
//! The saved state may have fields that the type does not know, for example after a rollback. Each save keeps them, or is refused (H11).
//!
//! - **H6** A handler needs no commit if it leaves the bytes as they were, and sends, cancels and acknowledges nothing. Its reply still
//!   waits for earlier commits. A commit with unchanged bytes keeps the saved state. After a load or a rollback, the state is serialized
//!   again for that comparison, so that reads write nothing even with a `HashMap` in the state.
//! - **H9** A default, a default field or a migration that differs between two readings is committed before the first handler.
//! - **H11** A load finds the saved fields that the type ignores, by reading the state again with each such field twice. A save keeps those
//!   at the top level and those in unchanged values. Otherwise it undoes the handler, unless the state lacks the mark of
//!   `src/proto/store/state_mark.rs`. The value of a row that a handler has read is treated alike, and its mark is a space at the end.

use std::sync::Arc;

use bytes::Bytes;

use super::effects::Effects;
use super::erased::AnyState;
use super::kind::KindState;
use super::panics::guarded;
use crate::for_actors::store_only;
use crate::for_actors::unknown_fields::{Format, Merged, Saved, UnknownFields};
use crate::messages::EncodedState;
use crate::{BoxError, ChildContext};

/// A state of up to this size is read back after each handler, which takes microseconds (H8).
const CHECKED_AT_ONCE_BYTES_MAX: usize = 4 << 10;

/// What a commit does to the saved state.
#[derive(Default)]
pub(super) enum Write {
    #[default]
    Keep,
    Save(EncodedState),
    /// It saves a state that has not been read back yet. If that fails, the actor returns to the snapshot.
    Unchecked(EncodedState, Box<Snapshot>),
    Delete,
}

/// The state between two handlers.
pub(super) struct Snapshot {
    encoded: EncodedState,
    /// Whether the store has a state, or is about to. An actor that is only read takes no row.
    is_stored: bool,
    /// The saved fields that the actor's type does not know.
    unknown: Option<Box<UnknownFields>>,
}

/// The value that handlers get, and what is needed to compare and restore it.
pub(super) struct State {
    pub(super) value: Box<dyn AnyState>,
    pub(super) child: ChildContext,
    pub(super) kind: Arc<KindState>,
    last: Snapshot,
    /// What has to be saved before the next handler, because the next run would load another value (H9).
    unstable: Option<Box<EncodedState>>,
}

impl State {
    pub(super) async fn load(child: &ChildContext, kind: Arc<KindState>) -> Result<Self, BoxError> {
        let mut saved = None;
        let actor = kind.actor;
        let read = |state: &EncodedState| {
            saved = Some(state.clone());
            actor.read(state)
        };
        let value = child.load_as((actor.state_type)(), read).await?;
        let value = value.unwrap_or_else(actor.default);

        let last = Snapshot { encoded: value.encode(child)?, is_stored: saved.is_some(), unknown: None };
        let mut state = State { value, child: child.clone(), kind, last, unstable: None };
        match saved {
            Some(saved) => state.compare_with(&saved)?,
            None => state.compare_defaults()?,
        }
        Ok(state)
    }

    /// Finds out whether the `Default` that the actor now has would differ in the next run (H9).
    fn compare_defaults(&mut self) -> Result<(), BoxError> {
        let second = (self.kind.actor.default)().encode(&self.child)?;
        self.unstable = None;
        if !second.is_read_like(&self.last.encoded, None) {
            self.note_unstable()?;
        }
        Ok(())
    }

    /// Finds out what reading the saved state has ignored, and whether it has added something that would differ in the next run (H9).
    fn compare_with(&mut self, stored: &EncodedState) -> Result<(), BoxError> {
        store_only!();
        let first = self.last.encoded.clone();
        if stored.version() != self.kind.actor.version {
            let second = self.kind.actor.read(stored)?.encode(&self.child)?;
            return if first.is_like(&second) { Ok(()) } else { self.note_unstable() };
        }

        let saved = Saved::new(Format::MessagePack, stored.value());
        // The usual case: reading has neither added nor ignored anything, so no second reading is needed.
        if EncodedState(saved.bytes.clone()).is_like(&first) {
            return Ok(());
        }
        let unknown = UnknownFields::find(Format::MessagePack, &saved, &first.value(), &|bytes| self.reread(bytes));
        self.last.unknown = unknown.map(Box::new);
        let second = self.kind.actor.read(stored)?.encode(&self.child)?;
        if first.is_read_like(&second, Some(stored)) { Ok(()) } else { self.note_unstable() }
    }

    /// Has the state saved before the next handler.
    fn note_unstable(&mut self) -> Result<(), BoxError> {
        let (to_save, unknown) = self.to_save(&self.last.encoded)?;
        self.unstable = Some(Box::new(to_save));
        self.last.unknown = unknown;
        Ok(())
    }

    /// Deserializes a value as the actor's type, and serializes it again.
    fn reread(&self, value: &[u8]) -> Option<Bytes> {
        let state = EncodedState(Bytes::copy_from_slice(value));
        let reread = guarded(|| (self.kind.actor.decode)(&state).ok()?.encode(&self.child).ok());
        Some(reread.ok()??.value())
    }

    /// Returns the form in which a new state is saved, with its version and the unknown fields. Also returns those fields for the next
    /// save.
    fn to_save(&self, new: &EncodedState) -> Result<(EncodedState, Option<Box<UnknownFields>>), String> {
        store_only!();
        let merged = match &self.last.unknown {
            Some(unknown) => unknown.carry_over(&new.value(), &|bytes| self.reread(bytes)),
            None => Ok(Merged::without_unknown(Format::MessagePack, new.value())),
        };
        let Merged { bytes, unknown, .. } = self.kind.report_merge(&self.child, None, merged)?;
        let versioned = EncodedState(bytes).with_version(self.kind.actor.version).map_err(|error| error.to_string())?;
        Ok((versioned, unknown.map(Box::new)))
    }

    /// Returns the state as the last handler has left it.
    pub(super) fn encoded(&self) -> &EncodedState {
        &self.last.encoded
    }

    pub(super) fn is_stored(&self) -> bool {
        self.last.is_stored
    }

    /// Returns what has to be committed before the next handler shows the state to anyone.
    pub(super) fn take_unstable(&mut self) -> Option<Write> {
        let unstable = self.unstable.take()?;
        if !self.last.is_stored {
            self.kind.report_stored_default();
        }
        self.last.is_stored = true;
        Some(Write::Save(*unstable))
    }

    /// Keeps the changes of a handler that has returned `Ok`. Returns what its commit does to the saved state, or why it fails after all.
    /// If `is_final`, it is not undone later.
    pub(super) fn keep(&mut self, effects: &Effects, is_final: bool) -> Result<Write, String> {
        if effects.deletes {
            return self.delete();
        }
        let encoded = self.encode()?;
        // Alarms and tasks are deleted together with the saved state, so an actor that has any needs one, even an unchanged default.
        let needs_row = effects.need_state() && !self.last.is_stored;
        if encoded == self.last.encoded && !needs_row && !effects.forces_save {
            return Ok(Write::Keep);
        }

        let (versioned, unknown) = self.to_save(&encoded)?;
        // Reading a large state back is slow, so that is left until the commit, and done once for all handlers that share it.
        let is_checked = is_final || encoded.size() <= CHECKED_AT_ONCE_BYTES_MAX || self.kind.has_had_unreadable();
        if is_checked && let Err(why) = self.kind.actor.check(&encoded) {
            self.kind.note_unreadable();
            return Err(why);
        }

        let before = std::mem::replace(&mut self.last, Snapshot { encoded, is_stored: true, unknown });
        Ok(if is_checked { Write::Save(versioned) } else { Write::Unchecked(versioned, Box::new(before)) })
    }

    fn encode(&self) -> Result<EncodedState, String> {
        guarded(|| self.value.encode(&self.child))?.map_err(|error| error.to_string())
    }

    /// Resets the state to its default, as the next run would find it.
    fn delete(&mut self) -> Result<Write, String> {
        self.value = (self.kind.actor.default)();
        let after = Snapshot { encoded: self.encode()?, is_stored: false, unknown: None };
        let before = std::mem::replace(&mut self.last, after);
        if let Err(error) = self.compare_defaults() {
            self.last = before;
            return Err(error.to_string());
        }
        Ok(Write::Delete)
    }

    /// Undoes the changes of a handler that has failed, or of all since a snapshot. An error ends the run.
    pub(super) fn undo(&mut self, to: Option<Snapshot>) -> Result<(), BoxError> {
        if let Some(snapshot) = to {
            self.last = snapshot;
            self.unstable = None;
            self.kind.note_unreadable();
        }
        self.value = (self.kind.actor.decode)(&self.last.encoded)?;
        // A decoded `HashMap` has another order, which the next handler's comparison would take for a change (H6).
        self.last.encoded = self.value.encode(&self.child)?;
        Ok(())
    }
}
