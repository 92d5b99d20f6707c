//! What 0.2.0 has stored: fields that it has kept without knowing them, the history of periodic jobs, messages from `send_many`, and a
//! task whose id says that the task only waits for its start time.

pub mod job_history;
pub mod many_messages;
pub mod node;
mod scheduled_task;
mod unknown_fields;

use haulout::Store;

use self::node::CLUSTER;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.2.0", cluster: CLUSTER, functions: 105, dump: Release::read_dump };

pub async fn fill(url: &str) {
    let store = Store::connect(url).await.unwrap();
    job_history::fill(&store).await;
    scheduled_task::fill(&store).await;
    unknown_fields::fill(&store).await;
    many_messages::fill(url, &store).await;
    check_stored(&store).await;
}

async fn check_stored(store: &Store) {
    job_history::check_stored(store).await;
    scheduled_task::check_stored(store).await;
    unknown_fields::check_stored(store).await;
    many_messages::check_stored(store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    check_stored(&store).await;

    job_history::check_with_a_node(&store).await;
    scheduled_task::check_with_a_node(&store).await;
    unknown_fields::check_with_a_node(&store).await;
    many_messages::check_with_a_node(url, &store).await;
}
