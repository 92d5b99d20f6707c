//! What sends and moves do to the messages from outside.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{Result, Tables, Transaction, Visit, first};
use crate::proto::Rule;
use crate::proto::store::Answer;
use crate::proto::store::messages::{Content, MessageId, MessageRow, TIME_MAX};
use crate::proto::store::outside::{
    AcceptedKind, Admission, MOVED_BYTES_TARGET, MOVED_MAX, MOVED_POSITION, Moved, OutsideRow, OutsideStatus, Sent,
};
use crate::proto::store::request_keys::{KeyRow, RecordedCall, RequestKey};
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
    /// Removes a message.
    fn remove_outside(&mut self, number: u64) -> Result<()>;
}

impl<T: Tables> Transaction<'_, T> {
    /// Nothing is ever taken back, because another version of the service may still have it.
    pub(super) fn accept(&mut self, kinds: &[AcceptedKind]) -> Result<Answer> {
        self.tables.set_accepted("", "", None)?;
        for AcceptedKind { spec, requests } in kinds {
            requests
                .iter()
                .try_for_each(|request| self.tables.set_accepted(spec.kind.as_str(), request, Some(spec)))?;
        }
        Ok(Answer::Done)
    }

    pub(super) fn outside_status(&mut self) -> Result<OutsideStatus> {
        if self.tables.accepted("", "")?.is_none() {
            return Ok(OutsideStatus::Closed);
        }
        let waiting = first(|visit| self.tables.outside_rows(0, visit))?;
        let is_waiting = waiting.is_some() && !self.rules.lacks(Rule::ClaimsReportOutside);
        Ok(if is_waiting { OutsideStatus::Waiting } else { OutsideStatus::Empty })
    }

    /// O1: it only appends.
    pub(super) fn send(&mut self, rows: &[OutsideRow], admission: &Admission) -> Result<Answer> {
        let (now, is_open) =
            (self.tables.now(), *admission == Admission::Any || self.tables.accepted("", "")?.is_some());
        let send = |row: &OutsideRow| {
            let spec = match admission {
                _ if !is_open => return Ok(Sent::NotOptedIn),
                Admission::Known(kind) => self.tables.accepted(kind, &row.name)?,
                _ => Some(row.spec.clone()),
            };
            let (Some(spec), sent) = (spec, row.sent.unwrap_or(now)) else { return Ok(Sent::Unknown) };
            // The key may have been swept after the deadline, so a late copy would no longer be recognised as a repetition.
            if row.deadline.is_some_and(|deadline| deadline < sent) && !self.rules.lacks(Rule::LateSendsAreRefused) {
                return Ok(Sent::Late);
            }
            self.tables.append_outside(&OutsideRow { spec, sent: Some(sent), ..row.clone() }).map(|()| Sent::Done)
        };
        Ok(Answer::Sent { now, results: rows.iter().map(send).collect::<Result<_>>()? })
    }

    /// Returns the messages after this number, as many as one move takes.
    pub(super) fn next_outside(&mut self, after: u64) -> Result<Vec<(u64, OutsideRow)>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        self.tables.outside_rows(after, &mut |row| {
            bytes += row.1.body.len();
            rows.push(row);
            rows.len() < MOVED_MAX && bytes < MOVED_BYTES_TARGET
        })?;
        Ok(rows)
    }

    /// O2: it has no cursor, because a message with a low number may be committed late.
    pub(super) fn move_outside(&mut self, retention: u64) -> Result<Answer> {
        let (now, mut added) = (self.tables.now(), BTreeSet::new());
        let mut moved = Moved { now, ..Moved::default() };
        for (number, row) in self.next_outside(0)? {
            self.tables.remove_outside(number)?;
            // A sender repeats a message whose outcome is in doubt, and only the key keeps it from being delivered twice.
            if let Some(key) = row.key.as_ref().filter(|_| !self.rules.lacks(Rule::KeysStopRepeats)) {
                let (sent, id) = (row.sent.unwrap_or(now), (row.to.clone(), RequestKey::of_message(key)));
                let call = RecordedCall { digest: row.digest, reply: Bytes::copy_from_slice(row.name.as_bytes()) };
                let known =
                    self.tables.request_key(&id.0, &id.1)?.filter(|it| it.expires >= sent || added.contains(&id));
                if let Some(KeyRow { call: known, .. }) = known {
                    let is_other = known.reply != call.reply || known.digest.contradicts(call.digest);
                    moved.conflicts.extend(is_other.then(|| (row.to, key.clone())));
                    moved.repeats += 1;
                    continue;
                }
                let expires = row.deadline.unwrap_or(sent.saturating_add(retention)).min(TIME_MAX);
                self.tables.set_request_key(&KeyRow { to: id.0.clone(), key: id.1.clone(), call, expires })?;
                added.insert(id);
            }
            let OutsideRow { to, spec, name, body, due, .. } = row;
            let (id, due) = (MessageId::new(now, number, MOVED_POSITION), due.unwrap_or(now));
            let content = Content { alarm: None, name, body };
            let row = MessageRow { id, to, content, due, next_at: due, attempts: 0, error: None, fetched: None };
            self.put(&row, spec.as_ref())?;
            moved.messages.push((row.to, spec, due));
        }
        Ok(Answer::Moved(moved))
    }
}
