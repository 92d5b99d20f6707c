//! The times that the tasks of one kind of actor wait for on this node.
//!
//! Tasks are due by the store's clock, which can be set and so can't be left to tokio's timers, and their actors may not be running. So the
//! times are collected here, and one loop for each kind follows them (`task_scan::starts`). A running actor has a *timer*, which wakes it.
//! One that does not run has a *start*, if its next task is due soon. Later tasks are only in the store, and so take no memory (K10).

use std::sync::Arc;
use std::time::Duration;

use crate::base::ordered::{OrdMap, OrdSet};
use crate::runtime::sync::Watched;
use crate::spec::ChildId;

/// How far ahead each node reads the tasks that wait for a time.
pub(crate) const LOOKAHEAD: Duration = Duration::from_mins(1);

/// The start of an actor for its next task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) at: u64,
    /// Whether every node has read this task, so that only the actor's owner has to act.
    pub(crate) is_for_owner: bool,
    /// How often it has been missed or has failed. Such *late* starts have a queue of their own, so that many of them delay none that is on
    /// time.
    pub(crate) misses: u32,
}

impl Start {
    fn is_late(&self) -> bool {
        self.misses > 0
    }
}

type Notify = Box<dyn FnOnce() + Send>;

/// The timers and the starts of one kind of actor.
#[derive(Default)]
pub(crate) struct Timetable(Watched<Entries>);

#[derive(Default)]
struct Entries {
    /// By their time, and by a serial number that tells timers with the same time apart.
    timers: OrdMap<(u64, u64), Notify>,
    timers_set: u64,
    starts: OrdMap<ChildId, Start>,
    /// The starts that are on time, and those that are late.
    queues: [OrdSet<(u64, ChildId)>; 2],
    /// Counts the entries that have become the earliest of their queue. Only those have to wake the loop.
    revision: u64,
}

/// Cancels a timer when it is dropped.
pub(crate) struct Timer {
    timetable: Arc<Timetable>,
    key: (u64, u64),
}

impl Timer {
    pub(crate) fn time(&self) -> u64 {
        let (at, _) = self.key;
        at
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // The callback is dropped after the lock is released, because that drops whatever it has captured.
        let notify = self.timetable.0.update_quietly(|entries| entries.timers.remove(&self.key));
        drop(notify);
    }
}

impl Timetable {
    /// Calls `notify` at this time, unless the timer is dropped before.
    pub(crate) fn set_timer(self: &Arc<Self>, at: u64, notify: Notify) -> Timer {
        let (key, is_first) = self.0.update_quietly(|entries| {
            entries.timers_set += 1;
            let key = (at, entries.timers_set);
            let is_first = entries.timers.keys().next().is_none_or(|first| key < *first);
            entries.timers.insert(key, notify);
            (key, is_first)
        });
        if is_first {
            self.revise();
        }
        Timer { timetable: self.clone(), key }
    }

    /// Adds the start of an actor. Only its earliest is kept, because the run that follows knows all its tasks.
    pub(crate) fn add_start(&self, actor: ChildId, mut start: Start) {
        let is_first = self.0.update_quietly(|entries| {
            if let Some(old) = entries.starts.remove(&actor) {
                entries.queues[usize::from(old.is_late())].remove(&(old.at, actor.clone()));
                // If only this node knows of either start, it must not leave the merged one to the owner.
                let is_for_owner = old.is_for_owner && start.is_for_owner;
                if old.at <= start.at {
                    start = old;
                }
                start.is_for_owner = is_for_owner;
            }
            let queue = &mut entries.queues[usize::from(start.is_late())];
            let is_first = queue.first().is_none_or(|(first, _)| start.at < *first);
            queue.insert((start.at, actor.clone()));
            entries.starts.insert(actor, start);
            is_first
        });
        if is_first {
            self.revise();
        }
    }

    fn revise(&self) {
        self.0.update(|entries| entries.revision += 1);
    }

    /// Returns a number that changes whenever the next time may have become earlier.
    pub(crate) fn revision(&self) -> u64 {
        self.0.read(|entries| entries.revision)
    }

    pub(crate) async fn until_revised(&self, known: u64) {
        self.0.wait_for(|entries| entries.revision != known).await;
    }

    /// Fires the timers that are due.
    pub(crate) fn fire_timers(&self, now: u64) {
        let take_due = |entries: &mut Entries| {
            let key = entries.timers.keys().next().copied().filter(|(at, _)| *at <= now)?;
            entries.timers.remove(&key)
        };
        // Each callback runs without the lock, because it may set another timer.
        while let Some(notify) = self.0.update_quietly(take_due) {
            notify();
        }
    }

    /// Takes the next start that is due, of those that are late or of the others.
    pub(crate) fn take_start(&self, now: u64, is_late: bool) -> Option<(ChildId, Start)> {
        self.0.update_quietly(|entries| {
            let queue = &mut entries.queues[usize::from(is_late)];
            let (at, _) = queue.first()?;
            if *at > now {
                return None;
            }
            let (_, actor) = queue.pop_first()?;
            let start = entries.starts.remove(&actor)?;
            Some((actor, start))
        })
    }

    pub(crate) fn next_timer(&self) -> Option<u64> {
        self.0.read(|entries| entries.timers.keys().next().map(|(at, _)| *at))
    }

    pub(crate) fn next_start(&self, is_late: bool) -> Option<u64> {
        self.0.read(|entries| entries.queues[usize::from(is_late)].first().map(|(at, _)| *at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_actor_has_only_its_earliest_start_and_any_node_that_was_told_of_it_acts() {
        let timetable = Timetable::default();
        let actor = ChildId::try_from("a/1").unwrap();
        timetable.add_start(actor.clone(), Start { at: 30, is_for_owner: false, misses: 1 });
        timetable.add_start(actor.clone(), Start { at: 10, is_for_owner: true, misses: 0 });
        timetable.add_start(actor.clone(), Start { at: 20, is_for_owner: true, misses: 0 });

        assert_eq!(timetable.take_start(9, false), None);
        assert_eq!(timetable.take_start(10, false), Some((actor, Start { at: 10, is_for_owner: false, misses: 0 })));
        assert_eq!([false, true].map(|is_late| timetable.next_start(is_late)), [None, None]);
    }
}
