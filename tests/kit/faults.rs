//! The faults of nodes and of the network look to children and members as the real ones do.

use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use haulout::testing::{Cluster, Host, TestNode, seeds};
use haulout::{BoxError, CallError, ChildContext, ChildSpec, Client, Config, Key, Node, Security, StartReason};
use tokio::time::{Instant, sleep};

use crate::bank::{Account, Deposit, Follow, account, accounts};
use crate::{millis, secs};

/// What the runs of a ticker have seen.
#[derive(Default)]
struct Log {
    starts: Vec<StartReason>,
    /// The node of each tick, and how long its sleep took.
    ticks: Vec<(String, Duration)>,
}

type SharedLog = Arc<Mutex<Log>>;

/// Ticks in a task that it has spawned, and that nothing stops.
async fn ticker(ctx: ChildContext, log: SharedLog) -> Result<(), BoxError> {
    log.lock().unwrap().starts.push(ctx.start_reason().clone());
    let node = ctx.node().to_owned();
    tokio::spawn(async move {
        loop {
            let began = Instant::now();
            sleep(millis(100)).await;
            log.lock().unwrap().ticks.push((node.clone(), began.elapsed()));
        }
    });
    ctx.stopping().await;
    Ok(())
}

/// Starts three nodes and a ticker, and returns its node.
async fn start_ticker(cluster: &Cluster) -> Result<(TestNode, SharedLog), BoxError> {
    let log = SharedLog::default();
    let shared = log.clone();
    let service = async move |host: Host| {
        let log = shared.clone();
        Ok(host.scope("jobs").await?.kind_fn("ticker", move |ctx, _| ticker(ctx, log.clone())).join().await?)
    };
    let nodes = cluster.start(3, service).await?;
    cluster.advance(secs(2)).await;
    nodes[0].supervisor().start_child(ChildSpec::raw("t", "ticker", "")?).running(secs(1)).await?;
    cluster.advance(secs(1)).await;
    Ok((cluster.node_of("jobs", "t"), log))
}

fn ticks_on(log: &SharedLog, node: &TestNode) -> Vec<Duration> {
    log.lock().unwrap().ticks.iter().filter(|(name, _)| name == node.name()).map(|(_, slept)| *slept).collect()
}

#[test]
fn a_crash_is_noticed_at_once_and_ends_spawned_tasks() {
    seeds(2, async |cluster| {
        let (node, log) = start_ticker(&cluster).await?;
        let ticks = ticks_on(&log, &node);
        node.crash();
        cluster.advance(millis(500)).await;
        assert_eq!(
            log.lock().unwrap().starts[1..],
            [StartReason::TakenOver { from: node.name().into(), crashed: true }]
        );
        assert!(!ticks.is_empty() && ticks_on(&log, &node) == ticks && !node.is_running());
        Ok(())
    });
}

#[test]
fn a_power_loss_is_noticed_by_its_silence_and_a_restart_brings_the_child_back() {
    seeds(2, async |cluster| {
        let (node, log) = start_ticker(&cluster).await?;
        node.power_off();
        cluster.advance(secs(1)).await;
        assert_eq!(log.lock().unwrap().starts.len(), 1);
        cluster.advance(secs(5)).await;
        assert_eq!(
            log.lock().unwrap().starts[1..],
            [StartReason::TakenOver { from: node.name().into(), crashed: false }]
        );
        node.restart().await?;
        cluster.advance(secs(3)).await;
        assert_eq!(cluster.node_of("jobs", "t"), node);
        Ok(())
    });
}

#[test]
fn a_pause_holds_spawned_tasks_and_their_clock_jumps() {
    seeds(1, async |cluster| {
        let (node, log) = start_ticker(&cluster).await?;
        let before = ticks_on(&log, &node).len();
        node.pause();
        cluster.advance(secs(6)).await;
        assert_eq!((ticks_on(&log, &node).len(), log.lock().unwrap().starts.len()), (before, 2));
        node.resume();
        cluster.advance(millis(150)).await;
        let after = ticks_on(&log, &node).split_off(before);
        assert_matches!(after[..], [long, usual, ..] if long >= secs(6) && usual == millis(100));
        Ok(())
    });
}

#[test]
fn each_side_of_a_partition_runs_the_child_until_it_heals() {
    seeds(1, async |cluster| {
        let (node, _) = start_ticker(&cluster).await?;
        let copies = async || {
            let mut copies = 0;
            for node in cluster.nodes() {
                copies += node.supervisor().which_children(haulout::Which::Local).await.unwrap().len();
            }
            copies
        };
        cluster.partition([&node]);
        cluster.advance(secs(10)).await;
        assert_eq!(copies().await, 2);
        cluster.heal();
        cluster.advance(secs(15)).await;
        assert_eq!(copies().await, 1);
        Ok(())
    });
}

#[test]
fn a_deploy_replaces_every_node_and_hands_state_over() {
    let version = |version: u8| {
        async move |host: Host| {
            let run = move |ctx: ChildContext, _| async move {
                let mut versions = ctx.inherited::<Vec<u8>>()?.unwrap_or_default();
                let mut inbox = ctx.inbox();
                versions.push(version);
                versions.dedup();
                while let Some((_, reply)) = inbox.next().await.and_then(|received| received.into_raw()) {
                    reply.send_raw(versions.clone());
                }
                Ok(ctx.hand_over(&versions)?)
            };
            let node = Node::builder(host.config()).start().await?;
            Ok(node.scope("jobs").version(version.to_string()).kind_fn("job", run).join().await?)
        }
    };
    seeds(2, async |cluster| {
        let old = cluster.start(2, version(1)).await?;
        let job = cluster.client("jobs").await?.on_demand(ChildSpec::raw("j", "job", "")?);
        assert_eq!(job.call_raw("versions", "", secs(5)).await?[..], [1]);
        cluster.deploy(version(2)).await?;
        assert_eq!(job.call_raw("versions", "", secs(5)).await?[..], [1, 2]);
        assert!(!old.iter().any(TestNode::is_running));
        assert_eq!(Vec::from_iter(cluster.nodes().iter().map(TestNode::name)), ["node-3", "node-4"]);
        Ok(())
    });
}

#[test]
fn saved_state_survives_both_kinds_of_full_stop() {
    seeds(1, async |cluster| {
        cluster.start(2, accounts).await?;
        let account = cluster.client("bank").await?.on_demand(account("a"));
        account.call(Deposit { key: 1 }).await?;
        cluster.leave_all().await?;
        assert_matches!(account.call(Deposit { key: 2 }).await, Err(CallError::Undelivered(_)));
        cluster.restart_stopped().await?;
        assert_eq!(account.call(Deposit { key: 3 }).await?, 2);
        cluster.crash_all();
        cluster.deploy(accounts).await?;
        assert_eq!(account.call(Deposit { key: 4 }).await?, 3);
        Ok(())
    });
}

#[test]
fn the_handles_of_a_crashed_node_fail() {
    seeds(1, async |cluster| {
        let node = &cluster.start(1, accounts).await?[0];
        let supervisor = node.supervisor();
        let account = node.supervisor().on_demand(account("a"));
        let mut stream = account.subscribe(Follow { from: 0 }).await?;
        cluster.store().crash_after_next_save("a");
        assert_matches!(account.call(Deposit { key: 1 }).await, Err(CallError::InDoubt(_)));
        assert_matches!(stream.next().await, Some(Err(_)));
        assert!(account.call(Deposit { key: 2 }).await.is_err() && supervisor.ready().await.is_err());
        Ok(())
    });
}

#[test]
fn a_request_that_exceeds_the_window_waits_for_a_paused_reader() {
    let echo = |ctx: ChildContext, _| async move {
        let mut inbox = ctx.inbox();
        while let Some((body, reply)) = inbox.next().await.and_then(|received| received.into_raw()) {
            reply.send_raw(body);
        }
        Ok(())
    };
    seeds(1, async |cluster| {
        let nodes = cluster
            .start(1, async move |host| Ok(host.scope("jobs").await?.kind_fn("echo", echo).join().await?))
            .await?;
        let child = cluster.client("jobs").await?.on_demand(ChildSpec::raw("e", "echo", "")?);
        let body = b"walrus ".repeat(400_000);
        nodes[0].pause();
        let resume = async {
            cluster.advance(secs(1)).await;
            nodes[0].resume();
        };
        assert!(tokio::join!(child.call_raw("echo", body.clone(), secs(5)), resume).0? == body);
        Ok(())
    });
}

#[test]
fn nodes_and_clients_can_have_keys() {
    let keyed = |config| Config {
        security: Security::Keyring { keys: vec![Key::new([7; 32])], file: None, env: None },
        ..config
    };
    seeds(1, async |cluster| {
        let service = async move |host: Host| {
            let node = Node::builder(keyed(host.config())).start().await?;
            Ok(node.scope("bank").store(host.store()).kind::<Account>().join().await?)
        };
        cluster.start(2, service).await?;
        assert!(cluster.client("bank").await.is_err());
        let client = Client::connect(keyed(cluster.config()), "bank").await?;
        assert_eq!(client.on_demand(account("a")).call(Deposit { key: 1 }).await?, 1);
        Ok(())
    });
}
