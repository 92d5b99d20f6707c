//! The record of operators' changes in the log of a node, and the fingerprints of keys in the status.

use std::time::Duration;

use haulout::{Client, Config, Key, Security};

use crate::cluster::{Cluster, KEY, has, until};
use crate::console;

fn record(cluster: &Cluster) -> Vec<String> {
    cluster.log("node-a").lines().filter(|line| line.contains("haulout::operator")).map(String::from).collect()
}

async fn until_recorded(cluster: &Cluster, count: usize) -> Vec<String> {
    until("all changes are on record", async || match record(cluster) {
        lines if lines.len() == count => Ok(()),
        lines => Err(format!("{lines:#?}")),
    })
    .await;
    record(cluster)
}

#[tokio::test]
async fn each_change_has_one_line_without_its_payload() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let fingerprint = KEY.parse::<Key>().unwrap().fingerprint();
    cluster.run("haulout status").await.expect(0, &[&format!("Keys of all members: {fingerprint}")]);
    cluster.run(r#"haulout call job-1 count '{"by": 987654}'"#).await.expect(0, &[]);
    let call = until_recorded(&cluster, 1).await.remove(0);
    for field in
        [r#"by="ana@"#, r#"from="127.0.0.1:"#, r#"scope="jobs" action="call count" subject="job-1" outcome="done""#]
    {
        has(&call, field).unwrap();
    }
    assert!(!call.contains("987654"));

    let ordinary = cluster.client("jobs").await;
    ordinary.restart_child("job-2").await.unwrap();
    let security = Security::Keyring { keys: vec![KEY.parse().unwrap()], file: None, env: None };
    let config =
        Config { seeds: vec![ordinary.members().await.unwrap()[0].addr.to_string()], security, ..Config::default() };
    let operator = Client::connect_as_operator(config, "jobs", "bo\nFORGED").await.unwrap();
    for number in 3..23 {
        operator.terminate_child(format!("job-{number}")).await.unwrap();
    }
    operator.terminate_child("job-3").await.unwrap_err();
    let lines = until_recorded(&cluster, 22).await;
    has(&lines[21], r#"action="terminate" subject="job-3" outcome="failed: "#).unwrap();
    assert!(!cluster.log("node-a").contains("\nFORGED"));

    // A change that is cancelled is on record too.
    operator.start_child(haulout::ChildSpec::raw("stuck", "echo", "stuck").unwrap()).await.unwrap();
    let stuck = operator.child("stuck");
    tokio::time::timeout(Duration::from_millis(300), stuck.call_raw("hang", "", Duration::from_mins(1)))
        .await
        .unwrap_err();
    has(&until_recorded(&cluster, 24).await[23], r#"action="call hang" subject="stuck" outcome="unknown"#).unwrap();
}

#[tokio::test]
async fn the_console_takes_the_user_from_a_header_only_if_it_is_told_to() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let headers = "host: localhost\r\nx-forwarded-user: carol\r\nx-forwarded-for: 192.0.2.7";
    for flags in ["--allow-changes", "--allow-changes --trust-user-header X-Forwarded-User"] {
        let (_console, urls) = console::start(&cluster, flags).await;
        assert_eq!(console::status(console::parts(&urls["url_for_changes"]), console::CHANGE, headers).await, 200);
    }
    let lines = until_recorded(&cluster, 2).await;
    assert!(lines[0].contains(r#"by="ana@"#) && !lines[0].contains("192.0.2.7"), "{lines:?}");
    has(&lines[1], r#"by="carol" from="192.0.2.7,127.0.0.1:"#).unwrap();
    has(&lines[1], r#"action="restart" subject="job-1" outcome="done""#).unwrap();
}
