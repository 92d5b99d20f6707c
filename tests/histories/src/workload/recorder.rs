//! What the callers of one process share: the settings of the run, its phase, and the place where events go.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{ActorId, Bug, Operation};
use crate::history::{Event, Invocation, Moment, Note, Outcome, Phase};

/// The ids that each process may use. Ids are also written as values, so they begin above the values of a flag.
const IDS_PER_PROCESS: u64 = 1_000_000;

/// A driver's clock and its storage for events.
pub(crate) trait Journal: Send + Sync {
    fn now(&self) -> Moment;

    /// Stores an event so that it survives a crash of the process.
    fn append(&self, event: Event);
}

pub(crate) struct Recorder {
    pub(crate) seed: u64,
    pub(crate) bug: Option<Bug>,
    phase: Mutex<Phase>,
    next_id: AtomicU64,
    journal: Box<dyn Journal>,
}

impl Recorder {
    /// `number` must differ between all recorders of a run.
    pub(crate) fn new(seed: u64, bug: Option<Bug>, number: u64, journal: impl Journal + 'static) -> Recorder {
        let next_id = AtomicU64::new((number + 1) * IDS_PER_PROCESS);
        Recorder { seed, bug, phase: Mutex::new(Phase::Faults), next_id, journal: Box::new(journal) }
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.lock().expect("no holder panics")
    }

    pub(crate) fn set_phase(&self, phase: Phase) {
        *self.phase.lock().expect("no holder panics") = phase;
    }

    pub(crate) fn note(&self, text: impl Into<String>) {
        let note = Note { at: self.journal.now(), text: text.into() };
        self.journal.append(Event::Noted(note));
    }

    pub(super) fn elapsed_ms(&self) -> u64 {
        self.journal.now().elapsed_ms
    }

    pub(super) fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Records an operation before it is sent. Otherwise a crash could leave an effect that the history does not explain.
    pub(super) fn invoke(&self, id: u64, caller: &str, actor: ActorId, operation: Operation) {
        let phase = self.phase();
        let invocation = Invocation { id, at: self.journal.now(), phase, caller: caller.into(), actor, operation };
        self.journal.append(Event::Invoked(invocation));
    }

    pub(super) fn complete(&self, id: u64, outcome: Outcome) {
        self.journal.append(Event::Completed { id, at: self.journal.now(), outcome });
    }
}
