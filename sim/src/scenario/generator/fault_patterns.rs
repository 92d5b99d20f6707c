//! Fault patterns (the family `plot`): a few events in quick succession, around a few children and two or three nodes. Each pattern
//! reaches a protocol rule that independent faults almost never reach.
//!
//! A pattern defines roles and gaps. The nodes in the roles and the lengths of the gaps are random.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::Restart;

use super::super::{Act, How, LinkName, SpecPlan, Timed};
use super::nodes::Nodes;
use super::{Draw, round, times};
use crate::base::random::{Random, Range};
use crate::cluster::{Resume, Sifting, Topic};
use crate::network::Class;

/// A kind of child that takes a moment to stop, so that a move lasts long enough to be disturbed.
pub(super) const KIND: &str = "lingering";

/// All patterns, by the name of their fault.
pub(super) const NAMES: &[&str] = &[
    "newcomers",
    "old-answers",
    "pause-mid-move",
    "walled",
    "stopped",
    "temporary-moves",
    "overtaken",
    "replaced",
    "early-call",
    "startup-end",
    "again",
    "taken-over",
    "old-copy",
];

/// At most this many nodes join for patterns.
const NEWCOMERS_MAX: usize = 4;
/// Patterns begin after the cluster has formed, and early enough for their effects to show.
const EARLIEST: Duration = Duration::from_secs(6);
const LATEST: Duration = Duration::from_secs(12);

/// Returns the events of all patterns, pattern by pattern.
pub(super) fn events(draw: &Draw, faults: &BTreeMap<String, f64>, nodes: &mut Nodes) -> Vec<Timed> {
    let mut events = Vec::new();
    let mut newcomers = 0;
    for name in NAMES {
        let Some(&rate) = faults.get(*name) else { continue };
        let mut random = draw.stream(&format!("plot {name}"));
        let mut starts = times(&mut random, rate, draw.duration);
        starts.retain(|at| (EARLIEST..draw.duration.saturating_sub(LATEST)).contains(at));
        for (number, at) in starts.into_iter().enumerate() {
            let random = random.fork();
            let name = format!("{name}-{number}");
            let mut pattern =
                Pattern { draw, faults, nodes, random, at, name, events: Vec::new(), newcomers: &mut newcomers };
            pattern.generate();
            events.append(&mut pattern.events);
        }
    }
    events.retain(|timed| timed.at <= draw.duration);
    events
}

/// A pattern that is being generated.
struct Pattern<'a> {
    draw: &'a Draw,
    faults: &'a BTreeMap<String, f64>,
    nodes: &'a mut Nodes,
    random: Random,
    /// When it begins.
    at: Duration,
    name: String,
    events: Vec<Timed>,
    /// The number of nodes that have joined for patterns so far.
    newcomers: &'a mut usize,
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Pattern<'_> {
    fn generate(&mut self) {
        let mut up: Vec<String> = self.nodes.up(self.at).into_iter().map(String::from).collect();
        // Shuffle the nodes, so that roles can be assigned by position.
        for place in (1..up.len()).rev() {
            up.swap(place, self.random.below(place + 1));
        }
        let Some(first) = up.first().cloned() else { return };
        match self.name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-') {
            "newcomers" => self.newcomers(&first),
            "old-answers" => self.old_answers(&up),
            "pause-mid-move" => self.pause_mid_move(&first),
            "walled" => self.walled(&up),
            "stopped" => self.stopped(&up),
            "temporary-moves" => self.temporary_moves(&up),
            "overtaken" => self.overtaken(&up),
            "replaced" => self.replaced(&up),
            "early-call" => self.early_call(&up),
            "startup-end" => self.startup_end(&first),
            "taken-over" => self.taken_over(&up),
            "old-copy" => self.old_copy(&up),
            _ => self.again(&up),
        }
    }

    fn push(&mut self, after: Duration, act: Act) {
        self.events.push(Timed::new(self.at + after, act));
    }

    /// Returns a random duration between two numbers of milliseconds.
    fn moment(&mut self, least: u64, most: u64) -> Duration {
        round(self.random.duration(Range::millis(least, most)))
    }

    fn newcomer(&mut self, after: Duration) -> Option<String> {
        let number = *self.newcomers;
        if number >= NEWCOMERS_MAX {
            return None;
        }
        *self.newcomers += 1;
        let name = format!("{}-{number}", self.name);
        Some(self.nodes.newcomer(self.draw, self.faults, &name, self.at + after))
    }

    /// Adds a packet filter from one node to another. An empty name means all nodes.
    fn sift(&mut self, after: Duration, ends: [&str; 2], what: &[Topic], how: Sifting, by: Range, lasting: Duration) {
        let [from, to] = ends.map(String::from);
        self.push(after, Act::Sift { from, to, what: what.to_vec(), how, by, lasting: Some(lasting) });
    }

    /// Starts several children at once, and terminates them a while later.
    fn start_many(&mut self, after: Duration, on: &str, count: usize, spec: SpecPlan) {
        let id = format!("{}-{}", self.name, self.events.len());
        self.push(after, Act::StartMany { id: id.clone(), on: on.to_owned(), count, spec });
        self.push(after + ms(20_000), Act::TerminateMany { id, on: on.to_owned(), count });
    }

    fn lingering() -> SpecPlan {
        SpecPlan { kind: KIND.into(), ..SpecPlan::default() }
    }

    fn variant(args: &str) -> SpecPlan {
        SpecPlan { args: args.into(), ..SpecPlan::default() }
    }

    fn ids(&self, count: usize) -> Vec<String> {
        (0..count).map(|number| format!("{}-{number}", self.name)).collect()
    }

    /// Two or three nodes join together, and receive membership messages late.
    fn newcomers(&mut self, on: &str) {
        self.start_many(Duration::ZERO, on, 12, Self::lingering());
        let join = ms(1_000);
        let apart = if self.random.chance(0.5) { 0 } else { 3 };
        for _ in 0..self.random.between(2, 3) {
            let after = join + self.moment(0, apart);
            let Some(newcomer) = self.newcomer(after) else { return };
            let late = Range::millis(150, 250);
            self.sift(join, ["", &newcomer], &[Topic::Gossip, Topic::Tables], Sifting::Delay, late, ms(3_000));
        }
    }

    /// A node that has not settled permits every start. It then settles, takes children over and leaves, and its old permissions are
    /// replayed.
    fn old_answers(&mut self, up: &[String]) {
        let Some(newcomer) = self.newcomer(Duration::ZERO) else { return };
        let again = Range::millis(500, 5_000);
        self.sift(Duration::ZERO, [&newcomer, ""], &[Topic::Answers], Sifting::Copy, again, ms(4_000));
        let late = Range::millis(100, 250);
        self.sift(Duration::ZERO, ["", &newcomer], &[Topic::Pulls], Sifting::Delay, late, ms(3_000));
        for number in 0..4 {
            let after = self.moment(20, 1_200);
            self.start_many(after, &up[number % up.len()].clone(), 5, Self::lingering());
        }
        let leave = self.moment(1_500, 4_500);
        if self.nodes.take_away(&newcomer, self.at + leave, self.at + leave + ms(15_000)) {
            self.push(leave, Act::Down { node: newcomer, how: How::Leave, lasting: Some(ms(6_000)) });
        }
    }

    /// A new node pauses while it collects permissions, until others have taken over.
    fn pause_mid_move(&mut self, on: &str) {
        self.start_many(Duration::ZERO, on, 20, Self::lingering());
        let join = ms(2_000);
        let Some(newcomer) = self.newcomer(join) else { return };
        let pause = join + self.moment(20, 1_500);
        let lasting = self.moment(3_000, 12_000);
        let resume = *self.random.pick(&[Resume::PacketsFirst, Resume::TimersFirst]).unwrap_or(&Resume::PacketsFirst);
        if self.nodes.take_away(&newcomer, self.at + pause, self.at + pause + lasting) {
            self.push(pause, Act::Pause { node: newcomer, resume: Some(resume), lasting: Some(lasting) });
        }
    }

    /// A firewall in front of one node refuses all others. Or it refuses all but one, and also drops their datagrams.
    fn walled(&mut self, up: &[String]) {
        let [node, others @ ..] = up else { return };
        let datagrams_pass = self.random.chance(0.5);
        let from = if datagrams_pass { others } else { others.split_last().map_or(others, |(_, most)| most) };
        let links = from.iter().map(|from| LinkName::one_way(from, node)).collect();
        let lasting = Some(self.moment(500, 3_000));
        self.push(Duration::ZERO, Act::Reject { links, datagrams_pass, lasting });
    }

    /// A process pauses for less or more than failure detection takes, and its connections break in the meantime.
    fn stopped(&mut self, up: &[String]) {
        let [node, others @ ..] = up else { return };
        let lasting = self.moment(300, 6_000);
        let resume = *self.random.pick(&[Resume::PacketsFirst, Resume::TimersFirst]).unwrap_or(&Resume::PacketsFirst);
        if self.nodes.take_away(node, self.at, self.at + lasting) {
            self.push(Duration::ZERO, Act::Pause { node: node.clone(), resume: Some(resume), lasting: Some(lasting) });
            let links = others.iter().map(|other| LinkName::both(node, other)).collect();
            let after = self.moment(1, 200);
            self.push(after, Act::Reset { links });
        }
    }

    /// A joining node learns of Temporary children, but not where they run.
    fn temporary_moves(&mut self, up: &[String]) {
        self.sift(Duration::ZERO, ["", ""], &[Topic::Claims], Sifting::Delay, Range::millis(200, 250), ms(3_000));
        let join = ms(500);
        if self.newcomer(join).is_none() {
            return;
        }
        for number in 0..6 {
            let after = join + self.moment(0, 400);
            let spec = SpecPlan { restart: Restart::Temporary, ..SpecPlan::default() };
            self.start_many(after, &up[number % up.len()].clone(), 3, spec);
        }
    }

    /// Marks the first of these nodes that can be spared as away for this interval, and returns it.
    fn take_any_away<'n>(&mut self, names: &'n [String], from: Duration, to: Duration) -> Option<&'n String> {
        for name in names {
            let is_away = self.nodes.take_away(name, from, to);
            if is_away {
                return Some(name);
            }
        }
        None
    }

    /// The removal of newly started children arrives everywhere before their start, and their node is gone when the start arrives.
    fn overtaken(&mut self, up: &[String]) {
        if up.len() < 3 {
            return;
        }
        let Some(writer) = self.take_any_away(up, self.at + ms(150), self.at + ms(25_000)) else { return };

        let late = Range::millis(150, 250);
        self.sift(Duration::ZERO, [writer, ""], &[Topic::Starts, Topic::Asks], Sifting::Delay, late, ms(500));
        for id in self.ids(6) {
            let after = self.moment(1, 30);
            let end = after + self.moment(1, 3);
            let on = writer.clone();
            let spec = Self::lingering();
            self.push(after, Act::Start { id: id.clone(), on: on.clone(), replicated: 0, spec });
            self.push(end, Act::Terminate { id, on, replicated: up.len() });
        }
        let gone = self.moment(150, 170);
        self.push(gone, Act::Down { node: writer.clone(), how: How::Crash, lasting: Some(ms(24_000)) });
    }

    /// A child is started on a node that is cut off at once. A second node updates it, and a third terminates it knowing only the
    /// update. The second dies before the first comes back.
    fn replaced(&mut self, up: &[String]) {
        let [starter, updater, terminator, ..] = up else { return };
        let starter = starter.clone();
        let updater = updater.clone();
        let terminator = terminator.clone();
        // This must happen before the owner's requests are relayed through others.
        let gap = self.moment(1, 40);
        let update = ms(5) + gap;
        let end = ms(5) + gap + self.moment(30, 150);
        let crash = end + self.moment(5, 40);
        if !self.nodes.take_away(&updater, self.at + crash, self.at + ms(25_000)) {
            return;
        }

        let lasting = Some(self.moment(2_000, 5_000));
        let cut = |links| Act::Cut { links, class: Class::All, flap: None, lasting };
        let others = up.iter().filter(|name| **name != starter && **name != updater);
        let links = others.map(|other| LinkName::both(&starter, other)).collect();
        self.push(Duration::ZERO, cut(links));
        self.push(update, cut(vec![LinkName::both(&starter, &updater)]));

        for id in self.ids(12) {
            let old = Self::variant("0");
            let new = Self::variant("1");
            self.push(ms(5), Act::Start { id: id.clone(), on: starter.clone(), replicated: 0, spec: old });
            self.push(
                update,
                Act::Update { id: id.clone(), on: updater.clone(), replicated: up.len(), spec: new.clone() },
            );
            // Where the update is known, this starts nothing, and its reply proves that.
            self.push(end, Act::Start { id: id.clone(), on: terminator.clone(), replicated: 0, spec: new });
            self.push(end, Act::Terminate { id, on: terminator.clone(), replicated: 0 });
        }
        self.push(crash, Act::Down { node: updater, how: How::Crash, lasting: Some(ms(24_000)) });
    }

    /// An existing id is started on a node that has not learnt anything yet.
    fn early_call(&mut self, up: &[String]) {
        let join = ms(1_000);
        let Some(newcomer) = self.newcomer(join) else { return };
        for (number, id) in self.ids(5).into_iter().enumerate() {
            let on = up[number % up.len()].clone();
            self.push(
                Duration::ZERO,
                Act::Start { id: id.clone(), on, replicated: up.len(), spec: Self::variant("0") },
            );
            let after = join + self.moment(1, 150);
            let on = newcomer.clone();
            self.push(after, Act::Start { id, on, replicated: 0, spec: Self::variant("1") });
        }
    }

    /// A joining node lists a start-up child that was terminated earlier.
    fn startup_end(&mut self, on: &str) {
        for number in 0..2 {
            let id = format!("startup-{number}");
            self.push(Duration::ZERO, Act::Terminate { id, on: on.to_owned(), replicated: 0 });
        }
        let join = self.moment(200, 4_000);
        let _ = self.newcomer(join);
    }

    /// The new version of a child arrives before the end of the old one.
    fn again(&mut self, up: &[String]) {
        let [first, second, ..] = up else { return };
        let end = ms(1_000);
        let late = Range::millis(100, 250);
        self.sift(end, [second, ""], &[Topic::Removals], Sifting::Delay, late, ms(1_000));
        for id in self.ids(4) {
            let spec = Self::variant("0");
            self.push(Duration::ZERO, Act::Start { id: id.clone(), on: first.clone(), replicated: up.len(), spec });
            let after = end + self.moment(1, 20);
            let on = second.clone();
            let spec = Self::variant("1");
            self.push(after, Act::Terminate { id: id.clone(), on: on.clone(), replicated: 0 });
            let again = after + self.moment(0, 2);
            self.push(again, Act::Start { id, on, replicated: 0, spec });
        }
    }

    /// Children are terminated while they move to a new node, which learns of that late. Their old node dies before it has answered.
    fn taken_over(&mut self, up: &[String]) {
        let [ender, runner, ..] = up else { return };
        let join = ms(2_000);
        let end = join + self.moment(60, 900);
        let crash = end + self.moment(1, 15);
        let gone = self.moment(10, 60);
        if up.len() < 3 {
            return;
        }
        if !self.nodes.take_away(runner, self.at + crash, self.at + crash + gone) {
            return;
        }
        let Some(newcomer) = self.newcomer(join) else { return };

        self.sift(join, ["", &newcomer], &[Topic::Removals], Sifting::Lose, Range::ZERO, ms(4_000));
        for id in self.ids(20) {
            let on = ender.clone();
            self.push(Duration::ZERO, Act::Start { id: id.clone(), on, replicated: 0, spec: Self::lingering() });
            self.push(end, Act::Terminate { id, on: ender.clone(), replicated: 0 });
        }
        self.push(crash, Act::Down { node: runner.clone(), how: How::Crash, lasting: Some(gone) });
    }

    /// A node starts and terminates children that only one peer can learn of, by exchange. The starts reach that peer in the middle of
    /// an exchange, and their node dies afterwards.
    fn old_copy(&mut self, up: &[String]) {
        let [writer, reader, ..] = up else { return };
        let crash = self.moment(3_000, 5_000);
        if up.len() < 3 {
            return;
        }
        if !self.nodes.take_away(writer, self.at + crash, self.at + ms(25_000)) {
            return;
        }

        let others = up.iter().filter(|name| *name != writer && *name != reader);
        let links = others.map(|other| LinkName::both(writer, other)).collect();
        self.push(Duration::ZERO, Act::Cut { links, class: Class::All, flap: None, lasting: Some(ms(8_000)) });
        let ends = [&writer[..], &reader[..]];
        self.sift(Duration::ZERO, ends, &[Topic::Removals], Sifting::Lose, Range::ZERO, ms(8_000));
        let late = Range::millis(300, 3_000);
        self.sift(Duration::ZERO, ends, &[Topic::Starts, Topic::Asks], Sifting::Delay, late, ms(8_000));
        self.sift(Duration::ZERO, ends, &[Topic::Pulls], Sifting::Delay, Range::millis(150, 250), ms(8_000));

        for id in self.ids(8) {
            let after = self.moment(1, 1_000);
            let end = after + self.moment(1, 3);
            let on = writer.clone();
            self.push(after, Act::Start { id: id.clone(), on: on.clone(), replicated: 0, spec: SpecPlan::default() });
            self.push(end, Act::Terminate { id, on, replicated: 0 });
        }
        self.push(crash, Act::Down { node: writer.clone(), how: How::Crash, lasting: Some(ms(20_000)) });
    }
}
