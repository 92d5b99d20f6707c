//! Generates the users' commands and calls.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::{Key, Restart, Shutdown};
use twox_hash::XxHash3_64;

use super::super::{Act, SpecPlan, Timed};
use super::nodes::Nodes;
use super::{Draw, Profile, round, times};
use crate::base::random::{Random, Range};

/// The mean number of commands per id.
const CALLS_PER_CHILD: usize = 4;

/// The node selector label that holds the group of a child.
pub(super) const GROUP: &str = "haulout:group";
/// The label of a child whose `init` runs first when it moves.
const INIT_FIRST: &str = "haulout:init-first";
/// The label of a child that stays where it runs.
pub(super) const STAYS: &str = "haulout:stays";
/// The label of a child that waits for its node.
pub(super) const NODE_WAIT: &str = "haulout:node-wait";
/// The label that holds the leave stage of a child.
const LEAVE_STAGE: &str = "haulout:leave-stage";

/// The ids that are in use.
pub(super) struct Ids<'a> {
    pub(super) count: usize,
    pub(super) faults: &'a BTreeMap<String, f64>,
}

/// Returns all events of users.
pub(super) fn events(draw: &Draw, ids: &Ids<'_>, nodes: &Nodes) -> Vec<Timed> {
    let mut events = match draw.profile {
        Profile::Rest => starts(draw, ids, nodes),
        _ => ordinary_commands(draw, ids, nodes),
    };
    for name in ["conflict", "storm", "churn", "bulk", "huge-spec", "errands", "sets", "groups", "asks"] {
        let Some(&rate) = ids.faults.get(name) else { continue };
        let mut random = draw.stream(&format!("users {name}"));
        for at in times(&mut random, rate, draw.duration) {
            unusual(name, at, ids, nodes, &mut random, &mut events);
        }
    }
    events.extend(rotations(draw, ids, nodes));
    events.retain(|timed| timed.at <= draw.duration);
    events
}

/// Returns key rotations. Each one finishes before the next begins.
fn rotations(draw: &Draw, ids: &Ids<'_>, nodes: &Nodes) -> Vec<Timed> {
    let Some(&rate) = ids.faults.get("rotation") else { return Vec::new() };
    let mut random = draw.stream("users rotation");
    let mut through = Duration::ZERO;
    let mut events = Vec::new();
    for at in times(&mut random, rate, draw.duration) {
        let every = round(random.duration(Range::millis(1, 500)));
        let to = key(&mut random);
        if at >= through {
            through = at + every * (3 * nodes.names().len() as u32 + 3);
            events.push(Timed::new(at, Act::Rotate { to, every }));
        }
    }
    events
}

/// Generates a key from the seed.
pub(super) fn key(random: &mut Random) -> Key {
    Key::new(std::array::from_fn(|_| random.bits() as u8))
}

/// Starts every child once, early in the run.
fn starts(draw: &Draw, ids: &Ids<'_>, nodes: &Nodes) -> Vec<Timed> {
    let mut random = draw.stream("users");
    let mut at = Duration::from_secs(3).min(draw.duration / 4);
    let gap = draw.duration / 4 / (ids.count as u32).max(1);
    let mut events = Vec::new();
    for child in 0..ids.count {
        let id = format!("child-{child}");
        let on = one_of(&mut random, &nodes.up(at));
        events.push(Timed::new(at, Act::Start { replicated: 0, spec: SpecPlan::default(), id, on }));
        at += gap;
    }
    events
}

fn ordinary_commands(draw: &Draw, ids: &Ids<'_>, nodes: &Nodes) -> Vec<Timed> {
    let mut random = draw.stream("users");
    let rate = 60.0 * (ids.count * CALLS_PER_CHILD) as f64 / draw.duration.as_secs_f64().max(1.0);
    let mut events = Vec::new();
    for at in times(&mut random, rate, draw.duration) {
        let up = nodes.up(at);
        let on = one_of(&mut random, &up);
        let other = one_of(&mut random, &up);
        let id = format!("child-{}", random.below(ids.count));
        let spec = ids.spec(&id, random.below(2));
        let another = ids.spec(&id, random.below(2));
        let soon = at + round(random.duration(Range::millis(0, 500)));
        match random.below(20) {
            0..10 => {
                events.push(Timed::new(at, Act::Start { replicated: 0, id: id.clone(), on: on.clone(), spec }));
                events.push(Timed::new(soon, Act::Read { id, on }));
            }
            10..16 => events.push(Timed::new(at, Act::Terminate { id, on, replicated: 0 })),
            16..18 => events.push(Timed::new(at, Act::Update { id, on, replicated: 0, spec })),
            // The same id from two nodes at once, with equal or different specs.
            _ => {
                events.push(Timed::new(at, Act::Start { replicated: 0, id: id.clone(), on, spec }));
                events.push(Timed::new(at, Act::Start { replicated: 0, id, on: other, spec: another }));
            }
        }
    }
    events
}

/// Adds bursts of calls from several nodes, some with short timeouts.
fn call_bursts(
    id: &str,
    count: usize,
    ids: &Ids<'_>,
    up: &[&str],
    random: &mut Random,
    mut push: impl FnMut(Duration, Act),
) {
    for _ in 0..6 {
        let id = format!("child-{}", random.below(ids.count));
        let on = one_of(random, up);
        let within = round(random.duration(Range::millis(50, 6_000)));
        let count = count * 2;
        let every = round(random.duration(Range::millis(0, 20)));
        push(Duration::ZERO, Act::Ask { id, on, count, every, within });
    }
    // These calls continue through whatever happens next.
    for on in up {
        let id = id.to_owned();
        let on = (*on).to_owned();
        let within = Duration::from_secs(1);
        push(Duration::ZERO, Act::Ask { id, on, count: count * 10, every: Duration::from_millis(150), within });
    }
}

/// Adds one occurrence of an unusual user behaviour.
fn unusual(name: &str, at: Duration, ids: &Ids<'_>, nodes: &Nodes, random: &mut Random, events: &mut Vec<Timed>) {
    let up = nodes.up(at);
    let on = one_of(random, &up);
    let other = one_of(random, &up);
    let id = format!("child-{}", random.below(ids.count));
    let count = random.between(3, 30);
    let every = round(random.duration(Range::millis(1, 200)));
    let unique = format!("{name}-{}", at.as_micros());
    let mut push = |after: Duration, act: Act| events.push(Timed::new(at + after, act));

    match name {
        // Terminated on one node, started and updated on another, all within a few messages.
        "conflict" => {
            push(Duration::ZERO, Act::Start { replicated: 0, spec: ids.spec(&id, 0), id: id.clone(), on: on.clone() });
            push(every, Act::Terminate { id: id.clone(), on: other.clone(), replicated: 0 });
            push(every, Act::Update { spec: ids.spec(&id, 1), id: id.clone(), on: on.clone(), replicated: 0 });
            push(every * 2, Act::Start { replicated: 0, spec: ids.spec(&id, 1), id: id.clone(), on: other });
            push(every * 2, Act::Terminate { id, on, replicated: 0 });
        }
        "storm" => push(Duration::ZERO, Act::Storm { spec: ids.spec(&id, 0), id, on: vec![on, other], count, every }),
        // Use a separate child, so that its whole history is known.
        "errands" => {
            let on = up.iter().map(|&name| name.to_owned()).collect();
            let users = random.between(1, 3);
            push(Duration::ZERO, Act::Errands { spec: ids.spec(&unique, 0), id: unique, on, users, count });
        }
        // Some are concurrent, and some sequential.
        "sets" => {
            for _ in 0..count.min(8) {
                let on = one_of(random, &up);
                let after = round(random.duration(Range::millis(0, 20)));
                let revision = random.between(1, 5) as u64;
                push(after * random.below(4) as u32, Act::Apply { id: unique.clone(), on, revision, count: 5 });
            }
        }
        "asks" => call_bursts(&id, count, ids, &up, random, push),
        // Mostly through one node. A child that differs from the others is refused, or placed without them.
        "groups" => {
            for number in 0..count.min(12) {
                let id = format!("{unique}-{number}");
                let on = if random.chance(0.8) { on.clone() } else { one_of(random, &up) };
                let mut spec = ids.spec(&unique, usize::from(random.chance(0.05)));
                spec.node_selector.insert(GROUP.into(), unique.clone());
                spec.node_selector.remove(NODE_WAIT);
                push(every / 10 * number as u32, Act::Start { replicated: 0, spec, id: id.clone(), on });
                if random.chance(0.3) {
                    push(every * 50, Act::Terminate { id, on: other.clone(), replicated: 0 });
                }
            }
        }
        "churn" => {
            for number in 0..count as u32 {
                let id = format!("{unique}-{number}");
                push(
                    every * number,
                    Act::Start { replicated: 0, spec: ids.spec(&id, 0), id: id.clone(), on: on.clone() },
                );
                push(every * (number + 3), Act::Terminate { id, on: other.clone(), replicated: 0 });
            }
        }
        "bulk" => {
            let spec = SpecPlan::default();
            push(Duration::ZERO, Act::StartMany { id: unique.clone(), on, count: count * 10, spec });
            push(Duration::from_secs(5), Act::TerminateMany { id: unique, on: other, count: count * 10 });
        }
        _ => {
            let spec = SpecPlan { bytes: random.between(1_000, 60_000), ..SpecPlan::default() };
            push(Duration::ZERO, Act::Start { replicated: 0, id: unique.clone(), on, spec });
            push(Duration::from_secs(10), Act::Terminate { id: unique, on: other, replicated: 0 });
        }
    }
}

/// Returns the number of the child that this child's `init` calls. Two in three call one with a lower number, so there are no cycles.
fn needed_by(id: &str) -> Option<usize> {
    let number: usize = id.strip_prefix("child-")?.parse().ok()?;
    (!number.is_multiple_of(3)).then_some(number / 4)
}

fn one_of(random: &mut Random, names: &[&str]) -> String {
    (*random.pick(names).unwrap_or(&"node-0")).to_owned()
}

impl Ids<'_> {
    /// Returns the spec of an id. Kind and policies follow from the id, so variants differ only in their arguments.
    fn spec(&self, id: &str, variant: usize) -> SpecPlan {
        let has = |name: &str| self.faults.contains_key(name);
        let number = XxHash3_64::oneshot(id.as_bytes()) % 12;
        let (kind, restart, shutdown) = match number {
            0 => ("job", Restart::Transient, Shutdown::default()),
            1 if has("fail-start") || has("panic") || has("exit") => ("flaky", Restart::Permanent, Shutdown::default()),
            2 if has("slow-stop") => ("slow", Restart::Permanent, Shutdown::default()),
            3 if has("mixed-kinds") => ("special", Restart::Permanent, Shutdown::default()),
            4 if has("ignore-stop") => ("stubborn", Restart::Permanent, Shutdown::Timeout(Duration::from_millis(300))),
            5 if has("decline") => ("picky", Restart::Permanent, Shutdown::default()),
            6 if has("temporary") => ("fleeting", Restart::Temporary, Shutdown::default()),
            9 if has("hang-start") => ("hanging", Restart::Permanent, Shutdown::default()),
            7 => ("steady", Restart::Permanent, Shutdown::Brutal),
            8 => ("steady", Restart::Permanent, Shutdown::Infinity),
            _ => ("steady", Restart::Permanent, Shutdown::default()),
        };

        let mut node_selector = BTreeMap::new();
        if has("mixed-labels") && XxHash3_64::oneshot_with_seed(1, id.as_bytes()).is_multiple_of(3) {
            // A variant may require another zone.
            let zone = if variant.is_multiple_of(2) { "even" } else { "odd" };
            node_selector.insert("zone".into(), zone.into());
        }
        if has("init-first") && number % 3 == 1 {
            node_selector.insert(INIT_FIRST.into(), String::new());
        }
        if has("staying") && number >= 8 {
            node_selector.insert(STAYS.into(), String::new());
        }
        let wait = XxHash3_64::oneshot_with_seed(3, id.as_bytes()) % 6;
        if has("node-wait") && wait < 4 {
            node_selector.insert(NODE_WAIT.into(), ["300", "2000", "5000", "10000"][wait as usize].into());
        }
        let stage = XxHash3_64::oneshot_with_seed(2, id.as_bytes()) % 5;
        if has("stages") && stage < 3 {
            node_selector.insert(LEAVE_STAGE.into(), ["-2", "-1", "1"][stage as usize].into());
        }

        let args = match needed_by(id) {
            Some(needed) if has("dependencies") => format!("{variant} needs:child-{needed} "),
            _ => variant.to_string(),
        };
        SpecPlan { kind: kind.into(), args, bytes: 0, restart, shutdown, node_selector }
    }
}
