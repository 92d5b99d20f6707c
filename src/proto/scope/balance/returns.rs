//! Undoes moves of the balancer. Only the node that holds a child's preferred place does that, so no two members write at once.

use std::sync::Arc;
use std::time::Duration;

use super::own_loads::Outcome;
use super::{Balancer, REST};
use crate::base::backoff::Backoff;
use crate::base::ordered::OrdMap;
use crate::logging::line;
use crate::proto::Rule;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::placement::balancing::MOVES_MAX;
use crate::proto::scope::delivery::Delivery;
use crate::proto::scope::placement::{Choice, Owners, Placement};
use crate::proto::wire::preferences::Mover;

/// For how long a node takes no children after it has given some back.
const PAUSE: Backoff = Backoff { min: Duration::from_hours(1), max: Duration::from_hours(24) };

/// A child and the place that it is to prefer, if any.
pub(super) type Move = (ChildKey, Option<Arc<str>>);

/// Writes preferences of the balancer, and announces them. The caller has checked for room.
pub(super) fn write(cx: &mut Context, placement: &mut Placement, delivery: &mut Delivery<'_>, moves: Vec<Move>) {
    let mut reports = Vec::new();
    for (key, place) in moves {
        let choice = Choice { mover: Mover::Balancer, place, by: "".into() };
        placement.write_preference(cx.now(), delivery.table, delivery.roster, &key, choice);
        reports.extend(placement.preferences().report(cx.now(), Mover::Balancer, &key));
    }
    if !reports.is_empty() {
        delivery.announce_preferences(cx, reports, None);
    }
}

/// Returns the live children that the balancer has moved to the place of this node.
fn moved_here(owners: Owners<'_>) -> impl Iterator<Item = &ChildKey> {
    let me = owners.roster.get(owners.table.me()).filter(|me| me.is_candidate() && !me.lacks_place);
    let all = owners.placement.preferences().places(Mover::Balancer);
    let here = all.filter(move |(_, place)| me.is_some_and(|me| **place == me.candidate.name));
    here.map(|(key, _)| key).filter(move |key| owners.table.live(key).is_some())
}

/// Ends some of the preferences for the place of this node, which does not balance. They would otherwise outlast the deploy that has turned
/// it off.
pub(crate) fn withdraw(cx: &mut Context, placement: &mut Placement, delivery: &mut Delivery<'_>) {
    let here = moved_here(placement.owners(delivery.table, delivery.roster));
    let ends = here.take(MOVES_MAX).map(|key| (key.clone(), None)).collect();
    write(cx, placement, delivery, ends);
}

impl Balancer<'_> {
    /// Ends the preferences that keep children from a new place. Nodes that are added ahead of a peak would otherwise stay empty.
    pub(super) fn yield_to_new_places(&mut self, cx: &mut Context) {
        let newcomers = self.state.places.update(cx.now(), self.roster);
        let mut ends = Vec::new();
        if !newcomers.is_empty() {
            let owners = self.placement.owners(self.table, self.roster);
            let mut groups = OrdMap::new();
            let would_go = |key: &&ChildKey| {
                let owner = owners.table.live(key).and_then(|record| owners.unmoved_owner(key, record, &mut groups));
                owner.is_some_and(|owner| newcomers.contains(&owner))
            };
            ends.extend(moved_here(owners).filter(would_go).take(MOVES_MAX).map(|key| (key.clone(), None)));
        }
        // Each further join spreads the groups again, and may give an earlier newcomer other children.
        if ends.is_empty() && cx.now() >= self.state.calm_from {
            self.state.places.accept_all(self.roster);
        }
        self.write(cx, ends);
    }

    /// Gives back the children whose loads do not show here. A node on which children hang would otherwise collect more of them each hour.
    pub(super) fn return_failed_moves(&mut self, cx: &mut Context) {
        if cx.lacks(Rule::FailedMovesAreUndone) {
            return;
        }
        let owners = self.placement.owners(self.table, self.roster);
        let place_of = |source| self.roster.get(source).map(|member| member.candidate.name.clone());
        let failed = match self.state.own.judge_moves(cx.now(), owners, REST) {
            Outcome::Unknown => self.inherited_failures(cx),
            Outcome::Shown => {
                self.state.pause = Duration::ZERO;
                return;
            }
            Outcome::Failed(failed) => failed.into_iter().map(|(key, source)| (key, place_of(source))).collect(),
        };
        if failed.is_empty() {
            return;
        }
        // The children of several steps fail one after another, which is one failure of this node.
        if cx.now() >= self.state.paused_until {
            self.state.pause = PAUSE.after(self.state.pause);
            self.state.paused_until = cx.now() + self.state.pause;
        }
        line!(
            SCOPE,
            [scope = self.table.scope_name(), children = failed.len()],
            warn!(
                scope = &*scope,
                children,
                "children that were balanced to this node report almost no load here, and go back; check whether they hang"
            )
        );
        cx.count().balance_moves += failed.len() as u64;
        self.write(cx, failed);
    }

    /// Returns the ends of the moves to an earlier process in this place, if all children hang in this one. A restart keeps preferences, but
    /// not the old loads by which they are judged.
    fn inherited_failures(&self, cx: &Context) -> Vec<Move> {
        let uptime = cx.now().since(self.state.first_turn.unwrap_or(cx.now()));
        if uptime < REST || !self.state.own.has_always_stalled() {
            return Vec::new();
        }
        let here = moved_here(self.placement.owners(self.table, self.roster));
        let inherited = here.filter(|key| self.placement.preferences().age(cx.now(), key) > Some(uptime));
        inherited.take(MOVES_MAX).map(|key| (key.clone(), None)).collect()
    }
}
