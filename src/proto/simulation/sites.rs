//! Fault sites: named places in the protocol where a simulated node occasionally does something that is legal but rare, like FoundationDB's
//! BUGGIFY.
//!
//! No site may break a guarantee, so any failure that one causes is a bug. Without the `simulation` feature no site fires: [`Sites::fires`]
//! is constantly `false`. Each site has its own random sequence, so enabling one affects neither the other sites nor the node's other
//! random choices.

use std::time::Duration;

use crate::base::hash::fmix64;
use crate::proto::InstanceId;
use crate::proto::simulation::named::named;

named! {
/// A place where a simulated node may behave unusually.
pub enum Site {
    /// A timer fires early, so its handler must check whether there is work to do. Timers that promise an exact time are exempt.
    EarlyTimer,
    /// A timer fires up to 25 % late, as on a busy machine.
    LateTimer,
    /// A batch is sent with one message per packet, so every packet must make sense on its own.
    SingleBatch,
    /// A batch goes over TCP although it would fit into a datagram.
    StreamBatch,
    /// Another member's root hash is treated as different, so that equal states are compared.
    NeedlessPull,
    /// A pull requests everything, as if all sums below the root differed.
    FullExchange,
    /// The answer to a pull is split into the smallest chunks.
    SmallChunk,
    /// A pull is aborted midway. Applied records stay, but the peer's seen dots are not adopted.
    AbortPull,
    /// A pull is refused as if too many were being served.
    BusyExchange,
    /// New records and root hashes are left out of a SWIM packet. Anti-entropy delivers them later.
    DropPiggyback,
    /// A connection that has been idle for a second is closed.
    CloseStream,
    /// The round-trip estimate for Asks is reset, so that they are repeated too early or too late.
    ForgetRtt,
    /// An answer waits for its sender's member table, as if the members differed.
    DeferAnswer,
    /// The first Ask is also relayed through two other members.
    RelayAtOnce,
    /// The caller gets the outputs in two parts. The second comes with the next input, which follows at once.
    SplitOutputs,
    /// A node works on a change of members one child at a time, as it does on thousands at a time in a large scope.
    SmallSteps,
}
}

const SITES: usize = Site::ALL.len();

/// The enabled fault sites and their probabilities. There are none by default, and never in production.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultSites {
    /// For each site, the threshold below which a random number fires it.
    chances: [u64; SITES],
    seed: u64,
}

impl FaultSites {
    /// Creates a plan without sites. Sites that are added later derive their randomness from this seed and the node's instance.
    pub fn seeded(seed: u64) -> Self {
        FaultSites { seed, ..FaultSites::default() }
    }

    /// Makes a site fire with this probability, from 0 to 1, each time it is reached.
    ///
    /// Above about 0.5, pulls may be aborted or refused for ever.
    #[must_use]
    pub fn with(mut self, site: Site, probability: f64) -> Self {
        // The cast saturates, so a probability of 1 fires for all but one number in 2^64.
        self.chances[site as usize] = (probability * (1u128 << 64) as f64) as u64;
        self
    }

    /// Returns the same sites with another seed.
    #[must_use]
    pub fn reseeded(self, seed: u64) -> Self {
        FaultSites { seed, ..self }
    }

    /// Returns the probability that a site fires.
    pub fn probability(&self, site: Site) -> f64 {
        self.chances[site as usize] as f64 / (1u128 << 64) as f64
    }

    /// Whether no site is enabled.
    pub fn is_empty(&self) -> bool {
        self.chances.iter().all(|chance| *chance == 0)
    }
}

/// How much of the outputs the caller gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Portion {
    /// All outputs, unless the site fires.
    #[default]
    Any,
    /// None until the next input.
    Withheld,
    /// All remaining outputs.
    Rest,
}

/// The fault sites of one node.
#[derive(Debug, Default)]
pub(crate) struct Sites {
    plan: FaultSites,
    drawn: [u64; SITES],
    portion: Portion,
}

impl Sites {
    pub(crate) fn new(plan: FaultSites, instance: InstanceId) -> Self {
        let plan = plan.reseeded(fmix64(plan.seed ^ fmix64(instance.get())));
        Sites { plan, ..Sites::default() }
    }

    /// Whether a site fires now.
    #[inline]
    pub(crate) fn fires(&mut self, site: Site) -> bool {
        let chance = self.plan.chances[site as usize];
        cfg!(feature = "simulation") && chance != 0 && self.draw(site) < chance
    }

    fn draw(&mut self, site: Site) -> u64 {
        let drawn = &mut self.drawn[site as usize];
        *drawn += 1;
        fmix64(fmix64(self.plan.seed ^ (site as u64) << 56).wrapping_add(*drawn))
    }

    fn fraction(&mut self, site: Site) -> f64 {
        (self.draw(site) >> 40) as f64 / (1u64 << 24) as f64
    }

    /// Returns the delay of a timer after fault injection. It is shortened only if `may_be_early` is set.
    pub(crate) fn timer_delay(&mut self, after: Duration, may_be_early: bool) -> Duration {
        /// The shortest delay, so that a timer that is set again for its remaining time can't fire endlessly in one instant.
        const EARLIEST: Duration = Duration::from_millis(1);
        if may_be_early && self.fires(Site::EarlyTimer) {
            after.mul_f64(self.fraction(Site::EarlyTimer)).max(EARLIEST).min(after)
        } else if self.fires(Site::LateTimer) {
            after.mul_f64(1.0 + self.fraction(Site::LateTimer) / 4.0)
        } else {
            after
        }
    }

    /// Whether the next output must wait for the next input. Outputs that include user events are never withheld, because an event must not
    /// appear later than its effects on other nodes.
    #[inline]
    pub(crate) fn withholds_output(&mut self, has_events: impl FnOnce() -> bool) -> bool {
        if self.portion == Portion::Any && self.fires(Site::SplitOutputs) && !has_events() {
            self.portion = Portion::Withheld;
        }
        self.is_withholding()
    }

    /// Whether outputs are waiting for the next input, which must then follow at once.
    #[inline]
    pub(crate) fn is_withholding(&self) -> bool {
        cfg!(feature = "simulation") && self.portion == Portion::Withheld
    }

    /// Notes that an input has arrived.
    #[inline]
    pub(crate) fn release_outputs(&mut self) {
        if self.is_withholding() {
            self.portion = Portion::Rest;
        }
    }

    /// Notes that all outputs were taken.
    #[inline]
    pub(crate) fn outputs_taken(&mut self) {
        self.portion = Portion::Any;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sites_are_named_in_kebab_case_and_found_in_any_spelling() {
        assert_eq!(Site::FullExchange.to_string(), "full-exchange");
        for spelling in ["full-exchange", "FullExchange", "full_exchange"] {
            assert_eq!(spelling.parse(), Ok(Site::FullExchange));
        }
        assert!("full".parse::<Site>().expect_err("no such site").contains("abort-pull"));
        assert!(Site::ALL.iter().all(|site| site.statement().ends_with('.')));
        assert_eq!(Site::CloseStream.statement(), "A connection that has been idle for a second is closed.");
    }

    /// Goal: a site fires at the requested rate, never by default, and independently of other sites. Method: count firings with and without
    /// another site in between. Without the feature, nothing may fire.
    #[test]
    fn a_site_fires_as_often_as_asked_and_by_itself() {
        let me = InstanceId::new(7);
        let mut alone = Sites::new(FaultSites::seeded(1).with(Site::AbortPull, 0.25), me);
        let plan = FaultSites::seeded(1).with(Site::AbortPull, 0.25).with(Site::EarlyTimer, 1.0);
        let mut beside = Sites::new(plan, me);
        let mut fired = 0;
        for _ in 0..10_000 {
            let fires = alone.fires(Site::AbortPull);
            fired += u64::from(fires);
            assert_eq!(beside.fires(Site::EarlyTimer), cfg!(feature = "simulation"));
            assert_eq!(beside.fires(Site::AbortPull), fires);
            assert!(!alone.fires(Site::EarlyTimer));
        }
        if cfg!(feature = "simulation") {
            assert!((2_300..2_700).contains(&fired))
        } else {
            assert_eq!(fired, 0)
        }
        assert_eq!(plan.probability(Site::AbortPull), 0.25);
        assert!(FaultSites::default().is_empty() && !plan.is_empty());
    }
}
