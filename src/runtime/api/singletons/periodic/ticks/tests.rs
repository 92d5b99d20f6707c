use std::ops::Bound::{Included, Unbounded};
use std::time::UNIX_EPOCH;

use super::requests::REQUESTS_MAX;
use super::*;
use crate::runtime::child::state::state_codec;
use crate::runtime::job_copies::COPY_BYTES_MAX;
use crate::runtime::job_orders::Amendment;

fn at(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(second)
}

fn second(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn every(seconds: u64) -> Schedule {
    Schedule::every(Duration::from_secs(seconds))
}

/// The times of `every` plus an offset, without the shortcut to the latest tick.
fn shifted(seconds: u64, offset: u64) -> Schedule {
    let offset = Duration::from_secs(offset);
    Schedule::from_fn(move |after| match after.checked_sub(offset).filter(|time| *time >= UNIX_EPOCH) {
        Some(time) => Some(every(seconds).next_after(time)? + offset),
        None => Some(at(seconds) + offset),
    })
}

fn failure() -> Ending {
    Ending::Failure(AttemptOutcome::Failed, "no".into())
}

/// Begins the attempt that is due at a second, if there is one.
fn begin(ticks: &mut Ticks, schedule: &Schedule, now: u64) -> Option<Due> {
    loop {
        match ticks.step(schedule, at(now)).unwrap() {
            Step::Run(due) => {
                ticks.begin(due, "a", at(now));
                return Some(due);
            }
            Step::Skipped => {}
            Step::WaitUntil(_) => return None,
        }
    }
}

fn end(ticks: &mut Ticks, schedule: &Schedule, now: u64, ending: Ending) {
    ticks.end(schedule, at(now), Duration::ZERO, &ending).unwrap();
}

/// Finishes all that is due at a second, and returns the ticks.
fn run_due(ticks: &mut Ticks, schedule: &Schedule, now: u64) -> Vec<u64> {
    let mut ran = Vec::new();
    while let Some(due) = begin(ticks, schedule, now) {
        ran.push(second(due.tick));
        end(ticks, schedule, now, Ending::Success);
    }
    ran
}

#[test]
fn only_the_latest_missed_tick_runs_unless_the_job_catches_up() {
    for schedule in [every(60), shifted(60, 0)] {
        for (catches_up, expected, skipped) in [(false, vec![300], 3), (true, vec![120, 180, 240, 300], 0)] {
            let schedule = schedule.clone().catch_up(catches_up);
            let mut ticks = Ticks::new(&schedule, at(60)).unwrap();
            assert_eq!(run_due(&mut ticks, &schedule, 119), [0; 0]);
            assert_eq!(run_due(&mut ticks, &schedule, 300), expected);
            assert_eq!(run_due(&mut ticks, &schedule, 200), [0; 0]);
            assert_eq!((ticks.next_tick, ticks.skipped_ticks, ticks.late_tick), (Some(at(360)), skipped, None));
        }
    }
}

#[test]
fn retries_wait_longer_each_time_and_end_with_the_next_tick_unless_the_job_catches_up() {
    let attempts = |schedule: Schedule, period: u64| {
        let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
        let mut seconds = Vec::new();
        for now in period..period + 1_000 {
            let Some(due) = begin(&mut ticks, &schedule, now) else { continue };
            if due.tick == at(period) {
                seconds.push(now - period);
            }
            end(&mut ticks, &schedule, now, failure());
        }
        seconds
    };
    assert_eq!(attempts(every(3_600), 3_600), [0, 1, 5, 21, 85, 341]);
    assert_eq!(attempts(every(1_000).retries(u32::MAX), 1_000), [0, 1, 5, 21, 85, 341, 641, 941]);
    assert_eq!(attempts(every(60), 60), [0, 1, 5, 21]);
    assert_eq!(attempts(every(60).catch_up(true), 60), [0, 1, 5, 21, 85, 341]);
    assert_eq!(attempts(every(60).retries(0), 60), [0]);
}

/// Goal: a change of the schedule neither loses nor doubles the work of a tick. Method: the old schedule has a tick at 2,000, the one
/// at 1,000 has finished, an attempt takes 10 s or 100 s, and the table has the ticks that finish up to 2,900.
#[test]
fn the_work_of_a_tick_finishes_once_when_the_schedule_changes() {
    let earlier = || {
        Schedule::from_fn(|after| {
            every(1_000).next_after(after + Duration::from_mins(1))?.checked_sub(Duration::from_mins(1))
        })
    };
    for (name, schedule, changed_at, expected) in [
        ("later, long before both", shifted(1_000, 60), 1_400, vec![2_060]),
        ("later, before both", shifted(1_000, 60), 1_900, vec![2_060]),
        ("later, between both", shifted(1_000, 60), 2_030, vec![2_000]),
        ("later, after both", shifted(1_000, 60), 2_120, vec![2_060]),
        ("earlier, before both", earlier(), 1_900, vec![1_940]),
        ("earlier, between both", earlier(), 1_970, vec![2_000]),
        ("earlier, after both", earlier(), 2_030, vec![2_000]),
        ("more often", every(400), 1_900, vec![2_000, 2_400, 2_800]),
        ("less often", every(7_000), 1_900, vec![]),
    ] {
        for (catches_up, work) in [(false, 10), (false, 100), (true, 10), (true, 100)] {
            let schedule = schedule.clone().catch_up(catches_up);
            let mut ticks = Ticks::new(&every(1_000), at(0)).unwrap();
            run_due(&mut ticks, &every(1_000), 1_000);
            ticks.adopt(&schedule, at(changed_at)).unwrap();
            let mut finished = Vec::new();
            let mut now = changed_at;
            while now < 2_900 {
                if let Some(due) = begin(&mut ticks, &schedule, now) {
                    now += work;
                    assert!(ticks.progress(&schedule).overdue_at > Some(at(now)), "{name}");
                    end(&mut ticks, &schedule, now, Ending::Success);
                    assert!(ticks.progress(&schedule).done_until <= at(now), "{name}");
                    finished.push(second(due.tick));
                }
                now += 1;
            }
            assert_eq!((finished, ticks.skipped_ticks), (expected.clone(), 0), "{name}");
        }
    }
}

#[test]
fn restarts_do_not_postpone_a_tick_with_a_random_delay() {
    let calls = std::sync::atomic::AtomicU64::new(0);
    let delay = move || calls.fetch_add(17, std::sync::atomic::Ordering::Relaxed) % 30;
    let schedule = Schedule::from_fn(move |after| Some(after + Duration::from_secs(600 + delay())));
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    let mut ran = 0;
    for now in (0..6_400).step_by(7) {
        ticks.adopt(&schedule, at(now)).unwrap();
        ran += run_due(&mut ticks, &schedule, now).len();
    }
    assert_eq!(ran, 10);
}

#[test]
fn a_job_with_a_random_delay_is_late_if_restarts_keep_cutting_its_ticks_off() {
    let calls = std::sync::atomic::AtomicU64::new(0);
    let delay = move || calls.fetch_add(17, std::sync::atomic::Ordering::Relaxed) % 30;
    let schedule = Schedule::from_fn(move |after| Some(after + Duration::from_secs(600 + delay())));
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    for now in (0..1_400).step_by(50) {
        ticks.adopt(&schedule, at(now)).unwrap();
        begin(&mut ticks, &schedule, now);
        end(&mut ticks, &schedule, now, Ending::Interruption);
    }
    assert!(ticks.late_tick.is_some() && ticks.skipped_ticks == 1);
}

#[test]
fn a_tick_is_given_up_in_its_third_crash_and_neither_crashes_nor_stops_use_up_retries() {
    let schedule = every(1_000).retries(0);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    let mut given_up = Vec::new();
    for is_stopped in [false, true, true, false, true, false] {
        assert_eq!(begin(&mut ticks, &schedule, 1_000).map(|due| due.tick), Some(at(1_000)));
        if is_stopped {
            ticks.note_stop();
        }
        ticks.take_over(&schedule, at(1_000)).unwrap();
        given_up.push(!ticks.take_given_up().is_empty());
    }
    assert_eq!(given_up, [false, false, false, false, false, true]);
    assert!(ticks.progress(&schedule).status.is_failing());
    assert_eq!(run_due(&mut ticks, &schedule, 2_000), [2_000]);
}

#[test]
fn manual_runs_take_turns_with_ticks_and_shift_none() {
    let schedule = every(100);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    ticks.request_run(at(90)).unwrap();
    ticks.request_run(at(91)).unwrap();
    assert_eq!(begin(&mut ticks, &schedule, 100), Some(Due { tick: at(90), is_manual: true }));
    // The run that has begun may have read its input already, so it does not serve a later request.
    ticks.request_run(at(101)).unwrap();
    end(&mut ticks, &schedule, 102, failure());
    assert_eq!(run_due(&mut ticks, &schedule, 102), [100, 101]);
    assert_eq!(run_due(&mut ticks, &schedule, 103), [90]);
    assert_eq!((ticks.finished_tick, ticks.next_tick), (Some(at(100)), Some(at(200))));
}

#[test]
fn only_a_tick_that_was_given_up_can_be_repeated() {
    let schedule = every(100).retries(1);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    assert!(ticks.request_repeat(&schedule, at(100)).unwrap_err().ends_with("it has none"));
    begin(&mut ticks, &schedule, 100);
    end(&mut ticks, &schedule, 100, failure());
    assert!(ticks.request_repeat(&schedule, at(100)).unwrap_err().contains("has not been given up"));
    begin(&mut ticks, &schedule, 101);
    end(&mut ticks, &schedule, 101, failure());
    assert_eq!(run_due(&mut ticks, &schedule, 200), [200]);
    // The history moves on.
    for now in 201..231 {
        ticks.request_run(at(now)).unwrap();
        run_due(&mut ticks, &schedule, now);
    }

    assert!(ticks.request_repeat(&schedule, at(200)).unwrap_err().ends_with("those are 1970-01-01T00:01:40Z"));
    ticks.request_repeat(&schedule, at(100) + Duration::from_millis(300)).unwrap();
    ticks.request_repeat(&schedule, at(100)).unwrap();
    assert_eq!(run_due(&mut ticks, &schedule, 240), [100]);
    assert!(ticks.request_repeat(&schedule, at(100)).is_err());
    assert_eq!((ticks.finished_tick, ticks.next_tick), (Some(at(200)), Some(at(300))));
}

#[test]
fn a_job_adopts_only_the_ticks_from_before_it_began() {
    let schedule = every(100);
    let mut ticks = Ticks::new(&schedule, at(150)).unwrap();
    for tick in [100, 100, 200] {
        ticks.adopt_tick(at(tick)).unwrap();
    }
    assert_eq!(run_due(&mut ticks, &schedule, 160), [100]);
    ticks.adopt_tick(at(100)).unwrap();
    assert_eq!(run_due(&mut ticks, &schedule, 200), [200]);
}

#[test]
fn the_history_and_the_requests_are_bounded() {
    let schedule = every(10).retries(u32::MAX);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    let mut accepted = 0;
    for now in 1..100 {
        accepted += usize::from(ticks.request_run(at(now)).is_ok());
        while begin(&mut ticks, &schedule, now).is_some() {
            end(&mut ticks, &schedule, now, Ending::Failure(AttemptOutcome::Failed, "x".repeat(2_000).into()));
        }
    }
    assert_eq!((accepted, ticks.attempts.len()), (REQUESTS_MAX, ATTEMPTS_MAX));
    assert!(ticks.attempts.iter().all(|attempt| attempt.error.as_ref().unwrap().len() <= ERROR_BYTES_MAX));
}

#[test]
fn the_stored_forms_are_readable() {
    let time = |second: u64| serde_json::json!({"secs_since_epoch": second, "nanos_since_epoch": 0});
    let failure_json = serde_json::json!({"tick": time(120), "attempts": 1, "at": time(121), "error": "no"});
    let first = serde_json::json!({"done_until": time(60), "next_tick": time(120), "finished_tick": time(60), "failure": failure_json});
    let mut read: Ticks = serde_json::from_value(first.clone()).unwrap();
    read.take_over(&every(60), at(121)).unwrap();
    let status = read.progress(&every(60)).status;
    assert_eq!((status.is_failing(), status.failing_since, status.owed_count), (true, Some(at(121)), 0));
    assert_eq!(run_due(&mut read, &every(60), 121), [0; 0]);
    assert_eq!(run_due(&mut read, &every(60), 122), [120]);

    let mut ticks: Ticks = serde_json::from_value(first.clone()).unwrap();
    ticks.request_run(at(121)).unwrap();
    begin(&mut ticks, &every(60), 121);
    end(&mut ticks, &every(60), 121, Ending::Failure(AttemptOutcome::TimedOut, "slow".into()));
    let added = serde_json::json!({
        "revision": 3, "began": null, "crashes": 0, "late_tick": null, "skipped_ticks": 0, "succeeded_at": null, "has_failed_last": true,
        "requests": [{
            "tick": time(121), "is_manual": true, "is_scheduled": false, "has_begun": true, "failed_attempts": 1, "crashes": 0,
            "retry_at": time(122),
        }],
        "request_failure": {"tick": time(121), "attempts": 1, "at": time(121), "error": "slow"},
        "attempts": [{
            "tick": time(121), "is_manual": true, "node": "a", "started": time(121), "duration": {"secs": 0, "nanos": 0},
            "outcome": "timed_out", "error": "slow",
        }],
        "is_stopping": false, "failed_ticks": [time(121)], "covered_tick": null,
    });
    let mut second = first;
    second.as_object_mut().unwrap().extend(added.as_object().unwrap().clone());
    let mut read: Ticks = serde_json::from_value(second.clone()).unwrap();
    assert_eq!((&read.requests, &read.attempts), (&ticks.requests, &ticks.attempts));

    // The retry of the manual run fails too, and is its last.
    let schedule = every(60).retries(1);
    read.take_over(&schedule, at(121)).unwrap();
    read.fail(&schedule, Due { tick: at(121), is_manual: true }, at(123), "slow".into(), 1).unwrap();
    read.take_given_up();
    let added = serde_json::json!({
        "failed_attempts": 1, "retry_at": time(122), "failing_since": time(121), "failures_in_a_row": 2, "requests": [],
        "request_failure": {"tick": time(121), "attempts": 2, "at": time(123), "error": "slow"},
        "owed": {"listed": [{"tick": time(121), "is_manual": true, "given_up_at": time(123), "error": "slow"}], "unlisted": null},
    });
    let mut third = second;
    third.as_object_mut().unwrap().extend(added.as_object().unwrap().clone());
    assert_eq!(serde_json::to_value(&read).unwrap(), third);
    assert_eq!(serde_json::from_value::<Ticks>(third).unwrap(), read);
}

/// Fails all that is due at a second.
fn fail_due(ticks: &mut Ticks, schedule: &Schedule, now: u64) {
    while begin(ticks, schedule, now).is_some() {
        end(ticks, schedule, now, failure());
    }
}

fn owed(ticks: &Ticks) -> Vec<u64> {
    ticks.owed.listed().iter().map(|owed| second(owed.tick)).collect()
}

const DISMISS_ALL: Amendment = Amendment::Dismiss((Unbounded, Unbounded));

#[test]
fn a_later_tick_settles_the_earlier_ticks_unless_the_job_catches_up_and_never_a_manual_run() {
    for (catches_up, after_failures, after_success) in
        [(true, vec![100, 150, 200], vec![100, 150, 200]), (false, vec![150, 200], vec![150])]
    {
        let schedule = every(100).retries(0).catch_up(catches_up);
        let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
        fail_due(&mut ticks, &schedule, 100);
        ticks.request_run(at(150)).unwrap();
        fail_due(&mut ticks, &schedule, 150);
        fail_due(&mut ticks, &schedule, 200);
        // Neither a repeat that fails nor a new manual run that succeeds changes the list.
        ticks.request_repeat(&schedule, at(200)).unwrap();
        fail_due(&mut ticks, &schedule, 210);
        ticks.request_run(at(220)).unwrap();
        run_due(&mut ticks, &schedule, 220);
        assert_eq!(owed(&ticks), after_failures);

        run_due(&mut ticks, &schedule, 300);
        assert_eq!(owed(&ticks), after_success);
        ticks.request_repeat(&schedule, at(150)).unwrap();
        assert_eq!(run_due(&mut ticks, &schedule, 310), [150]);
        assert!(!owed(&ticks).contains(&150));
    }
}

#[test]
fn a_tick_that_fails_until_the_next_is_due_is_given_up() {
    let schedule = every(10);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    for now in 10..=31 {
        fail_due(&mut ticks, &schedule, now);
    }
    assert_eq!((ticks.take_given_up().len(), owed(&ticks)), (2, vec![20]));
    assert_eq!((ticks.failing_since, ticks.failures_in_a_row), (Some(at(10)), 8));
}

#[test]
fn the_ticks_beyond_the_list_are_counted_and_the_progress_still_fits_into_a_copy() {
    let schedule = every(10).retries(0).catch_up(true);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    while begin(&mut ticks, &schedule, 2_500).is_some() {
        end(&mut ticks, &schedule, 2_500, Ending::Failure(AttemptOutcome::Failed, "x".repeat(2_048).into()));
    }
    let unlisted = ticks.owed.unlisted().unwrap();
    assert_eq!((unlisted.count, unlisted.first, unlisted.last), (150, at(10), at(1_500)));
    assert_eq!((ticks.owed.count(), owed(&ticks)[0]), (250, 1_510));
    assert!(state_codec::write(&ticks, None, COPY_BYTES_MAX / 2).is_ok());

    assert!(ticks.request_repeat(&schedule, at(15)).is_err() && ticks.request_repeat(&schedule, at(0)).is_err());
    ticks.request_repeat(&schedule, at(10)).unwrap();
    fail_due(&mut ticks, &schedule, 2_500);
    assert_eq!(ticks.owed.count(), 250);
    ticks.request_repeat(&schedule, at(10)).unwrap();
    ticks.request_repeat(&schedule, at(1_510)).unwrap();
    assert_eq!(run_due(&mut ticks, &schedule, 2_500), [10, 1_510]);
    assert_eq!(ticks.amend(Amendment::Dismiss((Included(at(20)), Included(at(1_520)))), at(2_500)), 1);
    assert_eq!(ticks.amend(DISMISS_ALL, at(2_500)), 248);
}

#[test]
fn a_job_stops_failing_when_all_that_has_failed_is_dismissed() {
    let schedule = every(100).retries(1).catch_up(true);
    let mut ticks = Ticks::new(&schedule, at(0)).unwrap();
    for now in [100, 101, 200] {
        fail_due(&mut ticks, &schedule, now);
    }
    assert_eq!((ticks.amend(DISMISS_ALL, at(200)), ticks.is_failing()), (1, true));
    fail_due(&mut ticks, &schedule, 201);
    assert_eq!((ticks.amend(DISMISS_ALL, at(202)), ticks.is_failing()), (1, false));
    assert_eq!(ticks.amend(DISMISS_ALL, at(202)), 0);

    // A state of 0.2.0 has the failure, and owes nothing.
    for now in [300, 301] {
        fail_due(&mut ticks, &schedule, now);
    }
    ticks.owed = Owed::default();
    assert_eq!((ticks.amend(DISMISS_ALL, at(302)), ticks.is_failing()), (1, false));
}

#[test]
fn a_schedule_may_end_but_not_stand_still() {
    let once = Schedule::from_fn(|after| (after < at(10)).then_some(at(10)));
    let mut ticks = Ticks::new(&once, at(0)).unwrap();
    assert_eq!(run_due(&mut ticks, &once, 100), [10]);
    assert_eq!(ticks.step(&once, at(200)), Ok(Step::WaitUntil(None)));
    assert!(Ticks::new(&Schedule::from_fn(Some), at(0)).is_err());
    assert_eq!(Ticks::new(&Schedule::every(Duration::MAX), at(5)).unwrap().next_tick, None);
}
