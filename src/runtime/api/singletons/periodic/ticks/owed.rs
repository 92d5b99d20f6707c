//! The work that a periodic job has given up, and that nobody has repeated or dismissed.

use std::ops::RangeBounds;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::admin::{OwedTick, UnlistedTicks};

/// How many ticks are listed. All of them are in every save.
pub(super) const LISTED_MAX: usize = 100;

/// The names of the fields are a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Owed {
    /// Ordered by tick.
    listed: Vec<OwedTick>,
    unlisted: Option<UnlistedTicks>,
}

impl Owed {
    pub(super) fn listed(&self) -> &[OwedTick] {
        &self.listed
    }

    pub(super) fn unlisted(&self) -> Option<UnlistedTicks> {
        self.unlisted
    }

    pub(super) fn count(&self) -> u64 {
        let unlisted = self.unlisted.map_or(0, |unlisted| unlisted.count);
        unlisted.saturating_add(self.listed.len() as u64)
    }

    pub(super) fn find(&self, tick: SystemTime) -> Option<&OwedTick> {
        self.listed.iter().find(|owed| owed.tick == tick)
    }

    /// Lists a tick, or replaces its entry. If the list is full, its oldest tick is only counted from then on.
    pub(super) fn add(&mut self, entry: OwedTick) {
        // The repeat of a tick that is only counted must not count a second time.
        if self.find(entry.tick).is_none() && self.unlisted.is_some_and(|unlisted| unlisted.spans(entry.tick)) {
            return;
        }
        self.remove(entry.tick);
        let index = self.listed.partition_point(|owed| owed.tick < entry.tick);
        self.listed.insert(index, entry);
        if self.listed.len() <= LISTED_MAX {
            return;
        }

        let oldest = self.listed.remove(0).tick;
        let unlisted = self.unlisted.get_or_insert(UnlistedTicks { count: 0, first: oldest, last: oldest });
        unlisted.count = unlisted.count.saturating_add(1);
        unlisted.first = unlisted.first.min(oldest);
        unlisted.last = unlisted.last.max(oldest);
    }

    /// Takes the count of another run, unless this one has a count of its own.
    pub(super) fn adopt_unlisted(&mut self, unlisted: UnlistedTicks) {
        self.unlisted.get_or_insert(unlisted);
    }

    pub(super) fn remove(&mut self, tick: SystemTime) {
        self.listed.retain(|owed| owed.tick != tick);
    }

    /// Keeps only the latest tick of the schedule, and only if no later tick has succeeded. Manual runs stay.
    pub(super) fn keep_latest(&mut self, finished_tick: Option<SystemTime>) {
        let latest = self.listed.iter().rfind(|owed| !owed.is_manual).map(|owed| owed.tick);
        let kept = latest.filter(|latest| Some(*latest) > finished_tick);
        self.listed.retain(|owed| owed.is_manual || Some(owed.tick) == kept);
    }

    /// Removes the ticks in a range, and returns their number. The unlisted ticks can go only all together.
    pub(super) fn dismiss(&mut self, ticks: &impl RangeBounds<SystemTime>) -> u64 {
        let before = self.count();
        self.listed.retain(|owed| !ticks.contains(&owed.tick));
        self.unlisted.take_if(|unlisted| ticks.contains(&unlisted.first) && ticks.contains(&unlisted.last));
        before - self.count()
    }
}
