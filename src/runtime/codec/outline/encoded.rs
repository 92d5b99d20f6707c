//! Finds and edits the maps and strings in an encoded request. A *part* is a slice of that request which holds one value.

use crate::base::message_pack::{EXTENDED, Token, take_token, take_value};

/// A key and its value, both encoded.
pub(super) type Entry<'a> = (&'a [u8], &'a [u8]);

/// Returns the part that is the whole request.
pub(super) fn root(body: &[u8]) -> &[u8] {
    body.trim_prefix(&EXTENDED)
}

/// Returns the items of an array, or none for another value.
pub(super) fn items(mut part: &[u8]) -> Vec<&[u8]> {
    let Some((Token::Array(_), _)) = take_token(&mut part) else { return Vec::new() };
    std::iter::from_fn(|| take_value(&mut part)).collect()
}

/// Returns the entries of a map, or `None` for another value.
pub(super) fn entries(mut part: &[u8]) -> Option<Vec<Entry<'_>>> {
    let (Token::Map(_), _) = take_token(&mut part)? else { return None };
    let mut entries = Vec::new();
    while let Some(key) = take_value(&mut part)
        && let Some(value) = take_value(&mut part)
    {
        entries.push((key, value));
    }
    Some(entries)
}

/// Returns the text of a string.
pub(super) fn text_of(part: &[u8]) -> Option<&str> {
    let head = match part.first()? {
        0xa0..=0xbf => 1,
        0xd9 => 2,
        // No name needs a longer head.
        _ => return None,
    };
    std::str::from_utf8(part.get(head..)?).ok()
}

pub(super) fn string(text: &str) -> Vec<u8> {
    let len = (text.len() as u32).to_be_bytes();
    [&[0xdb], &len[..], text.as_bytes()].concat()
}

/// Returns all strings of a request that could be names.
pub(super) fn texts(body: &[u8]) -> impl Iterator<Item = &str> {
    let mut rest = root(body);
    std::iter::from_fn(move || take_token(&mut rest)).filter_map(|(_, token)| text_of(token))
}

/// Returns the `f32` numbers of a request.
pub(super) fn narrow_floats(body: &[u8]) -> impl Iterator<Item = f32> {
    const F32: u8 = 0xca;
    let mut rest = if body.contains(&F32) { root(body) } else { &[] };
    let tokens = std::iter::from_fn(move || take_token(&mut rest));
    tokens.filter_map(|(_, token)| match *token {
        [F32, a, b, c, d] => Some(f32::from_be_bytes([a, b, c, d])),
        _ => None,
    })
}

/// Returns the request with each string `from` replaced by `to`.
pub(super) fn replace_text(body: &[u8], from: &str, to: &str) -> Vec<u8> {
    let mut rest = root(body);
    let mut replaced = body[..body.len() - rest.len()].to_vec();
    while let Some((_, token)) = take_token(&mut rest) {
        if text_of(token) == Some(from) {
            replaced.extend(string(to));
        } else {
            replaced.extend(token);
        }
    }
    replaced
}

/// Returns the request with other entries in those of its parts that are maps. The parts must be in order, and must not overlap.
pub(super) fn edit_maps<'a>(body: &[u8], parts: &[&'a [u8]], edit: &dyn Fn(&mut Vec<Entry<'a>>)) -> Vec<u8> {
    let mut edited = Vec::with_capacity(body.len());
    let mut copied = 0;
    for part in parts {
        let Some(mut entries) = entries(part) else { continue };
        let start = part.as_ptr().addr() - body.as_ptr().addr();
        edited.extend(&body[copied..start]);
        copied = start + part.len();

        edit(&mut entries);
        edited.push(0xdf);
        edited.extend((entries.len() as u32).to_be_bytes());
        for (key, value) in entries {
            edited.extend(key);
            edited.extend(value);
        }
    }
    edited.extend(&body[copied..]);
    edited
}
