//! The new fields with their types, and the new variants with all their fields.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use haulout::admin::{
    Candidate, ChildDescription, ChildSummary, Condition, Counts, DrainProgress, Explanation, FoundChildren,
    HistoryEntry, HistoryEvent, MemberStatus, NodeReport, PlannedMove, Problem, Report, ScopeStatus, StuckChild,
    Verdict,
};
use haulout::{
    ChildId, ChildInfo, ChildSpec, Event, Kind, MemberInfo, NotRunning, Standing, StateStatus, StopReason, StoreError,
    StoreStatus,
};

use super::fixture::cart;

/// Fails to compile unless each struct has these public fields.
macro_rules! fields {
    ($($type:ident { $($field:ident: $field_type:ty),* })*) => {
        $(const _: fn($type) = |value| { $(let _: $field_type = value.$field;)* };)*
    };
}

type Text = Arc<str>;

fields! {
    Candidate { node: Text, verdict: Verdict }
    ChildDescription {
        explanation: Option<Explanation>, spec: Option<ChildSpec>, inbox_len: Option<usize>, saved_bytes: Option<usize>,
        history: Vec<HistoryEntry>, missing: Vec<Text>
    }
    ChildSummary { info: ChildInfo, condition: Condition, other_node: Option<Text> }
    DrainProgress { is_drained: bool, moving: usize, stuck: Vec<StuckChild>, stuck_count: usize }
    Explanation {
        child: ChildSummary, summary: String, not_running: Option<NotRunning>, since: Option<SystemTime>,
        candidates: Vec<Candidate>
    }
    FoundChildren { children: Vec<ChildSummary>, matched: usize }
    HistoryEntry {
        at: SystemTime, node: Text, event: HistoryEvent, child: Option<ChildId>, kind: Option<Kind>, count: u64,
        member: Option<Text>, detail: Option<Text>
    }
    MemberStatus { info: MemberInfo, children: BTreeMap<Condition, usize>, report: Report }
    NodeReport {
        haulout: Text, uptime: Duration, requests_taken: u64, kinds_declined: u64, store: Option<Text>,
        has_store_problem: bool
    }
    PlannedMove { id: ChildId, kind: Kind, from: Option<Text>, to: Option<Text> }
    Problem { text: String, child: Option<ChildId> }
    ScopeStatus { scope: Text, node: Text, members: Vec<MemberStatus>, children: Counts, examples: Vec<ChildSummary> }
    StuckChild { scope: Text, id: ChildId, reason: Text }
}

#[track_caller]
fn assert_different<T: Debug + PartialEq>(values: &[T]) {
    for (place, value) in values.iter().enumerate() {
        assert!(!values[..place].contains(value), "{value:?}");
    }
}

/// Asserts the names that the JSON of the program and the console has for these variants.
#[track_caller]
fn assert_named<T: serde::Serialize>(values: &[T], names: &str) {
    assert_eq!(serde_json::json!(values), serde_json::json!(names.split_whitespace().collect::<Vec<_>>()));
}

#[test]
fn conditions_have_their_names() {
    use Condition::*;
    let conditions = [Doubled, Unplaced, Failing, Waiting, Moving, Starting, Stopping, Running];
    let names = "doubled unplaced failing waiting moving starting stopping running";
    assert_named(&conditions, names);
    assert_eq!(conditions.map(Condition::as_str).join(" "), names);
    assert!(conditions.iter().all(|condition| Condition::ALL.contains(condition)));
}

#[test]
fn verdicts_have_their_names() {
    use Verdict::*;
    assert_named(
        &[Owner, Eligible, GroupShareTaken, WaitsForPlace, UnknownKind, TooOld, Drained, Leaving, NotSettled],
        "owner eligible group_share_taken waits_for_place unknown_kind too_old drained leaving not_settled",
    );
    assert_named(&[NameConflict, NoLease], "name_conflict no_lease");
    assert_eq!(serde_json::json!(Declined("why".into())), serde_json::json!({"declined": "why"}));
}

#[test]
fn events_of_the_history_have_their_names() {
    use HistoryEvent::*;
    assert_named(
        &[Started, Moved, TakenOver, Restarted, Stopped, Failed, Declined, Completed, RanTwice, Unknown],
        "started moved taken_over restarted stopped failed declined completed ran_twice unknown",
    );
    assert_named(
        &[StartRequested, Terminated, Updated, RestartRequested, Applied, Drained, Undrained],
        "start_requested terminated updated restart_requested applied drained undrained",
    );
    assert_named(
        &[MemberJoined, MemberLeft, MemberCrashed, MemberDown, StoreFailed, StoreRecovered],
        "member_joined member_left member_crashed member_down store_failed store_recovered",
    );
}

#[test]
fn statuses_and_reasons_can_be_constructed() {
    let (node, addr) = (|| Text::from("a"), SocketAddr::from(([127, 0, 0, 1], 1)));
    assert_different(&[Report::TooOld, Report::Silent]);
    assert_different(&[StateStatus::Inherited, StateStatus::NoState, StateStatus::Lost, StateStatus::Unknown]);
    assert_different(&[StopReason::LeaseEnding, StopReason::Idle, StopReason::Restart]);
    assert_different(&[
        NotRunning::WaitingForLock { node: node(), holder: node() },
        NotRunning::NoLease,
        NotRunning::StoreBlocks("why".into()),
        NotRunning::WaitingForRoom { node: node() },
    ]);
    assert_different(&[
        StoreStatus::Starting,
        StoreStatus::Durable,
        StoreStatus::Partial { without: node() },
        StoreStatus::Backfilling,
        StoreStatus::Failing(StoreError::Timeout),
        StoreStatus::ClusterUnreachable { node: node(), addr },
        StoreStatus::OtherStore { node: node() },
    ]);
    let _ = (Event::Store(StoreStatus::Durable), Standing::OtherIpVersion { seed: addr });
}

#[test]
fn a_spec_shows_its_new_options() {
    let plain = cart("a");
    assert!(!plain.spec().is_exclusive() && !plain.spec().keeps_state() && !plain.spec().is_on_demand());
    let spec = plain.node_selector([("zone", "north")]).unwrap().exclusive().unwrap().keep_state().unwrap();
    assert!(spec.spec().is_exclusive() && spec.spec().keeps_state());
    assert_eq!(spec.spec().required_labels().collect::<Vec<_>>(), [("zone", "north")]);
}
