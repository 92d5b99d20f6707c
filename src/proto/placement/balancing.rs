//! Decides when a node is too busy, and which of its children go to which other nodes. It knows only numbers.
//!
//! A node's *share* is the load that it would have if all loads followed the weights. Its *level* is its load divided by its weight.

use std::time::Duration;

use crate::proto::{Rule, Rules, Time};

/// A node begins to hand children over above the first multiple of its share, and ends at the second.
const BEGIN: f64 = 1.2;
const END: f64 = 1.08;
/// The moves of one step must together lower the busiest node's load by this part of its share. Otherwise noise would move children.
const GAIN_MIN: f64 = 0.03;
/// A child with less than this part of its node's share is as good as idle, and not worth a restart.
const LOAD_MIN: f64 = 1e-5;
/// How long a node must be too busy before it begins. A move can't follow work that lasts only a few minutes.
const PATIENCE: Duration = Duration::from_mins(4);
/// A node takes no children while this part of its share has moved to it and has not shown there.
pub(crate) const UNSHOWN_MAX: f64 = 0.2;
/// The most children that one step moves.
pub(crate) const MOVES_MAX: usize = 256;

/// The load and the weight of a node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Scale {
    pub(crate) load: f64,
    /// The load that it could get down to, by handing over its [`spare_load`].
    pub(crate) floor: f64,
    /// The old loads of the children that have moved to it, or are on their way, and have not reported as much there.
    pub(crate) unshown: f64,
    pub(crate) weight: f64,
}

impl Scale {
    /// Adds the load of children that are on their way to it.
    pub(crate) fn add_incoming(&mut self, load: f64) {
        self.load += load;
        self.floor += load;
        self.unshown += load;
    }

    fn takes_more(self, standing: &Standing) -> bool {
        self.unshown <= UNSHOWN_MAX * standing.mean * self.weight || standing.rules.lacks(Rule::MovesMustShow)
    }

    fn level_with(self, more: f64) -> f64 {
        (self.load + more) / self.weight
    }

    /// Returns this node as it would be after handing over what it can. Its present load still counts a little, so that the idlest of
    /// similar nodes is chosen.
    fn after_making_room(self) -> Scale {
        Scale { load: self.floor + (self.load - self.floor) / 8.0, ..self }
    }
}

/// This node among the others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    pub(crate) own: Scale,
    /// The level that all nodes would have.
    pub(crate) mean: f64,
    /// The load below which a node is not worth relieving.
    pub(crate) load_min: f64,
    pub(crate) rules: Rules,
}

impl Standing {
    pub(crate) fn share(&self) -> f64 {
        self.mean * self.own.weight
    }

    fn begins_at(&self) -> f64 {
        (BEGIN * self.share()).max(self.load_min)
    }

    fn ends_at(&self) -> f64 {
        (END * self.share()).max(self.load_min)
    }
}

/// For how long this node has been too busy.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    high_since: Option<Time>,
    is_relieving: bool,
}

impl Pressure {
    /// Returns whether the node should hand children over now.
    pub(crate) fn update(&mut self, now: Time, standing: &Standing) -> bool {
        let is_high = standing.own.load > standing.begins_at();
        self.high_since = if is_high { self.high_since.or(Some(now)) } else { None };
        let begins = self.high_since.is_some_and(|since| now.since(since) >= PATIENCE);
        self.is_relieving = begins || self.is_relieving && standing.own.load > standing.ends_at();
        self.is_relieving
    }

    /// Ends the relief because no move helps, so that a later change of the load has to last again.
    pub(crate) fn end_relief(&mut self) {
        self.is_relieving = false;
    }
}

/// One child that goes to a partner, both as indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Handover {
    pub(crate) child: usize,
    pub(crate) partner: usize,
}

/// Returns the moves of one step. `children` are the loads of those that may move, in descending order. `may_go` says whether a child may
/// run on a partner.
pub(crate) fn plan(
    standing: &Standing,
    partners: &[Scale],
    children: &[f64],
    may_go: impl Fn(usize, usize) -> bool,
) -> Vec<Handover> {
    let gain_min = GAIN_MIN * standing.share();
    let fitting = fitting_moves(standing, partners, children, &may_go);
    let moved: f64 = fitting.iter().map(|handover| children[handover.child]).sum();
    if moved >= gain_min || fitting.len() == MOVES_MAX {
        return fitting;
    }
    if standing.own.load <= BEGIN * standing.share() {
        return Vec::new();
    }
    // Two heavy children may have to part although no node has room for one. That node then makes room. One that is about as busy as this
    // node would have done so already if it could.
    let can_make_room = |partner: usize| BEGIN * partners[partner].level_with(0.0) <= standing.own.level_with(0.0);
    let may_displace = |child, partner| can_make_room(partner) && may_go(child, partner);
    let emptied = Vec::from_iter(partners.iter().map(|partner| partner.after_making_room()));
    let best = best_move(standing, partners, children, &may_go);
    let best = best.or_else(|| best_move(standing, &emptied, children, may_displace));
    // The best partner is worth waiting for, because its last moves usually show within seconds.
    Vec::from_iter(best.filter(|handover| partners[handover.partner].takes_more(standing)))
}

/// Returns the load that a node could hand over to make room for a heavy child. The arguments are those of [`plan`].
///
/// The heaviest child does not count, and neither does one that would make every partner too busy. Otherwise the nodes would take turns at
/// being too busy, as with seven equal children on three nodes.
pub(crate) fn spare_load(
    standing: &Standing,
    partners: &[Scale],
    children: &[f64],
    may_go: impl Fn(usize, usize) -> bool,
) -> f64 {
    let mut spare = 0.0;
    for (child, &load) in children.iter().enumerate().skip(1) {
        // There may be no room for a light child yet, but the node that hands over the heavy one will have some.
        let is_light = standing.share() + load <= BEGIN * standing.share();
        let takes_it =
            |partner: usize| partners[partner].level_with(load) <= BEGIN * standing.mean && may_go(child, partner);
        if is_light || (0..partners.len()).any(takes_it) {
            spare += load;
        }
    }
    spare
}

/// Returns the partner that would be least busy with a child.
fn idlest(partners: &[Scale], load: f64, may_go: impl Fn(usize) -> bool) -> Option<usize> {
    let mut best: Option<usize> = None;
    for (index, partner) in partners.iter().enumerate() {
        let is_better = best.is_none_or(|best| partner.level_with(load) < partners[best].level_with(load));
        if is_better && may_go(index) {
            best = Some(index);
        }
    }
    best
}

/// Returns moves that make no partner too busy. The heaviest children go first, so that few have to move.
fn fitting_moves(
    standing: &Standing,
    partners: &[Scale],
    children: &[f64],
    may_go: impl Fn(usize, usize) -> bool,
) -> Vec<Handover> {
    let mut partners = partners.to_vec();
    let mut own = standing.own;
    let mut moves = Vec::new();
    for (child, &load) in children.iter().enumerate() {
        if own.load <= standing.ends_at() || moves.len() == MOVES_MAX || load < LOAD_MIN * standing.share() {
            break;
        }
        let takes_it = |partner: usize| partners[partner].takes_more(standing) && may_go(child, partner);
        let Some(partner) = idlest(&partners, load, takes_it) else { continue };
        let level = partners[partner].level_with(load);
        if level <= END * standing.mean {
            own.load -= load;
            partners[partner].add_incoming(load);
            moves.push(Handover { child, partner });
        }
    }
    moves
}

/// Returns the move that lowers the higher level of the two nodes most. The partner may then have to pass lighter children on.
fn best_move(
    standing: &Standing,
    partners: &[Scale],
    children: &[f64],
    may_go: impl Fn(usize, usize) -> bool,
) -> Option<Handover> {
    let own = standing.own;
    let mut best = None;
    let mut best_level = own.level_with(-GAIN_MIN * standing.share());
    for (child, &load) in children.iter().enumerate() {
        // A child that no node of this size can carry would only be passed around. Its siblings leave it instead.
        let is_too_heavy = load > standing.share() && 2.0 * load > own.load;
        let suits = |partner: usize| may_go(child, partner) && (!is_too_heavy || partners[partner].weight > own.weight);
        let Some(partner) = idlest(partners, load, suits) else { continue };
        let level = partners[partner].level_with(load).max(own.level_with(-load));
        if level < best_level {
            best_level = level;
            best = Some(Handover { child, partner });
        }
    }
    best
}
