//! Children that load their state when they start, and then keep saving. Every state is unique, and names the one before it.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::store::Operation;
use haulout::proto::{ChildEvent, RunId, Time};
use haulout::{LoadError, SaveError, Shutdown, StopReason};

use super::authority::Leases;
use super::messages::saves_of;
use super::{StoreEvent, StoreInput, Stores};
use crate::NodeIdx;
use crate::base::event_queue::Queue;
use crate::base::random::{Random, Range};
use crate::base::trace::Trace;
use crate::checker::journal::Journal;
use crate::checker::store_log::{Access, AccessKind, AccessResult, OwnStop, StoreLog};
use crate::children::{SimulatedRun, word};
use crate::cluster::{Cluster, Process, Scheduled};

/// A child whose arguments begin with this loads its state after `init`, saves at intervals, and saves once more when it is stopped. It
/// ends only when that save has. Now and then it loads again or deletes its state.
pub const SAVES: &str = "saves";
/// The same, with a state of 100 kB.
pub const SAVES_MUCH: &str = "saves-much";
/// A child that [saves](SAVES) only loads, if its arguments have this word.
pub const ONLY_LOADS: &str = "only-loads";
const MUCH_BYTES: usize = 100_000;

/// The delay before a failed load is repeated.
const LOAD_RETRY: Duration = Duration::from_millis(100);

/// The runs that load and save, and how often they do.
pub(super) struct Savers {
    random: Random,
    interval: Option<Range>,
    /// By the index of the run in the journal.
    runs: BTreeMap<usize, Saver>,
}

#[derive(Default)]
struct Saver {
    token: Option<u64>,
    /// The index of the save whose state it has.
    state: Option<usize>,
    /// The index of its load or save in progress.
    pending: Option<usize>,
    /// The index of its last save that was repeated on its way.
    repeated: Option<usize>,
    state_bytes: usize,
    only_loads: bool,
    has_signal: bool,
    /// Whether it waits to begin its last save, and the index of that save until it has ended.
    is_last_due: bool,
    last: Option<usize>,
}

impl Savers {
    pub(super) fn new(seed: u64) -> Self {
        Savers { random: Random::stream(seed, "saves"), interval: Some(Range::millis(0, 1_000)), runs: BTreeMap::new() }
    }

    /// Whether runs no longer save.
    pub(super) fn have_ended(&self) -> bool {
        self.interval.is_none()
    }

    /// Notes that a request is repeated on its way. Its node can't know that, so an error says nothing about the saves in it.
    pub(super) fn note_repeated(&mut self, operation: &Operation) {
        let saves = saves_of(operation);
        let is_in_it = |saver: &&mut Saver| saves.iter().any(|save| Some(save.token) == saver.token);
        for saver in self.runs.values_mut().filter(is_in_it) {
            saver.repeated = saver.pending;
        }
    }
}

fn encode(save: usize, predecessor: Option<usize>, bytes: usize) -> Vec<u8> {
    let mut state = [save as u64, predecessor.map_or(u64::MAX, |index| index as u64)].map(u64::to_le_bytes).concat();
    state.resize(bytes.max(state.len()), 0);
    state
}

fn decode(state: &[u8]) -> usize {
    state.first_chunk().map_or(usize::MAX, |save| u64::from_le_bytes(*save) as usize)
}

impl Cluster {
    /// Sets the interval between the saves of a child that [saves](SAVES). With `None`, runs only load. Default: up to a second.
    pub fn set_save_interval(&mut self, interval: Option<Range>) {
        self.stores.savers.interval = interval;
    }

    /// Whether a run uses the store, and no load of it has succeeded.
    pub(in crate::cluster) fn awaits_first_load(&self, entry: usize) -> bool {
        self.stores.savers.runs.get(&entry).is_some_and(|saver| saver.token.is_none())
    }

    /// Whether a run may use the store again without a request: it has an access under way, or saves at intervals.
    pub(in crate::cluster) fn may_save_again(&self, entry: usize) -> bool {
        let Savers { runs, interval, .. } = &self.stores.savers;
        let Some(saver) = runs.get(&entry) else { return false };
        saver.token.is_none() || saver.pending.is_some() || interval.is_some() && !saver.only_loads
    }

    /// Whether a run waits for the result of a save.
    pub(in crate::cluster) fn is_saving(&self, entry: usize) -> bool {
        let pending = self.stores.savers.runs.get(&entry).and_then(|saver| saver.pending);
        pending.is_some_and(|index| self.stores.log.accesses[index].kind != AccessKind::Load)
    }

    /// Returns the runs of a node that load and save, if the node has a process.
    pub(in crate::cluster) fn savers_on(&mut self, at: NodeIdx) -> Option<NodeSavers<'_>> {
        let Stores { savers, leases, log, .. } = &mut self.stores;
        Some(NodeSavers {
            now: self.now,
            at,
            process: self.slots[at.0].process.as_mut()?,
            savers,
            leases,
            log,
            journal: &self.journal,
            trace: &mut self.trace,
            queue: &mut self.queue,
        })
    }

    /// Passes the result of a save to its run, and then to a job of that run that may wait for it.
    pub(super) fn saved(&mut self, at: NodeIdx, boot: u32, run: RunId, result: &Result<(), SaveError>) {
        let Some(mut savers) = self.savers_on(at) else { return };
        let Some(index) = savers.end_save(run, result) else { return };
        self.note_save_of_job(at, boot, self.stores.log.accesses[index].run, index);
        if !matches!(result, Err(SaveError::Superseded { .. }))
            && let Some(mut savers) = self.savers_on(at)
        {
            savers.access_later(run);
        }
    }
}

/// The runs of one process that load and save. They reach the store only through their node.
pub(in crate::cluster) struct NodeSavers<'a> {
    now: Time,
    at: NodeIdx,
    process: &'a mut Process,
    savers: &'a mut Savers,
    leases: &'a Leases,
    log: &'a mut StoreLog,
    journal: &'a Journal,
    trace: &'a mut Trace,
    queue: &'a mut Queue<Scheduled>,
}

impl NodeSavers<'_> {
    /// Lets a run whose `init` has returned load its state.
    pub(in crate::cluster) fn begin_saving(&mut self, run: RunId) {
        let saves = |entry: &usize| self.journal.runs()[*entry].spec.args.starts_with(SAVES.as_bytes());
        if let Some(entry) = self.process.entry_of(run).filter(saves) {
            let is_much = self.journal.runs()[entry].spec.args.starts_with(SAVES_MUCH.as_bytes());
            let state_bytes = if is_much { MUCH_BYTES } else { 0 };
            let only_loads = word(&self.journal.runs()[entry].spec, ONLY_LOADS).is_some();
            self.savers.runs.insert(entry, Saver { state_bytes, only_loads, ..Saver::default() });
            self.access_after(Duration::ZERO, run);
        }
    }

    /// Records a stop signal, and lets the run save once more.
    pub(in crate::cluster) fn note_stop(&mut self, run: RunId, shutdown: Shutdown, reason: &StopReason) {
        let now = self.now;
        let Some(entry) = self.process.entry_of(run) else { return };
        let NodeSavers { savers, log, .. } = self;
        if *reason == StopReason::LeaseEnding {
            log.lease_stops.entry(entry).or_insert(now);
        }

        let Some(saver) = savers.runs.get_mut(&entry).filter(|saver| !saver.has_signal) else { return };
        saver.has_signal = true;
        let has_loaded = saver.token.is_some();
        if matches!(reason, StopReason::Idle | StopReason::Moved { .. } | StopReason::Leaving { .. }) {
            let run = &self.journal.runs()[entry];
            let committed = log.last_commits.get(&(run.scope, run.instance)).copied();
            log.own_stops.insert(entry, OwnStop { at: now, committed, last_save: None, has_loaded });
        }

        let simulated = self.process.run_mut(run);
        let may_save = has_loaded && savers.interval.is_some() && !saver.only_loads && shutdown != Shutdown::Brutal;
        saver.is_last_due = match simulated {
            Some(simulated) if may_save => simulated.await_last_save(now),
            _ => false,
        };
        self.access_after(Duration::ZERO, run);
    }

    /// Lets a stopping run end, which has waited for its last save.
    fn end_last_save(&mut self, run: RunId) {
        if let Some(due) = self.process.change_stop(self.now, run, SimulatedRun::end_last_save) {
            self.queue.push(due, Scheduled::Child(self.at, self.process.boot, run));
        }
    }

    fn access_after(&mut self, after: Duration, run: RunId) {
        let event = StoreEvent::Input(self.at, self.process.boot, StoreInput::Access(run));
        self.queue.push(self.now + after, Scheduled::Store(Box::new(event)));
    }

    /// Makes the next load or save of a run, unless one is in progress.
    pub(super) fn access(&mut self, run: RunId) {
        let Some(entry) = self.process.entry_of(run) else { return };
        if !self.leases.is_authorised(self.now, entry, self.journal) {
            self.end_last_save(run);
            return;
        }

        let Savers { random, interval, runs } = &mut *self.savers;
        let accesses = &mut self.log.accesses;
        let Some(saver) = runs.get_mut(&entry).filter(|saver| saver.pending.is_none()) else { return };
        let is_last = std::mem::take(&mut saver.is_last_due);
        let save = || ChildEvent::Save(Some(encode(accesses.len(), saver.state, saver.state_bytes).into()));
        let (kind, event) = match random.below(20) {
            _ if saver.token.is_none() => (AccessKind::Load, ChildEvent::Load),
            _ if is_last => (AccessKind::Save, save()),
            _ if interval.is_none() || saver.only_loads => return,
            0 | 1 => (AccessKind::Load, ChildEvent::Load),
            2 => (AccessKind::Delete, ChildEvent::Save(None)),
            _ => (AccessKind::Save, save()),
        };

        if is_last {
            saver.last = Some(accesses.len());
            self.log.own_stops.entry(entry).and_modify(|stop| stop.last_save = saver.last);
        }
        self.trace.numbered(self.now, self.at, "access", accesses.len() as u64, &(run, kind));
        saver.pending = Some(accesses.len());
        let token = if kind == AccessKind::Load { None } else { saver.token };
        accesses.push(Access {
            run: entry,
            kind,
            token,
            asked: self.now,
            answered: None,
            result: AccessResult::InDoubt,
            has_store_failed: false,
        });
        let local = self.process.local(self.now);
        self.process.node.handle_child(local, run, event);
    }

    /// Ends the load or save of a run. Returns its index with the run's record, unless the run has ended.
    fn end_access(&mut self, run: RunId, result: AccessResult, has_store_failed: bool) -> Option<(usize, &mut Saver)> {
        let entry = self.process.entry_of(run)?;
        match self.savers.runs.get(&entry)? {
            saver if saver.is_last_due => self.access_after(Duration::ZERO, run),
            saver if saver.last == saver.pending => self.end_last_save(run),
            _ => {}
        }

        let saver = self.savers.runs.get_mut(&entry)?;
        let index = saver.pending.take().unwrap_or_else(|| panic!("{} answered {run:?}, which has not asked", self.at));
        self.trace.numbered(self.now, self.at, "accessed", index as u64, &(run, result));
        let access = &mut self.log.accesses[index];
        access.answered = Some(self.now);
        access.result = result;
        access.has_store_failed = has_store_failed;
        Some((index, saver))
    }

    fn access_later(&mut self, run: RunId) {
        let Savers { random, interval, .. } = &mut *self.savers;
        if let Some(interval) = *interval {
            let after = random.duration(interval);
            self.access_after(after, run);
        }
    }

    pub(super) fn loaded(&mut self, run: RunId, result: Result<(u64, Option<impl AsRef<[u8]>>), LoadError>) {
        match result {
            Ok((token, state)) => {
                let state = state.map(|state| decode(state.as_ref()));
                let Some((index, saver)) = self.end_access(run, AccessResult::Loaded(state), false) else {
                    return;
                };
                saver.token = Some(token);
                saver.state = state;
                self.log.accesses[index].token = Some(token);
                self.access_later(run);
            }
            Err(error) => {
                let has_store_failed = matches!(error, LoadError::Store(_));
                let is_alive = self.end_access(run, AccessResult::Failed, has_store_failed).is_some();
                if is_alive && has_store_failed {
                    self.access_after(LOAD_RETRY, run);
                }
            }
        }
    }

    /// Ends the save of a run. Returns the index of that save among the accesses, unless the run has ended.
    fn end_save(&mut self, run: RunId, result: &Result<(), SaveError>) -> Option<usize> {
        let saver = self.process.entry_of(run).and_then(|entry| self.savers.runs.get(&entry));
        let outcome = match result {
            Ok(()) => AccessResult::Saved,
            Err(_) if saver.is_some_and(|saver| saver.repeated == saver.pending) => AccessResult::InDoubt,
            Err(SaveError::Superseded { may_be_saved: true } | SaveError::Store { may_be_saved: true, .. }) => {
                AccessResult::InDoubt
            }
            Err(_) => AccessResult::Failed,
        };

        let has_store_failed = matches!(result, Err(SaveError::Store { .. }));
        let (index, saver) = self.end_access(run, outcome, has_store_failed)?;
        if result.is_ok() {
            saver.state = Some(index);
        }
        Some(index)
    }
}
