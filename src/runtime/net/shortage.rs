//! Notices that this process has run out of file descriptors, so that the connections which fail for it are not blamed on their peers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::logging::line;
use crate::proto::Time;

/// How long a shortage counts after the last failure. Watch connections are tried again within that time.
const LASTS: Duration = Duration::from_secs(10);
/// How often a lasting shortage is logged.
const WARN_INTERVAL: Duration = Duration::from_mins(1);
/// `ENFILE` and `EMFILE`, or on Windows `WSAEMFILE` and `WSAENOBUFS`. The standard library has no `ErrorKind` for them.
const CODES: [i32; 2] = if cfg!(windows) { [10_024, 10_055] } else { [23, 24] };

/// Whether a socket could not be created because this process or its host lacks descriptors or memory.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory || error.raw_os_error().is_some_and(|code| CODES.contains(&code))
}

/// The latest such failure of a node.
#[derive(Debug, Default)]
pub(crate) struct Shortage {
    latest: Option<(Time, Arc<str>)>,
    warned: Option<Time>,
}

impl Shortage {
    /// Records a failure, and logs it once in a while.
    pub(crate) fn note(&mut self, now: Time, error: &io::Error) {
        let error = Arc::<str>::from(error.to_string());
        self.latest = Some((now, error.clone()));
        if self.warned.is_some_and(|warned| now.since(warned) < WARN_INTERVAL) {
            return;
        }
        self.warned = Some(now);
        line!(
            NET,
            [error],
            warn!(%error, "this node can't open connections; raise its limit of open files, or find what leaks them")
        );
    }

    /// Returns the error, while the shortage lasts.
    pub(crate) fn current(&self, now: Time) -> Option<Arc<str>> {
        let (at, error) = self.latest.as_ref()?;
        (now.since(*at) < LASTS).then(|| error.clone())
    }
}
