//! What the page says when something is wrong.

use haulout::{ChildSpec, Config, Node, Store};

use super::*;

#[tokio::test]
#[ignore = "needs chromium"]
async fn the_page_has_the_problems_of_every_scope_and_the_latest_losses() {
    let mut cluster = Cluster::start(&[("node-a", "jobs,alpha"), ("node-b", "jobs")]).await;
    let (_console, urls) = start(&cluster, "").await;
    let mut browser = browse(&cluster, &urls).await;
    browser.shows("Nothing needs attention in any of the 2 scopes").await;
    let failing = r#"haulout start --scope jobs zed job '{"target": "", "error": "one\ntwo"}'"#;
    cluster.run(failing).await.expect(0, &[]);
    browser.shows("jobs: zed is failing").await;
    browser.until("document.title === '(1) alpha · haulout' && document.body.innerText.includes('one\\ntwo')").await;
    cluster.run("haulout terminate --scope jobs zed").await.expect(0, &[]);

    cluster.signal("node-b", Signal::STOP);
    browser.shows("node-b stopped responding").await;
    cluster.signal("node-b", Signal::CONT);
    browser.shows("IN THE LAST 15 MINUTES node-b was declared down").await;

    cluster.add("node-c", "gamma").await;
    browser.shows("in any of the 3 scopes").await;
    until("its events are read", async || has(&get(&urls, "/api/timeline?scope=gamma").await, "node-c joined")).await;
    cluster.end("node-c", Signal::KILL).await;
    browser.shows("gamma: no member answers").await;
    browser.go("?scope=gamma").await;
    browser.shows("The scope gamma is lost").await;
    browser.lacks("Nothing needs attention").await;
    browser.lacks("MEMBERS").await;
    browser.go("timeline?scope=gamma").await;
    browser.shows("node-c joined").await;

    let failures = "digest([['a', 1], ['b', 2], ['a', 3]].map(([node, second]) => \
        ({ event: 'failed', child: 'x', text: 'failed', node, count: 1, at: `2026-01-01T03:00:0${second}Z` })))\
        .map((it) => it.node + it.count).join()";
    assert_eq!(browser.evaluate(failures).await, "b1,a2");
    assert_eq!(browser.errors, [Value::Null; 0]);
}

/// Method: drains are not summarised as the events of children are, so they fill the timeline quickly.
#[tokio::test]
async fn frequent_events_push_out_no_crash() {
    let mut cluster = Cluster::start(&[("node-a", "jobs"), ("node-b", "jobs")]).await;
    let (_console, urls) = start(&cluster, "").await;
    let client = cluster.client("jobs").await;
    cluster.end("node-b", Signal::KILL).await;
    let overview = async || get(&urls, "/api/overview?scope=jobs&without_map=true").await;
    // A member that dies before the others watch it is only declared down.
    let has_loss = |overview: &str| has(overview, "member_crashed").or(has(overview, "member_down"));
    until("the loss is known", async || has_loss(&overview().await)).await;
    for _ in 0..600 {
        client.drain("node-a").await.unwrap();
        client.undrain("node-a").await.unwrap();
    }
    client.start_child(ChildSpec::raw("last", "echo", "").unwrap()).await.unwrap();
    until("all events are known", async || has(&overview().await, r#""child":"last""#)).await;
    let overview = overview().await;
    assert_eq!(overview.matches(r#""event":"undrained""#).count(), 300);
    has_loss(&overview).unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn nodes_on_new_ports_are_found_through_the_store() {
    let cluster = Cluster::without_nodes();
    let store = Store::connect(format!("sqlite:{}", cluster.folder.join("store.db").display())).await.unwrap();
    let start_node = async |name: &str| {
        let node = Node::builder(Config { name: Some(name.into()), ..Config::default() }).start().await.unwrap();
        node.scope("app").store(store.clone()).join().await.unwrap().ready().await.unwrap();
        node
    };
    let first = start_node("first").await;
    let (_console, mut lines) =
        cluster.spawn("env -u HAULOUT_SECURITY_KEYS haulout console --json --listen 127.0.0.1:0");
    let urls: Value = serde_json::from_str(&soon("it starts", lines.next_line()).await.unwrap().unwrap()).unwrap();
    let poll = async || get(&urls, "/api/scopes").await + &get(&urls, "/api/overview?scope=app").await;
    has(&poll().await, "first joined").unwrap();

    first.leave().await.unwrap();
    let _second = start_node("second").await;
    until("the new node is found", async || has(&poll().await, "second joined")).await;
    assert_eq!(poll().await.matches("first joined").count(), 1);
}
