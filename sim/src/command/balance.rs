//! `balance`: how evenly nodes share the loads of their children.

mod measuring;

use clap::Args;
use haulout_sim::crew;

use self::measuring::{Measured, Shape, measure};

/// The arguments of `balance`.
#[derive(Args)]
pub(crate) struct Balance {
    /// The shapes of the loads.
    #[arg(long, value_delimiter = ',', default_value = "steady,skewed,drifting,bursty,hot,giant,change")]
    shapes: Vec<Shape>,
    /// The numbers of nodes.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(2..=100), default_value = "3,10,30")]
    nodes: Vec<u16>,
    /// The number of children for each node.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1_000), default_value_t = 20)]
    children: u16,
    /// The number of clusters that each result is averaged over.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000), default_value_t = 4)]
    clusters: u64,
}

impl Balance {
    pub(crate) fn execute(&self) -> u8 {
        println!(
            "| loads | nodes | busiest node by hash | balanced (worst cluster) | moves for each child and hour | within 1.25 after |"
        );
        println!("|---|---:|---:|---:|---:|---:|");
        for &shape in &self.shapes {
            for nodes in self.nodes.iter().copied().map(usize::from) {
                let mut all = Vec::new();
                let run = |seed| measure(shape, nodes, nodes * usize::from(self.children), seed);
                crew::each(crew::cores(), 1..self.clusters + 1, run, |_, measured| {
                    all.push(measured);
                    true
                });
                let mean = |of: fn(&Measured) -> f64| all.iter().map(of).sum::<f64>() / all.len() as f64;
                println!(
                    "| {} | {nodes} | {:.2} | {:.2} ({:.2}) | {:.3} | {} s |",
                    format!("{shape:?}").to_lowercase(),
                    mean(|measured| measured.hashed),
                    mean(|measured| measured.balanced),
                    all.iter().map(|measured| measured.balanced).fold(0.0, f64::max),
                    mean(|measured| measured.moves),
                    all.iter().map(|measured| measured.recovery.as_secs()).max().unwrap_or_default(),
                );
            }
        }
        0
    }
}
