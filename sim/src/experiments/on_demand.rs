//! Random runs with on-demand children and streams, and the rate of first calls.

mod rate;

use haulout::proto::Rules;

pub use rate::{FirstCalls, first_calls};

use crate::base::trace::TraceText;
use crate::scenario::Draw;
pub use crate::scenario::generator::on_demand::{Faults, Setup};
use crate::{Cluster, Settings, Violation, invariants};

/// The name and the statement of ten invariants of on-demand children and streams. [`invariants::ALL`] has all of them.
pub const INVARIANTS: [(&str, &str); 10] = invariants::statements_from("ends-go-unnoticed");

/// A finished run.
#[non_exhaustive]
pub struct Ran {
    /// Its settings.
    pub setup: Setup,
    /// The final cluster, with its journal, calls and subscriptions.
    pub cluster: Cluster,
    /// The first violation of each invariant.
    pub violations: Vec<Violation>,
}

/// Runs the [`on_demand_scenario`](Draw::on_demand_scenario) of a seed with these rules disabled.
pub fn run(seed: u64, without: Rules, trace: TraceText) -> Ran {
    let draw = Draw::seeded(seed);
    let scenario = draw.on_demand_scenario().disabling(without);
    let setup = Setup { loss: scenario.network.loss, ..draw.on_demand_setup() };
    let setup = Setup { is_large: scenario.cluster.fanout + 1 < setup.nodes, ..setup };
    let crate::Ran { cluster, violations, .. } = crate::run(&scenario, Settings { trace });
    Ran { setup, cluster, violations }
}
