//! `store export`. Users keep these files, so `import` must go on reading every version of them. `docs/operating.md` has the format.

use base64ct::{Base64, Encoding};
use haulout::{ChildId, SavedStates, Store, StoreError};
use haulout_console::json;
use serde_json::{Value, json};

use super::messages::Cursor;
use super::state_lines;
use crate::failure::{Exit, Failure, Result};
use crate::output::Output;

pub(super) const FORMAT: u64 = 1;
/// It makes 0.1.2 ask for a later version.
pub(super) const FORMAT_WITH_MESSAGES: u64 = 2;
/// It makes 0.1.3 ask for a later version, because that would drop the version of an edited state.
pub(super) const FORMAT_WITH_VERSIONS: u64 = 3;

fn line(kind: &str, scope: &str, id: &ChildId, bytes: &[u8]) -> Value {
    let mut line = json!({"type": kind, "scope": scope, "base64": Base64::encode_string(bytes)});
    match std::str::from_utf8(id.as_bytes()) {
        Ok(id) => line["id"] = id.into(),
        Err(_) => line["id_hex"] = id.to_string().trim_start_matches("0x").into(),
    }
    line
}

/// The store must be a snapshot.
pub(super) async fn export(
    out: &Output,
    (store, cluster): (&Store, &str),
    scopes: &[String],
    with_messages: bool,
) -> Result {
    let (mut format, mut count) = (FORMAT, 0);
    for scope in scopes {
        if with_messages && !store.messages(cluster, scope).page(None, None).await.map_err(unreadable)?.is_empty() {
            format = format.max(FORMAT_WITH_MESSAGES);
        }
        if format < FORMAT_WITH_VERSIONS && has_versions(&store.saved_states(cluster, scope)).await? {
            format = FORMAT_WITH_VERSIONS;
        }
    }
    out.json(&json!({"type": "begin", "format": format, "cluster": cluster, "at": json::time(json::now())}))?;
    for scope in scopes {
        count += print_states(out, scope, &store.saved_states(cluster, scope)).await?;
        if with_messages {
            count += print_messages(out, scope, Cursor::all(store.messages(cluster, scope))).await?;
        }
        for child in store.export_children(cluster, scope).await? {
            let mut line = line("child", scope, child.id(), &child.to_bytes());
            line["spec"] = child.spec().map_or(Value::Null, |spec| json::spec(spec.spec()));
            out.json(&line)?;
            count += 1;
        }
    }
    // Without this line, a file that has lost lines would look complete. 0.1.2 ignores its fields.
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

async fn has_versions(states: &SavedStates) -> Result<bool> {
    let mut page = states.page(None).await?;
    while let Some(last) = page.last().filter(|_| page.iter().all(|state| state.version() == 0)) {
        page = states.page(Some(last.id())).await?;
    }
    Ok(!page.is_empty())
}

/// Returns their number.
async fn print_states(out: &Output, scope: &str, states: &SavedStates) -> Result<usize> {
    let (mut page, mut count) = (states.page(None).await?, 0);
    while let Some(last) = page.last().filter(|_| !out.is_closed()) {
        count += page.len();
        for state in &page {
            let mut line = line("state", scope, state.id(), state.bytes());
            state_lines::complete(&mut line, state);
            out.json(&line)?;
        }
        page = states.page(Some(last.id())).await?;
    }
    Ok(count)
}

/// Returns their number.
async fn print_messages(out: &Output, scope: &str, mut cursor: Cursor) -> Result<usize> {
    let mut count = 0;
    while !out.is_closed()
        && let Some(message) = cursor.next().await?
    {
        let mut line = line("message", scope, message.to(), &message.to_bytes());
        line["message"] = json::exported_message(&message);
        out.json(&line)?;
        count += 1;
    }
    Ok(count)
}
