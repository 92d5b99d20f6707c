//! Writes the seeds of every corpus: traffic recorded from simulated nodes, and configuration and scenario files.
//!
//! Usage: `cargo run --release --manifest-path fuzz/Cargo.toml --example record -- DIRECTORY`

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::packet::Codec;
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{InstanceId, Time};
use haulout::{ChildSpec, Config};
use haulout_fuzz::{Change, ClusterStep, Report, SingleNode, Step, write};
use haulout_sim::random::Random;
use haulout_sim::scenario::Draw;
use haulout_sim::{Cluster, Link, NodeIdx, Options, Range, Treatment};

/// The number of seeds per kind.
const COUNT: usize = 40;

fn main() {
    let directory = PathBuf::from(std::env::args().nth(1).expect("a directory"));
    let received: Vec<Packet> = (1..=4).flat_map(recorded).collect();
    let seeds = |target: &str, seeds: Vec<Vec<u8>>| {
        let directory = directory.join(target);
        std::fs::create_dir_all(&directory).expect("a directory can be made");
        for (number, bytes) in seeds.iter().enumerate() {
            std::fs::write(directory.join(format!("seed-{number:03}")), bytes).expect("a file can be written");
        }
        println!("{target}: {} seeds", seeds.len());
    };
    seeds(
        "datagram",
        received.iter().filter(|received| !received.is_stream).step_by(17).take(4 * COUNT).map(datagram).collect(),
    );
    let frames: Vec<Packet> = received.iter().filter(|received| received.is_stream).cloned().collect();
    seeds("stream", frames.chunks(8).take(COUNT).map(|received| script(SingleNode::new(), received)).collect());
    seeds(
        "node",
        received.chunks(20).step_by(3).take(COUNT).map(|received| script(SingleNode::new(), received)).collect(),
    );
    seeds(
        "keyed",
        received.chunks(20).step_by(3).take(COUNT).map(|received| script(SingleNode::keyed(), received)).collect(),
    );
    seeds(
        "cluster",
        received.chunks(12).step_by(11).take(COUNT / 2).map(forgeries).chain((0..COUNT as u64).map(steps)).collect(),
    );
    seeds("merge", (0..COUNT as u64).map(changes).collect());
    seeds("config", configs());
    seeds("scenario", scenarios());
}

/// A packet that node 0 received.
#[derive(Clone)]
struct Packet {
    at: Time,
    from: u8,
    is_stream: bool,
    swim: Vec<u8>,
    messages: Vec<Message>,
}

/// Records the packets that the first of three nodes receives during a minute of commands and faults.
fn recorded(seed: u64) -> Vec<Packet> {
    let received = Rc::new(RefCell::new(Vec::new()));
    let link = Link { loss: 0.02, delay: Range::millis(1, 5), ..Link::default() };
    let mut cluster = Cluster::new(Options { link, ..Options::seeded(seed) });
    let kept = Rc::clone(&received);
    let codec = Codec::plaintext(&cluster.options().config.cluster);
    let mut opened = Vec::new();
    cluster.on_packet(move |packet| {
        let from = packet.from.0 as u8;
        let is_stream = packet.is_stream;
        if packet.to == NodeIdx(0)
            && let Ok(open) = codec.peek(packet.bytes, &mut opened)
        {
            let mut messages = Vec::new();
            let mut rest = open.messages;
            while let Ok((message, after)) = postcard::take_from_bytes(rest) {
                messages.push(message);
                rest = after;
            }
            kept.borrow_mut().push(Packet { at: Time::ZERO, from, is_stream, swim: open.swim.to_vec(), messages });
        }
        Treatment::Pass
    });
    let now = |cluster: &Cluster| {
        let now = cluster.now();
        for received in received.borrow_mut().iter_mut() {
            if received.at == Time::ZERO {
                received.at = now;
            }
        }
    };
    for number in 0..3 {
        let mut options = cluster.node_options();
        options.instance = Some(InstanceId::new(number + 1));
        cluster.add_node_with(&format!("n{number}"), options);
    }
    let mut random = Random::stream(seed, "record");
    for second in 0..60 {
        for _ in 0..10 {
            cluster.run_for(Duration::from_millis(100));
            now(&cluster);
        }
        let on = NodeIdx(random.below(3));
        let id = format!("child-{}", random.below(16));
        match second {
            20 => cluster.split(&[NodeIdx(0)]),
            30 => cluster.heal(),
            40 => cluster.crash(NodeIdx(2)),
            48 => cluster.restart(NodeIdx(2)),
            55 => _ = cluster.leave(NodeIdx(1)),
            40..48 | 56.. => {}
            _ if second % 3 == 0 => _ = cluster.terminate(on, &id),
            _ => {
                let args = vec![7; if second % 7 == 0 { 2_000 } else { 8 }];
                _ = cluster.start(on, ChildSpec::raw(id.as_str(), "kind", args).expect("a spec"));
            }
        }
    }
    drop(cluster);
    received.take()
}

fn datagram(received: &Packet) -> Vec<u8> {
    let swim = &received.swim[..received.swim.len().min(255)];
    let mut bytes = vec![received.from, swim.len() as u8];
    bytes.extend_from_slice(swim);
    received
        .messages
        .iter()
        .fold(bytes, |bytes, message| postcard::serialize_with_flavor(message, bytes).expect("a message"))
}

/// Converts packets into steps for one node. Its connections open and its children start immediately.
fn script(mut harness: SingleNode, received: &[Packet]) -> Vec<u8> {
    let mut steps = Vec::new();
    let mut now = received.first().map_or(Time::ZERO, |received| received.at);
    for received in received {
        let streams = harness.streams();
        let passed = received.at.since(now).as_millis() as u16;
        now = received.at;
        let mut next = if passed > 0 { vec![Step::Wait(passed)] } else { Vec::new() };
        let Packet { from, is_stream, swim, messages, .. } = received.clone();
        if !is_stream {
            next.push(Step::Datagram { from, swim, messages, noise: Vec::new() });
        } else {
            let is_first = matches!(messages.first(), Some(Message::Hello(_)));
            next.extend(is_first.then_some(Step::Accepted));
            let stream = (streams + usize::from(is_first)).saturating_sub(1) as u8;
            next.push(Step::Frame { stream, from, messages, noise: Vec::new() });
        }
        take(&mut harness, &mut steps, next);
        let dialled = (streams..harness.streams()).map(|stream| Step::Connected(stream as u8)).collect();
        take(&mut harness, &mut steps, dialled);
        let started = harness.starting().into_iter().map(|run| Step::Child { run, report: Report::Started }).collect();
        take(&mut harness, &mut steps, started);
    }
    write(&steps)
}

fn take(harness: &mut SingleNode, steps: &mut Vec<Step>, next: Vec<Step>) {
    for step in &next {
        harness.take(step.clone());
    }
    steps.extend(next);
}

/// Converts packets into forged datagrams for a cluster that is starting a child.
fn forgeries(received: &[Packet]) -> Vec<u8> {
    let mut steps = vec![ClusterStep::Start { on: 0, child: 1 }, ClusterStep::Wait(50)];
    for Packet { from, swim, messages, .. } in received.iter().cloned() {
        let is_of_scope = |message: &Message| matches!(message, Message::Scoped(ScopeMessage::Exchange(_)));
        if !messages.iter().any(is_of_scope) {
            steps.extend([ClusterStep::Forged { at: 0, from, swim, messages }, ClusterStep::Wait(20)]);
        }
    }
    write(&steps)
}

/// Generates commands and faults for honest nodes.
fn steps(seed: u64) -> Vec<u8> {
    let mut random = Random::stream(seed, "deeds");
    let mut byte = || random.bits() as u8;
    let steps: Vec<ClusterStep> = (0..12)
        .map(|_| match byte() % 10 {
            0..3 => ClusterStep::Start { on: byte() % 3, child: byte() % 16 },
            3 => ClusterStep::Terminate { on: byte() % 3, child: byte() % 16 },
            4 => ClusterStep::Crash(byte() % 3),
            5 => ClusterStep::Pause(byte() % 3),
            6 => ClusterStep::Cut { from: byte() % 3, to: byte() % 3 },
            7 => ClusterStep::Heal,
            8 => ClusterStep::Noise { at: byte() % 3, bytes: vec![b'h', 1, 0, byte()] },
            _ => ClusterStep::Wait(u16::from(byte()) * 20),
        })
        .collect();
    write(&steps)
}

fn changes(seed: u64) -> Vec<u8> {
    let mut random = Random::stream(seed, "changes");
    let mut byte = || random.bits() as u8;
    let changes: Vec<Change> = (0..40)
        .map(|_| match byte() % 12 {
            0..3 => Change::Write { at: byte() % 3, key: byte() % 8 },
            3 => Change::Remove { at: byte() % 3, key: byte() % 8 },
            4..6 => Change::Receive { at: byte() % 3, index: byte() },
            6..8 => Change::ReceiveTwo { at: byte() % 3, indices: [byte(), byte()] },
            8 => Change::Pull { at: byte() % 3, from: byte() % 3 },
            9 | 10 => Change::More { at: byte() % 3, lines: byte() % 4 },
            _ if seed.is_multiple_of(2) => Change::Lose(byte() % 3),
            _ => Change::Abort(byte() % 3),
        })
        .collect();
    write(&changes)
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn configs() -> Vec<Vec<u8>> {
    let manual = read(&repository().join("docs/configuration.md"));
    let shown = manual.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next()).map(str::to_owned);
    let default = toml::to_string(&Config::default()).expect("the default can be written");
    shown.chain([default]).map(String::into_bytes).collect()
}

fn scenarios() -> Vec<Vec<u8>> {
    let directory = repository().join("sim/scenarios");
    let mut files: Vec<PathBuf> =
        directory.read_dir().expect("scenarios").map(|entry| entry.expect("a file").path()).collect();
    files.sort();
    let written = files.iter().map(|file| read(file));
    let drawn = (0..20).map(|seed| Draw::seeded(seed).scenario().to_string());
    written.chain(drawn).map(String::into_bytes).collect()
}
