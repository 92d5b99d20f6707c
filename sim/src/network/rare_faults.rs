//! The rare faults of a link: loss bursts, tail latency, replays, damage, limited bandwidth and resets.
//!
//! Each kind has its own random stream, and consumes the same amount of it for every datagram regardless of its fate. So adding or
//! removing one kind does not shift the others.

use std::time::Duration;

use haulout::proto::Time;

use super::{Arrival, Damage, Fate, Link, LostTo, retransmission_delay};
use crate::base::random::{Random, Range};

/// The minimum length of bursts and of the gaps between them, so that a range of zero does not stop time.
const PERIOD_MIN: Duration = Duration::from_millis(1);

/// The state of the rare faults of one link.
#[derive(Debug)]
pub(super) struct RareFaults {
    tails: Random,
    replays: Random,
    corruptions: Random,
    truncations: Random,
    resets: Random,
    segments: Random,
    bursts: Bursts,
    line: Line,
}

impl RareFaults {
    pub(super) fn new(seed: u64, link: u64) -> Self {
        let stream = |name: &str| Random::numbered(seed, name, link);
        RareFaults {
            tails: stream("link tails"),
            replays: stream("link replays"),
            corruptions: stream("link corruptions"),
            truncations: stream("link truncations"),
            resets: stream("link resets"),
            segments: stream("link segments"),
            bursts: Bursts {
                periods: stream("link periods"),
                losses: stream("link bursts"),
                bad: true,
                until: Time::ZERO,
            },
            line: Line::default(),
        }
    }

    /// Applies the rare faults to a datagram. `plain` is its fate under the ordinary faults.
    pub(super) fn datagram(&mut self, link: &Link, now: Time, bytes: usize, plain: Fate) -> Fate {
        let tail = late(&mut self.tails, link.tail, link.tail_delay).unwrap_or_default();
        let replay = late(&mut self.replays, link.replay, link.replay_after);
        let corruption = fork(&mut self.corruptions, link.corrupt).map(Damage::Corrupted);
        let truncation = fork(&mut self.truncations, link.truncate).map(Damage::Truncated);
        let burst = self.bursts.strike(link, now);

        let mut arrival = match plain {
            Fate::Arrives(_) if burst => return Fate::Lost(LostTo::Noise),
            Fate::Arrives(_) if link.mtu.is_some_and(|mtu| bytes > mtu) => return Fate::Lost(LostTo::Mtu),
            Fate::Arrives(arrival) => arrival,
            Fate::Lost(_) => return plain,
        };
        let Some(queued) = self.line.datagram(link, now, bytes) else { return Fate::Lost(LostTo::Queue) };
        let later = queued + tail;
        arrival.after += later;
        arrival.again = arrival.again.map(|again| again + later);
        Fate::Arrives(Arrival { replay, damage: truncation.or(corruption), ..arrival })
    }

    /// Returns the extra delay of a TCP segment.
    pub(super) fn segment(&mut self, link: &Link, now: Time, bytes: usize) -> Duration {
        let mut delay = late(&mut self.segments, link.tail, link.tail_delay).unwrap_or_default();
        if self.bursts.is_bad(link, now) {
            let mut draws = self.segments.fork();
            delay += retransmission_delay(&mut draws, link.burst_loss);
        }
        delay + self.line.segment(link, now, bytes)
    }

    /// Decides whether a connection is reset while it carries a frame. If so, returns how long each side takes to notice.
    pub(super) fn reset(&mut self, link: &Link) -> Option<[Duration; 2]> {
        let mut times = fork(&mut self.resets, link.reset)?;
        // A middlebox may drop a connection at any time, and notify either side first.
        let apart = Range::new(Duration::ZERO, link.delay.max * 4);
        Some([times.duration(apart), times.duration(apart)])
    }
}

/// Returns a duration in the range, with this probability. A disabled fault consumes no random numbers.
fn late(random: &mut Random, probability: f64, range: Range) -> Option<Duration> {
    if probability == 0.0 {
        return None;
    }
    let happens = random.chance(probability);
    let duration = random.duration(range);
    happens.then_some(duration)
}

fn fork(random: &mut Random, probability: f64) -> Option<Random> {
    if probability == 0.0 {
        return None;
    }
    let happens = random.chance(probability);
    let fork = random.fork();
    happens.then_some(fork)
}

/// Alternating good and bad periods. They depend only on time, not on the traffic.
#[derive(Debug)]
struct Bursts {
    periods: Random,
    losses: Random,
    bad: bool,
    until: Time,
}

impl Bursts {
    /// Whether a datagram is lost in a burst.
    fn strike(&mut self, link: &Link, now: Time) -> bool {
        if link.burst_loss > 0.0 {
            let is_lost = self.losses.chance(link.burst_loss);
            let is_bad = self.is_bad(link, now);
            is_lost && is_bad
        } else {
            false
        }
    }

    fn is_bad(&mut self, link: &Link, now: Time) -> bool {
        if link.burst_loss == 0.0 {
            return false;
        }
        while self.until <= now {
            self.bad = !self.bad;
            let range = if self.bad { link.burst_length } else { link.burst_every };
            self.until = self.until + self.periods.duration(range).max(PERIOD_MIN);
        }
        self.bad
    }
}

/// A line with limited bandwidth and a queue.
///
/// Datagrams enter the queue as they come. Connections react to congestion: they fill at most half of the queue, and the rest waits at
/// the sender.
#[derive(Debug, Default)]
struct Line {
    datagrams_until: Time,
    streams_until: Time,
}

impl Line {
    /// Returns the queueing and transmission time of a datagram, or `None` if the queue is full.
    fn datagram(&mut self, link: &Link, now: Time, bytes: usize) -> Option<Duration> {
        let Some(rate) = link.bandwidth.map(|rate| rate.max(1)) else { return Some(Duration::ZERO) };
        let waiting = bytes_in(self.datagrams_until.since(now), rate);
        let streams = bytes_in(self.streams_until.since(now), rate).min(link.queue_bytes / 2);
        let size = bytes as u64;
        if waiting + streams + size > link.queue_bytes {
            return None;
        }
        let sending = time_of(size, rate);
        self.datagrams_until = self.datagrams_until.max(now) + sending;
        if self.streams_until > now {
            self.streams_until = self.streams_until + sending;
        }
        Some(time_of(streams, rate) + self.datagrams_until.since(now))
    }

    /// Returns the queueing and transmission time of a TCP segment.
    fn segment(&mut self, link: &Link, now: Time, bytes: usize) -> Duration {
        let Some(rate) = link.bandwidth.map(|rate| rate.max(1)) else { return Duration::ZERO };
        self.streams_until = self.streams_until.max(self.datagrams_until).max(now) + time_of(bytes as u64, rate);
        self.streams_until.since(now)
    }
}

const NANOS: u128 = 1_000_000_000;

fn bytes_in(time: Duration, rate: u64) -> u64 {
    u64::try_from(time.as_nanos() * u128::from(rate) / NANOS).unwrap_or(u64::MAX / 4)
}

fn time_of(bytes: u64, rate: u64) -> Duration {
    Duration::from_nanos(u64::try_from(u128::from(bytes) * NANOS / u128::from(rate)).unwrap_or(u64::MAX))
}
