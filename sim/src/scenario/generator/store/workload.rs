//! The children and commands of a scenario with a store. Almost every spec has its own arguments, so a stored row names its command.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::{Restart, Shutdown};

use super::{Setting, pick};
use crate::base::random::{Random, Range};
use crate::cluster::{SAVES, SAVES_MUCH};
use crate::scenario::generator::{round, times};
use crate::scenario::{Act, How, KindPlan, OutcomePlan, RunPlan, SpecPlan, Timed};

/// The rate of the commands that every seed has.
const COMMANDS_PER_MINUTE: f64 = 40.0;

pub(super) fn kinds() -> BTreeMap<String, KindPlan> {
    let ending = |max, outcome| RunPlan { ends_after: Some(Range::millis(0, max)), outcome, ..RunPlan::default() };
    let stopping = |min, max| RunPlan { stop_delay: Range::millis(min, max), ..RunPlan::default() };
    let stubborn = RunPlan { abort_delay: Duration::from_millis(150), ..stopping(2_000, 4_000) };
    let slow = RunPlan { start_delay: Range::millis(0, 200), ..stopping(0, 1_000) };
    let flaky = KindPlan { for_ever: false, runs: vec![RunPlan::default(), ending(3_000, OutcomePlan::Panic)] };
    BTreeMap::from([
        ("steady".into(), RunPlan::default().into()),
        ("job".into(), ending(4_000, OutcomePlan::Success).into()),
        ("long-job".into(), ending(9_000, OutcomePlan::Success).into()),
        ("flaky".into(), flaky),
        ("slow".into(), slow.into()),
        ("stubborn".into(), stubborn.into()),
    ])
}

/// Returns the node selector that makes a child exclusive, or an empty one.
pub(in crate::scenario::generator) fn node_selector(is_exclusive: bool) -> BTreeMap<String, String> {
    let mut selector = BTreeMap::new();
    if is_exclusive {
        selector.insert("haulout:options".into(), "exclusive".into());
    }
    selector
}

/// Generates commands.
struct Users<'a> {
    setting: &'a Setting<'a>,
    ids: usize,
}

impl Users<'_> {
    fn id(&self, random: &mut Random) -> String {
        format!("child-{}", random.below(self.ids))
    }

    fn spec(&self, random: &mut Random) -> SpecPlan {
        let kind = pick(random, &["steady", "steady", "steady", "job", "job", "flaky", "slow", "stubborn"]);
        let is_temporary = random.chance(0.3) && self.setting.has("temporary");
        let is_exclusive = random.chance(0.6);
        let timeout = Shutdown::Timeout(Duration::from_secs(1));
        let saves = if self.setting.has("store-slow") { SAVES_MUCH } else { SAVES };
        let behaviour = if random.chance(0.6) { saves } else { "plain" };
        SpecPlan {
            kind: kind.into(),
            args: format!("{behaviour} {}", random.below(1_000_000)),
            restart: match kind {
                _ if is_temporary => Restart::Temporary,
                "job" => Restart::Transient,
                _ => Restart::Permanent,
            },
            shutdown: pick(random, &[Shutdown::default(), timeout, Shutdown::Brutal, Shutdown::Infinity]),
            node_selector: node_selector(is_exclusive),
            ..SpecPlan::default()
        }
    }

    fn command(&self, random: &mut Random, id: &str, spec: SpecPlan) -> Act {
        let id = id.to_owned();
        let on = pick(random, &self.setting.names);
        match random.below(10) {
            0..5 => Act::Start { id, on, replicated: 0, spec },
            5..7 => Act::Update { id, on, replicated: 0, spec },
            _ => Act::Terminate { id, on, replicated: 0 },
        }
    }

    fn any_command(&self, random: &mut Random, at: Duration) -> Timed {
        let id = self.id(random);
        let spec = self.spec(random);
        Timed::new(at, self.command(random, &id, spec))
    }

    /// Returns a few commands about one child in quick succession, some of them with the same spec.
    fn race(&self, random: &mut Random, at: Duration) -> Vec<Timed> {
        let id = self.id(random);
        let shared = self.spec(random);
        let within = pick(random, &[1, 10, 100]);
        let mut commands = Vec::new();
        for _ in 0..4 {
            let spec = if random.chance(0.3) { shared.clone() } else { self.spec(random) };
            let after = round(random.duration(Range::millis(0, within)));
            commands.push(Timed::new(at + after, self.command(random, &id, spec)));
        }
        commands
    }

    /// Returns calls to one child: a burst through one node, and slower ones through all that continue through whatever happens next.
    fn calls(&self, random: &mut Random, at: Duration) -> Vec<Timed> {
        let id = self.id(random);
        let within = round(random.duration(Range::millis(50, 6_000)));
        let ask = |on, count, every| Timed::new(at, Act::Ask { id: id.clone(), on, count, every, within });
        let burst = ask(pick(random, &self.setting.names), 20, round(random.duration(Range::millis(0, 20))));
        self.setting.names.iter().map(|on| ask(on.clone(), 40, Duration::from_millis(250))).chain([burst]).collect()
    }

    /// Returns commands, and a stop of all nodes at about the time of their replies.
    fn last_words(&self, random: &mut Random, at: Duration) -> Vec<Timed> {
        let stop = Act::RestartAll { how: How::Power, lasting: round(random.duration(Range::millis(1, 1_000))) };
        let stop = Timed::new(at + round(random.duration(Range::millis(0, 20))), stop);
        let mut events = Vec::new();
        for _ in 0..3 {
            events.push(self.any_command(random, at));
        }
        events.push(stop);
        events
    }
}

pub(super) fn events(setting: &Setting<'_>, ids: usize) -> Vec<Timed> {
    let users = Users { setting, ids };
    let mut random = setting.draw.stream("store: commands");
    let rate = COMMANDS_PER_MINUTE / pick(&mut random, &[1.0, 2.0, 4.0]);
    let mut events = Vec::new();
    for number in 0..ids {
        let on = pick(&mut random, &setting.names);
        let spec = users.spec(&mut random);
        events.push(Timed::new(Duration::ZERO, Act::Start { id: format!("child-{number}"), on, replicated: 0, spec }));
    }

    for at in times(&mut random, rate, setting.draw.duration) {
        events.push(users.any_command(&mut random, at));
    }
    events.extend(setting.each("conflict", |random, at| users.race(random, at)));
    events.extend(setting.each("full-stop", |random, at| users.last_words(random, at)));
    events.extend(setting.each("errands", |random, at| {
        let id = users.id(random);
        let on = setting.names.clone();
        let spec = SpecPlan::default();
        [Timed::new(at, Act::Errands { id, on, users: random.between(1, 3), count: 6, spec })]
    }));
    events.extend(setting.each("asks", |random, at| users.calls(random, at)));
    events.extend(setting.each("sets", |random, at| {
        let mut applies = Vec::new();
        for _ in 0..2 {
            let on = pick(random, &setting.names);
            let revision = at.as_secs() / 4 + random.between(1, 3) as u64;
            let after = round(random.duration(Range::millis(0, 30)));
            applies.push(Timed::new(at + after, Act::Apply { id: "set".into(), on, revision, count: 4 }));
        }
        applies
    }));
    if setting.has("dependencies") {
        for timed in &mut events {
            add_dependency(timed);
        }
    }
    events
}

/// Makes the `init` of every child with an odd number call the child before it.
fn add_dependency(timed: &mut Timed) {
    let number = timed.act.child().and_then(|id| id.strip_prefix("child-")?.parse::<usize>().ok());
    if let Some(number) = number
        && number % 2 == 1
        && let Some(spec) = timed.act.spec_mut()
    {
        spec.args += &format!(" needs:child-{}", number - 1);
    }
}
