//! Generates a random scenario with accounts that send durable messages and set alarms. The cluster and its faults are those of a scenario
//! with on-demand children.

use std::time::Duration;

use super::on_demand::{FORMED, Faults, KINDS, Setup};
use super::store::{node_selector, pick};
use super::{Draw, round};
use crate::base::random::{Random, Range};
use crate::cluster::{ACCOUNT, STORE};
use crate::scenario::store::{MESSAGES_LABEL, OUTSIDE_LABEL};
use crate::scenario::{AccountStep, Act, Action, MessagePlan, STORE_HOST, Scenario, SpecPlan, Timed, span};

/// An alarm with this delay outlasts the run.
const NEXT_MONTH: Duration = Duration::from_hours(30 * 24);
/// How many messages may follow from each other.
const DEPTH_MAX: usize = 2;

impl Draw {
    /// Generates a scenario with durable messages and alarms. It ignores `profile`. `children` is the number of accounts.
    ///
    /// ```
    /// use std::time::Duration;
    /// use haulout_sim::scenario::Draw;
    ///
    /// Draw { duration: Duration::from_secs(10), ..Draw::seeded(7) }.messages_scenario().run().assert_passed();
    /// ```
    pub fn messages_scenario(&self) -> Scenario {
        let setup = self.messages_setup();
        let mut scenario = self.cluster_for_calls(&setup);
        if !setup.has_store {
            scenario = scenario.with_store(STORE.lease);
            // Both sides of a lasting partition would keep taking an account from each other.
            scenario.end.cut_off.clear();
        }
        set_label(&mut scenario, STORE_HOST, MESSAGES_LABEL, Duration::ZERO);
        if setup.faults == Faults::All {
            self.add_faults_of_messages(&mut scenario);
        }

        let duration = scenario.duration;
        let mut random = self.stream("messages: users");
        let retention = self.retention();
        let has_rows = retention.is_some();
        let accounts: Vec<_> = (0..setup.ids).map(|number| account(&setup, &mut random, number, has_rows)).collect();
        scenario.events.extend(Users { setup: &setup, accounts: accounts.clone(), random }.events(duration));
        if let Some(retention) = retention {
            set_label(&mut scenario, STORE_HOST, OUTSIDE_LABEL, retention);
            let random = self.stream("messages: senders");
            let sends = Users { setup: &setup, accounts, random }.sends(duration);
            if setup.has_deletes {
                let deletes = key_deletes(&sends, setup.nodes, self.stream("messages: deletes of keys"));
                scenario.events.extend(deletes.into_iter().filter(|timed| timed.at < duration));
            }
            scenario.events.extend(sends);
        }

        scenario.events.sort_by_key(|timed| timed.at);
        scenario
    }

    /// Like [`options`](Self::options), for the [`messages_scenario`](Self::messages_scenario).
    pub fn messages_options(&self) -> Vec<(String, String)> {
        let setup = self.messages_setup();
        let (faults_of, faults) = self.faults_for_calls(&setup);
        let own = [
            ("faults_of", faults_of.into()),
            ("accounts", setup.ids.to_string()),
            ("idle_timeout", span::format(setup.idle_timeout)),
            ("on_demand_max", setup.max.map_or("none".into(), |max| max.to_string())),
            ("actors", setup.has_actors.to_string()),
            ("failing", setup.has_failing.to_string()),
            ("deletes", setup.has_deletes.to_string()),
            ("key_retention", self.retention().map_or("none".into(), span::format)),
        ];
        let options = Draw::options_of(&self.messages_scenario(), "messages", &faults);
        options.into_iter().chain(own.map(|(name, value)| (name.into(), value))).collect()
    }

    /// Returns how long keys are kept, if the accounts have rows and get messages from outside.
    fn retention(&self) -> Option<Duration> {
        pick(&mut self.stream("messages: outside"), &[None, None, Some(5), Some(3_600)]).map(Duration::from_secs)
    }

    fn messages_setup(&self) -> Setup {
        let usual = self.on_demand_setup();
        let random = &mut self.stream("messages");
        Setup {
            ids: self.children.unwrap_or(pick(random, &[2, 5, 20])).max(1),
            faults: if random.chance(0.6) { Faults::All } else { usual.faults },
            has_failing: random.chance(0.5),
            has_deletes: random.chance(0.5),
            // Without it, the faults are those of `swarm`, and the store is added afterwards.
            has_store: usual.has_store || random.chance(0.5),
            ..usual
        }
    }

    /// In some seeds, a node is restarted, and the store's clock is stepped.
    fn add_faults_of_messages(&self, scenario: &mut Scenario) {
        let mut random = self.stream("messages: faults");
        let during = Range::new(Duration::ZERO, self.duration);
        if random.chance(0.25) {
            let at = round(random.duration(during)).min(self.duration);
            scenario.events.push(Timed::new(at, Act::leave("node-0", Duration::from_millis(100))));
        }
        for _ in 0..pick(&mut random, &[0, 0, 3]) {
            let by_ms = pick(&mut random, &[-20_000, -1_000, -20, 1_000, 20_000]);
            let at = round(random.duration(during)).min(self.duration);
            scenario.events.push(Timed::new(at, Act::SetWallClock { node: STORE_HOST.into(), by_ms }));
        }
    }
}

/// Returns deletes with keys, each between a message to an on-demand account that has a generated key and its copy.
fn key_deletes(sends: &[Timed], nodes: usize, mut random: Random) -> Vec<Timed> {
    let mut events = Vec::new();
    for timed in sends {
        let Some(Action::Send { message, within: Some(_), again: Some(again) }) = timed.act.action() else { continue };
        if message.spec.is_some() && random.chance(0.5) {
            let on = format!("node-{}", random.below(nodes));
            events.push(Action::Delete { id: message.to, on, with_keys: true }.at(timed.at + round(again / 2)));
        }
    }
    events
}

fn set_label(scenario: &mut Scenario, host: &str, label: &str, time: Duration) {
    for host in scenario.cluster.nodes.iter_mut().filter(|node| node.name == host) {
        host.labels.insert(label.into(), span::format(time));
    }
}

#[derive(Clone)]
struct Account {
    id: String,
    spec: SpecPlan,
    is_on_demand: bool,
}

fn account(setup: &Setup, random: &mut Random, number: usize, has_rows: bool) -> Account {
    let is_on_demand = random.chance(0.7);
    let idle = if is_on_demand { format!("idle:{} ", span::format(setup.idle_timeout)) } else { String::new() };
    let rows = if has_rows { "rows " } else { "" };
    let batch_ms = pick(random, &[0, 0, 10, 200]);
    let is_exclusive = random.chance(0.3);
    let spec = SpecPlan {
        kind: KINDS[usize::from(!is_on_demand)].into(),
        args: format!("{ACCOUNT} batch:{batch_ms}ms {idle}{rows}"),
        node_selector: node_selector(is_exclusive),
        ..SpecPlan::default()
    };
    Account { id: format!("account-{number}"), spec, is_on_demand }
}

/// Generates the calls to accounts, and what operators do.
struct Users<'a> {
    setup: &'a Setup,
    accounts: Vec<Account>,
    random: Random,
}

impl Users<'_> {
    fn events(mut self, duration: Duration) -> Vec<Timed> {
        let mut events = Vec::new();
        let mut at = FORMED.min(duration / 2);
        for Account { id, spec, .. } in self.accounts.clone().into_iter().filter(|account| !account.is_on_demand) {
            // A fault may defeat the first start.
            for at in [at, duration / 2] {
                let start = Act::Start { id: id.clone(), on: self.node(), replicated: 0, spec: spec.clone() };
                events.push(Timed::new(at, start));
            }
        }
        while at < duration {
            events.push(self.action().at(at));
            let pause = pick(&mut self.random, &[5, 100, 100, 1_500]);
            at += round(self.random.duration(Range::millis(1, pause)));
        }
        events
    }

    /// Returns the messages from outside. Most are sent twice.
    fn sends(mut self, duration: Duration) -> Vec<Timed> {
        let mut events = Vec::new();
        let mut at = FORMED.min(duration / 2);
        while at < duration {
            let Account { id, spec, is_on_demand } = pick(&mut self.random, &self.accounts);
            let after = pick(&mut self.random, &[None, None, None, Some(700)]).map(Duration::from_millis);
            let within = pick(&mut self.random, &[None, None, Some(50), Some(2_000)]).map(Duration::from_millis);
            let again = pick(&mut self.random, &[None, Some(1), Some(300), Some(4_000)]).map(Duration::from_millis);
            let message = MessagePlan { spec: is_on_demand.then_some(spec), ..self.message(id, after, 1) };
            events.push(Action::Send { message, within, again }.at(at));
            let pause = pick(&mut self.random, &[5, 500, 4_000]);
            at += round(self.random.duration(Range::millis(1, pause)));
        }
        events
    }

    fn node(&mut self) -> String {
        format!("node-{}", self.random.below(self.setup.nodes))
    }

    fn action(&mut self) -> Action {
        let Account { id, spec, is_on_demand } = pick(&mut self.random, &self.accounts);
        let on = self.node();
        let mut steps = self.steps(0);
        match self.random.below(40) {
            0 if self.setup.has_deletes && is_on_demand => return Action::Delete { id, on, with_keys: false },
            1 if self.setup.has_deletes => return Action::DeleteMessages { to: id },
            2 => return Action::RetryMessages { to: id },
            3 | 4 => steps.push(AccountStep::DropCommit),
            5..8 => steps.push(AccountStep::Reload),
            _ => {}
        }
        match is_on_demand {
            true => Action::Call { id, on: vec![on], every: Duration::ZERO, within: None, spec, steps },
            false => Action::Instruct { id, on, steps },
        }
    }

    fn steps(&mut self, depth: usize) -> Vec<AccountStep> {
        let Account { id, spec, is_on_demand } = pick(&mut self.random, &self.accounts);
        // Alarms with one due time share a fetch, so the handler of one may cancel another that is already fetched.
        let soon = Duration::from_millis(pick(&mut self.random, &[0, 5, 300, 2_000, 10_000]));
        let count = pick(&mut self.random, &[1, 1, 2, 4]);

        let mut steps = Vec::with_capacity(count);
        for _ in 0..count {
            let name = format!("alarm-{}", self.random.below(3));
            let step = match self.random.below(20) {
                0 if self.setup.has_deletes => AccountStep::Delete,
                1 | 2 => AccountStep::Cancel(name),
                3 => AccountStep::Alarm(self.message(name, Some(NEXT_MONTH), depth)),
                4..9 => AccountStep::Alarm(self.message(name, Some(soon), depth)),
                choice => {
                    let message = self.message(id.clone(), (choice > 17).then_some(soon), depth);
                    AccountStep::Send(MessagePlan { spec: is_on_demand.then(|| spec.clone()), ..message })
                }
            };
            steps.push(step);
        }
        steps
    }

    fn message(&mut self, to: String, after: Option<Duration>, depth: usize) -> MessagePlan {
        let then = if depth < DEPTH_MAX && self.random.chance(0.25) { self.steps(depth + 1) } else { Vec::new() };
        let plan = MessagePlan { to, after, then, ..MessagePlan::default() };
        let times = Some(self.random.between(1, 3));
        match self.random.below(100) {
            0..5 if self.setup.has_failing => MessagePlan { fails: times, ..plan },
            5 if self.setup.has_failing => MessagePlan { crashes: times, ..plan },
            _ => plan,
        }
    }
}
