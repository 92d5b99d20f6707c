//! The page acts on what it shows, with two scopes that have the same ids and with answers that come late.

use haulout::ChildSpec;

use super::*;

/// Holds back each answer whose URL contains `hold`, until `release()` is called. The page can't cancel those requests.
const HOLDING: &str = "window.held = []; window.hold = null; const plain = fetch;
    window.release = () => { hold = null; held.splice(0).forEach((go) => go()); };
    window.fetch = (url, options) => hold && url.includes(hold)
        ? plain(url, { ...options, signal: null }).then((answer) => new Promise((go) => (hold ? held.push(() => go(answer)) : go(answer))))
        : plain(url, options);";

async fn exists(cluster: &Cluster, scope: &str, id: &str) -> bool {
    cluster.run(&format!("haulout explain --scope {scope} {id}")).await.code != 3
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn a_change_goes_to_the_scope_and_the_child_on_the_screen() {
    let cluster = Cluster::start(&[("node-a", "jobs,beta")]).await;
    let (_console, urls) = start(&cluster, "--allow-changes").await;
    let mut browser = browse(&cluster, &urls).await;
    browser.evaluate(HOLDING).await;

    browser.go("child?id=job-1").await;
    browser.shows("Choose a scope: beta jobs").await;
    for scope in ["jobs", "beta"] {
        browser.go(&format!("child?scope={scope}&id=job-1")).await;
        browser.shows(&format!("job-1 running in {scope}")).await;
    }
    browser.choose("Terminate").await;
    browser.shows("Terminate job-1 in the scope beta?").await;
    browser.evaluate("history.back()").await;
    browser.shows("job-1 running in jobs").await;
    browser.until("!document.querySelector('dialog')").await;

    // The answer about one scope arrives after the user has gone to the other.
    browser.evaluate("hold = 'api/child?scope=jobs'").await;
    browser.until("held.length > 0").await;
    browser.evaluate("hold = 'api/child?scope=beta'").await;
    browser.go("child?scope=beta&id=job-1").await;
    browser.lacks("Terminate").await;
    browser.evaluate("held.shift()()").await;
    browser.until("held.length > 0").await;
    browser.lacks("Terminate").await;
    browser.evaluate("release()").await;
    browser.shows("job-1 running in beta").await;
    browser.choose("Terminate").await;
    browser.shows("Terminate job-1 in the scope beta?").await;
    browser.choose("Terminate").await;
    browser.shows("was terminated by").await;
    until("it is gone", async || if exists(&cluster, "beta", "job-1").await { Err(String::new()) } else { Ok(()) })
        .await;
    assert!(exists(&cluster, "jobs", "job-1").await);

    // A question that has to ask the cluster does not open on another page.
    browser.go("children?scope=jobs&node=node-a").await;
    browser.shows("Drain").await;
    browser.evaluate("hold = 'api/plan'").await;
    browser.choose("Drain").await;
    browser.until("held.length > 0").await;
    browser.go("timeline?scope=beta").await;
    browser.evaluate("release()").await;
    browser.shows("ALL EVENTS").await;
    browser.lacks("Drain node-a").await;

    let (_console, urls) = start(&cluster, "--allow-changes --scope jobs").await;
    browser.log_in(&urls["url_for_changes"]).await;
    browser.go("child?scope=beta&id=job-2").await;
    browser.shows("does not show the scope beta").await;
    browser.lacks("Terminate").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn the_filters_the_search_box_and_the_focus_follow_the_address() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let (_console, urls) = start(&cluster, "--allow-changes").await;
    let mut browser = browse(&cluster, &urls).await;
    browser.evaluate(HOLDING).await;
    browser.go("children").await;
    browser.shows("30 CHILDREN").await;
    browser.evaluate("hold = 'api/children'").await;
    browser.go("children?condition=failing").await;
    browser.lacks("job-1").await;
    browser.evaluate("release()").await;
    browser.shows("0 CHILDREN").await;

    browser.go("children?condition=running").await;
    browser.press("/job-2").await;
    browser.shows("11 CHILDREN with “job-2”").await;
    browser.evaluate("history.back()").await;
    browser.shows("30 CHILDREN").await;
    let address = "location.hash.includes('condition=running') && document.querySelector('#search input').value === ''";
    assert_eq!(browser.evaluate(address).await, true);
    browser.press("job-17\n").await;
    browser.until("document.activeElement.innerText === 'job-17'").await;
    browser.press("/job").await;
    browser.evaluate("document.querySelector('#tabs').lastChild.click()").await;
    browser.shows("ALL EVENTS").await;

    // A new row moves the one that has the focus.
    browser.go("children?order=id").await;
    browser.shows("30 CHILDREN").await;
    browser.evaluate("document.querySelector('main td a').focus()").await;
    cluster.client("jobs").await.start_child(ChildSpec::raw("first", "echo", "").unwrap()).await.unwrap();
    browser.shows("31 CHILDREN").await;
    browser.press("\n").await;
    browser.shows("job-0 running in jobs").await;

    browser.choose("Suspend").await;
    browser.shows("Suspend job-0 in the scope jobs?").await;
    browser.choose("Suspend").await;
    browser.shows("job-0 suspended").await;
    assert_ne!(browser.evaluate("document.activeElement.tagName").await, "BUTTON");
    assert_eq!(browser.errors, [Value::Null; 0]);
}
