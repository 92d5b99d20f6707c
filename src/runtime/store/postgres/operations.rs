//! Passes each operation to the module that has its statements.
//!
//! A batch of saves or commits is one transaction, so one value that a user's index, constraint or trigger refuses would fail those of all
//! other children in it. Such a batch is split and sent again in parts, until only the commits at fault fail (W8).

mod carried;
pub(super) mod children;
mod commit_results;
mod commits;
mod keys;
mod message_queries;
mod open_senders;
mod outside_queries;
mod row_queries;
pub(super) mod sessions;
mod states;

use std::pin::Pin;

use super::statement::Caller;
use crate::error::StoreError;
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation};
use crate::runtime::store::splitting::Splitting;

/// The classes of SQLSTATE that an index, a constraint or a trigger of the user raises for a value.
const DATA_ERRORS: [&str; 5] = ["22", "23", "27", "54", "P0"];

pub(super) async fn execute(caller: &Caller<'_>, operation: &Operation) -> Result<Answer> {
    if caller.scope.needs_cluster_check() {
        Box::pin(sessions::check_cluster(caller)).await?;
    }
    if !operation.is_for_session() && caller.schema.exposure.take_turn() {
        Box::pin(caller.schema.exposure.check(caller.client, &caller.schema.name)).await;
    }
    let Some(mut splitting) = Splitting::new(operation) else { return execute_whole(caller, operation).await };
    while let Some(part) = splitting.next_part() {
        let result = execute_whole(caller, &part).await;
        let is_for_data = result.as_ref().is_err_and(is_for_data);
        splitting.handle(result, is_for_data)?;
    }
    splitting.finish()
}

/// Whether a value in the batch may have caused an error.
fn is_for_data(error: &StoreError) -> bool {
    error.code().is_some_and(|code| DATA_ERRORS.iter().any(|class| code.starts_with(class)))
}

/// The future is boxed, because an unoptimised build would keep several copies of it on the stack for each caller.
fn execute_whole<'a>(
    caller: &'a Caller<'_>,
    operation: &'a Operation,
) -> Pin<Box<impl Future<Output = Result<Answer>>>> {
    Box::pin(dispatch(caller, operation))
}

async fn dispatch(caller: &Caller<'_>, operation: &Operation) -> Result<Answer> {
    match operation {
        Operation::Identify => Ok(Answer::Identity(caller.schema.id.cast_unsigned())),
        Operation::Open { session, floor } => sessions::open(caller, session, *floor).await,
        Operation::Renew(renewal) => sessions::renew(caller, renewal).await,
        Operation::Close(id) => sessions::close(caller, *id).await,
        Operation::Read(held) => children::read(caller, held).await,
        Operation::Inspect(held) => children::inspect(caller, held).await,
        Operation::Write { instance, top, changes } => children::write(caller, *instance, *top, changes).await,
        Operation::Snapshot { unless } => children::snapshot(caller, *unless).await,
        Operation::Load { instance, floor, loads } => states::load(caller, *instance, *floor, loads).await,
        Operation::Save(saves) => states::save(caller, saves).await,
        Operation::Forget(slots) => states::forget(caller, slots).await,
        Operation::ReadSlots(keys) => states::read_slots(caller, keys).await,
        Operation::ReadLocks(keys) => states::read_locks(caller, keys).await,
        Operation::ReadHolders(keys) => states::read_holders(caller, keys).await,
        Operation::Probe => states::probe(caller).await,
        Operation::Erase { floor, slots, with_keys } => states::erase(caller, *floor, slots, *with_keys).await,
        Operation::Get(keys) => states::get(caller, keys).await,
        Operation::List(after) => states::list(caller, after.as_ref()).await,
        Operation::Commit(all) => commits::commit(caller, all).await,
        Operation::Poll { count_max, counts_overdue, reports_outside, scan } => {
            message_queries::poll(caller, *count_max, *counts_overdue, *reports_outside, scan).await
        }
        Operation::ListMessages(query) => message_queries::list(caller, query).await,
        Operation::ListAlarms(query) => message_queries::list_alarms(caller, query).await,
        Operation::EditMessages(edit) => message_queries::edit(caller, edit).await,
        Operation::Scopes => children::scopes(caller).await,
        Operation::Sessions => sessions::list(caller).await,
        Operation::ListIds { after, before } => row_queries::list_ids(caller, after, before).await,
        Operation::ReadRows(reads) => row_queries::read(caller, reads).await,
        Operation::Sweep { scans } => row_queries::sweep(caller, *scans).await,
        Operation::ListRows { of, after, count_max } => {
            row_queries::list(caller, of.as_ref(), after.as_deref(), *count_max).await
        }
        Operation::ListKeys(after) => row_queries::list_keys(caller, after.as_ref()).await,
        Operation::PutKeys(all) => row_queries::put_keys(caller, all).await,
        Operation::DeleteKeys { of, keys } => keys::delete(caller, of, keys).await,
        Operation::Accept(kinds) => outside_queries::accept(caller, kinds).await,
        Operation::Send { messages, admission } => outside_queries::send(caller, messages, admission).await,
        Operation::CheckOutside => outside_queries::check_own(caller).await,
        Operation::CheckScopes(names) => outside_queries::check(caller, names).await.map(Answer::CheckedScopes),
        Operation::Move { retention, count_max } => outside_queries::move_next(caller, *retention, *count_max).await,
        Operation::ListOutside(after) => outside_queries::list(caller, *after).await,
    }
}
