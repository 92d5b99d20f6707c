//! The statements for durable messages and wake times.

use rusqlite::{Params, Row, params};

use super::{ScopeTables, bytes, classify, get};
use crate::admin::OVERDUE_MAX;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{
    AlarmRange, Content, MessageId, MessageQuery, MessageRow, QueuePosition, Wake, WakePosition,
};
use crate::proto::store::transactions::{MessageTables, Result, Visit};
use crate::runtime::store::columns::{self, MessageColumns, RowDecoder, ordered};

pub(super) fn optional<'a>(row: &'a Row<'_>, column: usize) -> Result<Option<&'a [u8]>> {
    row.get_ref(column).map_err(classify)?.as_bytes_or_null().map_err(columns::corrupt)
}

fn message(row: &Row<'_>) -> Result<MessageRow> {
    let columns = MessageColumns {
        id: bytes(row, 1)?,
        target: bytes(row, 2)?,
        alarm: optional(row, 3)?,
        name: bytes(row, 4)?,
        body: bytes(row, 5)?,
        due: get(row, 6)?,
        next_at: get(row, 7)?,
        attempts: get(row, 8)?,
        error: optional(row, 9)?,
        fetch_token: get(row, 10)?,
        fetch_number: get(row, 11)?,
    };
    columns.decode()
}

fn wake(row: &Row<'_>, decoder: &mut RowDecoder) -> Result<Wake> {
    let spec = optional(row, 4)?.and_then(|spec| decoder.spec(spec));
    Ok(Wake { at: columns::time(get(row, 2)?), polls: columns::tries(get(row, 3)?), spec })
}

impl ScopeTables<'_> {
    fn visit_messages(&self, sql: &str, params: impl Params, visit: Visit<'_, MessageRow>) -> Result<()> {
        self.visit_rows(sql, params, |row| Ok(visit(message(row)?)))
    }
}

impl MessageTables for ScopeTables<'_> {
    fn now(&mut self) -> u64 {
        self.now
    }

    fn message(&mut self, id: MessageId) -> Result<Option<MessageRow>> {
        self.one("SELECT * FROM haulout_durable_messages WHERE scope = ? AND id = ?", (self.scope, id.0), message)
    }

    fn set_message(&mut self, id: MessageId, row: Option<&MessageRow>) -> Result<()> {
        let Some(MessageRow { to, content, due, next_at, attempts, error, fetched, .. }) = row else {
            return self.execute("DELETE FROM haulout_durable_messages WHERE scope = ? AND id = ?", (self.scope, id.0));
        };
        let sql = "INSERT INTO haulout_durable_messages VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12) \
                   ON CONFLICT (scope, id) DO UPDATE SET next_at = ?8, attempts = ?9, error = ?10, fetch_token = ?11, fetch_number = ?12";
        let (scope, to) = self.of(to);
        let Content { alarm, name, body } = content;
        let name = name.as_bytes();
        let due = ordered(*due);
        let next_at = ordered(*next_at);
        let alarm = alarm.as_deref().map(str::as_bytes);
        let error = error.as_deref().map(str::as_bytes);
        let (token, number) = fetched.map(|(token, number)| (ordered(token), ordered(number))).unzip();
        self.execute(
            sql,
            params![scope, id.0, to, alarm, name, &body[..], due, next_at, attempts, error, token, number],
        )
    }

    fn alarms(&mut self, key: &ChildKey, name: Option<&str>) -> Result<Vec<MessageId>> {
        let sql = "SELECT id FROM haulout_durable_messages WHERE scope = ? AND target = ? AND alarm BETWEEN ? AND ?";
        let (scope, to) = self.of(key);
        // No UTF-8 has the byte 255.
        let (first, last) = name.map_or((&[][..], &[255][..]), |name| (name.as_bytes(), name.as_bytes()));
        self.all(sql, (scope, to, first, last), |row| columns::message_id(bytes(row, 0)?).map(Some))
    }

    fn alarms_in(&mut self, range: &AlarmRange, visit: Visit<'_, MessageRow>) -> Result<()> {
        let sql = "SELECT * FROM haulout_durable_messages WHERE scope = ? AND target = ? AND alarm BETWEEN ? AND ? ORDER BY alarm";
        let (scope, to) = self.of(&range.of);
        self.visit_messages(sql, (scope, to, range.first.as_bytes(), range.last.as_bytes()), visit)
    }

    fn queue(&mut self, key: &ChildKey, from: u64, visit: Visit<'_, MessageRow>) -> Result<()> {
        let sql = "SELECT * FROM haulout_durable_messages WHERE scope = ? AND target = ? AND next_at >= ? ORDER BY next_at, id";
        self.visit_messages(sql, (self.scope, key.id().as_bytes(), ordered(from)), visit)
    }

    fn positions(
        &mut self,
        key: &ChildKey,
        from: QueuePosition,
        visit: Visit<'_, (QueuePosition, bool)>,
    ) -> Result<()> {
        let sql = "SELECT next_at, id, alarm IS NOT NULL FROM haulout_durable_messages \
                   WHERE scope = ? AND target = ? AND (next_at, id) >= (?, ?) ORDER BY next_at, id";
        let (next_at, id) = from;
        let each = |row: &Row<'_>| {
            let position = (columns::time(get(row, 0)?), columns::message_id(bytes(row, 1)?)?);
            Ok(visit((position, get(row, 2)?)))
        };
        self.visit_rows(sql, (self.scope, key.id().as_bytes(), ordered(next_at), id.0), each)
    }

    fn by_due(&mut self, to: Option<&ChildKey>, query: &MessageQuery, visit: Visit<'_, MessageRow>) -> Result<()> {
        let (due, id) = query.after.map_or((-1, [0; 20]), |(due, id)| (ordered(due), id.0));
        let all = "SELECT * FROM haulout_durable_messages WHERE scope = ? AND (due, id) > (?, ?) ORDER BY due, id";
        let of_one = "SELECT * FROM haulout_durable_messages INDEXED BY haulout_durable_messages_queue \
                      WHERE scope = ? AND (due, id) > (?, ?) AND target = ? ORDER BY due, id LIMIT ?";
        match to {
            None => self.visit_messages(all, (self.scope, due, id), visit),
            Some(to) => {
                self.visit_messages(of_one, (self.scope, due, id, to.id().as_bytes(), query.count_max as i64), visit)
            }
        }
    }

    fn count_due(&mut self, by: u64) -> Result<(u64, Option<u64>)> {
        let sql = "SELECT count(*), min(due) \
                   FROM (SELECT due FROM haulout_durable_messages WHERE scope = ? AND due <= ? ORDER BY due LIMIT ?)";
        let decode = |row: &Row<'_>| Ok((get::<u32>(row, 0)?.into(), get::<Option<i64>>(row, 1)?.map(columns::time)));
        self.one(sql, [self.scope, ordered(by), ordered(OVERDUE_MAX)], decode).map(Option::unwrap_or_default)
    }

    fn wake(&mut self, key: &ChildKey) -> Result<Option<Wake>> {
        self.one("SELECT * FROM haulout_wakes WHERE scope = ? AND target = ?", self.of(key), |row| {
            wake(row, &mut RowDecoder::default())
        })
    }

    fn set_wake(&mut self, key: &ChildKey, wake: Option<&Wake>) -> Result<()> {
        let Some(Wake { at, polls, spec }) = wake else {
            return self.execute("DELETE FROM haulout_wakes WHERE scope = ? AND target = ?", self.of(key));
        };
        let (scope, to) = self.of(key);
        let spec = spec.as_deref().map(columns::spec_column).transpose()?;
        self.execute(
            "INSERT OR REPLACE INTO haulout_wakes VALUES (?, ?, ?, ?, ?)",
            (scope, to, ordered(*at), polls, spec),
        )
    }

    fn wakes(&mut self, from: &WakePosition, visit: Visit<'_, (ChildKey, Wake)>) -> Result<()> {
        let sql = "SELECT * FROM haulout_wakes WHERE scope = ? AND (at, target) > (?, ?) ORDER BY at, target";
        let (at, id) = from;
        let id = id.as_ref().map_or(&[][..], |id| id.as_bytes());
        let mut decoder = RowDecoder::default();
        self.visit_rows(sql, (self.scope, ordered(*at), id), |row| {
            let key = columns::key(bytes(row, 1)?)?;
            let wake = wake(row, &mut decoder)?;
            Ok(visit((key, wake)))
        })
    }
}
