//! What the run of an actor reads of its tables and its recorded calls.

use tokio::sync::oneshot;

use super::context::ChildContext;
use crate::error::LoadError;
use crate::proto::ChildEvent;
use crate::proto::store::messages::micros;
use crate::proto::store::rows::{Found, Query};

impl ChildContext {
    /// Reads what the store has committed. While that fails, it keeps trying for the length of the lease. It is cancel safe.
    pub(crate) async fn read_rows(&self, query: Query) -> Result<Found, LoadError> {
        let (reader, result) = oneshot::channel();
        let number = self.store_use().ok_or(LoadError::NoStore)?.begin_read(reader).ok_or(LoadError::Superseded)?;
        self.send_event(ChildEvent::Read(number, Box::new(query)));
        result.await.unwrap_or(Err(LoadError::Superseded))
    }

    /// Returns how long the keys of calls are kept, in microseconds.
    pub(crate) fn key_retention(&self) -> u64 {
        self.store_use().map_or(0, |store| micros(store.key_retention()))
    }
}
