//! What the children of all processes have recorded, in the order in which it happened.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};

/// A run in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pid: String,
    pub(crate) node: String,
    pub(crate) text: String,
}

/// One file that every process appends to.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    lines_read: usize,
    running: BTreeMap<String, Vec<Run>>,
    killed: BTreeSet<String>,
    /// The paused processes. The others can't distinguish a pause from death, so their runs do not count.
    paused: BTreeSet<String>,
    /// The resumed processes. Their duplicate runs are tolerated until the cluster has converged again.
    excused: BTreeSet<String>,
    /// The children that may run, with their arguments: the desired ones, and former ones until all nodes know of the change.
    allowed: BTreeSet<(String, String)>,
    runs: BTreeMap<String, usize>,
}

impl Journal {
    pub(crate) fn new(path: PathBuf) -> Result<Self, String> {
        fs::write(&path, "").map_err(|error| format!("can't write {}: {error}", path.display()))?;
        let (running, allowed, runs) = Default::default();
        let [killed, paused, excused] = Default::default();
        Ok(Journal { path, lines_read: 0, running, killed, paused, excused, allowed, runs })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// This child may run with these arguments from now on.
    pub(crate) fn allow(&mut self, id: &str, text: &str) {
        self.allowed.insert((id.into(), text.into()));
    }

    /// Nothing else may run from now on, and nothing twice.
    pub(crate) fn allow_only(&mut self, children: &BTreeMap<String, String>) {
        self.excused.clear();
        self.allowed = children.iter().map(|(id, text)| (id.clone(), text.clone())).collect();
    }

    /// Records that a process is about to be killed, so its runs will end without an entry.
    pub(crate) fn note_kill(&self, pid: u32) -> Result<(), String> {
        let file = OpenOptions::new().append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(format!("kill {pid}\n").as_bytes()));
        written.map_err(|error| format!("the journal can't be written: {error}"))
    }

    /// Records that a process is about to be paused.
    pub(crate) fn pause(&mut self, pid: u32) {
        self.paused.insert(pid.to_string());
    }

    /// Records that a process is about to be resumed.
    pub(crate) fn resume(&mut self, pid: u32) {
        self.paused.remove(&pid.to_string());
        self.excused.insert(pid.to_string());
    }

    /// Returns the current runs of a child.
    pub(crate) fn running(&self, id: &str) -> Vec<&Run> {
        self.running.get(id).into_iter().flatten().filter(|run| !self.paused.contains(&run.pid)).collect()
    }

    /// Every child that runs.
    pub(crate) fn children(&self) -> impl Iterator<Item = (&String, &Run)> {
        let runs = self.running.iter().flat_map(|(id, runs)| runs.iter().map(move |run| (id, run)));
        runs.filter(|(_, run)| !self.paused.contains(&run.pid))
    }

    /// How often a child was run so far.
    pub(crate) fn runs(&self, id: &str) -> usize {
        self.runs.get(id).copied().unwrap_or_default()
    }

    /// Reads new entries. Returns whether there were any.
    ///
    /// # Errors
    ///
    /// Fails if a child ran twice at once, or ran again after it was terminated or replaced.
    pub(crate) fn read(&mut self) -> Result<bool, String> {
        let text = fs::read_to_string(&self.path).map_err(|error| format!("the journal can't be read: {error}"))?;
        // The last line may be incomplete.
        let whole = &text[..text.rfind('\n').map_or(0, |end| end + 1)];
        let read_before = self.lines_read;
        let mut held = Ok(());
        for line in whole.lines().skip(read_before) {
            self.lines_read += 1;
            held = held.and(self.take(line));
        }
        held.map(|()| self.lines_read > read_before)
    }

    fn take(&mut self, line: &str) -> Result<(), String> {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["kill", pid] => {
                self.killed.insert(pid.into());
                self.running.values_mut().for_each(|runs| runs.retain(|run| run.pid != pid));
            }
            // Entries that a process wrote after its kill was recorded are ignored.
            ["begin", pid, ..] | ["end", pid, ..] if self.killed.contains(pid) => {}
            ["begin", pid, node, id, text] => {
                return self.begin(id, Run { pid: pid.into(), node: node.into(), text: text.into() });
            }
            ["end", pid, _, id] => {
                self.running.entry(id.into()).or_default().retain(|run| run.pid != pid);
            }
            _ => return Err(format!("the journal has a line {line:?}")),
        }
        Ok(())
    }

    fn begin(&mut self, id: &str, run: Run) -> Result<(), String> {
        let is_excused = |other: &Run| [&other.pid, &run.pid].iter().any(|pid| self.excused.contains(*pid));
        let held = match self.running(id).into_iter().find(|other| !is_excused(other)) {
            Some(other) => Err(format!("{id} ran twice: {} started it while it ran on {}", run.node, other.node)),
            None if !self.allowed.contains(&(id.into(), run.text.clone())) => {
                Err(format!("{id} came back: {} started it with {:?}, which was over", run.node, run.text))
            }
            None => Ok(()),
        };
        *self.runs.entry(id.into()).or_default() += 1;
        self.running.entry(id.into()).or_default().push(run);
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the checker detects each violation, and treats a kill as the end of a run. Method: journals with one fault each.
    #[test]
    fn a_second_run_and_a_return_are_noticed_and_a_kill_explains() {
        let dir = std::env::temp_dir().join(format!("journal-{}", std::process::id()));
        for (lines, wrong) in [
            ("begin 1 a x old\nend 1 a x\nbegin 2 b x old\n", None),
            ("begin 1 a x old\nbegin 2 b x old\n", Some("x ran twice: b started it while it ran on a")),
            ("begin 1 a x old\nkill 1\nbegin 2 b x old\nend 1 a x\n", None),
            ("begin 1 a x new\n", Some("x came back: a started it with \"new\", which was over")),
            ("begin 1 a x old\nbegin 2 b x ol", None),
        ] {
            let mut journal = Journal::new(dir.clone()).unwrap();
            journal.allow("x", "old");
            fs::write(&dir, lines).unwrap();
            assert_eq!(journal.read(), wrong.map_or(Ok(true), |wrong| Err(wrong.into())), "{lines}");
        }
        fs::remove_file(&dir).unwrap();
    }
}
