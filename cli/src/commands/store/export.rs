//! `store export`. Users keep these files, so `import` must go on reading every version of them. `docs/operating.md` has the format.

use std::hash::{Hash, Hasher};

use base64ct::{Base64, Encoding};
use haulout::{ChildId, Store, StoreError};
use haulout_console::json::{self, Lenient};
use serde_json::{Value, json};

use super::messages::Cursor;
use crate::failure::{Exit, Failure, Result};
use crate::output::Output;

pub(super) const FORMAT: u64 = 1;
/// It makes 0.1.2 ask for a later version. If the first message appears during the export, 0.1.2 refuses the file for that line instead.
pub(super) const FORMAT_WITH_MESSAGES: u64 = 2;

fn line(kind: &str, scope: &str, id: &ChildId, bytes: &[u8]) -> Value {
    let mut line = json!({"type": kind, "scope": scope, "base64": Base64::encode_string(bytes)});
    match std::str::from_utf8(id.as_bytes()) {
        Ok(id) => line["id"] = id.into(),
        Err(_) => line["id_hex"] = id.to_string().trim_start_matches("0x").into(),
    }
    line
}

pub(super) async fn export(
    out: &Output,
    (store, cluster): (&Store, &str),
    scopes: &[String],
    with_messages: bool,
) -> Result {
    let (mut format, mut changed) = (FORMAT, Vec::new());
    for scope in scopes.iter().filter(|_| with_messages) {
        if !store.messages(cluster, scope).page(None, None).await.map_err(unreadable)?.is_empty() {
            format = FORMAT_WITH_MESSAGES;
        }
    }
    out.json(&json!({"type": "begin", "format": format, "cluster": cluster, "at": json::time(json::now())}))?;
    let (mut has_messages, mut count) = (format == FORMAT_WITH_MESSAGES, 0);
    for scope in scopes {
        let source = Source { out, store, cluster, scope, with_messages };
        let printed = source.read(true).await?;
        let children = store.export_children(cluster, scope).await?;
        count += printed.count + children.len();
        for child in children {
            let mut line = line("child", scope, child.id(), &child.to_bytes());
            line["spec"] = child.spec().map_or(Value::Null, |spec| json::spec(spec.spec()));
            out.json(&line)?;
        }
        // Also if no message was seen: one may have come and gone between two pages of states.
        let again = if with_messages { source.read(false).await? } else { printed };
        has_messages |= printed.has_messages || again.has_messages;
        changed.extend((again != printed && !out.is_closed()).then_some(scope.as_str()));
    }
    let is_marked = has_messages && !changed.is_empty();
    // Without this line, a file that has lost lines would look complete. 0.1.2 ignores its fields.
    let mut end = json!({"type": "end", "count": count});
    if is_marked {
        end["changed"] = json!(changed);
    }
    out.json(&end)?;
    for scope in changed {
        out.note(format_args!(
            "The scope {scope} has changed during the export. If it uses durable messages, an import may lose or repeat some. \
             For an exact copy, stop all nodes, or use the database's own backup."
        ));
    }
    Ok(Exit::attention_if(is_marked))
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

/// The states and messages of one scope.
struct Source<'a> {
    out: &'a Output,
    store: &'a Store,
    cluster: &'a str,
    scope: &'a str,
    with_messages: bool,
}

/// What one pass over a [`Source`] has seen. It covers only the ids of messages, because a failed attempt does no harm.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Digest {
    hash: u64,
    count: usize,
    has_messages: bool,
}

impl Source<'_> {
    #[allow(clippy::disallowed_types, reason = "the hashes are compared within one process")]
    async fn read(&self, prints: bool) -> Result<Digest> {
        let Source { out, store, cluster, scope, with_messages } = *self;
        let (states, mut hasher, mut has_messages) =
            (store.saved_states(cluster, scope), std::hash::DefaultHasher::new(), false);
        let (mut page, mut count) = (states.page(None).await?, 0);
        while let Some(last) = page.last().filter(|_| !out.is_closed()) {
            count += page.len();
            page.iter().for_each(|state| (state.id().as_bytes(), state.bytes()).hash(&mut hasher));
            for state in page.iter().filter(|_| prints) {
                let mut line = line("state", scope, state.id(), state.bytes());
                state.decode().into_iter().for_each(|Lenient(value)| line["value"] = value);
                out.json(&line)?;
            }
            page = states.page(Some(last.id())).await?;
        }
        let mut cursor = Cursor::all(store.messages(cluster, scope));
        while with_messages
            && !out.is_closed()
            && let Some(message) = cursor.next().await?
        {
            message.id().hash(&mut hasher);
            (has_messages, count) = (true, count + 1);
            if prints {
                let mut line = line("message", scope, message.to(), &message.to_bytes());
                line["message"] = json::exported_message(&message);
                out.json(&line)?;
            }
        }
        Ok(Digest { hash: hasher.finish(), count, has_messages })
    }
}
