//! `store import`.

mod messages;
mod progress;
mod records;

use std::collections::BTreeMap;
use std::io::{BufReader, Read};
use std::path::Path;

use base64ct::{Base64, Encoding};
use haulout::messages::PendingMessage;
use haulout::{ChildId, DeleteStateError, SavedStates, Store, StoredChild};
use haulout_console::json::{exported_message, from_hex, id_json, id_text};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use self::messages::ScopeMessages;
use self::progress::Progress;
use self::records::Records;
use super::export::{FORMAT, FORMAT_WITH_VERSIONS};
use super::state_lines::{ImportedState, VERSIONED};
use crate::arguments::ImportMessages;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, row};
use crate::values::parse;
use crate::values::stored::is_untouched;

/// How many states are written at once.
const CONCURRENT_MAX: usize = 16;
/// How the files of these programs begin.
const COMPRESSORS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ", "xz"), (b"BZh", "bzip2")];

pub(super) enum Entry {
    State(ChildId, ImportedState),
    Child(StoredChild),
    Message(PendingMessage),
    /// The scope has changed during an export by 0.1.3, which read no snapshot.
    Changed,
}

/// Reads an export of a cluster, and returns each entry with its scope.
pub(super) fn read(out: &Output, path: &Path, cluster: &str, allows_mismatch: bool) -> Result<Vec<(String, Entry)>> {
    let failed = |why: &dyn std::fmt::Display| {
        Failure::usage(format_args!("nothing was imported, because {} {why}", path.display()))
    };
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(|error| failed(&format_args!("can't be read: {error}")))?),
    };
    let (mut records, mut progress) = (Records::new(BufReader::new(source)), Progress::new(out));
    let (mut entries, mut is_open, mut has_ended, mut first_entry) = (Vec::new(), false, false, 0);
    while let Some((number, line)) = records.next().map_err(|error| failed(&format_args!("can't be read: {error}")))? {
        if let Some((_, tool)) = COMPRESSORS.iter().find(|(magic, _)| number == 1 && line.starts_with(magic)) {
            return Err(failed(&format_args!(
                "is compressed with {tool}: use `{tool} -dc FILE | haulout store import -`"
            )));
        }
        progress.report(format_args!("Checking line {number}."));
        let in_line = |why: String| failed(&format_args!("has a line {number} that {why}"));
        let line = parse(&line).map_err(in_line)?;
        match line["type"].as_str() {
            Some("begin") if !(FORMAT..=FORMAT_WITH_VERSIONS).any(|format| line["format"] == format) => {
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
            Some("begin") => (is_open, first_entry) = (true, entries.len()),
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
                (is_open, has_ended, first_entry) = (false, true, entries.len());
            }
            _ => entries.push(entry(&line).map_err(in_line)?),
        }
    }
    match is_open {
        true => Err(failed(&"is cut off: its last line is missing")),
        false if entries.is_empty() && !has_ended => Err(failed(&"is empty")),
        false => Ok(entries),
    }
}

/// Reads one line. The error continues a sentence.
fn entry(line: &Value) -> std::result::Result<(String, Entry), String> {
    let scope = line["scope"]
        .as_str()
        .filter(|it| (1..=haulout::NAME_BYTES_MAX).contains(&it.len()))
        .ok_or("names no scope")?;
    let id = line["id"].as_str().map(Vec::from).or_else(|| from_hex(line["id_hex"].as_str()?));
    let id = id.and_then(|id| ChildId::new(id).ok()).ok_or("has no valid id")?;
    let bytes = line["base64"].as_str().map(Base64::decode_vec).transpose().map_err(|_| "has invalid base64")?;
    let entry = match (line["type"].as_str(), bytes) {
        (Some("child"), Some(bytes)) => Entry::Child(StoredChild::from_bytes(id, &bytes).ok_or("has a damaged child")?),
        (Some("message"), bytes) => {
            let message = bytes.and_then(|it| PendingMessage::from_bytes(id, &it)).ok_or("has a damaged message")?;
            let (stored, mut shown) = (exported_message(&message), line["message"].as_object().into_iter().flatten());
            if shown.any(|(name, shown)| stored.get(name).is_some_and(|stored| !is_untouched(stored, shown))) {
                return Err("has a message that differs from its base64: messages can't be edited".into());
            }
            Entry::Message(message)
        }
        (Some("state" | VERSIONED), bytes) => Entry::State(id, ImportedState::read(line, bytes)?),
        _ => return Err("is not a state, a child or a message".into()),
    };
    Ok((scope.into(), entry))
}

#[derive(Default)]
struct Tally {
    /// Of states, of children and of messages.
    written: [usize; 3],
    unchanged: usize,
    /// The scope, the id, and why it was left out.
    left_out: Vec<(String, ChildId, &'static str)>,
}

enum Put {
    /// With a reason why its type may not be able to read it.
    Written(Option<String>),
    Unchanged,
    LeftOut(&'static str),
}

async fn put(states: SavedStates, id: &ChildId, mut state: ImportedState, overwrites: bool) -> Result<Put> {
    if let Some(stored) = states.get(id.as_bytes()).await? {
        state = match state.replacing(&stored) {
            Ok(state) if state.bytes == stored.bytes() => return Ok(Put::Unchanged),
            Ok(state) if overwrites => state,
            Ok(_) => return Ok(Put::LeftOut("the store has another state: add --overwrite to replace it")),
            Err(why) => return Ok(Put::LeftOut(why)),
        };
    }
    Ok(match states.put(id, state.bytes).await {
        Err(DeleteStateError::Locked) => {
            Put::LeftOut("a node holds the lock of this exclusive child: terminate it first")
        }
        result => result.map(|()| Put::Written(state.doubt))?,
    })
}

pub(super) async fn import(
    out: &Output,
    (store, cluster): (&Store, &str),
    entries: Vec<(String, Entry)>,
    overwrites: bool,
    choice: Option<ImportMessages>,
) -> Result {
    let (mut states, mut children, mut tally) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new(), Tally::default());
    let mut messages = BTreeMap::<_, ScopeMessages>::new();
    for (scope, entry) in entries {
        let of_scope = messages.entry(scope.clone()).or_default();
        match entry {
            Entry::State(id, state) => of_scope.has_repeated_states |= states.insert((scope, id), state).is_some(),
            Entry::Child(child) => children.entry(scope).or_default().push(child),
            Entry::Message(message) => of_scope.push(message),
            Entry::Changed => of_scope.has_changed = true,
        }
    }
    for (scope, messages) in &mut messages {
        messages.check((store, cluster), scope, choice).await?;
    }
    // States first, because live nodes start a child as soon as it is there.
    let (mut writes, mut progress, total) = (JoinSet::new(), Progress::new(out), states.len());
    progress.begin(total, "states");
    loop {
        while writes.len() < CONCURRENT_MAX
            && let Some(((scope, id), state)) = states.pop_first()
        {
            let states = store.saved_states(cluster, &scope);
            writes.spawn(async move { (put(states, &id, state, overwrites).await, scope, id) });
        }
        let Some(ended) = writes.join_next().await else { break };
        let (result, scope, id) = ended.map_err(|error| Failure::new(Exit::Unanswered, error))?;
        match result? {
            Put::Written(doubt) => {
                if let Some(doubt) = doubt {
                    out.note(format_args!("In {}, {doubt}. Check with haulout describe that it loads.", id_text(&id)));
                }
                tally.written[0] += 1;
                messages.entry(scope).or_default().has_new_states = true;
            }
            Put::Unchanged => tally.unchanged += 1,
            Put::LeftOut(why) => tally.left_out.push((scope, id, why)),
        }
        progress.report(format_args!("States: {} of {total}.", total - states.len() - writes.len()));
    }
    for (scope, messages) in messages {
        messages.import(out, store.messages(cluster, &scope), &scope, &mut tally).await?;
    }
    for (scope, children) in children {
        progress.begin(children.len(), format_args!("children of {scope}"));
        let imported = store.import_children(cluster, &scope, children).await?;
        (tally.written[1], tally.unchanged) = (tally.written[1] + imported.added, tally.unchanged + imported.unchanged);
        tally.left_out.extend(
            imported
                .conflicts
                .into_iter()
                .map(|id| (scope.clone(), id, "the store has another spec for this child, or its termination")),
        );
    }
    if overwrites && tally.written[0] > 0 {
        out.note("A running child keeps its old state until its next save, which fails. Use haulout restart on those that run.");
    }
    report(out, tally)
}

fn report(out: &Output, Tally { written: [states, children, messages], unchanged, mut left_out }: Tally) -> Result {
    left_out.sort();
    let of_messages = if messages > 0 { format!(", messages: {messages}") } else { String::new() };
    let listed: Value =
        left_out.iter().map(|(scope, id, why)| json!({"scope": scope, "id": id_json(id), "reason": why})).collect();
    out.either(
        &json!({"states": states, "children": children, "messages": messages, "unchanged": unchanged, "left_out": listed}),
        format_args!(
            "Imported states: {states}, children: {children}{of_messages}. Unchanged: {unchanged}. Left out: {}.",
            left_out.len()
        ),
    )?;
    if !out.is_json {
        out.table(2, &left_out.iter().map(|(scope, id, why)| row![scope, id_text(id), why]).collect::<Vec<_>>())?;
    }
    Ok(Exit::attention_if(!left_out.is_empty()))
}
