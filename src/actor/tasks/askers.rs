//! Keeps a deploy from blocking an attempt that waits for another task.
//!
//! While a move or a leave waits for running attempts, no new ones begin. But an attempt may have called an actor, started a task there,
//! and be waiting for its result. If that task could not begin, the attempt would use up its grace period and be repeated (K5).
//!
//! So a call from an attempt names its task, the *asker*, and says whether that is *pressed*: a move or a leave is waiting for it. A task
//! that the call starts or waits for remembers its asker. It is *awaited*, and may begin even in a grace period, for as long as pressed
//! calls of that asker keep coming.
//!
//! Only pressed askers count. Their actors begin no ordinary attempts any more, so their calls come to an end. The calls of other attempts
//! could keep an actor from ever moving.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use super::live_task::LiveTask;
use crate::Received;
use crate::for_actors::{Metadata, Urgency, micros};

/// The name of the metadata that carries the asker. Handlers do not see it, and it is not stored.
pub(in crate::actor) const ASKER_NAME: &str = "haulout-task";
/// What follows the id of an asker that is pressed.
const PRESSED_SUFFIX: &str = " pressed";
/// How long a pressed call counts. An attempt that has ended sends no notice, so its tasks go on beginning for that long.
const PRESSED_FOR: Duration = Duration::from_secs(10);
/// The interval at which an attempt repeats a wait for a task, to say that it is pressed or still is.
pub(in crate::actor) const REPEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The task whose attempt has made a call, directly or through the handlers of other actors.
#[derive(Clone)]
pub(in crate::actor) struct Asker {
    pub(super) id: Arc<str>,
    is_pressed: bool,
}

/// On whose behalf a handle calls.
#[derive(Clone)]
pub(in crate::actor) enum Caller {
    Attempt(Weak<LiveTask>),
    /// A handler that serves the call of an attempt.
    Handler(Asker),
}

/// The askers that have recently made a pressed call to one actor, each with the time until which that counts.
#[derive(Default)]
pub(super) struct PressedAskers(Mutex<BTreeMap<Arc<str>, u64>>);

impl Asker {
    pub(in crate::actor) fn of(received: &Received) -> Option<Asker> {
        let (_, value) = received.metadata().find(|(name, _)| *name == ASKER_NAME)?;
        let pressed_id = value.strip_suffix(PRESSED_SUFFIX);
        Some(Asker { id: pressed_id.unwrap_or(value).into(), is_pressed: pressed_id.is_some() })
    }
}

impl Caller {
    /// Returns a copy of the metadata that also names the asker, unless that does not fit. Call it for each call, because an attempt can
    /// become pressed at any time.
    pub(in crate::actor) fn add_to(&self, metadata: &Metadata) -> Metadata {
        let asker = match self {
            Caller::Attempt(task) => task.upgrade().map(|task| task.as_asker()),
            Caller::Handler(asker) => Some(asker.clone()),
        };
        let mut marked = metadata.clone();
        if let Some(Asker { id, is_pressed }) = asker {
            let suffix = if is_pressed { PRESSED_SUFFIX } else { "" };
            _ = marked.push(ASKER_NAME, &format!("{id}{suffix}"));
        }
        marked
    }
}

impl LiveTask {
    /// Describes this task to the actors that its attempt calls. It is pressed if its own run is about to stop, or if a pressed attempt
    /// waits for it.
    fn as_asker(&self) -> Asker {
        let is_winding_down = !self.shared.child.may_begin_work(Urgency::Ordinary);
        Asker { id: self.id.clone(), is_pressed: is_winding_down || self.is_awaited() }
    }

    /// Whether the task's asker has recently made a pressed call to this actor.
    pub(super) fn is_awaited(&self) -> bool {
        let Some(asker) = self.asker() else { return false };
        self.shared.pressed.lock().get(&asker).is_some_and(|until| *until > self.shared.now())
    }
}

impl PressedAskers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn note_call(&self, asker: &Asker, now: u64) {
        if !asker.is_pressed {
            return;
        }
        let askers = &mut *self.lock();
        let is_new = askers.insert(asker.id.clone(), now + micros(PRESSED_FOR)).is_none();
        // Expired askers are removed only at these sizes, so that not every call has to pass over the whole map.
        if is_new && askers.len().is_power_of_two() {
            askers.retain(|_, until| *until > now);
        }
    }

    /// Returns the ids of the askers whose last pressed call still counts.
    pub(super) fn current(&self, now: u64) -> Vec<Arc<str>> {
        let askers = &mut *self.lock();
        askers.retain(|_, until| *until > now);
        askers.keys().cloned().collect()
    }
}
