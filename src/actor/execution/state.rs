//! The state of an actor: how it is loaded, and how the changes of a handler are kept or undone.
//!
//! The state is held twice: as the value that handlers change, and as the bytes that the last successful handler has left. Comparing new
//! bytes with those shows whether a handler needs a commit, and decoding them undoes one that has failed (H2, H6).
//!
//! Two things could still go wrong in the next run. It might not be able to deserialize the state, so a changed state is read back before
//! its commit (H8). And it might load another value than this run has shown to callers, if a default or a migration uses the clock or a
//! random number. So a load reads twice, and a state that is *unstable* in that way is saved before the first handler (H9).
//!
//! The saved state may have fields that the type does not know, after a rollback or a removal. Saves keep them as far as possible (H11).
//!
//! - **H6** A handler needs no commit if it leaves the bytes as they were, and sends, cancels and acknowledges nothing. Its reply still
//!   waits for earlier commits. A commit with unchanged bytes keeps the saved state. After a load or a rollback, the state is serialized
//!   again for that comparison, so that reads write nothing even with a `HashMap` in the state.
//! - **H9** A default, a default field or a migration that differs between two readings is committed before the first handler.
//! - **H11** A load finds the saved fields that the type ignores, by reading the state again with each such field twice. A save keeps those
//!   at the top level and those in unchanged values. A change of another value drops its fields if an older release of the service has
//!   written them, and otherwise undoes the handler. The value of a row that a handler has read is treated alike.

use std::sync::Arc;

use bytes::Bytes;

use super::effects::Effects;
use super::erased::AnyState;
use super::kind::KindState;
use super::migration::Loaded;
use super::panics::guarded;
use crate::for_actors::store_only;
use crate::for_actors::unknown_fields::{Format, Merged, Saved, UnknownFields, Written};
use crate::messages::EncodedState;
use crate::{BoxError, ChildContext, LoadError};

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
    /// Whether the saved state may have data that `encoded` lacks, such as unknown fields or the fields of an older `VERSION`.
    has_more: bool,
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
        let actor = kind.actor;
        let read = |stored: &EncodedState| Ok((actor.read(stored)?, stored.clone()));
        let loaded = child.load_as((actor.state_type)(), read).await?;
        // After the load, which has the node's own handling of a store that fails.
        kind.kept_fields.await_release().await?;

        let Some((Loaded { value, saved }, stored)) = loaded else {
            let mut state = State::new((actor.default)(), child, kind, false)?;
            state.compare_defaults()?;
            return Ok(state);
        };
        let mut state = State::new(value, child, kind, true)?;
        match saved {
            Some(saved) => state.compare_with(&saved)?,
            None => state.compare_migrations(&stored)?,
        }
        Ok(state)
    }

    fn new(
        value: Box<dyn AnyState>,
        child: &ChildContext,
        kind: Arc<KindState>,
        is_stored: bool,
    ) -> Result<Self, BoxError> {
        let last = Snapshot { encoded: value.encode(child)?, is_stored, has_more: false, unknown: None };
        Ok(State { value, child: child.clone(), kind, last, unstable: None })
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

    /// Finds out whether a migration has added something that would differ in the next run (H9).
    fn compare_migrations(&mut self, stored: &EncodedState) -> Result<(), BoxError> {
        store_only!();
        self.last.has_more = true;
        let second = self.kind.actor.read(stored)?.value.encode(&self.child)?;
        if self.last.encoded.is_like(&second) { Ok(()) } else { self.note_unstable() }
    }

    /// Finds out what reading the saved state has ignored, and whether it has added something that would differ in the next run (H9).
    fn compare_with(&mut self, saved: &Saved) -> Result<(), BoxError> {
        store_only!();
        let first = self.last.encoded.clone();
        let stored = EncodedState(saved.bytes.clone());
        // The usual case: reading has neither added nor ignored anything, so no second reading is needed.
        if stored.is_like(&first) {
            return Ok(());
        }

        let with_skipped = || guarded(|| (self.kind.actor.with_skipped)(&*self.value)).ok()?;
        let written = Written { value: &first.value(), with_skipped: &with_skipped };
        let unknown = UnknownFields::find(saved, written, &|bytes| self.reread(bytes));
        if unknown.is_some() {
            self.kind.kept_fields.report_kept(&self.child, None, unknown.as_ref());
        }
        self.last.unknown = unknown.map(Box::new);
        self.last.has_more = true;
        let second = self.decode(&stored)?.encode(&self.child)?;
        if first.is_read_like(&second, Some(&stored)) { Ok(()) } else { self.note_unstable() }
    }

    /// Has the state saved before the next handler.
    fn note_unstable(&mut self) -> Result<(), BoxError> {
        let (to_save, unknown) = self.to_save(&self.last.encoded, self.last.unknown.as_deref())?;
        self.unstable = Some(Box::new(to_save));
        self.last.unknown = unknown;
        Ok(())
    }

    fn decode(&self, state: &EncodedState) -> Result<Box<dyn AnyState>, LoadError> {
        let actor = self.kind.actor;
        (actor.decode)(&state.value()).map_err(|reason| actor.unreadable(reason))
    }

    /// Deserializes a value as the actor's type, and serializes it again.
    fn reread(&self, value: &[u8]) -> Result<Bytes, String> {
        let reread = || (self.kind.actor.decode)(value)?.encode(&self.child).map_err(|error| error.to_string());
        Ok(guarded(reread)??.value())
    }

    /// Returns the form in which a new state is saved, with its version and these unknown fields. Also returns the fields that it keeps.
    fn to_save(
        &self,
        new: &EncodedState,
        unknown: Option<&UnknownFields>,
    ) -> Result<(EncodedState, Option<Box<UnknownFields>>), String> {
        store_only!();
        let kept_fields = &self.kind.kept_fields;
        let release = kept_fields.release();
        let merged = match unknown {
            Some(unknown) => unknown.carry_over(&new.value(), release, &|bytes| self.reread(bytes)),
            None => Ok(Merged::without_unknown(Format::MessagePack, new.value(), release)),
        };
        let merged = merged.map_err(|blocking| kept_fields.report_blocking(&self.child, None, &blocking))?;
        kept_fields.report_dropped(None, &merged.dropped);
        let versioned = EncodedState(merged.bytes).with_version(self.kind.actor.version);
        Ok((versioned.map_err(|error| error.to_string())?, merged.unknown.map(Box::new)))
    }

    /// Tells the status which unknown fields remain, if the state has had any before.
    fn report_kept(&self, before: &Snapshot) {
        if before.unknown.is_some() {
            self.kind.kept_fields.report_kept(&self.child, None, self.last.unknown.as_deref());
        }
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
        let drops_fields = effects.drops_unknown_fields && self.last.has_more;
        if encoded == self.last.encoded && !needs_row && !drops_fields && !effects.forces_save {
            return Ok(Write::Keep);
        }

        let to_keep = if drops_fields { None } else { self.last.unknown.as_deref() };
        let (versioned, unknown) = self.to_save(&encoded, to_keep)?;
        // Reading a large state back is slow, so that is left until the commit, and done once for all handlers that share it.
        let is_checked = is_final || encoded.size() <= CHECKED_AT_ONCE_BYTES_MAX || self.kind.has_had_unreadable();
        if is_checked && let Err(why) = self.kind.actor.check(&encoded) {
            self.kind.note_unreadable();
            return Err(why);
        }

        let after = Snapshot { encoded, is_stored: true, has_more: unknown.is_some(), unknown };
        let before = std::mem::replace(&mut self.last, after);
        self.report_kept(&before);
        Ok(if is_checked { Write::Save(versioned) } else { Write::Unchecked(versioned, Box::new(before)) })
    }

    fn encode(&self) -> Result<EncodedState, String> {
        guarded(|| self.value.encode(&self.child))?.map_err(|error| error.to_string())
    }

    /// Resets the state to its default, as the next run would find it.
    fn delete(&mut self) -> Result<Write, String> {
        self.value = (self.kind.actor.default)();
        let after = Snapshot { encoded: self.encode()?, is_stored: false, has_more: false, unknown: None };
        let before = std::mem::replace(&mut self.last, after);
        if let Err(error) = self.compare_defaults() {
            self.last = before;
            return Err(error.to_string());
        }
        self.report_kept(&before);
        Ok(Write::Delete)
    }

    /// Undoes the changes of a handler that has failed, or of all since a snapshot. An error ends the run.
    pub(super) fn undo(&mut self, to: Option<Snapshot>) -> Result<(), BoxError> {
        if let Some(snapshot) = to {
            self.last = snapshot;
            self.unstable = None;
            self.kind.note_unreadable();
        }
        self.value = self.decode(&self.last.encoded)?;
        // A decoded `HashMap` has another order, which the next handler's comparison would take for a change (H6).
        self.last.encoded = self.value.encode(&self.child)?;
        Ok(())
    }
}
