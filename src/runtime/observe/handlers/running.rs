//! The handlers that are running, and those of them that hang.
//!
//! Each run has a slot with a lock of its own, in which it notes its current handler. The protocol loop looks at the slots, so it also
//! finds a handler that blocks its thread. Only slots that were used since the last check are listed, so idle actors cost nothing, and a
//! slot takes the lock of the list once per check.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::counters::KindCounters;
use crate::admin::{HUNG_AFTER, RunningHandler};
use crate::base::ordered::OrdMap;
use crate::logging::{Escaped, line};
use crate::proto::{ScopeId, Time};
use crate::runtime::sync::lock;
use crate::spec::ChildId;

/// The minimum interval between two checks. They need no timer, because the loop wakes often enough.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How many hung handlers one check logs.
const LOGGED_MAX: usize = 5;

tokio::task_local! {
    /// The slot of the handler that is being polled.
    pub(crate) static CURRENT: Arc<Slot>;
}

pub(crate) struct Slot {
    pub(crate) kind: Arc<KindCounters>,
    child: ChildId,
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    handler: Option<Handler>,
    /// The children whose replies the handler awaits, by the number of the call.
    calling: OrdMap<u64, ChildId>,
    calls: u64,
    is_listed: bool,
}

#[derive(Clone, Copy)]
struct Handler {
    request: &'static str,
    attempt: Option<u32>,
    began: Time,
    /// Its age when it was last found hung.
    reported: Duration,
}

/// The slots that may have a handler.
#[derive(Default)]
pub(crate) struct Running {
    /// The slots that were listed since the last check.
    new: Mutex<Vec<Arc<Slot>>>,
    checked: Mutex<Checked>,
}

/// The slots that had a handler at the last check.
#[derive(Default)]
struct Checked {
    slots: Vec<Arc<Slot>>,
    last_check: Time,
}

impl Slot {
    pub(crate) fn new(kind: Arc<KindCounters>, child: ChildId) -> Arc<Self> {
        Arc::new(Slot { kind, child, state: Mutex::default() })
    }

    pub(crate) fn begin(self: &Arc<Self>, running: &Running, now: Time, request: &'static str, attempt: Option<u32>) {
        let mut state = lock(&self.state);
        state.handler = Some(Handler { request, attempt, began: now, reported: Duration::ZERO });
        let was_listed = std::mem::replace(&mut state.is_listed, true);
        drop(state);
        if !was_listed {
            running.list(self.clone());
        }
    }

    /// Ends the handler, and returns the child that it was calling.
    pub(crate) fn end(&self) -> Option<ChildId> {
        let mut state = lock(&self.state);
        state.handler = None;
        let mut calling = std::mem::take(&mut state.calling);
        calling.pop_first().map(|(_, child)| child)
    }

    fn describe(&self, state: &SlotState, node: &Arc<str>, now: Time) -> Option<RunningHandler> {
        let Handler { request, attempt, began, .. } = state.handler?;
        Some(RunningHandler {
            child: self.child.clone(),
            kind: self.kind.kind.into(),
            node: node.clone(),
            request: request.into(),
            age: now.since(began),
            attempt,
            calling: state.calling.first_key_value().map(|(_, child)| child.clone()),
        })
    }
}

impl Running {
    fn list(&self, slot: Arc<Slot>) {
        let mut new = lock(&self.new);
        // An actor gives its slot up whenever it is parked. Without this, the list would grow with each request until the next check.
        if new.len() == new.capacity() {
            new.retain(|listed| Arc::strong_count(listed) > 1);
            let kept = new.len();
            new.reserve(kept);
        }
        new.push(slot);
    }

    /// Unlists the slots without a handler. Logs a handler when it is first found hung, and again whenever its age has doubled.
    pub(crate) fn check(&self, node: &Arc<str>, now: Time) {
        let Checked { slots, last_check } = &mut *lock(&self.checked);
        if now.since(*last_check) < CHECK_INTERVAL {
            return;
        }
        *last_check = now;
        let new = std::mem::take(&mut *lock(&self.new));
        slots.extend(new);

        let mut due = OrdMap::<Arc<str>, Vec<RunningHandler>>::new();
        slots.retain(|slot| {
            let mut state = lock(&slot.state);
            state.is_listed = state.handler.is_some();
            let Some(handler) = &mut state.handler else { return false };
            let age = now.since(handler.began);
            if age >= HUNG_AFTER.max(2 * handler.reported) {
                handler.reported = age;
                if let Some(hung) = slot.describe(&state, node, now) {
                    due.entry(slot.kind.scope_name.clone()).or_default().push(hung);
                }
            }
            true
        });

        for (scope, hung) in due {
            log(&scope, hung);
        }
    }

    /// Returns how many handlers of a scope are hung, and the age of the oldest.
    pub(crate) fn count_hung(&self, scope: ScopeId, now: Time) -> (u64, Duration) {
        let checked = lock(&self.checked);
        let mut count = 0;
        let mut oldest = Duration::ZERO;
        for slot in checked.slots.iter().filter(|slot| slot.kind.scope == scope) {
            let Some(handler) = lock(&slot.state).handler else { continue };
            let age = now.since(handler.began);
            if age >= HUNG_AFTER {
                count += 1;
                oldest = oldest.max(age);
            }
        }
        (count, oldest)
    }

    /// Returns up to `limit` hung handlers of a scope, and the number of all.
    pub(crate) fn hung(
        &self,
        node: &Arc<str>,
        scope: ScopeId,
        now: Time,
        limit: usize,
    ) -> (Vec<RunningHandler>, usize) {
        let slots = Vec::from_iter(lock(&self.checked).slots.iter().filter(|slot| slot.kind.scope == scope).cloned());
        let handlers = slots.iter().filter_map(|slot| slot.describe(&lock(&slot.state), node, now));
        let mut hung = Vec::from_iter(handlers.filter(RunningHandler::is_hung));
        let count = hung.len();
        RunningHandler::keep_telling(&mut hung, limit);
        (hung, count)
    }

    /// Returns the running handlers of one child, whatever their age.
    pub(crate) fn of_child(&self, node: &Arc<str>, scope: ScopeId, now: Time, child: &ChildId) -> Vec<RunningHandler> {
        // In the order of `check`, which moves slots from one list to the other.
        let checked = lock(&self.checked);
        let new = lock(&self.new);
        let slots = checked.slots.iter().chain(&*new).filter(|slot| slot.kind.scope == scope && slot.child == *child);
        slots.filter_map(|slot| slot.describe(&lock(&slot.state), node, now)).collect()
    }
}

fn log(scope: &Arc<str>, mut hung: Vec<RunningHandler>) {
    let handlers = hung.len();
    RunningHandler::keep_telling(&mut hung, LOGGED_MAX);
    for RunningHandler { child, request, age, attempt, calling, .. } in hung {
        line!(
            SCOPE,
            [scope = scope.clone(), calling = calling.map(|child| tracing::field::display(Escaped(child)))],
            warn!(
                scope = &*scope, %child, request = &*request, lasted_secs = age.as_secs(), attempt, calling, handlers,
                "a handler hangs; restart its child, and put a timeout on what it awaits"
            )
        );
    }
}

/// Notes in the slot of the current handler, if there is one, that it awaits the reply of a child.
pub(crate) struct Calling {
    slot: Arc<Slot>,
    number: u64,
}

impl Calling {
    pub(crate) fn begin(child: &ChildId) -> Option<Self> {
        let slot = CURRENT.try_with(Arc::clone).ok()?;
        let mut state = lock(&slot.state);
        state.calls += 1;
        let number = state.calls;
        state.calling.insert(number, child.clone());
        drop(state);
        Some(Calling { slot, number })
    }
}

impl Drop for Calling {
    fn drop(&mut self) {
        lock(&self.slot.state).calling.remove(&self.number);
    }
}
