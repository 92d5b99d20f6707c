//! `groups`: how many children of a group move.

use clap::Args;
use haulout_sim::crew;
use haulout_sim::groups::measure;

use super::Wrong;

/// The arguments of `groups`.
#[derive(Args)]
pub(crate) struct Groups {
    /// The numbers of children in the group.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(1..=256), default_value = "3,12,30")]
    children: Vec<u16>,
    /// The numbers of nodes before one joins.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(2..=100), default_value = "3,9,24")]
    nodes: Vec<u16>,
    /// The number of clusters that each result is averaged over.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000), default_value_t = 100)]
    clusters: u64,
    /// The number of parallel runs [default: all cores].
    #[arg(long)]
    jobs: Option<usize>,
}

impl Groups {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        println!(
            "| children | nodes | moves when a child starts (max) | when a node joins (its share) | when a node leaves (its share) |"
        );
        println!("|---:|---:|---:|---:|---:|");
        for children in self.children.iter().copied().map(usize::from) {
            for nodes in self.nodes.iter().copied().map(usize::from) {
                let moves = measure(children, nodes, self.clusters, self.jobs.unwrap_or_else(crew::cores));
                // One node has joined by the time one leaves.
                let share = children as f64 / (nodes + 1) as f64;
                println!(
                    "| {children} | {nodes} | {:.1} ({}) | {:.1} ({share:.1}) | {:.1} ({share:.1}) |",
                    moves.started, moves.started_max, moves.joined, moves.left
                );
            }
        }
        Ok(0)
    }
}
