//! The rules for failure detection, pauses and the authentication of members.

subject! {
    // Failure detection

    /// Under overload, a node extends its timeouts and probes less often.
    ///
    /// Without it: Nodes that share an overloaded CPU declare each other down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership/timeouts.rs` `stretch`
    /// - Test: `sim/tests/rules/cluster/overload.rs` `an_overloaded_member_is_not_declared_down`
    /// - Profile: `swarm`
    OverloadExtendsProbeTimeouts = LatenessStretches,

    /// A member whose port refuses connections is declared crashed only if it also answers no probe.
    ///
    /// Without it: A member behind a firewall that rejects TCP is considered crashed.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `observation`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_answers_probes_has_not_crashed`
    /// - Profile: `swarm`, within a few seeds
    CrashIsSilent,

    /// A member that answers no probe is declared crashed only if its port also refuses connections.
    ///
    /// Without it: A process that is paused for a second is considered crashed.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `observation`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_silent_member_that_accepts_connections_has_not_crashed`
    /// - Profile: `swarm`, within a few seeds
    CrashIsRefused,

    /// A member is declared crashed only if a second member observes the same.
    ///
    /// Without it: A node with a broken network declares the others down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `one_witness_of_a_crash_is_not_enough`
    /// - Profile: `swarm`, within a few seeds
    CrashHasTwoWitnesses,

    /// A node without watchers chooses them as soon as it has a member.
    ///
    /// Without it: A crash within 200 ms of a join is noticed only by the probes of SWIM, although children have moved already.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/detector/watchers.rs` `members_changed`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_crash_just_after_a_join_is_noticed_at_once`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: their bounds allow for the probes of SWIM
    FirstWatchersAreChosenAtOnce,

    /// A node whose witnesses are silent declares no crash. One witness may be missing, but only out of three.
    ///
    /// Without it: Two nodes that share a broken network (are *unwell*) confirm each other's observations, and declare the others down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_isolated_node_accuses_nobody`, `two_isolated_nodes_accuse_nobody`
    /// - Profile: `swarm`
    IsolatedNodeDeclaresNoCrash = UnwellAccusesNobody,

    /// A member that any witness can still reach is not declared crashed.
    ///
    /// Without it: A member is considered crashed although others can reach it.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_one_witness_reaches_has_not_crashed`
    /// - Profile: `swarm`
    OneWhoReachesItSuffices,

    /// A crash check waits for a witness that is alive and has not reported yet.
    ///
    /// Without it: All but one of a member's watchers are briefly cut off from it, and the report of that one is late. The member is
    /// considered crashed.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `conclusion`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `the_only_witness_that_reaches_a_member_is_awaited`
    /// - Profile: `swarm`
    WitnessIsHeard,

    /// A member that probes this node for a crash counts as alive, even if its answers are lost.
    ///
    /// Without it: Two nodes whose connections to each other are refused consider each other crashed when a few answers are lost.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes.rs` `handle_probe`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_sends_probes_has_not_crashed`
    /// - Profile: `swarm`
    ProbersAreAlive = WhoLooksLives,

    /// A member that was heard from since the last probe of a crash check is probed again before it is declared crashed.
    ///
    /// Without it: The network heals after the last probe of a crash check, and a member that has just sent a packet is considered crashed.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `note_datagram`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `a_member_that_sends_during_a_crash_check_is_probed_again`
    /// - Scenario: `sim/regressions/heard-at-the-end-of-a-crash-check.toml`
    /// - Profile: `swarm`
    RecentSendersAreProbedAgain = WhoSpeaksIsProbed,

    /// A refused connection counts as a sign of a crash only for as long as the shortest suspicion.
    ///
    /// Without it: An overloaded node considers a member crashed because a firewall refused one connection many seconds earlier.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes/checks.rs` `expire_refusal`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_old_refusal_proves_no_crash`
    /// - Scenario: `sim/regressions/stale-refusal.toml`
    /// - Profile: `swarm`
    RefusalExpires,

    /// After dead witnesses were replaced, a crash is declared only while far more members are alive than dead.
    ///
    /// Without it: Nodes with a broken network replace every witness that could contradict them.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/crashes.rs` `most_are_alive`
    /// - Test: `sim/tests/rules/cluster/crashes.rs` `an_isolated_minority_does_not_bring_down_all_others`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a few nodes with a broken network declare more of the others crashed, ahead of SWIM; this needs a fault,
    ///   and rejoining heals it
    WitnessReplacementNeedsMajority = MostLiveToReplace,

    /// A silent member is declared down before its suspicion expires only if other members can't reach it either.
    ///
    /// Without it: One node that cannot receive declares healthy members down early.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/silence.rs` `has_expired`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `an_unconfirmed_suspicion_lasts_longer`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a node that receives nothing declares healthy members down sooner; this needs a fault, and rejoining
    ///   heals it
    SilenceIsConfirmed,

    /// A node that hears no member accuses none, as long as the fault may be its own.
    ///
    /// Without it: A node that receives nothing declares all members down, and each has to refute that. With the rule it waits for three
    /// suspicion timeouts, unless there is only one other member.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership.rs` `withholds_judgement`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_deaf_node_declares_nobody_down`,
    ///   `a_resumed_node_declares_nobody_down_before_it_receives_a_packet`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a node that receives nothing makes healthy members renew their identity; this needs a fault, and
    ///   rejoining heals it
    DeafAccusesNobody,

    /// A death report is accepted only if the member does not answer this node either.
    ///
    /// Without it: When a partition heals, each side accepts death reports (*obituaries*) about its own members, and runs their children. A
    /// node that has missed a restart gets the new process declared down: another instance at a member's address is a death report too.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership/tables.rs` `reported_dead`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `death_reports_from_the_other_side_of_a_partition_are_checked`
    /// - Profile: `swarm`
    DeathReportsAreVerified = ObituariesAreChecked,

    // After a pause of the process

    /// After a pause of the process, a member that SWIM suspects gets its full time to answer again.
    ///
    /// Without it: A suspect is declared down without having had time to answer.
    ///
    /// - Protects: safety
    /// - Stale after a pause: SWIM's deadlines
    /// - Code: `src/proto/membership.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_suspicion_does_not_expire_during_a_pause`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a node that was cut off and then paused declares its only peer down too soon; this needs a fault, and
    ///   rejoining heals it
    PauseRenewsSuspicions,

    /// Probes that went unanswered before a pause of the process do not count after it.
    ///
    /// Without it: Probes from before the pause still count, so a suspect is declared down a few probes after it, without having had time
    /// to answer.
    ///
    /// - Protects: safety
    /// - Stale after a pause: unanswered probes
    /// - Code: `src/proto/detector/silence.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `unanswered_probes_from_before_a_pause_do_not_count`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: as without `Rule::PauseRenewsSuspicions`, but a few probes later
    PauseRestartsDoubts,

    /// A crash check that began before a pause of the process proves nothing after it.
    ///
    /// Without it: A member that is reachable again is considered crashed.
    ///
    /// - Protects: safety
    /// - Stale after a pause: what the node and its witnesses observed
    /// - Code: `src/proto/node/coordination.rs` `set_clock`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_crash_check_from_before_a_pause_is_abandoned`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a member that was cut off from two others is declared crashed after its return; this needs a fault, and
    ///   rejoining heals it
    PauseCancelsCrashChecks = PauseEndsLooks,

    /// A pause of the process restarts the wait before a node settles alone.
    ///
    /// Without it: The node settles alone although a settled cluster exists.
    ///
    /// - Protects: safety
    /// - Stale after a pause: how long a new node has waited, and the answers that it got
    /// - Code: `src/proto/node/coordination.rs` `set_clock`; `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_paused_new_node_does_not_settle_alone`,
    ///   `a_paused_new_node_does_not_rely_on_old_answers`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a new node that pauses before it finds a peer duplicates start-up children until it does, which the
    ///   fault excuses
    PauseRestartsWait,

    /// A node that was paused and declared down stops the children that others may have taken over, before it compares states.
    ///
    /// Without it: Children run twice until the next exchange.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/runner/supervision.rs` `stop_taken_over`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `children_taken_over_during_a_pause_stop_within_a_round_trip`,
    ///   `a_child_that_all_others_had_declined_stops_too`
    /// - Profile: `swarm`
    PauseEndsRuns,

    /// After a pause, a node asks several members at once whether it was declared down.
    ///
    /// Without it: Children that were taken over during a pause run twice until the node reaches another member, if the first one that it
    /// contacts is silent.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/node/pauses.rs` `handle_pause`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `several_members_are_asked_after_a_pause`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a node that was declared down while paused learns of it from the next member that it contacts
    PauseAsks,

    /// A pause of the process is also detected if it begins between an input and its outputs.
    ///
    /// Without it: A pause between an input and its outputs is not noticed, so the node acts on stale permissions and observations.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/node.rs` `poll_transmit`
    /// - Test: `sim/tests/rules/cluster/pauses.rs` `a_pause_between_an_input_and_its_outputs_is_noticed`
    /// - Profile: `swarm`
    PauseInTurnCounts,

    // Differences from foca

    /// A suspicion that was refuted in time has no effect.
    ///
    /// Without it: A member is notified that it is down although it has refuted the suspicion.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership.rs` `handle_swim_timer`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_refuted_suspicion_has_no_effect`
    /// - Profile: `swarm`
    SuspectTimerFilter,

    /// Suspected members are notified.
    ///
    /// Without it: A suspect learns of the suspicion only by chance, so under packet loss a live member may be declared down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/detector/silence.rs` `notify_suspect`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `suspects_are_notified`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a live suspect that is not notified may be declared down under loss; this needs a fault, and rejoining
    ///   heals it
    BuddyMessages,

    /// A node without other members keeps looking for some.
    ///
    /// Without it: A node announces itself only once, and stays alone if its seed was unreachable at that moment.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/membership/discovery.rs` `seek`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_node_without_members_keeps_announcing`
    /// - Profile: `swarm`
    KeepSeeking,

    /// A new identity that only overtakes an earlier process at this address is not reported as a rejoin.
    ///
    /// Without it: A process that replaces another at the same address reports that it was declared down.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership/address_takeover.rs` `handle_you_are_down`, `overtake`; `src/proto/membership/renewals.rs` `note`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `a_restart_on_the_same_address_raises_no_alarm`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: a new process logs a false warning
    RestartsRaiseNoAlarm,

    /// A new identity that a false suspicion can explain is no sign of a second process at this address, unless that process is seen to
    /// take new identities too.
    ///
    /// Without it: A node that is declared down six times in 10 s reports an address conflict, and mutes itself for up to a minute.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/membership/renewals.rs` `note`
    /// - Test: `sim/tests/rules/cluster/membership.rs` `repeated_downs_are_no_address_conflict`
    /// - Scenario: `sim/regressions/node-is-declared-down-again-and-again.toml`
    /// - Profile: `faulty`
    FalseDownsAreNoConflict,

    // Wire format

    /// An encrypted packet is accepted only once.
    ///
    /// Without it: A replayed datagram is answered again.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/endpoint/auth.rs` `screen`, `check`
    /// - Test: `sim/tests/rules/cluster/security.rs` `a_replayed_datagram_is_not_answered`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: every rule tolerates any replay at any time; dropping replays only saves work and reveals less
    ReplayWindow,

    /// A sender that no member vouches for is trusted only after it has proven that it is alive.
    ///
    /// Without it: After the whole cluster has restarted, replayed packets make a dead node a member.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/endpoint/auth.rs` `challenge`
    /// - Test: `sim/tests/rules/cluster/security.rs` `a_replayed_instance_is_not_a_member`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: an old instance that is mistaken for a member is declared down a few seconds later, and nothing runs on
    ///   it
    UnknownSendersAreChallenged = LivesProveThemselves,
}
