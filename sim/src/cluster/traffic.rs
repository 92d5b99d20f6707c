//! Traffic counters.

use crate::network::LostTo;

/// How much was sent, and how often each link fault occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams that were sent.
    pub datagrams: u64,
    /// Their bytes.
    pub datagram_bytes: u64,
    /// Datagrams that never arrived.
    pub datagrams_lost: u64,
    /// Frames that were sent on connections.
    pub frames: u64,
    /// Their bytes.
    pub frame_bytes: u64,
    /// Datagrams lost at random or in bursts.
    pub lost_to_noise: u64,
    /// Datagrams lost to cuts.
    pub lost_to_cuts: u64,
    /// Datagrams that were too large for their link.
    pub lost_to_mtu: u64,
    /// Datagrams lost because the queue of a slow or clogged link was full.
    pub lost_to_queues: u64,
    /// Datagrams that arrived twice.
    pub duplicated: u64,
    /// Datagrams that were replayed much later.
    pub replayed: u64,
    /// Replayed datagrams whose copy came at least an hour later.
    pub replayed_after_hours: u64,
    /// Datagrams with flipped bits.
    pub corrupted: u64,
    /// Datagrams that were truncated.
    pub truncated: u64,
    /// Connections that their link reset.
    pub resets: u64,
}

impl Traffic {
    /// Returns how often each link fault occurred, by name.
    pub fn injected(&self) -> [(&'static str, u64); 10] {
        [
            ("links_lost_to_noise", self.lost_to_noise),
            ("links_lost_to_cuts", self.lost_to_cuts),
            ("links_lost_to_mtu", self.lost_to_mtu),
            ("links_lost_to_queues", self.lost_to_queues),
            ("links_duplicated", self.duplicated),
            ("links_replayed", self.replayed),
            ("links_replayed_after_hours", self.replayed_after_hours),
            ("links_corrupted", self.corrupted),
            ("links_truncated", self.truncated),
            ("links_reset", self.resets),
        ]
    }

    pub(super) fn lost(&mut self, to: LostTo) {
        self.datagrams_lost += 1;
        match to {
            LostTo::Cut => self.lost_to_cuts += 1,
            LostTo::Noise => self.lost_to_noise += 1,
            LostTo::Mtu => self.lost_to_mtu += 1,
            LostTo::Queue => self.lost_to_queues += 1,
        }
    }
}
