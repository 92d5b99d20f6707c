//! Rules for plans, drains and restarts.

use haulout::proto::Rule;

use crate::support::scenario_needs;

#[test]
fn a_plan_leaves_staying_children_where_they_are() {
    scenario_needs(Rule::PlansKeepStayingChildren, "plan-meets-staying-children");
}

#[test]
fn a_child_does_not_wait_for_a_drained_node() {
    scenario_needs(Rule::DrainedNodesAreNotAwaited, "operator-drains-a-node");
}

#[test]
fn a_child_that_could_not_start_again_is_not_restarted() {
    scenario_needs(Rule::RestartNeedsOwner, "operator-drains-a-node");
}
