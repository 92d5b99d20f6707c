//! The parameters of a link.

use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, de};

use crate::base::random::Range;

/// How a link treats its traffic. Reordering needs no setting, because it follows from the range of the delay.
///
/// Probabilities are from 0 to 1, and apply to each datagram independently.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Link {
    /// The delay of a datagram.
    pub delay: Range,
    /// The probability that a datagram or TCP segment takes `tail_delay` longer.
    #[serde(deserialize_with = "chance")]
    pub tail: f64,
    /// The extra delay of the slowest packets.
    pub tail_delay: Range,
    /// The probability that a datagram is lost.
    #[serde(deserialize_with = "chance")]
    pub loss: f64,
    /// The additional probability of loss during a burst. This is the Gilbert-Elliott model, driven by time.
    #[serde(deserialize_with = "chance")]
    pub burst_loss: f64,
    /// The time between two bursts.
    pub burst_every: Range,
    /// The length of a burst.
    pub burst_length: Range,
    /// The probability that a datagram arrives twice.
    #[serde(deserialize_with = "chance")]
    pub duplicate: f64,
    /// The probability that a copy of a datagram arrives much later.
    #[serde(deserialize_with = "chance")]
    pub replay: f64,
    /// The delay of that copy.
    pub replay_after: Range,
    /// The probability that one to three bits of a datagram flip. Connections are not affected.
    #[serde(deserialize_with = "chance")]
    pub corrupt: f64,
    /// The probability that a datagram is truncated. Connections are not affected.
    #[serde(deserialize_with = "chance")]
    pub truncate: f64,
    /// The bandwidth in bytes per second, or `None` for unlimited. Excess datagrams wait in a queue, and connections slow down.
    pub bandwidth: Option<u64>,
    /// The size of that queue. Datagrams that do not fit are lost.
    pub queue_bytes: u64,
    /// Larger datagrams are lost. `None` means no limit.
    pub mtu: Option<usize>,
    /// The probability, per frame, that its connection is reset.
    #[serde(deserialize_with = "chance")]
    pub reset: f64,
}

impl Default for Link {
    /// A good local network: 0.5 to 1.5 ms and no loss. The ranges of disabled faults have typical values.
    fn default() -> Self {
        Link {
            delay: Range::new(Duration::from_micros(500), Duration::from_micros(1_500)),
            tail: 0.0,
            tail_delay: Range::millis(50, 500),
            loss: 0.0,
            burst_loss: 0.0,
            burst_every: Range::millis(5_000, 30_000),
            burst_length: Range::millis(100, 2_000),
            duplicate: 0.0,
            replay: 0.0,
            replay_after: Range::millis(2_000, 120_000),
            corrupt: 0.0,
            truncate: 0.0,
            bandwidth: None,
            queue_bytes: 64 * 1024,
            mtu: None,
            reset: 0.0,
        }
    }
}

impl Link {
    /// The longest delay that is not a fault. Zones of one region, and regions of one continent, are this close.
    pub(crate) const ORDINARY_DELAY_MAX: Duration = Duration::from_millis(25);

    /// Whether it only delays, loses and duplicates packets.
    pub fn is_plain(&self) -> bool {
        let rare = [self.tail, self.burst_loss, self.replay, self.corrupt, self.truncate, self.reset];
        rare == [0.0; 6] && self.bandwidth.is_none() && self.mtu.is_none()
    }

    /// Returns how bad the link is.
    pub fn severity(&self) -> Severity {
        let tail = if self.tail > 0.0 { self.tail_delay.max } else { Duration::ZERO };
        Severity {
            loss: self.loss,
            burst_loss: self.burst_loss,
            damage: 1.0 - (1.0 - self.corrupt) * (1.0 - self.truncate),
            reset: self.reset,
            delay_max: self.delay.max + tail,
            bandwidth: self.bandwidth.filter(|bandwidth| *bandwidth < ORDINARY_BANDWIDTH),
            mtu: self.mtu,
        }
    }
}

/// How bad a link is. The checker uses this to decide what the link may excuse.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Severity {
    /// The probability that a datagram is lost.
    pub loss: f64,
    /// The additional probability of loss during a burst.
    pub burst_loss: f64,
    /// The probability that a datagram arrives damaged, so that its receiver rejects it.
    pub damage: f64,
    /// The probability, per frame, that its connection is reset.
    pub reset: f64,
    /// The longest delay, without queueing.
    pub delay_max: Duration,
    /// The bandwidth in bytes per second, if it is below 10 Mbit/s. A faster link excuses nothing.
    pub bandwidth: Option<u64>,
    /// The largest datagram that gets through.
    pub mtu: Option<usize>,
}

/// 10 Mbit/s, in bytes per second.
const ORDINARY_BANDWIDTH: u64 = 1_250_000;
/// With this loss, one round trip in four succeeds.
const HEAVY_LOSS: f64 = 0.5;
/// With this delay, a round trip takes as long as the default `confirm_timeout`.
const HEAVY_DELAY: Duration = Duration::from_millis(500);

impl Severity {
    /// Returns the probability that a datagram does not arrive intact when the link is at its worst.
    pub fn loss_max(&self) -> f64 {
        1.0 - (1.0 - self.loss) * (1.0 - self.burst_loss) * (1.0 - self.damage)
    }

    /// Whether two nodes may miss any deadline in communicating, despite retries and relays.
    pub fn is_heavy(&self) -> bool {
        self.loss_max() >= HEAVY_LOSS || self.delay_max >= HEAVY_DELAY || self.bandwidth.is_some() || self.mtu.is_some()
    }

    /// Whether it is worse than `other` in any respect.
    pub fn is_worse_than(&self, other: &Severity) -> bool {
        // `None` means unlimited.
        let room = |severity: &Severity| (severity.bandwidth.unwrap_or(u64::MAX), severity.mtu.unwrap_or(usize::MAX));
        let (bandwidth, mtu) = room(self);
        let (other_bandwidth, other_mtu) = room(other);
        self.loss > other.loss
            || self.burst_loss > other.burst_loss
            || self.damage > other.damage
            || self.reset > other.reset
            || self.delay_max > other.delay_max
            || bandwidth < other_bandwidth
            || mtu < other_mtu
    }
}

fn chance<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    let chance = f64::deserialize(deserializer)?;
    if !(0.0..=1.0).contains(&chance) {
        return Err(de::Error::custom(format!("{chance} is not a probability from 0 to 1")));
    }
    Ok(chance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_read_from_the_fields_that_differ_and_written_with_all() {
        let text = "delay = \"1ms..60ms\"\nloss = 0.25\nreplay = 1\nbandwidth = 65536\nreplay_after = \"3s\"\n";
        let link: Link = toml::from_str(text).expect("a link");
        let expected = Link {
            delay: Range::millis(1, 60),
            loss: 0.25,
            replay: 1.0,
            bandwidth: Some(65_536),
            replay_after: Range::millis(3_000, 3_000),
            ..Link::default()
        };
        assert_eq!(link, expected);
        let written = toml::to_string(&link).expect("it can be written");
        assert_eq!(toml::from_str(&written), Ok(link), "{written}");
        assert!(toml::from_str::<Link>("lost = 0.25").is_err(), "a misspelt fault is no fault");
        assert!(toml::from_str::<Link>("delay = \"60ms..1ms\"").is_err());
        for wrong in ["nan", "-0.5", "1.5", "inf"] {
            assert!(toml::from_str::<Link>(&format!("loss = {wrong}")).is_err(), "{wrong} is no probability");
        }
    }

    #[test]
    fn a_link_is_as_severe_as_its_faults() {
        let good = Link::default().severity();
        assert_eq!(good.loss_max(), 0.0);
        assert!(!good.is_worse_than(&good));
        let halves = Link { loss: 0.5, burst_loss: 0.5, corrupt: 0.5, ..Link::default() };
        assert_eq!(halves.severity().loss_max(), 0.875);
        for worse in [
            Link { loss: 0.1, ..Link::default() },
            Link { truncate: 0.1, ..Link::default() },
            Link { tail: 0.1, ..Link::default() },
            Link { bandwidth: Some(1_000_000), ..Link::default() },
            Link { mtu: Some(1_400), ..Link::default() },
        ] {
            assert!(worse.severity().is_worse_than(&good) && !good.is_worse_than(&worse.severity()), "{worse:?}");
            assert_eq!(worse.is_plain(), worse.loss > 0.0);
        }
    }
}
