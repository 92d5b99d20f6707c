//! `store export`. Users keep these files, so `import` must go on reading every version of them. `docs/operating.md` has the format.

use base64ct::{Base64, Encoding};
use haulout::{ChildId, Store};
use haulout_console::json::{self, Lenient};
use serde_json::{Value, json};

use crate::failure::{Exit, Result};
use crate::output::Output;

pub(super) const FORMAT: u64 = 1;

fn line(kind: &str, scope: &str, id: &ChildId, bytes: &[u8]) -> Value {
    let mut line = json!({"type": kind, "scope": scope, "base64": Base64::encode_string(bytes)});
    match std::str::from_utf8(id.as_bytes()) {
        Ok(id) => line["id"] = id.into(),
        Err(_) => line["id_hex"] = id.to_string().trim_start_matches("0x").into(),
    }
    line
}

pub(super) async fn export(out: &Output, store: &Store, cluster: &str, scopes: &[String]) -> Result {
    out.json(&json!({"type": "begin", "format": FORMAT, "cluster": cluster, "at": json::time(json::now())}))?;
    for scope in scopes {
        let states = store.saved_states(cluster, scope);
        let mut page = states.page(None).await?;
        while let Some(last) = page.last().filter(|_| !out.is_closed()) {
            for state in &page {
                let mut line = line("state", scope, state.id(), state.bytes());
                state.decode().into_iter().for_each(|Lenient(value)| line["value"] = value);
                out.json(&line)?;
            }
            page = states.page(Some(last.id())).await?;
        }
        for child in store.export_children(cluster, scope).await? {
            let mut line = line("child", scope, child.id(), &child.to_bytes());
            line["spec"] = child.spec().map_or(Value::Null, |spec| json::spec(spec.spec()));
            out.json(&line)?;
        }
    }
    // Without this line, a file that was cut off would look complete.
    out.json(&json!({"type": "end"}))?;
    Ok(Exit::Fine)
}
