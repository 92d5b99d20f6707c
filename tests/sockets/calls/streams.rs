//! Streaming replies, to the child's own node, to another one and to a client.

use std::assert_matches;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use haulout::{ChildRef, Client, Config, InDoubt, SendItemError, StreamError, StreamSender, Subscription, Undelivered};
use tokio::task::unconstrained;

use crate::support::cluster::SCOPE;
use crate::support::rooms::{Fail, Hold, LASTING, Post, Rooms, spec};
use crate::support::{DEADLINE, config, soon};

/// Returns handles to one room from its own node, from another node and from a client.
async fn handles(rooms: &Rooms) -> [ChildRef; 3] {
    let spec = || spec("room", LASTING);
    [rooms.cluster[0].supervisor.on_demand(spec()), rooms.room("room", LASTING), rooms.client().await.on_demand(spec())]
}

async fn open(rooms: &mut Rooms, room: &ChildRef) -> (StreamSender<Hold>, Subscription<Hold>) {
    let subscribing = tokio::spawn(room.subscribe(Hold {}).within(DEADLINE).into_future());
    let sender = rooms.next_held().await.1.stream();
    (sender, subscribing.await.unwrap().unwrap())
}

/// Returns the items of a stream, and its error.
async fn rest(subscription: &mut Subscription<Hold>) -> (Vec<String>, Option<StreamError>) {
    let mut items = Vec::new();
    let mut error = None;
    while let Some(next) = soon("the stream goes on", subscription.next()).await {
        assert_eq!(error, None);
        next.map_or_else(|end| error = Some(end), |item| items.push(item));
    }
    (items, error)
}

/// Goal: items of any size arrive in order, and a finished stream ends without an error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_arrive_in_order() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let item = |number: usize| {
        format!(
            "{number}{}",
            " ".repeat([0, 0, 40_000, 100, 400_000][number % 50 % 11 % 5] * usize::from(number < 100))
        )
    };
    for room in handles(&rooms).await {
        let (mut sender, mut subscription) = open(&mut rooms, &room).await;
        tokio::spawn(async move {
            for number in 0..10_000 {
                sender.send(item(number)).await.unwrap();
            }
            sender.finish();
        });
        let (items, error) = rest(&mut subscription).await;
        assert!(items.into_iter().eq((0..10_000).map(item)) && error.is_none(), "{error:?}");
    }
}

/// Goal: a subscriber that takes nothing holds up only its own stream, which continues when it does.
#[tokio::test]
async fn a_slow_subscriber_holds_up_nothing_else() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    for room in handles(&rooms).await {
        let (mut slow, mut unread) = open(&mut rooms, &room).await;
        let item = "x".repeat(1_000);
        let sent = (0..1_000).take_while(|_| slow.try_send(&item).is_ok()).count();
        assert!((240..256).contains(&sent), "{sent}");
        room.call(Post { number: 0 }).await.unwrap();
        let (mut other, mut read) = open(&mut rooms, &room).await;
        other.send("other".to_owned()).await.unwrap();
        assert_eq!(soon("the other stream goes on", read.next()).await, Some(Ok("other".into())));
        assert_eq!(slow.try_send(&item), Err(SendItemError::Full));

        let finish = async move {
            slow.send(&item).await.unwrap();
            slow.finish();
        };
        let ((), (items, error)) = tokio::join!(finish, rest(&mut unread));
        assert_eq!((items.len(), error), (sent + 1, None));
    }
}

/// Goal: the child learns that a caller is gone, for streams and for plain replies.
#[tokio::test]
async fn the_child_learns_that_a_caller_is_gone() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    for room in handles(&rooms).await {
        let (mut sender, subscription) = open(&mut rooms, &room).await;
        assert!(!sender.is_closed());
        drop(subscription);
        soon("the stream is closed", sender.closed()).await;
        assert_eq!(sender.send(String::new()).await, Err(SendItemError::Closed));

        let call = tokio::spawn(room.call(Hold {}).within(DEADLINE).into_future());
        let (_, mut reply) = rooms.next_held().await;
        assert!(!reply.is_closed());
        call.abort();
        soon("the reply is closed", reply.closed()).await;
    }
    let room = rooms.room("room", LASTING);
    let (mut sender, mut subscription) = open(&mut rooms, &room).await;
    rooms.cluster.take("n1").node.leave().await.unwrap();
    soon("the stream of a node that has left is closed", sender.closed()).await;
    assert_eq!(rest(&mut subscription).await.1, Some(StreamError::Lost));
}

/// Goal: every end other than `finish` is an error that says what happened, after the items that were sent.
#[tokio::test]
async fn a_stream_never_ends_silently() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    for room in handles(&rooms).await {
        let (mut sender, mut subscription) = open(&mut rooms, &room).await;
        sender.try_send("last".to_owned()).unwrap();
        drop(sender);
        assert_eq!(rest(&mut subscription).await, (vec!["last".into()], Some(StreamError::Dropped)));

        let (sender, mut subscription) = open(&mut rooms, &room).await;
        sender.fail("no");
        assert_eq!(rest(&mut subscription).await.1, Some(StreamError::Failed("no".into())));

        let (_held_by_a_task, mut subscription) = open(&mut rooms, &room).await;
        let mut held_by_the_run = room.subscribe(Fail {}).await.unwrap();
        assert_eq!(rest(&mut subscription).await.1, Some(StreamError::Crashed));
        assert_eq!(held_by_the_run.next().await, Some(Err(StreamError::Crashed)));

        let (sender, mut subscription) = open(&mut rooms, &room).await;
        rooms.caller().supervisor.terminate_child("room").await.unwrap();
        assert_eq!(rest(&mut subscription).await.1, Some(StreamError::Terminated));
        assert!(sender.is_closed());
    }
    let room = rooms.room("room", LASTING);
    let (mut sender, mut subscription) = open(&mut rooms, &room).await;
    assert_matches!(sender.try_send("x".repeat(17 << 20)), Err(SendItemError::Unwritable(_)));
    assert_matches!(rest(&mut subscription).await.1, Some(StreamError::Unsent(_)));
}

/// Goal: an open stream does not delay a leave, and tells its subscribers that the child has moved.
#[tokio::test]
async fn a_stream_ends_when_its_child_moves() {
    let mut rooms = Rooms::of(2, |scope| scope).await;
    let mut streams = Vec::new();
    for room in [rooms.room("room", LASTING), rooms.client().await.on_demand(spec("room", LASTING))] {
        streams.push(open(&mut rooms, &room).await);
    }
    let host = rooms.caller().supervisor.whereis("room").await.unwrap().unwrap().node;
    rooms.cluster.take(&host).node.leave().await.unwrap();
    for (_, subscription) in &mut streams {
        assert_eq!(rest(subscription).await.1, Some(StreamError::Moved));
    }
    rooms.room("room", LASTING).call(Post { number: 0 }).await.unwrap();
}

/// Goal: a subscription may be refused or answered once, and a call may be answered by a stream.
#[tokio::test]
async fn calls_and_streams_mix() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    for room in handles(&rooms).await {
        let mut single = room.subscribe(Post { number: 0 }).await.unwrap();
        assert_eq!((single.next().await, single.next().await), (Some(Ok(LASTING.into())), None));

        let refused = tokio::spawn(room.subscribe(Hold {}).into_future());
        rooms.next_held().await.1.refuse("private");
        assert_eq!(refused.await.unwrap().unwrap_err(), Undelivered::Refused("private".into()).into());

        let call = tokio::spawn(room.call(Hold {}).into_future());
        let mut sender = rooms.next_held().await.1.stream();
        assert_eq!(
            [sender.try_send("first".to_owned()), sender.try_send(String::new())],
            [Ok(()), Err(SendItemError::Closed)]
        );
        assert_eq!(call.await.unwrap().unwrap(), "first");

        let call = tokio::spawn(room.call(Hold {}).into_future());
        rooms.next_held().await.1.stream().finish();
        assert_eq!(call.await.unwrap(), Err(InDoubt::Dropped.into()));
    }
}

/// The size of the broadcast.
const SUBSCRIBERS: usize = 1_000;
const ITEM_BYTES: usize = 50_000;

async fn client_of_the_host(rooms: &Rooms) -> Client {
    Client::connect(Config { seeds: vec![rooms.cluster[0].node.addr().to_string()], ..config() }, SCOPE).await.unwrap()
}

async fn open_many(rooms: &mut Rooms, handles: &[ChildRef]) -> (Vec<StreamSender<Hold>>, Vec<Subscription<Hold>>) {
    let mut streams = Vec::new();
    for room in handles.iter().cycle().take(SUBSCRIBERS) {
        streams.push(open(rooms, room).await);
    }
    streams.into_iter().unzip()
}

/// Goal: the streams to another node and to its clients share 32 MiB for `try_send`, and a stream that is refused for that stays open.
/// Method: the runtime has one thread, so nothing is transmitted during the broadcast.
#[tokio::test]
async fn try_send_shares_32_mib_among_the_subscribers_behind_one_node() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let item = "x".repeat(ITEM_BYTES);
    let [local, behind_one_node @ ..] = handles(&rooms).await;
    let (mut senders, mut subscriptions) = open_many(&mut rooms, &behind_one_node).await;
    let (mut to_own_node, _subscription) = open(&mut rooms, &local).await;

    let results: Vec<_> = senders.iter_mut().map(|sender| sender.try_send(&item)).collect();
    let (sent, refused) = results.split_at(671);
    assert!(sent.iter().all(Result::is_ok) && refused.iter().all(|result| *result == Err(SendItemError::Full)));
    assert_eq!(to_own_node.try_send(&item), Ok(()));

    for sender in &mut senders[sent.len()..] {
        soon("there is room again", sender.send(&item)).await.unwrap();
    }
    for subscription in &mut subscriptions {
        assert_eq!(soon("the item arrives", subscription.next()).await.unwrap().unwrap().len(), ITEM_BYTES);
    }
}

/// Goal: `send` waits once 2 MiB are queued for a node. Method: as above, and each send is polled once.
#[tokio::test]
async fn send_shares_2_mib_among_the_subscribers_behind_one_node() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let item = "x".repeat(ITEM_BYTES);
    let [_, behind_one_node @ ..] = handles(&rooms).await;
    let (mut senders, _subscriptions) = open_many(&mut rooms, &behind_one_node).await;
    let mut cx = Context::from_waker(Waker::noop());
    // Without `unconstrained`, a send would also wait when the task has used up its budget.
    let sends = senders.iter_mut().map(|sender| pin!(unconstrained(sender.send(&item))).poll(&mut cx));
    assert_eq!(sends.filter(|polled| *polled == Poll::Ready(Ok(()))).count(), 42);
}

/// Goal: subscribers on the child's own node, and that node's clients, do not have the limit of 32 MiB. Method: as above.
#[tokio::test]
async fn a_broadcast_within_the_own_node_may_exceed_32_mib() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let item = "x".repeat(ITEM_BYTES);
    let host = &rooms.cluster[0];
    let client = client_of_the_host(&rooms).await;
    for room in [host.supervisor.on_demand(spec("room", LASTING)), client.on_demand(spec("room", LASTING))] {
        let (mut senders, mut subscriptions) = open_many(&mut rooms, &[room]).await;
        assert!(senders.iter_mut().all(|sender| sender.try_send(&item).is_ok()));
        for subscription in &mut subscriptions {
            assert_eq!(soon("the item arrives", subscription.next()).await.unwrap().unwrap().len(), ITEM_BYTES);
        }
    }
}

/// Goal: a node ends the streams of a client once 288 MiB of items are queued for it. Method: as above, with items of 1 MiB.
#[tokio::test]
async fn a_client_loses_its_streams_when_288_mib_are_queued_for_it() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let item = "x".repeat(1 << 20);
    let client = client_of_the_host(&rooms).await;
    let (mut senders, mut subscriptions) = open_many(&mut rooms, &[client.on_demand(spec("room", LASTING))]).await;
    for sender in senders[..288].iter_mut() {
        sender.try_send(&item).unwrap();
    }
    assert_eq!(rest(&mut subscriptions[0]).await.1, Some(StreamError::Lost));
}
