//! The tasks of one run that wait for an attempt. It keeps the run awake while one is due, and has a timer for the next that is not.

use std::sync::Arc;
use std::task::Context;

use super::job::{Job, Note, Owner, TaskType};
use super::queue::{Next, Queue, Turn};
use crate::for_actors::{Awake, Timer, Timetable};

/// See the module.
pub(super) struct Schedule {
    owner: Arc<Owner>,
    timetable: Arc<Timetable>,
    /// One for each type that has had a job in this run.
    queues: Vec<Queue>,
    timer: Option<Timer>,
    awake: Option<Awake>,
}

impl Schedule {
    pub(super) fn new(owner: Arc<Owner>, timetable: Arc<Timetable>) -> Self {
        Schedule { owner, timetable, queues: Vec::new(), timer: None, awake: None }
    }

    pub(super) fn queue(&mut self, task_type: &Arc<TaskType>) -> &mut Queue {
        let known = self.queues.iter().position(|queue| Arc::ptr_eq(&queue.task_type, task_type));
        let at = known.unwrap_or(self.queues.len());
        if known.is_none() {
            self.queues.push(Queue::new(&self.owner, task_type));
        }
        &mut self.queues[at]
    }

    /// Forgets the timer, which has fired. The store's clock may have been set back since, so the same time may need another.
    pub(super) fn note_timer(&mut self) {
        self.timer = None;
    }

    /// Returns the jobs that may begin now. Call it again after every change, and when `cx` is woken.
    pub(super) fn take_turns(&mut self, cx: &mut Context<'_>) -> Vec<(Arc<Job>, Turn)> {
        let mut turns = Vec::new();
        if self.queues.is_empty() {
            return turns;
        }
        let now = self.owner.now();
        let mut is_any_due = false;
        let mut next_time = None;
        for queue in &mut self.queues {
            let time = loop {
                match queue.poll(cx, now) {
                    Next::Begin(job, turn) => turns.push((job, turn)),
                    Next::Held(time) => {
                        is_any_due = true;
                        break time;
                    }
                    Next::Idle(time) => break time,
                }
            };
            next_time = next_time.into_iter().chain(time).min();
        }
        self.set_awake(is_any_due);
        self.set_timer(next_time);
        turns
    }

    fn set_awake(&mut self, is_awake: bool) {
        if is_awake != self.awake.is_some() {
            self.awake = is_awake.then(|| self.owner.child.keep_awake());
        }
    }

    fn set_timer(&mut self, time: Option<u64>) {
        if self.timer.as_ref().map(Timer::time) == time {
            return;
        }
        self.timer = time.map(|time| {
            let owner = self.owner.clone();
            self.timetable.set_timer(time, Box::new(move || owner.send(Note::TimerFired)))
        });
    }
}
