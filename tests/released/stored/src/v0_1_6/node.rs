//! The node that has written the dumps, and that reads them.

use std::time::{Duration, SystemTime};

use haulout::actor::{ActorOptions, TaskOptions};
use haulout::{Config, Node, Store, Supervisor};

use super::feeds::{Feed, Printer, Publish};
use super::trees::{Garden, Hedge, Nursery, Survey};
use crate::waiting::LONG;

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "press";
/// The longest that a backoff can be.
pub const YEAR: Duration = Duration::from_secs(365 * 24 * 3_600);
/// A century, so that the keys in the dumps do not expire.
const KEY_RETENTION: Duration = Duration::from_secs(100 * YEAR.as_secs());
/// Longer than any test, so that no actor becomes idle and no dormant one is removed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A time in 2096.
pub fn future() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000)
}

pub async fn start(store: &Store, printer: Printer) -> Supervisor {
    start_with_idle_timeout(store, printer, IDLE_TIMEOUT).await
}

pub async fn start_with_idle_timeout(store: &Store, printer: Printer, idle_timeout: Duration) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    // A leave must not wait for the attempts that hang.
    let tasks = TaskOptions::default().grace_period(Duration::ZERO);
    let feeds = ActorOptions::default().idle_timeout(idle_timeout).resource(printer).task::<Publish>(tasks);
    let gardens = ActorOptions::default().idle_timeout(idle_timeout).resource(printer).task::<Survey>(tasks);

    let scope = node.scope(SCOPE).store(store.clone()).outside_messages().key_retention(KEY_RETENTION);
    let scope = scope.actor_with::<Feed>(feeds).actor_with::<Garden>(gardens).actor::<Nursery>().kind::<Hedge>();
    let supervisor = scope.join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}
