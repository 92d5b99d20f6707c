//! A queue for the many children that are idle: it takes only a pointer while it is empty.

use std::collections::{VecDeque, vec_deque};

/// A queue that frees its memory whenever it becomes empty. Its methods behave like those of `VecDeque`.
#[derive(Debug)]
#[allow(clippy::box_collection, reason = "an empty `VecDeque` takes four times as much")]
pub(crate) struct LazyQueue<T>(Option<Box<VecDeque<T>>>);

impl<T> LazyQueue<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |items| items.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn get(&self, at: usize) -> Option<&T> {
        self.0.as_ref()?.get(at)
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.get(0)
    }

    pub(crate) fn iter(&self) -> vec_deque::Iter<'_, T> {
        self.0.as_ref().map(|items| items.iter()).unwrap_or_default()
    }

    pub(crate) fn iter_mut(&mut self) -> vec_deque::IterMut<'_, T> {
        self.0.as_mut().map(|items| items.iter_mut()).unwrap_or_default()
    }

    pub(crate) fn push_back(&mut self, item: T) {
        self.0.get_or_insert_default().push_back(item);
    }

    pub(crate) fn pop_front(&mut self) -> Option<T> {
        self.remove(0)
    }

    pub(crate) fn remove(&mut self, at: usize) -> Option<T> {
        let item = self.0.as_mut()?.remove(at);
        self.free_if_empty();
        item
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        if let Some(items) = &mut self.0 {
            items.retain(keep);
        }
        self.free_if_empty();
    }

    /// Removes all items, and returns them.
    pub(crate) fn take(&mut self) -> VecDeque<T> {
        self.0.take().map(|items| *items).unwrap_or_default()
    }

    fn free_if_empty(&mut self) {
        self.0.take_if(|items| items.is_empty());
    }
}

impl<T> Default for LazyQueue<T> {
    fn default() -> Self {
        LazyQueue(None)
    }
}
