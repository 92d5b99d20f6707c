//! The requests that wait for a connection, and which of them go together.
//!
//! A renewal that waits behind a large save, or for a lock, can cost a lease. So requests for sessions have a [`Lane`] of their own, and
//! are grouped by the locks that they may wait for. The renewals of one [`Group`] share a transaction, so that many scopes need only one
//! commit. The checks for messages have a lane too, so that they are never in the way of a commit.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;
use tokio::time::Instant;

use super::connections::Busy;
use super::waiter::Waiter;
use crate::proto::store::Answer;
use crate::proto::store::transactions::Result;

/// Session requests wait this long behind a transaction of their group, and then take another connection.
const GATHER_TIME: Duration = Duration::from_millis(200);

/// After a session transaction that took this long, its scopes renew again at once.
const SLOW: Duration = Duration::from_millis(500);

/// The next transaction waits this long for those renewals. If they just missed it, they would wait for two commits.
const LINGER: Duration = Duration::from_millis(20);

/// The most renewals in one statement.
const RENEWALS_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Sessions,
    Data,
    Checks,
}

/// Requests that the same things can hold up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    /// Renewals that wait only for the row of their session.
    Plain,
    /// The other session requests, which may wait for the counter.
    Counter,
    Data,
    Checks,
}

pub(super) const CLASSES: [Class; 4] = [Class::Plain, Class::Counter, Class::Data, Class::Checks];

impl Class {
    pub(super) fn lane(self) -> Lane {
        match self {
            Class::Plain | Class::Counter => Lane::Sessions,
            Class::Data => Lane::Data,
            Class::Checks => Lane::Checks,
        }
    }
}

/// Requests that wait in line, in the order of priority.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// Renewals share a transaction. A repeat may wait for the row lock of its session's earlier renewal, so it must not join the others.
    Renewals {
        class: Class,
        is_repeat: bool,
    },
    OpenOrClose,
    Data,
    Checks,
}

impl Group {
    pub(super) fn class(self) -> Class {
        match self {
            Group::Renewals { class, .. } => class,
            Group::OpenOrClose => Class::Counter,
            Group::Data => Class::Data,
            Group::Checks => Class::Checks,
        }
    }

    /// Whether this is the group that keeps healthy leases alive, and that nothing else can hold up.
    pub(super) fn is_routine(self) -> bool {
        self == Group::Renewals { class: Class::Plain, is_repeat: false }
    }

    fn of_session_request(waiter: &Waiter, busy: &[Busy]) -> Group {
        let Some(renewal) = waiter.payload.renewal() else { return Group::OpenOrClose };
        let class = if renewal.acquire.is_empty() { Class::Plain } else { Class::Counter };
        Group::Renewals { class, is_repeat: busy.iter().any(|busy| busy.renews(renewal.session)) }
    }
}

pub(super) struct Queues {
    sessions: VecDeque<Waiter>,
    data: VecDeque<Waiter>,
    checks: VecDeque<Waiter>,
    linger_until: Instant,
}

impl Queues {
    pub(super) fn new(now: Instant) -> Queues {
        Queues { sessions: VecDeque::new(), data: VecDeque::new(), checks: VecDeque::new(), linger_until: now }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty() && self.data.is_empty() && self.checks.is_empty()
    }

    fn queue_of(&mut self, waiter: &Waiter) -> &mut VecDeque<Waiter> {
        let operation = &waiter.payload.operation;
        if operation.is_for_session() {
            &mut self.sessions
        } else if operation.is_check() {
            &mut self.checks
        } else {
            &mut self.data
        }
    }

    pub(super) fn push(&mut self, waiter: Waiter) {
        self.queue_of(&waiter).push_back(waiter);
    }

    pub(super) fn push_front(&mut self, waiter: Waiter) {
        self.queue_of(&waiter).push_front(waiter);
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(&mut Waiter, Class) -> bool) {
        self.sessions.retain_mut(|waiter| {
            let class = Group::of_session_request(waiter, &[]).class();
            keep(waiter, class)
        });
        self.data.retain_mut(|waiter| keep(waiter, Class::Data));
        self.checks.retain_mut(|waiter| keep(waiter, Class::Checks));
    }

    /// Ends the requests for which `is_due` holds with this result.
    pub(super) fn finish_where(&mut self, result: &Result<Answer>, is_due: impl Fn(&Waiter, Class) -> bool) {
        self.retain(|waiter, class| {
            let ends = is_due(waiter, class);
            if ends {
                waiter.finish(result.clone());
            }
            !ends
        });
    }

    /// Notes how long a session transaction took.
    pub(super) fn linger_after(&mut self, duration: Duration, now: Instant) {
        if duration >= SLOW {
            self.linger_until = now + LINGER;
        }
    }

    pub(super) fn lingers_until(&self, now: Instant) -> Option<Instant> {
        (self.linger_until > now).then_some(self.linger_until)
    }

    /// Returns the groups of a lane that should go out now, the most urgent first.
    pub(super) fn ready(&self, lane: Lane, busy: &[Busy], now: Instant) -> SmallVec<Group, 5> {
        let mut groups = SmallVec::new();
        if lane == Lane::Data {
            if !self.data.is_empty() {
                groups.push(Group::Data);
            }
        } else if lane == Lane::Checks {
            if !self.checks.is_empty() {
                groups.push(Group::Checks);
            }
        } else if self.lingers_until(now).is_none() {
            for group in self.sessions.iter().map(|waiter| Group::of_session_request(waiter, busy)) {
                // While a transaction of this group is under way, further requests gather for the next one.
                let gathers = busy.iter().any(|busy| busy.group() == Some(group) && now < busy.began + GATHER_TIME);
                if !gathers && !groups.contains(&group) {
                    groups.push(group);
                }
            }
            groups.sort_unstable();
        }
        groups
    }

    /// Removes the requests of a group's next transaction.
    pub(super) fn take(&mut self, group: Group, busy: &[Busy]) -> Vec<Waiter> {
        let count_max = match group {
            Group::Data => return Vec::from_iter(self.data.pop_front()),
            Group::Checks => return Vec::from_iter(self.checks.pop_front()),
            Group::OpenOrClose => 1,
            Group::Renewals { .. } => RENEWALS_MAX,
        };

        let mut taken = Vec::new();
        for waiter in std::mem::take(&mut self.sessions) {
            if taken.len() < count_max && Group::of_session_request(&waiter, busy) == group {
                taken.push(waiter);
            } else {
                self.sessions.push_back(waiter);
            }
        }
        // All transactions lock sessions in this order, so they can't deadlock.
        taken.sort_by_key(|waiter| waiter.payload.renewal().map(|renewal| (renewal.session, renewal.number)));
        taken
    }
}
