//! Convergence: whether a cluster has converged, what is still pending, and how long to wait.
//!
//! The final checks need a cluster that has stopped changing. Convergence is tested in stages, each of which depends on the one before:
//! members, work in progress, replicated state, listings and runs. The first stage that fails says what is pending, and so measures
//! progress.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use haulout::proto::{InstanceId, Node, ScopeId, Time};
use haulout::{ChildId, ChildInfo, ChildState, Event};

use crate::checker::history::CONFLICT_PAUSE;
use crate::checker::journal::Run;
use crate::checker::time_bounds::Bounds;
use crate::cluster::Cluster;
use crate::results::describe;
use crate::{NodeIdx, NodeState};

/// The interval between checks for convergence.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// At most this many nodes are asked for listings. Equal root hashes imply equal listings, except for what a node adds locally.
const LISTINGS_COMPARED_MAX: usize = 16;

/// How long blame may last after the last fault: the longest pause of a quarantined child, its wait for a second node, and its trial.
const BLAME_MAX: Duration = Duration::from_mins(45);

/// The children that all nodes agree on, by scope.
pub type Listings = BTreeMap<ScopeId, Vec<ChildInfo>>;

/// What keeps a cluster from converging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// How far convergence has come. Membership converges first, then replicated state, then runs.
    stage: Stage,
    /// The number of discrepancies at that stage.
    amount: usize,
    /// A description of the first one.
    what: String,
}

/// The first stage at which the nodes disagree. The order is from nearly converged to far from it, so that a lower stage means progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Runs,
    Listings,
    Roots,
    Busy,
    Members,
}

impl Pending {
    fn new(stage: Stage, amount: usize, what: String) -> Self {
        Pending { stage, amount, what }
    }

    /// Appends the name of the scope, unless it is the main one.
    fn within(self, scope: ScopeId, cluster: &Cluster) -> Self {
        Pending { what: self.what + &describe::in_scope(cluster, scope), ..self }
    }

    /// Adds up two results and keeps the description of the first.
    fn and(self, other: Self) -> Self {
        Pending { amount: self.amount + other.amount, ..self }
    }

    /// Returns a measure of what remains. Lower is better.
    fn left(&self) -> (Stage, usize) {
        (self.stage, self.amount)
    }
}

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.what)?;
        if self.amount > 1 {
            write!(f, " (and {} more like it)", self.amount - 1)?;
        }
        Ok(())
    }
}

impl Cluster {
    /// Whether every desired child of every scope runs exactly once, nothing else runs, and all nodes that are up agree on that.
    pub fn converged(&mut self) -> bool {
        self.settled_children().is_ok()
    }

    /// Runs until the cluster has [`converged`](Self::converged), and returns the agreed listing of the main scope.
    ///
    /// # Panics
    /// If the cluster does not converge in time. The message says what was still pending.
    #[track_caller]
    pub fn converge(&mut self, within: Duration) -> Vec<ChildInfo> {
        match self.try_converge(within) {
            Ok(children) => children,
            Err(pending) => panic!("seed {}: not within {within:?}: {pending}", self.options().seed),
        }
    }

    /// Like [`converge`](Self::converge), but returns what was still pending instead of panicking.
    pub fn try_converge(&mut self, within: Duration) -> Result<Vec<ChildInfo>, String> {
        let deadline = self.now() + within;
        loop {
            match self.settled_children() {
                Err(_) if self.now() < deadline => self.run_for(CHECK_INTERVAL.min(deadline.since(self.now()))),
                result => return result,
            }
        }
    }

    /// Runs until the nodes in `core` have converged, as long as they make progress. The limit [`Bounds::healing`] restarts whenever
    /// less is pending than ever before, up to [`Bounds::healing_max`] in total. A node that is silent because of an address conflict
    /// is waited for.
    ///
    /// Nodes that leave in the meantime are not waited for.
    ///
    /// # Errors
    /// Returns what was still pending.
    pub fn converge_core(&mut self, core: &[NodeIdx], bounds: &Bounds) -> Result<Listings, Pending> {
        let began = self.now();
        let mut from = began;
        let mut best = None;
        let mut progressed = from;
        loop {
            // A suspect may be held for minutes, which is no lack of progress. The last crashes may be noticed only during healing.
            let holds_suspects = core.iter().filter_map(|&node| self.node(node)).any(Node::holds_suspects);
            if holds_suspects && self.now().since(began) < BLAME_MAX {
                self.run_for(CHECK_INTERVAL);
                from = self.now();
                best = None;
                continue;
            }

            let staying: Vec<NodeIdx> =
                core.iter().copied().filter(|&node| self.state(node) == NodeState::Up).collect();
            let pending = match self.settled_core(&staying) {
                Ok(children) => return Ok(children),
                Err(pending) => pending,
            };
            if best.is_none_or(|best| pending.left() < best) {
                best = Some(pending.left());
                progressed = self.now();
            }

            let now = self.now();
            let is_over = |since: Time| {
                now.since(progressed.max(since)) >= bounds.healing || now.since(from.max(since)) >= bounds.healing_max
            };
            if is_over(from) && is_over(self.silence_ends(core)) {
                return Err(pending);
            }
            self.run_for(CHECK_INTERVAL);
        }
    }

    /// Runs until no child is a suspect, no node is a reserve, and every host that has failed has tested itself. Children move when each of
    /// these ends. Returns whether any was still to come.
    pub(crate) fn await_end_of_blame(&mut self, core: &[NodeIdx]) -> bool {
        let from = self.now();
        loop {
            let waited = self.now().since(from);
            let mut nodes = core.iter().filter_map(|&node| self.node(node));
            if waited >= BLAME_MAX || !nodes.any(|node| node.has_pending_blame(waited)) {
                return self.now() > from;
            }
            self.run_for(CHECK_INTERVAL);
        }
    }

    /// Returns when the last address conflict in the core stops silencing its node. Healing begins only then.
    fn silence_ends(&self, core: &[NodeIdx]) -> Time {
        let events = core.iter().flat_map(|&node| self.events(node));
        let conflicts = events.filter(|(.., event)| matches!(event, Event::AddressConflict)).map(|(at, ..)| *at);
        conflicts.max().map_or(Time::ZERO, |at| at + CONFLICT_PAUSE)
    }

    /// Returns the agreed listing of the main scope if the cluster has converged, or else a description of what is pending.
    pub fn settled_children(&mut self) -> Result<Vec<ChildInfo>, String> {
        let up = self.up();
        if up.len() > LISTINGS_COMPARED_MAX {
            // Comparing all member lists takes quadratic time, so skip it while the states differ.
            self.in_all_scopes(&up, Cluster::roots_agree).map_err(|pending| pending.to_string())?;
        }
        let listings = self.settled_core(&up).map_err(|pending| pending.to_string())?;
        Ok(listings.get(&self.scope()).cloned().unwrap_or_default())
    }

    /// Returns the agreed listings if the nodes in `core` have converged among themselves, or else what is pending.
    pub fn settled_core(&mut self, core: &[NodeIdx]) -> Result<Listings, Pending> {
        self.in_all_scopes(core, Cluster::members_agree)?;
        // A node that runs a child it no longer owns looks settled in every listing until the new owner's Ask arrives.
        let busy = |node: &NodeIdx| self.node(*node).is_some_and(|node| !node.is_quiet());
        let busy: Vec<NodeIdx> = core.iter().copied().filter(busy).collect();
        if let Some(&first) = busy.first() {
            let what =
                format!("{} is starting or stopping a child, or waiting for a start permission", self.name(first));
            return Err(Pending::new(Stage::Busy, busy.len(), what));
        }

        self.in_all_scopes(core, Cluster::roots_agree)?;
        let mut listings = Listings::new();
        for scope in self.scopes() {
            let listing = self.listings_agree(&self.taking_part(core, scope), scope);
            listings.insert(scope, listing.map_err(|pending| pending.within(scope, self))?);
        }
        self.in_all_scopes(core, |cluster, core, scope| cluster.runs_agree(core, scope, &listings[&scope]))?;
        Ok(listings)
    }

    /// Runs a check in every scope, on the nodes of the core that take part in it, and adds up what is pending.
    fn in_all_scopes(
        &self,
        core: &[NodeIdx],
        check: impl Fn(&Self, &[NodeIdx], ScopeId) -> Result<(), Pending>,
    ) -> Result<(), Pending> {
        let pending = self.scopes().into_iter().filter_map(|scope| {
            let pending = check(self, &self.taking_part(core, scope), scope).err()?;
            Some(pending.within(scope, self))
        });
        match pending.reduce(Pending::and) {
            Some(pending) => Err(pending),
            None => Ok(()),
        }
    }

    /// Asserts that the cluster converges to exactly these children.
    ///
    /// # Panics
    /// If it does not converge to them in time.
    #[track_caller]
    pub fn converge_to(&mut self, within: Duration, ids: &[&str]) -> Vec<ChildInfo> {
        let expected: BTreeSet<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let deadline = self.now() + within;
        loop {
            let pending = match self.settled_children() {
                Ok(children) => {
                    let listed: BTreeSet<String> = children.iter().map(|child| child.id.to_string()).collect();
                    if listed == expected {
                        return children;
                    }
                    format!("{listed:?} run instead of {expected:?}")
                }
                Err(pending) => pending,
            };
            assert!(self.now() < deadline, "seed {}: not within {within:?}: {pending}", self.options().seed);
            self.run_for(CHECK_INTERVAL.min(deadline.since(self.now())));
        }
    }

    /// Returns the listing of a scope, if a sample of the nodes in `core` all have the same one.
    fn listings_agree(&mut self, core: &[NodeIdx], scope: ScopeId) -> Result<Vec<ChildInfo>, Pending> {
        let wrong = |what: String| Pending::new(Stage::Listings, 1, what);
        let mut listing: Option<(NodeIdx, Vec<ChildInfo>)> = None;
        let step = core.len().div_ceil(LISTINGS_COMPARED_MAX).max(1);
        for &node in core.iter().step_by(step) {
            let name = self.name(node).to_owned();
            let Some(children) = self.listing_in(node, scope) else {
                return Err(wrong(format!("{name} does not answer: it has not settled")));
            };
            match &listing {
                None => listing = Some((node, children)),
                Some((first, expected)) => {
                    same_listing(self.name(*first), expected, &name, &children).map_err(wrong)?;
                }
            }
        }
        Ok(listing.map(|(_, children)| children).unwrap_or_default())
    }

    /// Checks that each node of the core sees exactly the core as members of a scope, all settled and none leaving.
    pub(crate) fn members_agree(&self, core: &[NodeIdx], scope: ScopeId) -> Result<(), Pending> {
        let expected: BTreeSet<(&str, InstanceId)> =
            core.iter().filter_map(|&node| Some((self.name(node), self.instance(node)?))).collect();
        let mut wrong = 0;
        let mut what = None;
        for &node in core {
            // Both are ordered by name and nearly always equal. Build sets only to report a difference.
            let listed = self.members_in(node, scope).iter().map(|member| (&*member.name, member.instance));
            if listed.clone().eq(expected.iter().copied()) {
                continue;
            }
            let seen: BTreeSet<_> = listed.collect();
            for (name, instance) in expected.symmetric_difference(&seen) {
                wrong += 1;
                let verb = if seen.contains(&(name, *instance)) { "still sees" } else { "does not see" };
                what.get_or_insert_with(|| format!("{} {verb} the member {name} ({instance})", self.name(node)));
            }
        }

        for &node in core {
            for member in self.members_in(node, scope).iter().filter(|member| !member.settled || member.draining) {
                wrong += 1;
                let state = if member.draining { "leaving" } else { "not settled" };
                what.get_or_insert_with(|| format!("{} sees {} as {state}", self.name(node), member.name));
            }
        }
        match what {
            Some(what) => Err(Pending::new(Stage::Members, wrong, what)),
            None => Ok(()),
        }
    }

    /// Checks that the nodes of the core have equal replicated state for a scope.
    pub(crate) fn roots_agree(&self, core: &[NodeIdx], scope: ScopeId) -> Result<(), Pending> {
        let root = |node: NodeIdx| self.node(node).and_then(|machine| machine.root(scope));
        let Some(&first) = core.first() else { return Ok(()) };
        let expected = root(first);
        let differing: Vec<NodeIdx> = core.iter().copied().filter(|&node| root(node) != expected).collect();
        match differing.first() {
            None => Ok(()),
            Some(&other) => {
                let what = format!("the states of {} and {} differ", self.name(first), self.name(other));
                Err(Pending::new(Stage::Roots, differing.len(), what))
            }
        }
    }

    /// Checks that each listed child runs exactly once in the core, on the listed node, and that nothing else runs.
    pub(crate) fn runs_agree(&self, core: &[NodeIdx], scope: ScopeId, children: &[ChildInfo]) -> Result<(), Pending> {
        let core: BTreeSet<NodeIdx> = core.iter().copied().collect();
        let mut alive: BTreeMap<&ChildId, Vec<&Run>> = BTreeMap::new();
        for run in self.journal().alive().filter(|run| run.scope == scope && core.contains(&run.node)) {
            alive.entry(&run.id).or_default().push(run);
        }

        let mut wrong = 0;
        let mut what = None;
        for child in children {
            let runs = alive.remove(&child.id).unwrap_or_default();
            if !self.is_right(child, &runs) {
                wrong += 1;
                let places: Vec<&str> = runs.iter().map(|run| self.name(run.node)).collect();
                let ChildInfo { id, state, node, .. } = child;
                what.get_or_insert_with(|| format!("{id} is {state} on {node:?}, and runs on {places:?}"));
            }
        }
        for (id, runs) in alive {
            wrong += 1;
            let name = self.name(runs[0].node);
            what.get_or_insert_with(|| format!("{id} runs on {name}, although no node lists it"));
        }
        match what {
            Some(what) => Err(Pending::new(Stage::Runs, wrong, what)),
            None => Ok(()),
        }
    }

    /// Whether the live runs of a child are what its listing says. A child in a transient state, such as a backoff, has not converged.
    fn is_right(&self, child: &ChildInfo, runs: &[&Run]) -> bool {
        match (&child.state, runs) {
            (ChildState::Running, [run]) => {
                run.is_running()
                    && run.epoch == child.epoch
                    && self.state(run.node) == NodeState::Up
                    && child.node.as_deref() == Some(self.name(run.node))
            }
            (ChildState::Unplaced(_) | ChildState::Dormant | ChildState::Suspended(_), []) => true,
            _ => false,
        }
    }
}

/// Compares the listings of two nodes, and describes the first child on which they differ.
fn same_listing(one: &str, expected: &[ChildInfo], other: &str, children: &[ChildInfo]) -> Result<(), String> {
    if expected == children {
        return Ok(());
    }
    // Both are ordered by id, so the first mismatch is a child that only one of them lists, or that they list differently.
    let at = expected.iter().zip(children).take_while(|(left, right)| left == right).count();
    let left = expected.get(at);
    let right = children.get(at);
    let first = left.into_iter().chain(right).map(|child| &child.id).min();
    let [left, right] = [left, right].map(|child| child.filter(|child| Some(&child.id) == first));
    Err(format!("{one} lists {left:?}, {other} lists {right:?}"))
}
