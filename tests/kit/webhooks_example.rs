//! The endpoints of `examples/webhooks`: their rates and retries, and their deliveries under `chaos`.

#[path = "../../examples/webhooks/endpoint.rs"]
mod endpoint;
#[path = "../../examples/webhooks/http.rs"]
mod http;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use haulout::actor::ActorRef;
use haulout::testing::{Cluster, Host, Test, seeds};
use haulout::{BoxError, CallError, Client};
use tokio::task::JoinSet;

use self::endpoint::{Endpoint, LOG, Publish, Settings, Status};
use self::http::Http;
use crate::{millis, secs};

/// The URL and the event of each request.
#[derive(Clone, Default)]
struct Requests(Arc<Mutex<Vec<(String, String)>>>);

impl Requests {
    fn to(&self, url: &str) -> Vec<String> {
        let all = self.0.lock().unwrap();
        all.iter().filter(|(to, _)| to == url).map(|(_, event_id)| event_id.clone()).collect()
    }

    fn count(&self, url: &str, event_id: &str) -> usize {
        self.to(url).iter().filter(|other| *other == event_id).count()
    }

    fn events(&self, url: &str) -> BTreeSet<String> {
        self.to(url).into_iter().collect()
    }
}

async fn start(cluster: &Cluster, nodes: usize, idle_timeout: u64) -> Result<(Client, Requests), BoxError> {
    let requests = Requests::default();
    let logged = requests.clone();
    let log = move |url: &str, event_id: &str| {
        let is_repeat = logged.count(url, event_id) > 0;
        logged.0.lock().unwrap().push((url.into(), event_id.into()));
        is_repeat
    };
    let options = endpoint::options(Http { log: Arc::new(log) }).idle_timeout(millis(idle_timeout));
    let service =
        async move |host: Host| Ok(host.scope("s").await?.actor_with::<Endpoint>(options.clone()).join().await?);
    cluster.start(nodes, service).await?;
    Ok((cluster.client("s").await?, requests))
}

fn settings(url: &str) -> Settings {
    Settings { url: url.into(), per_second: 20, is_enabled: true, is_in_order: url.starts_with("ordered") }
}

/// Its URL is also its key.
async fn enable(client: &Client, url: &str) -> Result<ActorRef<Endpoint>, CallError> {
    let endpoint = client.actor::<Endpoint>(url);
    endpoint.call(settings(url)).await?;
    Ok(endpoint)
}

fn event(number: usize) -> Publish {
    Publish { event_id: number.to_string(), body: "{}".into() }
}

async fn publish(endpoint: &ActorRef<Endpoint>, count: usize) {
    for first in (0..count).step_by(500) {
        let calls = (first..count.min(first + 500)).map(|number| endpoint.call(event(number)).into_future());
        assert!(JoinSet::from_iter(calls).join_all().await.into_iter().all(|reply| reply == Ok(())));
    }
}

#[test]
#[ignore = "slow"]
fn a_delivery_is_retried_for_three_days_and_ten_failures_pause_the_endpoint() {
    seeds(1, async |cluster| {
        let (client, requests) = start(&cluster, 1, 120_000).await?;
        let endpoint = enable(&client, "refusing").await?;
        publish(&endpoint, 10).await;

        cluster.skip_in_steps(secs(71 * 3_600)).await;
        assert_eq!(endpoint.call(Status {}).await?.failed, 0);
        assert!((20..=25).contains(&requests.count("refusing", "0")));

        cluster.skip_in_steps(secs(8 * 3_600)).await;
        let status = endpoint.call(Status {}).await?;
        assert_eq!((status.failed, status.settings.is_enabled), (10, false));
        let log = cluster.store().rows("endpoint/refusing", LOG);
        assert_eq!(log.len(), requests.to("refusing").len());
        let (number, (event_id, result)) = &log[0];
        assert_eq!((*number, event_id.as_str()), (1, "0"));
        assert!(result.starts_with("connection refused; retried in "), "{result}");

        // The customer repairs the endpoint under another URL, and gets what has waited.
        endpoint.call(event(11)).await?;
        cluster.advance(secs(1)).await;
        endpoint.call(settings("ok")).await?;
        endpoint.wait_for_task("11", secs(1)).await?;
        assert_eq!((requests.count("refusing", "11"), requests.count("ok", "11")), (0, 1));
        Ok(())
    });
}

#[test]
fn events_that_have_outlasted_a_long_pause_get_their_attempt() {
    seeds(1, async |cluster| {
        let (client, _) = start(&cluster, 1, 2_000).await?;
        let endpoint = client.actor::<Endpoint>("ok");
        endpoint.call(Settings { is_enabled: false, ..settings("ok") }).await?;
        publish(&endpoint, 30).await;
        cluster.advance(secs(3)).await;
        cluster.skip(secs(4 * 86_400)).await;
        endpoint.call(settings("ok")).await?;
        cluster.advance(secs(3)).await;
        let status = endpoint.call(Status {}).await?;
        assert_eq!((status.settings.is_enabled, status.delivered, status.failed), (true, 30, 0));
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

#[test]
fn a_store_that_takes_a_second_for_each_statement_costs_no_attempt() {
    seeds(1, async |cluster| {
        let (client, requests) = start(&cluster, 1, 120_000).await?;
        let ok = enable(&client, "ok").await?;
        let ordered = enable(&client, "ordered").await?;
        cluster.store().slow(secs(1));
        tokio::join!(publish(&ok, 40), publish(&ordered, 5));
        ok.wait_for_task("39", secs(30)).await?;
        ordered.wait_for_task("4", secs(30)).await?;
        assert_eq!((requests.to("ok").len(), ok.call(Status {}).await?.attempts), (40, 40));
        assert_eq!(
            (requests.to("ordered"), cluster.failures()),
            (Vec::from_iter((0..5).map(|n| n.to_string())), vec![])
        );
        Ok(())
    });
}

/// Publishes events at random times. Returns those that were accepted, and those that may have been.
async fn publish_at_random(cluster: &Cluster, endpoint: &ActorRef<Endpoint>) -> (BTreeSet<String>, BTreeSet<String>) {
    let mut accepted = BTreeSet::new();
    let mut possible = BTreeSet::new();
    for number in 0..20 {
        let reply = endpoint.call(event(number)).key(number).within(secs(2)).await;
        if reply == Ok(()) {
            accepted.insert(number.to_string());
        }
        if matches!(reply, Ok(()) | Err(CallError::InDoubt(_))) {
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
    let ordered = enable(&client, "ordered/busy").await?;
    let paused = client.actor::<Endpoint>("paused");
    paused.call(Settings { is_enabled: false, ..settings("paused") }).await?;
    let (to_ok, to_busy, to_ordered, to_paused, ()) = tokio::join!(
        publish_at_random(&cluster, &ok),
        publish_at_random(&cluster, &busy),
        publish_at_random(&cluster, &ordered),
        publish_at_random(&cluster, &paused),
        cluster.chaos(secs(25)),
    );
    assert_eq!(requests.to("paused"), [""; 0]);
    paused.call(settings("paused")).within(secs(30)).await?;

    let messages = cluster.store().handle().messages(&cluster.config().cluster, "s");
    let deadline = cluster.elapsed() + secs(150);
    let accepted_in_order = to_ordered.0.clone();
    for (url, (accepted, possible)) in
        [("ok", to_ok), ("busy", to_busy), ("ordered/busy", to_ordered), ("paused", to_paused)]
    {
        let id = format!("endpoint/{url}");
        while !messages.tasks(Some(&id.as_str().try_into()?)).await?.is_empty() {
            assert!(cluster.elapsed() < deadline, "deliveries to {url} are left, and nobody calls their actor");
            cluster.advance(secs(1)).await;
        }
        let posted = requests.events(url);
        assert!(posted.is_superset(&accepted) && posted.is_subset(&possible), "{url}: {posted:?} of {accepted:?}");
        let saved: Endpoint = cluster.store().saved(&id)?.ok_or("it has no state")?;
        assert_eq!((saved.delivered, saved.failed), (posted.len() as u64, 0), "{url}");
        let log = cluster.store().rows(id, LOG);
        assert_eq!(log.iter().filter(|(_, (_, result))| result == "delivered").count(), posted.len(), "{url}");
        assert!(log.len() <= requests.to(url).len(), "{url} has logged more attempts than it has made");
    }
    // A replaced run may repeat its last request late, so only the first request for each event counts.
    let mut seen = BTreeSet::new();
    let mut firsts = requests.to("ordered/busy");
    firsts.retain(|event_id| accepted_in_order.contains(event_id) && seen.insert(event_id.clone()));
    assert!(firsts.is_sorted_by_key(|event_id| event_id.parse::<u32>().unwrap()), "{firsts:?}");
    let log = cluster.store().rows("endpoint/ordered/busy", LOG);
    for [(_, (event_id, result)), (_, (next_id, _))] in log.array_windows() {
        assert!(result == "delivered" || event_id == next_id, "{next_id} has overtaken {event_id}");
    }
    assert_eq!(messages.tasks(Some(&"endpoint/dead".try_into()?)).await?.len(), backlog);

    ok.call(event(99)).await?;
    ok.wait_for_task("99", millis(500)).await?;
    assert_eq!(requests.count("ok", "99"), 1);
    Ok(cluster.leave_all().await?)
}

#[test]
#[ignore = "slow"]
fn each_event_is_delivered_through_chaos() {
    seeds(1, async |cluster| deliveries(cluster, 100).await);
}

#[test]
#[ignore = "slow"]
fn five_hundred_seeds_pass() {
    Test::new().run(crate::long_run(0..500), async |cluster| deliveries(cluster, 500).await);
}

#[test]
#[ignore = "slow"]
fn ten_seeds_pass_beside_20000_deliveries_to_a_dead_endpoint() {
    Test::new().run(crate::long_run(500..510), async |cluster| deliveries(cluster, 20_000).await);
}
