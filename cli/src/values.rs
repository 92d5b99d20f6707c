//! Reads what the user gives as JSON or bytes, and converts between JSON and the MessagePack of requests, replies and states.

pub(crate) mod edits;
pub(crate) mod nesting;
pub(crate) mod stored;

use std::fmt::Display;
use std::path::Path;

use haulout::text_file;
use haulout_console::json::Lenient;
use serde_json::Value;

use crate::arguments::Body;
use crate::failure::{Failure, Result};

/// More than any request can have, even as JSON with indentation.
const INPUT_MIB_MAX: u64 = 128;

impl Body {
    /// Returns the input as it is.
    pub(crate) fn bytes(&self) -> Result<Vec<u8>> {
        let (name, read) = match self.text.as_deref() {
            None => return Ok(if self.raw { Vec::new() } else { b"{}".into() }),
            Some("-") => ("standard input", text_file::read_to_end(std::io::stdin(), INPUT_MIB_MAX)),
            Some(text) => match text.strip_prefix('@') {
                Some(path) => (path, text_file::read_bytes(Path::new(path), INPUT_MIB_MAX)),
                None => return Ok(text.into()),
            },
        };
        let bytes = read.map_err(|error| Failure::usage(format_args!("{name} {error}")))?;
        Ok(bytes.to_vec())
    }

    pub(crate) fn json(&self) -> Result<Value> {
        let failed = |why: &dyn Display| Failure::usage(format_args!("the input {why}. For bytes, add --raw"));
        let text = text_file::decode(&self.bytes()?).map_err(|why| failed(&why))?;
        parse(&text).map_err(|why| failed(&why))
    }
}

/// Parses JSON that a person may have typed. The error continues a sentence.
pub(crate) fn parse(text: &str) -> std::result::Result<Value, String> {
    serde_json::from_str(text).map_err(|error| {
        let hint = if text.contains(['“', '”', '\'']) { "; JSON needs plain double quotes" } else { "" };
        format!("is not JSON: {error}{hint}")
    })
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
