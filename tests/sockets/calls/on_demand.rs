//! Children that a call starts, and that end when they are idle.

use std::time::Duration;

use haulout::{
    CallError, ChildSpec, ChildStatus, Config, JoinScopeError, Node, NotRunning, StopReason, Undelivered, Unplaced,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::support::rooms::{Entry, Forward, Hold, KIND, LASTING, Post, Rooms, spec};
use crate::support::{DEADLINE, require, until};

const POST: Post = Post { number: 0 };

fn ended_idle(rooms: &Rooms) -> Vec<String> {
    let ended = rooms.log().into_iter().filter(|(_, entry)| *entry == Entry::Ended(Some(StopReason::Idle)));
    ended.map(|(id, _)| id).collect()
}

/// Goal: racing first calls with different arguments start one run, which all of them use. Method: four nodes and a client call each of
/// forty ids at once, with small and with large arguments.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn racing_first_calls_start_one_run() {
    let rooms = Rooms::of(3, |scope| scope).await;
    let client = rooms.client().await;
    for number in 0..40 {
        let id = format!("room/{number}");
        let spec_of = |caller: usize| spec(&id, &format!("{LASTING} {caller}{}", " ".repeat(number % 2 * 5_000)));
        let of_nodes = rooms.cluster.members.iter().enumerate().map(|(at, it)| it.supervisor.on_demand(spec_of(at)));
        let handles = of_nodes.chain([client.on_demand(spec_of(9))]);
        let calls: JoinSet<_> = handles.map(|room| room.call(POST).within(DEADLINE).into_future()).collect();
        let replies = calls.join_all().await;
        assert!(replies.iter().all(|reply| reply.is_ok() && *reply == replies[0]), "{replies:?}");
        assert_eq!(rooms.log_of(&id).iter().filter(|entry| **entry != Entry::Posted(0)).count(), 1);
    }
}

/// Goal: a child that exists is used whatever its spec is, and children and clients can start others.
#[tokio::test]
async fn an_existing_child_is_used_and_any_caller_can_start_one() {
    let rooms = Rooms::of(1, |scope| scope).await;
    rooms.caller().supervisor.start_child(spec("old", "600000 first")).await.unwrap();
    assert_eq!(rooms.room("old", "600000 second").call(Forward { to: "new".into() }).await.unwrap(), "600000 first");
    assert_eq!(rooms.log_of("new"), [Entry::Began, Entry::Posted(0)]);
    assert_eq!(rooms.client().await.on_demand(spec("newer", LASTING)).call(POST).await.unwrap(), LASTING);
}

/// Goal: callers never notice an idle end, runs don't overlap, and the order of a handle holds. Method: a node and a client each post
/// bursts at intervals around the idle timeout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_that_race_the_end_go_to_the_next_run() {
    let rooms = Rooms::of(2, |scope| scope).await;
    for (id, room) in [("a", rooms.room("a", "2")), ("b", rooms.client().await.on_demand(spec("b", "2")))] {
        let mut posted = 0;
        while ended_idle(&rooms).iter().filter(|ended| *ended == id).count() < 30 {
            assert!(posted < 30_000, "the room is never idle");
            for at in 0..2 {
                room.send(Post { number: posted + at }).detach().unwrap();
            }
            room.call(Post { number: posted + 2 }).within(DEADLINE).await.unwrap();
            posted += 3;
            sleep(Duration::from_millis(posted as u64 / 3 % 8)).await;
        }
        let mut is_running = false;
        let mut next = 0;
        for entry in rooms.log_of(id) {
            assert_eq!(is_running, entry != Entry::Began, "{:?}", rooms.log_of(id));
            is_running = !matches!(entry, Entry::Ended(_));
            next += usize::from(entry == Entry::Posted(next));
        }
        assert_eq!(next, posted);
    }
    rooms.are_gone().await;
}

/// Goal: a child is not idle while a caller waits for it, and leaves nothing behind afterwards. Method: a reply and a stream stay open
/// while a later child comes and goes. Then their callers go, although the child keeps both handles.
#[tokio::test]
async fn open_replies_and_streams_keep_a_child_alive() {
    let mut rooms = Rooms::of(1, |scope| scope).await;
    let call = tokio::spawn(rooms.room("call", "20").call(Hold {}).within(DEADLINE).into_future());
    let (_, _reply) = rooms.next_held().await;
    let subscribing = tokio::spawn(rooms.room("stream", "20").subscribe(Hold {}).into_future());
    let _sender = rooms.next_held().await.1.stream();
    rooms.room("later", "200").call(POST).await.unwrap();
    until("the later room ends", async || require(!ended_idle(&rooms).is_empty(), String::new)).await;
    assert_eq!(ended_idle(&rooms), ["later"]);

    call.abort();
    drop(subscribing.await);
    rooms.are_gone().await;
    let plain = rooms.caller().supervisor.child("call");
    assert_eq!(plain.watch().next().await, Ok(ChildStatus::Gone));
    assert_eq!(plain.call(POST).await, Err(Undelivered::NotFound.into()));
}

/// Goal: a full node stops its least recently used idle child, and makes a new one wait if none is idle.
#[tokio::test]
async fn a_full_node_stops_the_least_recently_used_idle_child() {
    let mut rooms = Rooms::of(1, |scope| scope.on_demand_max(KIND, 3)).await;
    let call = |rooms: &Rooms, id: &str| rooms.room(id, LASTING).call(POST);
    for id in ["a", "b", "c", "a", "d", "e"] {
        call(&rooms, id).await.unwrap();
    }
    assert_eq!(ended_idle(&rooms), ["b", "c"]);

    let mut held = Vec::new();
    for id in ["a", "d", "e"] {
        tokio::spawn(rooms.room(id, LASTING).call(Hold {}).within(DEADLINE).into_future());
        held.push(rooms.next_held().await);
    }
    let full = CallError::from(Undelivered::NotRunning(NotRunning::WaitingForRoom { node: "n0".into() }));
    let result = || call(&rooms, "f").within(Duration::from_millis(300));
    until("the error names the limit", async || require(result().await.expect_err("it is full") == full, String::new))
        .await;
    assert!(full.is_safe_to_retry() && full.is_temporary());

    drop(held.remove(1));
    call(&rooms, "f").await.unwrap();
    assert_eq!(ended_idle(&rooms), ["b", "c", "d"]);
}

/// Goal: many more children than the limit are all served, and the limit holds throughout.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_holds_under_a_burst() {
    let rooms = Rooms::of(1, |scope| scope.on_demand_max(KIND, 8)).await;
    let calls = (0..300).map(|id| rooms.room(&id.to_string(), LASTING).call(POST).within(DEADLINE).into_future());
    assert!(calls.collect::<JoinSet<_>>().join_all().await.iter().all(Result::is_ok));
    let mut running = 0;
    for (_, entry) in rooms.log() {
        running += i32::from(entry == Entry::Began) - i32::from(matches!(entry, Entry::Ended(_)));
        assert!(running <= 8);
    }
    assert_eq!(running, 8);
}

/// Goal: a call whose child could never run fails at once and leaves nothing behind.
#[tokio::test]
async fn a_child_that_cannot_run_is_not_started() {
    let rooms = Rooms::of(1, |scope| scope).await;
    let call = |spec| rooms.caller().supervisor.on_demand(spec).call(POST);
    let unknown = call(ChildSpec::raw("a", "typo", "").unwrap()).await.unwrap_err();
    assert_eq!(unknown, Undelivered::NotRunning(NotRunning::Unplaced(Unplaced::UnknownKind)).into());
    let exclusive = call(spec("a", LASTING).exclusive().unwrap()).await.unwrap_err();
    assert!(exclusive.to_string().contains("store"), "{exclusive}");
    let full = call(spec("a", LASTING).node_selector((0..8).map(|n| (n.to_string(), ""))).unwrap()).await.unwrap_err();
    assert!([unknown, exclusive, full].iter().all(|error| error.is_safe_to_retry() && !error.is_temporary()));
    rooms.are_gone().await;

    let node = Node::builder(Config::default()).start().await.unwrap();
    let typo = node.scope("chat").on_demand_max("rom", 1).join().await.unwrap_err();
    assert_eq!(typo, JoinScopeError::UnknownKind("rom".into()));
}
