//! `rows`.

use haulout::actor::{StoredRow, StoredRows};
use haulout::{ChildId, StoreError};
use haulout_console::json::{id_json, id_text};
use serde_json::{Value, json};

use super::{connect, scopes};
use crate::arguments::Rows;
use crate::clients::only;
use crate::context::Context;
use crate::failure::{Exit, Result};
use crate::output::{abridged, row};

pub(in crate::commands) async fn run(context: &Context, options: Rows) -> Result {
    let out = &context.out;
    let limit = options.limit.get();
    let child = options.child.map(|id| context.id(&id)).transpose()?;
    let cluster = context.config()?.cluster;
    let store = connect(context, options.database).await?;
    let scope = only(scopes(context, &store, &cluster).await?)?;

    let mut rows = read(&store.rows(&cluster, &scope), child.as_ref(), options.table.as_deref(), limit).await?;
    let has_more = rows.len() > limit;
    rows.truncate(limit);
    if out.is_json {
        let rows: Value = rows.iter().map(as_json).collect();
        out.json(&json!({"rows": rows, "more": has_more}))?;
    } else if rows.is_empty() {
        out.text("No row was found.")?;
    } else {
        let mut lines = vec![row!["ACTOR", "TABLE", "KEY", "VALUE"]];
        for stored in &rows {
            lines.push(row![
                id_text(stored.actor()),
                stored.table(),
                stored.key(),
                abridged(stored.value().trim_end())
            ]);
        }
        out.table_with_ids(0, &[0], &lines)?;
        if has_more {
            out.note(format_args!("There are more than {limit}: raise --limit."));
        }
    }
    Ok(Exit::Fine)
}

/// Reads pages until it has all rows, or more than `limit`.
async fn read(
    stored: &StoredRows,
    child: Option<&ChildId>,
    table: Option<&str>,
    limit: usize,
) -> std::result::Result<Vec<StoredRow>, StoreError> {
    let mut rows = Vec::new();
    while rows.len() <= limit {
        let page = match table {
            Some(table) => stored.page_of_table(table, child, rows.last()).await?,
            None => stored.page(child, rows.last()).await?,
        };
        if page.is_empty() {
            break;
        }
        rows.extend(page);
    }
    Ok(rows)
}

/// As in an export, `key` and `json` are exact text. `value` is missing if the parser refuses it, and has its largest numbers rounded.
fn as_json(row: &StoredRow) -> Value {
    let mut fields =
        json!({"child": id_json(row.actor()), "table": row.table(), "key": row.key(), "json": row.value().trim_end()});
    if let Some(value) = row.decode() {
        fields["value"] = value;
    }
    fields
}
