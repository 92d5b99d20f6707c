//! The rules for where children run, and when they move.

subject! {
    // Leave stages

    /// A leaving node drains its children stage by stage.
    ///
    /// Without it: A writer stops while the consumers that depend on it are still shutting down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node/leave.rs` `begin_drain`
    /// - Test: `sim/tests/rules/moves/leave_stages.rs` `a_leaving_node_drains_its_children_in_stages`
    /// - Profile: `swarm`
    LeaveInStages,

    // Waiting for a node

    /// A child that is configured to wait for its node does not start elsewhere meanwhile.
    ///
    /// Without it: While a node restarts, its children move away and back.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_child_waits_for_its_node`
    /// - Profile: `swarm`
    NodesAreAwaited,

    /// A joining node learns which nodes are absent.
    ///
    /// Without it: Two nodes restart at once, and the first to return asks for the children of the other. It starts those children if
    /// `Rule::AnswersCarryAbsences` is disabled too.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/node_wait.rs` `send_absences`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `new_nodes_learn_which_nodes_are_absent`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: `Rule::AnswersCarryAbsences` covers it
    AbsencesAreTold,

    /// A member that is asked for a child that waits for its node reports the absence first, if the asker had not settled when the node
    /// went.
    ///
    /// Without it: A node goes while another one pulls the state. The new node records no absence, and starts the children that wait.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/node_wait.rs` `absence_for`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_node_that_goes_during_a_join_is_awaited`
    /// - Scenario: `sim/regressions/awaited-node-goes-during-a-join.toml`
    /// - Profile: `swarm`
    AnswersCarryAbsences,

    /// A child waits for the node of its last run, also on a member that has seen only an earlier one.
    ///
    /// Without it: A child does not wait if its next owner has missed its last run, and knows of an earlier one on a member that is still
    /// there.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_child_waits_for_a_run_that_its_next_owner_has_missed`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: only a fault hides a run from the next owner, and the invariant excuses that
    LastRunIsAwaited,

    // Groups

    /// The children of a group are spread evenly.
    ///
    /// Without it: Three heavy children all run on one of three nodes.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/placement/groups.rs` `to_spread`
    /// - Test: `sim/tests/rules/moves/groups.rs` `the_children_of_a_group_are_spread`
    /// - Profile: `swarm`
    GroupsAreSpread,

    // Plans and drains

    /// A plan does not move children that stay where they run.
    ///
    /// Without it: A plan moves children that then stay.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/inspection.rs` `plan`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_plan_leaves_staying_children_where_they_are`
    /// - Scenario: `sim/regressions/plan-meets-staying-children.toml`
    /// - Invariant: `plans-come-true`
    /// - Profile: `plans`
    PlansKeepStayingChildren,

    /// A child that waits for its node does not wait for one that an operator has drained.
    ///
    /// Without it: A child that waits for its node is down while that node is drained.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited_after`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_child_does_not_wait_for_a_drained_node`
    /// - Scenario: `sim/regressions/operator-drains-a-node.toml`
    /// - Invariant: `plans-come-true`
    /// - Profile: `plans`, within a few seeds
    DrainedNodesAreNotAwaited,

    /// A child is not restarted on request if no member could start it again.
    ///
    /// Without it: A restart on a drained node stops a child that no member can start again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/operator.rs` `restart_on_request`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_child_that_could_not_start_again_is_not_restarted`
    /// - Scenario: `sim/regressions/operator-drains-a-node.toml`
    /// - Invariant: `restarts-run-again`
    /// - Profile: `plans`
    RestartNeedsOwner,
}
