//! The rules for suspended and moved children, and for the balancer.

subject! {
    // Suspensions, moves and balance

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

    /// The balancer leaves a moved child alone for 10 minutes.
    ///
    /// Without it: A child is passed around while loads change.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance/relief.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_moved_child_rests`
    /// - Profile: `balance`
    MovedChildrenRest,

    /// A moved child counts with its old load until it has shown that, and a node takes no more while a fifth of its share has not shown.
    ///
    /// Without it: A node on which children hang, or whose caches are cold, attracts most children.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/balance/own_loads.rs` `count`
    /// - Test: `sim/tests/rules/moves/changing_loads.rs` `a_stalled_node_attracts_few_children`
    /// - Profile: `balance`
    MovesMustShow,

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
