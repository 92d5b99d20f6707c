//! A running digest of all events, to compare two runs of a seed across processes and builds. An optional text trace shows where they
//! first differ.

use std::fmt::{self, Debug, Write};

use haulout::proto::Time;
use twox_hash::XxHash3_64;

use crate::NodeIdx;
use crate::base::random::mix;

/// A hash that depends on every word and on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u64);

impl Digest {
    /// Adds a number.
    pub fn word(&mut self, word: u64) {
        self.0 = mix(self.0.rotate_left(7) ^ word).wrapping_add(1);
    }

    /// Adds bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        self.word(XxHash3_64::oneshot(bytes));
    }

    /// Returns the current value of the digest.
    pub fn value(self) -> u64 {
        self.0
    }
}

impl Write for Digest {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.bytes(text.as_bytes());
        Ok(())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// What to do with the text of a trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TraceText {
    /// No text is produced. The digest alone is cheap. This is the default.
    #[default]
    Off,
    /// The text is kept, for comparing two runs.
    Keep,
    /// Each line is printed to standard error at once.
    Print,
}

/// The trace of one run.
#[derive(Debug, Default)]
pub struct Trace {
    digest: Digest,
    events: u64,
    text: TraceText,
    lines: Vec<String>,
}

impl Trace {
    /// Creates an empty trace.
    pub fn new(text: TraceText) -> Self {
        Trace { text, ..Trace::default() }
    }

    /// Returns the digest of all events so far.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns the text, if it was kept.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    pub(crate) fn bytes(&mut self, now: Time, node: NodeIdx, what: &'static str, bytes: &[u8]) {
        self.stamp(now, node, what);
        self.digest.bytes(bytes);
        if self.text != TraceText::Off {
            let line = format!("{} {node} {what} {} B {:016x}", At(now), bytes.len(), XxHash3_64::oneshot(bytes));
            self.line(line);
        }
    }

    pub(crate) fn show(&mut self, now: Time, node: NodeIdx, what: &'static str, shown: &dyn Debug) {
        self.stamp(now, node, what);
        // Writing to a digest never fails.
        let _ = write!(self.digest, "{shown:?}");
        if self.text != TraceText::Off {
            let line = format!("{} {node} {what} {shown:?}", At(now));
            self.line(line);
        }
    }

    /// Like `show`, for frequent events: only the number goes into the digest.
    pub(crate) fn numbered(&mut self, now: Time, node: NodeIdx, what: &'static str, number: u64, shown: &dyn Debug) {
        self.stamp(now, node, what);
        self.digest.word(number);
        if self.text != TraceText::Off {
            self.line(format!("{} {node} {what} #{number} {shown:?}", At(now)));
        }
    }

    fn stamp(&mut self, now: Time, node: NodeIdx, what: &'static str) {
        self.events += 1;
        self.digest.word(now.as_nanos());
        self.digest.word(node.0 as u64);
        self.digest.bytes(what.as_bytes());
    }

    fn line(&mut self, line: String) {
        match self.text {
            TraceText::Off => {}
            TraceText::Keep => self.lines.push(line),
            TraceText::Print => eprintln!("{line}"),
        }
    }
}

/// Formats a point in virtual time.
pub struct At(pub Time);

impl fmt::Display for At {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.0.since(Time::ZERO);
        write!(f, "{}.{:06}s", since.as_secs(), since.subsec_micros())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace_of(steps: &[(u64, usize, &[u8])]) -> Trace {
        let mut trace = Trace::new(TraceText::Keep);
        for &(at, node, bytes) in steps {
            trace.bytes(Time::from_nanos(at), NodeIdx(node), "datagram", bytes);
        }
        trace
    }

    #[test]
    fn a_digest_depends_on_time_node_bytes_and_order() {
        let base = trace_of(&[(1, 0, b"ab"), (2, 1, b"c")]).digest();
        assert_eq!(base, trace_of(&[(1, 0, b"ab"), (2, 1, b"c")]).digest());
        for other in [
            trace_of(&[(1, 0, b"ab"), (3, 1, b"c")]),
            trace_of(&[(1, 0, b"ab"), (2, 0, b"c")]),
            trace_of(&[(1, 0, b"ab"), (2, 1, b"d")]),
            trace_of(&[(2, 1, b"c"), (1, 0, b"ab")]),
            trace_of(&[(1, 0, b"a"), (2, 1, b"bc")]),
        ] {
            assert_ne!(base, other.digest());
        }
    }

    #[test]
    fn a_digest_is_the_same_in_every_build() {
        let mut trace = trace_of(&[(1, 0, b"ab"), (2, 1, b"c")]);
        trace.show(Time::from_nanos(3), NodeIdx(2), "reply", &Some("x"));
        assert_eq!(trace.digest().to_string(), "44efc210bb1290b6");
        assert_eq!((trace.events(), trace.lines().len()), (3, 3));
    }
}
