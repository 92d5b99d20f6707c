//! Whether failures count against a child, against this node, or against neither, and which children this node takes as a result.
//!
//! A host may lack what a kind of child needs, such as a route to a broker. Its children should then run elsewhere. But a child may also be
//! faulty itself, or its dependency may be down for all nodes, and then a move only does harm. One failure looks the same in all three
//! cases. So each kind has a [`Record`] of evidence from two places, and everything else follows from that:
//!
//! | file | what it does with the record |
//! |---|---|
//! | `failures` | adds each failure, and passes the child on if its kind works elsewhere (`witnesses`) |
//! | `stalls` | passes a child on whose run stays up while its work fails |
//! | `recovery` | follows those children, and takes one back from time to time as a test, so that blame ends |
//! | `releases` | keeps what a new service version has shown, and tries again what it has failed at |
//! | `takeovers` | decides whether this node takes a child that it owns |
//! | `store_failures` | blames this node if only its loads and saves fail |
//! | `declines` | tells the other members which children this node does not take |
//!
//! [`Fitness`] starts and stops nothing. Where a run has to end or a round has to be given up, it returns that, and `declining.rs` does it.

use std::sync::Arc;

use super::Claims;
use super::claims::DelayedClaims;
use super::permission::prepare::Preparations;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::proto::Time;
use crate::proto::context::Context;
use crate::proto::crdt::{ChildKey, HostBlame};
use crate::proto::scope::placement::{Owners, Placement};
use crate::proto::scope::roster::Roster;
use crate::proto::scope::stops::StopsState;
use crate::proto::scope::store_client::StoreState;
use crate::proto::scope::table::{Local, Table};
use crate::proto::scope::waiters::Waiters;
use crate::spec::Kind;

mod declines;
mod failures;
mod record;
mod recovery;
mod releases;
mod stalls;
mod store_failures;
mod takeovers;
mod witnesses;

pub(super) use failures::Judgement;
use record::{Blame, Cause, Record, Tests, WORKS_AFTER};
use store_failures::StoreFitness;
pub(super) use store_failures::Unfit;
#[cfg(test)]
pub(super) use takeovers::TRIED_MAX;

/// The evidence about each kind on this node.
#[derive(Debug, Default)]
pub(crate) struct FitnessState {
    kinds: OrdMap<Kind, Record>,
    store: StoreFitness,
    /// The on-demand children that this node has declined because of their saved state, with the time of that.
    unreadable: OrdMap<ChildKey, Time>,
    /// The kinds that have worked here while this node's version was being deployed.
    proven: OrdSet<Kind>,
    has_deferred: bool,
    /// Whether the member record no longer says what this node blames itself for, or what it has proved.
    has_blame_changed: bool,
    has_timer: bool,
}

/// [`FitnessState`] with the parts that it uses. It declines children that have no run here, and takes them back.
pub(crate) struct Fitness<'a> {
    pub(super) state: &'a mut FitnessState,
    pub(super) preparations: &'a Preparations,
    pub(super) delayed_claims: &'a mut DelayedClaims,
    pub(super) stops: &'a StopsState,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a mut Placement,
    pub(super) store: Option<&'a mut StoreState>,
    pub(super) waiters: &'a mut Waiters,
}

/// This node has just been blamed for a kind. The runner has to give up the rounds for its children, so that those stay where they run.
#[derive(Debug)]
#[must_use]
pub(super) struct Blamed {
    pub(super) kind: Kind,
}

/// The runner has to end a run whose code is not running, and decline its child with this error.
#[derive(Debug)]
#[must_use]
pub(super) struct Decline(pub(super) Arc<str>);

/// What to do with an idle child that this node owns.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Course {
    /// Start it as soon as all members permit that.
    Take,
    /// Leave it where it runs for now. That needs no message, because a child is stopped only when its owner asks.
    Defer,
    /// Let the next member in order start it, because of this error.
    Decline(Arc<str>),
}

impl FitnessState {
    /// Whether this node may own children that it leaves on other members for now.
    pub(super) fn has_deferred(&self) -> bool {
        self.has_deferred || self.store.has_deferred
    }

    /// The number of kinds that this node can't run although other members can.
    pub(crate) fn broken_kinds_len(&self) -> usize {
        self.kinds.values().filter(|record| record.blame.is_some()).count()
    }

    /// Returns what this node has concluded from the failed runs of a kind.
    pub(crate) fn host_blame(&self, kind: &Kind) -> HostBlame {
        self.kinds.get(kind).map_or(HostBlame::None, Record::host_blame)
    }

    /// Whether a kind has worked here while this node's version was being deployed.
    pub(crate) fn has_proven(&self, kind: &Kind) -> bool {
        self.proven.contains(kind)
    }

    /// Returns whether either has changed for any kind since the last call.
    pub(crate) fn take_blame_change(&mut self) -> bool {
        std::mem::take(&mut self.has_blame_changed)
    }

    pub(crate) fn has_blame_changed(&self) -> bool {
        self.has_blame_changed
    }

    /// Whether this node may yet take a child back to test whether it has recovered, given that nothing has changed since `calm_since`.
    pub(crate) fn has_pending_test(&self, calm_since: Time) -> bool {
        // A child is fit for a test only when it has worked for a while, so an earlier search that found none says nothing.
        let has_none = |tests: &Tests| tests.lacks_subject && tests.last >= calm_since + WORKS_AFTER;
        self.kinds.values().any(|record| record.needs_tests() && !has_none(&record.tests))
    }

    /// Whether `init` has returned for a child of a kind on this node, which has not been blamed for the kind since.
    pub(super) fn has_started(&self, kind: &Kind) -> bool {
        self.kinds.get(kind).is_some_and(|record| record.has_started)
    }

    fn cause(&self, kind: &Kind) -> Option<Cause> {
        Some(self.kinds.get(kind)?.blame.as_ref()?.cause)
    }

    fn of(&mut self, kind: &Kind) -> &mut Record {
        self.kinds.entry(kind.clone()).or_default()
    }

    fn kinds_where(&self, filter: impl Fn(&Record) -> bool) -> Vec<Kind> {
        self.kinds.iter().filter(|(_, record)| filter(record)).map(|(kind, _)| kind.clone()).collect()
    }

    /// Replaces the blame on this node for a kind.
    fn set_blame(&mut self, kind: &Kind, blame: Option<Blame>) {
        let record = self.of(kind);
        let before = record.host_blame();
        record.blame = blame;
        let has_changed = record.host_blame() != before;
        self.has_blame_changed |= has_changed;
    }
}

impl Fitness<'_> {
    fn claims(&mut self) -> Claims<'_> {
        Claims { delayed: self.delayed_claims, stops: self.stops, table: self.table, waiters: self.waiters }
    }

    fn owners(&self) -> Owners<'_> {
        self.placement.owners(self.table, self.roster)
    }

    fn place(&mut self, key: &ChildKey) {
        self.placement.place(self.table, self.roster, key);
    }

    /// Blames this node for a kind. It takes no more children of that kind, but those that run here stay.
    fn blame_host(&mut self, cx: &mut Context, kind: &Kind, blame: Blame) -> Blamed {
        let record = self.state.of(kind);
        record.has_started = false;
        record.tried = Vec::new();
        self.state.set_blame(kind, Some(blame));
        self.set_review_timer(cx);
        Blamed { kind: kind.clone() }
    }

    /// Ends all blame on this node for a kind, and takes its children again. Unless one `has_started`, only a few are taken at first.
    fn restore(&mut self, cx: &mut Context, kind: &Kind, has_started: bool) {
        self.state.set_blame(kind, None);
        let declined = self.state.of(kind).reset(has_started);
        for key in &declined {
            self.withdraw_decline(cx, key);
        }
        self.take_deferred(kind);
    }

    /// Has the children of a kind looked at again that this node has left on other members.
    fn take_deferred(&mut self, kind: &Kind) {
        let fitness = &mut *self.state;
        if fitness.has_deferred {
            fitness.has_deferred = fitness.kinds.values().any(Record::may_defer);
            self.mark_deferred(|other| other == kind);
        }
    }

    /// Marks the idle children of some kinds that this node owns.
    fn mark_deferred(&mut self, is_marked: impl Fn(&Kind) -> bool) {
        let deferred = self.deferred(is_marked);
        self.table.mark_all(deferred);
    }

    /// Returns the idle children of some kinds that this node owns. Walks the whole table.
    fn deferred(&self, is_wanted: impl Fn(&Kind) -> bool) -> Vec<ChildKey> {
        let me = Some(self.table.me());
        let deferred = self.table.iter().filter(|(_, entry)| {
            entry.child().is_some_and(|child| child.owner() == me && matches!(child.local(), Local::Idle(_)))
                && entry.record().is_some_and(|record| is_wanted(&record.value.spec.kind))
        });
        deferred.map(|(key, _)| key.clone()).collect()
    }
}
