//! What the store has of one child: its saved state, its rows and its pending messages, bounded in size and time.

use std::time::Duration;

use haulout::actor::StoredRow;
use haulout::messages::{OutsideMessage, PendingMessage};
use haulout::store::{SavedState, StoreError};
use haulout::{ChildId, Store};
use serde_json::{Value, json};

use crate::json::{self, Lenient};

const TIMEOUT: Duration = Duration::from_secs(3);
/// A larger state is not decoded, because that would hold up a thread of the service.
const DECODED_BYTES_MAX: usize = 1 << 20;
const STATE_TEXT_BYTES_MAX: usize = 32 << 10;
const MESSAGE_TEXT_BYTES_MAX: usize = 1 << 10;
const MESSAGES_MAX: usize = 20;
/// Of each table.
const ROWS_MAX: usize = 10;

#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) store: Store,
    pub(crate) cluster: String,
}

impl Database {
    /// Each part has its own error, because a role may be allowed to read only one of the tables.
    pub(crate) async fn read(&self, scope: &str, id: &ChildId) -> Value {
        let Database { store, cluster } = self;
        let saved = part(async {
            Ok(match store.saved_states(cluster, scope).get(id.as_bytes()).await? {
                Some(saved) => state(&saved),
                None if store.scopes(cluster).await?.iter().any(|stored| stored == scope) => Value::Null,
                None => json!({"error": format!("the console's store has no scope {scope} of the cluster {cluster}")}),
            })
        });
        let pending = part(async {
            let messages = store.messages(cluster, scope);
            // A message that is moved between the two reads is counted twice, and not missed. A role may lack the right for the first.
            let waiting = messages.outside(None).await.unwrap_or_default();
            let page = messages.page_without_tasks(Some(id), None).await?;
            let first: Value = page.iter().take(MESSAGES_MAX).map(message).collect();
            Ok(json!({"first": first, "more": page.len() > MESSAGES_MAX, "outside": outside(&waiting, id)}))
        });
        let tables = part(async {
            let rows = store.rows(cluster, scope).first_of_each(id, ROWS_MAX + 1).await?;
            Ok(rows.chunk_by(|one, other| one.table() == other.table()).map(table).collect())
        });
        let (saved, pending, tables) = tokio::join!(saved, pending, tables);
        json!({"state": saved, "messages": pending, "tables": tables})
    }
}

async fn part(read: impl Future<Output = Result<Value, StoreError>>) -> Value {
    match tokio::time::timeout(TIMEOUT, read).await {
        Ok(result) => result.unwrap_or_else(|error| json!({"error": error.to_string()})),
        Err(_) => json!({"error": format!("the store has not answered within {TIMEOUT:?}")}),
    }
}

/// Values are sent as text, because JavaScript rounds integers beyond 2^53.
fn state(saved: &SavedState) -> Value {
    let bytes = saved.bytes().len();
    let value = if bytes <= DECODED_BYTES_MAX { saved.decode().ok() } else { None };
    let text = value.map(|Lenient(value)| truncated(format!("{value:#}"), STATE_TEXT_BYTES_MAX));
    json!({"bytes": bytes, "version": saved.version(), "text": text})
}

fn table(rows: &[StoredRow]) -> Value {
    let row = |row: &StoredRow| json!({"key": row.key(), "text": truncated(row.value().trim_end().into(), MESSAGE_TEXT_BYTES_MAX)});
    let first: Value = rows.iter().take(ROWS_MAX).map(row).collect();
    json!({"name": rows[0].table(), "first": first, "more": rows.len() > ROWS_MAX})
}

/// Counts the oldest messages from outside, which the store can't list by their receiver.
fn outside(waiting: &[OutsideMessage], id: &ChildId) -> Option<Value> {
    let since = waiting.first()?.sent().map(json::time);
    let of_child = waiting.iter().filter(|message| message.to() == id).count();
    Some(json!({"of_scope": waiting.len(), "of_child": of_child, "since": since}))
}

fn message(message: &PendingMessage) -> Value {
    json!({
        "id": message.id().to_string(),
        "request": message.name(),
        "alarm": message.alarm(),
        "due": json::time(message.due()),
        "is_overdue": message.overdue().is_some(),
        "attempts": message.attempts(),
        "retry_at": message.retry_at().map(json::time),
        "last_error": message.error().map(|error| truncated(error.into(), MESSAGE_TEXT_BYTES_MAX)),
        "text": message.decode().map(|Lenient(value)| truncated(value.to_string(), MESSAGE_TEXT_BYTES_MAX)),
    })
}

fn truncated(text: String, bytes_max: usize) -> String {
    match (0..=bytes_max).rev().find_map(|end| text.get(..end)) {
        Some(start) if start.len() < text.len() => format!("{start}… ({} more bytes)", text.len() - start.len()),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn text_is_truncated_between_characters() {
        assert_eq!([3, 4, 5].map(|max| super::truncated("äö".into(), max)), ["ä… (2 more bytes)", "äö", "äö"]);
    }
}
