//! Finding trouble without knowing an id.

use rustix::process::Signal;

use super::one_node;
use crate::cluster::{Cluster, DEADLINE, has, soon, until};
use crate::guide::follow;

#[tokio::test]
async fn a_crash_loop_and_a_full_inbox_are_found() {
    let cluster = one_node().await;
    cluster.run(r#"haulout start Mailer job '{"target": "", "error": "no route"}'"#).await.expect(0, &[]);
    cluster.run(r#"haulout start stuck echo stuck --raw && haulout call job-3 count '{"by": 1}'"#).await.expect(0, &[]);
    assert_eq!(cluster.json("haulout top --limit 1").await["scopes"][0]["by_rate"][0]["id"], "job-3");
    // It hangs in the first.
    for stuck in vec![cluster.client("jobs").await.child("stuck"); 4] {
        tokio::spawn(async move { stuck.call_raw("x", "", 2 * DEADLINE).await });
    }
    until("the others wait", async || {
        let top = cluster.json("haulout top").await;
        top["scopes"][0]["by_inbox"][0]["inbox"].eq(&3).then_some(()).ok_or(top.to_string())
    })
    .await;
    let table = "Largest inboxes in jobs: ID KIND NODE REQUESTS/MIN INBOX OLDEST stuck echo node-a";
    follow(&cluster, "haulout top").await.expect(0, &[table]);
    for (line, phrases) in [
        ("haulout describe Mailer", ["first failure", "next retry", "1 pending for the last failure"]),
        ("haulout explain Mailer", ["failures in a row", "last failure", "next retry"]),
        ("haulout children -i mAIL", ["Mailer", "failing", ", next in"]),
        ("haulout status", ["in a row). Since", "echo 1 running", "job 30 running, 1 failing"]),
    ] {
        until("it backs off", async || {
            let text = cluster.run(line).await.text;
            phrases.iter().try_for_each(|phrase| has(&text, phrase))
        })
        .await;
    }
    for (flags, first) in [("--sort kind", "stuck"), ("--sort kind -r", "job-9"), ("--sort restarts", "Mailer")] {
        assert_eq!(cluster.json(&format!("haulout children {flags} --limit 1")).await["children"][0]["id"], first);
    }
    cluster.run("haulout children mAIL").await.expect(0, &["No child matches"]);
}

#[tokio::test]
async fn events_are_filtered_and_new_scopes_are_followed() {
    let mut cluster = one_node().await;
    cluster.run("haulout terminate job-1 && haulout terminate job-2").await.expect(0, &[]);
    let line = "haulout events --event terminated";
    for (flags, child) in [("--limit 1 --since 1h --node node-a", "job-2"), ("--child job-1", "job-1")] {
        assert_eq!(cluster.json(&format!("{line} {flags}")).await["child"], child);
    }
    for flags in ["--since 0s", "--node node-b", "--kind echo"] {
        cluster.run(&format!("{line} {flags}")).await.expect(0, &["No event matches"]);
    }
    cluster.run("haulout events --kind job").await.expect(0, &["job-0 started"]);
    let (_events, mut lines) = cluster.spawn(&format!("{line} --limit 1 --follow"));
    let mut next = async || soon("an event", lines.next_line()).await.unwrap().unwrap();
    has(&next().await, "job-2 was terminated").unwrap();
    cluster.add("node-b", "mail").await;
    cluster.run("haulout -s mail start one echo --raw && haulout -s mail terminate one").await.expect(0, &[]);
    while has(&next().await, "mail: one was terminated").is_err() {}
}

#[tokio::test]
async fn a_crash_is_listed_once_and_the_last_node_is_drained_with_a_warning() {
    let mut cluster = Cluster::start(&[("node-a", "jobs,mail"), ("node-b", "jobs,mail")]).await;
    let plan = cluster.run("haulout plan --without node-b").await.text;
    assert!(plan.starts_with("In jobs") && plan.lines().nth(1).unwrap().starts_with("In mail"), "{plan}");
    cluster.end("node-b", Signal::KILL).await;
    until("it is lost", async || has(&cluster.run("haulout status").await.text, "replaced it (also in mail). Since"))
        .await;
    cluster.run("haulout status").await.expect(1, &["1.4.0 - - - KIND"]);
    let folded = "children were taken over from node-b";
    until("the moves are folded", async || has(&cluster.run("haulout events").await.text, folded)).await;
    let drain = cluster.run("haulout drain node-a 2>&1").await.text;
    assert!(drain.starts_with("node-a is the last node that can run children in jobs."), "{drain}");
}
