//! Delta encoding for batches. A message is encoded by how it differs from the previous one: its child and a few serial numbers.
//!
//! The encoding is lossless. The sender applies the delta as the receiver will, and sends it only if the result equals the message. A delta
//! never refers to another packet, and this module does not interpret messages.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{INLINE_SPEC_BYTES_MAX, ScopeMessage};
use crate::proto::crdt::{ChildKey, Owned, OwnedKey};
use crate::spec::{NODE_SELECTOR_MAX, Spec};

/// The first byte of a `Message::Delta`. It tells a reader to keep the previous message.
pub(crate) const DELTA_TAG: u8 = 29;

/// The increments between children that were written consecutively.
const USUAL_STEPS: [i32; 3] = [1; 3];

/// A delta: the previous message in the packet, for another child. All increments wrap around.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The child.
    pub key: ChildKey,
    /// Three increments: for the serial number and logical clock of the version; for the round, or the serial number and logical clock of
    /// the claim; and for the serial number of the replaced record. `None` adds 1 to each.
    pub steps: Option<[i32; 3]>,
    /// The child's arguments, if they differ.
    pub args: Option<Bytes>,
}

/// Returns the numbers that a delta changes. The version's serial number stands in for any that the message lacks.
#[inline]
fn numbers(message: &ScopeMessage) -> Option<[u64; 3]> {
    let (version, own, over) = match message {
        ScopeMessage::Put(_, record) => (record.dot, record.dot.n, record.over),
        ScopeMessage::Ask(ask) => (ask.version, ask.round.into(), ask.over),
        ScopeMessage::Answer(answer) => (answer.asked, answer.round.into(), None),
        ScopeMessage::PutOwned(_, record) => {
            let claim = record.value.claim()?;
            if claim.details.is_some() {
                return None;
            }
            (claim.version, record.dot.n, record.over)
        }
        _ => return None,
    };
    Some([version.n, own, over.unwrap_or(version).n])
}

/// Checks the number of labels first, because a peer may send a million empty ones.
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
    for number in numbers {
        *number = number.wrapping_add_signed(by.into());
    }
}

impl Delta {
    /// Whether a delta may follow this message. Large messages are excluded, because a few bytes would cost the reader a lot of work.
    pub(crate) fn may_follow(message: &ScopeMessage) -> bool {
        numbers(message).is_some() && !spec(message).is_some_and(|spec| is_large(spec))
    }

    /// Returns the delta from `last` to `next`, and applies it to `last`. After `None`, `last` must be discarded.
    #[inline]
    pub(crate) fn between(last: &mut ScopeMessage, next: &ScopeMessage) -> Option<Delta> {
        let from = numbers(last)?;
        let to = numbers(next)?;
        // The comparison below catches any truncation.
        let step = |at: usize| to[at].wrapping_sub(from[at]) as i32;
        let steps = [step(0), step(1), step(2)];
        let steps = if steps == USUAL_STEPS { None } else { Some(steps) };

        let key = match next {
            ScopeMessage::Put(key, _) => key.clone(),
            ScopeMessage::Ask(ask) => ask.key.clone(),
            ScopeMessage::Answer(answer) => answer.key.clone(),
            ScopeMessage::PutOwned(key, _) => key.child()?.clone(),
            _ => return None,
        };

        let args = match (spec(last), spec(next)) {
            // A clone would allocate a reference count for each record.
            (Some(last), Some(next)) if !Arc::ptr_eq(last, next) && last.args != next.args => {
                Some(Bytes::copy_from_slice(&next.args))
            }
            _ => None,
        };

        let delta = Delta { key, steps, args };
        let may_continue = delta.turn(last);
        (may_continue && last == next).then_some(delta)
    }

    /// Applies the delta to a message that it [may follow](Self::may_follow). Returns whether another delta may follow the result.
    pub(crate) fn turn(&self, message: &mut ScopeMessage) -> bool {
        let [version, own, over] = self.steps.unwrap_or(USUAL_STEPS);
        let (replaced, spec) = match message {
            ScopeMessage::Put(key, record) => {
                *key = self.key.clone();
                step([&mut record.dot.n, &mut record.birth], version);
                (record.over.as_mut(), Some(&mut record.value.spec))
            }
            ScopeMessage::Ask(ask) => {
                ask.key = self.key.clone();
                ask.round = ask.round.wrapping_add_signed(own);
                step([&mut ask.version.n, &mut ask.birth], version);
                (ask.over.as_mut(), ask.spec.as_mut())
            }
            ScopeMessage::Answer(answer) => {
                answer.key = self.key.clone();
                answer.round = answer.round.wrapping_add_signed(own);
                step([&mut answer.asked.n], version);
                (None, None)
            }
            ScopeMessage::PutOwned(key, record) => {
                *key = OwnedKey::claim(&self.key, key.instance());
                step([&mut record.dot.n, &mut record.birth], own);
                if let Owned::Claim(claim) = &mut record.value {
                    step([&mut claim.version.n, &mut claim.epoch.birth], version);
                }
                (record.over.as_mut(), None)
            }
            _ => return false,
        };
        if let Some(replaced) = replaced {
            step([&mut replaced.n], over);
        }

        let Some(spec) = spec else { return true };
        let Some(args) = &self.args else { return true };
        let kind = spec.kind.clone();
        let node_selector = spec.node_selector.clone();
        *spec =
            Arc::new(Spec { kind, args: Bytes::copy_from_slice(args), names: Bytes::new(), node_selector, ..**spec });
        !is_large(spec)
    }
}

#[cfg(test)]
mod tests;
