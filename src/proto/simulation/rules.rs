//! Protocol rules that a test can disable, to show that the checks detect their absence (mutation testing).
//!
//! Each rule is either a part of the protocol or a guard against a likely bug. The tests run a counterexample for it, and the simulator
//! must also find one from random seeds.
//!
//! `docs/internals/catalogue.md` is generated from this file by `tests/docs/catalogue.rs`. A group begins with a comment of two lines: its
//! title, and the sections of `docs/internals/` that explain it. The doc comment of a rule must be readable alone. It has the statement,
//! a paragraph that begins with "Without it:", and a list of the rule's code and tests.

use crate::proto::simulation::named::named;

named! {
/// A protocol rule that can be disabled. `docs/internals/catalogue.md` shows the same entries by subject.
pub enum Rule {
    // Replicated state
    // Explained in: rules.md#replicated-state

    /// The logical clock of a write is higher than any that its writer has seen.
    ///
    /// Without it: A node removes a child and starts it again with a lower logical clock. On other nodes the old version wins over the new
    /// one and is then removed, so both are lost.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `write`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `a_logical_clock_above_every_clock_seen`
    LogicalClockAdvances = BirthAboveTop,

    /// Versions are ordered by a logical clock, not by wall-clock time.
    ///
    /// Without it: With a wall clock, two versions written within one tick get the same value, so epochs do not increase.
    ///
    /// - Code: `src/proto/scope/desired.rs` `write`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `the_logical_clock_is_not_a_wall_clock`
    VersionsIgnoreWallClock = BirthIsNoClock,

    /// A record names the record that it replaced.
    ///
    /// Without it: The replaced version returns from a node that missed the update. A node that received only the update does not know that
    /// the old version has ended.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `replace`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `an_update_names_the_version_that_it_replaces`
    RecordsNamePredecessor = OverReplaced,

    /// Seen dots are stored as ranges, not as a maximum.
    ///
    /// Without it: With only a maximum per writer, a start that was overtaken by a later one is treated as deleted.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `merge`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `seen_serials_as_ranges_not_as_a_maximum`
    SeenAsRanges,

    /// A record that was seen and is no longer held counts as removed, and is never accepted again.
    ///
    /// Without it: A delayed copy of a start undoes its termination.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `merge`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_removed_child_stays_removed`
    RemovedStaysRemoved,

    /// A removal is remembered even if its record never arrived.
    ///
    /// Without it: If a terminate overtakes its start, the child runs forever.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `delete`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `a_removal_is_remembered_even_for_an_unknown_child`
    RememberUnheld,

    /// Of two concurrent writes, the one with the higher logical clock wins.
    ///
    /// Without it: On a node that missed a removal, the removed version wins over the start that followed it.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `is_preferred`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `the_higher_logical_clock_wins`
    HigherClockWins = HigherBirthWins,

    /// Of two concurrent starts with the same logical clock, the winner continues the run numbers of the loser.
    ///
    /// Without it: Of two starts with the same logical clock, the winner numbers its runs from 1 although the loser has already run, so
    /// epochs decrease.
    ///
    /// - Code: `src/proto/scope/desired.rs` `continue_run_numbers`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `the_winner_of_two_starts_continues_the_run_numbers`
    WinnerContinuesRunNumbers = WinnerCountsOn,

    /// Of two concurrent writes with the same logical clock, the one with the higher dot wins.
    ///
    /// Without it: Of two starts with the same logical clock, each node keeps the one that it received first.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `is_preferred`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `ties_are_decided_by_dot`
    TiesByDot,

    /// Seen dots are not forgotten when their writer dies.
    ///
    /// Without it: If the dots of a dead writer are forgotten, its deleted children return from a node that was away.
    ///
    /// - Code: `src/proto/scope/table/replication.rs` `forget_members`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_was_seen_of_a_dead_writer_is_not_forgotten`
    NeverPrune,

    /// A node adopts the seen dots of a peer only when its pull from that peer is complete.
    ///
    /// Without it: A pull is interrupted, and every record not yet listed is treated as deleted.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `compare_seen`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_a_peer_has_seen_is_adopted_only_at_the_end_of_a_pull`
    AdoptAtEnd,

    /// During a pull, direct records that the peer has seen are ignored.
    ///
    /// Without it: During a pull, a delayed copy of a deleted version arrives after its key was compared, and is kept.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `is_left_to_pull`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `direct_records_are_ignored_while_a_pull_that_has_seen_them_is_open`
    IgnoreWhilePulling,

    /// During a pull, direct records are also ignored while it is unclear whether the peer has seen them.
    ///
    /// Without it: During a pull, a delayed copy of a deleted version arrives while it is still unknown whether the peer has seen its dot,
    /// and is kept.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `is_left_to_pull`
    /// - Test: `sim/tests/rules/replication/desired_state.rs`
    ///   `direct_records_are_ignored_while_it_is_unclear_whether_the_peer_has_seen_them`
    IgnoreUnclear,

    /// Changes made since a pull began are compared again after the peer has taken its snapshot.
    ///
    /// Without it: A delayed copy of a deleted version arrives between the first checksums of a pull and the peer's snapshot, and is kept.
    ///
    /// - Code: `src/proto/scope/sync/pull.rs` `pull_snapshot`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `what_has_changed_since_a_pull_began_is_compared_again`
    CompareAgain,

    /// An exchange removes the records that the peer has seen and no longer holds.
    ///
    /// Without it: A node that missed a terminate runs the child forever.
    ///
    /// - Code: `src/proto/crdt/replica.rs` `take_span`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `an_exchange_carries_removals`
    ExchangeRemoves,

    /// A node that learns that its version of a child was replaced keeps it until the new version arrives.
    ///
    /// Without it: Two nodes start the same id. The loser drops its version before the winning one arrives. If the winner's node then
    /// crashes, both are lost.
    ///
    /// - Code: `src/proto/scope/runner/permission/answering.rs` `answer`; `src/proto/scope/routing.rs` `handle_answer`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_replaced_version_is_kept_until_the_winner_arrives`
    ReplacedIsNotGone,

    /// A packet names the scope whenever its messages switch to another one.
    ///
    /// Without it: Two scopes share a packet, and a record is applied to the wrong scope.
    ///
    /// - Code: `src/proto/endpoint/packer.rs` `write`
    /// - Test: `sim/tests/rules/replication/scopes.rs` `scopes_are_named`
    ScopesAreNamed,

    // Start-up children
    // Explained in: rules.md#start-up-children

    /// Start-up children follow the members' lists.
    ///
    /// Without it: A child that a new service version no longer lists runs forever.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `follows_lists`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `start_up_children_follow_the_lists`
    ListsAreFollowed,

    /// A start-up child that was removed and is listed again gets a new version.
    ///
    /// Without it: A child that a rollback lists again is treated as removed and never runs.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `write_listed`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_relisted_child_is_a_new_version`
    ListedAgainIsNew,

    /// A start-up child that a user has terminated leaves a placeholder.
    ///
    /// Without it: A node that lists a child restarts it after an operator has terminated it.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `placeholder_for`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_terminated_start_up_child_leaves_a_placeholder`
    TerminatedLeavePlaceholder = EndedHoldsItsPlace,

    /// A start-up child that disappears is started again only after the node has compared its state with another member's.
    ///
    /// Without it: A node that received a removal but not the placeholder starts the terminated child again. If
    /// `Rule::LostPlaceholdersReturn` is disabled too, the last node to see a 0.1.0 member return also starts a terminated child.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `may_have_missed_terminate`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_listed_child_is_started_again_only_after_a_sync`,
    ///   `a_member_that_is_last_to_see_an_old_node_return_starts_nothing`
    RelistAfterSync,

    /// A node writes the placeholder of a start-up child that it lists and knows to have ended, if the child has no record.
    ///
    /// Without it: A placeholder loses against a stale record with the same logical clock that was removed elsewhere. Both are then gone,
    /// and the terminated child starts again.
    ///
    /// - Code: `src/proto/scope/desired/startup/lost_placeholders.rs` `restore_placeholders`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_lost_placeholder_is_written_again`,
    ///   `an_updated_start_up_child_stays_terminated`
    LostPlaceholdersReturn,

    /// A node that leaves the placeholder of a start-up child to its open pull still remembers that the child has ended.
    ///
    /// Without it: A node applies a removal and leaves its placeholder to a pull that breaks off. It then synchronises with a member that
    /// knows no more, and starts the terminated child again.
    ///
    /// - Code: `src/proto/scope/desired/startup/lost_placeholders.rs` `note_ignored_placeholder`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_placeholder_that_is_left_to_a_pull_is_not_lost`
    IgnoredPlaceholdersCount,

    /// A start-up child that is listed again numbers its runs above all that its entry has had.
    ///
    /// Without it: A version that has continued the run numbers of another entry is removed and listed again, and its epochs fall.
    ///
    /// - Code: `src/proto/scope/desired/startup/run_numbers.rs` `use_up_serial`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_relisted_child_numbers_its_runs_above_all_earlier_ones`
    StartupRunsUseUpSerials,

    /// A node that has seen the last 0.1.0 member go before it settled writes the placeholders of terminated start-up children then.
    ///
    /// Without it: A node that was settling when the last 0.1.0 member went, and is cut off from the placeholders of the others, starts a
    /// terminated child again.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `start_listed`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_newcomer_writes_the_placeholders_when_it_settles`
    NewcomersWritePlaceholders,

    /// A node that leaves first writes the placeholders that it has scheduled.
    ///
    /// Without it: The only node that lists a terminated child leaves before it has written the placeholder, and starts the child again
    /// when it returns.
    ///
    /// - Code: `src/proto/scope.rs` `write_last_placeholders`
    /// - Test: `sim/tests/rules/replication/startup_lists.rs` `a_leaving_node_writes_its_placeholders`
    LeavesWritePlaceholders,

    /// A start-up child has the same dot on every node.
    ///
    /// Without it: In a cluster with 0.1.0 nodes, a node that restarts revives a terminated start-up child.
    ///
    /// - Code: `src/proto/scope/desired/startup.rs` `write_listed`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_start_up_child_has_one_version`
    StartupChildHasOneVersion = StartupIsOneLife,

    // Sets
    // Explained in: rules.md#sets

    /// A revision of a set is applied only when no node is still applying a lower one.
    ///
    /// Without it: Children of a lower revision start after the higher one was applied, and keep running.
    ///
    /// - Code: `src/proto/scope/api/apply.rs` `apply`
    /// - Test: `sim/tests/rules/replication/sets.rs` `a_higher_revision_waits_for_a_lower_one`
    AppliedInTurn,

    /// The starts of an unacknowledged batch are sent again one by one.
    ///
    /// Without it: The children in a lost batch (*parcel*) start only after the next exchange.
    ///
    /// - Code: `src/proto/scope/delivery/batches.rs` `retry_batch`
    /// - Test: `sim/tests/rules/replication/sets.rs` `a_lost_batch_of_starts_is_resent`
    LostBatchesAreResent = ParcelsAreRepeated,

    /// Deltas are sent only to members that have announced that they read them.
    ///
    /// Without it: A 0.1.0 node rejects most of a batch, because it can't read deltas (*sequels*).
    ///
    /// - Code: `src/proto/scope/roster.rs` `update`
    /// - Test: `sim/tests/rules/replication/sets.rs` `deltas_go_only_to_nodes_that_support_them`
    DeltasOnlyToReaders = SequelsOnlyToReaders,

    // Claims and member records
    // Explained in: rules.md#claims-and-member-records

    /// The claims of a member are void once it is down.
    ///
    /// Without it: Nodes wait for a dead member to release its claims.
    ///
    /// - Code: `src/proto/scope/table/replication.rs` `forget_members`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_down_voids_claims`
    DownVoidsClaims,

    /// Only claims of active members are accepted.
    ///
    /// Without it: A claim that arrives after its member has died stays forever.
    ///
    /// - Code: `src/proto/scope/table/replication.rs` `is_active`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `claims_of_active_members_only`
    ClaimsOfActiveOnly,

    /// The highest run of a version is remembered after its claim is gone, so that epochs rise after a failover.
    ///
    /// Without it: After a failover the epoch restarts from 1.
    ///
    /// - Code: `src/proto/scope/desired/merge.rs` `note_run`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_run_outlives_its_claim`
    RunOutlivesClaim,

    // Settling
    // Explained in: rules.md#settling

    /// If other members have settled, a node settles only after it has pulled the state of one.
    ///
    /// Without it: A new node accepts an id that is already in use.
    ///
    /// - Code: `src/proto/scope/sync/settling.rs` `handle_status`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `settling_takes_an_exchange`
    SettleByExchange,

    /// A node of a large cluster that has taken a new identity before it settles needs no pulls beyond the one with which it settles.
    ///
    /// Without it: On a node that restarts at once at the same address, exclusive children start up to 3 s late.
    ///
    /// - Code: `src/proto/scope/sync/settling.rs` `end_settling`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_quick_restart_delays_no_exclusive_child`
    SettlingEndsResync,

    // Joining the cluster
    // Explained in: rules.md#joining-the-cluster

    /// A node that its seeds refuse, or whose datagrams do not get through, does not form its own cluster.
    ///
    /// Without it: A misconfigured node runs a second copy of every child.
    ///
    /// - Code: `src/proto/scope/sync/settling.rs` `has_waited`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_refused_node_does_not_form_its_own_cluster`
    RefusedNodeFormsNoCluster = ShutOutWaits,

    /// A node does not form its own cluster right after a connection has broken to a seed that refuses it.
    ///
    /// Without it: A refused node forms its own cluster after two connections are reset. With the rule it waits for 10 s.
    ///
    /// - Code: `src/proto/admission.rs` `note_broken`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_broken_connection_does_not_end_a_refusal`
    RefusalOutlastsResets,

    /// A node that has members does not start a cluster with them right after a seed that is not among them has accepted it.
    ///
    /// Without it: In a cold start with broken connections, each of two seeds starts a cluster with the nodes that have joined it. With the
    /// rule a node waits up to 10 s for a seed that has accepted it and has never been a member.
    ///
    /// - Code: `src/proto/scope/sync/settling.rs` `misses_seed`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_with_a_member_still_waits_for_a_seed_that_has_accepted_it`
    AcceptingSeedsAreAwaited,

    /// With a store, a node stops waiting for a seed that has accepted it when that seed has left, has crashed or was replaced.
    ///
    /// Without it: A new node waits 10 s for a seed that has accepted it and has then left or was replaced, although its store shows that
    /// no other node is there, and its calls time out.
    ///
    /// - Code: `src/proto/admission.rs` `note_ended`; `src/proto/scope/sync/settling.rs` `misses_seed`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_seed_that_has_left_is_not_awaited`
    GoneSeedsAreNotAwaited,

    /// A node joins a seed only after datagrams have passed in both directions.
    ///
    /// Without it: A node behind a firewall becomes a member, and all others wait for its answers. This happens only if
    /// `Rule::JoinersMustReceiveUdp` is disabled too, because either rule prevents it.
    ///
    /// - Code: `src/proto/admission.rs` `steps`; `src/proto/endpoint/handshake.rs` `send_hello`, `read_request`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_without_udp_delays_no_start`
    DatagramsBeforeJoin,

    /// A node that dials to join is admitted only if datagrams reach it.
    ///
    /// Without it: A node behind a firewall becomes a member, and all others wait for its answers. This happens only if
    /// `Rule::DatagramsBeforeJoin` is disabled too, because either rule prevents it.
    ///
    /// - Code: `src/proto/compat/pending_joins.rs` `needs_check`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_without_udp_delays_no_start`
    JoinersMustReceiveUdp = DiallersAreHeard,

    /// If its seeds do not call back, a node joins only after it has received an unsolicited datagram from another member.
    ///
    /// Without it: A node that can receive only replies joins a 0.1.0 cluster, declares all others down about 18 s later, and runs a second
    /// copy of every child.
    ///
    /// - Code: `src/proto/admission.rs` `steps`; `src/proto/compat/greeting_packets.rs` `defers_membership`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_without_unsolicited_udp_is_not_admitted`
    GreetedBeforeJoin,

    /// While DNS does not answer, seeds are contacted at their last resolved addresses.
    ///
    /// Without it: While DNS does not respond, a node whose first visits failed does not retry, and starts its own cluster.
    ///
    /// - Code: `src/proto/joining.rs` `resolve_seeds`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `seeds_are_retried_while_dns_does_not_answer`
    KnownSeedsAreVisited,

    /// A node that can use no address of the other nodes that its seeds name runs nothing.
    ///
    /// Without it: A node that is bound to the wrong IP version starts a second cluster.
    ///
    /// - Code: `src/proto/admission.rs` `advertising`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_that_can_use_no_seed_runs_nothing`
    UnusableSeedsAreAwaited,

    /// The first child is not placed until `members_min` members are present.
    ///
    /// Without it: The first node of a cold start runs all children, and most of them move a moment later.
    ///
    /// - Code: `src/proto/scope/sync/settling.rs` `check_settling`
    /// - Test: `sim/tests/rules/replication/scopes.rs` `the_first_child_waits_for_the_members_that_were_asked_for`
    MembersAreAwaited,

    // Exchanges
    // Explained in: rules.md#exchanges

    /// An exchange carries the member table.
    ///
    /// Without it: A node that missed a death detects it only by its own probes.
    ///
    /// - Code: `src/proto/scope/sync/serve.rs` `serve_pull`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `an_exchange_reports_a_missed_death`
    ExchangeTable,

    // Start permission
    // Explained in: rules.md#start-permission

    /// The owner asks for permission before it starts a child.
    ///
    /// Without it: A child that moves runs twice.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `begin_round_for`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `the_owner_asks_before_it_starts`
    Ask,

    /// The owner asks every active member, not only those that could own the child.
    ///
    /// Without it: A draining runner is not asked, and the child runs twice.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `choose_targets`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `every_member_is_asked_even_one_that_drains`
    AskAll,

    /// Only an answer counts as permission to start. Having sent the request does not, because it may be lost.
    ///
    /// Without it: A lost Ask counts as permission.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `try_to_start`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `only_answers_count`
    OnlyAnswersCount,

    /// A node that runs the child answers Free only after the child has stopped.
    ///
    /// Without it: The child starts while its previous run is still stopping.
    ///
    /// - Code: `src/proto/scope/runner/permission/answering.rs` `yield_run`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `free_is_sent_only_when_the_child_has_stopped`
    FreeOnlyWhenStopped,

    /// A node stops a child only when the owner asks, not when it sees that it is no longer the owner.
    ///
    /// Without it: The runner stops too early, and the child runs nowhere for a while.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_runner_stops_only_when_it_is_asked`
    StopOnlyWhenAsked,

    /// Answers summarise the sender's members, and a Free counts only once the asker knows them.
    ///
    /// Without it: Two new nodes that do not know each other both receive Free.
    ///
    /// - Code: `src/proto/joining/member_tables.rs` `compare`, `defer`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `answers_introduce_two_new_nodes_to_each_other`
    AnswersCarryMembers,

    /// Answers report whether a version was removed, and its highest run.
    ///
    /// Without it: A completed child runs again, and two runs have the same epoch.
    ///
    /// - Code: `src/proto/scope/routing.rs` `handle_answer`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `answers_report_that_a_child_has_completed`, `answers_report_earlier_runs`
    AnswersCarryVersionStatus = AnswersCarryLife,

    /// An answer counts only in the start round that it belongs to.
    ///
    /// Without it: An old Free permits a start although the child is running again.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `an_answer_counts_only_in_the_round_that_it_answers`
    AnswersBoundToRound,

    /// A member that goes down without having answered Free voids the start round.
    ///
    /// Without it: The only member that knew that the child had ended goes down, and the child runs again.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `members_down`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_member_that_goes_without_having_answered_voids_the_round`
    DownVoidsRound,

    /// A start permission expires.
    ///
    /// Without it: A node that was cut off uses an old Free to start a child that others have taken over.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_permission_expires_before_its_receiver_can_be_declared_down`
    FreeExpires,

    /// A pause of the process voids every start round.
    ///
    /// Without it: A node whose process was paused uses a Free from before the pause to start a child that others have taken over.
    ///
    /// - Stale after a pause: permissions, after a pause in which the node may have been declared down
    /// - Code: `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_paused_node_does_not_start_against_its_successor`
    PauseVoidsRounds,

    /// A node that was declared down voids every start round. Its permissions have expired by then in every profile, so this is a second
    /// line of defence.
    ///
    /// Without it: Nothing, as long as permissions expire. This is a second line of defence behind `Rule::FreeExpires` and has no test of
    /// its own.
    ///
    /// - Code: `src/proto/scope.rs` `renewed`
    RejoinVoidsRounds,

    /// Unanswered Asks are repeated.
    ///
    /// Without it: After one lost answer the child never runs.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `ask`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_lost_answer_is_asked_for_again`
    RetryAsks,

    /// A node permits no start of a version that it has not merged, if the one that it holds has the same logical clock and more runs.
    ///
    /// Without it: A member that has run a concurrent version with the same logical clock answers Free before it has merged the asker's, so
    /// epochs decrease.
    ///
    /// - Code: `src/proto/scope/runner/permission/answering.rs` `has_uncounted_runs`
    /// - Test: `sim/tests/rules/replication/desired_state.rs` `an_answer_waits_until_it_can_carry_the_run_number`
    AnswersAwaitRunNumbers,

    /// Asks are not relayed to a member that is answering other requests.
    ///
    /// Without it: Members that are busy with a batch of starts receive every Ask three times, and the batch takes minutes.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `send_asks`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_batch_starts_although_members_are_busy`
    BusyAreAskedOnce,

    /// Expired start permissions still update the round-trip estimate, and so the retry interval.
    ///
    /// Without it: Permissions that arrive too late are requested again faster than members can answer, and nothing starts.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `add_free`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_batch_starts_although_answers_arrive_too_late`
    LateAnswersUpdateRoundTrip = LateAnswersTeach,

    /// An answer that takes longer than `confirm_timeout` does not end the silence of its member.
    ///
    /// Without it: A member whose answers arrive after they have expired is never silent, so no start goes ahead with or without it.
    ///
    /// - Code: `src/proto/scope/runner/permission/late_answers.rs` `is_late`
    /// - Test: `sim/tests/rules/cluster/large.rs` `a_late_member_is_skipped_like_a_silent_one`
    LateAnswersEndNoSilence,

    /// Under overload, starts and commands wait longer for members that have not answered.
    ///
    /// Without it: An overloaded node skips members whose answers it has not read yet, so a child runs twice, or a terminate returns before
    /// the others have it.
    ///
    /// - Code: `src/proto/context/members.rs` `patience`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_lagging_node_considers_no_member_silent`,
    ///   `an_overloaded_node_waits_longer_before_it_confirms_a_terminate`
    OverloadExtendsConfirmTimeout = LatenessDelaysExcuses,

    /// A child that a call waits for starts from a reserve beyond `starting_max`.
    ///
    /// Without it: Children whose `init` calls a sibling hold all start slots, and the sibling gets none.
    ///
    /// - Code: `src/proto/scope/waiters/demand.rs` `begin_reminders`
    /// - Test: `sim/tests/rules/starts/start_budget.rs` `a_called_child_starts_although_its_callers_hold_all_slots`
    CalledChildrenStart,

    /// A child that an `init` waits for may use more of the reserve of start slots than its caller.
    ///
    /// Without it: Children whose `init` calls a sibling fill the reserve of start slots if they are being called themselves, and the
    /// sibling gets none.
    ///
    /// - Code: `src/proto/scope/waiters/demand.rs` `level_of`
    /// - Test: `sim/tests/rules/starts/start_budget.rs` `a_dependency_starts_although_its_callers_fill_the_reserve`
    DependenciesGoFirst,

    /// Starts after a backoff leave most start slots to first attempts.
    ///
    /// Without it: A new child waits behind children that fail repeatedly.
    ///
    /// - Code: `src/proto/scope/runner/restarts.rs` `back_off`
    /// - Test: `sim/tests/rules/starts/start_budget.rs` `retries_leave_slots_to_first_attempts`
    RetriesYield,

    /// Under overload, fewer start rounds run at once, and they retry less often the more there are.
    ///
    /// Without it: An overloaded node that should take over hundreds of children sends Asks faster than it reads the answers, and starts
    /// few of them.
    ///
    /// - Code: `src/proto/scope/runner/permission/ask_queue.rs` `asking_max`, `overload_pause`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `a_busy_node_gets_its_children_back`
    LatenessThinsAsks,

    /// A gossiped claim never blocks a start.
    ///
    /// Without it: If the release of a claim is lost, the child never starts.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `try_to_start`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_lost_release_blocks_nobody`
    ClaimsAreHints,

    /// An owner that runs a child asks other members that claim it to stop.
    ///
    /// Without it: After a partition, both runs continue, or one side tries to start the child forever.
    ///
    /// - Code: `src/proto/scope/runner/permission/asking.rs` `challenge`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `the_owner_asks_others_that_have_its_child_to_stop`
    Challenge,

    /// A run yields to a later run that is known to be running.
    ///
    /// Without it: After a partition, the run with the lower epoch may survive.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `resolve_duplicate`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_run_yields_to_a_later_one`
    YieldToLaterRun,

    /// A late claim does not count as a duplicate if its run had ended when its member permitted the start.
    ///
    /// Without it: In a large cluster, a child that moves back at once is stopped as a duplicate, and its stop does not wait for its save.
    /// A temporary child that waits for the store may never run.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `duplicate_claims`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_late_claim_does_not_end_a_recorded_start`
    EndedRunsAreNoDuplicates,

    /// A running Temporary child is not stopped just because another node wants to run it.
    ///
    /// Without it: A move stops a Temporary child, which must not start again.
    ///
    /// - Code: `src/proto/scope/placement/staying.rs` `may_move`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_temporary_child_never_yields`
    TemporaryStays,

    /// A child that is configured to stay is not moved while its node can run it.
    ///
    /// Without it: A joining node interrupts a child that is configured to stay where it runs.
    ///
    /// - Code: `src/proto/scope/placement/staying.rs` `stays_elsewhere`, `may_move`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_staying_child_never_yields`
    StayingStays,

    /// A child may be prepared on its new node before the old one is asked to stop.
    ///
    /// Without it: A moving child is down during its `init`, although that `init` may overlap the old run.
    ///
    /// - Code: `src/proto/scope/runner/permission/prepare.rs` `prepare`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_slow_init_runs_first`
    InitFirst,

    /// A child that has completed is never started again.
    ///
    /// Without it: A child that has succeeded runs again.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_completed_child_is_done`
    CompletedIsDone,

    /// A run ends when its spec is replaced.
    ///
    /// Without it: The child keeps running with the old spec.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `an_update_ends_the_run_of_the_old_spec`
    UpdateEndsRun,

    /// A local restart raises the epoch.
    ///
    /// Without it: Two runs have the same epoch, so watchers and callers miss the restart.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `launch`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `restarts_raise_the_epoch_and_are_limited`
    RestartRaisesEpoch,

    /// A child that fails too often backs off.
    ///
    /// Without it: A child that always fails restarts without backoff.
    ///
    /// - Code: `src/proto/scope/runner/restarts.rs` `restart`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `restarts_raise_the_epoch_and_are_limited`
    IntensityIsLimited,

    /// A node leaves only after all its children have stopped.
    ///
    /// Without it: A node leaves while its children are still stopping.
    ///
    /// - Code: `src/proto/node/leave.rs` `advance`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `a_leave_waits_for_children`
    LeaveWaitsForChildren,

    /// A pause of the process does not count towards the time after which a leave reports a child as stuck.
    ///
    /// Without it: A leave fails with `StillRunning` because its process was paused.
    ///
    /// - Code: `src/proto/node/leave.rs` `discount_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_pause_does_not_make_a_stopping_child_stuck`
    PausedChildrenAreNotStuck,

    // Unreadable arguments
    // Explained in: rules.md#unreadable-arguments

    /// A node asks to take over a child only if it can decode the child's arguments.
    ///
    /// Without it: During a deployment, children are stopped for nodes that cannot run them, and then restart on their old nodes.
    ///
    /// - Code: `src/proto/scope/runner/permission/prepare.rs` `prepare`
    /// - Test: `sim/tests/rules/starts/argument_decoding.rs` `arguments_are_read_before_a_child_is_stopped`
    ReadBeforeAsked,

    // State transfer
    // Explained in: rules.md#state-transfer

    /// A node that holds handed-over state permits the next start only after the state has arrived there.
    ///
    /// Without it: The child is up before its state has arrived.
    ///
    /// - Code: `src/proto/scope/state/sending.rs` `withholds_for_state`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_child_that_moves_keeps_its_state`
    StateGoesFirst,

    /// The state of a failed start is sent again, even to a node that has a copy from before that start.
    ///
    /// Without it: After a failed start, a node that received the state before that start drops its copy as outdated and is not sent a new
    /// one.
    ///
    /// - Code: `src/proto/scope/state.rs` `state_for_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_state_is_sent_again_after_a_failed_start`
    StateIsOfferedAgain,

    /// Time in which the next owner does not ask for a child counts only in part towards the timeout for its state.
    ///
    /// Without it: A state is dropped because one of the two nodes was paused, or because the owner had to wait for something else.
    ///
    /// - Code: `src/proto/scope/state/sending.rs` `note_ask`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_state_waits_for_an_owner_that_does_not_ask`
    StateTimeoutNeedsAsks,

    /// Handed-over state goes to the next run, and to no later one.
    ///
    /// Without it: A child that has since run on a 0.1.0 node resumes from an old state.
    ///
    /// - Code: `src/proto/scope/state.rs` `is_last_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_child_that_has_run_elsewhere_gets_no_old_state`
    StateGoesOnlyToNextRun = LastRunLeaves,

    /// A state survives when its child gets a new record that continues the old one.
    ///
    /// Without it: A start-up child loses its state in a rollback, and so does a child that two nodes started at once.
    ///
    /// - Code: `src/proto/scope/state.rs` `is_last_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_start_up_child_keeps_its_state_in_both_directions`
    StateFollowsRecord,

    /// A node drops a state that it has received if the child's owner has another run with the same epoch.
    ///
    /// Without it: A state that a node received during a partition has the same epoch as the surviving run, and replaces the state of that
    /// run at its next move.
    ///
    /// - Code: `src/proto/scope/state.rs` `ties_with_run`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_received_state_with_the_same_epoch_is_dropped`
    ReceivedTiesAreDropped,

    /// The state of a run that has outlived a duplicate with a higher epoch counts as the newest.
    ///
    /// Without it: After a short partition, the surviving run loses its state at its next move.
    ///
    /// - Code: `src/proto/scope/state.rs` `note_survivor`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_run_that_outlives_a_duplicate_keeps_its_state`
    SurvivorHasNewestState,

    /// A leaving node neither sends nor waits for the state of a child that runs on another member.
    ///
    /// Without it: After a partition, a leave lasts until its timeout, or loses the states of other children.
    ///
    /// - Code: `src/proto/scope/state/leaving.rs` `runs_elsewhere`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `a_leftover_state_does_not_hold_up_a_leave`
    LeaveSkipsLeftoverStates,

    /// A state that a failed start could not decode is dropped.
    ///
    /// Without it: A child that cannot decode its state in `init` never starts.
    ///
    /// - Code: `src/proto/scope/state.rs` `drop_unreadable_state`
    /// - Test: `sim/tests/rules/moves/handed_over_state.rs` `an_unreadable_state_is_dropped`
    UnreadableStateIsDropped,

    /// A node announces the capabilities that were added after 0.1.1, and transfers state in chunks.
    ///
    /// Without it: The node behaves like 0.1.1: a state above 1 MiB is lost.
    ///
    /// - Code: `src/proto/context.rs` `capabilities`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_node_of_0_1_1_gets_what_it_can_take`
    StateIsChunked,

    /// At most one window of state is unacknowledged on the way to a member.
    ///
    /// Without it: Heartbeats are queued behind states.
    ///
    /// - Code: `src/proto/scope/state/sending.rs` `to`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_transfer_does_not_delay_heartbeats`
    StateHasWindow,

    /// The timeout of a state transfer counts only time without progress.
    ///
    /// Without it: A state that takes longer than `state_timeout` is lost.
    ///
    /// - Code: `src/proto/scope/state/sending.rs` `note_ask`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_transfer_that_makes_progress_does_not_time_out`
    ProgressResetsStateTimeout,

    /// Children are stopped for a move only as fast as their states can be sent.
    ///
    /// Without it: The last child is down until all states have been sent.
    ///
    /// - Code: `src/proto/scope/state/pacing.rs` `is_link_full`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `each_child_is_down_only_briefly`
    StopsArePaced,

    /// A member that sends states is asked for only a few running children at a time.
    ///
    /// Without it: The owner sends ten Asks a second for every child that is waiting for the link.
    ///
    /// - Code: `src/proto/scope/runner/permission/ask_queue.rs` `park_round`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `children_that_wait_for_the_link_are_not_asked_for`
    AsksArePaced,

    /// A leaving node stays until the next runs have the states that it holds.
    ///
    /// Without it: A node exits while states are still in flight.
    ///
    /// - Code: `src/proto/scope/state/leaving.rs` `pass_states_on`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_leaving_node_stays_until_its_states_have_arrived`
    LeaveWaitsForStates,

    /// The next owner is notified of a state before it is sent, so that it can report a loss.
    ///
    /// Without it: A run whose state was lost sees no state instead of a loss.
    ///
    /// - Code: `src/proto/scope/state/sending.rs` `offer_state`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `states_that_outlast_the_leave_are_reported`
    StateIsAnnounced,

    /// A start waits for a silent member that has begun to send the child's state.
    ///
    /// Without it: The state is lost if the sender is paused for `confirm_timeout`.
    ///
    /// - Code: `src/proto/scope/state/receiving.rs` `awaits_state_from`
    /// - Test: `sim/tests/rules/moves/state_transfer.rs` `a_start_waits_for_a_sender_that_is_paused`
    StateSenderIsAwaited,

    // Leave stages
    // Explained in: rules.md#leave-stages

    /// A leaving node drains its children stage by stage.
    ///
    /// Without it: A writer stops while the consumers that depend on it are still shutting down.
    ///
    /// - Code: `src/proto/node/leave.rs` `begin_drain`
    /// - Test: `sim/tests/rules/moves/leave_stages.rs` `a_leaving_node_drains_its_children_in_stages`
    LeaveInStages,

    // Waiting for a node
    // Explained in: rules.md#waiting-for-a-node

    /// A child that is configured to wait for its node does not start elsewhere meanwhile.
    ///
    /// Without it: While a node restarts, its children move away and back.
    ///
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_child_waits_for_its_node`
    NodesAreAwaited,

    /// A joining node learns which nodes are absent.
    ///
    /// Without it: Two nodes restart at once, and the first to return asks for the children of the other. If it is older than 0.1.7, it
    /// ignores the absences that come with the answers, and starts those children.
    ///
    /// - Code: `src/proto/scope/placement/node_wait.rs` `send_absences`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `new_nodes_learn_which_nodes_are_absent`
    AbsencesAreTold,

    /// A member that is asked for a child that waits for its node reports the absence first, if the asker had not settled when the node
    /// went.
    ///
    /// Without it: A node goes while another one pulls the state. The new node records no absence, and starts the children that wait.
    ///
    /// - Code: `src/proto/scope/placement/node_wait.rs` `absence_for`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `a_node_that_goes_during_a_join_is_awaited`
    AnswersCarryAbsences,

    /// A child waits for the node of its last run, also on a member that has seen only an earlier one.
    ///
    /// Without it: A child does not wait if its next owner has missed its last run, and knows of an earlier one on a member that is still
    /// there.
    ///
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited`
    /// - Test: `sim/tests/rules/starts/start_permission.rs` `an_old_decline_does_not_end_a_wait`
    LastRunIsAwaited,

    // Failed starts
    // Explained in: rules.md#failed-runs

    /// A child that fails to start on one node moves to another.
    ///
    /// Without it: Children stay down on a host that cannot start them, although other hosts could.
    ///
    /// - Code: `src/proto/scope/runner/fitness/failures.rs` `decline_if_failing`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_child_that_fails_on_one_node_moves_to_another`
    FailingIsDeclined,

    /// A node on which no child of a kind has started yet takes over only a few that run elsewhere.
    ///
    /// Without it: A host that cannot start a kind of child interrupts its whole share of that kind when it joins.
    ///
    /// - Code: `src/proto/scope/runner/fitness/takeovers.rs` `course`
    /// - Test: `sim/tests/rules/moves/declines.rs` `few_children_are_taken_over_until_one_is_up`
    FewAreTried,

    /// A child that has failed on two nodes stays on the second.
    ///
    /// Without it: A child that cannot start anywhere keeps moving through the cluster.
    ///
    /// - Code: `src/proto/scope/runner/fitness/failures.rs` `is_childs_fault`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_child_that_has_failed_on_two_nodes_stays`
    TwiceFailedChildStays = TroubleStays,

    /// If all nodes have declined a child, those on which it failed to start withdraw their refusal.
    ///
    /// Without it: The last node that could run a child declines it, and the child runs nowhere.
    ///
    /// - Code: `src/proto/scope/runner/fitness/declines.rs` `withdraw_last_decline`
    /// - Test: `sim/tests/rules/moves/declines.rs` `the_last_node_withdraws_its_decline`
    LastTakesBack,

    /// A child whose runs keep failing after their start moves too, if its kind works on another node.
    ///
    /// Without it: Children that start and then fail, for example because they connect only after their start, keep failing on a faulty
    /// host although other hosts could run them.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/moves/declines.rs` `runs_that_keep_failing_on_one_host_move`
    FailingRunsMove,

    /// A node withdraws its decline of a child that has also failed on the next one.
    ///
    /// Without it: A child that has failed on two nodes never returns to the first, so its group stays uneven.
    ///
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `review_cases`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_child_that_has_failed_on_two_nodes_returns_to_the_first`
    FaultyChildrenReturn,

    /// A node that has passed children on takes one back from time to time, to find out whether it has recovered.
    ///
    /// Without it: A host that has passed its failing children on stays empty after it is repaired.
    ///
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `move_for_test`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_repaired_host_finds_that_out`
    HostsTestThemselves,

    /// A blamed node that has no other child for a test takes one that has failed on two nodes, and is up again.
    ///
    /// Without it: A repaired host stays empty for minutes, if each child that it has passed on has also failed on another node.
    ///
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `move_for_test`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_repaired_host_tests_itself_with_a_child_that_has_failed_elsewhere`
    OnceFaultyChildrenAreTests,

    /// A group is spread regardless of declines, so that a decline moves only its own child.
    ///
    /// Without it: When a node declines one child of a group, healthy children of that group move too, and so are restarted.
    ///
    /// - Code: `src/proto/scope/placement/groups.rs` `place_group`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_decline_moves_only_its_own_child`
    DeclinesMoveNoSibling,

    // Crashes and downs
    // Explained in: rules.md#crashes-and-downs

    /// Children that were running when two processes ended are tried apart, and the one that is left waits between its trials.
    ///
    /// Without it: One child ends all processes.
    ///
    /// - Code: `src/proto/scope/evidence.rs` `has_quarantine`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_child_that_ends_its_process_is_quarantined`
    KillersAreQuarantined,

    /// A start that was only asked for counts as a run on the process that ends.
    ///
    /// Without it: A child that ends its process in `init`, before its claim is sent, is never suspected and ends all processes.
    ///
    /// - Code: `src/proto/scope/evidence.rs` `note_ask`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_start_that_was_only_asked_for_counts`
    AsksAreEvidence,

    /// The asks before a member closed its watch connection count as runs on its process, however late it is declared down.
    ///
    /// Without it: A child that ends its process before its claim is sent is not suspected if the crash is detected only by silence,
    /// seconds after the ask. It can then end all processes.
    ///
    /// - Code: `src/proto/scope/evidence/accusation.rs` `describe`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `an_ask_counts_for_a_crash_that_is_noticed_late`
    AsksCountFromHangUp,

    /// A suspect that a crashed process had only asked for, and that was on trial elsewhere before the crash, prevents no conviction.
    ///
    /// Without it: Members take the run of that suspect for a sign that they have noticed the crash late. They convict nobody, so the
    /// culprit ends one more process.
    ///
    /// - Code: `src/proto/scope/evidence/accusation.rs` `was_tried_elsewhere`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `harmless_suspects_do_not_delay_a_conviction`
    EarlierTrialsHideNoCulprit,

    /// A suspect that has been in more crashes than all others of its last crash gets a batch of its own.
    ///
    /// Without it: Children that have missed only one of its crashes keep sharing its batch. Among thousands of children, the culprit ends
    /// about two more processes.
    ///
    /// - Code: `src/proto/scope/evidence/accusation.rs` `divide`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `harmless_suspects_do_not_delay_a_conviction`
    LikeliestSuspectIsTriedAlone,

    /// The member that tries a suspect sends the suspicion to all others.
    ///
    /// Without it: A member that has noticed a crash late computes another owner for a suspect, which delays a drain and makes `explain`
    /// wrong.
    ///
    /// - Code: `src/proto/scope/evidence/reports.rs` `announce_trials`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_member_that_notices_a_crash_late_learns_of_the_suspects`
    TrialsAreAnnounced,

    /// A joining node counts a trial from the time that it was told, although it does not know the trying member yet.
    ///
    /// Without it: A node that joins during a trial computes another owner for the suspect than the other members, for up to two minutes
    /// after the trial has ended.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_newcomer_does_not_begin_a_trial_again`
    NewcomersKeepTrials,

    /// A suspect that is stopped just before the end of its trial has passed it, because another member may have ended the trial already.
    ///
    /// Without it: A member that sees a suspect move just before its own timer ends the trial begins a new trial, and computes another
    /// owner than the other members.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_move_at_the_end_of_a_trial_begins_no_new_one`
    TrialsEndTogether,

    /// A quarantined child that is stopped during its trial begins a new one with its next run.
    ///
    /// Without it: A quarantined child that is terminated during its trial is cleared when it starts again, and ends one process after
    /// another.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `time_without_a_run_ends_no_quarantine`
    StoppedTrialsBeginAgain,

    /// A node accepts the report of a suspect that has no run, however long ago its trial began.
    ///
    /// Without it: A suspect that was stopped during its trial can't start again for 20 minutes, if its next trial is on a node that has
    /// joined since.
    ///
    /// - Code: `src/proto/scope/evidence/suspects.rs` `merge`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_newcomer_learns_of_a_suspect_that_has_no_run`
    StoppedSuspectsAreMerged,

    /// A suspicion is sent again and again to the owner of the child and to the members that run it, unless only the owner runs it.
    ///
    /// Without it: Members with different suspicions compute different owners. One that has missed that a suspect is exempt waits for
    /// another to start it, which leaves that to the first. After a partition, two runs of a suspect continue until the later one is up.
    ///
    /// - Code: `src/proto/scope/evidence/reports.rs` `repeat_suspicions`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_member_that_has_missed_an_exemption_is_told`,
    ///   `members_that_run_a_suspect_twice_agree_on_its_owner`
    SuspicionsAreRepeated = DuplicatesLearnOfSuspicions,

    /// A node answers the report of a suspect with its own suspicion, if that ranks higher.
    ///
    /// Without it: In a quick series of crashes the members keep different evidence, and finding the culprit takes several crashes more.
    ///
    /// - Code: `src/proto/scope/evidence/reports.rs` `merge_suspects`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `members_agree_between_quick_crashes`
    OutrankedReportsAreAnswered,

    /// The end of a drained node that has no run does not count as a down.
    ///
    /// Without it: A node that is drained and restarted three times returns as a reserve.
    ///
    /// - Code: `src/proto/scope/evidence/accusation.rs` `describe`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_drained_node_that_restarts_is_not_flapping`
    DrainedNodesDoNotFlap,

    /// A node that has been steady for some seconds does not become a reserve when it learns of earlier downs.
    ///
    /// Without it: A node that learns of its downs only after it has taken its share moves its children away and back.
    ///
    /// - Code: `src/proto/scope/evidence/flapping.rs` `review_flapping`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_node_that_has_taken_its_share_keeps_it`
    LateDownsMakeNoReserve,

    /// On the only live member, children that are suspected of ending processes wait for a second member.
    ///
    /// Without it: A suspect ends the last process.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `plan_trial`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `suspects_wait_for_a_second_node`
    LoneSurvivorsWait,

    /// Unless it is quarantined, a suspect on the only live member waits for a second one only for as long as a killed process takes to
    /// come back.
    ///
    /// Without it: After the loss of two of three hosts, harmless children are down for 10 minutes.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `second_node_deadline`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `suspects_start_on_a_lone_survivor_after_two_minutes`
    LoneWaitsAreShort,

    /// If any process has joined since its first crash, a suspect waits 2 minutes for a second member, even if no child could be lost.
    ///
    /// Without it: Once an orchestrator delays its restarts by more than 40 s, a stored child ends the last process too.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `second_node_deadline`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `stored_suspects_wait_longer_once_a_process_has_joined`
    JoinsProlongLoneWaits,

    /// Until a deploy is ruled out, suspects start together and at once on a process that has started since their first crash.
    ///
    /// Without it: A deploy that kills its processes keeps harmless children down for 12 s.
    ///
    /// - Code: `src/proto/scope/evidence/trials.rs` `takes_at_once`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `suspects_start_at_once_on_a_new_process`
    DeploysHoldNoSuspect,

    /// A crash that no suspect explains takes back one conviction of each quarantined child, and postpones the first of any other.
    /// After several such crashes, suspects that are not convicted wait only briefly to be tried apart.
    ///
    /// Without it: Crashes of random nodes quarantine a harmless child for minutes.
    ///
    /// - Code: `src/proto/scope/evidence/acquittal.rs` `take_back_convictions`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_crash_without_the_child_takes_back_a_conviction`
    OtherCrashesAcquit,

    /// Members send their evidence to those that join or ask.
    ///
    /// Without it: Each new process starts the culprit at once.
    ///
    /// - Code: `src/proto/scope/evidence/reports.rs` `inform_members`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `new_members_learn_the_evidence`
    EvidenceIsPassedOn,

    /// A name that has gone down three times is a reserve until it has been steady for a while.
    ///
    /// Without it: A node that keeps going down moves its share each time.
    ///
    /// - Code: `src/proto/scope/evidence/flapping.rs` `review_flapping`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_node_that_keeps_crashing_is_a_reserve`
    FlappingNodesAreReserves,

    /// A node that is a reserve because it kept going down takes its share again as soon as a member that is no reserve goes down without
    /// leaving.
    ///
    /// Without it: A reserve idles while the others crash under its share.
    ///
    /// - Code: `src/proto/scope/evidence/flapping.rs` `has_other_gone_down`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_crash_of_another_node_ends_the_time_as_a_reserve`
    CrashesEndReserves,

    /// A down that half of the members share does not count against them.
    ///
    /// Without it: A fault of the network or of a zone idles healthy nodes.
    ///
    /// - Code: `src/proto/scope/evidence/downs.rs` `attribute_shared`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `shared_downs_make_no_reserve`
    SharedDownsDoNotCount,

    // Commands
    // Explained in: rules.md#commands

    /// A command that removes or replaces a child is answered only when every settled member knows of it.
    ///
    /// Without it: A user terminates a child and starts it again on another node, which reports that it already exists. Then the removal
    /// arrives, and the child is lost.
    ///
    /// - Code: `src/proto/scope/delivery.rs` `is_alone`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_returns_when_all_members_know_of_it`,
    ///   `an_update_returns_when_all_members_have_it`
    CallsKeepOrder,

    /// If too few members have settled for `replicated`, those that are joining count too, because they may have the old record.
    ///
    /// Without it: A terminate with `replicated(1)` returns while the only other member is joining. The node crashes, and that member runs
    /// the child again.
    ///
    /// - Code: `src/proto/scope/delivery.rs` `needed_joiners`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_joining_member_counts_as_a_copy`
    JoinersHoldCopies,

    /// A start that follows a removal is safe from that terminate, even if the node learnt of it from an answer or a pull.
    ///
    /// Without it: A node learns of a removal from an answer or a pull and starts the child again. Then the terminate arrives and removes
    /// the new version too.
    ///
    /// - Code: `src/proto/scope/delivery/removals.rs` `note_indirect_removal`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_spares_a_start_that_knew_of_it_from_a_pull`
    IndirectRemovalsCount,

    /// A terminate also removes a version that a concurrent update or start has created.
    ///
    /// Without it: Two nodes start a child concurrently. A node that knows only one version terminates it, and the other version keeps
    /// running.
    ///
    /// - Code: `src/proto/scope/delivery/removals.rs` `follow_removal`
    /// - Test: `sim/tests/rules/replication/command_order.rs` `a_terminate_ends_concurrent_versions`
    TerminateFollows,

    // Groups
    // Explained in: rules.md#groups

    /// The children of a group are spread evenly.
    ///
    /// Without it: Three heavy children all run on one of three nodes.
    ///
    /// - Code: `src/proto/scope/placement/groups.rs` `to_spread`
    /// - Test: `sim/tests/rules/moves/groups.rs` `the_children_of_a_group_are_spread`
    GroupsAreSpread,

    // Places
    // Explained in: rules.md#places

    /// A node of a new version takes the place of a leaving node.
    ///
    /// Without it: Children move several times during a rolling update.
    ///
    /// - Code: `src/proto/scope/roster/succession.rs` `first_place`
    /// - Test: `sim/tests/rules/moves/succession.rs` `a_newcomer_takes_the_place_of_an_older_node`
    PlacesAreTaken,

    /// A leaving node gives its place only to a node of another version, and not while it is waiting for a place itself.
    ///
    /// Without it: A rollback moves children to nodes that are removed next.
    ///
    /// - Code: `src/proto/scope/roster/succession.rs` `next_successor`
    /// - Test: `sim/tests/rules/moves/succession.rs` `a_rollback_moves_each_child_once`
    SuccessorsAreOfAnotherVersion,

    /// In a large cluster, a node that takes the place of a leaving node tells every member directly.
    ///
    /// Without it: Nodes that leave a large cluster together all ask one successor, so most leave without one and their children move
    /// several times.
    ///
    /// - Code: `src/proto/scope/roster/succession.rs` `announce_place`
    /// - Test: `sim/tests/rules/moves/succession.rs` `nodes_that_leave_a_large_cluster_together_all_find_successors`
    PlacesAreAnnounced,

    // Plans and drains
    // Explained in: rules.md#plans-and-drains

    /// A plan does not move children that stay where they run.
    ///
    /// Without it: A plan moves children that then stay.
    ///
    /// - Code: `src/proto/scope/api/inspection.rs` `plan`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_plan_leaves_staying_children_where_they_are`
    PlansKeepStayingChildren,

    /// A child that waits for its node does not wait for one that an operator has drained.
    ///
    /// Without it: A child that waits for its node is down while that node is drained.
    ///
    /// - Code: `src/proto/scope/placement/node_wait.rs` `awaited_after`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_child_does_not_wait_for_a_drained_node`
    DrainedNodesAreNotAwaited,

    /// A child is not restarted on request if no member could start it again.
    ///
    /// Without it: A restart on a drained node stops a child that no member can start again.
    ///
    /// - Code: `src/proto/scope/runner/operator.rs` `restart_on_request`
    /// - Test: `sim/tests/rules/moves/operators.rs` `a_child_that_could_not_start_again_is_not_restarted`
    RestartNeedsOwner,

    // Suspensions, moves and balance
    // Explained in: rules.md#suspensions-moves-and-balance

    /// A node announces that it knows suspensions and preferences. Without this it stands for 0.1.6.
    ///
    /// Without it: The node stands for 0.1.6, and suspends and moves are refused.
    ///
    /// - Code: `src/proto/context.rs` `capabilities`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `an_older_member_is_named_and_ends_no_suspension`
    OverridesAreAnnounced,

    /// A suspended child is stopped, and is not started.
    ///
    /// Without it: A suspended child runs.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspended_child_does_not_run`
    SuspendedChildrenDoNotRun,

    /// A resume writes the child without its suspension.
    ///
    /// Without it: A resumed child stays down.
    ///
    /// - Code: `src/proto/scope/api/overrides.rs` `resume`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_resumed_child_runs`
    ResumesEndSuspensions,

    /// An update keeps the suspension of its child, and so does a change of the start-up lists.
    ///
    /// Without it: An update or a new list starts a suspended child.
    ///
    /// - Code: `src/proto/scope/desired/suspensions.rs` `keep_suspension`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `an_update_keeps_a_suspension`
    UpdatesKeepSuspensions,

    /// A suspend or resume is combined with a concurrent update, and a suspension is restored after the update of an older member.
    ///
    /// Without it: Of a suspend and a concurrent update, one is lost.
    ///
    /// - Code: `src/proto/scope/desired/suspensions.rs` `check_suspension`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspend_and_a_concurrent_update_are_combined`
    SuspensionsSurviveOtherWrites,

    /// A node combines a suspend or resume with a concurrent update before it replaces either of them in the store.
    ///
    /// Without it: An acknowledged change is missing from the store until its writer learns of the other one, and is lost if that node
    /// crashes first.
    ///
    /// - Code: `src/proto/scope/desired/suspensions.rs` `combine_with_stored`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_suspend_does_not_undo_a_stored_update`
    StoredChangesAreCombined,

    /// The runs of a resumed start-up child are numbered above the run whose state is kept for it.
    ///
    /// Without it: After its list entry has changed, a copy of that state passes for the newest, and a later run starts from it.
    ///
    /// - Code: `src/proto/scope/state.rs` `record_changed`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_kept_state_does_not_replace_a_newer_one`
    ResumedRunsFollowTheirState,

    /// The state of a suspended child is kept on two members that stay.
    ///
    /// Without it: A deploy loses the state of a suspended child.
    ///
    /// - Code: `src/proto/scope/state/suspended.rs` `copy_suspended_state`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `the_state_of_a_suspended_child_outlasts_a_deploy`
    SuspendedStatesAreCopied,

    /// A moved child is owned by the member that holds its preferred place.
    ///
    /// Without it: A moved child stays where it is.
    ///
    /// - Code: `src/proto/scope/placement/preferences.rs` `preference`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_moved_child_runs_on_its_place`
    PreferencesAreFollowed,

    /// A preference ends with the record of its child.
    ///
    /// Without it: A move applies to a later child with that id.
    ///
    /// - Code: `src/proto/scope/placement/preferences.rs` `end_preferences`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_move_does_not_apply_to_a_later_child`
    PreferencesEndWithTheirChild,

    /// Members compare their preferences, and a joining member gets them with its first pull.
    ///
    /// Without it: New nodes do not learn of a move.
    ///
    /// - Code: `src/proto/scope/sync/preferences.rs` `share_preferences`
    /// - Test: `sim/tests/rules/moves/overrides.rs` `a_move_outlasts_a_deploy`
    PreferencesAreCompared,

    /// The balancer moves no child that stays, is temporary, waits for its node or was placed by an operator.
    ///
    /// Without it: The balancer picks children that will not move.
    ///
    /// - Code: `src/proto/scope/balance.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `bound_children_are_left_alone`
    BoundChildrenAreNotBalanced,

    /// The balancer leaves a moved child alone for 10 minutes.
    ///
    /// Without it: A child is passed around while loads change.
    ///
    /// - Code: `src/proto/scope/balance.rs` `may_move`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_moved_child_rests`
    MovedChildrenRest,

    /// The balancer gives no children to a node on which children fail.
    ///
    /// Without it: Healthy children are moved to a node on which they fail.
    ///
    /// - Code: `src/proto/scope/balance.rs` `take_turn`
    /// - Test: `sim/tests/rules/moves/balance.rs` `a_failing_node_attracts_no_child`
    FailingNodesAttractNone,

    /// The balancer moves nothing while members change.
    ///
    /// Without it: Children are balanced in the middle of a deploy.
    ///
    /// - Code: `src/proto/scope/balance.rs` `is_calm`
    /// - Test: `sim/tests/rules/moves/balance.rs` `nothing_is_balanced_while_members_change`
    BalanceWaitsForCalm,

    // Failure detection
    // Explained in: rules.md#failure-detection

    /// Under overload, a node extends its timeouts and probes less often.
    ///
    /// Without it: Nodes that share an overloaded CPU declare each other down.
    ///
    /// - Code: `src/proto/membership/timeouts.rs` `stretch`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `an_overloaded_member_is_not_declared_down`
    OverloadExtendsProbeTimeouts = LatenessStretches,

    /// A member whose port refuses connections is declared crashed only if it also answers no probe.
    ///
    /// Without it: A member behind a firewall that rejects TCP is considered crashed.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `observation`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_answers_probes_has_not_crashed`
    CrashIsSilent,

    /// A member that answers no probe is declared crashed only if its port also refuses connections.
    ///
    /// Without it: A process that is paused for a second is considered crashed.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `observation`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_silent_member_that_accepts_connections_has_not_crashed`
    CrashIsRefused,

    /// A member is declared crashed only if a second member observes the same.
    ///
    /// Without it: A node with a broken network declares the others down.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `one_witness_of_a_crash_is_not_enough`
    CrashHasTwoWitnesses,

    /// A node whose witnesses are silent declares no crash. One witness may be missing, but only out of three.
    ///
    /// Without it: Two nodes that share a broken network (are *unwell*) confirm each other's observations, and declare the others down.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_isolated_node_accuses_nobody`, `two_isolated_nodes_accuse_nobody`
    IsolatedNodeDeclaresNoCrash = UnwellAccusesNobody,

    /// A member that any witness can still reach is not declared crashed.
    ///
    /// Without it: A member is considered crashed although others can reach it.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_one_witness_reaches_has_not_crashed`
    OneWhoReachesItSuffices,

    /// A crash check waits for a witness that is alive and has not reported yet.
    ///
    /// Without it: All but one of a member's watchers are briefly cut off from it, and the report of that one is late. The member is
    /// considered crashed.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `the_only_witness_that_reaches_a_member_is_awaited`
    WitnessIsHeard,

    /// A member that probes this node for a crash counts as alive, even if its answers are lost.
    ///
    /// Without it: Two nodes whose connections to each other are refused consider each other crashed when a few answers are lost.
    ///
    /// - Code: `src/proto/detector/crashes.rs` `handle_probe`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_sends_probes_has_not_crashed`
    ProbersAreAlive = WhoLooksLives,

    /// A member that was heard from since the last probe of a crash check is probed again before it is declared crashed.
    ///
    /// Without it: The network heals after the last probe of a crash check, and a member that has just sent a packet is considered crashed.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `note_datagram`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_sends_during_a_crash_check_is_probed_again`
    RecentSendersAreProbedAgain = WhoSpeaksIsProbed,

    /// A refused connection counts as a sign of a crash only for as long as the shortest suspicion.
    ///
    /// Without it: An overloaded node considers a member crashed because a firewall refused one connection many seconds earlier.
    ///
    /// - Code: `src/proto/detector/crashes/checks.rs` `expire_refusal`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_old_refusal_proves_no_crash`
    RefusalExpires,

    /// After dead witnesses were replaced, a crash is declared only while far more members are alive than dead.
    ///
    /// Without it: Nodes with a broken network replace every witness that could contradict them.
    ///
    /// - Code: `src/proto/detector/crashes.rs` `most_are_alive`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_isolated_minority_does_not_bring_down_all_others`
    WitnessReplacementNeedsMajority = MostLiveToReplace,

    /// Late answers slow a node down only if they persist and come from more than one member.
    ///
    /// Without it: After a member was paused, its next pause takes several times longer to detect.
    ///
    /// - Code: `src/proto/membership/probes.rs` `confirmed`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_second_pause_is_noticed_as_fast_as_the_first`
    OneLateMemberIsNoOverload,

    /// A node probes a member that announces far fewer heartbeats than the node itself sends.
    ///
    /// Without it: A member that was paused repeatedly slows down its heartbeats, and its next pause is detected later.
    ///
    /// - Code: `src/proto/detector/silence.rs` `handle_heartbeat`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_member_that_announces_few_heartbeats_is_probed`
    HeartbeatsAreExpectedSoon,

    /// A silent member is declared down before its suspicion expires only if other members can't reach it either.
    ///
    /// Without it: One node that cannot receive declares healthy members down early.
    ///
    /// - Code: `src/proto/detector/silence.rs` `has_expired`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `an_unconfirmed_suspicion_lasts_longer`
    SilenceIsConfirmed,

    /// A node that hears no member accuses none, as long as the fault may be its own.
    ///
    /// Without it: A node that receives nothing declares all members down, and each has to refute that. With the rule it waits for three
    /// suspicion timeouts, unless there is only one other member.
    ///
    /// - Code: `src/proto/membership.rs` `withholds_judgement`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_deaf_node_declares_nobody_down`,
    ///   `a_resumed_node_declares_nobody_down_before_it_receives_a_packet`
    DeafAccusesNobody,

    /// A death report is accepted only if the member does not answer this node either.
    ///
    /// Without it: When a partition heals, each side accepts death reports (*obituaries*) about its own members, and runs their children. A
    /// node that has missed a restart gets the new process declared down: another instance at a member's address is a death report too.
    ///
    /// - Code: `src/proto/membership/tables.rs` `reported_dead`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `death_reports_from_the_other_side_of_a_partition_are_checked`
    DeathReportsAreVerified = ObituariesAreChecked,

    // After a pause of the process
    // Explained in: rules.md#after-a-pause-of-the-process

    /// After a pause of the process, a member that SWIM suspects gets its full time to answer again.
    ///
    /// Without it: A suspect is declared down without having had time to answer.
    ///
    /// - Stale after a pause: SWIM's deadlines
    /// - Code: `src/proto/membership.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_suspicion_does_not_expire_during_a_pause`
    PauseRenewsSuspicions,

    /// Probes that went unanswered before a pause of the process do not count after it.
    ///
    /// Without it: Probes from before the pause still count, so a suspect is declared down a few probes after it, without having had time
    /// to answer.
    ///
    /// - Stale after a pause: unanswered probes
    /// - Code: `src/proto/detector/silence.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `unanswered_probes_from_before_a_pause_do_not_count`
    PauseRestartsDoubts,

    /// A crash check that began before a pause of the process proves nothing after it.
    ///
    /// Without it: A member that is reachable again is considered crashed.
    ///
    /// - Stale after a pause: what the node and its witnesses observed
    /// - Code: `src/proto/node/coordination.rs` `set_clock`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_crash_check_from_before_a_pause_is_abandoned`
    PauseCancelsCrashChecks = PauseEndsLooks,

    /// A pause of the process restarts the wait before a node settles alone.
    ///
    /// Without it: The node settles alone although a settled cluster exists.
    ///
    /// - Stale after a pause: how long a new node has waited, and the answers that it got
    /// - Code: `src/proto/node/coordination.rs` `set_clock`; `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_paused_new_node_does_not_settle_alone`,
    ///   `a_paused_new_node_does_not_rely_on_old_answers`
    PauseRestartsWait,

    /// A node that was paused and declared down stops the children that others may have taken over, before it compares states.
    ///
    /// Without it: Children run twice until the next exchange.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `stop_taken_over`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `children_taken_over_during_a_pause_stop_within_a_round_trip`,
    ///   `a_child_that_all_others_had_declined_stops_too`
    PauseEndsRuns,

    /// After a pause, a node asks several members at once whether it was declared down.
    ///
    /// Without it: Children that were taken over during a pause run twice until the next exchange, if the first member that the node
    /// contacts is silent.
    ///
    /// - Code: `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `several_members_are_asked_after_a_pause`
    PauseAsks,

    /// A pause of the process is also detected if it begins between an input and its outputs.
    ///
    /// Without it: A pause between an input and its outputs is not noticed, so the node acts on stale permissions and observations.
    ///
    /// - Code: `src/proto/node.rs` `poll_transmit`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_pause_between_an_input_and_its_outputs_is_noticed`
    PauseInTurnCounts,

    // Differences from foca
    // Explained in: rules.md#differences-from-foca

    /// A suspicion that was refuted in time has no effect.
    ///
    /// Without it: A member is notified that it is down although it has refuted the suspicion.
    ///
    /// - Code: `src/proto/membership.rs` `handle_swim_timer`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_refuted_suspicion_has_no_effect`
    SuspectTimerFilter,

    /// Suspected members are notified.
    ///
    /// Without it: A suspect learns of the suspicion only by chance, so under packet loss a live member may be declared down.
    ///
    /// - Code: `src/proto/detector/silence.rs` `notify_suspect`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `suspects_are_notified`
    BuddyMessages,

    /// A node without other members keeps looking for some.
    ///
    /// Without it: A node announces itself only once, and stays alone if its seed was unreachable at that moment.
    ///
    /// - Code: `src/proto/membership/discovery.rs` `seek`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_node_without_members_keeps_announcing`
    KeepSeeking,

    /// A new identity that only overtakes an earlier process at this address is not reported as a rejoin.
    ///
    /// Without it: A process that replaces another at the same address reports that it was declared down.
    ///
    /// - Code: `src/proto/membership/address_takeover.rs` `handle_you_are_down`, `overtake`; `src/proto/membership/renewals.rs` `note`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_restart_on_the_same_address_raises_no_alarm`
    RestartsRaiseNoAlarm,

    /// A new identity that a false suspicion can explain is no sign of a second process at this address, unless that process is seen to
    /// take new identities too.
    ///
    /// Without it: A node that is declared down six times in 10 s reports an address conflict, and mutes itself for up to a minute.
    ///
    /// - Code: `src/proto/membership/renewals.rs` `note`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `repeated_downs_are_no_address_conflict`
    FalseDownsAreNoConflict,

    // Wire format
    // Explained in: rules.md#wire-format

    /// An encrypted packet is accepted only once.
    ///
    /// Without it: A replayed datagram is answered again.
    ///
    /// - Code: `src/proto/endpoint/auth.rs` `screen`, `check`
    /// - Test: `sim/tests/rules/cluster/security.rs` `a_replayed_datagram_is_not_answered`
    ReplayWindow,

    /// A sender that no member vouches for is trusted only after it has proven that it is alive.
    ///
    /// Without it: After the whole cluster has restarted, replayed packets make a dead node a member.
    ///
    /// - Code: `src/proto/endpoint/auth.rs` `challenge`
    /// - Test: `sim/tests/rules/cluster/security.rs` `a_replayed_instance_is_not_a_member`
    UnknownSendersAreChallenged = LivesProveThemselves,

    // Calls: requests
    // Explained in: protocol-of-calls.md#requests, protocol-of-calls.md#overload

    /// A request that may have reached a run is not sent again.
    ///
    /// Without it: A request whose connection breaks is executed twice.
    ///
    /// - Code: `src/proto/rpc/lanes.rs` `closed`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_request_that_may_have_arrived_is_not_resent`
    SentIsNotRepeated,

    /// After a request is returned, later ones are returned too, until the caller acknowledges that.
    ///
    /// Without it: A request overtakes one that was returned.
    ///
    /// - Code: `src/proto/rpc/inboxes.rs` `return_request`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_returned_request_is_not_overtaken`
    ReturnsKeepOrder,

    /// A request that was withdrawn or has timed out is not delivered.
    ///
    /// Without it: A request is reported as not executed, and is executed later.
    ///
    /// - Code: `src/proto/rpc/inboxes.rs` `take`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `an_abandoned_request_is_not_executed`
    WithdrawnIsNotTaken,

    /// No run replies after a later run of the same child has.
    ///
    /// Without it: After a partition, a caller reads state that has since been undone.
    ///
    /// - Code: `src/proto/rpc/inboxes.rs` `enqueue`; `src/proto/rpc/lanes.rs` `accept_reply`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `no_reply_is_older_than_the_one_before`
    OlderRunsAreSilent,

    /// Calls to a member that is declared down end at once, and no reply from it is accepted.
    ///
    /// Without it: A replaced run acknowledges calls, and later calls wait behind them.
    ///
    /// - Code: `src/proto/rpc/draining.rs` `member_down`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `calls_to_a_member_that_is_down_end_at_once`
    DownEndsCalls,

    /// No call is routed to a run while a later one of the same child is known.
    ///
    /// Without it: The old run of a member that has rejoined answers while its successor starts.
    ///
    /// - Code: `src/proto/scope/api/call_routing.rs` `host_of`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `calls_wait_for_the_run_that_survives`
    CallsAwaitLaterRun,

    /// After a long pause, runs get no requests until a member has said whether the node was declared down.
    ///
    /// Without it: After a pause, replaced runs take requests from their own node and its clients.
    ///
    /// - Code: `src/proto/node/request_hold.rs` `allowed_until`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_node_that_was_paused_holds_requests_back`
    PauseHoldsRequests,

    /// Runs get no requests from a connection whose replies are backed up.
    ///
    /// Without it: Replies accumulate without bound.
    ///
    /// - Code: `src/proto/rpc/inboxes.rs` `take`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `requests_wait_while_replies_are_backed_up`
    BacklogHoldsRequests,

    /// A node that leaves waits for its calls in flight.
    ///
    /// Without it: Calls in flight are lost when a node leaves.
    ///
    /// - Code: `src/proto/node/leave.rs` `is_pending`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_node_that_leaves_waits_for_its_calls`
    LeaveDrainsCalls,

    /// A leaving node welcomes no more callers, and waits for the handshakes of those that it has welcomed.
    ///
    /// Without it: Requests that follow the last frame of a handshake are lost when their host leaves. It waits a second for that frame,
    /// and refuses new callers.
    ///
    /// - Code: `src/proto/node/leave.rs` `is_pending`, `refuses_callers`
    /// - Test: `sim/tests/rules/calls/moves.rs` `a_node_that_leaves_waits_for_a_caller_that_it_has_welcomed`
    LeaveAwaitsWelcomedCallers,

    /// A caller that was welcomed may finish its handshake with a key that has been removed since. Its connection is drained at once.
    ///
    /// Without it: Requests that follow the last frame of a handshake end as in doubt if its key is removed during the handshake. With the
    /// rule, the handshake may end under that key, and the connection is drained at once.
    ///
    /// - Code: `src/proto/transport/links.rs` `keep_for_callers`; `src/proto/endpoint/handshake.rs` `accept_caller`
    /// - Test: `sim/tests/rules/calls/moves.rs` `a_key_that_is_removed_during_a_handshake_loses_no_request`
    HandshakesKeepTheirKeys,

    /// Requests go to a child's next node only when the previous one has answered those in flight.
    ///
    /// Without it: A slow reply from before a move is rejected, because the next run has replied. A lane waits about a second for each such
    /// reply.
    ///
    /// - Code: `src/proto/rpc/lanes/lookups.rs` `awaits_other_than`
    /// - Test: `sim/tests/rules/calls/moves.rs` `calls_to_the_next_run_wait_for_the_last_replies`
    MovesAwaitReplies,

    /// While requests keep expiring before a child that takes others, those that it could not answer in time are refused.
    ///
    /// Without it: An overloaded child takes each request just before its caller gives up, and answers none in time.
    ///
    /// - Code: `src/proto/rpc/inboxes/shedding.rs` `end_untaken`; `src/proto/rpc/lanes/shedding.rs` `note_failure`
    /// - Test: `sim/tests/rules/calls/overload.rs` `an_overloaded_child_goes_on_answering`
    OverloadIsShed,

    // Calls: children on demand
    // Explained in: protocol-of-calls.md#children-on-demand, protocol-of-calls.md#overload

    /// A call whose on-demand child has ended before it took the request starts the child again.
    ///
    /// Without it: A call that meets an idle end fails with `NotFound`.
    ///
    /// - Code: `src/proto/rpc/lanes/lookups.rs` `found`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_call_that_meets_the_end_starts_the_child_again`
    EndedChildIsStartedAgain,

    /// A member that was asked for a version that it has not merged permits no start against its own on-demand version, and writes none.
    /// A node that has just joined searches before it writes one.
    ///
    /// Without it: A member that has permitted a start without receiving the record, or that joined during the start, writes a second
    /// version, which replaces the run.
    ///
    /// - Code: `src/proto/scope/api/on_demand.rs` `start_on_demand`; `src/proto/scope/runner/permission/answering.rs` `handle_ask`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_member_that_has_missed_the_record_does_not_start_the_child_again`
    UnmergedAsksCount,

    /// A node that is asked for a version sends the one of its own that has replaced it, even if that is large.
    ///
    /// Without it: After racing calls with large arguments, the owner gets the winning version only after the caller has waited for 0.4 s.
    ///
    /// - Code: `src/proto/scope/runner/permission/answering.rs` `send_other_version`
    /// - Test: `sim/tests/virtual_time/children/on_demand.rs` `a_large_version_that_wins_reaches_the_owner`
    LargeWinnersAreSent,

    /// A node whose call has waited long sends its version of an on-demand child to the owner, which answers if it has been removed.
    ///
    /// Without it: A node that has missed an idle end waits for that version until the next exchange, and its calls fail.
    ///
    /// - Code: `src/proto/scope/waiters/demand.rs` `send_version`; `src/proto/scope/delivery/removals.rs` `repeat_removal`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_caller_learns_of_an_idle_end_that_it_has_missed`
    CallersCheckTheirVersion,

    /// A run is not idle while a caller waits for a reply or a stream.
    ///
    /// Without it: A child is stopped while it has subscribers.
    ///
    /// - Code: `src/proto/rpc/idle.rs` `idle_at`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_keeps_its_child_alive`
    OpenRepliesPreventIdle,

    /// An on-demand run is not idle before its first request, for a second.
    ///
    /// Without it: With a short timeout, every run ends before its first request arrives.
    ///
    /// - Code: `src/proto/rpc/idle.rs` `open_on_demand`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_new_run_waits_for_its_first_request`
    FirstRequestIsAwaited,

    /// A run is stopped as idle only after the store has answered.
    ///
    /// Without it: A child is stopped when it can't save its state.
    ///
    /// - Code: `src/proto/scope/stops/waits.rs` `can_save`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `an_idle_stop_waits_for_the_store`
    /// - Part of: P1 in `docs/internals/store.md`
    IdleStopsAwaitStore,

    /// A run that may have been replaced does not remove its child as idle.
    ///
    /// Without it: A run that was replaced during a pause removes the child, and so stops its successor.
    ///
    /// - Code: `src/proto/scope/stops.rs` `may_remove`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_run_that_was_paused_does_not_remove_its_child`
    StaleRunsRemoveNothing,

    /// A run whose child may have been removed as idle is not told that it was terminated.
    ///
    /// Without it: After a partition, the copy that is in use is told that it was terminated, and may delete its state.
    ///
    /// - Code: `src/proto/scope/delivery/removals.rs` `note_maybe_idle`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `an_idle_end_elsewhere_is_not_a_terminate`
    IdleIsNoTerminate,

    /// A stopping run keeps waiting for its last save if its child may have been removed as idle.
    ///
    /// Without it: After a partition, an actor gives up its last save because a node without a run has removed its record as dormant.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_removal_as_dormant_does_not_end_a_last_save`
    IdleEndsKeepLastSaves,

    /// A new on-demand child waits for room on its node.
    ///
    /// Without it: A node exceeds `on_demand_max`.
    ///
    /// - Code: `src/proto/scope/stops/room.rs` `admit`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_new_child_waits_for_room`
    OnDemandIsLimited,

    /// When a waiting child gets room, the search for the next idle child is no longer delayed by earlier searches that found none.
    ///
    /// Without it: After a time without idle children, the queue for room waits up to half a second for the next search.
    ///
    /// - Code: `src/proto/scope/runner/on_demand.rs` `admit_waiting`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_queue_for_room_moves_on_after_a_long_wait`
    AdmissionsSeekRoom,

    /// A child that backs off does not count towards `on_demand_max`.
    ///
    /// Without it: Children that back off fill the limit, and calls to healthy ones time out.
    ///
    /// - Code: `src/proto/scope/stops/room.rs` `vacate_room`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_failed_child_takes_no_room`
    FailedChildrenTakeNoRoom,

    /// A new child does not inherit the room that the takeover of an earlier one with its id was given.
    ///
    /// Without it: A takeover that waits for the store learns of a new child with its id, and starts that beyond the limit.
    ///
    /// - Code: `src/proto/scope/runner/start_wait.rs` `has_inherited_room`
    /// - Scenario: `sim/regressions/on-demand-takeover-finds-a-new-child.toml`
    RoomIsNotInherited,

    /// A restart that has waited for room or for the store asks for permission if another node has run the child meanwhile.
    ///
    /// Without it: A restart that has waited for room through the end of a partition begins without asking, beside the run that has
    /// survived.
    ///
    /// - Code: `src/proto/scope/runner/start_wait.rs` `renews_permission`
    /// - Scenario: `sim/regressions/restart-waits-while-the-child-runs-elsewhere.toml`
    OvertakenRestartsAsk,

    /// A child that another child waits for may start beyond `on_demand_max`.
    ///
    /// Without it: Children that call each other take all room, and none becomes idle.
    ///
    /// - Code: `src/proto/scope/stops/room.rs` `hurry`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_child_that_another_waits_for_may_exceed_the_limit`
    AwaitedStartsExceedLimit,

    /// While first calls keep expiring on a node that starts other children, those that it could not start in time are refused.
    ///
    /// Without it: Room and start slots go to children whose callers have just given up.
    ///
    /// - Code: `src/proto/scope/waiters/demand.rs` `remind`
    /// - Test: `sim/tests/rules/calls/overload.rs` `a_full_node_goes_on_answering_first_calls`,
    ///   `a_node_with_slow_starts_goes_on_answering_first_calls`
    FirstCallsAreShed,

    // Calls: kinds
    // Explained in: protocol-of-calls.md#kinds

    /// An on-demand call reaches neither a child nor a saved state of another type.
    ///
    /// Without it: A child carries out the calls for another kind, or overwrites the state of another kind.
    ///
    /// - Code: `src/proto/rpc/inboxes.rs` `enqueue`; `src/proto/scope/durability/commands.rs` `reply_without_change`;
    ///   `src/proto/scope/runner/store_requests.rs` `load`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_call_does_not_reach_a_child_of_another_kind`,
    ///   `a_call_does_not_start_a_child_on_the_state_of_another_kind`
    /// - Part of: S6 in `docs/internals/store.md`
    KindsDoNotMix,

    // Calls: streams
    // Explained in: protocol-of-calls.md#streams

    /// A stream sends only while it has credit.
    ///
    /// Without it: Items for a slow subscriber accumulate without bound.
    ///
    /// - Code: `src/proto/rpc/replies/streams.rs` `send_item`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_waits_for_its_subscriber`
    StreamsNeedCredit,

    /// The streams of a run end with it, even if its tasks still hold them.
    ///
    /// Without it: A stream that a task still holds stays open after its run has ended.
    ///
    /// - Code: `src/proto/rpc/replies/streams.rs` `end_streams`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_ends_with_its_run`
    StreamsEndWithRun,

    /// A stream whose connection ends fails.
    ///
    /// Without it: A stream whose node has died looks complete.
    ///
    /// - Code: `src/proto/rpc/subscriptions.rs` `end_subscriptions_on`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_fails_with_its_connection`
    LostStreamsFail,

    // Calls: watches
    // Explained in: protocol-of-calls.md#watches

    /// The watchers of a child are notified when other members' claims on it change.
    ///
    /// Without it: A watcher never learns that a child has started on another node.
    ///
    /// - Code: `src/proto/scope/routing.rs` `claim_merged`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_watcher_learns_where_a_child_runs`
    ClaimsWakeWatchers,

    /// In a large cluster, a node that waits for a child or watches it asks to be sent its claims directly.
    ///
    /// Without it: In a large cluster, a wait or a watch hears of a run only by gossip.
    ///
    /// - Code: `src/proto/scope/waiters/following.rs` `follow`
    /// - Test: `sim/tests/rules/cluster/large.rs` `waiters_hear_of_a_run_at_once`
    WaitersFollowClaims,

    /// Before a child is reported as gone to a watcher, the members are asked for its outcome.
    ///
    /// Without it: Outcomes are reported on one node only, and a child that was just started is reported as gone.
    ///
    /// - Code: `src/proto/scope/api/watch.rs` `inquire`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_watcher_learns_the_outcome_from_another_node`,
    ///   `a_child_whose_start_is_in_flight_is_not_gone`
    EndsAreAsked,

    /// The outcome of a child is forgotten when it is started again.
    ///
    /// Without it: A terminated child is reported with the outcome of an earlier version.
    ///
    /// - Code: `src/proto/scope/waiters/outcomes.rs` `forget`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_terminated_child_has_no_outcome_of_an_earlier_version`
    NewVersionClearsOutcome = NewLifeEndsOutcome,

    // The store: durable children
    // Explained in: store.md#durable-children

    /// The store remembers a removed version that it never held.
    ///
    /// Without it: The write of a start reaches the store after that of its terminate, and resurrects the child.
    ///
    /// - Code: `src/proto/store/transactions.rs` `write`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_late_write_does_not_resurrect_a_child`
    /// - Part of: D1 in `docs/internals/store.md`
    StoreRemembersRemovals,

    /// The store remembers no removal of a change whose record another row keeps out.
    ///
    /// Without it: Two updates that overtake each other on the way to the store remove the child.
    ///
    /// - Code: `src/proto/store/transactions.rs` `write`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `an_update_that_is_refused_does_not_end_the_version_before_it`
    /// - Part of: D1 in `docs/internals/store.md`
    RefusedChangesRemoveNothing,

    /// A node tells the store of each version that it writes, even if another node has removed it by then.
    ///
    /// Without it: A version is terminated before its writer has sent it to the store, and a late write of it resurrects the child.
    ///
    /// - Code: `src/proto/scope/durability.rs` `note_changes`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_version_that_ends_before_it_is_sent_does_not_come_back`
    /// - Part of: D3 in `docs/internals/store.md`
    WrittenVersionsAreJournaled,

    /// A command reads its child from the store before it is decided.
    ///
    /// Without it: An acknowledged start loses to an older row, or a command is answered from a version that is over. A terminate misses a
    /// child that its node has not heard of.
    ///
    /// - Code: `src/proto/scope/durability/applies.rs` `begin_apply`; `src/proto/scope/durability/commands.rs` `take_commands`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_command_sees_what_was_acknowledged_elsewhere`
    /// - Part of: D2 in `docs/internals/store.md`
    CommandsReadFirst,

    /// A command is answered, and a completion reported, only after the store has committed the change.
    ///
    /// Without it: A full stop of the cluster loses a child whose start was acknowledged, or resurrects one that had ended.
    ///
    /// - Code: `src/proto/scope/durability/applies.rs` `advance_apply`; `src/proto/scope/durability/commands.rs` `collect_replies`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_start_is_acknowledged_only_after_its_commit`
    /// - Part of: D3 in `docs/internals/store.md`
    RepliesAwaitCommit,

    /// A temporary child starts only after the store has recorded its node.
    ///
    /// Without it: All nodes stop while a temporary child runs, and it runs again after the cold start.
    ///
    /// - Code: `src/proto/scope/runner/store_requests.rs` `waits_for_store`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_temporary_child_does_not_run_again_after_a_cold_start`
    /// - Part of: D4 in `docs/internals/store.md`
    TemporaryRunsAreRecorded,

    /// A temporary child that starts after its permission has expired still reports the members that were silent.
    ///
    /// Without it: If the store records the node late, a start beside a silent member is not reported as `StartedUnconfirmed`.
    ///
    /// - Code: `src/proto/scope/runner/start_wait.rs` `start_recorded`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_recorded_start_reports_the_silent_members`
    /// - Part of: D4 in `docs/internals/store.md`
    RecordedStartsStayUnconfirmed,

    /// A node reads all children from the store before it settles alone.
    ///
    /// Without it: After a cold start, a node answers commands while the stored children are still missing.
    ///
    /// - Code: `src/proto/scope/durability/status.rs` `may_settle_alone`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_cold_start_begins_with_the_stored_children`
    /// - Part of: D5 in `docs/internals/store.md`
    ColdStartLoads,

    /// One member compares its children with the store's when their checksums differ.
    ///
    /// Without it: A store that was restored from a backup is never repaired, and the next cold start loses the newer children.
    ///
    /// - Code: `src/proto/scope/durability/compare.rs` `note_checksums`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `a_restored_store_is_repaired`
    /// - Part of: D5 in `docs/internals/store.md`
    StoreIsCompared,

    /// A node that may hold changes from a member without the store reports `Durable` only after the store has confirmed them.
    ///
    /// Without it: A full stop right after the deploy that adds the store loses the older children, or undoes their changes.
    ///
    /// - Code: `src/proto/scope/durability/backfill.rs` `note_members`
    /// - Test: `sim/tests/rules/store/backfill.rs` `durable_covers_the_changes_of_nodes_without_the_store`,
    ///   `a_newcomer_takes_over_a_pending_backfill`
    /// - Part of: D6 in `docs/internals/store.md`
    DurableAwaitsBackfill,

    /// A leaving node compares its children with the store's and repairs it, unless another member with the store stays.
    ///
    /// Without it: An orderly stop right after the store was added or restored loses the changes that it lacks.
    ///
    /// - Code: `src/proto/scope/durability/closing.rs` `finish`
    /// - Test: `sim/tests/rules/store/backfill.rs` `the_last_node_finishes_the_backfill`, `nodes_that_leave_together_repair_the_store`
    /// - Part of: D7 in `docs/internals/store.md`
    LastNodeRepairsStore,

    // The store: sessions and locks
    // Explained in: store.md#sessions-and-locks

    /// The store ignores a renewal whose number is not higher than the last one.
    ///
    /// Without it: A late copy of a renewal releases a lock that was granted again.
    ///
    /// - Code: `src/proto/store/transactions.rs` `renew`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_late_renewal_is_ignored`
    /// - Part of: L2 in `docs/internals/store.md`
    RenewalsAreOrdered,

    /// The holder of a lease uses only nine tenths of it.
    ///
    /// Without it: If the holder's clock is slow and an observer's is fast, the session expires while it is in use, and two runs are
    /// authorised.
    ///
    /// - Code: `src/proto/scope/store_client/lease.rs` `extend`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_lease_allows_for_drift`
    /// - Part of: L3 in `docs/internals/store.md`
    LeaseHasMargin,

    /// A lease counts from when its renewal was sent, not from the answer.
    ///
    /// Without it: After a late answer, the holder uses its lease for longer than the others wait, and two runs are authorised.
    ///
    /// - Code: `src/proto/scope/store_client/lease.rs` `extend`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_lease_counts_from_its_request`
    /// - Part of: L3 in `docs/internals/store.md`
    LeaseCountsFromSending,

    /// Another session expires after its own lease, not after the observer's.
    ///
    /// Without it: A node with a shorter lease deletes a session that is still in use, and two runs are authorised.
    ///
    /// - Code: `src/proto/scope/store_client/lease.rs` `observe`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_session_expires_after_its_own_lease`
    /// - Part of: L4 in `docs/internals/store.md`
    ExpiryUsesHoldersLease,

    /// Another session's lease counts from when its number arrived, not from the request.
    ///
    /// Without it: A delayed request sees a renewal that was made after it was sent. The session expires too early, and two runs are
    /// authorised.
    ///
    /// - Code: `src/proto/scope/store_client/lease.rs` `observe`
    /// - Test: `sim/tests/rules/store/leases.rs` `an_expiry_counts_from_the_answer`
    /// - Part of: L4 in `docs/internals/store.md`
    ExpiryCountsFromArrival,

    /// The store deletes an expired session only if it has not been renewed since.
    ///
    /// Without it: A session is renewed while its expiry is on the way to the store. It is deleted anyway, and two runs are authorised.
    ///
    /// - Code: `src/proto/store/transactions.rs` `renew`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_session_that_was_renewed_meanwhile_does_not_expire`
    /// - Part of: L4 in `docs/internals/store.md`
    ExpiryIsConditional,

    /// A pause of the process does not count towards the expiry of other sessions, because it may be a jump of the clock.
    ///
    /// Without it: A node whose clock jumps deletes a session that is still in use, and two runs are authorised.
    ///
    /// - Code: `src/proto/node/coordination.rs` `set_clock`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_jump_of_the_clock_expires_no_other_session`
    /// - Part of: L4 in `docs/internals/store.md`
    ExpirySkipsPauses,

    /// The store grants no lock that another session holds.
    ///
    /// Without it: If both sides of a partition reach the store, each has an authorised run.
    ///
    /// - Code: `src/proto/store/transactions.rs` `acquire`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_has_one_holder`
    /// - Part of: L5 in `docs/internals/store.md`
    LockIsExclusive,

    /// The store grants no lock for a version that has ended.
    ///
    /// Without it: A job that has succeeded runs again on the other side of a partition.
    ///
    /// - Code: `src/proto/store/transactions.rs` `acquire`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_completed_job_is_not_granted`
    /// - Part of: L5 in `docs/internals/store.md`
    GrantNeedsLiveVersion,

    /// A run is aborted when its lease ends, and stays so if a later renewal succeeds.
    ///
    /// Without it: A node gets a new lease after another has taken its child over, and both runs are authorised.
    ///
    /// - Code: `src/proto/scope/durability/session.rs` `check_lease`
    /// - Test: `sim/tests/rules/store/leases.rs` `a_new_lease_does_not_revive_a_run`
    /// - Part of: L6 in `docs/internals/store.md`
    LapsedGrantsAreVoid,

    /// A lock is released only after its run has ended.
    ///
    /// Without it: The next run gets the lock while the previous one is still stopping.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `stop_run_within`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_is_kept_until_the_run_has_ended`
    /// - Part of: L7 in `docs/internals/store.md`
    ReleaseAwaitsExit,

    /// A lock is released only after the completion of its child is committed.
    ///
    /// Without it: If the write of a completion is lost, another node gets the lock and runs the finished job again.
    ///
    /// - Code: `src/proto/scope/durability/session.rs` `renewal`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_lock_is_kept_until_the_completion_is_stored`
    /// - Part of: L7 in `docs/internals/store.md`
    ReleaseAwaitsCommit,

    /// A member without a lease owns no exclusive children.
    ///
    /// Without it: An exclusive child waits on a node that is cut off from the store, although other nodes could run it.
    ///
    /// - Code: `src/proto/scope/durability/session.rs` `check_lease`
    /// - Test: `sim/tests/rules/store/locks.rs` `a_child_leaves_a_node_without_a_lease`
    /// - Part of: L7 in `docs/internals/store.md`
    OwnersNeedLease,

    /// A node that does not own a child stops waiting for its lock once another member runs it.
    ///
    /// Without it: A former owner waits for ever for the lock of a child that runs elsewhere.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `resolve_duplicate`
    /// - Test: `sim/tests/rules/store/locks.rs` `only_the_owner_waits_for_a_held_lock`
    /// - Part of: L5 in `docs/internals/store.md`
    OnlyOwnersAwaitHeldLocks,

    /// The answer to a renewal extends the lease even if the next renewal has been sent meanwhile.
    ///
    /// Without it: Slow commits end every lease, although each renewal succeeds.
    ///
    /// - Code: `src/proto/scope/store_client/lease.rs` `keep_late`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_lease_survives_slow_answers`
    /// - Part of: L8 in `docs/internals/store.md`
    LateRenewalsCount,

    // The store: saved state
    // Explained in: store.md#saved-state, store.md#lost-commits

    /// While a session holds a child's lock, no other run can load its state.
    ///
    /// Without it: An ordinary run takes the state from an exclusive one.
    ///
    /// - Code: `src/proto/store/transactions.rs` `take_token`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_load_does_not_take_a_lock_away`
    /// - Part of: S1 in `docs/internals/store.md`
    LoadRespectsLock,

    /// A save applies only with the current token.
    ///
    /// Without it: A stale run overwrites the state of a newer one.
    ///
    /// - Code: `src/proto/store/transactions.rs` `slot_for`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `only_the_newest_run_can_save`
    /// - Part of: S2 in `docs/internals/store.md`
    SavesAreFenced,

    /// A late save does not overwrite a later one of the same run.
    ///
    /// Without it: A delayed copy of a save overwrites a later one that was acknowledged.
    ///
    /// - Code: `src/proto/store/transactions.rs` `slot_for`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_late_save_does_not_overwrite_a_later_one`
    /// - Part of: S2 in `docs/internals/store.md`
    SavesAreOrdered,

    /// A job that has returned `Ok` before its stop signal is complete, even if its token was outdated.
    ///
    /// Without it: A finished job runs again because the store has refused a save that it did not await.
    ///
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_job_that_has_finished_is_not_restarted_as_superseded`
    /// - Part of: S3 in `docs/internals/store.md`
    SupersededJobsComplete,

    /// A new token is higher than any that the asking node has seen.
    ///
    /// Without it: Tokens fall if the database is restored and its clock is set back.
    ///
    /// - Code: `src/proto/store/transactions.rs` `next_token`
    /// - Test: `sim/tests/rules/store/saved_state.rs` `a_token_is_higher_than_those_that_its_node_has_seen`
    /// - Part of: S5 in `docs/internals/store.md`
    TokensHaveFloor,

    /// A delete ends the child once more after it has erased the state, which a new run may have loaded meanwhile.
    ///
    /// Without it: A call starts the child just before its state is erased, and that run answers from the deleted state.
    ///
    /// - Code: `src/proto/scope/durability/deletions.rs` `handle_erased`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_delete_ends_a_run_that_has_loaded_meanwhile`
    /// - Part of: S7 in `docs/internals/store.md`
    DeletesEndLaterRuns,

    /// When the database has restarted, failed over or been restored, a node compares the last commit of each run with the store.
    ///
    /// Without it: After the store has lost commits, a run that only reads answers for ever from a state that the store lacks.
    ///
    /// - Code: `src/proto/scope/store_client/saves/verification.rs` `verify_all`
    /// - Scenario: `sim/regressions/store-loses-commits-between-two-renewals.toml`
    /// - Invariant: `no-run-stays-ahead`
    /// - Part of: V1 in `docs/internals/store.md`
    RunsAreVerified,

    /// The last commit of a run that the store has failed or refused is compared with the store before its child loads again.
    ///
    /// Without it: After a long failover, the token of the next run overwrites the evidence, and lost commits are not reported.
    ///
    /// - Code: `src/proto/scope/store_client/saves.rs` `next_loads`
    /// - Scenario: `sim/regressions/store-loses-commits-in-a-long-failover.toml`
    /// - Invariant: `losses-are-reported`
    /// - Part of: V3 in `docs/internals/store.md`
    LoadsAwaitVerification,

    /// A run that a newer one has superseded is not reported as a loss of commits.
    ///
    /// Without it: An ordinary takeover is reported as a loss of commits.
    ///
    /// - Code: `src/proto/scope/store_client/saves/verification.rs` `compare`
    /// - Scenario: `sim/regressions/store-is-reached-from-both-sides.toml`
    /// - Invariant: `reported-losses-are-real`
    /// - Part of: V2 in `docs/internals/store.md`
    NewerTokensAreNoLoss,

    // The store: timeouts
    // Explained in: store.md#timeouts

    /// A request to the store does not time out while it makes progress.
    ///
    /// Without it: A state whose transfer takes longer than the timeout is never loaded or saved.
    ///
    /// - Code: `src/proto/scope/store_client/channel.rs` `note_progress`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_transfer_that_makes_progress_does_not_fail`
    /// - Part of: T1 in `docs/internals/store.md`
    ProgressIsNoTimeout,

    // The store: stops that wait for a save
    // Explained in: store.md#stops-that-wait-for-a-save

    /// A run that has loaded is stopped for a move or a leave only when its node can save.
    ///
    /// Without it: A child is stopped when it can't save its state, or moves to a node on which it can't load.
    ///
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `doubts_store_for`; `src/proto/scope/stops/waits.rs` `owner_cannot_load`,
    ///   `wait_for_turn`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_move_waits_until_the_old_node_can_save`
    /// - Part of: P1 and F1 in `docs/internals/store.md`
    MovesAwaitStore,

    /// Only a few runs that may save are stopped at a time.
    ///
    /// Without it: Thousands of children are down while their saves are queued.
    ///
    /// - Code: `src/proto/scope/stops/waits.rs` `wait_for_turn`
    /// - Test: `sim/tests/rules/store/half_working.rs` `only_a_few_children_save_at_a_time`
    /// - Part of: P2 in `docs/internals/store.md`
    SavingStopsArePaced,

    /// The shutdown timeout of a run that haulout has chosen to stop does not run while it saves.
    ///
    /// Without it: The last state of a run is lost if the database fails just after the stop signal.
    ///
    /// - Code: `src/proto/scope/stops/saving.rs` `note_signal`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_stop_waits_for_its_save`
    /// - Part of: P3 in `docs/internals/store.md`
    StopsAwaitSaves,

    /// A stop waits for its save until the lease has ended, because a late renewal may still succeed.
    ///
    /// Without it: A stopping exclusive run gives up its last save near the end of its lease, although a renewal then succeeds.
    ///
    /// - Code: `src/proto/scope/runner/store_requests.rs` `stop_for_lease`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_stop_waits_for_its_save_through_a_late_renewal`
    SavesOutlastLateRenewals,

    // The store: a node whose loads and saves fail
    // Explained in: store.md#a-node-whose-loads-and-saves-fail

    /// A node whose loads and saves fail while another's work declines the children that use the store.
    ///
    /// Without it: Children stay down on a node that can't load them, beside healthy nodes.
    ///
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `review_store`
    /// - Test: `sim/tests/rules/store/half_working.rs` `a_node_that_cannot_load_gives_its_children_up`
    /// - Part of: F2 in `docs/internals/store.md`
    StoreFailuresAreDeclined,

    // The store: membership
    // Explained in: store.md#membership

    /// A node begins no cluster while the store shows a live one that it can't reach.
    ///
    /// Without it: A new node that reaches the store, but no member, begins a second cluster.
    ///
    /// - Code: `src/proto/scope/durability/status.rs` `may_settle_alone`
    /// - Test: `sim/tests/rules/store/membership.rs` `a_node_waits_for_a_cluster_that_it_cannot_reach`
    /// - Part of: M2 in `docs/internals/store.md`
    LiveClusterIsAwaited,

    /// A node whose store is not that of the other members runs nothing.
    ///
    /// Without it: The members use two databases, so an exclusive child has two locks.
    ///
    /// - Code: `src/proto/scope/durability/status.rs` `handle_identity`, `read_roster`
    /// - Test: `sim/tests/rules/store/membership.rs` `a_node_with_another_store_runs_nothing`
    /// - Part of: M3 in `docs/internals/store.md`
    OneStorePerScope,

    // Durable messages
    // Explained in: messages.md#durable-messages

    /// A commit whose save is refused changes no messages.
    ///
    /// Without it: A replaced run sends or acknowledges messages although its state is not saved, so a debit lacks its credit, or a credit
    /// its debit.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A1 in `docs/internals/messages.md`
    MessagesAreFenced,

    /// A repeated commit does not send or cancel its messages again.
    ///
    /// Without it: The retry of a commit recreates a message that was already consumed.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A2 in `docs/internals/messages.md`
    RepeatsChangeNoMessages,

    /// A commit is refused if the store has lost an earlier one of its run.
    ///
    /// Without it: After a restore, a live run saves a debit whose credit is gone.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_run_does_not_save_a_debit_whose_credit_a_restore_has_lost`
    /// - Part of: A2 in `docs/internals/messages.md`
    CommitsNoticeRestores,

    /// A commit is refused if a message that it acknowledges is gone.
    ///
    /// Without it: A message that an operator has deleted while it was handled still changes the state.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_an_operator_has_deleted_changes_no_state`
    /// - Part of: A2 in `docs/internals/messages.md`
    AcksNeedTheirMessage,

    /// A fetch leaves out the messages that its run holds.
    ///
    /// Without it: A message that is fetched and not yet acknowledged reaches the handler again.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `select_next`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A3 in `docs/internals/messages.md`
    HeldAreNotFetched,

    /// An alarm that is cancelled or replaced is not delivered, even if it was already fetched.
    ///
    /// Without it: An alarm that is cancelled after its fetch still reaches the handler.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `take`, `handle_result`
    /// - Test: `sim/tests/rules/store/messages.rs` `an_alarm_that_is_cancelled_after_its_fetch_is_not_delivered`
    /// - Part of: A3 in `docs/internals/messages.md`
    CancelsReachFetched,

    /// A message that was taken before a load can't be acknowledged after it.
    ///
    /// Without it: A message that a run keeps across a load is delivered again, and takes effect twice.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `begin_load`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_is_kept_across_a_load_counts_once`
    /// - Part of: A3 in `docs/internals/messages.md`
    LoadsVoidDeliveries,

    /// A run that fetches or holds durable messages is not idle.
    ///
    /// Without it: A run is stopped as idle while it still has messages to handle.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `is_busy`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `messages-prevent-idle`
    /// - Part of: A3 in `docs/internals/messages.md`
    MessagesPreventIdle,

    /// After a commit with messages was dropped or has failed, its run can't save until it has loaded again.
    ///
    /// Without it: A later save stores a debit without the message that carries its credit.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `check_save`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `money-is-conserved`
    /// - Part of: A5 in `docs/internals/messages.md`
    OpenCommitsBlockSaves,

    /// A repeated fetch returns the same messages, and counts no attempt.
    ///
    /// Without it: If the answer to a fetch is lost, its messages are postponed and later ones overtake them.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `finish`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_repeated_fetch_does_not_reorder_messages`
    /// - Part of: A6 in `docs/internals/messages.md`
    RepeatedFetchesAreEqual,

    /// The first fetch of a message does not postpone it, so the next run gets it in order.
    ///
    /// Without it: An ordinary move of a child reorders its messages.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `mark_fetched`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A6 in `docs/internals/messages.md`
    FirstAttemptsKeepTheirPlace,

    /// A message whose last attempt had no result is fetched alone.
    ///
    /// Without it: A message that ends its run starves the others in its batch.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `offer`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_message_that_has_ended_a_run_is_fetched_alone`
    /// - Part of: A7 in `docs/internals/messages.md`
    InterruptedAreFetchedAlone,

    /// A new message lowers the wake time of its receiver.
    ///
    /// Without it: A message to a child that has a later wake time is not delivered until then, if its first wake call is lost.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `put`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A8 in `docs/internals/messages.md`
    SendsLowerWakes,

    /// A poll postpones a wake time, and never deletes it.
    ///
    /// Without it: If the wake call after a poll is lost, the child is never woken for its messages.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `poll`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `wakes-are-kept`
    /// - Part of: A8 in `docs/internals/messages.md`
    PollsOnlyPostpone = ClaimsOnlyPostpone,

    /// A child keeps a wake time for the messages that it has fetched.
    ///
    /// Without it: If a run ends with messages that it has fetched, nothing wakes the child for them.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `renew_wake`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: A8 in `docs/internals/messages.md`
    WakesCoverFetched,

    /// A fetch takes only messages that are due by the store's clock.
    ///
    /// Without it: Alarms and delayed messages are delivered before they are due.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `select_next`
    /// - Scenario: `sim/regressions/messages-and-alarms-of-one-account.toml`
    /// - Invariant: `nothing-is-early`
    /// - Part of: A9 in `docs/internals/messages.md`
    OnlyDueAreFetched,

    /// A node has a limited number of open wake calls.
    ///
    /// Without it: A backlog floods the cluster with wake calls.
    ///
    /// - Code: `src/proto/scope/store_client/wakes/wake_calls.rs` `room`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_backlog_does_not_flood_the_cluster_with_wake_calls`
    /// - Part of: A11 in `docs/internals/messages.md`
    WakeCallsAreBounded = KnocksAreBounded,

    /// An on-demand run that finds no request fetches once, because the wake call that has started it may have timed out.
    ///
    /// Without it: A child that takes 2 s to start never gets its messages.
    ///
    /// - Code: `src/proto/rpc/idle.rs` `check_mailbox`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_child_that_starts_after_its_wake_call_has_timed_out_gets_its_messages`
    /// - Part of: A11 in `docs/internals/messages.md`
    UncalledRunsFetch,

    /// A member that does not know durable messages gets no wake calls.
    ///
    /// Without it: A child on an older node reads a wake call as a request.
    ///
    /// - Code: `src/proto/rpc/connections.rs` `unsupported`
    /// - Test: `sim/tests/rules/store/messages.rs` `an_older_node_gets_no_wake_call`
    /// - Part of: A12 in `docs/internals/messages.md`
    WakeCallsNeedCapability = KnocksNeedCapability,

    /// Deleting the state of a child cancels its alarms.
    ///
    /// Without it: An alarm brings a deleted child back.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `cancel`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_deleted_child_gets_no_alarm`
    /// - Part of: A13 in `docs/internals/messages.md`
    DeletesCancelAlarms,

    /// Each kind has its own limit of open wake calls, and polls pass over the backlog of a kind that has reached it.
    ///
    /// Without it: The backlog of one kind delays the messages and alarms of all others.
    ///
    /// - Code: `src/proto/scope/store_client/wakes.rs` `end_scan`
    /// - Scenario: `sim/regressions/messages-to-a-kind-that-cannot-start.toml`
    /// - Invariant: `kinds-wake-apart`
    /// - Part of: A14 in `docs/internals/messages.md`
    WakeCallLimitIsPerKind = KindsKnockApart,

    /// At `on_demand_max`, a child that a caller waits for starts before those that only have durable messages.
    ///
    /// Without it: A backlog of messages takes all room of a kind, and calls to its children time out.
    ///
    /// - Code: `src/proto/scope/waiters/demand.rs` `level_of`
    /// - Scenario: `sim/regressions/messages-fill-the-limit-of-a-kind.toml`
    /// - Invariant: `callers-go-first`
    /// - Part of: A14 in `docs/internals/messages.md`
    CallersGoFirst,

    /// A run that stops gives back the messages that it has not taken, and their attempt does not count.
    ///
    /// Without it: Each move counts as an attempt, so two moves reorder a backlog.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `change_messages`
    /// - Scenario: `sim/regressions/messages-are-given-back-in-a-deploy.toml`
    /// - Invariant: `stops-count-no-attempt`
    /// - Part of: A15 in `docs/internals/messages.md`
    StopsGiveBack,

    /// Polls for wake times go back to the start from time to time, for the rows that have appeared behind their cursor.
    ///
    /// Without it: A wake row that appears behind the cursor is never found, and its messages are not delivered.
    ///
    /// - Code: `src/proto/scope/store_client/wakes.rs` `begin_scan`
    /// - Scenario: `sim/regressions/message-is-retried-behind-the-cursor.toml`
    /// - Invariant: `messages-arrive`
    /// - Part of: A16 in `docs/internals/messages.md`
    PollsRescanFromStart = ClaimsSweep,

    /// A run with a backlog of messages also fetches the alarms behind it, and the other way round.
    ///
    /// Without it: An alarm waits for a whole backlog of messages, or a message for a backlog of alarms.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `handle_result`
    /// - Scenario: `sim/regressions/alarm-is-behind-a-backlog.toml`
    /// - Invariant: `alarms-take-turns`
    /// - Part of: A18 in `docs/internals/messages.md`
    FetchesLookAhead,

    /// A wake call carries a message only if no other is due for its receiver.
    ///
    /// Without it: A message in a wake call overtakes one that was due earlier.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `find_carried`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_carried_message_overtakes_no_other`
    /// - Part of: A19 in `docs/internals/messages.md`
    CarriedAreNextInLine,

    /// A run takes a message that a wake call carries only if the sender's transaction has seen its token.
    ///
    /// Without it: A later run takes a message that was meant for its predecessor, and may handle it twice.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `may_take`
    /// - Test: `sim/tests/rules/store/messages.rs` `the_next_run_does_not_take_a_carried_message`
    /// - Part of: A19 in `docs/internals/messages.md`
    CarriedNeedToken,

    /// A run takes a message that a wake call carries only if the sender's transaction has seen all its fetches, acknowledgements and
    /// reports.
    ///
    /// Without it: A late wake call delivers a message that the run has already fetched, and the store does not notice that it is handled
    /// twice.
    ///
    /// - Code: `src/proto/store/mailbox.rs` `may_take`
    /// - Test: `sim/tests/rules/store/messages.rs` `a_run_does_not_take_a_carried_message_that_it_has_fetched`
    /// - Part of: A19 in `docs/internals/messages.md`
    CarriedFollowRequests,

    /// The failure of a message that a wake call has carried counts as an attempt.
    ///
    /// Without it: The first failure of the message is missing from its count of attempts.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `change_messages`
    /// - Test: `sim/tests/rules/store/messages.rs` `the_failure_of_a_carried_message_counts`
    /// - Part of: A19 in `docs/internals/messages.md`
    CarriedFailuresCount,

    // Tasks
    // Explained in: tasks.md#rules, rules.md#leaves-that-wait-for-work

    /// A run that has work is neither idle nor evicted.
    ///
    /// Without it: A run is stopped as idle or evicted while its tasks run, and their work is repeated.
    ///
    /// - Code: `src/proto/rpc/idle.rs` `idle_at`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `stops-await-work`
    /// - Part of: K5 in `docs/internals/tasks.md`
    WorkPreventsIdle,

    /// A move or a leave waits for the work of a run that has a grace period.
    ///
    /// Without it: A move or a leave cuts off running tasks, and the next run repeats them.
    ///
    /// - Code: `src/proto/scope/stops/waits.rs` `grace_period`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `stops-await-work`
    /// - Part of: K5 in `docs/internals/tasks.md`
    StopsAwaitWork,

    /// A move or a leave waits for the work of a run only until its grace period ends.
    ///
    /// Without it: One long task keeps its child from moving for ever.
    ///
    /// - Code: `src/proto/scope/stops/grace.rs` `check_grace`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `graces-end`
    /// - Part of: K5 in `docs/internals/tasks.md`
    GracesAreLimited,

    /// A run whose move is called off may begin work again.
    ///
    /// Without it: The tasks of a run wait for a move that never comes.
    ///
    /// - Code: `src/proto/scope/stops/grace.rs` `check_grace`
    /// - Scenario: `sim/regressions/on-demand-job-stays-when-its-new-owner-leaves.toml`
    /// - Invariant: `graces-end`
    /// - Part of: K5 in `docs/internals/tasks.md`
    UnwantedGracesEnd,

    /// From the start of a leave, no ordinary work begins on that node, in any stage or later run.
    ///
    /// Without it: A later stage begins work that the deadline cuts off.
    ///
    /// - Code: `src/proto/scope/stops/grace.rs` `add_grace`; `src/proto/scope/stops/leaving.rs` `begin_leave`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `leaves-hold-work`
    LeavesHoldWork,

    /// All grace periods of a leave count from its start.
    ///
    /// Without it: The grace periods of the stages add up.
    ///
    /// - Code: `src/proto/scope/stops/grace.rs` `begin_grace`
    /// - Scenario: `sim/regressions/on-demand-jobs-outlast-two-stages.toml`
    /// - Invariant: `graces-end`
    LeavesShareDeadline,

    /// While a leaving node has running work, it keeps the children that no other member can take, and starts those that are on demand.
    ///
    /// Without it: One long task closes all other actors of the last node, and tasks that call one fail.
    ///
    /// - Code: `src/proto/node/leave.rs` `may_linger`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `ends-go-unnoticed`
    LeavingNodesLinger,

    /// A leaving node stops keeping children for its running work when that work has ended, or its grace periods have.
    ///
    /// Without it: Callers keep a leave going until its timeout.
    ///
    /// - Code: `src/proto/node/leave.rs` `may_linger`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `lingering-ends`
    LingeringEnds,

    /// Until a run of a leaving node is about to be stopped, it may begin work that running work has asked for.
    ///
    /// Without it: A task waits for another one, which waits for the next node.
    ///
    /// - Code: `src/proto/scope/stops/grace.rs` `is_called_off`; `src/proto/scope/stops/leaving.rs` `begin_stage`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `awaited-work-begins`
    AwaitedWorkBegins,

    /// The saves and reads of a run that has work are repeated until the store answers.
    ///
    /// Without it: A failover of the database ends the run, and repeats every task.
    ///
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `update_patience`
    /// - Scenario: `sim/regressions/on-demand-job-outlasts-an-outage.toml`
    /// - Invariant: `work-outlasts-outages`
    /// - Part of: T5 in `docs/internals/store.md`
    WorkOutlastsOutages,

    /// The saves and reads of a run that has work fail if only its node can't reach the store, and another one can take the child.
    ///
    /// Without it: An actor with a task stays for ever on a node that is cut off from the store.
    ///
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `review_work`
    /// - Scenario: `sim/regressions/on-demand-job-is-cut-off-from-the-store.toml`
    /// - Invariant: `cut-off-work-ends`
    /// - Part of: F5 in `docs/internals/store.md`
    CutOffWorkEnds,

    /// On a leaving node, a save or commit is repeated until the store answers or the leave has run out of time.
    ///
    /// Without it: A child gives up its save while its stop waits for the store, and the leave returns `Ok`.
    ///
    /// - Code: `src/proto/scope/stops/leaving.rs` `begin_leave`
    /// - Scenario: `sim/regressions/actor-leaves-in-an-outage.toml`
    /// - Invariant: `leaves-await-commits`
    /// - Part of: P4 in `docs/internals/store.md`
    LeavesAwaitCommits,

    /// After the first 10 s of a leave, an actor gets its stop signal even if the store is away.
    ///
    /// Without it: During an outage of the store, a leave uses up the time for tasks although none runs and nothing is unsaved.
    ///
    /// - Code: `src/proto/scope/stops/waits.rs` `wait_for_turn`
    /// - Scenario: `sim/regressions/actor-leaves-in-an-outage.toml`
    /// - Invariant: `actors-are-passed-on`
    /// - Part of: P5 in `docs/internals/store.md`
    SavedActorsLeave,

    // Dormant actors
    // Explained in: protocol-of-calls.md#dormant-actors

    /// The owner of an actor that has run before starts it only for a call or an offer.
    ///
    /// Without it: A crash loads every actor of that node again.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `lacks_demand`
    /// - Scenario: `sim/regressions/actors-meet-a-crash.toml`
    /// - Invariant: `idle-actors-stay-dormant`
    IdleActorsStayDormant,

    /// The owner of a dormant actor starts it for a call or a wake call.
    ///
    /// Without it: Calls to a dormant actor time out.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `lacks_demand`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    CallsWakeDormantActors,

    /// A node offers the actors that belong elsewhere to their owners, or stops them.
    ///
    /// Without it: Actors stay on a node that leaves until its timeout.
    ///
    /// - Code: `src/proto/scope/stops/dormancy.rs` `pass_on`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    /// - Invariant: `actors-are-passed-on`
    RunnersPassActorsOn,

    /// A node stops the actors that belong elsewhere and are not in use, and does not offer them to their owners.
    ///
    /// Without it: A deploy loads every actor again.
    ///
    /// - Code: `src/proto/scope/stops/dormancy.rs` `pass_on`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    /// - Invariant: `idle-actors-stay-dormant`
    UnusedActorsDoNotMove,

    /// A leaving node does not offer unused actors to their owners, even if its leave has run out of time.
    ///
    /// Without it: A leave that runs out of time stops the remaining actors at once, and all are loaded again.
    ///
    /// - Code: `src/proto/scope/stops/dormancy.rs` `keeps_pace_when_overdue`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `unused_actors_become_dormant_after_the_timeout_of_a_leave`
    /// - Scenario: `sim/regressions/actors-meet-a-leave-without-time.toml`
    LateLeavesKeepActorsDormant,

    /// A leaving node offers the actors in use without waiting for the stops of the others.
    ///
    /// Without it: Actors in use wait for the stops of the idle ones, and are still there if the process is killed.
    ///
    /// - Code: `src/proto/scope/stops/dormancy.rs` `search_in_leave`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `an_actor_in_use_moves_before_the_unused_ones_have_stopped`
    UsedActorsMoveFirst,

    /// A node that gives up a run which may have had work offers its actor, until there is another run.
    ///
    /// Without it: An actor whose move is called off too late is dormant, and its tasks wait for the next scan.
    ///
    /// - Code: `src/proto/scope/runner/offers.rs` `offer_after`
    /// - Scenario: `sim/regressions/actor-with-work-loses-its-new-owner.toml`
    /// - Invariant: `actors-with-work-start-again`
    EndedActorsAreOffered,

    /// The owner of a dormant actor removes it after its idle timeout.
    ///
    /// Without it: The records of dormant actors accumulate with each deploy.
    ///
    /// - Code: `src/proto/scope/runner/expiry.rs` `schedule_expiry`
    /// - Scenario: `sim/regressions/actors-meet-a-crash.toml`
    DormantActorsExpire,

    /// An actor that was dormant before its owner had it is removed sooner, and so is any in a scope that is half full.
    ///
    /// Without it: The records of dormant actors accumulate if deploys come more often than the idle timeout.
    ///
    /// - Code: `src/proto/scope/runner/expiry.rs` `time_kept`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `an_actor_that_was_already_dormant_goes_before_its_idle_timeout`
    DormantActorsDoNotPileUp,

    /// A dormant actor waits for room like a new one.
    ///
    /// Without it: Each crash lets more actors run beyond `on_demand_max`.
    ///
    /// - Code: `src/proto/scope/runner/reconcile.rs` `wakes_from_dormancy`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `a_dormant_actor_waits_for_room`
    /// - Scenario: `sim/regressions/actors-wake-on-a-full-node.toml`
    DormantActorsWaitForRoom,

    /// The on-demand children of a kind that no member has had for 10 minutes are removed.
    ///
    /// Without it: The actors of a removed kind are unplaced for ever.
    ///
    /// - Code: `src/proto/scope/runner/expiry.rs` `review_unplaced_kinds`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `the_records_of_a_kind_that_no_member_has_go_after_ten_minutes`
    RemovedKindsAreForgotten,

    // Rows
    // Explained in: sql.md#rows

    /// The rows of an actor change only in a commit that passes the fence of its state.
    ///
    /// Without it: A replaced run overwrites newer rows.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `apply`
    /// - Scenario: `sim/regressions/rows-are-written-from-both-sides.toml`
    /// - Invariant: `rows-match-state`
    /// - Part of: W1 in `docs/internals/sql.md`
    RowsAreFenced,

    /// A read of rows needs the current token.
    ///
    /// Without it: A replaced run mixes its state with newer rows.
    ///
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `is_current`
    /// - Scenario: `sim/regressions/rows-are-written-from-both-sides.toml`
    /// - Invariant: `reads-match-state`
    /// - Part of: W4 in `docs/internals/sql.md`
    ReadsAreFenced,

    /// A read of rows is refused if the store has lost a commit that it has confirmed to the run.
    ///
    /// Without it: After a restore, a run mixes its state with older rows.
    ///
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `is_current`
    /// - Scenario: `sim/regressions/rows-are-deleted-and-restored.toml`
    /// - Invariant: `reads-match-state`
    /// - Part of: W4 in `docs/internals/sql.md`
    ReadsNoticeRestores,

    /// Deleting a state drops the tables of its actor.
    ///
    /// Without it: The next actor with that key inherits the rows of the deleted one.
    ///
    /// - Code: `src/proto/store/transactions/actor_tables.rs` `drop_with_state`
    /// - Scenario: `sim/regressions/rows-are-deleted-and-restored.toml`
    /// - Invariant: `rows-match-state`
    /// - Part of: W6 in `docs/internals/sql.md`
    DeletesDropTables,

    // Keys and messages from outside
    // Explained in: sql.md#keys-and-messages-from-outside

    /// A poll for wake times reports that messages from outside wait.
    ///
    /// Without it: No node moves the messages from outside to their receivers, so they never arrive.
    ///
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `outside_status`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-arrive`
    /// - Part of: O2 in `docs/internals/sql.md`
    PollsReportOutsideMessages = ClaimsReportOutside,

    /// A message from outside is dropped if its receiver has had its key.
    ///
    /// Without it: A sender's retry doubles a message.
    ///
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `move_outside`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-count-once`
    /// - Part of: O3 in `docs/internals/sql.md`
    KeysStopRepeats,

    /// A message with a generated key is refused after its deadline, when that key may be gone.
    ///
    /// Without it: A copy that arrives after its key has expired doubles a message.
    ///
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `send_one`
    /// - Scenario: `sim/regressions/outside-messages-are-sent-twice.toml`
    /// - Invariant: `messages-count-once`
    /// - Part of: O3 in `docs/internals/sql.md`
    LateSendsAreRefused,

    /// An expired key stays while a message from outside that has it, and was sent before its expiry, is not moved.
    ///
    /// Without it: A copy that waits for long, for example during a rollback, finds its key gone and doubles a message.
    ///
    /// - Code: `src/proto/store/transactions/keys.rs` `remove_expired_keys`
    /// - Scenario: `sim/regressions/outside-copy-waits-through-a-rollback.toml`
    /// - Invariant: `messages-count-once`
    /// - Part of: O3 in `docs/internals/sql.md`
    KeysOutlastCopies,

    /// A move of messages from outside takes the oldest of each kind, and not the oldest of all.
    ///
    /// Without it: One bulk send delays the messages of all other kinds.
    ///
    /// - Code: `src/proto/store/transactions/sends_and_moves.rs` `choose_outside`
    /// - Scenario: `sim/regressions/outside-backlog-of-one-kind.toml`
    /// - Invariant: `kinds-move-apart`
    /// - Part of: O9 in `docs/internals/sql.md`
    KindsAreMovedApart,

    /// A delete with keys leaves the generated ones, and those of the messages that are still pending.
    ///
    /// Without it: A retry that follows the delete doubles a message, or erases the next actor with that key.
    ///
    /// - Code: `src/proto/store/transactions/keys.rs` `delete_unneeded_keys`
    /// - Scenario: `sim/regressions/outside-copies-follow-a-delete-of-keys.toml`
    /// - Invariant: `messages-count-once`
    /// - Part of: O8 in `docs/internals/sql.md`
    DeletesSpareRetries,

    /// A delete with keys also removes the messages that its actor has sent to itself.
    ///
    /// Without it: A reminder that an actor has sent to itself brings it back after it was erased.
    ///
    /// - Code: `src/proto/store/transactions/commits.rs` `delete_own_messages`
    /// - Test: random runs of the simulator's profile `messages`
    /// - Part of: O11 in `docs/internals/sql.md`
    ErasuresTakeOwnMessages,
}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: scenario files and programs that were written for a release still name the same rules.
    #[test]
    fn former_names_still_work() {
        assert_eq!("who-looks-lives".parse(), Ok(Rule::ProbersAreAlive));
        assert_eq!(Rule::SequelsOnlyToReaders, Rule::DeltasOnlyToReaders);
    }

    /// Goal: `haulout-sim list rules` prints the statement of each rule, without the rest of its entry.
    #[test]
    fn a_statement_is_the_first_paragraph() {
        const ASK: &str = Rule::Ask.statement();
        assert_eq!(ASK, "The owner asks for permission before it starts a child.");
        for rule in Rule::ALL {
            assert!(rule.statement().ends_with('.'), "{rule:?}");
            assert!(!rule.statement().contains("Code:"), "{rule:?}");
        }
    }
}
