//! A shared rate beside a node whose runtime is blocked.

use std::sync::mpsc;
use std::time::Duration;

use haulout::rates::RateLimit;
use haulout::{Config, Node};
use tokio::runtime::Builder;
use tokio::time::timeout;

/// Goal: the other node gets its permits, and not before a hold has ended that it has never placed itself. Method: each of two nodes in
/// turn holds the rate and is then blocked, so at least once it is the keeper's.
#[test]
#[ignore = "slow"]
fn a_blocked_runtime_neither_stops_a_rate_nor_ends_its_hold() {
    let secs = Duration::from_secs;
    let mut nodes = Vec::new();
    let mut seeds = Vec::new();
    for _ in 0..2 {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let config = Config { bind: ([127, 0, 0, 1], 0).into(), seeds: seeds.clone(), ..Config::default() };
        let node = runtime.block_on(Node::builder(config).start()).unwrap();
        runtime.block_on(node.scope("s").shared_rate("p", RateLimit::new(100, secs(1))).join()).unwrap();
        let rate = node.shared_rate("p").unwrap();
        runtime.block_on(rate.permit()).unwrap();
        seeds.push(node.addr().to_string());
        nodes.push((node, rate, runtime));
    }

    for (blocked, other) in [(0, 1), (1, 0)] {
        let (_, rate, runtime) = &nodes[blocked];
        runtime.block_on(rate.hold(secs(8))).unwrap();
        let (_unblock, block) = mpsc::channel::<()>();
        runtime.spawn(async move { block.recv() });

        let (_, rate, runtime) = &nodes[other];
        runtime.block_on(async {
            assert!(timeout(secs(7), rate.permit()).await.is_err(), "the hold has ended early");
            timeout(secs(4), rate.permit()).await.expect("the rate has stopped").unwrap();
        });
    }
}
