//! Lets the store decide between two starts of one new id.
//!
//! Two nodes may both read that a child has no row, and each would then acknowledge its own spec. So the version of a new child goes to the
//! store first, and into the table only when the store has taken it. A version that the store refuses has reached no other node, and is
//! dropped. Its start is then answered like any start of an existing child.
//!
//! - **D8** A start of a child that has neither a record nor a row is written to the store before it takes effect. If the store does not
//!   answer in time, the start takes effect and goes into the journal, as in D3. Without this rule, two starts with different specs are both
//!   acknowledged, and one is then replaced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::Durability;
use super::commands::{COMMAND_TIMEOUT, Unread};
use super::merge::{Merged, differences};
use crate::base::ordered::OrdSet;
use crate::error::{DurabilityError, StoreError};
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::scope::store_client::{BYTES_TARGET, CHANGES_MAX, Channel, REQUEST_TIMEOUT};
use crate::proto::scope::table::Table;
use crate::proto::store::{Answer, Change, Difference, Operation, Row};
use crate::proto::{Command, Dot, Rule, Time, previous};
use crate::spec::Spec;

/// A start whose version waits for the store.
#[derive(Debug)]
struct FirstWrite {
    start: Unread,
    record: Record<Desired>,
    /// The version of a row that this node has removed, and that the store still had.
    removed: Option<Dot>,
    since: Time,
}

/// The starts that wait, and the write in flight.
#[derive(Debug, Default)]
pub(super) struct FirstWrites {
    pub(super) channel: Channel,
    /// The oldest first. The write in flight is for the first `sent` of them.
    waiting: VecDeque<FirstWrite>,
    sent: usize,
    keys: OrdSet<ChildKey>,
}

impl FirstWrites {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.channel.deadline(if self.waiting.is_empty() { None } else { Some(Time::ZERO) })
    }

    /// Returns when the next start fails, unless the store answers. Each successful write begins the timeout again.
    pub(super) fn expiry(&self) -> Option<Time> {
        Some(self.waiting.front()?.since.max(self.channel.succeeded()) + COMMAND_TIMEOUT)
    }

    pub(super) fn send(&mut self, cx: &mut Context, table: &Table) {
        if self.waiting.is_empty() || !self.channel.is_ready(cx.now()) {
            return;
        }
        let scale = self.channel.scale();
        let mut changes = Vec::new();
        let mut bytes = 0;
        for FirstWrite { start, record, removed, .. } in self.waiting.iter().take(scale.of(CHANGES_MAX)) {
            if bytes >= scale.of(BYTES_TARGET) {
                break;
            }
            bytes += record.value.spec.payload_bytes();
            let removed = removed.iter().copied().collect();
            changes.push(Change { key: start.key.clone(), removed, record: Some(record.clone()), runs_here: false });
        }
        self.sent = changes.len();
        // The server shows no progress while it writes, so it gets a second more for each megabyte.
        let timeout = self.channel.stretched(REQUEST_TIMEOUT + Duration::from_micros(bytes as u64));
        let write = Operation::Write { instance: table.me(), top: table.desired().top(), changes };
        self.channel.send(cx, table.scope(), timeout, write);
    }

    /// Whether a waiting start is in the group of this spec, and may conflict with it.
    fn may_conflict_with(&self, spec: &Spec) -> bool {
        let Some(group) = spec.group() else { return false };
        let mut specs = self.waiting.iter().rev().map(|first| &first.record.value.spec);
        specs.find(|other| other.group() == Some(group)).is_some_and(|other| !spec.is_same_except_arguments(other))
    }
}

impl Durability<'_> {
    /// Whether a command can be decided only when earlier starts have been answered by the store.
    pub(super) fn awaits_first_writes(&self, cx: &Context, read: &Unread) -> bool {
        let writes = &self.state.first_writes;
        let Command::Start { spec, .. } = &read.command else { return writes.keys.contains(&read.key) };
        let may_be_full = self.table.records_len() + writes.waiting.len() >= cx.config().limits.children_max;
        !writes.is_idle() && (writes.keys.contains(&read.key) || may_be_full || writes.may_conflict_with(spec.spec()))
    }

    /// Queues the version of a start that would create its child, and returns any other command. `stored` is the version of the child's row.
    pub(super) fn write_first(&mut self, cx: &Context, read: Unread, stored: Option<Dot>) -> Option<Unread> {
        let Command::Start { spec, .. } = &read.command else { return Some(read) };
        let is_new = self.table.record(&read.key).is_none() && stored.is_none_or(|row| self.table.has_seen(row));
        if !is_new
            || !self.api().would_accept(cx, spec)
            || cx.lacks(Rule::FirstWritesWin)
            || cx.lacks(Rule::RepliesAwaitCommit)
        {
            return Some(read);
        }
        let spec = previous::readable_spec(self.roster.has_previous(), Arc::new(spec.to_desired()));
        let record = self.table.replicas().desired.reserve(Desired { spec, run: 0 });
        let writes = &mut self.state.first_writes;
        writes.keys.insert(read.key.clone());
        writes.waiting.push_back(FirstWrite { start: read, record, removed: stored, since: cx.now() });
        None
    }

    pub(super) fn handle_first_writes(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let writes = &mut self.state.first_writes;
        let count = std::mem::take(&mut writes.sent);
        let Some((_, (top, mut differences))) = writes.channel.finish(cx, result.and_then(differences)) else { return };
        let answered = Vec::from_iter(writes.waiting.drain(..count));
        self.table.replicas().desired.note_top(top);

        let mut again = Vec::new();
        for first in answered {
            let difference = differences.remove(&first.start.key);
            again.extend(self.conclude(cx, first, difference));
        }
        let writes = &mut self.state.first_writes;
        if !again.is_empty() {
            writes.channel.pause(cx.now());
        }
        for first in again.into_iter().rev() {
            writes.waiting.push_front(first);
        }
    }

    /// Acts on the answer for one start. Returns the start if it has to be written again.
    fn conclude(&mut self, cx: &mut Context, first: FirstWrite, difference: Option<Difference>) -> Option<FirstWrite> {
        let key = first.start.key.clone();
        let own = first.record.dot;
        let (row, is_over) = match difference {
            Some(Difference { row, is_over, .. }) => (row, is_over),
            None => (Some(Row { record: first.record.clone(), runner: None }), false),
        };
        let stored = row.as_ref().map(|row| row.record.dot);
        if self.merge_row(cx, &key, row, is_over.then_some(own)) == Merged::Later {
            return Some(first);
        }

        // If the version is over, an earlier attempt has stored it, and another node has updated or terminated the child since.
        let was_stored = stored == Some(own) || is_over;
        if !was_stored && self.table.record(&key).is_none() && stored.is_none_or(|row| self.table.has_seen(row)) {
            // This node has removed the version that has kept the start out.
            return Some(FirstWrite { removed: stored, ..first });
        }
        self.state.first_writes.keys.remove(&key);
        if stored != Some(own) {
            // The store has to remember the removal too, because an attempt that has timed out may still arrive.
            self.writer().merge_removal(cx, &key, own, 0);
            self.store.journal.mark(&key, [own]);
        }

        if was_stored {
            self.confirm_start(cx, first.start);
        } else {
            self.decide(cx, first.start.request, key, first.start.command);
        }
        None
    }

    /// Lets the starts take effect that have waited too long, and fails their commands.
    pub(super) fn expire_first_writes(&mut self, cx: &mut Context) {
        while self.state.first_writes.expiry().is_some_and(|due| due <= cx.now())
            && let Some(FirstWrite { start, record, removed, .. }) = self.state.first_writes.waiting.pop_front()
        {
            let writes = &mut self.state.first_writes;
            writes.sent = writes.sent.saturating_sub(1);
            writes.keys.remove(&start.key);
            let error = writes.channel.error(cx.now());
            self.store.journal.mark(&start.key, removed.into_iter().chain([record.dot]));
            self.writer().merge(cx, &start.key, record);
            self.state.commands.fail(cx, start.request, DurabilityError::NotDurable(error));
            self.confirm_start(cx, start);
        }
    }
}
