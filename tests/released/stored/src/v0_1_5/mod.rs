//! What 0.1.5 has stored: tasks that wait, dormant actors, and the outlines of calls with a key.

pub mod contents;
mod next_version;
pub mod outboxes;

use haulout::Store;

use self::outboxes::CLUSTER;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.1.5", cluster: CLUSTER, functions: 97, dump: Release::read_dump };

pub async fn fill(url: &str) {
    let (supervisor, store) = contents::fill(url).await;
    contents::leave(url, supervisor).await;
    contents::check_stored(&store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    contents::check_stored(&store).await;
    contents::check_with_a_node(&store).await;
}
