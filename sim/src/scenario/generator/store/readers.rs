//! Children that load their state and then only read it. The store refuses none of their requests, so only their node can find out that
//! they are outdated. Some of them check their tokens, as an actor does for handlers that change nothing.

use std::time::Duration;

use super::{Setting, pick};
use crate::base::random::Range;
use crate::cluster::{CHECKS, ONLY_LOADS, SAVES};
use crate::scenario::generator::round;
use crate::scenario::{Act, SpecPlan, Timed};

/// Returns their starts. Half of the seeds have none. Some children start late, so that a start can meet a fault.
pub(super) fn events(setting: &Setting<'_>) -> Vec<Timed> {
    let mut random = setting.draw.stream("store: readers");
    let mut events = Vec::new();
    for number in 0..pick(&mut random, &[0, 6]) {
        let checks = if number % 2 == 0 { CHECKS } else { "" };
        let args = format!("{SAVES} {ONLY_LOADS} {checks}");
        let spec = SpecPlan { kind: "steady".into(), args, ..SpecPlan::default() };
        let latest = if number < 4 { setting.draw.duration / 8 } else { setting.draw.duration };
        let at = round(random.duration(Range::new(Duration::ZERO, latest)));
        let on = pick(&mut random, &setting.names);
        events.push(Timed::new(at, Act::Start { id: format!("reader-{number}"), on, replicated: 0, spec }));
    }
    events
}
