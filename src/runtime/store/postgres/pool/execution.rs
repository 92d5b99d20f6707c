//! Carries out jobs on a connection, and only on tables that are not being restored.

use std::sync::Arc;

use super::waiter::Request;
use super::{Outcome, renewals};
use crate::error::StoreError;
use crate::proto::store::Answer;
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::connect::Connection;
use crate::runtime::store::postgres::install::Schema;
use crate::runtime::store::postgres::operations::execute;
use crate::runtime::store::postgres::restores::TableId;
use crate::runtime::store::postgres::statement::{Caller, REPEATS_MAX};

/// Carries out one job, or several renewals.
pub(super) async fn run(connection: Arc<Connection>, schema: Arc<Schema>, requests: Vec<Arc<Request>>) -> Outcome {
    let result = run_on_whole_store(&connection, &schema, &requests).await;
    Outcome::Executed(connection.confirm(result))
}

/// Every statement fails on tables that were restored since they were checked. If the restore is complete, the jobs are sent again.
async fn run_on_whole_store(
    connection: &Connection,
    schema: &Schema,
    requests: &[Arc<Request>],
) -> Result<Vec<Answer>> {
    let checked = match schema.store_table() {
        Some(store_table) => store_table,
        None => schema.check_again(&connection.client).await?,
    };
    let result = run_once(connection, schema, checked, requests).await;
    if !matches!(result, Err(StoreError::Replaced)) {
        return result;
    }
    let restored = schema.check_again(&connection.client).await?;
    if restored == checked { result } else { run_once(connection, schema, restored, requests).await }
}

async fn run_once(
    connection: &Connection,
    schema: &Schema,
    store_table: TableId,
    requests: &[Arc<Request>],
) -> Result<Vec<Answer>> {
    let first = &requests[0];
    let caller = Caller {
        client: &connection.client,
        schema,
        store_table,
        scope: &first.scope,
        sets_isolation: connection.has_other_isolation,
        repeats_max: REPEATS_MAX,
    };
    let answers = match requests.len() {
        1 => vec![execute(&caller, &first.operation).await?],
        _ => renewals::renew_all(&caller, requests).await?,
    };
    if let Some(Answer::Renewed(renewed)) = answers.first()
        && renewed.generation != caller.generation_of(connection.server.started_at)
    {
        connection.note_rerouted();
    }
    Ok(answers)
}
