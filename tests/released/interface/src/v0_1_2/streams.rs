//! Streaming replies, metadata and detached sends.

use std::future::poll_fn;
use std::pin::Pin;

use futures_core::{FusedStream, Stream};
use haulout::{ChildRef, Inbox, ReplyTo, SendItemError, StreamError, StreamSender, Subscription, Supervisor};

use super::fixture::{Add, memory, puppet, start_puppet, with_puppets};
use crate::service::LONG;
use crate::v0_1_1::fixture::soon;

/// Returns a child whose inbox the test reads.
async fn child(name: &str) -> (Supervisor, ChildRef, Inbox) {
    let (supervisor, mut contexts) = with_puppets(name, &memory().await).await;
    let inbox = start_puppet(&supervisor, &mut contexts, puppet("a")).await.inbox();
    (supervisor.clone(), supervisor.child("a"), inbox)
}

/// Takes a request, which must have the metadata that all of these tests send.
async fn take(inbox: &mut Inbox) -> ReplyTo<Add> {
    let mut received = soon(inbox.next()).await.unwrap();
    assert_eq!(received.metadata().collect::<Vec<(&str, &str)>>(), [("trace", "1")]);
    received.read::<Add>().unwrap().1
}

async fn open(child: &ChildRef, inbox: &mut Inbox) -> (StreamSender<Add>, Subscription<Add>) {
    let subscribing = tokio::spawn(child.subscribe(Add(0)).metadata("trace", "1").within(LONG).into_future());
    (take(inbox).await.stream(), subscribing.await.unwrap().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_has_its_items_and_then_ends() {
    let (_supervisor, child, mut inbox) = child("stream").await;
    let (mut sender, mut items) = open(&child, &mut inbox).await;
    let borrowed = &2;
    assert_eq!([sender.send(1).await, sender.send(borrowed).await, sender.try_send(3)], [Ok(()), Ok(()), Ok(())]);
    sender.finish();
    assert_eq!(soon(poll_fn(|cx| Pin::new(&mut items).poll_next(cx))).await, Some(Ok(1)));
    for expected in [Some(Ok(2)), Some(Ok(3)), None] {
        assert_eq!(soon(items.next()).await, expected);
    }
    assert!(items.is_terminated());

    let (sender, mut items) = open(&child, &mut inbox).await;
    sender.fail(7);
    assert_eq!(soon(items.next()).await, Some(Err(StreamError::Failed("7".into()))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_learns_that_its_caller_is_slow_or_gone() {
    let (_supervisor, child, mut inbox) = child("gone").await;
    let (mut sender, items) = open(&child, &mut inbox).await;
    assert_eq!((0..1_000_000).find_map(|item| sender.try_send(item).err()), Some(SendItemError::Full));
    drop(items);
    soon(sender.closed()).await;
    assert_eq!((sender.is_closed(), sender.try_send(0)), (true, Err(SendItemError::Closed)));

    let call = tokio::spawn(child.call(Add(0)).metadata("trace", "1").within(LONG).into_future());
    let mut reply = take(&mut inbox).await;
    assert!(!reply.is_closed());
    call.abort();
    soon(reply.closed()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_detached_send_arrives() {
    let (_supervisor, child, mut inbox) = child("detached").await;
    assert_eq!(child.send(Add(0)).metadata("trace", "1").within(LONG).detach(), Ok(()));
    take(&mut inbox).await.send(0);
}
