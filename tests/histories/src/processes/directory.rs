//! The directory through which the processes of a run communicate, so that no network fault is in the way.
//!
//! | file | contents |
//! |---|---|
//! | `start` | the monotonic clock at the beginning of the run |
//! | `phase` | the current phase |
//! | `NUMBER.events` | the events of one process, as a line of JSON each |
//! | `NUMBER.ready` | nothing; it exists once that process is ready |
//! | `NAME.log` | the log of a node, a client or the database |

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use haulout::BoxError;
use rustix::time::{ClockId, clock_gettime};

use crate::history::{Event, History, Moment, Phase};
use crate::workload::Journal;

/// Returns the time of `CLOCK_MONOTONIC`, which all processes of a machine share.
pub(super) fn monotonic_ns() -> i64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

#[derive(Clone)]
pub(crate) struct Directory {
    pub(super) path: PathBuf,
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Directory {
        Directory { path: path.into() }
    }

    /// Creates the directory of a new run. It must not exist, because events of an earlier run would mix with the new ones.
    pub(super) fn create(path: &Path) -> Result<Directory, BoxError> {
        fs::create_dir(path).map_err(|error| format!("{} can't be created: {error}", path.display()))?;
        let directory = Directory::open(path);
        fs::write(path.join("start"), monotonic_ns().to_string())?;
        directory.set_phase(Phase::Faults)?;
        Ok(directory)
    }

    pub(super) fn phase(&self) -> Result<Phase, BoxError> {
        let text = fs::read_to_string(self.path.join("phase"))?;
        Ok(serde_json::from_str(&text)?)
    }

    pub(super) fn set_phase(&self, phase: Phase) -> Result<(), BoxError> {
        // The rename keeps readers from finding half a file.
        let draft = self.path.join("phase.new");
        fs::write(&draft, serde_json::to_string(&phase)?)?;
        Ok(fs::rename(draft, self.path.join("phase"))?)
    }

    /// Opens a log for appending.
    pub(super) fn log(&self, name: &str) -> Result<File, BoxError> {
        Ok(File::options().create(true).append(true).open(self.path.join(format!("{name}.log")))?)
    }

    /// Creates the journal of the process with this number.
    pub(super) fn journal(&self, number: u64) -> Result<FileJournal, BoxError> {
        let start_ns = fs::read_to_string(self.path.join("start"))?.parse()?;
        let file = File::options().create_new(true).append(true).open(self.path.join(format!("{number}.events")))?;
        Ok(FileJournal { file, start_ns })
    }

    pub(super) fn set_ready(&self, number: u64) -> Result<(), BoxError> {
        Ok(fs::write(self.ready_path(number), "")?)
    }

    pub(super) fn is_ready(&self, number: u64) -> bool {
        self.ready_path(number).exists()
    }

    fn ready_path(&self, number: u64) -> PathBuf {
        self.path.join(format!("{number}.ready"))
    }

    pub(crate) fn history(&self) -> Result<History, BoxError> {
        let mut events = Vec::new();
        for path in self.files("events")? {
            let text = fs::read_to_string(path)?;
            // A process may be killed in the middle of a line. Its operation has then not begun, or stays in doubt.
            for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
                events.push(serde_json::from_str(line)?);
            }
        }
        History::from_events(events)
    }

    /// Returns a line of a log that reports a panic. The panic of a task does not end its process.
    pub(super) fn find_panic(&self) -> Result<Option<String>, BoxError> {
        for path in self.files("log")? {
            let log = fs::read(&path)?;
            let log = String::from_utf8_lossy(&log);
            if let Some(line) = log.lines().find(|line| line.contains("panicked at")) {
                return Ok(Some(format!("{}: {line}", path.display())));
            }
        }
        Ok(None)
    }

    fn files(&self, extension: &str) -> Result<Vec<PathBuf>, BoxError> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let path = entry?.path();
            if path.extension().is_some_and(|found| found == extension) {
                files.push(path);
            }
        }
        Ok(files)
    }
}

pub(super) struct FileJournal {
    file: File,
    start_ns: i64,
}

impl Journal for FileJournal {
    fn now(&self) -> Moment {
        let elapsed_ns = monotonic_ns() - self.start_ns;
        Moment { order: elapsed_ns, elapsed_ms: elapsed_ns.cast_unsigned() / 1_000_000 }
    }

    fn append(&self, event: Event) {
        // One unbuffered write for the line, so that it survives a kill and does not mix with those of other threads.
        let mut line = serde_json::to_string(&event).expect("an event is valid JSON");
        line.push('\n');
        (&self.file).write_all(line.as_bytes()).expect("the journal is writable");
    }
}
