//! The states of a planned stop, and the transitions between them. `docs/internals/rules.md` has the diagram.
//!
//! A state says what the run has been told. A run without one has been told nothing, although its stop may stand in a queue. Nor does a run
//! have one whose stop was demanded, or can't save: the runtime aborts it after its shutdown timeout, and there is nothing to decide.

use std::time::Duration;

use super::Purpose;
use crate::proto::Time;

/// A save uses up at most this part of the shutdown timeout. If it used up none, a child that keeps saving would never be aborted.
const SAVES_MIN: u32 = 10;

/// How far the planned stop of a run has come.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stop {
    /// The run finishes its work within a grace period, and begins no more.
    Finishing { purpose: Purpose, began: Time, period: Duration },
    /// Its work has ended, or its grace period has. It still serves requests, and begins no work.
    Finished { purpose: Purpose },
    /// It has had its stop signal, and its shutdown timeout is running.
    Stopping(Signal),
    /// It has had its stop signal and is saving. Its shutdown timeout stands still.
    Saving(Signal),
    /// It has to end for another reason too, so its shutdown timeout runs whether it saves or not.
    Expiring { signal: Signal, is_saving: bool },
}

/// What changes the state of a stop that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Input {
    /// The run has reported the end of its work, or its grace period is over.
    GraceEnded,
    /// The run has sent a save to the store, or a fetch of messages, behind which a save may have to wait.
    SaveBegan,
    /// That request has succeeded or failed.
    SaveEnded,
    /// The stop is now demanded, or the leave has run out of time.
    Demanded,
}

/// What is known about a run since its stop signal.
#[derive(Clone, Copy, Debug)]
pub(super) struct Signal {
    /// Its shutdown timeout, if it has one.
    timeout: Option<Duration>,
    /// What was left of that timeout at `since`.
    left: Duration,
    /// When the timeout last began to run or to stand still.
    pub(super) since: Time,
    /// Whether its last save has failed, or began after the signal and is not committed yet.
    pub(super) is_unsaved: bool,
    /// The size of its last save.
    pub(super) saved_bytes: usize,
    /// Whether its claim says that it waits for a save.
    pub(super) is_published: bool,
}

impl Signal {
    pub(super) fn new(now: Time, timeout: Option<Duration>) -> Self {
        let left = timeout.unwrap_or_default();
        Signal { timeout, left, since: now, is_unsaved: false, saved_bytes: 0, is_published: false }
    }

    /// Returns what was left of the shutdown timeout at `since`, if the run has one.
    pub(super) fn left(&self) -> Option<Duration> {
        self.timeout.map(|_| self.left)
    }

    /// Deducts the time in which the timeout has run.
    fn after_running(self, now: Time) -> Self {
        let left = self.left.saturating_sub(now.since(self.since));
        Signal { left, since: now, ..self }
    }

    /// Deducts the small part of a save that counts.
    fn after_saving(self, now: Time) -> Self {
        let counted = now.since(self.since).min(self.timeout.unwrap_or_default() / SAVES_MIN);
        Signal { left: self.left.saturating_sub(counted), since: now, ..self }
    }
}

impl Stop {
    /// Returns the state that follows an input.
    pub(super) fn after(self, input: Input, now: Time) -> Stop {
        match (self, input) {
            (Stop::Finishing { purpose, .. }, Input::GraceEnded) => Stop::Finished { purpose },
            (Stop::Stopping(signal) | Stop::Saving(signal), Input::SaveBegan) => {
                Stop::Saving(signal.after_running(now))
            }
            (Stop::Stopping(signal), Input::Demanded) => Stop::Expiring { signal, is_saving: false },
            (Stop::Saving(signal), Input::SaveEnded) => Stop::Stopping(signal.after_saving(now)),
            (Stop::Saving(signal), Input::Demanded) => {
                Stop::Expiring { signal: signal.after_saving(now), is_saving: true }
            }
            (Stop::Expiring { signal, .. }, Input::SaveBegan) => Stop::Expiring { signal, is_saving: true },
            (Stop::Expiring { signal, .. }, Input::SaveEnded) => Stop::Expiring { signal, is_saving: false },
            _ => self,
        }
    }

    /// Returns the purpose of a stop that has not had its signal.
    pub(super) fn purpose(&self) -> Option<Purpose> {
        match self {
            Stop::Finishing { purpose, .. } | Stop::Finished { purpose } => Some(*purpose),
            Stop::Stopping(_) | Stop::Saving(_) | Stop::Expiring { .. } => None,
        }
    }

    pub(super) fn signal(&self) -> Option<&Signal> {
        match self {
            Stop::Finishing { .. } | Stop::Finished { .. } => None,
            Stop::Stopping(signal) | Stop::Saving(signal) | Stop::Expiring { signal, .. } => Some(signal),
        }
    }

    pub(super) fn signal_mut(&mut self) -> Option<&mut Signal> {
        match self {
            Stop::Finishing { .. } | Stop::Finished { .. } => None,
            Stop::Stopping(signal) | Stop::Saving(signal) | Stop::Expiring { signal, .. } => Some(signal),
        }
    }

    /// Whether the run has had its signal, and is not aborted while it saves.
    pub(super) fn awaits_saves(&self) -> bool {
        matches!(self, Stop::Stopping(_) | Stop::Saving(_))
    }

    /// Whether the run has had its signal, and has a request in the store.
    pub(super) fn is_saving(&self) -> bool {
        matches!(self, Stop::Saving(_) | Stop::Expiring { is_saving: true, .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: a long save costs a tenth of the shutdown timeout, and after a demand no save holds the timeout up.
    #[test]
    fn saves_hold_the_shutdown_timeout_up_until_the_stop_is_demanded() {
        let secs = Duration::from_secs;
        let left = |stop: Stop| stop.signal().and_then(Signal::left);
        let stop = Stop::Stopping(Signal::new(Time::ZERO, Some(secs(10))));
        let stop = stop.after(Input::SaveBegan, Time::ZERO + secs(2));
        assert!(matches!(stop, Stop::Saving(_)));
        let stop = stop.after(Input::SaveEnded, Time::ZERO + secs(60));
        assert_eq!(left(stop), Some(secs(7)));

        let stop = stop.after(Input::Demanded, Time::ZERO + secs(61));
        let stop = stop.after(Input::SaveBegan, Time::ZERO + secs(62));
        assert!(stop.is_saving() && !stop.awaits_saves());
        assert_eq!(left(stop), Some(secs(7)));
    }
}
