//! Sends the messages from outside of one node to a scope, in shared statements, so that thousands of senders leave connections to the
//! commits.

use std::sync::Arc;
use std::time::Duration;

use super::batches::Batches;
use super::saved_states::unexpected_answer;
use super::{ScopeName, Store};
use crate::error::StoreError;
use crate::proto::store::outside_messages::{Admission, OutsideRow, Sent};
use crate::proto::store::{Answer, Operation};

/// How long a statement may go without progress.
const TIMEOUT: Duration = Duration::from_secs(8);

/// The messages that wait to be sent to one scope.
#[derive(Debug)]
pub(crate) struct SendQueue {
    store: Store,
    scope: Arc<ScopeName>,
    admission: Admission,
    batches: Arc<Batches>,
}

impl SendQueue {
    pub(crate) fn new(store: Store, scope: Arc<ScopeName>, has_opted_in: bool) -> Self {
        let admission = if has_opted_in { Admission::Any } else { Admission::OptedIn };
        SendQueue { store, scope, admission, batches: Batches::new(TIMEOUT) }
    }

    /// Makes one attempt. Returns the store's time, and what became of the message.
    pub(crate) async fn send(&self, row: OutsideRow) -> Result<(u64, Sent), StoreError> {
        let send = Operation::Send { messages: vec![row], admission: self.admission.clone() };
        match self.batches.run(&self.store, &self.scope, send).await? {
            Answer::Sent { now, results } if results.len() == 1 => Ok((now, results[0])),
            _ => Err(unexpected_answer()),
        }
    }
}
