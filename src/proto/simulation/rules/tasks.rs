//! The rules for runs that have work in progress.

subject! {
    // Tasks

    /// A run that has work is neither idle nor evicted.
    ///
    /// Without it: A run is stopped as idle or evicted while its tasks run, and their work is repeated.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/rpc/idle.rs` `idle_at`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `stops-await-work`
    /// - Profile: `on-demand`
    /// - Part of: K5
    WorkPreventsIdle,

    /// A move or a leave waits for the work of a run that has a grace period.
    ///
    /// Without it: A move or a leave cuts off running tasks, and the next run repeats them.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/waits.rs` `grace_period`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `stops-await-work`
    /// - Profile: `on-demand`
    /// - Part of: K5
    StopsAwaitWork,

    /// A move or a leave waits for the work of a run only until its grace period ends.
    ///
    /// Without it: One long task keeps its child from moving for ever.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/grace.rs` `check_grace`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-a-join-and-a-leave.toml`
    /// - Invariant: `graces-end`
    /// - Profile: `on-demand`
    /// - Part of: K5
    GracesAreLimited,

    /// A run whose move is called off may begin work again.
    ///
    /// Without it: The tasks of a run wait for a move that never comes.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/grace.rs` `check_grace`
    /// - Scenario: `sim/regressions/on-demand-job-stays-when-its-new-owner-leaves.toml`
    /// - Invariant: `graces-end`
    /// - Profile: `on-demand`
    /// - Part of: K5
    UnwantedGracesEnd,

    /// From the start of a leave, no ordinary work begins on that node, in any stage or later run.
    ///
    /// Without it: A later stage begins work that the deadline cuts off.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/grace.rs` `add_grace`; `src/proto/scope/stops/leaving.rs` `begin_leave`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `leaves-hold-work`
    /// - Profile: `on-demand`
    LeavesHoldWork,

    /// All grace periods of a leave count from its start.
    ///
    /// Without it: The grace periods of the stages add up.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/grace.rs` `begin_grace`
    /// - Scenario: `sim/regressions/on-demand-jobs-outlast-two-stages.toml`
    /// - Invariant: `graces-end`
    /// - Profile: `on-demand`
    LeavesShareDeadline,

    /// While a leaving node has running work, it keeps the children that no other member can take, and starts those that are on demand.
    ///
    /// Without it: One long task closes all other actors of the last node, and tasks that call one fail.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/node/leave.rs` `may_linger`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `ends-go-unnoticed`
    /// - Profile: `on-demand`
    LeavingNodesLinger,

    /// A leaving node stops keeping children for its running work when that work has ended, or its grace periods have.
    ///
    /// Without it: Callers keep a leave going until its timeout.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/node/leave.rs` `may_linger`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `lingering-ends`
    /// - Profile: `on-demand`
    LingeringEnds,

    /// Until a run of a leaving node is about to be stopped, it may begin work that running work has asked for.
    ///
    /// Without it: A task waits for another one, which waits for the next node.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/grace.rs` `is_called_off`; `src/proto/scope/stops/leaving.rs` `begin_stage`
    /// - Scenario: `sim/regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml`
    /// - Invariant: `awaited-work-begins`
    /// - Profile: `on-demand`
    AwaitedWorkBegins,

    /// The saves and reads of a run that has work are repeated until the store answers.
    ///
    /// Without it: A failover of the database ends the run, and repeats every task.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `update_patience`
    /// - Scenario: `sim/regressions/on-demand-job-outlasts-an-outage.toml`
    /// - Invariant: `work-outlasts-outages`
    /// - Profile: `on-demand`
    /// - Part of: T5
    WorkOutlastsOutages,

    /// The saves and reads of a run that has work fail if only its node can't reach the store, and another one can take the child.
    ///
    /// Without it: An actor with a task stays for ever on a node that is cut off from the store.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/store_failures.rs` `review_work`
    /// - Scenario: `sim/regressions/on-demand-job-is-cut-off-from-the-store.toml`
    /// - Invariant: `cut-off-work-ends`
    /// - Profile: `on-demand`
    /// - Part of: F5
    CutOffWorkEnds,

    /// On a leaving node, a save or commit is repeated until the store answers or the leave has run out of time.
    ///
    /// Without it: A child gives up its save while its stop waits for the store, and the leave returns `Ok`.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/stops/leaving.rs` `begin_leave`
    /// - Scenario: `sim/regressions/actor-leaves-in-an-outage.toml`
    /// - Invariant: `leaves-await-commits`
    /// - Profile: `on-demand`
    /// - Part of: P4
    LeavesAwaitCommits,

    /// After the first 10 s of a leave, an actor gets its stop signal even if the store is away.
    ///
    /// Without it: During an outage of the store, a leave uses up the time for tasks although none runs and nothing is unsaved.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/stops/waits.rs` `wait_for_turn`
    /// - Scenario: `sim/regressions/actor-leaves-in-an-outage.toml`
    /// - Invariant: `actors-are-passed-on`
    /// - Profile: `on-demand`
    /// - Part of: P5
    SavedActorsLeave,
}
