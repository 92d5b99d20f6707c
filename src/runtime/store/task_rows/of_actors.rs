//! Reads the rows of single actors by their names, which an index has in order. So a page costs the same beside any backlog.
//!
//! Actors with few tasks share one statement, which reads all their rows. One with many reads its heads and its progress in pages, and
//! each input when its attempt is near. If more than a page of its tasks is left and some are *distant*, which means scheduled for much
//! later, its run leaves the remaining distant ones in the store until it needs them (K19).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{Part, RATE_LABEL, RateRecord, RowKey, StoredHead, Value};
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::Scale;
use crate::proto::store::messages::{AlarmQuery, AlarmRange, Content, MessageRow, second_of};
use crate::runtime::codec::values;
use crate::runtime::store::PendingMessages;
use crate::spec::ChildId;

/// The most actors whose tasks one statement reads, and the most rows that it reads of each.
pub(crate) const ACTORS_PER_LISTING_MAX: usize = 128;
const ROWS_PER_ACTOR_MAX: usize = 32;
/// The most inputs that one statement reads. They take at most 16 MiB.
pub(crate) const INPUTS_PER_READ_MAX: usize = 256;
/// A page of one actor's rows.
const PAGE_MAX: usize = 8_000;

/// The names among which a listing has left tasks out.
pub(crate) type LeftOut = AlarmRange;

/// The tasks of an actor, by their names.
pub(crate) type StoredTasks = BTreeMap<Arc<str>, StoredTask>;

/// What was read of the rows that have the name of one task.
#[derive(Default)]
pub(crate) struct StoredTask {
    /// `None` if it is missing or damaged.
    pub(crate) head: Option<StoredHead>,
    input: Option<Box<Content>>,
    progress: Option<Box<Content>>,
}

impl StoredTask {
    /// Returns for each part whether the store may have a row. The input may not have been read.
    pub(crate) fn rows(&self) -> [bool; 3] {
        let has_inline_input = self.head.as_ref().is_some_and(|stored| stored.head.input.is_some());
        [true, !has_inline_input || self.input.is_some(), self.progress.is_some()]
    }

    /// Returns the record of a rate, if that is what the store has under this name. A damaged one has expired.
    pub(crate) fn rate_record(&self) -> Option<RateRecord> {
        let content = self.progress.as_ref().filter(|content| *content.name == *RATE_LABEL)?;
        Some(values::read_own(&content.body).unwrap_or_default())
    }

    /// Returns the value in a row beside the head, if it was read and belongs to the task with this id.
    pub(crate) fn value(&self, part: Part, id: &str) -> Option<Value> {
        let content = if part == Part::Input { &self.input } else { &self.progress };
        Value::of(content.as_ref()?, id)
    }
}

fn add_rows(tasks: &mut StoredTasks, rows: Vec<MessageRow>) {
    store_only!();
    for row in rows {
        let Some((part, name)) = Part::of(row.due, &row.content) else { continue };
        let head = StoredHead::of(&row);
        let name = head.as_ref().map_or_else(|| name.into(), |stored| stored.name.clone());
        let task = tasks.entry(name).or_default();
        match part {
            Part::Head => task.head = head,
            Part::Input => task.input = Some(Box::new(row.content)),
            Part::Progress => task.progress = Some(Box::new(row.content)),
        }
    }
}

/// Returns the range from the first row of one part to the last head. The names sort as inputs, progress, heads.
fn rows_from(actor: &ChildId, part: Part) -> AlarmRange {
    // The prefix of heads ends with a colon, and a semicolon is the next character.
    let last = Part::Head.prefix().trim_end_matches(':').to_owned() + ";";
    AlarmRange { of: ChildKey::new(actor.clone()), first: part.prefix().into(), last: last.into() }
}

/// Whether more rows may follow a page.
fn is_full(query: &AlarmQuery, page: &[MessageRow]) -> bool {
    let bytes: usize = page.iter().map(|row| row.content.body.len()).sum();
    page.len() >= query.count_max || bytes > query.bytes_target()
}

/// Reads the tasks of one actor without their large inputs, a page at a time.
pub(crate) struct TaskPages {
    /// What is left to read.
    range: Option<AlarmRange>,
    pub(crate) tasks: StoredTasks,
    /// The tasks that are only scheduled for a later second than this one may be left out. `None` if all are needed.
    last_near_second: Option<u64>,
    /// The names among which tasks were left out, if any may have been.
    pub(crate) left_out: Option<LeftOut>,
    /// The store's time at the last page.
    now: u64,
    scale: Scale,
}

impl TaskPages {
    /// Reads all tasks that may be needed up to this time, and perhaps others.
    pub(crate) fn needed_until(actor: &ChildId, time: u64) -> Self {
        TaskPages { last_near_second: Some(second_of(time)), ..TaskPages::all_in(rows_from(actor, Part::Progress)) }
    }

    pub(crate) fn all_in(range: AlarmRange) -> Self {
        TaskPages {
            range: Some(range),
            tasks: StoredTasks::new(),
            last_near_second: None,
            left_out: None,
            now: 0,
            scale: Scale::WHOLE,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.range.is_none()
    }

    /// Adds the next page to `tasks`. After an error, it reads the same page again, and after a timeout a smaller one (T6).
    pub(crate) async fn read_next(&mut self, messages: &PendingMessages) -> Result<(), StoreError> {
        let Some(range) = self.range.clone() else { return Ok(()) };
        let last_scheduled_second = if self.left_out.is_some() { self.last_near_second } else { None };
        let query =
            AlarmQuery { ranges: vec![range.clone()], count_max: self.scale.of(PAGE_MAX), last_scheduled_second };
        let result = messages.list_alarms(query.clone()).await;
        self.scale = self.scale.after(&result);
        let (page, now) = result?;
        self.now = now;
        self.range = None;
        if is_full(&query, &page)
            && let Some(last) = page.last().and_then(|row| row.content.alarm.as_ref())
        {
            // No name lies between `last` and `last` followed by a NUL, so the next page skips no row.
            self.range = Some(AlarmRange { first: format!("{last}\0").into(), ..range });
        }
        // A second listing is needed only once this one leaves tasks out. So it begins to do that when it has seen a distant task.
        if let Some(second) = self.last_near_second
            && page.iter().any(|row| row.id.is_scheduled_after(second))
        {
            self.left_out = self.range.clone();
        }
        add_rows(&mut self.tasks, page);
        Ok(())
    }
}

/// Identifies the input of one task.
#[derive(Clone)]
pub(crate) struct InputKey {
    pub(crate) actor: ChildId,
    pub(crate) name: Arc<str>,
    pub(crate) id: Arc<str>,
}

impl PendingMessages {
    /// Returns the heads of an actor, and the store's time.
    pub(super) async fn heads_of(&self, actor: &ChildId) -> Result<(Vec<StoredHead>, u64), StoreError> {
        let mut pages = TaskPages::all_in(rows_from(actor, Part::Head));
        while !pages.is_complete() {
            pages.read_next(self).await?;
        }
        Ok((pages.tasks.into_values().filter_map(|task| task.head).collect(), pages.now))
    }

    /// Reads a page of each range. That takes one statement, or after a timeout several smaller ones (T6).
    async fn list_ranges(&self, query: &AlarmQuery) -> Result<Vec<MessageRow>, StoreError> {
        let mut rows = Vec::new();
        let mut scale = Scale::WHOLE;
        let mut left = &query.ranges[..];
        while !left.is_empty() {
            let (ranges, rest) = left.split_at(scale.of(query.ranges.len()).min(left.len()));
            let result = self.list_alarms(AlarmQuery { ranges: ranges.to_vec(), ..*query }).await;
            scale = scale.after(&result);
            if matches!(result, Err(StoreError::Timeout)) && ranges.len() > 1 {
                continue;
            }
            let (page, _) = result?;
            rows.extend(page);
            left = rest;
        }
        Ok(rows)
    }

    /// Returns the tasks of each of 1 to [`ACTORS_PER_LISTING_MAX`] actors, in one statement. One that has too many for that gets `None`.
    pub(crate) async fn tasks_of_each(&self, actors: &[ChildId]) -> Result<Vec<Option<StoredTasks>>, StoreError> {
        let mut pages: BTreeMap<&ChildId, Vec<MessageRow>> = actors.iter().map(|id| (id, Vec::new())).collect();
        let ranges = pages.keys().map(|actor| rows_from(actor, Part::Input)).collect();
        let query = AlarmQuery { ranges, count_max: ROWS_PER_ACTOR_MAX, last_scheduled_second: None };
        let rows = self.list_ranges(&query).await?;
        for row in rows {
            if let Some(page) = pages.get_mut(row.to.id()) {
                page.push(row);
            }
        }

        let mut all = Vec::new();
        for actor in actors {
            let page = &pages[actor];
            if is_full(&query, page) {
                all.push(None);
                continue;
            }
            let mut tasks = StoredTasks::new();
            add_rows(&mut tasks, page.clone());
            all.push(Some(tasks));
        }
        Ok(all)
    }

    /// Returns 1 to [`INPUTS_PER_READ_MAX`] inputs in one statement, or `None` for one that the store lacks.
    pub(crate) async fn inputs(&self, keys: &[InputKey]) -> Result<Vec<Option<Bytes>>, StoreError> {
        let mut ranges = Vec::new();
        for key in keys {
            let name = RowKey { task: key.name.clone(), part: Part::Input }.stored_name();
            ranges.push(AlarmRange { of: ChildKey::new(key.actor.clone()), first: name.clone(), last: name });
        }
        let rows = self.list_ranges(&AlarmQuery { ranges, count_max: 1, last_scheduled_second: None }).await?;
        let mut found = BTreeMap::new();
        for row in &rows {
            if let Some((Part::Input, name)) = Part::of(row.due, &row.content) {
                found.insert((row.to.id(), name), &row.content);
            }
        }

        let mut inputs = Vec::new();
        for key in keys {
            let content = found.get(&(&key.actor, &*key.name));
            match content.and_then(|content| Value::of(content, &key.id)) {
                Some(Value::Input(input)) => inputs.push(Some(input)),
                _ => inputs.push(None),
            }
        }
        Ok(inputs)
    }
}
