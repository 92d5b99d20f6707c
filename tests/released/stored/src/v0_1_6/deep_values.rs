//! The deeply nested values in the dumps: how they are written, and what a node must make of them.
//!
//! | child | has a tree in |
//! |---|---|
//! | `garden/1` | its state, its rows, the input and the checkpoint of a task, an alarm, the reply that is stored with a key, and two messages from outside that no node has moved |
//! | `nursery/1` | a field of its state that falls back to its default on any error |
//! | `hedge` | its arguments |

use haulout::actor::SqlMessage;
use haulout::{ChildId, ChildSpec, Store, Supervisor};

use super::node::{CLUSTER, SCOPE};
use super::trees::{Garden, Grow, HEIGHT, HEIGHT_IN_STATE, Hedge, Inspect, Nursery, Plant, Tree, Visit};
use crate::v0_1_4::connection::Connection;
use crate::waiting::{LONG, until};

fn plant(bed: &str) -> Plant {
    Plant { bed: bed.into(), tree: Tree::new(HEIGHT) }
}

fn garden_id() -> ChildId {
    ChildId::new("garden/1").unwrap()
}

async fn call_with_key(supervisor: &Supervisor) {
    let reply = supervisor.actor::<Garden>(1).call(plant("call")).key("call-1").within(LONG).await;
    assert_eq!(reply, Ok(Tree::new(HEIGHT)));
}

/// Creates the children, on a node whose printer is down.
pub(super) async fn fill(supervisor: &Supervisor, store: &Store) {
    let hedge = ChildSpec::new("hedge", &Hedge { tree: Tree::new(HEIGHT) }).unwrap();
    supervisor.start_child(hedge).running(LONG).await.unwrap();
    supervisor.actor::<Nursery>(1).call(Grow {}).within(LONG).await.unwrap();
    supervisor.actor::<Garden>(1).call(Grow {}).within(LONG).await.unwrap();
    call_with_key(supervisor).await;
    until("the checkpoint is stored", async || {
        let rows = store.messages(CLUSTER, SCOPE).page(Some(&garden_id()), None).await.unwrap();
        rows.iter().any(|row| row.name().starts_with("checkpoint"))
    })
    .await;
}

/// Sends two messages by SQL. No node may run, so that they are not moved.
pub(super) async fn leave_unmoved_messages(url: &str) {
    let connection = Connection::open(url).await;
    connection.send(SqlMessage::<Garden>::new(SCOPE, 1, plant("sql"))).await;
    // The form for `if_exists` wraps the body in many more levels.
    connection.send(SqlMessage::<Garden>::new(SCOPE, 1, plant("sql-if-exists")).if_exists()).await;
}

/// Decodes the tree in a state with the type of a garden, which hides no error.
pub(super) async fn saved_tree(store: &Store, id: &str) -> Tree {
    let state = store.saved_states(CLUSTER, SCOPE).get(id).await.unwrap().unwrap();
    state.decode::<Garden>().unwrap().tree
}

/// Reads the trees without a node.
pub(super) async fn check_stored(store: &Store) {
    assert_eq!(saved_tree(store, "garden/1").await, Tree::new(HEIGHT_IN_STATE));
    assert_eq!(saved_tree(store, "nursery/1").await, Tree::new(HEIGHT));

    let rows = store.rows(CLUSTER, SCOPE).page_of_table("beds", None, None).await.unwrap();
    let trees: Vec<Tree> = rows.iter().map(|row| row.decode().unwrap()).collect();
    assert_eq!(trees, [Tree::new(HEIGHT), Tree::new(HEIGHT)]);

    let messages = store.messages(CLUSTER, SCOPE);
    let alarms = messages.page_without_tasks(Some(&garden_id()), None).await.unwrap();
    let trees: Vec<Tree> = alarms.iter().map(|alarm| alarm.decode::<Plant>().unwrap().tree).collect();
    assert_eq!(trees, [Tree::new(HEIGHT)]);

    let outside = messages.outside(None).await.unwrap();
    let trees: Vec<Tree> = outside.iter().map(|message| message.decode::<Plant>().unwrap().tree).collect();
    assert_eq!(trees, [Tree::new(HEIGHT), Tree::new(HEIGHT)]);
}

/// On a node whose printer is up, checks that each tree arrives whole, and that the state is whole after it was saved again.
pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    let messages = store.messages(CLUSTER, SCOPE);
    until("the messages are moved", async || messages.outside(None).await.unwrap().is_empty()).await;
    until("only the alarm is left", async || messages.page(Some(&garden_id()), None).await.unwrap().len() == 1).await;
    call_with_key(supervisor).await;

    let (in_state, beds) = supervisor.actor::<Garden>(1).call(Visit {}).within(LONG).await.unwrap();
    assert_eq!(in_state, Tree::new(HEIGHT_IN_STATE));
    let names = ["call", "checkpoint", "input", "row", "sql", "sql-if-exists"];
    assert_eq!(beds, names.map(|name| (name.to_owned(), Tree::new(HEIGHT))));
    assert_eq!(saved_tree(store, "garden/1").await, Tree::new(HEIGHT_IN_STATE));

    assert_eq!(supervisor.child("hedge").call(Inspect {}).within(LONG).await, Ok(Tree::new(HEIGHT)));
}
