//! Periodic jobs and singletons, in a console that is embedded in their service.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use haulout::singletons::Schedule;
use haulout::{BoxError, ChildContext, Config, Node};

use super::*;

async fn confirm(browser: &mut Browser, button: &str, question: &str) {
    browser.shows(button).await;
    browser.choose(button).await;
    browser.shows(question).await;
    browser.choose(button).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs chromium"]
async fn a_job_is_run_repeated_aborted_dismissed_and_cancelled_and_a_singleton_is_started_again() -> Result<(), BoxError>
{
    static ATTEMPTS: AtomicU32 = AtomicU32::new(0);
    let tick = SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000);
    let schedule = Schedule::from_fn(move |after| (after < tick).then_some(tick)).retries(0);
    let report = async |_, _| match ATTEMPTS.fetch_add(1, Ordering::Relaxed) {
        0 => Err("no such table".into()),
        1 => Ok(()),
        _ => std::future::pending().await,
    };
    let cleaner = async |ctx: ChildContext| {
        ctx.stopping().await;
        Ok(())
    };
    let node = Node::builder(Config::default()).start().await?;
    let app = node.scope("app").periodic("report", schedule, report).singleton("cleaner", cleaner).join().await?;
    let url = mount(Console::new(Token::random()?).allow_changes(Token::new(SECRET)?).scope(app)).await;
    let folder = Cluster::without_nodes();
    let mut browser = browse(&folder, &json!({"url": format!("{url}#token={SECRET}")})).await;

    browser.choose("Jobs").await;
    browser.shows("none 2096-10-02 07:06:40 UTC").await;
    browser.choose("report").await;
    confirm(&mut browser, "Run now", "Run report in the scope app now?").await;
    browser.shows("failed (manual) no such table").await;
    browser.go("jobs").await;
    browser.shows("has a tick that failed").await;
    browser.go("children?condition=failing").await;
    browser.shows("1 CHILD").await;
    browser.choose("report").await;
    confirm(&mut browser, "Repeat", "Repeat the tick of").await;
    browser.shows("succeeded (manual)").await;
    browser.lacks("Repeat").await;

    confirm(&mut browser, "Run now", "Run report").await;
    browser.shows("running (manual)").await;
    let earlier = "request('change', {}, { body: { scope: 'app', action: 'abort', target: 'report', started: '2020-01-01T00:00:00.000Z' } })\
        .catch((error) => (window.refusal = error.status))";
    browser.evaluate(earlier).await;
    browser.until("window.refusal === 409").await;
    confirm(&mut browser, "Abort", "Abort this attempt").await;
    browser.shows("aborted (manual)").await;
    confirm(&mut browser, "Dismiss", "That work will not be done").await;
    browser.until("!document.body.innerText.includes('Dismiss')").await;
    confirm(&mut browser, "Run now", "Run report").await;
    confirm(&mut browser, "Cancel run", "It will not be retried").await;
    browser.shows("cancelled (manual)").await;
    browser.lacks("Cancel run").await;

    browser.go("child?id=cleaner").await;
    confirm(&mut browser, "Terminate", "Terminate cleaner in the scope app?").await;
    confirm(&mut browser, "Start again", "Start cleaner in the scope app?").await;
    browser.shows("cleaner running").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
    Ok(())
}
