//! The forms that the body of a durable message can have (O6). A node that does not know a form fails to read it, whatever its type is.
//!
//! | form | bytes |
//! |---|---|
//! | from Rust | MessagePack |
//! | from Rust, only for an existing actor | [`IF_EXISTS_PREFIX`] and MessagePack |
//! | from SQL | [`JSON_PREFIX`] and JSON, which may be in envelopes |
//!
//! The SQL function takes only `jsonb`, so an *envelope* is valid JSON: a letter and the content, inside 128 arrays. That is one more than
//! the parser reads.
//!
//! - **O6** Each special form of a body is one that can't be read as a plain request, whatever the request's type. A call with a key or for
//!   an existing actor is wrapped in a request of its own (`src/runtime/rpc/wrappers.rs`). A receiver that ignored the condition would
//!   double a payment, or revive an erased actor.

use std::borrow::Cow;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::{depth, json, values};
use crate::proto::store::outside_messages::JSON_PREFIX;

const IF_EXISTS_PREFIX: &[u8] = b"\xc1\x00e";

const ENVELOPE_LEVELS: usize = depth::LEVELS_MAX + 1;
const ENVELOPE_START: [u8; ENVELOPE_LEVELS] = [b'['; ENVELOPE_LEVELS];
const ENVELOPE_END: [u8; ENVELOPE_LEVELS] = [b']'; ENVELOPE_LEVELS];

/// What an envelope says of its content.
#[derive(Clone, Copy)]
pub(crate) enum Envelope {
    /// It is only for an existing actor. The SQL of `send_if_exists` builds this one too.
    IfExists,
    /// It is a string that holds the JSON of the request, which `jsonb` would have changed. See [`swap_quotes`].
    Text,
}

impl Envelope {
    /// Returns what precedes the content, as `jsonb` prints it.
    fn letter(self) -> &'static [u8] {
        match self {
            Envelope::IfExists => br#""e", "#,
            Envelope::Text => br#""t", "#,
        }
    }

    #[cfg(feature = "json")]
    pub(crate) fn around(self, content: &[u8]) -> Vec<u8> {
        [&ENVELOPE_START, self.letter(), content, &ENVELOPE_END].concat()
    }

    fn content(self, json: &[u8]) -> Option<&[u8]> {
        json.strip_prefix(&ENVELOPE_START)?.strip_prefix(self.letter())?.strip_suffix(&ENVELOPE_END)
    }
}

/// Swaps `"` with `'`, and `\` with a backtick. JSON has many of the first ones, and a string would take two bytes for each.
fn swap_quotes(text: &str) -> String {
    let swapped = |character| match character {
        '"' => '\'',
        '\'' => '"',
        '\\' => '`',
        '`' => '\\',
        other => other,
    };
    text.chars().map(swapped).collect()
}

/// Returns JSON in a form that passes through `jsonb` unchanged.
#[cfg(feature = "json")]
pub(crate) fn as_text(json: &[u8]) -> Result<Vec<u8>, String> {
    let text = swap_quotes(&String::from_utf8_lossy(json));
    Ok(Envelope::Text.around(&json::write(&text)?))
}

/// Marks a request in MessagePack as one for an existing actor.
pub(crate) fn only_if_exists(request: &[u8]) -> Bytes {
    [IF_EXISTS_PREFIX, request].concat().into()
}

pub(crate) fn is_only_if_exists(body: &[u8]) -> bool {
    match body.strip_prefix(JSON_PREFIX) {
        Some(json) => Envelope::IfExists.content(json).is_some(),
        None => body.starts_with(IF_EXISTS_PREFIX),
    }
}

/// Returns a body from its MessagePack on, if it has that.
pub(crate) fn without_prefix(body: &[u8]) -> &[u8] {
    body.trim_prefix(IF_EXISTS_PREFIX)
}

fn without_envelopes(json: &[u8]) -> Result<Cow<'_, [u8]>, String> {
    let json = Envelope::IfExists.content(json).unwrap_or(json);
    let Some(string) = Envelope::Text.content(json) else { return Ok(json.into()) };
    let text: String = json::read(string)?;
    Ok(swap_quotes(&text).into_bytes().into())
}

/// Decodes a body of any form.
pub(crate) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, String> {
    let Some(json) = body.strip_prefix(JSON_PREFIX) else { return values::read(without_prefix(body)) };
    let json = without_envelopes(json)?;
    match json::read(&json) {
        // This is the default of the SQL function, and serde reads a struct without braces only from `null`.
        Err(why) if *json == *b"{}" => json::read(b"null").map_err(|_| why),
        Err(why) => Err(depth::check_json(&json).err().unwrap_or(why)),
        request => request,
    }
}

#[cfg(all(test, feature = "json"))]
mod tests {
    use serde::Deserialize;
    use serde::de::IgnoredAny;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_default_body_fits_a_request_without_fields() {
        #[derive(Deserialize)]
        struct Ping;
        assert!(read::<Ping>(b"\xc1\x00j{}").is_ok() && read::<u8>(b"\xc1\x00j{}").is_err());
        assert!(values::read::<IgnoredAny>(b"\xc1\x00j{}").is_err(), "it must not pass for MessagePack");
    }

    /// Goal: no form can be mistaken for a plain request, whatever the request's type (O6). Method: each form is passed to the plain
    /// parser, with types that accept almost anything.
    #[test]
    fn each_form_comes_back_and_none_passes_for_a_plain_request() {
        #[derive(Deserialize)]
        struct Empty {}
        #[derive(Deserialize)]
        struct Optional {
            #[serde(default, rename = "any")]
            _any: Value,
        }
        let request = json!({"text": "'quoted' \"`\\", "list": [1]});
        let plain = serde_json::to_vec(&request).unwrap();
        let text = as_text(&plain).unwrap();
        let forms =
            [(Envelope::IfExists.around(&plain), true), (Envelope::IfExists.around(&text), true), (text, false)];
        for (json, if_exists) in forms {
            let body = [JSON_PREFIX, &json].concat();
            assert_eq!((read(&body), is_only_if_exists(&body)), (Ok(request.clone()), if_exists));
            assert!(json::read::<Value>(&json).is_err() && json::read::<Vec<Value>>(&json).is_err());
            assert!(json::read::<Empty>(&json).is_err() && json::read::<Optional>(&json).is_err());
        }
        let typed = only_if_exists(&values::write(&request).unwrap());
        assert_eq!((read(&typed), is_only_if_exists(&typed)), (Ok(request), true));
        assert!(values::read::<IgnoredAny>(&typed).is_err());
    }

    #[test]
    fn json_beyond_the_limit_of_nesting_says_so() {
        let body = [JSON_PREFIX, &[b'['; 600], &[b']'; 600]].concat();
        assert!(read::<Value>(&body).unwrap_err().contains("127 levels"));
    }
}
