//! Rules of the two protocols that a test can take out, to show that something notices.
//!
//! Each is a row of the tables "without it" of the protocols' descriptions, or a bug that is easily made: the tests
//! play its counterexample, and the simulator has to find it from seeds. Without the feature `simulation` nothing can
//! be taken out: [`Rules::lacks`] is `false` to the compiler, and what depends on it is not even built.

use crate::proto::simulation::named::named;

named! {
/// A rule that can be taken out.
pub enum Rule {
    /// The owner asks before it starts.
    Ask,
    /// It asks every active member, not only those that may own the child.
    AskAll,
    /// A runner answers Free only when the child has stopped.
    FreeOnlyWhenStopped,
    /// A runner stops only when asked by the owner, not when it sees that it is not the owner any more.
    StopOnlyWhenAsked,
    /// Answers tell of members, and a Free counts only when they are known.
    AnswersCarryMembers,
    /// Answers tell that a life is gone, and which runs it had.
    AnswersCarryLife,
    /// An answer counts only in the round that it answers.
    AnswersBoundToRound,
    /// A member that goes without having answered Free voids the round.
    DownVoidsRound,
    /// A Free expires.
    FreeExpires,
    /// A pause of the process voids every round.
    PauseVoidsRounds,
    /// A member that SWIM suspects has all the time to answer again after a pause of the process.
    PauseRenewsSuspicions,
    /// Questions that stayed unanswered before a pause of the process count no more after it.
    PauseRestartsDoubts,
    /// What was seen of a member before a pause of the process proves no crash after it.
    PauseEndsLooks,
    /// A pause of the process is no time in which others could be heard before a node settles alone.
    PauseRestartsWait,
    /// Whoever stood still and was given up meanwhile stops what others may run by now, before it has compared states.
    PauseEndsRuns,
    /// One who was asked to look at a member, lives and has not said what it sees is waited for.
    WitnessIsHeard,
    /// A member that looks at this node lives, though its answers are lost.
    WhoLooksLives,
    /// Where everything is late, a node gives others more time, and asks them less often.
    LatenessStretches,
    /// Permissions that come too late to count show how long members take, and how long to wait before they are asked again.
    LateAnswersTeach,
    /// Members that answer anything are not asked through others as well.
    BusyAreAskedOnce,
    /// Whoever stood still asks several members at once whether it was given up.
    PauseAsks,
    /// An owner that runs a child asks others that claim it to stop.
    Challenge,
    /// Asks are repeated.
    RetryAsks,
    /// A claim told by gossip never blocks a start.
    ClaimsAreHints,
    /// A Temporary child yields to nobody who only wants to run it.
    TemporaryStays,
    /// A run yields to a later one that is known to run.
    YieldToLaterRun,
    /// Which dots were seen is remembered as ranges, not as a maximum.
    SeenAsRanges,
    /// A birth is higher than every birth heard of.
    BirthAboveTop,
    /// A record names the one that it replaced.
    OverReplaced,
    /// A removal is remembered even of what was never held.
    RememberUnheld,
    /// What the other one had seen is adopted only when the pull is complete.
    AdoptAtEnd,
    /// While a pull is open, direct records that the other one has seen are ignored.
    IgnoreWhilePulling,
    /// The same goes for records of which it is not clear yet whether the other one has seen them.
    IgnoreUnclear,
    /// What has changed since a pull began is compared again when the other one has taken its snapshot.
    CompareAgain,
    /// What was seen is never forgotten when its writer dies.
    NeverPrune,
    /// A suspicion that was refuted in time ends in nothing.
    SuspectTimerFilter,
    /// Suspects are told.
    BuddyMessages,
    /// A node without members goes on looking for some.
    KeepSeeking,
    /// A member whose port refuses is taken for crashed only when it answers nothing either.
    CrashIsSilent,
    /// A member that answers nothing is taken for crashed only when its port refuses too.
    CrashIsRefused,
    /// A member is taken for crashed only when a second one sees the same.
    CrashHasTwoWitnesses,
    /// Whoever hears nothing from those it asks accuses nobody: one of them may be missing, and only of three.
    UnwellAccusesNobody,
    /// A member that somebody still reaches is not taken for crashed.
    OneWhoReachesItSuffices,
    /// A death that others tell of is believed only when the member does not answer here either.
    ObituariesAreChecked,
    /// Whoever hears nobody accuses nobody, for as long as it may be its own fault.
    DeafAccusesNobody,
    /// A silent member is given up before its suspicion is over only when others hear nothing of it either.
    SilenceIsConfirmed,
    /// An exchange carries the table of members.
    ExchangeTable,
    /// A child that completed is done for ever.
    CompletedIsDone,
    /// Only an answer counts, not that the question was sent: what was sent may be lost.
    OnlyAnswersCount,
    /// A node that the others had declared down voids every round. What its Frees permitted has expired by then in
    /// every profile, so this is a second line behind that rule.
    RejoinVoidsRounds,
    /// What a member claims is void when it is down.
    DownVoidsClaims,
    /// Only what active members claim is taken.
    ClaimsOfActiveOnly,
    /// The highest run of a life is remembered beyond the claim that told of it, so that epochs rise after a failover.
    RunOutlivesClaim,
    /// A restart in place has a higher epoch.
    RestartRaisesEpoch,
    /// A child that fails too often backs off.
    IntensityIsLimited,
    /// A run ends when the spec that it runs was replaced.
    UpdateEndsRun,
    /// A node goes only when nothing runs on it any more.
    LeaveWaitsForChildren,
    /// A node settles beside settled members only when it has pulled the state of one.
    SettleByExchange,
    /// A start-up child has one dot on every node.
    StartupIsOneLife,
    /// A birth counts on from the births heard of, and is no time of a clock.
    BirthIsNoClock,
    /// Of two concurrent writes the one of the higher birth is kept.
    HigherBirthWins,
    /// Of two concurrent writes of one birth the one of the higher dot is kept.
    TiesByDot,
    /// Whoever is told that another life took the place of its own keeps it until that one has come.
    ReplacedIsNotGone,
    /// What was seen and is not held was removed, and is never taken again.
    RemovedStaysRemoved,
    /// A sealed packet counts once.
    ReplayWindow,
    /// A sender that no member vouches for is believed only when it has shown that it lives.
    LivesProveThemselves,
    /// In an exchange, what the other one has seen and does not hold is removed here too.
    ExchangeRemoves,
    /// Where witnesses that died were replaced, a crash is declared only while far more members live than are dead.
    MostLiveToReplace,
    /// Wherever a packet goes on with another scope, it says so.
    ScopesAreNamed,
    /// A node that its seeds refuse, or whose datagrams do not pass, begins no cluster of its own.
    ShutOutWaits,
    /// A seed is joined only when datagrams have passed both ways.
    DatagramsBeforeJoin,
    /// Whoever dials to join is let in only when datagrams reach it.
    DiallersAreHeard,
    /// A call that removes or replaces a child is answered when every settled member knows of it.
    CallsKeepOrder,
    /// A terminate removes what an update or another start has made that it crossed.
    TerminateFollows,
    /// Nobody places the first child before as many members are there as were asked for.
    MembersAreAwaited,
    /// Seeds that do not call back are joined only when another member has sent a datagram unasked.
    GreetedBeforeJoin,
    /// Start-up children follow the lists of the members.
    ListsAreFollowed,
    /// What was removed and is listed again is a new life.
    ListedAgainIsNew,
    /// Where a user has ended a start-up child, its place is held.
    EndedHoldsItsPlace,
    /// A child whose starts fail on one node goes to another.
    FailingIsDeclined,
    /// A node on which no child of a kind has come up yet takes over few that run elsewhere.
    FewAreTried,
    /// A child that has failed on two nodes stays on the second.
    TroubleStays,
    /// When all have declined a child, those that could not start it take that back.
    LastTakesBack,
    /// A revision of a set is applied only when nobody applies a lower one any more.
    AppliedInTurn,
    /// Whoever has a child is asked for it only by a node that can read its arguments.
    ReadBeforeAsked,
    /// Whoever holds what a run has left permits the next one only when that has arrived there.
    StateGoesFirst,
    /// What a run has left is given to the next one, and to no later one.
    LastRunLeaves,
    /// The children of a group are spread evenly.
    GroupsAreSpread,
    /// A child that is to stay where it runs does so while its node can run it.
    StayingStays,
    /// A child may be prepared on its new node before the old one is asked to stop.
    InitFirst,
    /// A node of a new version takes the place of one that leaves.
    PlacesAreTaken,
    /// A node that leaves gives its children away stage by stage.
    LeaveInStages,
    /// What may have reached a run of a child is not sent again.
    SentIsNotRepeated,
    /// When a request comes back, so do those that follow it, until its node has heard.
    ReturnsKeepOrder,
    /// What nobody waits for any more is not handed out.
    WithdrawnIsNotTaken,
    /// No run replies after a later one of the same child.
    OlderRunsAreSilent,
    /// A child that is to wait for its node starts on no other one meanwhile.
    NodesAreAwaited,
    /// A newcomer is told which nodes are gone.
    AbsencesAreTold,
    /// Whoever watches a child hears of what other members claim of it.
    ClaimsWakeWatchers,
    /// Before a watcher is told that a child is gone, the members are asked what has become of it.
    EndsAreAsked,
    /// The outcome of a child is forgotten when it is started anew.
    NewLifeEndsOutcome,
    /// Where everything is late, a start waits longer for members that have not answered.
    LatenessDelaysExcuses,
    /// Where everything is late, fewer rounds ask at once, and the less often the more of them there are.
    LatenessThinsAsks,
    /// The starts of a parcel that is not acknowledged are told one by one.
    ParcelsAreRepeated,
    /// Sequels go only to members that have said that they read them.
    SequelsOnlyToReaders,
    /// A pause of the process is noticed also where it begins between an input and its outputs.
    PauseInTurnCounts,
    /// While the name service does not answer, seeds are visited at the addresses that it gave last.
    KnownSeedsAreVisited,
    /// A member that has spoken since the last probe of a look gets another one before it is taken for crashed.
    WhoSpeaksIsProbed,
    /// A state that a failed start had is sent again, also to a node that has a copy from before that start.
    StateIsOfferedAgain,
    /// A start that follows a removal is safe from that terminate, also if the node learnt of it from an answer or a pull.
    IndirectRemovalsCount,
    /// Time in which the next owner does not ask for a child counts only in part towards the timeout for its state.
    StateTimeoutNeedsAsks,
    /// Of two concurrent starts with one birth, the winner numbers its runs on from those of the loser.
    WinnerCountsOn,
    /// A start-up child that disappears is started again only after the node has compared its state with another member's.
    RelistAfterSync,
    /// A refused connection counts as a sign of a crash only for as long as the shortest suspicion.
    RefusalExpires,
    /// Calls to a member that is declared down end at once, and no reply of it is accepted.
    DownEndsCalls,
    /// No call is routed to a run while a later one of the same child is known.
    CallsAwaitLaterRun,
    /// After a long pause, runs get no requests until a member has said whether the node was declared down.
    PauseHoldsRequests,
    /// Runs get no requests of a connection whose replies are backed up.
    BacklogHoldsRequests,
    /// A node that leaves waits for its calls in flight.
    LeaveDrainsCalls,
    /// A child that a call waits for starts from a reserve beyond `starting_max`.
    CalledChildrenStart,
    /// A child that an `init` waits for may use more of that reserve than its caller.
    DependenciesGoFirst,
    /// Starts after a backoff leave most start slots to first attempts.
    RetriesYield,
    /// A node that leaves gives its place to a node of another version, and gives none if it only waits for one itself.
    SuccessorsAreOfAnotherVersion,
    /// Late answers slow a node down only if they persist and come from more than one member.
    OneLateMemberIsNoOverload,
    /// A node asks a member that announces far fewer heartbeats than it sends itself.
    HeartbeatsAreExpectedSoon,
    /// A node that can use no address of the other nodes that its seeds name runs nothing.
    UnusableSeedsAreAwaited,
    /// A new identity that only overtakes an earlier process at this address is not reported as a rejoin.
    RestartsRaiseNoAlarm,
    /// A node announces the abilities that came after 0.1.1, and transfers state in chunks.
    StateIsChunked,
    /// Only a window of state is unacknowledged on the way to a member.
    StateHasWindow,
    /// The timeout of a state transfer counts only time without progress.
    ProgressResetsStateTimeout,
    /// Children are stopped for a move only as fast as their states can be sent.
    StopsArePaced,
    /// A member that sends states is asked for only a few running children at a time.
    AsksArePaced,
    /// A leaving node stays until the next runs have the states that it holds.
    LeaveWaitsForStates,
    /// The next owner is told of a state before it is sent, so that it can report a loss.
    StateIsAnnounced,
    /// A start waits for a silent member that has begun to send the child's state.
    StateSenderIsAwaited,
    /// A state that a failed start could not decode is dropped.
    UnreadableStateIsDropped,
    /// A state outlasts a new record of its child that continues the old one.
    StateFollowsRecord,
    /// The state of a run that has outlived a duplicate with a higher epoch counts as the newest.
    SurvivorHasNewestState,
}
}

/// Which rules are taken out. The default, and the only thing for production: none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Rules([u128; 2]);

impl Rules {
    /// Every rule that can be taken out.
    pub const ALL: [Rule; Rule::ALL.len()] = Rule::ALL;

    /// Everything but this rule.
    pub const fn without(rule: Rule) -> Self {
        Rules([0; 2]).and(rule)
    }

    /// This rule taken out too.
    #[must_use]
    pub const fn and(mut self, rule: Rule) -> Self {
        self.0[rule as usize / 128] |= 1 << (rule as usize % 128);
        self
    }

    /// Whether a rule is taken out.
    pub(crate) const fn lacks(self, rule: Rule) -> bool {
        cfg!(feature = "simulation") && self.0[rule as usize / 128] & (1 << (rule as usize % 128)) != 0
    }
}

impl std::fmt::Debug for Rules {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(Rule::ALL.iter().filter(|rule| self.lacks(**rule))).finish()
    }
}
