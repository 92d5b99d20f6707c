//! Saves that change and fetch messages, or write rows. Their SQL is in `sql/messages/commit-from-cursor.sql`,
//! `sql/messages/commit-looking-ahead.sql` and `sql/actors/rows.sql`, and for older schemas in `sql/messages/commit.sql`.

use std::collections::BTreeMap;

use tokio_postgres::Row;

use super::carried::Carrying;
use super::install::Addition;
use super::message_queries::{AFTER_MESSAGE, ContentColumns, call_newest, message, message_ids, specs};
use super::row_queries;
use super::statement::{BUSY, Caller, Parameter, SUPERSEDED, array, get, ids, malformed, numbered};
use super::states::kind_column;
use crate::proto::store::messages::{
    Commit, Committed, FETCH_BYTES_TARGET, FETCH_MAX, Fetched, LOOKAHEAD_MAX, MessageRow, QueuePosition,
};
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Saved};
use crate::runtime::store::columns::{self, ordered};

// The verdicts of commits that are done.
const NEW: i64 = 1;
const REPEATED: i64 = 2;

pub(super) async fn commit(caller: &Caller<'_>, commits: &[Commit]) -> Result<Answer> {
    let columns = SaveColumns::of(commits);
    let with_messages = Box::pin(commit_with_messages(caller, commits, &columns));
    if commits.iter().any(|commit| commit.touches_own() || !commit.exchange.changes.sends.is_empty()) {
        return with_messages.await;
    }

    let without = async {
        let rows = row_queries::commit_with(caller, "commit_saves", &columns.arguments(), commits, None).await?;
        let row = rows.first().ok_or_else(malformed)?;
        let results = array(row, 1, commits.len())?.into_iter().map(|verdict| saved(verdict).map(Committed::from));
        Ok(Answer::Committed { now: columns::time(get(row, 0)?), results: results.collect::<Result<_>>()? })
    };
    if row_queries::has_any(commits) {
        without.await
    } else {
        caller.by_addition(Addition::Rows, without, with_messages).await
    }
}

async fn commit_with_messages(caller: &Caller<'_>, commits: &[Commit], columns: &SaveColumns<'_>) -> Result<Answer> {
    let carrying = Carrying::of(commits);
    let sent = send(caller, commits, columns, carrying.as_ref()).await?;
    let first = sent.rows.first().ok_or_else(malformed)?;
    let now = columns::time(get(first, AFTER_MESSAGE)?);
    let mut results = read_results(caller, commits, &sent).await?;
    if sent.has_carried
        && let Some(carrying) = carrying
    {
        carrying.read(first, now, &mut results)?;
    }
    Ok(Answer::Committed { now, results })
}

fn saved(verdict: i64) -> Result<Saved> {
    match verdict {
        NEW | REPEATED => Ok(Saved::Done),
        BUSY => Ok(Saved::Busy),
        SUPERSEDED => Ok(Saved::Superseded),
        _ => Err(malformed()),
    }
}

/// The answer to a statement with commits.
struct Sent {
    rows: Vec<Row>,
    /// Whether it comes from `commit_looking_ahead`, which has more columns.
    has_looked_ahead: bool,
    /// Whether its last column comes from `carry_messages`.
    has_carried: bool,
}

/// What the lookaheads of a statement have led to.
#[derive(Default)]
struct Lookaheads {
    /// The next position for each commit.
    positions: Vec<Option<QueuePosition>>,
    /// The commits that have found something, counted from 1.
    with_found: Vec<i64>,
}

impl Lookaheads {
    fn read(first: &Row) -> Result<Self> {
        let times = get::<Option<Vec<Option<i64>>>>(first, AFTER_MESSAGE + 8)?.unwrap_or_default();
        let ids = get::<Option<Vec<Option<&[u8]>>>>(first, AFTER_MESSAGE + 9)?.unwrap_or_default();
        let with_found = get::<Option<Vec<i64>>>(first, AFTER_MESSAGE + 10)?.unwrap_or_default();
        let mut positions = Vec::new();
        for (time, id) in times.into_iter().zip(ids) {
            let id = id.map(columns::message_id).transpose()?;
            positions.push(time.map(columns::time).zip(id));
        }
        Ok(Lookaheads { positions, with_found })
    }

    fn position(&self, at: usize) -> Option<QueuePosition> {
        self.positions.get(at).copied().flatten()
    }

    /// Returns the time of the first message that the lookahead of a commit has fetched.
    fn found_from(&self, at: usize) -> Option<u64> {
        let (time, _) = self.position(at)?;
        self.with_found.contains(&(at as i64 + 1)).then_some(time)
    }
}

async fn read_results(caller: &Caller<'_>, commits: &[Commit], sent: &Sent) -> Result<Vec<Committed>> {
    let (first, inline) = sent.rows.split_first().ok_or_else(malformed)?;
    let lookaheads = if sent.has_looked_ahead { Lookaheads::read(first)? } else { Lookaheads::default() };
    let verdicts: Vec<i64> = array(first, AFTER_MESSAGE + 1, commits.len())?;
    let numbers =
        |column| get::<Option<Vec<Option<i64>>>>(first, AFTER_MESSAGE + column).map(Option::unwrap_or_default);
    let times = numbers(2)?;
    let with_more = numbers(4)?;
    let unread_counts = numbers(5)?;
    let newer = |column| if AFTER_MESSAGE + column < first.len() { numbers(column) } else { Ok(Vec::new()) };
    let wake_calls = newer(6)?;
    let cursors = newer(7)?;
    let time = |all: &[Option<i64>], at: usize| all.get(at).copied().flatten().map(columns::time);
    let cursor = |at| time(&cursors, at).unwrap_or(0);
    let has_due = get::<Option<Vec<bool>>>(first, AFTER_MESSAGE + 3)?.unwrap_or_default();

    let mut unread = Vec::new();
    for (at, commit) in commits.iter().enumerate() {
        if verdicts[at] == REPEATED {
            if commit.exchange.fetch.is_some() {
                unread.push(UnreadFetch { commit, count_max: FETCH_MAX as i64, cursor: 0 });
            }
        } else if let Some(&Some(count)) = unread_counts.get(at)
            && count > 0
        {
            let cursor = lookaheads.found_from(at).unwrap_or(cursor(at));
            unread.push(UnreadFetch { commit, count_max: count, cursor });
        }
    }

    let mut fetched = BTreeMap::<_, Vec<MessageRow>>::new();
    for row in read_fetched(caller, unread).await?.iter().chain(inline) {
        let row = message(row)?;
        fetched.entry(row.to.clone()).or_default().push(row);
    }

    let mut results = Vec::new();
    for (at, commit) in commits.iter().enumerate() {
        let has_more = match verdicts[at] {
            NEW if commit.exchange.fetch.is_some() => with_more.contains(&Some(at as i64 + 1)),
            NEW => has_due.get(at) == Some(&true),
            REPEATED => true,
            other => {
                results.push(saved(other)?.into());
                continue;
            }
        };
        let mut messages = fetched.remove(&commit.save.key).unwrap_or_default();
        messages.sort_by_key(|row| (row.due, row.id));
        let has_more = commit.touches_own().then_some(has_more);
        let fetched =
            Fetched { messages, has_more, cursor: cursor(at), lookahead_from: lookaheads.position(at), number: 0 };
        results.push(Committed {
            fetched,
            wake_at: time(&times, at),
            wake_call_at: time(&wake_calls, at),
            ..Saved::Done.into()
        });
    }
    Ok(results)
}

/// The arguments with which every function for commits begins.
struct SaveColumns<'a> {
    ids: Vec<&'a [u8]>,
    tokens: Vec<i64>,
    numbers: Vec<i64>,
    confirmed: Vec<i64>,
    keeps: Vec<bool>,
    states: Vec<Option<&'a [u8]>>,
    kinds: Vec<Option<&'a [u8]>>,
}

impl<'a> SaveColumns<'a> {
    fn of(commits: &'a [Commit]) -> Self {
        let saves = || commits.iter().map(|commit| &commit.save);
        SaveColumns {
            ids: ids(saves().map(|save| &save.key)),
            tokens: saves().map(|save| ordered(save.token)).collect(),
            numbers: saves().map(|save| ordered(save.number)).collect(),
            confirmed: commits.iter().map(|commit| ordered(commit.confirmed)).collect(),
            keeps: commits.iter().map(|commit| commit.exchange.keeps_state).collect(),
            states: saves().map(|save| save.state.as_deref()).collect(),
            kinds: saves().map(kind_column).collect(),
        }
    }

    fn arguments(&self) -> [&dyn Parameter; 7] {
        [&self.ids, &self.tokens, &self.numbers, &self.confirmed, &self.keeps, &self.states, &self.kinds]
    }
}

async fn send(
    caller: &Caller<'_>,
    commits: &[Commit],
    saves: &SaveColumns<'_>,
    carrying: Option<&Carrying<'_>>,
) -> Result<Sent> {
    let own = &saves.ids;
    let own_specs = specs(commits.iter().map(|commit| &commit.spec))?;
    let touches = Vec::from_iter(commits.iter().map(Commit::touches_own));
    let fetches = Vec::from_iter(commits.iter().map(|commit| commit.exchange.fetch.is_some()));
    let held = message_ids(commits.iter().flat_map(|commit| &commit.exchange.fetch).flatten());

    let (done_of, done) = numbered(commits, |commit| message_ids(&commit.exchange.changes.done));
    let (cancel_of, cancel_names) = numbered(commits, |commit| {
        let named = commit.exchange.changes.cancels.iter().map(|name| Some(name.as_bytes()));
        // A cancellation without a name is for all alarms.
        named.chain(commit.deletes().then_some(None))
    });
    let cancel_targets = Vec::from_iter(cancel_of.iter().map(|at| own[*at as usize - 1]));
    let (failed_of, failures) = numbered(commits, |commit| &commit.exchange.failures);
    let (failed, errors): (Vec<_>, Vec<_>) = failures.iter().map(|(id, error)| (&id.0[..], error.as_bytes())).unzip();

    let (sent_of, sends) = numbered(commits, Commit::sends);
    let sent = message_ids(sends.iter().map(|(id, _)| id));
    let outgoing = || sends.iter().map(|(_, send)| *send);
    let targets = ids(outgoing().map(|send| &send.to));
    let dues = Vec::from_iter(outgoing().map(|send| send.due.map(ordered)));
    let ContentColumns { alarms, names, bodies } = ContentColumns::of(outgoing().map(|send| &send.content));
    let specs = specs(outgoing().map(|send| &send.spec))?;

    let cursors = Vec::from_iter(commits.iter().map(|commit| ordered(commit.cursor())));
    let (returned_of, returned) = numbered(commits, |commit| message_ids(&commit.exchange.returns));

    let arguments: [&[&dyn Parameter]; 5] = [
        &saves.arguments(),
        &[&touches, &fetches, &own_specs, &held, &(FETCH_MAX as i64), &(FETCH_BYTES_TARGET as i64)],
        &[&done_of, &done, &cancel_of, &cancel_targets, &cancel_names, &failed_of, &failed, &errors],
        &[&sent_of, &sent, &targets, &alarms, &names, &bodies, &dues, &specs],
        &[&cursors, &returned_of, &returned],
    ];
    let all = arguments.concat();

    let looks_ahead = commits.iter().any(|commit| commit.exchange.lookahead.is_some());
    // These are boxed, because the stack of an unoptimised build has no room for their copies.
    let ordinary = Box::pin(async {
        let rows = if row_queries::has_any(commits) {
            row_queries::commit_with(caller, "commit_from", &all, commits, None).await?
        } else {
            call_newest(caller, "commit_from", &all, "commit_messages", all.len() - arguments[4].len()).await?
        };
        Ok(Sent { rows, has_looked_ahead: false, has_carried: false })
    });
    let without_carrying = Box::pin(async {
        if !looks_ahead {
            return ordinary.await;
        }
        let looking_ahead = Box::pin(send_looking_ahead(caller, commits, &all, None));
        caller.by_addition(Addition::Backlogs, looking_ahead, ordinary).await
    });
    if carrying.is_none() {
        return without_carrying.await;
    }

    // It has no fallback of its own, or the lack of this addition would be taken for that of an earlier one.
    let with_carrying = Box::pin(async {
        if looks_ahead {
            return Box::pin(send_looking_ahead(caller, commits, &all, carrying)).await;
        }
        let rows = row_queries::commit_with(caller, "commit_from", &all, commits, carrying).await?;
        Ok(Sent { rows, has_looked_ahead: false, has_carried: true })
    });
    caller.by_addition(Addition::Carrying, with_carrying, without_carrying).await
}

/// Sends commits of which some look ahead. `arguments` are those of `commit_from`.
async fn send_looking_ahead(
    caller: &Caller<'_>,
    commits: &[Commit],
    arguments: &[&dyn Parameter],
    carrying: Option<&Carrying<'_>>,
) -> Result<Sent> {
    let lookaheads = || commits.iter().map(|commit| commit.exchange.lookahead.as_ref());
    let for_alarms = Vec::from_iter(lookaheads().map(|lookahead| Some(lookahead?.for_alarms)));
    let positions = || lookaheads().map(|lookahead| Some(&lookahead?.from));
    let times = Vec::from_iter(positions().map(|from| from.map(|(time, _)| ordered(*time))));
    let ids = Vec::from_iter(positions().map(|from| from.map(|(_, id)| &id.0[..])));
    let passed_max = LOOKAHEAD_MAX as i64;
    let more: [&dyn Parameter; 4] = [&for_alarms, &times, &ids, &passed_max];
    let all = [arguments, &more].concat();
    let rows = row_queries::commit_with(caller, "commit_looking_ahead", &all, commits, carrying).await?;
    Ok(Sent { rows, has_looked_ahead: true, has_carried: carrying.is_some() })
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
    call_newest(caller, "read_fetched_from", &[&targets, &tokens, &numbers, &counts, &cursors], "read_fetched", 4).await
}
