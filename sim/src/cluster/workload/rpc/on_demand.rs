//! Calls that start their child, and runs that end when they are idle.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use haulout::proto::rpc::{RequestOptions, Target};
use haulout::proto::{ChildEvent, Output, RunId, ScopeId, Time};
use haulout::{ChildSpec, Kind, StopReason};

use super::Due;
use crate::NodeIdx;
use crate::cluster::{Cluster, Scheduled};

/// As in the runtime: the bounds of the interval between two checks of a run.
const CHECK_MIN: Duration = Duration::from_millis(10);
const REPORT_MAX: Duration = Duration::from_secs(5);

/// The settings for on-demand children, and what was recorded about them.
#[derive(Default)]
pub(crate) struct OnDemand {
    idle_timeout: Option<Duration>,
    max: Option<usize>,
    are_kinds_types: bool,
    /// The options of the calls that have any, by their index in [`Cluster::asks`].
    pub(crate) options: BTreeMap<usize, RequestOptions>,
    /// The first stop reason of each run, by its index in the journal.
    pub(crate) stops: BTreeMap<usize, StopReason>,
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
        let by = Some(self.slots[node.0].process.as_ref()?.run_of(run)?);
        self.ask_to_start(node, spec, within, RequestOptions { by, ..RequestOptions::default() })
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
    /// cluster.set_idle_timeout(Some(Duration::from_secs(60)));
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
        self.instance(node)?;
        let (id, number) = (spec.id().clone(), self.asks.len());
        let start = Some(Arc::new(spec.into_on_demand().expect("the node selector has room")));
        self.on_demand.options.insert(number, RequestOptions { start, ..options });
        self.begin_ask(node, (self.scope(), id), within);
        Some(number)
    }

    /// Returns the reason of the first stop signal of a run, by its index in the journal.
    pub fn stop_reason(&self, run: usize) -> Option<&StopReason> {
        self.on_demand.stops.get(&run)
    }

    /// Returns the numbers of calls, inboxes, open replies and subscriptions that a node keeps.
    pub fn call_state_len(&self, node: NodeIdx) -> [usize; 4] {
        let calls = self.slots[node.0].process.as_ref().and_then(|process| process.rpc_state.as_ref());
        let ((calls, inboxes), (replies, streams)) =
            calls.map(|state| (state.calls.sizes(), state.calls.open_replies())).unwrap_or_default();
        [calls, inboxes, replies, streams]
    }

    pub(in crate::cluster) fn on_demand_max(&self, kinds: &[Kind]) -> Vec<(Kind, usize)> {
        kinds.iter().filter_map(|kind| Some((kind.clone(), self.on_demand.max?))).collect()
    }

    pub(in crate::cluster) fn types(&self, kinds: &[Kind]) -> Vec<Vec<Kind>> {
        kinds.iter().filter(|_| self.on_demand.are_kinds_types).map(|kind| vec![kind.clone()]).collect()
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
    pub(super) fn begin_idle_timer(&mut self, at: NodeIdx, boot: u32, run: RunId, to: &Target) {
        let Some(timeout) = self.on_demand.idle_timeout else { return };
        self.with_node(at, |node, local| node.handle_child(local, run, ChildEvent::MayIdle));
        self.queue.push(self.now + timeout, Scheduled::Call(at, boot, Due::Idle(run, to.clone(), timeout)));
    }

    pub(super) fn check_idle(&mut self, at: NodeIdx, boot: u32, (run, to, timeout): (RunId, Target, Duration)) {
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
                closed.extend(state.calls.close_if_idle(local, &to, epoch, timeout).then_some((to, epoch)));
            }),
            Output::Evict { scope, kind } => {
                let count = self.excess(at, scope, &kind);
                self.with_calls(at, |state, local, _| closed = state.calls.evict(local, scope, &kind, count));
            }
            _ => {}
        }
        for (to, epoch) in closed {
            self.with_node(at, |node, local| node.stop_idle(local, to.scope(), to.id(), epoch));
        }
    }

    fn excess(&self, at: NodeIdx, scope: ScopeId, kind: &Kind) -> usize {
        self.node(at).map_or(0, |node| node.excess(scope, kind))
    }
}
