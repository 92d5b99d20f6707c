//! The trouble in a scope that its current state does not show: members that are gone, commits that are lost, and children that run
//! between their failures.
//!
//! It is derived from events, and is empty in a healthy cluster.

mod failures;
mod losses;
mod lost_commits;
mod singletons;
mod suspects;

use std::time::SystemTime;

use self::failures::FailureLog;
pub(crate) use self::failures::RECOVERY_MAX;
use self::losses::Losses;
use self::lost_commits::LostCommitsLog;
use self::singletons::Singletons;
use self::suspects::Suspects;
use super::jobs::JobTable;
use crate::base::ordered::OrdMap;
use crate::proto::{Node, ScopeId, ScopeStats, Time};
use crate::spec::Kind;
use crate::status::{Event, StoreStatus};

#[derive(Default)]
pub(crate) struct Health {
    pub(crate) failures: FailureLog,
    /// How many runs of each kind have failed on this node.
    pub(crate) failed_runs: OrdMap<Kind, u64>,
    pub(crate) singletons: Singletons,
    pub(crate) jobs: JobTable,
    pub(crate) losses: Losses,
    pub(crate) lost_commits: LostCommitsLog,
    pub(crate) suspects: Suspects,
    pub(crate) store_failing_since: Option<SystemTime>,
}

impl Health {
    pub(crate) fn observe(&mut self, now: Time, node: &Node, scope: ScopeId, event: &Event) {
        let wall = || node.wall_time(now);
        let members = || node.members(scope);
        match event {
            Event::ChildExited { id, outcome, .. } if outcome.error().is_some() => {
                self.failures.note_failure(wall(), id)
            }
            Event::ChildStartFailed { id, .. } => self.failures.note_failure(wall(), id),
            Event::ChildBackoff { id, delay } => self.failures.note_backoff(node.wall_time(now + *delay), id),
            Event::ChildCompleted { id, .. } | Event::ChildDeclined { id, .. } => self.failures.forget(id),
            Event::MemberCrashed(member) => self.losses.note_down(wall(), member, true, members),
            Event::MemberDown(member) => self.losses.note_down(wall(), member, false, members),
            Event::MemberUp(member) => self.losses.note_up(wall(), member, members),
            Event::Store(StoreStatus::Failing(_)) => {
                self.store_failing_since.get_or_insert_with(wall);
            }
            Event::Store(_) => self.store_failing_since = None,
            Event::CommitsLost { affected, .. } => self.lost_commits.note(wall(), affected),
            _ => {}
        }
    }

    /// Forgets what has ended, and sets the gauges.
    pub(crate) fn measure(&mut self, now: Time, node: &Node, scope: ScopeId, stats: &mut ScopeStats) {
        let now = node.wall_time(now);
        stats.members_lost = self.losses.current(now).len() as u64;
        stats.lists_failing = self.singletons.count_failing_lists() as u64;
        stats.store_lost_commits = u64::from(self.lost_commits.current(now).is_some());
        stats.children_crash_looping = self.failures.count_crash_loops(now, |id| node.own_kind(scope, id).is_some());
    }
}
