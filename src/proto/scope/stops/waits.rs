//! The list of what a stop waits for, and the deadline of each wait.
//!
//! Whoever decides on a stop and whoever explains one to an operator must not disagree. So each condition is written once, here, in a view
//! that can change nothing.
//!
//! - **P5** P1 ends for actors 10 s after a leave has begun. An actor commits each change at once, so it either ends at its signal or waits
//!   under P3. A plain child that has loaded may keep changes until its stop, so P1 holds for it until the leave's timeout. Without this
//!   rule, during an outage, a leave uses up the time for tasks although none runs and nothing is unsaved.

use std::time::Duration;

use super::state::Stop;
use super::{Purpose, StopsState, is_up};
use crate::config::LEAVE_TIMEOUT_DEFAULT;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::placement::Owners;
use crate::proto::scope::roster::Member;
use crate::proto::scope::state::States;
use crate::proto::scope::store_client::StoreState;
use crate::proto::scope::table::{Phase, Run};
use crate::proto::{Rule, RunId, Time};
use crate::spec::Shutdown;

/// For how long a leave keeps actors running because the store is away. They can answer reads meanwhile, and could not load elsewhere. It
/// is the default timeout of a leave without the time for tasks, which is not meant for this wait.
pub(super) const ACTORS_AWAIT_STORE_FOR: Duration = LEAVE_TIMEOUT_DEFAULT;

/// Something that keeps a run on this node although haulout wants it gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// The store is about to record that a temporary child runs here. After that it can start nowhere else.
    Record,
    /// The stage of its child has not begun on this leaving node. Children of earlier stages may still need it.
    Stage,
    /// The owner has not asked for the child. Until it does, it is not ready to start the next run.
    Ask,
    /// The loads and saves of the owner fail, so the next run could not load.
    OwnersStore,
    /// The run is in an attempt, such as the tick of a periodic job, and its node stays. The next run would begin that attempt again.
    Attempt,
    /// The run has a grace period, and has not reported the end of its work. The next run would repeat that work.
    Work,
    /// Too many other stops are saving. The child would be down while its save waits behind theirs.
    OtherSaves,
    /// The store has not just committed a save or a probe of this node, so the run's last save might fail.
    Store,
    /// The link to the owner is busy with handed-over states. The child would be down while its state waits behind those.
    Link,
    /// The node leaves, and keeps a child that no other member can take, because running work may call it.
    Lingering,
    /// The node leaves, and no other member can take the child. One may still join.
    Successor,
    /// The run has had its signal, and the store has not committed its save.
    Save,
    /// The run has had its signal, and has not returned.
    Exit,
}

impl Wait {
    /// Returns the words that follow "waits for".
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Wait::Record => "the store to record its only run",
            Wait::Stage => "its stage of the leave",
            Wait::Ask => "its new owner to ask for it",
            Wait::OwnersStore => "the loads and saves of its new owner to work",
            Wait::Attempt => "its running attempt to end",
            Wait::Work => "its tasks to end",
            Wait::OtherSaves => "the saves of other children that are stopping",
            Wait::Store => "the store to confirm that it takes saves",
            Wait::Link => "the states of other children to be sent",
            Wait::Lingering => "the tasks on its node to end",
            Wait::Successor => "a member that can take it",
            Wait::Save => "the store to commit its last save",
            Wait::Exit => "its run to return",
        }
    }

    /// Whether it lasts for as long as a store is down.
    pub(crate) fn is_for_store(self) -> bool {
        matches!(self, Wait::Record | Wait::OwnersStore | Wait::Store | Wait::Save)
    }
}

impl Purpose {
    /// Returns all that a stop for this purpose may have to wait for before its signal, in the order in which it does.
    ///
    /// What takes long comes first. A turn to save is good for milliseconds, and would be wasted on a run that still has work.
    pub(super) fn waits(self) -> &'static [Wait] {
        use Wait::{Ask, Attempt, Link, OtherSaves, OwnersStore, Record, Stage, Store, Work};
        match self {
            // A run with work is neither idle nor unused.
            Purpose::Idle(_) | Purpose::Unused => &[OtherSaves, Store],
            Purpose::Move(_) => &[Record, Stage, Ask, OwnersStore, Attempt, Work, OtherSaves, Store, Link],
            Purpose::Leave => &[Record, Work, OtherSaves, Store],
        }
    }
}

/// Reads what the stops of a scope wait for.
#[derive(Clone, Copy)]
pub(crate) struct Waits<'a> {
    pub(in super::super) state: &'a StopsState,
    pub(in super::super) owners: Owners<'a>,
    pub(in super::super) states: &'a States,
    pub(in super::super) store: Option<&'a StoreState>,
}

impl Waits<'_> {
    /// Returns all that the stop of a child's run waits for, beginning with what holds it now. It is empty if no stop is wanted.
    pub(crate) fn of(self, cx: &Context, key: &ChildKey) -> Vec<Wait> {
        let Some(run) = self.owners.table.run(key) else { return Vec::new() };
        if self.state.is_parked(run.id()) {
            return Vec::new();
        }
        let purpose = self.purpose(cx, key, run);
        let list: &[Wait] = match purpose {
            _ if run.phase() == Phase::Stopping => &[Wait::Save, Wait::Exit],
            Some(purpose) => purpose.waits(),
            // The node has not asked for the stop of this child yet.
            None if cx.is_draining() => &[Wait::Stage, Wait::Lingering, Wait::Successor],
            None => &[],
        };
        let purpose = purpose.unwrap_or(Purpose::Leave);
        list.iter().copied().filter(|wait| self.holds(cx, key, purpose, *wait)).collect()
    }

    /// Returns why a run is wanted gone, if it is. A run that belongs elsewhere is, even before its owner has asked.
    fn purpose(self, cx: &Context, key: &ChildKey, run: &Run) -> Option<Purpose> {
        let queued = self.state.turns.queued.get(&run.id()).copied();
        if self.state.is_queued_actor(run.id()) {
            Some(Purpose::Unused)
        } else if self.state.is_due_to_leave(run.id()) {
            Some(Purpose::Leave)
        } else if self.owners.table.is_owned_elsewhere(key) && self.owners.may_move(key, run, cx.is_draining()) {
            Some(Purpose::Move(cx.now()))
        } else {
            queued.filter(|purpose| matches!(purpose, Purpose::Idle(_)))
        }
    }

    /// Says what the stop of a child's run waits for and for how long, unless that is nothing but the run itself.
    pub(crate) fn describe(self, cx: &Context, key: &ChildKey) -> Option<String> {
        let run = self.owners.table.run(key)?.id();
        let waits = self.of(cx, key);
        if waits.is_empty() || waits == [Wait::Exit] {
            return None;
        }
        let mut clauses = Vec::new();
        for wait in waits {
            clauses.push(match self.deadline(run, wait) {
                Some(deadline) => format!("{} (at most {} s)", wait.describe(), deadline.since(cx.now()).as_secs() + 1),
                None => wait.describe().to_owned(),
            });
        }
        Some(format!("its stop waits for {}", clauses.join(", then for ")))
    }

    /// Whether the stop of a run for this purpose has to wait for this.
    pub(super) fn holds(self, cx: &Context, key: &ChildKey, purpose: Purpose, wait: Wait) -> bool {
        let Some(run) = self.owners.table.run(key) else { return false };
        let stop = || self.state.stops.get(&run.id());
        match wait {
            Wait::Record if purpose == Purpose::Leave => {
                self.awaits_record(cx, key) && !self.state.is_overdue() && cx.obeys(Rule::LeavesAwaitRecords)
            }
            Wait::Record => self.awaits_record(cx, key),
            Wait::Stage => self.awaits_stage(cx, key),
            Wait::Ask => run.asker().is_none(),
            Wait::OwnersStore => self.owner_cannot_load(cx, key, run),
            Wait::Attempt => {
                self.state.work.attempting.contains(&run.id())
                    && !cx.is_draining()
                    && cx.obeys(Rule::MovesAwaitAttempts)
            }
            Wait::Work => self.grace_period(cx, run).is_some() && !matches!(stop(), Some(Stop::Finished { .. })),
            Wait::OtherSaves | Wait::Store => {
                self.needs_turn(cx, run, purpose) && self.wait_for_turn(cx, run.id(), purpose) == Some(wait)
            }
            Wait::Link => {
                self.owners.table.owner(key).is_some_and(|owner| self.states.is_link_full(cx, &run.spec().kind, owner))
            }
            Wait::Lingering => cx.is_lingering(),
            Wait::Successor => !cx.is_lingering(),
            Wait::Save => matches!(stop(), Some(Stop::Saving(_))),
            Wait::Exit => run.phase() == Phase::Stopping,
        }
    }

    /// Returns when a wait of a run is cut short, or `None` if it lasts for as long as its cause does.
    ///
    /// On a leaving node, the timeout of the leave also ends every wait but the one for the exit.
    pub(crate) fn deadline(self, run: RunId, wait: Wait) -> Option<Time> {
        match (wait, self.state.stops.get(&run)) {
            // An actor keeps no change back for its stop. If a commit is under way, the stop waits for that after the signal (P5).
            (Wait::Store, _) => {
                let began = self.state.leave.began?;
                let table = self.owners.table;
                let kind = &table.run(table.child_of(run)?)?.spec().kind;
                self.state.leave.actors.contains(kind).then(|| began + ACTORS_AWAIT_STORE_FOR)
            }
            (Wait::Work, Some(Stop::Finishing { began, period, .. })) => Some(*began + *period),
            (Wait::Exit, Some(Stop::Stopping(signal) | Stop::Expiring { signal, .. })) => {
                Some(signal.since + signal.left()?)
            }
            _ => None,
        }
    }

    /// Whether a temporary child must start here, because the store is about to record that.
    pub(crate) fn awaits_record(self, cx: &Context, key: &ChildKey) -> bool {
        let Some(StoreState { journal, .. }) = self.store else { return false };
        journal.may_be_runner(key) && journal.channel.failing(cx.now()).is_none()
    }

    /// Whether this node is leaving, and keeps a child running until its stage begins. A duplicate is not kept: the other run serves.
    pub(crate) fn awaits_stage(self, cx: &Context, key: &ChildKey) -> bool {
        let table = self.owners.table;
        let is_later = |run: &Run| !run.phase().is_waiting() && run.spec().leave_stage() > cx.leave_stage();
        cx.is_draining() && table.run(key).is_some_and(is_later) && !table.is_claimed_elsewhere(key)
    }

    fn owner_cannot_load(self, cx: &Context, key: &ChildKey, run: &Run) -> bool {
        let Owners { table, roster, .. } = self.owners;
        let is_failing = table.owner(key).and_then(|owner| roster.get(owner)).is_some_and(Member::is_store_failing);
        if !is_failing || !roster.kinds().uses_store(&run.spec().kind) || cx.lacks(Rule::MovesAwaitStore) {
            return false;
        }
        // A leaving node can't keep the child for good. It waits only if there is a better member, for which the owner is about to decline.
        !cx.is_draining() || self.owners.next_with_store(key, run.spec(), run.version()).is_some()
    }

    /// Returns for how long a planned stop waits for the work of a run, or `None` if it does not.
    pub(super) fn grace_period(self, cx: &Context, run: &Run) -> Option<Duration> {
        if !is_up(run) || self.state.is_overdue() || cx.lacks(Rule::StopsAwaitWork) {
            return None;
        }
        self.state.work.period_of(run.id())
    }

    /// Whether the stop of a run has to wait for its turn to save.
    pub(super) fn needs_turn(self, cx: &Context, run: &Run, purpose: Purpose) -> bool {
        let Some(store) = self.store else { return false };
        let is_paced = is_up(run) && !self.state.is_overdue();
        match purpose {
            // There may be so many that they keep their pace even in a leave that is overdue.
            Purpose::Unused => true,
            // Even a child that has nothing to save needs the store to start again.
            Purpose::Idle(_) => is_paced,
            Purpose::Move(_) | Purpose::Leave => {
                let has_loaded = store.saves.state_bytes(run.id()).is_some();
                let is_aborted_anyway = cx.is_draining() && run.spec().shutdown == Shutdown::Brutal;
                is_paced && has_loaded && !is_aborted_anyway
            }
        }
    }

    /// Returns what a stop that needs a turn has to wait for, or `None` if it is its turn.
    pub(super) fn wait_for_turn(self, cx: &Context, run: RunId, purpose: Purpose) -> Option<Wait> {
        let window = &self.state.turns.window;
        let is_full = match purpose {
            // Nothing waits for such a stop, so it leaves half of the window to the others.
            Purpose::Unused => window.is_half_full(),
            _ => window.is_full(),
        };
        if is_full {
            return Some(Wait::OtherSaves);
        }
        let can_save = match purpose {
            Purpose::Unused if self.state.is_overdue() => true,
            Purpose::Idle(_) | Purpose::Unused => self.can_save(cx, Rule::IdleStopsAwaitStore),
            Purpose::Move(_) | Purpose::Leave => self.can_save(cx, Rule::MovesAwaitStore),
        };
        if can_save {
            return None;
        }
        let is_over = self.deadline(run, Wait::Store).is_some_and(|deadline| deadline <= cx.now());
        if is_over && cx.obeys(Rule::SavedActorsLeave) { None } else { Some(Wait::Store) }
    }

    /// Whether a save would be committed now, as far as this node can know.
    pub(super) fn can_save(self, cx: &Context, rule: Rule) -> bool {
        self.store.is_none_or(|store| store.saves.health.can_save(cx.now())) || cx.lacks(rule)
    }
}
