//! Starts, stops and restarts the children of this node.
//!
//! `reconcile` decides what should happen to a child. A start needs the permission of every member (`asking`, `answering`) and a slot of
//! the budget (`start_slots`). `supervision` then follows the run until it ends. Nothing here spawns a task: starts and stops are outputs,
//! and their results come back as `ChildEvent`s.

use super::delivery::{Delivery, DeliveryState};
use super::desired::{Declarations, Writer};
use super::placement::{Owners, Placement};
use super::roster::Roster;
use super::state::{States, Transfers};
use super::store::StoreState;
use super::sync::SyncState;
use super::table::{Downtimes, Table};
use super::waiters::Waiters;
use crate::proto::crdt::ChildKey;
use crate::proto::{RunId, RunTable, Time};
use crate::spec::Kind;

mod answering;
mod ask_queue;
mod asking;
mod claims;
mod fitness;
mod grace;
mod idle;
mod leaving;
mod limits;
mod operator;
mod paced_stops;
mod prepare;
mod progress;
mod reconcile;
mod restarts;
mod start_slots;
mod start_wait;
mod store_requests;
mod supervision;
#[cfg(test)]
mod tests;

use ask_queue::AskQueue;
use claims::DelayedClaims;
use fitness::Fitness;
use grace::Graces;
use limits::Limits;
use operator::UnplacedSince;
use paced_stops::PacedStops;
use prepare::Preparations;
use progress::Progress;
use start_slots::SlotQueues;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct RunnerState {
    /// The child of each run id that the runtime may still report on.
    runs: RunTable<ChildKey>,
    downtimes: Downtimes,
    /// The number of the last round.
    rounds: u32,
    ask_queue: AskQueue,
    slot_queues: SlotQueues,
    progress: Progress,
    preparations: Preparations,
    delayed_claims: DelayedClaims,
    fitness: Fitness,
    graces: Graces,
    paced_stops: PacedStops,
    limits: Limits,
    unplaced_since: UnplacedSince,
    /// The position in the table at which the audit continues.
    audited: usize,
}

impl RunnerState {
    pub(super) fn new(on_demand_max: Vec<(Kind, usize)>) -> Self {
        RunnerState { limits: Limits::new(on_demand_max), ..RunnerState::default() }
    }

    /// Returns the child of a run, if the run belongs to this scope.
    pub(crate) fn child_of(&self, run: RunId) -> Option<&ChildKey> {
        self.runs.get(run)
    }

    /// Since when the child with the longest ongoing downtime has not run.
    pub(super) fn longest_downtime_since(&self) -> Option<Time> {
        self.downtimes.longest_since()
    }
}

/// [`RunnerState`] with the parts that it uses.
pub(crate) struct Runner<'a> {
    pub(super) state: &'a mut RunnerState,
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

impl Runner<'_> {
    fn owners(&self) -> Owners<'_> {
        self.placement.owners(self.table, self.roster)
    }

    fn transfers(&mut self) -> Transfers<'_> {
        Transfers { states: self.states, table: self.table, roster: self.roster, placement: self.placement }
    }

    fn delivery(&mut self) -> Delivery<'_> {
        Delivery { state: self.delivery, table: self.table, roster: self.roster, waiters: self.waiters }
    }

    fn writer(&mut self) -> Writer<'_> {
        with_writer!(self, Writer {})
    }

    fn place(&mut self, key: &ChildKey) {
        self.placement.place(self.table, self.roster, key);
    }
}
