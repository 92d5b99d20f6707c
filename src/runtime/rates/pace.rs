//! Decides how many attempts of one type of task may line up for the permits of a shared rate.
//!
//! An attempt gets a turn, is committed as open, and takes its permit last, so that a stall of the store does not end in a burst. It holds
//! a slot from its turn on, which should be only shortly before the permit. While permits come often, as many attempts line up as are
//! needed to cover a commit. While they are rare or held, none does. A *probe* then waits without a slot, and its permit goes to the
//! attempt that follows, unless it expires during that one's commit. If they do expire, one attempt lines up in place of a probe.

use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use super::pool::{Claim, Pool};
use crate::proto::Time;
use crate::runtime::actor_tasks::{NodeLimits, Pacing};
use crate::runtime::rpc::Sleep;
use crate::runtime::sync::{erased, lock};

/// Attempts line up if permits come at least this often.
const GAP_MAX: Duration = Duration::from_secs(1);
/// An attempt gives its turn back if no permit has come for this long, or for three usual gaps.
const PATIENCE_MIN: Duration = Duration::from_secs(2);
/// How often a waiting attempt checks whether it may still begin.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The most time that attempts line up ahead. It covers a store that takes a second for each statement.
const LEAD_MAX: Duration = Duration::from_millis(2_500);
/// The least, which covers a round trip to the keeper and late timers.
const LEAD_MIN: Duration = Duration::from_millis(60);
/// How many attempts go without a probe after the permit of one has expired. So probes waste at most 3 % of the permits.
const UNPROBED_ATTEMPTS: u32 = 32;

/// The use of a shared rate by one type of task on this node.
pub(crate) struct Pace {
    pub(crate) rate_name: &'static str,
    /// It is set before the scope is joined.
    pool: OnceLock<Arc<Pool>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The average time from one permit to the next, while attempts wait for them.
    gap: Duration,
    last_permit: Time,
    /// About the shortest time that recent attempts have taken from their turn to their commit.
    commit_delay: Duration,
    /// When the first attempt began to wait that has done so in vain since the last permit.
    stalled_since: Option<Time>,
    /// How many more attempts go without a probe, because the permit of one has expired.
    unprobed: u32,
    is_probing: bool,
    /// When an attempt has last got a turn, or has waited for its permit.
    last_progress: Time,
    has_timer: bool,
    /// When the permit of the last probe expires, until an attempt has asked for it.
    spare: Option<Time>,
}

impl State {
    fn note_permit(&mut self, waiting_since: Time, now: Time) {
        // The wait of an attempt that has given up is part of the gap. The next one would otherwise give up as early.
        let waiting_since = self.stalled_since.take().unwrap_or(waiting_since);
        let gap = now.since(waiting_since.max(self.last_permit));
        // A hold is one long gap, and says nothing about those that follow.
        self.gap = if self.gap > GAP_MAX || gap > GAP_MAX { gap } else { (self.gap * 7 + gap) / 8 };
        self.last_permit = now;
        self.unprobed = self.unprobed.saturating_sub(1);
    }

    fn is_stalled(&self) -> bool {
        self.stalled_since.is_some()
    }

    /// Whether the permit of a probe is likely to expire before an attempt is committed.
    fn would_probe_waste(&self, pool: &Pool) -> bool {
        self.unprobed > 0 || self.commit_delay > pool.limit.lateness_max()
    }
}

/// An attempt's wish for a permit. It is made ahead of the wait, so that the node asks for the permits of all attempts that line up.
pub(crate) struct PacedAttempt<'a> {
    pace: &'a Pace,
    pool: &'a Pool,
    claim: Option<Claim>,
    /// When the probe's permit expires, if this attempt has got it.
    spare: Option<Time>,
}

impl Pace {
    pub(crate) fn new(rate_name: &'static str) -> Arc<Self> {
        Arc::new(Pace { rate_name, pool: OnceLock::new(), state: Mutex::default() })
    }

    pub(crate) fn bind(&self, pool: Arc<Pool>) {
        _ = self.pool.set(pool);
    }

    /// Notes how long an attempt has taken from its turn to its commit. The estimate falls at once, and grows only slowly.
    pub(crate) fn note_commit_delay(&self, delay: Duration) {
        let state = &mut *lock(&self.state);
        let grown = state.commit_delay * 5 / 4 + Duration::from_millis(1);
        state.commit_delay = if state.commit_delay.is_zero() { delay } else { delay.min(grown) };
    }

    /// Lines a committed attempt up.
    pub(crate) fn line_up(&self) -> Option<PacedAttempt<'_>> {
        let pool = self.pool.get()?;
        let spare = lock(&self.state).spare.take();
        let claim = if spare.is_some() { None } else { Some(pool.claim()) };
        Some(PacedAttempt { pace: self, pool, claim, spare })
    }

    async fn probe(self: Arc<Self>, pool: Arc<Pool>, limits: Weak<NodeLimits>) {
        let since = pool.now();
        // After an error the node is leaving, and stays without turns.
        let Ok(expiry) = pool.claim().permit().await else { return };
        {
            let state = &mut *lock(&self.state);
            state.note_permit(since, pool.now());
            state.spare = Some(expiry);
            state.is_probing = false;
        }
        if let Some(limits) = limits.upgrade() {
            limits.grant_again();
        }
    }
}

impl Pacing for Pace {
    fn has_room(self: Arc<Self>, lined_up: usize, limits: &Arc<NodeLimits>) -> bool {
        let Some(pool) = self.pool.get() else { return false };
        let state = &mut *lock(&self.state);
        // Attempts that don't get as far as their wait, because their actors are slow to start or to commit, must not hold up all others.
        let are_stuck = pool.now().since(state.last_progress) >= LEAD_MAX;
        let has_room = self.has_room_beside(if are_stuck { 0 } else { lined_up }, state, pool, limits);
        if has_room {
            state.last_progress = pool.now();
        } else if lined_up > 0
            && !state.has_timer
            && let Ok(dispatcher) = pool.dispatcher()
        {
            state.has_timer = true;
            let timer = dispatcher.timers.sleep(LEAD_MAX);
            dispatcher.user.spawn(erased(self.clone().look_again(timer, Arc::downgrade(limits))));
        }
        has_room
    }
}

impl Pace {
    async fn look_again(self: Arc<Self>, timer: Sleep, limits: Weak<NodeLimits>) {
        timer.await;
        lock(&self.state).has_timer = false;
        if let Some(limits) = limits.upgrade() {
            limits.grant_again();
        }
    }

    fn has_room_beside(
        self: &Arc<Self>,
        lined_up: usize,
        state: &mut State,
        pool: &Arc<Pool>,
        limits: &Arc<NodeLimits>,
    ) -> bool {
        let gap = state.gap.max(pool.limit.interval);
        if gap <= GAP_MAX && !state.is_stalled() {
            // An attempt may have to wait for the commit that is under way, and then for its own.
            let lead = (state.commit_delay * 5 / 2 + LEAD_MIN).min(LEAD_MAX);
            return lined_up as u128 <= lead.as_nanos() / gap.as_nanos();
        }
        if lined_up > 0 {
            return false;
        }

        let has_spare = state.spare.is_some_and(|expiry| pool.is_valid(expiry));
        if has_spare || state.would_probe_waste(pool) && !state.is_stalled() {
            return true;
        }
        if !state.is_probing
            && let Ok(dispatcher) = pool.dispatcher()
        {
            state.is_probing = true;
            dispatcher.user.spawn(erased(self.clone().probe(pool.clone(), Arc::downgrade(limits))));
        }
        false
    }

    async fn until_given_up(&self, pool: &Pool, since: Time, may_begin: &(dyn Fn() -> bool + Sync)) {
        while let Ok(dispatcher) = pool.dispatcher()
            && may_begin()
        {
            if self.has_stalled(pool, since) {
                return;
            }
            dispatcher.timers.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Whether an attempt that has waited since this time should give up. All that have lined up behind it then do so too.
    fn has_stalled(&self, pool: &Pool, since: Time) -> bool {
        let state = &mut *lock(&self.state);
        state.last_progress = pool.now();
        let mut patience = (state.gap.max(pool.limit.interval) * 3).max(PATIENCE_MIN);
        if state.would_probe_waste(pool) {
            patience = patience.max(pool.round().saturating_mul(2));
        }
        if pool.now().since(since.max(state.last_permit)) > patience {
            state.stalled_since.get_or_insert(since);
        }
        state.is_stalled()
    }
}

impl PacedAttempt<'_> {
    /// Waits for the permit. Returns `false` if that takes too long, or the attempt may no longer begin.
    pub(crate) async fn permit(self, may_begin: &(dyn Fn() -> bool + Sync)) -> bool {
        let PacedAttempt { pace, pool, claim, spare } = self;
        let since = pool.now();
        if spare.is_some_and(|expiry| pool.is_valid(expiry)) {
            return true;
        }
        if spare.is_some_and(|expiry| expiry < since) {
            lock(&pace.state).unprobed = UNPROBED_ATTEMPTS;
        }
        let Some(claim) = claim.or_else(|| pace.pool.get().map(Pool::claim)) else { return false };
        let has_permit = tokio::select! {
            biased;
            permit = claim.permit() => permit.is_ok(),
            () = pace.until_given_up(pool, since, may_begin) => return false,
        };
        let state = &mut *lock(&pace.state);
        if has_permit {
            state.note_permit(since, pool.now());
        } else {
            state.stalled_since.get_or_insert(since);
        }
        has_permit
    }
}
