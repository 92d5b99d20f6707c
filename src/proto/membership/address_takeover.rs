//! Taking an identity that wins this node's address, against an earlier process that others remember there or against its own identity that
//! was declared down.

use std::net::SocketAddr;

use foca::{Identity as _, Member};

use super::Membership;
use crate::proto::{Identity, Rule, Stats, Time};

impl Membership {
    /// Handles the message that this node is down, and takes an identity that wins. `bump` is what the sender knows at this address.
    pub(crate) fn handle_you_are_down(&mut self, now: Time, who: Identity, bump: u32, stats: &mut Stats) {
        let me = self.me();
        // Only another process can have had a higher bump. foca may have renewed the identity since, but not far enough.
        let is_predecessor = who.instance == me.instance && bump > me.bump;
        let is_predecessor = is_predecessor && self.rules.obeys(Rule::RestartsRaiseNoAlarm);
        if who != me && !is_predecessor || self.is_muted(now) {
            return;
        }
        if self.rise_above(bump, stats) {
            self.renewals.note_cause(is_predecessor);
            self.after_call(now, stats);
        } else {
            self.apply(now, &[Member::down(who)], stats);
        }
    }

    /// Takes a new identity if `other`, which a member knows at this node's address, would win.
    pub(super) fn overtake(&mut self, other: Identity, stats: &mut Stats) {
        if self.rules.lacks(Rule::RestartsRaiseNoAlarm) {
            self.rise_above(other.bump, stats);
        } else if other.win_addr_conflict(&self.me()) {
            let has_risen = self.rise_above(other.bump, stats);
            if has_risen {
                self.renewals.note_cause(true);
            }
        }
    }

    /// Exceeds a bump in one step. foca's doubling would take many, and look like a conflict between two processes.
    fn rise_above(&mut self, bump: u32, stats: &mut Stats) -> bool {
        let me = self.me();
        let Some(bump) = bump.checked_add(1).filter(|bump| *bump > me.bump) else { return false };
        let changed = self.foca.change_identity(Identity { bump, ..me }, &mut self.collected).is_ok();
        if changed {
            self.collected.rejoined = true;
        } else {
            stats.swim_errors += 1;
        }
        changed
    }

    /// Returns the bump of the member that is known at an address.
    pub(crate) fn bump_at(&self, addr: SocketAddr) -> u32 {
        let known = self.foca.iter_membership_state().find(|member| member.id().addr == addr);
        known.map_or(0, |member| member.id().bump)
    }
}
