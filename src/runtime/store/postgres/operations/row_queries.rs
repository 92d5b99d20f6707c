//! The rows of actors and the keys of requests. Their SQL is in `rows.sql` and `operators.sql` of `sql/actors/`.
//!
//! Rows and keys must be written in the transaction of their actor's commit, but the functions for commits do not know them, and released
//! SQL never changes. So the statement selects further functions from the result of the commit function. Each gets the verdicts, and writes
//! only for the commits that are new.

use bytes::Bytes;
use tokio_postgres::Row;

use super::carried::Carrying;
use super::keys::Deletions;
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{Commit, TIME_MAX, micros};
use crate::proto::store::request_keys::{Digest, EXPIRY_MARGIN, KeyRow, RecordedCall, RequestKey};
use crate::proto::store::rows::{
    Found, ListedRow, PAGE_BYTES_TARGET, Query, RowChanges, RowPosition, RowRead, SWEPT_MAX, Swept, TableChanges,
};
use crate::proto::store::transactions::Result;
use crate::proto::store::{ANSWER_BYTES_TARGET, Answer, LISTED_MAX, Scale};
use crate::runtime::store::columns::{self, KeyColumns, ordered};
use crate::runtime::store::postgres::install::may_have_actor_data;
use crate::runtime::store::postgres::results::{Column, count, first, get, malformed};
use crate::runtime::store::postgres::statement::{
    BUSY, COMMON_ARGUMENTS, Caller, Parameter, SUPERSEDED, ids, numbered,
};

/// Calls a function that lists rows, keys or messages from outside. A tool's role without the right to it gets an error only if there may
/// be something to list, so that a backup keeps working with the rights that it had before these tables were added.
pub(super) async fn call_listing(
    caller: &Caller<'_>,
    function: &str,
    arguments: &[&dyn Parameter],
) -> Result<Vec<Row>> {
    // In a snapshot this query fails, because the refusal has aborted the transaction. The refusal is right then: a snapshot has asked
    // the same at its start, and gets here only if the tables are in use.
    let is_unused = async || may_have_actor_data(caller.client, &caller.schema.name).await == Ok(false);
    match caller.call(function, arguments).await {
        Err(StoreError::Permission(_)) if is_unused().await => Ok(Vec::new()),
        result => result,
    }
}

/// Whether any commit changes rows or keys.
fn has_any(commits: &[Commit]) -> bool {
    commits.iter().any(|commit| changes(commit).is_some())
}

fn changes(commit: &Commit) -> Option<&RowChanges> {
    commit.exchange.changes.rows.as_deref()
}

/// The arguments of `delete_row_ranges` and `write_rows` for a batch. Commits and tables are referred to by their position, from 1.
#[derive(Default)]
struct RowColumns<'a> {
    // The ranges to delete.
    range_of: Vec<i64>,
    range_names: Vec<&'a str>,
    range_froms: Vec<&'a [u8]>,
    range_tos: Vec<&'a [u8]>,
    // The tables to drop. `None` stands for all tables of the actor.
    drop_of: Vec<i64>,
    drop_names: Vec<Option<&'a str>>,
    // The tables that have rows to write.
    table_of: Vec<i64>,
    names: Vec<&'a str>,
    kinds: Vec<String>,
    actors: Vec<String>,
    // The rows to write.
    row_tables: Vec<i64>,
    keys: Vec<&'a [u8]>,
    json_keys: Vec<String>,
    values: Vec<Option<&'a str>>,
    // The calls to record.
    call_of: Vec<i64>,
    call_keys: Vec<&'a [u8]>,
    digests: Vec<i64>,
    replies: Vec<&'a [u8]>,
    retentions: Vec<i64>,
}

impl<'a> RowColumns<'a> {
    fn of(commits: &'a [Commit]) -> Result<Self> {
        let mut rows = RowColumns::default();
        for (position, commit) in (1..).zip(commits) {
            let Some(changes) = changes(commit) else { continue };
            rows.add_ranges(position, changes);
            rows.add_drops(position, changes);
            rows.add_writes(position, &commit.save.key, changes)?;
            rows.add_calls(position, changes);
        }
        Ok(rows)
    }

    fn add_ranges(&mut self, commit: i64, changes: &'a RowChanges) {
        for (name, table) in &changes.tables {
            for range in &table.emptied {
                self.range_of.push(commit);
                self.range_names.push(name);
                self.range_froms.push(&range.from);
                self.range_tos.push(&range.to);
            }
        }
    }

    fn add_drops(&mut self, commit: i64, changes: &'a RowChanges) {
        for (name, table) in &changes.tables {
            if table.clears {
                self.drop_of.push(commit);
                self.drop_names.push(Some(name));
            }
        }
        if changes.drops_all {
            self.drop_of.push(commit);
            self.drop_names.push(None);
        }
    }

    fn add_writes(&mut self, commit: i64, of: &ChildKey, changes: &'a RowChanges) -> Result<()> {
        for (name, table) in &changes.tables {
            let writes = writes_beyond_ranges(table);
            if writes.is_empty() {
                continue;
            }
            let (kind, actor) = columns::kind_and_actor(of, &changes.kind);
            self.table_of.push(commit);
            self.names.push(name);
            self.kinds.push(kind);
            self.actors.push(actor);

            let table_position = self.names.len() as i64;
            for (key, value) in writes {
                self.row_tables.push(table_position);
                self.keys.push(key);
                self.json_keys.push(columns::json_key(key)?);
                self.values.push(value.as_deref().map(columns::json_value).transpose()?);
            }
        }
        Ok(())
    }

    fn add_calls(&mut self, commit: i64, changes: &'a RowChanges) {
        for (key, call) in &changes.calls {
            self.call_of.push(commit);
            self.call_keys.push(&key.0);
            self.digests.push(call.digest.0.cast_signed());
            self.replies.push(&call.reply);
            self.retentions.push(ordered(changes.retention_of(key)));
        }
    }
}

/// Returns the writes to a table, except for the deletes that the deletion of its emptied ranges covers.
fn writes_beyond_ranges(table: &TableChanges) -> Vec<(&Bytes, &Option<Bytes>)> {
    let mut ranges = Vec::from_iter(&table.emptied);
    ranges.sort_unstable_by_key(|range| &range.from);
    let mut ranges = ranges.into_iter().peekable();
    let mut writes = Vec::new();
    // Keys rise, so each is in a range if it is below the highest end of those that begin at or before it.
    let mut covered_below: &[u8] = &[];
    for (key, value) in &table.rows {
        while let Some(range) = ranges.next_if(|range| range.from <= *key) {
            covered_below = covered_below.max(&range.to);
        }
        if value.is_some() || &key[..] >= covered_below {
            writes.push((key, value));
        }
    }
    writes
}

/// Calls a function for commits, and writes their rows in the same statement. With `carrying`, it calls `carry_messages` too.
pub(super) async fn commit_with(
    caller: &Caller<'_>,
    function: &str,
    arguments: &[&dyn Parameter],
    commits: &[Commit],
    carrying: Option<&Carrying<'_>>,
) -> Result<Vec<Row>> {
    let mut select = Select::new(caller, function, arguments);
    if !has_any(commits) {
        select.add_carrying(carrying);
        return select.run().await;
    }

    // The view `actor_rows` shows these names as text.
    let labels = Vec::from([&caller.scope.cluster, &caller.scope.scope].map(|name| columns::shown(name.as_bytes())));
    let rows = RowColumns::of(commits)?;
    let more: [&[&dyn Parameter]; 3] = [
        &[&labels, &rows.drop_of, &rows.drop_names, &rows.table_of, &rows.names, &rows.kinds, &rows.actors],
        &[&rows.row_tables, &rows.keys, &rows.json_keys, &rows.values],
        &[&rows.call_of, &rows.call_keys, &rows.digests, &rows.replies, &rows.retentions],
    ];
    // $3 and $4 are the cluster and the scope. $5 to $7 are the ids, tokens and numbers, with which every function for commits begins.
    if !rows.range_of.is_empty() {
        let ranges: [&dyn Parameter; 4] = [&rows.range_of, &rows.range_names, &rows.range_froms, &rows.range_tos];
        select.add("delete_row_ranges", "_verdicts,$3,$4,$5", &ranges);
    }
    select.add("write_rows", "_now,_verdicts,$3,$4,$5,$6,$7", &more.concat());

    let deletions = Deletions::of(commits);
    if !deletions.of.is_empty() {
        let of_keys: [&dyn Parameter; 5] =
            [&deletions.of, &deletions.tags, &deletions.requests, &rows.call_of, &rows.call_keys];
        select.add("delete_keys_of_commits", "_verdicts,$3,$4,$5", &of_keys);
    }

    let (erasing, _) = numbered(commits, |commit| commit.erases().then_some(()));
    if !erasing.is_empty() {
        select.add_erasing(&erasing);
    }

    select.add_carrying(carrying);
    select.run().await
}

/// A statement that calls a function for commits, and then others with its result.
///
/// Each must run once, although the result has a row for each fetched message. Only the first row has verdicts, and the other functions
/// are STRICT, so PostgreSQL skips them for the rows in which those are NULL.
struct Select<'a> {
    caller: &'a Caller<'a>,
    function: &'a str,
    arguments: &'a [&'a dyn Parameter],
    columns: String,
    more: Vec<&'a dyn Parameter>,
}

impl<'a> Select<'a> {
    fn new(caller: &'a Caller<'a>, function: &'a str, arguments: &'a [&'a dyn Parameter]) -> Self {
        Select { caller, function, arguments, columns: "*".into(), more: Vec::new() }
    }

    /// Adds a function, whose arguments are those in the SQL `leading` and then `more`. Its column has the name of the function.
    fn add(&mut self, function: &str, leading: &str, more: &[&'a dyn Parameter]) {
        self.columns += &format!(", \"{}\".{function}({leading}", self.caller.schema.name);
        for parameter in more {
            self.more.push(*parameter);
            self.columns += &format!(",${}", COMMON_ARGUMENTS + self.arguments.len() + self.more.len());
        }
        self.columns.push(')');
    }

    /// Deletes the messages that these commits' actors have sent to themselves, which would bring an erased actor back (O11).
    ///
    /// No function of the schema finds those. They have a bit set in their id, whose first four bytes are the scope.
    fn add_erasing(&mut self, positions: &'a dyn Parameter) {
        self.more.push(positions);
        let positions = COMMON_ARGUMENTS + self.arguments.len() + self.more.len();
        let schema = format!("\"{}\"", self.caller.schema.name);
        let own = format!(
            "SELECT substr(m.id, 5) FROM unnest(${positions}) u (of), LATERAL (SELECT id FROM {schema}.durable_messages \
             WHERE scope = (SELECT id FROM {schema}.scopes WHERE cluster = $3 AND name = $4) AND target = ($5)[u.of] AND next_at >= 0 \
             AND alarm IS NULL AND get_byte(id, 20) >> 6 = 1 OFFSET 0) m WHERE _verdicts[u.of] = 1"
        );
        self.columns += &format!(
            ", CASE WHEN _verdicts IS NOT NULL THEN {schema}.delete_messages($1, $2, $3, $4, ARRAY({own})) END"
        );
    }

    fn add_carrying(&mut self, carrying: Option<&'a Carrying<'a>>) {
        if let Some(carrying) = carrying {
            self.add("carry_messages", "_now,_verdicts,$3,$4", &carrying.arguments());
        }
    }

    async fn run(&self) -> Result<Vec<Row>> {
        self.caller.select(&self.columns, self.function, self.arguments, &self.more).await
    }
}

pub(super) async fn read(caller: &Caller<'_>, reads: &[RowRead]) -> Result<Answer> {
    let (tokens, confirmed): (Vec<_>, Vec<_>) =
        reads.iter().map(|read| (ordered(read.token), ordered(read.confirmed))).unzip();
    // A read without a table asks for a recorded call, whose key takes the place of the start of the range.
    let queries = reads.iter().map(|read| match &read.query {
        Query::Call(key) => (None, &key.0[..], &[][..], false, 0),
        Query::Rows { table, range, count_max, .. } => {
            (Some(&**table), &range.from[..], &range.to[..], range.is_reversed, *count_max as i64)
        }
    });
    let (tables, froms, tos, reversed, counts): (Vec<_>, Vec<_>, Vec<_>, Vec<_>, Vec<i64>) = queries.collect();
    let with_values =
        Vec::from_iter(reads.iter().map(|read| matches!(read.query, Query::Rows { has_values: true, .. })));
    let ids = ids(reads.iter().map(|read| &read.key));
    let page = PAGE_BYTES_TARGET as i64;
    let answer = ANSWER_BYTES_TARGET as i64;
    let arguments: [&dyn Parameter; 11] =
        [&ids, &tokens, &confirmed, &tables, &froms, &tos, &reversed, &counts, &with_values, &page, &answer];

    let rows = caller.call("read_rows_or_keys", &arguments).await?;
    if rows.len() != reads.len() {
        return Err(malformed());
    }
    let reader = FoundReader::new(&rows)?;
    let mut found = Vec::with_capacity(reads.len());
    for (read, row) in reads.iter().zip(&rows) {
        found.push(reader.read(&read.query, row)?);
    }
    Ok(Answer::Found(found))
}

/// Decodes the result of `read_rows_or_keys`, which has a row for each read.
struct FoundReader {
    verdict: Column,
    keys: Column,
    values: Column,
    digest: Column,
    reply: Column,
}

impl FoundReader {
    fn new(rows: &[Row]) -> Result<FoundReader> {
        Ok(FoundReader {
            verdict: Column::find(rows, "_verdict")?,
            keys: Column::find(rows, "_keys")?,
            values: Column::find(rows, "_values")?,
            digest: Column::find(rows, "_digest")?,
            reply: Column::find(rows, "_reply")?,
        })
    }

    /// Returns `None` if the run is superseded.
    fn read(&self, query: &Query, row: &Row) -> Result<Option<Found>> {
        let found = match (self.verdict.get(row)?, query) {
            (SUPERSEDED, _) => return Ok(None),
            // The answer had no room for this read. An empty page with more to come makes the run ask again.
            (BUSY, _) => Found::Rows { rows: Vec::new(), has_more: true },
            (_, Query::Call(_)) => match (self.digest.get(row)?, self.reply.get(row)?) {
                (Some(digest), Some(reply)) => Found::Call(Some(recorded(digest, reply))),
                _ => Found::Call(None),
            },
            (_, Query::Rows { count_max, .. }) => {
                let keys = self.keys.get::<Option<Vec<&[u8]>>>(row)?.unwrap_or_default();
                let values = self.values.get::<Option<Vec<&str>>>(row)?.unwrap_or_default();
                let mut rows = Vec::with_capacity(keys.len());
                for (at, key) in keys.into_iter().enumerate() {
                    // A read of keys returns no values.
                    let value = values.get(at).copied().unwrap_or_default();
                    rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value.as_bytes())));
                }
                Found::page(rows, *count_max)
            }
        };
        Ok(Some(found))
    }
}

fn recorded(digest: i64, reply: &[u8]) -> RecordedCall {
    RecordedCall { digest: Digest(digest.cast_unsigned()), reply: Bytes::copy_from_slice(reply) }
}

pub(super) async fn sweep(caller: &Caller<'_>, scans: bool) -> Result<Answer> {
    let count_max = caller.limit(SWEPT_MAX);
    // Before it removes a key, a sweep reads all messages that wait to be moved, whatever its limit is. So after a timeout, the keys stay
    // until that backlog is small. With the longest margin, the function `sweep` removes only rows.
    let keeps_keys = caller.scale != Scale::WHOLE && has_unmoved(caller, count_max).await?;
    let (function, margin) =
        if keeps_keys { ("sweep", TIME_MAX) } else { ("sweep_sparing_repeats", micros(EXPIRY_MARGIN)) };
    let row = caller.call_one(function, &[&scans, &count_max, &ordered(margin)]).await?;
    Ok(Answer::Swept(Swept { has_more: get(&row, "_has_more")?, is_needed: get(&row, "_is_needed")? }))
}

/// Whether at least this many messages from outside wait to be moved.
async fn has_unmoved(caller: &Caller<'_>, count: i64) -> Result<bool> {
    let joined = format!(", \"{}\".count_outside(enter, $5)", caller.schema.name);
    let rows = caller.select_in_scope("_count = $5 AS is_reached", &joined, &[&count]).await?;
    get(first(&rows)?, "is_reached")
}

pub(super) async fn list_ids(caller: &Caller<'_>, after: &[u8], before: &[u8]) -> Result<Answer> {
    let rows = caller.call_as("id", "list_ids", &[&after, &before, &(LISTED_MAX as i64)]).await?;
    let id = Column::find(&rows, "id")?;
    let mut keys = Vec::with_capacity(rows.len());
    for row in &rows {
        keys.push(columns::key(id.get(row)?)?);
    }
    Ok(Answer::Ids(keys))
}

pub(super) async fn list(
    caller: &Caller<'_>,
    of: Option<&ChildKey>,
    after: Option<&RowPosition>,
    count_max: usize,
) -> Result<Answer> {
    // To the function, an empty id means all actors.
    let of = of.map_or(&[][..], |of| of.id().as_bytes());
    let (id, table, key) =
        after.map_or((of, "", &[][..]), |after| (after.of.id().as_bytes(), &after.table, &after.key));
    let arguments: [&dyn Parameter; 6] = [&of, &id, &table, &key, &(count_max as i64), &(ANSWER_BYTES_TARGET as i64)];
    let rows = call_listing(caller, "list_rows", &arguments).await?;
    let owner = Column::find(&rows, "_owner")?;
    let kind = Column::find(&rows, "_kind")?;
    let table = Column::find(&rows, "_table")?;
    let key = Column::find(&rows, "_key")?;
    let value = Column::find(&rows, "_value")?;

    let mut listed = Vec::with_capacity(rows.len());
    for row in &rows {
        let position = RowPosition {
            of: columns::key(owner.get(row)?)?,
            table: table.get::<&str>(row)?.into(),
            key: Bytes::copy_from_slice(key.get(row)?),
        };
        listed.push(ListedRow {
            position,
            kind: kind.get::<&str>(row)?.into(),
            value: value.get::<String>(row)?.into(),
        });
    }
    Ok(Answer::Rows(listed))
}

pub(super) async fn list_keys(caller: &Caller<'_>, after: Option<&(ChildKey, RequestKey)>) -> Result<Answer> {
    let (id, key) = after.map_or((&[][..], &[][..]), |(to, key)| (to.id().as_bytes(), &key.0));
    let rows =
        call_listing(caller, "list_keys", &[&id, &key, &(LISTED_MAX as i64), &(ANSWER_BYTES_TARGET as i64)]).await?;
    let target = Column::find(&rows, "target")?;
    let key = Column::find(&rows, "key")?;
    let digest = Column::find(&rows, "digest")?;
    let reply = Column::find(&rows, "reply")?;
    let expires = Column::find(&rows, "expires")?;

    let mut keys = Vec::with_capacity(rows.len());
    for row in &rows {
        let columns = KeyColumns {
            target: target.get(row)?,
            key: key.get(row)?,
            digest: digest.get(row)?,
            reply: reply.get(row)?,
            expires: expires.get(row)?,
        };
        keys.push(columns.decode()?);
    }
    Ok(Answer::Keys(keys))
}

pub(super) async fn put_keys(caller: &Caller<'_>, rows: &[KeyRow]) -> Result<Answer> {
    let targets = ids(rows.iter().map(|row| &row.to));
    let keys = Vec::from_iter(rows.iter().map(|row| &row.key.0[..]));
    let digests = Vec::from_iter(rows.iter().map(|row| row.call.digest.0.cast_signed()));
    let replies = Vec::from_iter(rows.iter().map(|row| &row.call.reply[..]));
    let expires = Vec::from_iter(rows.iter().map(|row| ordered(row.expires)));
    let row = caller.call_one("put_keys", &[&targets, &keys, &digests, &replies, &expires]).await?;
    Ok(Answer::Edited(count(&row, "_count")?))
}
