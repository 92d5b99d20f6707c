//! Records a run: the lines of its report, its digest and its result.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use twox_hash::XxHash3_64;

use super::schedule::Schedule;
use crate::logging::Escaped;
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// Something that has happened once, or several times in a row.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) first_at: u64,
    pub(crate) last_at: u64,
    pub(crate) times: u64,
    /// The processes that have observed it. Empty for what the test has done.
    pub(crate) by: Vec<Arc<str>>,
    pub(crate) child: Option<ChildId>,
    pub(crate) text: String,
}

#[derive(Default)]
struct Lines {
    all: Vec<Line>,
    /// The last line about each child since the test's last action.
    latest: BTreeMap<ChildId, usize>,
}

pub(crate) struct Journal {
    schedule: Arc<Schedule>,
    lines: Mutex<Lines>,
    failures: Mutex<Vec<String>>,
    aborts: Mutex<Vec<String>>,
    digest: AtomicU64,
    /// Once it is set, the run is over and nothing more is recorded.
    result: OnceLock<Result<(), String>>,
}

impl Journal {
    pub(super) fn new(schedule: Arc<Schedule>) -> Self {
        Journal {
            schedule,
            lines: Mutex::default(),
            failures: Mutex::default(),
            aborts: Mutex::default(),
            digest: AtomicU64::new(0),
            result: OnceLock::new(),
        }
    }

    /// Records a fault or another action of the test.
    pub(crate) fn action(&self, text: impl Display) {
        lock(&self.lines).latest.clear();
        self.add(Vec::new(), None, &text);
    }

    /// Records what a process has observed.
    pub(crate) fn event(&self, by: &Arc<str>, child: Option<&ChildId>, text: impl Display) {
        self.add(vec![by.clone()], child, &text);
    }

    /// Records an event in which a child, a durable message or a task of a node has failed. The run goes on.
    pub(super) fn failure(&self, by: &Arc<str>, child: Option<&ChildId>, text: impl Display) {
        self.event(by, child, &text);
        lock(&self.failures).push(format!("{by}: {text}"));
    }

    pub(crate) fn failures(&self) -> Vec<String> {
        lock(&self.failures).clone()
    }

    /// Records that a handler was dropped before it returned.
    pub(super) fn abort(&self, by: &Arc<str>, child: &ChildId, text: impl Display) {
        self.event(by, Some(child), &text);
        lock(&self.aborts).push(format!("{by}: {text}"));
    }

    pub(crate) fn aborts(&self) -> Vec<String> {
        lock(&self.aborts).clone()
    }

    fn add(&self, by: Vec<Arc<str>>, child: Option<&ChildId>, text: &dyn Display) {
        if self.result().is_some() {
            return;
        }
        let text = Escaped(text).to_string();
        let now = self.schedule.now();
        self.hash(text.as_bytes());

        let Lines { all, latest } = &mut *lock(&self.lines);
        let last = match child {
            Some(child) => latest.get(child).copied(),
            None => all.len().checked_sub(1),
        };
        match last.map(|at| &mut all[at]).filter(|last| last.text == text && !by.is_empty()) {
            Some(last) if last.by == by => {
                last.last_at = now;
                last.times += 1;
            }
            Some(last) if child.is_none() => last.by.extend(by),
            _ => {
                if let Some(child) = child {
                    latest.insert(child.clone(), all.len());
                }
                all.push(Line { first_at: now, last_at: now, times: 1, by, child: child.cloned(), text });
            }
        }
    }

    /// Adds these bytes and the current time to the digest.
    pub(crate) fn hash(&self, bytes: &[u8]) {
        if self.result().is_none() {
            let digest = XxHash3_64::oneshot_with_seed(self.digest() ^ self.schedule.now(), bytes);
            self.digest.store(digest, Ordering::Relaxed);
        }
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest.load(Ordering::Relaxed)
    }

    /// Ends the run, unless it has ended.
    pub(crate) fn end(&self, result: Result<(), String>) {
        self.result.get_or_init(|| result);
    }

    pub(crate) fn result(&self) -> Option<&Result<(), String>> {
        self.result.get()
    }

    pub(crate) fn lines(&self) -> Vec<Line> {
        lock(&self.lines).all.clone()
    }
}
