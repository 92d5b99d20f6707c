//! The metrics of a running node and the alert rules, as `promtool` sees them.

use crate::cluster::Cluster;

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/deploy");

#[tokio::test]
async fn the_docs_and_the_alerts_name_metrics_that_exist() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    cluster.run(r#"haulout call job-1 count '{"by": 1}'; haulout call job-1 other"#).await.expect(5, &[]);
    let metrics = cluster.run("haulout metrics node-a").await;
    let counted = [r#"client_calls_succeeded_total{node="node-a"} 1"#, r#"client_calls_failed_total{node="node-a"} 1"#];
    metrics.expect(0, &[counted[0], counted[1], r#"haulout_clients_connected{node="node-a"}"#]);
    assert!(!metrics.text.contains(r#"store_request_duration_seconds_count{node="node-a"} 0"#));
    let pages = concat!(
        include_str!("../../../docs/monitoring.md"),
        include_str!("../../../docs/status.md"),
        include_str!("../../../docs/deploy/alerts.yml")
    );
    for name in pages.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| word.starts_with("haulout_")) {
        assert!(
            metrics.text.contains(&format!("\n{name}{{")) || metrics.text.contains(&format!("TYPE {name} ")),
            "{name}"
        );
    }
}

#[tokio::test]
#[ignore = "needs promtool"]
async fn promtool_accepts_the_metrics_and_the_alerts() {
    let cluster = Cluster::start(&[("node-a", "jobs,mail")]).await;
    cluster.run("haulout metrics node-a > text && promtool check metrics < text").await.expect(0, &[]);
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/alerts.yml");
    let output = cluster
        .shell(&format!("promtool check rules {DEPLOY}/alerts.yml && promtool test rules {tests}"))
        .output()
        .await
        .unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}
