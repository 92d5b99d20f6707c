//! Follows `docs/operating.md`.

use rustix::process::Signal;

use crate::cluster::{Cluster, Printed, has, soon, until};
use crate::service::JOBS;

/// Runs a command that the guide shows.
pub(crate) async fn follow(cluster: &Cluster, line: &str) -> Printed {
    assert!(include_str!("../../../docs/operating.md").contains(&format!("$ {line}\n")), "the guide lacks: {line}");
    cluster.run(line).await
}

pub(crate) async fn find_out_why_a_child_is_unplaced(cluster: &Cluster) {
    let member = concat!("node-b up 1.4.0 ", env!("CARGO_PKG_VERSION"));
    follow(cluster, "haulout status")
        .await
        .expect(0, &["Nothing needs attention", "30 running", member, "Store: works"]);
    cluster
        .run(r#"haulout start report job '{"target": "x"}' --label zone=north"#)
        .await
        .expect(1, &["It is unplaced"]);
    follow(cluster, "haulout status")
        .await
        .expect(1, &["Needs attention: - report is unplaced", "30 running, 1 unplaced"]);
    follow(cluster, "haulout explain report").await.expect(1, &["node-a lacks the label zone=north", "Since"]);
    follow(cluster, "haulout children --condition unplaced,failing").await.expect(0, &["RESTARTS report job unplaced"]);
}

pub(crate) async fn plan_and_drain(cluster: &Cluster) {
    cluster.run("haulout start pinned echo --raw --label host=node-b").await.expect(0, &[]);
    cluster.settle(JOBS + 1).await;
    let before = cluster.places().await;
    let plan = cluster.json("haulout plan --without node-b").await;
    let mut expected = before.clone();
    for planned in plan["scopes"][0]["moves"].as_array().unwrap().iter().filter(|it| !it["to"].is_null()) {
        expected.insert(planned["id"].as_str().unwrap().into(), planned["to"].as_str().unwrap().into());
    }
    assert_ne!(expected, before);
    follow(cluster, "haulout plan --without node-b")
        .await
        .expect(1, &["pinned echo node-b nowhere", "1 child can't move"]);
    follow(cluster, "haulout drain node-b")
        .await
        .expect(1, &["node-b is drained", "jobs pinned no other member can run it"]);
    until("the plan comes true", async || {
        cluster.places().await.eq(&expected).then_some(()).ok_or(format!("{expected:?}"))
    })
    .await;
    cluster.run("haulout status").await.expect(1, &["node-b drained"]);
    cluster.run("haulout restart pinned").await.expect(5, &["it would not start again"]);
    follow(cluster, "haulout undrain node-b").await.expect(0, &[]);
    until("the children are back", async || {
        cluster.places().await.eq(&before).then_some(()).ok_or(format!("{before:?}"))
    })
    .await;
}

/// Returns a child that was on the killed node, and its new node.
pub(crate) async fn kill_a_node_and_read_what_happened(cluster: &mut Cluster) -> (String, String) {
    let (id, _) = cluster.places().await.into_iter().find(|(_, node)| node == "node-c").unwrap();
    let (_events, mut lines) = cluster.spawn("haulout events --follow");
    cluster.end("node-c", Signal::KILL).await;
    cluster.settle(JOBS + 1).await;
    let node = cluster.places().await.remove(&id).unwrap();
    let phrases = [
        &format!("{id} is running: it runs on {node}"),
        &format!("{node} was taken over from node-c"),
        r#""target":"db:5432""#,
    ];
    cluster.run(&format!("haulout describe {id}")).await.expect(0, &phrases);
    let mut printed = String::new();
    while ["node-c joined", "node-b was drained by ana@", "node-c crashed", "taken over from node-c"]
        .iter()
        .any(|it| has(&printed, it).is_err())
    {
        printed += &format!("{}\n", soon(&printed, lines.next_line()).await.unwrap().unwrap());
    }
    assert_eq!(printed.matches("node-c joined").count() + printed.matches("declared down").count(), 1, "{printed}");
    until("the takeover is logged", async || has(&cluster.log(&node), "child was taken over from node-c")).await;
    (id, node)
}

async fn change_a_child(cluster: &Cluster) {
    follow(cluster, r#"haulout start job-7 job '{"target": "db:5432"}'"#)
        .await
        .expect(0, &["exists already, with the same spec"]);
    follow(cluster, r#"haulout call job-7 count '{"by": 2}'"#).await.expect(0, &[r#""total": 2"#]);
    follow(cluster, "haulout restart job-7").await.expect(0, &[]);
    cluster.run(r#"haulout call job-7 count '{"by": 3}' --json"#).await.expect(0, &[r#"{"total":5}"#]);
    follow(cluster, "haulout describe job-7")
        .await
        .expect(0, &["was told to restart by ana@", "restarted", "inbox 0 waiting", "saved state 8 bytes"]);
    follow(cluster, "haulout terminate job-7").await.expect(0, &[]);
    until("it has ended", async || has(&cluster.run("haulout describe job-7").await.text, "does not exist any more"))
        .await;
    cluster.run("haulout describe job-7").await.expect(0, &["was terminated by ana@"]);
    until("it is logged", async || has(&cluster.log("node-a"), "child was terminated by ana@")).await;
}

async fn use_the_store(cluster: &Cluster) {
    follow(cluster, "haulout state get job-7").await.expect(0, &[r#""total": 5"#]);
    follow(cluster, "haulout store export > backup.jsonl").await.expect(0, &[]);
    follow(cluster, "haulout state delete job-7").await.expect(0, &[]);
    cluster.run("haulout state get job-7").await.expect(3, &["no saved state"]);
    follow(cluster, "haulout store import backup.jsonl --store sqlite:copy.db")
        .await
        .expect(0, &["states: 1, children: 31"]);
    cluster.run("haulout state get job-7 --store sqlite:copy.db").await.expect(0, &[r#""total": 5"#]);
    follow(cluster, "haulout store schema").await.expect(0, &["CREATE TABLE"]);
}

#[tokio::test]
#[ignore = "slow"]
async fn an_operator_follows_the_guide() {
    let mut cluster = Cluster::three().await;
    find_out_why_a_child_is_unplaced(&cluster).await;
    plan_and_drain(&cluster).await;
    kill_a_node_and_read_what_happened(&mut cluster).await;
    change_a_child(&cluster).await;
    use_the_store(&cluster).await;
}
