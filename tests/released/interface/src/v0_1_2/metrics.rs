//! The new metrics, and their text for Prometheus.

use haulout::{Figure, FigureKind, Stats};

use super::fixture::{Add, cart, join, memory, scope};
use crate::figures::are_listed;
use crate::service::LONG;
use crate::v0_1_1::metrics::numbered;

#[test]
fn every_new_field_is_listed_under_its_name() {
    let mut stats = Stats::default();
    let counters = numbered!(stats =>
        call_connections_dead calls_in_doubt calls_retried calls_succeeded calls_undelivered client_calls_failed
        client_calls_succeeded detached_sends_failed leases_lost removed_failing requests_taken runs_superseded
        starts_from_reserve starts_on_demand starts_without_room states_loaded states_saved stops_idle store_comparisons
        store_failures store_requests
    );
    let gauges = numbered!(stats => calls_in_flight clients_connected drained);
    let scope_gauges = numbered!(stats.scopes => store_failing);
    let listed: Vec<Figure> = stats.figures().collect();
    are_listed(&counters, FigureKind::Counter, "haulout_", &listed);
    are_listed(&gauges, FigureKind::Gauge, "haulout_", &listed);
    are_listed(&scope_gauges, FigureKind::Gauge, "haulout_scope_", &stats.scopes.figures().collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_text_for_prometheus_has_the_names_that_alerts_use() {
    let supervisor = join(scope("scraped", None, &memory().await).await).await;
    supervisor.on_demand(cart("a")).call(Add(1)).within(LONG).await.unwrap();
    let text: String = supervisor.node().prometheus_text().await.unwrap();
    let names = "call_duration_seconds_bucket calls_in_doubt_total calls_succeeded_total calls_undelivered_total \
                 duplicate_seconds_total orphan_seconds_total rejoins_total restarts_total scope_children_unplaced \
                 scope_members scope_orphan_max_seconds scope_store_failing states_lost_total \
                 store_request_duration_seconds_bucket";
    for name in names.split(' ').map(|name| format!("haulout_{name}")) {
        assert!(text.lines().any(|line| line.split(['{', ' ']).next() == Some(&name)), "{name}");
    }
}
