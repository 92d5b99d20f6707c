//! What an observer could record about a store: its commits, the loads and saves of children, the authority of exclusive runs, and the
//! faults that were injected.
//!
//! A *slot* is the row that holds the saved state of a child and its fencing token. A *restore* is any event in which the database loses
//! commits, including a failover to a replica that is behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::crdt::{Desired, Record};
use haulout::proto::store::{SlotPosition, StoreSetup};
use haulout::proto::{Dot, InstanceId, ScopeId, Time, TokenVerdict};
use haulout::{ChildId, ChildInfo};

use crate::NodeIdx;

/// Later than any event.
pub(crate) const NEVER: Time = Time::from_nanos(u64::MAX);

/// A period in which an exclusive run was authorised. A run has a second one only if its lease was extended after it had lapsed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Authority {
    /// The index of the run in the journal.
    pub run: usize,
    /// Its fencing token.
    pub token: u64,
    /// When the period began.
    pub from: Time,
    /// When the run was revoked or its lease ends. The run may have exited before.
    pub to: Time,
}

/// A load or save of a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Access {
    /// The index of the run in the journal.
    pub run: usize,
    /// What the run asked for.
    pub kind: AccessKind,
    /// The token of the run. A load has one only if it has succeeded.
    pub token: Option<u64>,
    /// When the run asked.
    pub asked: Time,
    /// When it got the result.
    pub answered: Option<Time>,
    /// The result.
    pub result: AccessResult,
    /// Whether the result was an error of the store.
    pub has_store_failed: bool,
}

/// The stop of a run that uses the store, for idleness, a move or a leave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnStop {
    pub(crate) at: Time,
    /// When its node had last learned that a save or a probe was committed.
    pub(crate) committed: Option<Time>,
    /// The index of the save that the run made because of it.
    pub(crate) last_save: Option<usize>,
    pub(crate) has_loaded: bool,
}

/// What a run asks of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessKind {
    /// A load.
    Load,
    /// A save. The state names this access, and the save whose state the run had before.
    Save,
    /// A save of nothing.
    Delete,
}

/// The result of a load or save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessResult {
    /// There was no answer, or it said that the state may have been saved.
    InDoubt,
    /// It had no effect.
    Failed,
    /// The save is committed.
    Saved,
    /// The load returned the state of the save with this index, or none.
    Loaded(Option<usize>),
}

/// A token that the store has issued.
#[derive(Clone, Debug)]
pub(crate) struct Issue {
    pub(crate) scope: ScopeId,
    pub(crate) id: ChildId,
    pub(crate) token: u64,
    /// When the request was sent, and when it was carried out.
    pub(crate) sent: Time,
    pub(crate) at: Time,
    pub(crate) instance: InstanceId,
    /// For the grant of a lock, the version and the session.
    pub(crate) grant: Option<(Dot, u64)>,
}

/// A run that has loaded, and so can save with its token.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Holding {
    /// The index of the run in the journal.
    pub(crate) run: usize,
    pub(crate) token: u64,
    /// When it got the result of its first load.
    pub(crate) from: Time,
}

/// A run's check of its token.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TokenCheck {
    /// The index of the run in the journal.
    pub(crate) run: usize,
    pub(crate) asked: Time,
    /// When it got the result, and the verdict unless the check has failed.
    pub(crate) answer: Option<(Time, Option<TokenVerdict>)>,
}

/// A change of a child's row.
#[derive(Clone, Debug)]
pub(crate) struct RowChange {
    pub(crate) at: Time,
    pub(crate) record: Option<Record<Desired>>,
}

/// A session, with the times of its renewals since its node has settled.
#[derive(Clone, Debug)]
pub(crate) struct SessionLog {
    pub(crate) scope: ScopeId,
    pub(crate) instance: InstanceId,
    pub(crate) renewals: Vec<Time>,
    pub(crate) ended: Time,
}

/// A node that has settled without the state of another member.
#[derive(Clone, Debug)]
pub(crate) struct Founding {
    pub(crate) scope: ScopeId,
    pub(crate) instance: InstanceId,
    pub(crate) at: Time,
    /// Whether it knew of another settled member.
    pub(crate) had_members: bool,
    pub(crate) children: Option<Vec<ChildInfo>>,
}

/// A fault of the store, or of the path to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoreFault {
    /// The node that it affects; `None` for all.
    pub(crate) node: Option<NodeIdx>,
    pub(crate) effect: Effect,
    pub(crate) from: Time,
    pub(crate) to: Time,
}

/// What a fault does to the requests of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// They are lost or refused, and not delayed.
    Outage,
    /// They all succeed, within this time plus that for the transfer of states.
    Slow(Duration),
    /// Loads and saves do not get through, and everything else works.
    NoStates,
    Other,
}

/// A restore, which has lost the commits since its backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restore {
    pub(crate) backup: Time,
    pub(crate) at: Time,
}

/// A period in which a run was ahead of the store, because a restore had lost what the store had confirmed to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lead {
    /// The index of the run in the journal.
    pub(crate) run: usize,
    pub(crate) position: SlotPosition,
    pub(crate) from: Time,
    /// When the slot reached that position again. The run may have ended before.
    pub(crate) to: Time,
    /// When the run got an error of the store, while the slot showed the loss or could not be read.
    pub(crate) failed: Option<Time>,
    /// Whether the slot still shows the loss: it exists, and is behind.
    pub(crate) is_evident: bool,
    /// Whether it has never shown it, or something else than the node's next load has overwritten it.
    pub(crate) is_hidden: bool,
}

/// The record of everything that happened at the store. Commits are those of the first store that a node was given.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StoreLog {
    /// The periods in which exclusive runs were authorised, in the order in which they began.
    pub authorities: Vec<Authority>,
    /// The loads and saves, in the order in which runs asked for them.
    pub accesses: Vec<Access>,
    /// The runs that were stopped because their lease was ending, by their index in the journal.
    pub lease_stops: BTreeMap<usize, Time>,
    /// The stops that a node has decided on by itself, by the index of the run in the journal.
    pub(crate) own_stops: BTreeMap<usize, OwnStop>,
    /// When each instance last learned that a save or a probe was committed.
    pub(crate) last_commits: BTreeMap<(ScopeId, InstanceId), Time>,
    /// The store that each instance was given.
    pub(crate) setups: BTreeMap<InstanceId, StoreSetup>,
    pub(crate) issues: Vec<Issue>,
    /// In the order in which the runs have loaded.
    pub(crate) holdings: Vec<Holding>,
    pub(crate) token_checks: Vec<TokenCheck>,
    pub(crate) rows: BTreeMap<(ScopeId, ChildId), Vec<RowChange>>,
    /// Every version that a node has sent to the store.
    pub(crate) versions: BTreeMap<(ScopeId, ChildId), Vec<Record<Desired>>>,
    /// When a write first removed each version.
    pub(crate) removals: BTreeMap<(ScopeId, Dot), Time>,
    pub(crate) sessions: BTreeMap<u64, SessionLog>,
    /// When each instance sent a request other than for saved state, and other than a check for messages from outside.
    pub(crate) requests: BTreeMap<(ScopeId, InstanceId), Vec<Time>>,
    /// When any instance sent such a check.
    pub(crate) outside_checks: Vec<Time>,

    pub(crate) foundings: Vec<Founding>,
    pub(crate) faults: Vec<StoreFault>,
    pub(crate) restores: Vec<Restore>,
    /// When the database was restarted.
    pub(crate) restarts: Vec<Time>,
    pub(crate) leads: Vec<Lead>,
    /// The children whose slot a request has deleted at some time.
    pub(crate) deleted_slots: BTreeSet<(ScopeId, ChildId)>,
    /// When the store's clock was set back.
    pub(crate) clock_steps_back: Vec<Time>,
}

impl StoreLog {
    /// Whether a restore may have undone something that happened from `from` to `to`.
    pub(crate) fn may_be_lost(&self, from: Time, to: Time) -> bool {
        self.restores.iter().any(|restore| restore.backup <= to && from <= restore.at)
    }

    /// Returns the faults that affected a node at any time from `from` to `to`.
    pub(crate) fn faults_of(&self, node: NodeIdx, from: Time, to: Time) -> impl Iterator<Item = &StoreFault> {
        self.faults.iter().filter(move |fault| {
            fault.node.is_none_or(|affected| affected == node) && fault.from <= to && from <= fault.to
        })
    }

    /// Returns how long a run has spent in saves since its stop began. Its shutdown timeout is suspended for that time.
    pub(crate) fn time_in_saves(&self, entry: usize, until: Time) -> Duration {
        let Some(stop) = self.own_stops.get(&entry) else { return Duration::ZERO };
        let saves = self.accesses.iter().filter(|access| access.run == entry && access.kind != AccessKind::Load);
        saves.map(|save| save.answered.unwrap_or(until).since(save.asked.max(stop.at))).sum()
    }

    /// Returns the index of the issue of a token that a run held at `at`. After a restore, a number may be issued twice.
    pub(crate) fn issue_of(&self, id: &ChildId, instance: InstanceId, token: u64, at: Time) -> Option<usize> {
        let before = &self.issues[..self.issues.partition_point(|issue| issue.at <= at)];
        before.iter().rposition(|issue| issue.token == token && issue.instance == instance && issue.id == *id)
    }
}
