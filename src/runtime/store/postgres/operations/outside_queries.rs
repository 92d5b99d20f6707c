//! Messages from outside. Their SQL is in `sends.sql` and `moves.sql` of `sql/actors/`.
//!
//! An application sends these in its own transactions, which may stay open for long and must not hold a lock that an actor needs. So a
//! sender only appends to the table `outside_messages`. A node later moves the messages to the queues of their receivers, and drops those
//! whose idempotency key is known.

use bytes::Bytes;
use tokio_postgres::Row;

use super::message_queries::specs;
use super::open_senders;
use super::row_queries::call_listing;
use crate::proto::store::Answer;
use crate::proto::store::outside_messages::{
    AcceptedKind, Admission, Checked, MOVED_BYTES_TARGET, MOVED_MAX, MOVED_RECEIVERS_MAX, Moved, OutsideRow, Sent,
};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, OutsideColumns, RowDecoder, ordered};
use crate::runtime::store::postgres::move_cursors::{Backlogs, Surveyed};
use crate::runtime::store::postgres::results::{Column, array, array_or_empty, first, get, malformed};
use crate::runtime::store::postgres::statement::{Caller, Parameter, ids};

/// The most new messages whose kinds one move looks at, and the most numbers among which it searches for those of one kind. Each takes a
/// few tenths of a second. A message behind a larger backlog of another kind waits for a further move.
const SURVEYED_MAX: usize = 500_000;

/// The most statements for one move, while each has searched its ranges of numbers in vain.
const SEARCHES_MAX: usize = 16;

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

/// Checks these scopes of the caller's cluster in one statement. The result is in the order of the names.
pub(super) async fn check(caller: &Caller<'_>, names: &[Box<str>]) -> Result<Vec<Checked>> {
    let cursors = &caller.schema.move_cursors;
    let afters = Vec::from_iter(names.iter().map(|name| cursors.get(&caller.scope.cluster, name).checked_after()));
    let names = Vec::from_iter(names.iter().map(|name| name.as_bytes()));
    let schema = &caller.schema.name;
    let store = caller.store_argument("$1");
    let columns = format!(
        "\"{schema}\".last_outside_number() AS last, \
         ARRAY(SELECT \"{schema}\".check_outside({store},$2,$3,name,after) FROM unnest($5,$6) u (name, after)) AS waiting"
    );
    let rows = caller.select_in_scope(&columns, "", &[&names, &afters]).await?;

    let row = first(&rows)?;
    let last_number = Some(columns::counter(get(row, "last")?, "a number")?);
    let waiting: Vec<bool> = array(row, "waiting", names.len())?;
    Ok(waiting.into_iter().map(|is_waiting| Checked { is_waiting, last_number }).collect())
}

/// Checks the caller's scope.
pub(super) async fn check_own(caller: &Caller<'_>) -> Result<Answer> {
    let mut all = check(caller, std::slice::from_ref(&caller.scope.scope)).await?;
    all.pop().map(Answer::Checked).ok_or_else(malformed)
}

/// Moves the next messages to the queues of their receivers.
pub(super) async fn move_next(caller: &Caller<'_>, retention: u64, count_max: usize) -> Result<Answer> {
    let mut searches = 0;
    loop {
        let (moved, has_more) = move_once(caller, retention, count_max).await?;
        searches += 1;
        // The node takes an empty move for the end of the messages, and would go on only after its next poll.
        if moved.count + moved.repeats > 0 || !has_more || searches == SEARCHES_MAX {
            return Ok(Answer::Moved(moved));
        }
    }
}

/// Also returns whether another move would search where this one has not.
async fn move_once(caller: &Caller<'_>, retention: u64, count_max: usize) -> Result<(Moved, bool)> {
    let cursors = &caller.schema.move_cursors;
    let mut cursor = cursors.get(&caller.scope.cluster, &caller.scope.scope);
    open_senders::list_if_due(caller, &cursor).await?;
    cursors.update(&mut cursor);

    let bytes_target = caller.limit(MOVED_BYTES_TARGET);
    let surveyed_max = caller.limit(SURVEYED_MAX);
    let (xids, sender_floors) = cursor.watched_senders();
    let Backlogs { kinds, floors, lasts } = &cursor.backlogs;
    let groups: [&[&dyn Parameter]; 2] = [
        &[&ordered(retention), &(count_max as i64), &bytes_target, &surveyed_max, &(MOVED_RECEIVERS_MAX as i32)],
        &[&cursor.surveyed_after(), &xids, &sender_floors, &cursor.last, kinds, floors, lasts],
    ];
    let row = caller.call_one("move_next", &groups.concat()).await?;
    let moved = moved(&row)?;
    if moved.is_busy {
        return Ok((moved, false));
    }
    let last: i64 = get(&row, "_last")?;
    if last < cursor.last {
        cursors.clear();
        return Ok((moved, true));
    }

    // The cursor advances only now that the move is committed. After a rollback, it would have passed messages that are still there.
    cursor.advance(surveyed(&row)?);
    let has_more = cursor.has_backlog();
    cursors.set(caller.scope, cursor);
    Ok((moved, has_more))
}

fn surveyed(row: &Row) -> Result<Surveyed> {
    Ok(Surveyed {
        last: get(row, "_last")?,
        reached: get(row, "_reached")?,
        ended: get(row, "_ended")?,
        backlogs: Backlogs { kinds: get(row, "_kinds")?, floors: get(row, "_floors")?, lasts: get(row, "_lasts")? },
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
