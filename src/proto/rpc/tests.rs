//! Tests with two manually driven nodes. A child runs on the second, and the first calls it.

use std::assert_matches;
use std::collections::BTreeMap;

use super::*;
use crate::error::InDoubt;
use crate::proto::testing::at;
use crate::proto::{Dot, ScopeId};
use crate::spec::ChildId;

mod backlog;
mod closing;
mod streams;

const CONN: ConnId = ConnId(1);

pub(super) fn me(n: usize) -> InstanceId {
    InstanceId::new(n as u64 + 1)
}

pub(super) fn child(id: &str) -> Target {
    Target::new(ScopeId::of("s"), ChildId::new(id).unwrap())
}

fn run(version: u64, run: u32) -> RunMark {
    RunMark { version: Dot { writer: me(8), n: version }, epoch: Epoch { birth: 0, run } }
}

pub(super) fn request(text: &str) -> Request {
    let name = RequestName::new("say").unwrap();
    Request { name, body: text.to_owned().into(), wants_reply: true, options: Default::default() }
}

type Part = Calls<u32, &'static str>;

/// Takes all messages that wait to be sent on a connection.
fn sent<M: serde::de::DeserializeOwned>(node: &mut Part, conn: ConnId) -> Vec<M> {
    let mut incoming = Incoming::default();
    let mut messages = Vec::new();
    while let Some(frame) = node.next_frame(at(0), conn, || "sender") {
        incoming.read(&frame, |message| messages.push(message)).unwrap();
    }
    messages
}

/// Both nodes, the results of the first one's calls, and the outputs of both.
struct Pair {
    nodes: [Part; 2],
    ended: BTreeMap<u32, Result<Bytes, CallError>>,
    sought: Vec<(Option<Epoch>, Duration)>,
    dialled: Vec<InstanceId>,
    outrun: Vec<Epoch>,
}

impl Pair {
    /// Creates the nodes with an open connection between them.
    fn new() -> Self {
        let nodes = [0, 1].map(|n| Calls::new(me(n), Rules::default()));
        let ended = BTreeMap::new();
        let sought = Vec::new();
        let dialled = Vec::new();
        let outrun = Vec::new();
        let mut pair = Pair { nodes, ended, sought, dialled, outrun };
        pair.nodes[0].opened(at(0), me(1), CONN);
        pair.nodes[1].accepted(CONN, me(0));
        pair
    }

    /// Creates a pair in which the child's first run has opened its inbox on node 1.
    fn with_inbox() -> Self {
        let mut pair = Pair::new();
        pair.nodes[1].open_inbox(at(0), child("c"), run(1, 1));
        pair
    }

    fn call(&mut self, caller: u32, text: &str) -> CallNo {
        let no = self.nodes[0].call(at(0), at(5_000), &child("c"), request(text), caller, &unsure);
        self.follow(0);
        no
    }

    fn follow(&mut self, node: usize) {
        while let Some(output) = self.nodes[node].poll_output() {
            match output {
                CallOutput::Seek { not, pause, .. } => self.sought.push((not, pause)),
                CallOutput::Dial(host) => self.dialled.push(host),
                CallOutput::Ended { caller, result } => {
                    assert!(self.ended.insert(caller, result).is_none(), "{caller} ended twice");
                }
                CallOutput::Outrun { epoch, .. } => self.outrun.push(epoch),
                CallOutput::Failed { .. } => panic!("nobody is a client"),
                CallOutput::Wake(_) | CallOutput::Check { .. } | CallOutput::Awaited { .. } | CallOutput::Used => {}
                CallOutput::Close(conn) => panic!("{conn:?} breaks"),
            }
        }
    }

    fn found(&mut self, host: usize) {
        self.nodes[0].found(at(0), &child("c"), Ok(me(host)), &unsure);
        self.follow(0);
    }

    /// Delivers all frames in both directions.
    fn deliver(&mut self) {
        let mut incoming = Incoming::default();
        let check_mark = |_: &_, run: &RunMark| if run.version.n == 1 { MarkState::Over } else { MarkState::Unknown };
        loop {
            let mut idle = true;
            while let Some(frame) = self.nodes[0].next_frame(at(0), CONN, || "sender") {
                let ask = |question| self.nodes[1].handle_question(at(0), CONN, question, &check_mark);
                incoming.read(&frame, ask).unwrap();
                idle = false;
            }
            while let Some(frame) = self.nodes[1].next_frame(at(0), CONN, || "sender") {
                incoming.read(&frame, |answer| self.nodes[0].handle_answer(at(0), CONN, answer)).unwrap();
                idle = false;
            }
            self.follow(0);
            self.follow(1);
            if idle {
                return;
            }
        }
    }

    /// Returns the run's next request, with its text.
    fn take(&mut self, run: RunMark) -> Option<(Taken, String)> {
        let taken = self.nodes[1].take(at(0), &child("c"), run, || "run")?;
        let text = String::from_utf8(taken.request.body.to_vec()).unwrap();
        Some((taken, text))
    }

    fn reply(&mut self, taken: Taken) {
        let body = taken.request.body.clone();
        self.nodes[1].reply(at(0), taken.back, Ok(body));
    }

    fn take_all(&mut self, run: RunMark) -> Vec<String> {
        std::iter::from_fn(|| self.take(run).map(|(_, text)| text)).collect()
    }
}

#[test]
fn a_request_reaches_a_run_and_its_reply_the_caller() {
    let mut pair = Pair::new();
    pair.call(1, "hello");
    assert_eq!(pair.sought, [(None, Duration::ZERO)]);
    pair.nodes[1].open_inbox(at(0), child("c"), run(1, 1));
    assert!(pair.take(run(1, 1)).is_none());
    pair.found(1);
    pair.deliver();
    let (taken, text) = pair.take(run(1, 1)).unwrap();
    assert_eq!((text.as_str(), pair.ended.len()), ("hello", 0));
    pair.reply(taken);
    pair.deliver();
    assert_eq!(pair.ended[&1], Ok(Bytes::from_static(b"hello")));
    assert_eq!([pair.nodes[0].sizes(), pair.nodes[1].sizes()], [(0, 0), (0, 1)]);
}

/// Goal: requests that a run has not taken go to the next run in order, including those in transit. Method: the run ends with one request
/// taken, two waiting and one in transit, and the next run starts on the same node before the caller learns of that.
#[test]
fn what_a_run_has_not_taken_goes_to_the_next_one_in_order() {
    let mut pair = Pair::with_inbox();
    for n in 1..=3 {
        pair.call(n, &n.to_string());
    }
    pair.found(1);
    pair.deliver();
    let (taken, _) = pair.take(run(1, 1)).unwrap();
    pair.call(4, "4");
    pair.nodes[1].reply(at(0), taken.back, Err(Ended::Crashed));
    pair.nodes[1].close_inbox(at(0), &child("c"), run(1, 1), false);
    pair.nodes[1].open_inbox(at(0), child("c"), run(1, 2));
    pair.deliver();
    assert_eq!(pair.sought.last(), Some(&(Some(run(1, 1).epoch), Duration::ZERO)));
    pair.call(5, "5");
    pair.found(1);
    pair.deliver();
    assert_eq!(pair.take_all(run(1, 2)), ["2", "3", "4", "5"]);
    assert_eq!(pair.ended, [(1, Err(InDoubt::Crashed.into()))].into());
}

/// Goal: a full inbox makes callers wait, in order, until the run catches up. Method: two more requests than fit.
#[test]
fn a_full_inbox_makes_callers_wait_in_order() {
    let mut pair = Pair::with_inbox();
    let count = REQUESTS_MAX as u32 + 2;
    for n in 1..=count {
        pair.call(n, &n.to_string());
    }
    pair.found(1);
    pair.deliver();
    let mut texts = Vec::new();
    while let Some((_, text)) = pair.take(run(1, 1)) {
        texts.push(text);
        pair.deliver();
    }
    assert_eq!(texts, (1..=count).map(|n| n.to_string()).collect::<Vec<_>>());
    assert!(pair.ended.is_empty() && pair.sought.len() == 1);
}

/// Goal: a large request is not returned because of its own size. Method: a request of the maximum size behind one that leaves too little
/// room for it.
#[test]
fn a_large_request_is_sent_once() {
    let mut pair = Pair::with_inbox();
    pair.call(1, &"x".repeat(WAITING_BYTES_MAX / 2 - 1));
    pair.call(2, &"x".repeat(BODY_BYTES_MAX));
    pair.found(1);
    pair.deliver();
    assert_eq!(pair.take_all(run(1, 1)).len(), 2);
}

/// Goal: no child starves while a connection is busy. Method: three children have several requests each, and two requests choke the
/// connection.
#[test]
fn children_take_turns_on_a_busy_connection() {
    let mut pair = Pair::new();
    let large = "x".repeat(CHOKED_BYTES / 2);
    for id in ["a", "b", "c"] {
        for caller in 0..4 {
            pair.nodes[0].call(at(0), at(5_000), &child(id), request(&large), caller, &unsure);
        }
        pair.nodes[0].found(at(0), &child(id), Ok(me(1)), &unsure);
    }
    let mut asked = String::new();
    for question in sent(&mut pair.nodes[0], CONN) {
        if let Question::Ask { to, .. } = question {
            asked += &to.id().to_string();
        }
    }
    assert_eq!(asked, "aabbccaabbcc");
}

/// Goal: a caller that withdraws in time knows that its request was not executed. Method: one of two requests in an inbox is taken, and
/// both are withdrawn.
#[test]
fn a_request_that_is_withdrawn_is_not_handed_out() {
    let mut pair = Pair::with_inbox();
    let calls = [1, 2].map(|n| pair.call(n, &n.to_string()));
    pair.found(1);
    pair.deliver();
    let (taken, _) = pair.take(run(1, 1)).unwrap();
    for call in calls {
        pair.nodes[0].withdraw(at(1), call);
    }
    pair.deliver();
    assert_eq!(pair.ended, [(2, Err(Undelivered::NotTaken.into()))].into());
    assert!(pair.take(run(1, 1)).is_none());
    pair.nodes[0].give_up(at(2), calls[0]);
    pair.reply(taken);
    pair.deliver();
    assert_eq!(pair.ended[&1], Err(InDoubt::TimeUp.into()));
}

/// Goal: a call that times out while it is being returned reports why it was returned. Method: the child has no inbox.
#[test]
fn a_withdrawn_request_that_is_returned_keeps_its_reason() {
    let mut pair = Pair::new();
    let call = pair.call(1, "1");
    pair.found(1);
    let questions = sent(&mut pair.nodes[0], CONN);
    for it in questions {
        pair.nodes[1].handle_question(at(0), CONN, it, &unsure);
    }
    pair.nodes[0].withdraw(at(1), call);
    pair.deliver();
    assert_eq!(pair.ended, [(1, Err(Undelivered::NoInbox.into()))].into());
}

/// Goal: when a connection ends, sent requests are in doubt, and unsent ones are routed again. Method: one of each.
#[test]
fn a_lost_connection_leaves_only_sent_requests_in_doubt() {
    let mut pair = Pair::new();
    pair.call(1, "1");
    pair.found(1);
    pair.nodes[0].closed(at(1), CONN);
    pair.call(2, "2");
    assert_eq!(pair.ended, [(1, Err(InDoubt::Lost.into()))].into());
    assert_eq!(pair.sought.len(), 2, "the second one seeks the child anew");
    pair.found(1);
    assert_eq!(pair.dialled, [me(1)]);
    pair.nodes[0].unreachable(at(2), me(1));
    pair.follow(0);
    assert_eq!(pair.sought.len(), 3);
    pair.nodes[0].found(at(3), &child("c"), Err(Undelivered::NotFound), &unsure);
    pair.follow(0);
    assert_eq!(pair.ended[&2], Err(Undelivered::NotFound.into()));
}

/// Goal: no run replies after a later one has. Method: after run 3, requests meet run 2 of the same version, and then runs of other
/// versions, with the previous version known to have ended and not.
#[test]
fn an_older_run_gets_nothing() {
    let mut pair = Pair::new();
    pair.nodes[0].hold(&child("c"));
    for (n, next, expected) in [(1, run(1, 3), 1), (2, run(1, 2), 0), (3, run(2, 1), 2), (4, run(3, 9), 0)] {
        pair.nodes[1].open_inbox(at(0), child("c"), next);
        pair.call(n, "x");
        pair.found(1);
        pair.deliver();
        let mut taken = 0;
        while let Some((request, _)) = pair.take(next) {
            pair.reply(request);
            taken += 1;
        }
        pair.deliver();
        assert_eq!(taken, expected, "call {n}");
    }
    assert_eq!(pair.outrun, [run(1, 3).epoch]);
}

/// Goal: a local child is called without a connection. Method: one node alone.
#[test]
fn a_local_child_needs_no_connection() {
    let mut pair = Pair::new();
    pair.nodes[0].open_inbox(at(0), child("c"), run(1, 1));
    assert!(pair.nodes[0].take(at(0), &child("c"), run(1, 1), || "run").is_none());
    pair.call(1, "inside");
    pair.nodes[0].found(at(0), &child("c"), Ok(me(0)), &unsure);
    assert_matches!(pair.nodes[0].poll_output(), Some(CallOutput::Wake("run")));
    let taken = pair.nodes[0].take(at(0), &child("c"), run(1, 1), || "run").unwrap();
    pair.nodes[0].reply(at(0), taken.back, Ok(Bytes::from_static(b"ok")));
    pair.follow(0);
    assert_eq!(pair.ended[&1], Ok(Bytes::from_static(b"ok")));
}

/// Goal: a child is reachable again after its inbox was full. Method: the inbox overflows, and all callers give up before the child takes
/// anything.
#[test]
fn an_inbox_that_callers_have_emptied_has_room_again() {
    let mut pair = Pair::with_inbox();
    pair.nodes[0].hold(&child("c"));
    let calls: Vec<_> = (0..=REQUESTS_MAX as u32).map(|n| pair.call(n, "early")).collect();
    pair.found(1);
    pair.deliver();
    for call in calls {
        pair.nodes[0].withdraw(at(1), call);
    }
    pair.call(u32::MAX, "late");
    pair.deliver();
    assert_eq!(pair.take_all(run(1, 1)), ["late"]);
}

/// Goal: while a connection drains, a slow child does not block calls to another. Method: each has a request on it, and one replies.
#[test]
fn calls_wait_only_for_their_own_child_while_a_connection_drains() {
    let mut pair = Pair::new();
    for id in ["c", "slow"] {
        pair.nodes[1].open_inbox(at(0), child(id), run(1, 1));
        pair.nodes[0].call(at(0), at(5_000), &child(id), request(id), 1, &unsure);
        pair.nodes[0].found(at(0), &child(id), Ok(me(1)), &unsure);
    }
    pair.deliver();
    pair.nodes[0].part(at(0), CONN);
    pair.sought.clear();
    pair.call(2, "next");
    assert!(pair.sought.is_empty(), "it must not overtake the first one");
    let (taken, _) = pair.take(run(1, 1)).unwrap();
    pair.reply(taken);
    pair.deliver();
    assert_eq!(pair.sought.len(), 1);
}

/// Goal: callers stop using a connection whose key the host has dropped, before it is closed. Method: the accepting end drains it.
#[test]
fn draining_an_accepted_connection_sends_bye() {
    let mut part = Part::new(me(0), Rules::default());
    let conn = ConnId::accepted(1);
    part.accepted(conn, me(1));
    part.part(at(0), conn);
    assert_eq!(sent::<Answer>(&mut part, conn), [Answer::Bye]);
}

/// Goal: a call waits for earlier ones on every draining connection. Method: the child moves between two calls, and both connections drain,
/// as in a key rotation.
#[test]
fn a_call_waits_for_all_draining_connections() {
    let mut calls = Part::new(me(0), Rules::default());
    let to = child("c");
    let old = ConnId(1);
    let new = ConnId(2);
    let seeks = |calls: &mut Part| {
        std::iter::from_fn(|| calls.poll_output()).filter(|output| matches!(output, CallOutput::Seek { .. })).count()
    };
    calls.opened(at(0), me(1), old);
    calls.opened(at(0), me(2), new);
    calls.hold(&to);
    calls.call(at(0), at(5_000), &to, request("1"), 1, &unsure);
    calls.call(at(0), at(5_000), &to, request("2"), 2, &unsure);
    calls.found(at(0), &to, Ok(me(1)), &unsure);
    calls.handle_answer(at(0), old, Answer::Returned { call: 2, why: Returned::Closed(run(1, 1).epoch) });
    calls.handle_answer(at(0), old, Answer::Go { to: to.clone() });
    // Call 2 is sent once the lane has stopped waiting for the reply to call 1.
    let lookups = (0..100).take_while(|_| {
        calls.found(at(0), &to, Ok(me(2)), &unsure);
        seeks(&mut calls) > 0
    });
    assert!((2..100).contains(&lookups.count()));
    calls.part(at(0), old);
    calls.part(at(0), new);
    calls.call(at(0), at(5_000), &to, request("3"), 3, &unsure);
    seeks(&mut calls);

    calls.handle_answer(at(0), old, Answer::Replied { call: 1, run: run(1, 1), body: Bytes::new() });
    calls.closed(at(0), old);
    assert_eq!(seeks(&mut calls), 0, "call 2 has not been taken");
    calls.handle_answer(at(0), new, Answer::Taken { call: 2 });
    assert_eq!(seeks(&mut calls), 1);
}
