//! Lets SQLite remove the files `-wal` and `-shm` that a command has caused, before the program exits.
//!
//! The thread of a store closes its file a moment after the store is dropped. Files that stay behind belong to the operator, so the
//! service may be unable to open its database.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// The files stay for good if a node has opened the database meanwhile.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The write-ahead log of a database that no process had open.
pub(crate) struct NewLog(PathBuf);

impl NewLog {
    /// Call this before the database is opened. Returns `None` if the database has a log already.
    pub(crate) fn of(database: &Path) -> Option<NewLog> {
        // SQLite follows symbolic links before it names the log.
        let mut name = database.canonicalize().unwrap_or_else(|_| database.into()).into_os_string();
        name.push("-wal");
        let log = PathBuf::from(name);
        if log.exists() { None } else { Some(NewLog(log)) }
    }

    /// Waits until the log is gone. SQLite removes it after the `-shm` file.
    pub(crate) async fn await_removal(&self) {
        let removed = async {
            while self.0.exists() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, removed).await;
    }
}
