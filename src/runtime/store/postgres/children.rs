//! The operations on durable children. Their SQL is in `sql/children/` and `sql/states/with-kinds.sql`.

use super::errors::classify;
use super::install::{Addition, select};
use super::statement::{Caller, Parameter, array, dots, get, ids, malformed};
use crate::proto::crdt::replica::record_hash;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Change, Difference, Row, Snapshot};
use crate::proto::{Dot, InstanceId};
use crate::runtime::store::columns::{self, ChildColumns, RowDecoder, ordered};

// Reads and snapshots return a row about the scope, and then rows that begin with the columns of a child. These columns follow.
const TOP: usize = 10;
const IS_OVER: usize = 11;
const KINDS: usize = 12;
const CHECKSUM: usize = 11;
const SEEN: usize = 12;

pub(super) async fn read(caller: &Caller<'_>, held: &[(ChildKey, Option<Dot>)]) -> Result<Answer> {
    let (top, differences) = compare(caller, held, false).await?;
    Ok(Answer::Compared { top, differences })
}

pub(super) async fn inspect(caller: &Caller<'_>, held: &[(ChildKey, Option<Dot>)]) -> Result<Answer> {
    let with_kinds = async {
        let (writers, serials) = dots(held.iter().map(|(_, dot)| *dot));
        let rows =
            caller.call("inspect_children", &[&ids(held.iter().map(|(key, _)| key)), &writers, &serials]).await?;
        let kinds = array::<Option<&[u8]>>(rows.first().ok_or_else(malformed)?, KINDS, held.len())?;
        let kinds =
            held.iter().zip(kinds).map(|((key, _), kind)| kind.map(|kind| columns::kind(key, kind)).transpose());
        Ok((compared(&rows)?, kinds.collect::<Result<_>>()?))
    };
    let without_kinds = async { Ok((compare(caller, held, false).await?, vec![None; held.len()])) };
    let ((top, differences), kinds) = caller.by_addition(Addition::Kinds, with_kinds, without_kinds).await?;
    Ok(Answer::Inspected { top, differences, kinds })
}

/// With `all`, this also returns the children that do not differ.
async fn compare(caller: &Caller<'_>, held: &[(ChildKey, Option<Dot>)], all: bool) -> Result<(u64, Vec<Difference>)> {
    let (writers, serials) = dots(held.iter().map(|(_, dot)| *dot));
    let rows = caller.call("read_children", &[&ids(held.iter().map(|(key, _)| key)), &writers, &serials, &all]).await?;
    compared(&rows)
}

fn compared(rows: &[tokio_postgres::Row]) -> Result<(u64, Vec<Difference>)> {
    let (scope, rows) = rows.split_first().ok_or_else(malformed)?;
    let mut decoder = RowDecoder::default();
    let differences = rows.iter().map(|columns| {
        let (key, row) = child(&mut decoder, columns)?;
        Ok(Difference { key, row, is_over: get(columns, IS_OVER)? })
    });
    Ok((top(get(scope, TOP)?)?, differences.collect::<Result<_>>()?))
}

pub(super) async fn write(caller: &Caller<'_>, instance: InstanceId, top: u64, changes: &[Change]) -> Result<Answer> {
    let removed = || changes.iter().flat_map(|change| change.removed.iter().map(|dot| (&change.key, *dot)));
    let removed_ids = ids(removed().map(|(key, _)| key));
    let (removed_writers, removed_serials) = dots(removed().map(|(_, dot)| Some(dot)));

    let column = |of: &dyn Fn(&Change, &Record<Desired>) -> Option<u64>| -> Vec<Option<i64>> {
        changes.iter().map(|change| of(change, change.record.as_ref()?).map(u64::cast_signed)).collect()
    };
    let births = column(&|_, record| Some(record.birth));
    let runs = column(&|_, record| Some(record.value.run.into()));
    let runners = column(&|change, _| change.runs_here.then_some(instance.get()));
    let hashes = column(&|change, record| Some(record_hash(change.key.hash(), record.dot)));
    let ids = ids(changes.iter().map(|change| &change.key));
    let (writers, serials) = dots(changes.iter().map(held));
    let (over_writers, over_serials) = dots(changes.iter().map(|change| change.record.as_ref()?.over));
    let spec =
        |change: &Change| change.record.as_ref().map(|record| columns::spec_column(&record.value.spec)).transpose();
    let specs = changes.iter().map(spec).collect::<Result<Vec<_>>>()?;

    let removals: [&dyn Parameter; 4] = [&ordered(top), &removed_ids, &removed_writers, &removed_serials];
    let rows: [&dyn Parameter; 10] =
        [&ids, &writers, &serials, &births, &over_writers, &over_serials, &runs, &runners, &hashes, &specs];
    let arguments = [&removals[..], &rows].concat();
    let plain = caller.call_one("write_children", &arguments);
    // The two functions differ only for a change that both removes and stores.
    let result = if changes.iter().any(|change| change.record.is_some() && !change.removed.is_empty()) {
        let result =
            caller.by_addition(Addition::Updates, caller.call_one("update_children", &arguments), plain).await?;
        if !caller.schema.has(Addition::Updates) {
            caller.schema.report_older_updates();
        }
        result
    } else {
        plain.await?
    };

    let at = |position: i64| changes.get(usize::try_from(position).ok()?.checked_sub(1)?);
    let differing: Option<Vec<&Change>> = get::<Vec<i64>>(&result, 1)?.into_iter().map(at).collect();
    match &differing.ok_or_else(malformed)?[..] {
        [] => Ok(Answer::Compared { top: self::top(get(&result, 0)?)?, differences: Vec::new() }),
        differing => read_differences(caller, instance, differing).await,
    }
}

/// Reads the rows that a write found to differ, now that it holds no lock. They may have changed since, as they may on the way to the node.
async fn read_differences(caller: &Caller<'_>, instance: InstanceId, changes: &[&Change]) -> Result<Answer> {
    let asked: Vec<_> = changes.iter().map(|change| (change.key.clone(), held(change))).collect();
    let (top, rows) = compare(caller, &asked, true).await?;
    if !rows.iter().map(|difference| &difference.key).eq(changes.iter().map(|change| &change.key)) {
        return Err(malformed());
    }

    let mut differences = Vec::new();
    for (difference, change) in rows.into_iter().zip(changes) {
        let row = &difference.row;
        let is_refused = change.runs_here && row.as_ref().is_some_and(|row| row.runner != Some(instance));
        if row.as_ref().map(|row| row.record.dot) != held(change) || is_refused {
            differences.push(difference);
        }
    }
    Ok(Answer::Compared { top, differences })
}

pub(super) async fn snapshot(caller: &Caller<'_>, unless: Option<u64>) -> Result<Answer> {
    let (answer, is_miscounted) = read_all(caller, unless).await?;
    if is_miscounted {
        caller.call("recount", &[]).await?;
    }
    Ok(answer)
}

/// Also returns whether the scope's checksum is wrong, as it is after an operator has deleted rows.
pub(super) async fn read_all(caller: &Caller<'_>, unless: Option<u64>) -> Result<(Answer, bool)> {
    let result = caller.call("snapshot", &[&unless.map(u64::cast_signed)]).await?;
    let (scope, children) = result.split_first().ok_or_else(malformed)?;
    let top = top(get(scope, TOP)?)?;
    let checksum = get::<i64>(scope, CHECKSUM)?.cast_unsigned();
    let seen = columns::seen(get::<Vec<i64>>(scope, SEEN)?.as_chunks().0.iter().copied())?;
    if unless == Some(checksum) {
        return Ok((Answer::Snapshot(Snapshot { top, seen, rows: None }), false));
    }

    let mut decoder = RowDecoder::default();
    let mut rows = Vec::with_capacity(children.len());
    for columns in children {
        let (key, row) = child(&mut decoder, columns)?;
        rows.push((key, row.ok_or_else(malformed)?));
        // Renewals share this thread.
        tokio::task::coop::consume_budget().await;
    }
    let is_miscounted = columns::checksum(&rows) != checksum;
    Ok((Answer::Snapshot(Snapshot { top, seen, rows: Some(rows) }), is_miscounted))
}

fn held(change: &Change) -> Option<Dot> {
    change.record.as_ref().map(|record| record.dot)
}

fn top(column: i64) -> Result<u64> {
    columns::counter(column, "the logical clock of the scope")
}

fn child(decoder: &mut RowDecoder, columns: &tokio_postgres::Row) -> Result<(ChildKey, Option<Row>)> {
    let key = columns::key(get(columns, 0)?)?;
    let Some(writer) = get(columns, 1)? else { return Ok((key, None)) };
    let child = ChildColumns {
        writer,
        serial: get(columns, 2)?,
        birth: get(columns, 3)?,
        over_writer: get(columns, 4)?,
        over_serial: get(columns, 5)?,
        run: get(columns, 6)?,
        runner: get(columns, 7)?,
        spec: get(columns, 9)?,
    };
    let row = decoder.decode(&key, &child)?;
    if get::<i64>(columns, 8)?.cast_unsigned() != record_hash(key.hash(), row.record.dot) {
        return Err(columns::corrupt_child(&key, "a hash that does not match its id and version"));
    }
    Ok((key, Some(row)))
}

pub(super) async fn scopes(caller: &Caller<'_>) -> Result<Answer> {
    let sql = format!("SELECT name FROM \"{}\".scopes WHERE cluster = $1", caller.schema.name);
    let rows = select(caller.client, &sql, &[caller.scope.cluster.as_bytes().typed()]).await;
    let name = |row| get(row, 0).map(|name| String::from_utf8_lossy(name).into_owned());
    rows.map_err(classify)?.iter().map(name).collect::<Result<_>>().map(Answer::Scopes)
}
