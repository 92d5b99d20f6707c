//! What the runs of one kind of actor share on a node.
//!
//! Runs come and go, but the limits, timers and batched reads of their tasks are for the whole kind. So is what the node has learnt about
//! the kind's code, such as a problem that has been logged already: with many actors, a warning for each would flood the log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tracing::warn;

use super::actor_type::ActorType;
use super::kept_fields::KeptFields;
use crate::ChildId;
use crate::actor::tasks::{Listings, TaskType};
use crate::for_actors::{OwnRelease, Tickets, Timetable};

/// The type of one kind of actor, the shared parts of its tasks, and flags for what its runs have met so far.
pub(in crate::actor) struct KindState {
    pub(in crate::actor) actor: &'static ActorType,
    pub(in crate::actor) name: Arc<str>,
    pub(in crate::actor) task_types: Vec<Arc<TaskType>>,
    pub(in crate::actor) listings: Arc<Listings>,
    pub(in crate::actor) timetable: Arc<Timetable>,
    pub(in crate::actor) tickets: Arc<Tickets>,
    pub(in crate::actor) kept_fields: KeptFields,
    has_had_unreadable: AtomicBool,
    has_had_unknown_task: AtomicBool,
    has_stored_default: AtomicBool,
    has_tables: AtomicBool,
}

impl KindState {
    pub(in crate::actor) fn new(
        actor: &'static ActorType,
        task_types: Vec<Arc<TaskType>>,
        timetable: Arc<Timetable>,
        release: Arc<OwnRelease>,
    ) -> Self {
        KindState {
            actor,
            name: actor.kind.into(),
            task_types,
            listings: Arc::new(Listings::new()),
            timetable,
            tickets: Arc::default(),
            kept_fields: KeptFields::new(actor.kind, release),
            has_had_unreadable: AtomicBool::new(false),
            has_had_unknown_task: AtomicBool::new(false),
            has_stored_default: AtomicBool::new(false),
            has_tables: AtomicBool::new(false),
        }
    }

    /// Logs once that a `Default` is saved although no handler has changed it, because it would differ in the next run (H9).
    pub(super) fn report_stored_default(&self) {
        if !self.has_stored_default.swap(true, Ordering::Relaxed) {
            warn!(
                target: "haulout::scope", kind = self.actor.kind,
                "the default of an actor differs each time, so every request to an unknown key stores a state; make the default constant, \
                 or look actors up with if_exists"
            );
        }
    }

    /// Returns how long a stop may have to wait for tasks, or `None` if the actor has no types of task.
    pub(in crate::actor) fn grace_period(&self) -> Option<Duration> {
        self.task_types.iter().map(|task_type| task_type.options.grace_period).max()
    }

    /// Logs the first stored task whose type this node does not know (K8).
    pub(in crate::actor) fn report_unknown_task(&self, child: &ChildId, task_type: &str) {
        if !self.has_had_unknown_task.swap(true, Ordering::Relaxed) {
            warn!(
                target: "haulout::scope", child = ?child.to_string(), ?task_type,
                "an actor has a task of a type that this node does not know, so it waits; deploy a version that has it"
            );
        }
    }

    /// Whether a handler has left a state that can't be read (H8). From then on each one is checked by itself.
    pub(super) fn has_had_unreadable(&self) -> bool {
        self.has_had_unreadable.load(Ordering::Relaxed)
    }

    /// Whether a handler has used a table. Until then, no commit touches those, so a kind without any needs no rights on them.
    pub(in crate::actor) fn has_tables(&self) -> bool {
        self.has_tables.load(Ordering::Relaxed)
    }

    pub(in crate::actor) fn note_tables(&self) {
        // Every use of a table gets here, on any thread. A read is cheaper for them than a write to the shared flag.
        if !self.has_tables() {
            self.has_tables.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn note_unreadable(&self) {
        self.has_had_unreadable.store(true, Ordering::Relaxed);
    }
}
