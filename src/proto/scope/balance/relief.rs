//! Chooses the children that this node hands over, and the members that get them.

use super::own_loads::{Measured, Totals};
use super::partners::Partner;
use super::{Balancer, MOVE_SHOWS_AFTER, REST};
use crate::base::ordered::OrdMap;
use crate::base::sort::sort_by;
use crate::logging::line;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::placement::balancing::{self, Pressure, Scale, Standing};
use crate::proto::scope::roster::Member;
use crate::proto::scope::table::Phase;
use crate::proto::wire::preferences::{Load, Mover};
use crate::proto::{InstanceId, Rule};
use crate::spec::Restart;

/// Returns the mean level without the loads that have not shown.
pub(super) fn shown_mean(standing: &Standing, partners: &[Partner<'_>]) -> f64 {
    let all = partners.iter().map(|partner| partner.scale).chain([standing.own]);
    let unshown: f64 = all.clone().map(|scale| scale.unshown).sum();
    let weights: f64 = all.map(|scale| scale.weight).sum();
    (standing.mean - unshown / weights).max(0.0)
}

impl<'a> Balancer<'a> {
    /// Returns the heaviest children that may be moved, in descending order.
    pub(super) fn movable(&self, cx: &Context) -> Vec<Measured> {
        if self.state.own.is_blocked(cx.now()) {
            return Vec::new();
        }
        let measured = self.state.own.measured().iter();
        let mut movable = Vec::from_iter(measured.filter(|child| self.may_move(cx, &child.key)).cloned());
        sort_by(&mut movable, |a, b| b.load.total_cmp(&a.load));
        movable
    }

    fn may_move(&self, cx: &Context, key: &ChildKey) -> bool {
        let (Some(run), Some(record)) = (self.table.run(key), self.table.live(key)) else { return false };
        let spec = &record.value.spec;
        let preferences = self.placement.preferences();
        let is_bound = spec.stays()
            || spec.restart == Restart::Temporary
            || spec.node_wait().is_some()
            || preferences.get(Mover::Operator, key).is_some();
        let is_resting = preferences.age(cx.now(), key).is_some_and(|age| age < REST);
        // A child that can't leave has to count towards the floor, or others would expect this node to make room.
        let has_other_host = self.roster.others().any(|(_, member)| member.is_candidate() && member.is_eligible(spec));
        run.phase() == Phase::Running
            && has_other_host
            && !self.state.own.is_unshown(key)
            && preferences.has_room(Mover::Balancer, key)
            && self.table.is_owner(key)
            && self.placement.trial(key).is_none()
            && !is_bound
            && (!is_resting || cx.lacks(Rule::MovedChildrenRest))
    }

    /// Whether no member has just joined or left, and none is about to join, leave or take a place.
    fn is_calm(&self, cx: &Context) -> bool {
        let is_changing =
            |member: &Member| !member.record.settled || member.lacks_place || member.is_leaving() && !member.is_drained;
        cx.now() >= self.state.calm_from && !self.roster.iter().any(|(_, member)| is_changing(member))
    }

    /// Returns the members with which this node compares itself, and the result.
    pub(super) fn compare(&self, cx: &Context, totals: Totals, movable: &[Measured]) -> (Vec<Partner<'a>>, Standing) {
        let mut partners = self.state.partners.accepting(self.roster);
        // An idle node that can run none of these children would lower the mean, so that no other seems to have room.
        partners
            .retain(|partner| movable.is_empty() || movable.iter().any(|child| self.may_run_on(&child.key, partner)));

        let weight = self.roster.get(self.table.me()).map_or(1.0, |me| f64::from(me.record.weight));
        let loads: f64 = partners.iter().map(|partner| partner.scale.load).sum();
        let weights: f64 = partners.iter().map(|partner| partner.scale.weight).sum();
        let mean = (loads + totals.high) / (weights + weight);
        let own = Scale { load: totals.low, floor: totals.high, unshown: totals.unshown, weight };
        let mut standing = Standing { own, mean, load_min: self.state.load_min, rules: cx.rules() };
        standing.own.floor -= self.spare_load(&standing, &partners, movable);
        (partners, standing)
    }

    fn spare_load(&self, standing: &Standing, partners: &[Partner<'_>], movable: &[Measured]) -> f64 {
        let scales = Vec::from_iter(partners.iter().map(|partner| partner.scale));
        let loads = Vec::from_iter(movable.iter().map(|child| child.load));
        let may_go = |child: usize, partner: usize| self.may_run_on(&movable[child].key, &partners[partner]);
        balancing::spare_load(standing, &scales, &loads, may_go)
    }

    /// Moves children if that is due, and returns how much load has gone to which members.
    pub(super) fn relieve(
        &mut self,
        cx: &mut Context,
        standing: &Standing,
        mut partners: Vec<Partner<'_>>,
        movable: &[Measured],
    ) -> Vec<(InstanceId, Load)> {
        let is_candidate = self.roster.get(self.table.me()).is_some_and(Member::is_candidate);
        if !is_candidate {
            self.state.pressure = Pressure::default();
            return Vec::new();
        }
        // A change of members postpones moves, but the time under pressure goes on counting. Otherwise a tier that scales every few minutes
        // would turn balancing off.
        let is_too_busy = self.state.pressure.update(cx.now(), standing);
        if !is_too_busy || !self.is_calm(cx) || cx.now() < self.state.next_step {
            return Vec::new();
        }

        for partner in &mut partners {
            partner.scale.add_incoming(self.state.partners.incoming(partner.instance));
        }
        let gives = self.hand_over(cx, standing, &partners, movable);
        if !gives.is_empty() {
            self.state.next_step = cx.now() + MOVE_SHOWS_AFTER;
        } else if partners.iter().all(|partner| self.state.partners.incoming(partner.instance) == 0.0) {
            self.state.pressure.end_relief();
        }
        gives
    }

    fn hand_over(
        &mut self,
        cx: &mut Context,
        standing: &Standing,
        partners: &[Partner<'_>],
        movable: &[Measured],
    ) -> Vec<(InstanceId, Load)> {
        let scales = Vec::from_iter(partners.iter().map(|partner| partner.scale));
        let loads = Vec::from_iter(movable.iter().map(|child| child.load));
        let may_go = |child: usize, partner: usize| self.may_run_on(&movable[child].key, &partners[partner]);
        let handovers = balancing::plan(standing, &scales, &loads, may_go);

        let mut room = self.placement.preferences().room(Mover::Balancer);
        let mut moves = Vec::new();
        let mut gives = OrdMap::<InstanceId, f64>::new();
        for handover in handovers {
            let Measured { key, load } = &movable[handover.child];
            let partner = &partners[handover.partner];
            let needed = usize::from(!self.placement.preferences().has_entry(Mover::Balancer, key));
            if needed > room {
                cx.count().refused_limit += 1;
                continue;
            }
            room -= needed;
            moves.push((key.clone(), Some(partner.member.candidate.name.clone())));
            self.state.partners.add_incoming(cx.now(), partner.instance, *load);
            *gives.entry(partner.instance).or_default() += load;
        }
        if moves.is_empty() {
            return Vec::new();
        }

        cx.count().balance_moves += moves.len() as u64;
        line!(
            SCOPE,
            [
                scope = self.table.scope_name(),
                children = moves.len(),
                load = standing.own.load,
                share = standing.share()
            ],
            info!(scope = &*scope, children, load, share, "this node is too busy, and hands children to others")
        );
        self.write(cx, moves);
        gives.into_iter().map(|(to, load)| (to, Load::new(load))).collect()
    }

    fn may_run_on(&self, key: &ChildKey, partner: &Partner<'_>) -> bool {
        let Some(record) = self.table.live(key) else { return false };
        partner.member.is_eligible(&record.value.spec)
            && !self.table.decliners(key, record.dot).contains(partner.instance)
    }
}
