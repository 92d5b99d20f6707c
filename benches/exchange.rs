//! The cost for two nodes to find the few records in which a million differ: messages, bytes and the CPU time of both sides, with few
//! and with many known writers. The floor is the time to receive the same records directly.
#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod pair;

use std::sync::Arc;
use std::time::{Duration, Instant};

use haulout::proto::crdt::replica::Record;
use haulout::proto::crdt::{ChildKey, Desired};
use haulout::proto::packet::{Codec, DATAGRAM_BYTES_MAX, seal_plaintext};
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Dot, Identity, InstanceId, ScopeId};
use haulout::{ChildId, ChildSpec, Config, Security, Spec};
use pair::{Pair, addr};

/// How many records both nodes hold.
const RECORDS: u64 = 1_000_000;
/// The numbers of known writers to measure.
const WRITERS: [u64; 4] = [1, 256, 4_096, 65_536];
/// Pairs of the number of differing records and the number of their writers.
const DIFFERENCES: [(u64, u64); 4] = [(0, 0), (1, 1), (100, 1), (100, 100)];
/// The number of samples behind each median.
const SAMPLES: usize = 9;
/// The number of records that fit into a datagram.
const PER_DATAGRAM: usize = 10;
/// Longer than both the delay before a node acts on a differing root and the minimum interval between pulls.
const PULL_DELAY: Duration = Duration::from_secs(2);
/// The first instance id for writers that are not members.
const WRITER_FIRST: u64 = 1_000;

/// The cost of one exchange.
#[derive(Clone, Copy)]
struct Cost {
    messages: usize,
    bytes: usize,
    time: Duration,
    /// The time that a node takes to receive, merge and place the same records without an exchange. The pulling node has to do the
    /// same work once it has found them.
    direct: Duration,
}

struct Exchange {
    pair: Pair,
    spec: Arc<Spec>,
    /// The serial number that each writer has reached.
    written: Vec<u64>,
    records: u64,
}

fn main() {
    println!("{RECORDS} records; an exchange is one pull, in which one node fetches the records that it lacks");
    println!("floor: the time to receive, merge and place the same records without an exchange");
    println!("| writers | differing records | their writers | messages | bytes | time on both sides | floor |");
    println!("|---|---|---|---|---|---|---|");
    let mut exchange = Exchange::new();
    for writers in WRITERS {
        exchange.add_writers(writers);
        for (records, of) in DIFFERENCES.into_iter().filter(|(_, of)| *of <= writers) {
            let mut samples: Vec<Cost> = (0..SAMPLES).map(|_| exchange.sample(records, of)).collect();
            samples.sort_by_key(|cost| cost.time);
            let Cost { messages, bytes, time, .. } = samples[SAMPLES / 2];
            samples.sort_by_key(|cost| cost.direct);
            let direct = samples[SAMPLES / 2].direct;
            println!(
                "| {writers} | {records} | {of} | {messages} | {bytes} | {:.1} \u{b5}s | {:.1} \u{b5}s |",
                time.as_secs_f64() * 1e6,
                direct.as_secs_f64() * 1e6
            );
        }
    }
}

impl Exchange {
    /// Two nodes that hold the same records, all of one writer.
    fn new() -> Self {
        let mut pair = Pair::with_security(Security::default());
        pair.run_until(|pair| pair.nodes.iter().all(|node| node.is_quiet() && node.active().len() == 1));
        // No node runs this kind, so the children exist only as records.
        let spec = Arc::new(ChildSpec::raw("x", "nowhere", Vec::new()).expect("a spec").spec().clone());
        let mut exchange = Exchange { pair, spec, written: vec![0], records: 0 };
        for _ in 0..RECORDS {
            let put = exchange.record(0);
            exchange.send(&[0, 1], &put);
        }
        exchange.pair.carry_all();
        exchange
    }

    /// Returns the next record of a writer.
    fn record(&mut self, writer: usize) -> ScopeMessage {
        self.records += 1;
        self.written[writer] += 1;
        let dot = Dot { writer: InstanceId::new(WRITER_FIRST + writer as u64), n: self.written[writer] };
        let key = ChildKey::new(ChildId::new(format!("child-{}", self.records)).expect("an id"));
        let value = Desired { spec: self.spec.clone(), run: 0 };
        ScopeMessage::Put(key, Record { dot, birth: self.records, over: None, value })
    }

    /// Adds writers until both nodes know `writers`. Each new writer has written one record that was removed again.
    fn add_writers(&mut self, writers: u64) {
        while (self.written.len() as u64) < writers {
            self.written.push(0);
            let writer = self.written.len() - 1;
            if let ScopeMessage::Put(key, record) = self.record(writer) {
                self.send(&[0, 1], &ScopeMessage::Del { key, dot: record.dot, birth: record.birth, direct: false });
            }
        }
        self.pair.carry_all();
    }

    /// Delivers a message to each of these nodes, as if the other node had sent it.
    fn send(&mut self, nodes: &[usize], message: &ScopeMessage) {
        for &node in nodes {
            self.deliver(node, &[Message::Scope(ScopeId::of("bench")), Message::Scoped(message.clone())]);
        }
    }

    fn deliver(&mut self, node: usize, messages: &[Message]) -> Duration {
        let other = 1 - node;
        let sender = Identity { addr: addr(other), bump: 0, instance: InstanceId::new(other as u64 + 1) };
        let mut packet = Vec::with_capacity(DATAGRAM_BYTES_MAX);
        Codec::plaintext(&Config::default().cluster).begin(&mut packet, &[]);
        postcard::to_extend(&sender, &mut packet).expect("it can be encoded");
        for message in messages {
            postcard::to_extend(message, &mut packet).expect("it can be encoded");
        }
        seal_plaintext(&mut packet, 0);
        let began = Instant::now();
        self.pair.nodes[node].handle_datagram(self.pair.now, addr(other), &packet);
        began.elapsed()
    }

    /// Gives the first node `records` new records from `of` writers, and measures the second node's pull.
    fn sample(&mut self, records: u64, of: u64) -> Cost {
        let puts: Vec<Message> =
            (0..records).map(|number| Message::Scoped(self.record((number % of.max(1)) as usize))).collect();
        let scope = [Message::Scope(ScopeId::of("bench"))];
        let direct = puts.chunks(PER_DATAGRAM).map(|puts| self.deliver(0, &[&scope, puts].concat())).sum();
        self.pair.carry_all();
        let root = self.pair.nodes[0].root(ScopeId::of("bench")).expect("the scope");
        // If nothing differs, a false root forces the pull.
        let advertised = if of == 0 { !root } else { root };
        let roots = [Message::Roots([(ScopeId::of("bench"), advertised)].into_iter().collect())];
        self.deliver(1, &roots);
        self.pair.now = self.pair.now + PULL_DELAY;
        let frames = self.pair.frames;
        let bytes = self.pair.frame_bytes;
        self.deliver(1, &roots);
        let began = Instant::now();
        self.pair.carry_all();
        let time = began.elapsed();
        assert_eq!(self.pair.nodes[1].root(ScopeId::of("bench")), Some(root), "the pull delivers all records");
        Cost { messages: self.pair.frames - frames, bytes: self.pair.frame_bytes - bytes, time, direct }
    }
}
