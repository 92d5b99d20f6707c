//! `detection`: how soon a silent node is detected, and how often a healthy one is declared down.
//!
//! `benches/results.sh detection networks` runs this command for `docs/performance.md`. The command does not cover the last node of a
//! cluster, which takes over when all others go silent at once. To measure that, run the scenario below with
//! `haulout-sim run --scenario FILE`. The time is the longest value of `orphans` in the output.
//!
//! ```toml
//! seed = 1
//! duration = "60s"
//! config = { profile = "lan" }
//! cluster = { count = 3 }
//! kinds = { steady = { for_ever = true } }
//! events = [
//!   { at = "3s", do = "start-many", id = "child", count = 30, on = "node-0" },
//!   { at = "10s", do = "down", node = "node-1", how = "power" },
//!   { at = "10s", do = "down", node = "node-2", how = "power" },
//! ]
//! end = { heal = false, stay_down = ["node-1", "node-2"] }
//! ```

use clap::Args;
use haulout_sim::crew;
use haulout_sim::detection::{Grid, Row, Trouble, text};
use serde_json::json;

use super::Wrong;
use super::args::{probability, timings_named};
use super::sweep::bar;

/// The arguments of `detection`.
#[derive(Args)]
pub(crate) struct Detection {
    /// The cluster sizes.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u16).range(2..=2_000), default_value = "3,10,100")]
    nodes: Vec<u16>,
    /// The probabilities of datagram loss.
    #[arg(long, value_delimiter = ',', value_parser = probability, default_value = "0,0.1,0.25,0.4")]
    loss: Vec<f64>,
    /// Additional node faults: none, pauses (each node occasionally pauses for up to 1 s) or slow (one node in five receives everything
    /// 50 to 300 ms late).
    #[arg(long, value_delimiter = ',', value_parser = trouble_named, default_value = "none,pauses,slow")]
    trouble: Vec<Trouble>,
    /// For how many node-hours each combination runs without deaths (a tenth of that with 100 nodes).
    #[arg(long, value_parser = hours, default_value = "10")]
    node_hours: f64,
    /// How many nodes fall silent in each combination (a tenth of that with 100 nodes, but at least one per cluster).
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=100_000), default_value_t = 40)]
    deaths: u64,
    /// The number of clusters that the hours and deaths are spread over.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000), default_value_t = 4)]
    clusters: u64,
    /// The timings of failure detection: local, lan or wan.
    #[arg(long, value_parser = timings_named, default_value = "lan")]
    timings: haulout::Profile,
    /// Prints the results as JSON instead of text.
    #[arg(long)]
    json: bool,
    /// The number of parallel runs [default: all cores].
    #[arg(long)]
    jobs: Option<usize>,
}

impl Detection {
    pub(crate) fn execute(&self) -> Result<u8, Wrong> {
        let grid = Grid {
            nodes: self.nodes.iter().map(|&nodes| nodes.into()).collect(),
            losses: self.loss.clone(),
            troubles: self.trouble.clone(),
            node_hours: self.node_hours,
            deaths: self.deaths,
            clusters: self.clusters,
            timings: self.timings,
        };
        let bar = bar(grid.measured());
        let rows = grid.run(self.jobs.unwrap_or_else(crew::cores), || bar.inc(1));
        bar.finish_and_clear();
        if self.json {
            println!("{}", to_json(&rows, &self.command()));
        } else {
            println!("{}\n\n{}\n\n{}", text::head(&grid), text::table(&rows), self.command());
        }
        Ok(0)
    }

    /// Returns the command that reproduces the results.
    fn command(&self) -> String {
        let list = |values: Vec<String>| values.join(",");
        format!(
            "cargo run --release -p haulout-sim -- detection --nodes {} --loss {} --trouble {} --node-hours {} --deaths {} \
             --clusters {} --timings {}",
            list(self.nodes.iter().map(u16::to_string).collect()),
            list(self.loss.iter().map(f64::to_string).collect()),
            list(self.trouble.iter().map(Trouble::to_string).collect()),
            self.node_hours,
            self.deaths,
            self.clusters,
            format!("{:?}", self.timings).to_lowercase(),
        )
    }
}

fn to_json(rows: &[Row], command: &str) -> serde_json::Value {
    let rows = rows.iter().map(|Row { case, sample }| {
        let seconds = |percent| sample.noticed_within(percent).map(|took| took.as_secs_f64());
        json!({
            "case": case,
            "node_hours": sample.node_hours,
            "false_downs": sample.false_downs,
            "noticed_median_seconds": seconds(50),
            "noticed_p99_seconds": seconds(99),
            "silences": sample.noticed.len() as u64 + sample.never,
            "never_noticed": sample.never,
            "bytes_per_node_and_second": sample.traffic(),
        })
    });
    json!({ "command": command, "rows": rows.collect::<Vec<_>>() })
}

fn trouble_named(text: &str) -> Result<Trouble, String> {
    let named = Trouble::ALL.into_iter().find(|trouble| trouble.to_string() == text);
    named.ok_or_else(|| format!("expected one of {}", Trouble::ALL.map(|trouble| trouble.to_string()).join(", ")))
}

fn hours(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(hours) if (0.0..=1e6).contains(&hours) => Ok(hours),
        _ => Err("expected a number of hours from 0 to 1,000,000".into()),
    }
}
