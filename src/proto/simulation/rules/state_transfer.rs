//! The rules for the state that a run hands over to the next.

subject! {
    // State transfer

    /// A node that holds handed-over state permits the next start only after the state has arrived there.
    ///
    /// Without it: The child is up before its state has arrived.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/sending.rs` `withholds_for_state`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_child_that_moves_keeps_its_state`
    /// - Profile: `swarm`
    StateGoesFirst,

    /// The state of a failed start is sent again, even to a node that has a copy from before that start.
    ///
    /// Without it: After a failed start, a node that received the state before that start drops its copy as outdated and is not sent a new
    /// one.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `state_for_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_state_is_sent_again_after_a_failed_start`
    /// - Scenario: `sim/regressions/state-after-a-cancelled-move.toml`
    /// - Profile: `swarm`
    StateIsOfferedAgain,

    /// Time in which the next owner does not ask for a child counts only in part towards the timeout for its state.
    ///
    /// Without it: A state is dropped because one of the two nodes was paused, or because the owner had to wait for something else.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/sending.rs` `note_ask`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_state_waits_for_an_owner_that_does_not_ask`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a state is lost to a pause, which is a fault
    StateTimeoutNeedsAsks,

    /// Handed-over state goes to the next run, and to no later one.
    ///
    /// Without it: A child whose last run has crashed resumes from the state of an earlier run.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `is_last_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_child_that_has_run_elsewhere_gets_no_old_state`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: the later run must end with its node, and that fault excuses an older state
    StateGoesOnlyToNextRun = LastRunLeaves,

    /// A state survives when its child gets a new record that continues the old one.
    ///
    /// Without it: A start-up child loses its state in a rollback, and so does a child that two nodes started at once.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `is_last_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_start_up_child_keeps_its_state_in_both_directions`
    /// - Scenario: `sim/regressions/state-through-a-rollback.toml`
    /// - Profile: `swarm`
    StateFollowsRecord,

    /// A node drops a state that it has received if the child's owner has another run with the same epoch.
    ///
    /// Without it: A state that a node received during a partition has the same epoch as the surviving run, and replaces the state of that
    /// run at its next move.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `ties_with_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_received_state_with_the_same_epoch_is_dropped`
    /// - Scenario: `sim/regressions/received-state-ties-with-a-later-one.toml`
    /// - Profile: `swarm`
    ReceivedTiesAreDropped,

    /// The state of a run that has outlived a duplicate with a higher epoch counts as the newest.
    ///
    /// Without it: After a short partition, the surviving run loses its state at its next move.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state.rs` `note_survivor`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_run_that_outlives_a_duplicate_keeps_its_state`
    /// - Scenario: `sim/regressions/state-of-a-run-that-outlives-a-duplicate.toml`
    /// - Profile: `swarm`
    SurvivorHasNewestState,

    /// A leaving node neither sends nor waits for the state of a child that runs on another member.
    ///
    /// Without it: After a partition, a leave lasts until its timeout, or loses the states of other children.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/leaving.rs` `runs_elsewhere`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_leftover_state_does_not_hold_up_a_leave`
    /// - Scenario: `sim/regressions/state-left-over-from-a-duplicate.toml`
    /// - Profile: `swarm`
    LeaveSkipsLeftoverStates,

    /// A state that a failed start could not decode is dropped.
    ///
    /// Without it: A child that cannot decode its state in `init` never starts.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/state.rs` `drop_unreadable_state`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `an_unreadable_state_is_dropped`
    /// - Scenario: `sim/regressions/state-does-not-decode.toml`
    /// - Profile: `swarm`
    UnreadableStateIsDropped,

    /// At most one window of state is unacknowledged on the way to a member.
    ///
    /// Without it: Heartbeats are queued behind states.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/sending.rs` `to`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_transfer_does_not_delay_heartbeats`
    /// - Scenario: `sim/regressions/state-fills-a-link.toml`
    /// - Profile: `swarm`
    StateHasWindow,

    /// The timeout of a state transfer counts only time without progress.
    ///
    /// Without it: A state that takes longer than `state_timeout` is lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/sending.rs` `note_ask`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_transfer_that_makes_progress_does_not_time_out`
    /// - Scenario: `sim/regressions/state-slower-than-its-timeout.toml`
    /// - Profile: `swarm`
    ProgressResetsStateTimeout,

    /// A leaving node stays until the next runs have the states that it holds.
    ///
    /// Without it: A node exits while states are still in flight.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/leaving.rs` `pass_states_on`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_leaving_node_stays_until_its_states_have_arrived`
    /// - Profile: `swarm`
    LeaveWaitsForStates,

    /// The next owner is notified of a state before it is sent, so that it can report a loss.
    ///
    /// Without it: A run whose state was lost sees no state instead of a loss.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/sending.rs` `offer_state`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `states_that_outlast_the_leave_are_reported`
    /// - Scenario: `sim/regressions/state-outlasts-a-leave.toml`
    /// - Profile: `swarm`
    StateIsAnnounced,

    /// A start waits for a silent member that has begun to send the child's state.
    ///
    /// Without it: The state is lost if the sender is paused for `confirm_timeout`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/state/receiving.rs` `awaits_state_from`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_start_waits_for_a_sender_that_is_paused`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a state is lost to a pause, which is a fault
    StateSenderIsAwaited,
}
