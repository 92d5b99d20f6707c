//! The rules for requests, streams and watches.

subject! {
    // Calls: requests

    /// A request that may have reached a run is not sent again.
    ///
    /// Without it: A request whose connection breaks is executed twice.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/lanes.rs` `closed`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_request_that_may_have_arrived_is_not_resent`
    /// - Profile: `swarm`
    SentIsNotRepeated,

    /// After a request is returned, later ones are returned too, until the caller acknowledges that.
    ///
    /// Without it: A request overtakes one that was returned.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/inboxes.rs` `return_request`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_returned_request_is_not_overtaken`
    /// - Profile: `swarm`
    ReturnsKeepOrder,

    /// A request that was withdrawn or has timed out is not delivered.
    ///
    /// Without it: A request is reported as not executed, and is executed later.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/inboxes.rs` `take`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `an_abandoned_request_is_not_executed`
    /// - Profile: `swarm`
    WithdrawnIsNotTaken,

    /// No run replies after a later run of the same child has.
    ///
    /// Without it: After a partition, a caller reads state that has since been undone.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/inboxes.rs` `enqueue`; `src/proto/rpc/lanes.rs` `accept_reply`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `no_reply_is_older_than_the_one_before`
    /// - Profile: `swarm`
    OlderRunsAreSilent,

    /// Calls to a member that is declared down end at once, and no reply from it is accepted.
    ///
    /// Without it: A replaced run acknowledges calls, and later calls wait behind them.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/draining.rs` `member_down`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `calls_to_a_member_that_is_down_end_at_once`
    /// - Scenario: `sim/regressions/reply-from-a-member-that-is-down.toml`
    /// - Profile: `swarm`
    DownEndsCalls,

    /// No call is routed to a run while a later one of the same child is known.
    ///
    /// Without it: The old run of a member that has rejoined answers while its successor starts.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/call_routing.rs` `host_of`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `calls_wait_for_the_run_that_survives`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a call is answered by a run that is about to yield, as in any partition
    CallsAwaitLaterRun,

    /// After a long pause, runs get no requests until a member has said whether the node was declared down.
    ///
    /// Without it: After a pause, replaced runs take requests from their own node and its clients.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node/request_hold.rs` `allowed_until`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_node_that_was_paused_holds_requests_back`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: after a pause, a run that is about to yield answers callers that have not declared its node down
    PauseHoldsRequests,

    /// Runs get no requests from a connection whose replies are backed up.
    ///
    /// Without it: Replies accumulate without bound.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/inboxes.rs` `take`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `requests_wait_while_replies_are_backed_up`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: no invariant measures the memory that replies take
    BacklogHoldsRequests,

    /// A node that leaves waits for its calls in flight.
    ///
    /// Without it: Calls in flight are lost when a node leaves.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/node/leave.rs` `is_pending`
    /// - Test: `sim/tests/rules/calls/delivery.rs` `a_node_that_leaves_waits_for_its_calls`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: calls in flight end as in doubt, which is true
    LeaveDrainsCalls,

    /// A leaving node welcomes no more callers, and waits for the handshakes of those that it has welcomed.
    ///
    /// Without it: Requests that follow the last frame of a handshake are lost when their host leaves. It waits a second for that frame,
    /// and refuses new callers.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/node/leave.rs` `is_pending`, `refuses_callers`
    /// - Test: `sim/tests/rules/calls/moves.rs` `a_node_that_leaves_waits_for_a_caller_that_it_has_welcomed`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: as without `Rule::LeaveDrainsCalls`
    LeaveAwaitsWelcomedCallers,

    /// A caller that was welcomed may finish its handshake with a key that has been removed since. Its connection is drained at once.
    ///
    /// Without it: Requests that follow the last frame of a handshake end as in doubt if its key is removed during the handshake. With the
    /// rule, the handshake may end under that key, and the connection is drained at once.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/transport/links.rs` `keep_for_callers`; `src/proto/endpoint/handshake.rs` `accept_caller`
    /// - Test: `sim/tests/rules/calls/moves.rs` `a_key_that_is_removed_during_a_handshake_loses_no_request`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: as without `Rule::LeaveDrainsCalls`
    HandshakesKeepTheirKeys,

    /// Requests go to a child's next node only when the previous one has answered those in flight.
    ///
    /// Without it: A slow reply from before a move is rejected, because the next run has replied. A lane waits about a second for each such
    /// reply.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/lanes/lookups.rs` `awaits_other_than`
    /// - Test: `sim/tests/rules/calls/moves.rs` `calls_to_the_next_run_wait_for_the_last_replies`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: as without `Rule::LeaveDrainsCalls`
    MovesAwaitReplies,

    /// While requests keep expiring before a child that takes others, those that it could not answer in time are refused.
    ///
    /// Without it: An overloaded child takes each request just before its caller gives up, and answers none in time.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/inboxes/shedding.rs` `end_untaken`; `src/proto/rpc/lanes/shedding.rs` `note_failure`
    /// - Test: `sim/tests/rules/calls/overload.rs` `an_overloaded_child_goes_on_answering`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: each timeout is a true error, and no invariant counts the calls that an overloaded child answers
    OverloadIsShed,

    // Calls: streams

    /// A stream sends only while it has credit.
    ///
    /// Without it: Items for a slow subscriber accumulate without bound.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/replies/streams.rs` `send_item`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_waits_for_its_subscriber`
    /// - Profile: `on-demand`
    StreamsNeedCredit,

    /// The streams of a run end with it, even if its tasks still hold them.
    ///
    /// Without it: A stream that a task still holds stays open after its run has ended.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/rpc/replies/streams.rs` `end_streams`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_ends_with_its_run`
    /// - Profile: `on-demand`
    StreamsEndWithRun,

    /// A stream whose connection ends fails.
    ///
    /// Without it: A stream whose node has died looks complete.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/subscriptions.rs` `end_subscriptions_on`
    /// - Test: `sim/tests/rules/calls/on_demand.rs` `a_stream_fails_with_its_connection`
    /// - Profile: `on-demand`, within a few seeds
    LostStreamsFail,

    // Calls: watches

    /// The watchers of a child are notified when other members' claims on it change.
    ///
    /// Without it: A watcher never learns that a child has started on another node.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/routing.rs` `claim_merged`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_watcher_learns_where_a_child_runs`
    /// - Profile: `swarm`
    ClaimsWakeWatchers,

    /// Before a child is reported as gone to a watcher, the members are asked for its outcome.
    ///
    /// Without it: Outcomes are reported on one node only, and a child that was just started is reported as gone.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/watch.rs` `inquire`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_watcher_learns_the_outcome_from_another_node`,
    ///   `a_child_whose_start_is_in_flight_is_not_gone`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a watcher learns that a child is gone but not how it ended, as when its last node is lost
    EndsAreAsked,

    /// A removed child is reported as stopping to a watcher while a member has or claims a run of it.
    ///
    /// Without it: A user who has waited for the end of a terminated child deletes its files, and the child writes them again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/api/watch.rs` `last_run`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_terminated_child_is_gone_only_when_its_run_has_ended`
    /// - Profile: `swarm`
    EndsAwaitTheLastRun,

    /// A node remembers the runs of a member that is down. An exclusive child is reported as stopping until its lock is free.
    ///
    /// Without it: A child is reported as gone or suspended while it works on a node that is cut off.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/table/lost_runs.rs` `note_lost_run`
    /// - Test: `sim/tests/rules/store/durable_children.rs` `an_exclusive_child_is_gone_only_when_its_lock_is_free`
    /// - Profile: `store`
    /// - Unnoticed in random runs: they have no watchers in a scope with a store
    LostRunsAreRemembered,

    /// The outcome of a child is forgotten when it is started again.
    ///
    /// Without it: A terminated child is reported with the outcome of an earlier version.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/waiters/outcomes.rs` `forget`
    /// - Test: `sim/tests/rules/calls/watches.rs` `a_terminated_child_has_no_outcome_of_an_earlier_version`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a watcher receives the outcome and epoch of an earlier version, as it could from a cut-off member
    NewVersionClearsOutcome = NewLifeEndsOutcome,
}
