use std::time::Duration;

use super::{Change, Membership};
use crate::config::Config;
use crate::proto::testing::member as identity;
use crate::proto::{Rules, Stats, Time};

fn member(number: u64) -> Membership {
    Membership::new(identity(number), &Config::default(), Rules::default(), [number as u8; 32], Time::ZERO)
}

/// Runs two members for a time, and delivers their packets unless they are cut off.
fn run(members: &mut [Membership; 2], from: Time, duration: Duration, are_cut_off: bool) -> Time {
    let mut now = from;
    let mut packet = Vec::new();
    let mut stats = Stats::default();
    while now < from + duration {
        now = now + Duration::from_millis(10);
        for at in [0, 1] {
            members[at].handle_timeout(now, &mut stats);
            while members[at].poll_packet(&mut packet).is_some() {
                if !are_cut_off {
                    members[1 - at].note_datagram(now);
                    members[1 - at].handle_packet(now, &packet, None, &mut stats);
                }
            }
        }
    }
    now
}

fn changes(member: &mut Membership) -> Vec<Change> {
    std::iter::from_fn(|| member.poll_change()).collect()
}

/// Goal: SWIM's findings are reported as changes. Method: the first of two members welcomes the second, and later they are partitioned.
#[test]
fn members_that_come_and_go_are_reported_as_changes() {
    let mut members = [member(1), member(2)];
    members[1].handle_welcome(Time::ZERO, identity(1), &[], &mut Stats::default());
    let now = run(&mut members, Time::ZERO, Duration::from_secs(3), false);
    assert_eq!(changes(&mut members[0]), [Change::Up(identity(2))]);
    assert_eq!(changes(&mut members[1]), [Change::Up(identity(1))]);
    run(&mut members, now, Duration::from_secs(30), true);
    assert_eq!(changes(&mut members[0]), [Change::Down(identity(2))]);
    assert!(members[0].active().is_empty());
}

/// Goal: a past overload does not keep a node from its seeds for minutes. Method: a round of discovery at the greatest stretch.
#[test]
fn an_overload_does_not_postpone_the_next_search_for_seeds() {
    let mut members = [member(1), member(2)];
    members[1].handle_welcome(Time::ZERO, identity(1), &[], &mut Stats::default());
    let now = run(&mut members, Time::ZERO, Duration::from_secs(30), false);
    let [overloaded, _] = &mut members;
    overloaded.health.note_lateness(now, Time::ZERO);
    assert_eq!(overloaded.stretch(), 32);

    overloaded.seek(now, &mut Stats::default());
    let pause = overloaded.next_seek.expect("a next round").since(now);
    assert!(pause < Duration::from_secs(20), "{pause:?}");
}
