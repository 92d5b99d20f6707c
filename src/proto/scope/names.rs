//! Keeps the arguments of typed children in the richest [`Encoding`] that every member of the scope reads.
//!
//! When a node of a released revision joins, what it can't read or compare is taken out of every record, as an update that changes
//! nothing: whoever runs a child writes its record again. What asks for the same is never restarted.
//!
//! May not: look into arguments. `Forms` takes them apart.

use std::sync::Arc;
use std::time::Duration;

use super::children::{Entry, Local};
use super::{Scope, ScopeMember};
use crate::proto::Wakeup;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{Abilities, Ability, ChildKey, Claim, Desired, Owned, Record};
use crate::proto::wire::ScopeMessage;
use crate::spec::{ChildSpec, Encoding, Forms, Spec};

/// So many children are looked at in one turn: few services have more, so that a node of the first release can read all of theirs before it
/// owns any.
const TURN: usize = 1_000;
/// Until the next turn. One takes a few milliseconds at most, so the loop has time for everything else.
const PAUSE: Duration = Duration::from_millis(50);

/// How far the names have been taken out.
#[derive(Debug, Default)]
pub(super) struct Shortening {
    /// What every member could read when members changed last.
    could_read: Encoding,
    /// The next child, in the order in which they lie in memory.
    next: usize,
}

/// Whether the arguments of a child have something that is to be taken out for this encoding.
fn exceeds(entry: &Entry, encoding: Encoding) -> bool {
    let forms = entry.record.as_ref().map(|record| Forms::of(&record.value.spec.args));
    forms.is_some_and(|forms| forms.reduced(encoding) != forms)
}

fn encoding_of(abilities: Abilities) -> Encoding {
    match (abilities.has(Ability::NamedArguments), abilities.has(Ability::ExactValues)) {
        (true, true) => Encoding::Exact,
        (true, false) => Encoding::Named,
        (false, _) => Encoding::Plain,
    }
}

impl Scope {
    /// What every member reads.
    pub(super) fn encoding(&self) -> Encoding {
        encoding_of(self.abilities)
    }

    /// What is replicated of a spec.
    pub(super) fn desired_spec(&self, spec: ChildSpec) -> Arc<Spec> {
        Arc::new(spec.desired(self.encoding()))
    }

    /// Members have changed: looks whether one can't read what the others can.
    pub(super) fn follow_abilities(&mut self, cx: &mut Context) {
        let can_read = self.encoding();
        if std::mem::replace(&mut self.shortening.could_read, can_read) > can_read {
            self.shortening.next = 0;
            self.shorten_all(cx);
        }
    }

    /// Takes the names out of all records, in turns.
    pub(crate) fn shorten_all(&mut self, cx: &mut Context) {
        self.shorten_some(cx);
        if self.shortening.next > 0 {
            cx.set_timer(PAUSE, Wakeup::Sync, Alarm::Names(self.id));
        }
    }

    /// Takes them out of the next records. Later too, by the safety net: somebody may have written some before he knew of a member
    /// that can't read them.
    pub(super) fn shorten_some(&mut self, cx: &mut Context) {
        let encoding = self.encoding();
        if encoding == Encoding::Exact {
            self.shortening.next = 0;
            return;
        }
        let (first, is_first) = (self.shortening.next, self.is_first_beyond(encoding));
        let is_mine = |entry: &Entry| {
            let runs_here = matches!(&entry.child, Some(child) if matches!(child.local(), Local::Active(_)));
            let is_live = |record: &Record<Owned>| record.value.claim().is_some_and(Claim::is_live);
            runs_here || (is_first && !entry.claims().any(|(_, record)| is_live(record)))
        };
        let looked_at = self.children.iter_from(first).take(TURN);
        let due = looked_at.filter(|(_, entry)| is_mine(entry) && exceeds(entry, encoding)).map(|(key, _)| key.clone());
        let due: Vec<ChildKey> = due.collect();
        self.shortening.next = if first + TURN < self.children.known() { first + TURN } else { 0 };
        for key in due {
            let shorter = self.children.record(&key).and_then(|record| record.value.spec.reduced(encoding));
            shorter.into_iter().for_each(|spec| self.write_again(cx, &key, spec));
        }
    }

    /// What nobody runs is written by one member, and not by all.
    fn is_first_beyond(&self, encoding: Encoding) -> bool {
        let can_write = |member: &ScopeMember| {
            encoding_of(member.abilities) > encoding && member.record.settled && !member.record.left
        };
        let first = self.members.iter().find(|(_, member)| can_write(member));
        first.is_some_and(|(instance, _)| *instance == self.me)
    }

    /// A user asks for what there is already, and with names or an order that the record may lack: it was written beside a
    /// released node.
    pub(super) fn add_names(&mut self, cx: &mut Context, key: &ChildKey, spec: &ChildSpec) {
        let Some(held) = self.children.record(key) else { return };
        if spec.forms().reduced(self.encoding()).adds_to(Forms::of(&held.value.spec.args)) {
            self.write_again(cx, key, spec.to_desired(self.encoding()));
        }
    }

    /// Writes a record in other bytes that ask for the same.
    fn write_again(&mut self, cx: &mut Context, key: &ChildKey, spec: Spec) {
        let Some(held) = self.children.record(key).cloned() else { return };
        let value = Desired { spec: Arc::new(spec), run: held.value.run };
        let record = self.desired.write_again(&mut self.children, key.clone(), value).clone();
        self.desired_changed(cx, key.clone(), Some(held));
        let put = ScopeMessage::Put(key.clone(), record);
        cx.publish(self.id, put);
    }
}

#[cfg(test)]
mod tests;
