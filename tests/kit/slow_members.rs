//! First calls to actors beside members that stall.

use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;
use std::time::Duration;

use haulout::actor::{Actor, ActorContext, ActorOptions, Handle};
use haulout::testing::{Cluster, Host, Test, TestNode};
use haulout::{BoxError, Node};
use serde::{Deserialize, Serialize};

use crate::{millis, secs};

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

/// Adds to the count, and returns it. Adding 0 commits nothing, so a second run would answer it with a stale count.
#[derive(Serialize, Deserialize)]
struct Add(u64);
haulout::impl_request!(Add as "add" => u64);

impl Actor for Counter {
    const KIND: &'static str = "counter";
    type Requests = (Add,);
}

impl Handle<Add> for Counter {
    async fn handle(&mut self, Add(amount): Add, _: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.count += amount;
        Ok(self.count)
    }
}

async fn start(cluster: &Cluster, count: usize, skips: bool) -> Result<Vec<TestNode>, BoxError> {
    let service = move |host: Host| async move {
        let options = if skips { ActorOptions::default().skip_slow_members() } else { ActorOptions::default() };
        let node = Node::builder(host.config()).start().await?;
        Ok(node.scope("app").store(host.store()).actor_with::<Counter>(options).join().await?)
    };
    cluster.start(count, service).await
}

/// Runs futures side by side that borrow the cluster, and so can't be spawned. Returns their results in the order of completion.
async fn join_all<F: Future>(futures: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut pending = Vec::from_iter(futures.map(Box::pin));
    let mut results = Vec::new();
    let all = poll_fn(|cx| {
        pending.retain_mut(|future| {
            let Poll::Ready(result) = future.as_mut().poll(cx) else { return true };
            results.push(result);
            false
        });
        if pending.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    });
    all.await;
    results
}

/// Lets each node run and pause by turns, for random times, until `duration` has passed.
async fn stall(cluster: &Cluster, nodes: &[TestNode], run_ms: Range<u64>, pause_ms: Range<u64>, duration: Duration) {
    let end = cluster.elapsed() + duration;
    let stalls = nodes.iter().map(async |node| {
        loop {
            let run = millis(cluster.random(run_ms.clone()));
            if cluster.elapsed() + run >= end {
                return;
            }
            cluster.advance(run).await;
            node.pause();
            cluster.advance(millis(cluster.random(pause_ms.clone()))).await;
            node.resume();
        }
    });
    join_all(stalls).await;
}

/// Makes a first call every 100 ms, and returns how many have taken longer than that.
async fn count_slow_calls(cluster: &Cluster, nodes: &[TestNode], calls: u64) -> usize {
    let calls = (0..calls).map(async |key| {
        cluster.advance(millis(key * 100)).await;
        let began = cluster.elapsed();
        let node = &nodes[key as usize % nodes.len()];
        node.supervisor().actor::<Counter>(key).call(Add(1)).await.expect("a first call succeeds");
        cluster.elapsed() - began
    });
    join_all(calls).await.into_iter().filter(|took| *took > millis(100)).count()
}

/// Goal: members of another scope delay few first calls and fail none, even if they are declared down and return.
#[test]
#[ignore = "slow"]
fn members_that_stall_by_turns_delay_few_first_calls() {
    crate::seeds(2, async |cluster| {
        let nodes = start(&cluster, 6, true).await?;
        let others = cluster.start(3, async |host: Host| Ok(host.scope("other").await?.join().await?)).await?;
        cluster.advance(secs(15)).await;
        let stalls = stall(&cluster, &others, 10..200, 50..3_000, secs(120));
        let ((), slow) = tokio::join!(stalls, count_slow_calls(&cluster, &nodes, 1_200));
        assert!(slow <= 120, "{slow}");
        Ok(())
    });
}

/// Goal: no read misses a write that was acknowledged before. Method: all nodes race to start each actor, while they stall and others join.
#[test]
#[ignore = "slow"]
fn no_read_is_stale_while_members_stall_and_join() {
    crate::seeds(4, async |cluster| {
        let mut nodes = start(&cluster, 4, true).await?;
        for round in 0..3 {
            cluster.advance(secs(12)).await;
            let actors = (0..60).map(async |number| {
                cluster.advance(millis(number * 30)).await;
                let add = async |node: &TestNode, amount| {
                    node.supervisor().actor::<Counter>(round * 60 + number).call(Add(amount)).await.expect("a reply")
                };
                join_all(nodes.iter().map(|node| add(node, 0))).await;
                add(&nodes[0], 1).await;
                assert_eq!(join_all(nodes.iter().map(|node| add(node, 0))).await, vec![1; nodes.len()]);
            });
            let join = async {
                cluster.advance(secs(1)).await;
                start(&cluster, 1, true).await
            };
            let stalls = stall(&cluster, &nodes, 0..1_000, 30..300, secs(3));
            let (joined, ..) = tokio::join!(join, join_all(actors), stalls);
            nodes.extend(joined?);
        }
        Ok(())
    });
}

/// Goal: the percentages of slow first calls in the manual. Method: each node pauses for 300 ms about every 30 s.
#[test]
#[ignore = "slow"]
fn pauses_of_a_hundred_nodes_delay_few_first_calls() {
    for (skips, expected) in [(false, 150..=600), (true, 0..=18)] {
        Test::new().watchdog(secs(600)).run(0..1, async |cluster| {
            let nodes = start(&cluster, 100, skips).await?;
            cluster.advance(secs(15)).await;
            let calls = async {
                // The first pauses are rarer than the later ones.
                cluster.advance(secs(30)).await;
                count_slow_calls(&cluster, &nodes, 600).await
            };
            let ((), slow) = tokio::join!(stall(&cluster, &nodes, 0..59_400, 300..301, secs(90)), calls);
            println!("skip_slow_members: {skips}, first calls over 100 ms: {slow} of 600");
            assert!(expected.contains(&slow));
            Ok(())
        });
    }
}
