//! Wrong tokens, and the tokens of a console that was started again.

use super::*;

#[tokio::test]
#[ignore = "needs chromium"]
async fn a_wrong_token_replaces_none_and_a_new_console_asks_for_its_own() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let (mut console, urls) = start(&cluster, "--allow-changes").await;
    let (addr, reading) = parts(&urls["url"]);
    let mut browser = Browser::start(&cluster.folder).await;
    browser.log_in(&urls["url"]).await;
    browser.shows("Unlock").await;
    browser.choose("Unlock").await;
    for (token, refusal) in [("mistyped-é", "That token is wrong."), (reading, "That token is only for reading.")] {
        browser.press(&format!("{token}\n")).await;
        browser.shows(refusal).await;
    }
    browser.open(&format!("http://{addr}/#token=0000000000000000")).await;
    browser.shows("That token is wrong. This console").await;
    assert_eq!(browser.evaluate("sessionStorage.token").await, reading);
    browser.choose("Cancel").await;
    browser.choose("Unlock").await;
    browser.press(&format!("{}\n", urls["url_for_changes"].as_str().unwrap())).await;
    browser.shows("changes allowed").await;

    browser.go("children").await;
    browser.shows("30 CHILDREN").await;
    console.kill().await.unwrap();
    browser.shows("The console is lost").await;
    browser.evaluate("scrollTo(0, document.body.scrollHeight)").await;
    let is_in_view = "scrollY > 100 && document.querySelector('#lost').getBoundingClientRect().top === 0";
    assert_eq!(browser.evaluate(is_in_view).await, true);

    let (_console, mut lines) = cluster.spawn(&format!("haulout console --json --allow-changes --listen {addr}"));
    let urls: Value = serde_json::from_str(&soon("it starts", lines.next_line()).await.unwrap().unwrap()).unwrap();
    browser.shows("needs its token").await;
    browser.lacks("changes allowed").await;
    browser.press(&format!("{}\n", parts(&urls["url"]).1)).await;
    browser.shows("30 CHILDREN").await;
    browser.shows("Unlock").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}
