//! Messages of a bulk, told by how each differs from the one before it: by its child and a few serial numbers.
//!
//! Only the form changes. The sender does what the receiver will do, and sends a sequel only if that gives the very message.
//!
//! May not: know what a message means, or reach beyond one packet.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{INLINE_SPEC_BYTES_MAX, ScopeMessage};
use crate::proto::crdt::{ChildKey, Owned, OwnedKey};
use crate::spec::{NODE_SELECTOR_MAX, Spec};

/// The first byte of a `Message::Sequel`, by which readers know that they have to keep the message before it.
pub(crate) const SEQUEL_TAG: u8 = 29;

/// The steps of children that were written in a row.
const USUAL_STEPS: [i32; 3] = [1; 3];

/// The message before this one in its packet, for another child. All steps wrap around.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequel {
    /// The child.
    pub key: ChildKey,
    /// What is added to the serial number and the birth of its life; to the number of the round, or the serial number and the birth of
    /// the claim; and to the serial number of the record that was replaced. `None` adds 1 to all.
    pub steps: Option<[i32; 3]>,
    /// Its arguments, if they are others.
    pub args: Option<Bytes>,
}

/// The numbers that a sequel changes. For those that a message lacks stands that of the life.
#[inline]
fn numbers(message: &ScopeMessage) -> Option<[u64; 3]> {
    let (life, own, over) = match message {
        ScopeMessage::Put(_, record) => (record.dot, record.dot.n, record.over),
        ScopeMessage::Ask(ask) => (ask.life, ask.round.into(), ask.over),
        ScopeMessage::Answer(answer) => (answer.asked, answer.round.into(), None),
        ScopeMessage::PutOwned(_, record) => {
            (record.value.claim().filter(|claim| claim.last_error.is_none())?.life, record.dot.n, record.over)
        }
        _ => return None,
    };
    Some([life.n, own, over.unwrap_or(life).n])
}

/// Labels are counted first: a peer may send a million empty ones.
fn is_large(spec: &Spec) -> bool {
    spec.node_selector.len() > NODE_SELECTOR_MAX || spec.payload_bytes() > INLINE_SPEC_BYTES_MAX
}

fn spec(message: &ScopeMessage) -> Option<&Arc<Spec>> {
    match message {
        ScopeMessage::Put(_, record) => Some(&record.value.spec),
        ScopeMessage::Ask(ask) => ask.spec.as_ref(),
        _ => None,
    }
}

fn step<'a>(numbers: impl IntoIterator<Item = &'a mut u64>, by: i32) {
    numbers.into_iter().for_each(|number| *number = number.wrapping_add_signed(by.into()));
}

impl Sequel {
    /// Whether a message is one that may have sequels. None that is large may: a few bytes would cost their reader much.
    pub(crate) fn may_follow(message: &ScopeMessage) -> bool {
        numbers(message).is_some() && !spec(message).is_some_and(|spec| is_large(spec))
    }

    /// What turns `last` into `next`, which `last` then is. If there is no such thing, `last` is of no more use.
    #[inline]
    pub(crate) fn between(last: &mut ScopeMessage, next: &ScopeMessage) -> Option<Sequel> {
        let (from, to) = (numbers(last)?, numbers(next)?);
        // What is cut off here shows in the comparison.
        let step = |at: usize| to[at].wrapping_sub(from[at]) as i32;
        let steps = Some([step(0), step(1), step(2)]).filter(|steps| *steps != USUAL_STEPS);
        let key = match next {
            ScopeMessage::Put(key, _) => key.clone(),
            ScopeMessage::Ask(ask) => ask.key.clone(),
            ScopeMessage::Answer(answer) => answer.key.clone(),
            ScopeMessage::PutOwned(key, _) => key.child()?.clone(),
            _ => return None,
        };
        let other =
            spec(last).zip(spec(next)).filter(|(last, next)| !Arc::ptr_eq(last, next) && last.args != next.args);
        // A clone would leave a counter behind with each record.
        let args = other.map(|(_, next)| Bytes::copy_from_slice(&next.args));
        let sequel = Sequel { key, steps, args };
        (sequel.turn(last) && last == next).then_some(sequel)
    }

    /// Turns a message that it [may follow](Self::may_follow) into the one that it stands for. Says whether that is such a message too.
    pub(crate) fn turn(&self, message: &mut ScopeMessage) -> bool {
        let [life, own, over] = self.steps.unwrap_or(USUAL_STEPS);
        let (replaced, spec) = match message {
            ScopeMessage::Put(key, record) => {
                *key = self.key.clone();
                step([&mut record.dot.n, &mut record.birth], life);
                (record.over.as_mut(), Some(&mut record.value.spec))
            }
            ScopeMessage::Ask(ask) => {
                (ask.key, ask.round) = (self.key.clone(), ask.round.wrapping_add_signed(own));
                step([&mut ask.life.n, &mut ask.birth], life);
                (ask.over.as_mut(), ask.spec.as_mut())
            }
            ScopeMessage::Answer(answer) => {
                (answer.key, answer.round) = (self.key.clone(), answer.round.wrapping_add_signed(own));
                step([&mut answer.asked.n], life);
                (None, None)
            }
            ScopeMessage::PutOwned(key, record) => {
                *key = OwnedKey::claim(&self.key, key.instance());
                step([&mut record.dot.n, &mut record.birth], own);
                if let Owned::Claim(claim) = &mut record.value {
                    step([&mut claim.life.n, &mut claim.epoch.birth], life);
                }
                (record.over.as_mut(), None)
            }
            _ => return false,
        };
        step(replaced.map(|dot| &mut dot.n), over);
        let Some((spec, args)) = spec.zip(self.args.as_deref()) else { return true };
        let (kind, node_selector) = (spec.kind.clone(), spec.node_selector.clone());
        *spec = Arc::new(Spec { kind, args: Bytes::copy_from_slice(args), node_selector, ..**spec });
        !is_large(spec)
    }
}

#[cfg(test)]
mod tests;
