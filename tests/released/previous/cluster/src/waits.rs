//! A rolling upgrade and a rollback of a cluster with waiting tasks and dormant actors.
//!
//! Each step creates batches of actors, as `src/bin/queues` describes, replaces nodes, and then checks what became of those batches.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::database::Database;
use crate::process::Revision::{self, Released, Todays};

pub(crate) const NAMES: [&str; 3] = ["a", "b", "c"];
/// The batches of each step. With this many, every node has some of the actors.
const BATCHES_EACH: usize = 6;
/// A start that is missed when a node goes is made up for by a scan, about once a minute.
const TASK_TIMEOUT: Duration = Duration::from_secs(90);
/// The rows of a busy actor, and those of a parked one after its release. Its task with a start time then runs a day early.
const BUSY_ROWS: [&str; 5] = ["start-time|done", "backoff|done", "first|done", "second|done", "third|done"];
const RELEASED_ROWS: [&str; 3] = ["start-time|early", "backoff|done", "unwanted|cancelled"];

struct Story<'a> {
    cluster: &'a mut Cluster,
    database: &'a Database,
    /// The batches of the current step.
    batches: Range<usize>,
    /// The rows that must appear, each as `ACTOR|TASK|OUTCOME`. No others may.
    expected: BTreeSet<String>,
}

/// Ends at the first violation.
pub(crate) fn play(cluster: &mut Cluster, database: &Database) -> Result<(), String> {
    cluster.startup.clear();
    cluster.store = database.url();
    let mut story = Story { cluster, database, batches: 0..0, expected: BTreeSet::new() };
    story.start(&NAMES, Released)?;
    story.replace("a", Todays)?;
    // Each revision takes over the tasks of the other, and leaves its idle actors dormant.
    story.crash("b", Todays)?;
    story.crash("a", Released)?;
    // Each revision finds only in the store what the other has left waiting.
    story.restart_all(Todays)?;
    story.replace("c", Released)?;
    story.replace("b", Released)?;
    story.restart_all(Todays)?;
    story.restart_all(Released)
}

impl Story<'_> {
    fn start(&mut self, names: &[&str], revision: Revision) -> Result<(), String> {
        for name in names {
            self.cluster.start(name, revision)?;
        }
        self.cluster.converge(&format!("{} started as {revision}", names.join(", ")))
    }

    fn replace(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.create_batches()?;
        self.cluster.leave(name)?;
        self.start(&[name], revision)?;
        self.finish_batches()
    }

    fn crash(&mut self, name: &str, revision: Revision) -> Result<(), String> {
        self.create_batches()?;
        let awake_there = self.idle_actors(name, &format!("awake:{name}"))?;
        if awake_there.is_empty() {
            return Err(format!("no idle actor runs on {name}"));
        }
        self.cluster.kill(name)?;
        self.cluster.converge(&format!("{name} has crashed"))?;
        self.start(&[name], revision)?;
        self.check_dormant(&awake_there)?;
        self.finish_batches()
    }

    fn restart_all(&mut self, revision: Revision) -> Result<(), String> {
        self.create_batches()?;
        for name in NAMES {
            self.cluster.kill(name)?;
        }
        if read_rows(self.database, &self.expected)? == self.expected {
            return Err("no task was waiting when all nodes crashed".into());
        }
        self.start(&NAMES, revision)?;
        let all_idle = (0..self.batches.end).map(|batch| format!("idle-{batch}")).collect();
        self.check_dormant(&all_idle)?;
        self.finish_batches()
    }

    /// Makes a request for each batch. The nodes take turns, beginning with the one at `first`.
    fn ask_for_each_batch(&mut self, request: &str, first: usize) -> Result<(), String> {
        for batch in self.batches.clone() {
            let name = NAMES[(first + batch) % NAMES.len()];
            self.cluster.ask_for(name, &format!("{request} {batch}"), "")?;
        }
        Ok(())
    }

    fn expect_rows(&mut self, actor: &str, rows: &[&str]) {
        for batch in self.batches.clone() {
            for row in rows {
                self.expected.insert(format!("{actor}-{batch}|{row}"));
            }
        }
    }

    /// The busy actors come last, so that their tasks still wait when a node goes.
    fn create_batches(&mut self) -> Result<(), String> {
        self.batches = self.batches.end..self.batches.end + BATCHES_EACH;
        self.ask_for_each_batch("park", 0)?;
        self.ask_for_each_batch("fill", 0)?;
        self.expect_rows("busy", &BUSY_ROWS);
        Ok(())
    }

    /// The busy actors must finish without a caller. Then other nodes than those that created the batches use the rest.
    fn finish_batches(&mut self) -> Result<(), String> {
        self.await_rows("the short waits end")?;
        self.ask_for_each_batch("release", 1)?;
        self.expect_rows("parked", &RELEASED_ROWS);
        self.await_rows("the parked tasks finish")?;
        self.ask_for_each_batch("revisit", 2)?;
        self.database.check_version()?;
        self.cluster.converge(&format!("{} tasks have finished once", self.expected.len()))
    }

    fn await_rows(&mut self, what: &str) -> Result<(), String> {
        self.cluster.wait_within(TASK_TIMEOUT, what, |cluster| {
            let rows = read_rows(self.database, &self.expected);
            let rows = rows.map_err(|violation| cluster.explained(what, &[violation]))?;
            Ok(rows == self.expected)
        })
    }

    /// Returns the idle actors whose `STATE:NODE` begins like this in the listing of a node.
    fn idle_actors(&mut self, name: &str, state: &str) -> Result<BTreeSet<String>, String> {
        let listing = self.cluster.ask(name, "idle")?;
        let actors = listing.split(' ').filter_map(|actor| actor.split_once(':'));
        Ok(actors.filter(|(_, listed)| listed.starts_with(state)).map(|(key, _)| key.into()).collect())
    }

    /// Checks that every node lists these actors as dormant, even after it has started those that have work.
    fn check_dormant(&mut self, actors: &BTreeSet<String>) -> Result<(), String> {
        self.await_rows("the short waits end")?;
        for name in NAMES {
            let dormant = self.idle_actors(name, "dormant")?;
            if let Some(actor) = actors.difference(&dormant).next() {
                return Err(self.cluster.explained(&format!("{name} does not list {actor} as dormant"), &[]));
            }
        }
        Ok(())
    }
}

fn read_rows(database: &Database, expected: &BTreeSet<String>) -> Result<BTreeSet<String>, String> {
    check_rows(&database.actor_rows("actor, value ->> 'task', value ->> 'outcome'")?, expected)
}

/// Returns the rows, unless one is there twice or is not expected yet.
fn check_rows(rows: &str, expected: &BTreeSet<String>) -> Result<BTreeSet<String>, String> {
    let mut seen = BTreeSet::new();
    for row in rows.lines() {
        if !expected.contains(row) {
            return Err(format!("the row {row} is not expected"));
        }
        let is_new = seen.insert(row.to_owned());
        if !is_new {
            return Err(format!("the row {row} is there twice"));
        }
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_found() {
        let expected = BTreeSet::from(["a|x|done".to_owned()]);
        assert_eq!(check_rows("a|x|done\n", &expected), Ok(expected.clone()));
        assert_eq!(check_rows("a|x|early", &expected), Err("the row a|x|early is not expected".into()));
        assert_eq!(check_rows("a|x|done\na|x|done", &expected), Err("the row a|x|done is there twice".into()));
    }
}
