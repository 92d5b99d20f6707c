//! Tests the verdict on tables of outcomes. This program has no test harness, so each comparison runs them first.

use super::{Pair, worse};
use crate::day::{Day, Shape};
use crate::outcome::Measure::{
    self, AnsweredProbes, AnsweredReads, BusiestLoad, CallsInDoubt, DeploySecs, DoubleRuns, DowntimeSecs,
    LongestOutageSecs, LostStates, Moves, P99Millis, RefusedCalls, ServedRoutes,
};
use crate::outcome::Outcome;
use crate::prices::price;
use crate::secs;
use crate::subject::Subject;

/// Panics if a verdict is wrong.
pub(crate) fn check() {
    let mut day = Day::draw(0);
    day.length = secs(1_800);
    day.service.children = 30;
    day.loads.shape = Shape::Steady;
    only_noticeable_losses_count(&day);
    losses_must_exceed_the_noise_in_most_runs(&day);
    only_clear_gains_excuse_losses(&day);
    a_slower_failover_of_one_node_in_ten_is_noticed(&day);
}

/// Returns a run in which each of these measures changes from the first value to the second.
fn pair(changes: &[(Measure, u32, u32)]) -> Pair {
    let mut pair = Pair { run: 0, before: Outcome::default(), after: Outcome::default() };
    for &(measure, before, after) in changes {
        pair.before.add(measure, before.into());
        pair.after.add(measure, after.into());
    }
    pair
}

fn only_noticeable_losses_count(day: &Day) {
    for (measure, before, after, is_worse) in [
        (Moves, 0, 0, false),
        (Moves, 0, 5, false),
        (Moves, 0, 6, true),
        (Moves, 1_000, 0, false),
        (Moves, 1_000, 1_100, false),
        (Moves, 1_000, 1_101, true),
        (DoubleRuns, 0, 1, true),
        (AnsweredReads, 0, 1_200, false),
        (AnsweredReads, 1_200, 1_080, false),
        (AnsweredReads, 1_200, 1_079, true),
        (AnsweredProbes, 1_800, 1_790, false),
        (AnsweredProbes, 1_800, 1_789, true),
        (AnsweredProbes, 1_300, 1_250, false),
        (AnsweredProbes, 1_300, 1_249, true),
        (RefusedCalls, 0, 1_000, false),
        (ServedRoutes, 1_000, 2_000, false),
        (ServedRoutes, 1_000, 899, true),
        (LongestOutageSecs, 10, 15, false),
        (LongestOutageSecs, 10, 16, true),
        (DeploySecs, 30, 40, false),
        (DeploySecs, 30, 41, true),
        (LostStates, 0, 1, true),
    ] {
        let found = worse(day, &[pair(&[(measure, before, after)])], |_, _| 0.0);
        assert_eq!(found, is_worse.then_some(measure).as_slice(), "{measure:?} from {before} to {after}");
    }
}

fn losses_must_exceed_the_noise_in_most_runs(day: &Day) {
    for (name, before, after, is_worse) in [
        ("a minority", [10; 5], [90, 90, 10, 10, 10], false),
        ("a majority", [10; 5], [90, 90, 90, 10, 10], true),
        ("within the spread", [10, 20, 30, 40, 50], [50, 60, 70, 80, 90], false),
        ("beyond the spread", [10, 20, 30, 40, 50], [51, 61, 71, 81, 91], true),
        ("a high outlier", [10, 600, 10, 10, 10], [500; 5], true),
        ("a low outlier", [100, 0, 100, 100, 100], [150; 5], true),
        ("two usual outcomes", [10, 600, 10, 600, 10], [500; 5], false),
    ] {
        let pairs =
            Vec::from_iter(before.into_iter().zip(after).map(|(before, after)| pair(&[(Moves, before, after)])));
        assert_eq!(worse(day, &pairs, |_, _| 0.0), is_worse.then_some(Moves).as_slice(), "{name}");
    }
}

fn only_clear_gains_excuse_losses(day: &Day) {
    for (subject, gain, loss, expected) in [
        (Subject::Release, (AnsweredReads, 1_000, 1_001), (P99Millis, 10, 4_000), Some(P99Millis)),
        (Subject::Release, (AnsweredReads, 1_000, 1_010), (P99Millis, 10, 4_000), None),
        (Subject::Release, (AnsweredReads, 1_000, 1_010), (CallsInDoubt, 0, 50), Some(CallsInDoubt)),
        (Subject::Release, (AnsweredReads, 1_000, 1_200), (CallsInDoubt, 0, 50), None),
        (Subject::Release, (DowntimeSecs, 2, 1), (Moves, 0, 50), Some(Moves)),
        (Subject::Release, (DowntimeSecs, 200, 190), (Moves, 0, 50), Some(Moves)),
        (Subject::Release, (DowntimeSecs, 200, 100), (Moves, 0, 50), None),
        (Subject::Release, (BusiestLoad, 900, 600), (Moves, 0, 35), Some(Moves)),
        (Subject::Balancing, (BusiestLoad, 900, 600), (Moves, 0, 35), None),
        (Subject::Balancing, (BusiestLoad, 900, 600), (Moves, 0, 36), Some(Moves)),
        (Subject::Balancing, (BusiestLoad, 900, 890), (Moves, 0, 35), Some(Moves)),
    ] {
        let found = worse(day, &[pair(&[gain, loss])], |measure, pair| price(subject, day, measure, pair));
        assert_eq!(found, expected.as_slice(), "{subject:?}: {loss:?} beside {gain:?}");
    }
}

/// A tenth of the children is down for 30 s longer. That adds only 3 s to the mean, which does not count.
fn a_slower_failover_of_one_node_in_ten_is_noticed(day: &Day) {
    let changes = [(DowntimeSecs, 1, 4), (LongestOutageSecs, 10, 40)];
    let found = worse(day, &[pair(&changes)], |measure, pair| price(Subject::Release, day, measure, pair));
    assert_eq!(found, [LongestOutageSecs]);
}
