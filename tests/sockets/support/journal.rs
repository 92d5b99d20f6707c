//! Children that record when they run, and checks of that record.
//!
//! A journal is a file, so that it outlives a killed process and can be shared by several processes. Each line is written with one system
//! call, so that the lines of different writers do not interleave.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use haulout::{BoxError, Child, ChildContext, ChildSpec};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

pub(crate) use super::clock::now;

/// What a test child does. `init` and `run` are where a user's code can go wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Act {
    /// Runs until it is stopped.
    Live,
    /// Like `Live`, but takes this long to stop.
    Linger(Duration),
    /// Never gets past its `init`.
    NeverStart,
    /// Fails in its `init`.
    FailToStart,
    /// Ends at once, with success.
    Finish,
    /// Returns an error in this many runs, then behaves like `Live`.
    Fail(u32),
    /// Like `Fail`, but panics.
    Panic(u32),
    /// Blocks its thread for this long, then behaves like `Live`.
    Block(Duration),
}

/// A child that keeps a journal.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Worker {
    journal: PathBuf,
    /// Distinguishes specs with the same id.
    note: String,
    act: Act,
    /// Written when `init` begins. From then on, this run must be the only one.
    #[serde(skip)]
    entry: Option<Arc<Entry>>,
}

impl Worker {
    /// Returns a copy with another behaviour.
    pub(crate) fn with(&self, act: Act) -> Worker {
        Worker { act, ..self.clone() }
    }
}

impl Child for Worker {
    const KIND: &'static str = "worker";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.entry = Some(Arc::new(Entry::begin(&self.journal, ctx, &self.note)));
        match self.act {
            Act::FailToStart => Err("no luck at the start".into()),
            Act::NeverStart => {
                ctx.stopping().await;
                Err("told to stop before it was up".into())
            }
            _ => Ok(()),
        }
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        match self.act {
            Act::Finish => return Ok(()),
            Act::Fail(times) if ctx.epoch().run <= times => return Err("no luck".into()),
            Act::Panic(times) if ctx.epoch().run <= times => panic!("a child of a test panics, as it should"),
            Act::Block(time) => block(time),
            _ => {}
        }
        ctx.stopping().await;
        if let Act::Linger(time) = self.act {
            sleep(time).await;
        }
        Ok(())
    }
}

#[allow(clippy::disallowed_methods, reason = "a child blocks on purpose, or waits for the journal in Drop")]
fn block(time: Duration) {
    std::thread::sleep(time);
}

/// A kind that only some nodes know.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rare(pub(crate) Worker);

impl Child for Rare {
    const KIND: &'static str = "rare";

    async fn init(&mut self, ctx: &ChildContext) -> Result<(), BoxError> {
        self.0.init(ctx).await
    }

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        self.0.run(ctx).await
    }
}

/// A line of a journal.
#[derive(Debug, Serialize, Deserialize)]
enum Line {
    Began { key: (u32, u64), at: u64, id: String, node: String, epoch: (u64, u32), note: String, why: String },
    Ended { key: (u32, u64), at: u64, why: Option<String> },
    Killed { pid: u32, at: u64 },
}

fn write(path: &Path, line: &Line) {
    // On Windows, only one writer can have the file open. The threads of one process wait here for their turn.
    static WRITING: Mutex<()> = Mutex::new(());
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);

    let mut text = serde_json::to_string(line).expect("a line can be written as JSON");
    text.push('\n');
    // A test that failed may have taken the directory away before its children ended.
    if let Ok(mut file) = open_to_append(path) {
        file.write_all(text.as_bytes()).expect("a journal can be written");
    }
}

#[cfg(not(windows))]
fn open_to_append(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

/// Waits until no other process writes to the file. Under Wine, concurrent appends through two handles can overwrite each other, and a run
/// whose last line is lost seems to go on for ever.
#[cfg(windows)]
fn open_to_append(path: &Path) -> io::Result<File> {
    use std::os::windows::fs::OpenOptionsExt;

    const FILE_SHARE_READ: u32 = 1;
    const FILE_SHARE_DELETE: u32 = 4;
    const ERROR_SHARING_VIOLATION: i32 = 32;

    let mut options = OpenOptions::new();
    options.append(true).create(true).share_mode(FILE_SHARE_READ | FILE_SHARE_DELETE);
    for _ in 0..10_000 {
        match options.open(path) {
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => block(Duration::from_millis(1)),
            result => return result,
        }
    }
    panic!("another process keeps {} open for writing", path.display());
}

/// A run in progress. Dropping it records the end of the run.
struct Entry {
    journal: PathBuf,
    key: (u32, u64),
    ctx: ChildContext,
}

impl Entry {
    fn begin(journal: &Path, ctx: &ChildContext, note: &str) -> Entry {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let key = (std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let epoch = (ctx.epoch().birth, ctx.epoch().run);
        let id = ctx.id().to_string();
        let node = ctx.node().to_owned();
        let note = note.to_owned();
        let why = ctx.start_reason().to_string();
        write(journal, &Line::Began { key, at: now(), id, node, epoch, note, why });
        Entry { journal: journal.to_owned(), key, ctx: ctx.clone() }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let why = self.ctx.stop_reason().map(|reason| reason.to_string());
        write(&self.journal, &Line::Ended { key: self.key, at: now(), why });
    }
}

/// One run of a child, as the child saw it.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) id: String,
    pub(crate) node: String,
    pub(crate) epoch: (u64, u32),
    pub(crate) note: String,
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    /// The start reason that the run saw.
    pub(crate) start_reason: String,
    /// The stop reason, if the run saw one.
    pub(crate) stop_reason: Option<String>,
}

/// A directory with the journal of one test. Removed when the test has passed.
#[derive(Debug)]
pub(crate) struct Journal {
    dir: PathBuf,
}

impl Journal {
    pub(crate) fn new() -> Journal {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let name = format!("haulout-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let dir = std::env::temp_dir().join(name);
        // A failed test leaves its directory behind, and a later process may get the same process id. Under Wine, that is usual.
        if dir.exists() {
            std::fs::remove_dir_all(&dir).expect("the directory of an earlier test can be removed");
        }
        std::fs::create_dir_all(&dir).expect("a directory for a journal");
        Journal { dir }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join("journal")
    }

    /// A child that writes to this journal.
    pub(crate) fn worker(&self, act: Act) -> Worker {
        Worker { journal: self.path(), note: String::new(), act, entry: None }
    }

    pub(crate) fn spec(&self, id: &str, act: Act) -> ChildSpec {
        ChildSpec::new(id, &self.worker(act)).expect("a good spec")
    }

    /// Another spec for the same id, distinguished by its note.
    pub(crate) fn noted(&self, id: &str, act: Act, note: &str) -> ChildSpec {
        ChildSpec::new(id, &Worker { note: note.into(), ..self.worker(act) }).expect("a good spec")
    }

    /// Records that a process and its children are gone.
    pub(crate) fn killed(&self, pid: u32) {
        write(&self.path(), &Line::Killed { pid, at: now() });
    }

    /// Returns all runs, ordered by start time.
    pub(crate) fn runs(&self) -> Vec<Run> {
        let text = std::fs::read_to_string(self.path()).unwrap_or_default();
        // The last line may be half written.
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        let mut runs: BTreeMap<(u32, u64), Run> = BTreeMap::new();
        for line in whole.lines() {
            match serde_json::from_str(line).expect("a journal is JSON") {
                Line::Began { key, at, id, node, epoch, note, why } => {
                    let start_reason = why;
                    let stop_reason = None;
                    runs.insert(key, Run { id, node, epoch, note, began: at, ended: None, start_reason, stop_reason });
                }
                Line::Ended { key, at, why } => {
                    let run = runs.get_mut(&key).expect("it began");
                    run.ended = Some(at);
                    run.stop_reason = why;
                }
                Line::Killed { pid, at } => {
                    for (_, run) in runs.range_mut((pid, 0)..=(pid, u64::MAX)).filter(|(_, run)| run.ended.is_none()) {
                        run.ended = Some(at);
                    }
                }
            }
        }
        let mut runs: Vec<Run> = runs.into_values().collect();
        runs.sort_by_key(|run| run.began);
        runs
    }

    pub(crate) fn runs_of(&self, id: &str) -> Vec<Run> {
        self.runs().into_iter().filter(|run| run.id == id).collect()
    }

    /// Returns the nodes on which each child runs now. More than one is an error.
    pub(crate) fn running(&self) -> BTreeMap<String, Vec<String>> {
        let mut running: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for run in self.runs().into_iter().filter(|run| run.ended.is_none()) {
            running.entry(run.id).or_default().push(run.node);
        }
        running
    }

    /// Asserts that no child ever ran on two nodes at once, and that the epochs of its runs increase.
    pub(crate) fn assert_no_overlap(&self) {
        let mut last: BTreeMap<String, Run> = BTreeMap::new();
        for run in self.runs() {
            if let Some(before) = last.get(&run.id) {
                let is_over = before.ended.is_some_and(|ended| ended <= run.began);
                assert!(is_over, "{} ran twice at a time: {before:?}, {run:?}", run.id);
                assert!(before.epoch < run.epoch, "epochs must rise: {before:?}, {run:?}");
            }
            last.insert(run.id.clone(), run);
        }
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // If this fails, the system cleans up the temporary directory.
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}
