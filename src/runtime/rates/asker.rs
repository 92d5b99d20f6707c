//! Asks the keeper of a rate for the permits that a node lacks.
//!
//! A node has one asker at most. When nobody waits any more, it withdraws its request with a second one and still awaits the answer, so a
//! grant that is already on its way can serve the next waiter.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use super::keeper::{self, Ask, Grant, KEPT_MAX, PERMITS_MAX};
use super::limit::TIME_MAX;
use super::pool::Pool;
use crate::error::{CallError, InDoubt, RateError, Unavailable};
use crate::proto::Time;
use crate::runtime::rpc::{Access, Dispatcher};
use crate::runtime::sync::lock;

/// The timeout of a call, beyond the time for which the keeper may keep it.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait after a call has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often a node looks for the keeper while it may not start one, or waits for an answer.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node repeats its hold.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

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
        while let Some(count) = self.next_count() {
            let sent = dispatcher.clock.now();
            let request = self.pool.state.update_quietly(|state| {
                let lacking_since = *state.lacking_since.get_or_insert(sent);
                Ask { count: count as u32, waited: sent.since(lacking_since), ..Ask::default() }
            });
            let answer = tokio::select! {
                biased;
                answer = ask(&self.pool, request) => answer,
                never = self.withdraw_when_unwanted() => never,
            };
            match answer {
                Ok(grant) if grant.delays.is_empty() => {}
                Ok(grant) => self.accept(grant, sent, dispatcher.clock.now()),
                Err(_) if dispatcher.is_loop_gone() => return self.fail(Unavailable::NodeGone),
                Err(_) if self.pool.is_deserted() => return self.fail(Unavailable::Leaving),
                Err(_) => pause_after_failure(&self.pool, &dispatcher).await,
            }
        }
    }

    /// Has the keeper answer the pending request once no permit is lacking. Never ends.
    async fn withdraw_when_unwanted<T>(&self) -> T {
        self.pool.state.wait_for(|state| state.lack() == 0).await;
        _ = ask(&self.pool, Ask { withdraws: true, ..Ask::default() }).await;
        pending().await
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
            state.lacking_since = None;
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

/// Completes a request with what this node knows, and calls the keeper.
async fn ask(pool: &Arc<Pool>, mut request: Ask) -> Result<Grant, CallError> {
    let dispatcher = pool.dispatcher()?;
    let access = Access::of_node(&dispatcher, pool.scope());
    let may_start = pool.state.read(|state| state.may_start_keeper);
    let child = if may_start { access.on_demand(keeper::spec()) } else { access.child(keeper::KIND) };
    let kept_max = if request.count == 0 { Duration::ZERO } else { KEPT_MAX };
    let call = {
        let _sending = lock(&pool.sending);
        request.node = Some(pool.node);
        pool.state.read(|state| {
            request.hold = state.holds.own.since(dispatcher.clock.now());
            request.heard_hold = state.holds.left(dispatcher.clock.now());
            request.keeper = state.keeper;
        });
        child.uncounted().call(request).within(kept_max + CALL_TIMEOUT).begin()
    };
    let grant = tokio::select! {
        biased;
        grant = call => grant?,
        () = until_keeper_has_moved(pool, &dispatcher) => return Err(InDoubt::TimeUp.into()),
    };
    pool.state.update_quietly(|state| state.keeper = grant.keeper);
    pool.update_holds(|holds, now| holds.hear(now, grant.hold.min(TIME_MAX)));
    if !grant.hold.is_zero() {
        pool.repeat_hold();
    }
    Ok(grant)
}

/// Resolves when the keeper runs on another node than at first. A node whose runtime is blocked can't say so in an answer.
async fn until_keeper_has_moved(pool: &Arc<Pool>, dispatcher: &Dispatcher) {
    let scope = pool.scope();
    let mut first = None;
    loop {
        let host = dispatcher.read(move |node| node.host_of(scope, keeper::spec().id(), None)).await;
        if let Ok(Some(Ok(host))) = host {
            if first.is_some_and(|first| first != host) {
                return;
            }
            first = Some(host);
        }
        dispatcher.timers.sleep(LOOKUP_INTERVAL).await;
    }
}

async fn pause_after_failure(pool: &Arc<Pool>, dispatcher: &Dispatcher) {
    dispatcher.timers.sleep(RETRY_PAUSE).await;
    _ = dispatcher.timers.timeout(LOOKUP_INTERVAL, pool.state.wait_for(|state| state.may_start_keeper)).await;
}

/// Starts the keeper unless it runs, so that its first interval passes before it is needed. If that fails, the first claim does it.
pub(super) async fn start_keeper(pool: Arc<Pool>) {
    // The scope of the rate may have settled before this node found the others. A call that may start nothing searches them.
    let is_running = ask(&pool, Ask::default()).await.is_ok();
    pool.allow_keeper();
    if !is_running {
        _ = ask(&pool, Ask::default()).await;
    }
}

/// Tells the keeper of this node's hold.
pub(super) async fn pass_hold_on(pool: &Arc<Pool>) -> Result<(), RateError> {
    let dispatcher = pool.dispatcher()?;
    let calls = async {
        // The first call may go to a keeper that has crashed, or come before there is one.
        while ask(pool, Ask::default()).await.is_err() {
            if dispatcher.is_loop_gone() || pool.state.read(|state| state.may_start_keeper) {
                return ask(pool, Ask::default()).await.map(drop);
            }
            pause_after_failure(pool, &dispatcher).await;
        }
        Ok(())
    };
    let result = dispatcher.timers.timeout(2 * CALL_TIMEOUT, calls).await;
    result.unwrap_or(Err(InDoubt::TimeUp.into())).map_err(RateError::HoldUnconfirmed)
}

/// Repeats the hold that this node knows of until it ends. A keeper that follows a crash or a partition would not hear of it from an idle node.
pub(super) async fn repeat_hold(pool: Arc<Pool>) {
    let Ok(dispatcher) = pool.dispatcher() else { return };
    loop {
        dispatcher.timers.sleep(REPEAT_INTERVAL).await;
        let is_held = pool.state.update_quietly(|state| {
            state.repeats_hold = !state.holds.left(dispatcher.clock.now()).is_zero();
            state.repeats_hold
        });
        if !is_held || dispatcher.is_loop_gone() {
            return;
        }
        _ = ask(&pool, Ask::default()).await;
    }
}

/// Makes this node forget its hold, and waits until the keeper has all requests that repeat it. Returns whether the rate was held.
pub(crate) async fn forget_hold(pool: &Arc<Pool>) -> Result<bool, CallError> {
    let was_held = pool.state.read(|state| state.holds.own) > pool.now();
    pool.update_holds(|holds, now| holds.own = holds.own.min(now));
    let grant = ask(pool, Ask::default()).await?;
    // An idle node would not hear of the end that follows.
    pool.update_holds(|holds, now| holds.hear(now, Duration::ZERO));
    Ok(was_held || !grant.hold.is_zero())
}

/// Ends the keeper's hold. Each node must have forgotten its own, or its next request would bring it back.
pub(crate) async fn end_hold(pool: &Arc<Pool>) -> Result<(), CallError> {
    ask(pool, Ask { ends_hold: true, ..Ask::default() }).await.map(drop)
}
