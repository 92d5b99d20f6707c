//! The losses that are accepted on purpose, each with its bound and the page of the manual that states it.

use std::time::Duration;

use crate::day::{Change, Day, Fault, Shape};
use crate::outcome::Measure;
use crate::secs;
use crate::subject::Subject;
use crate::verdict::Pair;

/// How long a node must be too busy before it balances.
const PATIENCE: Duration = secs(240);

/// Returns by how much a measure may be worse, beyond the tolerance.
///
/// A loss against the previous release gets an arm for `Subject::Release`. Remove that arm after the next release, or it would excuse the
/// same loss again.
pub(crate) fn price(subject: Subject, day: &Day, measure: Measure, pair: &Pair) -> f64 {
    match (subject, measure) {
        (Subject::Shedding, Measure::AnsweredWrites) if day.rush.writers.retries > 0 => writes_after_the_overload(day),
        // failures.md: a new version grants a quarantined child a trial, which ends the first new process. `ready_for_rollout` then
        // waits for that version to prove itself, for at most 2 minutes.
        (Subject::Quarantine, Measure::DeploySecs) if has_killer(day) && day.service.has_versions => 120.0,
        // A suspect may start away from its owner, and moves there when it is cleared.
        (Subject::Quarantine, Measure::Moves) if day.change.what == Change::KillingDeploy => {
            day.service.children as f64 / day.service.nodes as f64
        }
        (Subject::Balancing, Measure::Moves) => day.loaded_children() as f64 * balancing_moves(day, pair),
        // deployments.md: a child that moves is down from its stop until its next `init` has ended. The children that the balancer moves
        // together wait for their permits one after the other.
        (Subject::Balancing, Measure::LongestOutageSecs) if pair.loss(Measure::Moves) > 0.0 => {
            let permit_interval = day.permit_interval().unwrap_or_default();
            (day.code.stop + day.code.init).as_secs_f64() + pair.loss(Measure::Moves) * permit_interval.as_secs_f64()
        }
        _ => 0.0,
    }
}

/// Returns the writes that are answered only if nothing is refused at once. As calls.md says, refused callers use up their attempts
/// quickly. Callers in a long queue wait a timeout for each attempt, and may outlast the overload.
fn writes_after_the_overload(day: &Day) -> f64 {
    let writers = day.rush.writers;
    if day.rush.percent <= 150 {
        return 0.0;
    }
    let patience = writers.timeout * (writers.retries + 1);
    patience.div_duration_f64(day.code.write)
}

fn has_killer(day: &Day) -> bool {
    day.faults.iter().any(|fault| matches!(fault.what, Fault::Killer { .. }))
}

/// Returns the moves for each child with a load that placement.md allows the balancer.
fn balancing_moves(day: &Day, pair: &Pair) -> f64 {
    // Relief that comes late in a day hardly changes the mean over that day.
    let is_relieved = pair.improves(Measure::BusiestLoad) || pair.improves(Measure::FinalLoad);
    let for_relief = if is_relieved { 1.0 } else { 0.0 };
    // Phases of work that outlast the patience are followed, although they may end before that has paid.
    let has_long_phases = day.loads.shape == Shape::Periodic && day.loads.time_scale > PATIENCE;
    let for_phases = if has_long_phases { 2.0 * day.length.div_duration_f64(secs(3_600)) } else { 0.0 };
    // The node that has taken light children has more to lose, and to get back, in each of its crashes.
    let has_gained = pair.loss(Measure::BusiestLoad) < 0.0;
    let for_crashes = if has_gained { pair.before.of(Measure::Crashes) / day.service.nodes as f64 } else { 0.0 };
    for_relief + for_phases + for_crashes
}
