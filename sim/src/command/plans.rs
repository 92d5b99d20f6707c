//! `plans`: random runs in which an operator plans, drains and restarts.

use clap::Args;
use haulout::proto::{Rule, Rules};
use haulout_sim::trace::At;
use haulout_sim::{crew, plans};

use super::args::reproduce_in;

/// The arguments of `plans`.
#[derive(Args)]
pub(crate) struct Plans {
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Disables a protocol rule. May be repeated.
    #[arg(long, value_name = "RULE", value_parser = haulout_sim::scenario::rule_named)]
    without: Vec<Rule>,
}

impl Plans {
    pub(crate) fn execute(&self) -> u8 {
        let without = self.without.iter().fold(Rules::default(), |rules, rule| rules.and(*rule));
        let seeds = self.from..self.from.saturating_add(self.seeds);
        let mut failed = 0;
        let mut moves = 0;
        crew::each(
            crew::cores(),
            seeds,
            |seed| plans::run(seed, without),
            |seed, ran| {
                moves += ran.moves;
                if let Some(violation) = ran.violation {
                    failed += 1;
                    println!("FAILED {} t={} seed={seed}: {}", violation.invariant, At(violation.at), violation.detail);
                    println!("reproduce: {}", reproduce_in("plans", seed, &self.without));
                }
                true
            },
        );
        let verdict = if failed == 0 { "PASSED" } else { "FAILED" };
        println!("{verdict} {} of {} seeds passed, with {moves} planned moves", self.seeds - failed, self.seeds);
        u8::from(failed > 0)
    }
}
