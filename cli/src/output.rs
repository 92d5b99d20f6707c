//! Everything that is printed passes through here. It escapes control characters, wraps text at 80 columns, and cuts nothing off
//! silently.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use comfy_table::{ColumnConstraint, ContentArrangement, Table, Width, presets};
pub(crate) use haulout::admin::rounded as span;
use haulout_console::json::{self, is_unsafe};
use serde_json::{Value, json};
use textwrap::WordSplitter;
use unicode_width::UnicodeWidthStr;

use crate::failure::Exit;

const COLUMNS: u16 = 80;
/// The space between two columns of a table.
const GAP: u16 = 2;
/// The last column of a table, which often has sentences, is not narrowed below this width.
const LAST_COLUMN_MIN: usize = 22;
/// The other columns are not narrowed so far that a word of up to this width is broken, such as the name of a node.
const WHOLE_WORD_MAX: usize = 40;

#[derive(Clone, Copy)]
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

/// Returns a paragraph in lines of at most 80 columns.
fn paragraph(text: &str) -> String {
    // Ids and options have hyphens, and are easier to copy from one line.
    let options = textwrap::Options::new(COLUMNS.into()).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(&escaped(text), options)
}

/// Returns the lines of a table. Cells are wrapped to fit into 80 columns, except in the columns with the given indices.
fn table(indent: u16, id_columns: &[usize], rows: &[Vec<String>]) -> Vec<String> {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_content_arrangement(ContentArrangement::Dynamic);
    table.set_width(COLUMNS);
    for row in rows {
        table.add_row(row.iter().map(|cell| escaped(cell)));
    }

    let count = table.column_count();
    for index in 0..count {
        let left = if index == 0 { indent } else { GAP };
        let cells = table.column_cells_iter(index).flatten().map(|cell| cell.content());
        let constraint = if id_columns.contains(&index) {
            ColumnConstraint::ContentWidth
        } else {
            let width = narrowest_width(cells, index == count - 1);
            ColumnConstraint::LowerBoundary(Width::Fixed(left + width as u16))
        };
        if let Some(column) = table.column_mut(index) {
            column.set_padding((left, 0));
            column.set_constraint(constraint);
        }
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect()
}

/// Returns the width below which a column with these cells would be hard to read.
fn narrowest_width(cells: impl Iterator<Item = String>, is_last: bool) -> usize {
    if is_last {
        return cells.map(|cell| cell.width()).max().unwrap_or(0).min(LAST_COLUMN_MIN);
    }
    let widest_word = cells.filter_map(|cell| cell.split(' ').map(str::width).max()).max();
    widest_word.unwrap_or(0).min(WHOLE_WORD_MAX)
}

impl Output {
    /// Prints a paragraph.
    pub(crate) fn text(&self, text: impl Display) -> io::Result<()> {
        writeln!(Stdout, "{}", paragraph(&text.to_string()))
    }

    /// Prints a line however long it is, for a script or for copying.
    pub(crate) fn unwrapped(&self, text: impl Display) -> io::Result<()> {
        writeln!(Stdout, "{}", escaped(&text.to_string()))
    }

    pub(crate) fn table(&self, indent: u16, rows: &[Vec<String>]) -> io::Result<()> {
        self.table_with_ids(indent, &[], rows)
    }

    /// Prints a table in which the columns with these indices keep their full width, so that their cells can be copied. Long ids make the
    /// table wider than 80 columns.
    pub(crate) fn table_with_ids(&self, indent: u16, id_columns: &[usize], rows: &[Vec<String>]) -> io::Result<()> {
        let mut out = BufWriter::new(Stdout);
        for line in table(indent, id_columns, rows) {
            writeln!(out, "{line}")?;
        }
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

    /// Prints text in a format that has its own escapes, such as that of Prometheus. Only a terminal gets further escapes.
    pub(crate) fn for_parser(&self, text: &str) -> io::Result<()> {
        if !io::stdout().is_terminal() {
            return self.verbatim(text.as_bytes());
        }
        for line in text.lines() {
            self.unwrapped(line)?;
        }
        Ok(())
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
            let _ = writeln!(io::stderr(), "{}", paragraph(&text.to_string()));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        assert_eq!(
            table(2, &[0], &[row!["ID", "NODE", "NOTE"], row!["海豹", "", "a\x1b[0m\n"]]),
            ["  ID    NODE  NOTE", r"  海豹        a\u{1b}[0m\n"]
        );
    }

    #[test]
    fn a_long_cell_is_wrapped_within_its_column() {
        let lines = table(2, &[0], &[row!["job-7", "node-a", "some words ".repeat(10).trim()], row!["b", "c", "d"]]);
        let expected = [
            "  job-7  node-a  some words some words some words some words some words some",
            "                 words some words some words some words some words",
            "  b      c       d",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_long_id_stays_on_one_line_and_squeezes_no_word() {
        let id = "an id ".repeat(40) + "海";
        let lines = table(0, &[0], &[row![id, "checkout-7d9f8b6c5d-x2k4q", "running"]]);
        assert_eq!(lines, [format!("{id}  checkout-7d9f8b6c5d-x2k4q  running")]);
    }

    #[test]
    fn a_table_without_rows_has_no_lines() {
        assert_eq!(table(2, &[0], &[]), [""; 0]);
    }

    #[test]
    fn a_paragraph_is_not_broken_at_a_hyphen() {
        let start = "a".repeat(70);
        assert_eq!(paragraph(&format!("{start} node-with-hyphens\n")), format!("{start}\nnode-with-hyphens\\n"));
    }

    #[test]
    fn json_has_no_control_characters_and_keeps_its_meaning() {
        let value = json!("\x1b\u{9b}\x7f\u{202e}é");
        let text = safe_json(&value.to_string());
        assert!(!text.chars().any(is_unsafe) && serde_json::from_str::<Value>(&text).unwrap() == value, "{text}");
    }
}
