//! Finding one child among many, on a phone.

use haulout::{ChildId, ChildSpec};

use super::*;

const FOLDED: &str = "events(digest([[0, 601], [9, 1]].map(([second, count]) => \
    ({ event: 'taken_over', member: 'c', count, at: `2026-01-01T03:00:0${second}Z` })))).textContent";

#[tokio::test]
#[ignore = "needs chromium"]
async fn children_are_found_and_shown_exactly() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let client = cluster.client("jobs").await;
    let rooms = (0..210).map(|number| format!("Room-{number:03}").into_bytes());
    for id in rooms.chain([vec![0xff], b"0xff".into(), b"a  b ".into()]) {
        client.start_child(ChildSpec::raw(ChildId::new(id).unwrap(), "echo", "").unwrap()).await.unwrap();
    }
    cluster.run(r#"haulout start zed job '{"target": "", "error": "broken"}'"#).await.expect(0, &[]);
    cluster.run(r#"haulout call job-1 count '{"by": 9007199254740993}'"#).await.expect(0, &[]);
    let (_console, urls) = start(&cluster, "--show-state").await;
    let mut browser = Browser::start(&cluster.folder).await;
    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": true});
    browser.send("Emulation.setDeviceMetricsOverride", phone).await;
    browser.open(urls["url"].as_str().unwrap()).await;
    browser.shows("Mean latency").await;
    for (page, phrase) in [
        ("", "echo 213 running"),
        ("children", "Restarts zed job failing"),
        ("children?kind=job&condition=running&node=node-a", "30 CHILDREN on node-a"),
        ("children?text=rOOM&offset=200", "Restarts Room-200"),
        ("children?text=room&order=id&reverse=true", "Restarts Room-209"),
        ("child?id=0xff", "0xff running"),
        ("child?id=bytes:%25FF", "bytes:%FF running"),
        ("child?id=zed", "Next retry"),
        ("child?id=job-1", "9007199254740993"),
        ("child?id=a%20%20b%20", "bytes:a%20%20b%20 running"),
        ("jobs", "declares a periodic job"),
        ("timeline", "ALL EVENTS"),
    ] {
        browser.evaluate(&format!("location.hash = '#/{page}'")).await;
        browser.shows(phrase).await;
        assert_eq!(browser.evaluate("document.documentElement.scrollWidth").await, 360, "{page}");
    }
    has(browser.evaluate(FOLDED).await.as_str().unwrap(), "03:00:09 UTC602 children were taken over from c (over 9 s)")
        .unwrap();

    let found = "{ lost_scopes: [], incidents: [], problems: [{ text: 'b', other_scopes: [], is_effect: true }], \
        notices: [{ text: 'c', other_scopes: [] }] }";
    let sections = format!("attention({{ answer: {found} }}, [])");
    assert_eq!(browser.evaluate(&format!("{sections}[0].querySelector('.effect').textContent")).await, "b");
    assert_eq!(browser.evaluate(&format!("{sections}[1].textContent")).await, "Noticesc");

    let inboxes = "loads({ busiest: { by_inbox: [{ id: 'a', node: 'b', inbox: 100, inbox_wait_seconds: 7 }], missing: [] } })[0].textContent";
    has(browser.evaluate(inboxes).await.as_str().unwrap(), "ab100 · 7 s").unwrap();
    let loads = "loads({ busiest: { members: [{ node: 'b', load: 12 }], by_load: [{ id: 'a', node: 'b', load: 5 }], missing: [] } })";
    let shown = browser.evaluate(&format!("{loads}.filter(Boolean).map((part) => part.textContent).join()")).await;
    has(shown.as_str().unwrap(), "b12,Heaviest childrenIdNodeLoadab5").unwrap();

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (_console, urls) =
        start(&cluster, &format!("--store postgres://app@{}/app", silent.local_addr().unwrap())).await;
    browser.log_in(&urls["url"]).await;
    browser.go("child?id=job-1").await;
    browser.shows(r#""target": "db:5432""#).await;
    browser.shows("SAVED STATE Not available").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn the_page_of_an_actor_shows_its_first_rows_as_text() {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "diaries").await;
    cluster.run(r#"haulout call --actor diary/ann write '{"text": "<b>x</b>  y", "times": 11}'"#).await.expect(0, &[]);
    let (_console, urls) = start(&cluster, "--show-state --allow-changes").await;
    let mut browser = browse(&cluster, &urls).await;
    browser.go("child?id=diary/ann").await;
    browser.shows(r#"10 "<b>x</b> y" These are the first 10. Use haulout rows"#).await;
    assert!(browser.text().await.contains("</b>  y"));
    browser.choose("Terminate").await;
    browser.shows("It starts again with its next call, message, alarm or task.").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}
