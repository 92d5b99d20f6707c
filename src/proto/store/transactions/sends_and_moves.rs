//! What sends and moves do to the messages from outside.
//!
//! - **O1** A sender only appends to `outside_messages`. It creates no scope and notifies nobody, so its open transaction stalls no actor.
//!   Nodes record the kinds and requests that they accept, with their specs, and never take one back.
//! - **O2** A poll reports that rows wait in `outside_messages`. A *move* takes up to 1,000 of them, or 4 MiB, to their receivers in one
//!   transaction, and sees every committed message, even if later numbers were moved before. One node moves at a time, under an advisory
//!   lock, so that two moves can't add one key.
//! - **O3** A move drops a message whose receiver has its key. A node's or client's message without a key gets a generated key and a
//!   deadline, after which the store refuses it. A key stays for 10 minutes after it expires, and while a message waits that repeats it.
//!   Otherwise a retry would double a message.
//! - **O9** Each kind that has messages gets an equal share of a move, so that one bulk send does not delay every payment. A move takes up
//!   to 10,000 messages instead, unless one of the node's moves had several kinds in the last minute, or failed for another reason than
//!   a timeout (T6). With only small moves, a backlog for many receivers would cost twice as much, because each fetch would find one message.

use std::sync::Arc;

use bytes::Bytes;

use super::{Result, Tables, Transaction, Visit, first};
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::sort::sort_by;
use crate::proto::Rule;
use crate::proto::crdt::ChildKey;
use crate::proto::store::Answer;
use crate::proto::store::messages::{Content, MessageId, MessageRow, TIME_MAX};
use crate::proto::store::outside_messages::{
    AcceptedKind, Admission, Checked, MOVED_BYTES_TARGET, MOVED_MAX, MOVED_RECEIVERS_MAX, Moved, OutsideRow,
    OutsideStatus, Sent, Unmoved,
};
use crate::proto::store::request_keys::{KeyLink, KeyRow, RecordedCall, RequestKey};
use crate::spec::Spec;

/// The database's tables for the messages from outside to one scope, within one transaction.
#[allow(clippy::missing_errors_doc, reason = "every method fails only if the database does")]
pub trait OutsideTables {
    /// Returns whether a kind and a request are accepted, and with which spec. Two empty names stand for the scope's opt-in.
    fn accepted(&mut self, kind: &str, request: &str) -> Result<Option<Option<Arc<Spec>>>>;
    /// Inserts or replaces that.
    fn set_accepted(&mut self, kind: &str, request: &str, spec: Option<&Arc<Spec>>) -> Result<()>;
    /// Appends a message, with a number above all earlier ones.
    fn append_outside(&mut self, row: &OutsideRow) -> Result<()>;
    /// Visits the messages by their number, after this one.
    fn outside_rows(&mut self, after: u64, visit: Visit<'_, (u64, OutsideRow)>) -> Result<()>;
    /// Returns the [kinds](crate::proto::store::outside_messages::kind_prefix) that have messages.
    fn outside_kinds(&mut self) -> Result<Vec<Bytes>>;
    /// Visits the messages of one kind by their number.
    fn outside_rows_of(&mut self, kind: &[u8], visit: Visit<'_, (u64, OutsideRow)>) -> Result<()>;
    /// Counts the messages.
    fn count_outside(&mut self) -> Result<Unmoved>;
    /// Returns a number that changes with each appended message, and stays when the message is removed.
    fn last_outside_number(&mut self) -> Result<u64>;
    /// Removes a message.
    fn remove_outside(&mut self, number: u64) -> Result<()>;
}

impl<T: Tables> Transaction<'_, T> {
    /// Records the opt-in for these kinds and their requests. None is ever taken back, because another version of the service may still
    /// have it.
    pub(super) fn accept(&mut self, kinds: &[AcceptedKind]) -> Result<Answer> {
        self.tables.set_accepted("", "", None)?;
        for AcceptedKind { spec, requests } in kinds {
            for request in requests {
                self.tables.set_accepted(spec.kind.as_str(), request, Some(spec))?;
            }
        }
        Ok(Answer::Done)
    }

    pub(super) fn outside_status(&mut self) -> Result<OutsideStatus> {
        if self.tables.accepted("", "")?.is_none() {
            return Ok(OutsideStatus::Closed);
        }
        Ok(if self.has_outside()? { OutsideStatus::Waiting } else { OutsideStatus::Empty })
    }

    pub(super) fn check_outside(&mut self) -> Result<Checked> {
        let is_waiting = self.has_outside()?;
        let last_number = self.tables.last_outside_number()?;
        Ok(Checked { is_waiting, last_number: Some(last_number) })
    }

    fn has_outside(&mut self) -> Result<bool> {
        let waiting = first(|visit| self.tables.outside_rows(0, visit))?;
        Ok(waiting.is_some() && self.rules.obeys(Rule::PollsReportOutsideMessages))
    }

    /// Only appends the messages. A later move drops the repeats and stores the others for delivery (O1).
    pub(super) fn send(&mut self, rows: &[OutsideRow], admission: &Admission) -> Result<Answer> {
        let now = self.tables.now();
        let is_open = *admission == Admission::Any || self.tables.accepted("", "")?.is_some();
        let mut results = Vec::new();
        for row in rows {
            let sent = if is_open { self.send_one(row, admission, now)? } else { Sent::NotOptedIn };
            results.push(sent);
        }
        Ok(Answer::Sent { now, results })
    }

    fn send_one(&mut self, row: &OutsideRow, admission: &Admission, now: u64) -> Result<Sent> {
        let spec = match admission {
            Admission::Known(kind) => self.tables.accepted(kind, &row.name)?,
            _ => Some(row.spec.clone()),
        };
        let Some(spec) = spec else { return Ok(Sent::Unknown) };

        let sent = row.sent.unwrap_or(now);
        // The key may have been swept after the deadline, so a late copy would no longer be recognised as a repetition.
        if row.deadline.is_some_and(|deadline| deadline < sent) && self.rules.obeys(Rule::LateSendsAreRefused) {
            return Ok(Sent::Late);
        }
        self.tables.append_outside(&OutsideRow { spec, sent: Some(sent), ..row.clone() })?;
        Ok(Sent::Done)
    }

    /// Returns a page of the messages after this number.
    pub(super) fn list_outside(&mut self, after: u64) -> Result<Vec<(u64, OutsideRow)>> {
        page(MOVED_MAX, 1, |visit| self.tables.outside_rows(after, visit))
    }

    /// Returns the messages that the next move takes, by their number (O9).
    fn choose_outside(&mut self, count_max: usize) -> Result<Vec<(u64, OutsideRow)>> {
        // The oldest messages alone could all be of one kind, and every other kind would wait for its backlog.
        if self.rules.lacks(Rule::KindsAreMovedApart) {
            return page(count_max, 1, |visit| self.tables.outside_rows(0, visit));
        }
        let kinds = self.tables.outside_kinds()?;
        let mut chosen = Vec::new();
        for kind in &kinds {
            chosen.extend(page(count_max, kinds.len(), |visit| self.tables.outside_rows_of(kind, visit))?);
        }
        sort_by(&mut chosen, |(one, _), (other, _)| one.cmp(other));
        Ok(chosen)
    }

    /// A move sees every message that is committed, even if later numbers were moved before (O2).
    pub(super) fn move_outside(&mut self, retention: u64, count_max: usize) -> Result<Answer> {
        let now = self.tables.now();
        let mut added_keys = OrdSet::new();
        let mut receivers = OrdMap::new();
        let mut moved = Moved { now, ..Moved::default() };
        for (number, row) in self.choose_outside(count_max)? {
            self.tables.remove_outside(number)?;
            let sent = row.sent.unwrap_or(now);
            let expires = row.deadline.unwrap_or(sent.saturating_add(retention)).min(TIME_MAX);

            // A sender repeats a message whose outcome is in doubt, and only the key keeps it from being delivered twice.
            if let Some(key) = &row.key
                && self.rules.obeys(Rule::KeysStopRepeats)
            {
                let call = RecordedCall { digest: row.digest, reply: Bytes::copy_from_slice(row.name.as_bytes()) };
                let new = KeyRow { to: row.to.clone(), key: RequestKey::of_message(key), call, expires };
                if let Some(first) = self.first_with_key(&new, sent, &added_keys)? {
                    if first.reply != new.call.reply || first.digest.contradicts(new.call.digest) {
                        moved.conflicts.push((row.to, key.clone()));
                    }
                    moved.repeats += 1;
                    continue;
                }
                self.tables.set_request_key(&new)?;
                added_keys.insert((new.to, new.key));
            }

            let id = MessageId::new(now, number, KeyLink::tag(row.digest, expires));
            let OutsideRow { to, spec, name, body, due, .. } = row;
            let due = due.unwrap_or(now);
            let content = Content { alarm: None, name, body };
            let row = MessageRow { id, to, content, due, next_at: due, attempts: 0, error: None, fetched: None };
            self.put(&row, spec.as_ref())?;
            moved.count += 1;
            let receiver = receivers.entry(row.to).or_insert(Receiver { last_number: number, spec: None, due });
            receiver.last_number = number;
            receiver.spec = receiver.spec.take().or(spec);
            receiver.due = receiver.due.min(due);
        }
        list_receivers(receivers, &mut moved);
        Ok(Answer::Moved(moved))
    }

    /// Returns the request that has had the key of a message which was sent at this time. A key that this move has added always counts.
    fn first_with_key(
        &mut self,
        new: &KeyRow,
        sent: u64,
        added_keys: &OrdSet<(ChildKey, RequestKey)>,
    ) -> Result<Option<RecordedCall>> {
        let Some(known) = self.tables.request_key(&new.to, &new.key)? else { return Ok(None) };
        let counts = known.expires >= sent || added_keys.contains(&(known.to, known.key));
        Ok(counts.then_some(known.call))
    }
}

/// What a move has stored for one receiver.
struct Receiver {
    /// The number of its last message.
    last_number: u64,
    /// The first spec that any of its messages has.
    spec: Option<Arc<Spec>>,
    /// The earliest due time.
    due: u64,
}

/// Adds the receivers of the latest messages to the answer. The earliest ones could all be those of one kind's backlog.
fn list_receivers(receivers: OrdMap<ChildKey, Receiver>, moved: &mut Moved) {
    let mut others = Vec::from_iter(receivers);
    sort_by(&mut others, |(_, one), (_, other)| one.last_number.cmp(&other.last_number));
    let latest = others.split_off(others.len().saturating_sub(MOVED_RECEIVERS_MAX));
    moved.receivers = latest.into_iter().map(|(to, receiver)| (to, receiver.spec, receiver.due)).collect();
    moved.others_due = others.iter().map(|(_, receiver)| receiver.due).min();
}

/// Returns the first messages of a visit: as many as one of this many equal shares of a move takes.
fn page(
    count_max: usize,
    shares: usize,
    visit_rows: impl FnOnce(Visit<'_, (u64, OutsideRow)>) -> Result<()>,
) -> Result<Vec<(u64, OutsideRow)>> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    visit_rows(&mut |(number, row)| {
        bytes += row.body.len();
        rows.push((number, row));
        rows.len() < count_max.div_ceil(shares) && bytes < MOVED_BYTES_TARGET.div_ceil(shares)
    })?;
    Ok(rows)
}
