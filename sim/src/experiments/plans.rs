//! Random runs in which an operator plans a change of members and then makes it, or restarts children.

use haulout::proto::Rules;

use crate::scenario::Draw;
use crate::{Violation, invariants};

/// The name and the statement of each invariant about what nodes tell an operator.
pub const INVARIANTS: [(&str, &str); 4] = invariants::statements_from("plans-come-true");

/// The result of [`run`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Ran {
    /// The first violation.
    pub violation: Option<Violation>,
    /// The number of planned moves.
    pub moves: usize,
}

/// Runs the [`plans_scenario`](Draw::plans_scenario) of a seed without these rules.
pub fn run(seed: u64, without: Rules) -> Ran {
    let ran = Draw::seeded(seed).plans_scenario().disabling(without).run();
    let moves = ran.cluster.operator.plans.iter().flat_map(|plan| &plan.moves).map(Vec::len).sum();
    Ran { violation: ran.violations.into_iter().next(), moves }
}
