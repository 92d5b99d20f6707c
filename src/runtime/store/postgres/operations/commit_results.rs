//! Reads the answer to a batch of commits.
//!
//! The first row is a summary, with an array element for each commit. The other rows are the fetched messages. Those are left out if they
//! are large, because the transaction keeps its locks until the client has read its result. A repeated commit, whose first answer was
//! lost, fetches nothing again. In both cases a second statement reads the messages that are marked with the commit's token and number. An
//! uncounted fetch has marked none (A20), so for such a fetch it reads the next messages that have had no attempt.

use std::collections::BTreeMap;

use tokio_postgres::Row;

use super::message_queries::{MESSAGE_COLUMNS, MessageReader, held_ids};
use crate::proto::store::Saved;
use crate::proto::store::messages::{Commit, Committed, FETCH_MAX, Fetched, MessageRow, QueuePosition};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, ordered};
use crate::runtime::store::postgres::results::{array, array_or_empty, get, malformed};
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

/// Reads the result of `commit_and_fetch`, and the messages that it has left out.
pub(super) async fn with_messages(caller: &Caller<'_>, commits: &[Commit], rows: &[Row]) -> Result<Vec<Committed>> {
    let (summary, inline) = rows.split_first().ok_or_else(malformed)?;
    let summary = Summary::read(summary, commits.len())?;
    let left_out = read_fetched(caller, summary.unread_fetches(commits), summary.now).await?;

    let mut fetched = BTreeMap::<_, Vec<MessageRow>>::new();
    for rows in [&left_out[..], inline] {
        let reader = MessageReader::new(rows)?;
        for row in rows {
            let mut message = reader.read(row)?;
            // The store has 0 after an uncounted fetch.
            message.attempts = message.attempts.max(1);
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
            now: None,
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
    now: i64,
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
    /// The commits whose fetch is uncounted, in the same way.
    uncounted: Vec<i64>,
}

impl Summary {
    fn read(row: &Row, count: usize) -> Result<Summary> {
        let next_times: Vec<Option<i64>> = array_or_empty(row, "_next_times")?;
        let next_ids: Vec<Option<&[u8]>> = array_or_empty(row, "_next_ids")?;
        let mut lookahead_positions = Vec::new();
        for (time, id) in next_times.into_iter().zip(next_ids) {
            let id = id.map(columns::message_id).transpose()?;
            lookahead_positions.push(time.map(columns::time).zip(id));
        }

        Ok(Summary {
            now: get(row, "_now")?,
            verdicts: array(row, "_verdicts", count)?,
            wake_times: array_or_empty(row, "_times")?,
            has_due: array_or_empty(row, "_has_due")?,
            with_more: array_or_empty(row, "_with_more")?,
            unread_counts: array_or_empty(row, "_unread")?,
            wake_call_times: array_or_empty(row, "_knocks")?,
            cursors: array_or_empty(row, "_next_cursors")?,
            lookahead_positions,
            with_found: array_or_empty(row, "_with_found")?,
            uncounted: array_or_empty(row, "_uncounted")?,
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
                    unread.push(UnreadFetch { commit, count_max: FETCH_MAX as i64, cursor: 0, is_uncounted: false });
                }
            } else if let Some(&Some(count)) = self.unread_counts.get(at)
                && count > 0
            {
                let is_uncounted = self.uncounted.contains(&(at as i64 + 1));
                unread.push(UnreadFetch { commit, count_max: count, cursor: self.fetched_from(at), is_uncounted });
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
    is_uncounted: bool,
}

/// Reads the messages of fetches that are repeated or large, up to a count and from a cursor for each.
async fn read_fetched(caller: &Caller<'_>, fetches: Vec<UnreadFetch<'_>>, now: i64) -> Result<Vec<Row>> {
    if fetches.is_empty() {
        return Ok(Vec::new());
    }
    let targets = ids(fetches.iter().map(|fetch| &fetch.commit.save.key));
    let tokens = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.commit.save.token)));
    let numbers = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.commit.save.number)));
    let counts = Vec::from_iter(fetches.iter().map(|fetch| fetch.count_max));
    let cursors = Vec::from_iter(fetches.iter().map(|fetch| ordered(fetch.cursor)));
    let uncounted = Vec::from_iter(fetches.iter().map(|fetch| fetch.is_uncounted));
    let held = held_ids(fetches.iter().map(|fetch| fetch.commit));
    let arguments: [&dyn Parameter; 8] = [&targets, &tokens, &numbers, &counts, &cursors, &uncounted, &held, &now];
    caller.select(MESSAGE_COLUMNS, "read_left_out", &arguments, &[]).await
}
