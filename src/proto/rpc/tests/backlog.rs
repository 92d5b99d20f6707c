//! Connections whose replies are backed up.

use std::assert_matches;

use super::*;

const OTHER: ConnId = ConnId(2);

impl Pair {
    /// Sends a question from a third node, and returns the answers.
    fn other_asks(&mut self, question: Question) -> Vec<Answer> {
        self.nodes[1].handle_question(at(0), OTHER, question, &unsure);
        sent(&mut self.nodes[1], OTHER)
    }
}

/// Returns a pair with this many requests sent, where the reply to the first has choked the connection.
fn choked(requests: u32) -> Pair {
    let mut pair = Pair::with_inbox();
    pair.nodes[1].conns.choked_bytes = 1_000;
    pair.nodes[1].accepted(OTHER, me(2));
    for n in 0..requests {
        pair.call(n, &n.to_string());
    }
    pair.found(1);
    pair.deliver();
    let (taken, _) = pair.take(run(1, 1)).unwrap();
    pair.nodes[1].reply(at(0), taken.back, Ok(vec![0; 100_000].into()));
    pair
}

/// Goal: the requests of a slow reader are held until it has caught up, and block no other caller. Method: its first reply chokes the
/// connection while two more of its requests wait, with another node's request behind them.
#[test]
fn requests_of_a_choked_connection_are_held() {
    let mut pair = choked(3);
    pair.other_asks(Question::Ask { call: 1, to: child("c"), left_ms: 5_000, seen: None, request: request("other") });
    assert_eq!(pair.take_all(run(1, 1)), ["other"]);
    pair.follow(1);
    while pair.nodes[1].next_frame(at(0), CONN, || "sender").is_some() {}
    assert_matches!(pair.nodes[1].poll_output(), Some(CallOutput::Wake("run")));
    assert_eq!(pair.take_all(run(1, 1)), ["1", "2"]);
}

/// Goal: held requests do not keep an inbox full for other callers, and keep their order. Method: they fill more than half of it while
/// another node waits for room.
#[test]
fn held_requests_make_room_for_other_callers() {
    let count = REQUESTS_MAX as u32;
    let mut pair = choked(count);
    assert_eq!(pair.other_asks(Question::Again { to: child("c") }), []);
    assert!(pair.take(run(1, 1)).is_none());
    assert_eq!(sent::<Answer>(&mut pair.nodes[1], OTHER), [Answer::Go { to: child("c") }]);
    pair.deliver();
    assert_eq!(pair.take_all(run(1, 1)), (1..count).map(|n| n.to_string()).collect::<Vec<_>>());
}

/// Goal: replies never close a connection, but a peer that only sends is disconnected. Method: exceed the limit with each, while nothing is
/// read.
#[test]
fn only_a_peer_that_sends_without_reading_is_disconnected() {
    let mut pair = choked(1);
    let large = Bytes::from(vec![0; BODY_BYTES_MAX]);
    let back = ReplyAddress { conn: CONN, call: 9, run: run(1, 1) };
    for _ in 0..17 {
        pair.nodes[1].reply(at(0), back, Ok(large.clone()));
    }
    pair.follow(1);
    pair.nodes[1].conns.open.get_mut(&CONN).unwrap().excess_bytes = connections::EXCESS_BYTES_MAX - 1;
    pair.nodes[1].handle_question(at(0), CONN, Question::Ping, &unsure);
    assert_matches!(pair.nodes[1].poll_output(), Some(CallOutput::Close(CONN)));
}
