//! The rules for children and hosts that keep failing.

subject! {
    // Failed starts

    /// A child that fails to start on one node moves to another.
    ///
    /// Without it: Children stay down on a host that cannot start them, although other hosts could.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/failures.rs` `judge_failure`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_child_that_fails_on_one_node_moves_to_another`
    /// - Profile: `swarm`
    FailingIsDeclined,

    /// If all nodes have declined a child, those on which it failed to start withdraw their refusal.
    ///
    /// Without it: The last node that could run a child declines it, and the child runs nowhere.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/declines.rs` `withdraw_last_decline`
    /// - Test: `sim/tests/rules/moves/declines.rs` `the_last_node_withdraws_its_decline`
    /// - Profile: `swarm`
    LastTakesBack,

    /// A child whose runs keep failing after their start moves too, if its kind works on another node.
    ///
    /// Without it: Children that start and then fail, for example because they connect only after their start, keep failing on a faulty
    /// host although other hosts could run them.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/supervision.rs` `run_exited`
    /// - Test: `sim/tests/rules/moves/declines.rs` `runs_that_keep_failing_on_one_host_move`
    /// - Scenario: `sim/regressions/runs-fail-on-one-host.toml`
    /// - Profile: `faulty`
    FailingRunsMove,

    /// A child that keeps failing is tried on a second node if no other member has a child of its kind, even if it has been up here.
    ///
    /// Without it: A singleton fails for ever on a replica with a wrong password, beside replicas that could run it.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/failures.rs` `judge_failure`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `the_only_child_of_a_kind_leaves_a_faulty_host`
    /// - Scenario: `sim/regressions/singletons-meet-a-faulty-host.toml`
    /// - Profile: `singletons`
    LoneChildrenAreTried,

    /// A run that stays up while three attempts at its work fail is stopped, if some member has not tried its child.
    ///
    /// Without it: A lister stays on the one replica where its query fails, and the children no longer follow the rows.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/stalls.rs` `give_up_if_failing`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `a_stalled_lister_finds_the_host_that_works`
    /// - Scenario: `sim/regressions/singletons-meet-a-faulty-host.toml`
    /// - Profile: `singletons`
    StalledChildrenMove,

    /// A child that is in an attempt, such as the tick of a periodic job, moves only when that has ended, unless its node leaves.
    ///
    /// Without it: Each replica that joins aborts long ticks, so under an autoscaler some never finish.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/stops/waits.rs` `holds`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `a_join_waits_for_the_end_of_an_attempt_and_a_leave_does_not`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: their children report no beginning of an attempt
    MovesAwaitAttempts,

    /// A node of a new version keeps declining the children that it can't test itself with, for as long as an older version runs them.
    ///
    /// Without it: A rolling update that an exclusive child has halted goes on after some minutes, until no node can run that child.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/releases.rs` `halts_rollout`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `a_new_version_keeps_declining_what_it_cannot_test`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: their deploys have no readiness check
    DeclinesOutlastRollouts,

    /// A node of the version that is being deployed takes back, at growing pauses, a child whose decline halts the update.
    ///
    /// Without it: An outage of a few seconds halts the update of a healthy release for good.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/releases.rs` `retry_for_rollout`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `a_new_version_tries_again_what_it_has_declined`
    /// - Profile: `singletons`
    /// - Unnoticed in random runs: their deploys have no readiness check
    NewVersionsTryAgain,

    /// A node of the version that is being deployed declines an on-demand child at once whose saved state it can't read. Any
    /// node declines a child whose state has a higher version, if a member of another version could run it.
    ///
    /// Without it: The actors that a release can't load fail their calls, although an older node could run them.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/releases.rs` `fall_back_to_other_version`
    /// - Test: `sim/tests/rules/moves/singletons.rs` `a_child_whose_state_a_new_version_cannot_read_falls_back`
    /// - Profile: `on-demand`
    /// - Unnoticed in random runs: their children read every saved state
    UnreadableActorsFallBack,

    /// A node withdraws its decline of a child that has also failed on the next one.
    ///
    /// Without it: A child that has failed on two nodes never returns to the first, so its group stays uneven.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `review_cases`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_child_that_has_failed_on_two_nodes_returns_to_the_first`
    /// - Scenario: `sim/regressions/child-fails-on-every-node.toml`
    /// - Profile: `faulty`
    FaultyChildrenReturn,

    /// A node that has passed children on takes one back from time to time, to find out whether it has recovered.
    ///
    /// Without it: A host that has passed its failing children on stays empty after it is repaired.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `move_for_test`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_repaired_host_finds_that_out`
    /// - Profile: `faulty`
    HostsTestThemselves,

    /// A blamed node that has no other child for a test takes one that has failed on two nodes, and is up again.
    ///
    /// Without it: A repaired host stays empty for minutes, if each child that it has passed on has also failed on another node.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/runner/fitness/recovery.rs` `move_for_test`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_repaired_host_tests_itself_with_a_child_that_has_failed_elsewhere`
    /// - Scenario: `sim/regressions/only-faulty-children-are-left-for-a-test.toml`
    /// - Profile: `swarm`
    OnceFaultyChildrenAreTests,

    /// A group is spread regardless of declines, so that a decline moves only its own child.
    ///
    /// Without it: When a node declines one child of a group, healthy children of that group move too, and so are restarted.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/placement/groups.rs` `place_group`
    /// - Test: `sim/tests/rules/moves/declines.rs` `a_decline_moves_only_its_own_child`
    /// - Scenario: `sim/regressions/child-fails-on-every-node.toml`
    /// - Profile: `faulty`
    DeclinesMoveNoSibling,

    // Crashes and downs

    /// Children that were running when two processes ended are tried apart, and the one that is left waits between its trials.
    ///
    /// Without it: One child ends all processes.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence.rs` `has_quarantine`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_child_that_ends_its_process_is_quarantined`
    /// - Scenario: `sim/regressions/child-ends-its-process.toml`
    /// - Profile: `faulty`
    KillersAreQuarantined,

    /// A start that was only asked for counts as a run on the process that ends.
    ///
    /// Without it: A child that ends its process in `init`, before its claim is sent, is never suspected and ends all processes.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence.rs` `note_ask`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_start_that_was_only_asked_for_counts`
    /// - Scenario: `sim/regressions/child-ends-its-process.toml`
    /// - Profile: `faulty`
    AsksAreEvidence,

    /// The asks before a member closed its watch connection count as runs on its process, however late it is declared down.
    ///
    /// Without it: A child that ends its process before its claim is sent is not suspected if the crash is detected only by silence,
    /// seconds after the ask. It can then end all processes.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/accusation.rs` `describe`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `an_ask_counts_for_a_crash_that_is_noticed_late`
    /// - Scenario: `sim/regressions/second-crash-is-noticed-late.toml`
    /// - Profile: `faulty`
    AsksCountFromHangUp,

    /// A suspect that a crashed process had only asked for, and that was on trial elsewhere before the crash, prevents no conviction.
    ///
    /// Without it: Members take the run of that suspect for a sign that they have noticed the crash late. They convict nobody, so the
    /// culprit ends one more process.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/accusation.rs` `was_tried_elsewhere`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `harmless_suspects_do_not_delay_a_conviction`
    /// - Scenario: `sim/regressions/crashed-node-had-asked-for-another-suspect.toml`
    /// - Profile: `faulty`
    /// - Covered by: `Rule::LikeliestSuspectIsTriedAlone`, because the bound has room for one wasted crash
    EarlierTrialsHideNoCulprit,

    /// A suspect that has been in more crashes than all others of its last crash gets a batch of its own.
    ///
    /// Without it: Children that have missed only one of its crashes keep sharing its batch. Among thousands of children, the culprit ends
    /// about two more processes.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/accusation.rs` `divide`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `harmless_suspects_do_not_delay_a_conviction`
    /// - Profile: `faulty`
    /// - Covered by: `Rule::EarlierTrialsHideNoCulprit`, because halving alone stays within the bound
    LikeliestSuspectIsTriedAlone,

    /// The member that tries a suspect sends the suspicion to all others.
    ///
    /// Without it: A member that has noticed a crash late computes another owner for a suspect, which delays a drain and makes `explain`
    /// wrong.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/reports.rs` `announce_trials`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_member_that_notices_a_crash_late_learns_of_the_suspects`
    /// - Scenario: `sim/regressions/crash-is-noticed-after-the-failover.toml`
    /// - Profile: `faulty`
    TrialsAreAnnounced,

    /// A joining node counts a trial from the time that it was told, although it does not know the trying member yet.
    ///
    /// Without it: A node that joins during a trial computes another owner for the suspect than the other members, for up to two minutes
    /// after the trial has ended.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_newcomer_does_not_begin_a_trial_again`
    /// - Scenario: `sim/regressions/node-joins-during-a-trial.toml`
    /// - Profile: `faulty`
    NewcomersKeepTrials,

    /// A suspect that is stopped just before the end of its trial has passed it, because another member may have ended the trial already.
    ///
    /// Without it: A member that sees a suspect move just before its own timer ends the trial begins a new trial, and computes another
    /// owner than the other members.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_move_at_the_end_of_a_trial_begins_no_new_one`
    /// - Scenario: `sim/regressions/suspects-move-when-their-trials-end.toml`
    /// - Profile: `faulty`
    TrialsEndTogether,

    /// A quarantined child that is stopped during its trial begins a new one with its next run.
    ///
    /// Without it: A quarantined child that is terminated during its trial is cleared when it starts again, and ends one process after
    /// another.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/trials.rs` `clear_passed`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `time_without_a_run_ends_no_quarantine`
    /// - Scenario: `sim/regressions/quarantined-child-is-stopped-on-trial.toml`
    /// - Profile: `faulty`
    StoppedTrialsBeginAgain,

    /// A node accepts the report of a suspect that has no run, however long ago its trial began.
    ///
    /// Without it: A suspect that was stopped during its trial can't start again for 20 minutes, if its next trial is on a node that has
    /// joined since.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/evidence/suspects.rs` `merge`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_newcomer_learns_of_a_suspect_that_has_no_run`
    /// - Scenario: `sim/regressions/suspect-is-started-again-after-a-join.toml`
    /// - Profile: `faulty`
    StoppedSuspectsAreMerged,

    /// A suspicion is sent again and again to the owner of the child and to the members that run it, unless only the owner runs it.
    ///
    /// Without it: Members with different suspicions compute different owners. One that has missed that a suspect is exempt waits for
    /// another to start it, which leaves that to the first. After a partition, two runs of a suspect continue until the later one is up.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/evidence/reports.rs` `repeat_suspicions`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_member_that_has_missed_an_exemption_is_told`,
    ///   `members_that_run_a_suspect_twice_agree_on_its_owner`
    /// - Scenario: `sim/regressions/suspect-starts-on-both-sides-of-a-split.toml`
    /// - Profile: `faulty`
    SuspicionsAreRepeated = DuplicatesLearnOfSuspicions,

    /// A node answers the report of a suspect with its own suspicion, if that ranks higher.
    ///
    /// Without it: In a quick series of crashes the members keep different evidence, and finding the culprit takes several crashes more.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/reports.rs` `merge_suspects`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `members_agree_between_quick_crashes`
    /// - Scenario: `sim/regressions/killer-in-a-group-strikes-at-once.toml`
    /// - Profile: `faulty`
    OutrankedReportsAreAnswered,

    /// The end of a drained node that has no run does not count as a down.
    ///
    /// Without it: A node that is drained and restarted three times returns as a reserve.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/accusation.rs` `describe`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_drained_node_that_restarts_is_not_flapping`
    /// - Scenario: `sim/regressions/drained-node-keeps-restarting.toml`
    /// - Profile: `faulty`
    DrainedNodesDoNotFlap,

    /// On the only live member, children that are suspected of ending processes wait for a second member.
    ///
    /// Without it: A suspect ends the last process.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/trials.rs` `plan_trial`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `suspects_wait_for_a_second_node`
    /// - Scenario: `sim/regressions/child-ends-its-process.toml`
    /// - Profile: `faulty`
    LoneSurvivorsWait,

    /// Unless it is quarantined, a suspect on the only live member waits for a second one only for as long as a killed process takes to
    /// come back.
    ///
    /// Without it: After the loss of two of three hosts, harmless children are down for 10 minutes.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/evidence/trials.rs` `second_node_deadline`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `suspects_start_on_a_lone_survivor_after_two_minutes`
    /// - Scenario: `sim/regressions/two-of-three-hosts-are-lost.toml`
    /// - Profile: `faulty`
    LoneWaitsAreShort,

    /// If any process has joined since its first crash, a suspect waits 2 minutes for a second member, even if no child could be lost.
    ///
    /// Without it: Once an orchestrator delays its restarts by more than 40 s, a stored child ends the last process too.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/trials.rs` `second_node_deadline`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `stored_suspects_wait_longer_once_a_process_has_joined`
    /// - Scenario: `sim/regressions/killer-ends-a-process-that-has-joined.toml`
    /// - Profile: `faulty`
    JoinsProlongLoneWaits,

    /// A crash that no suspect explains takes back one conviction of each quarantined child, and postpones the first of any other.
    /// After several such crashes, suspects that are not convicted wait only briefly to be tried apart.
    ///
    /// Without it: Crashes of random nodes quarantine a harmless child for minutes.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/evidence/acquittal.rs` `take_back_convictions`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_crash_without_the_child_takes_back_a_conviction`
    /// - Scenario: `sim/regressions/node-crashes-without-the-quarantined-child.toml`
    /// - Profile: `faulty`
    OtherCrashesAcquit,

    /// Members send their evidence to those that join or ask.
    ///
    /// Without it: Each new process starts the culprit at once.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/evidence/reports.rs` `inform_members`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `new_members_learn_the_evidence`
    /// - Scenario: `sim/regressions/child-ends-its-process.toml`
    /// - Profile: `faulty`
    EvidenceIsPassedOn,

    /// A name that has gone down three times is a reserve until it has been steady for a while.
    ///
    /// Without it: A node that keeps going down moves its share each time.
    ///
    /// - Protects: speed
    /// - Code: `src/proto/scope/evidence/flapping.rs` `review_flapping`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_node_that_keeps_crashing_is_a_reserve`
    /// - Scenario: `sim/regressions/node-keeps-crashing.toml`
    /// - Profile: `faulty`
    FlappingNodesAreReserves,

    /// A node that is a reserve because it kept going down takes its share again as soon as a member that is no reserve goes down without
    /// leaving.
    ///
    /// Without it: A reserve idles while the others crash under its share.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope/evidence/flapping.rs` `has_other_gone_down`
    /// - Test: `sim/tests/rules/cluster/evidence.rs` `a_crash_of_another_node_ends_the_time_as_a_reserve`
    /// - Scenario: `sim/regressions/node-crashes-beside-a-reserve.toml`
    /// - Profile: `faulty`
    CrashesEndReserves,
}
