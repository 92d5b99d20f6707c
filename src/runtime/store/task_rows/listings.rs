//! Reads the heads of tasks in the order of their times, and all messages but the rows of tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Part, StoredHead};
use crate::admin::{TaskInfo, TaskWait};
use crate::error::StoreError;
use crate::proto::store::messages::{MessageId, MessageQuery};
use crate::proto::store::{LISTED_MAX, Scale};
use crate::runtime::store::{PendingMessage, PendingMessages};
use crate::spec::ChildId;

/// The first page of a scan. A scan can't tell the store where to end, so this is what it reads in vain if no task is near its time.
const FIRST_PAGE_MAX: usize = 16;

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

/// Describes stored tasks.
///
/// A hold is not rewritten when its cause ends, so only the earliest head of an actor and a type is up to date (K14). The others show
/// what that one waits for.
fn describe_all(heads: &[StoredHead], now: u64) -> Vec<TaskInfo> {
    let time = |stored: &StoredHead| if stored.head.is_open { 0 } else { stored.head.due() };
    let is_held = |stored: &StoredHead| stored.head.wait_at(now).is_some() && stored.head.not_before <= now;
    let mut earliest = BTreeMap::<(&ChildId, &Arc<str>), &StoredHead>::new();
    for stored in heads {
        let first = earliest.entry((&stored.actor, &stored.task_type)).or_insert(stored);
        // Of those with one time, the oldest is the first in its queue.
        if (time(stored), stored.head.created) < (time(first), first.head.created) {
            *first = stored;
        }
    }

    let mut tasks = Vec::new();
    for stored in heads {
        let mut task = stored.describe(now);
        let first = earliest[&(&stored.actor, &stored.task_type)];
        if is_held(stored) && is_held(first) {
            task.wait = first.head.wait_at(now);
            task.until = first.describe(now).until;
        } else if is_held(stored) && first.head.held_for == Some(TaskWait::Order) {
            task.wait = Some(TaskWait::Order);
        } else if is_held(stored) {
            task.wait.take_if(|wait| !matches!(wait, TaskWait::Order | TaskWait::Rate));
            task.until = None;
        }
        // The end of such a hold only says when the actor looks again.
        if matches!(task.wait, Some(TaskWait::Paused | TaskWait::Order | TaskWait::Panic)) {
            task.until = None;
        }
        tasks.push(task);
    }
    tasks
}

/// Reads the heads of a scope up to a time, a page at a time (K7, K10).
pub(crate) struct HeadScan {
    /// `None` once it has ended.
    after: Option<Position>,
    last_second: u64,
    count_max: usize,
    scale: Scale,
}

impl HeadScan {
    /// Reads the tasks that wait for no time, and then those that wait for one up to the end of this second.
    pub(crate) fn all_until(last_second: u64) -> Self {
        HeadScan { after: Some(before(Part::Head)), last_second, count_max: FIRST_PAGE_MAX, scale: Scale::WHOLE }
    }

    /// Reads only the tasks that wait for a time within these seconds.
    pub(crate) fn deferred(first_second: u64, last_second: u64) -> Self {
        let first = (Part::Head.due(), MessageId::deferred(first_second, 0, 0, 0));
        HeadScan { after: Some(first), last_second, count_max: FIRST_PAGE_MAX, scale: Scale::WHOLE }
    }

    /// Returns the next heads, or `None` at the end.
    pub(crate) async fn next(&mut self, messages: &PendingMessages) -> Result<Option<Vec<StoredHead>>, StoreError> {
        if self.after.is_none() {
            return Ok(None);
        }
        // A scan that fails begins again, and would never get beyond a page that is too large. So smaller ones are tried first (T6).
        let (query, page) = loop {
            let query = MessageQuery { to: Vec::new(), after: self.after, count_max: self.scale.of(self.count_max) };
            let result = messages.list(query.clone()).await;
            self.scale = self.scale.after(&result);
            if !matches!(result, Err(StoreError::Timeout)) || query.count_max <= FIRST_PAGE_MAX {
                break (query, result?);
            }
        };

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
    /// moment. No task is listed twice. Without `of`, one whose wait ends or is shortened between two statements may be missing.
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
        match self.heads(of).await {
            Ok((heads, now)) => Ok(describe_all(&heads, now)),
            Err(error) if error.is_older_schema() => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Returns the heads of one actor or of all, and the store's time.
    async fn heads(&self, of: Option<&ChildId>) -> Result<(Vec<StoredHead>, u64), StoreError> {
        if let Some(actor) = of {
            return self.heads_of(actor).await;
        }
        // A head that is rewritten gets a new id, so a later page may have it again.
        let mut heads = BTreeMap::new();
        let mut now = 0;
        let mut query = MessageQuery::page(None, Some(before(Part::Head)));
        while query.after.is_some() {
            let page = self.list(query.clone()).await?;
            query.after = next_position(&query, &page);
            now = page.last().map_or(now, PendingMessage::listed_at);
            for stored in page.iter().filter_map(|message| StoredHead::of(message.row())) {
                heads.insert((stored.actor.clone(), stored.name.clone()), stored);
            }
        }
        Ok((heads.into_values().collect(), now))
    }
}
