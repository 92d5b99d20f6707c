//! The events of a scope that the console remembers.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use haulout::admin::HistoryEntry;

/// The limit holds for each type of event, so that frequent events never push out a crash or a failure.
const ENTRIES_OF_TYPE_MAX: usize = 300;

/// The latest entries, the oldest first.
#[derive(Default)]
pub(crate) struct Timeline(Mutex<Vec<HistoryEntry>>);

impl Timeline {
    /// Locks the entries. They stay when the scope is lost, which is when an operator needs them most.
    pub(crate) fn entries(&self) -> MutexGuard<'_, Vec<HistoryEntry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A new handle of the scope reads the members' histories from their beginning, so some entries may be known already.
    pub(crate) fn add(&self, new: Vec<HistoryEntry>) {
        let mut entries = self.entries();
        entries.extend(new);
        entries.sort_by_key(|entry| entry.at);

        let mut counts = BTreeMap::<_, usize>::new();
        let mut kept = Vec::<HistoryEntry>::new();
        for entry in entries.drain(..).rev() {
            let is_known = kept.iter().rev().take_while(|other| other.at == entry.at).any(|other| *other == entry);
            let count = counts.entry(entry.event).or_default();
            if !is_known && *count < ENTRIES_OF_TYPE_MAX {
                *count += 1;
                kept.push(entry);
            }
        }
        kept.reverse();
        *entries = kept;
    }
}
