//! The monitors' own log, with a line when a monitor starts, when it has completely stopped, and for each check.
//!
//! Each process appends to its own file, one line per write. The checker reads nothing else.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use haulout::{ChildContext, Epoch};

use crate::clock;

/// The event that a line records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum What {
    /// A monitor started.
    Start,
    /// A monitor stopped.
    Stop,
    /// The result of a check, as the monitor reported it.
    Check(String),
    /// This node learnt that the member named in `subject` is down.
    Lost,
}

/// One line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) at: u64,
    pub(crate) what: What,
    /// The monitor, or the member that was lost.
    pub(crate) subject: String,
    pub(crate) node: String,
    pub(crate) pid: u32,
    pub(crate) epoch: Epoch,
}

impl Entry {
    /// `time what subject node pid epoch result...`
    fn line(&self) -> String {
        let Entry { at, what, subject, node, pid, epoch } = self;
        let (word, result) = match what {
            What::Start => ("start", ""),
            What::Stop => ("stop", ""),
            What::Check(result) => ("check", result.as_str()),
            What::Lost => ("lost", ""),
        };
        let line = format!("{at} {word} {subject} {node} {pid} {epoch} {result}");
        line.trim_end().replace('\n', " ") + "\n"
    }

    fn write_to(&self, file: &mut File) -> io::Result<()> {
        // An append is not atomic on every system. Under Wine, two threads can write at the same offset, and one line is lost.
        static WRITING: Mutex<()> = Mutex::new(());
        let _writing = WRITING.lock();
        file.write_all(self.line().as_bytes())
    }

    /// Parses the output of [`line`](Self::line). Returns `None` for anything else.
    pub(crate) fn parse(line: &str) -> Option<Entry> {
        let mut words = line.splitn(7, ' ');
        let at = words.next()?.parse().ok()?;
        let word = words.next()?;
        let subject = words.next()?.to_owned();
        let node = words.next()?.to_owned();
        let pid = words.next()?.parse().ok()?;
        let (birth, run) = words.next()?.split_once('.')?;
        let epoch = Epoch { birth: birth.parse().ok()?, run: run.parse().ok()? };
        let what = match word {
            "start" => What::Start,
            "stop" => What::Stop,
            "check" => What::Check(words.next().unwrap_or_default().to_owned()),
            "lost" => What::Lost,
            _ => return None,
        };
        Some(Entry { at, what, subject, node, pid, epoch })
    }
}

/// Returns the path of a node's journal.
pub(crate) fn path(dir: &Path, node: &str) -> PathBuf {
    dir.join(format!("{node}.journal"))
}

/// Logs one run of a monitor, from [`open`](Run::open) until it is dropped, however the run ends.
pub(crate) struct Run {
    file: File,
    id: String,
    node: String,
    epoch: Epoch,
}

impl Run {
    pub(crate) fn open(dir: &Path, ctx: &ChildContext) -> io::Result<Run> {
        let file = append(dir, ctx.node())?;
        let mut run = Run { file, id: ctx.id().to_string(), node: ctx.node().to_owned(), epoch: ctx.epoch() };
        run.write(What::Start)?;
        Ok(run)
    }

    pub(crate) fn checked(&mut self, result: String) -> io::Result<()> {
        self.write(What::Check(result))
    }

    fn write(&mut self, what: What) -> io::Result<()> {
        let Run { id, node, epoch, .. } = &self;
        let pid = std::process::id();
        let entry = Entry { at: clock::now(), what, subject: id.clone(), node: node.clone(), pid, epoch: *epoch };
        entry.write_to(&mut self.file)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if let Err(error) = self.write(What::Stop) {
            tracing::error!(id = self.id, %error, "failed to write the journal");
        }
    }
}

/// Records that `node` learnt of the loss of `member`.
pub(crate) fn lost(dir: &Path, node: &str, member: &str) -> io::Result<()> {
    let subject = member.to_owned();
    let node = node.to_owned();
    let mut file = append(dir, &node)?;
    let pid = std::process::id();
    let entry = Entry { at: clock::now(), what: What::Lost, subject, node, pid, epoch: Epoch::default() };
    entry.write_to(&mut file)
}

fn append(dir: &Path, node: &str) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path(dir, node))
}

/// Follows a journal while it is being written.
pub(crate) struct Follower {
    path: PathBuf,
    /// The offset read so far, which is always the start of a line.
    position: u64,
}

impl Follower {
    pub(crate) fn new(dir: &Path, node: &str) -> Self {
        Follower { path: path(dir, node), position: 0 }
    }

    /// Returns the lines written since the last call. An unfinished last line is left for the next call.
    pub(crate) fn read(&mut self) -> io::Result<Vec<Entry>> {
        let mut file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            file => file?,
        };
        file.seek(SeekFrom::Start(self.position))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let whole = bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1);
        self.position += whole as u64;

        let text = String::from_utf8_lossy(&bytes[..whole]);
        text.lines()
            .map(|line| {
                let what = || format!("{}: invalid journal line: {line:?}", self.path.display());
                Entry::parse(line).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, what()))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(what: What) -> Entry {
        let epoch = Epoch { birth: 12, run: 3 };
        Entry { at: 17, what, subject: "127.0.0.1:80".into(), node: "node-1".into(), pid: 42, epoch }
    }

    #[test]
    fn every_entry_is_read_as_it_was_written() {
        for what in [What::Start, What::Stop, What::Lost, What::Check("up in 3 ms".into())] {
            let entry = entry(what);
            assert_eq!(Entry::parse(entry.line().trim_end()), Some(entry));
        }
        assert_eq!(Entry::parse("17 begin a node-1 42 1.1"), None);
        assert_eq!(Entry::parse(""), None);
    }

    #[test]
    fn a_result_of_several_lines_stays_one_line() {
        let line = entry(What::Check("down:\nrefused".into())).line();
        assert_eq!(line.matches('\n').count(), 1);
    }

    #[test]
    fn a_follower_leaves_an_unfinished_line_for_later() -> io::Result<()> {
        let dir = std::env::temp_dir().join(format!("service_monitor-journal-{}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        let mut follower = Follower::new(&dir, "node-1");
        assert_eq!(follower.read()?, []);
        let line = entry(What::Start).line();
        let (head, tail) = line.split_at(9);
        let mut file = append(&dir, "node-1")?;
        file.write_all(head.as_bytes())?;
        assert_eq!(follower.read()?, []);
        file.write_all(tail.as_bytes())?;
        assert_eq!(follower.read()?, [entry(What::Start)]);
        assert_eq!(follower.read()?, []);
        // Windows does not remove a folder with an open file.
        drop((file, follower));
        std::fs::remove_dir_all(&dir)
    }
}
