//! Rules for state transfer: over links with limited bandwidth, from leaving nodes, and the reporting of lost states.

use std::assert_matches;
use std::time::Duration;

use haulout::proto::{Reply, Rule, Rules};
use haulout::{Config, LeaveError, StateStatus};
use haulout_sim::{Cluster, Link, NodeIdx, Options, PacketClass, Plan, Range};

use crate::support::*;

/// Returns a link of 10 Mbit/s with an unbounded queue.
fn slow_link() -> Link {
    Link { bandwidth: Some(1_250_000), queue_bytes: 64 << 20, ..Link::default() }
}

/// Nodes a and b on a slow link. Node a runs `count` children that will hand over `bytes` each.
fn two_nodes(rules: Rules, count: usize, bytes: usize, leave_timeout: Duration) -> Cluster {
    let config = Config { leave_timeout, ..Options::default().config };
    let options = Options { sabotage: rules, config, link: slow_link(), ..Options::default() };
    let mut cluster = cluster_with(options, &["a", "b"]);
    cluster.children().hand_over_bytes(bytes);
    for id in ids_owned(&["a", "b"], "a", count).iter() {
        run_child(&mut cluster, A, spec(id, ""));
    }
    cluster
}

fn leave(cluster: &mut Cluster, node: NodeIdx) -> Result<(), LeaveError> {
    let leave = cluster.leave(node);
    let Reply::Left(result) = cluster.wait(leave) else { panic!("unexpected reply to a leave") };
    cluster.run_for(secs(3));
    result
}

/// Returns how many runs saw this state status.
fn count_with_status(cluster: &Cluster, status: StateStatus) -> usize {
    let journal = cluster.journal();
    (0..journal.runs().len()).filter(|place| journal.state_status(*place) == status).count()
}

/// Every run but the first `count` has inherited a state, and no node has counted a loss.
fn all_inherit(cluster: &Cluster, count: usize) -> Guarantee {
    let later = cluster.journal().runs().len() - count;
    let inherited = count_with_status(cluster, StateStatus::Inherited);
    let lost = cluster.total_stats().states_lost;
    let is_right = later > 0 && inherited == later && lost == 0;
    is_right
        .then_some(())
        .ok_or_else(|| format!("{inherited} of {later} runs inherited a state, {lost} counted as lost"))
}

/// Goal: a leaving node stays until its states have arrived. Method: one state that takes four seconds.
#[test]
fn a_leaving_node_stays_until_its_states_have_arrived() {
    needs(Rule::LeaveWaitsForStates, |rules| {
        let mut cluster = two_nodes(rules, 1, 5_000_000, secs(10));
        leave(&mut cluster, A).map_err(|error| error.to_string())?;
        all_inherit(&cluster, 1)
    });
}

/// Goal: a transfer may take longer than `state_timeout`. Method: the same state, and the default of two seconds.
#[test]
fn a_transfer_that_makes_progress_does_not_time_out() {
    needs(Rule::ProgressResetsStateTimeout, |rules| {
        let mut cluster = two_nodes(rules, 1, 5_000_000, secs(10));
        leave(&mut cluster, A).map_err(|error| error.to_string())?;
        all_inherit(&cluster, 1)
    });
}

/// Goal: a transfer does not hold up failure detection. Method: the same state; nobody may miss a heartbeat.
#[test]
fn a_transfer_does_not_delay_heartbeats() {
    needs(Rule::StateHasWindow, |rules| {
        let mut cluster = two_nodes(rules, 1, 5_000_000, secs(10));
        let _ = leave(&mut cluster, A);
        let missed = cluster.stats(B).pulses_missed;
        if missed == 0 { all_inherit(&cluster, 1) } else { Err(format!("{missed} heartbeats were missed")) }
    });
}

/// Goal: a child runs until the link has room for its state. Method: 60 states that take five seconds together.
#[test]
fn each_child_is_down_only_briefly() {
    assert_holds(|rules| {
        let mut cluster = two_nodes(rules, 60, 100_000, secs(10));
        let began = cluster.now();
        leave(&mut cluster, A).map_err(|error| error.to_string())?;
        all_inherit(&cluster, 60)?;
        let journal = cluster.journal();
        let last = journal.runs().last().expect("a run").began.since(began);
        assert!(last < millis(5_500), "the link was idle: {last:?}");
        let down = |id| {
            journal
                .of(id)
                .last()
                .expect("a run")
                .began
                .since(journal.of(id).next().and_then(|run| run.ended).expect("an end"))
        };
        let longest = journal.runs().iter().map(|run| down(&run.id)).max().expect("children");
        if longest < millis(500) { Ok(()) } else { Err(format!("a child was down for {longest:?}")) }
    });
}

/// Goal: children that wait for the link cause almost no traffic. Method: 700 states that take six seconds in total. The test counts the
/// Asks.
#[test]
#[ignore = "slow"]
fn children_that_wait_for_the_link_are_not_asked_for() {
    assert_holds(|rules| {
        let mut cluster = two_nodes(rules, 700, 10_000, secs(10));
        leave(&mut cluster, A).map_err(|error| error.to_string())?;
        all_inherit(&cluster, 700)?;
        let asks = cluster.stats(B).asks_sent;
        if asks < 3_500 { Ok(()) } else { Err(format!("{asks} asks")) }
    });
}

/// Goal: children that are slow to stop are not stopped one after the other. Method: 100 small states, and two seconds for each stop.
#[test]
fn slow_stops_overlap() {
    let mut cluster = cluster(Rules::default(), &["a", "b"]);
    cluster.children().hand_over_bytes(1_000);
    cluster.children().plan(stopping_in(secs(2)));
    for id in ids_owned(&["a", "b"], "a", 100).iter() {
        run_child(&mut cluster, A, spec(id, ""));
    }
    let leave = cluster.leave(A);
    cluster.expect(millis(4_500), "it has left", |cluster| cluster.reply(leave).is_some());
    all_inherit(&cluster, 100).unwrap();
}

/// Goal: no state is lost while successors leave too. Method: four of five nodes leave a few milliseconds apart, with starts that take
/// a while, over several seeds.
#[test]
fn states_survive_several_nodes_that_leave() {
    for seed in 0..6 {
        let link = Link { bandwidth: Some(12_500_000), ..Link::default() };
        let mut cluster = cluster_with(Options { seed, link, ..Options::default() }, &["a", "b", "c", "d", "e"]);
        cluster.children().hand_over_bytes(40_000);
        cluster.children().plan(Plan { start_delay: Range::millis(0, 10), ..Plan::default() });
        for number in 0..40 {
            run_child(&mut cluster, A, spec(&format!("child-{number}"), ""));
        }
        for node in 1..5 {
            let _ = cluster.leave(NodeIdx(node));
            cluster.run_for(millis(1 + 3 * seed));
        }
        cluster.expect(secs(5), "they have left", |cluster| cluster.up() == [A]);
        cluster.converge(RECOVERY);
        all_inherit(&cluster, 40).unwrap_or_else(|seen| panic!("seed {seed}: {seen}"));
    }
}

/// Goal: reaching `leave_timeout` during a transfer is an error, and the remaining node counts and reports each loss once. Method: 20
/// states that take 16 seconds, and a timeout of two seconds.
#[test]
fn states_that_outlast_the_leave_are_reported() {
    needs(Rule::StateIsAnnounced, |rules| {
        let mut cluster = two_nodes(rules, 20, 1_000_000, secs(2));
        let Err(LeaveError::StatesLost { children }) = leave(&mut cluster, A) else { panic!("no error") };
        let lost = 20 - count_with_status(&cluster, StateStatus::Inherited);
        let counted = [cluster.stats(B).states_lost, cluster.total_stats().states_lost].map(|count| count as usize);
        let seen = (children.len(), count_with_status(&cluster, StateStatus::Lost), counted);
        if lost > 10 && seen == (lost, lost, [lost; 2]) { Ok(()) } else { Err(format!("{lost} are lost: {seen:?}")) }
    });
}

/// Goal: a stalled transfer delays a leave only briefly, and is not an error. Method: TCP to the successor is blocked.
#[test]
fn a_node_leaves_after_its_transfers_have_timed_out() {
    let mut cluster = two_nodes(Rules::default(), 12, 100_000, secs(10));
    cluster.cut_class(A, B, PacketClass::Streams);
    let began = cluster.now();
    assert_eq!(leave(&mut cluster, A), Ok(()));
    assert!(cluster.now().since(began) < secs(9), "it has waited for leave_timeout");
    assert_eq!((count_with_status(&cluster, StateStatus::Lost), cluster.stats(B).states_lost), (12, 12));
    assert_eq!(cluster.total_stats().states_lost, 12);
}

/// Goal: a state outlives a successor that dies. Method: the first successor loses power in the middle of the transfer.
#[test]
fn a_state_goes_to_the_next_successor() {
    let mut cluster = cluster_with(Options { link: slow_link(), ..Options::default() }, &["a", "b", "c"]);
    cluster.children().hand_over_bytes(1_000_000);
    let owned_by_b = ids_owned(&["b", "c"], "b", 20);
    let id = ids_owned(&["a", "b", "c"], "a", 20).into_iter().find(|id| owned_by_b.contains(id)).expect("an id");
    run_child(&mut cluster, A, spec(&id, ""));
    let leave = cluster.leave(A);
    cluster.run_for(millis(300));
    cluster.lose_power(B);
    assert_matches!(cluster.wait(leave), Reply::Left(Ok(())));
    all_inherit(&cluster, 1).unwrap();
}

/// Goal: a state without a successor is counted by a node that stays, and a later run learns of it. Method: the only node that knows
/// the kind is restarted.
#[test]
fn a_state_without_a_successor_is_reported() {
    let mut cluster = cluster(Rules::default(), &["a"]);
    let mut options = cluster.node_options();
    options.kinds = vec!["other".into()];
    cluster.add_node_with("b", options);
    cluster.converge(RECOVERY);
    cluster.children().hand_over();
    run_child(&mut cluster, A, spec("child", ""));
    assert_eq!(leave(&mut cluster, A), Ok(()));
    assert_eq!([cluster.stats(B).states_lost, cluster.total_stats().states_lost], [1, 1]);
    cluster.restart(A);
    runs_once(&mut cluster, "child", "").unwrap();
    assert_eq!((count_with_status(&cluster, StateStatus::Lost), cluster.total_stats().states_lost), (1, 1));
}

/// Goal: a short pause of the sender loses no state. Method: it is paused during a transfer, for longer than `confirm_timeout`.
#[test]
fn a_start_waits_for_a_sender_that_is_paused() {
    needs(Rule::StateSenderIsAwaited, |rules| {
        let mut cluster = two_nodes(rules, 1, 1_000_000, secs(10));
        let _ = cluster.leave(A);
        cluster.run_for(millis(300));
        cluster.pause(A);
        cluster.run_for(millis(1_300));
        cluster.resume(A);
        cluster.run_for(secs(5));
        all_inherit(&cluster, 1)
    });
}

/// Goal: the next run can tell a crash during a transfer from one before the stop. Method: a node with ten states is killed in its leave.
#[test]
fn a_crash_makes_states_lost_or_unknown() {
    let mut cluster = two_nodes(Rules::default(), 10, 1_000_000, secs(10));
    let _ = cluster.leave(A);
    cluster.run_for(millis(300));
    let stopped = cluster.journal().runs().iter().filter(|run| !run.is_alive()).count();
    cluster.crash(A);
    cluster.converge(RECOVERY);
    assert!((1..10).contains(&stopped));
    assert_eq!(
        [StateStatus::Lost, StateStatus::Unknown].map(|status| count_with_status(&cluster, status)),
        [stopped, 10 - stopped]
    );
    assert_eq!(cluster.total_stats().states_lost, stopped as u64);
}

/// Goal: the next run does not see "no state" if the previous one had no chance to hand it over. Method: a child ignores the stop signal
/// until it is aborted.
#[test]
fn the_state_of_an_aborted_run_is_unknown() {
    let mut cluster = cluster(Rules::default(), &["a", "b"]);
    cluster.children().hand_over();
    cluster.children().plan(stopping_in(secs(60)));
    run_child(&mut cluster, A, spec(&id_owned(&["a", "b"], &[(2, "a")]), ""));
    assert_eq!(leave(&mut cluster, A), Ok(()));
    assert_eq!((count_with_status(&cluster, StateStatus::Unknown), cluster.total_stats().states_lost), (1, 0));
}
