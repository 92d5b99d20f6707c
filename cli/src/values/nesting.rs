//! Deeply nested JSON. The store can hold values that the parser refuses, so an export and an import must not depend on parsing them.

use serde_json::Value;

/// How many levels of arrays and objects the parser reads.
pub(crate) const PARSED_LEVELS_MAX: usize = 127;

/// Whether a value has more than this many levels of arrays and objects.
pub(crate) fn is_deeper(value: &Value, levels: usize) -> bool {
    match value {
        Value::Array(list) => levels == 0 || list.iter().any(|item| is_deeper(item, levels - 1)),
        Value::Object(map) => levels == 0 || map.values().any(|item| is_deeper(item, levels - 1)),
        _ => false,
    }
}

/// Replaces the arrays and objects that are too deep for the parser by `null`, without recursion. Returns `None` if there are none.
pub(crate) fn without_deep_parts(json: &[u8]) -> Option<Vec<u8>> {
    let mut kept = Vec::new();
    let mut nesting = Nesting::default();
    let mut has_deep_parts = false;
    for &byte in json {
        let was_deep = nesting.depth > PARSED_LEVELS_MAX;
        nesting.take(byte);
        if was_deep {
            continue;
        }
        if nesting.depth > PARSED_LEVELS_MAX {
            kept.extend_from_slice(b"null");
            has_deep_parts = true;
        } else {
            kept.push(byte);
        }
    }
    has_deep_parts.then_some(kept)
}

/// Follows the arrays and objects of a JSON text, byte by byte.
#[derive(Default)]
pub(crate) struct Nesting {
    /// How many are open.
    pub(crate) depth: usize,
    is_in_text: bool,
    is_escaped: bool,
}

impl Nesting {
    pub(crate) fn take(&mut self, byte: u8) {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = true,
            b'"' => self.is_in_text = !self.is_in_text,
            b'{' | b'[' if !self.is_in_text => self.depth += 1,
            b'}' | b']' if !self.is_in_text => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_what_the_parser_refuses_is_replaced() {
        for levels in [1, 126, 127, 128, 100_000] {
            let text = format!(r#"{}"]\"[", 7{}"#, "[".repeat(levels), "]".repeat(levels));
            let shortened = without_deep_parts(text.as_bytes());
            assert_eq!(shortened.is_some(), serde_json::from_str::<Value>(&text).is_err(), "{levels}");
            let value: Value = serde_json::from_slice(&shortened.unwrap_or(text.into())).unwrap();
            let kept = levels.min(PARSED_LEVELS_MAX);
            assert_eq!([is_deeper(&value, kept - 1), is_deeper(&value, kept)], [true, false], "{levels}");
        }
    }
}
