//! Every new error and variant can be constructed with all its fields, and has a message of its own.

use std::collections::BTreeSet;
use std::error::Error;

use haulout::{
    ApplyError, CallError, ChildId, ClientError, ConnectError, HostPort, InDoubt, NotRunning, SpecError,
    StartNodeError, StateError, Unavailable, Undelivered, Unplaced, WatchError,
};

use super::fixture::account;

#[track_caller]
pub(crate) fn assert_distinct<E: Error + Send + Sync + 'static>(errors: &[E]) {
    let messages: BTreeSet<String> = errors.iter().map(E::to_string).filter(|message| !message.is_empty()).collect();
    assert_eq!(messages.len(), errors.len(), "{messages:?}");
}

fn empty_id() -> SpecError {
    SpecError::IdLength { len: 0 }
}

#[test]
fn errors_of_calls() {
    assert_distinct(&[
        Undelivered::NotFound,
        Undelivered::NotRunning(NotRunning::Unplaced(Unplaced::NotReady)),
        Undelivered::NotReached,
        Undelivered::NoInbox,
        Undelivered::InboxFull,
        Undelivered::NotTaken,
        Undelivered::UnknownRequest,
        Undelivered::Unreadable("why".into()),
        Undelivered::Refused("why".into()),
        Undelivered::Unwritable("why".into()),
        Undelivered::TooLarge { bytes: 2, max: 1 },
        Undelivered::Name { bytes: 0 },
        Undelivered::NodeTooOld { node: "a".into() },
        Undelivered::Unavailable(Unavailable::Refused),
        Undelivered::NoNode("why".into()),
        Undelivered::Spec(empty_id()),
    ]);
    assert_distinct(&[
        InDoubt::TimeUp,
        InDoubt::Dropped,
        InDoubt::Crashed,
        InDoubt::Lost,
        InDoubt::Superseded,
        InDoubt::Unreadable("why".into()),
        InDoubt::Unsent("why".into()),
    ]);
}

/// `CallError` is exhaustive, so it can't gain a variant.
#[test]
fn a_call_is_either_undelivered_or_in_doubt() {
    let errors: [CallError; 4] =
        [Undelivered::NotFound.into(), Unavailable::Unheard.into(), empty_id().into(), InDoubt::Lost.into()];
    assert_distinct(&errors);
    let can_retry = errors.map(|error| match error {
        CallError::Undelivered(_) => true,
        CallError::InDoubt(_) => false,
    });
    assert_eq!(can_retry, [true, true, true, false]);
}

#[test]
fn errors_of_clients_and_watches() {
    assert_distinct(&[ConnectError::Setup(StartNodeError::NoRuntime), ConnectError::NoNode("why".into())]);
    assert_distinct(&[
        ClientError::AlreadyStarted { existing: Box::new(account("a", 0).spec().clone()) },
        ClientError::NotFound,
        ClientError::Refused("why".into()),
        ClientError::NoNode("why".into()),
        ClientError::Unanswered,
        ClientError::Spec(empty_id()),
    ]);
    assert_distinct(&[
        WatchError::Spec(empty_id()),
        WatchError::Unavailable(Unavailable::Unheard),
        WatchError::Client(ClientError::Unanswered),
    ]);
}

#[test]
fn errors_of_specs_sets_and_states() {
    let id = || ChildId::new("eu/a").unwrap();
    assert_distinct(&[
        SpecError::GroupLength { len: 0 },
        SpecError::GroupFull { group: "g".into() },
        SpecError::GroupDiffers { group: "g".into(), kind: account("a", 0).spec().kind.clone() },
        SpecError::LeaveStage { text: "x".into() },
        SpecError::NodeWait { text: "x".into() },
        SpecError::NodeWaitInGroup { group: "g".into() },
        SpecError::Deserialize("why".into()),
        SpecError::NotReadBack { type_name: "T", reason: "why".into() },
    ]);
    assert_distinct(&[
        ApplyError::Outdated { revision: 2 },
        ApplyError::SameRevision { revision: 2 },
        ApplyError::SetName { name: "".into() },
        ApplyError::OutsideOfSet { id: id(), set: "us".into() },
        ApplyError::DuplicateChild { id: id() },
        ApplyError::Group { id: id(), reason: empty_id() },
        ApplyError::TooManyChildren { max: 1 },
        ApplyError::Unavailable(Unavailable::Busy),
    ]);
    assert_distinct(&[
        StateError::Serialize { type_name: "T", reason: "why".into() },
        StateError::TooLarge { type_name: "T", len: 2, max: 1 },
        StateError::Deserialize { type_name: "T", reason: "why".into() },
    ]);
}

#[test]
fn errors_of_nodes_and_addresses() {
    assert_distinct(&[StartNodeError::KeyText { place: "keys:1".into(), reason: "why".into() }]);
    assert_distinct(&[Unavailable::Refused, Unavailable::Unheard]);
    assert_distinct(&["db", ":1"].map(|text| text.parse::<HostPort>().unwrap_err()));
}

#[test]
fn errors_convert_with_a_question_mark() {
    assert_eq!(Undelivered::from(empty_id()), Undelivered::Spec(empty_id()));
    assert_eq!(Undelivered::from(Unavailable::Busy), Undelivered::Unavailable(Unavailable::Busy));
    assert_eq!(ApplyError::from(Unavailable::Busy), ApplyError::Unavailable(Unavailable::Busy));
    assert_eq!(ClientError::from(empty_id()), ClientError::Spec(empty_id()));
    assert_eq!(WatchError::from(empty_id()), WatchError::Spec(empty_id()));
    assert_eq!(WatchError::from(Unavailable::Busy), WatchError::Unavailable(Unavailable::Busy));
    assert_eq!(WatchError::from(ClientError::NotFound), WatchError::Client(ClientError::NotFound));
    assert!(matches!(StartNodeError::NoRuntime.into(), ConnectError::Setup(StartNodeError::NoRuntime)));
}
