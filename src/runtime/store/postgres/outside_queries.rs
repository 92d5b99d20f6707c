//! Messages from outside. Their SQL is in `sql/actors/outside-messages.sql` and `sql/actors/moves-by-kind.sql`.

use bytes::Bytes;
use tokio_postgres::Row;
use tokio_postgres::types::FromSql;

use super::install::Addition;
use super::message_queries::specs;
use super::move_cursors::MoveCursor;
use super::row_queries::{call, call_listing, call_one};
use super::statement::{Caller, Parameter, array, get, ids, malformed};
use crate::proto::store::Answer;
use crate::proto::store::outside_messages::{
    AcceptedKind, Admission, MOVED_BYTES_TARGET, MOVED_MAX, Moved, OutsideRow, Sent,
};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, RowDecoder, ordered};

/// The most new messages whose kinds one move looks at. That takes a few tenths of a second, so no backlog makes a move time out.
const SURVEYED_MAX: i64 = 500_000;

pub(super) async fn accept(caller: &Caller<'_>, accepted: &[AcceptedKind]) -> Result<Answer> {
    let mut kinds = vec![&[][..]];
    let mut requests = vec![&[][..]];
    let mut specs = vec![None];
    for AcceptedKind { spec, requests: names } in accepted {
        for name in names {
            kinds.push(spec.kind.as_str().as_bytes());
            requests.push(name.as_bytes());
            specs.push(Some(columns::spec_column(spec)?));
        }
    }
    call(caller, "accept_requests", &[&kinds, &requests, &specs]).await?;
    Ok(Answer::Done)
}

pub(super) async fn send(caller: &Caller<'_>, rows: &[OutsideRow], admission: &Admission) -> Result<Answer> {
    let kind = if let Admission::Known(kind) = admission { kind.as_bytes() } else { &[] };
    let targets = ids(rows.iter().map(|row| &row.to));
    let specs = specs(rows.iter().map(|row| &row.spec))?;
    let names = Vec::from_iter(rows.iter().map(|row| row.name.as_bytes()));
    let bodies = Vec::from_iter(rows.iter().map(|row| &row.body[..]));
    let keys = Vec::from_iter(rows.iter().map(|row| row.key.as_deref()));
    let digests = Vec::from_iter(rows.iter().map(|row| row.digest.0.cast_signed()));
    let dues = Vec::from_iter(rows.iter().map(|row| row.due.map(ordered)));
    let deadlines = Vec::from_iter(rows.iter().map(|row| row.deadline.map(ordered)));
    let sent = Vec::from_iter(rows.iter().map(|row| row.sent.map(ordered)));
    let needs_opt_in = *admission != Admission::Any;
    let arguments: [&dyn Parameter; 11] =
        [&needs_opt_in, &kind, &targets, &specs, &names, &bodies, &dues, &keys, &digests, &deadlines, &sent];

    let row = call_one(caller, "append_outside", &arguments).await?;
    let results = array(&row, 1, rows.len())?.into_iter().map(|verdict: i64| match verdict {
        1 => Ok(Sent::Done),
        -1 => Ok(Sent::Late),
        -2 => Ok(Sent::NotOptedIn),
        -3 => Ok(Sent::Unknown),
        _ => Err(malformed()),
    });
    Ok(Answer::Sent { now: columns::time(get(&row, 0)?), results: results.collect::<Result<_>>()? })
}

/// Reads an array that is NULL if it is empty.
fn items<'a, T: FromSql<'a>>(row: &'a Row, column: usize) -> Result<std::vec::IntoIter<T>> {
    Ok(get::<Option<Vec<T>>>(row, column)?.unwrap_or_default().into_iter())
}

/// Moves from this process's cursor, and advances that once the move is committed.
async fn move_by_kind(caller: &Caller<'_>, limits: &[&dyn Parameter]) -> Result<Row> {
    let MoveCursor { head, senders, sender_floors, kinds, floors, lasts } =
        caller.schema.move_cursors.get(caller.scope);
    let more: [&dyn Parameter; 7] = [&SURVEYED_MAX, &head, &senders, &sender_floors, &kinds, &floors, &lasts];
    let row = caller.call_one("move_by_kind", &[limits, &more].concat()).await?;
    let cursor = MoveCursor {
        head: get(&row, 7)?,
        senders: get(&row, 8)?,
        sender_floors: get(&row, 9)?,
        kinds: get(&row, 10)?,
        floors: get(&row, 11)?,
        lasts: get(&row, 12)?,
    };
    caller.schema.move_cursors.set(caller.scope, cursor);
    Ok(row)
}

pub(super) async fn move_all(caller: &Caller<'_>, retention: u64) -> Result<Answer> {
    let retention = ordered(retention);
    let limits: [&dyn Parameter; 3] = [&retention, &(MOVED_MAX as i64), &(MOVED_BYTES_TARGET as i64)];
    let oldest_first = async {
        let row = call_one(caller, "move_outside", &limits).await?;
        caller.schema.report_older_moves();
        Ok(row)
    };
    let row = caller.by_addition(Addition::Backlogs, move_by_kind(caller, &limits), oldest_first).await?;

    let repeats = get::<Option<i64>>(&row, 0)?;
    let mut decoder = RowDecoder::default();
    let messages = items(&row, 1)?.zip(items::<Option<&[u8]>>(&row, 2)?).zip(items(&row, 3)?);
    let messages = messages.map(|((to, spec), due)| {
        Ok((columns::key(to)?, spec.and_then(|bytes| decoder.spec(bytes)), columns::time(due)))
    });
    let conflicts =
        items(&row, 4)?.zip(items(&row, 5)?).map(|(to, key)| Ok((columns::key(to)?, Bytes::copy_from_slice(key))));
    Ok(Answer::Moved(Moved {
        now: columns::time(get(&row, 6)?),
        messages: messages.collect::<Result<_>>()?,
        repeats: columns::tries(repeats.unwrap_or(0)) as usize,
        conflicts: conflicts.collect::<Result<_>>()?,
        is_busy: repeats.is_none(),
    }))
}

pub(super) async fn list(caller: &Caller<'_>, after: u64) -> Result<Answer> {
    let rows =
        call_listing(caller, "list_outside", &[&ordered(after), &(MOVED_MAX as i64), &(MOVED_BYTES_TARGET as i64)])
            .await?;
    let mut decoder = RowDecoder::default();
    let listed = |row: &Row| decoder.outside(|at| get(row, at), |at| get(row, at));
    rows.iter().map(listed).collect::<Result<_>>().map(Answer::Outside)
}
