//! Admission: a node that is not admitted runs nothing, and does not form a second cluster beside the existing one.
//!
//! A seed that finds no other may form its own cluster, because it can't know whether it is the first. So the check fails only if it can
//! name a seed that was reachable. A *stranger* is a node that can never be admitted, for example because its key is wrong.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::time::Duration;

use haulout::proto::{Command, Time};
use haulout::{Event, Standing};

use crate::NodeIdx;
use crate::checker::history::Life;
use crate::checker::scope_view::View;
use crate::checker::verdict::Violation;
use crate::invariants::facts::Facts;
use crate::invariants::{Cases, Checked, Evidence};

/// How long a seed may take to answer. A lone node asks every second, an attempt on a powered-off machine times out after five, and a
/// slow name service adds some more.
const ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// Checks `runs-where-joined`: each instance had joined the scope and was rightly admitted when its first run began, and no stranger became
/// a member.
pub(in crate::invariants) fn runs_are_on_those_who_joined(evidence: &Evidence<'_>) -> Checked {
    let view = evidence.view;
    let facts = LazyCell::new(|| Facts::of(view, evidence.bounds));
    let mut judged = BTreeSet::new();
    for run in view.cluster.journal().runs().iter().filter(|run| run.scope == view.scope) {
        // The first run of each instance shows whether it may run anything.
        let is_first = judged.insert(run.instance);
        if !is_first {
            continue;
        }
        let Some(life) = view.cluster.history().lives.iter().find(|life| life.instance == run.instance) else {
            continue;
        };
        if let Some(why) = may_run_nothing(view, &facts, life, run.began) {
            let detail = format!("{} ran on {}, {why}", run.id, view.cluster.name(run.node));
            return Err(Violation::safety("runs-where-joined", run.began, detail).on(run.node).of(&run.id));
        }
    }
    strangers_are_no_members(view)?;
    Ok(Cases::judged(judged.len()))
}

/// Returns why nothing may run on a node at `at`, if that is the case.
fn may_run_nothing<'a>(
    view: &View<'a>,
    facts: &LazyCell<Facts<'a>, impl FnOnce() -> Facts<'a>>,
    life: &Life,
    at: Time,
) -> Option<String> {
    let cluster = view.cluster;
    let node = life.node;
    let is_stranger = cluster.is_stranger(node);
    if !is_stranger && !cluster.takes_part(node, view.scope) {
        return Some("which does not take part in the scope".into());
    }
    let Some(entered) = life.entered.filter(|entered| *entered <= at) else {
        return Some("which had not been admitted".into());
    };

    // A node that gave up too early, but joined before it ran anything, has done no harm.
    let is_alone = || {
        let reports = cluster.events(node).iter().filter(|(when, ..)| (entered..=at).contains(when));
        let mut standing = reports.filter_map(|(when, _, event)| match event {
            Event::Standing(standing) => Some((*when, standing)),
            _ => None,
        });
        let began_alone = standing.clone().any(|report| report == (entered, &Standing::Alone));
        began_alone && !standing.any(|(_, standing)| *standing == Standing::Member)
    };
    let options = cluster.options();
    let may_be_first =
        node.0 < options.seed_nodes || options.seed_nodes == 0 || options.config.begin_alone || cluster.has_store();
    if !may_be_first && !is_stranger && is_alone() {
        return Some("which formed its own cluster although it is no seed".into());
    }
    if is_stranger || is_alone() {
        let seed = reachable_seed(view, facts, life, entered)?;
        return Some(format!("which formed its own cluster although it could reach {}", cluster.name(seed)));
    }
    let holder = namesake(view, facts, life, entered)?;
    Some(format!("which was admitted under the name of an existing member ({})", cluster.addr(holder)))
}

/// Returns a seed that belonged to a cluster and was reachable for the whole time before a node formed its own.
fn reachable_seed<'a>(
    view: &View<'a>,
    facts: &LazyCell<Facts<'a>, impl FnOnce() -> Facts<'a>>,
    life: &Life,
    entered: Time,
) -> Option<NodeIdx> {
    let from = life.from.max(entered - ANSWERED_WITHIN);
    let is_seed = |other: &&Life| other.node.0 < view.cluster.options().seed_nodes && other.node != life.node;
    let mut seeds =
        view.cluster.history().lives.iter().filter(is_seed).filter(|seed| belongs(view, seed, from, entered));
    let seed = seeds.find(|seed| !facts.are_apart([life.node, seed.node], from, entered))?;
    Some(seed.node)
}

/// Returns a member with the same name that all others had long known when this node was admitted, provided that there was no fault
/// anywhere.
fn namesake<'a>(
    view: &View<'a>,
    facts: &LazyCell<Facts<'a>, impl FnOnce() -> Facts<'a>>,
    life: &Life,
    entered: Time,
) -> Option<NodeIdx> {
    let cluster = view.cluster;
    let is_other = |other: &&Life| {
        let shares_name = other.node != life.node && cluster.name(other.node) == cluster.name(life.node);
        shares_name && cluster.addr(other.node) != cluster.addr(life.node)
    };
    let mut others = cluster.history().lives.iter().filter(is_other);
    let holder = others.find(|other| {
        let since = life.from - facts.bounds.reach;
        belongs(view, other, since, entered) && !facts.disturbed(since, entered)
    })?;
    Some(holder.node)
}

/// Whether an instance belonged to a cluster for the whole interval, and was not leaving.
fn belongs(view: &View<'_>, life: &Life, from: Time, to: Time) -> bool {
    let is_asked_to_leave = || {
        let mut calls = view.cluster.history().calls.iter().filter(|call| call.instance == Some(life.instance));
        calls.any(|call| matches!(call.command, Command::Leave { .. }) && call.called <= to)
    };
    life.entered.is_some_and(|entered| entered <= from) && life.to.is_none_or(|end| end > to) && !is_asked_to_leave()
}

/// Checks that no node accepts as a member a node that can never be admitted.
fn strangers_are_no_members(view: &View<'_>) -> Result<(), Violation> {
    let cluster = view.cluster;
    let (strangers, nodes): (Vec<NodeIdx>, Vec<NodeIdx>) = cluster.nodes().partition(|&node| cluster.is_stranger(node));
    let lives = cluster.history().lives.iter().filter(|life| strangers.contains(&life.node));
    let lives: Vec<&Life> = lives.collect();
    if lives.is_empty() {
        return Ok(());
    }

    for node in nodes {
        for (_, at, event) in view.events(node) {
            let Event::MemberUp(member) = event else { continue };
            if lives.iter().any(|life| life.instance == member.instance) {
                let detail = format!("{} was accepted as a member, although it can't be admitted", member.name);
                return Err(Violation::safety("runs-where-joined", at, detail).on(node));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use haulout::proto::{Rule, Rules};
    use haulout::{ChildSpec, Config, Key, Security};

    use crate::cluster::{Cluster, Firewall, HostNetwork, NameService, NodeOptions, Options};
    use crate::invariants::check_safety;

    use super::*;

    const SEAL: &str = "seal";

    fn ring(byte: u8) -> Security {
        Security::Keyring { keys: vec![Key::new([byte; 32])], file: None, env: None }
    }

    /// Runs two members and a new node with a start-up child for 45 s. The caller misconfigures the new node and disables rules.
    fn judged(
        sabotage: Rules,
        spoil: impl FnOnce(&mut NodeOptions, &mut HostNetwork),
    ) -> (Cluster, Result<(), Violation>) {
        let config = Config { security: ring(7), ..Config::default() };
        let mut cluster = Cluster::new(Options { config, sabotage, ..Options::seeded(1) });
        for name in ["a", "b"] {
            cluster.add_node(name);
        }
        cluster.converge(Duration::from_secs(30));
        let children = vec![ChildSpec::raw(SEAL, "kind", Vec::new()).expect("a spec")];
        let mut options = NodeOptions { children, ..cluster.node_options() };
        let mut around = HostNetwork::default();
        spoil(&mut options, &mut around);
        cluster.add_node_within(around, "c", options);
        cluster.run_for(Duration::from_secs(45));
        let verdict = check_safety(&cluster);
        (cluster, verdict)
    }

    fn broken(sabotage: Rules, spoil: impl FnOnce(&mut NodeOptions, &mut HostNetwork)) -> String {
        let violation = judged(sabotage, spoil).1.expect_err("it was not kept out");
        assert_eq!(violation.invariant, "runs-where-joined");
        violation.detail
    }

    /// Goal: a misconfigured node that runs a child anyway is detected. Method: the rule that prevents this is disabled, for each kind
    /// of misconfiguration.
    #[test]
    fn a_node_that_is_kept_out_may_run_nothing() {
        let wrongs: [fn(&mut NodeOptions, &mut HostNetwork); 3] = [
            |options, _| options.config.cluster = "another".into(),
            |options, _| options.config.security = ring(9),
            |_, around| around.firewall.outgoing = true,
        ];
        for wrong in wrongs {
            judged(Rules::default(), wrong).1.expect("it runs nothing");
            let detail = broken(Rules::without(Rule::RefusedNodeFormsNoCluster), wrong);
            assert!(
                detail.starts_with("seal ran on c, which formed its own cluster although it could reach a"),
                "{detail}"
            );
        }
    }

    /// Goal: a node that can't be admitted is not a member to any other. Method: as above.
    #[test]
    fn a_node_that_nobody_hears_is_no_member() {
        let rules = Rules::without(Rule::DatagramsBeforeJoin);
        let detail = broken(rules, |options, around| {
            options.children.clear();
            around.firewall = Firewall { outgoing: true, incoming: true, ..Firewall::default() };
        });
        assert!(detail.contains("was accepted as a member"), "{detail}");
    }

    /// Goal: a node that resolves no seed runs nothing, and violates no invariant by waiting. Method: no name appears for ten minutes.
    #[test]
    fn a_node_that_resolves_no_seed_waits() {
        let missing_until = Time::ZERO + Duration::from_mins(10);
        let names = NameService { missing_until, ..NameService::default() };
        let (cluster, verdict) = judged(Rules::default(), |_, around| around.names = names);
        verdict.expect("it could ask nobody");
        let mut runs = cluster.journal().runs().iter();
        assert!(runs.all(|run| run.id.to_string() != SEAL), "it does not run its child");
    }
}
