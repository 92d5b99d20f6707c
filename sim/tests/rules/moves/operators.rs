//! Rules for plans, drains and restarts. Method: the first random run with an operator that fails without the rule.

use haulout::proto::{Rule, Rules};
use haulout_sim::plans;

fn is_needed_for(rule: Rule, invariant: &str) {
    let found = (1..=40).find_map(|seed| Some((seed, plans::run(seed, Rules::without(rule)).violation?)));
    let (seed, violation) = found.expect("some run fails without the rule");
    assert_eq!(violation.invariant, invariant, "{violation:?}");
    assert!(plans::run(seed, Rules::default()).violation.is_none(), "seed {seed} fails with all rules");
}

#[test]
fn a_plan_leaves_staying_children_where_they_are() {
    is_needed_for(Rule::PlansKeepStayingChildren, "plans-come-true");
}

#[test]
fn a_child_does_not_wait_for_a_drained_node() {
    is_needed_for(Rule::DrainedNodesAreNotAwaited, "plans-come-true");
}

#[test]
#[ignore = "slow"]
fn a_child_that_could_not_start_again_is_not_restarted() {
    is_needed_for(Rule::RestartNeedsOwner, "restarts-run-again");
}
