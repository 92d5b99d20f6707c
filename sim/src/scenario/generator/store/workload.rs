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
    let kinds = [
        ("steady", true, vec![RunPlan::default()]),
        ("job", true, vec![ending(4_000, OutcomePlan::Success)]),
        ("long-job", true, vec![ending(9_000, OutcomePlan::Success)]),
        ("flaky", false, vec![RunPlan::default(), ending(3_000, OutcomePlan::Panic)]),
        ("slow", true, vec![RunPlan { start_delay: Range::millis(0, 200), ..stopping(0, 1_000) }]),
        ("stubborn", true, vec![stubborn]),
    ];
    kinds.into_iter().map(|(name, for_ever, runs)| (name.into(), KindPlan { for_ever, runs })).collect()
}

/// Returns the entry of a node selector that makes a child exclusive.
pub(in crate::scenario::generator) fn exclusive_option() -> (String, String) {
    ("haulout:options".into(), "exclusive".into())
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
        let exclusive = random.chance(0.6).then(exclusive_option);
        let timeout = Shutdown::Timeout(Duration::from_secs(1));
        let saves = if self.setting.has("store-slow") { SAVES_MUCH } else { SAVES };
        SpecPlan {
            kind: kind.into(),
            args: format!("{} {}", if random.chance(0.6) { saves } else { "plain" }, random.below(1_000_000)),
            restart: match kind {
                _ if is_temporary => Restart::Temporary,
                "job" => Restart::Transient,
                _ => Restart::Permanent,
            },
            shutdown: pick(random, &[Shutdown::default(), timeout, Shutdown::Brutal, Shutdown::Infinity]),
            node_selector: exclusive.into_iter().collect(),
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
        let command = |_| {
            let spec = if random.chance(0.3) { shared.clone() } else { self.spec(random) };
            Timed::new(at + round(random.duration(Range::millis(0, within))), self.command(random, &id, spec))
        };
        (0..4).map(command).collect()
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
        (0..3).map(|_| self.any_command(random, at)).chain([stop]).collect()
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
    let all = times(&mut random, rate, setting.draw.duration);
    events.extend(all.into_iter().map(|at| users.any_command(&mut random, at)));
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
        let apply = |_| {
            let on = pick(random, &setting.names);
            let revision = at.as_secs() / 4 + random.between(1, 3) as u64;
            Timed::new(
                at + round(random.duration(Range::millis(0, 30))),
                Act::Apply { id: "set".into(), on, revision, count: 4 },
            )
        };
        (0..2).map(apply).collect::<Vec<_>>()
    }));
    if setting.has("dependencies") {
        events.iter_mut().for_each(add_dependency);
    }
    events
}

/// Makes the `init` of every child with an odd number call the child before it.
fn add_dependency(timed: &mut Timed) {
    let number = timed.act.child().and_then(|id| id.strip_prefix("child-")?.parse::<usize>().ok());
    if let Some((number, spec)) = number.filter(|number| number % 2 == 1).zip(timed.act.spec_mut()) {
        spec.args += &format!(" needs:child-{}", number - 1);
    }
}
