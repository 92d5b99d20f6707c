//! Polls, and what operators do to messages. Their SQL is in `sql/messages/`.
//!
//! A message may become due while its receiver runs nowhere, or its wake call may be lost. So the store keeps a wake time for each child
//! that has messages, and nodes poll. A poll claims the children whose time has come by postponing that time, so that another poll finds
//! them again if they do not fetch. The same statement reports the scope's backlog, and whether messages from outside wait to be moved.
//!
//! The wake row is written with each message and deleted with the last. Keeping it for a second instead, and leaving it alone meanwhile,
//! gains nothing in the part `plain-sql` of the store's benchmark.
//!
//! `durable_messages` has a fill factor of 70. With 45, a counted fetch could update all rows of a page in place, which makes a dense
//! backlog cheaper. But the table would be 1.55 times as large, also for the users whose alarms and tasks only wait there.

use std::sync::Arc;

use tokio_postgres::Row;

use crate::admin::OVERDUE_MAX;
use crate::proto::store::Answer;
use crate::proto::store::messages::{
    AlarmQuery, Commit, Content, Edit, FETCH_BYTES_TARGET, Listed, MessageId, MessageQuery, MessageRow, OVERDUE_AFTER,
    Polled, SCANNED_MAX, Scan, Scanned, Wake, WakeGroup, micros,
};
use crate::proto::store::outside_messages::{OutsideStatus, Unmoved};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns::{self, MessageColumns, RowDecoder, ordered};
use crate::runtime::store::postgres::move_cursors::MoveCursor;
use crate::runtime::store::postgres::results::{Column, array, count, first, get};
use crate::runtime::store::postgres::statement::{Caller, Parameter, ids};
use crate::spec::{ChildId, Spec};

/// Selects a row of `durable_messages` under the names that the functions for commits and listings give its columns.
pub(super) const MESSAGE_COLUMNS: &str = "id AS m_id, target AS m_target, alarm AS m_alarm, name AS m_name, body AS m_body, due AS m_due, \
    next_at AS m_next_at, attempts AS m_attempts, error AS m_error, fetch_token AS m_fetch_token, fetch_number AS m_fetch_number";

/// Decodes the messages in one result.
pub(super) struct MessageReader {
    id: Column,
    target: Column,
    alarm: Column,
    name: Column,
    body: Column,
    due: Column,
    next_at: Column,
    attempts: Column,
    error: Column,
    fetch_token: Column,
    fetch_number: Column,
}

impl MessageReader {
    pub(super) fn new(rows: &[Row]) -> Result<MessageReader> {
        Ok(MessageReader {
            id: Column::find(rows, "m_id")?,
            target: Column::find(rows, "m_target")?,
            alarm: Column::find(rows, "m_alarm")?,
            name: Column::find(rows, "m_name")?,
            body: Column::find(rows, "m_body")?,
            due: Column::find(rows, "m_due")?,
            next_at: Column::find(rows, "m_next_at")?,
            attempts: Column::find(rows, "m_attempts")?,
            error: Column::find(rows, "m_error")?,
            fetch_token: Column::find(rows, "m_fetch_token")?,
            fetch_number: Column::find(rows, "m_fetch_number")?,
        })
    }

    /// Whether a row has a message. An empty listing has one row without, because it must still return the store's time.
    fn has_message(&self, row: &Row) -> Result<bool> {
        let id: Option<&[u8]> = self.id.get(row)?;
        Ok(id.is_some())
    }

    pub(super) fn read(&self, row: &Row) -> Result<MessageRow> {
        let columns = MessageColumns {
            id: self.id.get(row)?,
            target: self.target.get(row)?,
            alarm: self.alarm.get(row)?,
            name: self.name.get(row)?,
            body: self.body.get(row)?,
            due: self.due.get(row)?,
            next_at: self.next_at.get(row)?,
            attempts: self.attempts.get(row)?,
            error: self.error.get(row)?,
            fetch_token: self.fetch_token.get(row)?,
            fetch_number: self.fetch_number.get(row)?,
        };
        columns.decode()
    }
}

/// The columns for the names of the alarms, the names of the requests, and the requests.
pub(super) struct ContentColumns<'a> {
    pub(super) alarms: Vec<Option<&'a [u8]>>,
    pub(super) names: Vec<&'a [u8]>,
    pub(super) bodies: Vec<&'a [u8]>,
}

impl<'a> ContentColumns<'a> {
    pub(super) fn of(contents: impl Iterator<Item = &'a Content> + Clone) -> Self {
        ContentColumns {
            alarms: contents.clone().map(|content| content.alarm.as_deref().map(str::as_bytes)).collect(),
            names: contents.clone().map(|content| content.name.as_bytes()).collect(),
            bodies: contents.map(|content| &content.body[..]).collect(),
        }
    }
}

pub(super) fn specs<'a>(all: impl Iterator<Item = &'a Option<Arc<Spec>>>) -> Result<Vec<Option<Vec<u8>>>> {
    all.map(|spec| spec.as_deref().map(columns::spec_column).transpose()).collect()
}

pub(super) fn message_ids<'a>(all: impl IntoIterator<Item = &'a MessageId>) -> Vec<&'a [u8]> {
    all.into_iter().map(|id| &id.0[..]).collect()
}

/// Returns the messages that the runs of these commits already have, so that their fetches pass over them.
pub(super) fn held_ids<'a>(commits: impl IntoIterator<Item = &'a Commit>) -> Vec<&'a [u8]> {
    message_ids(commits.into_iter().flat_map(|commit| &commit.exchange.fetch).flatten())
}

/// Encodes a group as `claim_wakes_from` derives it from a wake row: a byte for a repeated claim, and then the kind as a spec begins with
/// it.
fn group_column(WakeGroup { kind, is_repeat }: &WakeGroup) -> Option<Vec<u8>> {
    let first = vec![u8::from(*is_repeat)];
    match kind {
        Some(kind) => postcard::serialize_with_flavor(kind, first).ok(),
        None => Some(first),
    }
}

/// Reads how far a poll has come.
fn scanned(row: &Row) -> Result<Scanned> {
    let Some(at) = get(row, "_end_at")? else { return Ok(Scanned::All) };
    let target: &[u8] = get(row, "_end_target")?;
    Ok(Scanned::UpTo((columns::time(at), ChildId::new(target).ok())))
}

/// Reads whether messages from outside wait to be moved. The two flags of the function are true or NULL.
fn outside_status(caller: &Caller<'_>, row: &Row, cursor: &MoveCursor) -> Result<OutsideStatus> {
    let is_open = get::<Option<bool>>(row, "_is_open")?.is_some();
    if !is_open {
        return Ok(OutsideStatus::Closed);
    }
    let has_new = get::<Option<bool>>(row, "_has_outside")?.is_some();
    let has_late: bool = get(row, "has_late")?;
    let is_waiting = has_new || has_late || cursor.has_any_behind() || caller.schema.move_cursors.can_advance(cursor);
    Ok(if is_waiting { OutsideStatus::Waiting } else { OutsideStatus::Empty })
}

/// Reads the count of the messages that wait to be moved, if the poll has counted them.
fn unmoved(row: &Row) -> Result<Option<Unmoved>> {
    let Some(count) = get(row, "_unmoved")? else { return Ok(None) };
    let oldest: Option<i64> = get(row, "_oldest_unmoved")?;
    Ok(Some(Unmoved { count: columns::counter(count, "a count")?, oldest: oldest.map(columns::time) }))
}

pub(super) async fn poll(
    caller: &Caller<'_>,
    count_max: usize,
    counts_overdue: bool,
    reports_outside: bool,
    scan: &Scan,
) -> Result<Answer> {
    let after = ordered(micros(OVERDUE_AFTER));
    let overdue_max = if counts_overdue { caller.limit(OVERDUE_MAX as usize) } else { 0 };
    let count_max = count_max as i64;
    let bytes_target = FETCH_BYTES_TARGET as i64;
    let scanned_max = caller.limit(SCANNED_MAX);
    let (from_time, from_id) = &scan.from;
    let at = ordered(*from_time);
    let id = from_id.as_ref().map_or(&[][..], ChildId::as_bytes);
    let groups = Vec::from_iter(scan.groups.iter().map(group_column));
    let cursor = caller.schema.move_cursors.get(&caller.scope.cluster, &caller.scope.scope);
    // The function looks for messages from outside above this number, and not at all without one.
    let last = reports_outside.then_some(cursor.last);
    let arguments: [&dyn Parameter; 10] =
        [&count_max, &bytes_target, &after, &overdue_max, &at, &id, &groups, &scan.is_inverted, &scanned_max, &last];
    // A message may also have been committed after the last move, with a number that was drawn before.
    let columns = if reports_outside {
        let store = caller.store_argument("$1");
        format!("*, \"{}\".check_outside({store},$2,$3,$4,$15) AS has_late", caller.schema.name)
    } else {
        "*".to_owned()
    };
    let rows = caller.select(&columns, "claim_with_cursor", &arguments, &[&cursor.surveyed_after()]).await?;
    let row = first(&rows)?;

    let mut outside = outside_status(caller, row, &cursor)?;
    // A restore or a failover can bring back a message that the cursor has passed. No move would ever find it, so the cursors start again.
    if outside != OutsideStatus::Closed
        && let Some(lowest) = get(row, "_lowest_unmoved")?
        && cursor.has_passed(lowest)
    {
        caller.schema.move_cursors.clear();
        outside = OutsideStatus::Waiting;
    }

    let targets: Vec<&[u8]> = get(row, "_targets")?;
    let times = array(row, "_times", targets.len())?;
    let polls = array(row, "_claims", targets.len())?;
    let specs = array::<Option<&[u8]>>(row, "_specs", targets.len())?;
    let mut decoder = RowDecoder::default();
    let mut wakes = Vec::new();
    for (n, spec) in specs.into_iter().enumerate() {
        let spec = spec.and_then(|spec| decoder.spec(spec));
        let wake = Wake { at: columns::time(times[n]), polls: columns::tries(polls[n]), spec };
        wakes.push((columns::key(targets[n])?, wake));
    }

    let next: Option<i64> = get(row, "_next")?;
    let overdue_count = columns::counter(get(row, "_overdue")?, "a count")?;
    let oldest_due = columns::time(get(row, "_oldest")?);
    Ok(Answer::Polled(Polled {
        now: columns::time(get(row, "_now")?),
        wakes,
        scanned: scanned(row)?,
        next: next.map(columns::time),
        overdue: counts_overdue.then_some((overdue_count, oldest_due)),
        outside: reports_outside.then_some(outside),
        unmoved: unmoved(row)?,
    }))
}

pub(super) async fn list(caller: &Caller<'_>, query: &MessageQuery) -> Result<Answer> {
    // To the function, an empty id means all receivers.
    let targets = if query.to.is_empty() { vec![&[][..]] } else { ids(query.to.iter()) };
    let (due, id) = query.after.as_ref().map_or((-1, &[][..]), |(due, id)| (ordered(*due), &id.0[..]));
    let count_max = query.count_max as i64;
    let bytes_target = query.bytes_target() as i64;
    let arguments: [&dyn Parameter; 5] = [&targets, &due, &id, &count_max, &bytes_target];
    let rows = caller.call_for_each("list_messages", &arguments).await?;

    let now = columns::time(get(first(&rows)?, "_now")?);
    let reader = MessageReader::new(&rows)?;
    let specs = Column::find(&rows, "_spec")?;
    let mut decoder = RowDecoder::default();
    let mut messages = Vec::new();
    for row in &rows {
        if reader.has_message(row)? {
            let spec = specs.get::<Option<&[u8]>>(row)?.and_then(|bytes| decoder.spec(bytes));
            messages.push((reader.read(row)?, spec));
        }
    }
    Ok(Answer::Messages { now, messages })
}

/// Lists the alarms in ranges of names. It needs no function of its own, so that it works with the schema of any release that has messages.
pub(super) async fn list_alarms(caller: &Caller<'_>, query: &AlarmQuery) -> Result<Answer> {
    let schema = &caller.schema.name;
    let targets = ids(query.ranges.iter().map(|range| &range.of));
    let firsts = Vec::from_iter(query.ranges.iter().map(|range| range.first.as_bytes()));
    let lasts = Vec::from_iter(query.ranges.iter().map(|range| range.last.as_bytes()));
    let count_max = query.count_max as i64;
    let bytes_target = query.bytes_target() as i64;
    // The lowest id that is left out if it has the bit of `MessageId::ONLY_SCHEDULED`. The stored id begins with four bytes for the scope.
    let first_distant = query.last_scheduled_second.map(|second| MessageId::deferred(second + 1, 0, 0, 0));
    let first_distant = first_distant.as_ref().map(|id| &id.0[..]);
    // The limit is a subquery, so that the planner does not know it. It then prefers the index, which has the first rows at once. With
    // stale statistics it could otherwise take a large range for less than a page, and sort all of it for each one.
    let joined = format!(
        "LEFT JOIN LATERAL (\
           SELECT r.n, p.* FROM unnest($5, $6, $7) WITH ORDINALITY r (target, first_name, last_name, n), LATERAL (\
             SELECT *, sum(octet_length(body)) OVER (ORDER BY alarm) - octet_length(body) AS bytes_before FROM (\
               SELECT * FROM \"{schema}\".durable_messages m \
               WHERE m.scope = enter AND m.target = r.target AND m.alarm BETWEEN r.first_name AND r.last_name \
                 AND (substr(m.id, 5) >= $10 AND get_byte(m.id, 20) & 32 <> 0) IS NOT TRUE \
               ORDER BY m.alarm LIMIT (SELECT $8)\
             ) m\
           ) p WHERE bytes_before <= $9\
         ) a ON true"
    );
    let columns = format!("{MESSAGE_COLUMNS}, (SELECT \"{schema}\".clock_micros()) AS now, n AS range_number");
    let more: [&dyn Parameter; 6] = [&targets, &firsts, &lasts, &count_max, &bytes_target, &first_distant];
    let rows = caller.select_in_scope(&columns, &joined, &more).await?;

    let now = columns::time(get(first(&rows)?, "now")?);
    let reader = MessageReader::new(&rows)?;
    let range_number = Column::find(&rows, "range_number")?;
    let mut numbered = Vec::new();
    for row in &rows {
        if reader.has_message(row)? {
            numbered.push((range_number.get::<i64>(row)?, reader.read(row)?));
        }
    }
    // The statement promises no order, because a sort in the database could spill the bodies to disk. In practice they are sorted already.
    numbered.sort_by(|(one_range, one), (other_range, other)| {
        (one_range, &one.content.alarm).cmp(&(other_range, &other.content.alarm))
    });
    Ok(Answer::Messages { now, messages: numbered.into_iter().map(|(_, row)| (row, None)).collect() })
}

pub(super) async fn edit(caller: &Caller<'_>, edit: &Edit) -> Result<Answer> {
    let edited = match edit {
        Edit::Retry(ids) => {
            // The function raises a conflict if one of the messages is acknowledged meanwhile. That can happen once for each.
            let caller = Caller { repeats_max: caller.repeats_max + ids.len(), ..*caller };
            call_counting(&caller, "retry_messages", &[&message_ids(ids)]).await?
        }
        Edit::Delete(ids) => call_counting(caller, "delete_messages", &[&message_ids(ids)]).await?,
        Edit::Put(all) => put(caller, all).await?,
    };
    Ok(Answer::Edited(edited))
}

/// Calls a function that edits messages, and returns how many it has changed.
async fn call_counting(caller: &Caller<'_>, function: &str, arguments: &[&dyn Parameter]) -> Result<usize> {
    let rows = caller.call_as("edited", function, arguments).await?;
    count(first(&rows)?, "edited")
}

async fn put(caller: &Caller<'_>, all: &[Listed]) -> Result<usize> {
    let rows = || all.iter().map(|(row, _)| row);
    let specs = specs(all.iter().map(|(_, spec)| spec))?;
    let targets = ids(rows().map(|row| &row.to));
    let ids = message_ids(rows().map(|row| &row.id));
    let ContentColumns { alarms, names, bodies } = ContentColumns::of(rows().map(|row| &row.content));
    let dues = Vec::from_iter(rows().map(|row| ordered(row.due)));
    let times = Vec::from_iter(rows().map(|row| ordered(row.next_at)));
    let attempts = Vec::from_iter(rows().map(|row| i64::from(row.attempts)));
    let errors = Vec::from_iter(rows().map(|row| row.error.as_deref().map(str::as_bytes)));
    let arguments: [&dyn Parameter; 10] =
        [&ids, &targets, &alarms, &names, &bodies, &dues, &times, &attempts, &errors, &specs];
    call_counting(caller, "put_messages", &arguments).await
}
