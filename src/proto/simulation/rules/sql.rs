//! The rules for the rows of actors, and for messages from outside.

subject! {
    // Rows

    /// The rows of an actor change only in a commit that passes the fence of its state.
    ///
    /// Without it: A replaced run overwrites newer rows.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Scenario: `sim/regressions/rows-are-written-from-both-sides.toml`
    /// - Invariant: `rows-match-state`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: W1
    RowsAreFenced,

    /// A read of rows needs the current token.
    ///
    /// Without it: A replaced run mixes its state with newer rows.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `is_current`
    /// - Scenario: `sim/regressions/rows-are-written-from-both-sides.toml`
    /// - Invariant: `reads-match-state`
    /// - Profile: `messages`
    /// - Part of: W4
    ReadsAreFenced,

    /// A read of rows is refused if the store has lost a commit that it has confirmed to the run.
    ///
    /// Without it: After a restore, a run mixes its state with older rows.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `is_current`
    /// - Scenario: `sim/regressions/rows-are-deleted-and-restored.toml`
    /// - Invariant: `reads-match-state`
    /// - Profile: `messages`
    /// - Part of: W4
    ReadsNoticeRestores,

    /// Deleting a state drops the tables of its actor.
    ///
    /// Without it: The next actor with that key inherits the rows of the deleted one.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `drop_with_state`
    /// - Scenario: `sim/regressions/rows-are-deleted-and-restored.toml`
    /// - Invariant: `rows-match-state`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: W6
    DeletesDropTables,

    // Keys and messages from outside

    /// A poll for wake times reports that messages from outside wait.
    ///
    /// Without it: No node moves the messages from outside to their receivers, so they never arrive.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `outside_status`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-arrive`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: O2
    PollsReportOutsideMessages = ClaimsReportOutside,

    /// A message from outside is dropped if its receiver has had its key.
    ///
    /// Without it: A sender's retry doubles a message.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `move_outside`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-count-once`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: O3
    KeysStopRepeats,

    /// A message with a generated key is refused after its deadline, when that key may be gone.
    ///
    /// Without it: A copy that arrives after its key has expired doubles a message.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `send_one`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-count-once`
    /// - Profile: `messages`, within a few seeds
    /// - Part of: O3
    LateSendsAreRefused,

    /// An expired key stays while a message from outside that has it, and was sent before its expiry, is not moved.
    ///
    /// Without it: A copy that waits for long, for example during a rollback, finds its key gone and doubles a message.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/keys.rs` `remove_expired_keys`
    /// - Scenario: `sim/regressions/outside-copy-waits-through-a-rollback.toml`
    /// - Invariant: `messages-count-once`
    /// - Profile: `messages`
    /// - Part of: O3
    KeysOutlastCopies,

    /// A move of messages from outside takes the oldest of each kind, and not the oldest of all.
    ///
    /// Without it: One bulk send delays the messages of all other kinds.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `choose_outside`
    /// - Scenario: `sim/regressions/outside-backlog-of-one-kind.toml`
    /// - Invariant: `kinds-move-apart`
    /// - Profile: `messages`
    /// - Part of: O9
    KindsAreMovedApart,

    /// After a timeout, the next request of the same sort is smaller.
    ///
    /// Without it: A request that takes longer than the database allows is repeated for ever, and its backlog never shrinks.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/store_client/channel.rs` `rescaled`
    /// - Test: `sim/tests/rules/store/timeouts.rs` `backlogs_shrink_under_a_statement_timeout`
    /// - Profile: `store`
    /// - Unnoticed in random runs: the time that their store takes does not depend on the size of a request
    /// - Part of: T6
    TimeoutsShrinkRequests,

    /// A delete with keys leaves the generated ones, and those of the messages that are still pending.
    ///
    /// Without it: A retry that follows the delete doubles a message, or erases the next actor with that key.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/keys.rs` `delete_unneeded_keys`
    /// - Scenario: `sim/regressions/outside-copies-follow-a-delete-of-keys.toml`
    /// - Invariant: `messages-count-once`
    /// - Profile: `messages`
    /// - Part of: O8
    DeletesSpareRetries,

    /// A delete with keys also removes the messages that its actor has sent to itself.
    ///
    /// Without it: A reminder that an actor has sent to itself brings it back after it was erased.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/store/transactions/commits.rs` `delete_own_messages`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_reminder_does_not_bring_an_erased_actor_back`
    /// - Scenario: `sim/regressions/erased-account-has-a-reminder.toml`
    /// - Invariant: `messages-count-once`
    /// - Profile: `messages`
    /// - Part of: O11
    ErasuresTakeOwnMessages,
}
