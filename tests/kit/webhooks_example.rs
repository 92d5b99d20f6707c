//! The endpoints of `examples/webhooks`: their rates and retries, and their deliveries under `chaos`.

#[path = "../../examples/webhooks/endpoint.rs"]
mod endpoint;
#[path = "../../examples/webhooks/http.rs"]
mod http;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use haulout::actor::ActorRef;
use haulout::testing::{Cluster, Host, Test, seeds};
use haulout::{BoxError, CallError, Client};
use tokio::task::JoinSet;

use self::endpoint::{Enable, Endpoint, Publish, Status};
use self::http::Http;
use crate::{millis, secs};

/// How often each URL has got each event.
#[derive(Clone, Default)]
struct Requests(Arc<Mutex<BTreeMap<(String, String), usize>>>);

impl Requests {
    fn count(&self, url: &str, event_id: &str) -> usize {
        self.0.lock().unwrap().get(&(url.into(), event_id.into())).copied().unwrap_or(0)
    }

    fn events(&self, url: &str) -> BTreeSet<String> {
        let all = self.0.lock().unwrap();
        all.keys().filter(|(to, _)| to == url).map(|(_, event_id)| event_id.clone()).collect()
    }
}

async fn start(cluster: &Cluster, nodes: usize, idle_timeout: u64) -> Result<(Client, Requests), BoxError> {
    let requests = Requests::default();
    let counts = requests.0.clone();
    let log = move |url: &str, event_id: &str| {
        let mut counts = counts.lock().unwrap();
        let count = counts.entry((url.into(), event_id.into())).or_default();
        *count += 1;
        *count > 1
    };
    let options = endpoint::options(Http { log: Arc::new(log) }).idle_timeout(millis(idle_timeout));
    let service =
        async move |host: Host| Ok(host.scope("s").await?.actor_with::<Endpoint>(options.clone()).join().await?);
    cluster.start(nodes, service).await?;
    Ok((cluster.client("s").await?, requests))
}

/// Its URL is also its key.
async fn enable(client: &Client, url: &str) -> Result<ActorRef<Endpoint>, CallError> {
    let endpoint = client.actor::<Endpoint>(url);
    endpoint.call(Enable { url: url.into() }).await?;
    Ok(endpoint)
}

fn event(number: usize) -> Publish {
    Publish { event_id: number.to_string(), body: "{}".into() }
}

async fn publish(endpoint: &ActorRef<Endpoint>, count: usize) {
    for first in (0..count).step_by(500) {
        let calls = (first..count.min(first + 500)).map(|number| endpoint.call(event(number)).into_future());
        assert!(JoinSet::from_iter(calls).join_all().await.into_iter().all(|reply| reply == Ok(true)));
    }
}

#[test]
fn a_delivery_is_retried_for_three_days_and_ten_failures_disable_the_endpoint() {
    seeds(1, async |cluster| {
        let (client, requests) = start(&cluster, 1, 120_000).await?;
        let endpoint = enable(&client, "refusing").await?;
        publish(&endpoint, 10).await;

        cluster.skip_in_steps(secs(71 * 3_600)).await;
        assert_eq!(endpoint.call(Status {}).await?.failed, 0);
        assert!((20..=25).contains(&requests.count("refusing", "0")));

        cluster.skip_in_steps(secs(8 * 3_600)).await;
        let status = endpoint.call(Status {}).await?;
        assert_eq!((status.failed, status.url), (10, None));
        assert!(!endpoint.call(event(11)).await?);
        Ok(())
    });
}

#[test]
fn an_endpoint_gets_its_rate_and_the_delay_that_it_asks_for() {
    seeds(1, async |cluster| {
        let (client, requests) = start(&cluster, 1, 120_000).await?;
        publish(&enable(&client, "ok").await?, 100).await;
        publish(&enable(&client, "busy").await?, 1).await;
        publish(&enable(&client, "gone").await?, 1).await;
        cluster.advance(http::RETRY_AFTER - millis(300)).await;
        assert_eq!((requests.events("ok").len(), requests.count("busy", "0")), (60, 1));
        cluster.advance(millis(400)).await;
        assert_eq!(requests.count("busy", "0"), 2);
        cluster.advance(secs(10)).await;
        assert_eq!((requests.events("ok").len(), requests.count("gone", "0")), (100, 1));
        Ok(())
    });
}

/// Publishes events at random times. Returns those that were accepted, and those that may have been.
async fn publish_at_random(cluster: &Cluster, endpoint: &ActorRef<Endpoint>) -> (BTreeSet<String>, BTreeSet<String>) {
    let mut accepted = BTreeSet::new();
    let mut possible = BTreeSet::new();
    for number in 0..20 {
        let reply = endpoint.call(event(number)).key(number).within(secs(2)).await;
        if reply == Ok(true) {
            accepted.insert(number.to_string());
        }
        if matches!(reply, Ok(true) | Err(CallError::InDoubt(_))) {
            possible.insert(number.to_string());
        }
        cluster.advance(millis(cluster.random(0..2_000))).await;
    }
    (accepted, possible)
}

/// Each accepted event is delivered and counted once, without a caller. Afterwards the dead endpoint delays no other.
async fn deliveries(cluster: Cluster, backlog: usize) -> Result<(), BoxError> {
    let idle_timeout = [100, 120_000][cluster.random(0..2) as usize];
    let (client, requests) = start(&cluster, cluster.random(1..4) as usize, idle_timeout).await?;
    let dead = enable(&client, "dead").await?;
    publish(&dead, backlog).await;
    let ok = enable(&client, "ok").await?;
    let busy = enable(&client, "busy").await?;
    let ((), to_ok, to_busy) =
        tokio::join!(cluster.chaos(secs(25)), publish_at_random(&cluster, &ok), publish_at_random(&cluster, &busy));

    let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
    let deadline = cluster.elapsed() + secs(90);
    for (url, (accepted, possible)) in [("ok", to_ok), ("busy", to_busy)] {
        let id = format!("endpoint/{url}");
        while !messages.tasks(Some(&id.as_str().try_into()?)).await?.is_empty() {
            assert!(cluster.elapsed() < deadline, "deliveries to {url} are left, and nobody calls their actor");
            cluster.advance(secs(1)).await;
        }
        let posted = requests.events(url);
        assert!(posted.is_superset(&accepted) && posted.is_subset(&possible), "{url}: {posted:?} of {accepted:?}");
        let saved: Endpoint = cluster.store().saved(id)?.ok_or("it has no state")?;
        assert_eq!((saved.delivered, saved.failed), (posted.len() as u64, 0), "{url}");
    }
    assert_eq!(messages.tasks(Some(&"endpoint/dead".try_into()?)).await?.len(), backlog);

    ok.call(event(99)).await?;
    ok.wait_for_task("99", millis(500)).await?;
    assert_eq!(requests.count("ok", "99"), 1);
    Ok(cluster.leave_all().await?)
}

#[test]
fn each_event_is_delivered_through_chaos() {
    seeds(1, async |cluster| deliveries(cluster, 100).await);
}

#[test]
#[ignore = "slow"]
fn five_hundred_seeds_pass() {
    Test::new().run(0..500, async |cluster| deliveries(cluster, 500).await);
}

#[test]
#[ignore = "slow"]
fn ten_seeds_pass_beside_20000_deliveries_to_a_dead_endpoint() {
    Test::new().run(500..510, async |cluster| deliveries(cluster, 20_000).await);
}
