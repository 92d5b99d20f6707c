//! Writes the ledger: the file next to the journal in which all processes record calls. `src/ledger.rs` has its format.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::OnceLock;

static LEDGER: OnceLock<File> = OnceLock::new();

pub(crate) fn open(journal: &Path) -> io::Result<()> {
    let file = OpenOptions::new().append(true).open(journal.with_file_name("ledger"))?;
    LEDGER.get_or_init(|| file);
    Ok(())
}

/// Appends a line in one write, so that lines of different processes do not mix.
pub(crate) fn append(line: String) {
    let mut file = LEDGER.get().expect("it is opened first");
    file.write_all((line + "\n").as_bytes()).expect("the ledger can be written");
}
