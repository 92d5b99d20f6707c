//! The signals by which the operating system asks a process to stop.

use std::future::poll_fn;
use std::io;
use std::sync::Mutex;
use std::task::Poll;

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
/// signal. haulout handles no signal otherwise, except in PID 1, which would drop it: there, the first future also resolves on a signal that
/// has arrived since a node was started or a connection to PostgreSQL was begun.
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
    let early = std::mem::replace(&mut *lock(&EARLY), Early::Taken);
    match early {
        Early::Listening(listener) => Ok(listener),
        Early::NotYet | Early::Taken => Ok(Box::new(listen()?) as Listener),
    }
}

type Listener = Box<dyn Future<Output = ()> + Send + Unpin>;

/// The listener that PID 1 has before the first call of [`shutdown_signal`].
enum Early {
    NotYet,
    Listening(Listener),
    Taken,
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
