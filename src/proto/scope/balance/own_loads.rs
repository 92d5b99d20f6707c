//! The loads of this node's children, as far as the balancer believes them.
//!
//! A child need not have the same load after a move: its cache is cold, it catches up, or it hangs on this node. So each planned move brings
//! the child's *old load* along. Until the two agree, the higher one keeps further children away, and only the lower one can make this node
//! too busy. A move has *shown* once the child has reported most of its old load here.
//!
//! A child without an old load counts with what it reports. That is so in its first run, where a backlog can therefore cause a move, and
//! after a crash of its node. For `YOUNG_FOR` after a crash, new runs can't make a node count as too busy, and a node that has just started
//! accepts no children.
//!
//! If the balancer moves a child for the backlog of its first run, the child has to catch up again. That can double the peak load of the
//! new node in the meantime.
//!
//! Two faults still make a node look idle. If children report the work that they finish, a slow node keeps what it has received, and may
//! receive a fifth of its share again each time that the old loads expire. And if children hang only after their moves have shown, the node
//! can attract nearly all children.

use std::time::Duration;

use super::MOVE_SHOWS_AFTER;
use crate::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::load::{LoadReport, NAMED_MAX, SAMPLE_INTERVAL};
use crate::proto::scope::placement::Owners;
use crate::proto::wire::preferences::{Load, Mover};
use crate::proto::{InstanceId, Rule, Time};
use crate::spec::Restart;

/// For how long the load of a run may be due to its start.
pub(super) const YOUNG_FOR: Duration = Duration::from_mins(8);
/// For how long an old load is kept after a move of the balancer, and after any other. A release may lower all loads for good.
const KEPT_FOR: Duration = Duration::from_hours(1);
const OTHERS_KEPT_FOR: Duration = Duration::from_mins(15);
/// The part of its old load that a child has to report once.
const SHOWN_AT: f64 = 0.75;
/// A move has failed if the child stays below this part of its old load, as one that hangs does. A higher load may be that of a cache that
/// fills slowly, which a move back would empty again. A cache that fills by less than this part before the move is judged is taken for a
/// hang.
const FAILED_BELOW: f64 = 0.01;
/// The most old loads that are kept. Other children count with what they report.
const ARRIVALS_MAX: usize = 4 * NAMED_MAX;

/// A child that has moved here, or is on its way.
#[derive(Debug)]
struct Arrival {
    from: InstanceId,
    at: Time,
    old: f64,
    /// The mean level of all nodes at that time, or 0 if it was not known.
    old_mean: f64,
    latest: f64,
    highest: f64,
}

impl Arrival {
    fn has_shown(&self) -> bool {
        self.highest >= SHOWN_AT * self.old
    }

    /// Whether the balancer has caused this move.
    fn is_balanced(&self, owners: Owners<'_>, key: &ChildKey) -> bool {
        owners.preference(Mover::Balancer, key).is_some_and(|held| held.writer == self.from)
    }

    /// Returns the load that it should have. If all loads have fallen since the move, its own probably has too.
    fn expected(&self, mean: f64) -> f64 {
        if mean < self.old_mean { self.old * mean / self.old_mean } else { self.old }
    }
}

/// A child that has been sampled for long enough, with the load that is believed.
#[derive(Clone, Debug)]
pub(super) struct Measured {
    pub(super) key: ChildKey,
    pub(super) load: f64,
}

/// The sums over all children of this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Totals {
    /// With the lower of each reported and old load, and with the higher.
    pub(super) low: f64,
    pub(super) high: f64,
    /// The old loads of the balancer's moves that have not shown.
    pub(super) unshown: f64,
}

/// What has become of the balancer's moves to this node.
pub(super) enum Outcome {
    Unknown,
    Shown,
    /// Most of their load is missing. These children lack theirs, and have come from these members.
    Failed(Vec<(ChildKey, InstanceId)>),
}

#[derive(Debug, Default)]
pub(super) struct OwnLoads {
    report: LoadReport,
    reported: Time,
    /// As of the last count. A child that has gone since is still here, so that its load can follow it.
    measured: Vec<Measured>,
    arrivals: OrdMap<ChildKey, Arrival>,
    /// The mean level of all nodes at the last turn, without the loads that have not shown.
    pub(super) mean: f64,
    has_had_load: bool,
}

/// Returns the member to which a child of this node has moved or is about to.
fn destination(cx: &Context, owners: Owners<'_>, key: &ChildKey) -> Option<InstanceId> {
    let owner = owners.current(key).filter(|owner| *owner != owners.table.me())?;
    let stays = owners.table.run(key).is_some_and(|run| run.spec().stays() || run.spec().restart == Restart::Temporary);
    (!stays || cx.is_draining()).then_some(owner)
}

fn age_of_run(now: Time, owners: Owners<'_>, key: &ChildKey) -> Duration {
    owners.table.run(key).map_or(Duration::ZERO, |run| now.since(run.started()))
}

impl OwnLoads {
    pub(super) fn set_report(&mut self, now: Time, report: LoadReport) {
        self.has_had_load |= report.total > 0.0;
        self.report = report;
        self.reported = now;
    }

    /// The loads are sampled on the children's runtime. If they stop coming, that runtime is blocked, and this node is anything but idle.
    pub(super) fn is_blocked(&self, now: Time) -> bool {
        self.report.total > 0.0 && now.since(self.reported) > 4 * SAMPLE_INTERVAL
    }

    /// Whether other nodes have a load, and no child of this process has ever had one.
    pub(super) fn has_always_stalled(&self) -> bool {
        self.mean > 0.0 && !self.has_had_load
    }

    pub(super) fn measured(&self) -> &[Measured] {
        &self.measured
    }

    /// Whether a child has moved here, and has not reported its old load yet.
    pub(super) fn is_unshown(&self, key: &ChildKey) -> bool {
        self.arrivals.get(key).is_some_and(|arrival| !arrival.has_shown())
    }

    pub(super) fn add_arrivals(&mut self, cx: &mut Context, from: InstanceId, loads: Vec<(ChildKey, Load)>) {
        for (key, load) in loads {
            if self.arrivals.len() >= ARRIVALS_MAX {
                cx.count().refused_limit += 1;
                return;
            }
            let arrival =
                Arrival { from, at: cx.now(), old: load.get(), old_mean: self.mean, latest: 0.0, highest: 0.0 };
            self.arrivals.insert(key, arrival);
        }
    }

    /// Forgets the children that belong elsewhere now, and returns their loads for each destination.
    pub(super) fn take_departures(
        &mut self,
        cx: &Context,
        owners: Owners<'_>,
    ) -> OrdMap<InstanceId, OrdMap<ChildKey, Load>> {
        let mut departures = OrdMap::<InstanceId, OrdMap<ChildKey, Load>>::new();
        self.measured.retain(|child| {
            let Some(to) = destination(cx, owners, &child.key) else { return true };
            departures.entry(to).or_default().insert(child.key.clone(), Load::new(child.load));
            false
        });
        self.arrivals.retain(|key, arrival| {
            // An old load may arrive before the news that makes this node the owner.
            let may_be_early = cx.now().since(arrival.at) < MOVE_SHOWS_AFTER && !cx.is_draining();
            let Some(to) = destination(cx, owners, key).filter(|_| !may_be_early) else { return true };
            let loads = departures.entry(to).or_default();
            if !arrival.has_shown() || !loads.contains_key(key) {
                loads.insert(key.clone(), Load::new(arrival.old));
            }
            false
        });
        departures
    }

    /// Forgets the old loads that are outdated, and those of children that are not meant to run.
    fn expire(&mut self, now: Time, owners: Owners<'_>) {
        self.arrivals.retain(|key, arrival| {
            let age = now.since(arrival.at);
            let is_wanted =
                owners.table.live(key).is_some() && !owners.table.is_suspended(key) && !owners.is_dormant(key);
            let kept_for = if arrival.is_balanced(owners, key) { KEPT_FOR } else { OTHERS_KEPT_FOR };
            age < MOVE_SHOWS_AFTER || is_wanted && age < kept_for
        });
    }

    /// Compares the latest report with the old loads.
    pub(super) fn count(&mut self, cx: &Context, owners: Owners<'_>, is_after_crash: bool) -> Totals {
        self.expire(cx.now(), owners);
        for (key, arrival) in self.arrivals.iter_mut() {
            // A child that the report does not name may have any load up to the cutoff.
            arrival.latest = if owners.table.run(key).is_some() { self.report.cutoff } else { 0.0 };
        }

        // A process that crashes sends no old loads, and any other only those of its heaviest children.
        let has_recent_arrival = self.arrivals.values().any(|arrival| cx.now().since(arrival.at) < YOUNG_FOR);
        let lacks_old_loads = is_after_crash || has_recent_arrival && self.report.cutoff > 0.0;
        let mut totals = self.count_reported(cx, owners, lacks_old_loads);
        for (key, arrival) in self.arrivals.iter_mut() {
            arrival.highest = arrival.highest.max(arrival.latest);
            if !arrival.has_shown() && owners.table.is_owner(key) && cx.obeys(Rule::MovesMustShow) {
                totals.high += arrival.old - arrival.latest;
                if arrival.is_balanced(owners, key) {
                    totals.unshown += arrival.old;
                }
            }
        }
        totals
    }

    fn count_reported(&mut self, cx: &Context, owners: Owners<'_>, lacks_old_loads: bool) -> Totals {
        let mut high = self.report.total;
        let mut named = 0.0;
        let mut believed = 0.0;
        self.measured.clear();
        for child in &self.report.heaviest {
            let key = ChildKey::new(child.id.clone());
            // Its move may wait for minutes, as for the tasks of an actor. Others must not be handed over in its stead.
            if destination(cx, owners, &key).is_some() {
                high -= child.load;
                continue;
            }
            let is_young = age_of_run(cx.now(), owners, &key) < YOUNG_FOR;
            let load = match self.arrivals.get(&key) {
                Some(arrival) if is_young => child.load.min(arrival.expected(self.mean)),
                None if is_young && lacks_old_loads => 0.0,
                _ => child.load,
            };
            if let Some(arrival) = self.arrivals.get_mut(&key) {
                arrival.latest = child.load;
            }
            named += child.load;
            believed += load;
            if child.is_established && load > 0.0 {
                self.measured.push(Measured { key, load });
            }
        }
        // The children that the report does not name are believed as far as the others.
        let high = high.max(0.0);
        let low = if believed < named { high * believed / named } else { high };
        Totals { low, high, unshown: 0.0 }
    }

    /// Judges the children that the balancer has moved here, and that have run for `age_min`. It forgets those of a failure, because their
    /// old loads may be what was wrong.
    pub(super) fn judge_moves(&mut self, now: Time, owners: Owners<'_>, age_min: Duration) -> Outcome {
        let mut moved_load = 0.0;
        let mut shown_load = 0.0;
        let mut failed_load = 0.0;
        let mut failed = Vec::new();
        for (key, arrival) in &self.arrivals {
            if !arrival.is_balanced(owners, key) || !owners.table.is_owner(key) {
                continue;
            }
            moved_load += arrival.old;
            let age = age_of_run(now, owners, key);
            let expected = arrival.expected(self.mean) * FAILED_BELOW;
            if arrival.has_shown() {
                shown_load += arrival.old;
            } else if age >= age_min && arrival.highest < expected {
                failed_load += arrival.old;
                failed.push((key.clone(), arrival.from));
            }
        }
        // A few children may just have become idle, which says nothing about this node.
        if 2.0 * shown_load > moved_load {
            return Outcome::Shown;
        }
        if failed_load <= shown_load {
            return Outcome::Unknown;
        }
        for (key, _) in &failed {
            self.arrivals.remove(key);
        }
        self.measured.retain(|child| failed.binary_search_by(|(key, _)| key.cmp(&child.key)).is_err());
        Outcome::Failed(failed)
    }
}
