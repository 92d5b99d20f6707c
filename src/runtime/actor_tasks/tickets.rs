//! Keeps the positions of stopped actors among those that wait for the limits of their node.
//!
//! An actor whose tasks only wait for the node's limit should be able to make room for other actors. If it lost its position by that, it
//! might never get a permit. So the node keeps its ticket, and starts the actor when the ticket is granted one (K11).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use super::node_limits::{Demand, Ticket};
use super::timetable::{Start, Timetable};
use crate::base::ordered::OrdMap;
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The tickets of one kind's stopped actors.
#[derive(Default)]
pub(crate) struct Tickets(Mutex<OrdMap<ChildId, Vec<Kept>>>);

struct Kept {
    task_type: &'static str,
    ticket: Ticket,
    start_waker: Arc<StartWaker>,
}

/// The waker of a kept ticket. It has the actor started at once.
struct StartWaker {
    actor: ChildId,
    timetable: Arc<Timetable>,
    /// Whether the ticket has been granted a permit.
    is_woken: AtomicBool,
}

impl Wake for StartWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::SeqCst);
        self.timetable.add_start(self.actor.clone(), Start { at: 0, is_for_owner: false, misses: 0 });
    }
}

impl Tickets {
    /// Keeps the ticket of an actor that stops.
    pub(crate) fn keep(&self, timetable: &Arc<Timetable>, actor: &ChildId, task_type: &'static str, ticket: Ticket) {
        let start_waker = Arc::new(StartWaker {
            actor: actor.clone(),
            timetable: timetable.clone(),
            is_woken: AtomicBool::new(false),
        });
        let waker = Waker::from(start_waker.clone());
        // The lock is held meanwhile, so that a start which this causes finds the ticket.
        let mut all = lock(&self.0);
        // One permit is enough to start the actor, and more would be kept from others until it runs.
        let is_granted = ticket.want(Demand { count: 1, running_max: usize::MAX }, None, &waker);
        if is_granted {
            waker.wake();
        }
        all.entry(actor.clone()).or_default().push(Kept { task_type, ticket, start_waker });
    }

    /// Returns the tickets of an actor that starts, each with its type of task.
    pub(crate) fn take(&self, actor: &ChildId) -> Vec<(&'static str, Ticket)> {
        let kept = lock(&self.0).remove(actor).unwrap_or_default();
        kept.into_iter().map(|kept| (kept.task_type, kept.ticket)).collect()
    }

    /// Frees the permits of an actor that has not taken them when it was started: it runs on another node, or has failed to start.
    pub(crate) fn drop_unclaimed(&self, actor: &ChildId) {
        let mut all = lock(&self.0);
        let has_permit = |kept: &Kept| kept.start_waker.is_woken.load(Ordering::SeqCst);
        if all.get(actor).is_some_and(|tickets| tickets.iter().any(has_permit)) {
            all.remove(actor);
        }
    }
}
