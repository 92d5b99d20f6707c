//! Rules for calls that are delayed on their connection while their child moves.

use std::assert_matches;

use haulout::proto::{Command, Rule, Rules};
use haulout::{Config, Key, Security};
use haulout_sim::{Cluster, NodeIdx, Options, PacketClass, Treatment};

use super::delivery::{ask, results, with_child};
use crate::support::*;

/// Holds up the frames from one node to another, except for the next `passed` ones. Datagrams are not affected.
fn hold_frames(cluster: &mut Cluster, from: NodeIdx, to: NodeIdx, passed: usize) {
    let mut frames = 0;
    cluster.on_packet(move |packet| {
        let is_meant = packet.is_stream && (packet.from, packet.to) == (from, to);
        frames += usize::from(is_meant);
        if is_meant && frames > passed { Treatment::Hold } else { Treatment::Pass }
    });
}

fn release(cluster: &mut Cluster) {
    assert!(cluster.held() > 0, "no frame was held");
    cluster.no_hook();
    cluster.release();
}

fn all_succeed(cluster: &mut Cluster) -> Result<(), String> {
    cluster.run_for(secs(6));
    let results = results(cluster);
    if results.iter().all(|result| matches!(result, Some(Ok(_)))) { Ok(()) } else { Err(format!("{results:?}")) }
}

/// Goal: a leave loses no request on a new connection. Method: the last frame of the handshake and the request behind it are delayed.
#[test]
fn a_node_that_leaves_waits_for_a_caller_that_it_has_welcomed() {
    needs(Rule::LeaveAwaitsWelcomedCallers, |rules| {
        let (mut cluster, id) = with_child(rules, &["a", "b", "c"]);
        hold_frames(&mut cluster, A, B, 1);
        ask(&mut cluster, A, &id, secs(5));
        cluster.run_for(millis(20));
        let _ = cluster.leave(B);
        cluster.run_for(millis(400));
        release(&mut cluster);
        all_succeed(&mut cluster)
    });
}

/// Goal: nor does a key rotation, and the request is not processed under the old key. Method: as above, while all nodes replace their key.
#[test]
fn a_key_that_is_removed_during_a_handshake_loses_no_request() {
    needs(Rule::HandshakesKeepTheirKeys, |rules| {
        let [old, new] = [1, 2].map(|byte| Key::new([byte; 32]));
        let config = Config {
            security: Security::Keyring { keys: vec![old.clone()], file: None, env: None },
            ..Config::default()
        };
        let mut cluster = Cluster::new(Options { sabotage: rules, config, ..Options::default() });
        cluster.let_children_reply();
        let names = ["a", "b"];
        for name in names {
            cluster.add_node(name);
        }
        cluster.converge(RECOVERY);
        let id = ids_owned(&names, "b", 1).remove(0);
        run_child(&mut cluster, A, spec(&id, ""));
        cluster.run_for(SOON);
        hold_frames(&mut cluster, A, B, 1);
        ask(&mut cluster, A, &child(&id), secs(5));
        cluster.run_for(millis(20));
        for ring in [vec![old.clone(), new.clone()], vec![new.clone(), old], vec![new]] {
            for node in [A, B] {
                let set = cluster.set_keyring(node, &ring);
                cluster.wait(set);
            }
        }
        release(&mut cluster);
        cluster.run_for(millis(1));
        assert!(cluster.asks()[0].taken.is_empty());
        all_succeed(&mut cluster)
    });
}

/// Goal: a caller that stalls in its handshake delays a leave only briefly.
#[test]
fn a_stalled_handshake_does_not_hold_up_a_leave() {
    let (mut cluster, id) = with_child(Rules::default(), &["a", "b", "c"]);
    hold_frames(&mut cluster, A, B, 1);
    ask(&mut cluster, A, &id, secs(5));
    cluster.run_for(millis(20));
    let began = cluster.now();
    let leave = cluster.leave(B);
    cluster.wait(leave);
    assert!(cluster.held() > 0 && cluster.now().since(began) < millis(1_500), "{:?}", cluster.now().since(began));
}

/// Returns a cluster in which the reply to a's second call is held up, b is drained, and a has made a third call.
fn with_overtaken_reply(rules: Rules) -> Cluster {
    let (mut cluster, id) = with_child(rules, &["a", "b", "c"]);
    ask(&mut cluster, A, &id, secs(5));
    cluster.run_for(SOON);
    // A small answer overtakes a large reply, so a learns of the move while the rest of the reply is on its way.
    cluster.set_reply_bytes(8_000_000);
    ask(&mut cluster, A, &id, secs(5));
    cluster.expect(SOON, "it is taken", |cluster| !cluster.asks()[1].taken.is_empty());
    cluster.call(B, Command::Drain { is_drained: true });
    cluster.run_for(millis(10));
    cluster.set_reply_bytes(0);
    ask(&mut cluster, A, &id, secs(5));
    cluster.run_for(millis(5));
    hold_frames(&mut cluster, B, A, 0);
    cluster.run_for(millis(400));
    cluster
}

/// Goal: the last reply of a run that has moved is not rejected because the next run has replied sooner.
#[test]
fn calls_to_the_next_run_wait_for_the_last_replies() {
    needs(Rule::MovesAwaitReplies, |rules| {
        let mut cluster = with_overtaken_reply(rules);
        release(&mut cluster);
        all_succeed(&mut cluster)
    });
}

/// Goal: a reply that never comes does not block the calls to the next run.
#[test]
fn the_wait_for_the_last_replies_is_bounded() {
    let mut cluster = with_overtaken_reply(Rules::default());
    assert_eq!(results(&cluster)[1..], [None, None]);
    cluster.run_for(millis(800));
    assert_matches!(results(&cluster)[1..], [None, Some(Ok(_))], "{:?}", results(&cluster));
}

/// Goal: a reply is used even if the report that its node has left overtakes it. Method: the reply is delayed until then.
#[test]
fn a_reply_that_arrives_after_its_node_has_left_is_used() {
    let (mut cluster, id) = with_child(Rules::default(), &["a", "b", "c"]);
    ask(&mut cluster, A, &id, secs(5));
    cluster.run_for(SOON);
    cluster.cut_class(B, A, PacketClass::Streams);
    ask(&mut cluster, A, &id, secs(15));
    cluster.run_for(millis(20));
    let _ = cluster.leave(B);
    cluster.expect(secs(10), "a misses b", |cluster| cluster.members(A).iter().all(|member| &*member.name != "b"));
    assert_eq!(results(&cluster)[1], None);
    cluster.heal();
    all_succeed(&mut cluster).unwrap();
}
