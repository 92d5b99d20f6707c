//! The time of a node, and its timers.

use std::time::{Duration, SystemTime};

use super::{Context, ScopeTimer, Timer};
use crate::base::timer::Timers;
use crate::proto::crdt::ChildKey;
use crate::proto::{ScopeId, Time, Wakeup};

#[derive(Debug)]
pub(super) struct Clock {
    now: Time,
    wall_ms_at_zero: u64,
    timers: Timers<Timer>,
    resumed: Option<Time>,
}

impl Clock {
    pub(super) fn new(now: Time, wall_ms_at_zero: u64) -> Self {
        Clock { now, wall_ms_at_zero, timers: Timers::default(), resumed: None }
    }
}

impl Context {
    /// Returns the time of the current input.
    pub(crate) fn now(&self) -> Time {
        self.clock.now
    }

    /// Moves the clock forward. An earlier time is ignored.
    pub(crate) fn advance_to(&mut self, now: Time) {
        self.clock.now = self.clock.now.max(now);
    }

    /// Converts a time to the wall clock. Used only for display.
    pub(crate) fn wall_time(&self, at: Time) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.clock.wall_ms_at_zero) + at.since(Time::ZERO)
    }

    /// Returns when the last pause ended in which this node may have been declared down, until it has stopped the runs from before that.
    pub(crate) fn resumed(&self) -> Option<Time> {
        self.clock.resumed
    }

    pub(crate) fn set_resumed(&mut self, at: Option<Time>) {
        self.clock.resumed = at;
    }

    pub(crate) fn next_timer(&self) -> Option<(Time, Wakeup)> {
        self.clock.timers.next()
    }

    /// Takes a timer that is due at `now`.
    pub(crate) fn pop_timer(&mut self, now: Time) -> Option<Timer> {
        self.clock.timers.pop(now)
    }

    /// Returns the milliseconds since the Unix epoch. Used only for display.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.clock.wall_ms_at_zero + self.clock.now.as_nanos() / 1_000_000
    }

    pub(crate) fn set_timer(&mut self, after: Duration, reason: Wakeup, timer: Timer) {
        /// A timer that another timer sets fires in a later input. Otherwise a chain of timers could starve all other inputs.
        const LATER: Duration = Duration::from_nanos(1);
        let after = self.sites.timer_delay(after, timer.may_be_early());
        self.clock.timers.set(self.clock.now + after.max(LATER), reason, timer);
    }

    /// Schedules the retry of a start round. The rounds of a batch share one timer.
    pub(crate) fn set_ask_timer(&mut self, after: Duration, scope: ScopeId, round: (ChildKey, u32)) {
        match self.clock.timers.last_mut(self.clock.now + after, Wakeup::Ask) {
            Some(Timer::Scope(of, ScopeTimer::Ask(rounds))) if *of == scope => rounds.push(round),
            _ => self.set_scope_timer(scope, after, Wakeup::Ask, ScopeTimer::Ask([round].into())),
        }
    }

    pub(crate) fn set_scope_timer(&mut self, scope: ScopeId, after: Duration, reason: Wakeup, timer: ScopeTimer) {
        self.set_timer(after, reason, Timer::Scope(scope, timer));
    }
}
