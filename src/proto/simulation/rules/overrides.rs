//! The rules for suspended and moved children, and for the balancer.

subject! {
    // Suspensions, moves and balance
    // Explained in: rules.md#suspensions-moves-and-balance

    /// A node announces that it knows suspensions and preferences. Without this it stands for 0.1.6.
    ///
    /// Without it: The node stands for 0.1.6, and suspends and moves are refused.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/context.rs` `capabilities`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `an_older_member_is_named_and_ends_no_suspension`
    /// - Profile: `overrides`
    /// - Unnoticed in random runs: suspends and moves are refused, as beside a node of 0.1.6
    OverridesAreAnnounced,

    /// A suspended child is stopped, and is not started.
    ///
    /// Without it: A suspended child runs.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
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

    /// A suspend or resume is combined with a concurrent update, and a suspension is restored after the update of an older member.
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
    /// - Code: `src/proto/scope/balance.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `bound_children_are_left_alone`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: the balancer wastes a step on children that stay where they are
    BoundChildrenAreNotBalanced,

    /// The balancer leaves a moved child alone for 10 minutes.
    ///
    /// Without it: A child is passed around while loads change.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/balance.rs` `may_move`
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
    /// - Code: `src/proto/scope/balance.rs` `is_calm`
    /// - Test: `sim/tests/rules/moves/balance.rs` `nothing_is_balanced_while_members_change`
    /// - Profile: `balance`
    /// - Unnoticed in random runs: a child may move once more during a deploy
    BalanceWaitsForCalm,
}
