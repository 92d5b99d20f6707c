//! What nodes tell an operator: plans, explanations and the progress of drains. These queries change nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use haulout::admin::{Candidate, Plan, PlannedMove};
use haulout::proto::{Command, Time};
use haulout::{ChildId, Restart};

use crate::NodeIdx;
use crate::cluster::Cluster;

/// The change of members that a plan is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A new node is `like` another one. Otherwise the node is a drained member.
    With {
        name: String,
        like: Option<String>,
    },
    Without(String),
}

/// A plan that an operator has asked for.
#[derive(Debug)]
pub(crate) struct Planned {
    pub(crate) at: Time,
    pub(crate) node: NodeIdx,
    pub(crate) change: Change,
    /// `None` if the node has refused.
    pub(crate) moves: Option<Vec<PlannedMove>>,
}

/// What nodes have said about all children at one time.
#[derive(Debug)]
pub(crate) struct Inspection {
    pub(crate) at: Time,
    pub(crate) node: NodeIdx,
    pub(crate) explained: Vec<Explained>,
    /// The children that each drained node lists, with the reason why they can't move.
    pub(crate) drained: BTreeMap<NodeIdx, BTreeMap<ChildId, Option<Arc<str>>>>,
}

/// The explanation of one child.
#[derive(Debug)]
pub(crate) struct Explained {
    pub(crate) id: ChildId,
    /// Whether its spec keeps it where it runs.
    pub(crate) stays: bool,
    pub(crate) candidates: Vec<Candidate>,
}

/// The answers so far, in order.
#[derive(Default)]
pub(crate) struct Operator {
    pub(crate) plans: Vec<Planned>,
    pub(crate) inspections: Vec<Inspection>,
}

impl Cluster {
    /// Records the plan of a node for the main scope.
    pub(crate) fn ask_for_plan(&mut self, at: NodeIdx, change: Change) {
        let Some(node) = self.node(at) else { return };
        let plan = match &change {
            Change::With { name, like: Some(like) } => Plan::default().with(name).like(like),
            Change::With { name, like: None } => Plan::default().with(name),
            Change::Without(name) => Plan::default().without(name),
        };
        let moves = node.plan(self.scope(), &plan, None, usize::MAX).and_then(Result::ok).map(|page| page.children);
        self.operator.plans.push(Planned { at: self.now, node: at, change, moves });
    }

    /// Records a node's explanation of every child in the main scope, and what the drained nodes still run.
    pub(crate) fn inspect(&mut self, at: NodeIdx) {
        let scope = self.scope();
        let children = self.listing(at);
        let (Some(node), Some(children)) = (self.node(at), children) else { return };

        let explain = |id: ChildId| Explained {
            stays: node.spec(scope, &id).is_some_and(|spec| spec.stays() || spec.restart == Restart::Temporary),
            candidates: node
                .explanation(scope, &id)
                .flatten()
                .map(|explanation| explanation.candidates)
                .unwrap_or_default(),
            id,
        };
        let explained = children.into_iter().map(|child| explain(child.id)).collect();

        let remaining = |node: NodeIdx| {
            let page = self.node(node).and_then(|machine| machine.remaining(scope, None, usize::MAX));
            (node, page.into_iter().flat_map(|page| page.children).collect())
        };
        let drained = self.up().into_iter().filter(|node| self.is_drained(*node)).map(remaining).collect();
        self.operator.inspections.push(Inspection { at: self.now, node: at, explained, drained });
    }

    fn is_drained(&self, node: NodeIdx) -> bool {
        let mut calls = self.history.calls.iter().filter(|call| call.instance == self.instance(node));
        let last = calls.rfind(|call| matches!(call.command, Command::Drain { .. }));
        last.is_some_and(|call| matches!(call.command, Command::Drain { is_drained: true }))
    }
}
