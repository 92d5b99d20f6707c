//! The text of a [`Claim`], which is either the child's last error or what its member waits for.
//!
//! Both share one field, because a node of another release would reject a claim with an extra field. So the texts of the waits are part of
//! the wire format, and an error that reads like a wait is escaped with a leading space.

use std::sync::Arc;

use super::records::{Claim, ClaimState};

const LOCK_HELD_BY: &str = "waiting for its lock, which is held by ";
const WAITING_FOR_ROOM: &str = "waiting for room";
const WAITING_FOR_SAVE: &str = "waiting for the store to commit its last save";
const WAITING_FOR_ATTEMPT: &str = "waiting for its first attempt on this node to end";
const NO_PROGRESS: &str = "making no progress: ";
/// Follows [`NO_PROGRESS`] while a new service version tries a child again that has failed on it.
const RETRIED: &str = "waiting to try again, after: ";
/// How the errors of a load begin that finds a state which this service version should be able to read, and can't.
const UNREADABLE_STATE: [&str; 2] = ["cannot deserialize the saved state as ", "the migration from version "];
/// How the error of a load begins that finds a state with a higher version.
#[cfg(feature = "runtime")]
const NEWER_STATE: &str = "the saved state has version ";
const ESCAPE: char = ' ';
const TEXT_BYTES_MAX: usize = 256;

/// What the member of a claim waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimWait<'a> {
    /// A start waits for the child's lock, which the node with this name holds.
    Lock(&'a str),
    /// A start waits for room on its node.
    Room,
    /// A run is stopping, and the store has not committed its save for a while.
    Save,
    /// A run is up, and has yet to show whether its work succeeds on this node.
    FirstAttempt,
    /// A run is up, but its last attempt at its work has failed with this error.
    Progress(&'a str),
}

impl<'a> ClaimWait<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        match text {
            WAITING_FOR_ROOM => Some(ClaimWait::Room),
            WAITING_FOR_SAVE => Some(ClaimWait::Save),
            WAITING_FOR_ATTEMPT => Some(ClaimWait::FirstAttempt),
            _ => match text.strip_prefix(NO_PROGRESS) {
                Some(reason) => Some(ClaimWait::Progress(reason)),
                None => text.strip_prefix(LOCK_HELD_BY).map(ClaimWait::Lock),
            },
        }
    }

    /// Returns the text for a claim.
    pub(crate) fn text(self) -> Arc<String> {
        shortened(match self {
            ClaimWait::Lock(holder) => format!("{LOCK_HELD_BY}{holder}"),
            ClaimWait::Room => WAITING_FOR_ROOM.to_owned(),
            ClaimWait::Save => WAITING_FOR_SAVE.to_owned(),
            ClaimWait::FirstAttempt => WAITING_FOR_ATTEMPT.to_owned(),
            ClaimWait::Progress(reason) => format!("{NO_PROGRESS}{reason}"),
        })
    }
}

/// Whether a text is that of a wait, apart from any escapes. An error that already begins with spaces gets one more, so that the reader can
/// always remove exactly one.
fn reads_like_wait(text: &str) -> bool {
    ClaimWait::parse(text.trim_start_matches(ESCAPE)).is_some()
}

/// Returns the reason of the stall with which a run begins that tries its work again after this error.
pub(crate) fn retry_reason(error: &str) -> Arc<str> {
    format!("{RETRIED}{error}").into()
}

/// Whether the error of a run says that its saved state does not deserialize or migrate.
pub(crate) fn names_unreadable_state(error: &str) -> bool {
    UNREADABLE_STATE.iter().any(|start| error.starts_with(start))
}

fn shortened(mut text: String) -> Arc<String> {
    while text.len() > TEXT_BYTES_MAX {
        text.pop();
    }
    Arc::new(text)
}

impl Claim {
    /// Returns the text for the claim of a child with this error. A declined claim has no waits, and takes its error as it is.
    pub(crate) fn error_text(error: &str) -> Arc<String> {
        if reads_like_wait(error) { shortened(format!("{ESCAPE}{error}")) } else { Arc::new(error.to_owned()) }
    }

    /// Returns the error or the wait, as it is shown to users.
    pub(crate) fn shown_text(&self) -> Option<&str> {
        let text = self.last_error.as_ref()?.as_str();
        let unescaped = text.strip_prefix(ESCAPE).filter(|rest| self.is_live() && reads_like_wait(rest));
        Some(unescaped.unwrap_or(text))
    }

    /// Returns what the member waits for.
    pub(crate) fn wait(&self) -> Option<ClaimWait<'_>> {
        if !self.is_live() {
            return None;
        }
        ClaimWait::parse(self.last_error.as_ref()?)
    }

    /// Whether its run is up, but makes no progress.
    pub(crate) fn is_stalled(&self) -> bool {
        self.state == ClaimState::Running
            && matches!(self.wait(), Some(ClaimWait::FirstAttempt | ClaimWait::Progress(_)))
    }

    /// Whether its run has begun with the stall of [`retry_reason`], and has had no success since.
    #[cfg(feature = "runtime")]
    pub(crate) fn is_retried(&self) -> bool {
        matches!(self.wait(), Some(ClaimWait::Progress(reason)) if reason.starts_with(RETRIED))
    }

    /// Whether it declines the child because its saved state has a higher version.
    #[cfg(feature = "runtime")]
    pub(crate) fn declines_newer_state(&self) -> bool {
        self.state == ClaimState::Declined && self.shown_text().is_some_and(|error| error.starts_with(NEWER_STATE))
    }

    /// Whether its member waits for the child's lock or for room, and so has no run.
    pub(crate) fn is_waiting_to_start(&self) -> bool {
        self.state == ClaimState::Starting && matches!(self.wait(), Some(ClaimWait::Lock(_) | ClaimWait::Room))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::LoadError;
    use crate::proto::{Dot, Epoch, InstanceId};

    fn starting(text: Arc<String>) -> Claim {
        let version = Dot { writer: InstanceId::new(1), n: 1 };
        let state = ClaimState::Starting;
        Claim { state, version, epoch: Epoch::default(), since_ms: 0, restarts: 0, last_error: Some(text) }
    }

    #[test]
    fn an_error_is_never_a_wait_and_is_shown_as_it_was_given() {
        for wait in [ClaimWait::Lock("b"), ClaimWait::Room, ClaimWait::Save] {
            assert_eq!(starting(wait.text()).wait(), Some(wait));
            for error in [wait.text().to_string(), format!(" {}", wait.text()), " refused".to_owned()] {
                let claim = starting(Claim::error_text(&error));
                assert_eq!(claim.wait(), None);
                assert_eq!(claim.shown_text(), Some(error.as_str()));
            }
        }
    }

    #[test]
    fn an_escaped_error_keeps_to_the_limit() {
        let longest = ClaimWait::Lock(&"é".repeat(200)).text();
        let text = Claim::error_text(&format!("{longest}x"));
        assert_eq!(text.len(), TEXT_BYTES_MAX);
        assert_eq!(starting(text).wait(), None);
    }

    /// Goal: nodes of adjacent releases recognise these errors in each other's claims, so their beginnings must not change.
    #[test]
    fn the_errors_of_a_load_are_recognised() {
        let reason = String::new;
        assert!(names_unreadable_state(&LoadError::Deserialize { type_name: "Tenant", reason: reason() }.to_string()));
        assert!(names_unreadable_state(&LoadError::Migration { found: 1, reason: reason() }.to_string()));
        let newer = LoadError::NewerVersion { found: 1, supported: 0 }.to_string();
        assert!(!names_unreadable_state(&newer));
        #[cfg(feature = "runtime")]
        assert!(newer.starts_with(NEWER_STATE));
    }
}
