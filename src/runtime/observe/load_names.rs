//! Chooses the children that `haulout_child_load` names.
//!
//! Each name is a time series, which Prometheus indexes and the crate `metrics` never drops. Where children come and go, the heaviest
//! ones are others every minute, so new names are rationed.

use std::time::Duration;

use crate::proto::Time;
use crate::spec::ChildId;

/// How many new children of a scope are named in any [`PERIOD`].
const NEW_MAX: usize = 16;
const PERIOD: Duration = Duration::from_hours(1);
/// How many of them may come at once. The others are spread over the period, or a burst would hide the heaviest child for an hour.
const BURST_MAX: usize = 12;
const SPACING: Duration = Duration::from_secs(PERIOD.as_secs() / (NEW_MAX - BURST_MAX + 1) as u64);
/// How many names are remembered. A child that is forgotten counts as new again.
const REMEMBERED_MAX: usize = 256;

/// The children of one scope that have a series.
#[derive(Default)]
pub(crate) struct LoadNames {
    /// The most recently named child is the last.
    named: Vec<ChildId>,
    /// When new children were admitted in the last period, in order.
    admissions: Vec<Time>,
}

impl LoadNames {
    /// Returns whether a child may be named now, and remembers it if so. Call it for the heaviest child first.
    pub(crate) fn admit(&mut self, now: Time, id: &ChildId) -> bool {
        if let Some(position) = self.named.iter().rposition(|named| named == id) {
            let known = self.named.remove(position);
            self.named.push(known);
            return true;
        }

        self.admissions.retain(|at| now.since(*at) <= PERIOD);
        let is_spaced = self.admissions.last().is_none_or(|last| now.since(*last) >= SPACING);
        let limit = if is_spaced { NEW_MAX } else { BURST_MAX };
        if self.admissions.len() >= limit {
            return false;
        }

        if self.named.len() == REMEMBERED_MAX {
            self.named.remove(0);
        }
        self.named.push(id.clone());
        self.admissions.push(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: the limit holds for any hour, no wait is long, and a steady child keeps its series. Method: for two days, a new child asks
    /// every 10 s.
    #[test]
    fn new_children_are_rationed_and_a_steady_one_stays() {
        const STEP: Duration = Duration::from_secs(10);
        let steady = ChildId::new("steady").unwrap();
        let mut names = LoadNames::default();
        let mut admitted = vec![Time::ZERO];
        for step in 0..48 * 360 {
            let now = Time::ZERO + STEP * step;
            assert!(names.admit(now, &steady));
            if names.admit(now, &ChildId::new(step.to_string()).unwrap()) {
                admitted.push(now);
            }
        }
        assert!(admitted.windows(17).all(|times| times[16].since(times[0]) > Duration::from_hours(1)));
        assert!(admitted.array_windows().all(|[last, next]| next.since(*last) <= Duration::from_mins(12) + STEP));
        assert_eq!(names.named.len(), REMEMBERED_MAX);
    }
}
