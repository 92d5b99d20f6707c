//! The rules for durable messages and alarms.

subject! {
    // Durable messages

    /// A commit whose save is refused changes no messages.
    ///
    /// Without it: A replaced run sends or acknowledges messages although its state is not saved, so a debit lacks its credit, or a credit
    /// its debit.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Scenario: `sim/regressions/rows-are-written-from-both-sides.toml`
    /// - Invariant: `money-is-conserved`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A1
    MessagesAreFenced,

    /// A repeated commit does not send or cancel its messages again.
    ///
    /// Without it: The retry of a commit recreates a message that was already consumed.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Scenario: `sim/regressions/message-is-handled-before-its-commit-is-repeated.toml`
    /// - Invariant: `money-is-conserved`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A2
    RepeatsChangeNoMessages,

    /// A commit is refused if the store has lost an earlier one of its run.
    ///
    /// Without it: After a restore, a live run saves a debit whose credit is gone.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_run_does_not_save_a_debit_whose_credit_a_restore_has_lost`
    /// - Scenario: `sim/regressions/message-is-lost-in-a-restore.toml`
    /// - Profile: `messages`
    /// - Part of: A2
    CommitsNoticeRestores,

    /// A commit is refused if a message that it acknowledges is gone.
    ///
    /// Without it: A message that an operator has deleted while it was handled still changes the state.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_an_operator_has_deleted_changes_no_state`
    /// - Scenario: `sim/regressions/message-is-deleted-while-it-is-handled.toml`
    /// - Profile: `messages`
    /// - Part of: A2
    AcksNeedTheirMessage,

    /// A fetch leaves out the messages that its run holds.
    ///
    /// Without it: A message that is fetched and not yet acknowledged reaches the handler again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `select_next`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `money-is-conserved`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A3
    HeldAreNotFetched,

    /// An alarm that is cancelled or replaced is not delivered, even if it was already fetched.
    ///
    /// Without it: An alarm that is cancelled after its fetch still reaches the handler.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `take`, `handle_result`
    /// - Test: `sim/tests/rules/store/messages.rs` `an_alarm_that_is_cancelled_after_its_fetch_is_not_delivered`
    /// - Scenario: `sim/regressions/alarms-are-cancelled.toml`
    /// - Profile: `messages`
    /// - Part of: A3
    CancelsReachFetched,

    /// A message that was taken before a load can't be acknowledged after it.
    ///
    /// Without it: A message that a run keeps across a load is delivered again, and takes effect twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `begin_load`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_is_kept_across_a_load_counts_once`
    /// - Scenario: `sim/regressions/message-is-kept-across-a-load.toml`
    /// - Profile: `messages`
    /// - Part of: A3
    LoadsVoidDeliveries,

    /// A run that fetches or holds durable messages is not idle.
    ///
    /// Without it: A run is stopped as idle while it still has messages to handle.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `is_busy`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `messages-prevent-idle`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A3
    MessagesPreventIdle,

    /// After a commit with messages was dropped or has failed, its run can't save until it has loaded again.
    ///
    /// Without it: A later save stores a debit without the message that carries its credit.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `check_save`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `money-is-conserved`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A5
    OpenCommitsBlockSaves,

    /// A repeated fetch returns the same messages, and counts no attempt.
    ///
    /// Without it: If the answer to a fetch is lost, its messages are postponed and later ones overtake them.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `finish`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_repeated_fetch_does_not_reorder_messages`
    /// - Scenario: `sim/regressions/message-fetch-is-repeated.toml`
    /// - Profile: `messages`
    /// - Part of: A6
    RepeatedFetchesAreEqual,

    /// The first fetch of a message does not postpone it, so the next run gets it in order.
    ///
    /// Without it: An ordinary move of a child reorders its messages.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `mark_fetched`
    /// - Scenario: `sim/regressions/message-fetch-is-repeated.toml`
    /// - Invariant: `messages-keep-order`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A6
    FirstAttemptsKeepTheirPlace,

    /// A message whose last attempt had no result is fetched alone.
    ///
    /// Without it: A message that ends its run starves the others in its batch.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/commits.rs` `offer`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_has_ended_a_run_is_fetched_alone`
    /// - Scenario: `sim/regressions/message-ends-its-run.toml`
    /// - Profile: `messages`
    /// - Part of: A7
    InterruptedAreFetchedAlone,

    /// A new message lowers the wake time of its receiver.
    ///
    /// Without it: A message to a child that has a later wake time is not delivered until then, if its first wake call is lost.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/commits.rs` `put`
    /// - Scenario: `sim/regressions/message-is-due-before-an-earlier-one.toml`
    /// - Invariant: `wakes-are-kept`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A8
    SendsLowerWakes,

    /// A poll postpones a wake time, and never deletes it.
    ///
    /// Without it: If the wake call after a poll is lost, the child is never woken for its messages.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/commits.rs` `poll`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `wakes-are-kept`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A8
    PollsOnlyPostpone = ClaimsOnlyPostpone,

    /// A child keeps a wake time for the messages that it has fetched.
    ///
    /// Without it: If a run ends with messages that it has fetched, nothing wakes the child for them.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/commits.rs` `renew_wake`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `wakes-are-kept`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A8
    WakesCoverFetched,

    /// A fetch takes only messages that are due by the store's clock.
    ///
    /// Without it: Alarms and delayed messages are delivered before they are due.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `select_next`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `nothing-is-early`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: A9
    OnlyDueAreFetched,

    /// A node has a limited number of open wake calls.
    ///
    /// Without it: A backlog floods the cluster with wake calls.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/store_client/wakes/wake_calls.rs` `room`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_backlog_does_not_flood_the_cluster_with_wake_calls`
    /// - Scenario: `sim/regressions/messages-to-many-children.toml`
    /// - Profile: `messages`
    /// - Part of: A11
    WakeCallsAreBounded = KnocksAreBounded,

    /// An on-demand run that finds no request fetches once, because the wake call that has started it may have timed out.
    ///
    /// Without it: A child that takes 2 s to start never gets its messages.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/idle.rs` `check_mailbox`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_child_that_starts_after_its_wake_call_has_timed_out_gets_its_messages`
    /// - Scenario: `sim/regressions/message-to-a-child-that-starts-slowly.toml`
    /// - Profile: `messages`
    /// - Part of: A11
    UncalledRunsFetch,

    /// Deleting the state of a child cancels its alarms.
    ///
    /// Without it: An alarm brings a deleted child back.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `cancel`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_deleted_child_gets_no_alarm`
    /// - Scenario: `sim/regressions/alarms-are-cancelled.toml`
    /// - Profile: `messages`
    /// - Part of: A13
    DeletesCancelAlarms,

    /// Each kind has its own limit of open wake calls, and polls pass over the backlog of a kind that has reached it.
    ///
    /// Without it: The backlog of one kind delays the messages and alarms of all others.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/wakes.rs` `end_scan`
    /// - Scenario: `sim/regressions/messages-to-a-kind-that-cannot-start.toml`
    /// - Invariant: `kinds-wake-apart`
    /// - Profile: `messages`
    /// - Part of: A14
    WakeCallLimitIsPerKind = KindsKnockApart,

    /// At `on_demand_max`, a child that a caller waits for starts before those that only have durable messages.
    ///
    /// Without it: A backlog of messages takes all room of a kind, and calls to its children time out.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/waiters/demand.rs` `level_of`
    /// - Scenario: `sim/regressions/messages-fill-the-limit-of-a-kind.toml`
    /// - Invariant: `callers-go-first`
    /// - Profile: `messages`
    /// - Part of: A14
    CallersGoFirst,

    /// A run that stops gives back the messages that it has not taken, and their attempt does not count.
    ///
    /// Without it: Each move counts as an attempt, so two moves reorder a backlog.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `change_messages`
    /// - Scenario: `sim/regressions/messages-are-given-back-in-a-deploy.toml`
    /// - Invariant: `stops-count-no-attempt`
    /// - Profile: `messages`
    /// - Part of: A15
    StopsGiveBack,

    /// Polls for wake times go back to the start from time to time, for the rows that have appeared behind their cursor.
    ///
    /// Without it: A wake row that appears behind the cursor is never found, and its messages are not delivered.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/wakes.rs` `begin_scan`
    /// - Scenario: `sim/regressions/message-is-retried-behind-the-cursor.toml`
    /// - Invariant: `messages-arrive`
    /// - Profile: `messages`
    /// - Part of: A16
    PollsRescanFromStart = ClaimsSweep,

    /// A run with a backlog of messages also fetches the alarms behind it, and the other way round.
    ///
    /// Without it: An alarm waits for a whole backlog of messages, or a message for a backlog of alarms.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/mailbox.rs` `handle_result`
    /// - Scenario: `sim/regressions/alarm-is-behind-a-backlog.toml`
    /// - Invariant: `alarms-take-turns`
    /// - Profile: `messages`
    /// - Part of: A18
    FetchesLookAhead,

    /// A wake call carries a message only if no other is due for its receiver.
    ///
    /// Without it: A message in a wake call overtakes one that was due earlier.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `find_carried`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_carried_message_overtakes_no_other`
    /// - Scenario: `sim/regressions/message-is-carried-past-another.toml`
    /// - Profile: `messages`
    /// - Part of: A19
    CarriedAreNextInLine,

    /// A run takes a message that a wake call carries only if the sender's transaction has seen its token.
    ///
    /// Without it: A later run takes a message that was meant for its predecessor, and may handle it twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `may_take`
    /// - Test: `sim/tests/rules/store/messages.rs` `the_next_run_does_not_take_a_carried_message`
    /// - Scenario: `sim/regressions/message-is-carried-to-the-next-run.toml`
    /// - Profile: `messages`
    /// - Part of: A19
    CarriedNeedToken,

    /// A run takes a message that a wake call carries only if the sender's transaction has seen all its fetches, acknowledgements and
    /// reports.
    ///
    /// Without it: A late wake call delivers a message that the run has already fetched, and the store does not notice that it is handled
    /// twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/mailbox.rs` `may_take`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_run_does_not_take_a_carried_message_that_it_has_fetched`
    /// - Scenario: `sim/regressions/message-is-carried-too-late.toml`
    /// - Profile: `messages`
    /// - Part of: A19
    CarriedFollowRequests,

    /// The failure of a message that a wake call has carried counts as an attempt.
    ///
    /// Without it: The first failure of the message is missing from its count of attempts.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `change_messages`
    /// - Test: `sim/tests/rules/store/messages.rs` `the_failure_of_a_carried_message_counts`
    /// - Scenario: `sim/regressions/message-is-carried-and-fails.toml`
    /// - Profile: `messages`
    /// - Part of: A19
    CarriedFailuresCount,

    /// A fetch counts the attempt of a message that was due before the run's first request, because an earlier run may have had it.
    ///
    /// Without it: A message that ends its run is never fetched alone, and ends each following run without a backoff.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/mailbox.rs` `prepare`
    /// - Test: `sim/tests/rules/store/messages.rs` `only_one_attempt_of_a_message_is_uncounted`
    /// - Scenario: `sim/regressions/message-ends-its-run.toml`
    /// - Invariant: `one-attempt-is-uncounted`
    /// - Profile: `messages`
    /// - Part of: A20
    OlderMessagesAreCounted,
}
