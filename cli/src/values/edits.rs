//! Encodes the edited JSON of a stored value so that everything untouched keeps its bytes.
//!
//! JSON has less than the stored encoding: keys are text, bytes are lists, tools round numbers and sort keys, and `Some(None)` is `null`.
//! So the edited value is compared with the original. What is new takes the encoding of its neighbours.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use haulout::proto::json_forms::{NUMBER_HEAD, PlainNumber, RAW_VALUE_HEAD};
use haulout::proto::message_pack::{Mark, Token, put_header};
use serde_json::{Map, Value};

use super::stored::{Shape, is_untouched, show, show_key, split_prefix};
use super::to_message_pack;

/// How many original elements a changed element is compared with, to find the one from which it was edited.
const CANDIDATES_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct Encoded {
    pub(crate) bytes: Vec<u8>,
    /// The first place whose encoding may not be the one that its type reads, and why.
    pub(crate) doubt: Option<String>,
}

/// The encoded value from which an edited one takes its encoding.
#[derive(Clone, Copy)]
enum Model<'a> {
    /// What it was before the edit.
    Original(&'a [u8]),
    /// Another value of the same map or list, which may have another type.
    Neighbour(&'a [u8]),
    None,
}

impl<'a> Model<'a> {
    fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Model::Original(bytes) | Model::Neighbour(bytes) => Some(bytes),
            Model::None => None,
        }
    }

    /// Returns the model for the same part of the edited value.
    fn part(self, bytes: &'a [u8]) -> Model<'a> {
        if matches!(self, Model::Original(_)) { Model::Original(bytes) } else { Model::Neighbour(bytes) }
    }
}

/// Encodes `edited`. An `original` that is empty or malformed is ignored.
pub(crate) fn encode(edited: &Value, original: &[u8]) -> Encoded {
    let mut encoder = Encoder::default();
    if show(original).is_some() {
        let (prefix, value) = split_prefix(original);
        encoder.out.bytes.extend(prefix);
        encoder.value(edited, Model::Original(value));
    } else {
        encoder.value(edited, Model::None);
    }
    encoder.out
}

#[derive(Default)]
struct Encoder {
    out: Encoded,
    path: Vec<String>,
}

impl Encoder {
    fn put(&mut self, bytes: &[u8]) {
        self.out.bytes.extend_from_slice(bytes);
    }

    fn doubt(&mut self, why: &str) {
        let path = &self.path;
        self.out.doubt.get_or_insert_with(|| format!("value{} {why}", path.concat()));
    }

    fn inside(&mut self, step: String, edited: &Value, model: Model<'_>) {
        self.path.push(step);
        self.value(edited, model);
        self.path.pop();
    }

    fn value(&mut self, edited: &Value, model: Model<'_>) {
        if let Model::Original(bytes) = model
            && show(bytes).is_some_and(|stored| is_untouched(&stored, edited))
        {
            self.put(bytes);
            return;
        }
        match (model.bytes().and_then(Shape::of), edited) {
            (_, Value::Null) => self.put(&to_message_pack(edited)),
            (Some(Shape::Marked(inner)), _) => self.value(edited, model.part(inner)),
            (Some(Shape::TwoForms(readable)), _) => self.two_forms(edited, model, readable),
            (Some(Shape::RawJson), _) => self.raw_json(edited, model),
            (Some(Shape::Digits), Value::Number(number)) if matches!(model, Model::Original(_)) => {
                self.private(NUMBER_HEAD, &number.to_string())
            }
            (Some(Shape::Digits), Value::String(text)) if is_long_number(text) => self.private(NUMBER_HEAD, text),
            (Some(Shape::List(elements)), Value::Array(edited)) => self.list(edited, model, &elements),
            (Some(Shape::Map(entries)), Value::Object(edited)) => self.map(edited, model, &entries),
            (_, Value::Object(edited)) => self.map(edited, Model::None, &[]),
            (_, Value::Array(edited)) => match as_bytes(edited) {
                Some(bytes) if is_binary(model) => self.binary(&bytes),
                _ => self.list(edited, Model::None, &[]),
            },
            _ => self.put(&scalar(edited, model)),
        }
    }

    /// The compact form can't be derived without the type. A place that needs two forms reads the first.
    fn two_forms(&mut self, edited: &Value, model: Model<'_>, readable: &[u8]) {
        let stored = show(readable).unwrap_or_default();
        if is_untouched(&stored, edited) {
            self.put(model.bytes().unwrap_or_default());
            return;
        }
        if matches!(model, Model::Neighbour(_)) {
            self.value(edited, Model::Neighbour(readable));
            return;
        }

        self.doubt("is stored in a readable and a compact form, and now has only the readable one");
        self.put(&[0xc1, Mark::TwoForms as u8]);
        let start = self.out.bytes.len();
        self.value(edited, model.part(readable));
        self.out.bytes.extend_from_within(start..);
    }

    fn private(&mut self, head: &[u8], text: &str) {
        self.put(head);
        self.put(&to_message_pack(&text.into()));
    }

    fn raw_json(&mut self, edited: &Value, model: Model<'_>) {
        match (edited, model) {
            (Value::String(text), _) if text.parse::<Value>().is_ok() => self.private(RAW_VALUE_HEAD, text),
            (_, Model::Original(_)) => self.private(RAW_VALUE_HEAD, &edited.to_string()),
            _ => {
                self.doubt("is not a string that holds JSON, unlike the `RawValue` beside it");
                self.value(edited, Model::None);
            }
        }
    }

    fn binary(&mut self, bytes: &[u8]) {
        let (marker, width) = match bytes.len() {
            0..0x100 => (0xc4, 1),
            0x100..0x1_0000 => (0xc5, 2),
            _ => (0xc6, 4),
        };
        self.put(&[marker]);
        self.put(&(bytes.len() as u32).to_be_bytes()[4 - width..]);
        self.put(bytes);
    }

    fn list(&mut self, edited: &[Value], model: Model<'_>, elements: &[&[u8]]) {
        let stored = Vec::from_iter(elements.iter().map(|element| show(element).unwrap_or_default()));
        let (origins, mut unused) = find_untouched(&stored, edited);
        // Nothing was added or removed, so a changed element has the type of the one that it replaces.
        let is_same_len = stored.len() == edited.len();
        put_header(&mut self.out.bytes, Token::Array(edited.len()));
        for (at, (edited, origin)) in edited.iter().zip(origins).enumerate() {
            let model = if let Some(origin) = origin {
                model.part(elements[origin])
            } else if let Some(origin) = most_similar(edited, unused.iter().map(|at| (*at, &stored[*at]))) {
                let is_edit = is_same_len || similarity(&stored[origin], edited) > 1;
                if is_edit {
                    unused.remove(&origin);
                    model.part(elements[origin])
                } else {
                    Model::Neighbour(elements[origin])
                }
            } else {
                most_similar(edited, stored.iter().enumerate()).map_or(Model::None, |at| Model::Neighbour(elements[at]))
            };
            self.inside(format!("[{at}]"), edited, model);
        }
    }

    /// The entries keep their order, and new ones follow.
    fn map(&mut self, edited: &Map<String, Value>, model: Model<'_>, entries: &[(&[u8], &[u8])]) {
        let keys = Vec::from_iter(entries.iter().map(|(key, _)| show_key(key).unwrap_or_default()));
        // Of two keys with the same text, such as 1 and "1", only the last was shown.
        let shown = BTreeMap::from_iter(keys.iter().zip(0..));
        let positions = 0..keys.len();
        let (kept, removed): (Vec<_>, Vec<_>) = positions.partition(|at| edited.contains_key(&keys[*at]));
        let added = Vec::from_iter(edited.iter().filter(|(key, _)| !shown.contains_key(key)));

        put_header(&mut self.out.bytes, Token::Map(kept.len() + added.len()));
        for &at in &kept {
            let (key, value) = entries[at];
            let text = &keys[at];
            self.put(key);
            if shown[text] == at {
                self.inside(format!(".{text}"), &edited[text], model.part(value));
            } else {
                self.put(value);
            }
        }
        if added.is_empty() {
            return;
        }

        let values = |all: &[usize]| Vec::from_iter(all.iter().map(|at| show(entries[*at].1).unwrap_or_default()));
        let gone = values(&removed);
        let others = values(&kept[..kept.len().min(CANDIDATES_MAX)]);
        let new = Vec::from_iter(added.iter().map(|(_, value)| (*value).clone()));
        let (origins, _) = find_untouched(&gone, &new);
        for ((key, value), renamed) in added.into_iter().zip(origins) {
            self.key(key, entries.first().map(|(key, _)| *key));
            let candidates = removed.iter().copied().zip(&gone).chain(kept.iter().copied().zip(&others));
            let model = match renamed {
                Some(at) => model.part(entries[removed[at]].1),
                None => most_similar(value, candidates).map_or(Model::None, |at| Model::Neighbour(entries[at].1)),
            };
            self.inside(format!(".{key}"), value, model);
        }
    }

    /// Writes a new key as the same sort of value as its `neighbour`.
    fn key(&mut self, text: &str, neighbour: Option<&[u8]>) {
        let parsed = serde_json::from_str::<Value>(text).ok().filter(|key| !key.is_string());
        let non_text_neighbour = neighbour.filter(|key| !matches!(show(key), Some(Value::String(_))));
        match (parsed, non_text_neighbour) {
            (Some(key), Some(neighbour)) => {
                self.value(&key, Model::Neighbour(neighbour));
                return;
            }
            (Some(_), None) if neighbour.is_none() => {
                self.doubt(&format!("has the key \"{text}\" as text, because no other key shows what its type reads"))
            }
            (None, Some(_)) => self.doubt(&format!("has the key \"{text}\" as text, unlike its other keys")),
            _ => {}
        }
        self.put(&to_message_pack(&text.into()));
    }
}

/// Whether a string is how a number with too many digits is shown.
fn is_long_number(text: &str) -> bool {
    text.parse::<serde_json::Number>().is_ok() && PlainNumber::parse(text).is_none()
}

fn is_binary(model: Model<'_>) -> bool {
    matches!(model.bytes(), Some([0xc4..=0xc6, ..]))
}

fn as_bytes(list: &[Value]) -> Option<Vec<u8>> {
    list.iter().map(|element| u8::try_from(element.as_u64()?).ok()).collect()
}

/// Encodes a changed number in the type that it had, if that holds it. A neighbour is no guide: an integer can be read as any number.
fn scalar(edited: &Value, model: Model<'_>) -> Vec<u8> {
    let Model::Original(original) = model else { return to_message_pack(edited) };
    let special = || edited.as_str().filter(|text| ["NaN", "inf", "-inf"].contains(text))?.parse::<f64>().ok();
    let is_f32 = |number: f64| !number.is_finite() || (number as f32).to_string() == number.to_string();
    match (original.first(), edited.as_f64().or_else(special)) {
        (Some(0xca), Some(number)) if is_f32(number) => [&[0xca][..], &(number as f32).to_be_bytes()].concat(),
        (Some(0xca | 0xcb), Some(number)) => [&[0xcb][..], &number.to_be_bytes()].concat(),
        // jq 1.6 prints large integers with an exponent.
        (Some(0x00..=0x7f | 0xcc..=0xd3 | 0xe0..), Some(number)) if edited.is_f64() => {
            let integer = serde_json::from_str::<Value>(&number.to_string()).ok().filter(|parsed| !parsed.is_f64());
            to_message_pack(integer.as_ref().unwrap_or(edited))
        }
        _ => to_message_pack(edited),
    }
}

/// Returns for each edited value the position of the stored one that it is, if any, and the positions that are left.
fn find_untouched(stored: &[Value], edited: &[Value]) -> (Vec<Option<usize>>, BTreeSet<usize>) {
    let mut unused = BTreeSet::from_iter(0..stored.len());
    let mut origins = vec![None; edited.len()];

    // Equal-looking values may differ in their encoding, so the common beginning and end keep their places.
    let is_same = |(a, b): &(&Value, &Value)| is_untouched(a, b);
    let head = stored.iter().zip(edited).take_while(is_same).count();
    let tail = stored[head..].iter().rev().zip(edited[head..].iter().rev()).take_while(is_same).count();
    let mut keep = |from: usize, to: usize| origins[to] = unused.take(&from);
    for at in 0..head {
        keep(at, at);
    }
    if stored.len() == edited.len() {
        for at in head..edited.len() - tail {
            if is_untouched(&stored[at], &edited[at]) {
                keep(at, at);
            }
        }
    }
    for back in 1..=tail {
        keep(stored.len() - back, edited.len() - back);
    }

    let mut moved = BTreeMap::<_, VecDeque<_>>::new();
    for at in &unused {
        moved.entry(rounded(&stored[*at]).to_string()).or_default().push_back(*at);
    }
    for (edited, origin) in edited.iter().zip(&mut origins).filter(|(_, origin)| origin.is_none()) {
        let Some(alike) = moved.get_mut(&rounded(edited).to_string()) else { continue };
        let Some(found) = alike.iter().position(|at| is_untouched(&stored[*at], edited)) else { continue };
        if let Some(from) = alike.remove(found) {
            *origin = unused.take(&from);
        }
    }
    (origins, unused)
}

/// Returns a value that is the same before and after a tool has rounded its numbers.
fn rounded(value: &Value) -> Value {
    match value {
        Value::Number(number) => format!("{:.13e}", number.as_f64().unwrap_or_default() + 0.0).into(),
        Value::Array(list) => list.iter().map(rounded).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (key.clone(), rounded(value))).collect(),
        other => other.clone(),
    }
}

/// Returns the position of the first candidate that resembles `edited` most.
fn most_similar<'a>(edited: &Value, candidates: impl Iterator<Item = (usize, &'a Value)>) -> Option<usize> {
    let best =
        candidates.take(CANDIDATES_MAX).min_by_key(|(_, candidate)| std::cmp::Reverse(similarity(candidate, edited)));
    best.map(|(at, _)| at)
}

/// 0 for values of different sorts, 1 for those of the same, and more for each key and each untouched part that they share.
fn similarity(stored: &Value, edited: &Value) -> usize {
    let part = |a, b| if is_untouched(a, b) { 3 } else { 1 };
    match (stored, edited) {
        (Value::Array(a), Value::Array(b)) => 1 + a.iter().zip(b).map(|(a, b)| part(a, b)).sum::<usize>(),
        (Value::Object(a), Value::Object(b)) => {
            1 + a.iter().filter_map(|(key, a)| Some(part(a, b.get(key)?))).sum::<usize>()
        }
        _ => usize::from(std::mem::discriminant(stored) == std::mem::discriminant(edited)),
    }
}

#[cfg(test)]
mod tests;
