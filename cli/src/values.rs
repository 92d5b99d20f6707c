//! Reads what the user gives as JSON or bytes, and converts between JSON and the MessagePack of requests, replies and states.

pub(crate) mod edits;
pub(crate) mod nesting;
pub(crate) mod stored;

use std::io::Read;

use haulout_console::json::Lenient;
use serde_json::Value;

use crate::arguments::Body;
use crate::failure::{Failure, Result};

/// More than any request can have, even as JSON with indentation.
const INPUT_BYTES_MAX: u64 = 128 << 20;

impl Body {
    pub(crate) fn bytes(&self) -> Result<Vec<u8>> {
        let (name, source): (_, std::io::Result<Box<dyn Read>>) = match self.text.as_deref() {
            None => return Ok(if self.raw { Vec::new() } else { b"{}".into() }),
            Some("-") => ("standard input", Ok(Box::new(std::io::stdin()))),
            Some(text) => match text.strip_prefix('@') {
                Some(path) => (path, std::fs::File::open(path).map(|file| Box::new(file) as _)),
                None => return Ok(text.into()),
            },
        };

        let mut bytes = Vec::new();
        match source.and_then(|source| source.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes)) {
            Ok(len) if len as u64 <= INPUT_BYTES_MAX => Ok(bytes),
            Ok(_) => Err(Failure::usage(format_args!("{name} has more than {INPUT_BYTES_MAX} bytes"))),
            Err(error) => Err(Failure::usage(format_args!("cannot read {name}: {error}"))),
        }
    }

    pub(crate) fn json(&self) -> Result<Value> {
        parse(&self.bytes()?).map_err(|why| Failure::usage(format_args!("the input {why}. For bytes, add --raw")))
    }
}

/// Parses JSON as an editor may have saved it. The error continues a sentence.
pub(crate) fn parse(bytes: &[u8]) -> std::result::Result<Value, String> {
    if bytes.starts_with(&[0xff, 0xfe])
        || bytes.starts_with(&[0xfe, 0xff])
        || bytes.iter().take(2).any(|byte| *byte == 0)
    {
        return Err("is saved as UTF-16: save it as UTF-8".into());
    }
    let text = std::str::from_utf8(bytes).map_err(|_| "is not UTF-8: save it as UTF-8")?;
    let hint = if text.contains(['“', '”', '\'']) { "; JSON needs plain double quotes" } else { "" };
    serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| format!("is not JSON: {error}{hint}"))
}

pub(crate) fn to_message_pack(value: &Value) -> Vec<u8> {
    // Writing to memory can't fail, and every JSON value has an encoding.
    rmp_serde::to_vec(value).unwrap_or_default()
}

/// Returns the value that these bytes are as a whole, or why there is none.
pub(crate) fn from_message_pack(mut bytes: &[u8]) -> std::result::Result<Value, String> {
    if let Some(value) = stored::show_if_deep(bytes) {
        return Ok(value);
    }
    let Lenient(value) = rmp_serde::from_read(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.is_empty() { Ok(value) } else { Err("it is not MessagePack".into()) }
}
