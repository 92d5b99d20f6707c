//! Turns the records of one actor into the steps that the search puts in order.
//!
//! A write is *pending* if it is in doubt or is a durable message: it may take effect at any later time. Each pending write doubles the
//! work of the search, so they are narrowed down by what the replies to other operations show. That changes no verdict.

use std::collections::BTreeMap;

use super::model::{Action, End, Entries};
use crate::history::{Outcome, Phase, Record};
use crate::workload::{Change, Operation, Query, Reply};

/// Later than every event.
const NEVER: i64 = i64::MAX / 2;

/// An action, and the interval in which it must have taken effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step<'a> {
    pub(super) action: Action,
    pub(super) earliest: i64,
    pub(super) latest: i64,
    pub(super) record: &'a Record,
}

/// Returns the steps of these records. An undelivered operation has none, so the history fails if its value is ever seen.
pub(super) fn prepare(records: &[Record]) -> Vec<Step<'_>> {
    let evidence = Evidence::of(records);
    let mut steps = Vec::new();
    for record in records {
        let is_message = matches!(record.invocation.operation, Operation::Send(_));
        let step = match &record.outcome {
            Outcome::Undelivered => None,
            Outcome::Ok(reply) if !is_message => Some(completed_step(record, reply)),
            Outcome::Ok(_) | Outcome::InDoubt => pending_step(record, &evidence),
        };
        steps.extend(step);
    }
    steps
}

/// Returns the change that an operation amounts to, or `None` for a query.
fn change_of(operation: Operation) -> Option<Change> {
    match operation {
        Operation::Read(_) | Operation::ReadWithKey(_) => None,
        Operation::Call(change) | Operation::CallWithKey(change) | Operation::Send(change) => Some(change),
        Operation::IdempotentPut { value } => Some(Change::Put { value, id: value }),
        Operation::DeleteChild => Some(Change::Delete),
    }
}

fn completed_step<'a>(record: &'a Record, reply: &Reply) -> Step<'a> {
    let action = match (change_of(record.invocation.operation), reply) {
        (None, Reply::List(values)) => Action::List { found: Entries::of(values) },
        (None | Some(Change::SaveAndGet), &Reply::Value { value, .. }) => Action::Get { found: value },
        (Some(Change::Swap { value }), &Reply::Value { value: found, .. }) => {
            Action::Swap { value, found: Some(found) }
        }
        (Some(Change::CompareAndSet { expected, value, .. }), &Reply::Value { value: found, .. }) => {
            if found == expected { Action::Replace { expected, value } } else { Action::Mismatch { found } }
        }
        (Some(Change::Put { value, .. }), _) => Action::Put { value },
        (Some(Change::Delete), _) => Action::Put { value: 0 },
        (Some(Change::Append { value }), &Reply::Appended { previous, position }) => {
            Action::Append { value, found: Some(End { last: previous, length: position }) }
        }
        _ => panic!("the reply belongs to another request: {record:?}"),
    };
    let completed_at = record.completed_at.expect("an operation with a reply has ended");
    Step { action, earliest: record.invocation.at.order, latest: completed_at.order, record }
}

/// Returns the step of an operation whose effect its caller has not seen, or `None` if it can't have had any that matters.
fn pending_step<'a>(record: &'a Record, evidence: &Evidence<'_>) -> Option<Step<'a>> {
    let earliest = record.invocation.at.order;
    let step = |action, latest: i64| Step { action, earliest, latest: latest.max(earliest), record };
    match change_of(record.invocation.operation)? {
        Change::SaveAndGet => None,
        // No reply can show which delete has taken effect.
        Change::Delete => Some(step(Action::Put { value: 0 }, NEVER)),
        // The next three are left out if no reply shows them. They have then had no effect, or were overwritten unnoticed.
        Change::Swap { value } => Some(step(Action::Swap { value, found: None }, evidence.first_seen(value)?)),
        Change::CompareAndSet { expected, value, .. } => {
            Some(step(Action::Replace { expected, value }, evidence.first_seen(value)?))
        }
        Change::Put { value, id } => Some(step(Action::Put { value }, evidence.first_seen(id)?)),
        Change::Append { value } => {
            let is_acknowledged = record.reply().is_some();
            let latest = evidence.append_deadline(value, is_acknowledged)?;
            Some(step(Action::Append { value, found: evidence.end_before(value) }, latest))
        }
    }
}

/// What the replies of an actor show about its pending writes.
#[derive(Default)]
struct Evidence<'a> {
    /// For each value and each id of a put, when the first reply that has it arrived.
    first_seen: BTreeMap<u64, i64>,
    longest_list: &'a [u64],
    /// When the final read of the list began, if one has succeeded.
    final_list_at: Option<i64>,
}

impl<'a> Evidence<'a> {
    fn of(records: &'a [Record]) -> Evidence<'a> {
        let mut evidence = Evidence::default();
        for record in records {
            let Some(reply) = record.reply() else { continue };
            let at = record.completed_at.expect("an operation with a reply has ended").order;
            match reply {
                Reply::Value { value, last_put } => {
                    evidence.see(*value, at);
                    if let Some(id) = last_put {
                        evidence.see(*id, at);
                    }
                }
                Reply::Appended { previous, .. } => evidence.see(*previous, at),
                Reply::List(values) => {
                    for value in values {
                        evidence.see(*value, at);
                    }
                    if values.len() > evidence.longest_list.len() {
                        evidence.longest_list = values;
                    }
                }
                Reply::Done => {}
            }

            let invocation = &record.invocation;
            if invocation.phase == Phase::Final && invocation.operation == Operation::Read(Query::List) {
                evidence.final_list_at = Some(invocation.at.order);
            }
        }
        evidence
    }

    fn see(&mut self, value: u64, at: i64) {
        let first = self.first_seen.entry(value).or_insert(at);
        *first = at.min(*first);
    }

    fn first_seen(&self, value: u64) -> Option<i64> {
        self.first_seen.get(&value).copied()
    }

    /// Returns by when a pending append must have taken effect, or `None` if it has not.
    fn append_deadline(&self, value: u64, is_acknowledged: bool) -> Option<i64> {
        if let Some(at) = self.first_seen(value) {
            return Some(at);
        }
        match self.final_list_at {
            // An acknowledged message must be in the final list. This one is not, so the search will fail.
            Some(at) if is_acknowledged => Some(at - 1),
            Some(_) => None,
            // Without the final list, an append that nobody has seen may still explain a position.
            None => Some(NEVER),
        }
    }

    /// Returns what the append of this value has found, if a list shows that.
    fn end_before(&self, value: u64) -> Option<End> {
        let position = self.longest_list.iter().position(|listed| *listed == value)?;
        let last = self.longest_list[..position].last().copied().unwrap_or(0);
        Some(End { last, length: position as u64 })
    }
}
