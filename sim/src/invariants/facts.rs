//! The data that the invariants use, indexed once: each node's view of the members over time, identity renewals, and which faults
//! affected which node when.
//!
//! Most excuses ask whether a fault was near, and the methods differ in how near it must be. From the widest to the narrowest:
//! [`Facts::disturbed`] counts any fault, [`Facts::harmed`] any that retries do not overcome, [`Facts::touched`] one that affects a given
//! node, and [`Facts::kept_apart`] one between two given nodes. A check should use the narrowest that explains the behaviour.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use haulout::proto::{Command, Epoch, InstanceId, ScopeId, Time};
use haulout::{ChildId, Event, SilentMember};

use super::disturbances::catch_up_time;
use crate::NodeIdx;
use crate::checker::history::{Call, FaultKind, History, Life, LifeEnd};
use crate::checker::journal::{Journal, Run};
use crate::checker::knowledge::Meetings;
use crate::checker::scope_view::View;
use crate::checker::store_log::RowChange;
use crate::checker::time_bounds::Bounds;
use crate::cluster::Cluster;
use crate::network::Class;

/// From this loss on, a member may fail to answer within `confirm_timeout`, despite retries and relays.
const LOSS_THAT_EXCUSES: f64 = 0.1;

/// From this loss on, a live member may be declared down, although it is notified of the suspicion.
const LOSS_THAT_KILLS: f64 = 0.3;

/// A member whose packets are this late in each direction may look silent to a crash check.
const SLOW_TO_ANSWER: Duration = Duration::from_millis(100);

/// How long a node may postpone a pull while many changes arrive.
const PULL_DELAY_MAX: Duration = Duration::from_secs(5);

/// An event, with the instance that emitted it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report<'a> {
    pub(super) at: Time,
    pub(super) node: NodeIdx,
    pub(super) by: InstanceId,
    pub(super) event: &'a Event,
}

/// The indexed evidence of one scope.
pub(crate) struct Facts<'a> {
    pub(super) journal: &'a Journal,
    pub(super) history: &'a History,
    pub(super) bounds: &'a Bounds,
    pub(super) now: Time,
    pub(super) reports: Vec<Report<'a>>,
    /// When an observer saw a member come up (`true`) and go down.
    views: BTreeMap<(InstanceId, InstanceId), Vec<(Time, bool)>>,
    /// When each instance renewed its identity.
    renewals: BTreeMap<InstanceId, Vec<Time>>,
    /// Runs that began without the permission of silent members. After a partition, two runs on one node may have the same epoch.
    unconfirmed: BTreeMap<(InstanceId, &'a ChildId, Epoch), Vec<&'a SilentMember>>,
    /// When each instance settled in the scope.
    pub(super) settled: BTreeMap<InstanceId, Time>,
    lives: BTreeMap<InstanceId, &'a Life>,
    touched: FaultIntervals,
    /// Supplies the names of nodes. `None` for synthetic evidence.
    pub(super) cluster: Option<&'a Cluster>,
}

impl<'a> Facts<'a> {
    pub(super) fn of(view: &'a View<'a>, bounds: &'a Bounds) -> Self {
        let cluster = view.cluster;
        let reports = cluster
            .nodes()
            .flat_map(|node| view.events(node).map(move |(before, at, event)| (node, before, at, event)));
        // Nodes outside the scope count too, because what they knew of other nodes may be lost with them.
        let touched = FaultIntervals::new(cluster.history(), |node| cluster.is_stranger(node));
        let facts = Facts::new(&view.journal, &view.history, touched, reports, bounds, cluster.now());
        Facts { cluster: Some(cluster), ..facts }
    }

    /// Returns how long the nodes may take to catch up after a fault has ended.
    pub(super) fn catch_up_time(&self) -> Duration {
        self.cluster.map_or(self.bounds.reach, |cluster| catch_up_time(cluster, self.bounds))
    }

    /// Returns for how long TCP held up the traffic between a node and one of its peers in this interval.
    pub(super) fn stalled(&self, node: NodeIdx, from: Time, to: Time) -> Duration {
        self.cluster.map_or(Duration::ZERO, |cluster| cluster.stalled(node, from, to))
    }

    /// Whether new nodes have this one as a seed. In synthetic evidence none is known to be.
    pub(super) fn is_seed(&self, node: NodeIdx) -> bool {
        self.cluster.is_some_and(|cluster| node.0 < cluster.options().seed_nodes)
    }

    /// Whether a run was stopped because its lease was ending. `leases-hold` checks the cause.
    pub(super) fn has_lost_lease(&self, run: &Run) -> bool {
        let Some(cluster) = self.cluster else { return false };
        let mut stopped = cluster.store_log().lease_stops.keys().map(|entry| &cluster.journal().runs()[*entry]);
        stopped.any(|other| is_same_run(other, run))
    }

    /// Returns by how much the saves that a stop waits for have prolonged its timeout. The node measures what remains of the timeout on its
    /// own clock, so a slow clock prolongs it too.
    pub(super) fn timeout_extension(&self, run: &Run, timeout: Duration) -> Duration {
        let Some(cluster) = self.cluster else { return Duration::ZERO };
        let log = cluster.store_log();
        let runs = cluster.journal().runs();
        let Some(entry) = log.own_stops.keys().find(|entry| is_same_run(&runs[**entry], run)) else {
            return Duration::ZERO;
        };
        let slowness = f64::from(-cluster.drift_ppm(run.node).min(0)) / 1e6;
        log.time_in_saves(*entry, run.ended.unwrap_or(self.now)) + timeout.mul_f64(slowness / (1.0 - slowness))
    }

    /// Returns the rate of the fastest clock, where 1 is real time.
    pub(super) fn clock_rate_max(&self) -> f64 {
        let Some(cluster) = self.cluster else { return 1.0 };
        let drift_ppm = cluster.nodes().map(|node| cluster.drift_ppm(node)).max().unwrap_or(0);
        1.0 + f64::from(drift_ppm) / 1e6
    }

    pub(super) fn has_store(&self) -> bool {
        self.cluster.is_some_and(Cluster::has_store)
    }

    /// Whether a restore of the store may have undone a commit of this interval.
    pub(super) fn may_have_lost_commits(&self, from: Time, to: Time) -> bool {
        self.cluster.is_some_and(|cluster| cluster.store_log().may_be_lost(from, to))
    }

    /// Whether a fault affected the store in this interval. Members that lose their lease end their temporary children.
    pub(super) fn has_store_failed(&self, from: Time, to: Time) -> bool {
        let Some(cluster) = self.cluster else { return false };
        let log = cluster.store_log();
        log.may_be_lost(from, to) || log.faults.iter().any(|fault| fault.from <= to && from <= fault.to)
    }

    /// Returns when the store lost its row of a child for good, or `None` if it still has a live one or never had any.
    pub(super) fn row_ended(&self, scope: ScopeId, id: &ChildId) -> Option<Time> {
        let changes = self.cluster?.store_log().rows.get(&(scope, id.clone()))?;
        let is_live = |change: &RowChange| change.record.as_ref().is_some_and(|record| !record.is_ended());
        let last_live = changes.iter().rposition(is_live)?;
        changes.get(last_live + 1).map(|change| change.at)
    }

    /// Whether the node of `later` may know its version only from the store, which does not count runs.
    pub(super) fn may_know_from_store(&self, earlier: &Run, later: &Run) -> bool {
        let Some(cluster) = self.cluster.filter(|cluster| cluster.has_store()) else { return false };
        let from = earlier.began;
        let to = later.began;
        let was_apart = earlier.instance != later.instance
            && !self.counts_throughout(later.instance, earlier.instance, from, from)
            && self.disturbed(from - self.bounds.reach, to);
        let foundings = &cluster.store_log().foundings;
        was_apart || foundings.iter().any(|founding| !founding.had_members && (from..=to).contains(&founding.at))
    }

    /// Whether an on-demand child may have had two versions with the logical clock of these runs: one from each side of a partition, or
    /// the second from a call on a node that was paused. That version may reach a node after the first has ended there.
    pub(super) fn may_be_demanded_twice(&self, earlier: &Run, later: &Run) -> bool {
        let Some(cluster) = self.cluster else { return false };
        if !later.spec.is_on_demand() {
            return false;
        }

        let versions = cluster.store_log().versions.get(&(later.scope, later.id.clone()));
        let is_apart = |life: &Life| self.kept_apart([life.node, later.node], earlier.began, later.began);
        let is_from_other_side = versions.into_iter().flatten().any(|version| {
            version.birth == later.epoch.birth
                && version.dot.writer != later.instance
                && self.life(version.dot.writer).is_some_and(is_apart)
        });
        earlier.epoch.birth == later.epoch.birth
            && (is_from_other_side || self.was_demanded_while_apart(cluster, earlier, later))
            && self.disturbed(earlier.began - self.bounds.reach, later.began)
    }

    /// Whether the count of runs began again between these two, after a call on a node that was paused or cut off when the child was
    /// created.
    fn was_demanded_while_apart(&self, cluster: &Cluster, earlier: &Run, later: &Run) -> bool {
        let runs = || self.journal.of(&later.id).filter(|run| run.epoch.birth == later.epoch.birth);
        let created = runs().next().map_or(earlier.began, |first| first.began);
        let begins_again = |resumed: Time| {
            let mut firsts = runs().filter(|run| run.epoch.run == 1).map(|run| run.began);
            firsts.find(|began| *began >= resumed).is_some_and(|began| earlier.began < began && began <= later.began)
        };
        let mut calls = cluster.asks().iter().filter(|ask| ask.to.1 == later.id);
        calls.any(|ask| {
            // The fault may begin after the call, before the version that it has written reaches the other node.
            let waited_until = ask.taken.first().map_or(ask.until, |(taken, _)| *taken);
            let faults = self.history.faults_between(ask.asked, waited_until);
            let isolates_caller = |kind: FaultKind| match kind.link() {
                Some(ends) => ends == [ask.node, earlier.node] || ends == [earlier.node, ask.node],
                None => kind == FaultKind::Paused(ask.node),
            };
            faults.filter(|fault| isolates_caller(fault.kind)).any(|fault| {
                fault.from <= created + self.gossip_time()
                    && fault.to.is_some_and(|to| created <= to && begins_again(to))
            })
        })
    }

    /// Returns how long a change may take to reach a member while no fault affects the two. Its datagram may be lost. The member then
    /// sees a different root hash within a few probes and pulls the state, which it may postpone for [`PULL_DELAY_MAX`].
    pub(super) fn gossip_time(&self) -> Duration {
        PULL_DELAY_MAX + self.bounds.look
    }

    /// Returns the name of a node.
    pub(super) fn name(&self, node: NodeIdx) -> String {
        self.cluster.map_or_else(|| node.to_string(), |cluster| cluster.name(node).to_owned())
    }

    /// Indexes the events of all nodes. `reports` yields them in order, each with its index among its node's events.
    pub(super) fn new(
        journal: &'a Journal,
        history: &'a History,
        touched: FaultIntervals,
        reports: impl Iterator<Item = (NodeIdx, usize, Time, &'a Event)>,
        bounds: &'a Bounds,
        now: Time,
    ) -> Self {
        let mut by_node: BTreeMap<NodeIdx, Vec<&Life>> = BTreeMap::new();
        for life in &history.lives {
            by_node.entry(life.node).or_default().push(life);
        }
        let reporter = |node: NodeIdx, before: usize, at: Time| {
            let lives = by_node.get(&node).map_or(&[][..], Vec::as_slice);
            lives.iter().rev().find(|life| life.from <= at && life.told_before <= before).map(|life| life.instance)
        };
        let reports: Vec<Report<'a>> = reports
            .filter_map(|(node, before, at, event)| reporter(node, before, at).map(|by| Report { at, node, by, event }))
            .collect();

        let mut facts = Facts {
            journal,
            history,
            bounds,
            now,
            reports: Vec::new(),
            views: BTreeMap::new(),
            renewals: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            settled: BTreeMap::new(),
            lives: history.lives.iter().map(|life| (life.instance, life)).collect(),
            touched,
            cluster: None,
        };
        for entry in &reports {
            facts.note(*entry);
        }
        facts.reports = reports;
        for &(at, instance) in &history.renewals {
            facts.renewals.entry(instance).or_default().push(at);
        }
        facts
    }

    fn note(&mut self, Report { at, by, event, .. }: Report<'a>) {
        match event {
            Event::MemberUp(member) => self.views.entry((by, member.instance)).or_default().push((at, true)),
            Event::MemberDown(member) => self.views.entry((by, member.instance)).or_default().push((at, false)),
            Event::StartedUnconfirmed { id, epoch, silent } => {
                self.unconfirmed.entry((by, id, *epoch)).or_default().extend(silent.iter());
            }
            Event::Settled => {
                self.settled.insert(by, at);
            }
            _ => {}
        }
    }

    /// Returns every pair of observer and member, with the changes that the observer saw.
    pub(super) fn views(&self) -> impl Iterator<Item = (InstanceId, InstanceId, &[(Time, bool)])> {
        self.views.iter().map(|(&(observer, member), seen)| (observer, member, seen.as_slice()))
    }

    /// Returns, for each pair that ever met, when one first saw the other as a member. Returns `None` for synthetic evidence, where all
    /// have met.
    pub(super) fn meetings(&self) -> Option<Meetings> {
        self.cluster?;
        let mut met = Meetings::new();
        for (observer, member, seen) in self.views() {
            let Some((at, _)) = seen.iter().find(|(_, up)| *up) else { continue };
            let first = met.entry((observer.min(member), observer.max(member))).or_insert(*at);
            *first = (*first).min(*at);
        }
        Some(met)
    }

    /// Returns whether an observer last saw a member as up at `at`, or `None` if it had never seen it.
    pub(super) fn view(&self, observer: InstanceId, member: InstanceId, at: Time) -> Option<bool> {
        let seen = self.views.get(&(observer, member))?;
        let until = seen.partition_point(|(when, _)| *when <= at);
        seen[..until].last().map(|(_, up)| *up)
    }

    /// Whether an observer considered a member down at `at`, even for part of that instant. Within one instant a member may go down, a
    /// run may begin because of that, and the member may come back.
    pub(super) fn held_down(&self, observer: InstanceId, member: InstanceId, at: Time) -> bool {
        let seen = self.views.get(&(observer, member)).map_or(&[][..], Vec::as_slice);
        let before = seen[..seen.partition_point(|(when, _)| *when < at)].last();
        before.is_some_and(|(_, up)| !up) || seen.contains(&(at, false))
    }

    /// Whether an observer saw a member as up from before `from` until after `to`, without interruption.
    pub(super) fn counts_throughout(&self, observer: InstanceId, member: InstanceId, from: Time, to: Time) -> bool {
        let seen = self.views.get(&(observer, member)).map_or(&[][..], Vec::as_slice);
        seen[..seen.partition_point(|(when, _)| *when <= to)].last().is_some_and(|(when, up)| *up && *when < from)
    }

    /// Whether an observer had seen a member before `at`. Events at that very instant do not count, because they may have come later.
    pub(super) fn had_met(&self, observer: InstanceId, member: InstanceId, at: Time) -> bool {
        self.views.get(&(observer, member)).is_some_and(|seen| seen.first().is_some_and(|(when, _)| *when < at))
    }

    /// Whether an observer saw any member come up or go down in this interval.
    pub(super) fn has_seen_members_change(&self, observer: InstanceId, from: Time, to: Time) -> bool {
        let seen = self.views.range((observer, InstanceId::LOWEST)..=(observer, InstanceId::new(u64::MAX)));
        let mut times = seen.flat_map(|(_, changes)| changes).map(|(at, _)| *at);
        times.any(|at| at >= from && at <= to)
    }

    /// Returns how often an instance had renewed its identity by `until`.
    pub(super) fn renewed(&self, instance: InstanceId, until: Time) -> usize {
        self.renewals.get(&instance).map_or(0, |all| all.partition_point(|at| *at <= until))
    }

    /// Whether another instance did not count this one as a member at `at`. That includes an instance that never did, and ended so
    /// recently that its messages may still arrive.
    pub(super) fn is_missed_by_somebody(&self, instance: InstanceId, at: Time) -> bool {
        let mut others = self.lives.values().filter(|life| life.instance != instance && life.from <= at);
        others.any(|life| match life.to.filter(|to| *to < at) {
            None => self.view(life.instance, instance, at) != Some(true),
            Some(to) => to >= at - self.bounds.reach && self.view(life.instance, instance, to).is_none(),
        })
    }

    /// Returns every instance that renewed its identity, with the times.
    pub(super) fn renewals(&self) -> impl Iterator<Item = (InstanceId, &[Time])> {
        self.renewals.iter().map(|(&instance, times)| (instance, times.as_slice()))
    }

    /// Whether a run began although this member had not answered.
    pub(super) fn is_unconfirmed(&self, by: InstanceId, id: &'a ChildId, epoch: Epoch, silent: InstanceId) -> bool {
        self.unconfirmed.get(&(by, id, epoch)).is_some_and(|all| all.iter().any(|member| member.instance == silent))
    }

    /// Whether a run began although some member had not answered.
    pub(super) fn is_unconfirmed_at_all(&self, by: InstanceId, id: &'a ChildId, epoch: Epoch) -> bool {
        self.unconfirmed.contains_key(&(by, id, epoch))
    }

    pub(super) fn life(&self, instance: InstanceId) -> Option<&'a Life> {
        self.lives.get(&instance).copied()
    }

    pub(super) fn node_of(&self, instance: InstanceId) -> Option<NodeIdx> {
        self.life(instance).map(|life| life.node)
    }

    /// Whether a fault affected this node, or all nodes, in this interval.
    pub(super) fn touched(&self, node: NodeIdx, from: Time, to: Time) -> bool {
        self.touched.node(node, from, to) || self.touched.bad_weather.meets(from, to)
    }

    /// Whether a fault in this interval may have kept others from hearing that this node is alive.
    pub(super) fn muted(&self, node: NodeIdx, from: Time, to: Time) -> bool {
        self.touched.node(node, from, to) || self.touched.storms.meets(from, to)
    }

    /// Returns the earliest time of an input that a node may have processed in this interval. A slow node processes earlier inputs
    /// late.
    pub(super) fn heard_since(&self, node: NodeIdx, from: Time, to: Time) -> Time {
        let slow = self.history.faults_between(from, to).filter(|fault| fault.kind == FaultKind::Slow(node));
        slow.map(|fault| fault.from).fold(from, Time::min)
    }

    /// Whether, in this interval, faults made connections from `observer` to `other` look refused and also kept it from hearing
    /// `other`.
    pub(super) fn is_lost_to(&self, observer: NodeIdx, other: NodeIdx, from: Time, to: Time) -> bool {
        let faults = || self.history.faults_between(from, to).map(|fault| fault.kind);
        let here = self.machine(observer);
        let there = self.machine(other);
        let is_refused = faults().any(|kind| kind == FaultKind::Rejects(here, there));
        let between = |a: NodeIdx, b: NodeIdx| [a, b].contains(&here) && [a, b].contains(&there);
        let is_deaf = faults().any(|kind| match kind {
            FaultKind::Cut(a, b, class) => class != Class::Streams && between(a, b),
            FaultKind::Clogged(a, b) | FaultKind::Degraded(a, b) | FaultKind::Sifted(a, b) => between(a, b),
            FaultKind::Paused(node) | FaultKind::Slow(node) | FaultKind::ClockJump(node) | FaultKind::Ghost(node) => {
                [observer, other].contains(&node)
            }
            FaultKind::Twin(one, _) => [here, there].contains(&one),
            FaultKind::Loss(loss) => loss >= LOSS_THAT_EXCUSES,
            FaultKind::Weather(severity) => {
                severity.loss_max() >= LOSS_THAT_EXCUSES || severity.is_heavy() || severity.delay_max >= SLOW_TO_ANSWER
            }
            FaultKind::Rejects(..) | FaultKind::Nameless(_) => false,
        });
        is_refused && is_deaf
    }

    /// Returns the node whose links this one uses: the first process at its address.
    fn machine(&self, node: NodeIdx) -> NodeIdx {
        let mut twins = self.history.faults.iter().filter_map(|fault| match fault.kind {
            FaultKind::Twin(one, twin) if twin == node => Some(one),
            _ => None,
        });
        twins.next().unwrap_or(node)
    }

    /// Returns the nodes that had a process at `at`.
    pub(super) fn living(&self, at: Time) -> impl Iterator<Item = NodeIdx> {
        let lives = self.lives.values().filter(move |life| life.from <= at && life.to.is_none_or(|to| to >= at));
        lives.map(|life| life.node)
    }

    /// Whether two instances belonged to groups that had no way to know each other at `at`.
    pub(super) fn are_in_separate_groups(&self, instances: [InstanceId; 2], at: Time) -> bool {
        self.were_founded_apart(instances, at) || self.have_joined_two_sides(instances, at)
    }

    /// Whether two instances had never met, and the link was faulty between each member of the one and each member of the other. They
    /// have then joined the two sides of a partition, even if their own links work.
    fn have_joined_two_sides(&self, [one, other]: [InstanceId; 2], at: Time) -> bool {
        let [ones, others] =
            [one, other].map(|instance| Vec::from_iter(self.members_of(instance, at, at).map(|life| life.node)));
        let is_cut = |a: NodeIdx, b: NodeIdx| a != b && self.is_link_faulty([a, b], at, at);
        let have_met = self.had_met(one, other, at) || self.had_met(other, one, at);
        if have_met || ones.is_empty() || others.is_empty() {
            return false;
        }
        ones.iter().all(|a| others.iter().all(|b| is_cut(*a, *b)))
    }

    /// Whether two instances were in separate clusters that had not met by `at`, and the second cluster formed while a fault affected
    /// the founder of the first.
    fn were_founded_apart(&self, [one, other]: [InstanceId; 2], at: Time) -> bool {
        let (Some(a), Some(b)) = (self.founder(one), self.founder(other)) else { return false };
        let (first, second) = if a.from <= b.from { (a, b) } else { (b, a) };
        let was_unwell = second.entered.is_some_and(|entered| self.touched.whole(first.node, second.from, entered));
        let have_met = [(one, other), (a.instance, b.instance)].into_iter().any(|(by, of)| self.had_met(by, of, at));
        a.instance != b.instance && was_unwell && !have_met
    }

    /// Returns the founder of an instance's cluster, by following the older member that each instance saw first.
    fn founder(&self, instance: InstanceId) -> Option<&Life> {
        let life = self.life(instance)?;
        let seen = self.views.iter().filter(|((observer, member), _)| *observer == instance && *member != instance);
        let first = seen.filter_map(|((_, member), seen)| Some((seen.first()?.0, *member))).min();
        match first {
            Some((_, member)) if self.life(member).is_some_and(|member| member.from < life.from) => {
                self.founder(member)
            }
            _ => Some(life),
        }
    }

    /// Whether an instance formed its own cluster because it found no seed, and had not met all others before `at`.
    pub(super) fn is_still_alone(&self, instance: InstanceId, at: Time) -> bool {
        self.found_no_seed(instance) && !self.has_met_everybody(instance, at)
    }

    /// Whether, at some moment before `at`, an instance had met every other one that then belonged to a cluster.
    fn has_met_everybody(&self, instance: InstanceId, at: Time) -> bool {
        let Some(entered) = self.life(instance).and_then(|life| life.entered) else { return false };
        let met = |other: &Life| {
            self.views.get(&(instance, other.instance)).and_then(|seen| seen.first()).map(|(when, _)| *when)
        };
        // Another instance is a stranger from its admission to a cluster until the two meet or it ends.
        let others = self.lives.values().filter(|other| other.instance != instance);
        let unmet = others.filter_map(|other| Some((other.entered?, met(other).or(other.to).unwrap_or(END))));
        let mut strangers = Spans(unmet.filter(|(from, to)| from < to).collect());
        strangers.merge();
        strangers.last_end(entered, entered).is_some_and(|end| end < at)
    }

    /// Whether an instance formed its own cluster because no other seed was alive and healthy.
    fn found_no_seed(&self, instance: InstanceId) -> bool {
        let (Some(_), Some(life)) = (self.cluster, self.life(instance)) else { return false };
        let Some(entered) = life.entered else { return false };
        let is_well = |node: NodeIdx| !self.touched.whole(node, life.from, entered);
        let is_seed = |node: NodeIdx| self.is_seed(node) && node != life.node && is_well(node);
        let mut seeds = self.lives.values().filter(|other| is_seed(other.node));
        !seeds.any(|seed| seed.from <= entered && seed.to.is_none_or(|to| to >= life.from))
    }

    /// Whether an observer saw any member other than `than` at `at`.
    pub(super) fn sees_another(&self, observer: InstanceId, than: InstanceId, at: Time) -> bool {
        let mut others = self.lives.keys().filter(|&&other| other != than && other != observer);
        others.any(|&other| self.view(observer, other, at) == Some(true))
    }

    /// Returns the members that an observer saw at the start or the end of this interval.
    pub(super) fn members_of(&self, observer: InstanceId, from: Time, to: Time) -> impl Iterator<Item = &Life> + Clone {
        let holds = move |member, at| self.view(observer, member, at) == Some(true);
        self.lives.values().filter(move |life| [from, to].into_iter().any(|at| holds(life.instance, at))).copied()
    }

    /// Whether there was any fault anywhere in this interval, however small.
    pub(super) fn disturbed(&self, from: Time, to: Time) -> bool {
        self.touched.any.meets(from, to)
    }

    /// Returns the times at which any instance started or ended, or was seen to come up or go down, in order.
    pub(super) fn changes(&self) -> Vec<Time> {
        let lives = self.lives.values().flat_map(|life| [Some(life.from), life.to]).flatten();
        let mut changes: Vec<Time> = lives.chain(self.views.values().flatten().map(|(at, _)| *at)).collect();
        changes.sort_unstable();
        changes
    }

    /// Whether an instance reported in this interval that it declined a child, or yielded it to a node that also ran it.
    pub(super) fn left(&self, by: InstanceId, child: &ChildId, from: Time, to: Time) -> bool {
        let mut reports = self.reports.iter().filter(|report| report.by == by && (from..=to).contains(&report.at));
        let resolved = reports.any(|report| matches!(report.event, Event::DuplicateResolved { id, .. } if id == child));
        resolved || self.declined(by, child, from, to)
    }

    /// Whether an instance reported in this interval that it can't run a child.
    pub(super) fn declined(&self, by: InstanceId, child: &ChildId, from: Time, to: Time) -> bool {
        let mut reports = self.reports.iter().filter(|report| report.by == by && (from..=to).contains(&report.at));
        reports.any(|report| matches!(report.event, Event::ChildDeclined { id, .. } if id == child))
    }

    /// Whether a fault in this interval may have kept information from a member for long.
    pub(super) fn harmed(&self, from: Time, to: Time) -> bool {
        self.touched.harm.meets(from, to)
    }

    /// Whether a fault can explain that two nodes acted independently: it affected one of them, or one was new and a crash may have
    /// removed the only node that knew it.
    pub(super) fn excused(&self, nodes: [NodeIdx; 2], from: Time, to: Time) -> bool {
        let from = from - self.bounds.reach;
        let is_new = |life: &Life| nodes.contains(&life.node) && life.from >= from && life.from <= to;
        nodes.iter().any(|&node| self.touched(node, from, to))
            || (self.touched.crashes.meets(from, to) && self.history.lives.iter().any(is_new))
    }

    /// Whether a fault kept two nodes from communicating: it was on their link, or affected one of them as a whole. A fault towards a
    /// third node does not count, because the two can still communicate.
    pub(super) fn kept_apart(&self, nodes: [NodeIdx; 2], from: Time, to: Time) -> bool {
        self.are_apart(nodes, from - self.bounds.reach, to)
    }

    /// Like [`kept_apart`](Self::kept_apart), but ignores the after-effects of earlier faults.
    pub(super) fn are_apart(&self, nodes: [NodeIdx; 2], from: Time, to: Time) -> bool {
        nodes.iter().any(|&node| self.touched.whole(node, from, to))
            || self.touched.bad_weather.meets(from, to)
            || self.is_link_faulty(nodes, from, to)
    }

    /// Whether the link between two nodes had a fault in this interval.
    pub(super) fn is_link_faulty(&self, nodes: [NodeIdx; 2], from: Time, to: Time) -> bool {
        let lies_between = |kind: FaultKind| kind.link().is_some_and(|ends| ends.iter().all(|end| nodes.contains(end)));
        self.history.faults_between(from, to).any(|fault| lies_between(fault.kind))
    }

    /// Returns the end of the last fault that affected one of these nodes and began before `until`, or `None` if it is still active.
    pub(super) fn undisturbed_since(&self, nodes: [NodeIdx; 2], from: Time, until: Time) -> Option<Time> {
        let all = nodes.iter().filter_map(|node| self.touched.nodes.get(node)).chain([&self.touched.bad_weather]);
        let mut latest = from;
        for spans in all {
            latest = latest.max(spans.last_end(from, until)?);
        }
        Some(latest)
    }
}

/// Whether two entries, possibly of different journals, describe the same run.
fn is_same_run(one: &Run, other: &Run) -> bool {
    one.instance == other.instance && one.scope == other.scope && one.id == other.id && one.began == other.began
}

/// The periods in which faults were active, indexed by what they can explain.
#[derive(Debug, Default)]
pub(super) struct FaultIntervals {
    /// The faults and crashes of each node, and the faults of its links.
    nodes: BTreeMap<NodeIdx, Spans>,
    /// The same without the faults of single links.
    whole: BTreeMap<NodeIdx, Spans>,
    /// Conditions of all links under which a member may fail to answer within `confirm_timeout`.
    bad_weather: Spans,
    /// Network conditions under which even a live node may be declared down.
    storms: Spans,
    crashes: Spans,
    /// All faults and crashes.
    any: Spans,
    /// All faults except network conditions that retries overcome.
    harm: Spans,
}

impl FaultIntervals {
    /// Indexes the faults of a history. The crash of a stranger affects no other node.
    pub(super) fn new(history: &History, is_stranger: impl Fn(NodeIdx) -> bool) -> Self {
        let mut touched = FaultIntervals::default();
        let nodes: BTreeSet<NodeIdx> = history.lives.iter().map(|life| life.node).collect();
        for fault in history.faults.iter().filter(|fault| fault.disturbs()) {
            let span = (fault.from, fault.end());
            touched.any.0.push(span);

            let is_heavy = match fault.kind {
                FaultKind::Loss(loss) => loss >= LOSS_THAT_EXCUSES,
                FaultKind::Weather(severity) => severity.loss_max() >= LOSS_THAT_EXCUSES || severity.is_heavy(),
                _ => false,
            };
            let is_storm = match fault.kind {
                FaultKind::Loss(loss) => loss >= LOSS_THAT_KILLS,
                FaultKind::Weather(severity) => severity.loss_max() >= LOSS_THAT_KILLS || severity.is_heavy(),
                _ => false,
            };
            if is_storm {
                touched.storms.0.push(span);
            }
            if is_heavy {
                touched.bad_weather.0.push(span);
            }
            if is_heavy || !matches!(fault.kind, FaultKind::Loss(_) | FaultKind::Weather(_)) {
                touched.harm.0.push(span);
            }

            for &node in nodes.iter().filter(|&&node| fault.touches(node)) {
                touched.nodes.entry(node).or_default().0.push(span);
                if fault.kind.link().is_none() {
                    touched.whole.entry(node).or_default().0.push(span);
                }
            }
        }

        for life in &history.lives {
            if let (Some(LifeEnd::Crashed | LifeEnd::PowerLost), Some(to)) = (life.end, life.to) {
                touched.nodes.entry(life.node).or_default().0.push((to, to));
                touched.whole.entry(life.node).or_default().0.push((to, to));
                if !is_stranger(life.node) {
                    touched.crashes.0.push((to, to));
                    touched.any.0.push((to, to));
                }
            }
        }

        for spans in touched.nodes.values_mut().chain(touched.whole.values_mut()) {
            spans.merge();
        }
        touched.bad_weather.merge();
        touched.storms.merge();
        touched.crashes.merge();
        touched.any.merge();
        touched.harm.merge();
        touched
    }

    fn node(&self, node: NodeIdx, from: Time, to: Time) -> bool {
        self.nodes.get(&node).is_some_and(|spans| spans.meets(from, to))
    }

    fn whole(&self, node: NodeIdx, from: Time, to: Time) -> bool {
        self.whole.get(&node).is_some_and(|spans| spans.meets(from, to))
    }
}

/// A time later than any other.
pub(super) const END: Time = Time::from_nanos(u64::MAX);

/// Time intervals. They are sorted and disjoint once merged.
#[derive(Debug, Default)]
pub(super) struct Spans(Vec<(Time, Time)>);

impl Spans {
    /// Adds an interval, and merges it with those that it overlaps.
    pub(super) fn insert(&mut self, from: Time, to: Time) {
        self.0.push((from, to));
        self.merge();
    }

    fn merge(&mut self) {
        self.0.sort_unstable();
        self.0.dedup_by(|(next_start, next_end), (_, last_end)| {
            let meets = *next_start <= *last_end;
            if meets {
                *last_end = (*last_end).max(*next_end);
            }
            meets
        });
    }

    /// Whether any interval overlaps the time from `from` to `to`.
    pub(super) fn meets(&self, from: Time, to: Time) -> bool {
        self.first_meeting(from, to).is_some()
    }

    /// Returns the start and the end of the first interval that overlaps the time from `from` to `to`.
    pub(super) fn first_meeting(&self, from: Time, to: Time) -> Option<(Time, Time)> {
        let next = self.0.partition_point(|&(_, end)| end < from);
        self.0.get(next).copied().filter(|&(start, _)| start <= to)
    }

    /// Returns the end of the last interval that overlaps `from` to `to`: `from` if there is none, and `None` if it has not ended.
    fn last_end(&self, from: Time, to: Time) -> Option<Time> {
        let before = self.0.partition_point(|&(start, _)| start <= to);
        let end = self.0[..before].last().map_or(from, |&(_, end)| end.max(from));
        (end != END).then_some(end)
    }
}

/// Returns when an instance that has ended began to do so: when it was told to leave, or else when it died.
pub(super) fn began_to_end(history: &History, life: &Life) -> Option<Time> {
    let ended = life.to?;
    let is_its_leave =
        |call: &&Call| call.instance == Some(life.instance) && matches!(call.command, Command::Leave { .. });
    Some(history.calls.iter().find(is_its_leave).map_or(ended, |leave| leave.called))
}

/// Returns how long a node was paused in this interval.
pub(super) fn paused_within(history: &History, node: NodeIdx, from: Time, to: Time) -> Duration {
    let paused = history.faults_between(from, to).filter(|fault| fault.kind == FaultKind::Paused(node));
    paused.map(|fault| fault.to.unwrap_or(to).min(to).since(fault.from.max(from))).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    /// Goal: a node that started without a seed is excused only until it has met the others. Method: the only seed restarts while it is
    /// cut off from the other node. Later the cut heals.
    #[test]
    fn a_node_that_found_no_seed_is_alone_until_it_has_met_everybody() {
        let mut cluster = Cluster::new(crate::Options { seed_nodes: 1, ..crate::Options::seeded(1) });
        let [seed, other] = ["a", "b"].map(|name| cluster.add_node(name));
        cluster.converge(Duration::from_secs(30));
        cluster.cut(seed, other);
        cluster.crash(seed);
        cluster.restart(seed);
        cluster.run_for(Duration::from_secs(40));
        let apart = cluster.now();
        cluster.heal();
        cluster.converge(Duration::from_mins(1));
        cluster.run_for(Duration::from_secs(1));
        let view = View::of(&cluster, cluster.scope());
        let bounds = Bounds::new(&cluster.options().config, 2, cluster.options().link);
        let facts = Facts::of(&view, &bounds);
        let instance = cluster.instance(seed).expect("it is up");
        assert!(facts.is_still_alone(instance, apart) && !facts.is_still_alone(instance, cluster.now()));
    }

    #[test]
    fn spans_merge_and_say_what_they_meet_and_when_they_end() {
        let mut spans = Spans([(10, 20), (15, 30), (50, 50), (5, 7)].map(|(from, to)| (at(from), at(to))).to_vec());
        spans.merge();
        assert_eq!(spans.0.len(), 3);
        for (from, to, expected) in
            [(0, 4, false), (0, 5, true), (8, 9, false), (31, 49, false), (50, 60, true), (51, 99, false)]
        {
            assert_eq!(spans.meets(at(from), at(to)), expected, "{from} to {to}");
        }
        assert_eq!(spans.last_end(at(12), at(40)), Some(at(30)));
        assert_eq!(spans.last_end(at(60), at(70)), Some(at(60)));
        spans.0.push((at(80), END));
        assert_eq!(spans.last_end(at(60), at(90)), None);
    }
}
