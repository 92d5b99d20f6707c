//! What 0.1.4 has stored: tasks, rows, versioned states, keys, and messages from outside.

pub mod connection;
pub mod contents;
pub mod wallets;

use haulout::Store;

use self::wallets::CLUSTER;
use crate::release::Release;

pub const RELEASE: Release = Release { version: "0.1.4", cluster: CLUSTER, functions: 78, dump: Release::read_dump };

pub async fn fill(url: &str) {
    let (supervisor, store) = contents::fill(url).await;
    supervisor.node().leave().await.unwrap();
    contents::leave_unmoved_messages(url, &store).await;
    contents::check_stored(url, &store).await;
}

pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    contents::check_stored(url, &store).await;
    contents::check_with_a_node(url, &store).await;
}
