//! `store import`.

mod messages;
mod progress;

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use base64ct::{Base64, Encoding};
use haulout::messages::PendingMessage;
use haulout::{ChildId, DeleteStateError, SavedStates, Store, StoredChild};
use haulout_console::json::{exported_message, from_hex, id_json, id_text};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use self::messages::ScopeMessages;
use self::progress::Progress;
use super::export::{FORMAT, FORMAT_WITH_MESSAGES};
use crate::arguments::ImportMessages;
use crate::failure::{Exit, Failure, Result};
use crate::output::{Output, row};
use crate::values::{from_message_pack, parse, to_message_pack};

/// Enough for the largest state, in base64 and as a list of numbers.
const LINE_BYTES_MAX: u64 = 128 << 20;
/// How many states are written at once.
const CONCURRENT_MAX: usize = 16;
/// How the files of these programs begin.
const COMPRESSORS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ", "xz"), (b"BZh", "bzip2")];

pub(super) enum Entry {
    State(ChildId, Vec<u8>),
    Child(StoredChild),
    Message(PendingMessage),
    /// The scope has changed during the export.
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
    let (mut source, mut entries, mut is_open, mut has_ended) = (BufReader::new(source), Vec::new(), false, false);
    let (mut progress, mut first_entry) = (Progress::new(out), 0);
    for number in 1.. {
        let mut line = Vec::new();
        match source.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line) {
            Ok(0) => break,
            Ok(_) if line.trim_ascii().is_empty() => continue,
            Ok(_) => {}
            Err(error) => return Err(failed(&format_args!("can't be read: {error}"))),
        }
        if let Some((_, tool)) = COMPRESSORS.iter().find(|(magic, _)| number == 1 && line.starts_with(magic)) {
            return Err(failed(&format_args!(
                "is compressed with {tool}: use `{tool} -dc FILE | haulout store import -`"
            )));
        }
        progress.report(format_args!("Checking line {number}."));
        let in_line = |why: String| failed(&format_args!("has a line {number} that {why}"));
        let line = parse(&line).map_err(in_line)?;
        match line["type"].as_str() {
            Some("begin") if line["format"] != FORMAT && line["format"] != FORMAT_WITH_MESSAGES => {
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
    let entry = match (line["type"].as_str(), bytes, line.get("value")) {
        (Some("child"), Some(bytes), _) => {
            Entry::Child(StoredChild::from_bytes(id, &bytes).ok_or("has a damaged child")?)
        }
        (Some("message"), bytes, _) => {
            let message = bytes.and_then(|it| PendingMessage::from_bytes(id, &it)).ok_or("has a damaged message")?;
            let (stored, mut shown) = (exported_message(&message), line["message"].as_object().into_iter().flatten());
            if shown.any(|(name, shown)| stored.get(name).is_some_and(|stored| !is_close(stored, shown))) {
                return Err("has a message that differs from its base64: messages can't be edited".into());
            }
            Entry::Message(message)
        }
        (Some("state"), Some(bytes), Some(value))
            if from_message_pack(&bytes).is_ok_and(|stored| !is_close(&stored, value)) =>
        {
            return Err("has a value that differs from its base64: remove base64 to import the value".into());
        }
        (Some("state"), Some(bytes), _) => Entry::State(id, bytes),
        (Some("state"), None, Some(value)) => Entry::State(id, to_message_pack(value)),
        _ => return Err("is not a state, a child or a message".into()),
    };
    match &entry {
        Entry::State(_, bytes) if bytes.len() > 16 << 20 => Err("has a state of more than 16 MiB".into()),
        _ => Ok((scope.into(), entry)),
    }
}

/// Whether two values are equal, apart from the rounding that tools such as jq apply to numbers.
fn is_close(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => {
            one.as_f64().zip(other.as_f64()).is_some_and(|(one, other)| (one - other).abs() <= one.abs() * 1e-15)
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(a, b)| is_close(a, b))
        }
        (Value::Object(one), Value::Object(other)) => {
            one.len() == other.len() && one.iter().all(|(key, a)| other.get(key).is_some_and(|b| is_close(a, b)))
        }
        _ => one == other,
    }
}

#[derive(Default)]
struct Tally {
    /// Of states, of children and of messages.
    written: [usize; 3],
    unchanged: usize,
    /// The scope, the id, and why it was left out.
    left_out: Vec<(String, ChildId, &'static str)>,
}

/// Returns whether the state was written, or why it was left out.
async fn put(
    states: SavedStates,
    id: &ChildId,
    bytes: Vec<u8>,
    overwrites: bool,
) -> Result<std::result::Result<bool, &'static str>> {
    Ok(match states.get(id.as_bytes()).await? {
        Some(stored) if stored.bytes() == bytes => Ok(false),
        Some(_) if !overwrites => Err("the store has another state: add --overwrite to replace it"),
        _ => match states.put(id, bytes).await {
            Err(DeleteStateError::Locked) => Err("a node holds the lock of this exclusive child: terminate it first"),
            result => result.map(|()| Ok(true))?,
        },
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
            Entry::State(id, bytes) => of_scope.has_repeated_states |= states.insert((scope, id), bytes).is_some(),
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
            && let Some(((scope, id), bytes)) = states.pop_first()
        {
            let states = store.saved_states(cluster, &scope);
            writes.spawn(async move { (put(states, &id, bytes, overwrites).await, scope, id) });
        }
        let Some(ended) = writes.join_next().await else { break };
        let (result, scope, id) = ended.map_err(|error| Failure::new(Exit::Unanswered, error))?;
        match result? {
            Ok(true) => {
                tally.written[0] += 1;
                messages.entry(scope).or_default().has_new_states = true;
            }
            Ok(false) => tally.unchanged += 1,
            Err(why) => tally.left_out.push((scope, id, why)),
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
