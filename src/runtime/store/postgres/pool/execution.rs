//! Carries out requests on a connection, and only on tables that are not being restored.
//!
//! Checking the catalog before each request would cost a round trip. Instead, each statement fails by itself if the table `store` is not
//! the one that was last checked, or if its function is missing. Only then is the catalog read again.

use std::sync::{Arc, Mutex};

use super::waiter::Payload;
use super::{Outcome, renewals};
use crate::error::StoreError;
use crate::proto::store::Answer;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::acknowledged::Receipt;
use crate::runtime::store::postgres::connect::Connection;
use crate::runtime::store::postgres::install::Schema;
use crate::runtime::store::postgres::operations::execute;
use crate::runtime::store::postgres::restores::TableId;
use crate::runtime::store::postgres::statement::{Caller, REPEATS_MAX};
use crate::runtime::sync::lock;

/// Requests that the server has carried out.
pub(super) struct Executed {
    /// One for each request.
    pub(super) answers: Vec<Answer>,
    /// The receipt of the last transaction that has written something.
    pub(super) receipt: Option<Receipt>,
}

/// Carries out one request, or several renewals.
pub(super) async fn run(connection: Arc<Connection>, schema: Arc<Schema>, payloads: Vec<Arc<Payload>>) -> Outcome {
    let result = run_on_whole_store(&connection, &schema, &payloads).await;
    Outcome::Executed(connection.confirm(result))
}

/// Every statement fails on tables that were restored since they were checked. If the restore is complete, the requests are sent again.
async fn run_on_whole_store(connection: &Connection, schema: &Schema, payloads: &[Arc<Payload>]) -> Result<Executed> {
    let operation = &payloads[0].operation;
    // If a tool has found too few additions for this operation, a node may have installed them since.
    if let Some(checked) = schema.checked()
        && checked.level.check(operation).is_ok()
    {
        let result = run_once(connection, schema, checked.store_table, payloads).await;
        if !matches!(result, Err(StoreError::Replaced)) {
            return result;
        }
    }
    let checked = schema.check_again(&connection.client).await?;
    checked.level.check(operation)?;
    run_once(connection, schema, checked.store_table, payloads).await
}

async fn run_once(
    connection: &Connection,
    schema: &Schema,
    store_table: TableId,
    payloads: &[Arc<Payload>],
) -> Result<Executed> {
    let first = &payloads[0];
    let last_receipt = Mutex::new(None);
    let caller = Caller {
        client: &connection.client,
        schema,
        store_table,
        scope: &first.scope,
        scale: first.scale,
        sets_isolation: connection.has_other_isolation,
        repeats_max: REPEATS_MAX,
        last_receipt: connection.gives_receipts.then_some(&last_receipt),
    };
    let answers = match payloads.len() {
        1 => vec![execute(&caller, &first.operation).await?],
        _ => renewals::renew_all(&caller, payloads).await?,
    };
    // A pooler can change servers without closing this connection. The generation in a renewal shows which server has answered.
    if let Some(Answer::Renewed(renewed)) = answers.first()
        && renewed.generation != caller.generation_of(connection.server.started_at)
    {
        connection.note_rerouted();
    }
    let receipt = *lock(&last_receipt);
    Ok(Executed { answers, receipt })
}
