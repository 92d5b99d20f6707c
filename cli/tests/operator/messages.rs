//! `haulout messages`.

use rustix::process::Signal;
use serde_json::json;

use crate::bank::{self, list};
use crate::cluster::{Cluster, until};
use crate::guide::follow;
use crate::lines::{Message, write_file};

/// Goal: each command changes exactly what it names. Method: the node is killed first, so that no attempt interferes.
#[tokio::test]
async fn messages_are_listed_retried_and_deleted() {
    let mut cluster = bank::start(&["node-a"], 1_100).await;
    let phrases = ["messages 1 pending", "Pending messages:", "overdue by 2h", "last error cannot book"];
    cluster.run("haulout describe account/bob").await.expect(0, &phrases);
    assert_eq!(cluster.json("haulout describe account/bob").await["messages"][0]["value"]["cents"], 30);
    cluster.end("node-a", Signal::KILL).await;
    let request = r#"to account/alice alarm interest\n request credit {"cents":1,"note":"\u001b[31m"}"#;
    let phrases =
        [request, "overdue by 3h attempts", r"last error cannot book \u{1b}[31m next retry", "to account/bob"];
    follow(&cluster, "haulout messages list --overdue").await.expect(0, &phrases);
    let all = list(&cluster, "--limit 2000").await;
    assert_eq!((all.len(), &all[1]["value"]["cents"], &all[2]["overdue_seconds"]), (1_102, &json!(30), &json!(null)));
    assert_eq!(all[1]["starts_kind"], "account");
    let [interest, to_bob, bonus] = [0, 1, 2].map(|at| all[at]["id"].as_str().unwrap());
    assert_eq!(cluster.run("haulout messages list --child account/bob --quiet").await.text, format!("{to_bob}\n"));

    follow(&cluster, "haulout messages retry --child account/bob").await.expect(0, &["1 message will"]);
    let waiting =
        async || Vec::from_iter(list(&cluster, "--overdue").await.iter().map(|it| it["retry_at"].is_string()));
    assert_eq!(waiting().await, [true, false]);
    follow(&cluster, "haulout messages retry --overdue").await.expect(0, &["2 messages will"]);
    assert_eq!(waiting().await, [false, false]);

    for (line, code, phrase) in [
        ("list", 0, "There are more than 100"),
        ("list --overdue --limit 2 --json", 0, r#""more":false"#),
        ("list --child nobody", 0, "No message is pending"),
        ("list", 0, "All 1102 by request and error: REQUEST COUNT OVERDUE FIRST DUE LAST ERROR credit 1100 0"),
        ("list --summary --overdue --json", 0, r#""count":2,"#),
        ("list --request fee", 0, "No message with this request is pending"),
        ("retry --request credit --child account/bob", 0, "1 message will"),
        ("delete --request fee", 3, "no such message"),
        ("delete 1-2-3 --request credit --json", 2, "cannot be used"),
        ("retry --json", 2, "required"),
        ("delete --overdue --json", 2, "required"),
        ("delete account/bob --json", 2, "invalid value"),
        ("delete 1-2-3 --child account/bob --json", 2, "cannot be used"),
        ("delete 1-2-3", 3, "no such message"),
        (&format!("retry {bonus}"), 3, "no such message is pending and due"),
        (&format!("retry {interest} {interest}"), 0, "1 message will"),
        (&format!("delete {bonus} 1-2-3"), 1, "because not pending: 1"),
        ("delete --child account/alice --overdue", 0, "Deleted 1 message."),
        ("delete --child account/alice", 0, "Deleted 1099 messages."),
    ] {
        cluster.run(&format!("haulout messages {line}")).await.expect(code, &[phrase]);
    }
    cluster.add("node-b", "bank").await;
    assert_eq!(bank::repair(&cluster).await, [100, 30]);
}

/// Method: 5,500 fees fail beside two credits. They are retried and deleted while the node keeps trying them.
#[tokio::test]
#[ignore = "slow"]
async fn thousands_of_failing_messages_are_summarized_and_selected_by_request() {
    let cluster = bank::start(&["node-a"], 0).await;
    cluster.run("haulout call account/alice charge 5500").await.expect(0, &[]);
    until("all have failed", async || {
        let all = cluster.json("haulout messages list --summary").await;
        let rows = all["summary"].as_array().unwrap().iter();
        let rows = Vec::from_iter(rows.map(|it| json!([it["request"], it["messages"], it["errors_differ"]])));
        let expected = [json!(["fee", 4_400, true]), json!(["fee", 1_100, false]), json!(["credit", 2, false])];
        (rows == expected && all["count"] == 5_502).then_some(()).ok_or(all.to_string())
    })
    .await;
    let rows = ["fee 4400", "several, such as: fee 1 is unknown", "fee 1100", "the ledger is closed", "credit 2 2"];
    follow(&cluster, "haulout messages list --summary").await.expect(0, &rows);
    cluster.run("haulout messages list").await.expect(0, &["All 5502 by request and error:", "fee 4400"]);
    cluster.run("haulout describe account/bob").await.expect(0, &["1000 or more pending", "The first 5 pending"]);
    assert_eq!(list(&cluster, "--request credit").await.len(), 2);
    cluster.run("haulout messages retry --request fee").await.expect(0, &["5500 messages will"]);
    cluster.run("haulout messages delete --request fee").await.expect(0, &["Deleted 5500 messages"]);
    assert_eq!(bank::repair(&cluster).await, [101, 30]);
}

#[tokio::test]
async fn a_call_starts_an_idle_actor() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "bank").await;
    cluster.run("haulout call account/carol open 0").await.expect(3, &["add --actor"]);
    cluster.run("haulout call --actor carol open 0").await.expect(2, &["KIND/KEY"]);
    cluster.run("haulout call --actor account/carol open 0").await.expect(0, &[]);
    assert_eq!(cluster.json("haulout state get account/carol").await["cents"], 100);
    cluster.run("haulout describe account/carol").await.expect(0, &["on demand", "arguments none"]);
}

#[tokio::test]
async fn a_large_body_does_not_bury_the_error() {
    let cluster = Cluster::without_nodes();
    let text = "é".repeat(30_000);
    let body = rmp_serde::to_vec(&text).unwrap();
    write_file(&cluster, [Message { error: Some("it is too long"), ..Message::new(1, "diary/ann", &body) }.line()]);
    cluster.run("haulout store import file").await.expect(0, &[]);
    let listed = cluster.run("haulout messages list").await;
    listed.expect(0, &["more bytes: see --json", "last error it is too long"]);
    assert!(listed.text.lines().count() < 12, "{}", listed.text);
    assert_eq!(list(&cluster, "").await[0]["value"], text);
}
