//! Logging that never blocks the protocol loop.
//!
//! A `tracing` subscriber is user code and may block, for example when standard output is a full pipe. A thread that must not block
//! therefore passes each line, with its values, to another thread that writes it. Threads that have not set this up, as in tests and the
//! simulator, write their lines directly.
//!
//! A thread-local default subscriber would be simpler, but once one has been set, `tracing` stops forwarding to the `log` crate in the
//! whole process.

#[cfg(feature = "runtime")]
pub(crate) mod repeats;

use std::cell::OnceCell;
use std::fmt::{self, Display};

use tracing::Level;
use tracing::level_filters::{LevelFilter, STATIC_MAX_LEVEL};

/// A log line with its captured values. Calling it writes the line.
pub(crate) type Line = Box<dyn FnOnce() + Send>;

/// Takes a line, and its message if it is a warning.
type Sink = Box<dyn Fn(Option<&'static str>, Line)>;

thread_local! {
    static SINK: OnceCell<Sink> = const { OnceCell::new() };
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
    /// The changes that operators make.
    #[cfg(feature = "runtime")]
    pub(crate) const OPERATOR: &str = "haulout::operator";
}

/// Writes a line: `line!(NET, [from, reason = error.reason()], debug!(%from, %reason, "a connection ended"))`.
///
/// The first argument names a [`target`]. The brackets list the values that the line captures; they are copied only if the level
/// is enabled. The `tracing` macro gives the level, the fields and the message. Each field with a `%` or a `?` is [`Escaped`], so no line can forget
/// that for a user's text. Subscribers escape the other fields themselves.
macro_rules! line {
    ($target:ident, [$($name:ident $(= $value:expr)?),*], $level:ident!($($line:tt)*)) => {
        if $crate::logging::is_on($crate::logging::line!(@level $level)) {
            $($crate::logging::line!(@copy $name $(= $value)?);)*
            let warning = $crate::logging::line!(@warning $level $($line)*);
            $crate::logging::write(warning, move || $crate::logging::line!(@fields $target $level [] $($line)*));
        }
    };
    (@fields $target:ident $level:ident [$($done:tt)*] $message:literal $(, $value:expr)* $(,)?) => {
        tracing::$level!(target: $crate::logging::target::$target, $($done)* $message $(, $crate::logging::Escaped(&$value))*)
    };
    (@fields $target:ident $level:ident [$($done:tt)*] %$name:ident, $($rest:tt)+) => {
        $crate::logging::line!(@fields $target $level [$($done)* $name = %$crate::logging::Escaped(&$name),] $($rest)+)
    };
    (@fields $target:ident $level:ident [$($done:tt)*] $name:ident = %$value:expr, $($rest:tt)+) => {
        $crate::logging::line!(@fields $target $level [$($done)* $name = %$crate::logging::Escaped(&$value),] $($rest)+)
    };
    (@fields $target:ident $level:ident [$($done:tt)*] $name:ident = ?$value:expr, $($rest:tt)+) => {
        $crate::logging::line!(@fields $target $level [$($done)* $name = %$crate::logging::Escaped(format_args!("{:?}", $value)),] $($rest)+)
    };
    (@fields $target:ident $level:ident [$($done:tt)*] ?$name:ident, $($rest:tt)+) => {
        $crate::logging::line!(@fields $target $level [$($done)*] $name = ?$name, $($rest)+)
    };
    (@fields $target:ident $level:ident [$($done:tt)*] $name:ident $(= $value:expr)?, $($rest:tt)+) => {
        $crate::logging::line!(@fields $target $level [$($done)* $name $(= $value)?,] $($rest)+)
    };
    (@copy $name:ident) => { let $name = $name.to_owned(); };
    (@copy $name:ident = $value:expr) => { let $name = $value; };
    (@warning warn $message:tt $(,)?) => { Some($message) };
    (@warning warn $field:tt $($rest:tt)+) => { $crate::logging::line!(@warning warn $($rest)+) };
    (@warning $level:ident $($line:tt)*) => { None };
    (@level error) => { tracing::Level::ERROR };
    (@level warn) => { tracing::Level::WARN };
    (@level info) => { tracing::Level::INFO };
    (@level debug) => { tracing::Level::DEBUG };
    (@level trace) => { tracing::Level::TRACE };
}
pub(crate) use line;

/// Shows a user's text with its control characters escaped, so that it can't forge a line or drive a terminal.
pub(crate) struct Escaped<T>(pub(crate) T);

impl<T: Display> Display for Escaped<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for character in self.0.to_string().chars() {
            if character.is_control() {
                character.escape_default().fmt(f)?;
            } else {
                character.fmt(f)?;
            }
        }
        Ok(())
    }
}

/// Whether this level is enabled, in a `tracing` subscriber or, if there is none, in the logger of the `log` crate. `tracing` forwards to
/// that logger if its `log` feature is on.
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

/// Passes a line to this thread's sink, or writes it directly if there is none. The sink folds lines with the same `warning`.
pub(crate) fn write(warning: Option<&'static str>, line: impl FnOnce() + Send + 'static) {
    // The sink is already gone while a thread exits.
    let _ = SINK.try_with(|sink| match sink.get() {
        Some(take) => take(warning, Box::new(line)),
        None => line(),
    });
}

/// Sends all further lines of this thread to `take` instead of writing them.
///
/// # Panics
/// If this thread already has a sink.
#[cfg(feature = "runtime")]
pub(crate) fn redirect_to(take: impl Fn(Option<&'static str>, Line) + 'static) {
    let is_first = SINK.with(|sink| sink.set(Box::new(take)).is_ok());
    assert!(is_first, "this thread already has a log sink");
}

#[cfg(test)]
mod tests {
    /// Goal: a disabled line costs nothing. Method: evaluating its value would panic, and no test here has a subscriber.
    #[test]
    fn a_disabled_line_copies_nothing() {
        let have = || -> u32 { unreachable!("it is not wanted") };
        line!(NODE, [value = have()], trace!(value, "a line"));
    }
}
