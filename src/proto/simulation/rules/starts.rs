//! The rules for the permission to start a child.

subject! {
    // Start permission

    /// The owner asks for permission before it starts a child.
    ///
    /// Without it: A child that moves runs twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `begin_round`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `the_owner_asks_before_it_starts`
    /// - Profile: `swarm`, within a few seeds
    Ask,

    /// The owner asks every active member, not only those that could own the child.
    ///
    /// Without it: A draining runner is not asked, and the child runs twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/start.rs` `may_start`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `every_member_is_asked_even_one_that_drains`
    /// - Profile: `swarm`, within a few seeds
    AskAll,

    /// Only an answer counts as permission to start. Having sent the request does not, because it may be lost.
    ///
    /// Without it: A lost Ask counts as permission.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/start.rs` `may_start`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `only_answers_count`
    /// - Profile: `swarm`, within a few seeds
    OnlyAnswersCount,

    /// A node that runs the child answers Free only after the child has stopped.
    ///
    /// Without it: The child starts while its previous run is still stopping.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/answer.rs` `verdict`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `free_is_sent_only_when_the_child_has_stopped`
    /// - Profile: `swarm`, within a few seeds
    FreeOnlyWhenStopped,

    /// Answers summarise the sender's members, and a Free counts only once the asker knows them.
    ///
    /// Without it: Two new nodes that do not know each other both receive Free.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/joining/member_tables.rs` `compare`, `defer`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `answers_introduce_two_new_nodes_to_each_other`
    /// - Profile: `swarm`
    AnswersCarryMembers,

    /// Answers report whether a version was removed, and its highest run.
    ///
    /// Without it: A completed child runs again, and two runs have the same epoch.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/routing.rs` `handle_answer`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `answers_report_that_a_child_has_completed`, `answers_report_earlier_runs`
    /// - Profile: `swarm`
    AnswersCarryVersionStatus = AnswersCarryLife,

    /// An answer counts only in the start round that it belongs to.
    ///
    /// Without it: An old Free permits a start although the child is running again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `an_answer_counts_only_in_the_round_that_it_answers`
    /// - Profile: `swarm`
    AnswersBoundToRound,

    /// A member that goes down without having answered Free voids the start round.
    ///
    /// Without it: The only member that knew that the child had ended goes down, and the child runs again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `members_down`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_member_that_goes_without_having_answered_voids_the_round`
    /// - Profile: `swarm`
    DownVoidsRound,

    /// A start permission expires.
    ///
    /// Without it: A node that was cut off uses an old Free to start a child that others have taken over.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_permission_expires_before_its_receiver_can_be_declared_down`
    /// - Profile: `swarm`
    /// - Covered by: `Rule::PauseVoidsRounds`, because a paused node discards its permissions, and a run on a cut-off node is a duplicate
    ///   that the partition excuses
    FreeExpires,

    /// A pause of the process voids every start round.
    ///
    /// Without it: A node whose process was paused uses a Free from before the pause to start a child that others have taken over.
    ///
    /// - Protects: safety
    /// - Stale after a pause: permissions, after a pause in which the node may have been declared down
    /// - Code: `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_paused_node_does_not_start_against_its_successor`
    /// - Profile: `swarm`
    /// - Covered by: `Rule::FreeExpires`, because permissions expire before any node may take over
    PauseVoidsRounds,

    /// A node that was declared down voids every start round. Its permissions have expired by then in every profile, so this is a second
    /// line of defence.
    ///
    /// Without it: If `Rule::FreeExpires` is disabled too, a node that has rejoined uses an old Free to start a child that others have taken
    /// over.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope.rs` `renewed`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_node_that_was_declared_down_uses_no_old_permission`
    /// - Profile: `swarm`
    /// - Covered by: `Rule::FreeExpires`, because a node that was declared down was silent for longer than its permissions last
    RejoinVoidsRounds,

    /// Unanswered Asks are repeated.
    ///
    /// Without it: After one lost answer the child never runs.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/permission/sending.rs` `plan_next_attempt`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_lost_answer_is_asked_for_again`
    /// - Profile: `swarm`
    RetryAsks,

    /// A node permits no start of a version that it has not merged, if the one that it holds has the same logical clock and more runs.
    ///
    /// Without it: A member that has run a concurrent version with the same logical clock answers Free before it has merged the asker's, so
    /// epochs decrease.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/answer.rs` `respond`; `src/proto/scope/runner/permission/answering.rs` `untold`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `an_answer_waits_until_it_can_carry_the_run_number`
    /// - Scenario: `sim/regressions/concurrent-version-is-too-large-for-its-ask.toml`
    /// - Profile: `swarm`
    AnswersAwaitRunNumbers,

    /// An Ask is not repeated while late answers show that it still waits in the queue of a leaving member.
    ///
    /// Without it: Repeated Asks swamp an overloaded node that leaves, until its time is up and its states are lost.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/permission/backlogs.rs` `update_backlog`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `an_overloaded_node_leaves_in_time`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a state is lost to overload, which is a fault
    QueuedAsksAreNotRepeated,

    /// Expired start permissions still update the round-trip estimate, and so the retry interval.
    ///
    /// Without it: Permissions that arrive too late are requested again faster than members can answer, and nothing starts.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_batch_starts_although_answers_arrive_too_late`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a batch of starts takes longer under CPU contention
    LateAnswersUpdateRoundTrip = LateAnswersTeach,

    /// An answer that takes longer than `confirm_timeout` does not end the silence of its member.
    ///
    /// Without it: A member whose answers arrive after they have expired is never silent, so no start goes ahead with or without it.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/permission/late_answers.rs` `is_late`
    /// - Test: `sim/tests/rules/cluster/large.rs` `a_late_member_is_skipped_like_a_silent_one`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: starts wait until the slow link has healed, which is a fault
    LateAnswersEndNoSilence,

    /// Under overload, starts and commands wait longer for members that have not answered.
    ///
    /// Without it: An overloaded node skips members whose answers it has not read yet, so a child runs twice, or a terminate returns before
    /// the others have it.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/context/members.rs` `patience`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_lagging_node_considers_no_member_silent`,
    ///   `an_overloaded_node_waits_longer_before_it_confirms_a_terminate`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a child briefly runs twice on nodes that are slower than `confirm_timeout`, which is a fault
    OverloadExtendsConfirmTimeout = LatenessDelaysExcuses,

    /// A child that a call waits for takes an extra start slot, beyond `starting_max`.
    ///
    /// Without it: Children whose `init` calls a sibling hold all start slots, and the sibling gets none.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/waiters/demand.rs` `begin_reminders`
    /// - Test: `sim/tests/rules/starts/start_budget.rs` `a_called_child_starts_although_its_callers_hold_all_slots`
    /// - Scenario: `sim/regressions/init-calls-a-sibling.toml`
    /// - Profile: `swarm`
    CalledChildrenStart,

    /// A child that an `init` waits for may use more of the extra start slots than its caller.
    ///
    /// Without it: Children whose `init` calls a sibling fill the extra start slots if they are being called themselves, and the
    /// sibling gets none.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/waiters/demand.rs` `level_of`
    /// - Test: `sim/tests/rules/starts/start_budget.rs` `a_dependency_starts_although_its_callers_fill_the_reserve`
    /// - Scenario: `sim/regressions/init-calls-fill-the-reserve.toml`
    /// - Profile: `swarm`
    DependenciesGoFirst,

    /// A gossiped claim never blocks a start.
    ///
    /// Without it: If the release of a claim is lost, the child never starts.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `check_answers`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_lost_release_blocks_nobody`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a lost release blocks the start until the next exchange, so the child is down for longer
    ClaimsAreHints,

    /// A Free does not count if its sender claims a run with a higher number than the answer has.
    ///
    /// Without it: A late Free removes the claim of a running child, which then starts a second time and is told that it has moved.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `is_overtaken`
    /// - Scenario: `sim/regressions/claim-overtakes-a-free.toml`
    /// - Profile: `swarm`
    OvertakenFreesAreIgnored,

    /// A node goes on gossiping its own claims and records for as long as it has received no datagram since it wrote them.
    ///
    /// Without it: What a node writes while it is cut off for a second spreads only by pulls, which takes long in a busy cluster. A node
    /// that takes such a child over repeats an epoch.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/transport/outbox.rs` `fill_from`
    /// - Test: `sim/tests/rules/cluster/large.rs` `a_restart_during_a_short_cut_is_gossiped_afterwards`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: pulls usually bring the claim before another node takes the child over
    UnheardRumoursAreRepeated,

    /// An owner that runs a child asks other members that claim it to stop.
    ///
    /// Without it: After a partition, both runs continue, or one side tries to start the child forever.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/safety/duplicate.rs` `resolve`; `src/proto/scope/runner/duplicates.rs` `challenge`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `the_owner_asks_others_that_have_its_child_to_stop`
    /// - Profile: `swarm`
    /// - Covered by: `Rule::YieldToLaterRun`, because the earlier of two runs yields as soon as its node learns of the other
    Challenge,

    /// A run yields to a later run that is known to be running.
    ///
    /// Without it: After a partition, the run with the lower epoch may survive.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/duplicate.rs` `resolve`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_run_yields_to_a_later_one`
    /// - Profile: `swarm`
    /// - Covered by: `Rule::Challenge`, because the owner asks any other node that runs its child to stop it
    YieldToLaterRun,

    /// A late claim does not count as a duplicate if its run had ended when its member permitted the start.
    ///
    /// Without it: In a large cluster, a child that moves back at once is stopped as a duplicate, and its stop does not wait for its save.
    /// A temporary child that waits for the store may never run.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/duplicates.rs` `duplicate_claims`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_late_claim_does_not_end_a_recorded_start`
    /// - Scenario: `sim/regressions/late-claim-meets-a-temporary-start.toml`
    /// - Profile: `on-demand`
    EndedRunsAreNoDuplicates,

    /// A running Temporary child is not stopped just because another node wants to run it.
    ///
    /// Without it: A move stops a Temporary child, which must not start again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/staying.rs` `may_move`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_temporary_child_never_yields`
    /// - Profile: `swarm`
    TemporaryStays,

    /// A child that is configured to stay is not moved while its node can run it.
    ///
    /// Without it: A joining node interrupts a child that is configured to stay where it runs.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/staying.rs` `stays_elsewhere`, `may_move`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_staying_child_never_yields`
    /// - Profile: `swarm`
    StayingStays,

    /// A child that has completed is never started again.
    ///
    /// Without it: A child that has succeeded runs again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_completed_child_is_done`
    /// - Profile: `swarm`, within a few seeds
    CompletedIsDone,

    /// A run ends when its spec is replaced.
    ///
    /// Without it: The child keeps running with the old spec.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide_on_run`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `an_update_ends_the_run_of_the_old_spec`
    /// - Profile: `swarm`, within a few seeds
    UpdateEndsRun,

    /// A local restart raises the epoch.
    ///
    /// Without it: Two runs have the same epoch, so watchers and callers miss the restart.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/starting.rs` `launch`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `restarts_raise_the_epoch_and_are_limited`
    /// - Profile: `swarm`, within a few seeds
    RestartRaisesEpoch,

    /// A child that fails too often backs off.
    ///
    /// Without it: A child that always fails restarts without backoff.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/restarts.rs` `restart`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `restarts_raise_the_epoch_and_are_limited`
    /// - Profile: `swarm`
    IntensityIsLimited,

    /// A node leaves only after all its children have stopped.
    ///
    /// Without it: A node leaves while its children are still stopping.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node/leave.rs` `advance`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_leave_waits_for_children`
    /// - Profile: `swarm`
    LeaveWaitsForChildren,

    /// A pause of the process does not count towards the time after which a leave reports a child as stuck.
    ///
    /// Without it: A leave fails with `StillRunning` because its process was paused.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node/leave.rs` `discount_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_pause_does_not_make_a_stopping_child_stuck`
    /// - Scenario: `sim/regressions/pause-during-a-leave.toml`
    /// - Profile: `swarm`
    PausedChildrenAreNotStuck,
}
