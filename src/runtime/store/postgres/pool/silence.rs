//! How long the server in use has left the store without an answer.
//!
//! The time since the last answer would not do, because a store without a node is silent whenever it is idle. The traffic of the open
//! connections would not either, because there may be none, or only some to a pooler. So this counts the time in which the store has waited.

use std::time::Duration;

use tokio::time::Instant;

/// The most that a pause between two attempts counts. A node tries more often. In a longer pause the server may have been back.
const PAUSE_MAX: Duration = Duration::from_secs(3);

pub(super) struct Silence {
    answered_at: Instant,
    /// When the store was last seen waiting, if it has been since that answer.
    waited_at: Option<Instant>,
    length: Duration,
}

impl Silence {
    /// Begins to count, because the server has just answered.
    pub(super) fn new(now: Instant) -> Silence {
        Silence { answered_at: now, waited_at: None, length: Duration::ZERO }
    }

    /// Notes that a request waits for the server.
    pub(super) fn note_waiting(&mut self, now: Instant) {
        if let Some(waited_at) = self.waited_at {
            self.length += (now - waited_at).min(PAUSE_MAX);
        }
        self.waited_at = Some(now);
    }

    pub(super) fn answered_at(&self) -> Instant {
        self.answered_at
    }

    /// When the silence would have begun if the store had waited without a pause.
    pub(super) fn began_at(&self, now: Instant) -> Instant {
        now - self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_in_which_a_store_is_idle_is_not_silence() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let mut silence = Silence::new(start);
        for secs in 100..=105 {
            silence.note_waiting(at(secs));
        }
        assert_eq!(silence.began_at(at(105)), at(100));
        silence.note_waiting(at(1_000));
        assert_eq!(silence.began_at(at(1_000)), at(995) - PAUSE_MAX);
    }
}
