//! Saves that change and fetch messages, or write rows. Their SQL is in `sql/messages/commit-from-cursor.sql`,
//! `sql/messages/commit-looking-ahead.sql` and `sql/actors/rows.sql`, and for older schemas in `sql/messages/commit.sql`.

use std::collections::BTreeMap;

use tokio_postgres::Row;

use super::carried::Carrying;
use super::install::Addition;
use super::message_queries::{AFTER_MESSAGE, call_newest, contents, message, message_ids, specs};
use super::row_queries;
use super::statement::{BUSY, Caller, Parameter, SUPERSEDED, array, get, ids, malformed, numbered};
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
    if commits.iter().any(|it| it.touches_own() || !it.exchange.changes.sends.is_empty()) {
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
    if let Some(carrying) = carrying.filter(|_| sent.has_carried) {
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
    let unread = numbers(5)?;
    let newer = |column| if AFTER_MESSAGE + column < first.len() { numbers(column) } else { Ok(Vec::new()) };
    let wake_calls = newer(6)?;
    let cursors = newer(7)?;
    let time = |all: &[Option<i64>], at: usize| all.get(at).copied().flatten().map(columns::time);
    let cursor = |at| time(&cursors, at).unwrap_or(0);
    let has_due = get::<Option<Vec<bool>>>(first, AFTER_MESSAGE + 3)?.unwrap_or_default();
    let unread = commits.iter().enumerate().filter_map(|(at, commit)| match verdicts[at] {
        REPEATED => commit.exchange.fetch.as_ref().map(|_| (commit, FETCH_MAX as i64, 0)),
        _ => {
            Some((commit, unread.get(at)?.filter(|count| *count > 0)?, lookaheads.found_from(at).unwrap_or(cursor(at))))
        }
    });
    let unread = Vec::from_iter(unread);
    let mut fetched = BTreeMap::<_, Vec<MessageRow>>::new();
    for row in read_fetched(caller, unread).await?.iter().chain(inline) {
        let row = message(row)?;
        fetched.entry(row.to.clone()).or_default().push(row);
    }
    let result = |(at, commit): (usize, &Commit)| {
        let has_more = match verdicts[at] {
            NEW if commit.exchange.fetch.is_some() => with_more.contains(&Some(at as i64 + 1)),
            NEW => has_due.get(at) == Some(&true),
            REPEATED => true,
            other => return saved(other).map(Committed::from),
        };
        let mut messages = fetched.remove(&commit.save.key).unwrap_or_default();
        messages.sort_by_key(|row| (row.due, row.id));
        let has_more = commit.touches_own().then_some(has_more);
        let fetched =
            Fetched { messages, has_more, cursor: cursor(at), lookahead_from: lookaheads.position(at), number: 0 };
        Ok(Committed { fetched, wake_at: time(&times, at), wake_call_at: time(&wake_calls, at), ..Saved::Done.into() })
    };
    commits.iter().enumerate().map(result).collect()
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
        let saves = || commits.iter().map(|it| &it.save);
        SaveColumns {
            ids: ids(saves().map(|it| &it.key)),
            tokens: saves().map(|it| ordered(it.token)).collect(),
            numbers: saves().map(|it| ordered(it.number)).collect(),
            confirmed: commits.iter().map(|it| ordered(it.confirmed)).collect(),
            keeps: commits.iter().map(|it| it.exchange.keeps_state).collect(),
            states: saves().map(|it| it.state.as_deref()).collect(),
            kinds: saves().map(|it| Some(it.state.as_ref().and(it.kind.as_ref())?.as_str().as_bytes())).collect(),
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
    let each = || commits.iter();
    let own = &saves.ids;
    let own_specs = specs(commits.iter().map(|it| &it.spec))?;
    let (touches, fetches): (Vec<_>, Vec<_>) =
        each().map(|it| (it.touches_own(), it.exchange.fetch.is_some())).collect();
    let held = message_ids(each().flat_map(|it| &it.exchange.fetch).flatten());

    let (done_of, done) = numbered(commits, |it| message_ids(&it.exchange.changes.done));
    let (cancel_of, cancel_names) = numbered(commits, |it| {
        it.exchange.changes.cancels.iter().map(|name| Some(name.as_bytes())).chain(it.deletes().then_some(None))
    });
    let cancel_targets = Vec::from_iter(cancel_of.iter().map(|at| own[*at as usize - 1]));
    let (failed_of, failures) = numbered(commits, |it| &it.exchange.failures);
    let (failed, errors): (Vec<_>, Vec<_>) = failures.iter().map(|(id, error)| (&id.0[..], error.as_bytes())).unzip();

    let (sent_of, sends) = numbered(commits, Commit::sends);
    let sent = message_ids(sends.iter().map(|(id, _)| id));
    let each = || sends.iter().map(|(_, send)| *send);
    let targets = ids(each().map(|it| &it.to));
    let dues = Vec::from_iter(each().map(|it| it.due.map(ordered)));
    let (alarms, names, bodies) = contents(each().map(|it| &it.content));
    let specs = specs(each().map(|it| &it.spec))?;

    let cursors = Vec::from_iter(commits.iter().map(|it| ordered(it.cursor())));
    let (returned_of, returned) = numbered(commits, |it| message_ids(&it.exchange.returns));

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
            call_newest(caller, ("commit_from", &all), ("commit_messages", all.len() - arguments[4].len())).await?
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
    let times = Vec::from_iter(lookaheads().map(|lookahead| Some(ordered(lookahead?.from.0))));
    let ids = Vec::from_iter(lookaheads().map(|lookahead| Some(&lookahead?.from.1.0[..])));
    let passed_max = LOOKAHEAD_MAX as i64;
    let more: [&dyn Parameter; 4] = [&for_alarms, &times, &ids, &passed_max];
    let all = [arguments, &more].concat();
    let rows = row_queries::commit_with(caller, "commit_looking_ahead", &all, commits, carrying).await?;
    Ok(Sent { rows, has_looked_ahead: true, has_carried: carrying.is_some() })
}

/// Reads the messages of fetches that are repeated or large, up to a count and from a cursor for each.
async fn read_fetched(caller: &Caller<'_>, fetches: Vec<(&Commit, i64, u64)>) -> Result<Vec<Row>> {
    if fetches.is_empty() {
        return Ok(Vec::new());
    }
    let columns = |(it, count, cursor): &(&Commit, _, _)| {
        (ordered(it.save.token), ordered(it.save.number), *count, ordered(*cursor))
    };
    let (tokens, numbers, counts, cursors): (Vec<_>, Vec<_>, Vec<i64>, Vec<_>) = fetches.iter().map(columns).collect();
    let targets = ids(fetches.iter().map(|(it, ..)| &it.save.key));
    call_newest(caller, ("read_fetched_from", &[&targets, &tokens, &numbers, &counts, &cursors]), ("read_fetched", 4))
        .await
}
