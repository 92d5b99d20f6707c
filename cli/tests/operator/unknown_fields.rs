//! A field that the service has removed is named by the status, and an export keeps the order of the service's versions.

use serde_json::json;

use crate::cluster::Cluster;

#[tokio::test]
async fn the_status_names_a_kept_field_without_changing_its_exit_code() {
    let mut cluster = Cluster::without_nodes();
    let lines = [
        json!({"type": "begin", "format": 4, "cluster": "haulout"}),
        json!({"type": "state", "scope": "diaries", "id": "diary/ann", "value": {"count": 0, "phone": "555-0100"}}),
        json!({"type": "end", "count": 1}),
    ];
    std::fs::write(cluster.folder.join("old.jsonl"), lines.map(|line| format!("{line}\n")).concat()).unwrap();
    cluster.run("haulout store import old.jsonl").await.expect(0, &["states: 1"]);
    cluster.add("node-a", "diaries").await;
    cluster.run(r#"haulout call --actor diary/ann write '{"text": "hello"}'"#).await.expect(0, &["hello"]);

    let phrases =
        ["Nothing needs attention.", "Notices:", "the unknown field \"phone\"", "diary/ann", "drop_unknown_fields"];
    cluster.run("haulout status").await.expect(0, &phrases);
    let status = cluster.json("haulout status").await;
    assert_eq!(status["scopes"][0]["notices"][0]["child"], "diary/ann");
    assert_eq!(cluster.json("haulout state get diary/ann").await, json!({"count": 1, "phone": "555-0100"}));
}

#[tokio::test]
async fn an_export_has_the_versions_that_no_listing_shows() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    cluster.run(r#"haulout call --actor diary/ann write '{"text": "hello"}'"#).await.expect(0, &["hello"]);
    cluster.run("haulout keys list").await.expect(0, &["No key was found."]);

    let copy = "haulout store export > all.jsonl && haulout store import all.jsonl --store sqlite:copy.db";
    cluster.run(copy).await.expect(0, &["rows: 1."]);
    let exports = [
        "haulout store export --store sqlite:copy.db | grep haulout:versions",
        "haulout store export --without-messages | grep haulout:versions",
    ];
    let original = cluster.run("haulout store export | grep haulout:versions").await.text;
    assert_eq!(original.lines().count(), 1);
    for export in exports {
        assert_eq!(cluster.run(export).await.text, original);
    }
}
