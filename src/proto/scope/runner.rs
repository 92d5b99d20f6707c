//! Starts, stops and restarts the children of this node.
//!
//! The replicated state says which children should exist and which member owns each. [`Runner`] makes this node's runs follow that: it
//! compares the two for one child at a time (`reconcile`), asks the members (`permission`), starts a run (`starting`), and follows the run
//! until it ends (`supervision`). A start reaches the policies through two files: `waits` says whether the start has to wait, and `updates`
//! lets other features follow a child. ARCHITECTURE.md lists the other places at which a policy is asked.
//!
//! **To see why a child does not run twice, begin with `safety`.** It has the three decisions on which that rests, as pure functions.
//!
//! These steps call each other in a circle, because the end of one run can start the next within the same input. `Runner` has only what is
//! part of that circle. The rest is in narrower views, which borrow less and can't call back:
//!
//! | view | subject |
//! |---|---|
//! | [`Decisions`] | what should happen to a child, and what its start waits for; it can change nothing |
//! | [`Permissions`] | asks and answers, and the slots of starts |
//! | [`Fitness`] | which kinds this node can run; it returns what the runner has to do about that (`declining`) |
//! | [`Claims`] | what this node tells the others about its runs |
//! | [`Offers`], [`Expiry`] | actors that have to be started without a call; records that nothing uses |
//! | [`StoreRequests`] | the locks and loads of runs |
//!
//! When a run may be stopped is decided by another part, [`Stops`]. A file has one subject, with what the runner does about it first, and
//! then the methods of the view. Nothing here spawns a task: starts and stops are outputs, and their results come back as `ChildEvent`s.

use std::time::Duration;

use super::delivery::{Delivery, DeliveryState};
use super::desired::{Declarations, Writer};
use super::placement::{Owners, Placement};
use super::roster::Roster;
use super::state::{States, Transfers};
use super::stops::{Stops, StopsState};
use super::store_client::StoreState;
use super::sync::SyncState;
use super::table::{Downtime, Downtimes, Table};
use super::waiters::Waiters;
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::stats::nanos;
use crate::spec::Kind;

mod claims;
mod declining;
mod duplicates;
mod expiry;
mod fitness;
mod offers;
mod on_demand;
mod operator;
mod permission;
mod permit_waits;
mod reconcile;
mod restarts;
mod safety;
mod shedding;
mod start_reason;
mod starting;
mod stopping;
mod store_requests;
mod supervision;
#[cfg(test)]
mod tests;
mod updates;
mod waiting_start;
mod waits;

use claims::DelayedClaims;
use expiry::ExpiryState;
pub(crate) use fitness::Fitness;
use fitness::FitnessState;
use offers::OffersState;
pub(crate) use operator::LocalWait;
use operator::UnplacedSince;
use permission::ask_queue::AskQueue;
use permission::backlogs::Backlogs;
use permission::late_answers::EndedRounds;
use permission::prepare::Preparations;
use permission::progress::Progress;
use permission::skipping::Skipping;
use permission::start_slots::SlotQueues;
use permit_waits::PermitWaits;
pub(super) use safety::clearance::Clearance;

/// Marks a lookup that can't miss, because the caller has just seen the entry. A miss would silently drop a start, a removal or a timer,
/// so it fails in tests and in the simulator. Lookups that may miss, such as those of a stale timer, don't use this.
#[track_caller]
fn expected<T>(entry: Option<T>) -> Option<T> {
    debug_assert!(entry.is_some(), "the runner has lost an entry that it has just seen");
    entry
}

/// What the runner keeps beside the table: mostly queues and timers that all children of the scope share.
#[derive(Debug, Default)]
pub(crate) struct RunnerState {
    downtimes: Downtimes,
    /// The number of the last round.
    rounds: u32,
    ended_rounds: EndedRounds,
    ask_queue: AskQueue,
    backlogs: Backlogs,
    skipping: Skipping,
    slot_queues: SlotQueues,
    progress: Progress,
    preparations: Preparations,
    permit_waits: PermitWaits,
    delayed_claims: DelayedClaims,
    pub(crate) fitness: FitnessState,
    offers: OffersState,
    expiry: ExpiryState,
    unplaced_since: UnplacedSince,
    /// How many runs have failed.
    failures: u64,
}

impl RunnerState {
    pub(super) fn new(actors: Vec<(Kind, Duration)>, skipping_kinds: Vec<Kind>) -> Self {
        let skipping = Skipping::new(skipping_kinds);
        RunnerState { expiry: ExpiryState::new(actors), skipping, ..RunnerState::default() }
    }

    /// Ends the downtime of a child that will not start here. It is counted unless the child was terminated.
    fn end_downtime(&mut self, cx: &mut Context, table: &Table, key: &ChildKey, downtime: &mut Downtime) {
        let lasted = self.downtimes.end(downtime, cx.now());
        if table.live(key).is_some() {
            cx.count().orphan_nanos += nanos(lasted);
        }
    }

    /// Whether this node may own children that it leaves on other members for now.
    pub(super) fn has_deferred(&self, roster: &Roster) -> bool {
        roster.has_staged_leave() || self.fitness.has_deferred()
    }

    pub(super) fn failures(&self) -> u64 {
        self.failures
    }

    /// Forgets the rounds whose last answers must have arrived, the backlogs that have ended, and the asks whose claims must have arrived.
    pub(super) fn expire_rounds(&mut self, now: Time) {
        self.ended_rounds.expire(now);
        self.backlogs.expire(now);
        self.skipping.expire(now);
    }

    /// Since when the child with the longest ongoing downtime has not run.
    pub(super) fn longest_downtime_since(&self) -> Option<Time> {
        self.downtimes.longest_since()
    }
}

/// Acts on what should happen to a child, and follows its run. It borrows the most, because the end of a run can remove its child, which
/// takes a [`Writer`], and can begin the next round within the same input.
pub(crate) struct Runner<'a> {
    pub(super) state: &'a mut RunnerState,
    pub(super) stops: &'a mut StopsState,
    pub(super) store: Option<&'a mut StoreState>,
    pub(super) declarations: &'a mut Declarations,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a mut Placement,
    pub(super) sync: &'a SyncState,
    pub(super) states: &'a mut States,
    pub(super) waiters: &'a mut Waiters,
    pub(super) delivery: &'a mut DeliveryState,
}

/// Decides what should happen to a child. It only reads, so the audit can ask it again without an effect.
#[derive(Clone, Copy)]
pub(crate) struct Decisions<'a> {
    pub(super) state: &'a RunnerState,
    pub(super) stops: &'a StopsState,
    pub(super) store: Option<&'a StoreState>,
    pub(super) table: &'a Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a Placement,
    pub(super) sync: &'a SyncState,
    pub(super) waiters: &'a Waiters,
}

/// Asks members for the permission to start and answers their asks, paces the rounds, and holds their start slots. It starts and stops
/// nothing itself.
pub(crate) struct Permissions<'a> {
    state: &'a mut RunnerState,
    table: &'a mut Table,
    roster: &'a Roster,
    placement: &'a Placement,
    states: &'a mut States,
    waiters: &'a mut Waiters,
    delivery: &'a mut DeliveryState,
}

/// Writes and publishes this node's claims.
pub(crate) struct Claims<'a> {
    delayed: &'a mut DelayedClaims,
    stops: &'a StopsState,
    table: &'a mut Table,
    waiters: &'a mut Waiters,
}

/// Asks the owners of actors to start them, and remembers which ones this node was asked to start.
pub(crate) struct Offers<'a> {
    state: &'a mut OffersState,
    table: &'a mut Table,
    roster: &'a Roster,
    placement: &'a Placement,
    waiters: &'a mut Waiters,
    delivery: &'a mut DeliveryState,
}

/// Finds the records of on-demand children that nothing has used for long enough. It removes none itself.
pub(crate) struct Expiry<'a> {
    state: &'a mut ExpiryState,
    table: &'a mut Table,
    roster: &'a Roster,
}

/// Passes the locks and loads that runs need to the store.
struct StoreRequests<'a> {
    store: Option<&'a mut StoreState>,
    table: &'a Table,
    roster: &'a Roster,
}

impl Runner<'_> {
    pub(crate) fn decisions(&self) -> Decisions<'_> {
        let Runner { state, stops, store, table, roster, placement, sync, waiters, .. } = self;
        Decisions { state, stops, store: store.as_deref(), table, roster, placement, sync, waiters }
    }

    pub(crate) fn permissions(&mut self) -> Permissions<'_> {
        let Runner { state, table, roster, placement, states, waiters, delivery, .. } = self;
        Permissions { state, table, roster, placement, states, waiters, delivery }
    }

    fn stops(&mut self) -> Stops<'_> {
        let Runner { stops, table, roster, placement, sync, states, store, .. } = self;
        Stops { state: stops, table, roster, placement, sync, states, store: store.as_deref_mut() }
    }

    pub(crate) fn fitness(&mut self) -> Fitness<'_> {
        let Runner { state, stops, table, roster, placement, store, waiters, .. } = self;
        let RunnerState { fitness, preparations, delayed_claims, .. } = state;
        let store = store.as_deref_mut();
        Fitness { state: fitness, preparations, delayed_claims, stops, table, roster, placement, store, waiters }
    }

    pub(crate) fn claims(&mut self) -> Claims<'_> {
        Claims { delayed: &mut self.state.delayed_claims, stops: self.stops, table: self.table, waiters: self.waiters }
    }

    pub(crate) fn offers(&mut self) -> Offers<'_> {
        let Runner { state, table, roster, placement, waiters, delivery, .. } = self;
        Offers { state: &mut state.offers, table, roster, placement, waiters, delivery }
    }

    pub(crate) fn expiry(&mut self) -> Expiry<'_> {
        Expiry { state: &mut self.state.expiry, table: self.table, roster: self.roster }
    }

    fn store_requests(&mut self) -> StoreRequests<'_> {
        StoreRequests { store: self.store.as_deref_mut(), table: self.table, roster: self.roster }
    }

    fn owners(&self) -> Owners<'_> {
        self.placement.owners(self.table, self.roster)
    }

    fn transfers(&mut self) -> Transfers<'_> {
        Transfers { states: self.states, table: self.table, roster: self.roster, placement: self.placement }
    }

    fn writer(&mut self) -> Writer<'_> {
        with_writer!(self, Writer {})
    }
}

impl<'a> Decisions<'a> {
    fn owners(self) -> Owners<'a> {
        self.placement.owners(self.table, self.roster)
    }
}

impl Permissions<'_> {
    fn delivery(&mut self) -> Delivery<'_> {
        Delivery { state: self.delivery, table: self.table, roster: self.roster, waiters: self.waiters }
    }

    fn transfers(&mut self) -> Transfers<'_> {
        Transfers { states: self.states, table: self.table, roster: self.roster, placement: self.placement }
    }
}

impl Offers<'_> {
    fn delivery(&mut self) -> Delivery<'_> {
        Delivery { state: self.delivery, table: self.table, roster: self.roster, waiters: self.waiters }
    }

    fn owners(&self) -> Owners<'_> {
        self.placement.owners(self.table, self.roster)
    }
}
