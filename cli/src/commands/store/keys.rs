//! `keys`.

use haulout::messages::{PendingMessages, StoredKey};
use haulout::{ChildId, StoreError};
use haulout_console::json::{id_json, id_text, time};
use serde_json::{Value, json};

use super::pending_messages;
use crate::arguments::Keys;
use crate::context::Context;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, clock, row};

pub(in crate::commands) async fn run(context: &Context, command: Keys) -> Result {
    match command {
        Keys::List { child, limit, database } => {
            let child = child.map(|id| context.id(&id)).transpose()?;
            let store = pending_messages(context, database).await?;
            let keys = read(&store, child.as_ref(), limit.get()).await?;
            list(&context.out, keys, limit.get())
        }
        Keys::Delete { id, keys, hex_keys, database } => {
            let id = context.id(&id)?;
            let bytes_of =
                |key: &String| if hex_keys { const_hex::decode(key).ok() } else { Some(key.clone().into_bytes()) };
            let all_bytes: Option<Vec<_>> = keys.iter().map(bytes_of).collect();
            let all_bytes =
                all_bytes.ok_or_else(|| Failure::usage("a key is not hexadecimal, and none was deleted"))?;
            let store = pending_messages(context, database).await?;
            let mut unknown = Vec::new();
            for (key, bytes) in keys.iter().zip(all_bytes) {
                if store.delete_keys(&id, &[bytes]).await.map_err(super::failed_change)? == 0 {
                    unknown.push(key.as_str());
                }
            }
            report_deleted(&context.out, &id, keys.len() - unknown.len(), &unknown)
        }
    }
}

/// Reads pages until it has all keys, or more than `limit`.
async fn read(
    store: &PendingMessages,
    child: Option<&ChildId>,
    limit: usize,
) -> std::result::Result<Vec<StoredKey>, StoreError> {
    let mut keys = Vec::new();
    while keys.len() <= limit {
        let mut page = match (child, keys.last()) {
            (Some(child), None) => store.keys_from(child).await?,
            (_, last) => store.keys(last).await?,
        };
        page.retain(|key| child.is_none_or(|child| key.to() == child));
        if page.is_empty() {
            break;
        }
        keys.extend(page);
    }
    Ok(keys)
}

fn list(out: &Output, mut keys: Vec<StoredKey>, limit: usize) -> Result {
    let has_more = keys.len() > limit;
    keys.truncate(limit);
    if out.is_json {
        let keys: Value = keys.iter().map(as_json).collect();
        out.json(&json!({"keys": keys, "more": has_more}))?;
    } else if keys.is_empty() {
        out.text("No key was found.")?;
    } else {
        let mut lines = vec![row!["ACTOR", "OF", "EXPIRES", "KEY"]];
        for key in &keys {
            lines.push(row![id_text(key.to()), origin(key), clock(key.expires()), as_text(key)]);
        }
        out.table_with_ids(0, &[0, 3], &lines)?;
        if has_more {
            out.note(format_args!("There are more than {limit}: raise --limit."));
        }
    }
    Ok(Exit::Fine)
}

fn origin(key: &StoredKey) -> &'static str {
    if key.is_of_message() { "message" } else { "call" }
}

fn as_text(key: &StoredKey) -> String {
    match str::from_utf8(key.key()) {
        Ok(text) => text.into(),
        Err(_) if key.is_generated() => "(generated)".into(),
        Err(_) => format!("{} (hexadecimal)", const_hex::encode(key.key())),
    }
}

/// `key` is `null` unless it is UTF-8.
fn as_json(key: &StoredKey) -> Value {
    json!({
        "child": id_json(key.to()),
        "of": origin(key),
        "key": str::from_utf8(key.key()).ok(),
        "hex": const_hex::encode(key.key()),
        "is_generated": key.is_generated(),
        "expires": time(key.expires()),
    })
}

fn report_deleted(out: &Output, id: &ChildId, count: usize, unknown: &[&str]) -> Result {
    let actor = id_text(id);
    if count == 0 {
        let why = format!("{actor} has no such key: see haulout keys list --child {actor}");
        return Err(Failure::new(Exit::NotFound, why));
    }
    let noun = if count == 1 { "key" } else { "keys" };
    let mut text =
        format!("Deleted {count} {noun} of {actor}. The next request with such a key is handled as a new one.");
    if !unknown.is_empty() {
        text += &format!(" Not found: {}", unknown.join(", "));
    }
    out.either(&json!({"id": id_json(id), "result": "deleted", "keys": count, "not_found": unknown}), text)?;
    Ok(Exit::attention_if(!unknown.is_empty()))
}
