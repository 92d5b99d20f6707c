//! `store export`. Users keep these files, so `import` must go on reading every version of them.
//! `docs/internals/formats.md` has the format.

use base64ct::{Base64, Encoding};
use haulout::actor::{StoredRow, StoredRows};
use haulout::messages::{OutsideMessage, PendingMessage, PendingMessages, StoredKey};
use haulout::proto::store::releases::releases_key;
use haulout::{ChildId, SavedState, SavedStates, Store, StoreError};
use haulout_console::json;
use serde_json::{Value, json};

use super::messages::Cursor;
use super::{row_lines, state_lines};
use crate::failure::{Exit, Failure, Result};
use crate::output::Output;
use crate::values::nesting::{PARSED_LEVELS_MAX, is_deeper};

/// The format that exports are written in. Format 1 had states and children, 2 added messages, 3 versioned states, and 4 rows, idempotency
/// keys and messages from outside.
pub(super) const FORMAT: u64 = 4;

fn bare_line(kind: &str, scope: &str, id: &ChildId) -> Value {
    let mut line = json!({"type": kind, "scope": scope});
    match std::str::from_utf8(id.as_bytes()) {
        Ok(id) => line["id"] = id.into(),
        Err(_) => line["id_hex"] = id.to_string().trim_start_matches("0x").into(),
    }
    line
}

fn line(kind: &str, scope: &str, id: &ChildId, bytes: &[u8]) -> Value {
    let mut line = bare_line(kind, scope, id);
    line["base64"] = Base64::encode_string(bytes).into();
    line
}

/// The store must be a snapshot.
pub(super) async fn export(
    out: &Output,
    store: &Store,
    cluster: &str,
    scopes: &[String],
    with_messages: bool,
) -> Result {
    if with_messages {
        // A role without the rights on messages is refused before the first line, so that no part of a file is left behind.
        for scope in scopes {
            store.messages(cluster, scope).page(None, None).await.map_err(unreadable)?;
        }
    }
    out.json(&json!({"type": "begin", "format": FORMAT, "cluster": cluster, "at": json::time(json::now())}))?;

    let mut count = 0;
    for scope in scopes {
        count += print_states(out, scope, &store.saved_states(cluster, scope)).await?;
        count += print_rows(out, scope, &store.rows(cluster, scope)).await?;
        count += print_versions(out, scope, &store.messages(cluster, scope), with_messages).await?;
        if with_messages {
            count += print_messages(out, scope, Cursor::all(store.messages(cluster, scope))).await?;
            count += print_keys_and_outside(out, scope, &store.messages(cluster, scope)).await?;
        }
        for child in store.export_children(cluster, scope).await? {
            let mut line = line("child", scope, child.id(), &child.to_bytes());
            line["spec"] = child.spec().map_or(Value::Null, |spec| json::spec(spec.spec()));
            out.json(&line)?;
            count += 1;
        }
    }

    // Without this line, a file that has lost lines would look complete.
    out.json(&json!({"type": "end", "count": count}))?;
    Ok(Exit::Fine)
}

fn unreadable(error: StoreError) -> Failure {
    let why = "nothing was exported, because durable messages can't be read";
    match error {
        StoreError::Permission(_) => Failure::new(
            Exit::Refused,
            format_args!("{why}: {error}. If the cluster uses none, add --without-messages"),
        ),
        error => error.into(),
    }
}

async fn print_states(out: &Output, scope: &str, states: &SavedStates) -> Result<usize> {
    let line = |state: &SavedState| {
        if state.is_unfinished_import() {
            let id = json::id_text(state.id());
            out.note(format_args!(
                "{id} has no state and only a part of its rows, because its import is not finished."
            ));
        }
        let mut line = line("state", scope, state.id(), state.bytes());
        state_lines::complete(&mut line, state);
        line
    };
    print_pages(out, async |after: Option<&SavedState>| states.page(after.map(SavedState::id)).await, line).await
}

/// Prints the cursor's messages, and returns how many it has printed.
async fn print_messages(out: &Output, scope: &str, mut cursor: Cursor) -> Result<usize> {
    let mut count = 0;
    while !out.is_closed()
        && let Some(message) = cursor.next().await?
    {
        let mut line = line("message", scope, message.to(), &message.to_bytes());
        line["message"] = shown_message(&message);
        out.json(&line)?;
        count += 1;
    }
    Ok(count)
}

/// Returns the readable part of a message's line. It has no `value` if the line would then be too deep for a parser.
pub(super) fn shown_message(message: &PendingMessage) -> Value {
    let mut shown = json::exported_message(message);
    if is_deeper(&shown, PARSED_LEVELS_MAX - 1)
        && let Some(fields) = shown.as_object_mut()
    {
        fields.remove("value");
    }
    shown
}

/// Prints all pages of a listing, and returns the number of their lines.
async fn print_pages<T>(
    out: &Output,
    page: impl AsyncFn(Option<&T>) -> std::result::Result<Vec<T>, StoreError>,
    line: impl Fn(&T) -> Value,
) -> Result<usize> {
    let mut items = page(None).await?;
    let mut count = 0;
    while let Some(last) = items.last()
        && !out.is_closed()
    {
        count += items.len();
        for item in &items {
            out.json(&line(item))?;
        }
        items = page(Some(last)).await?;
    }
    Ok(count)
}

async fn print_rows(out: &Output, scope: &str, rows: &StoredRows) -> Result<usize> {
    let line = |row: &StoredRow| {
        let mut line = bare_line("row", scope, row.actor());
        row_lines::complete(&mut line, row);
        line
    };
    print_pages(out, async |after| rows.page(None, after).await, line).await
}

/// Prints the order of the service's versions, which is stored as keys. Without it, a rollback after the import would look like a deploy.
async fn print_versions(out: &Output, scope: &str, messages: &PendingMessages, with_messages: bool) -> Result<usize> {
    let list = releases_key();
    let mut keys = match messages.keys_from(list.id()).await {
        // An export without messages is for a role that may lack the rights on keys too.
        Err(StoreError::Permission(_)) if !with_messages => Vec::new(),
        keys => keys?,
    };
    keys.retain(|key| key.to() == list.id());
    for key in &keys {
        out.json(&line("key", scope, key.to(), &key.to_bytes()))?;
    }
    Ok(keys.len())
}

async fn print_keys_and_outside(out: &Output, scope: &str, messages: &PendingMessages) -> Result<usize> {
    let keys = async |after: Option<&StoredKey>| messages.keys(after).await;
    let outside = async |after: Option<&OutsideMessage>| messages.outside(after).await;
    let mut count = print_pages(out, keys, |key| line("key", scope, key.to(), &key.to_bytes())).await?;
    count +=
        print_pages(out, outside, |message| line("outside_message", scope, message.to(), &message.to_bytes())).await?;
    Ok(count)
}
