//! The erasure in the dumps, and the messages that a later one must tell apart.
//!
//! | feed | has |
//! |---|---|
//! | `erased` | only the key of the erasing call, and the mark with the time of the erasure |
//! | `kept` | a row, the key of a call, and two messages for 2096: one from itself, and one from `erased` |

use haulout::{ChildId, Store, Supervisor};

use super::feeds::{Erase, Feed, Note, Remind, log};
use super::node::{CLUSTER, SCOPE};
use crate::waiting::LONG;

/// The key of the mark, in hexadecimal as both dumps have it: `m`, the byte 0xff, and `keys were erased`.
pub(super) const MARK: &str = "6dff6b657973207765726520657261736564";

async fn note(supervisor: &Supervisor, feed: &str, text: &str) -> u64 {
    supervisor.actor::<Feed>(feed).call(Note { text: text.into() }).key("note-1").within(LONG).await.unwrap()
}

async fn remind(supervisor: &Supervisor, from: &str, to: &str) {
    let remind = Remind { feed: to.into(), text: format!("from {from}") };
    supervisor.actor::<Feed>(from).call(remind).within(LONG).await.unwrap();
}

async fn erase(supervisor: &Supervisor) -> u64 {
    supervisor.actor::<Feed>("erased").call(Erase {}).key("erase-1").within(LONG).await.unwrap()
}

pub async fn fill(supervisor: &Supervisor) {
    for feed in ["erased", "kept"] {
        note(supervisor, feed, "personal").await;
        remind(supervisor, feed, feed).await;
    }
    remind(supervisor, "erased", "kept").await;
    assert_eq!(erase(supervisor).await, 1);
}

fn id(feed: &str) -> ChildId {
    ChildId::new(format!("feed/{feed}")).unwrap()
}

/// Returns the texts of the notes that wait for a feed, sorted.
async fn pending_notes(store: &Store, feed: &str) -> Vec<String> {
    let messages = store.messages(CLUSTER, SCOPE).page(Some(&id(feed)), None).await.unwrap();
    let mut texts: Vec<String> = messages.iter().map(|message| message.decode::<Note>().unwrap().text).collect();
    texts.sort();
    texts
}

async fn keys(store: &Store, feed: &str) -> Vec<String> {
    let mut keys = store.messages(CLUSTER, SCOPE).keys(None).await.unwrap();
    keys.retain(|key| *key.to() == id(feed));
    keys.iter().map(|key| String::from_utf8_lossy(key.key()).into()).collect()
}

/// Reads what the erasure has left, without a node. The mark must not be listed as a key.
pub(super) async fn check_stored(store: &Store) {
    assert!(store.saved_states(CLUSTER, SCOPE).get("feed/erased").await.unwrap().is_none());
    assert!(store.rows(CLUSTER, SCOPE).page(Some(&id("erased")), None).await.unwrap().is_empty());
    assert!(pending_notes(store, "erased").await.is_empty());
    assert_eq!(keys(store, "erased").await, ["erase-1"]);

    assert_eq!(pending_notes(store, "kept").await, ["from erased", "from kept"]);
    assert_eq!(keys(store, "kept").await, ["note-1"]);
}

pub(super) async fn check_with_a_node(supervisor: &Supervisor, store: &Store) {
    // The erasure has freed this key for another request.
    assert_eq!(note(supervisor, "erased", "new").await, 1);
    // A repeat of the erasing call must not erase the new feed.
    assert_eq!(erase(supervisor).await, 1);
    assert_eq!(log(supervisor, "erased").await, ["new"]);

    assert_eq!(note(supervisor, "kept", "personal").await, 1);
    assert_eq!(log(supervisor, "kept").await, ["personal"]);
    // Only the id that 0.1.6 has given a message shows that the feed has sent it to itself.
    supervisor.delete_child_with_keys("feed/kept").await.unwrap();
    assert_eq!(pending_notes(store, "kept").await, ["from erased"]);
    assert!(keys(store, "kept").await.is_empty());
}
