//! The on-demand children that wait on this node for room or for a start slot, with the deadlines of their callers.
//!
//! Both queues serve the child that has waited longest. Under overload its caller has just given up, so every start would be wasted. Each
//! kind therefore has an [`Overload`] of its own, which says what children are not worth starting. The runner removes those.

use std::time::Duration;

use crate::base::instance_set::InstanceSet;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::overload::{Overload, Stay};
use crate::proto::Time;
use crate::proto::crdt::ChildKey;
use crate::spec::Kind;

/// How long a kind counts as overloaded for operators, after its last refusal.
const NAMED_FOR: Duration = Duration::from_secs(30);

/// The calls that wait for a child, all of which may be refused.
#[derive(Clone, Debug)]
pub(crate) struct Callers {
    /// The latest of their deadlines.
    pub(crate) until: Time,
    pub(crate) nodes: InstanceSet,
}

#[derive(Debug)]
struct WaitingChild {
    kind: Kind,
    since: Time,
    /// Its place in the order of arrival.
    number: u64,
    callers: Callers,
}

impl WaitingChild {
    fn expires_at(&self) -> Time {
        Stay { since: self.since, until: self.callers.until }.withdrawn_at()
    }

    /// Half of the timeout is left for the start and the request, whose durations are not known here.
    fn stay(&self) -> Stay {
        Stay { since: self.since, until: self.since + self.callers.until.since(self.since) / 2 }
    }
}

/// The waiting children of one kind.
#[derive(Debug, Default)]
struct Queue {
    order: OrdMap<u64, ChildKey>,
    overload: Option<Box<Overload>>,
    /// When a child was last refused.
    refused: Option<Time>,
}

/// The waiting children of all kinds. It is empty while first calls find room and slots.
#[derive(Debug, Default)]
pub(crate) struct FirstCalls {
    children: OrdMap<ChildKey, WaitingChild>,
    queues: OrdMap<Kind, Queue>,
    /// When the callers of each child give up, unless they have.
    expiries: OrdSet<(Time, ChildKey)>,
    arrivals: u64,
    pub(crate) has_timer: bool,
    /// Whether the user has turned shedding off. No child is tracked then.
    pub(crate) refuses_none: bool,
}

impl FirstCalls {
    pub(crate) fn is_empty(&self) -> bool {
        self.children.is_empty()
    }

    pub(crate) fn contains(&self, key: &ChildKey) -> bool {
        self.children.contains_key(key)
    }

    /// Adds a child that has to wait, or updates its callers.
    pub(super) fn insert(&mut self, now: Time, key: &ChildKey, kind: &Kind, callers: Callers) {
        if self.refuses_none {
            return;
        }
        if let Some(child) = self.children.get_mut(key) {
            if callers.until > child.callers.until && callers.until > now {
                self.expiries.remove(&(child.expires_at(), key.clone()));
                child.callers.until = callers.until;
                self.expiries.insert((child.expires_at(), key.clone()));
            }
            child.callers.nodes.extend(callers.nodes.iter());
            return;
        }

        let queue = self.queues.entry(kind.clone()).or_default();
        queue.overload.take_if(|overload| overload.is_over(now, queue.order.is_empty()));
        if let Some(overload) = &mut queue.overload {
            overload.note_arrival(now, queue.order.is_empty());
        }
        self.arrivals += 1;
        queue.order.insert(self.arrivals, key.clone());
        let child = WaitingChild { kind: kind.clone(), since: now, number: self.arrivals, callers };
        self.expiries.insert((child.expires_at(), key.clone()));
        self.children.insert(key.clone(), child);
    }

    fn take(&mut self, key: &ChildKey) -> Option<(WaitingChild, &mut Queue)> {
        let child = self.children.remove(key)?;
        self.expiries.remove(&(child.expires_at(), key.clone()));
        let queue = self.queues.get_mut(&child.kind)?;
        queue.order.remove(&child.number);
        Some((child, queue))
    }

    /// Removes a child that may not be refused any more, or will not start here.
    pub(crate) fn forget(&mut self, key: &ChildKey) {
        self.take(key);
    }

    /// Removes a child that has got its turn.
    pub(super) fn note_started(&mut self, now: Time, key: &ChildKey) {
        if let Some((_, queue)) = self.take(key)
            && let Some(overload) = &mut queue.overload
        {
            overload.note_served(now, true);
        }
    }

    /// Removes a child that is refused. Returns the nodes of its callers.
    pub(crate) fn note_refused(&mut self, now: Time, key: &ChildKey) -> InstanceSet {
        let Some((child, queue)) = self.take(key) else { return InstanceSet::default() };
        queue.refused = Some(now);
        if let Some(overload) = &mut queue.overload {
            overload.note_refused(now, child.stay());
        }
        child.callers.nodes
    }

    /// Counts the children whose callers have given up. They keep their place while there is no overload, because a caller may try again.
    pub(crate) fn expire(&mut self, now: Time) {
        while self.expiries.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.expiries.pop_first()
        {
            let Some(child) = self.children.get(&key) else { continue };
            let Some(queue) = self.queues.get_mut(&child.kind) else { continue };
            queue.overload.take_if(|overload| overload.is_over(now, false));
            queue.overload.get_or_insert_with(|| Box::new(Overload::new(now))).note_expired(now, child.stay());
        }
    }

    /// Returns the children that could not start in time. It visits only those of overloaded kinds.
    pub(crate) fn excess(&mut self, now: Time) -> Vec<ChildKey> {
        let mut excess = Vec::new();
        for queue in self.queues.values_mut() {
            queue.overload.take_if(|overload| overload.is_over(now, false));
            let Some(overload) = queue.overload.as_ref().filter(|overload| overload.is_on()) else { continue };
            let mut ahead = 0;
            for key in queue.order.values() {
                if overload.admits(now, self.children[key].stay(), ahead) {
                    ahead += 1;
                } else {
                    excess.push(key.clone());
                }
            }
        }
        excess
    }

    /// Returns the kinds of which children have been refused lately.
    pub(crate) fn overloaded_kinds(&self, now: Time) -> impl Iterator<Item = &Kind> {
        let is_recent = move |queue: &Queue| queue.refused.is_some_and(|at| now.since(at) < NAMED_FOR);
        self.queues.iter().filter(move |(_, queue)| is_recent(queue)).map(|(kind, _)| kind)
    }
}
