//! The results of a flood, and the checks on them.

use std::fmt;
use std::time::Duration;

use haulout::BoxError;

use crate::Plan;
use crate::datagrams::Sent;
use crate::stats::{quantile, show};

/// The maximum memory growth during a flood. It covers queues and half-open connections; socket buffers belong to the kernel.
const GROWTH_BYTES_MAX: u64 = 32 << 20;

/// Events that must not happen, summed over all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    pub(crate) downs: u64,
    pub(crate) rejoins: u64,
    pub(crate) moved: u64,
    /// Children that were running and started again.
    pub(crate) restarted: u64,
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) plan: Plan,
    pub(crate) sent: Sent,
    pub(crate) opened: u64,
    pub(crate) ended: u64,
    /// Datagrams that the victim read, including honest ones.
    pub(crate) arrived: u64,
    /// Datagrams dropped because the victim's socket buffer was full.
    pub(crate) dropped: u64,
    pub(crate) refused: Vec<(String, u64)>,
    /// CPU cores used by the victim, and by the attacker and client together.
    pub(crate) busy: (f64, f64),
    pub(crate) resident_bytes: u64,
    pub(crate) resident_bytes_max: u64,
    /// Start latencies before and during the flood.
    pub(crate) baseline: Vec<Duration>,
    pub(crate) flooded: Vec<Duration>,
    pub(crate) loss: Loss,
}

impl Report {
    fn p99(latencies: &[Duration]) -> Duration {
        quantile(latencies, 990)
    }

    fn growth_bytes(&self) -> u64 {
        self.resident_bytes_max.saturating_sub(self.resident_bytes)
    }

    /// Checks that the flood did not disturb the cluster. Timings are not checked.
    ///
    /// # Errors
    /// Lists every check that failed.
    pub(crate) fn check(&self) -> Result<(), BoxError> {
        let Loss { downs, rejoins, moved, restarted } = self.loss;
        let checks = [
            (downs > 0, format!("{downs} members were declared down")),
            (rejoins > 0, format!("{rejoins} members had to take a new identity")),
            (moved + restarted > 0, format!("{moved} children moved, {restarted} restarted")),
            (self.growth_bytes() > GROWTH_BYTES_MAX, format!("memory grew by {} B", self.growth_bytes())),
        ];
        let failures: Vec<_> = checks.into_iter().filter(|(has_failed, _)| *has_failed).map(|(_, what)| what).collect();
        if failures.is_empty() { Ok(()) } else { Err(format!("FAILED: {}", failures.join("; ")).into()) }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sent = &self.sent;
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let mode = if self.plan.is_keyed { "with a keyring" } else { "in plaintext" };
        writeln!(f, "a flood of {:?} against one of {} nodes {mode}", self.plan.flood, self.plan.nodes)?;
        writeln!(
            f,
            "forged datagrams       {} sent ({:.0}/s), {} with a member's address, {} rejected by the kernel",
            sent.total(),
            sent.per_second(),
            sent.spoofed,
            sent.failed
        )?;
        writeln!(f, "  by kind              {:?}", sent.by_forgery)?;
        let offered = (self.arrived + self.dropped).max(1);
        writeln!(
            f,
            "arrived                {}; dropped by a full buffer {} ({:.3} %, honest and forged alike)",
            self.arrived,
            self.dropped,
            self.dropped as f64 * 100.0 / offered as f64
        )?;
        writeln!(f, "half-open connections  {} opened, {} closed by the victim", self.opened, self.ended)?;
        writeln!(f, "refused by the victim  {:?}", self.refused)?;
        writeln!(
            f,
            "falsely declared down  {}, new identities {}; children moved {}, restarted {}",
            self.loss.downs, self.loss.rejoins, self.loss.moved, self.loss.restarted
        )?;
        writeln!(
            f,
            "CPU cores used         {:.2} by the victim, {:.2} by attacker and client",
            self.busy.0, self.busy.1
        )?;
        writeln!(
            f,
            "resident set           {:.1} MiB before, {:.1} MiB at most",
            mebibytes(self.resident_bytes),
            mebibytes(self.resident_bytes_max)
        )?;
        for (when, latencies) in [("without", &self.baseline), ("with", &self.flooded)] {
            let median = quantile(latencies, 500);
            let p99 = Report::p99(latencies);
            let count = latencies.len();
            writeln!(f, "starts {when:7} flood   median {}, p99 {}, of {count}", show(median), show(p99))?;
        }
        Ok(())
    }
}
