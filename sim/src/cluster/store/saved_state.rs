//! Children that load their state when they start, and then keep saving. Every state is unique, and names the one before it.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::proto::store::Operation;
use haulout::proto::{ChildEvent, RunId};
use haulout::{LoadError, SaveError, StopReason};

use super::{StoreEvent, StoreInput};
use crate::NodeIdx;
use crate::base::random::{Random, Range};
use crate::checker::store_log::{Access, AccessKind, AccessResult};
use crate::cluster::Cluster;

/// A child whose arguments begin with this loads its state after `init`, saves at intervals, and saves once more when it is stopped. Now
/// and then it loads again or deletes its state.
pub const SAVES: &str = "saves";

/// The delay before a failed load is repeated.
const LOAD_RETRY: Duration = Duration::from_millis(100);

/// See the module.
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
}

impl Savers {
    pub(super) fn new(seed: u64) -> Self {
        Savers { random: Random::stream(seed, "saves"), interval: Some(Range::millis(0, 1_000)), runs: BTreeMap::new() }
    }
}

fn encode(save: usize, predecessor: Option<usize>) -> Vec<u8> {
    [save as u64, predecessor.map_or(u64::MAX, |it| it as u64)].map(u64::to_le_bytes).concat()
}

fn decode(state: &[u8]) -> usize {
    state.first_chunk().map_or(usize::MAX, |save| u64::from_le_bytes(*save) as usize)
}

impl Cluster {
    /// Sets the interval between the saves of a child that [saves](SAVES). With `None`, runs only load. Default: up to a second.
    pub fn set_save_interval(&mut self, interval: Option<Range>) {
        self.stores.savers.interval = interval;
    }

    /// Lets a run whose `init` has returned load its state.
    pub(in crate::cluster) fn begin_saving(&mut self, at: NodeIdx, boot: u32, run: RunId) {
        let saves = |entry: &usize| self.journal.runs()[*entry].spec.args.starts_with(SAVES.as_bytes());
        if self.has_store()
            && let Some(entry) = self.entry_of(at, run).filter(saves)
        {
            self.stores.savers.runs.insert(entry, Saver::default());
            self.access_after(Duration::ZERO, (at, boot, run));
        }
    }

    /// Records a stop signal that the lease has caused, and lets the run save once more.
    pub(in crate::cluster) fn note_stop(&mut self, at: NodeIdx, boot: u32, run: RunId, reason: &StopReason) {
        let Some(entry) = self.entry_of(at, run) else { return };
        if *reason == StopReason::LeaseEnding {
            self.stores.log.lease_stops.entry(entry).or_insert(self.now);
        }
        if self.stores.savers.runs.contains_key(&entry) {
            self.access_after(Duration::ZERO, (at, boot, run));
        }
    }

    fn access_after(&mut self, after: Duration, (at, boot, run): (NodeIdx, u32, RunId)) {
        self.schedule_store(after, StoreEvent::Input(at, boot, StoreInput::Access(run)));
    }

    /// Makes the next load or save of a run, unless one is in progress.
    pub(super) fn access(&mut self, at: NodeIdx, run: RunId) {
        let Some(entry) = self.entry_of(at, run).filter(|entry| self.is_authorised(*entry)) else { return };
        let (Savers { random, interval, runs }, accesses) = (&mut self.stores.savers, &mut self.stores.log.accesses);
        let Some(saver) = runs.get_mut(&entry).filter(|saver| saver.pending.is_none()) else { return };
        let (kind, event) = match random.below(20) {
            _ if saver.token.is_none() => (AccessKind::Load, ChildEvent::Load),
            _ if interval.is_none() => return,
            0 | 1 => (AccessKind::Load, ChildEvent::Load),
            2 => (AccessKind::Delete, ChildEvent::Save(None)),
            _ => (AccessKind::Save, ChildEvent::Save(Some(encode(accesses.len(), saver.state).into()))),
        };
        self.trace.numbered(self.now, at, "access", accesses.len() as u64, &(run, kind));
        saver.pending = Some(accesses.len());
        let token = saver.token.filter(|_| kind != AccessKind::Load);
        accesses.push(Access {
            run: entry,
            kind,
            token,
            asked: self.now,
            answered: None,
            result: AccessResult::InDoubt,
        });
        if let Some(process) = &mut self.slots[at.0].process {
            process.node.handle_child(process.local(self.now), run, event);
        }
    }

    /// Ends the load or save of a run. Returns its index with the run's record, unless the run has ended.
    fn end_access(&mut self, at: NodeIdx, run: RunId, result: AccessResult) -> Option<(usize, &mut Saver)> {
        let entry = self.entry_of(at, run)?;
        let saver = self.stores.savers.runs.get_mut(&entry)?;
        let index = saver.pending.take().unwrap_or_else(|| panic!("{at} answered {run:?}, which has not asked"));
        self.trace.numbered(self.now, at, "accessed", index as u64, &(run, result));
        let access = &mut self.stores.log.accesses[index];
        (access.answered, access.result) = (Some(self.now), result);
        Some((index, saver))
    }

    /// Notes that a request is repeated on its way. Its node can't know that, so an error says nothing about the saves in it.
    pub(super) fn note_repeated(&mut self, operation: &Operation) {
        let Operation::Save(saves) = operation else { return };
        let is_in_it = |saver: &&mut Saver| saves.iter().any(|save| Some(save.token) == saver.token);
        self.stores.savers.runs.values_mut().filter(is_in_it).for_each(|saver| saver.repeated = saver.pending);
    }

    fn access_later(&mut self, place: (NodeIdx, u32, RunId)) {
        let Savers { random, interval, .. } = &mut self.stores.savers;
        if let Some(after) = interval.map(|interval| random.duration(interval)) {
            self.access_after(after, place);
        }
    }

    pub(super) fn loaded(
        &mut self,
        at: NodeIdx,
        boot: u32,
        run: RunId,
        result: Result<(u64, Option<impl AsRef<[u8]>>), LoadError>,
    ) {
        match result {
            Ok((token, state)) => {
                let state = state.map(|state| decode(state.as_ref()));
                let Some((index, saver)) = self.end_access(at, run, AccessResult::Loaded(state)) else { return };
                (saver.token, saver.state) = (Some(token), state);
                self.stores.log.accesses[index].token = Some(token);
                self.access_later((at, boot, run));
            }
            Err(error) => {
                if self.end_access(at, run, AccessResult::Failed).is_some() && matches!(error, LoadError::Store(_)) {
                    self.access_after(LOAD_RETRY, (at, boot, run));
                }
            }
        }
    }

    pub(super) fn saved(&mut self, at: NodeIdx, boot: u32, run: RunId, result: &Result<(), SaveError>) {
        let saver = self.entry_of(at, run).and_then(|entry| self.stores.savers.runs.get(&entry));
        let outcome = match result {
            Ok(()) => AccessResult::Saved,
            Err(_) if saver.is_some_and(|saver| saver.repeated == saver.pending) => AccessResult::InDoubt,
            Err(SaveError::Superseded { may_be_saved: true } | SaveError::Store { may_be_saved: true, .. }) => {
                AccessResult::InDoubt
            }
            Err(_) => AccessResult::Failed,
        };
        let Some((index, saver)) = self.end_access(at, run, outcome) else { return };
        saver.state = if result.is_ok() { Some(index) } else { saver.state };
        if !matches!(result, Err(SaveError::Superseded { .. })) {
            self.access_later((at, boot, run));
        }
    }
}
