//! The commands that use the database and no node: `state`, `messages`, `tasks`, `rows`, `keys` and `store`.

mod export;
mod import;
pub(super) mod keys;
pub(super) mod messages;
mod row_lines;
pub(super) mod rows;
mod state_lines;
pub(super) mod tasks;

use base64ct::{Base64, Encoding};
use haulout::messages::PendingMessages;
use haulout::{DeleteStateError, SavedStates, Store, StoreError};
use haulout_console::json::{Lenient, id_json, id_text};
use serde_json::json;

use crate::arguments::{self, Database, State};
use crate::clients::only;
use crate::context::Context;
use crate::database::{builder, connect, existing, url};
use crate::failure::{Exit, Failure, Result};
use crate::values::stored::{StoredState, show_if_deep};

/// Returns the scope that `--scope` names, or else all that the cluster has in the store.
async fn scopes(context: &Context, store: &Store, cluster: &str) -> Result<Vec<String>> {
    let scopes = store.scopes(cluster).await?;
    match context.scope() {
        _ if scopes.is_empty() => Err(Failure::new(
            Exit::NotFound,
            format_args!(
                "the store has nothing of the cluster {cluster}: check the URL, and the cluster's name in the configuration"
            ),
        )),
        Some(scope) if scopes.iter().any(|stored| stored == scope) => Ok(vec![scope.into()]),
        Some(scope) => Err(Failure::new(
            Exit::NotFound,
            format_args!("the store has no scope {scope}, only {}", scopes.join(", ")),
        )),
        None => Ok(scopes),
    }
}

async fn states(context: &Context, database: Database) -> Result<SavedStates> {
    let cluster = context.config()?.cluster;
    let store = connect(context, database).await?;
    let scope = only(scopes(context, &store, &cluster).await?)?;
    Ok(store.saved_states(&cluster, &scope))
}

async fn pending_messages(context: &Context, database: Database) -> Result<PendingMessages> {
    let cluster = context.config()?.cluster;
    let store = connect(context, database).await?;
    let scope = only(scopes(context, &store, &cluster).await?)?;
    Ok(store.messages(&cluster, &scope))
}

fn failed_delete(error: DeleteStateError) -> Failure {
    match error {
        DeleteStateError::Store(error) => failed_change(error),
        error => error.into(),
    }
}

/// A store with an old schema refuses a change before its first step, so its data is known to be unchanged.
fn failed_change(error: StoreError) -> Failure {
    match error {
        StoreError::Permission(ref why) if error.is_older_schema() => Failure::new(
            Exit::Refused,
            format_args!("it is not possible {why}, or with the SQL of `haulout store schema` on PostgreSQL"),
        ),
        error => error.into(),
    }
}

pub(super) async fn state(context: &Context, command: State) -> Result {
    let out = &context.out;
    let none = || Failure::new(Exit::NotFound, "this child has no saved state");
    match command {
        State::Get { id, raw, database } => {
            let state = states(context, database).await?.get(context.id(&id)?.as_bytes()).await?.ok_or_else(none)?;
            if state.is_unfinished_import() && !raw {
                let why = "an import of this actor is under way or was interrupted: repeat it to get the state";
                return Err(Failure::new(Exit::Attention, why));
            }
            if state.version() > 0 && !raw {
                out.note(format_args!("The state has version {}.", state.version()));
            }

            let value = match state.decode() {
                Ok(Lenient(value)) => Ok(value),
                Err(why) => show_if_deep(StoredState::split(state.bytes()).value).ok_or(why),
            };
            match value {
                _ if raw && out.is_json => {
                    out.json(&json!({"base64": Base64::encode_string(state.bytes()), "version": state.version()}))?
                }
                _ if raw => out.bytes(state.bytes())?,
                Ok(value) if out.is_json => out.json(&value)?,
                Ok(value) => out.pretty_json(&value)?,
                Err(why) => {
                    return Err(Failure::new(
                        Exit::Refused,
                        format_args!("it can't be shown as JSON, so add --raw: {why}"),
                    ));
                }
            }
        }
        State::Delete { id, with_keys, database } => {
            let id = context.id(&id)?;
            let states = states(context, database).await?;
            let deleted =
                if with_keys { states.delete_with_keys(&id).await } else { states.delete(id.as_bytes()).await };
            let existed = deleted.map_err(failed_delete)?;
            if !existed {
                return Err(none());
            }
            let keys = if with_keys { ", and with its keys except for those of pending messages" } else { "" };
            out.either(
                &json!({"id": id_json(&id), "result": "deleted"}),
                format_args!(
                    "The saved state of {} is deleted, with any rows, alarms and tasks{keys}. A run that has loaded it is restarted \
                     within about 10 s.",
                    id_text(&id)
                ),
            )?;
        }
    }
    Ok(Exit::Fine)
}

/// An import needs the rights of a node, because it installs the schema.
fn failed_connection(error: StoreError) -> Failure {
    match error {
        StoreError::Permission(_) => Failure::new(Exit::Refused, format_args!("nothing was imported: {error}")),
        error => error.into(),
    }
}

pub(super) async fn store(context: &Context, command: arguments::Store) -> Result {
    match command {
        arguments::Store::Schema { name } => {
            let sql = Store::schema_sql(&name)?;
            if context.out.is_json {
                context.out.json(&json!({"sql": sql}))?
            } else {
                context.out.verbatim(format!("{sql}\n").as_bytes())?
            }
            Ok(Exit::Fine)
        }
        arguments::Store::Export { without_messages, database } => {
            let cluster = context.config()?.cluster;
            let store = existing(context, database)?.connect_snapshot().await?;
            let scopes = scopes(context, &store, &cluster).await?;
            export::export(&context.out, &store, &cluster, &scopes, !without_messages).await
        }
        arguments::Store::Import { file: path, overwrite, messages, allow_count_mismatch, from_cluster, database } => {
            // The whole file is checked before anything is written.
            let cluster = context.config()?.cluster;
            let mut file =
                import::read(&context.out, &path, from_cluster.as_deref().unwrap_or(&cluster), allow_count_mismatch)?;
            file.entries.retain(|(scope, _)| context.scope().is_none_or(|wanted| wanted == scope));
            // This is the only command that creates tables.
            let store = builder(context, url(database)).connect().await.map_err(failed_connection)?;
            import::import(&context.out, &store, &cluster, file, overwrite, messages).await
        }
    }
}
