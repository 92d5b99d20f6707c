//! The backfill of `docs/reports.md`. `tests/store_api/reports.rs` runs its SQL.

mod tenant;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::testing::{Cluster, Host, seeds};
use haulout::{BoxError, Supervisor};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use self::tenant::{Backfill, Begin, Charge, SUMMARY, Summary, Tenant, backfill_options};
use crate::{millis, secs};

/// The tenant of a release that had no summary.
#[derive(Default, Serialize, Deserialize)]
struct OldTenant {
    invoices: u64,
    cents: u64,
}

impl Actor for OldTenant {
    const KIND: &'static str = "tenant";
    type Requests = (Charge,);
}

impl Handle<Charge> for OldTenant {
    async fn handle(&mut self, Charge { cents }: Charge, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.invoices += 1;
        self.cents += cents;
        Ok(())
    }
}

async fn service(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope("s").await?.actor::<Tenant>().actor_with::<Backfill>(backfill_options()).join().await?)
}

/// Stores tenants without a summary, deploys the release that has one, and begins the backfill.
async fn begin(cluster: &Cluster, tenants: u64) -> Result<(), BoxError> {
    cluster.start(2, async |host: Host| Ok(host.scope("s").await?.actor::<OldTenant>().join().await?)).await?;
    let client = cluster.client("s").await?;
    let calls = (0..tenants).map(|key| client.actor::<OldTenant>(key).call(Charge { cents: key }).into_future());
    for reply in JoinSet::from_iter(calls).join_all().await {
        reply?;
    }
    cluster.deploy(service).await?;
    Ok(client.actor::<Backfill>("summaries").call(Begin {}).await?)
}

fn summarized(cluster: &Cluster, tenants: u64) -> u64 {
    let is_right = |key: &u64| {
        cluster.store().rows(format!("tenant/{key}"), SUMMARY) == [(0, Summary { invoices: 1, cents: *key })]
    };
    (0..tenants).filter(is_right).count() as u64
}

async fn check_end(cluster: &Cluster, tenants: u64) -> Result<(), BoxError> {
    cluster.client("s").await?.actor::<Backfill>("summaries").wait_for_task("visit", secs(200)).await?;
    let backfill: Backfill = cluster.store().saved("backfill/summaries")?.ok_or("it has no state")?;
    assert_eq!((backfill.result, summarized(cluster, tenants)), (Some(Ok(())), tenants));
    Ok(())
}

#[test]
fn a_backfill_keeps_its_pace_and_outlasts_a_crash_and_an_outage_without_a_failure() {
    seeds(1, async |cluster| {
        begin(&cluster, 120).await?;
        cluster.advance(millis(1_000)).await;
        assert!((25..=51).contains(&summarized(&cluster, 120)), "{}", summarized(&cluster, 120));
        cluster.node_of("s", "backfill/summaries").crash();
        cluster.advance(millis(1_000)).await;
        cluster.store().down();
        cluster.advance(secs(8)).await;
        cluster.store().up();
        check_end(&cluster, 120).await?;
        assert_eq!(cluster.failures().iter().find(|failure| failure.contains("visit-tenants")), None);
        Ok(())
    });
}

/// Method: the last tenants are deleted when the task has listed them, and is still calling the first ones.
#[test]
fn a_backfill_brings_no_deleted_tenant_back() {
    seeds(1, async |cluster| {
        begin(&cluster, 60).await?;
        cluster.advance(millis(200)).await;
        let client = cluster.client("s").await?;
        let keys = client.actor_keys::<Tenant>(None).await?;
        let (kept, deleted) = keys.split_at(55);
        for key in deleted {
            client.delete_child(format!("tenant/{key}")).await?;
        }
        let visited = summarized(&cluster, 60);
        assert!((1..55).contains(&visited), "{visited}");

        client.actor::<Backfill>("summaries").wait_for_task("visit", secs(200)).await?;
        let backfill: Backfill = cluster.store().saved("backfill/summaries")?.ok_or("it has no state")?;
        assert_eq!(backfill.result, Some(Ok(())));
        assert_eq!(client.actor_keys::<Tenant>(None).await?, kept);
        assert_eq!(summarized(&cluster, 60), 55);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_backfill_of_several_pages_visits_every_tenant_through_chaos() {
    seeds(20, async |cluster| {
        begin(&cluster, 1_100).await?;
        cluster.chaos(secs(20)).await;
        check_end(&cluster, 1_100).await
    });
}
