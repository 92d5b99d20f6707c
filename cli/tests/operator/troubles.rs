//! Four troubles at once, none of which stops a child from running.

use std::process::Stdio;
use std::time::Duration;

use haulout::ChildSpec;
use rustix::process::Signal;
use serde_json::Value;
use tokio::process::Child;

use crate::browser::Browser;
use crate::cluster::{Cluster, DEADLINE, has, soon, until};
use crate::service::SCOPES;

const TROUBLES: [&str; 4] = [
    "node-c crashed, and no node has replaced it",
    "127.0.0.1 is being refused: the keys differ",
    "flaky is failing: upstream has closed",
    "stuck is behind: 100 requests wait for it on node-b",
];

fn start_with_wrong_key(cluster: &Cluster) -> Child {
    let mut command = cluster.with_environment(std::env::current_exe().unwrap());
    command.args(["--exact", "service::node"]).env(SCOPES, "").stdout(Stdio::null()).stderr(Stdio::null());
    command.env("HAULOUT_SECURITY_KEYS", "Hx4dHBsaGRgXFhUUExIREA8ODQwLCgkIBwYFBAMCAQA=").spawn().unwrap()
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn each_trouble_is_in_the_status_the_page_and_the_metrics() {
    let mut cluster = Cluster::three().await;
    cluster.run("haulout status").await.expect(0, &["Nothing needs attention"]);
    let client = cluster.client("jobs").await;
    let _refused = start_with_wrong_key(&cluster);
    for id in ["stuck", "flaky"] {
        // With this window, it never backs off and each run counts as stable at once.
        let spec = ChildSpec::raw(id, "echo", id).unwrap().max_restarts(3, Duration::from_millis(1));
        client.start_child(spec.node_selector([("host", "node-b")]).unwrap()).await.unwrap();
    }
    for stuck in vec![client.child("stuck"); 101] {
        tokio::spawn(async move { stuck.call_raw("x", "", 5 * DEADLINE).await });
    }
    for (node, metric) in [
        ("node-a", r#"haulout_hosts_refused{node="node-a"} 1"#),
        ("node-b", r#"haulout_scope_children_crash_looping{node="node-b",scope="jobs"} 1"#),
        ("node-b", r#"haulout_scope_inboxes_behind{node="node-b",scope="jobs"} 1"#),
        ("node-b", r#"haulout_scope_inbox_requests_max{node="node-b",scope="jobs"} 100"#),
    ] {
        until(metric, async || has(&client.metrics_of(node).await.unwrap(), metric)).await;
    }
    cluster.end("node-c", Signal::KILL).await;
    for node in ["node-a", "node-b"] {
        let metric = format!(r#"haulout_scope_members_lost{{node="{node}",scope="jobs"}} 1"#);
        until(&metric, async || has(&client.metrics_of(node).await.unwrap(), &metric)).await;
    }

    cluster.run("haulout status").await.expect(1, &TROUBLES);
    let status = cluster.json("haulout status").await;
    let kinds = status["scopes"][0]["problems"].as_array().unwrap().iter().map(|it| &it["kind"]);
    assert_eq!(Vec::from_iter(kinds), ["member_lost", "refused", "child", "inbox"]);
    cluster.run("haulout top").await.expect(0, &["stuck", "100"]);

    let (_console, mut lines) = cluster.spawn("haulout console --json --listen 127.0.0.1:0");
    let urls: Value = serde_json::from_str(&soon("it starts", lines.next_line()).await.unwrap().unwrap()).unwrap();
    let mut browser = Browser::start(&cluster.folder).await;
    browser.open(urls["url"].as_str().unwrap()).await;
    for trouble in TROUBLES {
        browser.shows(trouble).await;
    }
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}
