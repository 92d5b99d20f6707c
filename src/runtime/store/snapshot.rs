//! What the back ends share for a store that reads from one snapshot: a queue that is served in order, within one transaction.

use std::time::Duration;

use tokio::time::timeout;

use super::ScopeName;
use super::worker::{Opened, Requests};
use crate::error::StoreError;
use crate::proto::crdt::Seen;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, ID_UNKNOWN, Operation, Snapshot};

/// A snapshot ends if it is not read for this long, because the database keeps every old row for it.
pub(super) const IDLE_MAX: Duration = Duration::from_mins(5);

/// Answers requests until the store is dropped or the snapshot has ended. Dropping `read` must end the transaction.
pub(super) async fn serve(mut requests: Requests, mut read: impl AsyncFnMut(&ScopeName, &Operation) -> Result<Answer>) {
    let why = loop {
        let Ok(request) = timeout(IDLE_MAX, requests.recv()).await else { break "it was not read for 5 minutes" };
        let Some((request, _)) = request else { return };
        if !request.operation.is_listing() {
            (request.done)(Err(StoreError::ReadOnly("this store is a snapshot".into())));
        } else if let Ok(result) = timeout(request.timeout, read(&request.scope, &request.operation)).await {
            (request.done)(result);
        } else {
            (request.done)(Err(StoreError::Timeout));
            break "a read has timed out";
        }
    };

    drop(read);
    while let Some((request, _)) = requests.recv().await {
        (request.done)(Err(StoreError::Unreachable(
            format!("the snapshot has ended, because {why}: start again").into(),
        )));
    }
}

/// Serves the snapshot of a database that has no store.
pub(super) async fn serve_empty(opened: Opened, requests: Requests) {
    let _ = opened.send(Ok(ID_UNKNOWN));
    serve(requests, async |_, operation| empty_answer(operation)).await;
}

fn empty_answer(operation: &Operation) -> Result<Answer> {
    Ok(match operation {
        Operation::Get(keys) => Answer::Got(vec![None; keys.len()]),
        Operation::List(_) => Answer::States(Vec::new()),
        Operation::ListMessages { .. } | Operation::ListAlarms(_) => Answer::Messages { now: 0, messages: Vec::new() },
        Operation::Scopes => Answer::Scopes(Vec::new()),
        Operation::Snapshot { .. } => {
            Answer::Snapshot(Snapshot { top: 0, seen: Seen::default(), rows: Some(Vec::new()) })
        }
        Operation::ListIds { .. } => Answer::Ids(Vec::new()),
        Operation::ListRows { .. } => Answer::Rows(Vec::new()),
        Operation::ListKeys(_) => Answer::Keys(Vec::new()),
        Operation::ListOutside(_) => Answer::Outside(Vec::new()),
        _ => return Err(StoreError::NoStore("it had none when the snapshot was taken".into())),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::runtime::store::Store;

    #[tokio::test(start_paused = true)]
    async fn a_forgotten_snapshot_ends_its_transaction_and_says_so() {
        let (sender, requests) = tokio::sync::mpsc::unbounded_channel();
        let transaction = Arc::new(());
        let store = Store::new((1, sender));
        let open = Arc::downgrade(&transaction);
        let read = async move |_: &ScopeName, _: &Operation| {
            let _held = &transaction;
            Ok(Answer::Scopes(Vec::new()))
        };
        let reader = async move {
            for _ in 0..2 {
                tokio::time::sleep(IDLE_MAX - Duration::from_secs(1)).await;
                assert_eq!((store.scopes("shop").await, open.strong_count()), (Ok(Vec::new()), 1));
            }
            tokio::time::sleep(IDLE_MAX * 2).await;
            assert_eq!(open.strong_count(), 0);
            assert!(store.scopes("shop").await.unwrap_err().to_string().contains("not read for 5 minutes"));
        };
        tokio::join!(serve(requests, read), reader);
    }
}
