//! Tracks what a run does with state, which is reported to the protocol when the run ends.

use std::sync::Arc;

use bytes::Bytes;

use super::state_codec::StateType;
use crate::proto::ChildEvent;

/// Whether a run has read the state of the previous run.
#[derive(Debug, Default)]
pub(crate) enum Reading {
    /// The run has not asked for it.
    #[default]
    Never,
    /// The run has asked, and there was none.
    Absent,
    /// Every attempt to decode it has failed, the last one with this error.
    Failed(Arc<str>),
    /// The run has decoded it.
    Decoded,
}

/// The state that a run has read and handed over.
#[derive(Debug, Default)]
pub(crate) struct StateUse {
    /// The type as which the run first read its state.
    pub(in crate::runtime::child) read_as: Option<&'static StateType>,
    reading: Reading,
    handed_over: Option<Bytes>,
    /// The state that the run was given, if it has ended without asking for it.
    unread: Option<Bytes>,
    is_refused: bool,
    /// Whether only haulout may inherit and hand over the run's state.
    pub(in crate::runtime::child) is_reserved: bool,
}

impl StateUse {
    /// Records that the run has asked for its state. Returns whether this was the first time.
    pub(crate) fn note_reading(&mut self, read_as: &'static StateType, result: Reading) -> bool {
        self.read_as.get_or_insert(read_as);
        let is_first = matches!(self.reading, Reading::Never);
        if !matches!(self.reading, Reading::Decoded) {
            self.reading = result;
        }
        is_first
    }

    /// Records, at the end of the run, that it was given this state.
    pub(crate) fn note_given(&mut self, state: &Bytes) {
        // haulout reads a reserved state without a record of that.
        if matches!(self.reading, Reading::Never) && !self.is_reserved {
            self.unread = Some(state.clone());
        }
    }

    /// Stores or withdraws a handed-over state, and returns the one that it replaces.
    pub(crate) fn replace_handed_over(&mut self, state: Option<Bytes>) -> Option<Bytes> {
        std::mem::replace(&mut self.handed_over, state)
    }

    /// Records that the run tried to hand over a state that is too large or does not serialize.
    pub(crate) fn note_refusal(&mut self) {
        self.is_refused = true;
    }

    /// Returns the event to report before the run's exit. `has_failed`: the run returned an error, panicked or was aborted.
    pub(crate) fn into_event(self, has_failed: bool) -> Option<ChildEvent> {
        match (self.handed_over, self.reading) {
            (Some(state), _) => Some(ChildEvent::Leaves(state)),
            (None, _) if self.is_refused => Some(ChildEvent::StateRefused),
            (None, Reading::Failed(error)) if has_failed => Some(ChildEvent::StateUnreadable(error)),
            (None, Reading::Absent | Reading::Decoded) if has_failed => Some(ChildEvent::StateUnsaved),
            // A run that has failed early has not got to its state. One that has ended well may have outdated the state by its own work.
            (None, Reading::Never) if has_failed => self.unread.map(ChildEvent::Leaves),
            (None, Reading::Never) => self.unread.map(|_| ChildEvent::StateRefused),
            (None, _) => None,
        }
    }
}
