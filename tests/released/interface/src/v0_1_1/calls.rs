//! Calls to children, from a node that does not run them.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;

use bytes::Bytes;
use futures_core::Stream;
use haulout::{CallError, ChildId, InDoubt, Node, SpecError, Supervisor, Undelivered};

use super::fixture::{Deposit, Forward, SCOPE, account, bank, config, soon};
use crate::service::LONG;

const CALL_BYTES_MAX: usize = 1_000;

/// A node with three accounts, and a second one that has registered no kind.
async fn host_and_caller(name: &str) -> (Supervisor, Supervisor) {
    let host = bank(&format!("{name}-host")).await;
    let builder = Node::builder(config(&format!("{name}-caller"), Some(host.node())));
    let caller = builder.call_bytes_max(CALL_BYTES_MAX).start().await.unwrap().scope(SCOPE).join().await.unwrap();
    for (id, balance) in [("eu/a", 10), ("eu/b", 20), ("us/c", 30)] {
        caller.start_child(account(id, balance)).running(LONG).await.unwrap();
    }
    (host, caller)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_answers_typed_and_raw_requests_in_order() {
    let (_host, caller) = host_and_caller("answers").await;
    let child = caller.child("eu/a");
    assert_eq!(child.id(), Some(&ChildId::new("eu/a").unwrap()));
    assert_eq!(child.call(Deposit(1)).within(LONG).await, Ok(11));
    assert_eq!(child.send(Deposit(2)).within(LONG).await, Ok(()));
    assert_eq!(tokio::spawn(child.clone().call(Deposit(3)).into_future()).await.unwrap(), Ok(16));
    assert_eq!(child.call(Forward { to: "eu/b".into(), amount: 4 }).within(LONG).await, Ok(24));
    assert_eq!(child.call_raw("echo", "hello", LONG).await, Ok(Bytes::from("hello")));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_says_whether_the_request_may_have_been_applied() {
    let (_host, caller) = host_and_caller("errors").await;
    let child = caller.child("eu/a");
    for (name, expected) in [
        ("audit", CallError::Undelivered(Undelivered::Refused("no audits".into()))),
        ("unknown", CallError::Undelivered(Undelivered::UnknownRequest)),
        ("", CallError::Undelivered(Undelivered::Name { bytes: 0 })),
        ("forget", CallError::InDoubt(InDoubt::Dropped)),
    ] {
        assert_eq!(child.call_raw(name, "", LONG).await, Err(expected), "{name}");
    }
    let large = child.call_raw("echo", vec![0; 2_000], LONG).await;
    assert_eq!(large, Err(Undelivered::TooLarge { bytes: 2_000, max: CALL_BYTES_MAX }.into()));
    let unreadable = child.call_raw("deposit", "", LONG).await;
    assert!(matches!(unreadable, Err(CallError::Undelivered(Undelivered::Unreadable(_)))), "{unreadable:?}");
    let refused = child.call(Forward { to: "nobody".into(), amount: 1 }).within(LONG).await;
    assert!(matches!(refused, Err(CallError::Undelivered(Undelivered::Refused(_)))), "{refused:?}");
    assert_eq!(caller.child("nobody").call(Deposit(1)).within(LONG).await, Err(Undelivered::NotFound.into()));
    assert_eq!(caller.child("").id(), None);
    assert_eq!(caller.child("").send(Deposit(1)).await, Err(SpecError::IdLength { len: 0 }.into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_goes_to_the_selected_children() {
    let (_host, caller) = host_and_caller("each").await;
    let each = caller.call_each(Deposit(1)).of_kind("account").with_prefix("eu/").at_once(1).within(LONG);
    let mut replies = soon(each).await.unwrap();
    assert_eq!(replies.left(), 2);
    let first = replies.next().await.unwrap();
    let second = poll_fn(|cx| Pin::new(&mut replies).poll_next(cx)).await.unwrap();
    assert_eq!(replies.next().await, None);
    let balances = BTreeMap::from([first, second].map(|(id, balance)| (id.to_string(), balance)));
    assert_eq!(balances, BTreeMap::from([("eu/a".into(), Ok(11)), ("eu/b".into(), Ok(21))]));
}
