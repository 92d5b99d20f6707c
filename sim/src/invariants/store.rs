//! Invariants about the store, and the excuses that they share.
//!
//! The promises of durability, saved state and exclusive children hold through crashes, pauses and partitions. Only two things excuse a
//! violation of those: a *restore*, in which the database has lost commits, and a member without the store. The promises about time and
//! progress also excuse other faults.

pub(super) mod backfill;
pub(super) mod durability;
pub(super) mod exclusive;
pub(super) mod half_working;
pub(crate) mod liveness;
pub(super) mod lost_commits;
pub(super) mod other_servers;
pub(super) mod outdated_runs;
pub(super) mod saved_state;

use std::time::Duration;

use haulout::proto::{InstanceId, Time};

use crate::NodeIdx;
use crate::checker::history::{FaultKind, Life};
use crate::checker::scope_view::View;
use crate::checker::store_log::{Effect, NEVER, StoreFault};

/// Whether a node without the store of the cluster was alive at any time from `from` to `to`.
fn has_outsider(view: &View<'_>, from: Time, to: Time) -> bool {
    let is_alive = |life: &&Life| life.from <= to && from <= life.to.unwrap_or(NEVER);
    view.history.lives.iter().filter(is_alive).any(|life| view.cluster.lease_of(life.instance).is_none())
}

/// Whether a fault only makes answers take up to a quarter of the lease. Such a store must still count as working.
fn is_only_slow(fault: &StoreFault, lease: Duration) -> bool {
    matches!(fault.effect, Effect::Slow(round_trip) if round_trip <= lease / 4)
}

/// Whether the process of a node was paused or slow, or its clock has jumped.
fn is_process_disturbed(view: &View<'_>, node: NodeIdx, from: Time, to: Time) -> bool {
    let kinds = [FaultKind::Paused(node), FaultKind::Slow(node), FaultKind::ClockJump(node)];
    view.history.faults_between(from, to).any(|fault| kinds.contains(&fault.kind))
}

fn life_of<'a>(view: &'a View<'_>, instance: InstanceId) -> Option<&'a Life> {
    view.history.lives.iter().find(|life| life.instance == instance)
}
