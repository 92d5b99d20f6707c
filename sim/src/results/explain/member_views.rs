//! Reconstructs from its events which members a node saw at a given time.

use std::collections::BTreeMap;

use haulout::proto::{InstanceId, Time};
use haulout::{Event, MemberInfo};

use crate::NodeIdx;
use crate::checker::history::Life;
use crate::checker::scope_view::View;
use crate::cluster::Cluster;

/// What a node believes about another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Belief {
    /// It has been a member since this time.
    Up(Time),
    /// It has been down since this time.
    Down(Time),
    /// It has never been seen.
    Unknown,
}

/// Returns the instance of a node at `at`, if it had one.
pub(super) fn life_at<'a>(view: &'a View<'_>, node: NodeIdx, at: Time) -> Option<&'a Life> {
    let mut lives = view.history.lives.iter().rev();
    lives.find(|life| life.node == node && life.from <= at && life.to.is_none_or(|to| to > at))
}

/// Returns all instances that a node's current instance saw as up or down in a scope at `at`.
pub(super) fn beliefs(view: &View<'_>, viewer: NodeIdx, at: Time) -> BTreeMap<InstanceId, Belief> {
    let mut beliefs = BTreeMap::new();
    let Some(life) = life_at(view, viewer, at) else { return beliefs };
    for (_, when, event) in view.events(viewer).filter(|(_, when, _)| *when >= life.from && *when <= at) {
        match event {
            Event::MemberUp(member) => {
                beliefs.insert(member.instance, Belief::Up(when));
            }
            Event::MemberDown(member) => {
                beliefs.insert(member.instance, Belief::Down(when));
            }
            _ => {}
        }
    }
    beliefs
}

/// Returns what one node believed about another, for the instances that both had at `at`.
pub(super) fn belief(view: &View<'_>, viewer: NodeIdx, of: NodeIdx, at: Time) -> Belief {
    let Some(life) = life_at(view, of, at) else { return Belief::Unknown };
    beliefs(view, viewer, at).get(&life.instance).copied().unwrap_or(Belief::Unknown)
}

/// Returns the nodes of the scope that were alive at `at`, but that `viewer` did not see as members.
pub(super) fn not_counted(view: &View<'_>, viewer: NodeIdx, at: Time) -> Vec<NodeIdx> {
    let beliefs = beliefs(view, viewer, at);
    let alive = |node: &NodeIdx| life_at(view, *node, at).map(|life| life.instance);
    view.cluster
        .nodes()
        .filter(|node| *node != viewer)
        .filter(|node| alive(node).is_some_and(|instance| !matches!(beliefs.get(&instance), Some(Belief::Up(_)))))
        .collect()
}

/// Returns the member that a membership event is about.
pub(super) fn subject<'a>(cluster: &Cluster, event: &'a Event) -> Option<(NodeIdx, &'a MemberInfo)> {
    match event {
        Event::MemberUp(member) | Event::MemberDown(member) => Some((cluster.named(&member.name)?, member)),
        _ => None,
    }
}
