//! Hands children to other members while this node is much busier than they are.
//!
//! There is no leader. Every member that balances publishes its load, and only ever moves its own children. It writes preferences and
//! never a record, so it can't undo what a user has done. [`balancing`] has the arithmetic.

use std::time::Duration;

use super::delivery::{Delivery, DeliveryState};
use super::placement::{Choice, Placement};
use super::roster::{Member, Roster};
use super::table::{Phase, Table};
use super::waiters::Waiters;
use crate::logging::line;
use crate::proto::base::load::{LoadReport, SAMPLE_INTERVAL};
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::{Context, ScopeTimer};
use crate::proto::crdt::{Capability, ChildKey};
use crate::proto::placement::balancing::{self, MOVES_MAX, Pressure, Scale, Standing};
use crate::proto::wire::ScopeMessage;
use crate::proto::wire::preferences::{Load, Mover, NodeLoad};
use crate::proto::{InstanceId, Rule, Time, Wakeup};
use crate::spec::Restart;

/// The mean time between two turns, in each of which this node publishes its load and may move children.
const TURN: Duration = Duration::from_secs(10);
/// For how long the load of a member counts. Two of its messages may be lost.
const HEARD_FOR: Duration = Duration::from_secs(40);
/// How long it takes until the loads of both nodes show a move: the move itself, a sample and a turn.
const MOVE_SHOWS_AFTER: Duration = Duration::from_secs(20);
/// For how long the members must be unchanged. The steps of a rolling update are usually closer together.
const CALM_FOR: Duration = Duration::from_secs(30);
/// For how long a child is left alone after a move.
const REST: Duration = Duration::from_secs(600);
/// For how long a node takes no children after it has last been failing.
const DISTRUST: Duration = Duration::from_secs(120);

/// What another member has last said.
#[derive(Debug)]
struct Heard {
    at: Time,
    load: f64,
    floor: f64,
    accepts: bool,
}

/// The loads of this node's children and of the members. It exists only if the user has turned balancing on.
#[derive(Debug)]
pub(crate) struct BalanceState {
    load_min: f64,
    own: LoadReport,
    reported: Time,
    heard: OrdMap<InstanceId, Heard>,
    /// The load that members were handed and do not report yet, each with the time of the last handover.
    incoming: OrdMap<InstanceId, (Time, f64)>,
    pressure: Pressure,
    /// This node moves nothing before this time.
    calm_from: Time,
    next_step: Time,
    accepts_from: Time,
    /// How many runs had failed by the last turn.
    failures: u64,
}

/// How the children of this node are doing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Health {
    pub(super) running: usize,
    /// The children that back off here, or that this node has declined.
    pub(super) failing: usize,
    /// How many runs have failed here so far.
    pub(super) failures: u64,
    /// Whether this node knows that it can't run a kind, or that its store fails.
    pub(super) is_unfit: bool,
}

impl BalanceState {
    pub(super) fn new(load_min: f64) -> Self {
        BalanceState {
            load_min,
            own: LoadReport::default(),
            reported: Time::ZERO,
            heard: OrdMap::new(),
            incoming: OrdMap::new(),
            pressure: Pressure::default(),
            calm_from: Time::ZERO,
            next_step: Time::ZERO,
            accepts_from: Time::ZERO,
            failures: 0,
        }
    }

    pub(crate) fn set_own(&mut self, now: Time, report: LoadReport) {
        self.own = report;
        self.reported = now;
    }

    /// Notes that members have changed in a way that may move children.
    pub(super) fn note_change(&mut self, now: Time) {
        self.calm_from = now + CALM_FOR;
    }

    pub(super) fn handle_load(&mut self, now: Time, roster: &Roster, from: InstanceId, load: &NodeLoad) {
        if roster.get(from).is_none() {
            return;
        }
        self.heard
            .insert(from, Heard { at: now, load: load.load.get(), floor: load.floor.get(), accepts: load.accepts });
        for (to, given) in &load.gives {
            if roster.get(*to).is_some() {
                self.add_incoming(now, *to, given.get());
            }
        }
    }

    fn add_incoming(&mut self, now: Time, to: InstanceId, load: f64) {
        let (at, sum) = self.incoming.entry(to).or_insert((now, 0.0));
        *at = now;
        *sum += load;
    }

    /// Forgets what is too old to count.
    fn expire(&mut self, now: Time) {
        self.heard.retain(|_, heard| now.since(heard.at) < HEARD_FOR);
        self.incoming.retain(|_, (at, _)| now.since(*at) < MOVE_SHOWS_AFTER);
        // The loads are sampled on the children's runtime. If they stop coming, that runtime is blocked, and this node is anything but
        // idle.
        if self.own.total > 0.0 && now.since(self.reported) > 4 * SAMPLE_INTERVAL {
            self.own.heaviest.clear();
            self.accepts_from = now + DISTRUST;
        }
    }

    /// A node whose children fail has little load, and would otherwise get more of them.
    fn update_health(&mut self, now: Time, health: Health) {
        let new_failures = health.failures - std::mem::replace(&mut self.failures, health.failures);
        let failing = health.failing as u64 + new_failures;
        let is_failing = failing > 0 && 10 * failing >= health.running as u64 + failing;
        if is_failing || health.is_unfit {
            self.accepts_from = now + DISTRUST;
        }
    }
}

/// [`BalanceState`] with the parts that it uses.
pub(crate) struct Balancer<'a> {
    pub(super) state: &'a mut BalanceState,
    pub(super) table: &'a mut Table,
    pub(super) roster: &'a Roster,
    pub(super) placement: &'a mut Placement,
    pub(super) waiters: &'a mut Waiters,
    pub(super) delivery: &'a mut DeliveryState,
}

/// A child of this node that may be moved.
struct Movable {
    key: ChildKey,
    load: f64,
}

/// A member that may be given children.
struct Partner<'a> {
    instance: InstanceId,
    member: &'a Member,
    scale: Scale,
}

impl<'a> Balancer<'a> {
    /// Sets the timer for the next turn. The times are random, so that two busy members rarely choose a partner at the same moment.
    pub(super) fn schedule(&self, cx: &mut Context) {
        let delay = TURN.mul_f64(0.75 + cx.fraction() / 2.0);
        cx.set_scope_timer(self.table.scope(), delay, Wakeup::Sync, ScopeTimer::Balance);
    }

    /// Publishes this node's load, after it has moved children if it has been too busy for long enough.
    pub(super) fn take_turn(&mut self, cx: &mut Context, health: Health) {
        let now = cx.now();
        self.schedule(cx);
        self.state.expire(now);
        self.state.update_health(now, health);
        if !self.roster.capabilities().has(Capability::Overrides) {
            return;
        }

        let movable = self.movable(cx);
        let mut load = self.state.own.total;
        let floor = load - movable.iter().skip(1).map(|child| child.load).sum::<f64>();
        let gives = self.relieve(cx, &movable, floor);
        for (_, given) in &gives {
            load -= given.get();
        }

        let accepts = now >= self.state.accepts_from || cx.lacks(Rule::FailingNodesAttractNone);
        let message = NodeLoad { load: Load::new(load), floor: Load::new(floor.min(load)), accepts, gives };
        let others = self.roster.settled_others().filter_map(|member| cx.membership().identity_of(member));
        let others = Vec::from_iter(others);
        cx.ask_all(others.into_iter(), self.table.scope(), &[ScopeMessage::Load(message)]);
    }

    /// Returns the heaviest children that may be moved, in descending order.
    fn movable(&self, cx: &Context) -> Vec<Movable> {
        let established = self.state.own.heaviest.iter().filter(|child| child.is_established);
        let all = established.map(|child| Movable { key: ChildKey::new(child.id.clone()), load: child.load });
        all.filter(|child| self.may_move(cx, &child.key)).collect()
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
            && preferences.has_room(Mover::Balancer, key)
            && self.table.is_owner(key)
            && self.placement.trial(key).is_none()
            && (!is_bound || cx.lacks(Rule::BoundChildrenAreNotBalanced))
            && (!is_resting || cx.lacks(Rule::MovedChildrenRest))
    }

    /// Whether no member has lately joined, left or taken a place, or is about to.
    fn is_calm(&self, cx: &Context) -> bool {
        let is_changing =
            |member: &Member| !member.record.settled || member.lacks_place || member.is_leaving() && !member.is_drained;
        let is_calm = cx.now() >= self.state.calm_from && !self.roster.iter().any(|(_, member)| is_changing(member));
        is_calm || cx.lacks(Rule::BalanceWaitsForCalm)
    }

    /// Returns the members that take children, with the loads that they have reported.
    fn partners(&self) -> Vec<Partner<'a>> {
        let mut partners = Vec::new();
        for (instance, member) in self.roster.others() {
            let Some(heard) = self.state.heard.get(&instance) else { continue };
            if heard.accepts && member.is_candidate() && !member.is_reserve() {
                let scale = Scale { load: heard.load, floor: heard.floor, weight: f64::from(member.record.weight) };
                partners.push(Partner { instance, member, scale });
            }
        }
        partners
    }

    /// Moves children if that is due, and returns how much load has gone to which members.
    fn relieve(&mut self, cx: &mut Context, movable: &[Movable], floor: f64) -> Vec<(InstanceId, Load)> {
        let me = self.roster.get(self.table.me()).filter(|me| me.is_candidate() && self.is_calm(cx));
        let Some(me) = me else {
            self.state.pressure = Pressure::default();
            return Vec::new();
        };
        let own = Scale { load: self.state.own.total, floor, weight: f64::from(me.record.weight) };
        let mut partners = self.partners();
        // An idle node that can run none of these children would lower the mean, so that no other seems to have room.
        partners
            .retain(|partner| movable.is_empty() || movable.iter().any(|child| self.may_run_on(&child.key, partner)));
        let all = || partners.iter().map(|partner| partner.scale).chain([own]);
        let mean = all().map(|scale| scale.load).sum::<f64>() / all().map(|scale| scale.weight).sum::<f64>();
        let standing = Standing { own, mean, load_min: self.state.load_min };
        let is_too_busy = self.state.pressure.update(cx.now(), &standing);
        if !is_too_busy || cx.now() < self.state.next_step {
            return Vec::new();
        }

        for partner in &mut partners {
            let incoming = self.state.incoming.get(&partner.instance).map_or(0.0, |(_, load)| *load);
            partner.scale.load += incoming;
            partner.scale.floor += incoming;
        }
        let gives = self.hand_over(cx, &standing, &partners, movable);
        if gives.is_empty() {
            self.state.pressure.end_relief();
        } else {
            self.state.next_step = cx.now() + MOVE_SHOWS_AFTER;
        }
        gives
    }

    fn hand_over(
        &mut self,
        cx: &mut Context,
        standing: &Standing,
        partners: &[Partner<'_>],
        movable: &[Movable],
    ) -> Vec<(InstanceId, Load)> {
        let scales = Vec::from_iter(partners.iter().map(|partner| partner.scale));
        let loads = Vec::from_iter(movable.iter().map(|child| child.load));
        let may_go = |child: usize, partner: usize| self.may_run_on(&movable[child].key, &partners[partner]);
        let handovers = balancing::plan(standing, &scales, &loads, may_go);

        let mut reports = Vec::new();
        let mut gives = OrdMap::<InstanceId, f64>::new();
        for handover in handovers {
            let Movable { key, load } = &movable[handover.child];
            let partner = &partners[handover.partner];
            if !self.placement.preferences().has_room(Mover::Balancer, key) {
                cx.count().refused_limit += 1;
                continue;
            }
            let choice =
                Choice { mover: Mover::Balancer, place: Some(partner.member.candidate.name.clone()), by: "".into() };
            self.placement.write_preference(cx.now(), self.table, self.roster, key, choice);
            reports.extend(self.placement.preferences().report(cx.now(), Mover::Balancer, key));
            self.state.add_incoming(cx.now(), partner.instance, *load);
            *gives.entry(partner.instance).or_default() += load;
        }
        if reports.is_empty() {
            return Vec::new();
        }

        cx.count().balance_moves += reports.len() as u64;
        line!(
            SCOPE,
            [
                scope = self.table.scope_name(),
                children = reports.len(),
                load = standing.own.load,
                share = standing.share()
            ],
            info!(scope = &*scope, children, load, share, "this node is too busy, and hands children to others")
        );
        let mut delivery =
            Delivery { state: self.delivery, table: self.table, roster: self.roster, waiters: self.waiters };
        delivery.announce_preferences(cx, reports, None);
        gives.into_iter().map(|(to, load)| (to, Load::new(load))).collect()
    }

    fn may_run_on(&self, key: &ChildKey, partner: &Partner<'_>) -> bool {
        let Some(record) = self.table.live(key) else { return false };
        partner.member.is_eligible(&record.value.spec)
            && !self.table.decliners(key, record.dot).contains(partner.instance)
    }
}

/// Ends some of the preferences that the balancer has written for the place of this node, which does not balance. They would otherwise
/// outlast the deploy that has turned it off.
pub(super) fn withdraw(cx: &mut Context, placement: &mut Placement, delivery: &mut Delivery<'_>) {
    let Some(me) = delivery.roster.get(delivery.table.me()).filter(|me| me.is_candidate() && !me.lacks_place) else {
        return;
    };
    let here = placement.preferences().places(Mover::Balancer).filter(|(_, place)| **place == me.candidate.name);
    let live = here.map(|(key, _)| key).filter(|key| delivery.table.live(key).is_some());
    let mut reports = Vec::new();
    for key in Vec::from_iter(live.take(MOVES_MAX).cloned()) {
        let choice = Choice { mover: Mover::Balancer, place: None, by: "".into() };
        placement.write_preference(cx.now(), delivery.table, delivery.roster, &key, choice);
        reports.extend(placement.preferences().report(cx.now(), Mover::Balancer, &key));
    }
    if !reports.is_empty() {
        delivery.announce_preferences(cx, reports, None);
    }
}
