//! What a run records: the drivers write events, and the checker reads the history that they make up.

use std::collections::BTreeMap;
use std::fmt;

use haulout::BoxError;
use serde::{Deserialize, Serialize};

use crate::workload::{ActorId, Operation, Reply};

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Moment {
    /// Rises with real time, across all processes. Verdicts depend only on this.
    pub(crate) order: i64,
    /// The milliseconds since the run began.
    pub(crate) elapsed_ms: u64,
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.elapsed_ms / 1_000, self.elapsed_ms % 1_000)
    }
}

/// The parts of a run, in their order.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// Faults are injected, and callers use all operations.
    Faults,
    /// The faults are repaired. From here on, callers only read from memory: a request that asks the store would stop an outdated copy
    /// of the actor, and so hide it.
    CatchingUp,
    /// The nodes have had their time to catch up.
    Calm,
    /// The callers have stopped, and one client reads what is saved of each actor.
    Final,
}

/// The beginning of an operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Invocation {
    /// Unique in the run.
    pub(crate) id: u64,
    pub(crate) at: Moment,
    pub(crate) phase: Phase,
    pub(crate) caller: String,
    pub(crate) actor: ActorId,
    pub(crate) operation: Operation,
}

/// What a caller knows about an operation that has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Ok(Reply),
    /// It had no effect.
    Undelivered,
    /// It may have taken effect, or may still do so.
    InDoubt,
}

/// A fault, a repair or a command of the operator. Counterexamples show them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) at: Moment,
    pub(crate) text: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    Invoked(Invocation),
    Completed { id: u64, at: Moment, outcome: Outcome },
    Noted(Note),
}

/// An operation from its beginning to its end.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) invocation: Invocation,
    /// `None` if its caller has crashed. The operation is then in doubt.
    pub(crate) completed_at: Option<Moment>,
    pub(crate) outcome: Outcome,
}

impl Record {
    pub(crate) fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Undelivered | Outcome::InDoubt => None,
        }
    }
}

/// Everything that one run has recorded.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// The operations on each actor, in the order in which they began.
    pub(crate) actors: BTreeMap<ActorId, Vec<Record>>,
    /// The notes, oldest first.
    pub(crate) notes: Vec<Note>,
}

impl History {
    /// Pairs the events. The events of different processes may come in any order.
    ///
    /// # Errors
    /// If an id is used twice, or an operation ends that has not begun.
    pub(crate) fn from_events(events: Vec<Event>) -> Result<History, BoxError> {
        let mut history = History::default();
        let mut records = BTreeMap::new();
        for event in events {
            match event {
                Event::Invoked(invocation) => {
                    let id = invocation.id;
                    let record = Record { invocation, completed_at: None, outcome: Outcome::InDoubt };
                    let earlier = records.insert(id, record);
                    if earlier.is_some() {
                        return Err(format!("two operations have the id {id}").into());
                    }
                }
                Event::Completed { id, at, outcome } => {
                    let record = records.get_mut(&id).ok_or_else(|| format!("operation {id} has not begun"))?;
                    record.completed_at = Some(at);
                    record.outcome = outcome;
                }
                Event::Noted(note) => history.notes.push(note),
            }
        }

        let mut records: Vec<Record> = records.into_values().collect();
        records.sort_by_key(|record| record.invocation.at.order);
        for record in records {
            history.actors.entry(record.invocation.actor).or_default().push(record);
        }
        history.notes.sort_by_key(|note| note.at.order);
        Ok(history)
    }
}
