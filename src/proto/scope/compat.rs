//! Exists only for 0.1.0 and 0.1.1 nodes: keeps the arguments of typed children in an [`Encoding`] that every member reads.
//!
//! When such a node joins, the parts that it can't read or compare are removed from every record. The node that runs a child writes its
//! record again, as an update that changes nothing, so no child is restarted.

use std::time::Duration;

use super::desired::Writer;
use super::roster::{Roster, encoding_of};
use super::table::Entry;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::ChildKey;
use crate::proto::wire::ScopeMessage;
use crate::proto::{InstanceId, Wakeup};
use crate::spec::{ChildSpec, Encoding, Forms, Spec};

#[cfg(test)]
mod tests;

/// How many children are checked in one turn. Few services have more, so the old node can read all of them before it owns any.
const TURN: usize = 1_000;
/// The time between two turns. A turn takes a few milliseconds at most.
const PAUSE: Duration = Duration::from_millis(50);

/// The progress of rewriting records in an older encoding.
#[derive(Debug, Default)]
pub(super) struct Downgrade {
    /// What every member could read at the last change of members.
    could_read: Encoding,
    /// The position of the next child in the table.
    next: usize,
}

impl Downgrade {
    /// Starts over if a new member can't read what the others can.
    pub(super) fn members_changed(&mut self, cx: &mut Context, writer: &mut Writer<'_>) {
        let can_read = writer.roster.encoding();
        let could_read = std::mem::replace(&mut self.could_read, can_read);
        if could_read > can_read {
            self.next = 0;
            self.rewrite_all(cx, writer);
        }
    }

    /// Takes one turn, and sets the timer for the next.
    pub(super) fn rewrite_all(&mut self, cx: &mut Context, writer: &mut Writer<'_>) {
        self.rewrite_some(cx, writer);
        if self.next > 0 {
            cx.set_scope_timer(writer.table.scope(), PAUSE, Wakeup::Sync, ScopeTimer::Downgrade);
        }
    }

    /// Rewrites the next records. This also runs periodically, because a node may have written some before it knew of the old member.
    pub(super) fn rewrite_some(&mut self, cx: &mut Context, writer: &mut Writer<'_>) {
        let encoding = writer.roster.encoding();
        let first = std::mem::take(&mut self.next);
        if encoding == Encoding::Exact {
            return;
        }

        // Children that run nowhere are rewritten by one member, not by all.
        let is_first = first_beyond(writer.roster, encoding) == Some(writer.table.me());
        let is_mine =
            |entry: &Entry| entry.runs_here() || is_first && !entry.claims().any(|(_, claim)| claim.is_live());
        let entries = writer.table.iter_from(first).take(TURN).filter(|(_, entry)| is_mine(entry));
        let reduced = entries.filter_map(|(key, entry)| {
            let spec = &entry.record()?.value.spec;
            let forms = Forms::of(&spec.args);
            if forms.reduced(encoding) == forms {
                return None;
            }
            Some((key.clone(), spec.reduced(encoding)?))
        });
        let reduced: Vec<(ChildKey, Spec)> = reduced.collect();

        self.next = if first + TURN < writer.table.len() { first + TURN } else { 0 };
        for (key, spec) in reduced {
            rewrite(cx, writer, &key, spec);
        }
    }
}

/// Returns the first settled member that reads more than this encoding.
fn first_beyond(roster: &Roster, encoding: Encoding) -> Option<InstanceId> {
    let mut settled = roster.iter().filter(|(_, member)| member.record.settled && !member.record.left);
    settled.find(|(_, member)| encoding_of(member.capabilities) > encoding).map(|(instance, _)| instance)
}

/// Restores what was removed from a record for an old node, when a user starts the same child again.
pub(super) fn restore_arguments(cx: &mut Context, writer: &mut Writer<'_>, key: &ChildKey, spec: &ChildSpec) {
    let encoding = writer.roster.encoding();
    let Some(record) = writer.table.record(key).filter(|record| !record.value.spec.is_suspended()) else { return };
    if spec.forms().reduced(encoding).adds_to(Forms::of(&record.value.spec.args)) {
        rewrite(cx, writer, key, spec.to_desired(encoding));
    }
}

fn rewrite(cx: &mut Context, writer: &mut Writer<'_>, key: &ChildKey, spec: Spec) {
    if let Some(record) = writer.write_again(cx, key, spec) {
        cx.publish(writer.table.scope(), ScopeMessage::Put(key.clone(), record));
    }
}
