//! The node that has written the dumps, and that reads them.

use std::time::Duration;

use haulout::actor::{ActorOptions, TaskOptions};
use haulout::{Config, Node, Shutdown, Store, Supervisor};

use super::long_rate;
use super::mailers::{Deliver, Mailer, Relay};
use super::suspended::Poller;
use crate::waiting::LONG;

pub const CLUSTER: &str = "haulout";
pub const SCOPE: &str = "post";
/// Longer than any test, so that no actor becomes idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3_600);

pub async fn start(store: &Store, relay: Relay) -> Supervisor {
    let config = Config { name: Some("node-a".into()), settle_timeout: Some(Duration::ZERO), ..Config::default() };
    let node = Node::builder(config).start().await.unwrap();
    let tasks = TaskOptions::default().rate_max_per_actor(long_rate::ATTEMPTS, long_rate::PERIOD);
    // A leave must abort the handlers that hang.
    let mailers = ActorOptions::default().shutdown(Shutdown::Timeout(Duration::from_secs(2)));
    let mailers = mailers.idle_timeout(IDLE_TIMEOUT).resource(relay).task::<Deliver>(tasks);

    let scope = node.scope(SCOPE).store(store.clone()).actor_with::<Mailer>(mailers).kind::<Poller>();
    let supervisor = scope.join().await.unwrap();
    tokio::time::timeout(LONG, supervisor.ready()).await.expect("the node becomes ready").unwrap();
    supervisor
}
