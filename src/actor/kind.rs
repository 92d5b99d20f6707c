//! What the runs of one kind of actor share on a node.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use tracing::warn;

/// The most fields that are reported for a kind, and the most characters of each. They may be the keys of a map.
const FIELDS_MAX: usize = 64;
const NAME_CHARS_MAX: usize = 64;

/// See the module.
#[derive(Default)]
pub(super) struct KindState {
    dropped_fields: Mutex<BTreeSet<String>>,
    has_had_unreadable: AtomicBool,
}

impl KindState {
    /// Logs that a save drops a field of the loaded state, the first time that this happens to the field.
    pub(super) fn report_dropped(&self, kind: &str, field: &str) {
        let field: String = field.chars().take(NAME_CHARS_MAX).collect();
        let mut known = self.dropped_fields.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() < FIELDS_MAX && known.insert(field.clone()) {
            drop(known);
            warn!(
                target: "haulout::scope", kind, ?field,
                "an actor is saved without a field that its loaded state had; if a newer version needs that field, stop this rollback"
            );
        }
    }

    /// H8: whether a handler has left a state that can't be read. From then on each one is checked by itself.
    pub(super) fn has_had_unreadable(&self) -> bool {
        self.has_had_unreadable.load(Ordering::Relaxed)
    }

    pub(super) fn note_unreadable(&self) {
        self.has_had_unreadable.store(true, Ordering::Relaxed);
    }
}
