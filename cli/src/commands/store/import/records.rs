//! Splits a file into its JSON values: one on each line, or indented over several, as jq and editors format them.

use std::cell::Cell;
use std::io::{self, BufReader, Read};
use std::rc::Rc;

use encoding_rs_io::DecodeReaderBytesBuilder;
use haulout::text_file::TextError;
use serde_json::error::Category;
use serde_json::value::RawValue;

/// Enough for the largest state: twice in base64, and as text of which each byte is escaped.
pub(super) const RECORD_MIB_MAX: usize = 192;

/// One JSON value of a file.
pub(super) struct Record {
    /// The number of its first line, from 1.
    pub(super) line: usize,
    /// It is kept as text, because the value may be nested too deeply for the parser.
    pub(super) json: Box<RawValue>,
}

/// Returns the records of a source in UTF-8, or in UTF-16 with a byte order mark. An error continues a sentence about the file.
pub(super) fn read(source: impl Read, record_mib_max: usize) -> impl Iterator<Item = Result<Record, String>> {
    // The parser refuses invalid UTF-8, whereas the decoder would replace it silently.
    let text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source);
    let counts = Rc::new(Counts::default());
    let counted = Counted { source: BufReader::new(text), counts: counts.clone(), record_mib_max };
    serde_json::Deserializer::from_reader(counted).into_iter::<Box<RawValue>>().map(move |value| {
        let json = value.map_err(describe)?;
        counts.record_bytes.set(0);
        let line = 1 + counts.line_ends.get() - json.get().matches('\n').count();
        Ok(Record { line, json })
    })
}

fn describe(error: serde_json::Error) -> String {
    match error.classify() {
        Category::Eof => format!("is cut off in line {}", error.line()),
        Category::Io => io::Error::from(error).to_string(),
        Category::Syntax | Category::Data => format!("is not JSON in UTF-8: {error}"),
    }
}

/// How much the parser has read. It reads no further than the end of an object, so the counts are exact after each record.
#[derive(Default)]
struct Counts {
    line_ends: Cell<usize>,
    /// The bytes since the end of the previous record.
    record_bytes: Cell<usize>,
}

/// A reader that keeps the counts, and fails once a record is too large. Each of its errors continues a sentence about the file.
struct Counted<R> {
    source: R,
    counts: Rc<Counts>,
    record_mib_max: usize,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len =
            self.source.read(buffer).map_err(|error| io::Error::new(error.kind(), TextError::Unreadable(error)))?;
        for byte in &buffer[..len] {
            match byte {
                b'\n' => self.counts.line_ends.update(|count| count + 1),
                // The parser would refuse this byte too, but could not name the cause.
                0 => return Err(io::Error::other(TextError::NotText)),
                _ => {}
            }
        }

        self.counts.record_bytes.update(|count| count + len);
        if self.counts.record_bytes.get() > self.record_mib_max << 20 {
            let line = 1 + self.counts.line_ends.get();
            let why =
                format!("has an entry in line {line} that is larger than the limit of {} MiB", self.record_mib_max);
            return Err(io::Error::other(why));
        }
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the line and the text of each record, with a limit of 1 MiB.
    fn all(source: impl Read) -> Result<Vec<(usize, String)>, String> {
        read(source, 1).map(|record| record.map(|record| (record.line, record.json.get().to_owned()))).collect()
    }

    #[test]
    fn each_encoding_gives_the_same_records_and_lines() {
        let values = ["{\r\n \"a\": {\"}\\\"\": 1\r\n}\r\n}", "{\"id\": \"海豹\"}", "{}"];
        let text = values.join("\r\n\r\n");
        let marked = format!("\u{feff}{text}");
        let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));
        let expected = Vec::from_iter([1, 6, 8].into_iter().zip(values.map(String::from)));
        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(all(bytes).as_ref(), Ok(&expected), "{bytes:?}");
        }
    }

    #[test]
    fn an_error_names_its_cause_and_line() {
        let cases: [(&[u8], &str); 4] = [
            (b"{}\n{\"a\": ", "is cut off in line 2"),
            (b"{}\n{}\n{a}\n{}", "is not JSON in UTF-8: key must be a string at line 3"),
            (b"\xef\xbb\xbf{}\n{\"a\": \"caf\xe9\"}", "is not JSON in UTF-8: invalid unicode code point at line 2"),
            (b"{\0}\0", "is not text, or is UTF-16 without a byte order mark"),
        ];
        for (bytes, expected) in cases {
            let error = all(bytes).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn the_limit_applies_to_each_record() {
        let large = format!("{{\"a\": \"{}\"}}\n", "a".repeat(600_000));
        assert_eq!(all(large.repeat(2).as_bytes()).unwrap().len(), 2);
        let endless = b"{}\n{\"a\": \"".chain(io::repeat(b'a'));
        assert_eq!(all(endless).unwrap_err(), "has an entry in line 2 that is larger than the limit of 1 MiB");
    }
}
