//! The metrics of a running node and the alert rules, as `promtool` sees them.

use serde_json::json;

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
        include_str!("../../../docs/troubleshooting.md"),
        include_str!("../../../docs/deploy/alerts.yml")
    );
    for name in pages.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| word.starts_with("haulout_")) {
        assert!(
            metrics.text.contains(&format!("\n{name}{{")) || metrics.text.contains(&format!("TYPE {name} ")),
            "{name}"
        );
    }
}

/// A scope with characters that the program escapes for a terminal, and with those that the text format of Prometheus escapes.
const ODD_SCOPE: &str = "a\tb\u{200f}\"c\\";

#[tokio::test]
async fn a_label_has_only_the_escapes_of_prometheus() {
    let cluster = Cluster::start(&[("node-a", &format!("jobs,{ODD_SCOPE}"))]).await;
    cluster.run("haulout metrics node-a > text").await.expect(0, &[]);
    let text = std::fs::read_to_string(cluster.folder.join("text")).unwrap();
    assert!(text.contains("{node=\"node-a\",scope=\"a\tb\u{200f}\\\"c\\\\\"} "), "{text}");
}

#[tokio::test]
#[ignore = "needs promtool"]
async fn promtool_accepts_the_metrics_and_the_alerts() {
    let cluster = Cluster::start(&[("node-a", &format!("jobs,{ODD_SCOPE}"))]).await;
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

/// Goal: the rules see a first panic, and the loss of all processes. Method: promtool gets the metrics of a real node as its only sample
/// for a while, and then none.
#[tokio::test]
#[ignore = "needs promtool"]
async fn a_first_panic_and_the_end_of_all_nodes_raise_alerts() {
    let cluster = crate::bank::start(&["node-a"], 0).await;
    cluster.run(&format!("haulout call account/bob open {}", usize::MAX)).await.expect(5, &["panicked"]);
    let metrics = cluster.run("haulout metrics node-a > text").await;
    metrics.expect(0, &[]);
    let text = std::fs::read_to_string(cluster.folder.join("text")).unwrap();
    let samples = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '));
    let input = samples.map(|(series, value)| json!({"series": series, "values": format!("_x2 {value}x5 stale")}));
    let firing = |minute: u32, alert: &str| {
        json!({
            "expr": r#"count by (alertname) (ALERTS{alertstate="firing", alertname=~"HauloutAbsent|HauloutHandlersPanicking"})"#,
            "eval_time": format!("{minute}m"),
            "exp_samples": [{"labels": format!(r#"{{alertname="{alert}"}}"#), "value": 1}],
        })
    };
    let checks = [firing(4, "HauloutHandlersPanicking"), firing(15, "HauloutAbsent")];
    let test = json!({"interval": "1m", "input_series": Vec::from_iter(input), "promql_expr_test": checks});
    let file = json!({"rule_files": [format!("{DEPLOY}/alerts.yml")], "tests": [test]});
    std::fs::write(cluster.folder.join("test.yml"), file.to_string()).unwrap();
    cluster.run("promtool test rules test.yml").await.expect(0, &["SUCCESS"]);
}
