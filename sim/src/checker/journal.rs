//! The journal of runs: when and where each run of a child began and ended, as the children themselves could record it. The checker
//! uses this, the users' commands and the faults, never the internal state of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::{Dot, Epoch, InstanceId, ScopeId, Time};
use haulout::{ChildId, Kind, Outcome, Restart, Shutdown, Spec, StartReason, StateStatus};

use crate::NodeIdx;

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It ended by itself, or its node stopped it.
    Exited(Outcome),
    /// Its arguments did not decode, so no code of the child ran.
    Declined,
    /// It died with its process.
    Killed,
}

/// One run of a child.
#[derive(Clone, Debug)]
pub struct Run {
    /// The node.
    pub node: NodeIdx,
    /// The instance of that node.
    pub instance: InstanceId,
    /// The scope.
    pub scope: ScopeId,
    /// The child.
    pub id: ChildId,
    /// The epoch that it was given.
    pub epoch: Epoch,
    /// The spec that it was given.
    pub spec: Arc<Spec>,
    /// The start reason that it was given.
    pub reason: StartReason,
    /// When its `init` began, which is when the child's code starts to run.
    pub began: Time,
    /// When its `init` returned.
    pub started: Option<Time>,
    /// When its node signalled it to stop. Of several signals, this is the one with the earliest deadline.
    pub signalled: Option<Time>,
    /// The shutdown mode of that signal.
    pub shutdown: Option<Shutdown>,
    /// When its code stopped running.
    pub ended: Option<Time>,
    /// How it ended.
    pub ending: Option<Ending>,
}

impl Run {
    /// Whether its code is running.
    pub fn is_alive(&self) -> bool {
        self.ended.is_none()
    }

    /// Whether it is alive and past its `init`.
    pub fn is_running(&self) -> bool {
        self.is_alive() && self.started.is_some()
    }

    /// Whether it returned success by itself.
    pub fn succeeded(&self) -> bool {
        self.ending == Some(Ending::Exited(Outcome::Success))
    }

    /// Whether it ended with an error or a panic.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.ending, Some(Ending::Exited(Outcome::Error(_) | Outcome::Panic(_))))
    }

    /// Whether its `init` failed.
    pub fn failed_to_start(&self) -> bool {
        self.has_failed() && self.started.is_none()
    }

    /// Whether it ended in a way that its restart policy never restarts, on any node.
    pub fn is_done(&self) -> bool {
        match (self.spec.restart, &self.ending) {
            (Restart::Transient, _) => self.succeeded(),
            (Restart::Temporary, Some(Ending::Exited(_))) => true,
            _ => false,
        }
    }

    fn ran_code(&self) -> bool {
        self.ending != Some(Ending::Declined)
    }
}

/// All runs, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    runs: Vec<Run>,
    /// The indices of runs that handed over state.
    left: BTreeSet<usize>,
    /// For each run that received state, the run that it came from. Both are indices.
    inherited: BTreeMap<usize, usize>,
    /// The state status of each run, by index, unless it was `NoState`.
    state_statuses: BTreeMap<usize, StateStatus>,
    /// The kinds for which an instance failed to prepare a child that never ran there.
    unprepared: BTreeSet<(InstanceId, Kind)>,
    /// When runs were stopped because their node was leaving, by index.
    given_away: BTreeMap<usize, Time>,
    /// The version of its child that each run has belonged to last, by index.
    versions: BTreeMap<usize, Dot>,
    /// The time of the first stop signal of each run in which a stricter signal has replaced that one.
    replaced_signals: BTreeMap<RunKey, Time>,
}

/// Identifies a run also in a filtered journal, where its index differs.
type RunKey = (InstanceId, ScopeId, ChildId, Epoch);

fn key_of(run: &Run) -> RunKey {
    (run.instance, run.scope, run.id.clone(), run.epoch)
}

/// Two runs of one child at the same time, on two nodes or on one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The scope.
    pub scope: ScopeId,
    /// The child.
    pub id: ChildId,
    /// The node of the run that began first.
    pub earlier: NodeIdx,
    /// The node of the run that began second.
    pub later: NodeIdx,
    /// The indices of both runs in the journal, the earlier one first.
    pub runs: (usize, usize),
    /// When the overlap began.
    pub from: Time,
    /// When it ended, or `None` if both runs are still alive.
    pub to: Option<Time>,
}

impl Overlap {
    /// Returns the length of the overlap, up to `now` if it has not ended.
    pub fn lasted(&self, now: Time) -> Duration {
        self.to.unwrap_or(now).since(self.from)
    }
}

impl Journal {
    /// Returns all runs, in the order in which they began.
    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the runs of one child.
    pub fn of<'a>(&'a self, id: &'a ChildId) -> impl Iterator<Item = &'a Run> {
        self.runs.iter().filter(move |run| run.id == *id)
    }

    /// Returns the runs of one scope on the selected nodes.
    pub(crate) fn within(&self, scope: ScopeId, counts: impl Fn(NodeIdx) -> bool) -> Self {
        self.filtered(|run| run.scope == scope && counts(run.node))
    }

    /// Returns the selected runs, without what was recorded about their states.
    pub(crate) fn filtered(&self, counts: impl Fn(&Run) -> bool) -> Self {
        let runs = self.runs.iter().filter(|run| counts(run)).cloned().collect();
        let replaced_signals = self.replaced_signals.clone();
        Journal { runs, unprepared: self.unprepared.clone(), replaced_signals, ..Journal::default() }
    }

    /// Returns the runs that have not ended.
    pub fn alive(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(|run| run.is_alive())
    }

    /// Adds a run and returns its index.
    pub fn begin(&mut self, run: Run) -> usize {
        self.runs.push(run);
        self.runs.len() - 1
    }

    /// Records a failure to prepare a child that runs elsewhere.
    pub(crate) fn note_unprepared(&mut self, by: InstanceId, kind: Kind) {
        self.unprepared.insert((by, kind));
    }

    /// Returns the instances on which runs have failed, with the kinds of those children.
    pub(crate) fn failing(&self) -> BTreeSet<(InstanceId, &Kind)> {
        let runs = self.runs.iter().filter(|run| run.has_failed()).map(|run| (run.instance, &run.spec.kind));
        runs.chain(self.unprepared.iter().map(|(by, kind)| (*by, kind))).collect()
    }

    /// Records that a run handed over state.
    pub(crate) fn leave(&mut self, entry: usize) {
        self.left.insert(entry);
    }

    /// Records that a run received the state of an earlier one.
    pub(crate) fn inherit(&mut self, entry: usize, from: usize) {
        self.inherited.insert(entry, from);
    }

    /// Records the version that a run belongs to now. That can change: if a concurrent version with the same spec wins, the run continues
    /// as that one.
    pub(crate) fn note_version(&mut self, entry: usize, version: Option<Dot>) {
        if let Some(version) = version {
            self.versions.insert(entry, version);
        }
    }

    /// Returns the version that the run at this index has belonged to last.
    pub(crate) fn version(&self, entry: usize) -> Option<Dot> {
        self.versions.get(&entry).copied()
    }

    /// Records the state status that a run was given.
    pub(crate) fn note_state_status(&mut self, entry: usize, status: StateStatus) {
        if status != StateStatus::NoState {
            self.state_statuses.insert(entry, status);
        }
    }

    /// Returns the state status that the run at this index was given.
    pub fn state_status(&self, entry: usize) -> StateStatus {
        self.state_statuses.get(&entry).copied().unwrap_or(StateStatus::NoState)
    }

    /// Whether any run has handed over state.
    pub(crate) fn hands_over(&self) -> bool {
        !self.left.is_empty()
    }

    /// Whether the run at this index has handed over state.
    pub(crate) fn has_left(&self, entry: usize) -> bool {
        self.left.contains(&entry)
    }

    /// Returns the index of the run whose state the run at this index received.
    pub fn inherited(&self, entry: usize) -> Option<usize> {
        self.inherited.get(&entry).copied()
    }

    /// Records that a run was stopped because its node is leaving.
    pub(crate) fn give_away(&mut self, entry: usize, now: Time) {
        self.given_away.entry(entry).or_insert(now);
    }

    /// Returns the runs that were stopped because their node was leaving, with the time of the signal.
    pub(crate) fn given_away(&self) -> impl Iterator<Item = (&Run, Time)> {
        self.given_away.iter().map(|(entry, at)| (&self.runs[*entry], *at))
    }

    #[cfg(test)]
    pub(crate) fn explain(&mut self, entry: usize, reason: StartReason) {
        self.runs[entry].reason = reason;
    }

    pub(crate) fn started(&mut self, entry: usize, now: Time) {
        self.runs[entry].started = Some(now);
    }

    /// Records a stop signal. Of several signals the one with the earliest deadline is kept, because the run must meet that deadline.
    pub(crate) fn signalled(&mut self, entry: usize, now: Time, shutdown: Shutdown) {
        let run = &mut self.runs[entry];
        let is_stricter = match (run.signalled, run.shutdown) {
            (Some(at), Some(earlier)) => stop_deadline(now, shutdown) < stop_deadline(at, earlier),
            _ => true,
        };
        if !is_stricter {
            return;
        }
        if let Some(replaced) = run.signalled {
            self.replaced_signals.entry(key_of(run)).or_insert(replaced);
        }
        run.signalled = Some(now);
        run.shutdown = Some(shutdown);
    }

    /// Returns when a run was first told to stop. [`Run::signalled`] is later if a stricter signal has followed, as at the end of a lease.
    pub(crate) fn first_signal(&self, run: &Run) -> Option<Time> {
        let strictest = run.signalled?;
        let replaced = self.replaced_signals.get(&key_of(run));
        Some(replaced.copied().unwrap_or(strictest))
    }

    /// Records the end of a run.
    pub fn end(&mut self, entry: usize, now: Time, ending: Ending) {
        let run = &mut self.runs[entry];
        run.ended = Some(now);
        run.ending = Some(ending);
    }

    /// Returns every pair of runs of one child that were alive at the same time, ordered by the start of the overlap. A run that begins
    /// at the moment another ends does not overlap it.
    pub fn overlaps(&self) -> Vec<Overlap> {
        let mut order: Vec<(usize, &Run)> = self.runs.iter().enumerate().filter(|(_, run)| run.ran_code()).collect();
        order.sort_by(|(_, a), (_, b)| (a.scope, &a.id, a.began).cmp(&(b.scope, &b.id, b.began)));

        let mut overlaps = Vec::new();
        let mut open: Vec<(usize, &Run)> = Vec::new();
        for (place, run) in order {
            open.retain(|(_, other)| {
                other.scope == run.scope && other.id == run.id && other.ended.is_none_or(|ended| ended > run.began)
            });
            overlaps.extend(open.iter().filter_map(|&(earlier, _)| overlap(&self.runs, earlier, place)));
            open.push((place, run));
        }
        overlaps.sort_by_key(|overlap| overlap.from);
        overlaps
    }
}

/// Returns the deadline of a run that was signalled to stop.
fn stop_deadline(signalled: Time, shutdown: Shutdown) -> Time {
    match shutdown {
        Shutdown::Brutal => signalled,
        Shutdown::Timeout(timeout) => signalled + timeout,
        Shutdown::Infinity => Time::from_nanos(u64::MAX),
    }
}

/// Returns the overlap of the runs at two indices. The first was alive when the second began.
fn overlap(runs: &[Run], first: usize, second: usize) -> Option<Overlap> {
    let earlier = &runs[first];
    let later = &runs[second];
    let to = match (earlier.ended, later.ended) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    };
    // A run of zero length overlaps nothing.
    if to == Some(later.began) {
        return None;
    }
    Some(Overlap {
        scope: later.scope,
        id: later.id.clone(),
        earlier: earlier.node,
        later: later.node,
        runs: (first, second),
        from: later.began,
        to,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use haulout::ChildSpec;

    /// One run per entry: child, node, from, to. Times are in seconds, and 0 means still running.
    fn journal(runs: &[(&str, usize, u64, u64)]) -> Journal {
        let mut journal = Journal::default();
        for &(id, node, from, to) in runs {
            let child = ChildSpec::raw(id, "kind", Vec::new()).expect("a spec");
            let entry = journal.begin(Run {
                node: NodeIdx(node),
                instance: InstanceId::new(node as u64 + 1),
                scope: ScopeId::of("s"),
                id: child.id().clone(),
                epoch: Epoch::default(),
                spec: Arc::new(child.spec().clone()),
                reason: StartReason::FirstKnown,
                began: at(from),
                started: Some(at(from)),
                signalled: None,
                shutdown: None,
                ended: None,
                ending: None,
            });
            if to > 0 {
                journal.end(entry, at(to), Ending::Exited(Outcome::Stopped));
            }
        }
        journal
    }

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn pairs(journal: &Journal) -> Vec<(usize, usize, u64)> {
        let overlaps = journal.overlaps();
        overlaps.iter().map(|o| (o.earlier.0, o.later.0, o.lasted(at(100)).as_secs())).collect()
    }

    #[test]
    fn runs_one_after_the_other_and_runs_of_different_children_do_not_overlap() {
        assert_eq!(pairs(&journal(&[("x", 0, 1, 5), ("x", 1, 5, 9), ("x", 0, 9, 0), ("y", 1, 1, 0)])), []);
    }

    #[test]
    fn an_overlap_lasts_until_the_first_of_the_two_ends() {
        assert_eq!(pairs(&journal(&[("x", 0, 1, 5), ("x", 1, 3, 9)])), [(0, 1, 2)]);
        assert_eq!(pairs(&journal(&[("x", 0, 1, 9), ("x", 1, 3, 5)])), [(0, 1, 2)]);
        assert_eq!(pairs(&journal(&[("x", 0, 1, 0), ("x", 1, 40, 0)])), [(0, 1, 60)]);
    }

    #[test]
    fn every_pair_of_three_runs_at_once_is_listed() {
        let journal = journal(&[("x", 0, 1, 0), ("x", 1, 2, 4), ("x", 2, 3, 0), ("x", 1, 50, 60)]);
        assert_eq!(pairs(&journal), [(0, 1, 2), (0, 2, 97), (1, 2, 1), (0, 1, 10), (2, 1, 10)]);
    }

    #[test]
    fn of_several_signals_the_first_and_the_strictest_are_noted() {
        let mut journal = journal(&[("x", 0, 1, 0)]);
        let timeout = |secs| Shutdown::Timeout(Duration::from_secs(secs));
        for (second, shutdown, noted) in [
            (10, Shutdown::Infinity, (10, Shutdown::Infinity)),
            (11, timeout(20), (11, timeout(20))),
            (12, timeout(20), (11, timeout(20))),
            (13, timeout(5), (13, timeout(5))),
            (14, Shutdown::Brutal, (14, Shutdown::Brutal)),
        ] {
            journal.signalled(0, at(second), shutdown);
            let run = &journal.runs()[0];
            assert_eq!((run.signalled, run.shutdown), (Some(at(noted.0)), Some(noted.1)));
            assert_eq!(journal.first_signal(run), Some(at(10)));
        }
        let filtered = journal.filtered(|_| true);
        assert_eq!(filtered.first_signal(&filtered.runs()[0]), Some(at(10)));
    }

    #[test]
    fn a_declined_run_ran_no_code_and_overlaps_nothing() {
        let mut journal = journal(&[("x", 0, 1, 0), ("x", 1, 3, 0)]);
        journal.end(1, at(4), Ending::Declined);
        assert!(journal.overlaps().is_empty());
    }
}
