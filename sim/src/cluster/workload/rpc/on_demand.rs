//! Calls that start their child, and runs that end when they are idle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::rpc::{RequestOptions, Target};
use haulout::proto::{ChildEvent, Epoch, Output, RunId, ScopeId, Time};
use haulout::{ChildSpec, Kind, Spec, StopReason};

use super::Due;
use crate::NodeIdx;
use crate::children::word;
use crate::cluster::{Cluster, Input, Scheduled};
use crate::scenario::span;

/// The label that limits the on-demand children of each kind on a node. It is not passed to the node.
pub(crate) const ON_DEMAND_MAX_LABEL: &str = "@on-demand-max";

/// The label that makes all kinds of a node actors, with the time after which it removes a dormant one. It is not passed to the node.
pub(crate) const ACTORS_LABEL: &str = "@actors";

/// The label that lets the actors of a node skip slow members, whatever its value. It is not passed to the node.
pub(crate) const SKIPS_LABEL: &str = "@skips";

/// The timeout of the call that a run makes for a request. It is shorter than that of the request.
const INNER_TIMEOUT: Duration = Duration::from_secs(4);

/// As in the runtime: the bounds of the interval between two checks of a run.
const CHECK_MIN: Duration = Duration::from_millis(10);
const REPORT_MAX: Duration = Duration::from_secs(5);

/// What a call asks for if its child does not exist.
#[derive(Debug)]
pub(crate) struct Demand {
    pub(crate) spec: Arc<Spec>,
    /// Whether runs with that spec always fail.
    pub(crate) fails: bool,
    /// The index of the run that has made the call.
    pub(crate) by: Option<usize>,
}

/// The settings for on-demand children, and what was recorded about them.
#[derive(Default)]
pub(crate) struct OnDemand {
    idle_timeout: Option<Duration>,
    max: Option<usize>,
    are_kinds_types: bool,
    /// The options of the calls that have any, by their index in [`Cluster::asks`].
    pub(crate) options: BTreeMap<usize, RequestOptions>,
    demands: BTreeMap<usize, Demand>,
    /// The calls whose run replies to its own request when they end.
    awaited: BTreeSet<usize>,
    /// The first stop reason of each run, by its index in the journal.
    pub(crate) stops: BTreeMap<usize, StopReason>,
    /// The runs that were stopped as idle in place of a move.
    unused: BTreeSet<usize>,
    /// The runs that their nodes have parked, each with the time of its next use if it had one.
    parked: BTreeMap<usize, Option<Time>>,
}

impl Cluster {
    /// Gives the runs that start from now on this idle timeout. Default: none. It needs [`let_children_reply`](Self::let_children_reply).
    pub fn set_idle_timeout(&mut self, timeout: Option<Duration>) {
        self.on_demand.idle_timeout = timeout;
    }

    /// Limits the on-demand children of each kind on the nodes that start from now on. Default: no limit.
    pub fn set_on_demand_max(&mut self, max: Option<usize>) {
        self.on_demand.max = max;
    }

    /// Makes each kind a type of its own on the nodes that start from now on, so that an on-demand call reaches only its own kind. By
    /// default, all kinds count as names of one type.
    pub fn make_kinds_types(&mut self) {
        self.on_demand.are_kinds_types = true;
    }

    /// Like [`ask_on_demand`](Self::ask_on_demand), but the caller is the run with this index in the journal. Returns `None` if that has
    /// ended.
    ///
    /// # Panics
    /// If there is no such run, or the spec's node selector has no room for the option.
    pub fn ask_on_demand_from(&mut self, run: usize, spec: ChildSpec, within: Duration) -> Option<usize> {
        let node = self.journal.runs()[run].node;
        let (boot, number) = self.record_demand_of(run, spec, within)?;
        self.feed(node, boot, Input::Call(Due::Ask(number)));
        Some(number)
    }

    /// Records a call that a run makes. Returns the boot of its node and the index of the call.
    fn record_demand_of(&mut self, run: usize, spec: ChildSpec, within: Duration) -> Option<(u32, usize)> {
        let node = self.journal.runs()[run].node;
        let by = Some(self.slots[node.0].process.as_ref()?.run_of(run)?);
        let (boot, number) =
            self.record_demand(node, spec, within, RequestOptions { by, ..RequestOptions::default() })?;
        self.on_demand.demands.get_mut(&number)?.by = Some(run);
        Some((boot, number))
    }

    /// Lets a run with the word `calls:ID` in its arguments call that child on demand, with its own spec apart from the word. Returns
    /// whether it does.
    pub(super) fn call_from_run(&mut self, run: usize) -> bool {
        let own = &self.journal.runs()[run].spec;
        let spec = word(own, "calls:").and_then(|id| {
            let args = String::from_utf8_lossy(&own.args).replace(&format!("calls:{id}"), "");
            let spec = ChildSpec::raw(id, own.kind.as_str(), args).ok()?;
            if own.is_exclusive() { spec.exclusive().ok() } else { Some(spec) }
        });
        let Some(spec) = spec else { return false };

        let node = self.journal.runs()[run].node;
        let Some((_, number)) = self.record_demand_of(run, spec, INNER_TIMEOUT) else { return false };
        self.on_demand.awaited.insert(number);
        self.make_call(node, number);
        true
    }

    /// Lets the run that has waited for this call reply to its own request.
    pub(super) fn continue_caller(&mut self, at: NodeIdx, boot: u32, number: usize) {
        let was_awaited = self.on_demand.awaited.remove(&number);
        if was_awaited && let Some(entry) = self.on_demand.demands[&number].by {
            let run = &self.journal.runs()[entry];
            let caller = Target::new(run.scope, run.id.clone());
            self.queue.push(self.now, Scheduled::Call(at, boot, Due::Reply(caller, entry)));
        }
    }

    /// Calls a child of the main scope through a node, and starts it if there is none. Returns the call's index in [`asks`](Self::asks), or
    /// `None` if the node is down.
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout::ChildSpec;
    /// use haulout_sim::{Cluster, Options};
    ///
    /// let mut cluster = Cluster::new(Options::seeded(7));
    /// cluster.let_children_reply();
    /// cluster.set_idle_timeout(Some(Duration::from_mins(1)));
    /// let node = cluster.add_node("a");
    /// cluster.converge(Duration::from_secs(30));
    /// cluster.ask_on_demand(node, ChildSpec::raw("room/7", "kind", "")?, Duration::from_secs(5));
    /// cluster.converge_to(Duration::from_secs(30), &["room/7"]);
    /// # Ok::<(), haulout::SpecError>(())
    /// ```
    ///
    /// # Panics
    /// If the spec's node selector has no room for the option.
    pub fn ask_on_demand(&mut self, node: NodeIdx, spec: ChildSpec, within: Duration) -> Option<usize> {
        self.ask_to_start(node, spec, within, RequestOptions::default())
    }

    pub(super) fn ask_to_start(
        &mut self,
        node: NodeIdx,
        spec: ChildSpec,
        within: Duration,
        options: RequestOptions,
    ) -> Option<usize> {
        let (boot, number) = self.record_demand(node, spec, within, options)?;
        self.feed(node, boot, Input::Call(Due::Ask(number)));
        Some(number)
    }

    fn record_demand(
        &mut self,
        node: NodeIdx,
        spec: ChildSpec,
        within: Duration,
        options: RequestOptions,
    ) -> Option<(u32, usize)> {
        let (boot, number) = self.record_ask(node, (self.scope(), spec.id().clone()), within)?;
        let spec = Arc::new(spec.into_on_demand().expect("the node selector has room"));
        self.on_demand.options.insert(number, RequestOptions { start: Some(spec.clone()), ..options });
        self.on_demand.demands.insert(number, Demand { fails: word(&spec, "fails:").is_some(), spec, by: None });
        Some((boot, number))
    }

    /// Returns the calls that may start their child, by their index in [`asks`](Self::asks).
    pub(crate) fn demands(&self) -> &BTreeMap<usize, Demand> {
        &self.on_demand.demands
    }

    pub(crate) fn are_kinds_types(&self) -> bool {
        self.on_demand.are_kinds_types
    }

    /// Returns the idle timeout of a run. The word `idle:DURATION` in its arguments overrides that of the cluster.
    pub(crate) fn idle_timeout_of(&self, spec: &Spec) -> Option<Duration> {
        word(spec, "idle:").and_then(|text| span::parse(text).ok()).or(self.on_demand.idle_timeout)
    }

    /// Returns the reason of the first stop signal of a run, by its index in the journal.
    pub fn stop_reason(&self, run: usize) -> Option<&StopReason> {
        self.on_demand.stops.get(&run)
    }

    /// Whether a run was stopped as idle because it belonged elsewhere, by its index in the journal.
    pub(crate) fn was_stopped_in_place_of_move(&self, run: usize) -> bool {
        self.on_demand.unused.contains(&run)
    }

    /// Returns the numbers of calls, inboxes, open replies and subscriptions that a node keeps.
    pub fn call_state_len(&self, node: NodeIdx) -> [usize; 4] {
        let state = self.slots[node.0].process.as_ref().and_then(|process| process.rpc_state.as_ref());
        let Some(state) = state else { return [0; 4] };
        let (calls, inboxes) = state.calls.sizes();
        let (replies, streams) = state.calls.open_replies();
        [calls, inboxes, replies, streams]
    }

    pub(in crate::cluster) fn on_demand_max(&self, kinds: &[Kind], own: Option<usize>) -> Vec<(Kind, usize)> {
        let Some(max) = own.or(self.on_demand.max) else { return Vec::new() };
        kinds.iter().map(|kind| (kind.clone(), max)).collect()
    }

    /// Whether the actors of a node skip slow members.
    pub(crate) fn skips_slow_members(&self, node: NodeIdx) -> bool {
        self.slots[node.0].options.labels.contains_key(SKIPS_LABEL)
    }

    /// Returns the idle timeout of a node's dormant actors, if its kinds are actors.
    pub(crate) fn actor_timeout(&self, node: NodeIdx) -> Option<Duration> {
        span::parse(self.slots[node.0].options.labels.get(ACTORS_LABEL)?).ok()
    }

    pub(in crate::cluster) fn types(&self, kinds: &[Kind]) -> Vec<Vec<Kind>> {
        if !self.on_demand.are_kinds_types {
            return Vec::new();
        }
        kinds.iter().map(|kind| vec![kind.clone()]).collect()
    }

    /// Tells the calls of a node which kinds are different types, after its members have changed.
    pub(in crate::cluster) fn update_other_kinds(&mut self, at: NodeIdx, scope: ScopeId) {
        if let Some(process) = &mut self.slots[at.0].process
            && let Some(state) = &mut process.rpc_state
        {
            state.calls.set_other_kinds(scope, process.node.other_kinds(scope));
        }
    }

    /// Starts the idle timer of a run that has begun to read its inbox.
    pub(super) fn begin_idle_timer(&mut self, at: NodeIdx, boot: u32, run: RunId, to: &Target, spec: &Spec) {
        let Some(timeout) = self.idle_timeout_of(spec) else { return };
        self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::MayIdle));
        self.queue.push(self.now + timeout, Scheduled::Call(at, boot, Due::Idle(run, to.clone(), timeout)));
    }

    pub(super) fn check_idle(&mut self, at: NodeIdx, boot: u32, run: RunId, to: Target, timeout: Duration) {
        if self.entry_of(at, run).is_none() {
            return;
        }
        let mut left = None;
        self.with_calls(at, |state, local: Time, _| left = state.calls.idle_at(&to, timeout).map(|at| at.since(local)));
        let next = match left {
            None => timeout.max(CHECK_MIN),
            Some(Duration::ZERO) => {
                self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::Idle(timeout)));
                timeout.clamp(CHECK_MIN, REPORT_MAX)
            }
            Some(left) => left,
        };
        self.queue.push(self.now + next, Scheduled::Call(at, boot, Due::Idle(run, to, timeout)));
    }

    /// Carries out the outputs that close idle inboxes.
    pub(super) fn close_idle(&mut self, at: NodeIdx, output: Output) {
        let mut closed = Vec::new();
        match output {
            Output::CloseIfIdle { scope, id, epoch, timeout } => self.with_calls(at, |state, local, _| {
                let to = Target::new(scope, id);
                if state.calls.close_if_idle(local, &to, epoch, timeout) {
                    closed.push((to, epoch));
                }
            }),
            Output::CloseIfUnused { scope, id, epoch, timeout } => {
                let to = Target::new(scope, id);
                let mut entry = None;
                self.with_calls(at, |state, local, _| {
                    if state.calls.close_if_idle(local, &to, epoch, timeout) {
                        entry = state.runs.get(&to).map(|reader| reader.entry);
                        closed.push((to.clone(), epoch));
                    }
                });
                if let Some(entry) = entry {
                    self.on_demand.unused.insert(entry);
                }
                if closed.is_empty() {
                    self.with_node(at, |node, local| node.move_in_use(local, scope, to.id(), epoch));
                }
            }
            Output::WatchUse { scope, id, run, epoch, timeout } => {
                self.watch_use(at, &Target::new(scope, id), run, epoch, timeout)
            }
            Output::CloseWatched { scope } => {
                self.with_calls(at, |state, _, _| state.calls.close_watched(scope));
                self.report_used(at);
                self.with_node(at, |node, local| node.watched_closed(local, scope));
            }
            Output::Evict { scope, kind } => {
                let count = self.excess(at, scope, &kind);
                self.with_calls(at, |state, local, _| closed = state.calls.evict(local, scope, &kind, count));
            }
            _ => {}
        }

        for (to, epoch) in closed {
            self.note_idle_account(at, &to);
            self.with_node(at, |node, local| node.stop_idle(local, to.scope(), to.id(), epoch));
        }
    }

    fn watch_use(&mut self, at: NodeIdx, to: &Target, run: RunId, epoch: Epoch, timeout: Duration) {
        let mut is_watched = false;
        self.with_calls(at, |state, local, _| is_watched = state.calls.watch_use(local, to, epoch, timeout));
        let Some(entry) = self.entry_of(at, run).filter(|_| is_watched) else {
            self.with_node(at, |node, local| node.move_in_use(local, to.scope(), to.id(), epoch));
            return;
        };

        // An actor commits each change at once. A simulated run may still save by its timer or at its stop, and is then not like one.
        let is_parked = !self.may_save_again(entry) && self.is_account_at_rest(entry);
        self.with_node(at, |node, local| node.note_unused(local, to.scope(), run, is_parked));
        if self.node(at).is_some_and(|node| node.keeps_parked(to.scope(), to.id())) {
            self.on_demand.parked.insert(entry, None);
        }
    }

    /// Tells a node of the watched runs that have come into use.
    pub(super) fn report_used(&mut self, at: NodeIdx) {
        let mut reports = Vec::new();
        self.with_calls(at, |state, _, _| reports = state.calls.take_used());
        for used in reports {
            let process = self.slots[at.0].process.as_ref();
            let reader = process.and_then(|process| process.rpc_state.as_ref()?.runs.get(&used.to));
            if let Some(entry) = reader.map(|reader| reader.entry).filter(|_| used.is_closed) {
                self.on_demand.unused.insert(entry);
            }
            self.with_node(at, |node, local| node.note_used(local, &used));
        }
    }

    /// Notes that a run takes a request or a message, and so is no longer parked.
    pub(in crate::cluster) fn note_use(&mut self, entry: usize) {
        if let Some(until @ None) = self.on_demand.parked.get_mut(&entry) {
            *until = Some(self.now);
        }
    }

    /// Returns until when a run was parked: `None` if it never was, and `Some(None)` if it has not been used since.
    pub(crate) fn parked_until(&self, entry: usize) -> Option<Option<Time>> {
        self.on_demand.parked.get(&entry).copied()
    }

    /// Ends the parked runs of a node that has left, as if they had been stopped. Any other run is cut off, which an invariant reports.
    pub(in crate::cluster) fn end_parked(&mut self, at: NodeIdx) {
        let Some(process) = &self.slots[at.0].process else { return };
        let is_parked = |entry: &usize| {
            let is_unused = self.parked_until(*entry) == Some(None);
            is_unused && self.is_account_at_rest(*entry) && !self.journal.runs()[*entry].spec.is_exclusive()
        };
        let parked: Vec<(RunId, usize)> = process.entries().filter(|(_, entry)| is_parked(entry)).collect();
        for (run, entry) in parked {
            self.on_demand.unused.insert(entry);
            self.on_demand.stops.entry(entry).or_insert(StopReason::Idle);
            if let Some(process) = &mut self.slots[at.0].process {
                process.release_child(self.now, run, &mut self.journal);
            }
        }
    }

    fn excess(&self, at: NodeIdx, scope: ScopeId, kind: &Kind) -> usize {
        self.node(at).map_or(0, |node| node.excess(scope, kind))
    }
}
