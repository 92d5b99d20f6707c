//! The limits of one actor for one type of task: how many attempts run at once, and how many begin in a period (K11).

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::job::{Note, Owner, TaskType};
use crate::for_actors::micros;

/// The times at which attempts have begun within the last period, by the store's clock and the earliest first.
type Starts = VecDeque<u64>;

/// See the module. It outlasts its run for as long as an attempt does.
pub(super) struct ActorLimits {
    owner: Arc<Owner>,
    task_type: Arc<TaskType>,
    usage: Mutex<Usage>,
}

#[derive(Default)]
struct Usage {
    /// The slots that are taken, and those of them whose attempt has not begun yet.
    taken: usize,
    reserved: usize,
    starts: Starts,
}

/// Why no attempt may begin now.
pub(super) enum Full {
    Running,
    /// With the time at which there is room again, unless that depends on attempts which are about to begin.
    Rate(Option<u64>),
}

/// The place of one attempt within the limits.
pub(super) struct Slot {
    limits: Arc<ActorLimits>,
    has_begun: bool,
}

/// The starts of the actors that were parked or stopped on this node within the last period, so that neither begins a new period.
#[derive(Default)]
pub(super) struct PastStarts(Mutex<Past>);

#[derive(Default)]
struct Past {
    by_key: BTreeMap<Arc<str>, Starts>,
    /// How many actors the last cleanup has left.
    kept: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ActorLimits {
    /// Returns `None` if the type has no limits for each actor.
    pub(super) fn new(owner: &Arc<Owner>, task_type: &Arc<TaskType>) -> Option<Arc<Self>> {
        let options = &task_type.options;
        if options.running_max_per_actor.is_none() && options.rate_max_per_actor.is_none() {
            return None;
        }
        let starts = lock(&task_type.past_starts.0).by_key.remove(&owner.key).unwrap_or_default();
        let usage = Mutex::new(Usage { starts, ..Usage::default() });
        Some(Arc::new(ActorLimits { owner: owner.clone(), task_type: task_type.clone(), usage }))
    }

    /// Returns how many attempts may begin now.
    pub(super) fn room(&self, now: u64) -> Result<usize, Full> {
        let options = &self.task_type.options;
        let usage = &mut *lock(&self.usage);
        let mut room = options.running_max_per_actor.unwrap_or(usize::MAX).saturating_sub(usage.taken);
        if let Some((count, period)) = options.rate_max_per_actor {
            let ends_at = |start: &u64| start + micros(period);
            while usage.starts.front().is_some_and(|start| ends_at(start) <= now) {
                usage.starts.pop_front();
            }
            let left = count.saturating_sub(usage.starts.len() + usage.reserved);
            if left == 0 {
                return Err(Full::Rate(usage.starts.front().map(ends_at)));
            }
            room = room.min(left);
        }
        if room == 0 { Err(Full::Running) } else { Ok(room) }
    }

    pub(super) fn has_slot_taken(&self) -> bool {
        lock(&self.usage).taken > 0
    }

    /// Takes a slot, for which there must be room.
    pub(super) fn take(self: &Arc<Self>) -> Slot {
        let usage = &mut *lock(&self.usage);
        usage.taken += 1;
        usage.reserved += 1;
        Slot { limits: self.clone(), has_begun: false }
    }

    /// Leaves the starts of this period for the actor's next task on this node.
    pub(super) fn hand_over(&self, now: u64) {
        let Some((_, period)) = self.task_type.options.rate_max_per_actor else { return };
        let starts = std::mem::take(&mut lock(&self.usage).starts);
        let is_recent = |starts: &Starts| starts.back().is_some_and(|last| last + micros(period) > now);
        let past = &mut *lock(&self.task_type.past_starts.0);
        if is_recent(&starts) {
            past.by_key.insert(self.owner.key.clone(), starts);
        }
        // Cleaning up only when the map has doubled keeps the cost of each stop constant.
        if past.by_key.len() > 2 * past.kept {
            past.by_key.retain(|_, starts| is_recent(starts));
            past.kept = past.by_key.len();
        }
    }
}

impl Slot {
    /// Counts the attempt towards the rate. That happens only now, or attempts that have waited for the store would begin in a burst.
    pub(super) fn begin(&mut self, now: u64) {
        self.has_begun = true;
        let has_rate = self.limits.task_type.options.rate_max_per_actor.is_some();
        let mut usage = lock(&self.limits.usage);
        usage.reserved -= 1;
        if has_rate {
            usage.starts.push_back(now);
            drop(usage);
            self.limits.owner.send(Note::Changed);
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut usage = lock(&self.limits.usage);
        usage.taken -= 1;
        if !self.has_begun {
            usage.reserved -= 1;
        }
        drop(usage);
        self.limits.owner.send(Note::Changed);
    }
}
