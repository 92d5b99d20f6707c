//! A fault pattern in which two nodes want the same locks: the network splits while both sides reach the store, and then something
//! happens to one of them. Independent faults seldom bring a lease or a lock that close to its limits.

use std::time::Duration;

use haulout::Restart;

use super::faults::bad_link;
use super::workload::node_selector;
use super::{Setting, pick};
use crate::base::random::{Random, Range};
use crate::cluster::SAVES;
use crate::network::{Class, Link};
use crate::scenario::generator::round;
use crate::scenario::{Act, How, LinkName, STORE_HOST, SpecPlan, Timed};

/// By then, the two sides have usually declared each other down.
const APART_AFTER: Duration = Duration::from_secs(5);

pub(super) fn events(setting: &Setting<'_>) -> Vec<Timed> {
    setting.each("contention", |random, at| {
        let node = pick(random, &setting.names);
        let others = setting.names.iter().filter(|name| **name != node).cloned().collect();
        let lasting = Some(APART_AFTER * 2 + setting.lease * 2);
        let split = Act::Split { sides: vec![vec![node.clone()], others], class: Class::All, flap: None, lasting };
        let mut events = vec![Timed::new(at, split), Timed::new(at, slow_store(setting, random, lasting))];

        for kind in ["long-job", "long-job", "stubborn", "steady"] {
            let id = format!("contended-{}", random.below(6));
            let on = pick(random, &setting.names);
            let started = at + round(random.duration(Range::millis(0, 6_000)));
            let updated = at + round(random.duration(Range::millis(6_000, 9_000)));
            let restored = updated + Duration::from_millis(300);
            let start = Act::Start { id: id.clone(), on, replicated: 0, spec: spec(random, kind, true) };
            events.push(Timed::new(started, start));
            // An ordinary version in between loads the state without the lock.
            let on = pick(random, &setting.names);
            if kind == "stubborn" {
                for (at, is_exclusive) in [(updated, false), (restored, true)] {
                    let spec = spec(random, "steady", is_exclusive);
                    events.push(Timed::new(at, Act::Update { id: id.clone(), on: on.clone(), replicated: 0, spec }));
                }
            }
        }

        let later = at + APART_AFTER + round(random.duration(Range::millis(0, 4_000)));
        events.push(Timed::new(later, mishap(setting, random, node)));
        events
    })
}

fn spec(random: &mut Random, kind: &str, is_exclusive: bool) -> SpecPlan {
    SpecPlan {
        kind: kind.into(),
        args: format!("{SAVES} {}", random.below(1_000_000)),
        restart: if kind == "long-job" { Restart::Transient } else { Restart::Permanent },
        node_selector: node_selector(is_exclusive),
        ..SpecPlan::default()
    }
}

/// Returns a fault of the paths of all nodes. Mostly, it makes some requests and answers take almost the timeout of a renewal.
fn slow_store(setting: &Setting<'_>, random: &mut Random, lasting: Option<Duration>) -> Act {
    let tail_delay = Range::new(setting.lease / 9, setting.lease / 7);
    let late = Link { tail: 0.3, tail_delay, ..Link::default() };
    let link = if random.chance(0.3) { bad_link(setting, random) } else { late };
    let links = setting.names.iter().map(|name| LinkName::both(name, STORE_HOST)).collect();
    Act::Degrade { links, link, lasting }
}

fn mishap(setting: &Setting<'_>, random: &mut Random, node: String) -> Act {
    let lasting = Some(round(random.duration(Range::new(setting.lease * 7 / 10, setting.lease * 3 / 2))));
    let links = vec![LinkName::both(&node, STORE_HOST)];
    match random.below(6) {
        0..3 => Act::Pause { node, resume: None, lasting },
        3 => Act::Cut { links, class: Class::All, flap: None, lasting },
        4 => Act::Clog { links, lasting },
        _ => Act::Down { node, how: How::Leave, lasting },
    }
}
