//! Reads the rows of tasks: those of some actors, the heads of a whole scope up to a time, and all messages but those rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Part, StoredHead, StoredTask};
use crate::admin::TaskInfo;
use crate::error::StoreError;
use crate::proto::base::store_gate::store_only;
use crate::proto::crdt::ChildKey;
use crate::proto::store::LISTED_MAX;
use crate::proto::store::messages::{MessageId, MessageQuery};
use crate::runtime::store::pending_messages::TABLES_MISSING;
use crate::runtime::store::{PendingMessage, PendingMessages};
use crate::spec::ChildId;

/// The most actors whose tasks one statement reads, and the most rows that it reads of each.
pub(crate) const ACTORS_PER_LISTING_MAX: usize = 128;
const ROWS_PER_ACTOR_MAX: usize = 32;
/// A page of one actor's rows. The database passes all of them for each page, so small pages would cost the square of their number.
const ACTOR_PAGE_MAX: usize = 16_000;
/// The first page of a scan. A scan can't tell the store where to end, so this is what it reads in vain if no task is near its time.
const FIRST_PAGE_MAX: usize = 16;

/// The tasks of an actor, by their names.
pub(crate) type StoredTasks = BTreeMap<Arc<str>, StoredTask>;

/// A due time and an id, after which a page begins.
type Position = (u64, MessageId);

/// Returns the position after all rows with this due time.
fn after_all(due: u64) -> Position {
    (due, MessageId([u8::MAX; 20]))
}

/// Returns the position before the rows of this part.
fn before(part: Part) -> Position {
    after_all(part.due() - 1)
}

/// Returns where the page after this one begins, or `None` if no row of a task follows.
fn next_position(query: &MessageQuery, page: &[PendingMessage]) -> Option<Position> {
    let bytes: usize = page.iter().map(|message| message.row().content.body.len()).sum();
    let is_full = page.len() >= query.count_max || bytes > query.bytes_target();
    let last = page.last()?.row();
    (is_full && last.due <= Part::Head.due()).then_some((last.due, last.id))
}

fn add_rows(tasks: &mut StoredTasks, page: &[PendingMessage]) {
    store_only!();
    for row in page.iter().map(PendingMessage::row) {
        if let Some((part, name)) = Part::of(row.due, &row.content) {
            let StoredTask(parts) = tasks.entry(name.into()).or_default();
            parts[part as usize] = Some(row.clone());
        }
    }
}

/// Reads the heads of a scope up to a time, a page at a time (K7, K10).
pub(crate) struct HeadScan {
    /// `None` once it has ended.
    after: Option<Position>,
    last_second: u64,
    count_max: usize,
}

impl HeadScan {
    /// Reads the tasks that wait for no time, and then those that wait for one up to the end of this second.
    pub(crate) fn all_until(last_second: u64) -> Self {
        HeadScan { after: Some(before(Part::Head)), last_second, count_max: FIRST_PAGE_MAX }
    }

    /// Reads only the tasks that wait for a time within these seconds.
    pub(crate) fn deferred(first_second: u64, last_second: u64) -> Self {
        let first = (Part::Head.due(), MessageId::deferred(first_second, 0, 0, 0));
        HeadScan { after: Some(first), last_second, count_max: FIRST_PAGE_MAX }
    }

    /// Returns the next heads, or `None` at the end.
    pub(crate) async fn next(&mut self, messages: &PendingMessages) -> Result<Option<Vec<StoredHead>>, StoreError> {
        if self.after.is_none() {
            return Ok(None);
        }
        let query = MessageQuery { to: Vec::new(), after: self.after, count_max: self.count_max };
        let page = messages.list(query.clone()).await?;

        let is_in_range = |id: MessageId| id.deferred_second().is_none_or(|second| second <= self.last_second);
        let in_range = page.iter().filter(|message| is_in_range(message.id()));
        let heads = in_range.filter_map(|message| StoredHead::of(message.row())).collect();
        self.after = next_position(&query, &page).filter(|(_, id)| is_in_range(*id));
        self.count_max = (self.count_max * 8).min(LISTED_MAX);
        Ok(Some(heads))
    }
}

impl PendingMessages {
    /// Like [`page`](Self::page), without the rows in which [tasks](crate::actor::Task) are stored. Use `page` for a backup.
    ///
    /// It takes up to three statements, however many tasks there are.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// for message in store.messages("shop", "orders").page_without_tasks(None, None).await? {
    ///     println!("{} to {}", message.name(), message.to());
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn page_without_tasks(
        &self,
        to: Option<&ChildId>,
        after: Option<&PendingMessage>,
    ) -> Result<Vec<PendingMessage>, StoreError> {
        let mut page = self.page(to, after).await?;
        loop {
            let Some(last_due) = page.last().map(|last| last.row().due) else { return Ok(page) };
            page.retain(|message| message.task().is_none());
            if !page.is_empty() {
                return Ok(page);
            }
            page = self.page_after(to, Some(after_all(last_due))).await?;
        }
    }

    /// Returns the [tasks](crate::actor::Task) in the store, of one actor or of all, in no particular order.
    ///
    /// The store does not know what a node is doing, so each has the state [`Stored`](crate::admin::TaskState::Stored), waits at most for
    /// a time, and has the error of its last failed attempt. It takes a statement for each 1,000 tasks, and those are not read at one
    /// moment.
    ///
    /// # Errors
    /// See [`PendingMessages`].
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// for task in store.messages("shop", "orders").tasks(None).await? {
    ///     println!("{}: {task}", task.child);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn tasks(&self, of: Option<&ChildId>) -> Result<Vec<TaskInfo>, StoreError> {
        let mut tasks = Vec::new();
        let mut query = MessageQuery::page(of.cloned().map(ChildKey::new), Some(before(Part::Head)));
        while query.after.is_some() {
            let page = match self.list(query.clone()).await {
                Err(StoreError::Permission(why)) if &*why == TABLES_MISSING && tasks.is_empty() => break,
                page => page?,
            };
            query.after = next_position(&query, &page);
            for message in &page {
                if let Some(stored) = StoredHead::of(message.row()) {
                    tasks.push(stored.describe(message.listed_at()));
                }
            }
        }
        Ok(tasks)
    }

    /// Returns the tasks of an actor, with a statement for each 16,000 rows or 8 MiB.
    pub(crate) async fn tasks_of(&self, actor: &ChildId) -> Result<StoredTasks, StoreError> {
        let mut tasks = StoredTasks::new();
        let to = vec![ChildKey::new(actor.clone())];
        let mut query = MessageQuery { to, after: Some(before(Part::Input)), count_max: ACTOR_PAGE_MAX };
        while query.after.is_some() {
            let page = self.list(query.clone()).await?;
            query.after = next_position(&query, &page);
            add_rows(&mut tasks, &page);
        }
        Ok(tasks)
    }

    /// Returns the tasks of each of 1 to [`ACTORS_PER_LISTING_MAX`] actors, in one statement. One that has too many for that gets `None`.
    pub(crate) async fn tasks_of_each(&self, actors: &[ChildId]) -> Result<Vec<Option<StoredTasks>>, StoreError> {
        let mut pages: BTreeMap<&ChildId, Vec<PendingMessage>> = actors.iter().map(|id| (id, Vec::new())).collect();
        let to = pages.keys().map(|id| ChildKey::new((*id).clone())).collect();
        let query = MessageQuery { to, after: Some(before(Part::Input)), count_max: ROWS_PER_ACTOR_MAX };
        for message in self.list(query.clone()).await? {
            if let Some(page) = pages.get_mut(message.to()) {
                page.push(message);
            }
        }

        let tasks_of = |actor| {
            let page = &pages[actor];
            if next_position(&query, page).is_some() {
                return None;
            }
            let mut tasks = StoredTasks::new();
            add_rows(&mut tasks, page);
            Some(tasks)
        };
        Ok(actors.iter().map(tasks_of).collect())
    }
}
