//! Splits a file into its JSON values: one on each line, or indented over several, as jq and editors format them.

use std::io::{self, BufRead, Read};

use crate::values::nesting::Nesting;

/// Enough for the largest state: twice in base64, and as text of which each byte is escaped.
const RECORD_BYTES_MAX: u64 = 192 << 20;

pub(super) struct Records<R> {
    source: R,
    lines: usize,
}

impl<R: BufRead> Records<R> {
    pub(super) fn new(source: R) -> Self {
        Records { source, lines: 0 }
    }

    /// Returns the next value's text with the number of its first line. One that is cut off or too long is left to the parser.
    pub(super) fn next(&mut self) -> io::Result<Option<(usize, Vec<u8>)>> {
        let mut text = Vec::new();
        while content(&text).is_empty() {
            text.clear();
            if !self.append_line(&mut text)? {
                return Ok(None);
            }
        }

        let number = self.lines;
        let mut nesting = Nesting::default();
        if content(&text) == b"{" {
            nesting.take(b'{');
        }
        while nesting.depth > 0 {
            let start = text.len();
            if !self.append_line(&mut text)? {
                break;
            }
            for byte in &text[start..] {
                nesting.take(*byte);
            }
        }
        Ok(Some((number, text)))
    }

    fn append_line(&mut self, text: &mut Vec<u8>) -> io::Result<bool> {
        self.lines += 1;
        let room = RECORD_BYTES_MAX - text.len() as u64;
        let appended = self.source.by_ref().take(room).read_until(b'\n', text)?;
        Ok(appended > 0)
    }
}

/// Returns a line without a byte order mark and outer spaces.
fn content(line: &[u8]) -> &[u8] {
    line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line).trim_ascii()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_with_its_line_unless_that_only_opens_it() {
        let values = ["\u{feff}{\r\n \"a\": {\"}\\\"\": 1\r\n}\r\n}\r\n", "{\"cut\": {\n", "{}\n", "{\n\"b\""];
        let text = values.join("\n");
        let mut records = Records::new(text.as_bytes());
        let found = Vec::from_iter(std::iter::from_fn(|| records.next().unwrap()));
        assert_eq!(found, Vec::from_iter([1, 6, 8, 10].into_iter().zip(values.map(Vec::from))));
    }
}
