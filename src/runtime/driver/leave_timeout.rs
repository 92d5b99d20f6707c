//! How long a leave may take, with or without the time for the tasks of actors.

use std::time::Duration;

use crate::config::LEAVE_TIMEOUT_DEFAULT;

/// The two settings that limit a leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaveTimeout {
    /// The value of `Config::leave_timeout`.
    pub(crate) configured: Duration,
    /// The argument of `NodeBuilder::leave_timeout_includes_tasks`, if that was called.
    pub(crate) includes_tasks: Option<bool>,
}

impl LeaveTimeout {
    /// Whether the service has changed neither setting.
    pub(crate) fn is_default(self) -> bool {
        self.configured == LEAVE_TIMEOUT_DEFAULT && self.includes_tasks.is_none()
    }

    /// Returns how long a leave may take on a node whose tasks have at most this grace period.
    pub(crate) fn total(self, grace_max: Duration) -> Duration {
        // A service that has not chosen a limit should not have its tasks cut off by the default.
        let includes_tasks = self.includes_tasks.unwrap_or(!self.is_default());
        if includes_tasks { self.configured } else { self.configured + grace_max }
    }
}
