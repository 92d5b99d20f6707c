//! Discovery: a node looks for any member while it has none, and periodically for seeds that it has lost.

use std::net::SocketAddr;
use std::time::Duration;

use rand_core::Rng;

use super::{Membership, Tick};
use crate::proto::{InstanceId, Rule, Stats, Time, Wakeup};

/// The shortest interval, however short `settle_timeout` is.
const SEEK_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// How often a node with members contacts the seeds that are not among them, so that clusters that started separately merge.
const SEEDS_INTERVAL: Duration = Duration::from_secs(15);

impl Membership {
    /// Sets the resolved addresses of the seeds.
    pub(crate) fn set_seeds(&mut self, seeds: impl Iterator<Item = SocketAddr>) {
        let me = self.me().addr;
        self.seeds.clear();
        self.seeds.extend(seeds.filter(|seed| *seed != me));
    }

    /// Notes that an instance answered at the address of a seed, although it may advertise another.
    pub(crate) fn note_seed(&mut self, instance: InstanceId) {
        let active = &self.active;
        self.found_at_seeds.retain(|found| active.contains_key(found));
        self.found_at_seeds.insert(instance);
    }

    /// Schedules a round of discovery, unless an earlier one is scheduled.
    pub(super) fn seek_at(&mut self, at: Time) {
        if self.next_seek.is_none_or(|next| at < next) {
            self.next_seek = Some(at);
            self.timers.set(at, Wakeup::Membership, Tick::Seek);
        }
    }

    /// Runs a round of discovery and schedules the next: soon while there are no members, otherwise rarely.
    pub(super) fn seek(&mut self, now: Time, stats: &mut Stats) {
        self.next_seek = None;
        if self.has_left {
            return;
        }

        let is_alone = self.active.is_empty();
        let has_seed = self.active.values().any(|member| self.is_at_seed(member));
        let is_cut_off = is_alone || !(self.seeds.is_empty() || has_seed);
        // In a large cluster, only about sixteen members resolve the seeds.
        self.wants_seeds = is_alone || self.rng.next_u64() % self.active.len() as u64 <= 16;

        if is_alone {
            let me = self.me();
            let known: Vec<_> =
                self.foca.iter_membership_state().map(|member| *member.id()).filter(|id| id.addr != me.addr).collect();
            for _ in 0..2.min(known.len()) {
                let chosen = known[(self.rng.next_u64() % known.len() as u64) as usize];
                self.announce(chosen, stats);
            }
        } else if self.seeks < 8 {
            // The first feed may have been lost or short; the periodic announce would be half a minute away.
            if let Some(member) = self.pick() {
                self.announce(member, stats);
            }
        }

        self.seeks = self.seeks.saturating_add(1);
        let pause = match (is_cut_off, self.seeks) {
            (_, ..=4) => self.alone_interval / 4,
            (true, _) | (_, ..=8) => self.alone_interval,
            (false, _) => SEEDS_INTERVAL,
        };
        let pause = if is_alone { pause } else { self.stretched(pause) };
        // The pause outlasts the overload that has stretched it, and this node may be cut off from the cluster by then.
        let pause = pause.clamp(SEEK_INTERVAL_MIN, SEEDS_INTERVAL);
        if self.rules.lacks(Rule::KeepSeeking) && self.seeks > 1 {
            return;
        }
        let jitter = pause.mul_f64((self.rng.next_u64() % 256) as f64 / 1024.0);
        // Discovery repeats because foca announces a node only once, and that announcement may be lost.
        self.seek_at(now + pause + jitter);
        self.after_call(now, stats);
    }
}
