//! The store: a database that remembers children, their saved state and their locks.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::error::StoreError;
use crate::proto::store::{Answer, Operation, StoreSetup};

/// A connection to a store. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {
    setup: StoreSetup,
    jobs: mpsc::UnboundedSender<Job>,
}

/// A scope within a store, which several clusters may share.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ScopeName {
    pub(crate) cluster: Box<str>,
    pub(crate) scope: Box<str>,
}

/// An operation on its way to the back end.
pub(crate) struct Job {
    pub(crate) scope: Arc<ScopeName>,
    pub(crate) operation: Operation,
    /// Counted from when the job is submitted. The job then fails with [`StoreError::Timeout`].
    pub(crate) timeout: Duration,
    /// Called once, on a thread of the store. It does not block.
    pub(crate) done: Box<dyn FnOnce(Result<Answer, StoreError>) + Send>,
}

impl Store {
    pub(crate) fn setup(&self) -> StoreSetup {
        self.setup
    }

    /// Queues a job. Never blocks, so the protocol loop may call it.
    pub(crate) fn submit(&self, job: Job) {
        let _ = self.jobs.send(job);
    }
}
