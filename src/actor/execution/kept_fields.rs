//! What a kind of actor reports about the saved fields that its types do not know (H11).
//!
//! With many actors, a warning for each would flood the log. So the kind remembers which fields it has logged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tracing::warn;

use crate::for_actors::unknown_fields::{Names, UnknownFields};
use crate::for_actors::{OwnRelease, Release, Time};
use crate::{ChildContext, LoadError};

/// The most fields whose loss is logged for a kind, and the most that an error names. They may be the keys of a map.
const LOGGED_MAX: usize = 64;
const NAMED_MAX: usize = 8;
/// The time between two rows of a table that are examined although they are only read.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The table whose rows have a field, or `None` for the state.
type Table = Option<&'static str>;

pub(in crate::actor) struct KeptFields {
    kind: &'static str,
    release: Arc<OwnRelease>,
    /// The fields whose loss has been logged.
    dropped: Mutex<BTreeSet<(Table, String)>>,
    /// When the next row of each table is examined.
    next_samples: Mutex<BTreeMap<&'static str, Time>>,
}

impl KeptFields {
    pub(super) fn new(kind: &'static str, release: Arc<OwnRelease>) -> Self {
        KeptFields { kind, release, dropped: Mutex::default(), next_samples: Mutex::default() }
    }

    /// Waits until the node knows its release. Only the first runs of a node can have to wait.
    pub(super) async fn await_release(&self) -> Result<(), LoadError> {
        if self.release.get().is_none() {
            Box::pin(self.release.look_up()).await.map_err(LoadError::Store)?;
        }
        Ok(())
    }

    /// Returns the node's release. Every run has [awaited](Self::await_release) it with its load.
    pub(in crate::actor) fn release(&self) -> Release {
        debug_assert!(self.release.get().is_some());
        self.release.get().unwrap_or(Release::WITHOUT_VERSIONS)
    }

    /// Whether a row that a handler reads should be examined for the status. Examining each would double the cost of reading.
    pub(in crate::actor) fn takes_sample(&self, child: &ChildContext, table: &'static str) -> bool {
        let now = child.monotonic_now();
        let mut next_samples = self.next_samples.lock().unwrap_or_else(PoisonError::into_inner);
        let next = next_samples.entry(table).or_insert(now);
        if now < *next {
            return false;
        }
        *next = now + SAMPLE_INTERVAL;
        true
    }

    /// Tells the status which unknown fields the state or a row has now.
    pub(in crate::actor) fn report_kept(&self, child: &ChildContext, table: Table, unknown: Option<&UnknownFields>) {
        let names = unknown.map(|unknown| unknown.unexplained(self.release())).unwrap_or_default();
        child.note_unexplained_fields(self.kind, table, &names);
    }

    /// Logs the leftovers that a save drops, the first time that this happens to each.
    pub(in crate::actor) fn report_dropped(&self, table: Table, fields: &Names) {
        for field in fields.iter() {
            let mut logged = self.dropped.lock().unwrap_or_else(PoisonError::into_inner);
            if logged.len() < LOGGED_MAX && logged.insert((table, field.clone())) {
                drop(logged);
                warn!(
                    target: "haulout::scope", kind = self.kind, table, ?field,
                    "an actor is saved without a field that an older release has written; if the service still needs that field, roll back"
                );
            }
        }
    }

    /// Tells the status that these fields have blocked a change. Returns the error for the handler.
    pub(in crate::actor) fn report_blocking(&self, child: &ChildContext, table: Table, fields: &Names) -> String {
        child.note_blocking_fields(self.kind, table, fields);
        let names = Vec::from_iter(fields.iter().take(NAMED_MAX).map(|field| format!("{field:?}"))).join(", ");
        let what = if table.is_some() { "it" } else { "the request was undone, because it" };
        let other_remedy = if table.is_some() { "delete the row before the put" } else { "raise the actor's VERSION" };
        format!(
            "{what} changes a value whose saved form has a field that this version does not know ({names}): deploy a version that has \
             the field; if the field was removed, declare a new version with ScopeBuilder::version; to drop the field anyway, declare it \
             with #[serde(default, skip_serializing)], or {other_remedy}"
        )
    }
}
