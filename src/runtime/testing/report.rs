//! The result of one run, and the page that explains it.

use std::fmt::{self, Formatter};

use super::world::World;
use super::world::journal::Line;

/// How many events a short page shows, beside all faults.
const EVENTS_SHOWN: usize = 40;

/// The result of running one seed.
///
/// `Display` gives a page with the failure, all faults and 40 events, preferably the last ones of the children whose ids the failure
/// mentions. `{:#}` shows all events.
#[derive(Clone, Debug)]
#[must_use = "the run may have failed"]
pub struct Report {
    pub(super) seed: u64,
    pub(super) test: Option<String>,
    pub(super) failure: Option<String>,
    pub(super) ended_at: u64,
    pub(super) digest: u64,
    pub(super) lines: Vec<Line>,
    /// What a second run has shown.
    pub(super) repetition: Option<&'static str>,
}

impl Report {
    pub(super) fn new(World { seed, journal, schedule, .. }: &World, test: Option<&str>) -> Self {
        let test = test.map(str::to_owned);
        let failure = journal.result().cloned().and_then(Result::err);
        let digest = journal.digest();
        let lines = journal.lines();
        Report { seed: *seed, test, failure, ended_at: schedule.now(), digest, lines, repetition: None }
    }

    /// Notes whether another run of the same seed was the same.
    pub(super) fn compare(&mut self, again: &Report) {
        self.repetition = Some(match again.failure {
            Some(_) if again.failure == self.failure && again.digest == self.digest => "repeated it exactly.",
            Some(_) => "failed too, but did not repeat it exactly: see \"Repeating a run\" in docs/testing.md.",
            None => "passed, so it did not repeat it exactly: see \"Repeating a run\" in docs/testing.md.",
        });
    }

    /// Returns the seed.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns why the run has failed, or `None` if it has passed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns a hash of all packets, saves and events, with their times. It changes with the versions of haulout and tokio.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the positions of the events for a short page.
    fn selection(&self) -> Vec<usize> {
        let is_boundary = |character: char| character.is_whitespace() || "\"'`,;()[]{}".contains(character);
        let words = self.failure().unwrap_or_default().split(is_boundary);
        let words: Vec<_> = words.map(|word| word.trim_end_matches([':', '.']).as_bytes()).collect();
        let rank = |at: &usize| match &self.lines[*at] {
            Line { child: Some(id), .. } if words.contains(&id.as_bytes()) => 0,
            Line { child: Some(_), text, .. } if text.ends_with(" saved") || text.ends_with(" started") => 3,
            Line { child: Some(_), .. } => 2,
            Line { child: None, .. } => 1,
        };
        let mut events: Vec<_> = (0..self.lines.len()).rev().filter(|at| !self.lines[*at].by.is_empty()).collect();
        events.sort_by_key(rank);
        events.truncate(EVENTS_SHOWN);
        events
    }
}

fn seconds(millis: u64) -> String {
    format!("{}.{:03} s", millis / 1_000, millis % 1_000)
}

fn write_line(f: &mut Formatter<'_>, Line { first_at, last_at, times, by, text, .. }: &Line) -> fmt::Result {
    write!(f, "{:>10}  ", seconds(*first_at))?;
    match by.join(", ") {
        by if by.is_empty() => writeln!(f, "* {text}"),
        by if *times == 1 => writeln!(f, "    {by}: {text}"),
        by => writeln!(f, "    {by}: {text} ({times} times, until {})", seconds(*last_at)),
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let seed = self.seed;
        let time = seconds(self.ended_at);
        match &self.failure {
            Some(failure) => writeln!(f, "seed {seed} failed after {time} of virtual time: {failure}\n")?,
            None => writeln!(f, "seed {seed} passed after {time} of virtual time\n")?,
        }

        let selection = self.selection();
        let mut left_out = 0;
        for (at, line) in self.lines.iter().enumerate() {
            if f.alternate() || line.by.is_empty() || selection.contains(&at) {
                write_line(f, line)?;
            } else {
                left_out += 1;
            }
        }

        writeln!(f)?;
        if let Some(repetition) = self.repetition {
            writeln!(f, "A second run of this seed {repetition}")?;
        }
        f.write_str("To run it again")?;
        if left_out > 0 {
            write!(f, " and see {left_out} more events")?;
        }
        write!(f, ": HAULOUT_SEED={seed} cargo test")?;
        if let Some(test) = &self.test {
            write!(f, " {test}")?;
        }
        Ok(())
    }
}
