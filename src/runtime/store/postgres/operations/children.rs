//! The operations on durable children. Their SQL is in `sql/children/`.
//!
//! The store is one more replica of the children's records, and decides no conflict between versions. A node says which version of each
//! child it holds, and the answer has only the rows that differ, for the node to merge. The result of a read or a snapshot begins with a
//! row about the scope, and has one row for each child after that.

use crate::proto::crdt::replica::record_hash;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Change, Difference, Row, Snapshot};
use crate::proto::{Dot, InstanceId};
use crate::runtime::store::columns::{self, ChildColumns, RowDecoder, ordered};
use crate::runtime::store::postgres::errors::classify;
use crate::runtime::store::postgres::install::select;
use crate::runtime::store::postgres::results::{Column, array, first, get, malformed};
use crate::runtime::store::postgres::statement::{Caller, Parameter, dots, ids};

pub(in crate::runtime::store::postgres) async fn read(
    caller: &Caller<'_>,
    held: &[(ChildKey, Option<Dot>)],
) -> Result<Answer> {
    let (top, differences) = compare(caller, held, false).await?;
    Ok(Answer::Compared { top, differences })
}

pub(in crate::runtime::store::postgres) async fn inspect(
    caller: &Caller<'_>,
    held: &[(ChildKey, Option<Dot>)],
) -> Result<Answer> {
    let ids = ids(held.iter().map(|(key, _)| key));
    let (writers, serials) = dots(held.iter().map(|(_, dot)| *dot));
    let rows = caller.call("inspect_children", &[&ids, &writers, &serials]).await?;

    let stored = array::<Option<&[u8]>>(first(&rows)?, "kinds", held.len())?;
    let mut kinds = Vec::with_capacity(held.len());
    for ((key, _), kind) in held.iter().zip(stored) {
        kinds.push(kind.map(|kind| columns::kind(key, kind)).transpose()?);
    }
    let (top, differences) = compared(&rows)?;
    Ok(Answer::Inspected { top, differences, kinds })
}

/// Returns the scope's logical clock, and the children whose rows differ from `held`. With `all`, it also returns those that do not.
async fn compare(caller: &Caller<'_>, held: &[(ChildKey, Option<Dot>)], all: bool) -> Result<(u64, Vec<Difference>)> {
    let (writers, serials) = dots(held.iter().map(|(_, dot)| *dot));
    let rows = caller.call("read_children", &[&ids(held.iter().map(|(key, _)| key)), &writers, &serials, &all]).await?;
    compared(&rows)
}

fn compared(rows: &[tokio_postgres::Row]) -> Result<(u64, Vec<Difference>)> {
    let (scope, rows) = rows.split_first().ok_or_else(malformed)?;
    let mut reader = ChildReader::new(rows)?;
    let is_over = Column::find(rows, "is_over")?;
    let mut differences = Vec::with_capacity(rows.len());
    for columns in rows {
        let (key, row) = reader.read(columns)?;
        differences.push(Difference { key, row, is_over: is_over.get(columns)? });
    }
    Ok((top(get(scope, "top")?)?, differences))
}

pub(in crate::runtime::store::postgres) async fn write(
    caller: &Caller<'_>,
    instance: InstanceId,
    top: u64,
    changes: &[Change],
) -> Result<Answer> {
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
    let has_updates = changes.iter().any(|change| change.record.is_some() && !change.removed.is_empty());
    // The two functions differ only for an update, which removes one version of a child and stores another.
    let function = if has_updates { "update_children" } else { "write_children" };
    let result = caller.call_one(function, &arguments).await?;

    // The function returns only positions, from 1. A large result would keep the scope locked for as long as the client does not read it.
    let mut differing = Vec::new();
    for position in get::<Vec<i64>>(&result, "_differing")? {
        let at = usize::try_from(position.saturating_sub(1)).map_err(|_| malformed())?;
        differing.push(changes.get(at).ok_or_else(malformed)?);
    }
    if differing.is_empty() {
        return Ok(Answer::Compared { top: self::top(get(&result, "_new_top")?)?, differences: Vec::new() });
    }
    read_differences(caller, instance, &differing).await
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
        // The version may be the same, but the store has not recorded this node as the one that runs it (D4).
        let is_refused = change.runs_here && row.as_ref().is_some_and(|row| row.runner != Some(instance));
        if row.as_ref().map(|row| row.record.dot) != held(change) || is_refused {
            differences.push(difference);
        }
    }
    Ok(Answer::Compared { top, differences })
}

pub(in crate::runtime::store::postgres) async fn snapshot(caller: &Caller<'_>, unless: Option<u64>) -> Result<Answer> {
    let (answer, is_miscounted) = read_all(caller, unless).await?;
    // Nodes compare the checksum with their own, and would keep asking for snapshots while it is wrong (D5).
    if is_miscounted {
        caller.call("recount", &[]).await?;
    }
    Ok(answer)
}

/// Also returns whether the scope's checksum is wrong, as it is after an operator has deleted rows.
pub(in crate::runtime::store::postgres) async fn read_all(
    caller: &Caller<'_>,
    unless: Option<u64>,
) -> Result<(Answer, bool)> {
    let result = caller.call("snapshot", &[&unless.map(u64::cast_signed)]).await?;
    let (scope, children) = result.split_first().ok_or_else(malformed)?;
    let top = top(get(scope, "top")?)?;
    let checksum = get::<i64>(scope, "checksum")?.cast_unsigned();
    // Each range is three numbers: a writer, and its first and last serial number.
    let seen: Vec<i64> = get(scope, "seen")?;
    let (ranges, _) = seen.as_chunks();
    let seen = columns::seen(ranges.iter().copied())?;
    if unless == Some(checksum) {
        return Ok((Answer::Snapshot(Snapshot { top, seen, rows: None }), false));
    }

    let mut reader = ChildReader::new(children)?;
    let mut rows = Vec::with_capacity(children.len());
    for columns in children {
        let (key, row) = reader.read(columns)?;
        rows.push((key, row.ok_or_else(malformed)?));
        // Renewals share this thread. Without a yield, decoding a large scope would delay them.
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

/// Decodes the children in one result.
struct ChildReader {
    decoder: RowDecoder,
    id: Column,
    writer: Column,
    serial: Column,
    birth: Column,
    over_writer: Column,
    over_serial: Column,
    run: Column,
    runner: Column,
    hash: Column,
    spec: Column,
}

impl ChildReader {
    fn new(rows: &[tokio_postgres::Row]) -> Result<ChildReader> {
        Ok(ChildReader {
            decoder: RowDecoder::default(),
            id: Column::find(rows, "id")?,
            writer: Column::find(rows, "writer")?,
            serial: Column::find(rows, "serial")?,
            birth: Column::find(rows, "birth")?,
            over_writer: Column::find(rows, "over_writer")?,
            over_serial: Column::find(rows, "over_serial")?,
            run: Column::find(rows, "run")?,
            runner: Column::find(rows, "runner")?,
            hash: Column::find(rows, "hash")?,
            spec: Column::find(rows, "spec")?,
        })
    }

    /// Returns a child's key, and its row if the store has one.
    fn read(&mut self, columns: &tokio_postgres::Row) -> Result<(ChildKey, Option<Row>)> {
        let key = columns::key(self.id.get(columns)?)?;
        let Some(writer) = self.writer.get(columns)? else { return Ok((key, None)) };
        let child = ChildColumns {
            writer,
            serial: self.serial.get(columns)?,
            birth: self.birth.get(columns)?,
            over_writer: self.over_writer.get(columns)?,
            over_serial: self.over_serial.get(columns)?,
            run: self.run.get(columns)?,
            runner: self.runner.get(columns)?,
            spec: self.spec.get(columns)?,
        };
        let row = self.decoder.decode(&key, &child)?;
        // The scope's checksum is the sum of these hashes, so with a wrong one it could never equal that of the nodes.
        if self.hash.get::<i64>(columns)?.cast_unsigned() != record_hash(key.hash(), row.record.dot) {
            return Err(columns::corrupt_child(&key, "a hash that does not match its id and version"));
        }
        Ok((key, Some(row)))
    }
}

pub(in crate::runtime::store::postgres) async fn scopes(caller: &Caller<'_>) -> Result<Answer> {
    let sql = format!("SELECT name FROM \"{}\".scopes WHERE cluster = $1", caller.schema.name);
    let rows = select(caller.client, &sql, &[caller.scope.cluster.as_bytes().typed()]).await.map_err(classify)?;
    let name = Column::find(&rows, "name")?;
    let mut names = Vec::with_capacity(rows.len());
    for row in &rows {
        names.push(String::from_utf8_lossy(name.get(row)?).into_owned());
    }
    Ok(Answer::Scopes(names))
}
