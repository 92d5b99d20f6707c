//! Records that come from others are merged here, and what depends on a record is noted when it changes.
//!
//! May not: act on anything. Children are only marked.

use super::children::Local;
use super::{Scope, counts, is_shaped};
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, Claim, ClaimState, Desired, Merge, Owned, OwnedKey, Record};
use crate::proto::wire::{Ask, ScopeMessage};
use crate::proto::{Dot, Rule};
use crate::spec::Restart;
use crate::status::Event;

impl Scope {
    /// Records of these children are about to be filed. What that needs from all over the memory is fetched for all at once.
    pub(crate) fn expect_desired<'a>(&self, keys: impl Iterator<Item = &'a ChildKey>) {
        for key in keys {
            self.children.warm(key);
            self.desired.warm(key.hash());
        }
    }

    /// The same for messages like this one.
    pub(crate) fn expect<'a>(&self, like: &ScopeMessage, keys: impl Iterator<Item = &'a ChildKey>) {
        match like {
            ScopeMessage::Put(..) | ScopeMessage::Ask(Ask { spec: Some(_), .. }) => self.expect_desired(keys),
            ScopeMessage::Answer(_) | ScopeMessage::PutOwned(..) => keys.for_each(|key| self.owned.warm(key.hash())),
            _ => {}
        }
    }

    /// Many messages will be made of this one, mostly with its spec.
    pub(crate) fn share_spec(&mut self, message: &mut ScopeMessage) {
        match message {
            ScopeMessage::Put(_, record) => self.children.share(&mut record.value.spec),
            ScopeMessage::Ask(Ask { spec: Some(spec), .. }) => self.children.share(spec),
            _ => {}
        }
    }

    /// R3 for a desired child; `false` if it was refused or has to be learnt by the pull that is open.
    pub(crate) fn take_desired(&mut self, cx: &mut Context, key: ChildKey, record: Record<Desired>) -> bool {
        if self.desired.is_forged(record.dot) {
            self.refuse_forged(cx, record.dot);
            return false;
        }
        if record.value.spec.is_too_large() {
            cx.stats.refused_limit += 1;
            return false;
        }
        if self.children.desired() >= cx.config.limits.children_max && self.children.record(&key).is_none() {
            cx.stats.refused_limit += 1;
            return false;
        }
        let is_other = |held: &Record<Desired>| held.dot != record.dot && record.over != Some(held.dot);
        let rival = self.children.record(&key).is_some_and(is_other).then(|| record.clone());
        match self.desired.put(&mut self.children, key.clone(), record) {
            Merge::Ignored => {
                cx.stats.puts_ignored_in_pull += 1;
                false
            }
            Merge::Known => true,
            Merge::Lost => {
                if let Some(beaten) = rival {
                    self.note_beaten(cx, &key, &beaten);
                    self.rivals.note(cx.now, &key, beaten);
                }
                true
            }
            Merge::Won(displaced) => {
                self.desired_changed(cx, key, displaced);
                true
            }
        }
    }

    /// R4 for a desired child.
    pub(crate) fn take_delete(&mut self, cx: &mut Context, key: &ChildKey, dot: Dot, birth: u64) {
        if self.desired.is_forged(dot) {
            self.refuse_forged(cx, dot);
            return;
        }
        if !self.desired.seen().contains(dot) {
            cx.stats.removed_unheld += 1;
            self.outcomes.forget(cx.rules, key);
            self.mark_awaited(key);
        }
        if let Some(removed) = self.desired.delete(&mut self.children, key, dot, birth) {
            self.desired_changed(cx, key.clone(), Some(removed));
        }
    }

    /// The record of a child changed or went; `displaced` is what was held before.
    pub(crate) fn desired_changed(&mut self, cx: &mut Context, key: ChildKey, displaced: Option<Record<Desired>>) {
        self.carry_run(cx, &key, displaced.as_ref());
        self.follow_record_with_state(&key, displaced.as_ref());
        self.follow_direct(cx, &key);
        self.follow_node_wait(&key, displaced.as_ref());
        let held = self.children.record(&key);
        let over = held.filter(|new| new.dot.writer != self.me).and_then(|new| new.over);
        cx.stats.replaced_over += u64::from(over.is_some() && over == displaced.as_ref().map(|old| old.dot));
        if let Some(old) = &displaced
            && let Some(new) = held
            && new.over != Some(old.dot)
        {
            if old.dot.writer == self.me && !new.value.spec.is_same(&old.value.spec) && !old.is_ended() {
                let lost = Box::new(old.value.spec.shown());
                cx.stats.starts_lost += 1;
                cx.event(self.id, Event::StartLost { id: key.id().clone(), lost });
            }
            self.rivals.note(cx.now, &key, old.clone());
        }
        // Nothing is looked up for what users have written, which is nearly all.
        let is_of_list = [held, displaced.as_ref()].into_iter().flatten().any(|record| record.birth == 0);
        let is_same_kind =
            matches!((&displaced, held), (Some(old), Some(new)) if old.value.spec.is_same(&new.value.spec));
        let is_gone = held.is_none();
        if held.is_some_and(|record| !record.is_ended()) {
            self.outcomes.forget(cx.rules, &key);
        }
        if [held, displaced.as_ref()].into_iter().flatten().any(|record| record.value.spec.group().is_some()) {
            self.follow_group(&key, displaced.as_ref());
        }
        if is_gone {
            self.children.set_owner(&key, None);
        } else if !is_same_kind || !self.declined.is_empty() {
            self.place(&key);
        }
        if is_of_list {
            self.children.count_ended(&key, displaced.as_ref());
            self.note_unlisted(&key, displaced.as_ref());
            self.note_revision(cx, &key, displaced.as_ref());
        }
        if is_of_list || is_gone {
            self.note_listed(cx, &key);
        }
        self.dirty.push(key);
    }

    /// Two concurrent starts may have one birth. The runs of the winner are numbered on from those of the loser, or epochs would fall.
    /// A Temporary child with a run counts as done, so it takes over only the runs of the same spec.
    fn carry_run(&mut self, cx: &Context, key: &ChildKey, displaced: Option<&Record<Desired>>) {
        let Some(old) = displaced.filter(|old| old.birth > 0 && !cx.rules.lacks(Rule::WinnerCountsOn)) else { return };
        let counts_on = |new: &Record<Desired>| {
            new.birth == old.birth
                && (new.value.spec.restart != Restart::Temporary || new.value.spec.is_same(&old.value.spec))
        };
        if self.children.record(key).is_some_and(counts_on)
            && let Some(value) = self.children.value_mut(key)
        {
            value.run = value.run.max(old.value.run);
        }
    }

    pub(super) fn refuse_forged(&mut self, cx: &mut Context, dot: Dot) {
        cx.stats.refused_serial += 1;
        self.forged += 1;
        if self.forged.is_power_of_two() {
            line!(
                SCOPE,
                [serial = dot.n],
                error!(serial, "another process uses this node's instance id; stop one of them")
            );
        }
        if self.forged == 1 {
            cx.event(self.id, Event::SerialConflict);
        }
    }

    /// A claim or a member record, taken only from the instance that it is about, and only while that is active.
    pub(crate) fn take_owned(&mut self, cx: &mut Context, key: OwnedKey, record: Record<Owned>) {
        let writer = key.instance();
        if writer == self.me {
            if self.owned.is_forged(record.dot) {
                self.refuse_forged(cx, record.dot);
            }
            return;
        }
        if record.dot.writer != writer || !is_shaped(&key, &record.value) || !counts(cx, writer) {
            cx.stats.refused_not_member += 1;
            return;
        }
        if self.children.owned_len() >= cx.config.limits.children_max.saturating_mul(2)
            && self.children.owned(&key).is_none()
        {
            cx.stats.refused_limit += 1;
            return;
        }
        match self.owned.put(&mut self.children, key.clone(), record) {
            Merge::Ignored => cx.stats.puts_ignored_in_pull += 1,
            Merge::Known | Merge::Lost => {}
            Merge::Won(displaced) => self.note_owned(cx, &key, displaced),
        }
    }

    pub(super) fn take_owned_delete(&mut self, cx: &mut Context, key: &OwnedKey, dot: Dot) {
        if dot.writer == key.instance()
            && dot.writer != self.me
            && cx.membership.identity_of(dot.writer).is_some()
            && let Some(removed) = self.owned.delete_until(&mut self.children, key, dot)
        {
            self.note_owned_gone(cx, key, &removed);
        }
    }

    /// A record that a member owns is new here, or has only ended what was held: its removal may have come before it.
    pub(crate) fn note_owned(&mut self, cx: &mut Context, key: &OwnedKey, displaced: Option<Record<Owned>>) {
        let Some(record) = self.children.owned(key).cloned() else {
            return displaced.into_iter().for_each(|ended| self.note_owned_gone(cx, key, &ended));
        };
        match (&record.value, key.child()) {
            (Owned::Member(_), None) => self.note_member(cx, key.instance(), &record),
            (Owned::Claim(claim), Some(child)) => {
                self.note_declined(cx, key, &record, displaced.as_ref());
                self.note_claim(cx, key, child, claim);
            }
            _ => cx.stats.refused_malformed += 1,
        }
    }

    /// The highest run of a life outlives the claim that told of it, so that epochs rise across a failover.
    fn note_run(&mut self, cx: &Context, child: &ChildKey, claim: &Claim) {
        let held = self.children.record(child).filter(|record| record.birth == claim.epoch.birth);
        let is_higher = held.is_some_and(|record| record.value.run < claim.epoch.run);
        if is_higher
            && !cx.rules.lacks(Rule::RunOutlivesClaim)
            && let Some(value) = self.children.value_mut(child)
        {
            value.run = claim.epoch.run;
        }
    }

    pub(super) fn note_claim(&mut self, cx: &Context, key: &OwnedKey, child: &ChildKey, claim: &Claim) {
        self.note_run(cx, child, claim);
        let is_declined = claim.state == ClaimState::Declined;
        let was_declined = if is_declined { !self.declined.insert(key.clone()) } else { self.declined.remove(key) };
        // A member that declined one life and then the next looks no different, but counts for the next only now.
        if is_declined || was_declined {
            self.place(child);
            self.dirty.push(child.clone());
        } else if self.waiters.contains_key(child)
            || self.watches.contains_key(child) && !cx.rules.lacks(Rule::ClaimsWakeWatchers)
            || self.directs.contains_key(child)
            || !matches!(self.children.local(child), Local::Idle(_))
            || self.may_leave_any() && self.owner(child) == Some(self.me)
            || self.left_alone.contains(child)
            || self.absences.keeps(child)
            || self.states.contains(child)
        {
            self.dirty.push(child.clone());
        }
        if claim.state == ClaimState::Running
            && self.declines.fails_any()
            && let Some(record) = self.children.record(child)
        {
            self.declines.note_running(cx.now, &record.value.spec.kind);
        }
    }

    /// A record that a member owned is gone.
    pub(crate) fn note_owned_gone(&mut self, cx: &mut Context, key: &OwnedKey, record: &Record<Owned>) {
        match (&record.value, key.child()) {
            (Owned::Claim(claim), Some(child)) => {
                self.note_run(cx, child, claim);
                if self.declined.remove(key) {
                    self.place(child);
                } else {
                    self.note_released(cx, child, key.instance(), claim);
                }
                self.dirty.push(child.clone());
            }
            _ if key.instance() != self.me => self.forget_member(cx, key.instance()),
            _ => {}
        }
    }
}
