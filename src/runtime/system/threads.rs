//! The library's own threads.

use std::io;

use super::simulation;

/// Whether threads can be started. A simulated process has none, and does their work on its tokio runtime.
#[inline(always)]
pub(crate) fn are_available() -> bool {
    simulation::current().is_none()
}

/// Starts a detached thread. Linux keeps only 15 bytes of its name.
#[allow(clippy::disallowed_methods, reason = "this is where the runtime starts its threads")]
pub(crate) fn spawn(name: String, run: Box<dyn FnOnce() + Send>) -> io::Result<()> {
    debug_assert!(are_available());
    std::thread::Builder::new().name(name).spawn(run).map(drop)
}
