//! The state machine behind a lock, so that handles can read it without a round trip to the protocol loop.
//!
//! Only the loop writes. It holds the lock while it feeds or drains the state machine, never while it waits. Readers never wait: one that
//! finds the lock taken sends the loop a request instead. The loop may have to wait for a reader, so reads under the lock are bounded and
//! run no user code. While the loop waits for the lock, no new reader gets it.
//!
//! If a reader is preempted, the loop waits until it is scheduled again. Nothing can hold the lock for longer than that.
//!
//! Publishing a copy of the state would need no lock, but would cost memory for every child or a copy for every change.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

use crate::proto::Node;

/// The number of children that a handle reads before it lets the protocol loop continue.
pub(crate) const PEEKED_MAX: usize = 512;

/// The loop's access. Once it is dropped, views read nothing.
#[derive(Debug)]
pub(crate) struct SharedState(Arc<RwLock<Node>>);

impl SharedState {
    pub(crate) fn new(node: Node) -> Self {
        SharedState(Arc::new(RwLock::new(node)))
    }

    pub(crate) fn view(&self) -> StateView {
        StateView(Arc::downgrade(&self.0))
    }

    /// Locks for reading, which does not wait for other readers.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Node> {
        // Only a panic of the loop poisons the lock, and ends the loop.
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks for writing.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Node> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle's read-only access.
#[derive(Clone, Debug)]
pub(crate) struct StateView(Weak<RwLock<Node>>);

impl StateView {
    /// Returns a view of no node.
    pub(crate) fn disconnected() -> Self {
        StateView(Weak::new())
    }

    /// Reads without waiting. Returns `None` if the loop holds the lock, is gone or has panicked.
    pub(crate) fn peek<T>(&self, read: impl FnOnce(&Node) -> T) -> Option<T> {
        let mut read = Some(read);
        let mut seen = None;
        self.peek_dyn(&mut |node| {
            if let Some(read) = read.take() {
                seen = Some(read(node));
            }
        });
        seen
    }

    /// Not generic, or each crate that peeks would compile the code that drops a whole node.
    fn peek_dyn(&self, read: &mut dyn FnMut(&Node)) {
        if let Some(state) = self.0.upgrade()
            && let Ok(node) = state.try_read()
        {
            read(&node);
        }
    }
}

#[cfg(test)]
mod tests;
