//! Converts between haulout's values and the columns of both databases. What is read is validated like network input.
//!
//! Databases have only signed integers. Random numbers, hashes and the parts of a record keep their bits, and so may be negative.
//! Numbers that SQL compares by size go through [`ordered`].

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::schema::VERSION;
use crate::error::StoreError;
use crate::proto::crdt::replica::record_hash;
use crate::proto::crdt::{ChildKey, Desired, Ranges, Record, Seen};
use crate::proto::store::messages::{Content, MessageId, MessageRow, TIME_MAX};
use crate::proto::store::outside_messages::OutsideRow;
use crate::proto::store::request_keys::{Digest, KeyRow, RecordedCall, RequestKey};
use crate::proto::store::row_keys;
use crate::proto::store::transactions::Result;
use crate::proto::store::{LEASE_RANGE, Row, SAVED_BYTES_MAX, Session, TOKEN_MAX};
use crate::proto::{Dot, InstanceId};
use crate::spec::{ChildId, Kind, NAME_BYTES_MAX, Spec};

pub(super) fn corrupt(what: impl Display) -> StoreError {
    StoreError::Corrupt(what.to_string().into())
}

/// Names a child in an error. Its id may contain control characters.
pub(super) fn corrupt_child(key: &ChildKey, what: &str) -> StoreError {
    corrupt(format_args!("child \"{}\" has {what}", key.id().to_string().escape_debug()))
}

/// Returns the column for a counter. No counter gets near the limit.
pub(super) fn ordered(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

pub(super) fn counter(column: i64, name: &str) -> Result<u64> {
    u64::try_from(column).map_err(|_| corrupt(format_args!("{name} is negative")))
}

/// Reads a token or the id of a session.
pub(super) fn token(column: i64) -> Result<u64> {
    let token = u64::try_from(column).ok().filter(|token| (1..TOKEN_MAX).contains(token));
    token.ok_or_else(|| corrupt(format_args!("the token {column} is out of range")))
}

pub(super) fn instance(column: i64) -> Option<InstanceId> {
    (column != 0).then(|| InstanceId::new(column.cast_unsigned()))
}

pub(super) fn instance_column(instance: InstanceId) -> i64 {
    instance.get().cast_signed()
}

/// Returns the writer and the serial number.
pub(super) fn dot_columns(dot: Option<Dot>) -> (Option<i64>, Option<i64>) {
    dot.map(|dot| (instance_column(dot.writer), dot.n.cast_signed())).unzip()
}

pub(super) fn key(id: &[u8]) -> Result<ChildKey> {
    ChildId::new(id).map(ChildKey::new).map_err(|_| corrupt(format_args!("a child has an id of {} bytes", id.len())))
}

pub(super) fn state(key: &ChildKey, state: &[u8]) -> Result<Bytes> {
    if state.len() > SAVED_BYTES_MAX {
        return Err(corrupt_child(key, "a state of more than 16 MiB"));
    }
    Ok(Bytes::copy_from_slice(state))
}

pub(super) fn kind(key: &ChildKey, kind: &[u8]) -> Result<Kind> {
    let kind = std::str::from_utf8(kind).ok().and_then(|kind| Kind::new(kind).ok());
    kind.ok_or_else(|| corrupt_child(key, "a state with an invalid kind"))
}

pub(super) fn spec_column(spec: &Spec) -> Result<Vec<u8>> {
    postcard::to_vec(spec).map_err(|error| StoreError::Database(format!("cannot encode a spec: {error}").into()))
}

/// Checks the version of the schema, after any migration.
pub(super) fn check_version(column: i64) -> Result<()> {
    match u32::try_from(column) {
        Ok(VERSION) => Ok(()),
        Ok(found) if found > VERSION => Err(StoreError::NewerSchema { found, supported: VERSION }),
        _ => Err(corrupt(format_args!("the schema has version {column}"))),
    }
}

/// Returns the checksum that a scope with these rows must have.
pub(super) fn checksum(rows: &[(ChildKey, Row)]) -> u64 {
    rows.iter().fold(0, |sum, (key, row)| sum.wrapping_add(record_hash(key.hash(), row.record.dot)))
}

/// The columns of a row of the table `children`.
pub(super) struct ChildColumns<'a> {
    pub(super) writer: i64,
    pub(super) serial: i64,
    pub(super) birth: i64,
    pub(super) over_writer: Option<i64>,
    pub(super) over_serial: Option<i64>,
    pub(super) run: i64,
    pub(super) spec: &'a [u8],
    pub(super) runner: Option<i64>,
}

/// Decodes rows. Children with equal specs share one, as they do in a node.
#[derive(Default)]
pub(super) struct RowDecoder {
    specs: BTreeMap<Box<[u8]>, Arc<Spec>>,
}

impl RowDecoder {
    pub(super) fn decode(&mut self, key: &ChildKey, columns: &ChildColumns<'_>) -> Result<Row> {
        let node = |column| instance(column).ok_or_else(|| corrupt_child(key, "the instance 0"));
        let dot = |writer: i64, n: i64| node(writer).map(|writer| Dot { writer, n: n.cast_unsigned() });
        let over = match (columns.over_writer, columns.over_serial) {
            (Some(writer), Some(n)) => Some(dot(writer, n)?),
            (None, None) => None,
            _ => return Err(corrupt_child(key, "an incomplete previous version")),
        };
        let value = Desired {
            spec: self.spec(columns.spec).ok_or_else(|| corrupt_child(key, "an invalid spec"))?,
            run: u32::try_from(columns.run).map_err(|_| corrupt_child(key, "an invalid run number"))?,
        };
        let record =
            Record { dot: dot(columns.writer, columns.serial)?, birth: columns.birth.cast_unsigned(), over, value };
        Ok(Row { record, runner: columns.runner.map(node).transpose()? })
    }

    pub(super) fn spec(&mut self, bytes: &[u8]) -> Option<Arc<Spec>> {
        if let Some(spec) = self.specs.get(bytes) {
            return Some(spec.clone());
        }
        let (spec, rest) = postcard::take_from_bytes::<Spec>(bytes).ok()?;
        if !rest.is_empty() || spec.is_too_large() {
            return None;
        }
        let spec = Arc::new(spec);
        self.specs.insert(bytes.into(), spec.clone());
        Some(spec)
    }
}

/// Reads the table `seen`, whose rows are a writer and its first and last serial number.
pub(super) fn seen(rows: impl IntoIterator<Item = [i64; 3]>) -> Result<Seen> {
    let mut writers = BTreeMap::<InstanceId, Ranges>::new();
    for [writer, first, last] in rows {
        let ranges = match instance(writer) {
            Some(writer) if first <= last => writers.entry(writer).or_default(),
            _ => return Err(corrupt("the table seen has an invalid range")),
        };
        // The two signs are the two ends of the unsigned numbers.
        if first < 0 {
            ranges.insert_range(first.cast_unsigned(), last.min(-1).cast_unsigned());
        }
        if last >= 0 {
            ranges.insert_range(first.max(0).cast_unsigned(), last.cast_unsigned());
        }
    }

    let mut seen = Seen::default();
    for (writer, ranges) in writers {
        seen.set(writer, ranges);
    }
    Ok(seen)
}

/// The columns of a row of the table `sessions`.
pub(super) struct SessionColumns<'a> {
    pub(super) id: i64,
    pub(super) number: i64,
    pub(super) lease_ms: i64,
    pub(super) instance: i64,
    pub(super) name: &'a [u8],
    pub(super) addr: &'a str,
    pub(super) is_settled: bool,
}

impl SessionColumns<'_> {
    pub(super) fn decode(&self) -> Result<Session> {
        let wrong = |column: &str| corrupt(format_args!("session {} has an invalid {column}", self.id));
        let lease = u64::try_from(self.lease_ms).ok().map(Duration::from_millis);
        let name = std::str::from_utf8(self.name).ok().filter(|name| name.len() <= NAME_BYTES_MAX);
        Ok(Session {
            id: token(self.id)?,
            number: u64::try_from(self.number).map_err(|_| wrong("number"))?,
            lease: lease.filter(|lease| LEASE_RANGE.contains(lease)).ok_or_else(|| wrong("lease"))?,
            instance: instance(self.instance).ok_or_else(|| wrong("instance"))?,
            name: name.ok_or_else(|| wrong("name"))?.into(),
            addr: self.addr.parse().map_err(|_| wrong("address"))?,
            is_settled: self.is_settled,
        })
    }
}

/// Rounds up, because observers must not expire a session before its holder's deadline.
pub(super) fn lease_column(lease: Duration) -> i64 {
    i64::try_from(lease.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX)
}

/// Reads a time of the store's clock.
pub(super) fn time(column: i64) -> u64 {
    column.max(0).cast_unsigned().min(TIME_MAX)
}

/// Reads a number of attempts or polls.
pub(super) fn tries(column: i64) -> u32 {
    u32::try_from(column.max(0)).unwrap_or(u32::MAX)
}

/// Reads the id of a message. In PostgreSQL, that of its scope is in front.
pub(super) fn message_id(column: &[u8]) -> Result<MessageId> {
    column.last_chunk().map(|id| MessageId(*id)).ok_or_else(|| corrupt("a message has an invalid id"))
}

/// The columns of a row of the table `durable_messages`.
pub(super) struct MessageColumns<'a> {
    pub(super) id: &'a [u8],
    pub(super) target: &'a [u8],
    pub(super) alarm: Option<&'a [u8]>,
    pub(super) name: &'a [u8],
    pub(super) body: &'a [u8],
    pub(super) due: i64,
    pub(super) next_at: i64,
    pub(super) attempts: i64,
    pub(super) error: Option<&'a [u8]>,
    pub(super) fetch_token: Option<i64>,
    pub(super) fetch_number: Option<i64>,
}

impl MessageColumns<'_> {
    /// Damaged content is passed on, so that only this message fails and not all that are fetched with it.
    pub(super) fn decode(&self) -> Result<MessageRow> {
        let text = |bytes: &[u8]| Arc::<str>::from(String::from_utf8_lossy(bytes));
        let content =
            Content { alarm: self.alarm.map(text), name: text(self.name), body: Bytes::copy_from_slice(self.body) };
        let fetched = match (self.fetch_token, self.fetch_number) {
            (Some(token), Some(number)) => Some((token.cast_unsigned(), number.cast_unsigned())),
            _ => None,
        };
        Ok(MessageRow {
            id: message_id(self.id)?,
            to: key(self.target)?,
            content,
            due: time(self.due),
            next_at: time(self.next_at),
            attempts: tries(self.attempts),
            error: self.error.map(text),
            fetched,
        })
    }
}

/// Returns a name as the view shows it. Text in a database has no NUL.
pub(super) fn shown(name: &[u8]) -> String {
    String::from_utf8_lossy(name).replace('\0', "\u{fffd}")
}

/// Returns the kind and the key of an actor as the view shows them.
pub(super) fn kind_and_actor(of: &ChildKey, kind: &str) -> (String, String) {
    let id = shown(of.id().as_bytes());
    let kind = shown(kind.as_bytes());
    let actor = id.strip_prefix(&kind).and_then(|rest| rest.strip_prefix('/')).unwrap_or(&id).to_owned();
    (kind, actor)
}

pub(super) fn json_key(key: &[u8]) -> Result<String> {
    row_keys::to_json(key).ok_or_else(|| corrupt("a row has an invalid key"))
}

pub(super) fn json_value(value: &[u8]) -> Result<&str> {
    std::str::from_utf8(value).map_err(|_| corrupt("a row has an invalid value"))
}

/// The columns of a row of the table `request_keys`.
pub(super) struct KeyColumns<'a> {
    pub(super) target: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) digest: i64,
    pub(super) reply: &'a [u8],
    pub(super) expires: i64,
}

impl KeyColumns<'_> {
    pub(super) fn decode(&self) -> Result<KeyRow> {
        Ok(KeyRow {
            to: key(self.target)?,
            key: RequestKey(Bytes::copy_from_slice(self.key)),
            call: RecordedCall {
                digest: Digest(self.digest.cast_unsigned()),
                reply: Bytes::copy_from_slice(self.reply),
            },
            expires: time(self.expires),
        })
    }
}

/// The columns of a row of the table `outside_messages`.
pub(super) struct OutsideColumns<'a> {
    pub(super) number: i64,
    pub(super) target: &'a [u8],
    pub(super) spec: Option<&'a [u8]>,
    pub(super) name: &'a [u8],
    pub(super) body: &'a [u8],
    pub(super) due: Option<i64>,
    pub(super) key: Option<&'a [u8]>,
    /// Only SQLite allows NULL here. The digest is then computed from the body.
    pub(super) digest: Option<i64>,
    pub(super) deadline: Option<i64>,
    pub(super) sent: i64,
}

impl RowDecoder {
    /// Returns a message from outside with its number.
    pub(super) fn outside(&mut self, columns: &OutsideColumns<'_>) -> Result<(u64, OutsideRow)> {
        let body = Bytes::copy_from_slice(columns.body);
        let digest = match columns.digest {
            Some(digest) => Digest(digest.cast_unsigned()),
            None => Digest::of_bytes(&body),
        };
        let row = OutsideRow {
            to: key(columns.target)?,
            spec: columns.spec.and_then(|spec| self.spec(spec)),
            name: String::from_utf8_lossy(columns.name).into(),
            body,
            due: columns.due.map(time),
            key: columns.key.map(Bytes::copy_from_slice),
            digest,
            deadline: columns.deadline.map(time),
            sent: Some(time(columns.sent)),
        };
        Ok((counter(columns.number, "the number of a message")?, row))
    }
}
