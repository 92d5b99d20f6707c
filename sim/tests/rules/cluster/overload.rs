//! Rules for nodes that are short of CPU time.

use std::assert_matches;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::wire::Message;
use haulout::proto::{ChildSet, Command, Reply, Rule, Rules};
use haulout::{Config, StateStatus};
use haulout_sim::{Cluster, NodeIdx, Options, Range, Treatment};

use crate::support::*;

/// Goal: overloaded nodes do not declare each other down, and do not add to the load. Method: five idle nodes share a processor for a
/// minute.
#[test]
fn an_overloaded_member_is_not_declared_down() {
    needs(Rule::OverloadExtendsProbeTimeouts, |rules| {
        let mut cluster = cluster(rules, &["a", "b", "c", "d", "e"]);
        run_child(&mut cluster, A, spec("seal", ""));
        cluster.run_for(secs(60));
        let nodes: Vec<_> = cluster.nodes().collect();
        cluster.share_processor(&nodes, 0.8);
        cluster.run_for(secs(60));
        match cluster.total_stats().members_down {
            0 => Ok(()),
            down => Err(format!("{down} live members were declared down")),
        }
    });
}

const CHILDREN: usize = 1_000;

fn apply_a_batch(cluster: &mut Cluster) {
    let specs = (0..CHILDREN).map(|number| spec(&format!("set/{number}"), ""));
    let scope = cluster.scope();
    let set = ChildSet::new("set", 1, specs).expect("a set");
    let _ = cluster.send(A, Command::Apply { scope, set });
}

/// Returns how long a thousand children take to start on five nodes whose shared processor gives them `part` of what they need when idle.
fn time_to_start_a_batch(rules: Rules, part: f64, seed: u64) -> Result<Duration, String> {
    let mut cluster = cluster_with(Options { sabotage: rules, ..Options::seeded(seed) }, &["a", "b", "c", "d", "e"]);
    cluster.run_for(secs(60));
    let nodes: Vec<_> = cluster.nodes().collect();
    cluster.share_processor(&nodes, part);
    apply_a_batch(&mut cluster);
    for second in 1..=RECOVERY.as_secs() {
        cluster.run_for(secs(1));
        if cluster.journal().runs().iter().filter(|run| run.is_alive()).count() >= CHILDREN {
            return Ok(secs(second));
        }
    }
    Err(format!("seed {seed}: the batch has not started after {RECOVERY:?}"))
}

/// Goal: members that are busy with a batch are not loaded further by repeated Asks. Method: they need seconds to answer the Asks of a
/// thousand starts.
#[test]
#[ignore = "slow"]
fn a_batch_starts_although_members_are_busy() {
    for seed in 0..4 {
        let time = time_to_start_a_batch(Rules::default(), 20.0, seed).unwrap();
        assert!(time <= secs(25), "seed {seed}: {time:?}");
    }
}

/// Goal: a batch starts although most permissions expire before they arrive. Method: as above, with a quarter of the CPU time. Single
/// seeds take 48 to 70 s with the rule and 50 to 82 s without it, so the test judges the mean.
#[test]
#[ignore = "slow"]
fn a_batch_starts_although_answers_arrive_too_late() {
    const SEEDS: u32 = 12;
    needs(Rule::LateAnswersUpdateRoundTrip, |rules| {
        let mut total = Duration::ZERO;
        for seed in 0..SEEDS {
            total += time_to_start_a_batch(rules, 5.0, seed.into())?;
        }
        let mean = total / SEEDS;
        if mean <= secs(60) { Ok(()) } else { Err(format!("a batch takes {mean:?} on average")) }
    });
}

/// Goal: a node that lags behind its input does not start a child without permission from members whose answers it has not read. Method:
/// the owner has lagged for a while, and lags by more than `confirm_timeout` when a child is due to start.
#[test]
fn a_lagging_node_considers_no_member_silent() {
    needs(Rule::OverloadExtendsConfirmTimeout, |rules| {
        let names = ["a", "b", "c"];
        let mut cluster = cluster(rules, &names);
        let id = ids_owned(&names, "a", 1).remove(0);
        cluster.slow(A, Some(Range::millis(200, 200)));
        cluster.run_for(secs(5));
        let start = cluster.start(A, spec(&id, ""));
        // The answers behave as if they were unread in its socket.
        let late = id.clone();
        cluster.on_packet(move |packet| {
            let is_relayed = messages(packet).iter().any(|message| matches!(message, Message::Relayed(..)));
            if is_relayed || has_message(packet, |message| answers(message, &late)) {
                Treatment::Hold
            } else {
                Treatment::Pass
            }
        });
        accepted(&mut cluster, start);
        cluster.run_for(secs(2));
        cluster.no_hook();
        cluster.slow(A, None);
        runs_once(&mut cluster, &id, "")?;
        if cluster.stats(A).starts_without_answer == 0 {
            Ok(())
        } else {
            Err(format!("{id} started without permission"))
        }
    });
}

/// Goal: a node that takes over many children is not overloaded by its own Asks. Method: five nodes with a thousand children share an
/// overloaded processor, and one of them is paused until it is declared down.
#[test]
#[ignore = "slow"]
fn a_busy_node_gets_its_children_back() {
    assert_holds(|rules| (0..4).try_for_each(|seed| gets_its_children_back(rules, seed)));
}

fn gets_its_children_back(rules: Rules, seed: u64) -> Guarantee {
    let mut cluster = cluster_with(Options { sabotage: rules, ..Options::seeded(seed) }, &["a", "b", "c", "d"]);
    apply_a_batch(&mut cluster);
    cluster.run_for(secs(30));
    let last = cluster.add_node("e");
    cluster.run_for(secs(20));
    let running =
        |cluster: &Cluster| cluster.journal().runs().iter().filter(|run| run.is_alive() && run.node == last).count();
    let share = running(&cluster);
    let nodes = cluster.nodes().collect::<Vec<_>>();
    cluster.share_processor(&nodes, 3.0);
    cluster.pause(last);
    cluster.run_for(secs(25));
    cluster.resume(last);
    let before = cluster.total_stats().asks_sent;
    cluster.run_for(secs(130));
    let back = running(&cluster);
    let asks = cluster.total_stats().asks_sent - before;
    // Ten times the cost of asking the four others once.
    let is_kept = back == share && asks <= 40 * share as u64;
    if is_kept { Ok(()) } else { Err(format!("seed {seed}: it runs {back} of {share} children after {asks} asks")) }
}

/// Goal: an overloaded node does not confirm a terminate before the others have it. Method: the node has been late for a while, and its
/// removal is delayed for longer than `confirm_timeout`, as in the queue of a socket.
#[test]
fn an_overloaded_node_waits_longer_before_it_confirms_a_terminate() {
    needs(Rule::OverloadExtendsConfirmTimeout, |rules| {
        let names = ["a", "b"];
        let mut cluster = cluster(rules, &names);
        let id = ids_owned(&names, "b", 1).remove(0);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.slow(A, Some(Range::millis(200, 200)));
        cluster.run_for(secs(5));
        let removed = id.clone();
        cluster.on_packet(move |packet| {
            if has_message(packet, |message| removes(message, &removed)) { Treatment::Hold } else { Treatment::Pass }
        });
        let terminate = cluster.terminate(A, &id);
        cluster.run_for(secs(3));
        cluster.no_hook();
        cluster.slow(A, None);
        accepted(&mut cluster, terminate);
        is_gone(&mut cluster, &id)?;
        match cluster.stats(A).answers_unconfirmed {
            0 => Ok(()),
            _ => Err(format!("the terminate of {id} was confirmed without b")),
        }
    });
}

/// Makes a node need `cost` for each message of a scope, and returns the time for which such messages are queued there. The caller counts
/// that down. Unlike with `share_processor`, probes overtake the queue, as they do in the runtime.
fn queue_scope_messages(cluster: &mut Cluster, node: NodeIdx, cost: Duration) -> Rc<Cell<Duration>> {
    let backlog = Rc::new(Cell::new(Duration::ZERO));
    let queued = backlog.clone();
    cluster.on_packet(move |packet| {
        let is_queued =
            |message: &&Message| matches!(message, Message::Scoped(_) | Message::Delta(_) | Message::Relayed(..));
        let count = messages(packet).iter().filter(is_queued).count();
        if packet.to != node || count == 0 {
            return Treatment::Pass;
        }
        queued.set(queued.get() + cost * count as u32);
        Treatment::Delay(queued.get())
    });
    backlog
}

/// Goal: an overloaded node is not swamped by repeated Asks, so it leaves within the default timeout. Method: it runs about 250
/// children with states, and needs a millisecond for each message, while the other nodes are fast.
#[test]
#[ignore = "slow"]
fn an_overloaded_node_leaves_in_time() {
    needs(Rule::QueuedAsksAreNotRepeated, |rules| (0..4).try_for_each(|seed| leaves_in_time(rules, seed)));
}

fn leaves_in_time(rules: Rules, seed: u64) -> Guarantee {
    const STEP: Duration = Duration::from_millis(10);
    // A longer timeout shows how long the leave takes.
    let config = Config { leave_timeout: secs(60), ..Options::default().config };
    let options = Options { sabotage: rules, config, ..Options::seeded(seed) };
    let mut cluster = cluster_with(options, &["a", "b", "c", "d"]);
    cluster.children().hand_over_bytes(500);
    apply_a_batch(&mut cluster);
    cluster.run_for(secs(40));

    let backlog = queue_scope_messages(&mut cluster, A, millis(1));
    let leave = cluster.leave(A);
    let deadline = cluster.now() + Config::default().leave_timeout;
    while cluster.reply(leave).is_none() {
        if cluster.now() >= deadline {
            return Err(format!("seed {seed}: it has not left, and has a backlog of {:?}", backlog.get()));
        }
        cluster.run_for(STEP);
        backlog.set(backlog.get().saturating_sub(STEP));
    }
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));

    cluster.run_for(secs(3));
    let journal = cluster.journal();
    let moved = CHILDREN..journal.runs().len();
    assert!(moved.len() > CHILDREN / 5, "only {} children have moved", moved.len());
    let lost = moved.filter(|run| journal.state_status(*run) != StateStatus::Inherited).count();
    if lost == 0 { Ok(()) } else { Err(format!("seed {seed}: {lost} states were lost")) }
}
