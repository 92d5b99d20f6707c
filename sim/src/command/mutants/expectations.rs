//! The rules that random runs are not expected to detect, and those that they detect quickly.

use haulout::proto::Rule;

/// Rules whose absence violates no promise, with the reason.
pub(super) const HARMLESS: &[(Rule, &str)] = &[
    (Rule::EndsAreAsked, "a watcher learns that a child is gone but not how it ended, as when its last node is lost"),
    (
        Rule::NewLifeEndsOutcome,
        "a watcher receives the outcome and epoch of an earlier version, as it could from a cut-off member",
    ),
    (
        Rule::LatenessDelaysExcuses,
        "a child briefly runs twice on nodes that are slower than confirm_timeout, which is a fault",
    ),
    (Rule::CallsAwaitLaterRun, "a call is answered by a run that is about to yield, as in any partition"),
    (
        Rule::PauseHoldsRequests,
        "after a pause, a run that is about to yield answers callers that have not declared its node down",
    ),
    (Rule::StaleRunsRemoveNothing, "after a pause, a child that is in use restarts once, as it may after any fault"),
    (Rule::BacklogHoldsRequests, "replies pile up in memory"),
    (Rule::LeaveDrainsCalls, "calls in flight end as in doubt, which is true"),
    (Rule::LeaveAwaitsWelcomedCallers, "as without LeaveDrainsCalls"),
    (Rule::HandshakesKeepTheirKeys, "as without LeaveDrainsCalls"),
    (Rule::MovesAwaitReplies, "as without LeaveDrainsCalls"),
    (Rule::LargeWinnersAreSent, "the child starts 0.4 s later"),
    (Rule::CallersCheckTheirVersion, "a call waits for the next exchange, and may fail as undelivered"),
    (Rule::BusyAreAskedOnce, "a batch of starts takes longer under CPU contention"),
    (Rule::LateAnswersTeach, "a batch of starts takes longer under CPU contention"),
    (Rule::LatenessThinsAsks, "a batch of moves takes longer under CPU contention"),
    (Rule::ParcelsAreRepeated, "children of a set whose records were lost start after the next exchange"),
    (Rule::SequelsOnlyToReaders, "a 0.1.0 node rejects deltas, which is equivalent to losing them"),
    (Rule::StopOnlyWhenAsked, "a child that moves stops before its successor may start, so it is down for longer"),
    (Rule::ClaimsAreHints, "a lost release blocks the start until the next exchange, so the child is down for longer"),
    (
        Rule::ExchangeTable,
        "a member's own probes find a death that it missed, so members agree later, but within the healing bound",
    ),
    (
        Rule::ReplacedIsNotGone,
        "either of two starts of one id may win; both are lost only if the winner's node dies at that moment",
    ),
    (
        Rule::BuddyMessages,
        "a live suspect that is not notified may be declared down under loss; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::ReplayWindow,
        "every rule tolerates any replay at any time; dropping replays only saves work and reveals less",
    ),
    (
        Rule::LivesProveThemselves,
        "an old instance that is mistaken for a member is declared down a few seconds later, and nothing runs on it",
    ),
    (
        Rule::DeafAccusesNobody,
        "a node that receives nothing makes healthy members renew their identity; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::SilenceIsConfirmed,
        "a node that receives nothing declares healthy members down sooner; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::PauseRenewsSuspicions,
        "a node that was cut off and then paused declares its only peer down too soon; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::PauseAsks,
        "a node that was declared down while paused learns of it from its next peer, up to a few seconds later",
    ),
    (Rule::PauseRestartsDoubts, "as without PauseRenewsSuspicions, but a few probes later"),
    (
        Rule::PauseRestartsWait,
        "a new node that pauses before it finds a peer duplicates start-up children until it does, which the fault excuses",
    ),
    (
        Rule::PauseEndsLooks,
        "a member that was cut off from two others is declared crashed after its return; this needs a fault, and rejoining heals it",
    ),
    (
        Rule::DatagramsBeforeJoin,
        "every start round waits for an unreachable new node until it is declared down, so children start late",
    ),
    (Rule::DiallersAreHeard, "as without DatagramsBeforeJoin; a node that visits its seeds first does not need it"),
    (Rule::FewAreTried, "a host that can start no child briefly interrupts more of them when it joins"),
    (
        Rule::TroubleStays,
        "a child that can't start anywhere is tried on one node after another, and is down either way",
    ),
    (
        Rule::AbsencesAreTold,
        "of two nodes that are restarted at once, the first to return may start a child of the other, which costs one more move",
    ),
    (Rule::RetriesYield, "a new child waits longer for a start slot"),
    (Rule::SuccessorsAreOfAnotherVersion, "children move more often in a rollback"),
    (Rule::OneLateMemberIsNoOverload, "a second pause is detected later, but within the healing bound"),
    (Rule::HeartbeatsAreExpectedSoon, "as without OneLateMemberIsNoOverload"),
    (Rule::RestartsRaiseNoAlarm, "a new process logs a false warning"),
    (Rule::StopsArePaced, "children that move are down for longer"),
    (Rule::AsksArePaced, "more start permission requests are sent"),
    (Rule::StateSenderIsAwaited, "a state is lost to a pause, which is a fault"),
    (Rule::StateTimeoutNeedsAsks, "a state is lost to a pause, which is a fault"),
    (Rule::SavingStopsArePaced, "children that save when they stop are down for longer"),
    (Rule::MembersAreAwaited, "the first nodes run everything until the others join, and nothing runs twice"),
    (
        Rule::MostLiveToReplace,
        "a few nodes with a broken network declare more of the others crashed, ahead of SWIM; this needs a fault, and rejoining heals it",
    ),
];

/// Pairs of redundant rules, with the reason. Either one upholds the invariant alone, but disabling both must be detected.
pub(super) const TOGETHER: &[(Rule, Rule, &str)] = &[
    (
        Rule::FreeExpires,
        Rule::PauseVoidsRounds,
        "a paused node discards its permissions, and a run on a cut-off node is a duplicate that the partition excuses",
    ),
    (Rule::PauseVoidsRounds, Rule::FreeExpires, "permissions expire before any node may take over"),
    (
        Rule::RejoinVoidsRounds,
        Rule::FreeExpires,
        "a node that was declared down was silent for longer than its permissions last",
    ),
    (Rule::Challenge, Rule::YieldToLaterRun, "the earlier of two runs yields as soon as its node learns of the other"),
    (Rule::YieldToLaterRun, Rule::Challenge, "the owner asks any other node that runs its child to stop it"),
];

/// Rules that few random runs depend on, each with a scenario that does. The scenario is tried if no seed detects the mutant.
pub(super) const RARE: &[(Rule, &str)] = &[
    (Rule::KnownSeedsAreVisited, include_str!("../../../regressions/name-service-falls-silent.toml")),
    (Rule::UnmergedAsksCount, include_str!("../../../regressions/on-demand-joiner-misses-a-start.toml")),
    (Rule::WhoSpeaksIsProbed, include_str!("../../../regressions/heard-at-the-end-of-a-crash-check.toml")),
    (Rule::IndirectRemovalsCount, include_str!("../../../regressions/start-after-indirect-removal.toml")),
    (Rule::WinnerCountsOn, include_str!("../../../regressions/concurrent-starts-with-one-birth.toml")),
    (
        Rule::AnswersAwaitRunNumbers,
        include_str!("../../../regressions/concurrent-version-is-too-large-for-its-ask.toml"),
    ),
    (
        Rule::SavesOutlastLateRenewals,
        include_str!("../../../regressions/store-renewal-is-late-during-a-last-save.toml"),
    ),
    (Rule::RelistAfterSync, include_str!("../../../regressions/terminate-during-a-stalled-pull.toml")),
    (Rule::RefusalExpires, include_str!("../../../regressions/stale-refusal.toml")),
    (Rule::CalledChildrenStart, include_str!("../../../regressions/init-calls-a-sibling.toml")),
    (Rule::LeaseCountsFromSending, include_str!("../../../regressions/store-answers-late-before-a-pause.toml")),
    (Rule::LeaseHasMargin, include_str!("../../../regressions/store-clocks-drift-apart.toml")),
    (Rule::ExpiryCountsFromArrival, include_str!("../../../regressions/store-request-late-before-a-pause.toml")),
    (Rule::ExpirySkipsPauses, include_str!("../../../regressions/store-clock-of-another-node-jumps.toml")),
    (Rule::RefusedChangesRemoveNothing, include_str!("../../../regressions/store-updates-overtake-each-other.toml")),
    (Rule::WrittenVersionsAreJournaled, include_str!("../../../regressions/store-terminate-overtakes-an-update.toml")),
    (Rule::RenewalsAreOrdered, include_str!("../../../regressions/store-renewal-is-replayed.toml")),
    (Rule::ReleaseAwaitsCommit, include_str!("../../../regressions/store-job-ends-while-writes-fail.toml")),
    (Rule::LoadRespectsLock, include_str!("../../../regressions/store-ordinary-version-loads.toml")),
    (Rule::OwnersNeedLease, include_str!("../../../regressions/store-owner-without-a-lease.toml")),
    (Rule::OneStorePerScope, include_str!("../../../regressions/store-of-another-cluster.toml")),
    (Rule::DurableAwaitsBackfill, include_str!("../../../regressions/store-is-added-before-a-full-stop.toml")),
    (Rule::LastNodeRepairsStore, include_str!("../../../regressions/store-is-added-during-a-full-stop.toml")),
    (Rule::SupersededJobsComplete, include_str!("../../../regressions/store-job-ends-as-it-is-superseded.toml")),
    (Rule::RefusalOutlastsResets, include_str!("../../../regressions/resets-hide-a-refusal.toml")),
    (Rule::AcceptingSeedsAreAwaited, include_str!("../../../regressions/resets-split-a-cold-start.toml")),
    (Rule::PausedChildrenAreNotStuck, include_str!("../../../regressions/pause-during-a-leave.toml")),
    (Rule::FailedChildrenTakeNoRoom, include_str!("../../../regressions/on-demand-failing-child-fills-a-node.toml")),
    (Rule::AwaitedStartsExceedLimit, include_str!("../../../regressions/on-demand-caller-fills-a-node.toml")),
    (Rule::LastRunLeaves, include_str!("../../../regressions/state-outdated-by-an-old-node.toml")),
    (Rule::DownEndsCalls, include_str!("../../../regressions/reply-from-a-member-that-is-down.toml")),
    (Rule::DependenciesGoFirst, include_str!("../../../regressions/init-calls-fill-the-reserve.toml")),
    (Rule::UnusableSeedsAreAwaited, include_str!("../../../regressions/seeds-of-the-other-ip-version.toml")),
    (Rule::StateIsChunked, include_str!("../../../regressions/state-larger-than-a-message.toml")),
    (Rule::ProgressResetsStateTimeout, include_str!("../../../regressions/state-slower-than-its-timeout.toml")),
    (Rule::StateHasWindow, include_str!("../../../regressions/state-fills-a-link.toml")),
    (Rule::StateIsAnnounced, include_str!("../../../regressions/state-outlasts-a-leave.toml")),
    (Rule::StateIsOfferedAgain, include_str!("../../../regressions/state-after-a-cancelled-move.toml")),
    (Rule::UnreadableStateIsDropped, include_str!("../../../regressions/state-does-not-decode.toml")),
    (Rule::StateFollowsRecord, include_str!("../../../regressions/state-through-a-rollback.toml")),
    (Rule::SurvivorHasNewestState, include_str!("../../../regressions/state-of-a-run-that-outlives-a-duplicate.toml")),
    (Rule::LeaveSkipsLeftoverStates, include_str!("../../../regressions/state-left-over-from-a-duplicate.toml")),
    (Rule::DeletesEndLaterRuns, include_str!("../../../regressions/on-demand-call-during-a-delete.toml")),
    (Rule::RepeatedFetchesAreEqual, include_str!("../../../regressions/message-fetch-is-repeated.toml")),
    (
        Rule::OvertakenRestartsAsk,
        include_str!("../../../regressions/restart-waits-while-the-child-runs-elsewhere.toml"),
    ),
    (Rule::RoomIsNotInherited, include_str!("../../../regressions/on-demand-takeover-finds-a-new-child.toml")),
    (Rule::UncalledRunsFetch, include_str!("../../../regressions/message-to-a-child-that-starts-slowly.toml")),
    (Rule::RunsAreVerified, include_str!("../../../regressions/store-loses-commits-between-two-renewals.toml")),
    (Rule::LoadsAwaitVerification, include_str!("../../../regressions/store-loses-commits-in-a-long-failover.toml")),
    (Rule::CommitsNoticeRestores, include_str!("../../../regressions/message-is-lost-in-a-restore.toml")),
    (Rule::AcksNeedTheirMessage, include_str!("../../../regressions/message-is-deleted-while-it-is-handled.toml")),
    (Rule::InterruptedAreFetchedAlone, include_str!("../../../regressions/message-ends-its-run.toml")),
    (Rule::KnocksAreBounded, include_str!("../../../regressions/messages-to-many-children.toml")),
    (Rule::StopsGiveBack, include_str!("../../../regressions/messages-are-given-back-in-a-deploy.toml")),
    (Rule::KindsKnockApart, include_str!("../../../regressions/messages-to-a-kind-that-cannot-start.toml")),
    (Rule::CallersGoFirst, include_str!("../../../regressions/messages-fill-the-limit-of-a-kind.toml")),
    (Rule::ClaimsSweep, include_str!("../../../regressions/message-is-retried-behind-the-cursor.toml")),
    (Rule::KnocksNeedCapability, include_str!("../../../regressions/message-waits-for-an-upgrade.toml")),
    (Rule::CancelsReachFetched, include_str!("../../../regressions/alarms-are-cancelled.toml")),
    (Rule::DeletesCancelAlarms, include_str!("../../../regressions/alarms-are-cancelled.toml")),
    (Rule::LoadsVoidDeliveries, include_str!("../../../regressions/message-is-kept-across-a-load.toml")),
    (Rule::ReadsAreFenced, include_str!("../../../regressions/rows-are-written-from-both-sides.toml")),
    (Rule::ReadsNoticeRestores, include_str!("../../../regressions/rows-are-deleted-and-restored.toml")),
    (Rule::KeysOutlastCopies, include_str!("../../../regressions/outside-copy-waits-through-a-rollback.toml")),
    (Rule::KindsAreMovedApart, include_str!("../../../regressions/outside-backlog-of-one-kind.toml")),
    (Rule::FetchesLookAhead, include_str!("../../../regressions/alarm-is-behind-a-backlog.toml")),
    (Rule::CarriedAreNextInLine, include_str!("../../../regressions/message-is-carried-past-another.toml")),
    (Rule::CarriedNeedToken, include_str!("../../../regressions/message-is-carried-to-the-next-run.toml")),
    (Rule::CarriedFollowRequests, include_str!("../../../regressions/message-is-carried-too-late.toml")),
    (Rule::CarriedFailuresCount, include_str!("../../../regressions/message-is-carried-and-fails.toml")),
    (Rule::GracesAreLimited, include_str!("../../../regressions/on-demand-jobs-meet-a-join-and-a-leave.toml")),
    (Rule::UnwantedGracesEnd, include_str!("../../../regressions/on-demand-job-stays-when-its-new-owner-leaves.toml")),
    (Rule::LeavesHoldWork, include_str!("../../../regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml")),
    (Rule::LeavingNodesLinger, include_str!("../../../regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml")),
    (Rule::AwaitedWorkBegins, include_str!("../../../regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml")),
    (Rule::LingeringEnds, include_str!("../../../regressions/on-demand-jobs-meet-the-leave-of-all-nodes.toml")),
    (Rule::LeavesShareDeadline, include_str!("../../../regressions/on-demand-jobs-outlast-two-stages.toml")),
    (Rule::WorkOutlastsOutages, include_str!("../../../regressions/on-demand-job-outlasts-an-outage.toml")),
    (Rule::CutOffWorkEnds, include_str!("../../../regressions/on-demand-job-is-cut-off-from-the-store.toml")),
    (Rule::IdleActorsStayDormant, include_str!("../../../regressions/actors-meet-a-crash.toml")),
    (Rule::DormantActorsExpire, include_str!("../../../regressions/actors-meet-a-crash.toml")),
    (Rule::CallsWakeDormantActors, include_str!("../../../regressions/actors-meet-a-leave.toml")),
    (Rule::RunnersPassActorsOn, include_str!("../../../regressions/actors-meet-a-leave.toml")),
    (Rule::UnusedActorsDoNotMove, include_str!("../../../regressions/actors-meet-a-leave.toml")),
    (Rule::EndedActorsAreOffered, include_str!("../../../regressions/actor-with-work-loses-its-new-owner.toml")),
];

/// Rules whose absence is detected within a few seeds.
pub(super) const QUICK: &[Rule] = &[
    Rule::Ask,
    Rule::AskAll,
    Rule::FreeOnlyWhenStopped,
    Rule::OnlyAnswersCount,
    Rule::CompletedIsDone,
    Rule::DownVoidsClaims,
    Rule::RestartRaisesEpoch,
    Rule::UpdateEndsRun,
    Rule::HigherBirthWins,
    Rule::TiesByDot,
    Rule::RemovedStaysRemoved,
    Rule::ExchangeRemoves,
    Rule::SeenAsRanges,
    Rule::CrashIsSilent,
    Rule::CrashIsRefused,
    Rule::CrashHasTwoWitnesses,
    Rule::ScopesAreNamed,
    Rule::RepliesAwaitCommit,
    Rule::CommandsReadFirst,
    Rule::LockIsExclusive,
    Rule::SavesAreFenced,
    Rule::MovesAwaitStore,
    Rule::EndedChildIsStartedAgain,
    Rule::OnDemandIsLimited,
    Rule::LostStreamsFail,
    Rule::DrainedNodesAreNotAwaited,
    Rule::MessagesAreFenced,
    Rule::RepeatsChangeNoMessages,
    Rule::HeldAreNotFetched,
    Rule::OpenCommitsBlockSaves,
    Rule::FirstAttemptsKeepTheirPlace,
    Rule::OnlyDueAreFetched,
    Rule::SendsLowerWakes,
    Rule::ClaimsOnlyPostpone,
    Rule::WakesCoverFetched,
    Rule::MessagesPreventIdle,
    Rule::RowsAreFenced,
    Rule::DeletesDropTables,
    Rule::KeysStopRepeats,
    Rule::LateSendsAreRefused,
    Rule::ClaimsReportOutside,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_rule_is_listed_twice() {
        let alone = HARMLESS.iter().chain(RARE).map(|(rule, _)| rule).chain(QUICK);
        let listed: Vec<&Rule> = alone.chain(TOGETHER.iter().map(|(rule, ..)| rule)).collect();
        for (index, rule) in listed.iter().enumerate() {
            assert!(!listed[..index].contains(rule), "{rule:?}");
        }
    }
}
