//! Reads the answer to a batch of commits.
//!
//! The first row is a summary, with an array element for each commit. The other rows are the fetched messages. Those are left out if they
//! are large, because the transaction keeps its locks until the client has read its result. A repeated commit, whose first answer was
//! lost, fetches nothing again. In both cases a second statement reads the messages that are marked with the commit's token and number.

use std::collections::BTreeMap;

use tokio_postgres::Row;

use super::message_queries::{MESSAGE_COLUMNS, MessageReader};
use crate::proto::store::Saved;
use crate::proto::store::messages::{Commit, Committed, FETCH_MAX, Fetched, MessageRow, QueuePosition};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, ordered};
use crate::runtime::store::postgres::results::{array, array_or_empty, get_if_present, malformed};
use crate::runtime::store::postgres::statement::{BUSY, Caller, Parameter, SUPERSEDED, ids};

// The verdicts of commits that are done.
const NEW: i64 = 1;
const REPEATED: i64 = 2;

/// Reads the result of `commit_saves`, which has only verdicts.
pub(super) fn of_saves(row: &Row, count: usize) -> Result<Vec<Committed>> {
    let mut results = Vec::with_capacity(count);
    for verdict in array(row, "_verdicts", count)? {
        results.push(saved(verdict)?.into());
    }
    Ok(results)
}

fn saved(verdict: i64) -> Result<Saved> {
    match verdict {
        NEW | REPEATED => Ok(Saved::Done),
        BUSY => Ok(Saved::Busy),
        SUPERSEDED => Ok(Saved::Superseded),
        _ => Err(malformed()),
    }
}

/// Reads the result of any other function for commits, and the messages that it has left out.
pub(super) async fn with_messages(caller: &Caller<'_>, commits: &[Commit], rows: &[Row]) -> Result<Vec<Committed>> {
    let (summary, inline) = rows.split_first().ok_or_else(malformed)?;
    let summary = Summary::read(summary, commits.len())?;
    let left_out = read_fetched(caller, summary.unread_fetches(commits)).await?;

    let mut fetched = BTreeMap::<_, Vec<MessageRow>>::new();
    for rows in [&left_out[..], inline] {
        let reader = MessageReader::new(rows)?;
        for row in rows {
            let message = reader.read(row)?;
            fetched.entry(message.to.clone()).or_default().push(message);
        }
    }

    let mut results = Vec::new();
    for (at, commit) in commits.iter().enumerate() {
        let has_more = match summary.verdicts[at] {
            NEW if commit.exchange.fetch.is_some() => summary.with_more.contains(&Some(at as i64 + 1)),
            NEW => summary.has_due.get(at) == Some(&true),
            // The function has not looked at the queue of a repeated commit, so the run must fetch again to find out.
            REPEATED => true,
            other => {
                results.push(saved(other)?.into());
                continue;
            }
        };
        let mut messages = fetched.remove(&commit.save.key).unwrap_or_default();
        // The messages come from an UPDATE, which returns its rows in no particular order.
        messages.sort_by_key(|row| (row.due, row.id));
        let fetched = Fetched {
            messages,
            has_more: commit.touches_own().then_some(has_more),
            cursor: summary.cursor(at),
            lookahead_from: summary.lookahead_position(at),
            number: 0,
        };
        results.push(Committed {
            fetched,
            wake_at: time_at(&summary.wake_times, at),
            wake_call_at: time_at(&summary.wake_call_times, at),
            ..Saved::Done.into()
        });
    }
    Ok(results)
}

/// The first row of a result. Except for the verdicts, an array is empty if no commit needed it.
struct Summary {
    verdicts: Vec<i64>,
    /// When each child is to be woken next.
    wake_times: Vec<Option<i64>>,
    /// Whether each child has a message that is due.
    has_due: Vec<bool>,
    /// The commits whose fetch has left due messages behind, counted from 1.
    with_more: Vec<Option<i64>>,
    /// How many messages each commit has fetched, if the result leaves them out.
    unread_counts: Vec<Option<i64>>,
    /// The time of each child's next message, if that is due soon.
    wake_call_times: Vec<Option<i64>>,
    /// For each child, a time before which it has no message to fetch.
    cursors: Vec<Option<i64>>,
    /// Where the next lookahead of each child begins.
    lookahead_positions: Vec<Option<QueuePosition>>,
    /// The commits whose lookahead has fetched something, counted from 1.
    with_found: Vec<i64>,
}

impl Summary {
    fn read(row: &Row, count: usize) -> Result<Summary> {
        // Only `commit_looking_ahead` has the columns for lookaheads.
        let next_times: Vec<Option<i64>> = get_if_present(row, "_next_times")?.unwrap_or_default();
        let next_ids: Vec<Option<&[u8]>> = get_if_present(row, "_next_ids")?.unwrap_or_default();
        let mut lookahead_positions = Vec::new();
        for (time, id) in next_times.into_iter().zip(next_ids) {
            let id = id.map(columns::message_id).transpose()?;
            lookahead_positions.push(time.map(columns::time).zip(id));
        }

        Ok(Summary {
            verdicts: array(row, "_verdicts", count)?,
            wake_times: array_or_empty(row, "_times")?,
            has_due: array_or_empty(row, "_has_due")?,
            with_more: array_or_empty(row, "_with_more")?,
            unread_counts: array_or_empty(row, "_unread")?,
            wake_call_times: array_or_empty(row, "_knocks")?,
            cursors: array_or_empty(row, "_next_cursors")?,
            lookahead_positions,
            with_found: get_if_present(row, "_with_found")?.unwrap_or_default(),
        })
    }

    fn cursor(&self, at: usize) -> u64 {
        time_at(&self.cursors, at).unwrap_or(0)
    }

    fn lookahead_position(&self, at: usize) -> Option<QueuePosition> {
        *self.lookahead_positions.get(at)?
    }

    /// Returns the time at which the search for a commit's fetched messages begins. After a lookahead, that skips the backlog.
    fn fetched_from(&self, at: usize) -> u64 {
        match self.lookahead_position(at) {
            Some((time, _)) if self.with_found.contains(&(at as i64 + 1)) => time,
            _ => self.cursor(at),
        }
    }

    fn unread_fetches<'a>(&self, commits: &'a [Commit]) -> Vec<UnreadFetch<'a>> {
        let mut unread = Vec::new();
        for (at, commit) in commits.iter().enumerate() {
            if self.verdicts[at] == REPEATED {
                // Only the lost answer had the count and the cursor.
                if commit.exchange.fetch.is_some() {
                    unread.push(UnreadFetch { commit, count_max: FETCH_MAX as i64, cursor: 0 });
                }
            } else if let Some(&Some(count)) = self.unread_counts.get(at)
                && count > 0
            {
                unread.push(UnreadFetch { commit, count_max: count, cursor: self.fetched_from(at) });
            }
        }
        unread
    }
}

fn time_at(times: &[Option<i64>], at: usize) -> Option<u64> {
    let time = *times.get(at)?;
    time.map(columns::time)
}

/// A fetch whose messages were not in the answer to its commit.
struct UnreadFetch<'a> {
    commit: &'a Commit,
    count_max: i64,
    cursor: u64,
}

/// Reads the messages of fetches that are repeated or large, up to a count and from a cursor for each.
async fn read_fetched(caller: &Caller<'_>, fetches: Vec<UnreadFetch<'_>>) -> Result<Vec<Row>> {
    if fetches.is_empty() {
        return Ok(Vec::new());
    }
    let targets = ids(fetches.iter().map(|fetch| &fetch.commit.save.key));
    let tokens = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.commit.save.token)));
    let numbers = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.commit.save.number)));
    let counts = Vec::from_iter(fetches.iter().map(|fetch| fetch.count_max));
    let cursors = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.cursor)));
    let arguments: [&dyn Parameter; 5] = [&targets, &tokens, &numbers, &counts, &cursors];
    caller.select(MESSAGE_COLUMNS, "read_fetched_from", &arguments, &[]).await
}
