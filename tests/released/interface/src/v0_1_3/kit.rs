//! The test kit. Digests and the course of a seed are free to change.

use std::time::{Duration, SystemTime};

use haulout::testing::{Cluster, Host, Report, Test, TestNode, TestStore, seeds};
use haulout::{BoxError, Node, Supervisor};

use super::actors::saved;
use super::fixture::{Account, Credit, SCOPE, secs, service};

async fn with_own_node(host: Host) -> Result<Supervisor, BoxError> {
    let node = Node::builder(host.config()).start().await?;
    assert_eq!(node.name(), host.name());
    Ok(node.scope(SCOPE).store(host.store()).actor::<Account>().join().await?)
}

/// Credits a cent to Alice, and returns her balance.
async fn credit(cluster: &Cluster) -> Result<u64, BoxError> {
    Ok(cluster.client(SCOPE).await?.actor::<Account>("alice").call(Credit(1)).within(secs(60)).await?)
}

#[test]
fn a_state_outlives_every_fault_of_nodes() {
    seeds(1, async |cluster| {
        let nodes: Vec<TestNode> = cluster.start(2, service).await?;
        assert_eq!((credit(&cluster).await?, &cluster.nodes()), (1, &nodes));
        let node: TestNode = cluster.node_of(SCOPE, "account/alice");
        cluster.note(format_args!("alice is on {}", node.name()));
        cluster.partition([&node]);
        cluster.heal();
        node.pause();
        node.resume();
        node.leave().await?;
        assert!(!node.is_running());
        node.restart().await?;
        node.crash();
        node.restart().await?;
        node.power_off();
        cluster.crash_all();
        cluster.restart_stopped().await?;
        cluster.deploy(with_own_node).await?;
        assert_eq!((credit(&cluster).await?, cluster.failures()), (2, Vec::<String>::new()));
        cluster.chaos(secs(2)).await;
        cluster.leave_all().await?;
        let (before, elapsed): (SystemTime, Duration) = (cluster.now(), cluster.elapsed());
        let _: bool = cluster.skip(secs(3_600)).await;
        assert!(cluster.now() >= before + secs(3_600) && cluster.elapsed() > elapsed && cluster.random(3..4) == 3);
        Ok(())
    });
}

#[test]
fn each_fault_of_a_save_has_its_effect() {
    seeds(1, async |cluster| {
        let (node, store): (_, &TestStore) = (cluster.start(1, service).await?.remove(0), cluster.store());
        store.down();
        store.cut_off(&node);
        store.slow(Duration::from_millis(10));
        store.up();
        store.lose_answer_to_next_save("account/alice");
        assert_eq!(credit(&cluster).await?, 1);
        store.crash_before_next_save("account/alice");
        assert_eq!((credit(&cluster).await.ok(), saved(&cluster, "account/alice")), (None, Some(1)));
        node.restart().await?;
        store.crash_after_next_save("account/alice");
        assert_eq!((credit(&cluster).await.ok(), saved(&cluster, "account/alice")), (None, Some(2)));
        Ok(())
    });
}

#[test]
fn a_failing_seed_is_found_and_repeats() {
    let test = Test::new().time_limit(secs(60)).watchdog(secs(600));
    let fail = async |_: Cluster| Err("it is wrong".into());
    let report: Report = test.find_failure(5..9, fail).unwrap();
    assert!(report.failure().unwrap().contains("it is wrong") && !report.to_string().is_empty());
    assert_eq!((report.seed(), report.digest()), (5_u64, test.run_seed(5, fail).digest()));
    Test::default().run(0..2, async |_| Ok(()));
}
