//! Checks that one faulty child or host harms nothing else.
//!
//! Nodes infer what is to blame from the pattern of failures. A child that was on two crashed processes is a *suspect*, and is cleared by a
//! *trial*: a run that lasts. A node that keeps going down is a *reserve*, and gets no children for a while. Most of these invariants
//! judge only the periods in which the faulty child or host is the only trouble, because any other fault may add evidence or hide it.

pub(in crate::invariants) mod failing;
pub(in crate::invariants) mod flapping;
pub(in crate::invariants) mod killers;
pub(in crate::invariants) mod suspects;

use std::time::Duration;

use haulout::proto::Time;

use crate::checker::history::{Life, LifeEnd};
use crate::checker::journal::Run;
use crate::checker::scope_view::View;

/// How long a process must live for the others to know it as a settled member.
const SETTLED_WITHIN: Duration = Duration::from_secs(4);
/// The longest time as a reserve, and the longest gap between two downs that can make one.
pub(in crate::invariants) const RESERVE_MAX: Duration = Duration::from_mins(5);
/// How long the news of a reserve may take to reach a start that is under way.
const HEARD_WITHIN: Duration = Duration::from_secs(1);

/// Returns the instances that ended without a leave, each with the time of its end.
fn crashes<'a>(view: &'a View<'_>) -> impl Iterator<Item = (&'a Life, Time)> + Clone {
    let ended = view.history.lives.iter().filter(|life| life.end.is_some_and(|end| end != LifeEnd::Left));
    ended.filter_map(|life| Some((life, life.to?)))
}

/// Whether a run was alive at any time from `from` to `to`.
fn is_alive_between(run: &Run, from: Time, to: Time) -> bool {
    run.began <= to && run.ended.is_none_or(|ended| ended >= from)
}

/// Whether a process was ended by one of its children.
fn is_killed(view: &View<'_>, life: &Life) -> bool {
    view.cluster.ended_by_children.contains(&life.instance)
}

#[cfg(test)]
mod testing {
    use crate::{Scenario, Settings, run_with_cases};

    /// Returns how many cases an invariant judges in a run of three nodes with these events.
    pub(super) fn judged(invariant: &str, duration: &str, events: &str) -> u64 {
        let text = format!("duration = '{duration}'\nevents = [{events}]\ncluster = {{ count = 3, seeds = 3 }}");
        let scenario: Scenario = text.parse().expect("a scenario");
        let (ran, cases) = run_with_cases(&scenario, Settings::default());
        ran.assert_passed();
        cases.of(invariant).judged
    }
}
