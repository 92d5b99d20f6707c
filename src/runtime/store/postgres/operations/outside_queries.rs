//! Messages from outside. Their SQL is in `outside-messages.sql`, `moves-by-kind.sql` and `large-moves.sql` of `sql/actors/`.
//!
//! An application sends these in its own transactions, which may stay open for long and must not hold a lock that an actor needs. So a
//! sender only appends to the table `outside_messages`. A node later moves the messages to the queues of their receivers, and drops those
//! whose idempotency key is known.

use bytes::Bytes;
use tokio_postgres::Row;

use super::message_queries::specs;
use super::row_queries::call_listing;
use crate::proto::store::Answer;
use crate::proto::store::outside_messages::{
    AcceptedKind, Admission, MOVED_BYTES_TARGET, MOVED_MAX, MOVED_RECEIVERS_MAX, Moved, OutsideRow, Sent,
};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, OutsideColumns, RowDecoder, ordered};
use crate::runtime::store::postgres::move_cursors::MoveCursor;
use crate::runtime::store::postgres::results::{Column, array, array_or_empty, get, malformed};
use crate::runtime::store::postgres::statement::{Caller, Parameter, ids};

/// The most new messages whose kinds one move looks at. That takes a few tenths of a second, so no backlog makes a move time out.
const SURVEYED_MAX: i64 = 500_000;

/// Records which requests senders may send to this scope, and the spec that starts each receiver.
pub(super) async fn accept(caller: &Caller<'_>, accepted: &[AcceptedKind]) -> Result<Answer> {
    // The first row has two empty names, and says that the scope itself has opted in.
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
    caller.call("accept_requests", &[&kinds, &requests, &specs]).await?;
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

    let row = caller.call_one("append_outside", &arguments).await?;
    let verdicts: Vec<i64> = array(&row, "_verdicts", rows.len())?;
    let results = verdicts.into_iter().map(|verdict| match verdict {
        1 => Ok(Sent::Done),
        -1 => Ok(Sent::Late),
        -2 => Ok(Sent::NotOptedIn),
        -3 => Ok(Sent::Unknown),
        _ => Err(malformed()),
    });
    Ok(Answer::Sent { now: columns::time(get(&row, "_now")?), results: results.collect::<Result<_>>()? })
}

pub(super) async fn check(caller: &Caller<'_>) -> Result<Answer> {
    let after = caller.schema.move_cursors.get(caller.scope).checked_after();
    let row = caller.call_one("check_outside", &[&after]).await?;
    Ok(Answer::Checked(get(&row, "_is_waiting")?))
}

/// Moves the next messages to the queues of their receivers.
pub(super) async fn move_all(caller: &Caller<'_>, retention: u64, count_max: usize) -> Result<Answer> {
    let retention = ordered(retention);
    let MoveCursor { head, senders, sender_floors, kinds, floors, lasts } =
        caller.schema.move_cursors.get(caller.scope);
    let limits: [&dyn Parameter; 5] =
        [&retention, &(count_max as i64), &(MOVED_BYTES_TARGET as i64), &SURVEYED_MAX, &(MOVED_RECEIVERS_MAX as i32)];
    let cursor: [&dyn Parameter; 6] = [&head, &senders, &sender_floors, &kinds, &floors, &lasts];
    let arguments = [&limits[..], &cursor].concat();
    let row = caller.call_one("move_many", &arguments).await?;

    // The cursor advances only now that the move is committed. After a rollback, it would have passed messages that are still there.
    caller.schema.move_cursors.set(caller.scope, next_cursor(&row)?);
    moved(&row).map(Answer::Moved)
}

fn next_cursor(row: &Row) -> Result<MoveCursor> {
    Ok(MoveCursor {
        head: get(row, "_head")?,
        senders: get(row, "_senders")?,
        sender_floors: get(row, "_sender_floors")?,
        kinds: get(row, "_kinds")?,
        floors: get(row, "_floors")?,
        lasts: get(row, "_lasts")?,
    })
}

fn moved(row: &Row) -> Result<Moved> {
    let targets: Vec<&[u8]> = array_or_empty(row, "_targets")?;
    let specs: Vec<Option<&[u8]>> = array_or_empty(row, "_specs")?;
    let dues: Vec<i64> = array_or_empty(row, "_dues")?;
    let mut decoder = RowDecoder::default();
    let mut receivers = Vec::with_capacity(targets.len());
    for ((to, spec), due) in targets.into_iter().zip(specs).zip(dues) {
        let spec = spec.and_then(|bytes| decoder.spec(bytes));
        receivers.push((columns::key(to)?, spec, columns::time(due)));
    }

    // These were dropped for a key that was first used with another request or body.
    let other_targets: Vec<&[u8]> = array_or_empty(row, "_other_targets")?;
    let other_keys: Vec<&[u8]> = array_or_empty(row, "_other_keys")?;
    let mut conflicts = Vec::new();
    for (to, key) in other_targets.into_iter().zip(other_keys) {
        conflicts.push((columns::key(to)?, Bytes::copy_from_slice(key)));
    }

    // It is NULL if another node is moving. Only one does at a time, so that messages keep their order.
    let repeats: Option<i64> = get(row, "_repeats")?;
    let count: Option<i64> = get(row, "_count")?;
    let others_due: Option<i64> = get(row, "_others_due")?;
    let conflicts_left_out: Option<i64> = get(row, "_conflicts_left_out")?;
    Ok(Moved {
        now: columns::time(get(row, "_now")?),
        count: columns::tries(count.unwrap_or(0)) as usize,
        receivers,
        others_due: others_due.map(columns::time),
        repeats: columns::tries(repeats.unwrap_or(0)) as usize,
        conflicts,
        conflicts_left_out: columns::tries(conflicts_left_out.unwrap_or(0)) as usize,
        is_busy: repeats.is_none(),
    })
}

pub(super) async fn list(caller: &Caller<'_>, after: u64) -> Result<Answer> {
    let arguments: [&dyn Parameter; 3] = [&ordered(after), &(MOVED_MAX as i64), &(MOVED_BYTES_TARGET as i64)];
    let rows = call_listing(caller, "list_outside", &arguments).await?;
    let number = Column::find(&rows, "number")?;
    let target = Column::find(&rows, "target")?;
    let spec = Column::find(&rows, "spec")?;
    let name = Column::find(&rows, "name")?;
    let body = Column::find(&rows, "body")?;
    let due = Column::find(&rows, "due")?;
    let key = Column::find(&rows, "key")?;
    let digest = Column::find(&rows, "digest")?;
    let deadline = Column::find(&rows, "deadline")?;
    let sent = Column::find(&rows, "sent")?;

    let mut decoder = RowDecoder::default();
    let mut messages = Vec::with_capacity(rows.len());
    for row in &rows {
        let columns = OutsideColumns {
            number: number.get(row)?,
            target: target.get(row)?,
            spec: spec.get(row)?,
            name: name.get(row)?,
            body: body.get(row)?,
            due: due.get(row)?,
            key: key.get(row)?,
            digest: digest.get(row)?,
            deadline: deadline.get(row)?,
            sent: sent.get(row)?,
        };
        messages.push(decoder.outside(&columns)?);
    }
    Ok(Answer::Outside(messages))
}
