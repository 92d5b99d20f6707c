//! The owner and the local state of each child. Every change of local state goes through here, which keeps the counts right.

use std::num::NonZeroU32;
use std::time::Duration;

use super::downtime::Downtime;
use super::{Entry, Local, Phase, PreviousRun, Round, Run, RunEnd, Table};
use crate::base::ordered::OrdSet;
use crate::base::start_budget::StartBudget;
use crate::proto::crdt::ChildKey;
use crate::proto::{Dot, InstanceId, RunId, Time};

/// How many children that are stable again may stay on the list of unstable ones, in addition to a multiple of the number of unstable
/// children.
pub(super) const STABLE_LISTED_MAX: usize = 1_024;

/// A child that has a record or runs here.
#[derive(Debug)]
pub(crate) struct Child {
    owner: Option<InstanceId>,
    local: Local,
    /// The activity under which it is counted.
    counted: Activity,
    /// Whether it is in [`Counts::listed`].
    is_listed: bool,
    is_replicated: bool,
    /// In seconds of the node's clock, rounded up. A `Time` would make every entry larger.
    dormant_since: Option<NonZeroU32>,
}

impl Child {
    /// The member that placement picks; `None` if no member can run the child, or it has been terminated.
    pub(crate) fn owner(&self) -> Option<InstanceId> {
        self.owner
    }

    /// What this node does with the child.
    pub(crate) fn local(&self) -> &Local {
        &self.local
    }

    /// Whether every settled member is known to have the current record.
    pub(crate) fn is_replicated(&self) -> bool {
        self.is_replicated
    }

    /// Since when this node has owned the child and left it dormant.
    pub(crate) fn dormant_since(&self) -> Option<Time> {
        self.dormant_since.map(|seconds| Time::ZERO + Duration::from_secs(seconds.get().into()))
    }

    fn downtime(&self) -> Option<&Downtime> {
        match &self.local {
            Local::Idle(_) => None,
            Local::Waiting(round) => Some(&round.downtime),
            Local::Active(run) => Some(run.downtime()),
        }
    }

    fn activity(&self) -> Activity {
        match &self.local {
            Local::Idle(_) => Activity::Idle,
            Local::Waiting(_) => Activity::Waiting,
            Local::Active(run) => match run.phase() {
                Phase::Starting => Activity::Starting,
                Phase::Running if run.is_challenging() => Activity::Challenging,
                Phase::Running => Activity::Running,
                Phase::Stopping => Activity::Stopping,
                Phase::Waiting(_) => Activity::BackingOff,
            },
        }
    }
}

/// The categories in which local states are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    Idle,
    Waiting,
    Starting,
    Running,
    /// It runs here, and other members that claim it are being asked to stop.
    Challenging,
    Stopping,
    BackingOff,
}

impl Activity {
    const COUNT: usize = 7;

    /// Whether a child may remain in this state indefinitely.
    fn is_stable(self) -> bool {
        matches!(self, Activity::Idle | Activity::Running)
    }
}

/// Totals that would otherwise need a walk over the table.
#[derive(Debug, Default)]
pub(super) struct Counts {
    by_activity: [usize; Activity::COUNT],
    /// Children that have an owner.
    placed: usize,
    /// Children that this node leaves dormant.
    dormant: usize,
    pub(super) placeholders: usize,
    /// All unstable children, and some that have become stable since. Those are removed lazily.
    pub(super) listed: Vec<ChildKey>,
}

impl Table {
    pub(crate) fn child(&self, key: &ChildKey) -> Option<&Child> {
        self.storage.entries.get(key)?.child.as_ref()
    }

    fn child_mut(&mut self, key: &ChildKey) -> Option<&mut Child> {
        self.storage.entries.get_mut(key)?.child.as_mut()
    }

    /// Adds an idle child without an owner, unless the child exists.
    pub(crate) fn insert_child(&mut self, key: &ChildKey) {
        let entry = self.storage.entries.get_or_insert_with(key, Entry::default);
        if entry.child.is_none() {
            self.counts.by_activity[Activity::Idle as usize] += 1;
            entry.child = Some(Child {
                owner: None,
                local: Local::Idle(None),
                counted: Activity::Idle,
                is_listed: false,
                is_replicated: false,
                dormant_since: None,
            });
        }
    }

    /// Removes the owner and the local state of a child.
    pub(crate) fn remove_child(&mut self, key: &ChildKey) {
        self.set_owner(key, None);
        if let Some(child) = self.storage.entries.get_mut(key).and_then(|entry| entry.child.take()) {
            self.counts.by_activity[child.counted as usize] -= 1;
            if child.dormant_since.is_some() {
                self.counts.dormant -= 1;
            }
            self.storage.drop_if_empty(key);
        }
    }

    /// Returns the member that placement has picked for a child.
    pub(crate) fn owner(&self, key: &ChildKey) -> Option<InstanceId> {
        self.child(key)?.owner
    }

    /// Whether this node is the owner of a child.
    pub(crate) fn is_owner(&self, key: &ChildKey) -> bool {
        self.owner(key) == Some(self.me)
    }

    /// Whether another member owns a child.
    pub(crate) fn is_owned_elsewhere(&self, key: &ChildKey) -> bool {
        self.owner(key).is_some_and(|owner| owner != self.me())
    }

    pub(crate) fn set_owner(&mut self, key: &ChildKey, owner: Option<InstanceId>) {
        let Some(child) = self.child_mut(key) else { return };
        let before = std::mem::replace(&mut child.owner, owner);
        match (before, owner) {
            (None, Some(_)) => self.counts.placed += 1,
            (Some(_), None) => self.counts.placed -= 1,
            _ => {}
        }
    }

    /// Records whether every settled member has the current record of a child.
    pub(crate) fn set_replicated(&mut self, key: &ChildKey, is_replicated: bool) {
        if let Some(child) = self.child_mut(key) {
            child.is_replicated = is_replicated;
        }
    }

    /// Records since when this node has left a child dormant, or that it no longer does.
    pub(crate) fn set_dormant(&mut self, key: &ChildKey, since: Option<Time>) {
        let Some(child) = self.child_mut(key) else { return };
        let seconds = since.map(|since| u32::try_from(since.since(Time::ZERO).as_secs()).unwrap_or(u32::MAX));
        let was_dormant = child.dormant_since.is_some();
        child.dormant_since = seconds.map(|seconds| NonZeroU32::MIN.saturating_add(seconds));
        match (was_dormant, since) {
            (false, Some(_)) => self.counts.dormant += 1,
            (true, None) => self.counts.dormant -= 1,
            _ => {}
        }
    }

    /// Whether this node owns a child and leaves it dormant.
    pub(crate) fn is_left_dormant(&self, key: &ChildKey) -> bool {
        self.counts.dormant > 0 && self.child(key).is_some_and(|child| child.dormant_since.is_some())
    }

    /// The number of such children.
    pub(crate) fn dormant_len(&self) -> usize {
        self.counts.dormant
    }

    /// Returns what this node does with a child.
    pub(crate) fn local(&self, key: &ChildKey) -> &Local {
        self.child(key).map_or(&Local::Idle(None), |child| &child.local)
    }

    /// Whether this node neither runs a child nor waits to start it.
    pub(crate) fn is_idle(&self, key: &ChildKey) -> bool {
        matches!(self.local(key), Local::Idle(_))
    }

    /// Returns the start round of a child that waits to start here.
    pub(crate) fn round(&self, key: &ChildKey) -> Option<&Round> {
        match self.local(key) {
            Local::Waiting(round) => Some(round),
            Local::Idle(_) | Local::Active(_) => None,
        }
    }

    pub(crate) fn round_mut(&mut self, key: &ChildKey) -> Option<&mut Round> {
        match &mut self.child_mut(key)?.local {
            Local::Waiting(round) => Some(round),
            Local::Idle(_) | Local::Active(_) => None,
        }
    }

    /// Returns the start round of a child, or the round in which its run challenges a duplicate.
    pub(crate) fn any_round_mut(&mut self, key: &ChildKey) -> Option<&mut Round> {
        match &mut self.child_mut(key)?.local {
            Local::Idle(_) => None,
            Local::Waiting(round) => Some(round),
            Local::Active(run) => run.challenge_mut(),
        }
    }

    /// Makes a child wait for permission to start, in this round.
    pub(crate) fn set_round(&mut self, key: &ChildKey, mut round: Round) {
        round.previous = self.previous_run(key);
        self.change(key, |local| *local = Local::Waiting(Box::new(round)));
    }

    /// Makes a waiting child idle, and returns its round.
    pub(crate) fn take_round(&mut self, key: &ChildKey) -> Option<Box<Round>> {
        let previous = self.round(key)?.previous;
        let ended = self.change(key, |local| std::mem::replace(local, Local::Idle(previous)));
        if let Some(Local::Waiting(round)) = ended { Some(round) } else { None }
    }

    /// Returns the run of a child on this node, including one that waits for a restart.
    pub(crate) fn run(&self, key: &ChildKey) -> Option<&Run> {
        self.entry(key)?.run()
    }

    pub(crate) fn run_mut(&mut self, key: &ChildKey) -> Option<&mut Run> {
        match &mut self.child_mut(key)?.local {
            Local::Active(run) => Some(run),
            Local::Idle(_) | Local::Waiting(_) => None,
        }
    }

    /// Returns all runs on this node. Walks the whole table.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (&ChildKey, &Run)> {
        self.iter().filter_map(|(key, entry)| Some((key, entry.run()?)))
    }

    /// Makes a child active, once this node has permission to start it.
    pub(crate) fn set_run(&mut self, key: &ChildKey, run: Box<Run>) {
        self.change(key, |local| *local = Local::Active(run));
    }

    /// Moves a run to another phase. A starting run holds a slot of the budget.
    pub(crate) fn set_phase(&mut self, key: &ChildKey, phase: Phase, budget: &mut StartBudget) {
        self.change(key, |local| {
            if let Local::Active(run) = local {
                run.set_phase(budget, phase);
            }
        });
    }

    /// Begins or ends the round in which other members that claim a running child are asked to stop it.
    pub(crate) fn set_challenge(&mut self, key: &ChildKey, challenge: Option<Round>) {
        self.change(key, |local| {
            if let Local::Active(run) = local {
                run.set_challenge(challenge.map(Box::new));
            }
        });
    }

    /// Makes an active child idle, and returns its run.
    pub(crate) fn take_run(&mut self, key: &ChildKey, budget: &mut StartBudget) -> Option<Box<Run>> {
        self.run(key)?;
        let ended = self.change(key, |local| std::mem::replace(local, Local::Idle(None)));
        let Some(Local::Active(mut run)) = ended else { return None };
        run.set_phase(budget, Phase::Stopping);
        Some(run)
    }

    /// Returns the last run that is known to have ended, while the child has no run here.
    pub(crate) fn previous_run(&self, key: &ChildKey) -> Option<PreviousRun> {
        match self.local(key) {
            Local::Idle(previous) => *previous,
            Local::Waiting(round) => round.previous,
            Local::Active(run) => run.waiting_start()?.previous,
        }
    }

    /// Records that a run of this version has ended. That is kept until the child starts here or is terminated.
    pub(crate) fn set_previous_run(&mut self, key: &ChildKey, version: Dot, mut ended: PreviousRun) {
        let Some(entry) = self.storage.entries.get_mut(key) else { return };
        let (Some(record), Some(child)) = (&entry.record, &mut entry.child) else { return };
        if ended.end == RunEnd::Stopped && record.dot != version {
            ended.end = RunEnd::Updated;
        }
        match &mut child.local {
            Local::Idle(previous) => *previous = Some(ended),
            Local::Waiting(round) => round.previous = Some(ended),
            Local::Active(run) => {
                if let Some(wait) = run.waiting_start_mut() {
                    wait.previous = Some(ended);
                }
            }
        }
    }

    /// Forgets how the last run of an idle child has ended.
    pub(crate) fn forget_previous_run(&mut self, key: &ChildKey) {
        if let Some(Child { local: Local::Idle(previous), .. }) = self.child_mut(key) {
            *previous = None;
        }
    }

    fn change<T>(&mut self, key: &ChildKey, change: impl FnOnce(&mut Local) -> T) -> Option<T> {
        let child = self.storage.entries.get_mut(key)?.child.as_mut()?;
        let changed = change(&mut child.local);
        let activity = child.activity();
        self.counts.by_activity[child.counted as usize] -= 1;
        self.counts.by_activity[activity as usize] += 1;
        child.counted = activity;

        if !activity.is_stable() && !child.is_listed {
            child.is_listed = true;
            self.counts.listed.push(key.clone());
            // Otherwise a batch would leave all its children on the list.
            if self.counts.listed.len() > STABLE_LISTED_MAX + 4 * self.unstable_len() {
                self.unstable();
            }
        }
        Some(changed)
    }

    /// The number of children with this activity.
    pub(crate) fn count(&self, activity: Activity) -> usize {
        self.counts.by_activity[activity as usize]
    }

    fn count_except(&self, one: Activity, other: Activity) -> usize {
        self.counts.by_activity.iter().sum::<usize>() - self.count(one) - self.count(other)
    }

    /// The number of runs on this node.
    pub(crate) fn runs_len(&self) -> usize {
        self.count_except(Activity::Idle, Activity::Waiting)
    }

    /// The number of children that are neither idle nor simply running.
    pub(crate) fn unstable_len(&self) -> usize {
        self.count_except(Activity::Idle, Activity::Running)
    }

    /// The number of live children without an owner.
    pub(crate) fn unplaced_len(&self) -> usize {
        self.live_len() - self.counts.placed
    }

    /// Whether this run has been told to stop and has not ended.
    pub(crate) fn is_stopping(&self, key: &ChildKey, run: RunId) -> bool {
        self.run(key).is_some_and(|active| active.id() == run && active.phase() == Phase::Stopping)
    }

    /// Returns the stopping run that has been unstable for longest.
    pub(crate) fn first_stopping(&self) -> Option<(ChildKey, RunId)> {
        let mut runs = self.counts.listed.iter().filter_map(|key| Some((key, self.run(key)?)));
        runs.find(|(_, run)| run.phase() == Phase::Stopping).map(|(key, run)| (key.clone(), run.id()))
    }

    /// Returns the unstable children, in the order in which they became unstable.
    pub(crate) fn unstable(&mut self) -> Vec<ChildKey> {
        let mut listed = std::mem::take(&mut self.counts.listed);
        listed.retain(|key| {
            let Some(child) = self.child_mut(key) else { return false };
            child.is_listed = false;
            !child.counted.is_stable()
        });
        // A child that was removed and added again may be listed twice.
        listed.retain(|key| {
            let Some(child) = self.child_mut(key) else { return false };
            let is_first = !child.is_listed;
            child.is_listed = true;
            is_first
        });
        self.counts.listed = listed.clone();
        listed
    }

    /// Returns the children that wait for permission to start.
    pub(crate) fn waiting(&mut self) -> Vec<ChildKey> {
        let mut keys = self.unstable();
        keys.retain(|key| self.round(key).is_some());
        keys
    }

    /// Whether the counts, the index of declared records and the start of the longest downtime agree with a walk over all children.
    pub(crate) fn are_counts_right(&self, longest_downtime: Option<Time>) -> bool {
        let children = || self.iter().filter_map(|(_, entry)| Some((entry, entry.child()?)));
        let mut counts = [0; Activity::COUNT];
        for (_, child) in children() {
            counts[child.activity() as usize] += 1;
        }
        let unplaced = children().filter(|(entry, child)| entry.live().is_some() && child.owner.is_none()).count();
        let downtimes = children().filter_map(|(_, child)| child.downtime()?.since());
        let dormant = children().filter(|(_, child)| child.dormant_since.is_some()).count();
        let declared = self.iter().filter(|(_, entry)| entry.record().is_some_and(|record| record.is_declared()));
        let declared: OrdSet<ChildKey> = declared.map(|(key, _)| key.clone()).collect();
        counts == self.counts.by_activity
            && declared.iter().eq(self.declared.iter())
            && unplaced == self.unplaced_len()
            && downtimes.min() == longest_downtime
            && dormant == self.counts.dormant
    }
}
