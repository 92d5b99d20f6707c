//! Every new error and variant can be constructed with all its fields, and has a message of its own.

use std::sync::Arc;

use haulout::{
    AdminError, ApplyError, CallError, ChildId, ClientError, DeleteStateError, DurabilityError, InDoubt,
    JoinScopeError, LeaveError, LoadError, SaveError, SendItemError, SpecError, StartError, StateError, StopReason,
    StoreError, StreamError, TerminateError, Unavailable, Undelivered, UpdateError,
};

use crate::v0_1_1::errors::assert_distinct;

fn why() -> Arc<str> {
    "why".into()
}

#[test]
fn errors_of_the_store() {
    assert_distinct(&[
        StoreError::Config(why()),
        StoreError::Unreachable(why()),
        StoreError::Timeout,
        StoreError::Tls(why()),
        StoreError::Authentication(why()),
        StoreError::NoDatabase(why()),
        StoreError::Permission(why()),
        StoreError::DiskFull(why()),
        StoreError::ReadOnly(why()),
        StoreError::NewerSchema { found: 2_u32, supported: 1_u32 },
        StoreError::Replaced,
        StoreError::OtherStore,
        StoreError::Corrupt(why()),
        StoreError::Database(why()),
    ]);
    assert_distinct(&[DeleteStateError::Locked, DeleteStateError::Store(StoreError::Timeout)]);
    assert_distinct(&[JoinScopeError::Store(StoreError::Timeout), JoinScopeError::UnknownKind(why())]);
    assert_distinct(&[SpecError::ExclusiveInitFirst, SpecError::ExclusiveWithoutStore]);
    assert_distinct(&[Unavailable::OtherIpVersion, Unavailable::Store]);
}

#[test]
fn errors_of_states() {
    assert_distinct(&[
        LoadError::NoStore,
        LoadError::InInit,
        LoadError::Superseded,
        LoadError::Deserialize { type_name: "T", reason: String::from("why") },
        LoadError::Store(StoreError::Timeout),
    ]);
    let unwritable = StateError::Serialize { type_name: "T", reason: "why".into() };
    assert_distinct(&[
        SaveError::NoStore,
        SaveError::NotLoaded,
        SaveError::State(unwritable.clone()),
        SaveError::TooLarge { len: 2_usize, max: 1_usize },
        SaveError::Superseded { may_be_saved: true },
        SaveError::Store { error: StoreError::Timeout, may_be_saved: false },
    ]);
    assert_eq!(SaveError::from(unwritable.clone()), SaveError::State(unwritable));
    assert_distinct(&[LeaveError::StatesLost { children: vec![ChildId::new("a").unwrap()] }]);
}

/// `DurabilityError` is exhaustive, so it can't gain a variant.
#[test]
fn a_command_is_either_not_applied_or_not_durable() {
    let errors = [DurabilityError::NotApplied(StoreError::Timeout), DurabilityError::NotDurable(StoreError::Timeout)];
    assert_distinct(&errors);
    for error in errors {
        let (DurabilityError::NotApplied(cause) | DurabilityError::NotDurable(cause)) = error.clone();
        assert!(matches!(cause.clone().into(), LoadError::Store(_)));
        assert!(matches!(cause.clone().into(), DeleteStateError::Store(_)));
        assert!(matches!(cause.into(), JoinScopeError::Store(_)));
        assert!(matches!(error.clone().into(), StartError::Store(inner) if inner == error));
        assert!(matches!(error.clone().into(), UpdateError::Store(inner) if inner == error));
        assert!(matches!(error.clone().into(), TerminateError::Store(inner) if inner == error));
        assert!(matches!(error.clone().into(), ApplyError::Store(inner) if inner == error));
    }
    assert_distinct(&[ClientError::NotDurable(why())]);
}

#[test]
fn errors_of_calls_and_streams() {
    let not_started = Undelivered::NotStarted { reason: why(), is_temporary: true };
    assert_distinct(&[not_started.clone(), Undelivered::Unsupported(why())]);
    let (undelivered, in_doubt) = (CallError::from(not_started), CallError::from(InDoubt::Lost));
    assert!(undelivered.is_safe_to_retry() && undelivered.is_temporary() && !in_doubt.is_safe_to_retry());
    assert_distinct(&[SendItemError::Full, SendItemError::Closed, SendItemError::Unwritable(why())]);

    use StreamError::*;
    let temporary = [Moved, Stopped(why()), Crashed, Lost, Dropped];
    let permanent = [Terminated, Failed(why()), Unsent(why()), Unreadable(why())];
    assert!(temporary.iter().all(StreamError::is_temporary) && !permanent.iter().any(StreamError::is_temporary));
    assert_distinct(&[&temporary[..], &permanent].concat());
    assert!(matches!(StopReason::Restart.into(), Stopped(_)));
}

#[test]
fn errors_of_operators() {
    let empty_id = SpecError::IdLength { len: 0 };
    assert_distinct(&[
        AdminError::NotFound,
        AdminError::UnknownNode { name: "a".into(), members: "b".into() },
        AdminError::TooOld { node: "a".into() },
        AdminError::Unanswered { node: "a".into() },
        AdminError::Refused(why()),
        AdminError::NoNode(why()),
        AdminError::Unavailable(Unavailable::Busy),
        AdminError::Spec(empty_id.clone()),
    ]);
    assert_eq!(AdminError::from(Unavailable::Busy), AdminError::Unavailable(Unavailable::Busy));
    assert_eq!(AdminError::from(empty_id.clone()), AdminError::Spec(empty_id));
}
