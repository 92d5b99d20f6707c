//! Adds an incident to a scenario that has no other fault: one early fault, followed by enough time for the nodes to catch up.
//!
//! The other generators inject faults until the end, so the strictest invariants, which a fault excuses, would never see what a fault
//! leaves behind.

use std::time::Duration;

use super::round;
use super::store::pick;
use crate::base::random::{Random, Range};
use crate::checker::time_bounds::Bounds;
use crate::scenario::{Act, STORE_HOST, Scenario};

/// The share of the suitable seeds that have an incident.
pub(super) const SHARE: f64 = 0.35;
/// The longest incident. It outlasts failure detection and the default lease.
const LASTING_MAX: Duration = Duration::from_secs(12);

/// Returns how long after the start of an incident the nodes of a scenario have caught up.
pub(super) fn over_after(scenario: &Scenario) -> Duration {
    let bounds = Bounds::new(&scenario.config, scenario.nodes().len() + 1, scenario.network);
    round(LASTING_MAX + bounds.reach + scenario.lease_max())
}

/// Returns a fault of one of these nodes, or of the store if the scenario has one.
pub(super) fn fault(random: &mut Random, scenario: &Scenario, nodes: &[String]) -> Act {
    let lasting = round(random.duration(Range::new(Duration::from_millis(500), LASTING_MAX)));
    let node = pick(random, nodes);
    let others: Vec<&str> = nodes.iter().map(String::as_str).filter(|other| *other != node).collect();
    let all: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let has_store = scenario.store_host().is_some();

    match random.below(if has_store { 7 } else { 5 }) {
        0 => Act::crash(&node, lasting),
        1 => Act::power_loss(&node, lasting),
        2 | 3 if !others.is_empty() => Act::split(&[&[&node], &others], lasting),
        2..=4 => Act::pause(&node, lasting),
        5 => Act::split(&[&[&node], &[STORE_HOST]], lasting),
        _ => Act::split(&[&all, &[STORE_HOST]], lasting),
    }
}
