//! Protocol rules that a test can disable, to show that the checks detect their absence (mutation testing).
//!
//! Each rule is either a row in the protocol documentation or a guard against a likely bug. The tests run a counterexample for it, and the
//! simulator must also find one from random seeds. Without the `simulation` feature no rule can be disabled: [`Rules::lacks`] is constantly
//! `false`, and the code that depends on it is compiled out.

use crate::proto::simulation::named::named;

named! {
/// A protocol rule that can be disabled. The groups are the sections of `docs/internals/`.
pub enum Rule {
    // Replicated state

    /// The logical clock of a write is higher than any that its writer has seen.
    BirthAboveTop,
    /// Versions are ordered by a logical clock, not by wall-clock time.
    BirthIsNoClock,
    /// A record names the record that it replaced.
    OverReplaced,
    /// Seen dots are stored as ranges, not as a maximum.
    SeenAsRanges,
    /// A record that was seen and is no longer held counts as removed, and is never accepted again.
    RemovedStaysRemoved,
    /// A removal is remembered even if its record never arrived.
    RememberUnheld,
    /// Of two concurrent writes, the one with the higher logical clock wins.
    HigherBirthWins,
    /// Of two concurrent starts with the same logical clock, the winner continues the run numbers of the loser.
    WinnerCountsOn,
    /// Of two concurrent writes with the same logical clock, the one with the higher dot wins.
    TiesByDot,
    /// Seen dots are not forgotten when their writer dies.
    NeverPrune,
    /// The peer's seen dots are adopted only when the pull is complete.
    AdoptAtEnd,
    /// During a pull, direct records that the peer has seen are ignored.
    IgnoreWhilePulling,
    /// During a pull, direct records are also ignored while it is unclear whether the peer has seen them.
    IgnoreUnclear,
    /// Changes made since a pull began are compared again after the peer has taken its snapshot.
    CompareAgain,
    /// An exchange removes the records that the peer has seen and no longer holds.
    ExchangeRemoves,
    /// A node that learns that its version of a child was replaced keeps it until the new version arrives.
    ReplacedIsNotGone,
    /// A packet names the scope whenever its messages switch to another one.
    ScopesAreNamed,

    // Start-up children

    /// Start-up children follow the members' lists.
    ListsAreFollowed,
    /// A start-up child that was removed and is listed again gets a new version.
    ListedAgainIsNew,
    /// A start-up child that a user has terminated leaves a placeholder.
    EndedHoldsItsPlace,
    /// A start-up child that disappears is started again only after the node has compared its state with another member's.
    RelistAfterSync,
    /// A node writes the placeholder of a start-up child that it lists and knows to have ended, if the child has no record.
    LostPlaceholdersReturn,
    /// A node that leaves the placeholder of a start-up child to its open pull still remembers that the child has ended.
    IgnoredPlaceholdersCount,
    /// A start-up child that is listed again numbers its runs above all that its entry has had.
    StartupRunsUseUpSerials,
    /// A node that has seen the last 0.1.0 member go before it settled writes the placeholders of terminated start-up children then.
    NewcomersWritePlaceholders,
    /// A node that leaves first writes the placeholders that it has scheduled.
    LeavesWritePlaceholders,
    /// A start-up child has the same dot on every node.
    StartupIsOneLife,

    // Sets

    /// A revision of a set is applied only when no node is still applying a lower one.
    AppliedInTurn,
    /// The starts of an unacknowledged batch are sent again one by one.
    ParcelsAreRepeated,
    /// Deltas are sent only to members that have announced that they read them.
    DeltasOnlyToReaders = SequelsOnlyToReaders,

    // Claims and member records

    /// The claims of a member are void once it is down.
    DownVoidsClaims,
    /// Only claims of active members are accepted.
    ClaimsOfActiveOnly,
    /// The highest run of a version is remembered after its claim is gone, so that epochs rise after a failover.
    RunOutlivesClaim,

    // Settling

    /// If other members have settled, a node settles only after it has pulled the state of one.
    SettleByExchange,

    // Joining the cluster

    /// A node that its seeds refuse, or whose datagrams do not get through, does not form its own cluster.
    ShutOutWaits,
    /// A node does not form its own cluster right after a connection has broken to a seed that refuses it.
    RefusalOutlastsResets,
    /// A node that has members does not start a cluster with them right after a seed that is not among them has accepted it.
    AcceptingSeedsAreAwaited,
    /// With a store, a node stops waiting for a seed that has accepted it when that seed has left, has crashed or was replaced.
    GoneSeedsAreNotAwaited,
    /// A node joins a seed only after datagrams have passed in both directions.
    DatagramsBeforeJoin,
    /// A node that dials to join is admitted only if datagrams reach it.
    DiallersAreHeard,
    /// If its seeds do not call back, a node joins only after it has received an unsolicited datagram from another member.
    GreetedBeforeJoin,
    /// While DNS does not answer, seeds are contacted at their last resolved addresses.
    KnownSeedsAreVisited,
    /// A node that can use no address of the other nodes that its seeds name runs nothing.
    UnusableSeedsAreAwaited,
    /// The first child is not placed until `members_min` members are present.
    MembersAreAwaited,

    // Exchanges

    /// An exchange carries the member table.
    ExchangeTable,

    // Start permission

    /// The owner asks for permission before it starts a child.
    Ask,
    /// The owner asks every active member, not only those that could own the child.
    AskAll,
    /// Only an answer counts. Having sent the request does not, because it may be lost.
    OnlyAnswersCount,
    /// A node that runs the child answers Free only after the child has stopped.
    FreeOnlyWhenStopped,
    /// A node stops a child only when the owner asks, not when it sees that it is no longer the owner.
    StopOnlyWhenAsked,
    /// Answers summarise the sender's members, and a Free counts only once the asker knows them.
    AnswersCarryMembers,
    /// Answers report whether a version was removed, and its highest run.
    AnswersCarryLife,
    /// An answer counts only in the start round that it belongs to.
    AnswersBoundToRound,
    /// A member that goes down without having answered Free voids the start round.
    DownVoidsRound,
    /// A start permission expires.
    FreeExpires,
    /// A pause of the process voids every start round.
    PauseVoidsRounds,
    /// A node that was declared down voids every start round. Its permissions have expired by then in every profile, so this is a second
    /// line of defence.
    RejoinVoidsRounds,
    /// Unanswered Asks are repeated.
    RetryAsks,
    /// A node permits no start of a version that it has not merged, if the one that it holds has the same logical clock and more runs.
    AnswersAwaitRunNumbers,
    /// Asks are not relayed to a member that is answering other requests.
    BusyAreAskedOnce,
    /// Expired start permissions still update the round-trip estimate, and so the retry interval.
    LateAnswersTeach,
    /// An answer that takes longer than `confirm_timeout` does not end the silence of its member.
    LateAnswersEndNoSilence,
    /// Under overload, starts and commands wait longer for members that have not answered.
    LatenessDelaysExcuses,
    /// A child that a call waits for starts from a reserve beyond `starting_max`.
    CalledChildrenStart,
    /// A child that an `init` waits for may use more of that reserve than its caller.
    DependenciesGoFirst,
    /// Starts after a backoff leave most start slots to first attempts.
    RetriesYield,
    /// Under overload, fewer start rounds run at once, and they retry less often the more there are.
    LatenessThinsAsks,
    /// A gossiped claim never blocks a start.
    ClaimsAreHints,
    /// An owner that runs a child asks other members that claim it to stop.
    Challenge,
    /// A run yields to a later run that is known to be running.
    YieldToLaterRun,
    /// A late claim does not count as a duplicate if its run had ended when its member permitted the start.
    EndedRunsAreNoDuplicates,
    /// A running Temporary child is not stopped just because another node wants to run it.
    TemporaryStays,
    /// A child that is configured to stay is not moved while its node can run it.
    StayingStays,
    /// A child may be prepared on its new node before the old one is asked to stop.
    InitFirst,
    /// A child that has completed is never started again.
    CompletedIsDone,
    /// A run ends when its spec is replaced.
    UpdateEndsRun,
    /// A local restart raises the epoch.
    RestartRaisesEpoch,
    /// A child that fails too often backs off.
    IntensityIsLimited,
    /// A node leaves only after all its children have stopped.
    LeaveWaitsForChildren,
    /// A pause of the process does not count towards the time after which a leave reports a child as stuck.
    PausedChildrenAreNotStuck,

    // Unreadable arguments

    /// A node asks to take over a child only if it can decode the child's arguments.
    ReadBeforeAsked,

    // State transfer

    /// A node that holds handed-over state permits the next start only after the state has arrived there.
    StateGoesFirst,
    /// The state of a failed start is sent again, even to a node that has a copy from before that start.
    StateIsOfferedAgain,
    /// Time in which the next owner does not ask for a child counts only in part towards the timeout for its state.
    StateTimeoutNeedsAsks,
    /// Handed-over state goes to the next run, and to no later one.
    LastRunLeaves,
    /// A state survives when its child gets a new record that continues the old one.
    StateFollowsRecord,
    /// A node drops a state that it has received if the child's owner has another run with the same epoch.
    ReceivedTiesAreDropped,
    /// The state of a run that has outlived a duplicate with a higher epoch counts as the newest.
    SurvivorHasNewestState,
    /// A leaving node neither sends nor waits for the state of a child that runs on another member.
    LeaveSkipsLeftoverStates,
    /// A state that a failed start could not decode is dropped.
    UnreadableStateIsDropped,
    /// A node announces the capabilities that were added after 0.1.1, and transfers state in chunks.
    StateIsChunked,
    /// At most one window of state is unacknowledged on the way to a member.
    StateHasWindow,
    /// The timeout of a state transfer counts only time without progress.
    ProgressResetsStateTimeout,
    /// Children are stopped for a move only as fast as their states can be sent.
    StopsArePaced,
    /// A member that sends states is asked for only a few running children at a time.
    AsksArePaced,
    /// A leaving node stays until the next runs have the states that it holds.
    LeaveWaitsForStates,
    /// The next owner is notified of a state before it is sent, so that it can report a loss.
    StateIsAnnounced,
    /// A start waits for a silent member that has begun to send the child's state.
    StateSenderIsAwaited,

    // Leave stages

    /// A leaving node drains its children stage by stage.
    LeaveInStages,

    // Waiting for a node

    /// A child that is configured to wait for its node does not start elsewhere meanwhile.
    NodesAreAwaited,
    /// A joining node learns which nodes are absent.
    AbsencesAreTold,
    /// A child waits for the node of its last run, also on a member that has seen only an earlier one.
    LastRunIsAwaited,

    // Failed starts

    /// A child that fails to start on one node moves to another.
    FailingIsDeclined,
    /// A node on which no child of a kind has started yet takes over only a few that run elsewhere.
    FewAreTried,
    /// A child that has failed on two nodes stays on the second.
    TroubleStays,
    /// If all nodes have declined a child, those on which it failed to start withdraw their refusal.
    LastTakesBack,
    /// A child whose runs keep failing after their start moves too, if its kind works on another node.
    FailingRunsMove,
    /// A node withdraws its decline of a child that has also failed on the next one.
    FaultyChildrenReturn,
    /// A node that has passed children on takes one back from time to time, to find out whether it has recovered.
    HostsTestThemselves,
    /// A blamed node that has no other child for a test takes one that has failed on two nodes, and is up again.
    OnceFaultyChildrenAreTests,
    /// A group is spread regardless of declines, so that a decline moves only its own child.
    DeclinesMoveNoSibling,

    // Crashes and downs

    /// Children that were running when two processes ended are tried apart, and the one that is left waits between its trials.
    KillersAreQuarantined,
    /// A start that was only asked for counts as a run on the process that ends.
    AsksAreEvidence,
    /// That includes the asks before a member closed its watch connection, however late it is declared down.
    AsksCountFromHangUp,
    /// The member that tries a suspect sends the suspicion to all others.
    TrialsAreAnnounced,
    /// A joining node counts a trial from the time that it was told, although it does not know the trying member yet.
    NewcomersKeepTrials,
    /// A suspect that is stopped just before the end of its trial has passed it, because another member may have ended the trial already.
    TrialsEndTogether,
    /// A quarantined child that is stopped during its trial begins a new one with its next run.
    StoppedTrialsBeginAgain,
    /// A node accepts the report of a suspect that has no run, however long ago its trial began.
    StoppedSuspectsAreMerged,
    /// A node answers the report of a suspect with its own suspicion, if that ranks higher.
    OutrankedReportsAreAnswered,
    /// If a suspect has runs on several members, each of them is sent the suspicion.
    DuplicatesLearnOfSuspicions,
    /// The end of a drained node that has no run does not count as a down.
    DrainedNodesDoNotFlap,
    /// A node that has been steady for some seconds does not become a reserve when it learns of earlier downs.
    LateDownsMakeNoReserve,
    /// On the only live member, suspects wait for a second one.
    LoneSurvivorsWait,
    /// Unless it is quarantined, a suspect waits for that second member only for as long as a killed process takes to come back.
    LoneWaitsAreShort,
    /// Until a deploy is ruled out, suspects start together and at once on a process that has started since their first crash.
    DeploysHoldNoSuspect,
    /// A crash that no suspect explains takes back one conviction of each quarantined child, and postpones the first of any other.
    OtherCrashesAcquit,
    /// Members send their evidence to those that join or ask.
    EvidenceIsPassedOn,
    /// A name that has gone down three times is a reserve until it has been steady for a while.
    FlappingNodesAreReserves,
    /// It takes its share again as soon as a member that is no reserve goes down without leaving.
    CrashesEndReserves,
    /// A down that half of the members share does not count against them.
    SharedDownsDoNotCount,

    // Commands

    /// A command that removes or replaces a child is answered only when every settled member knows of it.
    CallsKeepOrder,
    /// If too few members have settled for `replicated`, those that are joining count too, because they may have the old record.
    JoinersHoldCopies,
    /// A start that follows a removal is safe from that terminate, even if the node learnt of it from an answer or a pull.
    IndirectRemovalsCount,
    /// A terminate also removes a version that a concurrent update or start has created.
    TerminateFollows,

    // Groups

    /// The children of a group are spread evenly.
    GroupsAreSpread,

    // Places

    /// A node of a new version takes the place of a leaving node.
    PlacesAreTaken,
    /// A leaving node gives its place only to a node of another version, and not while it is waiting for a place itself.
    SuccessorsAreOfAnotherVersion,
    /// In a large cluster, a node that takes the place of a leaving node tells every member directly.
    PlacesAreAnnounced,

    // Plans and drains

    /// A plan does not move children that stay where they run.
    PlansKeepStayingChildren,
    /// A child that waits for its node does not wait for one that an operator has drained.
    DrainedNodesAreNotAwaited,
    /// A child is not restarted on request if no member could start it again.
    RestartNeedsOwner,

    // Suspensions, moves and balance

    /// A node announces that it knows suspensions and preferences. Without this it stands for 0.1.6.
    OverridesAreAnnounced,
    /// A suspended child is stopped, and is not started.
    SuspendedChildrenDoNotRun,
    /// A resume writes the child without its suspension.
    ResumesEndSuspensions,
    /// An update keeps the suspension of its child, and so does a change of the start-up lists.
    UpdatesKeepSuspensions,
    /// A suspend or resume is combined with a concurrent update, and a suspension is restored after the update of an older member.
    SuspensionsSurviveOtherWrites,
    /// The state of a suspended child is kept on two members that stay.
    SuspendedStatesAreCopied,
    /// A moved child is owned by the member that holds its preferred place.
    PreferencesAreFollowed,
    /// A preference ends with the record of its child.
    PreferencesEndWithTheirChild,
    /// Members compare their preferences, and a joining member gets them with its first pull.
    PreferencesAreCompared,
    /// The balancer moves no child that stays, is temporary, waits for its node or was placed by an operator.
    BoundChildrenAreNotBalanced,
    /// The balancer leaves a moved child alone for 10 minutes.
    MovedChildrenRest,
    /// The balancer gives no children to a node on which children fail.
    FailingNodesAttractNone,
    /// The balancer moves nothing while members change.
    BalanceWaitsForCalm,

    // Failure detection

    /// Under overload, a node extends its timeouts and probes less often.
    LatenessStretches,
    /// A member whose port refuses connections is declared crashed only if it also answers no probe.
    CrashIsSilent,
    /// A member that answers no probe is declared crashed only if its port also refuses connections.
    CrashIsRefused,
    /// A member is declared crashed only if a second member observes the same.
    CrashHasTwoWitnesses,
    /// A node whose witnesses are silent declares no crash. One witness may be missing, but only out of three.
    UnwellAccusesNobody,
    /// A member that any witness can still reach is not declared crashed.
    OneWhoReachesItSuffices,
    /// A crash check waits for a witness that is alive and has not reported yet.
    WitnessIsHeard,
    /// A member that probes this node for a crash counts as alive, even if its answers are lost.
    ProbersAreAlive = WhoLooksLives,
    /// A member that was heard from since the last probe of a crash check is probed again before it is declared crashed.
    WhoSpeaksIsProbed,
    /// A refused connection counts as a sign of a crash only for as long as the shortest suspicion.
    RefusalExpires,
    /// After dead witnesses were replaced, a crash is declared only while far more members are alive than dead.
    MostLiveToReplace,
    /// Late answers slow a node down only if they persist and come from more than one member.
    OneLateMemberIsNoOverload,
    /// A node probes a member that announces far fewer heartbeats than the node itself sends.
    HeartbeatsAreExpectedSoon,
    /// A silent member is declared down before its suspicion expires only if other members can't reach it either.
    SilenceIsConfirmed,
    /// A node that hears no member accuses none, as long as the fault may be its own.
    DeafAccusesNobody,
    /// A death report is accepted only if the member does not answer this node either.
    ObituariesAreChecked,

    // After a pause of the process

    /// After a pause of the process, a member that SWIM suspects gets its full time to answer again.
    PauseRenewsSuspicions,
    /// Probes that went unanswered before a pause of the process do not count after it.
    PauseRestartsDoubts,
    /// A crash check that began before a pause of the process proves nothing after it.
    PauseEndsLooks,
    /// A pause of the process restarts the wait before a node settles alone.
    PauseRestartsWait,
    /// A node that was paused and declared down stops the children that others may have taken over, before it compares states.
    PauseEndsRuns,
    /// After a pause, a node asks several members at once whether it was declared down.
    PauseAsks,
    /// A pause of the process is also detected if it begins between an input and its outputs.
    PauseInTurnCounts,

    // Differences from foca

    /// A suspicion that was refuted in time has no effect.
    SuspectTimerFilter,
    /// Suspected members are notified.
    BuddyMessages,
    /// A node without other members keeps looking for some.
    KeepSeeking,
    /// A new identity that only overtakes an earlier process at this address is not reported as a rejoin.
    RestartsRaiseNoAlarm,

    // Wire format

    /// An encrypted packet is accepted only once.
    ReplayWindow,
    /// A sender that no member vouches for is trusted only after it has proven that it is alive.
    LivesProveThemselves,

    // Calls: requests

    /// A request that may have reached a run is not sent again.
    SentIsNotRepeated,
    /// After a request is returned, later ones are returned too, until the caller acknowledges that.
    ReturnsKeepOrder,
    /// A request that was withdrawn or has timed out is not delivered.
    WithdrawnIsNotTaken,
    /// No run replies after a later run of the same child has.
    OlderRunsAreSilent,
    /// Calls to a member that is declared down end at once, and no reply from it is accepted.
    DownEndsCalls,
    /// No call is routed to a run while a later one of the same child is known.
    CallsAwaitLaterRun,
    /// After a long pause, runs get no requests until a member has said whether the node was declared down.
    PauseHoldsRequests,
    /// Runs get no requests from a connection whose replies are backed up.
    BacklogHoldsRequests,
    /// A node that leaves waits for its calls in flight.
    LeaveDrainsCalls,
    /// A leaving node welcomes no more callers, and waits for the handshakes of those that it has welcomed.
    LeaveAwaitsWelcomedCallers,
    /// A caller that was welcomed may finish its handshake with a key that has been removed since. Its connection is drained at once.
    HandshakesKeepTheirKeys,
    /// Requests go to a child's next node only when the previous one has answered those in flight.
    MovesAwaitReplies,
    /// While requests keep expiring before a child that takes others, those that it could not answer in time are refused.
    OverloadIsShed,

    // Calls: children on demand

    /// A call whose on-demand child has ended before it took the request starts the child again.
    EndedChildIsStartedAgain,
    /// A member that was asked for a version that it has not merged permits no start against its own on-demand version, and writes none.
    /// A node that has just joined searches before it writes one.
    UnmergedAsksCount,
    /// A node that is asked for a version sends the one of its own that has replaced it, even if that is large.
    LargeWinnersAreSent,
    /// A node whose call has waited long sends its version of an on-demand child to the owner, which answers if it has been removed.
    CallersCheckTheirVersion,
    /// A run is not idle while a caller waits for a reply or a stream.
    OpenRepliesPreventIdle,
    /// An on-demand run is not idle before its first request, for a second.
    FirstRequestIsAwaited,
    /// A run is stopped as idle only after the store has answered.
    IdleStopsAwaitStore,
    /// A run that may have been replaced does not remove its child as idle.
    StaleRunsRemoveNothing,
    /// A run whose child may have been removed as idle is not told that it was terminated.
    IdleIsNoTerminate,
    /// A stopping run keeps waiting for its last save if its child may have been removed as idle.
    IdleEndsKeepLastSaves,
    /// A new on-demand child waits for room on its node.
    OnDemandIsLimited,
    /// When a waiting child gets room, the search for the next idle child is no longer delayed by earlier searches that found none.
    AdmissionsSeekRoom,
    /// A child that backs off does not count towards `on_demand_max`.
    FailedChildrenTakeNoRoom,
    /// A new child does not inherit the room that the takeover of an earlier one with its id was given.
    RoomIsNotInherited,
    /// A restart that has waited for room or for the store asks for permission if another node has run the child meanwhile.
    OvertakenRestartsAsk,
    /// A child that another child waits for may start beyond `on_demand_max`.
    AwaitedStartsExceedLimit,
    /// While first calls keep expiring on a node that starts other children, those that it could not start in time are refused.
    FirstCallsAreShed,

    // Calls: kinds

    /// An on-demand call reaches neither a child nor a saved state of another type.
    KindsDoNotMix,

    // Calls: streams

    /// A stream sends only while it has credit.
    StreamsNeedCredit,
    /// The streams of a run end with it, even if its tasks still hold them.
    StreamsEndWithRun,
    /// A stream whose connection ends fails.
    LostStreamsFail,

    // Calls: watches

    /// The watchers of a child are notified when other members' claims on it change.
    ClaimsWakeWatchers,
    /// In a large cluster, a node that waits for a child or watches it asks to be sent its claims directly.
    WaitersFollowClaims,
    /// Before a child is reported as gone to a watcher, the members are asked for its outcome.
    EndsAreAsked,
    /// The outcome of a child is forgotten when it is started again.
    NewLifeEndsOutcome,

    // The store: durable children

    /// The store remembers a removed version that it never held.
    StoreRemembersRemovals,
    /// The store remembers no removal of a change whose record another row keeps out.
    RefusedChangesRemoveNothing,
    /// A node tells the store of each version that it writes, even if another node has removed it by then.
    WrittenVersionsAreJournaled,
    /// A command reads its child from the store before it is decided.
    CommandsReadFirst,
    /// A command is answered, and a completion reported, only after the store has committed the change.
    RepliesAwaitCommit,
    /// A temporary child starts only after the store has recorded its node.
    TemporaryRunsAreRecorded,
    /// A temporary child that starts after its permission has expired still reports the members that were silent.
    RecordedStartsStayUnconfirmed,
    /// A node reads all children from the store before it settles alone.
    ColdStartLoads,
    /// One member compares its children with the store's when their checksums differ.
    StoreIsCompared,
    /// A node that may hold changes from a member without the store reports `Durable` only after the store has confirmed them.
    DurableAwaitsBackfill,
    /// A leaving node compares its children with the store's and repairs it, unless another member with the store stays.
    LastNodeRepairsStore,

    // The store: sessions and locks

    /// The store ignores a renewal whose number is not higher than the last one.
    RenewalsAreOrdered,
    /// The holder of a lease uses only nine tenths of it.
    LeaseHasMargin,
    /// A lease counts from when its renewal was sent, not from the answer.
    LeaseCountsFromSending,
    /// Another session expires after its own lease, not after the observer's.
    ExpiryUsesHoldersLease,
    /// Another session's lease counts from when its number arrived, not from the request.
    ExpiryCountsFromArrival,
    /// The store deletes an expired session only if it has not been renewed since.
    ExpiryIsConditional,
    /// A pause of the process does not count towards the expiry of other sessions, because it may be a jump of the clock.
    ExpirySkipsPauses,
    /// The store grants no lock that another session holds.
    LockIsExclusive,
    /// The store grants no lock for a version that has ended.
    GrantNeedsLiveVersion,
    /// A run is aborted when its lease ends, and stays so if a later renewal succeeds.
    LapsedGrantsAreVoid,
    /// A lock is released only after its run has ended.
    ReleaseAwaitsExit,
    /// A lock is released only after the completion of its child is committed.
    ReleaseAwaitsCommit,
    /// A member without a lease owns no exclusive children.
    OwnersNeedLease,
    /// A node that does not own a child stops waiting for its lock once another member runs it.
    OnlyOwnersAwaitHeldLocks,
    /// The answer to a renewal extends the lease even if the next renewal has been sent meanwhile.
    LateRenewalsCount,

    // The store: saved state

    /// While a session holds a child's lock, no other run can load its state.
    LoadRespectsLock,
    /// A save applies only with the current token.
    SavesAreFenced,
    /// A late save does not overwrite a later one of the same run.
    SavesAreOrdered,
    /// A job that has returned `Ok` before its stop signal is complete, even if its token was outdated.
    SupersededJobsComplete,
    /// A new token is higher than any that the asking node has seen.
    TokensHaveFloor,
    /// A delete ends the child once more after it has erased the state, which a new run may have loaded meanwhile.
    DeletesEndLaterRuns,
    /// When the database has restarted, failed over or been restored, a node compares the last commit of each run with the store.
    RunsAreVerified,
    /// The last commit of a run that the store has failed or refused is compared with the store before its child loads again.
    LoadsAwaitVerification,
    /// A run that a newer one has superseded is not reported as a loss of commits.
    NewerTokensAreNoLoss,

    // The store: timeouts

    /// A request to the store does not time out while it makes progress.
    ProgressIsNoTimeout,

    // The store: stops that wait for a save

    /// A run that has loaded is stopped for a move or a leave only when its node can save.
    MovesAwaitStore,
    /// Only a few runs that may save are stopped at a time.
    SavingStopsArePaced,
    /// The shutdown timeout of a run that haulout has chosen to stop does not run while it saves.
    StopsAwaitSaves,
    /// A stop waits for its save until the lease has ended, because a late renewal may still succeed.
    SavesOutlastLateRenewals,

    // The store: a node whose loads and saves fail

    /// A node whose loads and saves fail while another's work declines the children that use the store.
    StoreFailuresAreDeclined,

    // The store: membership

    /// A node begins no cluster while the store shows a live one that it can't reach.
    LiveClusterIsAwaited,
    /// A node whose store is not that of the other members runs nothing.
    OneStorePerScope,

    // Durable messages

    /// A commit whose save is refused changes no messages.
    MessagesAreFenced,
    /// A repeated commit does not send or cancel its messages again.
    RepeatsChangeNoMessages,
    /// A commit is refused if the store has lost an earlier one of its run.
    CommitsNoticeRestores,
    /// A commit is refused if a message that it acknowledges is gone.
    AcksNeedTheirMessage,
    /// A fetch leaves out the messages that its run holds.
    HeldAreNotFetched,
    /// An alarm that is cancelled or replaced is not delivered, even if it was already fetched.
    CancelsReachFetched,
    /// A message that was taken before a load can't be acknowledged after it.
    LoadsVoidDeliveries,
    /// A run that fetches or holds durable messages is not idle.
    MessagesPreventIdle,
    /// After a commit with messages was dropped or has failed, its run can't save until it has loaded again.
    OpenCommitsBlockSaves,
    /// A repeated fetch returns the same messages, and counts no attempt.
    RepeatedFetchesAreEqual,
    /// The first fetch of a message does not postpone it, so the next run gets it in order.
    FirstAttemptsKeepTheirPlace,
    /// A message whose last attempt had no result is fetched alone.
    InterruptedAreFetchedAlone,
    /// A new message lowers the wake time of its receiver.
    SendsLowerWakes,
    /// A poll postpones a wake time, and never deletes it.
    ClaimsOnlyPostpone,
    /// A child keeps a wake time for the messages that it has fetched.
    WakesCoverFetched,
    /// A fetch takes only messages that are due by the store's clock.
    OnlyDueAreFetched,
    /// A node has a limited number of open wake calls.
    KnocksAreBounded,
    /// An on-demand run that finds no request fetches once, because the wake call that has started it may have timed out.
    UncalledRunsFetch,
    /// A member that does not know durable messages gets no wake calls.
    KnocksNeedCapability,
    /// Deleting the state of a child cancels its alarms.
    DeletesCancelAlarms,
    /// Each kind has its own limit of open wake calls, and polls pass over the backlog of a kind that has reached it.
    KindsKnockApart,
    /// At `on_demand_max`, a child that a caller waits for starts before those that only have durable messages.
    CallersGoFirst,
    /// A run that stops gives back the messages that it has not taken, and their attempt does not count.
    StopsGiveBack,
    /// Polls go back to the start from time to time, for the rows that have appeared behind their cursor.
    ClaimsSweep,
    /// A run with a backlog of messages also fetches the alarms behind it, and the other way round.
    FetchesLookAhead,
    /// A wake call carries a message only if no other is due for its receiver.
    CarriedAreNextInLine,
    /// Only the run whose token the sender's transaction has seen takes a carried message.
    CarriedNeedToken,
    /// It does so only if that transaction has seen all its fetches, acknowledgements and reports.
    CarriedFollowRequests,
    /// The failure of a carried message counts as an attempt.
    CarriedFailuresCount,

    // Tasks

    /// A run that has work is neither idle nor evicted.
    WorkPreventsIdle,
    /// A move or a leave waits for the work of a run that has a grace period.
    StopsAwaitWork,
    /// That wait ends with the grace period.
    GracesAreLimited,
    /// A run whose move is called off may begin work again.
    UnwantedGracesEnd,
    /// From the start of a leave, no ordinary work begins on that node, in any stage or later run.
    LeavesHoldWork,
    /// All grace periods of a leave count from its start.
    LeavesShareDeadline,
    /// While a leaving node has running work, it keeps the children that no other member can take, and starts those that are on demand.
    LeavingNodesLinger,
    /// It stops doing so when that work has ended, or its grace periods have.
    LingeringEnds,
    /// Until a run of a leaving node is about to be stopped, it may begin work that running work has asked for.
    AwaitedWorkBegins,
    /// The saves and reads of a run that has work are repeated until the store answers.
    WorkOutlastsOutages,
    /// They fail after all if only this node can't reach the store, and another one can take the child.
    CutOffWorkEnds,
    /// On a leaving node, a save or commit is repeated until the store answers or the leave has run out of time.
    LeavesAwaitCommits,
    /// After the first 10 s of a leave, an actor gets its stop signal even if the store is away.
    SavedActorsLeave,

    // Dormant actors

    /// The owner of an actor that has run before starts it only for a call or an offer.
    IdleActorsStayDormant,
    /// It does start it for a call or a wake call.
    CallsWakeDormantActors,
    /// A node offers the actors that belong elsewhere to their owners, or stops them.
    RunnersPassActorsOn,
    /// It stops those that are not in use, and does not offer them.
    UnusedActorsDoNotMove,
    /// That holds even if its leave has run out of time.
    LateLeavesKeepActorsDormant,
    /// A leaving node offers the actors in use without waiting for the stops of the others.
    UsedActorsMoveFirst,
    /// A node that gives up a run which may have had work offers its actor, until there is another run.
    EndedActorsAreOffered,
    /// The owner of a dormant actor removes it after its idle timeout.
    DormantActorsExpire,
    /// An actor that was dormant before its owner had it is removed sooner, and so is any in a scope that is half full.
    DormantActorsDoNotPileUp,
    /// A dormant actor waits for room like a new one.
    DormantActorsWaitForRoom,
    /// The on-demand children of a kind that no member has had for 10 minutes are removed.
    RemovedKindsAreForgotten,

    // Rows

    /// The rows of an actor change only in a commit that passes the fence of its state.
    RowsAreFenced,
    /// A read of rows needs the current token.
    ReadsAreFenced,
    /// A read of rows is refused if the store has lost a commit that it has confirmed to the run.
    ReadsNoticeRestores,
    /// Deleting a state drops the tables of its actor.
    DeletesDropTables,

    // Keys and messages from outside

    /// A poll reports that messages from outside wait.
    ClaimsReportOutside,
    /// A message from outside is dropped if its receiver has had its key.
    KeysStopRepeats,
    /// A message with a generated key is refused after its deadline, when that key may be gone.
    LateSendsAreRefused,
    /// An expired key stays while a message from outside that has it, and was sent before its expiry, is not moved.
    KeysOutlastCopies,
    /// A move takes the oldest messages of each kind, and not the oldest of all.
    KindsAreMovedApart,
    /// A delete with keys leaves the generated ones, and those of the messages that are still pending.
    DeletesSpareRetries,
    /// A delete with keys also removes the messages that its actor has sent to itself.
    ErasuresTakeOwnMessages,
}
}

/// The set of disabled rules. It is empty by default, and always in production.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Rules([u64; WORDS]);

/// One bit for each rule.
const WORDS: usize = Rule::ALL.len().div_ceil(64);

impl Rules {
    /// Every rule that can be disabled.
    pub const ALL: [Rule; Rule::ALL.len()] = Rule::ALL;

    /// Returns a set in which only this rule is disabled.
    pub const fn without(rule: Rule) -> Self {
        Rules([0; WORDS]).and(rule)
    }

    /// Disables this rule too.
    #[must_use]
    pub const fn and(mut self, rule: Rule) -> Self {
        self.0[rule as usize / 64] |= 1 << (rule as usize % 64);
        self
    }

    /// Whether a rule is disabled.
    pub(crate) const fn lacks(self, rule: Rule) -> bool {
        cfg!(feature = "simulation") && self.0[rule as usize / 64] & (1 << (rule as usize % 64)) != 0
    }
}

impl std::fmt::Debug for Rules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(Rule::ALL.iter().filter(|rule| self.lacks(**rule))).finish()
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
}
