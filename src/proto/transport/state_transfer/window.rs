//! Flow control: how many bytes of state may be unacknowledged on the way to one member.
//!
//! TCP alone fills every queue on the path, which would delay or drop heartbeats. So the window is delay-based: it is sized so that a round
//! trip takes [`QUEUE_DELAY`] longer than on an idle path.

use std::time::Duration;

use super::CHUNK_BYTES;
use crate::config::Profile;

/// The delay that transfers may add. It is half the probe timeout of the default profile.
const QUEUE_DELAY: Duration = Duration::from_millis(50);
/// The delay that a small window may add. Such a delay usually comes from a busy CPU, which a smaller window would not relieve.
const SMALL_QUEUE_DELAY: Duration = Duration::from_millis(150);
const SMALL_BYTES: usize = 8 * CHUNK_BYTES;
const BYTES_MIN: usize = 2 * CHUNK_BYTES;
const BYTES_INITIAL: usize = 4 * CHUNK_BYTES;
/// Encrypting this much takes the protocol loop a few milliseconds.
const BYTES_MAX: usize = 4 << 20;

/// The send window to one member.
#[derive(Debug, Default)]
pub(crate) struct Window {
    bytes: usize,
    bytes_max: usize,
    /// The shortest round trip so far. It starts at a bound, because other transfers may have filled the queues already.
    idle_rtt: Duration,
    last_rtt: Duration,
}

impl Window {
    /// Creates a window that stays below half of `backlog_bytes_max`, the backlog at which a connection is closed.
    pub(crate) fn new(profile: Profile, backlog_bytes_max: usize) -> Self {
        let bytes_max = (backlog_bytes_max / 2).clamp(BYTES_MIN, BYTES_MAX);
        let idle_rtt = profile.probe_rtt() / 2;
        Window { bytes: BYTES_INITIAL.min(bytes_max), bytes_max, idle_rtt, last_rtt: Duration::ZERO }
    }

    /// Creates a window without flow control, for the simulator's mutants.
    pub(crate) fn unlimited() -> Self {
        Window { bytes: usize::MAX / 4, bytes_max: usize::MAX / 4, idle_rtt: Duration::MAX, last_rtt: Duration::ZERO }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn last_rtt(&self) -> Duration {
        self.last_rtt
    }

    /// Adjusts the window to a chunk that was acknowledged after `rtt`, and sent while `in_flight` bytes were unacknowledged. One sample at
    /// most doubles or halves the window.
    pub(super) fn adapt(&mut self, rtt: Duration, in_flight: usize) {
        self.last_rtt = rtt;
        self.idle_rtt = self.idle_rtt.min(rtt);

        let bytes_for = |delay: Duration| {
            let fits = in_flight as u128 * (self.idle_rtt + delay).as_micros() / rtt.as_micros().max(1);
            let fits = fits.min(2 * in_flight as u128) as usize;
            if rtt <= self.idle_rtt + delay { fits.max(self.bytes) } else { fits.clamp(self.bytes / 2, self.bytes) }
        };
        let bytes = bytes_for(QUEUE_DELAY).max(bytes_for(SMALL_QUEUE_DELAY).min(SMALL_BYTES));
        self.bytes = bytes.clamp(BYTES_MIN, self.bytes_max);
    }

    /// Halves the window after a retransmission.
    pub(super) fn shrink(&mut self) {
        self.bytes = (self.bytes / 2).max(BYTES_MIN);
    }
}
