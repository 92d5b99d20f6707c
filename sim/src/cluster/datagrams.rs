//! Datagrams in transit: what the links do to them, and which process receives them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use haulout::proto::Time;

use super::{Cluster, DATAGRAM_BYTES_MAX, Datagram, HOUR, Input, Origin, Scheduled, Treatment, faults};
use crate::NodeIdx;
use crate::checker::history::FaultKind;
use crate::network::{Arrival, Class, Damage, Fate, LostTo};

impl Cluster {
    pub(super) fn transmit(&mut self, from: NodeIdx, to: SocketAddr, bytes: Vec<u8>) {
        let len = bytes.len();
        assert!(len <= DATAGRAM_BYTES_MAX, "{} sent a datagram of {len} bytes", self.name(from));
        self.trace.bytes(self.now, from, "transmit", &bytes);
        self.traffic.datagrams += 1;
        self.traffic.datagram_bytes += len as u64;

        let Some(to) = self.destination(to) else {
            self.traffic.datagrams_lost += 1;
            return;
        };
        if self.options.capture {
            self.captured.push(Datagram { sent: self.now, from, to, bytes: bytes.clone() });
        }
        if !self.passes(from, to) {
            self.traffic.lost(LostTo::Cut);
            return;
        }

        let origin = Origin { sent: self.now, boot: self.slots[from.0].boots, counts: true };
        match self.verdict(from, to, false, &bytes) {
            Treatment::Pass => self.travel(from, to, origin, Duration::ZERO, bytes),
            Treatment::Delay(extra) => self.travel(from, to, origin, extra, bytes),
            Treatment::Drop => self.traffic.datagrams_lost += 1,
            Treatment::Hold => self.held.push(faults::Held::Datagram { from, to, origin, bytes }),
            Treatment::Again(later) => {
                self.traffic.replayed += 1;
                self.travel(from, to, Origin { counts: false, ..origin }, later, bytes.clone());
                self.travel(from, to, origin, Duration::ZERO, bytes);
            }
            Treatment::Duplicate(copies) => {
                for _ in 0..copies {
                    self.travel(from, to, origin, Duration::ZERO, bytes.clone());
                }
                self.travel(from, to, origin, Duration::ZERO, bytes);
            }
        }
    }

    pub(super) fn travel(&mut self, from: NodeIdx, to: NodeIdx, origin: Origin, extra: Duration, mut bytes: Vec<u8>) {
        let fate = self.network.datagram(self.now, from, to, bytes.len());
        let Arrival { after, again, replay, damage } = match fate {
            Fate::Lost(to) => {
                self.traffic.lost(to);
                return;
            }
            Fate::Arrives(arrival) => arrival,
        };

        let sent = self.now + extra;
        if let Some(again) = again {
            self.traffic.duplicated += 1;
            self.queue.push(sent + again, Scheduled::Arrival { from, to, origin, bytes: bytes.clone() });
        }
        if let Some(replay) = replay {
            self.traffic.replayed += 1;
            if replay >= HOUR {
                self.traffic.replayed_after_hours += 1;
            }
            let origin = Origin { counts: false, ..origin };
            self.queue.push(sent + replay, Scheduled::Arrival { from, to, origin, bytes: bytes.clone() });
        }

        let origin = Origin { counts: origin.counts && damage.is_none(), ..origin };
        if let Some(damage) = damage {
            damage.apply(&mut bytes);
            match damage {
                Damage::Corrupted(_) => self.traffic.corrupted += 1,
                Damage::Truncated(_) => self.traffic.truncated += 1,
            }
        }
        self.queue.push(sent + after, Scheduled::Arrival { from, to, origin, bytes });
    }

    pub(super) fn arrive(&mut self, from: NodeIdx, to: NodeIdx, origin: Origin, bytes: Vec<u8>) {
        // A cut also stops datagrams that are already in flight. Otherwise a scripted cut would leak.
        if self.network.is_cut(from, to, Class::Datagrams) {
            self.traffic.lost(LostTo::Cut);
            return;
        }
        if self.network.is_clogged(from, to) {
            self.wait_for_unclogging(from, to, origin, bytes);
            return;
        }

        let recipient = self.recipient(to);
        if origin.counts {
            self.note_contact(from, origin.boot, recipient);
        } else {
            self.note_stale_replay(origin.sent);
        }
        self.deliver(self.source(from), recipient, bytes);
    }

    /// Records the replay of a packet from time `sent`, which may mention instances that have since ended.
    pub(super) fn note_stale_replay(&mut self, sent: Time) {
        let later = self.history.lives.iter().rev().take_while(|life| life.from > sent);
        let restarted: BTreeSet<NodeIdx> =
            later.map(|life| life.node).filter(|node| self.slots[node.0].boots > 1).collect();
        for node in restarted {
            self.history.note_moment(FaultKind::Ghost(node), self.now);
        }
    }

    pub(super) fn deliver(&mut self, from: SocketAddr, to: NodeIdx, bytes: Vec<u8>) {
        let boot = self.slots[to.0].boots;
        self.feed(to, boot, Input::Datagram { from, bytes });
    }
}
