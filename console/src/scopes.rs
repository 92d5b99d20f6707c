//! The scopes that the console shows. Scopes can be added, and can get a new handle, while it runs.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::scope::Scope;
use crate::source::{Source, with_handle};

/// The scopes, in the order in which they were added.
#[derive(Default)]
pub struct Scopes {
    all: Mutex<Vec<Arc<Scope>>>,
    viewed: Notify,
}

impl Scopes {
    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Scope>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a scope, or replaces the handle of the scope with the same name. That scope keeps its timeline.
    pub fn put(&self, source: Source) {
        let name = with_handle!(source, |handle| handle.scope().to_owned());
        let mut all = self.lock();
        match all.iter_mut().find(|scope| scope.name == name) {
            Some(known) => *known = Arc::new(Scope::new(name, source, known.timeline.clone())),
            None => all.push(Arc::new(Scope::new(name, source, Arc::default()))),
        }
    }

    /// Waits until a browser asks for the scopes. It returns at once if one has asked since the last call.
    pub async fn viewed(&self) {
        self.viewed.notified().await;
    }

    pub(crate) fn note_viewer(&self) {
        self.viewed.notify_one();
    }

    pub(crate) fn all(&self) -> Vec<Arc<Scope>> {
        self.lock().clone()
    }

    pub(crate) fn named(&self, name: &str) -> Option<Arc<Scope>> {
        self.lock().iter().find(|scope| scope.name == name).cloned()
    }
}

impl fmt::Debug for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.lock().iter().map(|scope| &scope.name)).finish()
    }
}
