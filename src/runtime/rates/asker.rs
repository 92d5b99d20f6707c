//! Asks the keeper of a rate for the permits that a node lacks.
//!
//! A node has one asker at most, which never gives a call up. The keeper would not notice that, and would grant permits to requests that
//! nobody waits for.

use std::sync::Arc;
use std::time::Duration;

use super::keeper::{self, Ask, Grant, KEPT_MAX, PERMITS_MAX};
use super::pool::Pool;
use crate::error::{CallError, RateError, Unavailable};
use crate::proto::Time;
use crate::runtime::rpc::{Access, Dispatcher};

/// The timeout of a call, beyond the time for which the keeper may keep it.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait after a call has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The task that refills a pool, until no permit is lacking.
pub(super) struct Asker {
    pool: Arc<Pool>,
    has_ended: bool,
}

impl Asker {
    pub(super) fn new(pool: Arc<Pool>) -> Self {
        Asker { pool, has_ended: false }
    }

    pub(super) async fn run(mut self) {
        let Ok(dispatcher) = self.pool.dispatcher() else { return };
        let mut lacking_since = dispatcher.clock.now();
        while let Some(count) = self.next_count() {
            let sent = dispatcher.clock.now();
            match ask(&self.pool, &dispatcher, count, sent.since(lacking_since)).await {
                Ok(grant) if grant.delays.is_empty() => {}
                Ok(grant) => {
                    lacking_since = dispatcher.clock.now();
                    self.accept(grant, sent, lacking_since);
                }
                Err(_) if dispatcher.is_loop_gone() => return self.fail(Unavailable::NodeGone),
                Err(_) if self.pool.is_deserted() => return self.fail(Unavailable::Leaving),
                Err(_) => dispatcher.timers.sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// Returns how many permits are lacking, or ends the asker. Both happen under one lock, so that a new claim is never left without an
    /// asker.
    fn next_count(&mut self) -> Option<usize> {
        let lack = self.pool.state.update(|state| {
            state.has_asker = state.lack() > 0;
            state.lack()
        });
        self.has_ended = lack == 0;
        (lack > 0).then_some(lack.min(PERMITS_MAX))
    }

    /// Adds the permits of a grant to the pool, unless the grant is late. Its permits would then be due together with those of later
    /// grants.
    fn accept(&self, grant: Grant, sent: Time, now: Time) {
        let round_trip = now.since(sent).saturating_sub(grant.kept);
        self.pool.state.update(|state| {
            let usual = state.round_trip;
            let excess = round_trip.saturating_sub(usual);
            // The usual round trip falls at once and grows slowly, so one stall does not excuse the next. A keeper that has moved far away
            // is accepted soon.
            state.round_trip = round_trip.min(usual + excess / 2).min(CALL_TIMEOUT);
            if excess > self.pool.limit.lateness_max() {
                return;
            }
            for delay in grant.delays.into_iter().take(PERMITS_MAX) {
                state.add_permit(now + Duration::from_micros(delay.into()));
            }
        });
    }

    fn fail(&mut self, why: Unavailable) {
        self.has_ended = true;
        self.pool.state.update(|state| {
            state.has_asker = false;
            state.end = Some(why);
        });
    }
}

impl Drop for Asker {
    /// An asker is dropped early only with the runtime of the node's children, without which the node leaves.
    fn drop(&mut self) {
        if !self.has_ended {
            self.fail(Unavailable::NodeGone);
        }
    }
}

async fn ask(pool: &Pool, dispatcher: &Arc<Dispatcher>, count: usize, waited: Duration) -> Result<Grant, CallError> {
    let child = Access::of_node(dispatcher, pool.scope()).on_demand(keeper::spec());
    let (held_until, keeper) = pool.state.read(|state| (state.held_until, state.keeper));
    let ask = Ask { count: count as u32, waited, hold: held_until.since(dispatcher.clock.now()), keeper };
    let kept_max = if count == 0 { Duration::ZERO } else { KEPT_MAX };
    let grant = child.call(ask).within(kept_max + CALL_TIMEOUT).await?;
    pool.state.update_quietly(|state| state.keeper = grant.keeper);
    Ok(grant)
}

/// Starts the keeper, unless it runs. If that fails, the first claim does it.
pub(super) async fn start_keeper(pool: Arc<Pool>) {
    if let Ok(dispatcher) = pool.dispatcher() {
        _ = ask(&pool, &dispatcher, 0, Duration::ZERO).await;
    }
}

/// Tells the keeper of this node's hold. It tries twice, because the first call may have gone to a keeper that has crashed.
pub(super) async fn pass_hold_on(pool: &Pool) -> Result<(), RateError> {
    let dispatcher = pool.dispatcher()?;
    if ask(pool, &dispatcher, 0, Duration::ZERO).await.is_ok() {
        return Ok(());
    }
    ask(pool, &dispatcher, 0, Duration::ZERO).await.map_err(RateError::HoldUnconfirmed)?;
    Ok(())
}
