//! Rules for slow members, and for clusters whose changes spread by gossip.

use std::time::Duration;

use haulout::proto::{Command, Fanout, Rule, Rules};
use haulout::{ChildStatus, Config, Profile};
use haulout_sim::{Cluster, Link, NodeIdx, Options, Range, Watch};

use crate::support::*;

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const D: NodeIdx = NodeIdx(3);

/// Returns four nodes, of which d has this round trip to all others.
fn with_a_late_member(rules: Rules, profile: Profile, round_trip: Duration) -> Cluster {
    let config = Config { profile, ..Config::default() };
    let mut cluster = cluster_with(Options { sabotage: rules, config, ..Options::default() }, &NAMES);
    let link = Link { delay: Range::fixed(round_trip / 2), ..cluster.options().link };
    for other in [A, B, C] {
        cluster.set_link_between(other, D, Some(link));
        cluster.set_link_between(D, other, Some(link));
    }
    cluster
}

/// Checks that each of these children has begun a run within `limit` after its time.
fn start_within(cluster: &Cluster, due: &[(String, haulout::proto::Time)], limit: Duration) -> Guarantee {
    for (id, since) in due {
        let id = child(id);
        let began = cluster.journal().of(&id).map(|run| run.began).find(|began| began >= since);
        if began.is_none_or(|began| began.since(*since) > limit) {
            return Err(format!("{id} starts after {:?}", began.map(|began| began.since(*since))));
        }
    }
    Ok(())
}

/// Starts children on b for ten seconds, and then lets c crash. Checks that d delays neither by much more than `confirm_timeout`. Other
/// children are terminated while they wait, so that d also answers rounds that were abandoned.
fn starts_and_fails_over(rules: Rules, profile: Profile, round_trip: Duration) -> Guarantee {
    let mut cluster = with_a_late_member(rules, profile, round_trip);
    let mut due = Vec::new();
    for [id, abandoned] in ids_owned(&NAMES, "b", 80).as_chunks().0 {
        let _ = cluster.start(A, spec(id, ""));
        due.push((id.clone(), cluster.now()));
        let _ = cluster.start(A, spec(abandoned, ""));
        cluster.run_for(millis(50));
        let _ = cluster.terminate(A, abandoned);
        cluster.run_for(millis(200));
    }
    cluster.run_for(secs(2));
    start_within(&cluster, &due, millis(1_200))
        .map_err(|seen| format!("with a round trip of {round_trip:?}, {seen}"))?;

    let heirs = ids_owned(&["a", "b", "d"], "b", 200);
    let ids = Vec::from_iter(ids_owned(&NAMES, "c", 30).into_iter().filter(|id| heirs.contains(id)));
    for id in &ids {
        run_child(&mut cluster, A, spec(id, ""));
    }
    cluster.crash(C);
    cluster.expect(secs(60), "b misses c", |cluster| cluster.members(B).iter().all(|member| &*member.name != "c"));
    let due = Vec::from_iter(ids.into_iter().map(|id| (id, cluster.now())));
    cluster.run_for(secs(2));
    start_within(&cluster, &due, millis(1_200)).map_err(|seen| format!("in a failover with {round_trip:?}, {seen}"))
}

/// Goal: a member that answers just after its permissions have expired does not stop all starts.
#[test]
fn a_late_member_is_skipped_like_a_silent_one() {
    needs(Rule::LateAnswersEndNoSilence, |rules| starts_and_fails_over(rules, Profile::Lan, millis(1_270)));
}

/// Goal: that holds at any round trip with which the member stays in the cluster, for starts and for failovers.
#[test]
#[ignore = "slow"]
fn no_round_trip_delays_a_start_for_long() {
    let lan = (100..=1_500).step_by(70).map(|round_trip| (Profile::Lan, round_trip));
    let wan = (500..=8_000).step_by(750).map(|round_trip| (Profile::Wan, round_trip));
    for (profile, round_trip) in lan.chain(wan) {
        starts_and_fails_over(Rules::default(), profile, millis(round_trip)).unwrap();
    }
}

/// Goal: in a large cluster, a node that waits for a child or watches it does not wait for gossip. Method: a third node waits while
/// children start, and watches while they are updated.
#[test]
fn waiters_hear_of_a_run_at_once() {
    assert_holds(|rules| {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
        let config = Config { profile: Profile::Lan, ..Config::default() };
        let options = Options { sabotage: rules, config, fanout: Fanout::at_most(2), ..Options::default() };
        let mut cluster = cluster_with(options, &names);
        for id in ids_owned(&names, "b", 8) {
            let began = cluster.now();
            let start = cluster.start(A, spec(&id, ""));
            accepted(&mut cluster, start);
            let running = cluster.wait_until_running(C, &id);
            cluster.wait(running);
            let waited = cluster.now().since(began);
            if waited > millis(50) {
                return Err(format!("the wait for {id} takes {waited:?}"));
            }

            cluster.watch_child(C, cluster.scope(), &child(&id));
            cluster.run_for(secs(70));
            let before = cluster.watches().last().and_then(Watch::last).cloned();
            let update = cluster.update(A, spec(&id, "new"));
            accepted(&mut cluster, update);
            cluster.run_for(millis(50));
            let after = cluster.watches().last().and_then(Watch::last);
            if !matches!(after, Some(ChildStatus::Running(_))) || after == before.as_ref() {
                return Err(format!("50 ms after an update, the watcher of {id} has {after:?}"));
            }
        }
        Ok(())
    });
}

/// Goal: waits that have ended leave room for further ones. Method: more awaited starts than a node follows at once, and then a few.
#[test]
#[ignore = "slow"]
fn waiters_hear_at_once_after_a_batch() {
    let names = ["a", "b", "c", "d", "e", "f"];
    let config = Config { profile: Profile::Lan, ..Config::default() };
    let mut cluster = cluster_with(Options { config, fanout: Fanout::at_most(2), ..Options::default() }, &names);
    for number in 1..=11_000 {
        let id = format!("batch/{number}");
        let _ = cluster.start(A, spec(&id, ""));
        let _ = cluster.wait_until_running(A, &id);
        if number % 500 == 0 {
            cluster.run_for(millis(100));
        }
    }
    cluster.run_for(secs(15));
    for id in ids_owned(&names, "b", 6) {
        let began = cluster.now();
        run_child(&mut cluster, A, spec(&id, ""));
        assert!(cluster.now().since(began) < millis(50), "{id}");
    }
}

/// Goal: the start and idle stop of a child cost each node less than 1 kB, in a cluster that uses gossip, and all nodes agree soon after.
#[test]
#[ignore = "slow"]
fn children_that_come_and_go_need_no_gossip() {
    let mut cluster =
        Cluster::new(Options { config: Config { profile: Profile::Lan, ..Config::default() }, ..Options::default() });
    cluster.let_children_reply();
    cluster.set_reply_bytes(0);
    cluster.set_idle_timeout(Some(secs(2)));
    let nodes = Vec::from_iter((0..30).map(|number| cluster.add_node(&format!("node-{number}"))));
    cluster.converge(RECOVERY);
    let sent = |cluster: &Cluster| cluster.traffic().datagram_bytes + cluster.traffic().frame_bytes;
    let before = sent(&cluster);
    for (number, node) in nodes.iter().cycle().take(600).enumerate() {
        cluster.ask_on_demand(*node, spec(&format!("session/{number}"), ""), secs(5));
        cluster.run_for(millis(10));
    }
    cluster.run_for(millis(2_500));
    assert!(cluster.converged());
    let bytes = (sent(&cluster) - before) / (600 * 30);
    assert!(bytes < 1_000, "{bytes} bytes");
}

/// Goal: a claim whose gossip was lost reaches all members without a pull. Method: a child restarts while its node is cut off, and
/// nothing passes over TCP afterwards.
#[test]
fn a_restart_during_a_short_cut_is_gossiped_afterwards() {
    needs(Rule::UnheardRumoursAreRepeated, |rules| {
        let names = ["a", "b", "c", "d", "e", "f"];
        let options = Options { sabotage: rules, fanout: Fanout::at_most(2), ..Options::default() };
        let mut cluster = cluster_with(options, &names);
        let id = ids_owned(&names, "b", 1).remove(0);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.run_for(secs(10));

        cluster.split(&[B]);
        let _ = cluster.send(B, Command::Restart { scope: cluster.scope(), id: child(&id) });
        cluster.expect(secs(2), "it has restarted", |cluster| runs(cluster, &id).len() == 2);
        // This is longer than the gossip of a rumour lasts.
        cluster.run_for(millis(700));
        cluster.heal();
        cluster.drop_if(|packet| packet.is_stream);
        cluster.run_for(secs(1));
        let [_, restarted] = &runs(&cluster, &id)[..] else { panic!("the child has not restarted once") };
        for node in cluster.up() {
            let epoch = cluster.listing(node).and_then(|children| Some(children.first()?.epoch));
            if epoch != Some(restarted.epoch) {
                return Err(format!("{} lists the epoch {epoch:?}", cluster.name(node)));
            }
        }
        Ok(())
    });
}
