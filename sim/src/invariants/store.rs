//! The promises of a store. Only two things excuse a violation of the first three: a restore that has lost commits, and a member without
//! the store.

pub(super) mod backfill;
pub(super) mod durability;
pub(super) mod exclusive;
pub(crate) mod liveness;
pub(super) mod saved_state;

use haulout::proto::{InstanceId, Time};

use crate::checker::history::Life;
use crate::checker::scope_view::View;
use crate::checker::store_log::NEVER;

/// Whether a node without the store of the cluster was alive at any time from `from` to `to`.
fn has_outsider(view: &View<'_>, from: Time, to: Time) -> bool {
    let is_alive = |life: &&Life| life.from <= to && from <= life.to.unwrap_or(NEVER);
    view.history.lives.iter().filter(is_alive).any(|life| view.cluster.lease_of(life.instance).is_none())
}

fn life_of<'a>(view: &'a View<'_>, instance: InstanceId) -> Option<&'a Life> {
    view.history.lives.iter().find(|life| life.instance == instance)
}
