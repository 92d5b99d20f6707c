//! Which instances must know of a write: a lower bound, derived from the faults and the observed pulls.
//!
//! One instance acknowledges a write. Another must have it once both have been up, not paused and connected for a whole `window`. A
//! write may be lost only if every instance that must know it has died.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::{InstanceId, Time};

use crate::NodeIdx;
use crate::checker::history::{CONFLICT_PAUSE, FaultKind, History, Life, Pull};

/// The time from which each instance must know a write.
pub type Knowers = Rc<BTreeMap<InstanceId, Time>>;

/// Computes which instances must know what at the end of a run. Results are cached.
#[derive(Debug)]
pub struct Knowledge<'a> {
    lives: &'a [Life],
    /// The index of each instance in `lives`.
    places: BTreeMap<InstanceId, usize>,
    now: Time,
    window: Duration,
    /// When each node was paused, slow or in an address conflict, ordered by start.
    pauses: BTreeMap<NodeIdx, Vec<Span>>,
    /// When the link between two nodes was cut, clogged or degraded, ordered by start.
    cuts: BTreeMap<Pair, Vec<Span>>,
    /// When all links were so bad that nothing need have arrived in time.
    weather: Vec<Span>,
    /// When one instance of each pair first saw the other as a member, if that is known for all pairs.
    met: Option<Meetings>,
    /// The observed pulls, by the instance that was pulled from.
    pulls: BTreeMap<InstanceId, Vec<Pull>>,
    /// Caches the merged faults of each pair of nodes.
    disturbances: RefCell<BTreeMap<Pair, Rc<[Span]>>>,
    /// Caches the results of [`Knowledge::knowers`].
    answered: RefCell<BTreeMap<(InstanceId, Time), Knowers>>,
}

/// When two instances first met. The lower id comes first in the key.
pub type Meetings = BTreeMap<(InstanceId, InstanceId), Time>;

/// Two nodes, the lower one first.
type Pair = (NodeIdx, NodeIdx);

/// The start and end of a fault.
#[derive(Clone, Copy, Debug)]
struct Span {
    from: Time,
    to: Option<Time>,
}

impl<'a> Knowledge<'a> {
    /// Analyses the history up to `now`. Two connected nodes are assumed to exchange everything within `window`.
    pub fn new(history: &'a History, now: Time, window: Duration) -> Self {
        let mut pauses = BTreeMap::<_, Vec<_>>::new();
        let mut cuts = BTreeMap::<_, Vec<_>>::new();
        let mut weather = Vec::new();
        for fault in &history.faults {
            let span = Span { from: fault.from, to: fault.to };
            match fault.kind {
                // Connections carry what gossip does not, and vice versa, so losing either one disturbs the window.
                FaultKind::Cut(a, b, _)
                | FaultKind::Rejects(a, b)
                | FaultKind::Clogged(a, b)
                | FaultKind::Degraded(a, b)
                | FaultKind::Sifted(a, b) => {
                    cuts.entry((a.min(b), a.max(b))).or_default().push(span);
                }
                FaultKind::Paused(node)
                | FaultKind::Slow(node)
                | FaultKind::ClockJump(node)
                | FaultKind::Ghost(node) => {
                    pauses.entry(node).or_default().push(span);
                }
                FaultKind::Twin(one, other) => {
                    // A node that finds another process at its address stays silent for this long.
                    let span = Span { to: span.to.map(|to| to + CONFLICT_PAUSE), ..span };
                    for node in [one, other] {
                        pauses.entry(node).or_default().push(span);
                    }
                }
                FaultKind::Weather(severity) if severity.is_heavy() => weather.push(span),
                FaultKind::Weather(_) | FaultKind::Loss(_) | FaultKind::Nameless(_) => {}
            }
        }

        let mut pulls: BTreeMap<InstanceId, Vec<Pull>> = BTreeMap::new();
        for pull in &history.pulls {
            pulls.entry(pull.from).or_default().push(*pull);
        }
        let places = history.lives.iter().enumerate().map(|(place, life)| (life.instance, place)).collect();
        Knowledge {
            lives: &history.lives,
            places,
            now,
            window,
            pauses,
            cuts,
            weather,
            met: None,
            pulls,
            disturbances: RefCell::default(),
            answered: RefCell::default(),
        }
    }

    /// Restricts the spread of writes to instances that have met. A new node that finds none of its seeds forms its own cluster, and
    /// exchanges nothing with the other one even though the network works.
    pub fn among(self, met: Meetings) -> Self {
        Knowledge { met: Some(met), ..self }
    }

    /// Returns the instances that must know by now what `source` knew at `at`, and since when.
    pub fn knowers(&self, source: InstanceId, at: Time) -> Knowers {
        if let Some(knowers) = self.answered.borrow().get(&(source, at)) {
            return knowers.clone();
        }
        let knowers = Rc::new(self.spread(source, at));
        self.answered.borrow_mut().insert((source, at), knowers.clone());
        knowers
    }

    /// Whether any live instance must know what `source` knew at `at`.
    pub fn survives(&self, source: InstanceId, at: Time) -> bool {
        self.knowers(source, at).keys().any(|&instance| self.life(instance).is_some_and(|life| life.to.is_none()))
    }

    fn life(&self, instance: InstanceId) -> Option<&Life> {
        self.places.get(&instance).map(|&place| &self.lives[place])
    }

    /// Computes when each instance must know a write, by Dijkstra's algorithm: the instance that learns of it first passes it on first. It
    /// does so through an observed pull, or through an undisturbed window.
    fn spread(&self, source: InstanceId, at: Time) -> BTreeMap<InstanceId, Time> {
        let mut open = BTreeMap::from([(source, at)]);
        let mut known = BTreeMap::new();
        while let Some((&instance, &since)) = open.iter().min_by_key(|&(_, &since)| since) {
            open.remove(&instance);
            known.insert(instance, since);
            for pull in self.pulls.get(&instance).into_iter().flatten().filter(|pull| pull.knew >= since) {
                if !known.contains_key(&pull.to) {
                    let heard = open.entry(pull.to).or_insert(pull.at);
                    *heard = pull.at.min(*heard);
                }
            }

            let Some(sender) = self.life(instance) else { continue };
            // No instance learns of it sooner than one window later.
            let may_learn_sooner = |open: &BTreeMap<_, Time>, life: &Life| {
                !known.contains_key(&life.instance)
                    && open.get(&life.instance).is_none_or(|&heard| heard > since + self.window)
            };
            for receiver in self.lives.iter().filter(|life| life.to.is_none_or(|to| to >= since + self.window)) {
                if may_learn_sooner(&open, receiver)
                    && let Some(heard) = self.heard(sender, receiver, since)
                {
                    let entry = open.entry(receiver.instance).or_insert(heard);
                    *entry = heard.min(*entry);
                }
            }
        }
        known
    }

    /// Returns the end of the first undisturbed window between two instances that begins at `since` or later, or `None` if one of them ends
    /// first.
    fn heard(&self, sender: &Life, receiver: &Life, since: Time) -> Option<Time> {
        let pair = (sender.instance.min(receiver.instance), sender.instance.max(receiver.instance));
        let met = match &self.met {
            Some(meetings) => *meetings.get(&pair)?,
            None => since,
        };
        // A node that is not admitted receives nothing.
        let mut from = since.max(receiver.entered?).max(met);
        let end = sender.to.unwrap_or(self.now).min(receiver.to.unwrap_or(self.now));

        // The spans are ordered by start, so one pass moves the window past each span that overlaps it.
        for span in self.disturbances(sender.node, receiver.node).iter() {
            if span.from > from + self.window || from + self.window > end {
                break;
            }
            if span.to.is_none_or(|to| to >= from) {
                from = span.to?;
            }
        }
        (from + self.window <= end).then(|| from + self.window)
    }

    /// Returns the faults that kept two nodes from communicating, ordered by start.
    fn disturbances(&self, a: NodeIdx, b: NodeIdx) -> Rc<[Span]> {
        let pair = (a.min(b), a.max(b));
        if let Some(spans) = self.disturbances.borrow().get(&pair) {
            return spans.clone();
        }

        let lists = [self.cuts.get(&pair), self.pauses.get(&a), self.pauses.get(&b), Some(&self.weather)];
        let mut spans: Vec<Span> = lists.into_iter().flatten().flatten().copied().collect();
        spans.sort_by_key(|span| span.from);
        let spans: Rc<[Span]> = spans.into();
        self.disturbances.borrow_mut().insert(pair, spans.clone());
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::random::Range;
    use crate::checker::history::LifeEnd;
    use crate::network::{Class, Link};

    const WINDOW: Duration = Duration::from_secs(10);

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn instance(number: usize) -> InstanceId {
        InstanceId::new(number as u64 + 1)
    }

    fn knowledge(history: &History) -> Knowledge<'_> {
        Knowledge::new(history, at(100), WINDOW)
    }

    /// Three nodes, up from the beginning.
    fn history() -> History {
        let mut history = History::default();
        for node in 0..3 {
            let (node, instance) = (NodeIdx(node), instance(node));
            let life = Life { node, instance, from: at(0), told_before: 0, entered: Some(at(0)), to: None, end: None };
            history.lives.push(life);
        }
        history
    }

    fn cut(history: &mut History, a: usize, b: usize, from: u64, to: u64) {
        let kind = FaultKind::Cut(NodeIdx(a), NodeIdx(b), Class::All);
        history.begin_fault(kind, at(from));
        history.end_faults(at(to), |other| other == kind);
    }

    #[test]
    fn a_quiet_window_spreads_a_write_and_its_writer_may_then_go() {
        let mut history = history();
        history.end_life(instance(0), at(15), LifeEnd::Crashed);
        let known = knowledge(&history).knowers(instance(0), at(3));
        assert_eq!(known.values().copied().collect::<Vec<_>>(), [at(3), at(13), at(13)]);
        assert!(knowledge(&history).survives(instance(0), at(3)));
        assert!(!knowledge(&history).survives(instance(0), at(6)), "no window before the crash");
    }

    #[test]
    fn a_write_goes_round_a_cut_and_waits_out_a_pause() {
        let mut history = history();
        cut(&mut history, 2, 0, 0, 90);
        let known = knowledge(&history).knowers(instance(0), at(3));
        assert_eq!(known[&instance(2)], at(23), "through the third node");

        history.begin_fault(FaultKind::Paused(NodeIdx(1)), at(15));
        history.end_faults(at(40), |kind| matches!(kind, FaultKind::Paused(_)));
        let known = knowledge(&history).knowers(instance(0), at(3));
        assert_eq!((known[&instance(1)], known[&instance(2)]), (at(13), at(50)));
    }

    #[test]
    fn a_node_that_is_admitted_late_learns_of_a_write_late() {
        let mut history = history();
        history.lives[1].entered = Some(at(50));
        history.lives[2].entered = None;
        let known = knowledge(&history).knowers(instance(0), at(3));
        assert_eq!(*known, [(instance(0), at(3)), (instance(1), at(60))].into());
    }

    #[test]
    fn a_node_that_never_met_the_writer_learns_of_a_write_through_others() {
        let history = history();
        let met = |pairs: &[(usize, usize, u64)]| {
            let meetings = pairs.iter().map(|&(a, b, when)| ((instance(a), instance(b)), at(when)));
            knowledge(&history).among(meetings.collect()).knowers(instance(0), at(3))
        };
        assert_eq!(*met(&[(1, 2, 0)]), [(instance(0), at(3))].into());
        assert_eq!(
            *met(&[(0, 1, 0), (1, 2, 20)]),
            [(0, 3), (1, 13), (2, 30)].map(|(n, s)| (instance(n), at(s))).into()
        );
    }

    #[test]
    fn a_fault_on_either_node_delays_the_write() {
        let a = NodeIdx(0);
        let b = NodeIdx(1);
        let link = Link { delay: Range::millis(1, 60), ..Link::default() };
        for (kind, expected) in [
            (FaultKind::Cut(a, b, Class::Streams), 17),
            (FaultKind::Cut(b, a, Class::Datagrams), 17),
            (FaultKind::Clogged(b, a), 17),
            (FaultKind::Degraded(a, b), 17),
            (FaultKind::Slow(b), 17),
            (FaultKind::Twin(b, NodeIdx(3)), 77),
            (FaultKind::ClockJump(a), 17),
            (FaultKind::Ghost(b), 17),
            (FaultKind::Loss(0.5), 13),
            (FaultKind::Weather(link.severity()), 13),
            (FaultKind::Weather(Link { burst_loss: 0.9, ..link }.severity()), 17),
        ] {
            let mut history = history();
            history.begin_fault(kind, at(5));
            history.end_faults(at(7), |_| true);
            let heard = knowledge(&history).knowers(instance(0), at(3))[&instance(1)];
            // The route through the third node takes until 23 s at best, too late to matter here.
            assert_eq!(heard, at(expected), "{kind:?}");
        }
    }

    #[test]
    fn a_write_is_lost_if_its_writer_is_cut_off_until_it_crashes() {
        let mut history = history();
        cut(&mut history, 0, 1, 5, 60);
        cut(&mut history, 2, 0, 5, 60);
        history.end_life(instance(0), at(50), LifeEnd::Crashed);
        assert_eq!(knowledge(&history).knowers(instance(0), at(6)).len(), 1);
    }
}
