//! The rules for suspended and moved children, and for the balancer.

subject! {
    // Suspensions, moves and balance
    // Explained in: mechanisms.md#suspensions-moves-and-balance

    /// A suspended child is stopped, and is not started.
    ///
    /// Without it: A suspended child runs.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide_on_run`; `src/proto/scope/runner/waits.rs` `holds`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspended_child_does_not_run`
    /// - Profile: `overrides`
    SuspendedChildrenDoNotRun,

    /// A resume writes the child without its suspension.
    ///
    /// Without it: A resumed child stays down.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/api/overrides.rs` `resume`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_resumed_child_runs`
    /// - Profile: `overrides`
    ResumesEndSuspensions,

    /// An update keeps the suspension of its child, and so does a change of the start-up lists.
    ///
    /// Without it: An update or a new list starts a suspended child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/suspensions.rs` `keep_suspension`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `an_update_keeps_a_suspension`
    /// - Profile: `overrides`
    UpdatesKeepSuspensions,

    /// A suspend or resume is combined with a concurrent update.
    ///
    /// Without it: Of a suspend and a concurrent update, one is lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/suspensions.rs` `check_suspension`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspend_and_a_concurrent_update_are_combined`
    /// - Profile: `overrides`
    SuspensionsSurviveOtherWrites,

    /// A node combines a suspend or resume with a concurrent update before it replaces either of them in the store.
    ///
    /// Without it: An acknowledged change is missing from the store until its writer learns of the other one, and is lost if that node
    /// crashes first.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/suspensions.rs` `combine_with_stored`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspend_does_not_undo_a_stored_update`
    /// - Scenario: `sim/regressions/suspend-wins-against-a-stored-update.toml`
    /// - Profile: `overrides`
    StoredChangesAreCombined,

    /// The runs of a resumed start-up child are numbered above the run whose state is kept for it.
    ///
    /// Without it: After its list entry has changed, a copy of that state passes for the newest, and a later run starts from it.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `record_changed`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_kept_state_does_not_replace_a_newer_one`
    /// - Scenario: `sim/regressions/suspended-start-up-child-gets-other-arguments.toml`
    /// - Profile: `overrides`
    ResumedRunsFollowTheirState,

    /// The state of a suspended child is kept on two members that stay.
    ///
    /// Without it: A deploy loses the state of a suspended child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/suspended.rs` `copy_suspended_state`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `the_state_of_a_suspended_child_outlasts_a_deploy`
    /// - Scenario: `sim/regressions/operators-suspend-and-move.toml`
    /// - Profile: `overrides`
    SuspendedStatesAreCopied,

    /// A moved child is owned by the member that holds its preferred place.
    ///
    /// Without it: A moved child stays where it is.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/placement/preferences.rs` `preference`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_moved_child_runs_on_its_place`
    /// - Profile: `overrides`
    PreferencesAreFollowed,

    /// A preference ends with the record of its child.
    ///
    /// Without it: A move applies to a later child with that id.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/preferences.rs` `end_preferences`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_move_does_not_apply_to_a_later_child`
    /// - Profile: `overrides`
    PreferencesEndWithTheirChild,

    /// Members compare their preferences, and a joining member gets them with its first pull.
    ///
    /// Without it: New nodes do not learn of a move.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/sync/preferences.rs` `share_preferences`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_move_outlasts_a_deploy`
    /// - Profile: `overrides`
    PreferencesAreCompared,

    /// The balancer moves no child that stays, is temporary, waits for its node or was placed by an operator.
    ///
    /// Without it: The balancer picks children that will not move.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/relief.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `bound_children_are_left_alone`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: the balancer wastes a step on children that stay where they are
    BoundChildrenAreNotBalanced,

    /// The balancer leaves a moved child alone for 10 minutes.
    ///
    /// Without it: A child is passed around while loads change.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/relief.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_moved_child_rests`
    /// - Profile: `balance`
    MovedChildrenRest,

    /// The balancer gives no children to a node on which children fail.
    ///
    /// Without it: Healthy children are moved to a node on which they fail.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance.rs` `take_turn`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_failing_node_attracts_no_child`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: a child fails a few times on that node, which then passes it on
    FailingNodesAttractNone,

    /// The balancer moves nothing while members change.
    ///
    /// Without it: Children are balanced in the middle of a deploy.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/relief.rs` `is_calm`
    /// - Test: `sim/tests/rules/moves/balance.rs` `nothing_is_balanced_while_members_change`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: a child may move once more during a deploy
    BalanceWaitsForCalm,

    /// A node hands children over only when it has been too busy for 4 minutes without a break.
    ///
    /// Without it: Periodic work is interrupted by moves that come too late to help.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/placement/balancing.rs` `update`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `periodic_work_is_not_chased`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    BalanceIsPatient,

    /// A moved child counts with its old load until it has shown that, and a node takes no more while a fifth of its share has not shown.
    ///
    /// Without it: A node on which children hang, or whose caches are cold, attracts most children.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/balance/own_loads.rs` `count`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_stalled_node_attracts_few_children`
    /// - Profile: `balance`
    MovesMustShow,

    /// A child stops counting on its node as soon as it belongs elsewhere.
    ///
    /// Without it: While a slow move is under way, the node hands over more children than it has to.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/own_loads.rs` `count_reported`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_slow_move_counts_once`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    MovedChildrenStopCounting,

    /// For 8 minutes after a move or a takeover, no more than its old load lets a child make its node too busy.
    ///
    /// Without it: Children that catch up after a start are moved again, and catch up again.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/own_loads.rs` `count_reported`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_deploy_moves_children_that_catch_up_once`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    YoungRisesAreDoubted,

    /// A node that starts soon after a crash takes no children for 8 minutes.
    ///
    /// Without it: It attracts children while its own warm up, and is too busy afterwards.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance.rs` `begin`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_node_that_has_crashed_may_warm_up`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    RestartedNodesAreDoubted,

    /// A node gives back the children whose loads do not show on it, and then takes none for a growing time.
    ///
    /// Without it: A node on which children hang gains a few more each hour.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/balance/returns.rs` `return_failed_moves`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_stalled_node_gives_children_back`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: a run is shorter than an hour
    FailedMovesAreUndone,

    /// Only a partner that is idler by a factor of 1.2 is expected to make room for a heavy child.
    ///
    /// Without it: Equally busy nodes pass heavy children around for ever.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/placement/balancing.rs` `plan`
    /// - Test: `sim/tests/rules/moves/balance.rs` `equally_busy_nodes_keep_their_children`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    OnlyIdlerNodesMakeRoom,

    /// A node offers room for a heavy child only as far as its own children are light, or would fit on a partner.
    ///
    /// Without it: Nodes that can't be balanced any better take turns at being too busy, and move a child every 4 minutes for ever.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/placement/balancing.rs` `spare_load`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_child_that_is_left_over_stays`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: their loads are seldom alike, and `rests` sees only a move in the last 25 s
    OnlyChildrenThatFitMakeRoom,

    /// A preference of the balancer ends when the child would go to a new place without it.
    ///
    /// Without it: Nodes that are added get none of the children that were ever balanced.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/returns.rs` `yield_to_new_places`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_new_node_gets_its_share_of_balanced_children`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: the balancer fills the new node later
    NewPlacesEndBalancing,

    /// Members that balance tell each other which places are vacant.
    ///
    /// Without it: A node that has started during the restart of another takes that for a new place, and undoes the balance.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance.rs` `handle`
    /// - Test: `sim/tests/rules/moves/balance.rs` `overlapping_restarts_keep_the_balance`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: needless moves violate no invariant
    VacantPlacesAreTold,

    /// A moved child that waits for its node prefers the name of that node, and not its place.
    ///
    /// Without it: A deploy in which each node restarts under its name leaves the child on a neighbour.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/placement/preferences.rs` `moves_by_name`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_waiting_child_keeps_the_name_to_which_it_was_moved`
    /// - Profile: `overrides`
    /// - Unnoticed in random runs: moves are not judged once members have taken other places
    WaitingChildrenMoveByName,
}
