//! Rules by which singletons follow the roles and the releases of the members.

use haulout::proto::Rule;

use crate::support::*;

/// Goal: a web replica does not take the restart of the only worker for a release that has dropped its suspended children.
#[test]
fn a_suspension_outlasts_the_restart_of_the_only_worker() {
    scenario_needs(Rule::SuspensionsOutlastLists, "only-worker-restarts");
}

/// Goal: a singleton gets the options of a new release, although another role has other start-up children.
#[test]
fn each_role_follows_its_own_list() {
    scenario_needs(Rule::RolesFollowTheirLists, "two-roles-are-deployed");
}

/// Goal: a release can turn a started child into a singleton.
#[test]
fn a_singleton_replaces_a_started_child_that_nobody_can_run() {
    scenario_needs(Rule::SingletonsReplaceStartedChildren, "two-roles-are-deployed");
}
