//! The store of a scenario. It is listed among the nodes as a host with a reserved name, so that the faults of hosts and links apply to it.

use std::time::Duration;

use haulout::proto::store::{ID_UNKNOWN, LEASE_RANGE, StoreSetup};

use super::{Act, Action, NodePlan, Scenario, ScenarioError, span};
use crate::cluster::STORE;
use crate::network::Class;

/// The name of the store in a scenario. Nodes that start after the `at` of the host with this name use the store.
pub const STORE_HOST: &str = "@store";

/// The label that sets the lease: on the store for all nodes, and on a node for that one.
pub(super) const LEASE_LABEL: &str = "@lease";
/// The label of a node that has no store (`none`), has another one than the rest (`other`), or starts before it has connected (`lazy`).
pub(super) const STORE_LABEL: &str = "@store";
/// The label of the store that turns durable messages on for all nodes. Its value is `0s`.
pub(super) const MESSAGES_LABEL: &str = "@messages";
/// The label that opts in to messages from outside, with the retention of their keys: on the store for all nodes, and `off` on a node.
pub(super) const OUTSIDE_LABEL: &str = "@outside";

impl NodePlan {
    /// Whether a label configures the simulation, and is not passed to the node.
    pub(crate) fn is_store_label(label: &str) -> bool {
        [LEASE_LABEL, STORE_LABEL, MESSAGES_LABEL, OUTSIDE_LABEL].contains(&label)
    }

    /// Returns the store of this node, given that of the others.
    pub(crate) fn store(&self, usual: StoreSetup) -> Result<Option<StoreSetup>, ScenarioError> {
        let lease = match self.labels.get(LEASE_LABEL) {
            Some(lease) => span::parse(lease).map_err(ScenarioError)?,
            None => usual.lease,
        };
        if !LEASE_RANGE.contains(&lease) {
            return Err(ScenarioError(format!("the lease of {} must be from a second to an hour", self.name)));
        }
        match self.labels.get(STORE_LABEL).map(String::as_str) {
            None => Ok(Some(StoreSetup { lease, ..usual })),
            Some("other") => Ok(Some(StoreSetup { id: usual.id + 1, lease })),
            Some("lazy") => Ok(Some(StoreSetup { id: ID_UNKNOWN, lease })),
            Some("none") => Ok(None),
            Some(wrong) => {
                Err(ScenarioError(format!("{STORE_LABEL} of {} is none, other or lazy, not {wrong}", self.name)))
            }
        }
    }
}

impl Scenario {
    /// Gives the cluster a store with this lease. Events can name it as [`STORE_HOST`].
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout_sim::Scenario;
    /// use haulout_sim::scenario::{Act, Expect, How};
    ///
    /// let secs = Duration::from_secs;
    /// Scenario::new(1)
    ///     .with_store(secs(10))
    ///     .at(secs(5), Act::start_many("account", 10, "account", "node-0"))
    ///     .at(secs(6), Act::RestartAll { how: How::Power, lasting: secs(1) })
    ///     .lasting(secs(10))
    ///     .expecting(Expect { count: Some(10), ..Expect::default() })
    ///     .run()
    ///     .assert_passed();
    /// ```
    #[must_use]
    pub fn with_store(mut self, lease: Duration) -> Self {
        self.cluster.nodes.retain(|node| node.name != STORE_HOST);
        let labels = [(LEASE_LABEL.into(), span::format(lease))].into();
        self.cluster.nodes.push(NodePlan { labels, ..NodePlan::named(STORE_HOST) });
        self
    }

    pub(crate) fn store_host(&self) -> Option<&NodePlan> {
        self.cluster.nodes.iter().find(|node| node.name == STORE_HOST)
    }

    /// Returns the store of the nodes that make no exception.
    pub(crate) fn store(&self) -> Option<StoreSetup> {
        self.store_host()?.store(STORE).ok()?
    }

    /// Returns the longest lease of any node; zero without a store.
    pub(crate) fn lease_max(&self) -> Duration {
        let Some(usual) = self.store() else { return Duration::ZERO };
        let stores = self.cluster.nodes.iter().filter_map(|node| node.store(usual).ok().flatten());
        stores.map(|store| store.lease).max().unwrap_or_default()
    }

    /// Whether the main scope uses durable messages.
    pub(crate) fn has_messages(&self) -> bool {
        self.store_host().is_some_and(|store| store.labels.contains_key(MESSAGES_LABEL))
    }

    /// Returns how long the keys of messages from outside are kept, if the scenario has any, and whether a node opts in.
    pub(crate) fn outside_on(&self, node: &NodePlan) -> Option<(Duration, bool)> {
        let retention = span::parse(self.store_host()?.labels.get(OUTSIDE_LABEL)?).ok()?;
        Some((retention, !node.labels.contains_key(OUTSIDE_LABEL)))
    }

    fn check_outside(&self) -> Result<(), ScenarioError> {
        let is_on = self.has_messages() && self.store_host().and_then(|host| self.outside_on(host)).is_some();
        let labels =
            || self.cluster.nodes.iter().filter_map(|node| Some((&node.name, node.labels.get(OUTSIDE_LABEL)?)));
        let sends = self.events.iter().any(|timed| matches!(timed.act.action(), Some(Action::Send { .. })));
        if !is_on && (sends || labels().next().is_some()) {
            let why = format!(
                "messages from outside need {MESSAGES_LABEL}, and {OUTSIDE_LABEL} with a time, on {STORE_HOST}"
            );
            return Err(ScenarioError(why));
        }
        if labels().any(|(name, value)| name != STORE_HOST && value != "off") {
            return Err(ScenarioError(format!("on a node, the label {OUTSIDE_LABEL} can only be `off`")));
        }
        Ok(())
    }

    fn check_messages(&self) -> Result<(), ScenarioError> {
        self.check_outside()?;
        let labels = || self.cluster.nodes.iter().filter_map(|node| node.labels.get(MESSAGES_LABEL));
        for since in labels() {
            span::parse(since).map_err(ScenarioError)?;
        }
        let mut actions = self.events.iter().filter_map(|timed| timed.act.action());
        if !self.has_messages() && (labels().next().is_some() || actions.any(|action| !action.steps().is_empty())) {
            return Err(ScenarioError(format!("durable messages need the label {MESSAGES_LABEL} on {STORE_HOST}")));
        }
        Ok(())
    }

    pub(super) fn check_store(&self) -> Result<(), ScenarioError> {
        self.check_messages()?;
        if self.store_host().is_none() {
            return Ok(());
        }
        for node in &self.cluster.nodes {
            node.store(STORE)?;
        }
        for timed in self.events.iter().filter(|timed| timed.act.nodes().contains(&STORE_HOST)) {
            match timed.act {
                Act::Cut { class: Class::All, .. }
                | Act::Split { class: Class::All, .. }
                | Act::Cut { class: Class::Streams, .. }
                | Act::Reject { .. }
                | Act::Clog { .. }
                | Act::Degrade { .. }
                | Act::Down { .. }
                | Act::Pause { .. }
                | Act::Lack { .. }
                | Act::Twin { .. }
                | Act::SetWallClock { .. } => {}
                _ => return Err(ScenarioError("this event does not apply to the store".into()).at(timed)),
            }
        }
        Ok(())
    }
}
