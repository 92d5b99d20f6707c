//! What one run has done with state, and what the protocol has to hear of that when the run ends.

use std::sync::Arc;

use bytes::Bytes;

use crate::proto::ChildEvent;

/// What a run has done with the state of the previous one.
#[derive(Debug, Default)]
pub(crate) enum Reading {
    /// It has not asked for it.
    #[default]
    Never,
    /// It has asked, and there was none.
    Absent,
    /// Every attempt to decode it has failed, the last one with this error.
    Failed(Arc<str>),
    /// It has decoded it.
    Decoded,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct StateUse {
    reading: Reading,
    handed_over: Option<Bytes>,
    is_refused: bool,
}

impl StateUse {
    /// The run has asked for its state. Returns whether for the first time.
    pub(crate) fn note_reading(&mut self, result: Reading) -> bool {
        !matches!(self.reading, Reading::Decoded)
            && matches!(std::mem::replace(&mut self.reading, result), Reading::Never)
    }

    /// The run hands over a state. Returns the one that this replaces.
    pub(crate) fn hand_over(&mut self, state: Bytes) -> Option<Bytes> {
        self.handed_over.replace(state)
    }

    /// The run has tried to hand over a state that is too large, or does not serialize.
    pub(crate) fn note_refusal(&mut self) {
        self.is_refused = true;
    }

    /// What to report before the end of the run. `has_failed`: it has returned an error, panicked, or was aborted.
    pub(crate) fn into_event(self, has_failed: bool) -> Option<ChildEvent> {
        match (self.handed_over, self.reading) {
            (Some(state), _) => Some(ChildEvent::Leaves(state)),
            (None, _) if self.is_refused => Some(ChildEvent::StateRefused),
            (None, Reading::Failed(error)) if has_failed => Some(ChildEvent::StateUnreadable(error)),
            (None, Reading::Absent | Reading::Decoded) if has_failed => Some(ChildEvent::StateUnsaved),
            (None, _) => None,
        }
    }
}
