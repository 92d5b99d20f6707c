//! Notices that an operator has changed a saved state without the nodes, for example to erase an actor.
//!
//! Such a change supersedes the child's run, but a run that only reads would never find that out. So the operator also takes a new token
//! for one reserved slot. A node with runs reads that slot every few seconds, and verifies all its runs when the token has changed (V7).
//!
//! The slot is not read with the renewals, because a lock on the table of the slots would then cost the lease.
//!
//! - **V7** An operator who takes a child's token without the nodes also takes a new token for the slot `haulout:notice`. A node with runs
//!   that use the store reads that slot every 5 s. After a change it makes a pass of V1 at once, and another after the next read. Without
//!   this rule, an erased actor that is only read keeps showing its data.

use std::time::Duration;

use super::{Channel, REQUEST_TIMEOUT, Saves, unexpected};
use crate::error::StoreError;
use crate::proto::context::Context;
use crate::proto::scope::table::Table;
use crate::proto::store::{Answer, Operation, notice_key};
use crate::proto::{Rule, Time};

/// The time between two reads of the slot, and the least time between two passes.
const INTERVAL: Duration = Duration::from_secs(5);
/// A pass misses a run whose load is on its way, so another follows.
const PASSES: u8 = 2;

#[derive(Debug, Default)]
pub(crate) struct Notices {
    pub(crate) channel: Channel,
    /// The token that the slot had at the last read, or 0 if there was no slot.
    token: u64,
    next_read: Time,
    /// How many passes of the verification the last change still calls for.
    passes_due: u8,
}

impl Notices {
    /// Reads the slot if that is due. No timer is set for that, because the renewals wake the node every second.
    pub(crate) fn send(&mut self, cx: &mut Context, table: &Table, saves: &Saves) {
        if !saves.has_users() {
            self.next_read = cx.now() + INTERVAL;
        } else if self.next_read <= cx.now()
            && self.channel.is_ready(cx.now())
            && cx.obeys(Rule::OutsideChangesAreNoticed)
        {
            self.next_read = cx.now() + INTERVAL;
            let read = Operation::ReadSlots(vec![notice_key()]);
            self.channel.send(cx, table.scope(), self.channel.stretched(REQUEST_TIMEOUT), read);
        }
    }

    pub(crate) fn handle(
        &mut self,
        cx: &mut Context,
        table: &Table,
        saves: &mut Saves,
        result: Result<Answer, StoreError>,
    ) {
        let token = result.and_then(|answer| match answer {
            Answer::Slots { slots, .. } if slots.len() == 1 => Ok(slots[0].map_or(0, |slot| slot.token)),
            _ => Err(unexpected()),
        });
        let Some((_, token)) = self.channel.finish(cx, token) else { return };
        if token != self.token {
            self.token = token;
            self.passes_due = PASSES;
        }
        // A pass that is under way would be restarted at its first run, and might never reach its last.
        if self.passes_due > 0 && !saves.has_pass() {
            self.passes_due -= 1;
            saves.verify_tokens(cx, table);
        }
    }
}
