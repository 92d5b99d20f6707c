//! Everything that is printed passes through here. It escapes control characters, keeps text within 80 columns, and cuts nothing off
//! silently.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use haulout_console::json::{self, is_unsafe};
use serde_json::{Value, json};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::failure::Exit;

const COLUMNS: usize = 80;
/// The last column of a table gets at least this much. The others are narrowed for it.
const LAST_COLUMN_MIN: usize = 22;

pub(crate) struct Output {
    pub(crate) is_json: bool,
}

static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Standard output. It discards what nobody reads any more, as after `| head`, so that a command finishes and has its usual exit code.
struct Stdout;

impl Stdout {
    fn unless_closed<T>(result: io::Result<T>, otherwise: T) -> io::Result<T> {
        match result {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                IS_CLOSED.store(true, Ordering::Relaxed);
                Ok(otherwise)
            }
            result => result,
        }
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Stdout::unless_closed(io::stdout().write(bytes), bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Stdout::unless_closed(io::stdout().flush(), ())
    }
}

fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if is_unsafe(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Breaks text into lines of a width: between words, and within a word that is longer.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split_inclusive(' ') {
        if !line.is_empty() && line.width() + word.trim_end().width() > width {
            lines.push(std::mem::take(&mut line));
        }
        let mut used = line.width();
        for character in word.chars() {
            if character != ' ' && used + character.width().unwrap_or(0) > width {
                lines.push(std::mem::take(&mut line));
                used = 0;
            }
            line.push(character);
            used += character.width().unwrap_or(0);
        }
    }
    lines.push(line);
    lines
}

/// Lays out rows. A cell that is too wide for its column pushes the rest of its row to the next line.
fn table(indent: usize, rows: &[Vec<String>], mut line: impl FnMut(&str) -> io::Result<()>) -> io::Result<()> {
    let rows: Vec<Vec<String>> = rows.iter().map(|row| row.iter().map(|cell| escaped(cell)).collect()).collect();
    let widest =
        |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.width()).max().unwrap_or(0);
    let mut widths: Vec<_> = (0..rows.first().map_or(0, Vec::len)).map(widest).collect();
    let last = widths.pop().unwrap_or(0).min(LAST_COLUMN_MIN);
    while indent + widths.iter().map(|width| width + 2).sum::<usize>() + last > COLUMNS {
        if let Some(width) = widths.iter_mut().max() {
            *width -= 1;
        }
    }

    for row in &rows {
        let mut text = String::new();
        let mut start = indent;
        for (cell, width) in row.iter().zip(widths.iter().chain([&0])) {
            for (number, part) in wrapped(cell, COLUMNS - start).iter().enumerate() {
                if part.is_empty() {
                    continue;
                }
                let is_column_taken = !text.is_empty() && text.width() >= start;
                if number > 0 || is_column_taken {
                    line(text.trim_end())?;
                    text.clear();
                }
                text += &" ".repeat(start - text.width());
                text += part;
            }
            start += width + 2;
        }
        line(text.trim_end())?;
    }
    Ok(())
}

impl Output {
    /// Prints a paragraph.
    pub(crate) fn text(&self, text: impl Display) -> io::Result<()> {
        self.table(0, &[vec![text.to_string()]])
    }

    /// Prints a line however long it is, for a script or for copying.
    pub(crate) fn unwrapped(&self, text: impl Display) -> io::Result<()> {
        writeln!(Stdout, "{}", escaped(&text.to_string()))
    }

    pub(crate) fn table(&self, indent: usize, rows: &[Vec<String>]) -> io::Result<()> {
        let mut out = BufWriter::new(Stdout);
        table(indent, rows, |line| writeln!(out, "{line}"))?;
        out.flush()
    }

    /// Prints one value on one line.
    pub(crate) fn json(&self, value: &Value) -> io::Result<()> {
        writeln!(Stdout, "{}", safe_json(&value.to_string()))
    }

    pub(crate) fn pretty_json(&self, value: &Value) -> io::Result<()> {
        for line in format!("{value:#}").split('\n') {
            writeln!(Stdout, "{}", safe_json(line))?;
        }
        Ok(())
    }

    /// Prints the value with `--json`, and otherwise the text.
    pub(crate) fn either(&self, value: &Value, text: impl Display) -> io::Result<()> {
        if self.is_json { self.json(value) } else { self.text(text) }
    }

    /// Prints bytes as they are, unless a terminal would interpret them.
    pub(crate) fn bytes(&self, bytes: &[u8]) -> io::Result<()> {
        match io::stdout().is_terminal() {
            true => writeln!(Stdout, "{}", bytes.escape_ascii()),
            false => self.verbatim(bytes),
        }
    }

    /// Prints the program's own text, such as a script.
    pub(crate) fn verbatim(&self, bytes: &[u8]) -> io::Result<()> {
        Stdout.write_all(bytes)?;
        Stdout.flush()
    }

    /// Whether the reader has gone.
    pub(crate) fn is_closed(&self) -> bool {
        IS_CLOSED.load(Ordering::Relaxed)
    }

    /// Prints a remark that is not part of the result.
    pub(crate) fn note(&self, text: impl Display) {
        if self.is_json {
            let _ = writeln!(io::stderr(), "{}", safe_json(&json!({"note": text.to_string()}).to_string()));
        } else {
            warn(&text.to_string());
        }
    }

    pub(crate) fn error(&self, exit: Exit, message: &str) {
        if self.is_json {
            let error = json!({"error": message, "exit_code": exit as u8});
            let _ = writeln!(io::stderr(), "{}", safe_json(&error.to_string()));
        } else {
            self.note(format_args!("error: {message}"));
        }
    }
}

/// JSON requires only some control characters to be escaped.
fn safe_json(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if is_unsafe(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Returns the cells of a row.
macro_rules! row {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}
pub(crate) use row;

/// Shortens a user's value to about four lines, so that it does not bury the rest of a listing.
pub(crate) fn abridged(value: &str) -> String {
    const CHARS_MAX: usize = 240;
    match value.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}… ({} more bytes: see --json)", &value[..end], value.len() - end),
        None => value.into(),
    }
}

/// Formats a duration in its largest unit, such as `12m`.
pub(crate) fn span(duration: Duration) -> String {
    let units = [(86_400, "d"), (3_600, "h"), (60, "m")];
    let (length, unit) = units.into_iter().find(|(length, _)| duration.as_secs() >= 2 * length).unwrap_or((1, "s"));
    format!("{}{unit}", duration.as_secs() / length)
}

pub(crate) fn age(since: SystemTime) -> String {
    span(json::now().duration_since(since).unwrap_or_default())
}

/// Formats a time in UTC, with its date unless that is today.
pub(crate) fn clock(time: SystemTime) -> String {
    let time = json::timestamp(time);
    let now = json::timestamp(json::now());
    if time[..10] == now[..10] { time[11..19].into() } else { format!("{} {}", &time[..10], &time[11..19]) }
}

/// Formats a time of the past with its age, such as `09:14:02 UTC, 12m ago`.
pub(crate) fn moment(time: SystemTime) -> String {
    format!("{} UTC, {} ago", clock(time), age(time))
}

pub(crate) fn children(count: usize) -> String {
    format!("{count} {}", if count == 1 { "child" } else { "children" })
}

/// Prints a text to standard error.
pub(crate) fn warn(text: &str) {
    let _ = table(0, &[vec![text.into()]], |line| writeln!(io::stderr(), "{line}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(rows: &[Vec<String>]) -> Vec<String> {
        let mut lines = Vec::new();
        let collect = |line: &str| {
            lines.push(line.to_owned());
            Ok(())
        };
        table(2, rows, collect).unwrap();
        lines
    }

    #[test]
    fn columns_are_aligned() {
        assert_eq!(
            lines(&[row!["ID", "NODE", "NOTE"], row!["海豹", "", "a\x1b[0m\n"]]),
            ["  ID    NODE  NOTE", r"  海豹        a\u{1b}[0m\n"]
        );
    }

    #[test]
    fn long_cells_stay_whole_and_within_80_columns() {
        let rows = [row!["a".repeat(255), "b".repeat(70), "some words ".repeat(30)], row!["海".repeat(85), "c", "d"]];
        let lines = lines(&rows);
        assert!(lines.iter().all(|line| line.width() <= COLUMNS), "{lines:#?}");
        assert_eq!(lines.concat().replace(' ', ""), rows.concat().concat().replace(' ', ""));
    }

    #[test]
    fn json_has_no_control_characters_and_keeps_its_meaning() {
        let value = json!("\x1b\u{9b}\x7f\u{202e}é");
        let text = safe_json(&value.to_string());
        assert!(!text.chars().any(is_unsafe) && serde_json::from_str::<Value>(&text).unwrap() == value, "{text}");
    }
}
