//! Tests with a client, its relaying node and the host of its children, which take steps in random order.

use bytes::Bytes;

use super::*;
use crate::base::hash::fmix64;
use crate::proto::Epoch;
use crate::proto::rpc::tests::{self, me, request};
use crate::proto::rpc::{Incoming, Request, RequestName, unsure};

const NOW: Time = Time::ZERO;
const CLIENT: usize = 0;
const RELAY: usize = 1;
const HOST: usize = 2;

fn child(number: usize) -> Target {
    tests::child(&number.to_string())
}

/// Three state machines, each of which treats the next one as the host of every child.
struct Chain {
    parts: [Calls<usize, ()>; 3],
    /// The number of the last connection that each of the first two has dialled.
    streams: [u64; 2],
    /// The current run of each child, and the calls that its runs have taken.
    children: Vec<(RunMark, Vec<usize>)>,
    calls: Vec<(CallNo, Option<Result<Bytes, CallError>>)>,
    /// Whether the relaying node knows every run.
    knows_runs: bool,
    /// The time at which questions arrive.
    now: Time,
}

impl Chain {
    fn new(children: usize, rules: Rules) -> Self {
        let parts = [CLIENT, RELAY, HOST].map(|part| Calls::new(me(part), rules));
        let runs = vec![(RunMark::NONE, Vec::new()); children];
        let mut chain = Chain { parts, streams: [1, 1], children: runs, calls: Vec::new(), knows_runs: true, now: NOW };
        for number in 0..children {
            chain.parts[CLIENT].hold(&child(number));
            chain.restart(number);
        }
        chain
    }

    fn restart(&mut self, number: usize) {
        let run = &mut self.children[number].0;
        run.epoch = Epoch { birth: 1, run: run.epoch.run + 1 };
        self.parts[HOST].open_inbox(NOW, child(number), *run);
    }

    fn call(&mut self, to: usize, count: usize) {
        for caller in self.calls.len()..self.calls.len() + count {
            let request = Request { name: RequestName::new("n").unwrap(), ..request(&caller.to_string()) };
            let no = self.parts[CLIENT].call(NOW, NOW + Duration::from_secs(5), &child(to), request, caller, &unsure);
            self.calls.push((no, None));
        }
    }

    fn work(&mut self, number: usize, count: usize) {
        let (run, took) = &mut self.children[number];
        for _ in 0..count {
            let Some(taken) = self.parts[HOST].take(NOW, &child(number), *run, || ()) else { return };
            took.push(std::str::from_utf8(&taken.request.body).unwrap().parse().unwrap());
            self.parts[HOST].reply(NOW, taken.back, Ok(taken.request.body));
        }
    }

    fn follow(&mut self, part: usize) {
        while let Some(output) = self.parts[part].poll_output() {
            match output {
                CallOutput::Seek { to, .. } => self.parts[part].found(NOW, &to, Ok(me(part + 1)), &unsure),
                CallOutput::Dial(host) => {
                    self.streams[part] += 1;
                    let next = &mut self.parts[part + 1];
                    let conn = ConnId::accepted(self.streams[part]);
                    match part {
                        CLIENT => next.accepted_client(NOW, conn, me(part)),
                        _ => next.accepted(conn, me(part)),
                    }
                    self.parts[part].opened(NOW, host, ConnId(self.streams[part]));
                }
                CallOutput::Ended { caller, result } => assert!(self.calls[caller].1.replace(result).is_none()),
                CallOutput::Failed { from: (conn, call), error, .. } => {
                    self.parts[part].answer(NOW, conn, Answer::Failed { call, error });
                }
                CallOutput::Close(conn) => self.parts[part].closed(NOW, conn),
                CallOutput::Wake(()) | CallOutput::Outrun { .. } | CallOutput::Check { .. } => {}
                CallOutput::Awaited { .. } | CallOutput::Used => {}
            }
        }
    }

    /// Delivers one frame from a part to the next one, or back. Returns whether there was a frame.
    fn deliver(&mut self, part: usize, is_back: bool) -> bool {
        for part in [CLIENT, RELAY, HOST] {
            self.follow(part);
        }
        let dialled = ConnId(self.streams[part]);
        let accepted = ConnId::accepted(self.streams[part]);
        let (from, conn) = if is_back { (part + 1, accepted) } else { (part, dialled) };
        let Some(frame) = self.parts[from].next_frame(NOW, conn, || ()) else { return false };
        let mut incoming = Incoming::default();
        let knows_runs = self.knows_runs;
        let check = |_: &Target, run: &RunMark| if knows_runs { MarkState::Live(*run) } else { MarkState::Unknown };
        let read = match is_back {
            true => incoming.read(&frame, |answer| self.parts[part].handle_answer(NOW, dialled, answer)),
            false => {
                incoming.read(&frame, |asked| self.parts[part + 1].handle_question(self.now, accepted, asked, &check))
            }
        };
        read.unwrap();
        true
    }

    /// Runs until nothing more happens, while these children take requests.
    fn settle(&mut self, working: std::ops::Range<usize>) {
        for _ in 0..10_000 {
            for number in working.clone() {
                self.work(number, usize::MAX);
            }
            if (0..4).filter(|direction| self.deliver(direction / 2, direction % 2 == 1)).count() == 0 {
                return;
            }
        }
        panic!("it does not end");
    }

    fn check(&self) -> Result<(), &'static str> {
        let taken: OrdSet<_> = self.children.iter().flat_map(|(_, took)| took).collect();
        if taken.len() < self.children.iter().map(|(_, took)| took.len()).sum() {
            return Err("twice");
        }
        for (caller, (_, ended)) in self.calls.iter().enumerate() {
            match ended.as_ref().ok_or("never ends")? {
                Ok(reply) if *reply != caller.to_string() => return Err("wrong reply"),
                Err(CallError::Undelivered(_)) if taken.contains(&caller) => return Err("untrue"),
                _ => {}
            }
        }
        if self.children.iter().all(|(_, took)| took.is_sorted()) { Ok(()) } else { Err("out of order") }
    }
}

fn random_run(seed: u64, rules: Rules) -> Result<(), &'static str> {
    let mut chain = Chain::new(2, rules);
    if seed % 2 == 1 {
        for part in chain.parts.iter_mut() {
            part.conns.choked_bytes = 2_000;
        }
    }
    chain.call(0, 1);
    for step in 0..300 {
        let random = |which: u64, below: usize| fmix64(seed << 32 | step << 8 | which) as usize % below;
        let either = random(1, 2);
        let recent = chain.calls[chain.calls.len().saturating_sub(1 + random(2, 40))].0;
        match random(3, 100) {
            0 => chain.call(either, REQUESTS_MAX + 10),
            // Only the dialler of a connection notices its end.
            1 => chain.parts[either].closed(NOW, ConnId(chain.streams[either])),
            2..5 => chain.restart(either),
            5..8 => chain.parts[CLIENT].give_up(NOW, recent),
            8..16 => chain.parts[CLIENT].withdraw(NOW, recent),
            16..30 => chain.call(either, 3),
            30..40 => chain.work(either, random(4, 600)),
            _ => drop(chain.deliver(either, random(4, 2) == 1)),
        }
    }
    chain.settle(0..2);
    chain.check()?;
    if chain.parts[RELAY].relays.under_way.is_empty() { Ok(()) } else { Err("left over") }
}

/// Goal: a client gets the same guarantees as a node. Method: overflowing bursts, withdrawals, restarts and broken connections in random
/// order. In every second run, the connections choke early.
#[test]
fn relayed_requests_are_executed_once_and_in_order() {
    for seed in 0..30 {
        assert_eq!(random_run(seed, Rules::default()), Ok(()), "seed {seed}");
    }
}

/// Goal: the random runs can detect bugs. Method: disable each rule that they depend on.
#[cfg(feature = "simulation")]
#[test]
fn random_runs_notice_each_missing_rule() {
    let mutants = [
        (Rule::SentIsNotRepeated, "twice"),
        (Rule::ReturnsKeepOrder, "out of order"),
        (Rule::WithdrawnIsNotTaken, "untrue"),
    ];
    for (rule, broken) in mutants {
        assert!((0..30).any(|seed| random_run(seed, Rules::without(rule)) == Err(broken)), "{rule:?}");
    }
}

/// Goal: a node buffers a bounded amount for a client, and a busy child blocks no other. Method: first one child and then nine get too many
/// requests, and take none for a while.
#[test]
fn a_client_waits_for_room() {
    let mut chain = Chain::new(10, Rules::default());
    chain.call(1, 2 * REQUESTS_MAX);
    chain.call(0, 1);
    chain.settle(0..1);
    assert_eq!((chain.children[0].1.len(), chain.parts[RELAY].sizes().0), (1, REQUESTS_MAX));
    for number in 2..10 {
        chain.call(number, REQUESTS_MAX);
    }
    chain.settle(0..0);
    assert_eq!(chain.parts[RELAY].sizes().0, CLIENT_LOAD_MAX / LOAD_MIN);
    chain.settle(0..10);
    assert_eq!(chain.check(), Ok(()));
    assert!(chain.calls.iter().all(|(_, ended)| matches!(ended, Some(Ok(_)))));
}

/// Goal: an older run gets no request from a client that has seen a later run. Method: run 2 replies, and then run 1 returns.
#[test]
fn a_node_goes_by_the_run_that_its_client_has_seen() {
    let mut chain = Chain::new(1, Rules::default());
    chain.restart(0);
    chain.call(0, 1);
    chain.settle(0..1);
    chain.children[0].0.epoch.run = 0;
    chain.restart(0);
    chain.call(0, 1);
    assert!(chain.deliver(CLIENT, false) && chain.deliver(RELAY, false));
    chain.work(0, 1);
    assert_eq!(chain.children[0].1, [0]);
}

/// Goal: the mark of a run from an earlier cluster neither blocks its client nor reaches the host, where it would restart the child.
/// Method: run 5 replies; then the child is at run 1, and the relaying node does not know run 5.
#[test]
fn a_mark_from_an_earlier_cluster_is_waived() {
    let mut chain = Chain::new(1, Rules::default());
    for _ in 0..4 {
        chain.restart(0);
    }
    chain.call(0, 1);
    chain.settle(0..1);
    chain.children[0].0.epoch.run = 0;
    chain.knows_runs = false;
    chain.restart(0);
    chain.call(0, 1);
    assert!(chain.deliver(CLIENT, false));
    assert_eq!(chain.parts[RELAY].sizes().0, 0, "at first its state may only lag");
    chain.now = NOW + UNKNOWN_MARK_WAIT;
    chain.call(0, 1);
    chain.settle(0..1);
    assert_eq!(chain.children[0].1, [0, 1, 2]);
    assert!(chain.calls.iter().all(|(_, ended)| matches!(ended, Some(Ok(_)))));
}

/// Goal: a node neither piles up nor loses replies for a client that does not read them. Method: the child works through a full inbox in
/// small steps while nothing reaches the client.
#[test]
fn requests_of_a_client_that_does_not_read_are_recalled() {
    let mut chain = Chain::new(1, Rules::default());
    chain.parts[RELAY].conns.choked_bytes = 500;
    chain.call(0, 1_000);
    for _ in 0..100 {
        while chain.deliver(CLIENT, false) || chain.deliver(RELAY, false) || chain.deliver(RELAY, true) {}
        chain.work(0, 10);
    }
    assert!((10..100).contains(&chain.children[0].1.len()), "{} were taken", chain.children[0].1.len());
    chain.settle(0..1);
    assert_eq!(chain.check(), Ok(()));
    assert!(chain.calls.iter().all(|(_, ended)| matches!(ended, Some(Ok(_)))));
}
