//! The statements for the rows of actors, the keys of requests and the messages from outside.

use std::sync::Arc;

use bytes::Bytes;
use rusqlite::{Row, params};

use super::message_rows::optional;
use super::{ScopeTables, bytes, classify, get};
use crate::admin::OVERDUE_MAX;
use crate::proto::crdt::ChildKey;
use crate::proto::store::outside_messages::{OutsideRow, Unmoved};
use crate::proto::store::request_keys::{KeyRow, RequestKey};
use crate::proto::store::rows::{Range, successor};
use crate::proto::store::transactions::{KeyTables, OutsideTables, Result, RowTables, TableHead, TableId, Visit};
use crate::runtime::store::columns::{self, KeyColumns, OutsideColumns, RowDecoder, ordered};
use crate::spec::Spec;

fn table_id(row: &Row<'_>) -> Result<TableId> {
    columns::counter(get(row, 0)?, "the id of a table")
}

fn request_key(row: &Row<'_>) -> Result<KeyRow> {
    let columns = KeyColumns {
        target: bytes(row, 1)?,
        key: bytes(row, 2)?,
        digest: get(row, 3)?,
        reply: bytes(row, 4)?,
        expires: get(row, 5)?,
    };
    columns.decode()
}

fn outside_columns<'a>(row: &'a Row<'_>) -> Result<OutsideColumns<'a>> {
    Ok(OutsideColumns {
        number: get(row, 1)?,
        target: bytes(row, 2)?,
        spec: optional(row, 3)?,
        name: bytes(row, 4)?,
        body: bytes(row, 5)?,
        due: get(row, 6)?,
        key: optional(row, 7)?,
        digest: get(row, 8)?,
        deadline: get(row, 9)?,
        sent: get(row, 10)?,
    })
}

impl ScopeTables<'_> {
    fn visit_outside(
        &self,
        sql: &str,
        params: impl rusqlite::Params,
        visit: Visit<'_, (u64, OutsideRow)>,
    ) -> Result<()> {
        let mut decoder = RowDecoder::default();
        let each = |row: &Row<'_>| {
            let message = decoder.outside(&outside_columns(row)?)?;
            Ok(visit(message))
        };
        self.visit_rows(sql, params, each)
    }

    /// Returns the number of deleted rows.
    fn delete(&self, sql: &str, params: impl rusqlite::Params) -> Result<usize> {
        let mut statement = self.connection.prepare_cached(sql).map_err(classify)?;
        statement.execute(params).map_err(classify)
    }
}

impl RowTables for ScopeTables<'_> {
    fn table(&mut self, of: &ChildKey, name: &str) -> Result<Option<TableId>> {
        let sql = "SELECT id FROM haulout_actor_tables WHERE scope = ? AND owner = ? AND name = ?";
        self.one(sql, (self.scope, of.id().as_bytes(), name), table_id)
    }

    fn create_table(&mut self, of: &ChildKey, kind: &Arc<str>, name: &Arc<str>) -> Result<TableId> {
        let sql = "INSERT INTO haulout_actor_tables (scope, owner, name, kind, actor) VALUES (?, ?, ?, ?, ?)";
        let (kind, actor) = columns::kind_and_actor(of, kind);
        self.execute(sql, (self.scope, of.id().as_bytes(), &**name, kind, actor))?;
        Ok(self.connection.last_insert_rowid().cast_unsigned())
    }

    fn drop_tables(&mut self, of: &ChildKey, name: Option<&str>) -> Result<()> {
        let sql =
            "UPDATE haulout_actor_tables SET owner = NULL WHERE scope = ? AND owner = ? AND name = coalesce(?, name)";
        self.execute(sql, (self.scope, of.id().as_bytes(), name))
    }

    fn tables_from(&mut self, id: &[u8], name: &str, visit: Visit<'_, TableHead>) -> Result<()> {
        let sql = "SELECT id, owner, kind, name FROM haulout_actor_tables WHERE scope = ? AND (owner, name) >= (?, ?) ORDER BY owner, name";
        let head = |row: &Row<'_>| {
            let id = table_id(row)?;
            let of = columns::key(bytes(row, 1)?)?;
            Ok(visit(TableHead { id, of, kind: get(row, 2)?, name: get(row, 3)? }))
        };
        self.visit_rows(sql, (self.scope, id, name), head)
    }

    fn set_table_row(&mut self, table: TableId, name: &str, key: &Bytes, value: Option<&Bytes>) -> Result<()> {
        let Some(value) = value else {
            return self
                .execute("DELETE FROM haulout_table_rows WHERE table_id = ? AND key = ?", (ordered(table), &key[..]));
        };
        let sql = "INSERT INTO haulout_table_rows VALUES (?, ?, ?, ?, ?) ON CONFLICT (table_id, key) DO UPDATE SET value = excluded.value";
        self.execute(sql, (ordered(table), &key[..], name, columns::json_key(key)?, columns::json_value(value)?))
    }

    fn scan(&mut self, table: TableId, range: &Range, visit: Visit<'_, (Bytes, Bytes)>) -> Result<()> {
        let sql = if range.is_reversed {
            "SELECT key, value FROM haulout_table_rows WHERE table_id = ? AND key >= ? AND key < ? ORDER BY key DESC"
        } else {
            "SELECT key, value FROM haulout_table_rows WHERE table_id = ? AND key >= ? AND key < ? ORDER BY key"
        };
        let copied = |row: &Row<'_>, column| bytes(row, column).map(Bytes::copy_from_slice);
        let each = |row: &Row<'_>| Ok(visit((copied(row, 0)?, copied(row, 1)?)));
        self.visit_rows(sql, (ordered(table), &range.from[..], &range.to[..]), each)
    }

    fn remove_dropped(&mut self, count_max: usize) -> Result<bool> {
        let dropped = "SELECT id FROM haulout_actor_tables WHERE scope = ? AND owner IS NULL LIMIT ?";
        let dropped = self.all(dropped, [self.scope, count_max as i64], |row| table_id(row).map(Some))?;
        let mut room = count_max;
        for id in dropped.iter().map(|id| ordered(*id)) {
            let rows = "DELETE FROM haulout_table_rows WHERE rowid IN (SELECT rowid FROM haulout_table_rows WHERE table_id = ? LIMIT ?)";
            room -= self.delete(rows, [id, room as i64])?;
            if room == 0 {
                break;
            }
            self.execute("DELETE FROM haulout_actor_tables WHERE id = ?", [id])?;
        }
        Ok(!dropped.is_empty())
    }
}

impl KeyTables for ScopeTables<'_> {
    fn request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<Option<KeyRow>> {
        let sql = "SELECT * FROM haulout_request_keys WHERE scope = ? AND target = ? AND key = ?";
        self.one(sql, (self.scope, to.id().as_bytes(), &key.0[..]), request_key)
    }

    fn set_request_key(&mut self, KeyRow { to, key, call, expires }: &KeyRow) -> Result<()> {
        let row = (
            self.scope,
            to.id().as_bytes(),
            &key.0[..],
            call.digest.0.cast_signed(),
            &call.reply[..],
            ordered(*expires),
        );
        self.execute("INSERT OR REPLACE INTO haulout_request_keys VALUES (?, ?, ?, ?, ?, ?)", row)
    }

    fn request_keys(&mut self, id: &[u8], key: &[u8], visit: Visit<'_, KeyRow>) -> Result<()> {
        let sql = "SELECT * FROM haulout_request_keys WHERE scope = ? AND (target, key) > (?, ?) ORDER BY target, key";
        self.visit_rows(sql, (self.scope, id, key), |row| Ok(visit(request_key(row)?)))
    }

    fn remove_request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<()> {
        let sql = "DELETE FROM haulout_request_keys WHERE scope = ? AND target = ? AND key = ?";
        self.execute(sql, (self.scope, to.id().as_bytes(), &key.0[..]))
    }

    fn remove_expired_keys(&mut self, before: u64, count_max: usize, spares_repeated: bool) -> Result<usize> {
        let sql = "DELETE FROM haulout_request_keys WHERE rowid IN ( \
                     SELECT rowid FROM haulout_request_keys k WHERE scope = ? AND expires < ? AND NOT ( \
                       ? AND substr(k.key, 1, 1) = x'6d' AND EXISTS ( \
                         SELECT 1 FROM haulout_outside_messages m \
                         WHERE m.scope = k.scope AND m.target = k.target AND m.key = substr(k.key, 2) AND m.sent <= k.expires)) \
                     ORDER BY expires LIMIT ?)";
        self.delete(sql, (self.scope, ordered(before), spares_repeated, count_max as i64))
    }
}

impl OutsideTables for ScopeTables<'_> {
    fn accepted(&mut self, kind: &str, request: &str) -> Result<Option<Option<Arc<Spec>>>> {
        let sql = "SELECT spec FROM haulout_accepted_requests WHERE scope = ? AND kind = ? AND request = ?";
        let spec = |row: &Row<'_>| Ok(optional(row, 0)?.and_then(|spec| RowDecoder::default().spec(spec)));
        self.one(sql, (self.scope, kind.as_bytes(), request.as_bytes()), spec)
    }

    fn set_accepted(&mut self, kind: &str, request: &str, spec: Option<&Arc<Spec>>) -> Result<()> {
        let spec = spec.map(|spec| columns::spec_column(spec)).transpose()?;
        let row = (self.scope, kind.as_bytes(), request.as_bytes(), spec);
        self.execute("INSERT OR REPLACE INTO haulout_accepted_requests VALUES (?, ?, ?, ?)", row)
    }

    fn append_outside(&mut self, row: &OutsideRow) -> Result<()> {
        let (scope, to) = self.of(&row.to);
        let spec = row.spec.as_deref().map(columns::spec_column).transpose()?;
        let due = row.due.map(ordered);
        let deadline = row.deadline.map(ordered);
        let sent = row.sent.map(ordered);
        let digest = row.digest.0.cast_signed();
        let values = params![
            scope,
            to,
            spec,
            row.name.as_bytes(),
            &row.body[..],
            due,
            row.key.as_deref(),
            digest,
            deadline,
            sent
        ];
        self.execute("INSERT INTO haulout_outside_messages VALUES (?, NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?)", values)
    }

    fn outside_rows(&mut self, after: u64, visit: Visit<'_, (u64, OutsideRow)>) -> Result<()> {
        let sql = "SELECT * FROM haulout_outside_messages WHERE scope = ? AND number > ? ORDER BY number";
        self.visit_outside(sql, [self.scope, ordered(after)], visit)
    }

    /// Each statement finds the next kind in the index, without passing the messages of the last.
    fn outside_kinds(&mut self) -> Result<Vec<Bytes>> {
        let sql = "SELECT substr(target, 1, instr(target, x'2f')) AS kind FROM haulout_outside_messages \
                   WHERE scope = ? AND kind >= ? ORDER BY kind LIMIT 1";
        let mut kinds = Vec::new();
        let mut from = Bytes::new();
        while let Some(kind) =
            self.one(sql, (self.scope, &from[..]), |row| bytes(row, 0).map(Bytes::copy_from_slice))?
        {
            from = successor(&kind);
            kinds.push(kind);
        }
        Ok(kinds)
    }

    fn outside_rows_of(&mut self, kind: &[u8], visit: Visit<'_, (u64, OutsideRow)>) -> Result<()> {
        let sql = "SELECT * FROM haulout_outside_messages WHERE scope = ? AND substr(target, 1, instr(target, x'2f')) = ? ORDER BY number";
        self.visit_outside(sql, (self.scope, kind), visit)
    }

    fn count_outside(&mut self) -> Result<Unmoved> {
        let sql = "SELECT count(*), min(sent) FROM (SELECT sent FROM haulout_outside_messages WHERE scope = ? ORDER BY number LIMIT ?)";
        let unmoved = |row: &Row<'_>| {
            let count = columns::counter(get(row, 0)?, "a count")?;
            Ok(Unmoved { count, oldest: get::<Option<i64>>(row, 1)?.map(columns::time) })
        };
        let counted = self.one(sql, [self.scope, ordered(OVERDUE_MAX)], unmoved)?;
        Ok(counted.unwrap_or_default())
    }

    fn last_outside_number(&mut self) -> Result<u64> {
        let sql = "SELECT seq FROM sqlite_sequence WHERE name = 'haulout_outside_messages'";
        let last = self.one(sql, [], |row| columns::counter(get(row, 0)?, "a number"))?;
        Ok(last.unwrap_or(0))
    }

    fn remove_outside(&mut self, number: u64) -> Result<()> {
        self.execute("DELETE FROM haulout_outside_messages WHERE number = ?", [ordered(number)])
    }
}
