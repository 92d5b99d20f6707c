//! The runs that may go on although their claims are gone, because their member was declared down.
//!
//! Such a run does not delay any start. It is remembered so that this node does not tell a user that the child has stopped. An exclusive run
//! is remembered until the store shows that its lock is free. Any other is remembered only if its member fell silent, until that member
//! returns or another process has its address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Table;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::{Dot, Identity, InstanceId, Time};

/// For how long a member is remembered. The status reports it as lost for the same time.
const REMEMBERED_FOR: Duration = Duration::from_hours(1);
/// The most members that are remembered. The oldest is forgotten first.
const MEMBERS_MAX: usize = 256;

/// A run on a member that is down.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostRun {
    #[cfg_attr(not(feature = "runtime"), allow(dead_code, reason = "only the runtime waits for a version to end"))]
    pub(crate) version: Dot,
    pub(crate) is_exclusive: bool,
}

/// A member that has gone down without leaving.
#[derive(Debug)]
pub(crate) struct LostMember {
    pub(crate) instance: InstanceId,
    pub(crate) name: Arc<str>,
    addr: SocketAddr,
    since: Time,
    /// Whether nothing shows that its process has ended.
    pub(crate) may_live: bool,
    pub(crate) runs: OrdMap<ChildKey, LostRun>,
}

#[derive(Debug, Default)]
pub(crate) struct LostRuns {
    members: Vec<LostMember>,
    /// The claimed children whose exclusive version has been removed or replaced. A claim does not say that its run is exclusive.
    were_exclusive: OrdSet<ChildKey>,
    /// The removed or suspended children with a lost exclusive run, whose locks have to be read.
    unread_locks: OrdSet<ChildKey>,
}

impl LostRuns {
    #[cfg(feature = "runtime")]
    pub(crate) fn members(&self) -> &[LostMember] {
        &self.members
    }

    pub(crate) fn add_member(
        &mut self,
        now: Time,
        instance: InstanceId,
        addr: SocketAddr,
        name: Arc<str>,
        may_live: bool,
    ) {
        self.members.retain(|lost| lost.instance != instance);
        if self.members.len() == MEMBERS_MAX {
            self.members.remove(0);
        }
        self.members.push(LostMember { instance, name, addr, since: now, may_live, runs: OrdMap::new() });
    }

    /// Forgets the runs without a lock of a member that is back, and will claim them again, or whose address another process has now.
    pub(crate) fn member_up(&mut self, member: Identity) {
        for lost in self.members.iter_mut().filter(|lost| lost.instance == member.instance || lost.addr == member.addr)
        {
            lost.may_live = false;
            lost.runs.retain(|_, run| run.is_exclusive);
        }
    }

    pub(crate) fn forget_old(&mut self, now: Time) {
        self.members.retain(|lost| now.since(lost.since) < REMEMBERED_FOR);
    }

    /// Returns the children whose locks have to be read.
    pub(crate) fn unread_locks(&self) -> &OrdSet<ChildKey> {
        &self.unread_locks
    }

    /// Takes the node that holds the lock of a child now, which ends the exclusive runs of all other members.
    pub(crate) fn note_holder(&mut self, key: &ChildKey, holder: Option<InstanceId>) {
        for lost in self.members.iter_mut().filter(|lost| Some(lost.instance) != holder) {
            if lost.runs.get(key).is_some_and(|run| run.is_exclusive) {
                lost.runs.remove(key);
            }
        }
        if self.lock_holder(key).is_none() {
            self.unread_locks.remove(key);
        }
    }

    fn lock_holder(&self, key: &ChildKey) -> Option<&LostMember> {
        self.members.iter().find(|lost| lost.runs.get(key).is_some_and(|run| run.is_exclusive))
    }
}

impl Table {
    pub(crate) fn lost_runs(&self) -> &LostRuns {
        &self.lost_runs
    }

    pub(crate) fn lost_runs_mut(&mut self) -> &mut LostRuns {
        &mut self.lost_runs
    }

    /// Whether the runs of a child that members claim are exclusive.
    pub(crate) fn has_exclusive_runs(&self, key: &ChildKey) -> bool {
        let is_exclusive = || self.live(key).is_some_and(|record| record.value.spec.is_exclusive());
        self.has_store() && (self.lost_runs.were_exclusive.contains(key) || is_exclusive())
    }

    /// Returns the name of a member that is down, and may still hold the lock of a removed or suspended child.
    pub(crate) fn lost_lock_holder(&self, key: &ChildKey) -> Option<&Arc<str>> {
        if !self.lost_runs.unread_locks.contains(key) {
            return None;
        }
        self.lost_runs.lock_holder(key).map(|lost| &lost.name)
    }

    /// Remembers the run of a claim that is removed because its member is down.
    pub(crate) fn note_lost_run(&mut self, member: InstanceId, key: &ChildKey, version: Dot) {
        let is_exclusive = self.has_exclusive_runs(key);
        let Some(lost) = self.lost_runs.members.iter_mut().find(|lost| lost.instance == member) else { return };
        if is_exclusive || lost.may_live {
            lost.runs.insert(key.clone(), LostRun { version, is_exclusive });
            self.update_lost_lock(key);
        }
    }

    /// Updates what is remembered of a child whose record has changed.
    pub(crate) fn update_lost_runs(&mut self, key: &ChildKey, old: Option<&Record<Desired>>) {
        if self.has_store() && old.is_some_and(|old| old.value.spec.is_exclusive()) && self.is_claimed_elsewhere(key) {
            self.lost_runs.were_exclusive.insert(key.clone());
        }
        self.update_lost_lock(key);
    }

    fn update_lost_lock(&mut self, key: &ChildKey) {
        if self.lost_runs.lock_holder(key).is_none() {
            return;
        }
        if self.live(key).is_none_or(|record| record.value.spec.is_suspended()) {
            self.lost_runs.unread_locks.insert(key.clone());
        } else {
            self.lost_runs.unread_locks.remove(key);
        }
    }

    /// Forgets that a child was exclusive, when no other member claims an earlier version of it any more.
    pub(crate) fn review_earlier_claims(&mut self, key: &ChildKey) {
        if self.lost_runs.were_exclusive.contains(key)
            && self.foreign_claims(key).all(|(_, claim)| self.holds(key, claim.version))
        {
            self.lost_runs.were_exclusive.remove(key);
        }
    }
}
