//! What the keeper of a shared rate does with waiters that give up, with holds, and with members that come and go.

use std::assert_matches;
use std::time::Duration;

use haulout::admin::ProblemKind;
use haulout::rates::{RateLimit, SharedRate};
use haulout::testing::{Cluster, Host, TestNode};
use haulout::{AdminError, BoxError, Node, Supervisor};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::{millis, secs, seeds};

fn service(limit: RateLimit) -> impl AsyncFn(Host) -> Result<Supervisor, BoxError> + Clone {
    async move |host: Host| {
        let node = Node::builder(host.config()).start().await?;
        Ok(node.scope("s").shared_rate("provider", limit).join().await?)
    }
}

fn per_second(permits: u32) -> RateLimit {
    RateLimit::new(permits, secs(1))
}

/// Returns the handles of the running nodes.
fn rates(cluster: &Cluster) -> Vec<SharedRate> {
    let running = cluster.nodes().into_iter().filter(TestNode::is_running);
    running.map(|node| node.supervisor().node().shared_rate("provider").unwrap()).collect()
}

/// Returns when a permit was given, unless that takes too long.
async fn permit_within(rate: SharedRate, patience: Duration) -> Option<Instant> {
    timeout(patience, rate.permit()).await.ok()?.unwrap();
    Some(Instant::now())
}

/// Method: requests come at twice the rate, to random nodes, for 200 intervals.
#[test]
#[ignore = "slow"]
fn waiters_that_give_up_waste_few_permits_and_exceed_no_limit() {
    // A permit is lost if its node has no waiter when it is due. That is frequent in the third case, in which the next permit is always
    // near enough to be granted, and often too far away for the waiter.
    let cases = [(3, 1_000, 100, 165), (3, 1_000, 20, 160), (3, 50, 20, 90), (12, 200, 300, 165), (1, 10, 30, 160)];
    for (nodes, interval, patience, expected) in cases {
        seeds(1, async |cluster| {
            cluster.start(nodes, service(RateLimit::new(1, millis(interval)).burst(10))).await?;
            let rates = rates(&cluster);
            let end = cluster.elapsed() + millis(200 * interval);
            let mut requests = JoinSet::new();
            while cluster.elapsed() < end {
                cluster.advance(millis(cluster.random(1..interval))).await;
                let rate = rates[cluster.random(0..nodes as u64) as usize].clone();
                requests.spawn(permit_within(rate, millis(patience)));
            }
            let mut times = Vec::from_iter(requests.join_all().await.into_iter().flatten());
            times.sort();
            assert!(times.len() >= expected, "{} with {nodes}, {interval}, {patience}", times.len());
            assert!(times.windows(31).all(|run| run[30] - run[0] >= millis(20 * interval - 20)));
            Ok(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_node_whose_waiters_give_up_gets_its_turns_beside_a_backlog() {
    seeds(1, async |cluster| {
        cluster.start(2, service(per_second(1))).await?;
        let rates = rates(&cluster);
        let _backlog = JoinSet::from_iter((0..40).map(|_| permit_within(rates[0].clone(), secs(60))));
        let end = cluster.elapsed() + secs(30);
        let mut count = 0;
        while cluster.elapsed() < end {
            count += usize::from(permit_within(rates[1].clone(), millis(100)).await.is_some());
            cluster.advance(millis(7)).await;
        }
        assert!((10..=16).contains(&count), "{count}");
        Ok(())
    });
}

/// Goal: routes with a timeout get their share of a high rate. Method: they need 40 of 100 permits a second, at random times.
#[test]
#[ignore = "slow"]
fn waiters_with_timeouts_keep_their_share_beside_a_backlog() {
    seeds(1, async |cluster| {
        cluster.start(2, service(per_second(100))).await?;
        let rates = rates(&cluster);
        let _backlog = JoinSet::from_iter((0..5_000).map(|_| permit_within(rates[0].clone(), secs(60))));
        // One waiter that gives up must not cost later ones their turns.
        _ = permit_within(rates[1].clone(), millis(1)).await;
        let mut routes = JoinSet::new();
        for _ in 0..1_000 {
            cluster.advance(millis(cluster.random(1..50))).await;
            routes.spawn(permit_within(rates[1].clone(), millis(250)));
        }
        let served = routes.join_all().await.into_iter().flatten().count();
        assert!(served >= 950, "{served}");
        Ok(())
    });
}

/// Goal: a node with seeds needs no store for its rates. A node without seeds waits, because it can't know of another keeper.
#[test]
fn nodes_with_seeds_give_permits_while_their_store_is_down() {
    for has_seeds in [true, false] {
        let service = async move |host: Host| {
            let mut config = host.config();
            config.seeds.retain(|_| has_seeds);
            let node = Node::builder(config).start().await?;
            Ok(node.scope("s").store(host.store()).shared_rate("provider", per_second(5)).join().await?)
        };
        seeds(2, async |cluster| {
            cluster.start(2, service).await?;
            cluster.leave_all().await?;
            cluster.store().down();
            assert!(timeout(secs(5), cluster.restart_stopped()).await.is_err(), "the scope settles without its store");
            assert_eq!(permit_within(rates(&cluster).remove(0), secs(20)).await.is_some(), has_seeds);
            cluster.store().up();
            assert!(permit_within(rates(&cluster).remove(0), secs(20)).await.is_some());
            Ok(())
        });
    }
}

/// Method: the node that has placed the hold is replaced, and no waiter stays for longer than 100 ms.
#[test]
#[ignore = "slow"]
fn a_hold_that_blocks_waiters_for_ten_minutes_is_a_problem() {
    seeds(1, async |cluster| {
        cluster.start(2, service(per_second(5))).await?;
        rates(&cluster)[0].hold(secs(1_800_000_000)).await?;
        cluster.deploy(service(per_second(5))).await?;
        let client = cluster.client("s").await?;
        cluster.advance(secs(100)).await;
        assert!(client.status().await?.rates()[0].hold > Some(secs(364 * 86_400)));
        // A node that does not run the keeper learns of the hold only when its first waiter has gone.
        assert_eq!(permit_within(rates(&cluster).remove(0), millis(100)).await, None);
        cluster.advance(secs(1)).await;
        for _ in 0..10 {
            assert_eq!(client.status().await?.problems(), []);
            assert_eq!(permit_within(rates(&cluster).remove(0), millis(100)).await, None);
            cluster.advance(secs(61)).await;
        }
        assert_eq!(permit_within(rates(&cluster).remove(0), millis(100)).await, None);
        let problems = client.status().await?.problems();
        assert_matches!(&problems[..], [problem] if problem.kind == ProblemKind::Rate);

        assert!(client.end_hold("provider").await?);
        assert_eq!(client.status().await?.problems(), []);
        assert!(permit_within(rates(&cluster).remove(0), secs(1)).await.is_some());
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_hold_is_shown_and_is_ended_on_every_node_without_a_burst() {
    seeds(3, async |cluster| {
        let nodes = cluster.start(3, service(per_second(5).burst(3))).await?;
        let mut waiters = JoinSet::new();
        for rate in rates(&cluster) {
            rate.hold(secs(3_600)).await?;
            rate.hold(Duration::ZERO).await?;
            waiters.spawn(permit_within(rate, secs(3)));
        }
        cluster.advance(secs(2)).await;
        let client = cluster.client("s").await?;
        let shown = client.status().await?.rates().remove(0);
        assert_eq!((&*shown.name, shown.interval, shown.burst, shown.waiting), ("provider", millis(200), 3, 3));
        assert_eq!(shown.hold.map(|left| left.as_secs() / 10), Some(359));
        let metrics = nodes[0].supervisor().node().prometheus_text().await?;
        assert!(metrics.lines().any(|line| line.starts_with("haulout_rate_blocked_seconds{") && line.contains("} 2")));

        assert!(client.end_hold("provider").await?);
        assert_eq!(client.status().await?.rates()[0].hold, None);
        let times = Vec::from_iter(waiters.join_all().await.into_iter().flatten());
        assert!(times[2] - times[0] >= millis(380));
        assert!(!nodes[0].supervisor().end_hold("provider").await?);
        assert_matches!(client.end_hold("other").await, Err(AdminError::Refused(_)));

        rates(&cluster)[0].hold(secs(2)).await?;
        assert_eq!(permit_within(rates(&cluster).remove(1), secs(1)).await, None);
        Ok(())
    });
}

/// Method: the number of nodes decides whether the canary runs the keeper.
#[test]
#[ignore = "slow"]
fn a_low_limit_ends_with_its_last_node() {
    for count in 1..=4 {
        seeds(1, async |cluster| {
            cluster.start(count, service(per_second(10))).await?;
            let canary = cluster.start(1, service(RateLimit::new(1, secs(3_600)))).await?;
            cluster.advance(secs(10)).await;
            let waiter = tokio::spawn(permit_within(rates(&cluster).remove(0), secs(60)));
            cluster.advance(secs(10)).await;
            assert!(!waiter.is_finished());
            canary[0].leave().await?;
            assert!(timeout(secs(2), waiter).await??.is_some());
            Ok(())
        });
    }
}

/// Method: the last permit is older than the clocks of the new nodes.
#[test]
#[ignore = "slow"]
fn neither_a_deploy_nor_the_end_of_a_hold_changes_a_long_interval() {
    seeds(1, async |cluster| {
        let service = service(RateLimit::new(1, secs(200)));
        cluster.start(2, service.clone()).await?;
        let first = permit_within(rates(&cluster).remove(0), secs(300)).await.unwrap();
        rates(&cluster)[0].hold(secs(3_600)).await?;
        cluster.advance(secs(100)).await;
        cluster.deploy(service).await?;
        assert!(cluster.client("s").await?.end_hold("provider").await?);
        let second = permit_within(rates(&cluster).remove(0), secs(300)).await.unwrap();
        assert!((millis(199_980)..secs(201)).contains(&(second - first)), "{:?}", second - first);
        Ok(())
    });
}

/// Method: each new node also asks for a permit as soon as it has joined, before it knows the others.
#[test]
#[ignore = "slow"]
fn nodes_that_meet_through_the_store_start_no_second_keeper() {
    let service = async |host: Host| {
        let mut config = host.config();
        config.seeds.clear();
        config.bind.set_port(0);
        let node = Node::builder(config).start().await?;
        let supervisor = node.scope("s").store(host.store()).shared_rate("provider", per_second(5)).join().await?;
        let rate = node.shared_rate("provider")?;
        tokio::spawn(async move { rate.permit().await });
        Ok(supervisor)
    };
    seeds(10, async |cluster| {
        cluster.store().slow(millis(cluster.random(5..200)));
        cluster.start(3, service).await?;
        cluster.advance(secs(10)).await;
        rates(&cluster)[0].hold(secs(600)).await?;
        cluster.deploy(service).await?;
        cluster.advance(secs(10)).await;
        for node in cluster.nodes().into_iter().filter(TestNode::is_running) {
            assert_eq!(node.supervisor().status().await?.rates()[0].waiting, 3);
            assert_eq!(node.supervisor().node().stats().await?.duplicates_resolved, 0);
        }
        Ok(())
    });
}

#[test]
fn permits_count_as_no_calls() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(2, service(per_second(5))).await?;
        let rates = rates(&cluster);
        let mut waiters = JoinSet::from_iter((0..10).map(|at| permit_within(rates[at % 2].clone(), secs(5))));
        assert!(waiters.join_next().await.unwrap()?.is_some());
        for node in nodes {
            let stats = node.supervisor().node().stats().await?;
            let counts = [stats.calls_succeeded, stats.calls_undelivered, stats.calls_in_flight, stats.requests_taken];
            assert_eq!(counts, [0; 4]);
        }
        Ok(())
    });
}

/// Goal: a keeper that lacks the state of its predecessor learns of a hold. Method: each node in turn is paused until it is declared down.
#[test]
#[ignore = "slow"]
fn an_idle_node_repeats_its_hold() {
    seeds(1, async |cluster| {
        let nodes = cluster.start(3, service(per_second(10))).await?;
        let rates = rates(&cluster);
        rates[0].hold(secs(3_000)).await?;
        for node in &nodes {
            node.pause();
            cluster.advance(secs(15)).await;
            node.resume();
            cluster.advance(secs(20)).await;
            assert_eq!(permit_within(rates[1].clone(), secs(2)).await, None);
        }
        Ok(())
    });
}
