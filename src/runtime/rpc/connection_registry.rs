//! The connections for calls that are open, each with the means to reach its task.

use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use crate::base::ordered::OrdMap;
use crate::proto::{ConnId, InstanceId};
use crate::runtime::sync::{Watched, lock};

/// The open connections for calls.
#[derive(Default)]
pub(super) struct CallConnections {
    pub(super) open: Mutex<OrdMap<ConnId, Connection>>,
    /// Notified when the last one has ended.
    pub(super) all_ended: Notify,
}

pub(super) struct Connection {
    pub(super) task: Option<AbortHandle>,
    pub(super) peer: InstanceId,
    pub(super) checks: mpsc::Sender<Arc<Check>>,
    pub(super) drains: Arc<Watched<bool>>,
}

/// The task's end of a [`Connection`].
pub(super) struct Signals {
    pub(super) checks: mpsc::Receiver<Arc<Check>>,
    pub(super) drains: Arc<Watched<bool>>,
}

/// A member's liveness check of its connections. Each of their tasks holds a reference, and the last one to run confirms it.
pub(super) struct Check {
    pub(super) caller: InstanceId,
    pub(super) token: u64,
}

impl CallConnections {
    /// Aborts the task of a connection.
    pub(super) fn abort(&self, conn: ConnId) {
        let task = lock(&self.open).get(&conn).and_then(|open| open.task.clone());
        if let Some(task) = task {
            task.abort();
        }
    }
}
