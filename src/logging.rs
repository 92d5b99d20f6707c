//! Lines of the log, written where they can stop nobody.
//!
//! A `tracing` subscriber is the user's code, and may block: on a full pipe, say, which is the standard output of a process whose
//! reader is slow. So a thread that must not stop hands its lines over, with all that is in them, and another one writes them. Where
//! nothing was arranged for a thread, in tests and in the simulator, its lines are written at once.
//!
//! A thread-local default subscriber could do the same with less, but once there has been any, `tracing` no longer forwards to the
//! `log` crate, in the whole process.

use std::cell::OnceCell;

use tracing::Level;
use tracing::level_filters::{LevelFilter, STATIC_MAX_LEVEL};

/// A line with everything that is in it; called, it writes itself.
pub(crate) type Line = Box<dyn FnOnce() + Send>;

thread_local! {
    static SINK: OnceCell<Box<dyn Fn(Line)>> = const { OnceCell::new() };
}

/// The log targets. Users filter on them, so they are stable and documented in the operator's guide.
///
/// None may begin with `haulout::child`: that is the target of the span around a child, and filters match by prefix.
pub(crate) mod target {
    /// Starting, leaving, configuration and the health of the process.
    pub(crate) const NODE: &str = "haulout::node";
    /// Seeds, joining and failure detection.
    pub(crate) const MEMBERSHIP: &str = "haulout::membership";
    /// Sockets, connections, handshakes and keys.
    pub(crate) const NET: &str = "haulout::net";
    /// The events of a scope: its members, its children and their state.
    pub(crate) const SCOPE: &str = "haulout::scope";
    /// Calls to children.
    #[cfg(feature = "runtime")]
    pub(crate) const CALLS: &str = "haulout::calls";
}

/// Writes a line: `line!(NET, [from, reason = error.reason()], debug!(%from, %reason, "a connection ended"))`.
///
/// The first argument names a [`target`]. The brackets list the values that the line captures; they are copied only if the level
/// is enabled. The `tracing` macro gives the level, the fields and the message.
macro_rules! line {
    ($target:ident, [$($name:ident $(= $value:expr)?),*], $level:ident!($($line:tt)*)) => {
        if $crate::logging::is_on($crate::logging::line!(@level $level)) {
            $($crate::logging::line!(@copy $name $(= $value)?);)*
            $crate::logging::write(move || tracing::$level!(target: $crate::logging::target::$target, $($line)*));
        }
    };
    (@copy $name:ident) => { let $name = $name.to_owned(); };
    (@copy $name:ident = $value:expr) => { let $name = $value; };
    (@level error) => { tracing::Level::ERROR };
    (@level warn) => { tracing::Level::WARN };
    (@level info) => { tracing::Level::INFO };
    (@level debug) => { tracing::Level::DEBUG };
    (@level trace) => { tracing::Level::TRACE };
}
pub(crate) use line;

/// Whether anybody may want lines of this level: a `tracing` subscriber or, where there is none, the logger of the `log` crate, to
/// which `tracing` forwards if its feature `log` is on.
#[inline]
pub(crate) fn is_on(level: Level) -> bool {
    let wanted = LevelFilter::current();
    level <= STATIC_MAX_LEVEL && level <= wanted || wanted == LevelFilter::OFF && is_forwarded(level)
}

fn is_forwarded(level: Level) -> bool {
    let level = match level {
        Level::ERROR => log::Level::Error,
        Level::WARN => log::Level::Warn,
        Level::INFO => log::Level::Info,
        Level::DEBUG => log::Level::Debug,
        Level::TRACE => log::Level::Trace,
    };
    level <= log::STATIC_MAX_LEVEL && level <= log::max_level()
}

/// Hands a line over to whoever takes those of this thread, or writes it.
pub(crate) fn write(line: impl FnOnce() + Send + 'static) {
    // While a thread ends it has no taker any more.
    let _ = SINK.try_with(|sink| match sink.get() {
        Some(take) => take(Box::new(line)),
        None => line(),
    });
}

/// From now on the lines of this thread go there, and are not written by it.
///
/// # Panics
/// If that was arranged before: a thread has one life.
#[cfg(feature = "runtime")]
pub(crate) fn redirect_to(take: impl Fn(Line) + 'static) {
    SINK.with(|sink| assert!(sink.set(Box::new(take)).is_ok(), "the lines of this thread go elsewhere already"));
}

#[cfg(test)]
mod tests {
    /// Goal: a line that nobody wants costs nothing. Method: what would be in it can't be had; no test here has a subscriber.
    #[test]
    fn nothing_is_copied_for_a_line_that_nobody_wants() {
        let have = || -> u32 { unreachable!("it is not wanted") };
        line!(NODE, [value = have()], trace!(value, "a line"));
    }
}
