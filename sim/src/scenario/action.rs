//! The events for on-demand children, for accounts and of operators.
//!
//! [`Act`] is released and exhaustive, so it can't gain a variant. In memory, such an event is therefore an [`Act::Errands`] without
//! users, whose spec carries it. Files show it under its own name.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{AccountStep, Act, MessagePlan, NodePlan, Scenario, ScenarioError, SpecPlan, Timed, span};
use crate::cluster::{ACTORS_LABEL, BALANCE_LABEL, ON_DEMAND_MAX_LABEL};

/// The entry of a node selector that holds an action.
const CARRIER: &str = "@action";

/// The default timeout of a call.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An event that is not an [`Act`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Action {
    /// A user of each node in `on` calls an on-demand child, one after another and `every` apart.
    Call {
        id: String,
        on: Vec<String>,
        #[serde(default, with = "span", skip_serializing_if = "Duration::is_zero")]
        every: Duration,
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        within: Option<Duration>,
        #[serde(default)]
        spec: SpecPlan,
        /// What the child does for each call, if it is an account.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        steps: Vec<AccountStep>,
    },
    /// A user calls an account that is not on demand.
    Instruct { id: String, on: String, steps: Vec<AccountStep> },
    /// A user sends an account a message from outside, and a copy of it after `again`.
    Send {
        message: MessagePlan,
        /// With this, the key is a generated one, which is good for this long.
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        within: Option<Duration>,
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        again: Option<Duration>,
    },
    /// An operator ends the backoff of all messages to a child.
    RetryMessages { to: String },
    /// An operator deletes all messages to a child.
    DeleteMessages { to: String },
    /// A user subscribes to an on-demand child, and drops the stream after `lasting`. See [`StreamPlan`](crate::StreamPlan).
    Subscribe {
        id: String,
        on: String,
        items: usize,
        #[serde(default)]
        large_bytes: usize,
        #[serde(default)]
        finish: bool,
        #[serde(default, with = "span")]
        pause: Duration,
        #[serde(with = "span", rename = "for")]
        lasting: Duration,
        #[serde(default)]
        spec: SpecPlan,
    },
    /// A user deletes an on-demand child with its saved state.
    Delete {
        id: String,
        on: String,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        with_keys: bool,
    },
    /// An operator restarts a child on the node that runs it.
    Restart { id: String },
    /// An operator drains a node.
    Drain {
        node: String,
        #[serde(default, with = "span::option", rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Duration>,
    },
    /// An operator asks a node which children would move with or without a member.
    Plan {
        on: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        with: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        like: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        without: Option<String>,
    },
    /// An operator has a node explain every child, and asks each drained node what it still runs.
    Inspect { on: String },
    /// An operator suspends a child.
    Suspend { id: String, on: String },
    /// An operator resumes a child.
    Resume { id: String, on: String },
    /// An operator moves a child to a node, or back without `to`.
    Move {
        id: String,
        on: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        to: Option<String>,
    },
    /// The runs of a child report this load from now on.
    Load { id: String, load: f64 },
    /// The loads of the runs that are on a node and younger than an age are multiplied from now on.
    ScaleLoads {
        factor: f64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        on: Option<String>,
        #[serde(default, with = "span::option", skip_serializing_if = "Option::is_none")]
        younger_than: Option<Duration>,
    },
}

impl Action {
    /// The values of `do`.
    pub(super) const NAMES: [&str; 16] = [
        "call",
        "subscribe",
        "delete",
        "restart",
        "drain",
        "plan",
        "inspect",
        "instruct",
        "send",
        "retry-messages",
        "delete-messages",
        "suspend",
        "resume",
        "move",
        "load",
        "scale-loads",
    ];

    pub(crate) fn at(self, at: Duration) -> Timed {
        Timed::new(at, self.into())
    }

    /// Returns the id of the child that it is about.
    fn child(&self) -> Option<&String> {
        match self {
            Action::Call { id, .. }
            | Action::Subscribe { id, .. }
            | Action::Delete { id, .. }
            | Action::Instruct { id, .. }
            | Action::Suspend { id, .. }
            | Action::Resume { id, .. }
            | Action::Move { id, .. }
            | Action::Load { id, .. }
            | Action::Restart { id } => Some(id),
            Action::Send { .. }
            | Action::RetryMessages { .. }
            | Action::DeleteMessages { .. }
            | Action::Drain { .. }
            | Action::Inspect { .. }
            | Action::ScaleLoads { .. }
            | Action::Plan { .. } => None,
        }
    }

    /// Returns the names of the nodes that it refers to.
    fn nodes(&self) -> Vec<&String> {
        match self {
            Action::Call { on, .. } => on.iter().collect(),
            Action::Subscribe { on, .. }
            | Action::Delete { on, .. }
            | Action::Instruct { on, .. }
            | Action::Drain { node: on, .. }
            | Action::Suspend { on, .. }
            | Action::Resume { on, .. }
            | Action::Inspect { on } => vec![on],
            Action::ScaleLoads { on, .. } => on.iter().collect(),
            Action::Move { on, to, .. } => to.iter().chain([on]).collect(),
            Action::Plan { on, with, like, without } => {
                [with, like, without].into_iter().flatten().chain([on]).collect()
            }
            Action::Send { .. }
            | Action::RetryMessages { .. }
            | Action::DeleteMessages { .. }
            | Action::Load { .. }
            | Action::Restart { .. } => Vec::new(),
        }
    }

    /// Returns the spec with which it starts its child.
    fn spec(&self) -> Option<&SpecPlan> {
        match self {
            Action::Call { spec, .. } | Action::Subscribe { spec, .. } => Some(spec),
            _ => None,
        }
    }

    /// Returns what it asks of an account.
    pub(super) fn steps(&self) -> &[AccountStep] {
        match self {
            Action::Call { steps, .. } | Action::Instruct { steps, .. } => steps,
            _ => &[],
        }
    }

    pub(super) fn check(&self) -> Result<(), ScenarioError> {
        for step in self.steps() {
            step.check()?;
        }
        if let Action::Send { message, .. } = self {
            AccountStep::Send(message.clone()).check()?;
        }
        if let Action::Load { load, .. } = self
            && !(0.0..1e24).contains(load)
        {
            return Err(ScenarioError(format!("a load must be 0 or more, and below 1e24, not {load}")));
        }
        if let Action::ScaleLoads { factor, .. } = self
            && !(0.0..=1_000.0).contains(factor)
        {
            return Err(ScenarioError(format!("a factor for loads must be from 0 to 1000, not {factor}")));
        }
        if let Action::Plan { with, like, without, .. } = self
            && (with.is_some() == without.is_some() || like.is_some() && with.is_none())
        {
            return Err(ScenarioError("a plan needs either `without`, or `with` and optionally `like`".into()));
        }
        if let Some(id) = self.child() {
            let spec = self.spec().cloned().unwrap_or_default().spec(id)?;
            spec.into_on_demand().map_err(|error| ScenarioError(error.to_string()))?;
        }
        Ok(())
    }
}

impl From<Action> for Act {
    fn from(action: Action) -> Act {
        let text = toml::to_string(&action).expect("an action is a table");
        let mut carrier = SpecPlan { node_selector: [(CARRIER.into(), text)].into(), ..SpecPlan::default() };
        if let Some(spec) = action.spec() {
            carrier.kind.clone_from(&spec.kind);
        }
        let id = action.child().cloned().unwrap_or_default();
        let on = action.nodes().into_iter().cloned().collect();
        Act::Errands { id, on, users: 0, count: 0, spec: carrier }
    }
}

impl Act {
    /// Returns the action that it carries, as TOML.
    pub(super) fn action_text(&self) -> Option<&str> {
        let Act::Errands { spec, .. } = self else { return None };
        spec.node_selector.get(CARRIER).map(String::as_str)
    }

    /// Returns the action that it carries.
    pub(crate) fn action(&self) -> Option<Action> {
        toml::from_str(self.action_text()?).ok()
    }

    /// Whether it is about an on-demand child.
    pub(crate) fn is_on_demand(&self) -> bool {
        let name = self.action_text().and_then(|text| text.split('"').nth(1));
        matches!(name, Some("call" | "subscribe" | "delete"))
    }
}

impl Scenario {
    /// Rejects an id that is used both on demand and in commands, because each has its own invariants.
    pub(super) fn check_on_demand(&self, nodes: &[NodePlan]) -> Result<(), ScenarioError> {
        let mut limits = nodes.iter().filter_map(|node| node.labels.get(ON_DEMAND_MAX_LABEL));
        if let Some(wrong) = limits.find(|max| !max.parse().is_ok_and(|max: usize| max > 0)) {
            return Err(ScenarioError(format!("{ON_DEMAND_MAX_LABEL} must be a positive number, not {wrong}")));
        }
        let mut loads = nodes.iter().filter_map(|node| node.labels.get(BALANCE_LABEL));
        if let Some(wrong) = loads.find(|load| load.parse::<f64>().is_err()) {
            return Err(ScenarioError(format!("{BALANCE_LABEL} must be a number, not {wrong}")));
        }
        let mut timeouts = nodes.iter().filter_map(|node| node.labels.get(ACTORS_LABEL));
        if let Some(wrong) = timeouts.find(|timeout| super::span::parse(timeout).is_err()) {
            return Err(ScenarioError(format!("{ACTORS_LABEL} must be a duration such as 10s, not {wrong}")));
        }

        let (on_demand, others): (Vec<_>, Vec<_>) = self.events.iter().partition(|timed| timed.act.is_on_demand());
        let ids: BTreeSet<&str> = on_demand.iter().filter_map(|timed| timed.act.child()).collect();
        for timed in others {
            if timed.scope.is_empty() && timed.act.child().is_some_and(|id| ids.contains(id)) {
                return Err(ScenarioError("other events use this child on demand".into()).at(timed));
            }
        }
        Ok(())
    }
}
