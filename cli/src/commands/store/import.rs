//! `store import`.

mod fingerprints;
pub(super) mod journal;
mod messages;
mod progress;
mod records;
mod states;

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use base64ct::{Base64, Encoding};
use haulout::actor::StoredRow;
use haulout::messages::{OutsideMessage, PendingMessage, StoredKey};
use haulout::{ChildId, Store, StoredChild};
use haulout_console::json::{id_json, id_text};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use twox_hash::XxHash3_64;

use self::journal::Stage;
use self::messages::ScopeMessages;
use self::progress::Progress;
use self::records::{RECORD_MIB_MAX, Record};
use self::states::{Overwrite, Put, put};
use super::export::{FORMAT, shown_message};
use super::row_lines;
use super::state_lines::{ImportedState, VERSIONED};
use crate::arguments::ImportMessages;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, row};
use crate::values::nesting::{PARSED_LEVELS_MAX, without_deep_parts};
use crate::values::parse;
use crate::values::stored::is_untouched;

/// How many states are written at once. They share their statements, and these are enough to fill those.
const CONCURRENT_MAX: usize = 1_024;
/// How the files of these programs begin.
const COMPRESSORS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ", "xz"), (b"BZh", "bzip2")];

pub(super) enum Entry {
    State(ChildId, ImportedState),
    Child(StoredChild),
    Message(PendingMessage),
    Row(StoredRow),
    Key(StoredKey),
    Outside(OutsideMessage),
    /// The scope has changed during an export by 0.1.3, which read no snapshot.
    Changed,
}

/// The content of an export.
pub(super) struct File {
    /// Each entry with its scope.
    pub(super) entries: Vec<(String, Entry)>,
    /// It identifies the file when an interrupted import is repeated.
    hash: u64,
}

/// Reads an export of a cluster.
pub(super) fn read(out: &Output, path: &Path, cluster: &str, allows_mismatch: bool) -> Result<File> {
    let failed = |why: &dyn std::fmt::Display| {
        Failure::usage(format_args!("nothing was imported, because {} {why}", path.display()))
    };
    let unreadable = |error: std::io::Error| failed(&format_args!("cannot be read: {error}"));
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(path).map_err(unreadable)?)
    };

    let mut source = BufReader::new(source);
    let start = source.fill_buf().map_err(unreadable)?;
    if let Some((_, tool)) = COMPRESSORS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(failed(&format_args!("is compressed with {tool}: use `{tool} -dc FILE | haulout store import -`")));
    }

    let mut progress = Progress::new(out);
    let mut entries = Vec::new();
    let mut is_open = false;
    let mut has_ended = false;
    let mut first_entry = 0;
    let mut hasher = XxHash3_64::new();
    for record in records::read(source, RECORD_MIB_MAX) {
        let Record { line: number, json } = record.map_err(|why| failed(&why))?;
        // For an unedited export, this gives the hash of its bytes. Stores with an interrupted import already hold that hash.
        hasher.write(json.get().as_bytes());
        hasher.write(b"\n");
        progress.report(format_args!("Checking line {number}."));

        let in_line = |why: String| failed(&format_args!("has a line {number} that {why}"));
        let line = parse_line(json.get()).map_err(in_line)?;
        match line["type"].as_str() {
            Some("begin") if !(1..=FORMAT).any(|format| line["format"] == format) => {
                return Err(failed(&"is of a later haulout: use that version"));
            }
            Some("begin") if line["cluster"] != cluster => {
                let remedy = "give that cluster's configuration with --config, or its name with --from-cluster";
                return Err(failed(&format_args!(
                    "is of the cluster {}, not \"{cluster}\": {remedy}",
                    line["cluster"]
                )));
            }
            Some("begin") if is_open => break,
            Some("begin") => {
                is_open = true;
                first_entry = entries.len();
            }
            Some("end") => {
                let found = entries.len() - first_entry;
                if let Some(count) = line.get("count").filter(|count| **count != found) {
                    let why = format!("counts {count} entries in line {number}, but has {found}");
                    if !allows_mismatch {
                        return Err(failed(&format_args!(
                            "{why}. If it was edited on purpose, add --allow-count-mismatch"
                        )));
                    }
                    out.note(format_args!("The file {why}."));
                }
                let changed = line["changed"].as_array().into_iter().flatten().filter_map(Value::as_str);
                entries.extend(changed.map(|scope| (scope.into(), Entry::Changed)));
                is_open = false;
                has_ended = true;
                first_entry = entries.len();
            }
            _ => entries.push(entry(&line).map_err(in_line)?),
        }
    }

    if is_open {
        return Err(failed(&"is cut off: its last line is missing"));
    }
    if entries.is_empty() && !has_ended {
        return Err(failed(&"is empty"));
    }
    Ok(File { entries, hash: hasher.finish() })
}

/// Earlier releases have written lines that are too deep for the parser. Their deep part only shows what `base64` holds.
fn parse_line(text: &str) -> std::result::Result<Value, String> {
    let why = match parse(text) {
        Ok(line) => return Ok(line),
        Err(why) => why,
    };
    let line = parse(&without_deep_parts(text).ok_or(why)?)?;
    if line["base64"].is_string() {
        return Ok(line);
    }
    Err(format!("is nested more than {PARSED_LEVELS_MAX} levels deep: such a value can be imported only as base64"))
}

/// Reads one line. The error continues a sentence.
fn entry(line: &Value) -> std::result::Result<(String, Entry), String> {
    if line.is_array() {
        return Err("is an array: convert the file with `jq -c '.[]'`".into());
    }
    let scope = line["scope"]
        .as_str()
        .filter(|scope| (1..=haulout::NAME_BYTES_MAX).contains(&scope.len()))
        .ok_or("names no scope")?;
    let id = line["id"].as_str().map(Vec::from).or_else(|| const_hex::decode(line["id_hex"].as_str()?).ok());
    let id = id.and_then(|id| ChildId::new(id).ok()).ok_or("has no valid id")?;
    let bytes = line["base64"].as_str().map(Base64::decode_vec).transpose().map_err(|_| "has invalid base64")?;

    let entry = match (line["type"].as_str(), bytes) {
        (Some("child"), Some(bytes)) => Entry::Child(StoredChild::from_bytes(id, &bytes).ok_or("has a damaged child")?),
        (Some("message"), bytes) => {
            let message =
                bytes.and_then(|bytes| PendingMessage::from_bytes(id, &bytes)).ok_or("has a damaged message")?;
            let stored = shown_message(&message);
            let mut shown = line["message"].as_object().into_iter().flatten();
            if shown.any(|(name, shown)| stored.get(name).is_some_and(|stored| !is_untouched(stored, shown))) {
                return Err("has a message that differs from its base64: messages can't be edited".into());
            }
            Entry::Message(message)
        }
        (Some("state" | VERSIONED), bytes) => Entry::State(id, ImportedState::read(line, bytes)?),
        (Some("row"), _) => Entry::Row(row_lines::read(line, id)?),
        (Some("key"), bytes) => {
            Entry::Key(bytes.and_then(|bytes| StoredKey::from_bytes(id, &bytes)).ok_or("has a damaged key")?)
        }
        (Some("outside_message"), bytes) => Entry::Outside(
            bytes.and_then(|bytes| OutsideMessage::from_bytes(id, &bytes)).ok_or("has a damaged message")?,
        ),
        _ => return Err("is not a state, a child or a message, nor a row or a key".into()),
    };
    Ok((scope.into(), entry))
}

/// How many entries of each type were written, and what became of the others.
#[derive(Default)]
struct Tally {
    states: usize,
    children: usize,
    messages: usize,
    rows: usize,
    keys: usize,
    unchanged: usize,
    left_out: Vec<LeftOut>,
}

/// An entry that was not imported. The report sorts them by the fields in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LeftOut {
    scope: String,
    id: ChildId,
    why: &'static str,
}

/// The outcome of importing one state.
struct StateWrite {
    scope: String,
    id: ChildId,
    row_count: usize,
    result: Result<Put>,
}

/// The entries of a file, by their scope.
#[derive(Default)]
struct Sorted {
    states: BTreeMap<(String, ChildId), ImportedState>,
    rows: BTreeMap<(String, ChildId), Vec<StoredRow>>,
    children: BTreeMap<String, Vec<StoredChild>>,
    messages: BTreeMap<String, ScopeMessages>,
}

impl Sorted {
    fn new(entries: Vec<(String, Entry)>) -> Result<Sorted> {
        let mut all = Sorted::default();
        for (scope, entry) in entries {
            let of_scope = all.messages.entry(scope.clone()).or_default();
            match entry {
                Entry::State(id, state) => {
                    // Rows follow their state in the file. If a state is repeated, the rows collected for it so far are of an earlier
                    // export.
                    if all.states.insert((scope.clone(), id.clone()), state).is_some() {
                        of_scope.has_repeated_states = true;
                        all.rows.remove(&(scope, id));
                    }
                }
                Entry::Row(row) => all.rows.entry((scope, row.actor().clone())).or_default().push(row),
                Entry::Child(child) => all.children.entry(scope).or_default().push(child),
                Entry::Message(message) => of_scope.push(message),
                Entry::Key(key) => of_scope.keys.push(key),
                Entry::Outside(message) => of_scope.push_outside(message),
                Entry::Changed => of_scope.has_changed = true,
            }
        }

        match all.rows.keys().find(|of| !all.states.contains_key(of)) {
            Some((_, id)) => Err(Failure::usage(format_args!(
                "nothing was imported, because the file has rows of {} and not its state: add that, and all its rows",
                id_text(id)
            ))),
            None => Ok(all),
        }
    }
}

async fn import_states(
    out: &Output,
    store: &Store,
    cluster: &str,
    all: &mut Sorted,
    overwrites: bool,
) -> Result<Tally> {
    let earlier = if overwrites { fingerprints::record(store, cluster, all).await? } else { BTreeMap::new() };
    let mut writes = JoinSet::new();
    let mut progress = Progress::new(out);
    let total = all.states.len();
    let mut tally = Tally::default();
    progress.begin(total, "states");

    loop {
        while writes.len() < CONCURRENT_MAX
            && let Some((of, state)) = all.states.pop_first()
        {
            let before = earlier.get(&of).copied();
            let rows = all.rows.remove(&of).unwrap_or_default();
            let (scope, id) = of;
            let states = store.saved_states(cluster, &scope);
            let tables = store.rows(cluster, &scope);
            let row_count = rows.len();
            let stage = all.messages.get(&scope).and_then(ScopeMessages::interrupted);
            if let Some(Stage::Messages { has_all_states: true, .. }) = stage {
                tally.unchanged += 1 + row_count;
                continue;
            }
            let overwrite = match before {
                _ if !overwrites => Overwrite::Never,
                Some(before) => Overwrite::IfUnchanged(before),
                // A state may have the effect of messages that are not added again.
                None if matches!(stage, Some(Stage::Messages { .. })) => Overwrite::Never,
                None => Overwrite::Always,
            };
            writes.spawn(async move {
                let result = put(states, tables, &id, state, rows, overwrite).await;
                StateWrite { scope, id, row_count, result }
            });
        }

        let Some(ended) = writes.join_next().await else { return Ok(tally) };
        let StateWrite { scope, id, row_count, result } =
            ended.map_err(|error| Failure::new(Exit::Unanswered, error))?;
        match result? {
            Put::Written { has_replaced, doubt } => {
                if let Some(doubt) = doubt {
                    out.note(format_args!("In {}, {doubt}. Check with haulout describe that it loads.", id_text(&id)));
                }
                tally.states += 1;
                tally.rows += row_count;
                let of_scope = all.messages.entry(scope).or_default();
                of_scope.has_new_states = true;
                if has_replaced {
                    of_scope.replaced.insert(id);
                }
            }
            Put::Unchanged => tally.unchanged += 1 + row_count,
            Put::LeftOut(why) => tally.left_out.push(LeftOut { scope, id, why }),
        }
        progress.report(format_args!("States: {} of {total}.", total - all.states.len() - writes.len()));
    }
}

pub(super) async fn import(
    out: &Output,
    store: &Store,
    cluster: &str,
    file: File,
    overwrites: bool,
    choice: Option<ImportMessages>,
) -> Result {
    let mut all = Sorted::new(file.entries)?;
    for (scope, messages) in &mut all.messages {
        messages.check(store, cluster, scope, choice, file.hash).await?;
    }
    for (scope, messages) in &mut all.messages {
        if messages.interrupted().is_some() {
            out.note(format_args!("Continuing the interrupted import into {scope}."));
        }
        messages.begin().await?;
    }

    // States first, because live nodes start a child as soon as it is there.
    let mut tally = import_states(out, store, cluster, &mut all, overwrites).await?;
    let progress = Progress::new(out);
    for (scope, messages) in &mut all.messages {
        messages.import(out, store.messages(cluster, scope), scope, &mut tally).await?;
    }
    for (scope, children) in all.children {
        progress.begin(children.len(), format_args!("children of {scope}"));
        let imported = store.import_children(cluster, &scope, children).await?;
        tally.children += imported.added;
        tally.unchanged += imported.unchanged;
        for id in imported.conflicts {
            let why = "the store has another spec for this child, or its termination";
            tally.left_out.push(LeftOut { scope: scope.clone(), id, why });
        }
    }

    for messages in all.messages.into_values() {
        messages.finish().await?;
    }
    if overwrites && tally.states > 0 {
        out.note("A running child whose state was replaced is restarted within about 10 s.");
    }
    report(out, tally)
}

fn report(out: &Output, tally: Tally) -> Result {
    let Tally { states, children, messages, rows, keys, unchanged, mut left_out } = tally;
    left_out.sort();
    let others = [("messages", messages), ("rows", rows), ("keys", keys)].into_iter().filter(|(_, count)| *count > 0);
    let others: String = others.map(|(name, count)| format!(", {name}: {count}")).collect();
    let listed: Value = left_out
        .iter()
        .map(|LeftOut { scope, id, why }| json!({"scope": scope, "id": id_json(id), "reason": why}))
        .collect();
    out.either(
        &json!({"states": states, "children": children, "messages": messages, "rows": rows, "keys": keys, "unchanged": unchanged, "left_out": listed}),
        format_args!(
            "Imported states: {states}, children: {children}{others}. Unchanged: {unchanged}. Left out: {}.",
            left_out.len()
        ),
    )?;
    if !out.is_json {
        let rows: Vec<_> = left_out.iter().map(|LeftOut { scope, id, why }| row![scope, id_text(id), why]).collect();
        out.table_with_ids(2, &[1], &rows)?;
    }
    Ok(Exit::attention_if(!left_out.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: an import that an earlier release has begun can be continued. Those releases hashed the bytes of the file.
    #[test]
    fn an_export_is_identified_by_the_hash_of_its_bytes() {
        let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/exports/2.jsonl"));
        let file = read(&Output { is_json: false }, path, "haulout", false).unwrap();
        assert_eq!(file.hash, XxHash3_64::oneshot(&std::fs::read(path).unwrap()));
    }
}
