//! The line of an export for a row of an actor's table, in both directions.

use base64ct::{Base64, Encoding};
use haulout::ChildId;
use haulout::actor::StoredRow;
use serde_json::Value;

/// Adds everything but the scope and the id. The key and the value are JSON in a string, so that no tool rounds their numbers.
pub(super) fn complete(line: &mut Value, row: &StoredRow) {
    line["kind"] = row.kind().into();
    line["table"] = row.table().into();
    line["key"] = row.key().into();
    line["sort_key"] = Base64::encode_string(row.sort_key()).into();
    line["json"] = row.value().into();
}

/// The error continues a sentence.
pub(super) fn read(line: &Value, id: ChildId) -> Result<StoredRow, &'static str> {
    let text =
        |name: &str| line[name].as_str().ok_or("has a row without a kind, a table, a sort_key or its json as a string");
    let sort_key = Base64::decode_vec(text("sort_key")?).map_err(|_| "has a sort_key that is not base64")?;
    let row = StoredRow::new(id, text("kind")?, text("table")?, &sort_key, text("json")?);
    let row = row.ok_or("has a row that is damaged or too large, or whose json is not JSON")?;
    if line.get("key").is_some_and(|key| *key != row.key()) {
        return Err("has a key that differs from its sort_key: keys can't be edited");
    }
    Ok(row)
}
