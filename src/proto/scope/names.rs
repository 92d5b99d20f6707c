//! Whether the records of typed children have the names of their fields: as long as every member of the scope can read them.
//!
//! Nodes of the first release can't. When one joins, the names are taken out of every record, as an update that changes nothing: whoever
//! runs a child writes its record again. What asks for the same is never restarted.
//!
//! May not: look into arguments. `Forms` takes them apart.

use std::sync::Arc;
use std::time::Duration;

use super::children::{Entry, Local};
use super::{Scope, ScopeMember};
use crate::child::{ChildSpec, Forms, Spec};
use crate::proto::Wakeup;
use crate::proto::context::{Alarm, Context};
use crate::proto::group::{Ability, ChildKey, Claim, Desired, Owned, Record};
use crate::proto::wire::ScopeMessage;

/// So many children are looked at in one turn: few services have more, so that a node of the first release can read all of theirs before it
/// owns any.
const TURN: usize = 1_000;
/// Until the next turn. One takes a few milliseconds at most, so the loop has time for everything else.
const PAUSE: Duration = Duration::from_millis(50);

/// How far the names have been taken out.
#[derive(Debug, Default)]
pub(super) struct Shortening {
    /// Whether every member could read names when members changed last.
    could_read: bool,
    /// The next child, in the order in which they lie in memory.
    next: usize,
}

/// Whether the arguments of a child have names that could be taken out.
fn has_names(entry: &Entry) -> bool {
    let forms = entry.record.as_ref().map(|record| Forms::of(&record.value.spec.args));
    forms.is_some_and(|forms| forms.shortened().is_some())
}

impl Scope {
    pub(super) fn can_all_read_names(&self) -> bool {
        self.abilities.has(Ability::NamedArguments)
    }

    /// What is replicated of a spec.
    pub(super) fn desired_spec(&self, spec: ChildSpec) -> Arc<Spec> {
        Arc::new(spec.desired(self.can_all_read_names()))
    }

    /// Members have changed: looks whether one can't read what the others can.
    pub(super) fn follow_abilities(&mut self, cx: &mut Context) {
        let can_read = self.can_all_read_names();
        if std::mem::replace(&mut self.shortening.could_read, can_read) && !can_read {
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
        if self.can_all_read_names() {
            self.shortening.next = 0;
            return;
        }
        let (first, is_first) = (self.shortening.next, self.is_first_to_read_names());
        let is_mine = |entry: &Entry| {
            let runs_here = matches!(&entry.child, Some(child) if matches!(child.local(), Local::Active(_)));
            let is_live = |record: &Record<Owned>| record.value.claim().is_some_and(Claim::is_live);
            runs_here || (is_first && !entry.claims().any(|(_, record)| is_live(record)))
        };
        let looked_at = self.children.iter_from(first).take(TURN);
        let due = looked_at.filter(|(_, entry)| is_mine(entry) && has_names(entry)).map(|(key, _)| key.clone());
        let due: Vec<ChildKey> = due.collect();
        self.shortening.next = if first + TURN < self.children.known() { first + TURN } else { 0 };
        for key in due {
            let shorter = self.children.record(&key).and_then(|record| record.value.spec.without_names());
            shorter.into_iter().for_each(|spec| self.write_again(cx, &key, spec));
        }
    }

    /// What nobody runs is written by one member, and not by all.
    fn is_first_to_read_names(&self) -> bool {
        let can_write = |member: &ScopeMember| {
            member.abilities.has(Ability::NamedArguments) && member.record.settled && !member.record.left
        };
        let first = self.members.iter().find(|(_, member)| can_write(member));
        first.is_some_and(|(instance, _)| *instance == self.me)
    }

    /// A user asks for what there is already, and with names, which what there is may lack: it was started beside a node of the first
    /// release.
    pub(super) fn add_names(&mut self, cx: &mut Context, key: &ChildKey, spec: &ChildSpec) {
        let Some(held) = self.children.record(key) else { return };
        if spec.forms().named.is_some() && self.can_all_read_names() && Forms::of(&held.value.spec.args).named.is_none()
        {
            self.write_again(cx, key, spec.to_desired(true));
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
