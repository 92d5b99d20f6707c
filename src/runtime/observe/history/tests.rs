use super::*;
use crate::proto::testing::at;
use crate::status::Outcome;
use crate::status::reasons::StopReason;

fn scope() -> ScopeId {
    ScopeId::of("jobs")
}

fn histories(instance: u64) -> Histories {
    let mut histories = Histories::new("a".into(), InstanceId::new(instance), SystemTime::UNIX_EPOCH);
    histories.add_scope("jobs".into());
    histories
}

fn id(number: u64) -> ChildId {
    ChildId::new(format!("job-{number}")).unwrap()
}

fn stop(histories: &mut Histories, millis: u64, child: u64) {
    histories.end_bursts(Some(at(millis)));
    histories.record(at(millis), at(millis), scope(), Note::of_stop(&id(child), &StopReason::Terminated).unwrap());
}

fn timeline(histories: &Histories) -> Vec<String> {
    histories.timeline(scope(), 0).0.iter().map(ToString::to_string).collect()
}

#[test]
fn a_burst_becomes_five_entries_and_a_summary_and_each_child_keeps_its_story() {
    let mut histories = histories(1);
    for child in 0..100 {
        stop(&mut histories, child, child);
    }
    assert_eq!((timeline(&histories).len(), histories.poll_timeout()), (5, Some(at(1_099))));
    histories.end_bursts(Some(at(1_099)));
    assert_eq!(
        timeline(&histories)[4..],
        ["job-4 was told to stop: terminated", "95 more children were told to stop: terminated"]
    );
    assert_eq!((histories.story(scope(), &id(77)).len(), histories.poll_timeout()), (1, None));
}

#[test]
fn repeats_of_one_child_keep_its_name() {
    let mut histories = histories(1);
    for millis in 0..8 {
        stop(&mut histories, millis, 7);
    }
    histories.end_bursts(None);
    let summary = histories.timeline(scope(), 0).0.pop().unwrap();
    assert_eq!((summary.child, summary.count), (Some(id(7)), 3));
}

#[test]
fn routine_entries_displace_no_others_and_are_bounded() {
    let mut histories = histories(1);
    stop(&mut histories, 0, 0);
    for child in 1..50_000 {
        histories.end_bursts(Some(at(child * 14)));
        histories.observe(at(child * 14), scope(), &Event::ChildCompleted { id: id(child), outcome: Outcome::Success });
    }
    assert_eq!((timeline(&histories).len(), histories.story(scope(), &id(0)).len()), (1 + TIMELINE_MAX[1], 1));
    assert_eq!(histories.story(scope(), &id(1)), []);
}

#[test]
fn a_follower_gets_what_a_node_has_inherited() {
    let mut leaving = histories(1);
    let mut staying = histories(2);
    stop(&mut leaving, 0, 1);
    stop(&mut staying, 5, 2);
    let (_, position) = staying.timeline(scope(), 0);
    staying.inherit(scope(), leaving.pass_on(scope(), Box::new(drop)));
    assert_eq!(staying.timeline(scope(), position).0, leaving.timeline(scope(), 0).0);
    assert_eq!(staying.story(scope(), &id(1)), leaving.story(scope(), &id(1)));
}
