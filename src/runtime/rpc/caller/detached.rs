//! Makes a send that nobody waits for.

use std::sync::Arc;

use super::handle::ChildHandle;
use super::in_flight::PreparedCall;
use crate::error::{CallError, Undelivered};
use crate::runtime::sync::erased;

/// One send's share of the limits, which is released on drop.
struct Reservation {
    handle: Arc<ChildHandle>,
    bytes: usize,
}

impl Reservation {
    fn take(handle: Arc<ChildHandle>, bytes: usize) -> Result<Reservation, Undelivered> {
        handle.access.dispatcher.detached.reserve(&handle.to, bytes)?;
        Ok(Reservation { handle, bytes })
    }

    fn report(&self, error: &CallError) {
        let dispatcher = &self.handle.access.dispatcher;
        dispatcher.detached.report(dispatcher.clock.now(), &self.handle.to, error);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.handle.access.dispatcher.detached.release(&self.handle.to, self.bytes);
    }
}

/// Queues a request now, so that it keeps its place in the order, and leaves the waiting to a task.
pub(super) fn send(asked: PreparedCall) -> Result<(), CallError> {
    let bytes = asked.request.as_ref().map_or(0, |request| request.body.len());
    let reservation = Reservation::take(asked.handle.clone()?, bytes)?;
    let recording = asked.recording();
    let mut call = asked.start()?;
    if let Some(recording) = recording {
        recording.note_sent();
    }
    if let Some(ended) = call.try_finish() {
        return ended.map(drop);
    }

    reservation.handle.access.dispatcher.user.clone().spawn(erased(async move {
        if let Err(error) = call.finish().await {
            reservation.report(&error);
        }
    }));
    Ok(())
}
