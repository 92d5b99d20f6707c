//! The signals by which the operating system asks a process to stop.

use std::future::{poll_fn, ready};
use std::io;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use crate::runtime::sync::lock;

/// Returns a future that resolves when this process is asked to stop. Call [`Node::leave`](crate::Node::leave) then.
///
/// | system | it resolves on |
/// |---|---|
/// | Unix | SIGTERM, which Kubernetes, Docker and systemd send, and SIGINT (Ctrl-C) |
/// | Windows | Ctrl-C, Ctrl-Break, the closing of the console, and the shutdown of the system or the container |
///
/// The handlers are installed by this call, so a signal that arrives before the future is awaited is not lost. They stay installed after
/// the future is dropped, so these signals no longer end the process by themselves. Each of several futures resolves on the same
/// signal. haulout handles no signal otherwise, except in PID 1, which would drop it: there, a signal is kept for this function from the
/// start of a node, or of a connection to PostgreSQL.
///
/// Call it first in `main`, because PID 1 of a container ignores SIGTERM until it has a handler. Race all of your start-up against it,
/// because a node may wait for its cluster or its store for any time.
///
/// Windows ends the process a few seconds after a closing or a shutdown, even during a leave. A Windows service is stopped by a control
/// request instead, which this function does not see.
///
/// # Errors
/// Fails if the operating system refuses a handler.
///
/// # Panics
/// On Unix, outside a tokio runtime that has its I/O driver. The [test kit](crate::manual::testing) has none, so call this in `main`.
///
/// # Example
/// ```no_run
/// # async fn example() -> Result<(), haulout::BoxError> {
/// let shutdown = haulout::shutdown_signal()?;
/// let node = haulout::Node::builder(haulout::Config::from_env()?).start().await?;
/// # async fn serve(_: &haulout::Node) -> Result<(), haulout::BoxError> { Ok(()) }
/// tokio::select! {
///     () = shutdown => {}
///     result = serve(&node) => result?,
/// }
/// node.leave().await?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "SIGTERM", alias = "SIGINT", alias = "ctrl_c")]
pub fn shutdown_signal() -> io::Result<impl Future<Output = ()> + Send + Unpin + 'static> {
    let mut early = lock(&EARLY);
    if let Early::Listening(mut listener) = early.take_listener() {
        let has_arrived = Pin::new(&mut listener).poll(&mut Context::from_waker(Waker::noop())).is_ready();
        if !has_arrived {
            return Ok(listener);
        }
        *early = Early::Arrived;
    }
    let listener: Listener = if matches!(*early, Early::Arrived) { Box::new(ready(())) } else { Box::new(listen()?) };
    Ok(listener)
}

type Listener = Box<dyn Future<Output = ()> + Send + Unpin>;

/// The listener that PID 1 has before the first call of [`shutdown_signal`].
enum Early {
    NotYet,
    Listening(Listener),
    /// A signal has arrived before that call. Each part of the program that asks has to learn of it.
    Arrived,
    Taken,
}

impl Early {
    /// Returns the state, and leaves one in which no early listener is started any more.
    fn take_listener(&mut self) -> Early {
        let next = if matches!(self, Early::Arrived) { Early::Arrived } else { Early::Taken };
        std::mem::replace(self, next)
    }
}

static EARLY: Mutex<Early> = Mutex::new(Early::NotYet);

/// Keeps a signal for [`shutdown_signal`], if this process is PID 1. The system drops the signals for which that process has no handler, so
/// a program that never asks for them notices nothing. Call this in a runtime that has its I/O driver.
pub(crate) fn listen_early() {
    if !cfg!(unix) || std::process::id() != 1 {
        return;
    }
    let mut early = lock(&EARLY);
    // If the system refuses the handler, `shutdown_signal` reports that.
    if matches!(*early, Early::NotYet)
        && let Ok(listener) = listen()
    {
        *early = Early::Listening(Box::new(listener));
    }
}

#[cfg(unix)]
fn listen() -> io::Result<impl Future<Output = ()> + Send + Unpin> {
    use tokio::signal::unix::{SignalKind, signal};

    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(poll_fn(move |cx| {
        let has_arrived = terminate.poll_recv(cx).is_ready() || interrupt.poll_recv(cx).is_ready();
        if has_arrived { Poll::Ready(()) } else { Poll::Pending }
    }))
}

#[cfg(windows)]
fn listen() -> io::Result<impl Future<Output = ()> + Send + Unpin> {
    use tokio::signal::windows::{ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

    // Unlike on Unix, tokio lets an event end the process again once it has no listener. A second Ctrl-C would then cut the leave short.
    static KEPT: std::sync::OnceLock<Box<dyn Send + Sync>> = std::sync::OnceLock::new();
    let kept = (ctrl_c()?, ctrl_break()?, ctrl_close()?, ctrl_shutdown()?);
    KEPT.get_or_init(|| Box::new(kept));

    let mut interrupt = ctrl_c()?;
    let mut break_key = ctrl_break()?;
    let mut close = ctrl_close()?;
    let mut shutdown = ctrl_shutdown()?;
    Ok(poll_fn(move |cx| {
        let has_arrived = interrupt.poll_recv(cx).is_ready()
            || break_key.poll_recv(cx).is_ready()
            || close.poll_recv(cx).is_ready()
            || shutdown.poll_recv(cx).is_ready();
        if has_arrived { Poll::Ready(()) } else { Poll::Pending }
    }))
}
