//! The permits of one rate that a node has been granted, and those who wait for them.
//!
//! A permit is a time. It belongs to no waiter until it is due, so a waiter that gives up wastes none that another could use. The waiter
//! itself checks that it is not late, so the permits of a stall expire and do not follow it as a burst.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::watch;

use super::asker;
use super::holds::Holds;
use super::limit::{RateLimit, TIME_MAX};
use crate::admin::RateStatus;
use crate::base::ordered::OrdMap;
use crate::error::{RateError, Unavailable};
use crate::proto::{InstanceId, ScopeId, Time};
use crate::runtime::observe::series::{
    RATE_BLOCKED, RATE_HOLD, RATE_PERMITS, RATE_WAIT, RATE_WAIT_MAX, RATE_WAITING, Series,
};
use crate::runtime::rpc::Dispatcher;
use crate::runtime::sync::{Watched, erased};
use crate::spec::RATE_SCOPE_PREFIX;
use crate::status::MemberInfo;

/// One rate on one node.
pub(crate) struct Pool {
    pub(crate) name: Arc<str>,
    /// What this node has declared.
    pub(crate) limit: RateLimit,
    pub(super) node: InstanceId,
    /// Weak, because the dispatcher owns the limits of tasks, which own the pool.
    dispatcher: Weak<Dispatcher>,
    /// The nodes that declare the rate. The cell is set when this node has joined them.
    members: OnceLock<watch::Receiver<Vec<MemberInfo>>>,
    pub(super) state: Watched<State>,
    /// Only its holder waits for the next permit, so permits go to the waiters in order.
    gate: tokio::sync::Mutex<()>,
    /// Is held from reading the node's hold until the request with it is queued, so that the keeper gets the changes in order.
    pub(super) sending: Mutex<()>,
}

#[derive(Default)]
pub(super) struct State {
    /// When each claim was made, by its number.
    claims: OrdMap<u64, Time>,
    claims_made: u64,
    /// When the granted permits are due, the earliest first.
    permits: VecDeque<Time>,
    pub(super) holds: Holds,
    /// Whether a task repeats this node's hold.
    pub(super) repeats_hold: bool,
    /// The scopes that declare the rate on this node.
    scopes: Vec<ScopeId>,
    /// Whether this node's requests start a keeper if they find none.
    pub(super) may_start_keeper: bool,
    /// Since when the node has asked without getting a permit. It outlasts the waiters, or a node whose waiters have a short timeout would
    /// never get its turn.
    pub(super) lacking_since: Option<Time>,
    pub(super) has_asker: bool,
    /// The run of the keeper that has last answered.
    pub(super) keeper: u64,
    /// How long a call to the keeper usually takes on its way.
    pub(super) round_trip: Duration,
    /// Why no permit will come any more.
    pub(super) end: Option<Unavailable>,
    taken: u64,
    waited: Duration,
}

impl State {
    /// Returns how many claims have no permit in prospect.
    pub(super) fn lack(&self) -> usize {
        self.claims.len().saturating_sub(self.permits.len())
    }

    fn longest_wait(&self, now: Time) -> Duration {
        self.claims.values().next().map_or(Duration::ZERO, |since| now.since(*since))
    }

    fn observe_holds(&mut self, now: Time) {
        self.holds.observe(now, !self.claims.is_empty());
    }

    pub(super) fn add_permit(&mut self, due: Time) {
        if due >= self.holds.own {
            self.permits.push_back(due);
        }
    }
}

/// The wish for one permit. The node asks the keeper for as many as it has claims.
pub(super) struct Claim {
    pool: Arc<Pool>,
    number: u64,
}

/// What a waiter does next.
enum Step {
    /// It has a permit, which expires at this time.
    Use(Time),
    Sleep(Duration),
    AwaitGrant,
    Fail(Unavailable),
}

impl Pool {
    pub(crate) fn new(dispatcher: &Arc<Dispatcher>, node: InstanceId, name: Arc<str>, limit: RateLimit) -> Arc<Self> {
        Arc::new(Pool {
            name,
            limit,
            node,
            dispatcher: Arc::downgrade(dispatcher),
            members: OnceLock::new(),
            state: Watched::default(),
            gate: tokio::sync::Mutex::new(()),
            sending: Mutex::new(()),
        })
    }

    pub(crate) fn scope_name(&self) -> String {
        format!("{RATE_SCOPE_PREFIX}{}", self.name)
    }

    pub(crate) fn scope(&self) -> ScopeId {
        ScopeId::of(&self.scope_name())
    }

    pub(super) fn dispatcher(&self) -> Result<Arc<Dispatcher>, Unavailable> {
        self.dispatcher.upgrade().ok_or(Unavailable::NodeGone)
    }

    pub(super) fn now(&self) -> Time {
        self.dispatcher().map_or(Time::ZERO, |dispatcher| dispatcher.clock.now())
    }

    /// Notes that this node has joined the scope of the rate.
    pub(crate) fn note_joined(&self, members: watch::Receiver<Vec<MemberInfo>>) {
        _ = self.members.set(members);
    }

    pub(crate) fn note_declared_in(&self, scope: ScopeId) {
        if !self.is_declared_in(scope) {
            self.state.update_quietly(|state| state.scopes.push(scope));
        }
    }

    pub(super) fn is_declared_in(&self, scope: ScopeId) -> bool {
        self.state.read(|state| state.scopes.contains(&scope))
    }

    pub(super) fn allow_keeper(&self) {
        self.state.update(|state| state.may_start_keeper = true);
    }

    /// Returns how long a node may wait for its turn if all members want permits.
    pub(super) fn round(&self) -> Duration {
        let count = self.members.get().map_or(1, |members| members.borrow().len());
        self.lowest_limit().interval.saturating_mul(count as u32)
    }

    pub(super) fn lowest_limit(&self) -> RateLimit {
        self.members.get().map_or(self.limit, |members| self.limit.lowest_with(&members.borrow()))
    }

    /// Whether all nodes that could run the keeper are leaving, or this one has left.
    pub(super) fn is_deserted(&self) -> bool {
        let is_leaving = |member: &MemberInfo| member.left || member.draining && !member.drained;
        self.members.get().is_some_and(|members| members.borrow().iter().all(is_leaving))
    }

    /// Whether a permit that expires at this time may be used now.
    pub(super) fn is_valid(&self, expiry: Time) -> bool {
        let now = self.now();
        expiry >= now && self.state.read(|state| state.holds.own <= now)
    }

    /// Holds the rate on this node, and drops the permits that are due meanwhile.
    pub(super) fn hold(self: &Arc<Self>, time: Duration) {
        let until = self.now() + time.min(TIME_MAX);
        self.update_holds(|holds, _| holds.own = holds.own.max(until));
        self.state.update(|state| state.permits.retain(|due| *due >= until));
        self.repeat_hold();
    }

    /// Keeps telling the keeper of the hold that this node knows of, until the hold ends.
    pub(super) fn repeat_hold(self: &Arc<Self>) {
        let was_repeated = self.state.update_quietly(|state| std::mem::replace(&mut state.repeats_hold, true));
        if !was_repeated && let Ok(dispatcher) = self.dispatcher() {
            dispatcher.user.spawn(erased(asker::repeat_hold(self.clone())));
        }
    }

    pub(super) fn update_holds(&self, change: impl FnOnce(&mut Holds, Time)) {
        let now = self.now();
        self.state.update_quietly(|state| {
            // An earlier hold may have ended unnoticed, and its waiters must not count for this one.
            state.observe_holds(now);
            change(&mut state.holds, now);
            state.observe_holds(now);
        });
    }

    pub(super) fn status(&self) -> RateStatus {
        let now = self.now();
        let RateLimit { interval, burst } = self.lowest_limit();
        self.state.update_quietly(|state| {
            state.observe_holds(now);
            RateStatus {
                name: self.name.clone(),
                interval,
                burst,
                waiting: state.claims.len(),
                hold: Some(state.holds.left(now)).filter(|left| !left.is_zero()),
                blocked_for: state.holds.blocked_for(),
            }
        })
    }

    pub(super) fn series(&self) -> [Series; 6] {
        let now = self.now();
        let labels = [&*self.name];
        self.state.update_quietly(|state| {
            state.observe_holds(now);
            [
                RATE_HOLD.series(&labels, state.holds.left(now).as_secs_f64()),
                RATE_BLOCKED.series(&labels, state.holds.blocked_for().as_secs_f64()),
                RATE_WAITING.series(&labels, state.claims.len() as f64),
                RATE_WAIT_MAX.series(&labels, state.longest_wait(now).as_secs_f64()),
                RATE_PERMITS.series(&labels, state.taken as f64),
                RATE_WAIT.series(&labels, state.waited.as_secs_f64()),
            ]
        })
    }

    pub(super) fn claim(self: &Arc<Self>) -> Claim {
        let now = self.now();
        let number = self.state.update_quietly(|state| {
            state.claims_made += 1;
            state.claims.insert(state.claims_made, now);
            state.observe_holds(now);
            state.claims_made
        });
        self.ask_if_needed();
        Claim { pool: self.clone(), number }
    }

    /// Spawns the asker, if permits are lacking and none is running.
    fn ask_if_needed(self: &Arc<Self>) {
        let is_needed = self.state.update_quietly(|state| {
            let is_needed = state.lack() > 0 && !state.has_asker && state.end.is_none();
            state.has_asker |= is_needed;
            is_needed
        });
        if is_needed && let Ok(dispatcher) = self.dispatcher() {
            let asker = asker::Asker::new(self.clone());
            dispatcher.user.spawn(erased(asker.run()));
        }
    }
}

impl Claim {
    /// Waits for the permit, and returns when it expires. A wait that is dropped has used none.
    pub(super) async fn permit(&self) -> Result<Time, RateError> {
        let pool = &self.pool;
        let dispatcher = pool.dispatcher()?;
        let _gate = pool.gate.lock().await;
        loop {
            let now = dispatcher.clock.now();
            let step = pool.state.update_quietly(|state| self.next_step(state, now));
            // Permits may have expired, or have been dropped for a hold.
            pool.ask_if_needed();
            match step {
                Step::Use(expiry) => return Ok(expiry),
                Step::Sleep(left) => dispatcher.timers.sleep_towards(&dispatcher.clock, left).await,
                Step::AwaitGrant => pool.state.wait_for(|state| !state.permits.is_empty() || !state.has_asker).await,
                Step::Fail(why) => return Err(why.into()),
            }
        }
    }

    fn next_step(&self, state: &mut State, now: Time) -> Step {
        let lateness_max = self.pool.limit.lateness_max();
        while state.permits.pop_front_if(|due| *due + lateness_max < now).is_some() {}
        let Some(&due) = state.permits.front() else { return state.end.map_or(Step::AwaitGrant, Step::Fail) };
        if due > now {
            return Step::Sleep(due.since(now));
        }
        state.permits.pop_front();
        state.taken += 1;
        if let Some(since) = state.claims.remove(&self.number) {
            state.waited += now.since(since);
        }
        Step::Use(due + lateness_max)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let now = self.pool.now();
        let was_last = self.pool.state.update_quietly(|state| {
            state.observe_holds(now);
            let has_given_up = state.claims.remove(&self.number).is_some();
            has_given_up && state.lack() == 0
        });
        if was_last {
            // Wakes the asker, which withdraws its request.
            self.pool.state.update(|_| ());
        }
    }
}
