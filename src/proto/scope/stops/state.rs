//! The states of a planned stop, and the transitions between them.
//!
//! ```text
//!                 1 a move or a leave is due,               2 the work has ended,
//!                   and the run has a grace period            or the grace period
//!    +---------+ -------------------------------> +-----------+ ----------------> +----------+
//!    | running |                                  | finishing |                   | finished |
//!    +---------+ <------------------------------- +-----------+                   +----------+
//!      |     |    3 the move is called off                                           |
//!      |     |      (also when finished)                                             |
//!      |     | a run without a grace period, or one                                  |
//!      |     | that is idle, unused or evicted                                       |
//!      |     +------------------------+----------------------------------------------+
//!      |                              | 4 nothing is left to wait for: the stop signal
//!      |                              v
//!      |                        +----------+   5 a save begins   +--------+
//!      |                        | stopping | ------------------> | saving |
//!      |                        +----------+ <------------------ +--------+
//!      |                          |      |     6 it has ended        |
//!      | 7 the stop is demanded,  |      |                           |
//!      |   or the leave overdue   | 7    | 8                         | 7
//!      |   (in any state)         v      |                           |
//!      +----------------> +----------+ <-|---------------------------+
//!                         | expiring |   |
//!                         +----------+   |
//!                               | 8      v    8 the run returns, or is aborted
//!                               +----> ended    at the end of its shutdown timeout
//! ```
//!
//! | | transition | reason |
//! |---|---|---|
//! | 1 | The run is told to begin no more work | The next run would repeat work that is cut off, and a busy run would never be done if it began more |
//! | 2 | The wait for the run's work ends | The grace period is a limit, or one task could keep a child from moving for ever |
//! | 3 | The run may begin work again | Its owner has stopped asking, or leaves too. Its tasks would otherwise wait for a move that never comes |
//! | 4 | The run gets its signal, and its shutdown timeout begins | Nothing in the list of waits holds. From here on the child is down, so a stop is never cancelled |
//! | 5 | The shutdown timeout is suspended | If the store fails just after the signal, an abort would lose the state |
//! | 6 | The shutdown timeout runs again, shorter by up to a tenth | A child that keeps saving must still be aborted |
//! | 7 | The shutdown timeout runs whether the run saves or not | The state is no longer wanted or is about to be outdated, or the process has to exit |
//! | 8 | The claim is released, and the owner is answered Free | The next run can't overlap this one. A last save that is not committed is counted and logged |
//!
//! A state says what the run has been told. A run without one has been told nothing, although its stop may stand in a queue. Nor does a run
//! have one whose stop was demanded, or can't save: the runtime aborts it after its shutdown timeout, and there is nothing to decide.

use std::time::Duration;

use super::{Purpose, StopsState};
use crate::proto::{RunId, Time};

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

/// What changes the state of a stop. The numbers are those of the diagram.
#[derive(Clone, Copy, Debug)]
pub(super) enum Input {
    /// 1: a move or a leave is due, and the run has a grace period. If that has begun already, only the purpose is renewed.
    GraceBegan { purpose: Purpose, began: Time, period: Duration },
    /// 2: the run has reported the end of its work, or its grace period is over.
    GraceEnded,
    /// 3: the move is called off, or the run is stopped without waiting for its work.
    GraceCancelled,
    /// 4: the run has had the signal of a planned stop.
    Signalled { signal: Signal, awaits_saves: bool },
    /// 5: the run has sent a save to the store, or a fetch of messages, behind which a save may have to wait.
    SaveBegan(Time),
    /// 6: that request has succeeded or failed.
    SaveEnded(Time),
    /// 7: the stop is now demanded, or the leave has run out of time.
    Demanded(Time),
    /// 8: the run has ended.
    Ended,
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
    /// Returns the state that follows an input. `None` is the state of a run that has been told nothing, or has ended.
    pub(super) fn after(before: Option<Stop>, input: Input) -> Option<Stop> {
        use Stop::{Expiring, Finished, Finishing, Saving, Stopping};

        let after = match (before, input) {
            (None, Input::GraceBegan { purpose, began, period }) => Finishing { purpose, began, period },
            (Some(Finishing { purpose, began, period }), Input::GraceBegan { purpose: later, .. }) => {
                Finishing { purpose: purpose.renewed(later), began, period }
            }
            (Some(Finished { purpose }), Input::GraceBegan { purpose: later, .. }) => {
                Finished { purpose: purpose.renewed(later) }
            }
            (Some(Finishing { purpose, .. }), Input::GraceEnded) => Finished { purpose },
            (Some(Finishing { .. } | Finished { .. }), Input::GraceCancelled) => return None,
            (_, Input::Signalled { signal, awaits_saves: true }) => Stopping(signal),
            (_, Input::Signalled { signal, awaits_saves: false }) => Expiring { signal, is_saving: false },
            (Some(Stopping(signal) | Saving(signal)), Input::SaveBegan(now)) => Saving(signal.after_running(now)),
            (Some(Expiring { signal, .. }), Input::SaveBegan(_)) => Expiring { signal, is_saving: true },
            (Some(Saving(signal)), Input::SaveEnded(now)) => Stopping(signal.after_saving(now)),
            (Some(Expiring { signal, .. }), Input::SaveEnded(_)) => Expiring { signal, is_saving: false },
            (Some(Stopping(signal)), Input::Demanded(_)) => Expiring { signal, is_saving: false },
            (Some(Saving(signal)), Input::Demanded(now)) => {
                Expiring { signal: signal.after_saving(now), is_saving: true }
            }
            (_, Input::Ended) => return None,
            _ => return before,
        };
        Some(after)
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

impl StopsState {
    /// Takes the transition of a run's stop for an input, and returns the state that it has left.
    pub(super) fn apply(&mut self, run: RunId, input: Input) -> Option<Stop> {
        let before = self.stops.get(&run).copied();
        match Stop::after(before, input) {
            Some(after) => self.stops.insert(run, after),
            None => self.stops.remove(&run),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Goal: a long save costs a tenth of the shutdown timeout, and after a demand no save holds the timeout up.
    #[test]
    fn saves_hold_the_shutdown_timeout_up_until_the_stop_is_demanded() {
        let secs = Duration::from_secs;
        let left = |stop: Stop| stop.signal().and_then(Signal::left);
        let after = |stop, input| Stop::after(Some(stop), input).unwrap();
        let stop = Stop::Stopping(Signal::new(Time::ZERO, Some(secs(10))));
        let stop = after(stop, Input::SaveBegan(Time::ZERO + secs(2)));
        assert_matches!(stop, Stop::Saving(_));
        let stop = after(stop, Input::SaveEnded(Time::ZERO + secs(60)));
        assert_eq!(left(stop), Some(secs(7)));

        let stop = after(stop, Input::Demanded(Time::ZERO + secs(61)));
        let stop = after(stop, Input::SaveBegan(Time::ZERO + secs(62)));
        assert!(stop.is_saving() && !stop.awaits_saves());
        assert_eq!(left(stop), Some(secs(7)));
    }

    /// Goal: a leave outlasts the asks of a move, and a stop can be called off only before its signal.
    #[test]
    fn a_stop_is_called_off_only_before_its_signal() {
        let grace = |purpose| Input::GraceBegan { purpose, began: Time::ZERO, period: Duration::from_secs(5) };
        let finishing = Stop::after(None, grace(Purpose::Leave));
        let renewed = Stop::after(finishing, grace(Purpose::Move(Time::ZERO)));
        assert_eq!(renewed.and_then(|stop| stop.purpose()), Some(Purpose::Leave));
        assert!(Stop::after(renewed, Input::GraceCancelled).is_none());

        let signal = Signal::new(Time::ZERO, None);
        let stopping = Stop::after(renewed, Input::Signalled { signal, awaits_saves: true });
        assert_matches!(Stop::after(stopping, Input::GraceCancelled), Some(Stop::Stopping(_)));
        assert!(Stop::after(stopping, Input::Ended).is_none());
    }
}
