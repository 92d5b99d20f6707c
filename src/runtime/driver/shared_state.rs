//! The state machine behind a lock, so that handles can read it without a trip to the protocol loop.
//!
//! The loop alone writes, and holds the lock only while it feeds the state machine or drains it, never while it waits.
//! Nobody waits for the loop: a reader that finds it at work asks it instead. The loop may have to wait for a reader,
//! so what is read under the lock is bounded, and nothing of the user's runs meanwhile. When the loop waits, no new
//! reader gets in before it.
//!
//! If the scheduler takes a reader off its processor, the loop waits until it is back. None of the user's code runs under the lock,
//! so nobody can hold it for longer.
//!
//! A published copy of the state would need no lock, but memory for every child or a copy with every change.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};

use crate::proto::Node;

/// The loop's end. When it is dropped there is nothing to read any more.
#[derive(Debug)]
pub(crate) struct SharedState(Arc<RwLock<Node>>);

impl SharedState {
    pub(crate) fn new(node: Node) -> Self {
        SharedState(Arc::new(RwLock::new(node)))
    }

    pub(crate) fn view(&self) -> StateView {
        StateView(Arc::downgrade(&self.0))
    }

    /// For looking on: does not wait for readers.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Node> {
        // Only a panic of the loop poisons the lock, and ends the loop.
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// For everything else.
    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Node> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle's end.
#[derive(Clone, Debug)]
pub(crate) struct StateView(Weak<RwLock<Node>>);

impl StateView {
    /// Of no node.
    pub(crate) fn disconnected() -> Self {
        StateView(Weak::new())
    }

    /// Reads at once, or not at all: if the loop is at work just now, is gone, or has panicked.
    pub(crate) fn peek<T>(&self, read: impl FnOnce(&Node) -> T) -> Option<T> {
        let state = self.0.upgrade()?;
        let node = state.try_read().ok()?;
        Some(read(&node))
    }
}

#[cfg(test)]
mod tests;
