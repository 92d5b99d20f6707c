//! `deploys`: how often children move while a service is deployed.

use std::time::Duration;

use clap::Args;
use haulout_sim::crew;
use haulout_sim::deploys::{Deploy, measure, measure_waiting};

use super::Wrong;

/// How long children wait for their node in the rows where they wait. This is longer than a restart takes.
const WAIT: Duration = Duration::from_mins(1);

/// One way to deploy, which has a row for each value of `--at-once`.
struct Variant {
    keeps_names: bool,
    has_version: bool,
    /// Whether children wait for their node.
    waits: bool,
}

const VARIANTS: [Variant; 6] = [
    Variant { keeps_names: false, has_version: true, waits: false },
    Variant { keeps_names: false, has_version: false, waits: false },
    Variant { keeps_names: true, has_version: true, waits: false },
    Variant { keeps_names: true, has_version: false, waits: false },
    Variant { keeps_names: true, has_version: true, waits: true },
    Variant { keeps_names: true, has_version: false, waits: true },
];

/// The arguments of `deploys`.
#[derive(Args)]
pub(crate) struct Deploys {
    /// The number of nodes.
    #[arg(long, value_parser = clap::value_parser!(u16).range(2..=100), default_value_t = 10)]
    nodes: u16,
    /// How many nodes are replaced at once.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=99), default_value = "1,3")]
    at_once: Vec<u16>,
    /// The number of children.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=10_000), default_value_t = 100)]
    children: u16,
    /// The number of clusters that each result is averaged over.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000), default_value_t = 20)]
    clusters: u64,
    /// The number of parallel runs [default: all cores].
    #[arg(long)]
    jobs: Option<usize>,
}

impl Deploys {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        println!(
            "| {} nodes are replaced | names | version declared | moves per child (max) | moved again |",
            self.nodes
        );
        println!("|---|---|---|---:|---:|");
        for Variant { keeps_names, has_version, waits } in VARIANTS {
            for &at_once in &self.at_once {
                let nodes = self.nodes.into();
                let at_once = usize::from(at_once);
                let deploy = Deploy { nodes, at_once, keeps_names, has_version };
                let jobs = self.jobs.unwrap_or_else(crew::cores);
                let moves = match waits {
                    true => measure_waiting(deploy, WAIT, self.children.into(), self.clusters, jobs),
                    false => measure(deploy, self.children.into(), self.clusters, jobs),
                };
                let names = match (keeps_names, waits) {
                    (true, true) => "reused, children wait",
                    (true, false) => "reused",
                    (false, _) => "new",
                };
                let declared = if has_version { "yes" } else { "no" };
                println!(
                    "| {at_once} at once | {names} | {declared} | {:.2} ({}) | {:.0} % |",
                    moves.mean, moves.max, moves.again_percent
                );
            }
        }
        Ok(0)
    }
}
