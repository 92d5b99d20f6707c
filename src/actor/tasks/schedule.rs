//! The tasks of one run that wait for an attempt. It has a timer for the next, and decides whether the run has to stay in memory for them.

use std::sync::Arc;
use std::task::Context;

use super::job::{Job, Note, Owner, TaskType};
use super::queue::{Pause, Queue, Turn};
use crate::actor::kind::KindState;
use crate::for_actors::{Awake, Ticket, Timer};

/// See the module.
pub(super) struct Schedule {
    owner: Arc<Owner>,
    kind: Arc<KindState>,
    /// One for each type that has had a job in this run.
    queues: Vec<Queue>,
    /// The tickets of the actor's last run, until the queues have taken them.
    tickets: Vec<(&'static str, Ticket)>,
    timer: Option<Timer>,
    awake: Option<Awake>,
    postpones_idle: bool,
}

impl Schedule {
    pub(super) fn new(owner: Arc<Owner>, kind: Arc<KindState>) -> Self {
        let tickets = kind.tickets.take(owner.child.id());
        Schedule { owner, kind, queues: Vec::new(), tickets, timer: None, awake: None, postpones_idle: false }
    }

    pub(super) fn queue(&mut self, task_type: &Arc<TaskType>) -> &mut Queue {
        let known = self.queues.iter().position(|queue| Arc::ptr_eq(&queue.task_type, task_type));
        let at = known.unwrap_or(self.queues.len());
        if known.is_none() {
            // The usual growth of a vector would reserve room for four in every actor.
            self.queues.reserve_exact(1);
            self.queues.push(Queue::new(&self.owner, task_type));
        }
        &mut self.queues[at]
    }

    /// Whether a schedule without jobs may be dropped. A cancelled attempt counts against the actor's limit until it has really ended.
    pub(super) fn is_unused(&self) -> bool {
        !self.postpones_idle && !self.queues.iter().any(Queue::has_slot_taken)
    }

    /// Forgets the timer, which has fired. The store's clock may have been set back since, so the same time may need another.
    pub(super) fn note_timer(&mut self) {
        self.timer = None;
    }

    /// Returns the jobs that may begin now. Call it again after every change, and when `cx` is woken.
    pub(super) fn take_turns(&mut self, cx: &mut Context<'_>) -> Vec<(Arc<Job>, Turn)> {
        for (task_type, ticket) in self.tickets.drain(..) {
            if let Some(queue) = self.queues.iter_mut().find(|queue| queue.task_type.name == task_type) {
                queue.ticket = Some(ticket);
            }
        }

        let mut turns = Vec::new();
        if self.queues.is_empty() {
            return turns;
        }
        let now = self.owner.now();
        for queue in &mut self.queues {
            queue.poll(cx, now, &mut turns);
        }
        self.stay_as_needed();
        self.set_timer();
        turns
    }

    fn pauses(&self) -> impl Iterator<Item = Pause> {
        self.queues.iter().map(|queue| queue.pause)
    }

    fn stay_as_needed(&mut self) {
        let is_awake = self.pauses().any(|pause| matches!(pause, Pause::Held(_)));
        if is_awake != self.awake.is_some() {
            self.awake = if is_awake { Some(self.owner.child.keep_awake()) } else { None };
        }
        // Such an actor makes room if that is needed. Otherwise it stays, because the next scan would only start it again.
        let postpones_idle = self.pauses().any(|pause| pause == Pause::NodeLimit);
        if postpones_idle != self.postpones_idle {
            self.postpones_idle = postpones_idle;
            self.owner.child.postpone_idle_timeout(postpones_idle);
        }
    }

    fn set_timer(&mut self) {
        let time_of = |pause| match pause {
            Pause::Idle(time) | Pause::Held(time) => time,
            Pause::Rate(time) => Some(time),
            Pause::NodeLimit => None,
        };
        let time = self.pauses().filter_map(time_of).min();
        if self.timer.as_ref().map(Timer::time) == time {
            return;
        }
        let Some(time) = time else {
            self.timer = None;
            return;
        };
        let owner = self.owner.clone();
        let notify = Box::new(move || owner.send(Note::TimerFired));
        self.timer = Some(self.kind.timetable.set_timer(time, notify));
    }

    /// Leaves the tickets with the node, because the actor is stopped to make room.
    pub(super) fn leave_tickets(&mut self) {
        for queue in &mut self.queues {
            if let Some(ticket) = queue.ticket.take() {
                self.kind.tickets.keep(&self.kind.timetable, self.owner.child.id(), queue.task_type.name, ticket);
            }
        }
    }
}
