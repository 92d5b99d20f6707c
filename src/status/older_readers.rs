//! How a suspended child is described to clients and tools of 0.1.6 and earlier, which can't decode that state: as one that no member runs.

#[cfg(feature = "runtime")]
use super::ChildState;
use super::{NotRunning, Unplaced};

const PREFIX: &str = "suspended by ";

fn as_unplaced(by: &str) -> Unplaced {
    Unplaced::Declined(format!("{PREFIX}{by}").into())
}

#[cfg(feature = "runtime")]
impl ChildState {
    pub(crate) fn hide_suspension(&mut self) {
        if let ChildState::Suspended(by) = self {
            *self = ChildState::Unplaced(as_unplaced(by));
        }
    }
}

impl NotRunning {
    pub(crate) fn hide_suspension(&mut self) {
        if let NotRunning::Suspended { by } = self {
            *self = NotRunning::Unplaced(as_unplaced(by));
        }
    }

    /// Undoes that for what a watcher has last seen, or its watch would return again at once.
    #[cfg(feature = "runtime")]
    pub(crate) fn restore_suspension(&mut self) {
        if let NotRunning::Unplaced(Unplaced::Declined(text)) = self
            && let Some(by) = text.strip_prefix(PREFIX)
        {
            *self = NotRunning::Suspended { by: by.into() };
        }
    }
}
