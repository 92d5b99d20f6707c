//! Rules for start permission: an owner asks before it starts a child, and a runner stops when it is asked.

use std::time::Duration;

use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Epoch, Rule, Rules};
use haulout::{Config, Outcome, Restart};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, NodeIdx, Options, Plan, Range, Treatment};

use crate::support::*;

/// Runs a child that takes 300 ms to stop on a, adds its owner b, and waits until it has moved.
fn moves_to_newcomer(rules: Rules) -> Guarantee {
    let mut cluster = cluster(rules, &["a"]);
    cluster.children().plan(stopping_in(millis(300)));
    let id = id_owned(&["a", "b"], &[(2, "b")]);
    run_child(&mut cluster, A, spec(&id, ""));
    cluster.add_node("b");
    cluster.expect(secs(10), "it runs on b", |cluster| runs_on(cluster, &id, B));
    no_overlap(&cluster)
}

/// Goal: the owner asks before it starts.
/// Method: a child moves to a newcomer.
#[test]
fn the_owner_asks_before_it_starts() {
    needs(Rule::Ask, moves_to_newcomer);
}

/// Goal: Free means that the child has stopped, not that it will stop. Method: a child that is slow to stop moves to a new node.
#[test]
fn free_is_sent_only_when_the_child_has_stopped() {
    needs(Rule::FreeOnlyWhenStopped, moves_to_newcomer);
}

/// Goal: every active member is asked, including one that can no longer own children. Method: the runner drains, and its child is slow to
/// stop.
#[test]
fn every_member_is_asked_even_one_that_drains() {
    needs(Rule::AskAll, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().plan(stopping_in(millis(300)));
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        run_child(&mut cluster, A, spec(&id, ""));
        let _ = cluster.leave(A);
        cluster.expect(secs(10), "it runs on b", |cluster| runs_on(cluster, &id, B));
        no_overlap(&cluster)
    });
}

/// Goal: a runner stops only when it is asked. Stopping earlier is safe, but the child is then down while the new owner asks the others.
/// Method: a child moves from a to b, and b's Ask takes 300 ms to reach c. The test compares the downtime.
#[test]
fn a_runner_stops_only_when_it_is_asked() {
    let gap = |rules| -> Duration {
        let mut cluster = cluster(rules, &["a", "c"]);
        let c = NodeIdx(1);
        let id = id_owned(&["a", "c", "b"], &[(2, "a"), (3, "b")]);
        let slow = id.clone();
        cluster.on_packet(move |packet| {
            let is_asked =
                has_message(packet, |message| asks(message, &slow)) || messages(packet).iter().any(is_relayed);
            if packet.to == c && is_asked { Treatment::Delay(millis(300)) } else { Treatment::Pass }
        });
        run_child(&mut cluster, A, spec(&id, ""));
        let b = cluster.add_node("b");
        cluster.expect(secs(10), "it runs on b", |cluster| runs_on(cluster, &id, b));
        no_overlap(&cluster).expect("safe in any case");
        let runs = runs(&cluster, &id);
        runs[1].began.since(runs[0].ended.expect("it has moved"))
    };
    assert_holds(|rules| {
        let gap = gap(rules);
        if gap < millis(10) {
            return Ok(());
        }
        assert!(gap > millis(200), "the slow Ask does not explain a downtime of {gap:?}");
        Err(format!("the child is down for {gap:?}"))
    });
}

/// Goal: an answer says which members its sender knows, and Free counts only when the owner knows them too. Otherwise two new nodes that do
/// not know each other both get permission. Method: b and c join through a at the same moment, and a's gossip and member tables do not
/// reach them. Only with some seeds is neither in the table that the other gets when it joins.
#[test]
fn answers_introduce_two_new_nodes_to_each_other() {
    let script = |rules, seed| -> Guarantee {
        let mut cluster = Cluster::new(Options { seed, sabotage: rules, seed_nodes: 1, ..Options::default() });
        let mut options = cluster.node_options();
        options.kinds = Vec::new();
        cluster.add_node_with("a", options);
        cluster.converge(RECOVERY);
        let start = cluster.start(A, spec("child", ""));
        accepted(&mut cluster, start);
        cluster.drop_if(|packet| {
            let is_table = |message: &Message| matches!(message, Message::Table(_));
            let tells = !swim(packet).is_empty() || messages(packet).iter().any(is_table);
            packet.from == A && !packet.is_stream && tells
        });
        cluster.add_node("b");
        cluster.add_node("c");
        cluster.expect(secs(3), "it runs", |cluster| !runs(cluster, "child").is_empty());
        cluster.run_for(millis(500));
        cluster.no_hook();
        no_overlap(&cluster)
    };
    needs(Rule::AnswersCarryMembers, |rules| (0..5).try_for_each(|seed| script(rules, seed)));
}

/// Goal: an answer reports that a version has ended. Otherwise an owner that missed the completion starts the child again. Method: b joins
/// and owns a's child, which completes just before b's Ask reaches a. b receives only the answer.
#[test]
fn answers_report_that_a_child_has_completed() {
    needs(Rule::AnswersCarryVersionStatus, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        cluster.children().plan(Plan::ending(Range::fixed(secs(3)), Outcome::Success));
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        let slow = Switch::on();
        let about = id.clone();
        let is_slow = slow.clone();
        cluster.drop_if(move |packet| {
            let is_early = is_slow.is_on() && has_message(packet, |message| asks(message, &about));
            is_early || packet.from == A && has_message(packet, |message| removes(message, &about))
        });
        run_child(&mut cluster, A, spec(&id, "").restart(Restart::Transient));
        cluster.run_for(millis(2_500));
        cluster.add_node("b");
        cluster.expect(secs(1), "it completes", |cluster| runs(cluster, &id)[0].succeeded());
        slow.set(false);
        is_gone(&mut cluster, &id)?;
        runs_were(&cluster, &id, 1)
    });
}

/// Goal: an answer reports earlier runs, so that the next run gets a higher number. Method: a runs a child, b never receives its claim, and
/// a leaves.
#[test]
fn answers_report_earlier_runs() {
    needs(Rule::AnswersCarryVersionStatus, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        let about = id.clone();
        cluster.drop_if(move |packet| packet.from == A && has_message(packet, |message| claims(message, &about)));
        run_child(&mut cluster, A, spec(&id, ""));
        let _ = cluster.leave(A);
        cluster.expect(secs(10), "it runs on b", |cluster| runs_on(cluster, &id, B));
        epochs_rise(&cluster, &id)
    });
}

/// Goal: an answer counts only in its own round. Method: a asks c, which has not joined the scope, and the answer is delayed. c joins, runs
/// the child and then drains. a asks again, and the old answer arrives while the child is still stopping on c.
#[test]
fn an_answer_counts_only_in_the_round_that_it_answers() {
    needs(Rule::AnswersBoundToRound, |rules| {
        let config = Config { confirm_timeout: None, ..Config::default() };
        // That rule refuses the old answer too, but only if the claim of c has arrived.
        let sabotage = rules.and(Rule::OvertakenFreesAreIgnored);
        let mut cluster = cluster_with(Options { sabotage, config, ..Options::default() }, &["a"]);
        cluster.children().plan(stopping_in(secs(1)));
        let mut options = cluster.node_options();
        options.joins = false;
        let c = cluster.add_node_with("c", options);
        let meets = |cluster: &Cluster, node| cluster.node(node).is_some_and(|node| !node.active().is_empty());
        cluster.expect(secs(10), "they meet", |cluster| meets(cluster, A) && meets(cluster, c));
        let id = id_owned(&["a", "c"], &[(2, "c")]);
        let late = Kept::default();
        let about = id.clone();
        let kept = late.clone();
        cluster.drop_if(move |packet| {
            let is_late = packet.from == c && has_message(packet, |message| answers(message, &about));
            if is_late {
                kept.keep(packet);
            }
            is_late
        });
        let start = cluster.start(A, spec(&id, ""));
        accepted(&mut cluster, start);
        cluster.expect(SOON, "c answers", |_| late.is_there());
        let join = cluster.join_scope(c, &cluster.options().scope.clone(), &["kind"], Vec::new());
        cluster.wait(join);
        cluster.expect(secs(10), "it runs on c", |cluster| runs_on(cluster, &id, c));
        let _ = cluster.leave(c);
        cluster.run_for(millis(50));
        late.deliver(&mut cluster, c, A);
        cluster.run_for(millis(500));
        no_overlap(&cluster)
    });
}

/// Goal: if a member disappears without answering, all others are asked again, because it may have changed the child. Method: b asks c,
/// which grants permission, and d, which does not receive the Ask. The child completes on d. c learns of that and b does not, and d is
/// replaced by a new instance that knows nothing.
#[test]
fn a_member_that_goes_without_having_answered_voids_the_round() {
    needs(Rule::DownVoidsRound, |rules| {
        let mut cluster = cluster(rules, &["c", "d"]);
        let [c, d] = [NodeIdx(0), NodeIdx(1)];
        cluster.children().plan(Plan::ending(Range::fixed(secs(3)), Outcome::Success));
        let id = id_owned(&["c", "d", "b"], &[(2, "d"), (3, "b")]);
        let deaf = Switch::on();
        let about = id.clone();
        let is_deaf = deaf.clone();
        let b = NodeIdx(2);
        cluster.drop_if(move |packet| {
            let asks_d = packet.from == b && packet.to == d && has_message(packet, |message| asks(message, &about));
            let tells_b = packet.from == d && packet.to == b && has_message(packet, |message| removes(message, &about));
            is_deaf.is_on() && (asks_d || tells_b || messages(packet).iter().any(is_relayed))
        });
        run_child(&mut cluster, c, spec(&id, "").restart(Restart::Transient));
        cluster.run_for(millis(2_500));
        cluster.add_node("b");
        cluster.expect(secs(1), "it completes", |cluster| runs(cluster, &id)[0].succeeded());
        cluster.expect(millis(5), "c knows of the completion", |cluster| !lists(cluster, c, &id));
        assert!(lists(&mut cluster, b, &id), "b does not know of the completion");
        cluster.crash(d);
        cluster.restart(d);
        deaf.set(false);
        is_gone(&mut cluster, &id)?;
        runs_were(&cluster, &id, 1)
    });
}

/// a has b's permission and is waiting for c's when it is paused until the others take over. c's answer is the first thing that a receives
/// afterwards.
fn resumes_with_an_old_permission(rules: Rules) -> Guarantee {
    let mut cluster = cluster(rules, &["a", "b", "c"]);
    let id = id_owned(&["a", "b", "c"], &[(3, "a")]);
    let late = late_answers(&mut cluster, &id);
    let start = cluster.start(A, spec(&id, ""));
    accepted(&mut cluster, start);
    cluster.expect(millis(50), "c answers", |_| late.is_there());
    cluster.run_for(millis(5));
    cluster.pause(A);
    cluster.no_hook();
    late.deliver(&mut cluster, C, A);
    cluster.expect(RECOVERY, "others take over", |cluster| runs_on(cluster, &id, B) || runs_on(cluster, &id, C));
    cluster.resume(A);
    cluster.run_for(secs(5));
    no_overlap(&cluster)
}

/// Drops c's answers to a about a child, and keeps the first one.
fn late_answers(cluster: &mut Cluster, id: &str) -> Kept {
    let late = Kept::default();
    let about = id.to_owned();
    let kept = late.clone();
    cluster.drop_if(move |packet| {
        let is_late = packet.from == C && packet.to == A && has_message(packet, |message| answers(message, &about));
        if is_late {
            kept.keep(packet);
        }
        is_late
    });
    late
}

/// Goal: permissions from before a pause do not count. Method: a pause in the middle of a round, longer than failure detection takes. Two
/// rules ensure this: permissions expire before others can take over, and a pause voids every round.
#[test]
fn a_paused_node_does_not_start_against_its_successor() {
    needs_one_of(Rule::FreeExpires, Rule::PauseVoidsRounds, resumes_with_an_old_permission);
}

/// a has b's permission and is waiting for c's when it is cut off. Once the others have taken the child over and `meanwhile` has run, c's
/// answer arrives.
fn is_cut_off_with_an_old_permission(rules: Rules, meanwhile: impl Fn(&mut Cluster)) -> Guarantee {
    // Which side declares the other down first is random. The test needs a seed where a is declared down first.
    let script = |seed| -> Option<Guarantee> {
        let config = Config { confirm_timeout: None, ..Config::default() };
        let options = Options { seed, sabotage: rules, config, ..Options::default() };
        let mut cluster = Cluster::new(options);
        for name in ["a", "b", "c"] {
            cluster.add_node(name);
            // Varies the phase of the nodes' probes.
            cluster.run_for(millis(100 * seed));
        }
        cluster.converge(RECOVERY);
        let id = id_owned(&["a", "b", "c"], &[(2, "a"), (3, "a")]);
        let late = late_answers(&mut cluster, &id);
        let start = cluster.start(A, spec(&id, ""));
        accepted(&mut cluster, start);
        cluster.expect(millis(50), "c answers", |_| late.is_there());
        cluster.run_for(millis(5));
        cluster.split(&[A]);
        let taken_over = |cluster: &mut Cluster| runs_on(cluster, &id, B) || runs_on(cluster, &id, C);
        cluster.expect(RECOVERY, "a node starts it", |cluster| !runs(cluster, &id).is_empty());
        if !taken_over(&mut cluster) || cluster.members(A).len() < 3 {
            return None;
        }
        meanwhile(&mut cluster);
        late.deliver(&mut cluster, C, A);
        cluster.run_for(millis(20));
        Some(no_overlap(&cluster))
    };
    (1..50).find_map(script).expect("a seed in which a is declared down first")
}

/// Goal: a permission expires before its receiver can be declared down, even without a pause. Method: the last answer of a round arrives
/// while its receiver is still cut off.
#[test]
fn a_permission_expires_before_its_receiver_can_be_declared_down() {
    needs(Rule::FreeExpires, |rules| is_cut_off_with_an_old_permission(rules, |_| {}));
}

/// Goal: permissions from before a node was declared down do not count. Method: the last answer of a round arrives after its receiver has
/// rejoined, and before it hears of the other run. Either of two rules is enough.
#[test]
fn a_node_that_was_declared_down_uses_no_old_permission() {
    let rejoin = |cluster: &mut Cluster| {
        cluster.drop_if(|packet| packet.to == A && has_message(packet, |_| true));
        cluster.heal();
        cluster.expect(RECOVERY, "a rejoins", |cluster| cluster.members(B).len() == 3);
    };
    needs_one_of(Rule::FreeExpires, Rule::RejoinVoidsRounds, |rules| is_cut_off_with_an_old_permission(rules, rejoin));
}

/// Goal: after a partition heals, the owner asks every other node that has the child to stop it. Otherwise a run that is newer than the
/// owner's and always fails to start is retried forever. Method: during a partition, a's child runs briefly on b and can't start there
/// again. Another child of the same kind keeps running on b, so b does not decline the kind.
#[test]
fn the_owner_asks_others_that_have_its_child_to_stop() {
    needs(Rule::Challenge, |rules| {
        // Otherwise b would pass the child on by itself, half a minute later.
        let mut cluster = cluster(rules.and(Rule::FailingIsDeclined), &["a", "b"]);
        let [id, other] = ["a", "b"].map(|owner| id_owned(&["a", "b"], &[(2, owner)]));
        run_child(&mut cluster, A, spec(&other, ""));
        let split = child(&id);
        let mut begun = 0;
        cluster.children().plan_with(move |node, start, _| {
            begun += usize::from(node == B && start.id == split);
            let crash = || Plan::ending(Range::fixed(millis(10)), Outcome::Error("tired".into()));
            (node == B && start.id == split).then(|| if begun == 1 { crash() } else { Plan::failing("not here") })
        });
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.cut(A, B);
        let tries = |cluster: &Cluster| runs(cluster, &id).iter().filter(|run| run.node == B).count();
        cluster.expect(RECOVERY, "b has tried", |cluster| tries(cluster) > 3);
        cluster.heal();
        cluster.run_for(RECOVERY);
        let before = tries(&cluster);
        cluster.run_for(secs(200));
        match tries(&cluster) - before {
            0 => runs_once(&mut cluster, &id, ""),
            more => Err(format!("b has started it {more} more times while a ran it")),
        }
    });
}

/// Runs a child on both sides of a partition. b's runs have higher numbers than those of a, the owner.
fn heals_with_two_runs(rules: Rules) -> Cluster {
    let mut cluster = cluster(rules, &["a", "b"]);
    let id = split_child();
    let mut crashes = 0;
    cluster.children().plan_with(move |node, _, _| {
        crashes += usize::from(node == B);
        let crashes_now = node == B && crashes <= 3;
        crashes_now.then(|| Plan::ending(Range::fixed(millis(10)), Outcome::Error("tired".into())))
    });
    run_child(&mut cluster, A, spec(&id, ""));
    cluster.cut(A, B);
    cluster.expect(RECOVERY, "b has restarted it", |cluster| runs(cluster, &id).len() == 5);
    cluster.run_for(secs(2));
    cluster.heal();
    cluster
}

fn split_child() -> String {
    id_owned(&["a", "b"], &[(2, "a")])
}

/// Goal: after a partition heals, one of two runs ends. Two rules ensure this: the owner asks the other node to stop, and a run yields to a
/// later one.
#[test]
fn duplicates_end_after_healing() {
    needs_one_of(Rule::Challenge, Rule::YieldToLaterRun, |rules| {
        runs_once(&mut heals_with_two_runs(rules), &split_child(), "")
    });
}

/// Goal: the run that survives a partition has the highest number of all, so that writes fenced with the other side's number do not lock it
/// out. Method: the side that does not own the child restarts it.
#[test]
fn a_run_yields_to_a_later_one() {
    needs(Rule::YieldToLaterRun, |rules| {
        let mut cluster = heals_with_two_runs(rules);
        runs_once(&mut cluster, &split_child(), "")?;
        let runs = runs(&cluster, &split_child());
        let highest: Option<Epoch> = runs.iter().map(|run| run.epoch).max();
        match runs.iter().find(|run| run.is_alive()) {
            Some(run) if Some(run.epoch) == highest => Ok(()),
            run => Err(format!("the highest was {highest:?}, and {run:?} runs")),
        }
    });
}

/// Goal: Asks are repeated. Method: the first answer is lost.
#[test]
fn a_lost_answer_is_asked_for_again() {
    needs(Rule::RetryAsks, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        let id = id_owned(&["a", "b"], &[(2, "a")]);
        let lost = Switch::default();
        let about = id.clone();
        cluster.drop_if(move |packet| {
            let drops = !lost.is_on() && has_message(packet, |message| answers(message, &about));
            lost.set(lost.is_on() || drops);
            drops
        });
        let start = cluster.start(A, spec(&id, ""));
        accepted(&mut cluster, start);
        cluster.run_for(RECOVERY);
        runs_once(&mut cluster, &id, "")
    });
}

/// Goal: a stale claim never blocks a start. Method: a child moves to b. The release of a's claim is lost, and no connection can be opened
/// to repair that.
#[test]
fn a_lost_release_blocks_nobody() {
    needs(Rule::ClaimsAreHints, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        let broken = Switch::default();
        let about = id.clone();
        let is_broken = broken.clone();
        cluster.drop_if(move |packet| {
            let is_release =
                |message: &ScopeMessage| matches!(message, ScopeMessage::DelOwned(..)) && claims(message, &about);
            let releases = has_message(packet, is_release);
            is_broken.set(is_broken.is_on() || releases);
            releases || packet.is_stream && is_broken.is_on()
        });
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.add_node("b");
        cluster.expect(secs(10), "a releases it", |_| broken.is_on());
        cluster.run_for(secs(30));
        if runs_on(&cluster, &id, B) { Ok(()) } else { Err("nobody runs it".into()) }
    });
}

/// Goal: a Temporary child is never moved, because it can't be started again. Method: a runs one, and c does not know where it runs. Its
/// new owner b joins and learns of it from c.
#[test]
fn a_temporary_child_never_yields() {
    needs(Rule::TemporaryStays, |rules| {
        let mut cluster = cluster(rules, &["a", "c"]);
        let id = id_owned(&["a", "c", "b"], &[(2, "a"), (3, "b")]);
        let about = id.clone();
        cluster.drop_if(move |packet| {
            // An exchange with a would also reveal it.
            let is_stream = packet.is_stream && [packet.from, packet.to].contains(&A);
            is_stream || packet.from == A && has_message(packet, |message| claims(message, &about))
        });
        run_child(&mut cluster, A, spec(&id, "").restart(Restart::Temporary));
        cluster.add_node("b");
        let asked = cluster.stats(A).answers_busy;
        cluster
            .expect(secs(10), "b asks", |cluster| cluster.stats(A).answers_busy > asked || !runs_on(cluster, &id, A));
        cluster.run_for(SOON);
        if runs_on(&cluster, &id, A) { Ok(()) } else { Err(format!("{:?}", runs(&cluster, &id))) }
    });
}

/// Goal: a node that joins does not interrupt a child that stays where it runs. Method: a runs such a child, and its owner b joins.
#[test]
fn a_staying_child_never_yields() {
    needs(Rule::StayingStays, |rules| {
        let mut cluster = cluster(rules, &["a", "c"]);
        let id = id_owned(&["a", "c", "b"], &[(2, "a"), (3, "b")]);
        run_child(&mut cluster, B, spec(&id, "").staying().expect("room for it"));
        cluster.add_node("b");
        cluster.run_for(secs(10));
        runs_were(&cluster, &id, 1)
    });
}

/// Goal: a slow `init` adds no downtime to a move. Method: a runs such a child, and its owner b joins.
#[test]
fn a_slow_init_runs_first() {
    assert_holds(|rules| {
        let mut cluster = cluster(rules, &["a", "c"]);
        let id = id_owned(&["a", "c", "b"], &[(2, "a"), (3, "b")]);
        cluster.children().plan_kind("kind", Plan { start_delay: Range::fixed(secs(5)), ..Plan::default() });
        run_child(&mut cluster, B, spec(&id, "").init_first().expect("room for it"));
        cluster.run_for(secs(10));
        cluster.add_node("b");
        cluster.run_for(secs(20));
        let runs = runs(&cluster, &id);
        let ended = runs[0].ended.ok_or("it has not moved")?;
        match runs[1].started.map(|started| started.since(ended)) {
            Some(gap) if gap < SOON => Ok(()),
            gap => Err(format!("it was down for {gap:?}")),
        }
    });
}

/// Goal: a child that waits for its node is not moved away and back when the node restarts. Method: its node leaves and returns. Then the
/// same happens with a node that the next owner has never known.
#[test]
fn a_child_waits_for_its_node() {
    needs(Rule::NodesAreAwaited, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let id = id_owned(&["a", "c", "b"], &[(2, "a"), (3, "b")]);
        run_child(&mut cluster, A, spec(&id, "").wait_for_node(secs(60)).expect("room for it"));
        let left = cluster.leave(B);
        let _ = cluster.wait(left);
        cluster.run_for(secs(5));
        cluster.restart(B);
        cluster.run_for(secs(10));
        runs_were(&cluster, &id, 2)
    });
}

/// Goal: a node that joins does not start children that wait for another node. Method: the first two candidates for a child leave at once,
/// and the second returns first.
#[test]
fn new_nodes_learn_which_nodes_are_absent() {
    needs_one_of(Rule::AbsencesAreTold, Rule::AnswersCarryAbsences, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c"]);
        let id = id_owned(&["a", "c", "b"], &[(2, "c"), (3, "b")]);
        run_child(&mut cluster, A, spec(&id, "").wait_for_node(secs(60)).expect("room for it"));
        for left in [B, C].map(|node| cluster.leave(node)) {
            let _ = cluster.wait(left);
        }
        for node in [C, B] {
            cluster.restart(node);
            cluster.run_for(secs(10));
        }
        runs_were(&cluster, &id, 2)
    });
}

/// Goal: a new node does not start children that wait for a node that went during its join. Method: that node crashes during a slow pull.
#[test]
fn a_node_that_goes_during_a_join_is_awaited() {
    scenario_needs(Rule::AnswersCarryAbsences, "awaited-node-goes-during-a-join");
}

/// Goal: a new node lets a child wait for the node of its last run, and not for one that has declined it before. Method: it joins while
/// such children wait.
#[test]
fn an_old_decline_does_not_end_a_wait() {
    assert_eq!(run_scenario("node-joins-while-declined-children-wait", Rules::default()), Ok(()));
}

/// Goal: a child waits for the node of its last run, although its next owner has seen only an earlier run. Method: the child moves from a
/// to b, whose claims never reach a. Then b leaves.
#[test]
fn a_child_waits_for_a_run_that_its_next_owner_has_missed() {
    needs(Rule::LastRunIsAwaited, |rules| {
        let mut cluster = cluster(rules, &["a"]);
        let id = id_owned(&["a", "b"], &[(2, "b")]);
        run_child(&mut cluster, A, spec(&id, "").wait_for_node(secs(60)).expect("room for it"));
        let about = id.clone();
        cluster.drop_if(move |packet| packet.from == B && has_message(packet, |message| claims(message, &about)));
        cluster.add_node("b");
        cluster.expect(secs(10), "it runs on b", |cluster| runs_on(cluster, &id, B));
        let left = cluster.leave(B);
        let _ = cluster.wait(left);
        cluster.run_for(secs(5));
        runs_were(&cluster, &id, 2)
    });
}

/// Goal: a completed child never runs again. Method: a Transient child succeeds.
#[test]
fn a_completed_child_is_done() {
    needs(Rule::CompletedIsDone, |rules| {
        let mut cluster = cluster(rules, &["a", "b"]);
        cluster.children().plan(Plan::ending(Range::fixed(millis(100)), Outcome::Success));
        run_child(&mut cluster, A, spec("child", "").restart(Restart::Transient));
        cluster.run_for(secs(10));
        runs_were(&cluster, "child", 1)
    });
}

/// Whether a message is relayed through a third node.
fn is_relayed(message: &Message) -> bool {
    matches!(message, Message::Relay(..) | Message::Relayed(..))
}

fn runs_were(cluster: &Cluster, id: &str, expected: usize) -> Guarantee {
    let runs = runs(cluster, id);
    if runs.len() == expected { Ok(()) } else { Err(format!("{} runs: {runs:?}", runs.len())) }
}

fn epochs_rise(cluster: &Cluster, id: &str) -> Guarantee {
    let epochs: Vec<Epoch> = runs(cluster, id).iter().map(|run: &Run| run.epoch).collect();
    if epochs.is_sorted_by(|earlier, later| earlier < later) { Ok(()) } else { Err(format!("{epochs:?}")) }
}

/// Goal: the Stopping state of a terminated child is announced unless the child stops at once. Method: a child takes a second to stop. The
/// test checks when its node announces that.
#[test]
fn a_slow_stop_is_announced_after_a_delay() {
    let mut cluster = cluster(Rules::default(), &["a", "b"]);
    cluster.children().plan(stopping_in(secs(1)));
    let id = id_owned(&["a", "b"], &[(2, "a")]);
    run_child(&mut cluster, A, spec(&id, ""));
    cluster.run_for(secs(5));
    let _ = cluster.terminate(A, &id);
    let is_reported = std::rc::Rc::new(std::cell::Cell::new(false));
    let seen = is_reported.clone();
    cluster.drop_if(move |packet| {
        seen.set(seen.get() || has_message(packet, |message| claims(message, &id)));
        false
    });
    cluster.run_for(millis(8));
    assert!(!is_reported.get());
    cluster.run_for(millis(8));
    assert!(is_reported.get());
}

/// Returns how many Asks b sends after it has begun to wait for room, which a child makes that takes this long to stop.
fn asks_after_wait_for_room(rules: Rules, wait: Duration) -> u64 {
    let mut cluster = Cluster::new(Options { sabotage: rules, ..Options::default() });
    cluster.let_children_reply();
    cluster.set_idle_timeout(Some(secs(600)));
    cluster.set_on_demand_max(Some(1));
    cluster.children().plan(stopping_in(wait));
    for name in ["a", "b"] {
        cluster.add_node(name);
    }
    cluster.converge(RECOVERY);
    let ids = ids_owned(&["a", "b"], "b", 2);
    for id in &ids {
        cluster.ask_on_demand(A, spec(id, ""), secs(10));
        cluster.run_for(millis(100));
    }
    assert!(runs(&cluster, &ids[1]).is_empty());
    let before = cluster.stats(B).asks_sent;
    cluster.expect(secs(5), "it has room", |cluster| runs_on(cluster, &ids[1], B));
    cluster.stats(B).asks_sent - before
}

/// Goal: a permission expires during a long wait, and a short wait costs no Asks. Method: waits for room of 3 s and of 300 ms.
#[test]
fn only_a_long_wait_asks_for_permission_again() {
    assert_eq!(asks_after_wait_for_room(Rules::default(), millis(300)), 0);
    needs(Rule::FreeExpires, |rules| match asks_after_wait_for_room(rules, secs(3)) {
        0 => Err("it has started with an old permission".into()),
        _ => Ok(()),
    });
}
