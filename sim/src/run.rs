//! Runs a scenario through its phases: faults, healing, convergence, a planned change, idling, and the checks.

mod actions;
mod asserts;
mod client_sessions;
mod steps;
mod store_faults;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use haulout::proto::{Command, InstanceId, ScopeId, Time};
use haulout::{ChildId, ChildSpec, ChildState, Restart};

use crate::base::trace::{At, TraceText};
use crate::base::wall_clock::Stopwatch;
use crate::checker::availability;
use crate::checker::convergence::Listings;
use crate::checker::history::{Fault, FaultKind};
use crate::checker::journal::Run;
use crate::checker::scope_view::View;
use crate::checker::time_bounds::Bounds;
use crate::checker::verdict::{Verdict, Violation};
use crate::cluster::{Cluster, NameService, NodeState};
use crate::invariants::unanswered;
use crate::invariants::{self, CaseCounts, Cases, Snapshot, minimum_moves};
use crate::network::Link;
use crate::results::describe;
use crate::results::metrics::Tally;
use crate::results::recording::{Recording, Summary};
use crate::scenario::{Act, NodePlan, Scenario};
use crate::{NodeIdx, children};
use steps::Steps;

/// Options that cost time but do not change the outcome of a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// What to do with the text of the trace.
    pub trace: TraceText,
}

/// The result of a run.
#[doc(alias = "result")]
pub struct Ran {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// Whether all invariants held.
    pub verdict: Verdict,
    /// All violations, safety before liveness and then by time. The verdict names the first.
    pub violations: Vec<Violation>,
    /// The metrics of the run.
    pub tally: Tally,
    /// When the faults healed, if they did.
    pub healed: Option<Time>,
    /// The final cluster, with its journal and history.
    pub cluster: Cluster,
}

/// Runs a scenario to its end and checks the invariants.
///
/// A node that panics violates the invariant `no-panic`. The panic hook still prints its message.
///
/// # Panics
/// If the scenario fails its own [`check`](Scenario::check).
pub fn run(scenario: &Scenario, settings: Settings) -> Ran {
    let (ran, _) = run_with_cases(scenario, settings);
    ran
}

/// Like [`run`], but also returns how many cases each invariant judged and excused. [`CaseCounts`] has an example.
///
/// # Panics
/// If the scenario fails its own [`check`](Scenario::check).
pub fn run_with_cases(scenario: &Scenario, settings: Settings) -> (Ran, CaseCounts) {
    let began = Stopwatch::start();
    let mut runner = Runner::new(scenario, settings);
    let ended = catch_unwind(AssertUnwindSafe(|| runner.run_phases()));
    let mut violations = match ended {
        Ok(Ok(())) => Vec::new(),
        Ok(Err(violation)) => vec![violation],
        Err(panic) => vec![runner.panicked(&*panic)],
    };
    violations.extend(runner.judge());
    violations.sort_by_key(|violation| (violation.class, violation.at));

    let verdict = match violations.first() {
        Some(violation) => runner.expected(violation),
        None if runner.core.is_empty() && scenario.end.heal => {
            Verdict::Inconclusive("no node was left to check".into())
        }
        None => match &scenario.expect.broken {
            Some(name) => {
                let why = format!("{name} was expected to be violated, but holds");
                Verdict::Failed(Violation::safety("expectation", runner.cluster.now(), why))
            }
            None => Verdict::Passed,
        },
    };

    let tally = Tally::of(&runner.cluster, &runner.bounds, runner.converged_in, began.elapsed());
    let Runner { healed, cluster, cases, .. } = runner;
    (Ran { scenario: scenario.clone(), verdict, violations, tally, healed, cluster }, cases)
}

impl Ran {
    /// Returns the recording for the reports, with the given options and the command that reproduces the run.
    pub fn recording(&self, options: Vec<(String, String)>, reproduce: &str) -> Recording {
        let summary = Summary {
            verdict: self.headline(),
            options,
            reproduce: reproduce.to_owned(),
            wall: self.tally.wall,
            healed: self.healed,
            converged_in: self.tally.converged_in,
            ..Summary::default()
        };
        Recording::of(&self.cluster, &self.violations, &summary)
    }

    /// Returns the verdict as one line.
    pub fn headline(&self) -> String {
        let name = |violation: &Violation| {
            let node = violation.node.map(|node| format!(" node={}", self.cluster.name(node))).unwrap_or_default();
            let child = violation.child.as_ref().map(|child| format!(" child={child}")).unwrap_or_default();
            let scope = violation.scope.and_then(|scope| self.cluster.scope_name(scope));
            let scope = scope.map(|name| format!(" scope={name}")).unwrap_or_default();
            format!("{} t={}{node}{child}{scope}", violation.invariant, At(violation.at))
        };
        match &self.verdict {
            Verdict::Passed => format!("PASSED {}", self.tally),
            Verdict::Failed(violation) => format!("FAILED {}", name(violation)),
            Verdict::Inconclusive(why) => format!("INCONCLUSIVE {why}"),
        }
    }
}

/// A run in progress.
struct Runner<'a> {
    scenario: &'a Scenario,
    cluster: Cluster,
    steps: Steps,
    bounds: Bounds,
    startup: Vec<ChildId>,
    /// The nodes that must converge.
    core: Vec<NodeIdx>,
    converged: Option<Listings>,
    converged_in: Option<Duration>,
    healed: Option<Time>,
    cases: CaseCounts,
}

impl<'a> Runner<'a> {
    fn new(scenario: &'a Scenario, settings: Settings) -> Self {
        if let Err(error) = scenario.check() {
            panic!("invalid scenario: {error}");
        }
        let cluster = Cluster::new(steps::options(scenario, settings.trace));
        // Only the start-up children that every deployed version lists must exist at the end.
        let mut always = ids_of(scenario, 0);
        for timed in &scenario.events {
            if let Act::List { version } = timed.act {
                let listed = ids_of(scenario, version);
                always.retain(|id| listed.contains(id));
            }
        }

        let mut bounds = Bounds::new(&scenario.config, scenario.nodes().len() + 1, scenario.network);
        // A lock is free only after its lease, and a late request may open a session that has to expire too.
        bounds.healing += scenario.lease_max() * 2;
        Runner {
            bounds,
            steps: Steps::new(scenario),
            scenario,
            cluster,
            startup: always,
            core: Vec::new(),
            converged: None,
            converged_in: None,
            healed: None,
            cases: CaseCounts::default(),
        }
    }

    fn run_phases(&mut self) -> Result<(), Violation> {
        for (kind, plan) in &self.scenario.kinds {
            let runs = plan.runs.iter().map(|run| (run.odds, run.plan())).collect();
            self.cluster.children().plan_kind_among(kind, runs);
        }
        let has_asks = self.scenario.events.iter().any(|timed| matches!(timed.act, Act::Ask { .. }));
        let has_demand =
            self.scenario.has_messages() || self.scenario.events.iter().any(|timed| timed.act.is_on_demand());
        if has_asks || has_demand {
            self.cluster.let_children_reply();
        }
        if has_demand {
            self.cluster.make_kinds_types();
            self.cluster.set_reply_bytes(0);
        }

        self.steps.run(&mut self.cluster, self.scenario.duration);
        if !self.scenario.end.heal {
            self.core = self.cluster.up();
            return Ok(());
        }

        self.heal();
        self.healed = Some(self.cluster.now());
        // Requests that are still on their way to the store are a fault.
        if let Some(end) = self.cluster.store_log().faults.iter().map(|fault| fault.to).max() {
            self.cluster.run_for(end.since(self.cluster.now()));
        }
        if self.core.is_empty() {
            return Ok(());
        }

        let from = self.cluster.now();
        if has_demand {
            self.let_demand_end();
        }
        if self.scenario.has_messages() {
            self.cluster.await_messages(self.bounds.healing);
            self.let_demand_end();
        }
        self.converge()?;
        self.converged_in = Some(self.cluster.now().since(from));

        // Jobs may still end and nodes may still leave. Only the lasting state counts.
        self.cluster.run_for(self.bounds.aftermath);
        if self.cluster.await_end_of_blame(&self.core) {
            self.cluster.run_for(self.bounds.aftermath);
        }
        self.core.retain(|&node| self.cluster.state(node) == NodeState::Up);
        let children = self.converge()?;

        let changed = self.cluster.now();
        let mut children = self.planned_change(children)?;
        // The change may have started a Temporary run that another one had blocked, and that ends by itself.
        let may_end = |run: &Run| run.began > changed && run.spec.restart != Restart::Permanent;
        if self.cluster.journal().runs().iter().any(may_end) {
            self.cluster.run_for(self.bounds.aftermath);
            children = self.converge()?;
        }
        let children = self.rest(children)?;
        self.await_answers_outside_core();
        self.converged = Some(children);
        Ok(())
    }

    /// Gives the nodes that stay cut off time to answer their commands. A command may wait for members until its node has declared them
    /// down, which can take longer than the core needs to converge.
    fn await_answers_outside_core(&mut self) {
        let core = &self.core;
        let has_answered = |cluster: &mut Cluster| unanswered(cluster.history()).all(|call| core.contains(&call.node));
        let deadline = self.cluster.now() + self.bounds.healing;
        while !has_answered(&mut self.cluster) && self.cluster.now() < deadline {
            self.cluster.run_for(Duration::from_secs(1));
        }
    }

    /// Waits for the last streams, and then for the on-demand children to end as idle or as failing.
    fn let_demand_end(&mut self) {
        /// A failing child is removed after five backoffs, which may begin again on a second node.
        const ENDED_WITHIN: Duration = Duration::from_secs(45);
        /// A dormant actor is kept for at least 5 s, and its removal may be 2 s late.
        const EXPIRY_MARGIN: Duration = Duration::from_secs(7);
        let cluster = &mut self.cluster;
        let streams = cluster.subscriptions().values().map(|subscription| subscription.plan.lifetime).max();
        let of_calls = cluster.demands().values().map(|demand| &demand.spec);
        let of_messages = cluster.messages.sent.iter().flat_map(|sent| &sent.spec);
        let idle = of_calls.chain(of_messages).filter_map(|spec| cluster.idle_timeout_of(spec)).max();
        let calls = cluster.asks().iter().map(|ask| ask.until.since(cluster.now())).max();
        let failing = cluster.demands().values().any(|demand| demand.fails).then_some(ENDED_WITHIN);
        let dormant = cluster.nodes().filter_map(|node| cluster.actor_timeout(node)).max();
        let dormant = dormant.map(|timeout| timeout + EXPIRY_MARGIN);
        cluster.run_for([streams, idle, calls, failing, dormant].into_iter().flatten().sum());
    }

    /// Lets the converged cluster idle. A replayed datagram from a former process may still arrive. That is a fault, so the cluster
    /// then has to converge and idle again.
    fn rest(&mut self, mut children: Listings) -> Result<Listings, Violation> {
        loop {
            let from = self.cluster.now();
            self.cluster.run_for(self.bounds.rest);
            let is_replay = |fault: &Fault| matches!(fault.kind, FaultKind::Ghost(_)) && fault.from > from;
            let has_changed =
                self.cluster.journal().runs().iter().any(|run| run.began > from || run.ended > Some(from));
            // Healed links produce no new replays, so this loop ends.
            if !has_changed || !self.cluster.history().faults.iter().any(is_replay) {
                return Ok(children);
            }
            children = self.converge()?;
        }
    }

    /// Ends every fault and restarts the nodes that are down, unless they are to stay down.
    fn heal(&mut self) {
        let end = &self.scenario.end;
        self.steps.end_all(&mut self.cluster);
        self.cluster.set_link(Link::default());
        let calm = self.scenario.kinds.iter().filter(|(_, kind)| !kind.for_ever);
        for (kind, _) in calm {
            self.cluster.children().plan_kind(kind, children::Plan::default());
        }
        self.cluster.children().spare_processes();
        self.cluster.set_save_interval(None);
        if self.scenario.has_messages() {
            self.cluster.database().correct_clock();
        }

        self.steps.finish_adding_store(&mut self.cluster);
        self.bring_back();
        self.let_leavers_leave();
        // If all nodes were leaving, as in a rolling restart, none would be left.
        self.bring_back();

        let is_cut_off = |node: &NodeIdx| end.cut_off.iter().any(|name| name == self.cluster.name(*node));
        let (alone, core): (Vec<_>, Vec<_>) = self.cluster.up().into_iter().partition(is_cut_off);
        self.cluster.split(&alone);
        self.core = core;
    }

    /// Resumes or restarts every node that is paused or down, unless it is to stay down.
    fn bring_back(&mut self) {
        for node in self.cluster.nodes() {
            let stays_down = self.scenario.end.stay_down.iter().any(|name| name == self.cluster.name(node));
            match self.cluster.state(node) {
                NodeState::Up => {}
                NodeState::Paused => self.cluster.resume(node),
                NodeState::Down | NodeState::Off if stays_down || self.steps.is_extra(node) => {}
                NodeState::Down | NodeState::Off => self.cluster.restart(node),
            }
        }
    }

    /// Waits for leaving instances to exit. They need not converge, unless they fail to leave.
    fn let_leavers_leave(&mut self) {
        let calls = self.cluster.history().calls.iter();
        let leaving =
            calls.filter(|call| matches!(call.command, Command::Leave { .. })).filter_map(|call| call.instance);
        let leaving: BTreeSet<InstanceId> = leaving.collect();
        let is_leaving =
            |cluster: &Cluster, node| cluster.instance(node).is_some_and(|instance| leaving.contains(&instance));
        let _ = self.cluster.run_until(self.scenario.config.leave_timeout * 3, |cluster| {
            !cluster.up().into_iter().any(|node| is_leaving(cluster, node))
        });
    }

    /// Whether the scenario deploys other start-up children.
    fn has_lists(&self) -> bool {
        self.scenario.events.iter().any(|timed| matches!(timed.act, Act::List { .. }))
    }

    fn converge(&mut self) -> Result<Listings, Violation> {
        let core = self.core.clone();
        let from = self.cluster.now();
        if self.has_lists() {
            self.cluster.run_for(invariants::FOLLOWED_WITHIN);
            // A node of a new version may wait for an older node to leave, and takes its share later.
            let waits = |cluster: &Cluster| {
                let mut members = View::all(cluster)
                    .flat_map(|view| cluster.up().into_iter().flat_map(move |node| view.members(node)));
                members.any(|member| member.waits_for_place)
            };
            let _ = self.cluster.run_until(invariants::PLACED_WITHIN, |cluster| !waits(cluster));
        }

        self.cases.note("converges", Cases::judged(1));
        loop {
            let listings = self.cluster.converge_core(&core, &self.bounds).map_err(|pending| {
                let waited = self.cluster.now().since(from);
                Violation::liveness("converges", self.cluster.now(), format!("after {waited:?}: {pending}"))
            })?;
            let difference = listings
                .iter()
                .find_map(|(scope, children)| invariants::store_difference(&self.cluster, *scope, &core, children));
            match difference {
                None => return Ok(listings),
                Some(detail) if self.cluster.now().since(from) > self.bounds.healing_max => {
                    return Err(Violation::liveness("store-agrees", self.cluster.now(), detail));
                }
                Some(_) => self.cluster.run_for(Duration::from_millis(500)),
            }
        }
    }

    /// Makes a node join or leave the idle cluster, and checks that only the necessary children move.
    fn planned_change(&mut self, children: Listings) -> Result<Listings, Violation> {
        let end = &self.scenario.end;
        // If members list different start-up children, those change with the membership.
        if self.has_lists() {
            return Ok(children);
        }

        let leaver = end.leave.as_ref().and_then(|name| self.cluster.named(name));
        let leaver = leaver.filter(|node| self.core.contains(node) && self.core.len() > 2);
        // A new node can't find the cluster without a seed or a store.
        let is_reachable = self.cluster.has_store()
            || self.cluster.nodes().take(self.scenario.cluster.seeds).any(|seed| self.core.contains(&seed));
        let newcomer = if is_reachable { end.join.as_ref() } else { None };
        if newcomer.is_none() && leaver.is_none() {
            return Ok(children);
        }

        let before = self.snapshots(&children);
        for (scope, snapshot) in &before {
            let judged = snapshot.children.len();
            let all = children[scope].len();
            self.cases.note("minimum-moves", Cases::judged(judged));
            self.cases.note("minimum-moves", Cases::excused(all - judged));
        }

        if let Some(name) = newcomer {
            let node = steps::add(
                &mut self.cluster,
                self.scenario,
                &NodePlan::named(name),
                NameService::default(),
                self.steps.version(),
            );
            let alone: Vec<NodeIdx> = end.cut_off.iter().filter_map(|name| self.cluster.named(name)).collect();
            for alone in alone {
                self.cluster.cut(alone, node);
            }
            self.core.push(node);
        }
        if let Some(node) = leaver {
            let _ = self.cluster.leave(node);
            self.core.retain(|other| *other != node);
            let within = self.scenario.config.leave_timeout * 2;
            let _ = self.cluster.run_until(within, |cluster| cluster.state(node) == NodeState::Down);
        }

        let mut children = self.converge()?;
        // A blamed host may own a child now, which it takes only after a test.
        if self.cluster.await_end_of_blame(&self.core) {
            self.cluster.run_for(self.bounds.aftermath);
            children = self.converge()?;
        }
        for ((scope, before), after) in before.iter().zip(self.snapshots(&children).values()) {
            let within = describe::in_scope(&self.cluster, *scope);
            minimum_moves(before, after).map_err(|violation| violation.within(*scope, &within))?;
        }
        Ok(children)
    }

    /// Takes a snapshot of every converged scope.
    fn snapshots(&self, children: &Listings) -> BTreeMap<ScopeId, Snapshot> {
        let of = |view: View<'_>| {
            let core = self.cluster.taking_part(&self.core, view.scope);
            (view.scope, Snapshot::of(&view, &core, &children[&view.scope]))
        };
        View::all(&self.cluster).map(of).collect()
    }

    /// Checks every invariant and the expectations of the scenario.
    fn judge(&mut self) -> Vec<Violation> {
        let Runner { cluster, bounds, startup, core, converged, cases, .. } = self;
        cases.note("no-panic", Cases::judged(cluster.history().lives.len()));
        let mut broken = invariants::check_all(cluster, bounds, startup, core, converged.as_ref(), cases);
        if let Some(unmet) = self.expectations() {
            broken.push(unmet);
        }
        broken
    }

    fn expectations(&self) -> Option<Violation> {
        // Without convergence there is no listing to compare, and the run has already failed.
        if self.healed.is_some() && !self.core.is_empty() && self.converged.is_none() {
            return None;
        }
        let expect = &self.scenario.expect;
        let listing = self.converged.as_ref().and_then(|listings| listings.get(&self.cluster.scope()));
        let children = listing.map(Vec::as_slice).unwrap_or_default();
        let running = children.iter().filter(|child| !matches!(child.state, ChildState::Suspended(_)));
        let ids: BTreeSet<String> = running.map(|child| child.id.to_string()).collect();
        let duplicate = duplicate_time(&self.cluster);
        let orphan = orphan_time(&self.cluster);
        let longer = |limit: Option<Duration>, is: Duration| limit.is_some_and(|limit| is > limit);

        let unmet = if expect.children.as_ref().is_some_and(|wanted| ids != wanted.iter().cloned().collect()) {
            format!("{ids:?} run at the end instead of {:?}", expect.children.clone().unwrap_or_default())
        } else if expect.count.is_some_and(|count| count != ids.len()) {
            format!("{} children run at the end", ids.len())
        } else if longer(expect.duplicate_max, duplicate) {
            format!("children ran twice for {:?} in total", duplicate)
        } else if longer(expect.orphan_max, orphan) {
            format!("children ran nowhere for {:?} in total", orphan)
        } else if longer(expect.converge_max, self.converged_in.unwrap_or_default()) {
            format!("it took {:?} to converge", self.converged_in.unwrap_or_default())
        } else {
            return None;
        };
        Some(Violation::safety("expectation", self.cluster.now(), unmet))
    }

    /// Returns the verdict for a violation, which the scenario may expect.
    fn expected(&self, violation: &Violation) -> Verdict {
        match &self.scenario.expect.broken {
            Some(name) if name == violation.invariant => Verdict::Passed,
            _ => Verdict::Failed(violation.clone()),
        }
    }

    fn panicked(&self, panic: &(dyn std::any::Any + Send)) -> Violation {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message");
        Violation::safety("no-panic", self.cluster.now(), text)
    }
}

/// Returns the total time for which children ran twice.
fn duplicate_time(cluster: &Cluster) -> Duration {
    availability::duplicates(cluster.journal(), cluster.history(), cluster.now()).iter().sum()
}

/// Returns the total time for which children ran nowhere.
fn orphan_time(cluster: &Cluster) -> Duration {
    availability::orphans(cluster.journal(), cluster.history()).iter().sum()
}

fn ids_of(scenario: &Scenario, version: usize) -> Vec<ChildId> {
    startup(scenario, version).map(|spec| spec.id().clone()).collect()
}

/// Returns the start-up children of a version of the service, counted from 0. See [`Act::List`].
fn startup(scenario: &Scenario, version: usize) -> impl Iterator<Item = ChildSpec> {
    let count = scenario.cluster.startup;
    let is_listed = move |number: &usize| version == 0 || *number != version % count.max(1);
    let added = (version > 0 && count > 0).then_some(count + version);
    (0..count).filter(is_listed).chain(added).filter_map(move |number| {
        let args = if version > 0 && number == (version + 1) % count { vec![version as u8] } else { Vec::new() };
        ChildSpec::raw(format!("startup-{number}"), "steady", args).ok()
    })
}
