//! Shared rates in `status`, and `end-hold`.

use std::time::Duration;

use haulout::Node;
use haulout::rates::RateLimit;

use crate::cluster::{Cluster, KEY, soon};

#[tokio::test]
async fn a_hold_is_shown_and_ended() {
    let cluster = Cluster::without_nodes();
    let config = toml::from_str(&format!("bind = \"127.0.0.1:0\"\nsecurity.keys = [{KEY:?}]")).unwrap();
    let node = Node::builder(config).start().await.unwrap();
    node.scope("alone").join().await.unwrap();
    node.scope("feeds").shared_rate("provider", RateLimit::new(30, Duration::from_secs(1))).join().await.unwrap();
    let rate = node.shared_rate("provider").unwrap();
    rate.hold(Duration::MAX).await.unwrap();
    let waiter = tokio::spawn(async move { rate.permit().await });

    for (command, code, phrase) in [
        ("status", 0, "RATE LIMIT BURST WAITING HOLD provider 30/s 1 1 364d more"),
        ("status --json", 0, r#""hold_seconds":3153"#),
        ("end-hold other", 5, "no member declares"),
        ("end-hold provider", 0, "provider is no longer held"),
        ("end-hold provider --json", 0, r#""result":"unchanged""#),
    ] {
        cluster.run(&format!("haulout {command} --seed {}", node.addr())).await.expect(code, &[phrase]);
    }
    soon("a permit", waiter).await.unwrap().unwrap();
}
