//! The options of a singleton, of a periodic job, or of the children of rows.

use std::time::Duration;

use crate::spec::Shutdown;

/// The options for [`singleton_with`](crate::ScopeBuilder::singleton_with), [`periodic_with`](crate::ScopeBuilder::periodic_with) and
/// [`child_per_row_with`](crate::ScopeBuilder::child_per_row_with).
///
/// If a release changes an option other than `list_timeout`, the children restart with it 3 s after the last old node has gone.
///
/// # Example
/// ```
/// use std::time::Duration;
/// use haulout::{Shutdown, singletons::ChildOptions};
///
/// let options = ChildOptions::default().shutdown(Shutdown::Timeout(Duration::from_secs(15))).exclusive(false);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct ChildOptions {
    pub(super) shutdown: Shutdown,
    pub(super) is_exclusive: bool,
    pub(super) stays: bool,
    pub(super) list_timeout: Duration,
}

impl Default for ChildOptions {
    fn default() -> Self {
        ChildOptions {
            shutdown: Shutdown::default(),
            is_exclusive: true,
            stays: false,
            list_timeout: Duration::from_secs(30),
        }
    }
}

impl ChildOptions {
    /// Sets the shutdown policy. Default: a run is aborted 5 s after its stop signal.
    ///
    /// [`Node::leave`](crate::Node::leave) waits for the whole of this time, even beyond `leave_timeout`, so give the process a longer
    /// grace period than this. The end of the lease aborts an exclusive run even if it has time left.
    pub fn shutdown(self, shutdown: Shutdown) -> Self {
        ChildOptions { shutdown, ..self }
    }

    /// Sets whether the children are [exclusive](crate::ChildSpec::exclusive) if the scope has a store. Default: `true`.
    ///
    /// With `false` they keep running in an outage of the database, and wait for no lease after a crash. A partition or a paused process
    /// then runs them twice, as it does without a store. Changes of rows still wait for the store.
    pub fn exclusive(self, is_exclusive: bool) -> Self {
        ChildOptions { is_exclusive, ..self }
    }

    /// Sets whether the children [stay](crate::ChildSpec::staying) on their nodes when other nodes join. Default: `false`, so that the
    /// singletons do not all gather on the replica that starts first.
    ///
    /// Use it for long work that a replica which starts should not interrupt. A child still moves when its node leaves or crashes, and when
    /// it keeps failing there. For a list, the option applies to the lister and to all rows, so a new replica gets only new rows.
    #[doc(alias = "sticky")]
    pub fn staying(self, stays: bool) -> Self {
        ChildOptions { stays, ..self }
    }

    /// Sets how long a listing of rows may take before it is dropped and counts as failed. Default: 30 s. A singleton ignores it.
    pub fn list_timeout(self, list_timeout: Duration) -> Self {
        ChildOptions { list_timeout, ..self }
    }
}
