//! `on-demand`: random runs with on-demand children and streams. `first-calls`: how many first calls a cluster sustains.

use clap::Args;
use haulout::proto::{Rule, Rules};
use haulout_sim::on_demand::{Setup, first_calls, run};
use haulout_sim::trace::{At, TraceText};
use haulout_sim::{Violation, crew};

use super::Wrong;
use super::args::reproduce_in;

/// The arguments of `on-demand`.
#[derive(Args)]
pub(crate) struct OnDemand {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Disables a protocol rule. May be repeated.
    #[arg(long, value_name = "RULE", value_parser = haulout_sim::scenario::rule_named)]
    without: Vec<Rule>,
    /// Prints every event to standard error. Use it with one seed.
    #[arg(long)]
    trace: bool,
}

/// What is kept of the run of one seed.
struct Outcome {
    setup: Setup,
    violations: Vec<Violation>,
    counts: Counts,
}

/// What happened in one run, or in all of them.
#[derive(Default)]
struct Counts {
    calls: usize,
    streams: usize,
    starts: u64,
    stops: u64,
}

impl OnDemand {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        let without = self.without.iter().fold(Rules::default(), |rules, rule| rules.and(*rule));
        let trace = if self.trace { TraceText::Print } else { TraceText::Off };
        let work = |seed| {
            let ran = run(seed, without, trace);
            let cluster = &ran.cluster;
            let stats = ran.cluster.total_stats();
            let counts = Counts {
                calls: cluster.asks().len(),
                streams: cluster.subscriptions().len(),
                starts: stats.starts_on_demand,
                stops: stats.stops_idle,
            };
            Outcome { setup: ran.setup, violations: ran.violations, counts }
        };

        let mut failed = 0;
        let mut total = Counts::default();
        let seeds = self.from..self.from.saturating_add(self.seeds);
        crew::each(crew::cores(), seeds, work, |seed, Outcome { setup, violations, counts }| {
            total.calls += counts.calls;
            total.streams += counts.streams;
            total.starts += counts.starts;
            total.stops += counts.stops;
            if let Some(first) = violations.first() {
                failed += 1;
                println!("FAILED {} t={} seed={seed}: {}\n    {setup:?}", first.invariant, At(first.at), first.detail);
                println!("reproduce: {}", reproduce_in("on-demand", seed, &self.without));
            }
            true
        });

        let Counts { calls, streams, starts, stops } = total;
        println!("{calls} calls, of which {streams} subscriptions; {starts} starts and {stops} idle stops");
        let verdict = if failed == 0 { "PASSED" } else { "FAILED" };
        println!("{verdict} {} of {} seeds passed", self.seeds - failed, self.seeds);
        Ok(u8::from(failed > 0))
    }
}

/// The arguments of `first-calls`.
#[derive(Args)]
pub(crate) struct FirstCalls {
    /// The sizes of the clusters.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=300), default_value = "3,10,30,100")]
    nodes: Vec<u16>,
    /// The number of calls, each to a new child.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 10_000)]
    calls: u32,
    /// The calls in flight in the whole cluster.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), default_value_t = 256)]
    in_flight: u32,
}

impl FirstCalls {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        println!(
            "| nodes | first calls a second | median | failed | packets per node and child | processor time per node and child |"
        );
        println!("|---:|---:|---:|---:|---:|---:|");
        for &nodes in &self.nodes {
            let result = first_calls(nodes.into(), self.calls as usize, self.in_flight as usize);
            println!(
                "| {nodes} | {:.0} | {:.1?} | {} | {:.1} | {:.0?} |",
                result.per_second, result.median, result.failed, result.packets_per_node, result.cpu_per_node
            );
        }
        Ok(0)
    }
}
