//! Assertions about a run, with failure messages that contain everything needed to debug it.

use std::fmt::Write;

use super::Ran;
use crate::base::trace::At;
use crate::checker::verdict::{Verdict, Violation};
use crate::results::explain;

impl Ran {
    /// Asserts that all invariants and all expectations of the scenario held.
    ///
    /// # Panics
    /// If any did not. The message has the verdict, an explanation of the child or node concerned, and the scenario as a file for
    /// `haulout-sim run --scenario`, `explain` and `minimise`.
    #[track_caller]
    pub fn assert_passed(&self) -> &Self {
        assert!(self.verdict == Verdict::Passed, "{}", self.failure());
        self
    }

    fn failure(&self) -> String {
        let mut text = format!("seed {}: {}\n", self.scenario.seed, self.headline());
        for Violation { invariant, at, detail, .. } in &self.violations {
            // Writing to a String never fails.
            let _ = writeln!(text, "{invariant} at {}: {detail}", At(*at));
        }
        let blamed = self.violations.first();
        if let Some(id) = blamed.and_then(|violation| violation.child.as_ref()) {
            let _ = write!(text, "\n{}", explain::child(&self.cluster, id, &self.violations));
        } else if let Some(node) = blamed.and_then(|violation| violation.node) {
            let _ = write!(text, "\n{}", explain::node(&self.cluster, node));
        }
        let _ = write!(text, "\nthe scenario, for `haulout-sim run --scenario FILE`:\n\n{}", self.scenario);
        text
    }
}
