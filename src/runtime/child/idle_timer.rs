//! Reports to the protocol loop when the idle timeout of a run has passed.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::Context;
use std::time::Duration;

use super::context::ChildContext;
use crate::proto::ChildEvent;
use crate::proto::rpc::Target;
use crate::runtime::rpc::Sleep;

/// The shortest interval between two checks of a run that is in use or has been reported.
const CHECK_MIN: Duration = Duration::from_millis(10);
/// The longest interval between two reports. The loop ignores one that comes at a bad time.
const REPORT_MAX: Duration = Duration::from_secs(5);

/// Requests do not move the timer. When it fires, it is set again for what is left of the timeout.
pub(super) struct IdleTimer {
    /// Half the size of a `Duration`, because it is part of the task of every idle actor.
    timeout_nanos: u64,
    sleep: Sleep,
}

impl ChildContext {
    /// Sets whether the run ignores its idle timeout. It may still be stopped to make room.
    pub(crate) fn postpone_idle_timeout(&self, is_postponed: bool) {
        if let Some(store) = self.store_use() {
            store.postpones_idle.store(is_postponed, Ordering::Relaxed);
        }
    }

    fn postpones_idle_timeout(&self) -> bool {
        self.store_use().is_some_and(|store| store.postpones_idle.load(Ordering::Relaxed))
    }
}

impl IdleTimer {
    pub(super) fn new(ctx: &ChildContext, timeout: Duration) -> Self {
        ctx.send_event(ChildEvent::MayIdle);
        let timeout_nanos = timeout.as_nanos().try_into().unwrap_or(u64::MAX);
        IdleTimer { timeout_nanos, sleep: ctx.dispatcher().timers.sleep(timeout) }
    }

    /// Call while the run waits for a request.
    pub(super) fn poll(&mut self, ctx: &ChildContext, to: &Target, cx: &mut Context<'_>) {
        while Pin::new(&mut self.sleep).poll(cx).is_ready() {
            let timeout = Duration::from_nanos(self.timeout_nanos);
            let dispatcher = ctx.dispatcher();
            let until_idle = dispatcher.with(|calls, now| calls.idle_at(to, timeout).map(|at| at.since(now)));
            let next = match until_idle {
                None => timeout.max(CHECK_MIN),
                Some(Duration::ZERO) if ctx.postpones_idle_timeout() => timeout.max(REPORT_MAX),
                Some(Duration::ZERO) => {
                    ctx.send_event(ChildEvent::Idle(timeout));
                    timeout.clamp(CHECK_MIN, REPORT_MAX)
                }
                // The time left exceeds the timeout only until the first request, which may come at any moment.
                Some(left) => left.min(timeout.max(CHECK_MIN)),
            };
            self.sleep = dispatcher.timers.sleep(next);
        }
    }
}
