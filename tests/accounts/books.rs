//! The books of an account: a file that belongs to the last run that opened it.
//!
//! A process may be paused at any moment, for longer than failure detection takes. Other nodes then take its accounts over, and after it
//! resumes it may write one more entry before it learns of that. A check before the write can't prevent this, because the pause may fall
//! between the two. So the check comes afterwards: every entry names its run, and is valid only if no other run has opened the books since.
//! A writer reads up to its own entry, and replies only if that entry is valid.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
enum Line {
    Opened { run: String },
    Deposit { run: String, number: u64, amount: u64 },
}

/// The valid entries of a file, as far as it has been read.
#[derive(Debug, Default)]
pub(crate) struct Books {
    path: PathBuf,
    read_bytes: u64,
    /// The run that opened them last.
    owner: String,
    /// The numbers of the deposits, in order.
    pub(crate) deposits: Vec<u64>,
    pub(crate) balance: u64,
    /// The number of invalid entries.
    pub(crate) void: usize,
}

impl Books {
    /// Reads the books without taking them over.
    pub(crate) fn read(path: &Path) -> io::Result<Books> {
        let mut books = Books { path: path.to_owned(), ..Books::default() };
        books.read_on(&mut File::open(path)?)?;
        Ok(books)
    }

    /// Opens the books for a run. Later entries of earlier runs are invalid.
    pub(crate) fn open(path: &Path, run: &str) -> io::Result<Books> {
        let mut books = Books { path: path.to_owned(), ..Books::default() };
        books.write(&Line::Opened { run: run.to_owned() })?;
        Ok(books)
    }

    /// Enters a deposit. Returns `false` if it is invalid because another run has opened the books.
    pub(crate) fn enter(&mut self, run: &str, number: u64, amount: u64) -> io::Result<bool> {
        let before = self.deposits.len();
        self.write(&Line::Deposit { run: run.to_owned(), number, amount })?;
        Ok(self.deposits.len() > before && self.deposits[before..].contains(&number))
    }

    /// Whether no other run has opened them.
    pub(crate) fn are_of(&mut self, run: &str) -> io::Result<bool> {
        self.read_on(&mut File::open(&self.path)?)?;
        Ok(self.owner == run)
    }

    /// Appends a line with one system call and reads up to it. A service that must survive a power loss calls `sync_data` in between.
    fn write(&mut self, line: &Line) -> io::Result<()> {
        let mut file = File::options().create(true).read(true).append(true).open(&self.path)?;
        // The leading newline ends a partial line that a killed process may have left.
        file.write_all(format!("\n{}\n", serde_json::to_string(line)?).as_bytes())?;
        self.read_on(&mut file)
    }

    fn read_on(&mut self, file: &mut File) -> io::Result<()> {
        let mut text = String::new();
        file.seek(SeekFrom::Start(self.read_bytes))?;
        file.read_to_string(&mut text)?;
        // Anything after the last newline is still being written.
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        self.read_bytes += whole as u64;
        for line in text[..whole].lines().filter_map(|line| serde_json::from_str(line).ok()) {
            match line {
                Line::Opened { run } => self.owner = run,
                Line::Deposit { run, number, amount } if run == self.owner => {
                    self.deposits.push(number);
                    self.balance += amount;
                }
                Line::Deposit { .. } => self.void += 1,
            }
        }
        Ok(())
    }
}

/// Goal: only the last run that opened the books can make valid entries. Method: a second run opens them between two entries of the first.
#[test]
fn a_late_entry_does_not_count() {
    let path = std::env::temp_dir().join(format!("haulout-books-{}", std::process::id()));
    let mut first = Books::open(&path, "1").unwrap();
    assert!(first.enter("1", 7, 5).unwrap());
    let mut second = Books::open(&path, "2").unwrap();
    assert!(!first.enter("1", 8, 5).unwrap() && !first.are_of("1").unwrap());
    assert!(second.enter("2", 9, 5).unwrap() && second.are_of("2").unwrap());
    let books = Books::read(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    assert_eq!((books.deposits, books.balance, books.void), (vec![7, 9], 10, 1));
}
