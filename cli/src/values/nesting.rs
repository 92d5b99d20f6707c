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
pub(crate) fn without_deep_parts(json: &str) -> Option<String> {
    let mut kept = String::new();
    let mut nesting = Nesting::default();
    let mut has_deep_parts = false;
    for character in json.chars() {
        let was_deep = nesting.depth > PARSED_LEVELS_MAX;
        nesting.take(character);
        if was_deep {
            continue;
        }
        if nesting.depth > PARSED_LEVELS_MAX {
            kept.push_str("null");
            has_deep_parts = true;
        } else {
            kept.push(character);
        }
    }
    has_deep_parts.then_some(kept)
}

/// Follows the arrays and objects of a JSON text, character by character.
#[derive(Default)]
struct Nesting {
    /// How many are open.
    depth: usize,
    is_in_text: bool,
    is_escaped: bool,
}

impl Nesting {
    fn take(&mut self, character: char) {
        match character {
            _ if self.is_escaped => self.is_escaped = false,
            '\\' => self.is_escaped = true,
            '"' => self.is_in_text = !self.is_in_text,
            '{' | '[' if !self.is_in_text => self.depth += 1,
            '}' | ']' if !self.is_in_text => self.depth = self.depth.saturating_sub(1),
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
            let shortened = without_deep_parts(&text);
            assert_eq!(shortened.is_some(), serde_json::from_str::<Value>(&text).is_err(), "{levels}");
            let value: Value = serde_json::from_str(&shortened.unwrap_or(text)).unwrap();
            let kept = levels.min(PARSED_LEVELS_MAX);
            assert_eq!([is_deeper(&value, kept - 1), is_deeper(&value, kept)], [true, false], "{levels}");
        }
    }
}
