//! What a [`Claim`] says beyond its state: the child's last error, or what its member waits for.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::records::{Claim, ClaimDetails, ClaimState};

/// The longest text that users are shown.
pub(crate) const TEXT_BYTES_MAX: usize = 256;

/// The remark of a claim. A new variant goes last, here and in the enums below. A node that does not know it sees no remark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remark {
    /// The last error of the child.
    Error(Arc<str>),
    /// The member declines the child because of its saved state.
    Load(LoadFailure),
    /// The member waits.
    Wait(ClaimWait),
}

/// Why a run could not read its saved state, with the error of the load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoadFailure {
    /// This version of the service should be able to read the state, but the state does not deserialize or migrate.
    Unreadable(Arc<str>),
    /// The state has a higher version than this version of the service reads.
    Newer(Arc<str>),
}

/// What the member of a claim waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClaimWait {
    /// A start waits for the child's lock, which the node with this name holds.
    Lock(Arc<str>),
    /// A start waits for room on its node.
    Room,
    /// A run is stopping, and the store has not committed its save for a while.
    Save,
    /// A run is up, and has yet to show whether its work succeeds on this node.
    FirstAttempt,
    /// A run is up, but its last attempt at its work has failed with this error.
    Progress(Arc<str>),
    /// A new version of the service tries a child again that has failed on it with this error, and has had no success since.
    Retry(Arc<str>),
}

impl LoadFailure {
    pub(crate) fn error(&self) -> &Arc<str> {
        let (LoadFailure::Unreadable(error) | LoadFailure::Newer(error)) = self;
        error
    }
}

impl fmt::Display for ClaimWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClaimWait::Lock(holder) => write!(f, "waiting for its lock, which is held by {holder}"),
            ClaimWait::Room => f.write_str("waiting for room"),
            ClaimWait::Save => f.write_str("waiting for the store to commit its last save"),
            ClaimWait::FirstAttempt => f.write_str("waiting for its first attempt on this node to end"),
            ClaimWait::Progress(error) => write!(f, "making no progress: {error}"),
            ClaimWait::Retry(error) => write!(f, "making no progress: waiting to try again, after: {error}"),
        }
    }
}

impl Remark {
    /// Returns the details of a claim that says nothing else.
    pub fn into_details(self) -> Arc<ClaimDetails> {
        Arc::new(ClaimDetails { remark: Some(self), ..ClaimDetails::default() })
    }

    /// Returns the remark as it is shown to users.
    pub(crate) fn text(&self) -> Arc<str> {
        match self {
            Remark::Error(error) => error.clone(),
            Remark::Load(failure) => failure.error().clone(),
            Remark::Wait(wait) => {
                let text = wait.to_string();
                text[..text.floor_char_boundary(TEXT_BYTES_MAX)].into()
            }
        }
    }
}

impl Claim {
    pub(crate) fn remark(&self) -> Option<&Remark> {
        self.details.as_ref()?.remark.as_ref()
    }

    /// Returns the error or the wait, as it is shown to users.
    pub(crate) fn shown_text(&self) -> Option<Arc<str>> {
        self.remark().map(Remark::text)
    }

    /// Returns what the member waits for.
    pub(crate) fn wait(&self) -> Option<&ClaimWait> {
        match self.remark() {
            Some(Remark::Wait(wait)) => Some(wait),
            _ => None,
        }
    }

    /// Returns why the saved state has made the member decline the child.
    #[cfg(any(test, feature = "runtime"))]
    pub(crate) fn load_failure(&self) -> Option<&LoadFailure> {
        match self.remark() {
            Some(Remark::Load(failure)) => Some(failure),
            _ => None,
        }
    }

    /// Whether its run is up, and the last attempt at its work has failed.
    pub(crate) fn has_failed_attempt(&self) -> bool {
        self.state == ClaimState::Running && matches!(self.wait(), Some(ClaimWait::Progress(_) | ClaimWait::Retry(_)))
    }

    /// Whether its run is up, but makes no progress.
    pub(crate) fn is_stalled(&self) -> bool {
        let is_unproven = self.state == ClaimState::Running && self.wait() == Some(&ClaimWait::FirstAttempt);
        is_unproven || self.has_failed_attempt()
    }

    /// Whether its member waits for the child's lock or for room, and so has no run.
    pub(crate) fn is_waiting_to_start(&self) -> bool {
        self.state == ClaimState::Starting && matches!(self.wait(), Some(ClaimWait::Lock(_) | ClaimWait::Room))
    }
}
