//! The faults of a scenario with a store: those of the database, of the paths to it, of the network and of processes.

use std::time::Duration;

use super::{Setting, pick};
use crate::base::random::{Random, Range};
use crate::cluster::{Resume, SAVES};
use crate::network::{Class, Link};
use crate::scenario::generator::{lasting, round};
use crate::scenario::{Act, How, LinkName, STORE_HOST, SpecPlan, Timed};

/// The length of a fault that children have to be moved for, or must not be.
const LONG: Range = Range::millis(10_000, 50_000);

pub(super) fn events(setting: &Setting<'_>) -> Vec<Timed> {
    [
        of_database(setting),
        of_paths(setting),
        outcast(setting),
        of_network(setting),
        of_processes(setting),
        deploys(setting),
    ]
    .concat()
}

impl Setting<'_> {
    /// Returns a duration, which is often close to the lease.
    fn lasting(&self, random: &mut Random) -> Option<Duration> {
        let near_lease = round(random.duration(Range::new(self.lease / 2, self.lease * 3 / 2)));
        Some(if random.chance(0.4) { near_lease } else { lasting(random) })
    }

    fn node(&self, random: &mut Random) -> String {
        pick(random, &self.names)
    }

    /// Returns the links between the store and one node or all, in one direction or both.
    fn store_links(&self, random: &mut Random) -> Vec<LinkName> {
        let names = if random.chance(0.3) { self.names.clone() } else { vec![self.node(random)] };
        let direction = random.below(3);
        let link = |name: &String| match direction {
            0 => LinkName::one_way(name, STORE_HOST),
            1 => LinkName::one_way(STORE_HOST, name),
            _ => LinkName::both(name, STORE_HOST),
        };
        names.iter().map(link).collect()
    }

    /// Returns the events of a fault that is one event each time.
    fn single(&self, fault: &str, make: impl Fn(&mut Random) -> Act) -> Vec<Timed> {
        self.each(fault, |random, at| [Timed::new(at, make(random))])
    }
}

fn of_database(setting: &Setting<'_>) -> Vec<Timed> {
    let node = || STORE_HOST.to_owned();
    let down = |random: &mut Random| {
        let lasting = if random.chance(0.3) { Some(Duration::from_secs(4)) } else { setting.lasting(random) };
        Act::Down { node: node(), how: pick(random, &[How::Crash, How::Power]), lasting }
    };
    let restore = |random: &mut Random, at| {
        let set_back = random.chance(0.5).then(|| Act::SetWallClock { node: node(), by_ms: -3_600_000 });
        let restore = Act::Twin { node: node(), lasting: Some(lasting(random)) };
        set_back.into_iter().chain([restore]).map(move |act| Timed::new(at, act))
    };
    // Most of these losses are between two renewals.
    let failover = |random: &mut Random, at: Duration| {
        let lag = round(random.duration(Range::millis(5, 400))).min(at);
        let outage = pick(random, &[Duration::from_millis(1), setting.lease / 3, setting.lease * 3 / 2]);
        let outage = round(outage);
        let how = pick(random, &[How::Crash, How::Power]);
        [
            Timed::new(at - lag, Act::Twin { node: node(), lasting: Some(lag + outage) }),
            Timed::new(at, Act::Down { node: node(), how, lasting: Some(outage) }),
        ]
    };

    [
        setting.single("store-down", down),
        setting.single("store-pause", |random| Act::Pause {
            node: node(),
            resume: None,
            lasting: setting.lasting(random),
        }),
        setting.single("store-locks", |random| Act::Lack { node: node(), lasting: setting.lasting(random) }),
        setting.each("store-restore", restore),
        setting.each("store-failover", failover),
    ]
    .concat()
}

/// Returns a link with some of the faults that a path to the store can have.
pub(super) fn bad_link(setting: &Setting<'_>, random: &mut Random) -> Link {
    let mut chance = || pick(random, &[0.0, 0.0, 0.05, 0.3]);
    let tail = chance();
    let loss = chance();
    let duplicate = chance();
    let replay = chance();
    let reset = chance();
    // The longest delays are just within the timeout of a renewal.
    let slowest = pick(random, &[Duration::from_millis(5), setting.lease / 20, setting.lease / 8]);
    Link {
        delay: Range::new(Duration::from_micros(100), slowest),
        tail_delay: Range::new(Duration::ZERO, pick(random, &[setting.lease / 7, setting.lease * 2])),
        replay_after: Range::millis(0, pick(random, &[500, 5_000, 20_000])),
        tail,
        loss,
        duplicate,
        replay,
        reset,
        ..Link::default()
    }
}

fn of_paths(setting: &Setting<'_>) -> Vec<Timed> {
    let cut = |random: &mut Random| {
        let flap = random.chance(0.2).then(|| round(random.duration(Range::millis(50, 2_000))));
        Act::Cut { links: setting.store_links(random), class: Class::All, flap, lasting: setting.lasting(random) }
    };
    let degrade = |random: &mut Random| Act::Degrade {
        links: setting.store_links(random),
        link: bad_link(setting, random),
        lasting: Some(round(random.duration(Range::millis(2_000, 30_000)))),
    };
    let slow = |random: &mut Random| {
        let slowest = pick(random, &[Duration::from_millis(5), setting.lease / 8]);
        let delay = Range::new(pick(random, &[slowest / 2, slowest]), slowest);
        let link = Link { delay, bandwidth: Some(pick(random, &[30_000, 300_000, 3_000_000])), ..Link::default() };
        Act::Degrade { links: setting.store_links(random), link, lasting: Some(round(random.duration(LONG))) }
    };
    let half = |random: &mut Random| {
        let links = setting.store_links(random);
        let lasting = if random.chance(0.5) { Some(round(random.duration(LONG))) } else { setting.lasting(random) };
        without_states(random, links, lasting)
    };

    [
        setting.single("store-slow", slow),
        setting.single("store-half", half),
        setting.single("store-cut", cut),
        setting.single("store-clog", |random| Act::Clog {
            links: setting.store_links(random),
            lasting: setting.lasting(random),
        }),
        setting.single("store-degrade", degrade),
    ]
    .concat()
}

/// Children start while one node can't load or save. No command is about them, so it shows whether they find another node.
fn outcast(setting: &Setting<'_>) -> Vec<Timed> {
    if !setting.has("store-outcast") {
        return Vec::new();
    }

    let mut random = setting.draw.stream("store: outcast");
    let links = vec![LinkName::both(&setting.node(&mut random), STORE_HOST)];
    let at = setting.draw.duration / 4;
    let spec = SpecPlan { kind: "steady".into(), args: SAVES.into(), ..SpecPlan::default() };
    let start = Act::StartMany { id: "late".into(), on: setting.node(&mut random), count: 6, spec };
    let fault = without_states(&mut random, links, None);
    vec![Timed::new(at, fault), Timed::new(at + Duration::from_secs(1), start)]
}

/// Returns a fault that makes loads and saves fail, silently or at once.
fn without_states(random: &mut Random, links: Vec<LinkName>, lasting: Option<Duration>) -> Act {
    match random.chance(0.5) {
        true => Act::Cut { links, class: Class::Streams, flap: None, lasting },
        false => Act::Reject { links, datagrams_pass: true, lasting },
    }
}

fn of_network(setting: &Setting<'_>) -> Vec<Timed> {
    // The store is on one side, or reaches both.
    let split = |random: &mut Random| {
        let (mut one, other): (Vec<_>, Vec<_>) = setting.names.iter().cloned().partition(|_| random.chance(0.5));
        if random.chance(0.4) {
            one.push(STORE_HOST.to_owned());
        }
        let lasting = setting.lasting(random).map(|lasting| lasting * 2);
        Act::Split { sides: vec![one, other], class: Class::All, flap: None, lasting }
    };
    let link = |random: &mut Random| {
        let from = setting.node(random);
        let to = setting.node(random);
        if from == to { Vec::new() } else { vec![LinkName::both(&from, &to)] }
    };
    let cut = |random: &mut Random| Act::Cut {
        links: link(random),
        class: Class::All,
        flap: None,
        lasting: setting.lasting(random),
    };
    [
        setting.single("split", split),
        setting.single("cut", cut),
        setting.single("clog", |random| Act::Clog { links: link(random), lasting: setting.lasting(random) }),
    ]
    .concat()
}

fn of_processes(setting: &Setting<'_>) -> Vec<Timed> {
    let down = |how| {
        move |random: &mut Random| Act::Down { node: setting.node(random), how, lasting: setting.lasting(random) }
    };
    let pause = |random: &mut Random| Act::Pause {
        node: setting.node(random),
        resume: Some(pick(random, &[Resume::PacketsFirst, Resume::TimersFirst])),
        lasting: setting.lasting(random),
    };
    let slow = |random: &mut Random| Act::Slow {
        node: setting.node(random),
        by: Range::millis(1, 200),
        lasting: setting.lasting(random),
    };
    let restart_all = |random: &mut Random| Act::RestartAll {
        how: pick(random, &[How::Crash, How::Power, How::Leave]),
        lasting: round(random.duration(Range::millis(1, 3_000))),
    };
    [
        setting.single("crash", down(How::Crash)),
        setting.single("power", down(How::Power)),
        setting.single("leave", down(How::Leave)),
        setting.single("pause", pause),
        setting.single("slow", slow),
        setting.single("restart-all", restart_all),
    ]
    .concat()
}

fn deploys(setting: &Setting<'_>) -> Vec<Timed> {
    let rolling = |random: &mut Random| Act::Rolling {
        how: pick(random, &[How::Leave, How::Leave, How::Crash]),
        every: round(random.duration(Range::millis(500, 3_000))),
        lasting: round(random.duration(Range::millis(100, 1_000))),
    };
    let list = |random: &mut Random, at| {
        [Act::List { version: random.below(3) }, rolling(random)].map(|act| Timed::new(at, act))
    };

    let mut events = setting.single("rolling", rolling);
    events.extend(setting.each("lists", list));
    if setting.has("add-store") {
        let mut random = setting.draw.stream("store: add-store");
        events.push(Timed::new(setting.added_at(), rolling(&mut random)));
    }
    events
}
