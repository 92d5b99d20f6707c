//! Invariants that a disabled rule violates. Other invariants may be violated too, but only the named one counts.

use haulout::proto::Rule;

use super::scenario;

/// An invariant, a rule, and the scenario in which the one needs the other.
type Mutant = (&'static str, Rule, &'static str);

/// Some violations need a race. With several seeds, a change of the protocol's timing does not lose them.
const SEEDS: u64 = 8;

pub(super) const FAMILIES: [&[Mutant]; 7] = [CLUSTER, COMMANDS, CALLS, STORE, ON_DEMAND, OPERATORS, MESSAGES];

const CLUSTER: &[Mutant] = &[
    ("no-overlap", Rule::Ask, "lists-change-in-a-deploy"),
    ("stale-runs-stop", Rule::PauseEndsRuns, "node-is-paused-and-replaced"),
    ("done-stays-done", Rule::CompletedIsDone, "children-fail-and-complete"),
    ("epochs-rise", Rule::RestartRaisesEpoch, "children-fail-and-complete"),
    // A call on a paused node excuses only the first run of the version that it creates.
    ("epochs-rise", Rule::RestartRaisesEpoch, "on-demand-call-waits-on-a-paused-node"),
    ("reasons-are-true", Rule::FreeOnlyWhenStopped, "node-leaves-in-stages"),
    ("states-go-along", Rule::StateGoesFirst, "nodes-join-and-leave"),
    ("restart-intensity", Rule::IntensityIsLimited, "children-fail-and-complete"),
    ("failing-moves-on", Rule::FailingIsDeclined, "host-can-start-no-child"),
    ("failing-runs-move-on", Rule::FailingRunsMove, "runs-fail-on-one-host"),
    ("singletons-move-on", Rule::LoneChildrenAreTried, "singletons-meet-a-faulty-host"),
    ("singletons-move-on", Rule::StalledChildrenMove, "singletons-meet-a-faulty-host"),
    ("faulty-children-stay", Rule::FaultyChildrenReturn, "child-fails-on-every-node"),
    ("killers-are-contained", Rule::KillersAreQuarantined, "child-ends-its-process"),
    ("flapping-nodes-rest", Rule::FlappingNodesAreReserves, "node-keeps-crashing"),
    ("reserves-spare-the-others", Rule::CrashesEndReserves, "node-crashes-beside-a-reserve"),
    ("suspects-wait-briefly", Rule::LoneWaitsAreShort, "two-of-three-hosts-are-lost"),
    ("leaves-let-end", Rule::LeaveWaitsForChildren, "node-leaves-in-stages"),
    ("leaves-in-stages", Rule::LeaveInStages, "node-leaves-in-stages"),
    ("temporary-stays", Rule::StayingStays, "child-stays-when-its-owner-joins"),
    ("nodes-are-awaited", Rule::NodesAreAwaited, "child-waits-for-its-node"),
    ("groups-are-even", Rule::GroupsAreSpread, "nodes-join-and-leave"),
    ("runs-where-joined", Rule::RefusedNodeFormsNoCluster, "node-is-unreachable-but-alive"),
    ("crashes-are-real", Rule::CrashIsSilent, "node-is-unreachable-but-alive"),
    ("audit-finds-nothing", Rule::HigherClockWins, "host-can-start-no-child"),
];

const COMMANDS: &[Mutant] = &[
    ("terminated-stays-terminated", Rule::RemovedStaysRemoved, "start-follows-a-terminate"),
    ("no-resurrection", Rule::RemovedStaysRemoved, "start-follows-a-terminate"),
    ("calls-keep-order", Rule::CallsKeepOrder, "start-follows-a-terminate"),
    ("read-your-writes", Rule::SeenAsRanges, "commands-on-several-nodes"),
    ("newcomers-know", Rule::SettleByExchange, "child-stays-when-its-owner-joins"),
    ("no-start-lost", Rule::SeenAsRanges, "child-stays-when-its-owner-joins"),
    ("singletons-are-followed", Rule::RolesFollowTheirLists, "two-roles-are-deployed"),
    ("singletons-are-followed", Rule::SingletonsReplaceStartedChildren, "two-roles-are-deployed"),
    ("lists-are-followed", Rule::ListedAgainIsNew, "state-through-a-rollback"),
];

const CALLS: &[Mutant] = &[
    ("asked-once", Rule::SentIsNotRepeated, "calls-meet-updates-and-resets"),
    ("calls-tell-the-truth", Rule::WithdrawnIsNotTaken, "calls-outlast-their-timeout"),
    ("asks-keep-order", Rule::ReturnsKeepOrder, "on-demand-calls-meet-a-restart"),
    ("replies-never-go-back", Rule::OlderRunsAreSilent, "replies-after-a-partition"),
    ("no-reply-from-the-down", Rule::DownEndsCalls, "reply-from-a-member-that-is-down"),
    ("watches-tell-the-truth", Rule::ClaimsWakeWatchers, "calls-meet-updates-and-resets"),
    ("called-children-start", Rule::CalledChildrenStart, "init-calls-a-sibling"),
];

const STORE: &[Mutant] = &[
    ("commands-are-durable", Rule::RepliesAwaitCommit, "store-writes-are-lost-before-a-full-stop"),
    ("completions-are-durable", Rule::RepliesAwaitCommit, "store-writes-are-lost-before-a-full-stop"),
    ("old-children-are-stored", Rule::DurableAwaitsBackfill, "store-is-added-before-a-full-stop"),
    ("temporaries-run-once", Rule::TemporaryRunsAreRecorded, "store-writes-are-lost-before-a-full-stop"),
    ("saves-are-kept", Rule::SavesAreFenced, "store-is-reached-from-both-sides"),
    ("other-servers-are-real", Rule::OldLeasesAreNoOtherServer, "cut-off-member-has-a-long-lease"),
    ("one-authorised-run", Rule::LockIsExclusive, "store-is-reached-from-both-sides"),
    ("tokens-rise", Rule::TokensHaveFloor, "store-is-restored-with-its-clock-set-back"),
    ("jobs-are-granted-once", Rule::ReleaseAwaitsCommit, "store-job-ends-while-writes-fail"),
    ("one-cluster", Rule::LiveClusterIsAwaited, "store-shows-a-cluster-out-of-reach"),
    ("stops-await-the-store", Rule::IdleStopsAwaitStore, "store-fails-before-an-idle-stop"),
    ("stops-await-their-save", Rule::StopsAwaitSaves, "store-is-slow-during-a-last-save"),
    ("slow-is-not-down", Rule::ProgressIsNoTimeout, "store-is-slow"),
    ("children-can-save", Rule::StoreFailuresAreDeclined, "store-fails-for-loads-on-one-node"),
    ("no-run-stays-ahead", Rule::RunsAreVerified, "store-loses-commits-between-two-renewals"),
    ("losses-are-reported", Rule::LoadsAwaitVerification, "store-loses-commits-in-a-long-failover"),
    ("reported-losses-are-real", Rule::NewerTokensAreNoLoss, "store-is-reached-from-both-sides"),
    (
        "deletes-stop-exclusive-runs",
        Rule::DeletesAwaitUnreachedHolders,
        "store-exclusive-child-is-deleted-beyond-a-partition",
    ),
    ("no-run-stays-outdated", Rule::SplitsAreVerified, "store-outdated-run-outlives-the-newer-one"),
    ("outdated-runs-pass-no-check", Rule::TokensAreChecked, "store-outdated-run-checks-its-token"),
    ("store-agrees", Rule::StoreIsCompared, "store-is-restored-with-its-clock-set-back"),
    ("leases-hold", Rule::ExpirySkipsPauses, "store-clock-of-another-node-jumps"),
];

const ON_DEMAND: &[Mutant] = &[
    ("ends-go-unnoticed", Rule::EndedChildIsStartedAgain, "on-demand-children-come-and-go"),
    ("order-outlasts-runs", Rule::ReturnsKeepOrder, "on-demand-calls-meet-a-restart"),
    ("first-calls-agree", Rule::Ask, "on-demand-stream-meets-a-leave"),
    ("idle-is-not-terminated", Rule::IdleIsNoTerminate, "on-demand-child-is-idle-beyond-a-partition"),
    ("idle-runs-are-idle", Rule::OpenRepliesPreventIdle, "on-demand-stream-meets-a-leave"),
    ("stops-await-work", Rule::StopsAwaitWork, "on-demand-jobs-meet-a-join-and-a-leave"),
    ("stops-await-work", Rule::WorkPreventsIdle, "on-demand-jobs-meet-a-join-and-a-leave"),
    ("graces-end", Rule::GracesAreLimited, "on-demand-jobs-meet-a-join-and-a-leave"),
    ("graces-end", Rule::UnwantedGracesEnd, "on-demand-job-stays-when-its-new-owner-leaves"),
    ("leaves-hold-work", Rule::LeavesHoldWork, "on-demand-jobs-meet-the-leave-of-all-nodes"),
    ("ends-go-unnoticed", Rule::LeavingNodesLinger, "on-demand-jobs-meet-the-leave-of-all-nodes"),
    ("awaited-work-begins", Rule::AwaitedWorkBegins, "on-demand-jobs-meet-the-leave-of-all-nodes"),
    ("lingering-ends", Rule::LingeringEnds, "on-demand-jobs-meet-the-leave-of-all-nodes"),
    ("idle-actors-stay-dormant", Rule::IdleActorsStayDormant, "actors-meet-a-crash"),
    ("idle-actors-stay-dormant", Rule::UnusedActorsDoNotMove, "actors-meet-a-leave"),
    ("idle-actors-stay-dormant", Rule::LateLeavesKeepActorsDormant, "actors-meet-a-leave-without-time"),
    ("actors-are-passed-on", Rule::RunnersPassActorsOn, "actors-meet-a-leave"),
    ("leaves-let-end", Rule::UsedActorsMove, "parked-actors-are-called-in-a-leave"),
    ("leases-hold", Rule::OnlyFinishedActorsAreParked, "exclusive-actors-are-idle-in-a-leave"),
    ("actors-with-work-start-again", Rule::EndedActorsAreOffered, "actor-with-work-loses-its-new-owner"),
    ("graces-end", Rule::LeavesShareDeadline, "on-demand-jobs-outlast-two-stages"),
    ("work-outlasts-outages", Rule::WorkOutlastsOutages, "on-demand-job-outlasts-an-outage"),
    ("leaves-await-commits", Rule::LeavesAwaitCommits, "actor-leaves-in-an-outage"),
    ("actors-are-passed-on", Rule::SavedActorsLeave, "actor-leaves-in-an-outage"),
    ("cut-off-work-ends", Rule::CutOffWorkEnds, "on-demand-job-is-cut-off-from-the-store"),
    ("idle-stops-await-the-store", Rule::IdleStopsAwaitStore, "store-fails-before-an-idle-stop"),
    ("nodes-keep-their-limit", Rule::OnDemandIsLimited, "on-demand-children-come-and-go"),
    ("nodes-keep-their-limit", Rule::DormantActorsWaitForRoom, "actors-wake-on-a-full-node"),
    ("streams-are-whole", Rule::StreamsNeedCredit, "on-demand-stream-meets-a-leave"),
    ("streams-end", Rule::StreamsEndWithRun, "on-demand-stream-meets-a-leave"),
    ("kinds-do-not-mix", Rule::KindsDoNotMix, "on-demand-children-come-and-go"),
    ("deletes-are-final", Rule::DeletesEndLaterRuns, "on-demand-call-during-a-delete"),
];

const OPERATORS: &[Mutant] = &[
    ("plans-come-true", Rule::DrainedNodesAreNotAwaited, "operator-drains-a-node"),
    ("explanations-are-true", Rule::DrainedNodesAreNotAwaited, "operator-drains-a-node"),
    ("restarts-run-again", Rule::RestartNeedsOwner, "operator-drains-a-node"),
    ("suspended-stays-down", Rule::UpdatesKeepSuspensions, "operators-suspend-and-move"),
    ("suspensions-end", Rule::ResumesEndSuspensions, "operators-suspend-and-move"),
    ("suspended-states-are-kept", Rule::SuspendedStatesAreCopied, "operators-suspend-and-move"),
    ("moves-are-followed", Rule::PreferencesAreCompared, "operators-suspend-and-move"),
    ("balanced-children-rest", Rule::MovedChildrenRest, "loads-change-and-are-balanced"),
    ("moves-must-show", Rule::MovesMustShow, "loads-vanish-on-one-node"),
    ("loads-are-balanced", Rule::PreferencesAreFollowed, "loads-change-and-are-balanced"),
];

const MESSAGES: &[Mutant] = &[
    ("money-is-conserved", Rule::OpenCommitsBlockSaves, "messages-and-alarms-of-one-account"),
    ("messages-count-once", Rule::LoadsVoidDeliveries, "message-is-kept-across-a-load"),
    ("nothing-is-early", Rule::OnlyDueAreFetched, "messages-and-alarms-of-one-account"),
    ("cancels-are-final", Rule::DeletesCancelAlarms, "alarms-are-cancelled"),
    ("messages-keep-order", Rule::RepeatedFetchesAreEqual, "message-fetch-is-repeated"),
    ("alarms-take-turns", Rule::FetchesLookAhead, "alarm-is-behind-a-backlog"),
    ("carried-are-new", Rule::CarriedFollowRequests, "message-is-carried-too-late"),
    ("one-attempt-is-uncounted", Rule::OlderMessagesAreCounted, "message-ends-its-run"),
    ("failures-count", Rule::CarriedFailuresCount, "message-is-carried-and-fails"),
    ("poison-is-isolated", Rule::InterruptedAreFetchedAlone, "message-ends-its-run"),
    ("wakes-are-kept", Rule::PollsOnlyPostpone, "messages-and-alarms-of-one-account"),
    ("messages-prevent-idle", Rule::MessagesPreventIdle, "messages-and-alarms-of-one-account"),
    ("knocks-are-bounded", Rule::WakeCallsAreBounded, "messages-to-many-children"),
    ("stops-count-no-attempt", Rule::StopsGiveBack, "messages-are-given-back-in-a-deploy"),
    ("kinds-wake-apart", Rule::WakeCallLimitIsPerKind, "messages-to-a-kind-that-cannot-start"),
    ("callers-go-first", Rule::CallersGoFirst, "messages-fill-the-limit-of-a-kind"),
    ("messages-arrive", Rule::PollsRescanFromStart, "message-is-retried-behind-the-cursor"),
    ("messages-arrive", Rule::UncalledRunsFetch, "message-to-a-child-that-starts-slowly"),
    ("rows-match-state", Rule::RowsAreFenced, "rows-are-written-from-both-sides"),
    ("reads-match-state", Rule::ReadsAreFenced, "rows-are-written-from-both-sides"),
    ("rows-match-state", Rule::DeletesDropTables, "rows-are-deleted-and-restored"),
    ("reads-match-state", Rule::ReadsNoticeRestores, "rows-are-deleted-and-restored"),
    ("messages-count-once", Rule::KeysStopRepeats, "outside-messages-are-sent-twice"),
    ("messages-count-once", Rule::LateSendsAreRefused, "outside-messages-are-sent-twice"),
    ("messages-arrive", Rule::PollsReportOutsideMessages, "outside-messages-are-sent-twice"),
    ("messages-count-once", Rule::KeysOutlastCopies, "outside-copy-waits-through-a-rollback"),
    ("kinds-move-apart", Rule::KindsAreMovedApart, "outside-backlog-of-one-kind"),
    ("messages-count-once", Rule::DeletesSpareRetries, "outside-copies-follow-a-delete-of-keys"),
];

fn is_detected(&(invariant, rule, name): &Mutant) -> bool {
    let mut mutant = scenario(name);
    mutant.cluster.without.push(format!("{rule:?}"));
    let first = mutant.seed;
    // Healing takes most of the time, and few violations need it.
    (first..first + SEEDS).flat_map(|seed| [(seed, false), (seed, true)]).any(|(seed, heal)| {
        mutant.seed = seed;
        mutant.end.heal = heal;
        mutant.run().violations.iter().any(|violation| violation.invariant == invariant)
    })
}

#[track_caller]
fn assert_detected(mutants: &[Mutant]) {
    let missed: Vec<_> = mutants.iter().filter(|mutant| !is_detected(mutant)).collect();
    assert!(missed.is_empty(), "these invariants hold without their rule: {missed:?}");
}

#[test]
fn the_invariants_of_nodes_and_children_detect_their_mutants() {
    assert_detected(CLUSTER);
}

#[test]
fn the_invariants_of_commands_detect_their_mutants() {
    assert_detected(COMMANDS);
}

#[test]
fn the_invariants_of_calls_detect_their_mutants() {
    assert_detected(CALLS);
}

#[test]
fn the_invariants_of_the_store_detect_their_mutants() {
    assert_detected(STORE);
}

#[test]
fn the_invariants_of_on_demand_children_detect_their_mutants() {
    assert_detected(ON_DEMAND);
}

#[test]
fn the_invariants_of_operators_detect_their_mutants() {
    assert_detected(OPERATORS);
}

#[test]
fn the_invariants_of_messages_detect_their_mutants() {
    assert_detected(MESSAGES);
}
