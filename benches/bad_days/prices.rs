//! The losses that are accepted on purpose, each with its bound and the page of the manual that states it.

use std::time::Duration;

use crate::day::{Change, Day, Fault, Rush, Shape, Style};
use crate::outcome::Measure;
use crate::secs;
use crate::subject::Subject;
use crate::verdict::Pair;

/// The price of a release is paid once, so it names its version.
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// How long a node must be too busy before it balances.
const PATIENCE: Duration = secs(240);

/// Returns by how much a measure may be worse, beyond the tolerance.
pub(crate) fn price(subject: Subject, day: &Day, measure: Measure, pair: &Pair) -> f64 {
    let before = pair.before.of(measure);
    let answers_more = pair.after.answered() > pair.before.answered();
    match (subject, measure) {
        // calls.md: calls get half of an actor's time, so a backlog of tasks takes twice as long. Slow calls get up to eight ninths.
        (Subject::Release, Measure::TaskDelaySecs) if VERSION == "0.1.8" && answers_more => {
            let handler = day.code.finish.max(day.code.attempt_failed);
            before * day.code.write.div_duration_f64(handler).clamp(1.0, 8.0)
        }
        // calls.md: quick refusals wait a timeout for their evidence, and the queue is too long for impatient callers until then.
        (Subject::Release, Measure::AnsweredDashboard) if VERSION == "0.1.8" && answers_more => {
            day.rush.writers.timeout.div_duration_f64(Rush::DASHBOARD_INTERVAL)
        }
        // upgrading.md: a read through `Handle` waits for a check of the token, and for the check before it. No day has an outage of the
        // database or a partition, in which such a read can also fail.
        (Subject::Release, Measure::P99Millis) if VERSION == "0.1.9" && day.service.style == Style::Actors => {
            2.0 * slowest_round_trip(day).as_millis() as f64
        }
        // calls.md: refused callers use up their attempts at once. Others wait a timeout for each, and may outlast the overload.
        (Subject::Shedding, Measure::AnsweredWrites) if day.rush.percent > 150 && day.rush.writers.retries > 0 => {
            let patience = day.rush.writers.timeout * (day.rush.writers.retries + 1);
            patience.div_duration_f64(day.code.write)
        }
        // failures.md: a suspect may start away from its owner, and moves there when it is cleared.
        (Subject::Quarantine, Measure::Moves) if day.change.what == Change::KillingDeploy => {
            day.service.children as f64 / day.service.nodes as f64
        }
        (Subject::Balancing, Measure::Moves) => day.loaded_children() as f64 * balancing_moves(day, pair),
        _ => 0.0,
    }
}

/// Returns the longest delay that a fault adds to a request to the store.
fn slowest_round_trip(day: &Day) -> Duration {
    let mut slowest = Duration::ZERO;
    for fault in &day.faults {
        if let Fault::SlowStore { delay, .. } = fault.what {
            slowest = slowest.max(delay);
        }
    }
    slowest
}

/// Returns the moves for each child with a load that placement.md allows the balancer.
fn balancing_moves(day: &Day, pair: &Pair) -> f64 {
    let for_relief = if pair.improves(Measure::BusiestLoad) { 1.0 } else { 0.0 };
    // Phases of work that outlast the patience are followed, although they may end before that has paid.
    let has_long_phases = day.loads.shape == Shape::Periodic && day.loads.time_scale > PATIENCE;
    let for_phases = if has_long_phases { 2.0 * day.length.div_duration_f64(secs(3_600)) } else { 0.0 };
    // The node that has taken light children has more to lose, and to get back, in each of its crashes.
    let has_gained = pair.loss(Measure::BusiestLoad) < 0.0;
    let for_crashes = if has_gained { pair.before.of(Measure::Crashes) / day.service.nodes as f64 } else { 0.0 };
    for_relief + for_phases + for_crashes
}
