//! The caller's side: the handle of a child, and the calls, sends, streams and watches that are made through it.

pub(super) mod call_each;
pub(super) mod child_ref;
mod detached;
pub(super) mod handle;
mod in_flight;
pub(super) mod subscription;
mod wake_call;
pub(super) mod watch;
