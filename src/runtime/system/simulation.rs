//! The interface through which the test kit replaces the operating system.
//!
//! Without the feature `testing`, a [`Simulated`] value can't exist, so the compiler removes every branch that has one.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::panic::{PanicHookInfo, RefUnwindSafe};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::ReadBuf;

pub(crate) use self::switch::*;
use crate::admin::HistoryEntry;
use crate::proto::Time;
use crate::proto::store::messages::MessageId;
use crate::spec::ChildId;

#[cfg(feature = "testing")]
mod switch {
    use std::cell::RefCell;

    use super::System;

    /// A handle to an object of the test kit.
    pub(crate) type Simulated<T> = std::sync::Arc<T>;

    thread_local! {
        static CURRENT: RefCell<Option<Simulated<dyn System>>> = const { RefCell::new(None) };
    }

    /// Returns the system of the simulated process that this thread is running.
    pub(crate) fn current() -> Option<Simulated<dyn System>> {
        CURRENT.try_with(|current| current.borrow().clone()).ok()?
    }

    /// Makes `system` the current one until the result is dropped.
    pub(crate) fn enter(system: Simulated<dyn System>) -> impl Sized {
        struct Entered(Option<Simulated<dyn System>>);
        impl Drop for Entered {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        Entered(CURRENT.replace(Some(system)))
    }
}

#[cfg(not(feature = "testing"))]
mod switch {
    use std::marker::PhantomData;

    #[derive(Debug)]
    pub(crate) struct Simulated<T: ?Sized>(!, PhantomData<std::sync::Arc<T>>);

    impl<T: ?Sized> Clone for Simulated<T> {
        fn clone(&self) -> Self {
            match self.0 {}
        }
    }

    impl<T: ?Sized> std::ops::Deref for Simulated<T> {
        type Target = T;

        fn deref(&self) -> &T {
            match self.0 {}
        }
    }

    #[inline(always)]
    pub(crate) fn current() -> Option<Simulated<dyn super::System>> {
        None
    }
}

/// The operating system, as one simulated process sees it.
pub(crate) trait System: Send + Sync + RefUnwindSafe {
    /// Returns the time since the test began.
    fn now(&self) -> Time;
    fn timer(&self) -> Simulated<dyn Timer>;
    fn fill_random(&self, bytes: &mut [u8]);
    fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, String>;
    /// Opens a port on the process's host. 0 picks a free one.
    fn bind(&self, port: u16) -> io::Result<Simulated<dyn Port>>;
    fn connect(&self, to: SocketAddr) -> Simulated<dyn Stream>;
    fn trace(&self, trace: Trace<'_>);
    /// Notes an attempt at a durable message. Returns an error if the test makes it fail before the child sees it.
    fn deliver(&self, to: &ChildId, request: &str, id: MessageId, attempt: u32) -> Option<&'static str>;
}

/// A timer on the clock of [`System::now`].
pub(crate) trait Timer: Send + Sync + RefUnwindSafe {
    fn set(&self, due: Option<Time>);
    fn poll_due(&self, cx: &Context<'_>) -> Poll<()>;
}

/// A UDP socket and a TCP listener. Dropping it closes both.
pub(crate) trait Port: Send + Sync + RefUnwindSafe {
    fn addr(&self) -> SocketAddr;
    fn send(&self, bytes: &[u8], to: SocketAddr);
    fn poll_readable(&self, cx: &Context<'_>) -> Poll<()>;
    fn receive(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)>;
    fn poll_accept(&self, cx: &Context<'_>) -> Poll<Simulated<dyn Stream>>;
}

/// One end of a TCP connection. Dropping it closes the connection.
pub(crate) trait Stream: Send + Sync + RefUnwindSafe {
    fn local_addr(&self) -> SocketAddr;
    fn peer_addr(&self) -> SocketAddr;
    fn poll_connected(&self, cx: &Context<'_>) -> Poll<io::Result<()>>;
    fn poll_read(&self, cx: &Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>>;
    fn poll_write(&self, cx: &Context<'_>, parts: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>>;
    fn shut_down(&self);
    /// Probes the peer at this interval, and fails the connection after two probes without an answer.
    fn keep_alive(&self, interval: Duration);
}

macro_rules! opaque_debug {
    ($($name:ident),*) => {$(
        impl fmt::Debug for dyn $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(stringify!($name))
            }
        }
    )*};
}
opaque_debug!(System, Timer, Stream);

/// What a node tells the test kit, for its report and its watchdog. It has no effect on the node.
#[cfg_attr(not(feature = "testing"), allow(dead_code, reason = "only the kit reads it"))]
pub(crate) enum Trace<'a> {
    History(&'a HistoryEntry),
    /// A call to this child has failed, or is retried.
    Call(&'a ChildId, fmt::Arguments<'a>),
    /// A handler or a task of this child was dropped before it returned.
    Aborted(&'a ChildId, fmt::Arguments<'a>),
    /// Something has happened to a task of this actor.
    Task(&'a ChildId, fmt::Arguments<'a>),
    /// An attempt at a task of this actor has failed.
    TaskFailed(&'a ChildId, fmt::Arguments<'a>),
    PollBegins(&'a ChildId),
    PollEnds,
    /// The protocol loop has panicked with this message.
    LoopPanic(&'a str),
    /// Any code is about to panic.
    Panic(&'a PanicHookInfo<'a>),
}

/// Passes a trace to the test kit, if this is a simulated process.
#[inline(always)]
pub(crate) fn trace(trace: Trace<'_>) {
    if let Some(system) = current() {
        system.trace(trace);
    }
}

/// Returns the error with which the test kit fails this attempt at a durable message, if this is a simulated process.
#[inline(always)]
pub(crate) fn delivery_fault(to: &ChildId, request: &str, id: MessageId, attempt: u32) -> Option<&'static str> {
    current()?.deliver(to, request, id, attempt)
}
