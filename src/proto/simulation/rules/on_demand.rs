//! The rules for on-demand children and dormant actors.

subject! {
    // Calls: children on demand

    /// A call whose on-demand child has ended before it took the request starts the child again.
    ///
    /// Without it: A call that meets an idle end fails with `NotFound`.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/lanes/lookups.rs` `found`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_call_that_meets_the_end_starts_the_child_again`
    /// - Profile: `on-demand`, within a few seeds
    EndedChildIsStartedAgain,

    /// A member that was asked for a version that it has not merged permits no start against its own on-demand version, and writes none.
    /// A node that has just joined searches before it writes one.
    ///
    /// Without it: A member that has permitted a start without receiving the record, or that joined during the start, writes a second
    /// version, which replaces the run.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/on_demand.rs` `start_on_demand`; `src/proto/scope/runner/safety/answer.rs` `respond`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_member_that_has_missed_the_record_does_not_start_the_child_again`
    /// - Scenario: `sim/regressions/on-demand-joiner-misses-a-start.toml`
    /// - Profile: `on-demand`
    UnmergedAsksCount,

    /// A node whose call has waited long sends its version of an on-demand child to the owner, which answers if it has been removed.
    ///
    /// Without it: A node that has missed an idle end waits for that version until the next exchange, and its calls fail.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/waiters/demand.rs` `send_version`; `src/proto/scope/delivery/removals.rs` `repeat_removal`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_caller_learns_of_an_idle_end_that_it_has_missed`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: a call waits for the next exchange, and may fail as undelivered
    CallersCheckTheirVersion,

    /// A run is not idle while a caller waits for a reply or a stream.
    ///
    /// Without it: A child is stopped while it has subscribers.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/idle.rs` `idle_at`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_keeps_its_child_alive`
    /// - Profile: `on-demand`
    OpenRepliesPreventIdle,

    /// An on-demand run is not idle before its first request, for a second.
    ///
    /// Without it: With a short timeout, every run ends before its first request arrives.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/idle.rs` `open_on_demand`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_new_run_waits_for_its_first_request`
    /// - Profile: `on-demand`
    FirstRequestIsAwaited,

    /// A run is stopped as idle only after the store has answered.
    ///
    /// Without it: A child is stopped when it can't save its state.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/waits.rs` `can_save`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `an_idle_stop_waits_for_the_store`
    /// - Profile: `on-demand`
    /// - Part of: P1
    IdleStopsAwaitStore,

    /// A run that may have been replaced does not remove its child as idle.
    ///
    /// Without it: A run that was replaced during a pause removes the child, and so stops its successor.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops.rs` `may_remove`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_run_that_was_paused_does_not_remove_its_child`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: after a pause, a child that is in use restarts once, as it may after any fault
    StaleRunsRemoveNothing,

    /// A run whose child may have been removed as idle is not told that it was terminated.
    ///
    /// Without it: After a partition, the copy that is in use is told that it was terminated, and may delete its state.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/delivery/removals.rs` `note_maybe_idle`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `an_idle_end_elsewhere_is_not_a_terminate`
    /// - Profile: `on-demand`
    IdleIsNoTerminate,

    /// A stopping run keeps waiting for its last save if its child may have been removed as idle.
    ///
    /// Without it: After a partition, an actor gives up its last save because a node without a run has removed its record as dormant.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/reconcile.rs` `decide`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_removal_as_dormant_does_not_end_a_last_save`
    /// - Scenario: `sim/regressions/actor-is-removed-during-its-last-save.toml`
    /// - Profile: `on-demand`
    IdleEndsKeepLastSaves,

    /// A new on-demand child waits for room on its node.
    ///
    /// Without it: A node exceeds `on_demand_max`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/room.rs` `admit`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_new_child_waits_for_room`
    /// - Profile: `on-demand`, within a few seeds
    OnDemandIsLimited,

    /// A child that backs off does not count towards `on_demand_max`.
    ///
    /// Without it: Children that back off fill the limit, and calls to healthy ones time out.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/room.rs` `vacate_room`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_failed_child_takes_no_room`
    /// - Scenario: `sim/regressions/on-demand-failing-child-fills-a-node.toml`
    /// - Profile: `on-demand`
    FailedChildrenTakeNoRoom,

    /// A new child does not inherit the room that the takeover of an earlier one with its id was given.
    ///
    /// Without it: A takeover that waits for the store learns of a new child with its id, and starts that beyond the limit.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/waiting_start.rs` `has_inherited_room`
    /// - Scenario: `sim/regressions/on-demand-takeover-finds-a-new-child.toml`
    /// - Invariant: `nodes-keep-their-limit`
    /// - Profile: `on-demand`
    RoomIsNotInherited,

    /// A restart that has waited for room or for the store asks for permission if another node has run the child meanwhile.
    ///
    /// Without it: A restart that has waited for room through the end of a partition begins without asking, beside the run that has
    /// survived.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/clearance.rs` `has_expired`
    /// - Scenario: `sim/regressions/restart-waits-while-the-child-runs-elsewhere.toml`
    /// - Invariant: `no-overlap`
    /// - Profile: `on-demand`
    OvertakenRestartsAsk,

    /// A child that another child waits for may start beyond `on_demand_max`.
    ///
    /// Without it: Children that call each other take all room, and none becomes idle.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/room.rs` `hurry`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_child_that_another_waits_for_may_exceed_the_limit`
    /// - Scenario: `sim/regressions/on-demand-caller-fills-a-node.toml`
    /// - Profile: `on-demand`
    AwaitedStartsExceedLimit,

    /// While first calls keep expiring on a node that starts other children, those that it could not start in time are refused.
    ///
    /// Without it: Room and start slots go to children whose callers have just given up.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/waiters/demand.rs` `remind`
    /// - Test: `sim/tests/rules/calls/overload.rs` `a_full_node_goes_on_answering_first_calls`,
    ///   `a_node_with_slow_starts_goes_on_answering_first_calls`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: each timeout is a true error, and no invariant counts the first calls that an overloaded node answers
    FirstCallsAreShed,

    // Calls: kinds

    /// An on-demand call reaches neither a child nor a saved state of another type.
    ///
    /// Without it: A child carries out the calls for another kind, or overwrites the state of another kind.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/inboxes.rs` `enqueue`; `src/proto/scope/durability/commands.rs` `reply_without_change`;
    ///   `src/proto/scope/runner/store_requests.rs` `load`
    /// - Test: `sim/tests/rules/calls/kinds_and_room.rs` `a_call_does_not_reach_a_child_of_another_kind`,
    ///   `a_call_does_not_start_a_child_on_the_state_of_another_kind`
    /// - Profile: `on-demand`
    /// - Part of: S6
    KindsDoNotMix,

    // Dormant actors

    /// The owner of an actor that has run before starts it only for a call or an offer.
    ///
    /// Without it: A crash loads every actor of that node again.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/runner/offers.rs` `lacks_demand`
    /// - Scenario: `sim/regressions/actors-meet-a-crash.toml`
    /// - Invariant: `idle-actors-stay-dormant`
    /// - Profile: `on-demand`
    IdleActorsStayDormant,

    /// The owner of a dormant actor starts it for a call or a wake call.
    ///
    /// Without it: Calls to a dormant actor time out.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/offers.rs` `lacks_demand`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    /// - Invariant: `ends-go-unnoticed`
    /// - Profile: `on-demand`
    CallsWakeDormantActors,

    /// A node offers the actors that belong elsewhere to their owners, or stops them.
    ///
    /// Without it: Actors stay on a node that leaves until its timeout.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/dormancy.rs` `pass_on`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    /// - Invariant: `actors-are-passed-on`
    /// - Profile: `on-demand`
    RunnersPassActorsOn,

    /// A node does not offer the actors that belong elsewhere to their owners while they are not in use.
    ///
    /// Without it: A deploy loads every actor again.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/stops/dormancy.rs` `pass_on`
    /// - Scenario: `sim/regressions/actors-meet-a-leave.toml`
    /// - Invariant: `idle-actors-stay-dormant`
    /// - Profile: `on-demand`
    UnusedActorsDoNotMove,

    /// A leaving node does not offer unused actors to their owners, even if its leave has run out of time.
    ///
    /// Without it: A leave that runs out of time stops the remaining actors at once, and all are loaded again.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/stops/dormancy.rs` `keeps_pace_when_overdue`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `unused_actors_become_dormant_after_the_timeout_of_a_leave`
    /// - Scenario: `sim/regressions/actors-meet-a-leave-without-time.toml`
    /// - Invariant: `idle-actors-stay-dormant`
    /// - Profile: `on-demand`
    LateLeavesKeepActorsDormant,

    /// The calls report the first request for an unused actor that belongs elsewhere, and the actor then moves.
    ///
    /// Without it: An actor in use stays on a node that does not own it, and the end of a leave cuts it off.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/inboxes.rs` `enqueue`
    /// - Test: `sim/tests/rules/calls/parked_actors.rs` `a_parked_actor_moves_at_its_next_request`
    /// - Scenario: `sim/regressions/parked-actors-are-called-in-a-leave.toml`
    /// - Invariant: `leaves-let-end`
    /// - Profile: `on-demand`
    UsedActorsMove,

    /// A leaving node closes the inboxes of its parked actors before it ends its calls and its session.
    ///
    /// Without it: A steady stream of calls to parked actors keeps the leave from ending.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/dormancy.rs` `close_parked`
    /// - Test: `sim/tests/rules/calls/parked_actors.rs` `calls_to_parked_actors_do_not_prolong_a_leave`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: they have too few actors for such a stream
    ParkedInboxesAreClosed,

    /// An actor is not parked if it is exclusive or has no saved state, because its end changes the store.
    ///
    /// Without it: An exclusive actor outlives the session of its node, and each deploy leaves empty slots behind.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/dormancy.rs` `may_park`
    /// - Test: `sim/tests/rules/calls/parked_actors.rs` `an_exclusive_actor_ends_before_its_session`
    /// - Scenario: `sim/regressions/exclusive-actors-are-idle-in-a-leave.toml`
    /// - Invariant: `leases-hold`
    /// - Profile: `on-demand`
    OnlyFinishedActorsAreParked,

    /// A node that gives up a run which may have had work offers its actor, until there is another run.
    ///
    /// Without it: An actor whose move is called off too late is dormant, and its tasks wait for the next scan.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/offers.rs` `offer_after`
    /// - Scenario: `sim/regressions/actor-with-work-loses-its-new-owner.toml`
    /// - Invariant: `actors-with-work-start-again`
    /// - Profile: `on-demand`
    EndedActorsAreOffered,

    /// The owner of a dormant actor removes it after its idle timeout.
    ///
    /// Without it: The records of dormant actors accumulate with each deploy.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/expiry.rs` `schedule_expiry`
    /// - Scenario: `sim/regressions/actors-meet-a-crash.toml`
    /// - Invariant: `no-resurrection`
    /// - Profile: `on-demand`
    DormantActorsExpire,

    /// An actor that was dormant before its owner had it is removed sooner, and so is any in a scope that is half full.
    ///
    /// Without it: The records of dormant actors accumulate if deploys come more often than the idle timeout.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/expiry.rs` `time_kept`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `an_actor_that_was_already_dormant_goes_before_its_idle_timeout`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: records stay while owners keep changing, and a run ends with a quiet time
    DormantActorsDoNotPileUp,

    /// A dormant actor waits for room like a new one.
    ///
    /// Without it: Each crash lets more actors run beyond `on_demand_max`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/offers.rs` `wakes_from_dormancy`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `a_dormant_actor_waits_for_room`
    /// - Scenario: `sim/regressions/actors-wake-on-a-full-node.toml`
    /// - Invariant: `nodes-keep-their-limit`
    /// - Profile: `on-demand`
    DormantActorsWaitForRoom,

    /// The on-demand children of a kind that no member has had for 10 minutes are removed.
    ///
    /// Without it: The actors of a removed kind are unplaced for ever.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/expiry.rs` `review_unplaced_kinds`
    /// - Test: `sim/tests/rules/calls/dormant_actors.rs` `the_records_of_a_kind_that_no_member_has_go_after_ten_minutes`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: records stay beyond 10 minutes, which is longer than a run
    RemovedKindsAreForgotten,

    /// Only an actor with that option skips members.
    ///
    /// Without it: An actor that a slow member has started in a partition runs twice, although that member answers in time.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `has_option`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `only_an_answer_shows_what_a_member_has_started_in_a_partition`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: it needs a first call at the end of a partition that only one side has noticed
    SkipsAreOptional,

    /// Members are skipped only if most of the cluster has answered.
    ///
    /// Without it: A node that the majority has declared down starts an actor that runs there.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/safety/start.rs` `is_majority`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_minority_skips_nobody`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: it needs a first call at the end of a partition that only one side has noticed
    SkipsNeedMajority,

    /// Nothing is skipped for 10 s after the possible owners have changed.
    ///
    /// Without it: A node that joins the scope and one that has not heard of that skip each other.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `may_skip_any`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_node_that_is_joining_the_scope_is_skipped_and_skips_nobody`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: it needs two owners of one actor, and a stall between them in the same milliseconds
    SkipsNeedSteadyMembers,

    /// A member with the actor's kind is skipped only by one that precedes it in rendezvous order.
    ///
    /// Without it: Two members that differ on the owner skip each other.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `may_skip`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `two_owners_do_not_skip_each_other`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: it needs two owners of one actor, and a stall between them in the same milliseconds
    OnlyLaterMembersAreSkipped,

    /// A node skips nobody for an actor that a later member has recently asked for.
    ///
    /// Without it: A member that has started the actor is skipped while its claim is on its way.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `note_asker`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_member_that_was_permitted_to_start_is_not_skipped`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: it needs two owners of one actor, and a stall between them in the same milliseconds
    AsksPreventSkips,

    /// Nothing is skipped for an actor that another member claims.
    ///
    /// Without it: An actor that moves away from a slow member runs twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `may_skip_any`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_member_that_claims_the_actor_is_not_skipped`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: most actors move right after a change of members, when nothing is skipped
    ClaimsPreventSkips,

    /// A round skips nobody after an answer other than Free, and no member whose Free is deferred.
    ///
    /// Without it: A member that has answered Busy is skipped as if it were slow.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `note_objection`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_member_that_answers_busy_is_not_skipped`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: such a member has nearly always asked or claimed too
    ObjectionsPreventSkips,

    /// A new member counts as outside the scope only after an answer, or after 10 s.
    ///
    /// Without it: A member that returns from a partition is skipped before its record and its claims have arrived.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `may_skip`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_member_that_returns_from_a_partition_is_not_skipped`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: the partition excuses the second run
    UnknownMembersAreNotSkipped,

    /// Slow members get three times as long as the majority has taken.
    ///
    /// Without it: On slow links, healthy members are skipped at every start.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/skipping.rs` `plan_skip`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_member_that_is_little_slower_than_the_rest_is_awaited`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: a needless skip does harm only after a partition
    SkipsFollowRoundTrips,

    /// An ask that may end with a skip does not begin the silence of its member.
    ///
    /// Without it: Long after such an ask was lost, a plain child starts without waiting for `confirm_timeout`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/permission/sending.rs` `send_asks`
    /// - Test: `sim/tests/rules/starts/slow_members.rs` `a_plain_child_waits_for_a_member_that_was_skipped`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: that start is reported as unconfirmed
    SkipsBeginNoSilence,
}
