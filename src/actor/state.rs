//! The state of an actor: how it is loaded, and how the changes of a handler are kept or undone (H2, H6, H8, H9).

use std::cmp::Ordering;
use std::sync::Arc;

use super::Actor;
use super::effects::Effects;
use super::kind::KindState;
use super::panics::guarded;
use crate::messages::EncodedState;
use crate::{BoxError, ChildContext, LoadError};

/// H8: a state of up to this size is read back after each handler, which takes microseconds.
const CHECKED_AT_ONCE_BYTES_MAX: usize = 4 << 10;

/// What a commit does to the saved state.
#[derive(Default)]
pub(super) enum Write {
    #[default]
    Keep,
    Save(EncodedState),
    /// It saves a state that has not been read back yet. If that fails, the actor returns to the snapshot.
    Unchecked(EncodedState, Snapshot),
    Delete,
}

/// The state between two handlers.
pub(super) struct Snapshot {
    encoded: EncodedState,
    /// Whether the store has a state, or is about to. An actor that keeps its `Default` and sets no alarm takes no row.
    is_stored: bool,
}

pub(super) struct State<A> {
    pub(super) value: A,
    child: ChildContext,
    kind: Arc<KindState>,
    last: Snapshot,
    /// What the last handler has done.
    write: Write,
    /// H9: what has to be saved before the next handler, because it would not come out the same again.
    drawn: Option<EncodedState>,
    /// The fields that only the loaded state has, until a save drops them.
    unknown_fields: Vec<String>,
}

/// Deserializes a saved state of any version.
pub(super) fn read<A: Actor>(saved: &EncodedState) -> Result<A, LoadError> {
    match saved.version().cmp(&A::VERSION) {
        Ordering::Equal => saved.decode(),
        Ordering::Greater => Err(LoadError::NewerVersion { found: saved.version(), supported: A::VERSION }),
        Ordering::Less => guarded(|| A::migrate(saved)).unwrap_or_else(|panic| Err(panic.into())).map_err(|error| {
            let reason = match error.downcast_ref() {
                Some(LoadError::Deserialize { reason, .. }) => reason.clone(),
                _ => error.to_string(),
            };
            LoadError::Migration { found: saved.version(), reason }
        }),
    }
}

/// H8: returns why the next run could not load a state.
pub(super) fn check<A: Actor>(state: &EncodedState) -> Result<(), String> {
    let read = guarded(|| match state.decode::<A>() {
        Err(LoadError::Deserialize { reason, .. }) => Err(reason),
        result => result.map(drop).map_err(|error| error.to_string()),
    });
    read.and_then(|read| read)
        .map_err(|why| format!("the request was undone, because its state could not be loaded again: {why}"))
}

impl<A: Actor> State<A> {
    pub(super) async fn load(child: &ChildContext, kind: Arc<KindState>) -> Result<Self, BoxError> {
        let mut saved = None;
        let value = child.load_with(|state| read::<A>(saved.insert(state.clone()))).await?.unwrap_or_default();
        let last = Snapshot { encoded: child.encode(&value)?, is_stored: saved.is_some() };
        let (write, drawn, unknown_fields) = Default::default();
        let mut state = State { value, child: child.clone(), kind, last, write, drawn, unknown_fields };
        match saved {
            Some(saved) => state.compare_with(&saved)?,
            None => state.compare_defaults()?,
        }
        Ok(state)
    }

    /// H9: finds out whether the `Default` that the actor now has would differ in the next run.
    fn compare_defaults(&mut self) -> Result<(), BoxError> {
        let is_stable = self.child.encode(&A::default())?.is_read_like(&self.last.encoded, None);
        self.drawn = (!is_stable).then(|| self.last.encoded.with_version(A::VERSION)).transpose()?;
        Ok(())
    }

    /// H9: finds out what reading the saved state has dropped, and whether it has added something that would differ in the next run.
    fn compare_with(&mut self, saved: &EncodedState) -> Result<(), BoxError> {
        let (first, is_migrated) = (&self.last.encoded, saved.version() != A::VERSION);
        if !is_migrated && saved.is_like(first) {
            return Ok(());
        }
        let second = self.child.encode(&read::<A>(saved)?)?;
        if is_migrated {
            self.drawn = (!first.is_like(&second)).then(|| first.with_version(A::VERSION)).transpose()?;
            return Ok(());
        }
        self.unknown_fields = saved.fields_dropped_by(first);
        if !first.is_read_like(&second, Some(saved)) {
            // A merge can go wrong, for example with the old and the new name of one field.
            let reads_the_same = |merged: &EncodedState| {
                let again = merged.decode::<A>().ok().and_then(|value| self.child.encode(&value).ok());
                again.is_some_and(|again| again.is_like(first))
            };
            let merged = saved.with_fields_added_by(first).filter(reads_the_same);
            self.drawn = Some(merged.as_ref().unwrap_or(first).with_version(A::VERSION)?);
            if merged.is_none() {
                self.report_dropped_fields();
            }
        }
        Ok(())
    }

    fn report_dropped_fields(&mut self) {
        self.unknown_fields.drain(..).for_each(|field| self.kind.report_dropped(A::KIND, &field));
    }

    pub(super) fn is_stored(&self) -> bool {
        self.last.is_stored
    }

    /// Returns what has to be committed before the next handler shows the state to anyone.
    pub(super) fn take_drawn(&mut self) -> Option<Write> {
        self.drawn.take().map(Write::Save).inspect(|_| self.last.is_stored = true)
    }

    /// Keeps the changes of a handler that has returned `Ok`, or returns why it fails after all. If `is_final`, it is not undone later.
    pub(super) fn keep(&mut self, effects: &mut Effects, is_final: bool) -> Result<(), String> {
        if let Some(error) = effects.error.take() {
            return Err(error);
        } else if effects.deletes {
            return self.delete();
        }
        let encoded = self.encode()?;
        let needs_row = effects.set_any_alarm() && !self.last.is_stored;
        if encoded == self.last.encoded && !needs_row && !effects.forces_save {
            return Ok(());
        }
        let versioned = encoded.with_version(A::VERSION).map_err(|error| error.to_string())?;
        let is_checked = is_final || encoded.size() <= CHECKED_AT_ONCE_BYTES_MAX || self.kind.has_had_unreadable();
        if is_checked {
            check::<A>(&encoded).inspect_err(|_| self.kind.note_unreadable())?;
        }
        let before = std::mem::replace(&mut self.last, Snapshot { encoded, is_stored: true });
        self.write = if is_checked { Write::Save(versioned) } else { Write::Unchecked(versioned, before) };
        self.report_dropped_fields();
        Ok(())
    }

    fn encode(&self) -> Result<EncodedState, String> {
        guarded(|| self.child.encode(&self.value))?.map_err(|error| error.to_string())
    }

    fn delete(&mut self) -> Result<(), String> {
        self.value = A::default();
        let after = Snapshot { encoded: self.encode()?, is_stored: false };
        let before = std::mem::replace(&mut self.last, after);
        if let Err(error) = self.compare_defaults() {
            self.last = before;
            return Err(error.to_string());
        }
        (self.write, self.unknown_fields) = (Write::Delete, Vec::new());
        Ok(())
    }

    /// Undoes the changes of a handler that has failed, or of all since a snapshot. An error ends the run.
    pub(super) fn undo(&mut self, to: Option<Snapshot>) -> Result<(), BoxError> {
        if let Some(snapshot) = to {
            (self.last, self.drawn) = (snapshot, None);
            self.kind.note_unreadable();
        }
        self.value = self.last.encoded.decode()?;
        // H6: a decoded `HashMap` has another order.
        self.last.encoded = self.child.encode(&self.value)?;
        Ok(())
    }

    /// Returns what the commit of the last handler does to the saved state.
    pub(super) fn take_write(&mut self) -> Write {
        std::mem::take(&mut self.write)
    }
}
