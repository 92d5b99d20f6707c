//! A timer queue with a total order: by deadline, then by reason, then by insertion.

use std::collections::BTreeMap;

use super::time::Time;

/// Why the state machine wants to be called at its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Wakeup {
    /// A SWIM timer.
    Swim,
    /// Announce, join, or notify suspected members.
    Membership,
    /// Repeat a request for a start permission, or a direct message.
    Ask,
    /// Gossip records.
    Gossip,
    /// Periodic reconciliation and anti-entropy.
    Sync,
    /// A child's backoff ends.
    Backoff,
    /// A scope may settle.
    Settle,
    /// An exchange or a connection is overdue.
    Stream,
    /// A leave, a search or another command is overdue.
    Call,
    /// A request to the store is due or overdue, or a lease runs out.
    Store,
}

/// A queue of timers with payloads of type `T`.
#[derive(Debug)]
pub(crate) struct Timers<T> {
    queue: BTreeMap<(Time, Wakeup, u64), T>,
    inserted: u64,
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Timers { queue: BTreeMap::new(), inserted: 0 }
    }
}

impl<T> Timers<T> {
    /// Sets a timer. Timers are rarely cancelled, so a handler must check whether there is still work to do.
    pub(crate) fn set(&mut self, at: Time, reason: Wakeup, what: T) {
        self.inserted += 1;
        self.queue.insert((at, reason, self.inserted), what);
    }

    /// Returns the most recently set timer, if it has this deadline and reason.
    pub(crate) fn last_mut(&mut self, at: Time, reason: Wakeup) -> Option<&mut T> {
        self.queue.get_mut(&(at, reason, self.inserted))
    }

    /// Returns the earliest deadline and its reason.
    pub(crate) fn next(&self) -> Option<(Time, Wakeup)> {
        self.queue.first_key_value().map(|(&(at, reason, _), _)| (at, reason))
    }

    /// Removes the first timer that matches the predicate, whether it is due or not. This is a linear search.
    pub(crate) fn take_first(&mut self, holds: impl Fn(&T) -> bool) -> Option<T> {
        let at = self.queue.iter().find(|(_, what)| holds(what)).map(|(at, _)| *at)?;
        self.queue.remove(&at)
    }

    /// Removes the next timer that is due.
    pub(crate) fn pop(&mut self, now: Time) -> Option<T> {
        let first = self.queue.first_entry()?;
        let (due, _, _) = *first.key();
        if due > now {
            return None;
        }
        Some(first.remove())
    }
}
