//! The rows and the calls that a run has written and the store has not confirmed, and the reads that merge them with the store's (W2, W3).
//!
//! A read copies them before it is sent. The store then has some of them or none, and applying them again gives the same rows.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::TableError;
use crate::actor::kind::KindState;
use crate::for_actors::request_keys::{RecordedCall, RequestKey};
use crate::for_actors::rows::{
    COMMIT_ROW_BYTES_MAX, COMMIT_WRITES_MAX, Found, PAGE_ROWS_MAX, Query, Range, RowChanges, TableChanges,
};
use crate::{ChildContext, LoadError, StoreError};

/// The most bytes of one range, and what each row counts beside its key and its value.
const RANGE_BYTES_MAX: usize = 16 << 20;
const ROW_BYTES: usize = 64;

/// What the handler that runs has written.
#[derive(Default)]
pub(in crate::actor) struct Draft {
    pub(in crate::actor) changes: RowChanges,
    writes: usize,
    bytes: usize,
    /// Why it fails, whatever it returns.
    pub(in crate::actor) error: Option<String>,
}

impl Draft {
    /// Counts a write. Returns its table unless it is beyond the limits.
    fn admit(&mut self, table: &str, bytes: usize) -> Option<&mut TableChanges> {
        (self.writes, self.bytes) = (self.writes + 1, self.bytes + bytes);
        if self.writes > COMMIT_WRITES_MAX || self.bytes > COMMIT_ROW_BYTES_MAX {
            let why = "a handler may make 10,000 writes to tables, with 16 MiB in all: write a part, and set an alarm for the rest";
            self.error.get_or_insert_with(|| why.into());
            return None;
        } else if !self.changes.tables.contains_key(table) {
            self.changes.tables.insert(table.into(), TableChanges::default());
        }
        self.changes.tables.get_mut(table)
    }

    pub(in crate::actor) fn has_puts(&self) -> bool {
        self.changes.tables.values().any(|table| table.rows.values().any(Option::is_some))
    }
}

#[derive(Default)]
struct Inner {
    draft: Option<Box<Draft>>,
    /// The changes of earlier handlers that are not committed yet, the oldest first.
    layers: VecDeque<Arc<RowChanges>>,
    /// W6: whether the store may have rows from before a delete, because the actor has had no state. A node of 0.1.2 leaves them.
    owes_drop: bool,
    /// W5: why a read has failed. The run has to end.
    failure: Option<Box<LoadError>>,
}

/// See the module.
pub(in crate::actor) struct Tables {
    child: ChildContext,
    kind: Arc<KindState>,
    inner: Mutex<Inner>,
}

impl Tables {
    pub(in crate::actor) fn new(child: ChildContext, kind: Arc<KindState>, is_stored: bool) -> Self {
        Tables { child, kind, inner: Mutex::new(Inner { owes_drop: !is_stored, ..Inner::default() }) }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::actor) fn note_use(&self) {
        self.kind.note_tables();
    }

    /// Adds a put or a delete to the draft, or makes the handler fail for this reason.
    pub(super) fn write(&self, table: &str, row: Result<(Bytes, Option<Bytes>), String>) {
        let mut inner = self.lock();
        let draft = inner.draft.get_or_insert_default();
        match row {
            Ok((key, value)) => {
                _ = draft
                    .admit(table, key.len() + value.as_ref().map_or(0, Bytes::len))
                    .map(|it| it.rows.insert(key, value))
            }
            Err(why) => _ = draft.error.get_or_insert_with(|| format!("a row of the table {table} is refused: {why}")),
        }
    }

    pub(super) fn clear(&self, table: &str) {
        if let Some(changes) = self.lock().draft.get_or_insert_default().admit(table, 0) {
            *changes = TableChanges { clears: true, ..TableChanges::default() };
        }
    }

    /// Adds a call to the draft.
    pub(in crate::actor) fn record(&self, key: RequestKey, call: RecordedCall) {
        let mut inner = self.lock();
        let changes = &mut inner.draft.get_or_insert_default().changes;
        changes.retention = self.child.key_retention();
        changes.calls.insert(key, call);
    }

    /// Returns the draft of the handler that has ended, if that has any or if the store may have rows that have to be dropped with it.
    pub(in crate::actor) fn take_draft(&self, deletes: bool) -> Option<Box<Draft>> {
        let mut inner = self.lock();
        let may_drop = (deletes || inner.owes_drop) && self.kind.has_tables();
        inner.draft.take().or_else(|| may_drop.then(Box::default))
    }

    /// Keeps what a handler has done that is not undone any more. Returns what to commit, and then to [confirm](Self::confirm).
    pub(in crate::actor) fn keep(
        &self,
        draft: Option<Box<Draft>>,
        (deletes, is_stored): (bool, bool),
    ) -> Option<Arc<RowChanges>> {
        if draft.is_none() && !deletes {
            return None;
        }
        let (mut inner, mut changes) = (self.lock(), draft.map(|draft| draft.changes).unwrap_or_default());
        changes.drops_all = (deletes || inner.owes_drop && is_stored) && self.kind.has_tables();
        inner.owes_drop = !is_stored || inner.owes_drop && !changes.drops_all;
        if !is_stored {
            changes.tables.clear();
        } else if !changes.tables.is_empty() {
            changes.kind = self.kind.name.clone();
        }
        let is_empty = !changes.drops_all && changes.tables.is_empty() && changes.calls.is_empty();
        (!is_empty).then(|| Arc::new(changes)).inspect(|changes| inner.layers.push_back(changes.clone()))
    }

    /// Notes that the store has committed the changes of this many handlers.
    pub(in crate::actor) fn confirm(&self, layers: usize) {
        self.lock().layers.drain(..layers);
    }

    pub(in crate::actor) fn take_failure(&self) -> Option<LoadError> {
        self.lock().failure.take().map(|error| *error)
    }

    /// W5: a failure never reaches the handler, which could take it for a missing row. Only a lack of rights does.
    async fn ask(&self, query: Query) -> Result<Found, StoreError> {
        match self.child.read_rows(query).await {
            Ok(found) => return Ok(found),
            Err(LoadError::Store(error @ StoreError::Permission(_))) => return Err(error),
            Err(error) => self.lock().failure = Some(Box::new(error)),
        }
        std::future::pending().await
    }

    /// O4: returns the call that has had this key.
    pub(in crate::actor) async fn recorded(&self, key: &RequestKey) -> Result<Option<RecordedCall>, StoreError> {
        let uncommitted = self.lock().layers.iter().rev().find_map(|layer| layer.calls.get(key).cloned());
        if uncommitted.is_some() {
            return Ok(uncommitted);
        }
        Ok(if let Found::Call(call) = self.ask(Query::Call(key.clone())).await? { call } else { None })
    }

    /// Returns what is not confirmed of a range, as one change.
    fn uncommitted(&self, table: &str, range: &Range) -> TableChanges {
        let inner = self.lock();
        let mut all = TableChanges { clears: inner.owes_drop, ..TableChanges::default() };
        for layer in inner.layers.iter().map(|it| &**it).chain(inner.draft.iter().map(|draft| &draft.changes)) {
            if layer.drops_all {
                all = TableChanges { clears: true, ..TableChanges::default() };
            }
            layer.tables.get(table).into_iter().for_each(|later| all.extend(later, range));
        }
        all
    }

    /// Returns the first rows of a range.
    pub(super) async fn read(
        &self,
        table: &'static str,
        range: Range,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, TableError> {
        let TableChanges { clears, rows } = self.uncommitted(table, &range);
        let is_known = clears
            || range.from >= range.to
            || rows.contains_key(&range.from) && range == Range::only(range.from.clone());
        let mut merge = Merge::new(rows.into_iter().collect(), range, limit);
        let mut has_more = !is_known;
        while has_more && !merge.is_full() {
            let query = Query::Rows { table: table.into(), range: merge.rest.clone(), count_max: merge.wanted() };
            let found = self.ask(query).await.map_err(TableError::Forbidden).inspect_err(|error| {
                self.lock().draft.get_or_insert_default().error.get_or_insert_with(|| error.to_string());
            });
            let Found::Rows { rows, has_more: is_cut } = found? else { break };
            rows.into_iter().for_each(|row| merge.add_stored(row));
            has_more = is_cut;
        }
        merge.finish().ok_or(TableError::TooLarge { table })
    }
}

/// Merges the stored rows of a range, in its order, with the uncommitted ones.
struct Merge {
    /// The next is last.
    uncommitted: Vec<(Bytes, Option<Bytes>)>,
    /// What the store has not been asked for.
    rest: Range,
    rows: Vec<(Bytes, Bytes)>,
    bytes: usize,
    limit: usize,
}

impl Merge {
    /// The rows are in ascending order.
    fn new(mut uncommitted: Vec<(Bytes, Option<Bytes>)>, rest: Range, limit: usize) -> Self {
        if !rest.is_reversed {
            uncommitted.reverse();
        }
        Merge { uncommitted, rest, rows: Vec::new(), bytes: 0, limit }
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= self.limit || self.bytes > RANGE_BYTES_MAX
    }

    /// W3: each uncommitted delete may hide a stored row.
    fn wanted(&self) -> usize {
        let deletes = self.uncommitted.iter().filter(|(_, value)| value.is_none()).count();
        (self.limit - self.rows.len()).saturating_add(deletes).min(PAGE_ROWS_MAX)
    }

    fn push(&mut self, (key, value): (Bytes, Option<Bytes>)) {
        if let Some(value) = value.filter(|_| !self.is_full()) {
            self.bytes += key.len() + value.len() + ROW_BYTES;
            self.rows.push((key, value));
        }
    }

    fn add_stored(&mut self, (key, value): (Bytes, Bytes)) {
        let is_reversed = self.rest.is_reversed;
        while let Some(earlier) = self.uncommitted.pop_if(|(other, _)| *other != key && (*other < key) != is_reversed) {
            self.push(earlier);
        }
        self.rest.continue_after(&key);
        let replaced = self.uncommitted.pop_if(|(other, _)| *other == key);
        self.push(replaced.unwrap_or((key, Some(value))));
    }

    /// Returns `None` if the rows are too large.
    fn finish(mut self) -> Option<Vec<(Bytes, Bytes)>> {
        while let Some(later) = self.uncommitted.pop() {
            self.push(later);
        }
        (self.bytes <= RANGE_BYTES_MAX).then_some(self.rows)
    }
}
