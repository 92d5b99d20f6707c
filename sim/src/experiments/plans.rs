//! Random runs in which an operator plans a change of members and then makes it, or restarts a child.
//!
//! What the nodes say beforehand is compared with the journal of where children have really run.

use std::collections::BTreeMap;
use std::time::Duration;

use haulout::admin::{Plan, Verdict};
use haulout::proto::{Command, Reply, Rules};
use haulout::{ChildId, ChildSpec, Epoch, Restart, SpecError};

use crate::base::random::Random;
use crate::checker::scope_view::View;
use crate::invariants::{self, Evidence};
use crate::{Bounds, Cluster, NodeIdx, Options, Violation};

/// The name and the statement of each invariant that only these runs check.
pub const INVARIANTS: [(&str, &str); 4] = [
    (
        "plans-come-true",
        "after a change of members, children run where its plan has said, and after a drain within seconds",
    ),
    ("drains-name-what-stays", "a drained node lists exactly the children that still run on it, as unable to move"),
    (
        "explanations-are-true",
        "a child that may move runs on the candidate that is called its owner, and on none without one",
    ),
    ("restarts-run-again", "a restart is refused, or gives one new run of the same version"),
];
const GENERAL: [&str; 2] = ["no-overlap", "audit-finds-nothing"];

const STEPS: usize = 8;
const NODE_WAIT: Duration = Duration::from_secs(15);
/// How long a change may take that has nothing to wait for.
const SOON: Duration = Duration::from_secs(5);
/// Longer than the waits for a node, and for the place of an older one.
const SETTLED: Duration = Duration::from_secs(40);

/// Where each running child is, and its epoch.
type Places = BTreeMap<ChildId, (String, Epoch)>;

/// The result of [`run`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Ran {
    /// The first violation.
    pub violation: Option<Violation>,
    /// The number of planned moves that were checked.
    pub moves: usize,
}

struct Operator {
    cluster: Cluster,
    random: Random,
    drained: Vec<NodeIdx>,
    /// The names of the nodes that are gone.
    former: Vec<String>,
    moves: usize,
}

/// Runs one seed without these rules.
pub fn run(seed: u64, without: Rules) -> Ran {
    let cluster = Cluster::new(Options { sabotage: without, ..Options::seeded(seed) });
    let mut operator =
        Operator { cluster, random: Random::stream(seed, "plans"), drained: Vec::new(), former: Vec::new(), moves: 0 };
    operator.set_up();
    let violation = (0..STEPS).try_for_each(|_| operator.step()).and_then(|()| operator.check_general()).err();
    Ran { violation, moves: operator.moves }
}

fn child(random: &mut Random, number: usize) -> Result<ChildSpec, SpecError> {
    let spec = ChildSpec::raw(format!("child-{number}"), if number % 10 == 1 { "rare" } else { "kind" }, "")?;
    match number % 10 {
        0 | 1 if random.chance(0.5) => spec.node_selector([("zone", "east")]),
        2 | 3 => spec.in_group(format!("group-{}", number % 3)),
        4 => spec.staying(),
        5 => Ok(spec.restart(Restart::Temporary)),
        6 => spec.wait_for_node(NODE_WAIT),
        _ => Ok(spec),
    }
}

impl Operator {
    fn set_up(&mut self) {
        for number in 0..self.random.between(2, 6) {
            let mut options = self.cluster.node_options();
            options.kinds = ["kind", "rare"][..self.random.between(1, 2)].iter().map(ToString::to_string).collect();
            options.labels.extend(self.random.chance(0.4).then(|| ("zone".into(), "east".into())));
            options.weight = [100, 100, 30, 250][self.random.below(4)];
            self.cluster.add_node_with(&format!("node-{number}"), options);
        }
        self.cluster.run_for(SOON * 2);
        for number in 0..self.random.between(10, 80) {
            let spec = child(&mut self.random, number).expect("the options are valid");
            _ = self.cluster.start(NodeIdx(0), spec);
        }
        self.cluster.run_for(SOON);
    }

    fn pick(&mut self) -> NodeIdx {
        *self.random.pick(&self.cluster.up()).expect("the last node stays")
    }

    fn places(&self) -> Places {
        let runs = self.cluster.journal().runs().iter().filter(|run| run.ended.is_none());
        runs.map(|run| (run.id.clone(), (self.cluster.name(run.node).to_owned(), run.epoch))).collect()
    }

    fn violation(&self, invariant: usize, detail: String) -> Violation {
        Violation::safety(INVARIANTS[invariant].0, self.cluster.now(), detail)
    }

    fn step(&mut self) -> Result<(), Violation> {
        let (node, may_go) = (self.pick(), self.cluster.up().len() > 2);
        let name = self.cluster.name(node).to_owned();
        match self.random.below(7) {
            0 | 1 if self.drained.contains(&node) => {
                self.change(Plan::default().with(name), SOON, |it| it.drain(node, false))?
            }
            0 | 1 => self.change(Plan::default().without(name), SOON, |it| it.drain(node, true))?,
            2 if may_go => self.change(Plan::default().without(name), SETTLED, |it| it.remove(node))?,
            3 => {
                let new = self.new_name();
                self.change(Plan::default().with(&new).like(name), SETTLED, |it| it.add(&new, node))?;
            }
            4 if self.drained.is_empty() => self.deploy(node),
            _ => self.restart()?,
        }
        self.check_drained().and_then(|()| self.check_explanations())
    }

    /// Plans a change on some node, makes it, and compares.
    fn change(&mut self, plan: Plan, within: Duration, make: impl FnOnce(&mut Self)) -> Result<(), Violation> {
        let (planner, before) = (self.pick(), self.places());
        let moves =
            self.cluster.node(planner).and_then(|node| node.plan(self.cluster.scope(), &plan, None, usize::MAX)?.ok());
        let moves = moves.ok_or_else(|| self.violation(0, format!("{planner} has refused {plan:?}")))?.children;
        make(self);
        self.cluster.run_for(within);
        self.moves += moves.len();
        let mut expected: BTreeMap<_, _> =
            before.iter().map(|(id, (node, epoch))| (id.clone(), (node.clone(), Some(*epoch)))).collect();
        let is_up = |name: &str| self.cluster.up().into_iter().any(|node| self.cluster.name(node) == name);
        for planned in moves {
            match planned.to {
                Some(to) => drop(expected.insert(planned.id, (to.to_string(), None))),
                None if planned.from.as_deref().is_some_and(is_up) => {}
                None => drop(expected.remove(&planned.id)),
            }
        }
        let after = self.places();
        let differs = |id: &&ChildId| expected.get(*id).map(|it| &it.0) != after.get(*id).map(|it| &it.0);
        match expected.keys().chain(after.keys()).find(differs) {
            None => Ok(()),
            Some(id) => Err(self
                .violation(0, format!("{id} is at {:?}, and {plan:?} has said {:?}", after.get(id), expected.get(id)))),
        }
    }

    fn drain(&mut self, node: NodeIdx, is_drained: bool) {
        self.drained.retain(|other| *other != node);
        self.drained.extend(is_drained.then_some(node));
        self.cluster.call(node, Command::Drain { is_drained });
    }

    fn remove(&mut self, node: NodeIdx) {
        self.drained.retain(|other| *other != node);
        self.former.push(self.cluster.name(node).to_owned());
        if self.random.chance(0.5) { self.cluster.crash(node) } else { _ = self.cluster.leave(node) }
    }

    /// Returns a new name, or one whose place another member may have taken.
    fn new_name(&mut self) -> String {
        let former = self.drained.is_empty().then(|| self.former.pop()).flatten();
        former.unwrap_or_else(|| format!("node-{}", self.cluster.nodes().count()))
    }

    fn add(&mut self, name: &str, like: NodeIdx) {
        let mut options = self.cluster.node_options_mut(like).clone();
        options.config.seeds = self.cluster.up().into_iter().map(|node| self.cluster.addr(node).to_string()).collect();
        options.config.name = Some(name.into());
        self.cluster.add_node_with(name, options);
    }

    /// Replaces a node by one of a new version, which takes its place.
    fn deploy(&mut self, old: NodeIdx) {
        let name = format!("node-{}", self.cluster.nodes().count());
        self.cluster.set_version(&name);
        self.add(&name, old);
        self.cluster.run_for(SOON);
        self.former.push(self.cluster.name(old).to_owned());
        _ = self.cluster.leave(old);
        self.cluster.run_for(SETTLED);
    }

    fn restart(&mut self) -> Result<(), Violation> {
        let running: Vec<_> = self.cluster.journal().runs().iter().filter(|run| run.ended.is_none()).collect();
        let stuck: Vec<_> = running.iter().copied().filter(|run| self.drained.contains(&run.node)).collect();
        let Some(run) = self.random.pick(if stuck.is_empty() { &running } else { &stuck }) else { return Ok(()) };
        let (node, id, epoch, scope) = (run.node, run.id.clone(), run.epoch, self.cluster.scope());
        let is_accepted =
            matches!(self.cluster.call(node, Command::Restart { scope, id: id.clone() }), Reply::Restarting(Ok(())));
        self.cluster.run_for(SOON);
        let now = self.places().get(&id).map(|(_, epoch)| *epoch);
        match now == Some(Epoch { run: epoch.run + u32::from(is_accepted), ..epoch }) {
            true => Ok(()),
            false => Err(self.violation(3, format!("run {epoch} of {id} is followed by {now:?}"))),
        }
    }

    fn check_drained(&self) -> Result<(), Violation> {
        for &node in &self.drained {
            let page = self.cluster.node(node).and_then(|it| it.remaining(self.cluster.scope(), None, usize::MAX));
            let stuck: BTreeMap<_, _> = page.into_iter().flat_map(|page| page.children).collect();
            let running = self.places().into_iter().filter(|(_, (name, _))| name == self.cluster.name(node));
            if !running.map(|(id, _)| id).eq(stuck.keys().cloned()) || stuck.values().any(Option::is_none) {
                return Err(self.violation(1, format!("{node} lists {stuck:?}")));
            }
        }
        Ok(())
    }

    fn check_explanations(&mut self) -> Result<(), Violation> {
        let (asked, places, scope) = (self.pick(), self.places(), self.cluster.scope());
        for child in self.cluster.listing(asked).unwrap_or_default() {
            let node = self.cluster.node(asked);
            let may_stay = node
                .and_then(|it| it.spec(scope, &child.id))
                .is_some_and(|it| it.stays() || it.restart == Restart::Temporary);
            let explanation = node.and_then(|node| node.explanation(scope, &child.id)?);
            let candidates = explanation.as_ref().map_or(&[][..], |it| &it.candidates);
            let first = candidates.iter().find(|it| matches!(it.verdict, Verdict::Owner | Verdict::Eligible));
            let runs_on = places.get(&child.id).map(|(node, _)| node.as_str());
            let is_true = match first {
                Some(first) => first.verdict == Verdict::Owner && (may_stay || runs_on == Some(&first.node)),
                None => runs_on.is_none_or(|name| self.drained.iter().any(|node| self.cluster.name(*node) == name)),
            };
            if !is_true || candidates.len() != self.cluster.up().len() {
                return Err(self.violation(2, format!("{} runs on {runs_on:?}: {explanation:?}", child.id)));
            }
        }
        Ok(())
    }

    fn check_general(&self) -> Result<(), Violation> {
        let (cluster, options) = (&self.cluster, self.cluster.options());
        let bounds = Bounds::new(&options.config, cluster.nodes().count(), options.link);
        let view = View::all(cluster).next().expect("there is a scope");
        let evidence = Evidence { view: &view, bounds: &bounds, startup: &[], core: &cluster.up(), converged: None };
        invariants::ALL
            .iter()
            .filter(|it| GENERAL.contains(&it.name))
            .try_for_each(|it| (it.check)(&evidence).map(drop))
    }
}
