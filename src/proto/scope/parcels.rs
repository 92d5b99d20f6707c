//! Starts of one call that go to their owner together. They arrive whole or not at all, so that one acknowledgement stands for all.
//! If that fails to come, each is told by itself, as any other start is.
//!
//! May not: write records, or answer calls.

use std::collections::BTreeMap;

use super::Scope;
use super::telling::DIRECT_PACE;
use crate::proto::context::{Alarm, Context};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::wire::{FRAME_BYTES_TARGET, ScopeMessage};
use crate::proto::{Dot, Identity, InstanceId, Rule, Wakeup};

/// What a record takes at most beside its id, its kind and its payload.
const RECORD_BYTES: usize = 112;

#[derive(Debug)]
struct Parcel {
    to: InstanceId,
    lives: Vec<(ChildKey, Dot)>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Parcels {
    /// Those that are not acknowledged, by the last life in each.
    sent: BTreeMap<Dot, Parcel>,
    starts: usize,
}

impl Parcels {
    /// How many starts are not acknowledged.
    pub(super) fn len(&self) -> usize {
        self.starts
    }

    /// A member has a life. Says whether that was the last of a parcel to it.
    pub(super) fn acknowledge(&mut self, from: InstanceId, last: Dot) -> bool {
        self.sent.get(&last).is_some_and(|parcel| parcel.to == from) && self.take(last).is_some()
    }

    fn take(&mut self, last: Dot) -> Option<Parcel> {
        let parcel = self.sent.remove(&last)?;
        self.starts -= parcel.lives.len();
        Some(parcel)
    }
}

impl Scope {
    /// Tells of children that were just written. Those that follow each other and have one owner share a parcel.
    pub(super) fn send_parcels(&mut self, cx: &mut Context, keys: Vec<ChildKey>) {
        let (mut to, mut puts, mut filled) = (None, Vec::new(), 0);
        for key in keys {
            self.publish_desired(cx, &key);
            if self.is_claimed_elsewhere(&key) {
                self.tell_acting(cx, &key);
                continue;
            }
            let Some(owner) = self.owner(&key).and_then(|owner| cx.membership.identity_of(owner)) else { continue };
            let Some(record) = self.children.record(&key).cloned() else { continue };
            let spec = &record.value.spec;
            let bytes = RECORD_BYTES + key.id().as_bytes().len() + spec.kind.as_str().len() + spec.payload_bytes();
            if let Some(to) = to.replace(owner).filter(|to| *to != owner || filled + bytes > FRAME_BYTES_TARGET / 2) {
                self.send_parcel(cx, to, std::mem::take(&mut puts));
                filled = 0;
            }
            filled += bytes;
            puts.push((key, record));
        }
        if let Some(to) = to {
            self.send_parcel(cx, to, puts);
        }
    }

    fn send_parcel(&mut self, cx: &mut Context, to: Identity, puts: Vec<(ChildKey, Record<Desired>)>) {
        let lives: Vec<_> = puts.iter().map(|(key, record)| (key.clone(), record.dot)).collect();
        let Some(&(_, last)) = lives.last() else { return };
        let messages = puts.into_iter().map(|(key, record)| match record.dot == last {
            true => ScopeMessage::PutDirect(key, record),
            false => ScopeMessage::Put(key, record),
        });
        cx.outbox.push_parcel(to, self.id, messages);
        self.unheard.note_told(cx.now, &[to]);
        self.parcels.starts += lives.len();
        self.parcels.sent.insert(last, Parcel { to: to.instance, lives });
        let taking = DIRECT_PACE.saturating_mul(u32::try_from(self.parcels.starts).unwrap_or(u32::MAX));
        cx.set_timer(cx.ask_retry(1) + taking, Wakeup::Ask, Alarm::Parcel(self.id, last));
    }

    /// A parcel should have been acknowledged by now.
    pub(crate) fn repeat_parcel(&mut self, cx: &mut Context, last: Dot) {
        let Some(parcel) = self.parcels.take(last).filter(|_| !cx.rules.lacks(Rule::ParcelsAreRepeated)) else {
            return;
        };
        for (key, dot) in parcel.lives {
            let is_live = self.children.record(&key).is_some_and(|record| record.dot == dot);
            if is_live && !self.directs.contains_key(&key) {
                cx.stats.directs_retried += 1;
                self.tell_acting(cx, &key);
            }
        }
    }
}
