//! Connections that drain or die, and marks that outlive their runs.

use super::*;

/// Returns a pair in which one call has reached the inbox.
fn with_call() -> Pair {
    let mut pair = Pair::with_inbox();
    pair.nodes[0].hold(&child("c"));
    pair.call(1, "first");
    pair.found(1);
    pair.deliver();
    pair
}

/// Goal: while a connection drains, a slow call holds up later ones to its child only until it is taken. Method: a second call is made
/// while the first waits in the inbox, and the first is taken but not answered.
#[test]
fn later_calls_wait_only_until_a_draining_one_is_taken() {
    let mut pair = with_call();
    pair.nodes[0].part(at(0), CONN);
    pair.sought.clear();
    pair.call(2, "second");
    pair.deliver();
    assert!(pair.sought.is_empty());
    assert!(pair.take(run(1, 1)).is_some());
    pair.deliver();
    assert_eq!((pair.sought.len(), pair.ended.len()), (1, 0));
}

/// Goal: a connection whose key was dropped serves no new request, even if its peer ignores that. Method: a request after the `Bye`.
#[test]
fn a_draining_connection_returns_new_requests() {
    let mut part = Part::new(me(0), Rules::default());
    let conn = ConnId::accepted(1);
    let ask = |call| Question::Ask { call, to: child("c"), left_ms: 5_000, seen: None, request: request("x") };
    part.accepted(conn, me(1));
    part.open_inbox(at(0), child("c"), run(1, 1));
    part.handle_question(at(0), conn, ask(1), &unsure);
    part.part(at(0), conn);
    part.handle_question(at(0), conn, ask(2), &unsure);
    let taken = part.take(at(0), &child("c"), run(1, 1), || "run").unwrap();
    assert!(part.take(at(0), &child("c"), run(1, 1), || "run").is_none());
    assert!(part.next_frame(at(0), conn, || "sender").is_some() && !part.is_idle(conn));
    part.reply(at(0), taken.back, Ok(Bytes::new()));
    assert!(!part.is_idle(conn));
    assert!(part.next_frame(at(0), conn, || "sender").is_some() && part.is_idle(conn));
}

/// Goal: the last replies of a member that has left are accepted. Method: its farewell overtakes one.
#[test]
fn a_member_that_has_left_may_still_reply() {
    let mut pair = with_call();
    assert_eq!(pair.nodes[0].member_down(at(0), me(1), true), [CONN]);
    let replied = Answer::Replied { call: 1, run: run(1, 1), body: Bytes::new() };
    pair.nodes[0].handle_answer(at(0), CONN, replied);
    assert!(pair.nodes[0].outputs.iter().any(|output| matches!(output, CallOutput::Ended { result: Ok(_), .. })));
}

/// Goal: silence is a dead connection only if the task at its other end runs. Method: a minute of ticks without a confirmation, then
/// with one in each.
#[test]
fn a_busy_peer_is_not_a_dead_connection() {
    let mut pair = with_call();
    assert!((0..60).all(|_| pair.nodes[0].tick(at(0), CONN, false).is_some()));
    assert!(pair.nodes[0].outputs.iter().any(|output| matches!(output, CallOutput::Check { .. })));
    let mut confirmed_tick = |has_heard| {
        pair.nodes[0].peer_is_running(CONN);
        pair.nodes[0].tick(at(0), CONN, has_heard).is_some()
    };
    assert!([false, false, true].map(&mut confirmed_tick) == [true; 3], "it has recovered in time");
    assert_eq!([false; 5].map(confirmed_tick), [true, true, true, true, false]);
    pair.follow(0);
    assert_eq!((&pair.ended[&1], &pair.dialled[..]), (&Err(InDoubt::Lost.into()), &[me(1)][..]));
}

/// Goal: an upload that takes long is not silence. Method: 10 kB arrive every 100 ms, and complete no message.
#[test]
fn the_receiver_of_a_slow_upload_reports_progress() {
    let host = &mut Pair::new().nodes[1];
    let reports = (1..=10).filter(|step| {
        host.note_progress(at(step * 100), CONN, 10_000);
        host.next_frame(at(0), CONN, || "sender").is_some()
    });
    assert_eq!(reports.count(), 5);
}

/// Goal: a handle recovers from a mark whose version no node knows any more. Method: after a reply from version 2, the child runs in
/// version 3, and neither node knows version 2.
#[test]
fn a_mark_that_no_node_knows_is_forgotten() {
    let mut pair = Pair::new();
    pair.nodes[0].hold(&child("c"));
    let mut tries = Vec::new();
    for version in [2, 3] {
        let run = RunMark { epoch: Epoch { birth: version, run: 1 }, ..run(version, 1) };
        pair.nodes[1].open_inbox(at(0), child("c"), run);
        pair.call(version as u32, "x");
        tries.push((0..100).position(|_| {
            pair.nodes[0].found(at(0), &child("c"), Ok(me(1)), &|_, _| MarkState::Unknown);
            pair.deliver();
            pair.take(run).map(|(taken, _)| pair.reply(taken)).is_some()
        }));
        pair.deliver();
    }
    assert_eq!(tries, [Some(0), Some(32)]);
    assert!(pair.ended[&3].is_ok());
}
