//! The new events, statuses and reasons with all their fields, and the serialized form of listings.

use std::collections::BTreeSet;
use std::fmt::{Debug, Display};
use std::net::SocketAddr;
use std::time::Duration;

use haulout::{
    Blocked, ChildId, ChildInfo, ChildState, ChildStatus, Event, NotRunning, Outcome, Standing, StartReason,
    StopReason, Unplaced,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fixture::{bank, soon};

#[track_caller]
fn assert_distinct(values: &[impl Display]) {
    let texts: BTreeSet<String> = values.iter().map(ToString::to_string).collect();
    assert_eq!(texts.len(), values.len(), "{texts:?}");
}

#[track_caller]
fn assert_round_trip<T: Debug + PartialEq + Serialize + DeserializeOwned>(values: &[T]) {
    assert_eq!(serde_json::from_str::<Vec<T>>(&serde_json::to_string(values).unwrap()).unwrap(), values);
}

#[test]
fn reasons_for_not_running_can_be_shown_and_serialized() {
    let seed = SocketAddr::from(([127, 0, 0, 1], 7946));
    let refused = Standing::Refused { by: seed, reason: "why".into() };
    let standings = [Standing::Looking, refused, Standing::Unheard { seed }, Standing::Alone, Standing::Member];
    assert_eq!(standings.each_ref().map(Standing::is_let_in), [false, false, false, true, true]);
    assert_round_trip(&standings);
    let statuses = [
        NotRunning::NotSettled(Standing::Looking),
        NotRunning::Unplaced(Unplaced::NotReady),
        NotRunning::Pending { node: "a".into() },
        NotRunning::Starting { node: "a".into(), last_error: None },
        NotRunning::Stopping { node: "a".into() },
        NotRunning::Backoff { node: "a".into(), restarts: 3, last_error: Some("why".into()) },
        NotRunning::WaitingForNode { node: "a".into(), left: Duration::from_secs(5) },
    ];
    assert_distinct(&statuses);
    assert_round_trip(&statuses.map(ChildStatus::NotRunning));
    assert_round_trip(&[ChildState::WaitingForNode("a".into()), ChildState::Unplaced(Unplaced::NotReady)]);
}

#[test]
fn reasons_for_starts_and_stops_can_be_shown() {
    assert_distinct(&[
        StartReason::FirstKnown,
        StartReason::Restarted { after: Outcome::Success },
        StartReason::Moved { from: "a".into() },
        StartReason::Updated,
        StartReason::TakenOver { from: "a".into(), crashed: true },
        StartReason::Unknown,
    ]);
    assert_distinct(&[
        StopReason::Terminated,
        StopReason::Updated,
        StopReason::Moved { to: "a".into() },
        StopReason::Leaving { to: Some("a".into()) },
        StopReason::Superseded { by: Some("a".into()) },
        StopReason::StartTimeout,
    ]);
}

#[test]
fn listings_that_were_saved_as_json_are_read() {
    let saved = include_str!("../../files/0.1.1/listing.json");
    let (child, statuses): (ChildInfo, [ChildStatus; 3]) = serde_json::from_str(saved).unwrap();
    assert_eq!((child.id.as_bytes(), child.state, child.stays), (&b"a"[..], ChildState::Running, false));
    assert!(matches!(&statuses[0], ChildStatus::Running(location) if location.epoch == child.epoch));
    let completed = ChildStatus::Completed { epoch: child.epoch, outcome: Outcome::Error("why".into()) };
    assert_eq!(statuses[1..], [completed, ChildStatus::Gone]);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_can_be_constructed_for_tests_of_a_service() {
    let supervisor = bank("events").await;
    let member = soon(supervisor.members().wait_for(|all| !all.is_empty())).await.unwrap()[0].clone();
    let id = ChildId::new("a").unwrap();
    let unreached = [Blocked::DatagramsTo, Blocked::DatagramsFrom, Blocked::StreamsTo]
        .map(|blocked| Event::MemberUnreached { member: member.clone(), blocked });
    let others = [
        Event::MembersMissing { missing: 1 },
        Event::PermanentReturned { id: id.clone() },
        Event::Standing(Standing::Member),
        Event::LeaveUnderWay { left: 1, of: 2, waits_for: Some(id) },
    ];
    assert_distinct(&unreached.iter().chain(&others).map(|event| format!("{event:?}")).collect::<Vec<_>>());
}
