//! How long a leave may take, with or without the time for the tasks of actors.

use std::time::Duration;

/// The two settings that limit a leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaveTimeout {
    /// The value of `Config::leave_timeout`.
    pub(crate) configured: Duration,
    /// The argument of `NodeBuilder::leave_timeout_includes_tasks`, if that was called. The default is `false`.
    pub(crate) includes_tasks: Option<bool>,
}

impl LeaveTimeout {
    /// Whether the service has said how the two times relate, which shows that its author knows how long a leave can take.
    pub(crate) fn is_acknowledged(self) -> bool {
        self.includes_tasks.is_some()
    }

    /// Returns how long a leave may take on a node whose tasks have at most this grace period.
    pub(crate) fn total(self, grace_max: Duration) -> Duration {
        let includes_tasks = self.includes_tasks.unwrap_or(false);
        if includes_tasks { self.configured } else { self.configured + grace_max }
    }
}
