//! Moves the keepers of shared rates off this node while its children's runtime is blocked.
//!
//! That runtime serves the connections for calls, so no other node could reach a keeper here. The node drains itself in the hidden scopes
//! of its rates, and each keeper moves with its state like any child (Q9).

use std::time::Duration;

use super::Driver;
use crate::proto::Time;
use crate::status::MemberInfo;

/// The runtime counts as blocked when a task has waited this long for it.
const BLOCKED_AFTER: Duration = Duration::from_millis(1_500);
/// How long keepers stay away after a block. Each block that finds one here stops its rate for some seconds.
const AWAY_FOR: Duration = Duration::from_mins(1);
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// A recent block of the runtime.
#[derive(Clone, Copy)]
pub(super) struct Block {
    last_seen: Time,
    next_review: Time,
}

impl Driver {
    /// Drains this node in the scopes of its rates, or ends that. It needs no timer, because an idle loop wakes about once a second.
    pub(super) fn review_keepers(&mut self, now: Time) {
        if self.stall_detector.probe_wait() >= BLOCKED_AFTER {
            let next_review = self.block.map_or(now, |block| block.next_review);
            self.block = Some(Block { last_seen: now, next_review });
        }
        let Some(block) = self.block.filter(|block| block.next_review <= now) else { return };
        let is_recent = now.since(block.last_seen) < AWAY_FOR;
        self.block = is_recent.then_some(Block { next_review: now + REVIEW_INTERVAL, ..block });

        let me = self.node.read().identity().instance;
        let can_take_over = |member: &MemberInfo| member.instance != me && member.settled && !member.draining;
        for scope in self.rates.scopes() {
            let members = self.node.read().members(scope);
            // A node that has recovered stays away only beside two others. A single one could leave, and drop the keeper's state for lack
            // of a successor. A node that is still blocked stays drained, or those that have recovered would leave the keeper to it.
            let others = members.iter().filter(|member| can_take_over(member)).count();
            let should_drain = block.last_seen == now || is_recent && others >= 2;
            if members.iter().any(|member| member.instance == me && member.draining != should_drain) {
                self.node.write().drain_scope(now, scope, should_drain);
            }
        }
    }
}
