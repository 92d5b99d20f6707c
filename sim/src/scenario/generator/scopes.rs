//! Adds a second scope. Users send commands in both, many children have the same id in both, and some nodes join only the main scope.
//! The rest of the seed does not change: which nodes go down when, and the times and nodes of commands.

use std::collections::BTreeMap;

use twox_hash::XxHash3_64;

use super::super::{NodePlan, Scenario, Timed};
use super::{Draw, Profile};
use crate::base::random::Random;

/// The name of the second scope.
const NAME: &str = "second";
/// The share of seeds with a second scope. In a few hundred seeds each rare fault meets it several times, and the other seeds stay fast
/// and easy to read.
const SHARE: f64 = 0.25;
/// The share of nodes that join only the main scope. They still answer requests about the second.
const OUTSIDERS: f64 = 0.15;

/// The scopes in which an id is used.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Home {
    First,
    Second,
    /// Each command goes to either scope, or to both at once.
    Both,
}

/// Whether nodes join a second scope.
pub(super) fn are_two(draw: &Draw) -> bool {
    let drawn = draw.stream("scopes").chance(SHARE) && draw.profile != Profile::Rest;
    draw.scopes.map_or(drawn, |scopes| scopes > 1)
}

/// Makes nodes join a second scope, and moves or copies commands to it.
pub(super) fn add_second(draw: &Draw, scenario: &mut Scenario) {
    let mut random = draw.stream("second scope");
    scenario.cluster.scopes.push(NAME.into());
    for (number, node) in scenario.cluster.nodes.iter_mut().enumerate() {
        let weight = *random.pick(&[100, 100, 50, 300]).unwrap_or(&100);
        // The seeds exist at the end, so the scope then has a member.
        let joins = !random.chance(OUTSIDERS) || number < scenario.cluster.seeds;
        let mut scopes = BTreeMap::new();
        if joins {
            scopes.insert(NAME.to_owned(), weight);
        }
        node.scopes = Some(scopes);
    }

    let is_outside = |node: &NodePlan| node.scopes.as_ref().is_some_and(BTreeMap::is_empty);
    let outside = |name: &str| scenario.cluster.nodes.iter().any(|node| node.name == name && is_outside(node));
    let mut events = Vec::with_capacity(scenario.events.len());
    for timed in &scenario.events {
        let (is_first, is_second) = match timed.act.child() {
            Some(id) if !timed.act.nodes().into_iter().any(outside) => home(draw, id).draw(&mut random),
            _ => (true, false),
        };
        if is_first {
            events.push(timed.clone());
        }
        if is_second {
            events.push(in_second(draw, timed));
        }
    }
    scenario.events = events;
}

/// Returns the scopes of an id. They depend only on the id, so that related commands stay together.
fn home(draw: &Draw, id: &str) -> Home {
    let mut random = Random::numbered(draw.seed, "home", XxHash3_64::oneshot(id.as_bytes()));
    *random.pick(&[Home::First, Home::Second, Home::Both]).unwrap_or(&Home::Both)
}

impl Home {
    /// Chooses whether a command goes to the main scope, and whether to the second.
    fn draw(self, random: &mut Random) -> (bool, bool) {
        let either = [(true, false), (false, true), (true, true)];
        let drawn = *random.pick(&either).unwrap_or(&either[2]);
        match self {
            Home::First => (true, false),
            Home::Second => (false, true),
            Home::Both => drawn,
        }
    }
}

/// Copies a command to the second scope. Half of the ids get a different spec there, so that a leak between scopes shows in the
/// arguments.
fn in_second(draw: &Draw, timed: &Timed) -> Timed {
    let mut timed = Timed { scope: NAME.into(), ..timed.clone() };
    let number = timed.act.child().map_or(0, |id| XxHash3_64::oneshot(id.as_bytes()));
    let differs = Random::numbered(draw.seed, "second spec", number).chance(0.5);
    if differs && let Some(spec) = timed.act.spec_mut() {
        spec.args.push_str("-second");
    }
    timed
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use haulout::proto::ScopeId;

    use super::*;

    /// Goal: a seed has the same nodes, faults and users with or without a second scope. Method: compare both forms of some seeds,
    /// apart from scopes and commands.
    #[test]
    fn a_quarter_of_the_seeds_have_a_second_scope_and_the_rest_of_a_seed_does_not_depend_on_it() {
        let drawn = |seed| Draw::seeded(seed).scenario();
        let two = (0..400).filter(|&seed| !drawn(seed).cluster.scopes.is_empty()).count();
        assert!((80..120).contains(&two), "{two} of 400");
        for seed in 0..40 {
            let [one, two] = [1, 2].map(|scopes| Draw { scopes: Some(scopes), ..Draw::seeded(seed) }.scenario());
            assert!([&one, &two].contains(&&drawn(seed)));
            let faults = |scenario: &Scenario| -> Vec<Timed> {
                scenario.events.iter().filter(|timed| timed.act.child().is_none()).cloned().collect()
            };
            assert_eq!(faults(&one), faults(&two));
            let mut alike = two.clone();
            alike.events = one.events.clone();
            alike.cluster.scopes.clear();
            for node in alike.cluster.nodes.iter_mut() {
                node.scopes = None;
            }
            assert_eq!(alike, one);
            assert_eq!(two.check(), Ok(()));
        }
    }

    /// Goal: ids are used in either scope and in both, with equal and different specs. Method: inspect the starts of some seeds.
    #[test]
    fn some_ids_are_in_use_in_both_scopes() {
        let mut first = BTreeSet::new();
        let mut second = BTreeSet::new();
        let mut marked = BTreeSet::new();
        for seed in 0..10 {
            let scenario = Draw { scopes: Some(2), ..Draw::seeded(seed) }.scenario();
            for mut timed in scenario.events {
                let Some(key) = timed.act.child().map(|id| (seed, id.to_owned())) else { continue };
                let is_marked = timed.act.spec_mut().is_some_and(|spec| spec.args.ends_with("-second"));
                marked.extend(is_marked.then(|| key.clone()));
                if timed.scope.is_empty() {
                    first.insert(key)
                } else {
                    second.insert(key)
                };
            }
        }
        let both: BTreeSet<_> = first.intersection(&second).collect();
        assert!(both.len() > 50 && both.len() < first.len() && both.len() < second.len());
        assert!(both.iter().any(|key| marked.contains(key)) && both.iter().any(|key| !marked.contains(key)));
    }

    /// Goal: a leak from one scope into another is detected, in both. Method: small clusters with two scopes, with and without the rule
    /// that a packet names each change of scope.
    #[test]
    #[ignore = "slow"]
    fn what_leaks_from_one_scope_into_another_is_noticed() {
        let mut broken = BTreeSet::new();
        for seed in 5..=9 {
            let draw = Draw {
                scopes: Some(2),
                nodes: Some(3),
                children: Some(10),
                duration: Duration::from_secs(20),
                ..Draw::seeded(seed)
            };
            let mut scenario = draw.scenario();
            scenario.run().assert_passed();
            scenario.cluster.without.push("scopes-are-named".into());
            let violations = scenario.run().violations;
            broken.extend(violations.iter().map(|violation| (seed, violation.scope == Some(ScopeId::of(NAME)))));
        }
        let seeds: BTreeSet<u64> = broken.iter().map(|(seed, _)| *seed).collect();
        assert!(seeds.len() >= 3, "{broken:?}");
        assert!(
            [true, false].iter().all(|is_second| broken.iter().any(|(_, second)| second == is_second)),
            "{broken:?}"
        );
    }
}
