//! `haulout tasks`, and tasks in `describe`, `status`, `delete`, exports and the console, with the actor of the service's scope `printing`.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Background, Finish, Handle, Task, TaskContext, TaskError};
use haulout::{BoxError, Request};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::browser::Browser;
use crate::cluster::{Cluster, DEADLINE, has, until};
use crate::guide::follow;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pages: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Order {}

#[derive(Serialize, Deserialize)]
pub(crate) struct OrderTomorrow {}

/// Ends when a test creates the file `repaired`. Until then, it waits or fails.
#[derive(Serialize, Deserialize)]
pub(crate) struct Render {
    fails: bool,
}

impl Request for Order {
    const NAME: &'static str = "order";
    type Reply = ();
}

haulout::impl_request!(OrderTomorrow as "order-tomorrow" => ());

impl Actor for Report {
    const KIND: &'static str = "report";
    type Requests = (Order, OrderTomorrow, Background<Render>);
}

impl Handle<Order> for Report {
    async fn handle(&mut self, _: Order, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task("<b>slow", Render { fails: false });
        ctx.start_task("broken", Render { fails: true });
        Ok(())
    }
}

impl Handle<OrderTomorrow> for Report {
    async fn handle(&mut self, _: OrderTomorrow, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.start_task_at("pay", ctx.now() + Duration::from_hours(24), Render { fails: false });
        Ok(())
    }
}

impl Task<Report> for Render {
    const NAME: &'static str = "render";
    type Output = String;

    async fn run(self, task: &TaskContext<Report>) -> Result<String, BoxError> {
        while !std::fs::exists("repaired")? {
            if self.fails {
                return Err("no ink \x1b[31m".into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(task.id().into())
    }
}

impl Finish<Render> for Report {
    async fn finish(&mut self, page: Result<String, TaskError>, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.pages.push(page.unwrap_or_else(|error| error.to_string()));
        Ok(())
    }
}

/// Starts a node with these actors, and waits until a task of each has failed.
async fn start(keys: &[&str]) -> Cluster {
    let mut cluster = Cluster::without_nodes();
    cluster.add("node-a", "printing").await;
    for key in keys {
        cluster.client("printing").await.actor::<Report>(key).call(Order {}).within(DEADLINE).await.unwrap();
        let line = format!("haulout describe report/{key}");
        until("a task has failed", async || has(&cluster.run(&line).await.text, "last error: no ink")).await;
    }
    cluster
}

/// Goal: an export carries the tasks with their ids to another database, where they run without a caller. A deleted actor has none.
#[tokio::test]
async fn tasks_are_described_exported_and_deleted_but_are_no_messages() {
    let mut cluster = start(&["kept", "deleted"]).await;
    let phrases = [r#": "<b>slow" (render) is running, attempt 1"#, r"last error: no ink \u{1b}[31m"];
    cluster.run("haulout describe report/kept").await.expect(0, &phrases);
    let described = cluster.json("haulout describe report/kept").await;
    let field = |name| Vec::from_iter(described["tasks"].as_array().unwrap().iter().map(|task| task[name].clone()));
    assert_eq!((field("name"), &described["messages_pending"]), (vec![json!("broken"), json!("<b>slow")], &json!(0)));
    cluster.run("haulout status").await.expect(1, &["attention", "no ink"]);
    until("both failures are stored", async || {
        let failing = cluster.json("haulout tasks --failing").await;
        (failing["count"] == 2 && failing["tasks"][0]["child"] == "report/kept")
            .then_some(())
            .ok_or(failing.to_string())
    })
    .await;
    follow(&cluster, "haulout tasks --failing")
        .await
        .expect(0, &["report/deleted broken render", r"no ink \u{1b}[31m"]);
    cluster.run("haulout messages list").await.expect(0, &["No message is pending"]);
    cluster.run("haulout delete report/deleted").await.expect(0, &[]);

    cluster.end("node-a", Signal::KILL).await;
    cluster.run("haulout tasks --limit 1").await.expect(0, &["ACTOR TASK TYPE", "report/kept", "the oldest 1 of 2"]);
    cluster.run("haulout tasks --child report/deleted").await.expect(0, &["No task is open"]);
    cluster.run("haulout messages delete --child report/kept").await.expect(3, &["no such message"]);
    let mut other = Cluster::without_nodes();
    let exported = cluster.run("haulout store export").await.text;
    assert!(!exported.contains("report/deleted"), "{exported}");
    std::fs::write(other.folder.join("file"), exported).unwrap();
    other.run("haulout store import file && touch repaired").await.expect(0, &[]);
    other.add("node-b", "printing").await;
    until("both have finished", async || {
        let pages = other.json("haulout state get report/kept").await["pages"].take();
        let is_whole = |pages: &&Vec<Value>| pages.len() == 2 && field("id").iter().all(|id| pages.contains(id));
        pages.as_array().filter(is_whole).map(drop).ok_or(pages.to_string())
    })
    .await;
    assert_eq!(other.json("haulout describe report/kept").await["tasks"], json!([]));
}

#[tokio::test]
async fn an_operator_sees_what_a_task_waits_for_and_retries_or_cancels_it() {
    let cluster = start(&["a"]).await;
    cluster.client("printing").await.actor::<Report>("b").call(OrderTomorrow {}).within(DEADLINE).await.unwrap();
    cluster.run("haulout tasks --type render --child report/b").await.expect(0, &["WAITS FOR", "its start time, 20"]);
    cluster.run("haulout tasks --type other").await.expect(0, &["No task of this type is open"]);
    let waiting = &cluster.json("haulout describe report/b").await["tasks"][0];
    assert_eq!((&waiting["wait"], waiting["until"].is_string()), (&json!("start_time"), true));

    cluster.run("haulout tasks retry report/b").await.expect(2, &["<NAME>"]);
    cluster.run("haulout tasks --failing cancel report/a --all").await.expect(2, &["only filter the list"]);
    cluster.run("haulout tasks retry report/b --all").await.expect(3, &["no such task waits"]);
    cluster.run("haulout tasks retry report/b pay").await.expect(0, &["1 task will run now"]);
    until("it runs", async || has(&cluster.run("haulout describe report/b").await.text, "is running")).await;

    cluster.run("haulout tasks cancel report/b --all").await.expect(0, &["Cancelled 1 task."]);
    cluster.run("haulout tasks cancel report/b missing").await.expect(3, &["no such task"]);
    cluster.run("haulout tasks cancel nothing/b pay").await.expect(5, &["KIND/KEY"]);
    let state = async || cluster.run("haulout state get report/b").await.text;
    until("the actor has the error", async || has(&state().await, "an operator has cancelled the task")).await;

    cluster.client("printing").await.actor::<Report>("c").call(OrderTomorrow {}).within(DEADLINE).await.unwrap();
    cluster.run("haulout tasks retry --type other").await.expect(3, &["no such task waits"]);
    cluster.run("haulout tasks cancel --type render").await.expect(0, &["Cancelled"]);
    until("none is left", async || has(&cluster.run("haulout tasks").await.text, "No task is open")).await;
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn the_console_lists_the_tasks_of_an_actor() {
    let cluster = start(&["a"]).await;
    let (_console, urls) = crate::console::start(&cluster, "--show-state").await;
    let mut browser = Browser::start(&cluster.folder).await;
    browser.log_in(&urls["url"]).await;
    browser.go("child?id=report/a").await;
    browser.shows("<b>slow render running 1").await;
    browser.shows("no ink").await;
    browser.shows("its retry until").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}
