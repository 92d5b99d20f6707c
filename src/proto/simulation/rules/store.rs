//! The rules for durable children, locks and saved state.

subject! {
    // The store: durable children

    /// The store remembers a removed version that it never held.
    ///
    /// Without it: The write of a start reaches the store after that of its terminate, and resurrects the child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `write`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_late_write_does_not_resurrect_a_child`
    /// - Profile: `store`
    /// - Part of: D1
    StoreRemembersRemovals,

    /// The store remembers no removal of a change whose record another row keeps out.
    ///
    /// Without it: Two updates that overtake each other on the way to the store remove the child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `write`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `an_update_that_is_refused_does_not_end_the_version_before_it`
    /// - Scenario: `sim/regressions/store-updates-overtake-each-other.toml`
    /// - Profile: `store`
    /// - Part of: D1
    RefusedChangesRemoveNothing,

    /// A node tells the store of each version that it writes, even if another node has removed it by then.
    ///
    /// Without it: A version is terminated before its writer has sent it to the store, and a late write of it resurrects the child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability.rs` `note_changes`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_version_that_ends_before_it_is_sent_does_not_come_back`
    /// - Profile: `store`
    /// - Part of: D3
    WrittenVersionsAreJournaled,

    /// A command reads its child from the store before it is decided.
    ///
    /// Without it: An acknowledged start loses to an older row, or a command is answered from a version that is over. A terminate misses a
    /// child that its node has not heard of.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/applies.rs` `begin_apply`; `src/proto/scope/durability/commands.rs` `take_commands`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_command_sees_what_was_acknowledged_elsewhere`
    /// - Profile: `store`, within a few seeds
    /// - Part of: D2
    CommandsReadFirst,

    /// A command is answered, and a completion reported, only after the store has committed the change.
    ///
    /// Without it: A full stop of the cluster loses a child whose start was acknowledged, or resurrects one that had ended.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/applies.rs` `advance_apply`; `src/proto/scope/durability/commands.rs` `collect_replies`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_start_is_acknowledged_only_after_its_commit`
    /// - Profile: `store`, within a few seeds
    /// - Part of: D3
    RepliesAwaitCommit,

    /// The version of a new child takes effect only when the store has taken it.
    ///
    /// Without it: Two starts of one id with different specs are both acknowledged as new, and one is then replaced.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/first_writes.rs` `write_first`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `of_two_starts_of_one_id_only_one_is_acknowledged`
    /// - Profile: `store`
    /// - Part of: D8
    FirstWritesWin,

    /// A temporary child starts only after the store has recorded its node.
    ///
    /// Without it: All nodes stop while a temporary child runs, and it runs again after the cold start.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/store_requests.rs` `waits_for_store`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_temporary_child_does_not_run_again_after_a_cold_start`
    /// - Profile: `store`
    /// - Part of: D4
    TemporaryRunsAreRecorded,

    /// A leaving node launches a temporary child that the store may have recorded for it, before it stops that child.
    ///
    /// Without it: After a stop of all nodes, an acknowledged temporary child counts as done although it has never begun.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/waits.rs` `holds`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_recorded_temporary_child_begins_although_its_node_leaves`
    /// - Profile: `store`
    /// - Unnoticed in random runs: a temporary child is promised at most one run, and a crash may take that
    /// - Part of: D4
    LeavesAwaitRecords,

    /// A temporary child that starts after its permission has expired still reports the members that were silent.
    ///
    /// Without it: If the store records the node late, a start beside a silent member is not reported as `StartedUnconfirmed`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/waiting_start.rs` `permit_recorded`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_recorded_start_reports_the_silent_members`
    /// - Scenario: `sim/regressions/temporary-start-waits-into-a-leave.toml`
    /// - Profile: `store`
    /// - Part of: D4
    RecordedStartsStayUnconfirmed,

    /// A node reads all children from the store before it settles alone.
    ///
    /// Without it: After a cold start, a node answers commands while the stored children are still missing.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/status.rs` `may_settle_alone`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_cold_start_begins_with_the_stored_children`
    /// - Profile: `store`
    /// - Part of: D5
    ColdStartLoads,

    /// One member compares its children with the store's when their checksums differ.
    ///
    /// Without it: A store that was restored from a backup is never repaired, and the next cold start loses the newer children.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/compare.rs` `note_checksums`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_restored_store_is_repaired`
    /// - Profile: `store`
    /// - Part of: D5
    StoreIsCompared,

    /// A node that may hold changes from a member without the store reports `Durable` only after the store has confirmed them.
    ///
    /// Without it: A full stop right after the deploy that adds the store loses the older children, or undoes their changes.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/backfill.rs` `note_members`
    /// - Test: `sim/tests/rules/store/backfill.rs` `durable_covers_the_changes_of_nodes_without_the_store`,
    ///   `a_newcomer_takes_over_a_pending_backfill`
    /// - Scenario: `sim/regressions/store-is-added-before-a-full-stop.toml`
    /// - Profile: `store`
    /// - Part of: D6
    DurableAwaitsBackfill,

    /// A leaving node compares its children with the store's and repairs it, unless another member with the store stays.
    ///
    /// Without it: An orderly stop right after the store was added or restored loses the changes that it lacks.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/closing.rs` `finish`
    /// - Test: `sim/tests/rules/store/backfill.rs` `the_last_node_finishes_the_backfill`, `nodes_that_leave_together_repair_the_store`
    /// - Scenario: `sim/regressions/store-is-added-during-a-full-stop.toml`
    /// - Profile: `store`
    /// - Part of: D7
    LastNodeRepairsStore,

    // The store: sessions and locks

    /// The store ignores a renewal whose number is not higher than the last one.
    ///
    /// Without it: A late copy of a renewal releases a lock that was granted again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `renew`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_late_renewal_is_ignored`
    /// - Scenario: `sim/regressions/store-renewal-is-replayed.toml`
    /// - Profile: `store`
    /// - Part of: L2
    RenewalsAreOrdered,

    /// The holder of a lease uses only nine tenths of it.
    ///
    /// Without it: If the holder's clock is slow and an observer's is fast, the session expires while it is in use, and two runs are
    /// authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/lease.rs` `extend`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_lease_allows_for_drift`
    /// - Scenario: `sim/regressions/store-clocks-drift-apart.toml`
    /// - Profile: `store`
    /// - Part of: L3
    LeaseHasMargin,

    /// A lease counts from when its renewal was sent, not from the answer.
    ///
    /// Without it: After a late answer, the holder uses its lease for longer than the others wait, and two runs are authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/lease.rs` `extend`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_lease_counts_from_its_request`
    /// - Scenario: `sim/regressions/store-answers-late-before-a-pause.toml`
    /// - Profile: `store`
    /// - Part of: L3
    LeaseCountsFromSending,

    /// Another session expires after its own lease, not after the observer's.
    ///
    /// Without it: A node with a shorter lease deletes a session that is still in use, and two runs are authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/lease.rs` `observe`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_session_expires_after_its_own_lease`
    /// - Profile: `store`
    /// - Part of: L4
    ExpiryUsesHoldersLease,

    /// Another session's lease counts from when its number arrived, not from the request.
    ///
    /// Without it: A delayed request sees a renewal that was made after it was sent. The session expires too early, and two runs are
    /// authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/lease.rs` `observe`
    /// - Test: `sim/tests/rules/store/leases.rs` `an_expiry_counts_from_the_answer`
    /// - Scenario: `sim/regressions/store-request-late-before-a-pause.toml`
    /// - Profile: `store`
    /// - Part of: L4
    ExpiryCountsFromArrival,

    /// The store deletes an expired session only if it has not been renewed since.
    ///
    /// Without it: A session is renewed while its expiry is on the way to the store. It is deleted anyway, and two runs are authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `renew`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_session_that_was_renewed_meanwhile_does_not_expire`
    /// - Profile: `store`
    /// - Part of: L4
    ExpiryIsConditional,

    /// A pause of the process does not count towards the expiry of other sessions, because it may be a jump of the clock.
    ///
    /// Without it: A node whose clock jumps deletes a session that is still in use, and two runs are authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node/coordination.rs` `set_clock`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_jump_of_the_clock_expires_no_other_session`
    /// - Scenario: `sim/regressions/store-clock-of-another-node-jumps.toml`
    /// - Profile: `store`
    /// - Part of: L4
    ExpirySkipsPauses,

    /// The store grants no lock that another session holds.
    ///
    /// Without it: If both sides of a partition reach the store, each has an authorised run.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `acquire`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_has_one_holder`
    /// - Profile: `store`, within a few seeds
    /// - Part of: L5
    LockIsExclusive,

    /// The store grants no lock for a version that has ended.
    ///
    /// Without it: A job that has succeeded runs again on the other side of a partition.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `acquire`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_completed_job_is_not_granted`
    /// - Profile: `store`
    /// - Part of: L5
    GrantNeedsLiveVersion,

    /// A run is aborted when its lease ends, and stays so if a later renewal succeeds.
    ///
    /// Without it: A node gets a new lease after another has taken its child over, and both runs are authorised.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/session.rs` `check_lease`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_new_lease_does_not_revive_a_run`
    /// - Profile: `store`
    /// - Part of: L6
    LapsedGrantsAreVoid,

    /// A lock is released only after its run has ended.
    ///
    /// Without it: The next run gets the lock while the previous one is still stopping.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/supervision.rs` `stop_run_within`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_is_kept_until_the_run_has_ended`
    /// - Profile: `store`
    /// - Part of: L7
    ReleaseAwaitsExit,

    /// A lock is released only after the completion of its child is committed.
    ///
    /// Without it: If the write of a completion is lost, another node gets the lock and runs the finished job again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/session.rs` `renewal`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_is_kept_until_the_completion_is_stored`
    /// - Scenario: `sim/regressions/store-job-ends-while-writes-fail.toml`
    /// - Profile: `store`
    /// - Part of: L7
    ReleaseAwaitsCommit,

    /// A member without a lease owns no exclusive children.
    ///
    /// Without it: An exclusive child waits on a node that is cut off from the store, although other nodes could run it.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/durability/session.rs` `check_lease`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_child_leaves_a_node_without_a_lease`
    /// - Scenario: `sim/regressions/store-owner-without-a-lease.toml`
    /// - Profile: `store`
    /// - Part of: L7
    OwnersNeedLease,

    /// A node that does not own a child stops waiting for its lock once another member runs it.
    ///
    /// Without it: A former owner waits for ever for the lock of a child that runs elsewhere.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/safety/duplicate.rs` `waits_in_vain`
    /// - Test: `sim/tests/rules/store/locks.rs` `only_the_owner_waits_for_a_held_lock`
    /// - Scenario: `sim/regressions/lock-is-awaited-beside-a-failing-owner.toml`
    /// - Profile: `store`
    /// - Part of: L5
    OnlyOwnersAwaitHeldLocks,

    /// The answer to a renewal extends the lease even if the next renewal has been sent meanwhile.
    ///
    /// Without it: Slow commits end every lease, although each renewal succeeds.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/lease.rs` `keep_late`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_lease_survives_slow_answers`
    /// - Profile: `store`
    /// - Part of: L8
    LateRenewalsCount,

    // The store: saved state

    /// While a session holds a child's lock, no other run can load its state.
    ///
    /// Without it: An ordinary run takes the state from an exclusive one.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `take_token`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_load_does_not_take_a_lock_away`
    /// - Scenario: `sim/regressions/store-ordinary-version-loads.toml`
    /// - Profile: `store`
    /// - Part of: S1
    LoadRespectsLock,

    /// A save applies only with the current token.
    ///
    /// Without it: A stale run overwrites the state of a newer one.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `slot_for`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `only_the_newest_run_can_save`
    /// - Profile: `store`, within a few seeds
    /// - Part of: S2
    SavesAreFenced,

    /// A late save does not overwrite a later one of the same run.
    ///
    /// Without it: A delayed copy of a save overwrites a later one that was acknowledged.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `slot_for`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_late_save_does_not_overwrite_a_later_one`
    /// - Profile: `store`
    /// - Part of: S2
    SavesAreOrdered,

    /// A job that has returned `Ok` before its stop signal is complete, even if its token was outdated.
    ///
    /// Without it: A finished job runs again because the store has refused a save that it did not await.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_job_that_has_finished_is_not_restarted_as_superseded`
    /// - Scenario: `sim/regressions/store-job-ends-as-it-is-superseded.toml`
    /// - Profile: `store`
    /// - Part of: S3
    SupersededJobsComplete,

    /// A new token is higher than any that the asking node has seen.
    ///
    /// Without it: Tokens fall if the database is restored and its clock is set back.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions.rs` `next_token`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_token_is_higher_than_those_that_its_node_has_seen`
    /// - Profile: `store`
    /// - Part of: S5
    TokensHaveFloor,

    /// A delete ends the child once more after it has erased the state, which a new run may have loaded meanwhile.
    ///
    /// Without it: A call starts the child just before its state is erased, and that run answers from the deleted state.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/deletions.rs` `handle_erased`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_delete_ends_a_run_that_has_loaded_meanwhile`
    /// - Scenario: `sim/regressions/on-demand-call-during-a-delete.toml`
    /// - Profile: `on-demand`
    /// - Part of: S7
    DeletesEndLaterRuns,

    /// A delete is answered only when no node that may have missed its terminate holds the child's lock.
    ///
    /// Without it: An exclusive child on a node that is cut off answers from its state after the delete has returned.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/lock_waits.rs` `note_reached`
    /// - Scenario: `sim/regressions/store-exclusive-child-is-deleted-beyond-a-partition.toml`
    /// - Invariant: `deletes-stop-exclusive-runs`
    /// - Profile: `on-demand`
    /// - Part of: S9
    DeletesAwaitUnreachedHolders,

    /// When the database has restarted, failed over or been restored, a node compares the last commit of each run with the store.
    ///
    /// Without it: After the store has lost commits, a run that only reads answers for ever from a state that the store lacks.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/saves/verification.rs` `verify_all`
    /// - Scenario: `sim/regressions/store-loses-commits-between-two-renewals.toml`
    /// - Invariant: `no-run-stays-ahead`
    /// - Profile: `store`
    /// - Part of: V1
    RunsAreVerified,

    /// The last commit of a run that the store has failed or refused is compared with the store before its child loads again.
    ///
    /// Without it: After a long failover, the token of the next run overwrites the evidence, and lost commits are not reported.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/saves.rs` `next_loads`
    /// - Scenario: `sim/regressions/store-loses-commits-in-a-long-failover.toml`
    /// - Invariant: `losses-are-reported`
    /// - Profile: `store`
    /// - Part of: V3
    LoadsAwaitVerification,

    /// A run that a newer one has superseded is not reported as a loss of commits.
    ///
    /// Without it: An ordinary takeover is reported as a loss of commits.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/saves/verification.rs` `compare`
    /// - Scenario: `sim/regressions/store-is-reached-from-both-sides.toml`
    /// - Invariant: `reported-losses-are-real`
    /// - Profile: `store`
    /// - Part of: V2
    NewerTokensAreNoLoss,

    // The store: outdated runs

    /// A node verifies the tokens of all its runs one lease after the last sign of a split, and at once when it rejoins.
    ///
    /// Without it: A run whose token was taken during a partition answers for ever from an outdated state, if it only reads.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/splits.rs` `advance`
    /// - Scenario: `sim/regressions/store-outdated-run-outlives-the-newer-one.toml`
    /// - Invariant: `no-run-stays-outdated`
    /// - Profile: `store`
    /// - Part of: V4
    SplitsAreVerified,

    /// A split lasts while a settled node that is not a member has a session, and a renewal of that session is a sign of a split.
    ///
    /// Without it: In a long partition, a node verifies its runs too early, and keeps a run whose token the other side takes later.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/session.rs` `extend_lease`
    /// - Test: `sim/tests/rules/store/outdated_runs.rs` `a_split_lasts_while_the_store_shows_a_live_stranger`
    /// - Profile: `store`
    /// - Part of: V4
    StrangersProlongSplits,

    /// A run's check of its token asks the store.
    ///
    /// Without it: An outdated copy of an actor acknowledges a write that changes nothing in that copy, and the write is lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/token_checks.rs` `push`
    /// - Scenario: `sim/regressions/store-outdated-run-checks-its-token.toml`
    /// - Invariant: `outdated-runs-pass-no-check`
    /// - Profile: `store`
    /// - Part of: V5
    TokensAreChecked,

    /// A check passes only with the store's answer, even while the store is away.
    ///
    /// Without it: A node that is cut off from the store and from its members acknowledges writes that are lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/token_checks.rs` `expire`
    /// - Test: `sim/tests/rules/store/outdated_runs.rs` `a_node_that_is_cut_off_from_everything_passes_no_check`
    /// - Profile: `store`
    /// - Part of: V6
    OutagesPassNoCheck,

    /// A node verifies the tokens of all its runs after an operator has changed a saved state without the nodes.
    ///
    /// Without it: An actor that was erased in the store keeps answering reads with the erased data.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/notices.rs` `send`
    /// - Test: `sim/tests/rules/store/outdated_runs.rs` `a_run_stops_after_an_operator_has_taken_its_token`
    /// - Profile: `store`
    /// - Part of: V7
    OutsideChangesAreNoticed,

    // The store: timeouts

    /// A request to the store does not time out while it makes progress.
    ///
    /// Without it: A state whose transfer takes longer than the timeout is never loaded or saved.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/channel.rs` `note_progress`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_transfer_that_makes_progress_does_not_fail`
    /// - Profile: `store`
    /// - Part of: T1
    ProgressIsNoTimeout,

    // The store: stops that wait for a save

    /// A run that has loaded is stopped for a move or a leave only when its node can save.
    ///
    /// Without it: A child is stopped when it can't save its state, or moves to a node on which it can't load.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `doubts_store_for`; `src/proto/scope/stops/waits.rs` `owner_cannot_load`,
    ///   `wait_for_turn`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_move_waits_until_the_old_node_can_save`
    /// - Profile: `store`, within a few seeds
    /// - Part of: P1 and F1
    MovesAwaitStore,

    /// The shutdown timeout of a run that haulout has chosen to stop does not run while it saves.
    ///
    /// Without it: The last state of a run is lost if the database fails just after the stop signal.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/saving.rs` `note_signal`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_stop_waits_for_its_save`
    /// - Profile: `store`
    /// - Part of: P3
    StopsAwaitSaves,

    /// A stop waits for its save until the lease has ended, because a late renewal may still succeed.
    ///
    /// Without it: A stopping exclusive run gives up its last save near the end of its lease, although a renewal then succeeds.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/store_requests.rs` `stop_for_lease`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_stop_waits_for_its_save_through_a_late_renewal`
    /// - Scenario: `sim/regressions/store-renewal-is-late-during-a-last-save.toml`
    /// - Profile: `store`
    SavesOutlastLateRenewals,

    // The store: a node whose loads and saves fail

    /// A node whose loads and saves fail while another's work declines the children that use the store.
    ///
    /// Without it: Children stay down on a node that can't load them, beside healthy nodes.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `review_store`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_node_that_cannot_load_gives_its_children_up`
    /// - Profile: `store`
    /// - Part of: F2
    StoreFailuresAreDeclined,

    /// The failures of a request that all loads and saves wait for, such as the one for the store's id, end when that request succeeds.
    ///
    /// Without it: A new node with a slow database counts one long failure, and gives up its children.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/saves/answers.rs` `note_unblocked`
    /// - Scenario: `sim/regressions/store-is-slow-for-a-new-node.toml`
    /// - Profile: `store`
    UnblockingEndsFailure,

    // The store: membership

    /// A node begins no cluster while the store shows a live one that it can't reach.
    ///
    /// Without it: A new node that reaches the store, but no member, begins a second cluster.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/status.rs` `may_settle_alone`
    /// - Test: `sim/tests/rules/store/membership.rs` `a_node_waits_for_a_cluster_that_it_cannot_reach`
    /// - Profile: `store`
    /// - Part of: M2
    LiveClusterIsAwaited,

    /// After its renewals were interrupted, a node waits a whole lease for the live nodes that it had seen in the store.
    ///
    /// Without it: The first node to reach the database after an outage deletes the other sessions, and begins a second cluster.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/lease.rs` `note_interruption`
    /// - Test: `sim/tests/rules/store/membership.rs` `a_node_waits_for_its_cluster_after_an_outage`
    /// - Profile: `store`
    /// - Unnoticed in random runs: few have a node that waits for its cluster through a long outage
    /// - Part of: M2
    OutagesProveNoDeath,

    /// A node whose store is not that of the other members runs nothing.
    ///
    /// Without it: The members use two databases, so an exclusive child has two locks.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/status.rs` `handle_identity`, `read_roster`
    /// - Test: `sim/tests/rules/store/membership.rs` `a_node_with_another_store_runs_nothing`
    /// - Scenario: `sim/regressions/store-of-another-cluster.toml`
    /// - Profile: `store`
    /// - Part of: M3
    OneStorePerScope,

    /// The time in which members are silent does not count towards the report of a member on another database server.
    ///
    /// Without it: A node that was cut off or paused while the others left reports that they write to another server.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/other_server.rs` `lasted_by_now`
    /// - Test: `sim/tests/rules/store/membership.rs` `members_that_have_left_unnoticed_are_on_no_other_server`
    /// - Profile: `store`
    /// - Part of: M5
    SilenceIsNoOtherServer,

    /// A node stops committing if the member that has settled first renews its lease on another database server.
    ///
    /// Without it: A database and its copy each get a part of the acknowledged changes, for as long as both run.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/other_server.rs` `review_yielding`
    /// - Test: `sim/tests/rules/store/other_servers.rs` `running_members_on_a_copy_stop_committing`
    /// - Profile: `store`
    /// - Part of: M5
    OtherServersYield,

    /// A new node commits nothing until it knows that a member whose store works uses the same database server.
    ///
    /// Without it: A node that reaches a copy of the database acknowledges changes that the original lacks.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/other_server.rs` `awaits_proof`
    /// - Test: `sim/tests/rules/store/other_servers.rs` `a_new_node_on_a_copy_commits_nothing`
    /// - Profile: `store`
    /// - Part of: M6
    NewNodesProveTheirServer,

    /// A member counts as on another database server only if it still has its lease when a lease from before would have ended.
    ///
    /// Without it: With a long lease, a member that has lost its database is reported as on another server, and the nodes that reach the
    /// only server commit nothing.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/durability/other_server.rs` `must_have_renewed`, `missing_witness`
    /// - Test: `sim/tests/rules/store/other_servers.rs` `a_cut_off_member_with_a_long_lease_is_on_no_other_server`
    /// - Scenario: `sim/regressions/cut-off-member-has-a-long-lease.toml`
    /// - Invariant: `other-servers-are-real`
    /// - Profile: `store`
    /// - Part of: M6
    OldLeasesAreNoOtherServer,

    /// A node that commits nothing because of a member on another database server seeks a new proof when that member is gone.
    ///
    /// Without it: The node stays down for good, although no member uses the other server any more.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/durability/other_server.rs` `end_refusal_without_witness`
    /// - Test: `sim/tests/rules/store/other_servers.rs` `the_refusal_of_a_new_node_ends_with_the_last_witness`
    /// - Profile: `store`
    /// - Part of: M6
    RefusalsEndWithWitness,
}
