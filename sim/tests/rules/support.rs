//! Shared helpers: running a script with and without a rule, inspecting packets, and checking guarantees.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use haulout::proto::packet::Codec;
use haulout::proto::wire::{Message, ScopeMessage};
use haulout::proto::{Reply, Rule, Rules, placement};
use haulout::{ChildId, ChildInfo, ChildSpec, Config};
use haulout_sim::journal::Run;
use haulout_sim::{Cluster, NodeIdx, Options, Packet, Plan, Range, Request, Scenario, Verdict};

/// The result of a script: `Ok` if the guarantee held, or else what was observed.
pub(crate) type Guarantee = Result<(), String>;

/// The first three nodes of a cluster; they are named a, b and c.
pub(crate) const A: NodeIdx = NodeIdx(0);
pub(crate) const B: NodeIdx = NodeIdx(1);
pub(crate) const C: NodeIdx = NodeIdx(2);

/// Long enough for a cluster to become idle after any fault.
pub(crate) const RECOVERY: Duration = Duration::from_secs(90);
/// Long enough for any immediate reaction.
pub(crate) const SOON: Duration = Duration::from_secs(1);

pub(crate) const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Returns what a test prints when its script has held with a rule and failed without it. `entries.rs` looks for that.
pub(crate) fn proof_of(rule: Rule) -> String {
    format!("The script needs {rule:?}.")
}

/// Asserts that the guarantee holds with all rules enabled. This is for behaviour that protects only speed, and has no rule to disable.
#[track_caller]
pub(crate) fn assert_holds(script: impl FnOnce(Rules) -> Guarantee) {
    script(Rules::default()).unwrap_or_else(|seen| panic!("{seen}"));
}

/// Asserts that the guarantee holds with all rules enabled, and is violated without this one.
#[track_caller]
pub(crate) fn needs(rule: Rule, script: impl Fn(Rules) -> Guarantee) {
    script(Rules::default()).unwrap_or_else(|seen| panic!("with all rules enabled: {seen}"));
    match script(Rules::without(rule)) {
        Err(seen) => println!("{} {seen}", proof_of(rule)),
        Ok(()) => panic!("the guarantee also holds without {rule:?}: the rule has no effect here"),
    }
}

/// Like [`needs`], for a rule whose smallest counterexample is a file in `regressions/`. The invariants check the run.
#[track_caller]
pub(crate) fn scenario_needs(rule: Rule, name: &str) {
    needs(rule, |rules| run_scenario(name, rules));
}

/// Runs a scenario of `regressions/` with these rules.
pub(crate) fn run_scenario(name: &str, rules: Rules) -> Guarantee {
    let ran = read_scenario(name, rules).run();
    if ran.verdict == Verdict::Passed { Ok(()) } else { Err(ran.headline()) }
}

/// Returns a scenario of `regressions/` with these rules.
pub(crate) fn read_scenario(name: &str, rules: Rules) -> Scenario {
    let path = format!("{}/regressions/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let mut scenario = Scenario::read(path).expect("a scenario");
    let disabled = Rule::ALL.iter().filter(|rule| rules.and(**rule) == rules);
    scenario.cluster.without.extend(disabled.map(|rule| format!("{rule:?}")));
    scenario
}

/// Asserts that either of two rules is enough to keep the guarantee, and that it is violated without both.
#[track_caller]
pub(crate) fn needs_one_of(one: Rule, other: Rule, script: impl Fn(Rules) -> Guarantee) {
    for rules in [Rules::default(), Rules::without(one), Rules::without(other)] {
        script(rules).unwrap_or_else(|seen| panic!("without {rules:?}: {seen}"));
    }
    match script(Rules::without(one).and(other)) {
        Err(seen) => println!("{} {} Without both: {seen}", proof_of(one), proof_of(other)),
        Ok(()) => panic!("the guarantee also holds without {one:?} and {other:?}: they have no effect here"),
    }
}

/// Returns an idle cluster of these nodes.
#[track_caller]
pub(crate) fn cluster(rules: Rules, names: &[&str]) -> Cluster {
    cluster_with(Options { sabotage: rules, ..Options::default() }, names)
}

#[track_caller]
pub(crate) fn cluster_with(options: Options, names: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(options);
    for name in names {
        cluster.add_node(name);
    }
    cluster.converge(RECOVERY);
    cluster
}

pub(crate) fn spec(id: &str, args: &'static str) -> ChildSpec {
    ChildSpec::raw(id, "kind", args.as_bytes()).expect("a spec")
}

/// Returns the plan of a run that takes `delay` to stop.
pub(crate) fn stopping_in(delay: Duration) -> Plan {
    Plan { stop_delay: Range::fixed(delay), ..Plan::default() }
}

/// Returns an id such that, for each `(size, name)` in `owners`, `name` owns it among the first `size` nodes.
#[track_caller]
pub(crate) fn id_owned(names: &[&str], owners: &[(usize, &str)]) -> String {
    let candidates: Vec<_> = names.iter().map(|name| (placement::Candidate::new(*name, 100), *name)).collect();
    let owner = |id: &str, size: usize| {
        let some = candidates[..size].iter().map(|(candidate, name)| (candidate, *name));
        placement::owner(placement::hash_key(id.as_bytes()), some)
    };
    let mut ids = (0..10_000).map(|number| format!("child-{number}"));
    ids.find(|id| owners.iter().all(|&(size, name)| owner(id, size) == Some(name))).expect("an id with these owners")
}

/// Returns `count` ids that `owner` owns among these nodes.
#[track_caller]
pub(crate) fn ids_owned(names: &[&str], owner: &str, count: usize) -> Vec<String> {
    let candidates: Vec<_> = names.iter().map(|name| (placement::Candidate::new(*name, 100), *name)).collect();
    let members = || candidates.iter().map(|(candidate, name)| (candidate, *name));
    let is_owned = |id: &String| placement::owner(placement::hash_key(id.as_bytes()), members()) == Some(owner);
    (0..).map(|number| format!("child-{number}")).filter(is_owned).take(count).collect()
}

/// Waits for a command that must succeed.
#[track_caller]
pub(crate) fn accepted(cluster: &mut Cluster, request: Request) {
    match cluster.wait(request) {
        Reply::Started(Ok(true)) | Reply::Updated(Ok(true)) | Reply::Terminated(Ok(())) | Reply::Left(Ok(())) => {}
        other => panic!("refused: {other:?}"),
    }
}

/// Starts a child and runs until it runs somewhere.
#[track_caller]
pub(crate) fn run_child(cluster: &mut Cluster, node: NodeIdx, spec: ChildSpec) {
    let id = spec.id().clone();
    let start = cluster.start(node, spec);
    accepted(cluster, start);
    cluster.expect(secs(10), "the child runs", |cluster| cluster.journal().of(&id).any(Run::is_running));
}

pub(crate) fn child(id: &str) -> ChildId {
    ChildId::new(id).expect("an id")
}

/// Returns every run of a child so far.
pub(crate) fn runs(cluster: &Cluster, id: &str) -> Vec<Run> {
    cluster.journal().of(&child(id)).cloned().collect()
}

/// Whether a node runs a child now.
pub(crate) fn runs_on(cluster: &Cluster, id: &str, node: NodeIdx) -> bool {
    cluster.journal().of(&child(id)).any(|run| run.node == node && run.is_running())
}

/// Whether a node lists a child, if it answers at once.
pub(crate) fn lists(cluster: &mut Cluster, node: NodeIdx, id: &str) -> bool {
    let id = child(id);
    cluster.listing(node).is_some_and(|children| children.iter().any(|child| child.id == id))
}

/// Returns the listing on which all nodes finally agree. A cluster that looks idle may still have a packet in flight.
fn final_listing(cluster: &mut Cluster) -> Result<Vec<ChildInfo>, String> {
    cluster.run_for(SOON);
    cluster.try_converge(RECOVERY)?;
    cluster.run_for(secs(10));
    cluster.try_converge(RECOVERY)
}

/// Guarantee 1: a desired child runs exactly once, with these arguments, and every node lists it.
pub(crate) fn runs_once(cluster: &mut Cluster, id: &str, args: &str) -> Guarantee {
    let children = final_listing(cluster)?;
    if !children.iter().any(|info| info.id == child(id)) {
        return Err(format!("{id} was started, and nobody lists it"));
    }
    let alive: Vec<_> = runs(cluster, id).into_iter().filter(Run::is_alive).collect();
    match &alive[..] {
        [run] if run.spec.args == args.as_bytes() => Ok(()),
        runs => Err(format!("{id} with {args} does not run once: {runs:?}")),
    }
}

/// Guarantee 2: a terminated child runs nowhere, and no node lists it.
pub(crate) fn is_gone(cluster: &mut Cluster, id: &str) -> Guarantee {
    let children = final_listing(cluster)?;
    let alive = runs(cluster, id).iter().any(Run::is_alive);
    let listed = children.iter().any(|info| info.id == child(id));
    if alive || listed { Err(format!("{id} was terminated; alive: {alive}, listed: {listed}")) } else { Ok(()) }
}

/// Guarantee 3: no child ever ran on two nodes at once.
pub(crate) fn no_overlap(cluster: &Cluster) -> Guarantee {
    match cluster.journal().overlaps().first() {
        Some(overlap) => Err(format!("{overlap:?}")),
        None => Ok(()),
    }
}

/// Decodes the messages of a packet.
pub(crate) fn messages(packet: Packet<'_>) -> Vec<Message> {
    let codec = Codec::plaintext(&Config::default().cluster);
    let mut opened = Vec::new();
    let mut rest = codec.peek(packet.bytes, &mut opened).map_or(&[][..], |opened| opened.messages);
    let mut messages = Vec::new();
    while let Ok((message, after)) = postcard::take_from_bytes(rest) {
        messages.push(message);
        rest = after;
    }
    messages
}

/// Whether a packet contains a scope message that matches `what`.
pub(crate) fn has_message(packet: Packet<'_>, what: impl Fn(&ScopeMessage) -> bool) -> bool {
    messages(packet).iter().any(|message| matches!(message, Message::Scoped(scoped) if what(scoped)))
}

/// The SWIM part of a datagram.
pub(crate) fn swim(packet: Packet<'_>) -> Vec<u8> {
    let codec = Codec::plaintext(&Config::default().cluster);
    let mut opened = Vec::new();
    let swim = codec.peek(packet.bytes, &mut opened).map_or(&[][..], |opened| opened.swim);
    if packet.is_stream { Vec::new() } else { swim.to_vec() }
}

/// Whether a message of any type carries a record of a child.
pub(crate) fn carries_record(message: &ScopeMessage, id: &str) -> bool {
    match message {
        ScopeMessage::Put(key, _) | ScopeMessage::PutDirect(key, _) => *key.id() == child(id),
        ScopeMessage::Ask(ask) => *ask.key.id() == child(id),
        _ => false,
    }
}

/// Whether a message removes a child.
pub(crate) fn removes(message: &ScopeMessage, id: &str) -> bool {
    matches!(message, ScopeMessage::Del { key, .. } if *key.id() == child(id))
}

/// Whether a message carries a claim for a child.
pub(crate) fn claims(message: &ScopeMessage, id: &str) -> bool {
    match message {
        ScopeMessage::PutOwned(key, _) | ScopeMessage::DelOwned(key, _) => {
            key.child().is_some_and(|key| *key.id() == child(id))
        }
        _ => false,
    }
}

/// Whether a message asks to start a child.
pub(crate) fn asks(message: &ScopeMessage, id: &str) -> bool {
    matches!(message, ScopeMessage::Ask(ask) if *ask.key.id() == child(id))
}

/// Whether a message answers an Ask for a child.
pub(crate) fn answers(message: &ScopeMessage, id: &str) -> bool {
    matches!(message, ScopeMessage::Answer(answer) if *answer.key.id() == child(id))
}

/// A flag that a script sets and a packet hook reads.
#[derive(Clone, Default)]
pub(crate) struct Switch(Rc<Cell<bool>>);

impl Switch {
    pub(crate) fn on() -> Self {
        let switch = Switch::default();
        switch.set(true);
        switch
    }

    pub(crate) fn set(&self, on: bool) {
        self.0.set(on);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.get()
    }
}

/// The first packet that a hook held back, for the script to deliver later.
#[derive(Clone, Default)]
pub(crate) struct Kept(Rc<RefCell<Option<Vec<u8>>>>);

impl Kept {
    pub(crate) fn keep(&self, packet: Packet<'_>) {
        self.0.borrow_mut().get_or_insert_with(|| packet.bytes.to_vec());
    }

    pub(crate) fn is_there(&self) -> bool {
        self.0.borrow().is_some()
    }

    #[track_caller]
    pub(crate) fn deliver(&self, cluster: &mut Cluster, from: NodeIdx, to: NodeIdx) {
        let bytes = self.0.borrow().clone().expect("the packet was sent");
        cluster.inject(from, to, &bytes);
    }
}
