//! Lets calls and streams wait until a batch of handlers, and all before it, are committed (H4).

use std::sync::Arc;

use tokio::sync::Semaphore;

/// The waiting end. The default has nothing to wait for.
#[derive(Clone, Default)]
pub(super) struct Confirmation(Option<Arc<Semaphore>>);

impl Confirmation {
    /// Waits for the commit. Returns `false` if it has failed.
    pub(super) async fn is_committed(&self) -> bool {
        let Some(semaphore) = &self.0 else { return true };
        semaphore.acquire().await.is_ok()
    }
}

/// The batch's end. If it is dropped without confirming, the commit has failed.
pub(super) struct Confirmer {
    /// `None` once it has confirmed.
    semaphore: Option<Arc<Semaphore>>,
}

impl Confirmer {
    pub(super) fn new() -> Self {
        Confirmer { semaphore: Some(Arc::new(Semaphore::new(0))) }
    }

    pub(super) fn confirmation(&self) -> Confirmation {
        Confirmation(self.semaphore.clone())
    }

    pub(super) fn confirm(&mut self) {
        if let Some(semaphore) = self.semaphore.take() {
            semaphore.add_permits(1);
        }
    }
}

impl Drop for Confirmer {
    fn drop(&mut self) {
        if let Some(semaphore) = &self.semaphore {
            semaphore.close();
        }
    }
}
