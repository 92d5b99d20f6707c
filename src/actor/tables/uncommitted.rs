//! The rows and the keyed calls that a run has written and the store has not confirmed, and the reads that merge them with the store's.
//!
//! A handler does not wait for the commits of earlier ones, but must see their writes and its own. So the running handler writes into a
//! *draft*. If it succeeds, that becomes a *layer*, which stays until its commit is confirmed. A read applies the layers and the draft to
//! what the store returns (W2, W3).
//!
//! A read copies them before it is sent, because a layer may be confirmed and dropped while the read is under way. The store's answer may
//! then include that layer or not, and applying it again gives the same rows.
//!
//! - **W2** A read copies the uncommitted writes of its own and all earlier handlers when it is sent, and merges them with the answer. If
//!   it looked at the writes only when the answer arrives, a batch could be confirmed after the database's snapshot, and the rows of that
//!   batch would vanish.
//! - **W3** A read of a range asks for more rows while uncommitted deletes hide rows. Otherwise a short page would be taken for the last.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::read_rows::{self, MergedPut, ReadRows, Reread};
use super::{DeletedRows, TableError};
use crate::actor::execution::kind::KindState;
use crate::for_actors::request_keys::{KeyDeletion, RecordedCall, RequestKey};
use crate::for_actors::rows::{
    COMMIT_ROW_BYTES_MAX, COMMIT_WRITES_MAX, Found, KEY_BYTES_MAX, PAGE_ROWS_MAX, Query, Range, RowChanges,
    TableChanges, VALUE_BYTES_MAX, counted_length, successor,
};
use crate::for_actors::unknown_fields::{Format, Merged, Names};
use crate::for_actors::{from_system_time, store_only};
use crate::{ChildContext, LoadError, StoreError};

/// The most bytes of one range, and what each row counts beside its key and its value.
const RANGE_BYTES_MAX: usize = 16 << 20;
const ROW_BYTES: usize = 64;
/// Deleting ranges ends when the handler has made this many writes, or writes of this size. The rest of its limits is for other writes.
const RANGE_DELETES_MAX: usize = COMMIT_WRITES_MAX / 10 * 9;
const RANGE_DELETE_BYTES_MAX: usize = COMMIT_ROW_BYTES_MAX / 4 * 3;

/// What the handler that runs has written.
#[derive(Default)]
pub(in crate::actor) struct Draft {
    pub(in crate::actor) changes: RowChanges,
    writes: usize,
    bytes: usize,
    /// Why the handler fails, whatever it returns.
    pub(in crate::actor) error: Option<String>,
}

impl Draft {
    /// Counts a write. Returns its table unless it is beyond the limits.
    fn admit(&mut self, table: &str, bytes: usize) -> Option<&mut TableChanges> {
        store_only!();
        self.writes += 1;
        self.bytes += bytes;
        if self.writes > COMMIT_WRITES_MAX || self.bytes > COMMIT_ROW_BYTES_MAX {
            let why = "a handler may make 10,000 writes to tables, with 16 MiB in all: write a part, and set an alarm for the rest";
            self.error.get_or_insert_with(|| why.into());
            return None;
        }
        if !self.changes.tables.contains_key(table) {
            self.changes.tables.insert(table.into(), TableChanges::default());
        }
        self.changes.tables.get_mut(table)
    }

    fn refuse_row(&mut self, table: &str, why: &str) {
        self.error.get_or_insert_with(|| format!("a row of the table {table} is refused: {why}"));
    }

    fn room_for_deletes(&self) -> usize {
        if self.bytes >= RANGE_DELETE_BYTES_MAX { 0 } else { RANGE_DELETES_MAX.saturating_sub(self.writes) }
    }

    pub(in crate::actor) fn has_puts(&self) -> bool {
        self.changes.tables.values().any(|table| table.rows.values().any(Option::is_some))
    }
}

#[derive(Default)]
struct Inner {
    draft: Option<Box<Draft>>,
    read_rows: ReadRows,
    /// The changes of earlier handlers that are not committed yet, the oldest first.
    layers: VecDeque<Arc<RowChanges>>,
    /// Whether the store may still have rows of a deleted actor with this key. A store that 0.1.2 has written to can have rows
    /// without a state. So an actor without a state ignores the stored rows, and drops them with its first save (W6).
    owes_drop: bool,
    /// Why a read has failed (W5). The run has to end.
    failure: Option<Box<LoadError>>,
}

/// A run's access to its rows and keyed calls, with its uncommitted changes to them.
pub(in crate::actor) struct Tables {
    child: ChildContext,
    kind: Arc<KindState>,
    inner: Mutex<Inner>,
}

impl Tables {
    pub(in crate::actor) fn new(child: ChildContext, kind: Arc<KindState>, owes_drop: bool) -> Self {
        Tables { child, kind, inner: Mutex::new(Inner { owes_drop, ..Inner::default() }) }
    }

    /// Whether the store may still have rows of a deleted actor with this key, which the first save has to drop (W6).
    pub(in crate::actor) fn owes_drop(&self) -> bool {
        self.lock().owes_drop
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::actor) fn note_use(&self) {
        self.kind.note_tables();
    }

    /// Remembers a row that the handler has read.
    pub(super) fn note_read(&self, table: &'static str, key: &Bytes, value: &Bytes, reread: Reread) {
        store_only!();
        let inner = self.lock();
        if inner.read_rows.has_merged_put(table, key) {
            return;
        }
        let is_full = inner.read_rows.is_full();
        let is_first = !inner.read_rows.has_table(table);
        drop(inner);
        let kept_fields = &self.kind.kept_fields;
        let is_examined = is_full || is_first && kept_fields.takes_sample(&self.child, table);
        let unknown = if is_examined { read_rows::unknown_fields(value, reread) } else { None };
        if unknown.is_some() {
            kept_fields.report_kept(&self.child, Some(table), unknown.as_ref());
        }
        if !is_full || unknown.is_some() {
            self.lock().read_rows.insert(table, key.clone(), value.clone());
        }
    }

    /// Adds a put to the draft, or makes the handler fail.
    pub(super) fn put(&self, table: &'static str, key: Bytes, value: Result<Vec<u8>, String>, reread: Reread) {
        store_only!();
        let value = value.and_then(|value| self.value_to_store(table, &key, value.into(), reread));
        self.write(table, value.map(|value| (key, Some(value))));
    }

    /// Returns a new value with the unknown fields of the row that the handler has read, or why the value is refused.
    fn value_to_store(&self, table: &'static str, key: &Bytes, new: Bytes, reread: Reread) -> Result<Bytes, String> {
        if key.len() > KEY_BYTES_MAX {
            return Err(format!("its key has {} bytes, and the limit is {KEY_BYTES_MAX}", key.len()));
        }
        let mut inner = self.lock();
        let drops_unknown = inner.read_rows.drops_unknown;
        let stored = inner.read_rows.remove(table, key).filter(|_| !drops_unknown);
        drop(inner);
        let kept_fields = &self.kind.kept_fields;
        let release = kept_fields.release();
        let plain = limited(Merged::without_unknown(Format::Json, new.clone(), release).bytes)?;
        let Some(stored) = stored else { return Ok(plain) };
        let Some(unknown) = read_rows::unknown_fields(&stored, reread) else { return Ok(plain) };

        let mut put = MergedPut { plain: plain.clone(), blocking: Names::new() };
        let (value, for_next_put) = match unknown.carry_over(&new, release, &reread) {
            Ok(merged) => {
                kept_fields.report_dropped(Some(table), &merged.dropped);
                kept_fields.report_kept(&self.child, Some(table), merged.unknown.as_ref());
                let value = limited(merged.bytes)?;
                (value.clone(), value)
            }
            // The handler fails only at its end, because it may still drop its unknown fields.
            Err(blocking) => {
                put.blocking = blocking;
                (plain, stored)
            }
        };
        let mut inner = self.lock();
        inner.read_rows.insert(table, key.clone(), for_next_put);
        inner.read_rows.merged_puts.insert((table, key.clone()), put);
        Ok(value)
    }

    /// Leaves the unknown fields out of the rows that the handler has put, and out of those that it puts later.
    pub(in crate::actor) fn drop_unknown_fields(&self) {
        store_only!();
        let mut inner = self.lock();
        inner.read_rows.drops_unknown = true;
        for ((table, key), put) in std::mem::take(&mut inner.read_rows.merged_puts) {
            if let Some(changes) = inner.draft.as_mut().and_then(|draft| draft.changes.tables.get_mut(table)) {
                changes.rows.insert(key, Some(put.plain));
            }
        }
    }

    pub(super) fn delete(&self, table: &'static str, key: Bytes) {
        self.lock().read_rows.remove(table, &key);
        self.write(table, Ok((key, None)));
    }

    /// Adds a put or a delete to the draft, or makes the handler fail for this reason.
    fn write(&self, table: &str, row: Result<(Bytes, Option<Bytes>), String>) {
        store_only!();
        let mut inner = self.lock();
        let draft = inner.draft.get_or_insert_default();
        match row {
            Ok((key, value)) => {
                let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
                if let Some(changes) = draft.admit(table, bytes) {
                    changes.rows.insert(key, value);
                }
            }
            Err(why) => draft.refuse_row(table, &why),
        }
    }

    pub(super) fn clear(&self, table: &str) {
        self.lock().read_rows.clear(table);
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

    /// Adds the deletion of the actor's keys to the draft, with the mark that stops the retries of their calls (O10).
    pub(in crate::actor) fn delete_keys(&self, deletion: KeyDeletion) {
        let mark = RecordedCall::of_erasure(from_system_time(self.child.now()));
        self.record(RequestKey::erasure_mark(), mark);
        self.lock().draft.get_or_insert_default().changes.key_deletion = Some(deletion);
    }

    /// Takes the draft of the handler that has ended. One that has written nothing gets an empty draft if its commit may have to drop all
    /// rows.
    pub(in crate::actor) fn take_draft(&self, deletes: bool) -> Option<Box<Draft>> {
        let mut inner = self.lock();
        for ((table, _), put) in std::mem::take(&mut inner.read_rows).merged_puts {
            if !put.blocking.is_empty() {
                let why = self.kind.kept_fields.report_blocking(&self.child, Some(table), &put.blocking);
                inner.draft.get_or_insert_default().refuse_row(table, &why);
            }
        }
        let may_drop = (deletes || inner.owes_drop) && self.kind.has_tables();
        match inner.draft.take() {
            None if may_drop => Some(Box::default()),
            draft => draft,
        }
    }

    /// Turns the draft of a handler that can no longer be undone into a layer. Returns what to commit, and then to
    /// [confirm](Self::confirm). `is_stored` says whether the actor has a saved state after the handler.
    pub(in crate::actor) fn keep(
        &self,
        draft: Option<Box<Draft>>,
        deletes: bool,
        is_stored: bool,
    ) -> Option<Arc<RowChanges>> {
        if draft.is_none() && !deletes {
            return None;
        }
        let mut inner = self.lock();
        let mut changes = draft.map(|draft| draft.changes).unwrap_or_default();
        let is_drop_due = deletes || (inner.owes_drop && is_stored);
        // A kind that has never used a table may have no rights on tables, so its commits leave them alone.
        changes.drops_all = is_drop_due && self.kind.has_tables();
        inner.owes_drop = !is_stored || (inner.owes_drop && !changes.drops_all);
        // An actor without a state can have no rows. Its keyed calls are still recorded.
        if !is_stored {
            changes.tables.clear();
        } else if !changes.tables.is_empty() {
            changes.kind = self.kind.name.clone();
        }

        if changes.is_empty() {
            return None;
        }
        let changes = Arc::new(changes);
        inner.layers.push_back(changes.clone());
        Some(changes)
    }

    /// Notes that the store has committed the changes of this many handlers.
    pub(in crate::actor) fn confirm(&self, layers: usize) {
        self.lock().layers.drain(..layers);
    }

    pub(in crate::actor) fn take_failure(&self) -> Option<LoadError> {
        self.lock().failure.take().map(|error| *error)
    }

    /// Reads from the store. Only a lack of rights is returned as an error.
    ///
    /// A handler could take any other failure for a missing row. So that is recorded for the run, which ends, and this never returns (W5).
    async fn ask(&self, queries: Vec<Query>) -> Result<Vec<Found>, StoreError> {
        match self.child.read_rows(queries).await {
            Ok(found) => return Ok(found),
            Err(LoadError::Store(error @ StoreError::Permission(_))) => return Err(error),
            Err(error) => self.lock().failure = Some(Box::new(error)),
        }
        std::future::pending().await
    }

    /// Like [`ask`](Self::ask), but a lack of rights also fails the handler, even if that ignores the error.
    async fn ask_for_rows(&self, queries: Vec<Query>) -> Result<Vec<Found>, TableError> {
        let result = self.ask(queries).await.map_err(TableError::Forbidden);
        if let Err(error) = &result {
            self.lock().draft.get_or_insert_default().error.get_or_insert_with(|| error.to_string());
        }
        result
    }

    /// Returns the call that has had a key, or `Some(None)` if none has (O4). Returns `None` if only the store knows that.
    pub(in crate::actor) fn uncommitted_call(&self, key: &RequestKey) -> Option<Option<RecordedCall>> {
        for layer in self.lock().layers.iter().rev() {
            let call = layer.calls.get(key);
            if call.is_some() || layer.key_deletion.is_some() {
                return Some(call.cloned());
            }
        }
        None
    }

    /// Returns what the store has for each of these keys, in one statement (O4).
    pub(in crate::actor) async fn stored_calls(
        &self,
        keys: &[RequestKey],
    ) -> Result<Vec<Option<RecordedCall>>, StoreError> {
        let found = self.ask(keys.iter().cloned().map(Query::Call).collect()).await?;
        let call = |found| if let Found::Call(call) = found { call } else { None };
        Ok(found.into_iter().map(call).collect())
    }

    /// Returns what is not confirmed of a range, as one change.
    fn uncommitted(&self, table: &str, range: &Range) -> TableChanges {
        store_only!();
        let inner = self.lock();
        let mut all = TableChanges { clears: inner.owes_drop, ..TableChanges::default() };
        let of_draft = inner.draft.as_ref().map(|draft| &draft.changes);
        for layer in inner.layers.iter().map(Arc::as_ref).chain(of_draft) {
            if layer.drops_all {
                all = TableChanges { clears: true, ..TableChanges::default() };
            }
            if let Some(later) = layer.tables.get(table) {
                all.extend(later, range);
            }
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
        let (rows, bytes) = self.read_up_to_limits(table, range, limit, true).await?;
        if bytes > RANGE_BYTES_MAX { Err(TableError::TooLarge { table }) } else { Ok(rows) }
    }

    /// Returns the first rows of a range and their size. The list ends with the row that exceeds [`RANGE_BYTES_MAX`]. Without
    /// `has_values`, the values of the stored rows are empty.
    async fn read_up_to_limits(
        &self,
        table: &str,
        range: Range,
        limit: usize,
        has_values: bool,
    ) -> Result<(Vec<(Bytes, Bytes)>, usize), TableError> {
        let TableChanges { clears, rows, .. } = self.uncommitted(table, &range);
        // The store need not be asked if its rows are all hidden, if the range is empty, or if it is one key that has just been written.
        let is_known = clears
            || range.from >= range.to
            || (rows.contains_key(&range.from) && range == Range::only(range.from.clone()));

        let mut merge = Merge::new(rows.into_iter().collect(), range, limit);
        let mut has_more = !is_known;
        while has_more && !merge.is_full() {
            let query =
                Query::Rows { table: table.into(), range: merge.rest.clone(), count_max: merge.wanted(), has_values };
            let found = self.ask_for_rows(vec![query]).await?.pop();
            let Some(Found::Rows { rows, has_more: is_cut }) = found else { break };
            for (key, value) in rows {
                merge.add_stored(key, value);
            }
            has_more = is_cut;
        }
        Ok(merge.finish())
    }

    /// Returns the value of each key, in the same order.
    pub(super) async fn read_each(
        &self,
        table: &'static str,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Bytes>>, TableError> {
        let mut values = vec![None; keys.len()];
        let mut unknown = Vec::new();
        let mut bytes = 0;
        for (index, key) in keys.iter().enumerate() {
            let TableChanges { clears, mut rows, .. } = self.uncommitted(table, &Range::only(key.clone()));
            match rows.remove(key) {
                Some(value) => {
                    // The bytes are shared here, but the caller decodes each of them.
                    bytes += value.as_ref().map_or(0, |value| key.len() + value.len() + ROW_BYTES);
                    values[index] = value;
                }
                None if clears => {}
                None => unknown.push(index),
            }
            if bytes > RANGE_BYTES_MAX {
                return Err(TableError::TooLarge { table });
            }
        }

        let name: Arc<str> = table.into();
        while !unknown.is_empty() {
            let asked = unknown.split_off(unknown.len().saturating_sub(PAGE_ROWS_MAX));
            let query = |index: &usize| Query::Rows {
                table: name.clone(),
                range: Range::only(keys[*index].clone()),
                count_max: 1,
                has_values: true,
            };
            let answers = self.ask_for_rows(asked.iter().map(query).collect()).await?;
            for (index, found) in asked.into_iter().zip(answers) {
                let Found::Rows { mut rows, has_more } = found else { continue };
                match rows.pop() {
                    Some((key, value)) => {
                        bytes += key.len() + value.len() + ROW_BYTES;
                        values[index] = Some(value);
                    }
                    // The answer had no room for this key's row.
                    None if has_more => unknown.push(index),
                    None => {}
                }
            }
            if bytes > RANGE_BYTES_MAX {
                return Err(TableError::TooLarge { table });
            }
        }
        Ok(values)
    }

    /// Adds the deletes of the first rows of a range to the draft, as far as that has room.
    pub(super) async fn delete_range(&self, table: &'static str, range: Range) -> Result<DeletedRows, TableError> {
        let room = self.lock().draft.as_ref().map_or(RANGE_DELETES_MAX, |draft| draft.room_for_deletes());
        // One more row shows whether any remain.
        let (rows, bytes) = self.read_up_to_limits(table, range.clone(), room + 1, false).await?;

        let mut inner = self.lock();
        let mut count = 0;
        for (key, _) in &rows {
            let draft = inner.draft.get_or_insert_default();
            if draft.room_for_deletes() == 0 {
                break;
            }
            if let Some(changes) = draft.admit(table, key.len()) {
                changes.rows.insert(key.clone(), None);
            }
            inner.read_rows.remove(table, key);
            count += 1;
        }
        if let Some((last, _)) = rows[..count].last()
            && let Some(changes) = inner.draft.as_mut().and_then(|draft| draft.changes.tables.get_mut(table))
        {
            changes.emptied.push(Range { to: successor(last), ..range });
        }
        Ok(DeletedRows { count, has_more: count < rows.len() || bytes > RANGE_BYTES_MAX })
    }
}

/// Checks the size of a value to store.
fn limited(value: Bytes) -> Result<Bytes, String> {
    let length = counted_length(&value);
    if length > VALUE_BYTES_MAX {
        return Err(format!("its value has {length} bytes, and the limit is {VALUE_BYTES_MAX}"));
    }
    Ok(value)
}

/// Merges the stored rows of a range, in its order, with the uncommitted ones.
struct Merge {
    /// The uncommitted puts and deletes that are not merged yet, in reverse, so that `pop` gives the next.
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

    /// Returns how many rows to ask the store for. That is more than are missing, because each uncommitted delete may hide one (W3).
    fn wanted(&self) -> usize {
        let deletes = self.uncommitted.iter().filter(|(_, value)| value.is_none()).count();
        (self.limit - self.rows.len()).saturating_add(deletes).min(PAGE_ROWS_MAX)
    }

    fn push(&mut self, key: Bytes, value: Option<Bytes>) {
        if let Some(value) = value
            && !self.is_full()
        {
            self.bytes += key.len() + value.len() + ROW_BYTES;
            self.rows.push((key, value));
        }
    }

    /// Adds the next row from the store, after the uncommitted rows that come before it. An uncommitted write to its key replaces it.
    fn add_stored(&mut self, key: Bytes, value: Bytes) {
        let is_reversed = self.rest.is_reversed;
        let comes_earlier = |other: &Bytes| if is_reversed { *other > key } else { *other < key };
        while let Some((earlier_key, earlier_value)) = self.uncommitted.pop_if(|(other, _)| comes_earlier(other)) {
            self.push(earlier_key, earlier_value);
        }
        self.rest.continue_after(&key);
        match self.uncommitted.pop_if(|(other, _)| *other == key) {
            Some((key, replacement)) => self.push(key, replacement),
            None => self.push(key, Some(value)),
        }
    }

    /// Returns the rows and their size.
    fn finish(mut self) -> (Vec<(Bytes, Bytes)>, usize) {
        while let Some((key, value)) = self.uncommitted.pop() {
            self.push(key, value);
        }
        (self.rows, self.bytes)
    }
}
