//! The rules for the replicated state, and the commands that write it.

subject! {
    // Replicated state

    /// The logical clock of a write is higher than any that its writer has seen.
    ///
    /// Without it: A node removes a child and starts it again with a lower logical clock. On other nodes the old version wins over the new
    /// one and is then removed, so both are lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `write`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `a_logical_clock_above_every_clock_seen`
    /// - Profile: `swarm`
    LogicalClockAdvances = BirthAboveTop,

    /// Versions are ordered by a logical clock, not by wall-clock time.
    ///
    /// Without it: With a wall clock, two versions written within one tick get the same value, so epochs do not increase.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired.rs` `write`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `the_logical_clock_is_not_a_wall_clock`
    /// - Profile: `swarm`
    VersionsIgnoreWallClock = BirthIsNoClock,

    /// A record names the record that it replaced.
    ///
    /// Without it: The replaced version returns from a node that missed the update. A node that received only the update does not know that
    /// the old version has ended.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `replace`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `an_update_names_the_version_that_it_replaces`
    /// - Profile: `swarm`
    RecordsNamePredecessor = OverReplaced,

    /// Seen dots are stored as ranges, not as a maximum.
    ///
    /// Without it: With only a maximum per writer, a start that was overtaken by a later one is treated as deleted.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `merge`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `seen_serials_as_ranges_not_as_a_maximum`
    /// - Profile: `swarm`, within a few seeds
    SeenAsRanges,

    /// A record that was seen and is no longer held counts as removed, and is never accepted again.
    ///
    /// Without it: A delayed copy of a start undoes its termination.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `merge`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_removed_child_stays_removed`
    /// - Profile: `swarm`, within a few seeds
    RemovedStaysRemoved,

    /// A removal is remembered even if its record never arrived.
    ///
    /// Without it: If a terminate overtakes its start, the child runs forever.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `delete`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `a_removal_is_remembered_even_for_an_unknown_child`
    /// - Profile: `swarm`
    RememberUnheld,

    /// Of two concurrent writes, the one with the higher logical clock wins.
    ///
    /// Without it: On a node that missed a removal, the removed version wins over the start that followed it.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `is_preferred`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `the_higher_logical_clock_wins`
    /// - Profile: `swarm`, within a few seeds
    HigherClockWins = HigherBirthWins,

    /// Of two concurrent starts with the same logical clock, the winner continues the run numbers of the loser.
    ///
    /// Without it: Of two starts with the same logical clock, the winner numbers its runs from 1 although the loser has already run, so
    /// epochs decrease.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired.rs` `continue_run_numbers`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `the_winner_of_two_starts_continues_the_run_numbers`
    /// - Scenario: `sim/regressions/concurrent-starts-with-one-birth.toml`
    /// - Profile: `swarm`
    WinnerContinuesRunNumbers = WinnerCountsOn,

    /// Of two concurrent writes with the same logical clock, the one with the higher dot wins.
    ///
    /// Without it: Of two starts with the same logical clock, each node keeps the one that it received first.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `is_preferred`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `ties_are_decided_by_dot`
    /// - Profile: `swarm`, within a few seeds
    TiesByDot,

    /// Seen dots are not forgotten when their writer dies.
    ///
    /// Without it: If the dots of a dead writer are forgotten, its deleted children return from a node that was away.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/table/replication.rs` `forget_members`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_was_seen_of_a_dead_writer_is_not_forgotten`
    /// - Profile: `swarm`
    NeverPrune,

    /// A node adopts the seen dots of a peer only when its pull from that peer is complete.
    ///
    /// Without it: A pull is interrupted, and every record not yet listed is treated as deleted.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `compare_seen`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_a_peer_has_seen_is_adopted_only_at_the_end_of_a_pull`
    /// - Profile: `swarm`
    AdoptAtEnd,

    /// During a pull, direct records that the peer has seen are ignored.
    ///
    /// Without it: During a pull, a delayed copy of a deleted version arrives after its key was compared, and is kept.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `is_left_to_pull`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `direct_records_are_ignored_while_a_pull_that_has_seen_them_is_open`
    /// - Profile: `swarm`
    IgnoreWhilePulling,

    /// During a pull, direct records are also ignored while it is unclear whether the peer has seen them.
    ///
    /// Without it: During a pull, a delayed copy of a deleted version arrives while it is still unknown whether the peer has seen its dot,
    /// and is kept.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `is_left_to_pull`
    /// - Test: `sim/tests/rules/replication/desired_state.rs`
    ///   `direct_records_are_ignored_while_it_is_unclear_whether_the_peer_has_seen_them`
    /// - Profile: `swarm`
    IgnoreUnclear,

    /// Changes made since a pull began are compared again after the peer has taken its snapshot.
    ///
    /// Without it: A delayed copy of a deleted version arrives between the first checksums of a pull and the peer's snapshot, and is kept.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/sync/pull.rs` `pull_snapshot`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_has_changed_since_a_pull_began_is_compared_again`
    /// - Profile: `swarm`
    CompareAgain,

    /// An exchange removes the records that the peer has seen and no longer holds.
    ///
    /// Without it: A node that missed a terminate runs the child forever.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/crdt/replica.rs` `take_span`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `an_exchange_carries_removals`
    /// - Profile: `swarm`, within a few seeds
    ExchangeRemoves,

    /// A node that learns that its version of a child was replaced keeps it until the new version arrives.
    ///
    /// Without it: Two nodes start the same id. The loser drops its version before the winning one arrives. If the winner's node then
    /// crashes, both are lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/answering.rs` `answer`; `src/proto/scope/routing.rs` `handle_answer`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_replaced_version_is_kept_until_the_winner_arrives`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: either of two starts of one id may win; both are lost only if the winner's node dies at that moment
    ReplacedIsNotGone,

    /// A packet names the scope whenever its messages switch to another one.
    ///
    /// Without it: Two scopes share a packet, and a record is applied to the wrong scope.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/endpoint/packer.rs` `write`
    /// - Test: `sim/tests/rules/replication/scopes.rs` `scopes_are_named`
    /// - Profile: `swarm`, within a few seeds
    ScopesAreNamed,

    // Start-up children

    /// A start-up child that was removed and is listed again gets a new version.
    ///
    /// Without it: A child that a rollback lists again is treated as removed and never runs.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup.rs` `write_listed`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_relisted_child_is_a_new_version`
    /// - Profile: `swarm`
    ListedAgainIsNew,

    /// Singletons and listers that the agreed list lacks are removed, and so are the children of their rows.
    ///
    /// Without it: After a release has dropped a list of rows, its children stay unplaced for ever.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup/singletons.rs` `remove_dropped_singletons`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `the_children_of_rows_end_with_their_lister`
    /// - Profile: `singletons`
    DroppedSingletonsEnd,

    /// Unlisted singletons and rows stay for 10 minutes after a member that had some was lost, and while the store shows a node that is no member.
    ///
    /// Without it: A node that lacks a list and is cut off ends the children of the healthy nodes, and their suspensions.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup/singletons.rs` `remove_dropped_singletons`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `the_singleton_of_a_lost_member_is_kept_for_a_while`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: a process without the lister that joins after a crash excuses the loss of the rows
    LostMembersKeepSingletons,

    /// A member that goes down after it has begun to leave does not count as lost, so its dropped singletons and rows end without the wait.
    ///
    /// Without it: If the last record of a leaving node comes late or never, a dropped list stays unplaced for 10 minutes after the deploy.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup/singletons.rs` `note_departed_singletons`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_singleton_ends_after_an_unfinished_leave`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: any fault excuses a removal that waits
    LeavingMembersAreNotLost,

    /// A restart replaces a placeholder with its list entry, or removes it if the node does not list the child.
    ///
    /// Without it: A terminated or completed start-up child stays away until a release changes its entry.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup.rs` `end_placeholder`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_restart_brings_a_terminated_singleton_back`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: they terminate no singleton
    RestartsRelistSingletons,

    /// A placeholder stays although no member lists its child.
    ///
    /// Without it: Beside a web replica, a restart of the only worker runs its terminated and completed children again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup.rs` `outlasts_lists`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_terminated_child_outlasts_the_absence_of_its_list`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: they terminate no singleton
    PlaceholdersOutlastLists,

    /// A suspended start-up child or row stays although no member lists it.
    ///
    /// Without it: Beside a web replica, a restart of the only worker ends all suspensions.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup.rs` `outlasts_lists`
    /// - Test: `sim/tests/rules/replication/singletons.rs` `a_suspension_outlasts_the_restart_of_the_only_worker`
    /// - Scenario: `sim/regressions/only-worker-restarts.toml`
    /// - Profile: `singletons`
    SuspensionsOutlastLists,

    /// While the lists differ, a start-up child follows the list of the members that have its kind, if those agree.
    ///
    /// Without it: If two roles share a scope, their singletons never get new options, and do not become exclusive when a store is added.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup/roles.rs` `follow_own_role`
    /// - Test: `sim/tests/rules/replication/singletons.rs` `each_role_follows_its_own_list`
    /// - Scenario: `sim/regressions/two-roles-are-deployed.toml`
    /// - Profile: `singletons`
    RolesFollowTheirLists,

    /// A singleton replaces a child that a user has started under its id, once no member has that child's kind.
    ///
    /// Without it: After a release has turned a started child into a singleton, the old child stays unplaced and the singleton never runs.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/desired/startup/singletons.rs` `replace_blocking_children`
    /// - Test: `sim/tests/rules/replication/singletons.rs` `a_singleton_replaces_a_started_child_that_nobody_can_run`
    /// - Scenario: `sim/regressions/two-roles-are-deployed.toml`
    /// - Profile: `singletons`
    SingletonsReplaceStartedChildren,

    /// A start-up child that a user has terminated leaves a placeholder.
    ///
    /// Without it: A node that lists a child restarts it after an operator has terminated it.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup.rs` `placeholder_for`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_terminated_start_up_child_leaves_a_placeholder`
    /// - Profile: `swarm`
    TerminatedLeavePlaceholder = EndedHoldsItsPlace,

    /// A start-up child that disappears is started again only after the node has compared its state with another member's.
    ///
    /// Without it: A node that received a removal but not the placeholder starts the terminated child again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup.rs` `may_have_missed_terminate`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_listed_child_is_started_again_only_after_a_sync`
    /// - Scenario: `sim/regressions/removal-is-pulled-without-its-placeholder.toml`
    /// - Profile: `swarm`
    RelistAfterSync,

    /// A node writes the placeholder of a start-up child that it lists and knows to have ended, if the child has no record.
    ///
    /// Without it: A placeholder loses against a stale record with the same logical clock that was removed elsewhere. Both are then gone,
    /// and the terminated child starts again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup/lost_placeholders.rs` `restore_placeholders`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `an_updated_start_up_child_stays_terminated`
    /// - Scenario: `sim/regressions/terminate-on-a-node-with-another-list.toml`
    /// - Profile: `swarm`
    LostPlaceholdersReturn,

    /// A node that leaves the placeholder of a start-up child to its open pull still remembers that the child has ended.
    ///
    /// Without it: A node applies a removal and leaves its placeholder to a pull that breaks off. It then synchronises with a member that
    /// knows no more, and starts the terminated child again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup/lost_placeholders.rs` `note_ignored_placeholder`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_placeholder_that_is_left_to_a_pull_is_not_lost`
    /// - Scenario: `sim/regressions/placeholder-is-left-to-a-pull-that-breaks.toml`
    /// - Profile: `swarm`
    IgnoredPlaceholdersCount,

    /// A start-up child that is listed again numbers its runs above all that its entry has had.
    ///
    /// Without it: A version that has continued the run numbers of another entry is removed and listed again, and its epochs fall.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup/run_numbers.rs` `use_up_serial`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_relisted_child_numbers_its_runs_above_all_earlier_ones`
    /// - Scenario: `sim/regressions/start-up-child-outruns-its-range.toml`
    /// - Profile: `swarm`
    StartupRunsUseUpSerials,

    /// A node that leaves first writes the placeholders that it has scheduled.
    ///
    /// Without it: The only node that lists a terminated child leaves before it has written the placeholder, and starts the child again
    /// when it returns.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope.rs` `write_last_placeholders`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_leaving_node_writes_its_placeholders`
    /// - Scenario: `sim/regressions/terminate-just-before-a-leave.toml`
    /// - Profile: `swarm`
    LeavesWritePlaceholders,

    /// A start-up child has the same dot on every node.
    ///
    /// Without it: A terminate misses the copy of a start-up child that a node has started beyond a partition, and that copy survives.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/startup.rs` `write_listed`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_start_up_child_has_one_version`
    /// - Profile: `swarm`
    StartupChildHasOneVersion = StartupIsOneLife,

    // Sets

    /// A revision of a set is applied only when no node is still applying a lower one.
    ///
    /// Without it: Children of a lower revision start after the higher one was applied, and keep running.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/apply.rs` `apply`
    /// - Test: `sim/tests/rules/replication/sets.rs` `a_higher_revision_waits_for_a_lower_one`
    /// - Profile: `swarm`
    AppliedInTurn,

    // Claims and member records

    /// The claims of a member are void once it is down.
    ///
    /// Without it: Nodes wait for a dead member to release its claims.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/table/replication.rs` `forget_members`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_down_voids_claims`
    /// - Profile: `swarm`, within a few seeds
    DownVoidsClaims,

    /// Only claims of active members are accepted.
    ///
    /// Without it: A claim that arrives after its member has died stays forever.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/table/replication.rs` `is_active`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `claims_of_active_members_only`
    /// - Profile: `swarm`
    ClaimsOfActiveOnly,

    /// The highest run of a version is remembered after its claim is gone, so that epochs rise after a failover.
    ///
    /// Without it: After a failover the epoch restarts from 1.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/desired/merge.rs` `note_run`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_run_outlives_its_claim`
    /// - Profile: `swarm`
    RunOutlivesClaim,

    // Commands

    /// A command that removes or replaces a child is answered only when every settled member knows of it.
    ///
    /// Without it: A user terminates a child and starts it again on another node, which reports that it already exists. Then the removal
    /// arrives, and the child is lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/delivery.rs` `is_alone`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_returns_when_all_members_know_of_it`,
    ///   `an_update_returns_when_all_members_have_it`
    /// - Profile: `swarm`
    CallsKeepOrder,

    /// If too few members have settled for `replicated`, those that are joining count too, because they may have the old record.
    ///
    /// Without it: A terminate with `replicated(1)` returns while the only other member is joining. The node crashes, and that member runs
    /// the child again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/delivery.rs` `needed_joiners`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_joining_member_counts_as_a_copy`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a change is undone when the only settled member crashes, as it may be without `replicated`
    JoinersHoldCopies,

    /// A start that follows a removal is safe from that terminate, even if the node learnt of it from an answer or a pull.
    ///
    /// Without it: A node learns of a removal from an answer or a pull and starts the child again. Then the terminate arrives and removes
    /// the new version too.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/delivery/removals.rs` `note_indirect_removal`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_spares_a_start_that_knew_of_it_from_a_pull`
    /// - Scenario: `sim/regressions/start-after-indirect-removal.toml`
    /// - Profile: `swarm`
    IndirectRemovalsCount,

    /// A terminate also removes a version that a concurrent update or start has created.
    ///
    /// Without it: Two nodes start a child concurrently. A node that knows only one version terminates it, and the other version keeps
    /// running.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/delivery/removals.rs` `follow_removal`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_ends_concurrent_versions`
    /// - Profile: `swarm`
    TerminateFollows,
}
