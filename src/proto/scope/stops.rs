//! Decides whether a run may be stopped now, and how long its stop may take.
//!
//! Some stops are *demanded*: the child was terminated or updated, a later run exists, or its lease ends. Those begin at once. The others
//! are *planned*: haulout itself wants the run gone, because it is idle, belongs on another node, or is on a node that leaves. A planned
//! stop must not cost work or state, so it waits while it would, and the run goes on serving meanwhile.
//!
//! Three things describe each planned stop:
//!
//! - Its state, a [`Stop`], says what the run has been told so far.
//! - Its [`Purpose`] has a list of everything that it may have to [`Wait`] for. [`Stops::may_stop`] goes through that list and queues the
//!   stop for the first item that holds. [`Waits::of`] reads the same list, for `explain` and for the log of a leave.
//! - [`Waits::deadline`] says when a wait is cut short.
//!
//! This part stops nothing itself. When a wait has ended it returns the stop as [`Due`], and the runner asks again from the top of the
//! list, because an earlier item may hold by then. A run that nobody wants to stop has no state here, apart from its grace period.
//!
//! | file | subject |
//! |---|---|
//! | `state`, `waits` | the states and their transitions; the list of waits, and the deadlines |
//! | `grace` | the wait for a run's work |
//! | `turns` | the wait for the store, and for the saves of other stops |
//! | `saving` | the time after the stop signal |
//! | `room`, `dormancy`, `leaving` | which runs are wanted gone: to keep a kind within its limit, as unused actors, and in a leave |

use std::time::Duration;

use super::placement::Placement;
use super::roster::Roster;
use super::state::{States, Transfers};
use super::store_client::StoreState;
use super::sync::SyncState;
use super::table::{Phase, Run, Table};
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::{Output, Rule, RunId, Time};
use crate::spec::Kind;

mod dormancy;
mod grace;
mod leaving;
mod room;
mod saving;
mod state;
mod turns;
mod waits;

use dormancy::Misplaced;
pub(super) use dormancy::{Passage, UNUSED_AFTER, UnusedTurn};
use grace::Work;
use leaving::Leave;
pub(crate) use leaving::LeavePhase;
use room::Limits;
use saving::Losses;
use state::Stop;
use turns::Turns;
pub(crate) use waits::{Wait, Waits};

/// Why haulout wants to stop a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It has had no request for this timeout.
    Idle(Duration),
    /// It is an actor that belongs on another node, and becomes dormant unless it turns out to be in use.
    Unused,
    /// Its child moves to its owner, which last asked for it at this time.
    Move(Time),
    /// This node leaves, and no member will ask for the child.
    Leave,
}

impl Purpose {
    /// Returns the purpose of a stop that is wanted again. That of a leave stays, because the node asks for such a stop only once.
    fn renewed(self, later: Purpose) -> Purpose {
        if self == Purpose::Leave { self } else { later }
    }
}

/// A stop whose wait has ended, and which the runner has to take up again.
#[derive(Debug)]
#[must_use]
pub(super) struct Due {
    pub(super) key: ChildKey,
    pub(super) purpose: Purpose,
}

/// The planned stops of one scope, and the queues in which they wait.
#[derive(Debug, Default)]
pub(crate) struct StopsState {
    /// The runs that have been told something about their stop.
    stops: OrdMap<RunId, Stop>,
    work: Work,
    turns: Turns,
    limits: Limits,
    misplaced: Misplaced,
    leave: Leave,
    losses: Losses,
}

impl StopsState {
    pub(super) fn new(on_demand_max: Vec<(Kind, usize)>) -> Self {
        StopsState { limits: Limits::new(on_demand_max), ..StopsState::default() }
    }
}

/// [`StopsState`] with the parts that it uses.
pub(crate) struct Stops<'a> {
    pub(super) state: &'a mut StopsState,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a Placement,
    pub(super) sync: &'a SyncState,
    pub(super) states: &'a mut States,
    pub(super) store: Option<&'a mut StoreState>,
}

/// Whether the child's code is running, and has not had its stop signal.
fn is_up(run: &Run) -> bool {
    matches!(run.phase(), Phase::Starting | Phase::Running)
}

impl Stops<'_> {
    /// Returns the view that reads what stops wait for.
    pub(super) fn waits(&self) -> Waits<'_> {
        let owners = self.placement.owners(self.table, self.roster);
        Waits { state: self.state, owners, states: self.states, store: self.store.as_deref() }
    }

    /// Whether a run may be stopped now for this purpose. If not, the stop is queued for the first thing that it has to wait for.
    pub(super) fn may_stop(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose) -> bool {
        // A closed actor answers nothing and has nothing to save, so any wait would only delay its next run.
        if self.table.run(key).is_some_and(|run| self.state.is_closed(run.id())) {
            return true;
        }
        for &wait in purpose.waits() {
            let is_held = self.waits().holds(cx, key, purpose, wait);
            self.reach(cx, key, purpose, wait, is_held);
            if is_held {
                return false;
            }
        }
        true
    }

    /// Records that a stop has come as far as this item of its list, and is either held there or passes it.
    fn reach(&mut self, cx: &mut Context, key: &ChildKey, purpose: Purpose, wait: Wait, is_held: bool) {
        match wait {
            // Even a stop that passes renews its grace, so that the run begins no new work while a later item holds it.
            Wait::Work => self.begin_grace(cx, key, purpose),
            Wait::OtherSaves if is_held => self.queue_for_turn(key, purpose),
            Wait::Store if is_held => {
                self.probe_store(cx);
                self.queue_for_turn(key, purpose);
            }
            Wait::Store => self.leave_queue(cx, key, purpose),
            Wait::Link => {
                let Stops { states, table, roster, placement, .. } = self;
                Transfers { states, table, roster, placement }.pace_stop(cx, key, is_held);
            }
            // These need no queue. The owner repeats its ask, and a stage that begins looks for its children.
            Wait::Record | Wait::Stage | Wait::Ask | Wait::OwnersStore => {}
            // The end of the attempt takes the stop up again.
            Wait::Attempt => {}
            Wait::OtherSaves | Wait::Lingering | Wait::Successor | Wait::Save | Wait::Exit => {}
        }
    }

    /// Whether it is safe to remove a child that has no run at the moment. It is not while the store is failing.
    pub(super) fn may_remove_unused(&self, cx: &Context, key: &ChildKey) -> bool {
        self.may_remove(cx, key) && self.store.as_ref().is_none_or(|store| store.lease.is_fresh(cx.now()))
    }

    /// Handles a run that has been idle for `timeout`. It repeats the report for as long as that holds.
    ///
    /// A request may be on its way into the inbox, so the run is not stopped here. The calls first close the inbox if it is still empty.
    pub(super) fn handle_idle(&mut self, cx: &mut Context, key: &ChildKey, timeout: Duration) {
        let Some(run) = self.table.run(key) else { return };
        if run.phase() != Phase::Running || self.state.is_closed(run.id()) || !self.may_remove(cx, key) {
            return;
        }

        let epoch = run.epoch();
        if self.may_stop(cx, key, Purpose::Idle(timeout)) {
            self.reserve_window(cx, key);
            cx.output(Output::CloseIfIdle { scope: self.table.scope(), id: key.id().clone(), epoch, timeout });
        }
    }

    /// Whether this node can be sure enough that no other one runs its children. A removal would stop that run, which may be in use.
    pub(super) fn is_up_to_date(&self, cx: &Context) -> bool {
        // The other members may have declared this node down during a pause, and it takes this long to hear of that.
        let was_paused = cx.resumed().is_some_and(|at| cx.now().since(at) < cx.membership().suspicion_max());
        // The runs that they have taken over are stopped as chores. On a leaving node, chores are the stops of the leave.
        let may_be_stale = was_paused || self.sync.is_resyncing() || self.table.has_chores() && !cx.is_draining();
        !may_be_stale || cx.lacks(Rule::StaleRunsRemoveNothing)
    }

    /// Whether a run, or a round that waits to start one, may remove its child: it is of the current version, and there is no other run.
    pub(super) fn may_remove(&self, cx: &Context, key: &ChildKey) -> bool {
        let of_round = || self.table.round(key).map(|round| round.version);
        let version = self.table.run(key).map(|run| run.version()).or_else(of_round);
        self.table.live(key).is_some_and(|record| Some(record.dot) == version)
            && self.is_up_to_date(cx)
            && (!self.table.is_claimed_elsewhere(key) || cx.lacks(Rule::StaleRunsRemoveNothing))
    }
}
