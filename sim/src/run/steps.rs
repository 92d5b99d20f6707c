//! Applies the events of a scenario to a cluster. The state of the links is computed from all active faults, so the end of one fault
//! never undoes another.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use haulout::proto::store::StoreSetup;
use haulout::proto::{ChildSet, Command, Fanout, FaultSites, Reply, ScopeId, Time};
use haulout::{ChildId, ChildSpec, Key, Security};

use super::actions::Actions;
use super::client_sessions::Sessions;
use super::startup;
use super::store_faults::{StoreFaults, is_of_database};
use crate::base::event_queue::Queue;
use crate::base::random::Random;
use crate::base::trace::TraceText;
use crate::cluster::{Cluster, Firewall, HostNetwork, NameService, NodeState, Options, Sieve};
use crate::network::{Class, Link};
use crate::scenario::{Act, Direction, How, LinkName, NodePlan, SEEDS_LABEL, Scenario, SpecPlan, Timed, Wrong};
use crate::{NodeIdx, Request};

/// The pending steps and the active faults.
pub(super) struct Steps {
    scenario: Scenario,
    queue: Queue<Step>,
    /// The active faults, by event index.
    active: BTreeSet<usize>,
    /// The flapping faults that currently let traffic through.
    open: BTreeSet<usize>,
    /// The combined effect of the active faults on the links.
    links: Links,
    /// The nodes that a fault keeps paused or down, with its event index.
    held: BTreeMap<NodeIdx, usize>,
    /// The last leave command of each node.
    leaves: BTreeMap<NodeIdx, Request>,
    /// Processes that exist only for the duration of a fault.
    extras: BTreeMap<usize, NodeIdx>,
    /// The keyring after the last rotation.
    ring: Vec<Key>,
    /// The three keyrings that each rotation gives to every node in turn.
    rotations: BTreeMap<usize, [Vec<Key>; 3]>,
    /// The rotations that have not ended. Only the first is under way, or its last keyring could replace that of a later one.
    open_rotations: VecDeque<usize>,
    /// How many nodes still wait for the keyring of the current round.
    rekeys_left: usize,
    sessions: Sessions,
    actions: Actions,
    store_faults: StoreFaults,
    /// The service version of nodes that start now.
    version: usize,
}

/// The faults of the links.
#[derive(Default, PartialEq)]
struct Links {
    cut: BTreeMap<(NodeIdx, NodeIdx), Class>,
    clogged: BTreeSet<(NodeIdx, NodeIdx)>,
    rejected: BTreeSet<(NodeIdx, NodeIdx)>,
    degraded: BTreeMap<(NodeIdx, NodeIdx), Link>,
    weather: Option<Link>,
    /// The share of the needed processor time that nodes get.
    processor: Option<f64>,
    sieves: Vec<Sieve>,
    /// The events that affect name services.
    names: Vec<usize>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Nodes that start from now on use the store.
    AddStore,
    /// A node starts for the first time.
    Add(usize),
    /// An event begins.
    Begin(usize),
    /// A fault ends.
    End(usize),
    /// A flapping fault toggles.
    Flap(usize),
    /// The next command of a storm.
    Storm(usize, usize),
    /// Polls a client session for its reply.
    Session(usize, usize),
    /// A user calls a child.
    Ask(usize),
    /// A step of an event for on-demand children or of an operator.
    Action(usize, usize),
    /// One of several nodes goes down.
    Go(usize, NodeIdx),
    /// It comes back.
    ComeBack(usize, NodeIdx),
    /// A rotation begins its first, second or third round.
    Rotate(usize, usize),
    /// One node gets the keyring of that round.
    Rekey(usize, usize, NodeIdx),
}

/// Returns the cluster options for a scenario.
pub(super) fn options(scenario: &Scenario, trace: TraceText) -> Options {
    let mut kinds: Vec<String> = scenario.kinds.keys().cloned().collect();
    kinds.extend(scenario.events.iter().filter_map(|timed| match &timed.act {
        Act::Start { spec, .. }
        | Act::Update { spec, .. }
        | Act::Storm { spec, .. }
        | Act::StartMany { spec, .. }
        | Act::Errands { spec, .. } => Some(spec.kind.clone()),
        _ => None,
    }));
    kinds.push(SpecPlan::default().kind);
    kinds.sort_unstable();
    kinds.dedup();

    let mut fault_sites = FaultSites::seeded(scenario.seed);
    for (site, chance) in scenario.sites() {
        fault_sites = fault_sites.with(site, chance);
    }

    Options {
        seed: scenario.seed,
        config: scenario.config.clone(),
        scopes: scenario.cluster.scopes.clone(),
        kinds,
        seed_nodes: scenario.cluster.seeds,
        link: scenario.network,
        timer_lateness: scenario.cluster.timer_lateness,
        resume: scenario.cluster.resume,
        sabotage: scenario.sabotage(),
        fault_sites,
        fanout: Fanout::at_most(scenario.cluster.fanout),
        contacts: true,
        trace,
        ..Options::default()
    }
}

/// Adds a node according to its plan, with this name service.
pub(super) fn add(
    cluster: &mut Cluster,
    scenario: &Scenario,
    plan: &NodePlan,
    names: NameService,
    version: usize,
) -> NodeIdx {
    let mut options = cluster.node_options();
    if !plan.kinds.is_empty() {
        options.kinds.clone_from(&plan.kinds);
    }
    for weight in options.scopes.values_mut() {
        *weight = plan.weight;
    }
    if let Some(scopes) = &plan.scopes {
        options.scopes.clone_from(scopes);
    }
    options.labels.clone_from(&plan.labels);
    if let Some(seeds) = options.labels.remove(SEEDS_LABEL) {
        options.config.seeds = seeds.split_whitespace().map(String::from).collect();
    }

    if let Some(store) = scenario.store() {
        options.labels.retain(|label, _| !NodePlan::is_store_label(label));
        if scenario.has_messages() {
            cluster.use_messages();
        }
        if let Some((retention, opts_in)) = scenario.outside_on(plan) {
            cluster.use_outside_on(&plan.name, retention, opts_in);
        }
        if cluster.now() >= Time::ZERO + scenario.store_host().map_or(Duration::ZERO, |host| host.at) {
            cluster.use_store_on(&plan.name, plan.store(store).unwrap_or_default());
        }
    }

    options.weight = plan.weight;
    options.children = startup(scenario, version).collect();
    options.clock_ahead = plan.clock_ahead;
    options.drift_ppm = plan.drift_ppm;
    options.wall_offset_ms = plan.wall_offset_ms;
    cluster.add_node_within(HostNetwork { names, ..HostNetwork::default() }, &plan.name, options)
}

impl Steps {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let mut queue = Queue::default();
        if let Some(store) = scenario.store_host() {
            queue.push(Time::ZERO + store.at, Step::AddStore);
        }
        for (number, node) in scenario.nodes().iter().enumerate() {
            queue.push(Time::ZERO + node.at, Step::Add(number));
        }
        for (number, timed) in scenario.events.iter().enumerate() {
            queue.push(Time::ZERO + timed.at, Step::Begin(number));
        }
        Steps {
            scenario: scenario.clone(),
            queue,
            active: BTreeSet::new(),
            open: BTreeSet::new(),
            links: Links::default(),
            held: BTreeMap::new(),
            leaves: BTreeMap::new(),
            extras: BTreeMap::new(),
            ring: match &scenario.config.security {
                Security::Keyring { keys, .. } => keys.clone(),
                _ => Vec::new(),
            },
            rotations: BTreeMap::new(),
            open_rotations: VecDeque::new(),
            rekeys_left: 0,
            sessions: Sessions::default(),
            actions: Actions::default(),
            store_faults: StoreFaults::default(),
            version: 0,
        }
    }

    /// Takes all steps that are scheduled up to `duration` after the start.
    pub(super) fn run(&mut self, cluster: &mut Cluster, duration: Duration) {
        let end = Time::ZERO + duration;
        while let Some(at) = self.queue.next_at().filter(|&at| at <= end) {
            cluster.run_for(at.since(cluster.now()));
            let Some((_, step)) = self.queue.pop() else { break };
            self.step(cluster, step);
        }
        cluster.run_for(end.since(cluster.now()));
    }

    /// Returns the service version of nodes that start now.
    pub(super) fn version(&self) -> usize {
        self.version
    }

    /// Whether a node is a process that a fault added.
    pub(super) fn is_extra(&self, node: NodeIdx) -> bool {
        self.extras.values().any(|&extra| extra == node)
    }

    /// Ends every active fault. It does not restart nodes.
    pub(super) fn end_all(&mut self, cluster: &mut Cluster) {
        for number in std::mem::take(&mut self.active) {
            self.end(cluster, number);
        }
        self.actions.end_all(cluster);
    }

    /// Returns the store that a node gets at its next start, once the store has been added.
    fn store_of(&self, cluster: &Cluster, node: NodeIdx) -> Option<StoreSetup> {
        let plan = self.scenario.cluster.nodes.iter().find(|plan| plan.name == cluster.name(node));
        let store = self.scenario.store()?;
        match plan {
            Some(plan) => plan.store(store).ok()?,
            None => Some(store),
        }
    }

    /// Kills the processes that should have the store and have started before it was added.
    pub(super) fn finish_adding_store(&self, cluster: &mut Cluster) {
        for node in cluster.nodes() {
            let is_old =
                cluster.instance(node).is_some_and(|instance| !cluster.store_log().setups.contains_key(&instance));
            if is_old && self.store_of(cluster, node).is_some() {
                cluster.crash(node);
            }
        }
    }

    fn add_store(&self, cluster: &mut Cluster) {
        cluster.use_store(self.scenario.store());
        for node in cluster.nodes() {
            let name = cluster.name(node).to_owned();
            let store = self.store_of(cluster, node);
            cluster.use_store_on(&name, store);
        }
    }

    fn step(&mut self, cluster: &mut Cluster, step: Step) {
        match step {
            Step::AddStore => self.add_store(cluster),
            Step::Add(number) => {
                let node = self.scenario.nodes()[number].clone();
                add(cluster, &self.scenario, &node, self.name_service(&node.name), self.version);
                // A packet filter may name this node, which did not exist until now.
                self.refresh(cluster);
            }
            Step::Begin(number) => self.begin(cluster, number),
            Step::End(number) => {
                if self.active.remove(&number) {
                    self.end(cluster, number);
                }
            }
            Step::Flap(number) => self.flap(cluster, number),
            Step::Storm(number, call) => self.storm(cluster, number, call),
            Step::Session(number, user) => self.poll_session(cluster, number, user),
            Step::Ask(number) => self.ask(cluster, number),
            Step::Action(number, nth) => self.act(cluster, number, nth),
            Step::Go(number, node) => self.go(cluster, number, node),
            Step::ComeBack(number, node) => self.come_back(cluster, number, node),
            Step::Rotate(number, round) => self.rotate(cluster, number, round),
            Step::Rekey(number, round, node) => self.rekey(cluster, number, round, node),
        }
    }

    fn ask(&self, cluster: &mut Cluster, number: usize) {
        let Timed { scope, act, .. } = &self.scenario.events[number];
        let Act::Ask { id, on, within, .. } = act else { return };
        if let (Some(node), Ok(id)) = (cluster.named(on), ChildId::new(id)) {
            cluster.ask(node, scope_of(cluster, scope), &id, *within);
        }
    }

    fn act(&mut self, cluster: &mut Cluster, number: usize, nth: usize) {
        let Some(action) = self.scenario.events[number].act.action() else { return };
        if let Some(after) = self.actions.step(cluster, number, &action, nth) {
            self.after(cluster, after, Step::Action(number, nth + 1));
        }
    }

    fn begin(&mut self, cluster: &mut Cluster, number: usize) {
        let Timed { scope, act, .. } = self.scenario.events[number].clone();
        match &act {
            Act::Storm { .. } => self.storm(cluster, number, 0),
            Act::Errands { users: 0, .. } => self.act(cluster, number, 0),
            Act::Errands { users, .. } => {
                for user in 0..*users {
                    self.poll_session(cluster, number, user);
                }
            }
            Act::Ask { count, every, .. } => {
                for ask in 0..*count as u32 {
                    self.after(cluster, *every * ask, Step::Ask(number));
                }
            }
            _ if act.is_call() => call(cluster, scope_of(cluster, &scope), &act),
            Act::Reset { links } => {
                let ends: BTreeSet<_> =
                    named(cluster, links).into_iter().map(|(one, other)| (one.min(other), one.max(other))).collect();
                for (one, other) in ends {
                    cluster.reset_streams(one, other);
                }
            }
            Act::SetWallClock { by_ms, .. } if is_of_database(&act) => cluster.step_store_clock(*by_ms),
            Act::Deploy {} => {}
            Act::HandOver {} => cluster.children().hand_over(),
            Act::List { version } => {
                self.version = *version;
                cluster.set_version(&(version + 1).to_string());
                let list: Vec<_> = startup(&self.scenario, *version).collect();
                for node in cluster.nodes() {
                    cluster.relist(node, list.clone());
                }
            }
            Act::Rotate { to, .. } => {
                let new = vec![to.clone()];
                let old = std::mem::replace(&mut self.ring, new.clone());
                let rings = [[&old[..], &new].concat(), [&new[..], &old].concat(), new];
                self.rotations.insert(number, rings);
                self.open_rotations.push_back(number);
                if self.open_rotations.len() == 1 {
                    self.rotate(cluster, number, 0);
                }
            }
            Act::Rolling { every, lasting, .. } => {
                for (order, node) in cluster.nodes().enumerate() {
                    let at = (*every + *lasting) * order as u32;
                    self.after(cluster, at, Step::Go(number, node));
                    self.after(cluster, at + *lasting, Step::ComeBack(number, node));
                }
            }
            Act::RestartAll { lasting, .. } => {
                for node in cluster.nodes() {
                    self.go(cluster, number, node);
                    self.after(cluster, *lasting, Step::ComeBack(number, node));
                }
            }
            _ => self.begin_fault(cluster, number, &act),
        }
    }

    /// Begins a fault, and schedules its end.
    fn begin_fault(&mut self, cluster: &mut Cluster, number: usize, act: &Act) {
        if act.about_a_process() && !is_of_database(act) {
            if let Some(node) = act.nodes().first().and_then(|name| cluster.named(name)) {
                self.begin_at(cluster, number, act, node);
            }
        } else {
            self.active.insert(number);
            self.refresh(cluster);
            if let Some(flap) = act.flap() {
                self.after(cluster, flap, Step::Flap(number));
            }
        }

        if let Some(lasting) = act.lasting()
            && self.active.contains(&number)
        {
            self.after(cluster, lasting, Step::End(number));
        }
    }

    /// Begins a fault of one node.
    fn begin_at(&mut self, cluster: &mut Cluster, number: usize, act: &Act, node: NodeIdx) {
        let is_up = cluster.state(node) == NodeState::Up;
        match act {
            Act::Down { lasting, .. } => {
                self.go(cluster, number, node);
                if let Some(lasting) = lasting {
                    self.after(cluster, *lasting, Step::ComeBack(number, node));
                }
            }
            Act::Readdress { lasting, .. } if is_up => {
                self.go(cluster, number, node);
                cluster.readdress(node);
                if let Some(lasting) = lasting {
                    self.after(cluster, *lasting, Step::ComeBack(number, node));
                }
            }
            Act::Pause { .. } if is_up => {
                cluster.pause(node);
                self.held.insert(node, number);
                self.active.insert(number);
            }
            Act::Slow { by, .. } => {
                cluster.slow(node, Some(*by));
                self.active.insert(number);
            }
            Act::Lack { .. } => {
                cluster.children().lack(node, true);
                self.active.insert(number);
            }
            Act::Twin { .. } if is_up => {
                let twin = cluster.add_twin(node);
                self.extras.insert(number, twin);
                self.active.insert(number);
            }
            // The first addresses belong to the seeds.
            Act::Stranger { wrong, .. } if cluster.nodes().count() >= cluster.options().seed_nodes => {
                self.add_stranger(cluster, number, *wrong, node);
                self.refresh(cluster);
                self.active.insert(number);
            }
            Act::SetWallClock { by_ms, .. } => cluster.step_wall_clock(node, *by_ms),
            Act::JumpClock { by, .. } => cluster.jump_clock(node, *by),
            _ => {}
        }
    }

    /// Starts a process that is configured like this node, except for what `wrong` says.
    fn add_stranger(&mut self, cluster: &mut Cluster, number: usize, wrong: Wrong, like: NodeIdx) {
        let mut options = cluster.node_options_mut(like).clone();
        // During a rotation it gets the keyring of new nodes. It would miss the round that the copied node still waits for.
        options.config.security = cluster.node_options().config.security;
        let mut name = format!("stranger-{number}");
        let mut firewall = Firewall::default();
        match wrong {
            Wrong::Cluster => options.config.cluster.push_str("-other"),
            Wrong::Key => {
                let key = Key::new(Random::numbered(self.scenario.seed, "wrong key", number as u64).seed());
                options.config.security = Security::Keyring { keys: vec![key], file: None, env: None };
            }
            Wrong::Name => cluster.name(like).clone_into(&mut name),
            Wrong::Datagrams => {
                firewall.outgoing = true;
                firewall.incoming = true;
            }
            Wrong::OutgoingDatagrams => firewall.outgoing = true,
            Wrong::IncomingDatagrams => firewall.incoming = true,
            Wrong::TranslatedDatagrams => firewall.translated = true,
        }
        let host_network = HostNetwork { firewall, ..HostNetwork::default() };
        let stranger = cluster.add_node_within(host_network, &name, options);
        self.extras.insert(number, stranger);
    }

    /// Whether an event added this process with its own key, which rotations leave alone.
    fn has_wrong_key(&self, node: NodeIdx) -> bool {
        let mut extras = self.extras.iter().filter(|(_, extra)| **extra == node);
        extras.any(|(&number, _)| matches!(self.scenario.events[number].act, Act::Stranger { wrong: Wrong::Key, .. }))
    }

    /// Returns the name service of a node under the active faults.
    fn name_service(&self, name: &str) -> NameService {
        let mut names = NameService::default();
        for &number in &self.active {
            let Timed { at, act: Act::Names { node, late, missing, lasting }, .. } = &self.scenario.events[number]
            else {
                continue;
            };
            if !node.is_empty() && node != name {
                continue;
            }
            names.late = names.late.max(*late);
            if !missing.is_empty() {
                let end = lasting.map_or(self.scenario.duration, |lasting| *at + lasting);
                names.missing_until = names.missing_until.max(Time::ZERO + end);
                names.missing.extend(missing.iter().filter_map(|seed| self.scenario.seed_index(seed)));
            }
        }
        names.missing.sort_unstable();
        names.missing.dedup();
        names
    }

    fn after(&mut self, cluster: &Cluster, after: Duration, step: Step) {
        self.queue.push(cluster.now() + after, step);
    }

    /// Undoes a fault that is no longer active.
    fn end(&mut self, cluster: &mut Cluster, number: usize) {
        let act = self.scenario.events[number].act.clone();
        let node = act.nodes().first().and_then(|name| cluster.named(name));
        match (&act, node) {
            (Act::Pause { resume, .. }, Some(node)) if self.held.get(&node) == Some(&number) => {
                self.held.remove(&node);
                cluster.resume_with(node, resume.unwrap_or(self.scenario.cluster.resume));
            }
            (Act::Slow { .. }, Some(node)) => cluster.slow(node, None),
            (Act::Lack { .. }, Some(node)) => cluster.children().lack(node, false),
            (Act::Twin { .. } | Act::Stranger { .. }, _) if !is_of_database(&act) => {
                if let Some(&extra) = self.extras.get(&number) {
                    cluster.crash(extra);
                }
            }
            _ => {
                self.open.remove(&number);
                self.refresh(cluster);
            }
        }
    }

    fn flap(&mut self, cluster: &mut Cluster, number: usize) {
        if !self.active.contains(&number) {
            return;
        }
        let Some(flap) = self.scenario.events[number].act.flap() else { return };
        if !self.open.remove(&number) {
            self.open.insert(number);
        }
        self.refresh(cluster);
        self.after(cluster, flap, Step::Flap(number));
    }

    fn storm(&mut self, cluster: &mut Cluster, number: usize, nth: usize) {
        let Timed { scope, act, .. } = self.scenario.events[number].clone();
        let Act::Storm { id, on, count, every, spec } = act else { return };
        let on = on[nth % on.len().max(1)].clone();
        let act = match nth % 2 {
            0 => Act::Start { id, on, replicated: 0, spec },
            _ => Act::Terminate { id, on, replicated: 0 },
        };
        call(cluster, scope_of(cluster, &scope), &act);
        if nth + 1 < count {
            self.after(cluster, every, Step::Storm(number, nth + 1));
        }
    }

    fn poll_session(&mut self, cluster: &mut Cluster, number: usize, user: usize) {
        let Timed { scope, act, .. } = &self.scenario.events[number];
        let scope = scope_of(cluster, scope);
        if let Some(after) = self.sessions.go_on(cluster, scope, act, number, user) {
            self.after(cluster, after, Step::Session(number, user));
        }
    }

    /// Gives the nodes the next keyring, one after another. Nodes that join in the meantime start with it.
    fn rotate(&mut self, cluster: &mut Cluster, number: usize, round: usize) {
        let Act::Rotate { every, .. } = self.scenario.events[number].act else { return };
        let rings = &self.rotations[&number];
        cluster.set_keyring_of_newcomers(&rings[round]);
        let is_last = round + 1 == rings.len();
        let nodes: Vec<NodeIdx> = cluster.nodes().filter(|&node| !self.has_wrong_key(node)).collect();
        self.rekeys_left += nodes.len();
        let mut after = Duration::ZERO;
        for node in nodes {
            self.after(cluster, after, Step::Rekey(number, round, node));
            after += every;
        }
        if !is_last {
            self.after(cluster, after, Step::Rotate(number, round + 1));
        } else if self.rekeys_left == 0 {
            self.end_rotation(cluster);
        }
    }

    fn rekey(&mut self, cluster: &mut Cluster, number: usize, round: usize, node: NodeIdx) {
        let rings = &self.rotations[&number];
        let _ = cluster.set_keyring(node, &rings[round]);
        self.rekeys_left -= 1;
        if self.rekeys_left == 0 && round + 1 == rings.len() {
            self.end_rotation(cluster);
        }
    }

    /// Ends the rotation that is under way, and begins the next if one waits.
    fn end_rotation(&mut self, cluster: &mut Cluster) {
        self.open_rotations.pop_front();
        if let Some(&next) = self.open_rotations.front() {
            self.rotate(cluster, next, 0);
        }
    }

    fn go(&mut self, cluster: &mut Cluster, number: usize, node: NodeIdx) {
        let how = match self.scenario.events[number].act {
            Act::Down { how, .. } | Act::Rolling { how, .. } | Act::RestartAll { how, .. } => how,
            Act::Readdress { .. } => How::Crash,
            _ => return,
        };
        if cluster.state(node) != NodeState::Up || self.is_extra(node) {
            return;
        }
        self.held.insert(node, number);
        match how {
            How::Crash => cluster.crash(node),
            How::Power => cluster.lose_power(node),
            How::Leave => {
                let request = cluster.leave(node);
                self.leaves.insert(node, request);
            }
        }
    }

    /// Restarts a node that this event took down. A node that is still leaving restarts once it has left. If the leave fails because
    /// children do not end, it is retried, as users must do.
    fn come_back(&mut self, cluster: &mut Cluster, number: usize, node: NodeIdx) {
        if self.held.get(&node) != Some(&number) {
            return;
        }
        match cluster.state(node) {
            NodeState::Down | NodeState::Off => {
                self.held.remove(&node);
                cluster.restart(node);
            }
            NodeState::Up | NodeState::Paused => {
                let is_refused = |request: &Request| matches!(cluster.reply(*request), Some(Reply::Left(Err(_))));
                if cluster.state(node) == NodeState::Up && self.leaves.get(&node).is_some_and(is_refused) {
                    let request = cluster.leave(node);
                    self.leaves.insert(node, request);
                }
                self.after(cluster, LEAVE_POLL_INTERVAL, Step::ComeBack(number, node));
            }
        }
    }

    /// Updates the links to match the active faults.
    fn refresh(&mut self, cluster: &mut Cluster) {
        let wanted = self.wanted(cluster);
        let current = std::mem::take(&mut self.links);
        for (&(from, to), class) in current.cut.iter().filter(|(link, class)| wanted.cut.get(link) != Some(*class)) {
            cluster.mend_class(from, to, *class);
        }
        for (&(from, to), class) in wanted.cut.iter().filter(|(link, class)| current.cut.get(link) != Some(*class)) {
            cluster.cut_class(from, to, *class);
        }
        for &(from, to) in current.clogged.difference(&wanted.clogged) {
            cluster.unclog(from, to);
        }
        for &(from, to) in wanted.clogged.difference(&current.clogged) {
            cluster.clog(from, to);
        }
        for &(from, to) in current.rejected.difference(&wanted.rejected) {
            cluster.admit(from, to);
        }
        for &(from, to) in wanted.rejected.difference(&current.rejected) {
            cluster.reject(from, to);
        }
        for &(from, to) in current.degraded.keys().filter(|link| !wanted.degraded.contains_key(link)) {
            cluster.set_link_between(from, to, None);
        }
        for (&(from, to), link) in
            wanted.degraded.iter().filter(|(link, like)| current.degraded.get(link) != Some(*like))
        {
            cluster.set_link_between(from, to, Some(*link));
        }

        if current.weather != wanted.weather {
            cluster.set_link(wanted.weather.unwrap_or(self.scenario.network));
        }
        if current.processor != wanted.processor {
            let all: Vec<_> = cluster.nodes().collect();
            cluster.share_processor(&all, wanted.processor.unwrap_or(0.0));
        }
        if current.sieves != wanted.sieves {
            cluster.sift(wanted.sieves.clone());
        }
        if current.names != wanted.names {
            for node in cluster.nodes().filter(|&node| !self.is_extra(node)) {
                let names = self.name_service(cluster.name(node));
                if *cluster.name_service(node) != names {
                    cluster.set_name_service(node, names);
                }
            }
        }

        self.links = wanted;
        if self.scenario.store_host().is_some() {
            let active = self.active.difference(&self.open).map(|&number| (number, &self.scenario.events[number].act));
            self.store_faults.refresh(cluster, &active.collect::<Vec<_>>());
        }
    }

    fn wanted(&self, cluster: &Cluster) -> Links {
        let mut wanted = Links::default();
        for number in self.active.difference(&self.open) {
            let act = &self.scenario.events[*number].act;
            match act {
                Act::Cut { links, class, .. } => cut(&mut wanted, named(cluster, links), *class),
                Act::Split { sides, class, .. } => cut(&mut wanted, between(cluster, sides), *class),
                Act::Ring { .. } => cut(&mut wanted, not_neighbours(cluster), Class::All),
                Act::Clog { links, .. } => wanted.clogged.extend(named(cluster, links)),
                Act::Reject { links, datagrams_pass, .. } => {
                    let ends = named(cluster, links);
                    if !datagrams_pass {
                        cut(&mut wanted, ends.clone(), Class::Datagrams);
                    }
                    wanted.rejected.extend(ends);
                }
                Act::Unwell { node, .. } => {
                    let Some(node) = cluster.named(node) else { continue };
                    let ends: Ends =
                        cluster.nodes().filter(|&other| other != node).map(|other| (node, other)).collect();
                    cut(&mut wanted, ends.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect(), Class::Datagrams);
                    wanted.rejected.extend(ends);
                }
                Act::Degrade { links, link, .. } => {
                    wanted.degraded.extend(named(cluster, links).into_iter().map(|ends| (ends, *link)));
                }
                Act::Weather { link, .. } => wanted.weather = Some(*link),
                Act::Scarce { part, .. } => wanted.processor = Some(*part),
                Act::Names { .. } => wanted.names.push(*number),
                Act::Sift { from, to, what, how, by, .. } => {
                    let sender = if from.is_empty() { None } else { cluster.named(from) };
                    let recipient = if to.is_empty() { None } else { cluster.named(to) };
                    // A node that does not exist yet has no traffic.
                    let ends_exist = (from.is_empty() || sender.is_some()) && (to.is_empty() || recipient.is_some());
                    if ends_exist {
                        wanted.sieves.push(Sieve {
                            from: sender,
                            to: recipient,
                            topics: what.clone(),
                            does: *how,
                            by: *by,
                        });
                    }
                }
                _ => {}
            }
        }
        wanted
    }
}

/// The polling interval for a leaving node that is due to restart.
const LEAVE_POLL_INTERVAL: Duration = Duration::from_millis(50);

type Ends = Vec<(NodeIdx, NodeIdx)>;

fn cut(wanted: &mut Links, ends: Ends, class: Class) {
    for ends in ends {
        let entry = wanted.cut.entry(ends).or_insert(class);
        if *entry != class {
            *entry = Class::All;
        }
    }
}

fn named(cluster: &Cluster, links: &[LinkName]) -> Ends {
    let mut ends = Ends::new();
    for link in links {
        let (Some(from), Some(to)) = (cluster.named(&link.from), cluster.named(&link.to)) else { continue };
        ends.push((from, to));
        if link.direction == Direction::Both {
            ends.push((to, from));
        }
    }
    ends
}

fn between(cluster: &Cluster, sides: &[Vec<String>]) -> Ends {
    let sides: Vec<Vec<NodeIdx>> =
        sides.iter().map(|side| side.iter().filter_map(|name| cluster.named(name)).collect()).collect();
    let mut ends = Ends::new();
    for (number, side) in sides.iter().enumerate() {
        let others = sides.iter().enumerate().filter(|(other, _)| *other != number).flat_map(|(_, side)| side);
        for &to in others {
            ends.extend(side.iter().map(|&from| (from, to)));
        }
    }
    ends
}

fn not_neighbours(cluster: &Cluster) -> Ends {
    let count = cluster.nodes().count();
    let mut ends = Ends::new();
    for from in 0..count {
        for to in 0..count {
            let distance = from.abs_diff(to);
            if distance > 1 && distance < count - 1 {
                ends.push((NodeIdx(from), NodeIdx(to)));
            }
        }
    }
    ends
}

/// Returns the scope with this name, or the main scope for an empty name.
fn scope_of(cluster: &Cluster, name: &str) -> ScopeId {
    if name.is_empty() { cluster.scope() } else { ScopeId::of(name) }
}

/// Sends the commands of an event. Does nothing if the node does not exist yet.
fn call(cluster: &mut Cluster, scope: ScopeId, act: &Act) {
    let node = act.nodes().first().and_then(|name| cluster.named(name));
    let (Some(node), Some(id)) = (node, act.child()) else { return };
    for command in commands(scope, id, act) {
        let _ = cluster.send(node, command);
    }
}

/// Returns the commands of an event. All ids and specs are valid, because the scenario was checked.
fn commands(scope: ScopeId, id: &str, act: &Act) -> Vec<Command> {
    let spec = |id: &str, plan: &SpecPlan| plan.spec(id).ok();
    let child = |id: &str| ChildId::new(id).ok();
    let start =
        |id: &str, plan: &SpecPlan, replicated| spec(id, plan).map(|spec| Command::Start { scope, spec, replicated });
    let terminate = |id: &str, replicated| child(id).map(|id| Command::Terminate { scope, id, replicated });
    let all = |count: usize| (0..count).map(|number| format!("{id}-{number}"));
    match act {
        Act::Start { spec, replicated, .. } => start(id, spec, *replicated).into_iter().collect(),
        Act::Update { spec: plan, replicated, .. } => {
            let update = spec(id, plan).map(|spec| Command::Update { scope, spec, replicated: *replicated });
            update.into_iter().collect()
        }
        Act::Terminate { replicated, .. } => terminate(id, *replicated).into_iter().collect(),
        Act::Read { .. } => child(id).map(|id| Command::Whereis { scope, id }).into_iter().collect(),
        Act::StartMany { count, spec, .. } => all(*count).filter_map(|id| start(&id, spec, 0)).collect(),
        Act::Apply { revision, count, .. } => {
            let set = ChildSet::new(id, *revision, set_children(id, *revision, *count));
            set.map(|set| Command::Apply { scope, set }).into_iter().collect()
        }
        Act::TerminateMany { count, .. } => all(*count).filter_map(|id| terminate(&id, 0)).collect(),
        _ => Vec::new(),
    }
}

/// Returns the children of a revision of a set. See [`Act::Apply`].
fn set_children(set: &str, revision: u64, count: usize) -> impl Iterator<Item = ChildSpec> {
    let lacking = revision as usize % count.max(1);
    (0..count).filter(move |number| *number != lacking).filter_map(move |number| {
        let is_changed = number == (lacking + 1) % count;
        let args = if is_changed { revision.to_be_bytes().to_vec() } else { Vec::new() };
        ChildSpec::raw(format!("{set}/{number}"), "steady", args).ok()
    })
}
