//! What the dumps contain: how it is written, and what a node must make of it.
//!
//! | actor | has |
//! |---|---|
//! | Ann | a task with a start time in 2096 |
//! | Ben | a task that a leave has cut off, and two behind the limit of their actor |
//! | Cleo | a task in a backoff of a year, with a checkpoint |
//! | Dora | no task, the key of a call with its outline, and the key of a message |
//! | Emil | no task, and two messages from outside that no node has moved |
//! | Finn | a task that waits a year for its rate. He had become idle, so he is the only one who is not dormant. |
//! | Gus | a task whose start time came shortly after the dump |
//!
//! A machine's clock may be before or after the end of any of these waits, except Ann's. So the checks compare each with the clock.

use std::time::{Duration, SystemTime};

use haulout::actor::SqlMessage;
use haulout::admin::{TaskInfo, TaskState, TaskWait};
use haulout::{ChildState, Store, StoreStatus, Supervisor, Which};

use super::next_version;
use super::outboxes::{
    self, CLUSTER, Deliver, Outbox, Provider, Queue, SCOPE, Subscribe, Vote, Work, YEAR, log, subscribe,
};
use crate::v0_1_4::connection::Connection;
use crate::waiting::{LONG, until};

const ACTORS: [&str; 7] = ["ann", "ben", "cleo", "dora", "emil", "finn", "gus"];
/// Gus's start time. The node that writes a dump has left by then.
const SHORT_DELAY: Duration = LONG;
/// How far the end of a wait may be from the one that is computed from the actor's state.
const TOLERANCE: Duration = Duration::from_secs(5);

/// A time in 2096.
fn future() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000)
}

async fn queue(supervisor: &Supervisor, actor: &str, name: &str, work: Work) {
    supervisor.actor::<Outbox>(actor).call(Queue { name: name.into(), work }).within(LONG).await.unwrap();
}

async fn stored_tasks(store: &Store) -> Vec<TaskInfo> {
    store.messages(CLUSTER, SCOPE).tasks(None).await.unwrap()
}

fn find<'a>(tasks: &'a [TaskInfo], name: &str) -> Option<&'a TaskInfo> {
    tasks.iter().find(|task| &*task.name == name)
}

/// The wait for a rate is stored only when its actor becomes idle, so Finn is created by a node with a short idle timeout.
async fn create_finn(store: &Store) {
    let supervisor = outboxes::start_with_idle_timeout(store, Provider::Down, Duration::from_millis(200)).await;
    queue(&supervisor, "finn", "this-year", Work::Digest).await;
    queue(&supervisor, "finn", "next-year", Work::Digest).await;
    until("the wait is stored", async || {
        let tasks = stored_tasks(store).await;
        find(&tasks, "next-year").is_some_and(|task| task.wait == Some(TaskWait::Rate))
    })
    .await;
    until("Finn is removed as idle", async || store.export_children(CLUSTER, SCOPE).await.unwrap().is_empty()).await;
    supervisor.node().leave().await.unwrap();
}

/// Starts a node whose provider is down, and creates all actors but Gus.
pub async fn fill(url: &str) -> (Supervisor, Store) {
    let store = Store::connect(url).await.unwrap();
    create_finn(&store).await;
    let supervisor = outboxes::start(&store, Provider::Down).await;
    queue(&supervisor, "ann", "new-year", Work::DeliverAt(future())).await;
    for name in ["first", "second", "third"] {
        queue(&supervisor, "ben", name, Work::Deliver(Deliver::Hangs)).await;
    }
    queue(&supervisor, "cleo", "bounced", Work::Deliver(Deliver::BacksOff)).await;

    let dora = supervisor.actor::<Outbox>("dora");
    dora.call(subscribe(&["news", "sport"])).key("call-1").within(LONG).await.unwrap();
    dora.send(subscribe(&["weather"])).key("message-1").within(LONG).await.unwrap();
    supervisor.actor::<Outbox>("emil").call(subscribe(&["chess"])).within(LONG).await.unwrap();

    until("the message arrives", async || log(&supervisor, "dora").await.len() == 2).await;
    until("the backoff is stored", async || {
        let tasks = stored_tasks(&store).await;
        find(&tasks, "bounced").is_some_and(|task| task.wait == Some(TaskWait::Backoff))
    })
    .await;
    await_bens_queue(&supervisor).await;
    (supervisor, store)
}

/// Waits until one of Ben's tasks runs, and two wait for it.
pub async fn await_bens_queue(supervisor: &Supervisor) {
    until("Ben's tasks wait behind his limit", async || {
        let tasks = supervisor.describe("outbox/ben").await.unwrap().tasks;
        let waiting = tasks.iter().filter(|task| task.wait == Some(TaskWait::ActorLimit));
        waiting.count() == 2 && tasks.iter().any(|task| task.state == TaskState::Running)
    })
    .await;
}

/// Gives Gus his task, stops the node, and sends messages from outside, which are then not moved.
pub(super) async fn leave(url: &str, supervisor: Supervisor) {
    queue(&supervisor, "gus", "soon", Work::DeliverAfter(SHORT_DELAY)).await;
    supervisor.node().leave().await.unwrap();

    let connection = Connection::open(url).await;
    for actor in ["emil", "nobody"] {
        connection.send(SqlMessage::<Outbox>::new(SCOPE, actor, subscribe(&["if it exists"])).if_exists()).await;
    }
    // `jsonb` would drop the sign of this zero, so PostgreSQL gets the body in the form that 0.1.5 added.
    connection.send(SqlMessage::<Outbox>::new(SCOPE, "emil", Vote { score: -0.0 })).await;
}

/// A task that waits for a time in the dumps.
struct Wait {
    name: &'static str,
    reason: TaskWait,
    end: SystemTime,
}

async fn queued(store: &Store, actor: &str) -> SystemTime {
    let state = store.saved_states(CLUSTER, SCOPE).get(format!("outbox/{actor}")).await.unwrap().unwrap();
    state.decode::<Outbox>().unwrap().queued.unwrap()
}

/// Checks that each task whose time has not come is stored with its reason and its time.
async fn check_waits(store: &Store) {
    let waits = [
        Wait { name: "new-year", reason: TaskWait::StartTime, end: future() },
        Wait { name: "bounced", reason: TaskWait::Backoff, end: queued(store, "cleo").await + YEAR },
        Wait { name: "next-year", reason: TaskWait::Rate, end: queued(store, "finn").await + YEAR },
        Wait { name: "soon", reason: TaskWait::StartTime, end: queued(store, "gus").await + SHORT_DELAY },
    ];
    let tasks = stored_tasks(store).await;
    for Wait { name, reason, end } in waits {
        let task = find(&tasks, name);
        let Some(until) = task.and_then(|task| task.until) else {
            assert!(SystemTime::now() + TOLERANCE > end, "{name} no longer waits: {task:?}");
            continue;
        };
        assert_eq!(task.and_then(|task| task.wait), Some(reason), "{name}");
        assert!(until + TOLERANCE > end && until < end + TOLERANCE, "{name} waits until {until:?}, not {end:?}");
    }
}

/// Reads everything without a node.
pub(super) async fn check_stored(store: &Store) {
    assert_eq!(store.saved_states(CLUSTER, SCOPE).page(None).await.unwrap().len(), ACTORS.len());
    assert_eq!(store.export_children(CLUSTER, SCOPE).await.unwrap().len(), ACTORS.len() - 1);
    assert_eq!(store.rows(CLUSTER, SCOPE).page_of_table("log", None, None).await.unwrap().len(), 4);

    let mut tasks = stored_tasks(store).await;
    tasks.sort_by_key(|task| task.name.clone());
    let attempts: Vec<(&str, u32)> = tasks.iter().map(|task| (&*task.name, task.attempt)).collect();
    let expected =
        [("bounced", 1), ("first", 1), ("new-year", 0), ("next-year", 0), ("second", 0), ("soon", 0), ("third", 0)];
    assert_eq!(attempts, expected);
    assert_eq!(tasks[0].error.as_deref(), Some("the provider is down"));
    check_waits(store).await;

    let messages = store.messages(CLUSTER, SCOPE);
    assert!(messages.page_without_tasks(None, None).await.unwrap().is_empty());
    let outside = messages.outside(None).await.unwrap();
    let names: Vec<&str> = outside.iter().map(|message| message.name()).collect();
    assert_eq!(names, ["subscribe", "subscribe", "vote"]);
    assert_eq!(outside[0].decode::<Subscribe>().unwrap().topics, ["if it exists"]);
    let mut keys = messages.keys(None).await.unwrap();
    keys.sort_by_key(|key| key.is_of_message());
    let keys: Vec<&[u8]> = keys.iter().map(|key| key.key()).collect();
    assert_eq!(keys, [&b"call-1"[..], b"message-1"]);
}

/// Lets a node take over what is stored, ends all waits, repeats the requests with keys, and erases an actor.
pub(super) async fn check_with_a_node(store: &Store) {
    let supervisor = outboxes::start(store, Provider::Up).await;
    check_due_work(&supervisor, store).await;
    check_waiting_tasks(&supervisor, store).await;
    check_repeats(&supervisor, store).await;
    assert_eq!(supervisor.store_status().await, Ok(Some(StoreStatus::Durable)));
    supervisor.node().leave().await.unwrap();
    check_next_version(store).await;
}

async fn await_messages(store: &Store) {
    let messages = store.messages(CLUSTER, SCOPE);
    until("the messages are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("the messages are handled", async || messages.page_without_tasks(None, None).await.unwrap().is_empty()).await;
}

/// Without any call, what is due must run, and the actors without such work must stay dormant.
async fn check_due_work(supervisor: &Supervisor, store: &Store) {
    await_messages(store).await;
    until("the due tasks finish", async || stored_tasks(store).await.iter().all(|task| task.until.is_some())).await;
    check_waits(store).await;

    let children = supervisor.which_children(Which::Global).await.unwrap();
    for id in ["outbox/ann", "outbox/dora"] {
        let child = children.iter().find(|child| child.id.as_bytes() == id.as_bytes());
        assert_eq!(child.map(|child| &child.state), Some(&ChildState::Dormant), "{id}");
    }

    let in_order = [
        "first: attempt 2, checkpoint None",
        "second: attempt 1, checkpoint None",
        "third: attempt 1, checkpoint None",
    ];
    assert_eq!(log(supervisor, "ben").await, in_order);
    assert_eq!(log(supervisor, "emil").await, ["chess", "if it exists", "-0.0"]);
    assert_eq!(supervisor.actor_keys::<Outbox>(None).await.unwrap(), ACTORS);
}

async fn check_waiting_tasks(supervisor: &Supervisor, store: &Store) {
    // This call starts Ann, whose task must go on waiting.
    assert!(log(supervisor, "ann").await.is_empty());
    assert_eq!(supervisor.retry_tasks("outbox/ann", Some("new-year")).await, Ok(1));
    for (actor, name) in [("cleo", "bounced"), ("finn", "next-year"), ("gus", "soon")] {
        supervisor.retry_tasks(format!("outbox/{actor}"), Some(name)).await.unwrap();
    }
    until("all tasks finish", async || stored_tasks(store).await.is_empty()).await;

    assert_eq!(log(supervisor, "ann").await, ["new-year: attempt 1, checkpoint None"]);
    assert_eq!(log(supervisor, "cleo").await, ["bounced: attempt 2, checkpoint Some(7)"]);
    assert_eq!(log(supervisor, "finn").await, ["this-year: attempt 1", "next-year: attempt 1"]);
    assert_eq!(log(supervisor, "gus").await, ["soon: attempt 1, checkpoint None"]);
}

/// Only the stored outline of a key shows that a call has its items in another order.
async fn check_repeats(supervisor: &Supervisor, store: &Store) {
    let dora = supervisor.actor::<Outbox>("dora");
    assert_eq!(dora.call(subscribe(&["news", "sport"])).key("call-1").within(LONG).await, Ok(1));
    let reordered = dora.call(subscribe(&["sport", "news"])).key("call-1").within(LONG).await;
    assert!(reordered.as_ref().is_err_and(|error| error.is_key_conflict()), "{reordered:?}");
    dora.send(subscribe(&["weather"])).key("message-1").within(LONG).await.unwrap();
    await_messages(store).await;
    assert_eq!(log(supervisor, "dora").await, ["news sport", "weather"]);
}

/// The outline also shows that a call with a new field is a repeat. A delete with keys then frees the key for another request.
async fn check_next_version(store: &Store) {
    let supervisor = next_version::start(store).await;
    let dora = supervisor.actor::<next_version::Outbox>("dora");
    assert_eq!(dora.call(next_version::subscribe(&["news", "sport"])).key("call-1").within(LONG).await, Ok(1));
    supervisor.delete_child_with_keys("outbox/dora").await.unwrap();
    assert_eq!(dora.call(next_version::subscribe(&["chess"])).key("call-1").within(LONG).await, Ok(1));
    supervisor.node().leave().await.unwrap();
}
