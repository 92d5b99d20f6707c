//! The console: who may use it, and what its page shows.

mod incidents;
mod investigation;
mod jobs;
mod navigation;
mod postgres;
mod proxy;
mod tokens;

use haulout_console::{Console, Token};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Child;

use crate::browser::Browser;
use crate::cluster::{Cluster, has, soon, until};
use crate::{bank, guide};

/// Starts the console, and returns the URLs that it prints.
pub(crate) async fn start(cluster: &Cluster, flags: &str) -> (Child, Value) {
    let (process, mut lines) = cluster.spawn(&format!("haulout console --json --listen 127.0.0.1:0 {flags}"));
    (process, serde_json::from_str(&soon("it starts", lines.next_line()).await.unwrap().unwrap()).unwrap())
}

/// Returns the address and the token in a URL.
pub(crate) fn parts(url: &Value) -> (&str, &str) {
    let (addr, rest) = url.as_str().unwrap().trim_start_matches("http://").split_once('/').unwrap();
    (addr, rest.trim_start_matches("#token="))
}

/// Returns the status of a request. `headers` replace the usual ones.
pub(crate) async fn status((addr, token): (&str, &str), request: &str, headers: &str) -> u16 {
    let body = json!({"scope": "jobs", "action": "restart", "target": "job-1"}).to_string();
    let headers = if headers.is_empty() { format!("host: {addr}") } else { headers.into() };
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let head =
        format!("{request} HTTP/1.1\r\n{headers}\r\nauthorization: Bearer {token}\r\ncontent-type: application/json");
    stream
        .write_all(format!("{head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await
        .unwrap();
    let mut line = [0; "HTTP/1.1 200".len()];
    soon(request, stream.read_exact(&mut line)).await.unwrap();
    String::from_utf8_lossy(&line[9..]).parse().unwrap()
}

/// Returns the whole response to a request that only reads.
pub(crate) async fn get(urls: &Value, path: &str) -> String {
    let (addr, token) = parts(&urls["url"]);
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: {addr}\r\nx-haulout-token: {token}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    soon(path, stream.read_to_string(&mut response)).await.unwrap();
    response
}

/// Starts a browser that shows the console with the greatest right that it has printed.
async fn browse(cluster: &Cluster, urls: &Value) -> Browser {
    let mut browser = Browser::start(&cluster.folder).await;
    browser.log_in(if urls["url_for_changes"].is_null() { &urls["url"] } else { &urls["url_for_changes"] }).await;
    browser
}

/// Serves a console in this process under a path, as a service would. Returns the URL of its page.
async fn mount(console: Console) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/ops/console", listener.local_addr().unwrap());
    let service = axum::Router::new().nest_service("/ops/console", console.router::<()>());
    tokio::spawn(axum::serve(listener, service).into_future());
    url
}

const SECRET: &str = "0123456789abcdef";
const READ: &str = "GET /api/overview?scope=jobs";
pub(crate) const CHANGE: &str = "POST /api/change";

#[tokio::test]
async fn it_needs_a_token_and_is_read_only_unless_told_otherwise() {
    let cluster = Cluster::start(&[("node-a", "jobs")]).await;
    let (_console, urls) = start(&cluster, "").await;
    let local = parts(&urls["url"]);
    assert_eq!((status(local, READ, "").await, status(local, CHANGE, "").await), (200, 403));
    assert_eq!(status(local, "GET /api/stored?scope=jobs&id=job-1", "").await, 404, "HAULOUT_STORE is not enough");
    for route in
        ["scopes", "problems", "overview", "children", "child", "activity", "stored", "jobs", "timeline", "plan"]
    {
        assert_eq!(status((local.0, ""), &format!("GET /api/{route}?scope=jobs"), "").await, 401, "{route}");
    }
    assert_eq!(status(local, READ, "host: other.example").await, 403);
    assert_eq!(status(local, READ, &format!("host: {}\r\norigin: http://other.example", local.0)).await, 403);

    let (_console, urls) = start(&cluster, "--allow-changes --allow-host ops.example --store mistyped").await;
    let reader = parts(&urls["url"]);
    let changer = parts(&urls["url_for_changes"]);
    for (who, expected) in [((reader.0, ""), [200, 401, 401]), (reader, [200, 200, 401]), (changer, [200, 200, 200])] {
        let ask = async |request| status(who, request, "host: ops.example").await;
        assert_eq!([ask("GET /").await, ask(READ).await, ask(CHANGE).await], expected);
    }
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn the_page_shows_a_crash_and_works_by_keyboard() {
    let mut cluster = Cluster::three().await;
    guide::find_out_why_a_child_is_unplaced(&cluster).await;
    guide::plan_and_drain(&cluster).await;
    let (_console, urls) = start(&cluster, "--allow-changes").await;
    let mut browser = Browser::start(&cluster.folder).await;
    browser.open(urls["url_for_changes"].as_str().unwrap()).await;
    browser.shows("report is unplaced").await;
    browser.shows("node-c").await;

    let (id, node) = guide::kill_a_node_and_read_what_happened(&mut cluster).await;
    browser.shows("members node-c crashed 1.4.0").await;
    browser.choose("Timeline").await;
    browser.shows("ALL EVENTS").await;
    browser.shows("node-c crashed").await;
    browser.shows("node-b was drained by ana@").await;

    browser.press(&format!("/{id}")).await;
    browser.shows(&format!("with “{id}” in the id")).await;
    browser.choose(&id).await;
    browser.shows(&format!("Node {node}")).await;
    browser.shows("was taken over from node-c").await;
    browser.choose("Restart").await;
    browser.shows(&format!("Restart {id} in the scope jobs?")).await;
    browser.choose("Restart").await;
    browser.shows("(console)").await;

    let markup = "<img src=x onerror=alert(1)>";
    cluster
        .run(&format!(r#"haulout start '{markup}' job '{{"target": "", "error": "<b>bold</b>"}}'"#))
        .await
        .expect(0, &[]);
    browser.choose("Overview").await;
    browser.shows(&format!("{markup} is failing: <b>bold</b>")).await;

    // The console's only seed goes first.
    cluster.end("node-a", Signal::KILL).await;
    browser.shows("node-a crashed").await;
    cluster.end("node-b", Signal::KILL).await;
    browser.shows("The scope jobs is lost").await;
    assert_eq!(browser.errors, [Value::Null; 0]);
}

/// Goal: overdue messages are one problem of the scope, although each node counts them, and it ends with them.
#[tokio::test]
#[ignore = "needs chromium"]
async fn overdue_messages_need_attention_once() {
    const PROBLEM: &str = "2 durable messages are overdue, the oldest by 3h: see haulout messages list --overdue";
    let cluster = bank::start(&["node-a", "node-b"], 1).await;
    let (_console, urls) = start(&cluster, "--show-state").await;
    let mut browser = Browser::start(&cluster.folder).await;
    browser.open(urls["url"].as_str().unwrap()).await;
    browser.shows(PROBLEM).await;
    for node in ["node-a", "node-b"] {
        let line = format!("haulout metrics {node} | grep ^haulout_scope_messages_overdue");
        until("it has counted", async || has(&cluster.run(&line).await.text, "} 2")).await;
    }
    cluster.run("haulout status").await.expect(1, &[&format!("attention: - {PROBLEM} Scope bank"), "Store: works"]);
    let status = &cluster.json("haulout status").await["scopes"][0];
    assert_eq!(Vec::from_iter(status["problems"].as_array().unwrap().iter().map(|it| &it["text"])), [PROBLEM]);
    assert!(status["messages_overdue"] == 2 && status["overdue_seconds_max"].as_f64() >= Some(10_000.0), "{status}");

    browser.shows(r"credit of account account/").await;
    browser.evaluate("location.hash = '#/child?id=account/alice'").await;
    browser.shows(r"Last handler error cannot book \u{1b}[31m (in credit").await;
    let hung = "facts(handlerFacts({ handlers: [{ request: 'pay', attempt: 2, age_seconds: 45, calling: 'b', is_hung: true }] })).textContent";
    assert_eq!(browser.evaluate(hung).await, "Hangs inpay (a message, attempt 2) for 45 s, calling b");
    for phrase in [r#"SAVED STATE { "cents": 100 }"#, r#"Request credit {"cents":1,"#, "(overdue)", "Alarm bonus-0"] {
        browser.shows(phrase).await;
    }
    browser.choose("Overview").await;
    cluster.run("haulout messages delete $(haulout messages list --overdue --quiet)").await.expect(0, &["Deleted 2"]);
    browser.shows("Nothing needs attention").await;
    cluster.run("haulout status --json").await.expect(0, &[r#""messages_overdue":0"#]);
    assert_eq!(browser.errors, [Value::Null; 0]);
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    number: u64,
}

impl haulout::Child for Order {
    const KIND: &'static str = "order";

    async fn run(self, ctx: haulout::ChildContext) -> Result<(), haulout::BoxError> {
        ctx.set_load(731.0);
        ctx.stopping().await;
        Ok(())
    }
}

#[tokio::test]
#[ignore = "needs chromium"]
async fn a_mounted_console_asks_for_its_token_and_shows_exact_arguments() {
    let node = haulout::Node::builder(haulout::Config::default()).start().await.unwrap();
    let jobs = node.scope("jobs").kind::<Order>().join().await.unwrap();
    let console = Console::new(Token::new(SECRET).unwrap()).scope(jobs.clone());
    let url = mount(console).await;
    let addr = url.split('/').nth(2).unwrap().to_owned();
    assert_eq!(status((&addr, ""), "GET /ops/console/api/scopes", "").await, 401);

    assert_eq!(status((&addr, ""), "GET /ops/console/", "").await, 200);

    let folder = Cluster::without_nodes();
    let mut browser = Browser::start(&folder.folder).await;
    browser.open(&url).await;
    browser.shows("needs its token").await;
    browser.press(&format!("{SECRET}\n")).await;
    browser.shows("0 children on 1 member").await;
    browser.shows("read-only").await;
    jobs.start_child(haulout::ChildSpec::new("order", &Order { number: (1 << 53) + 1 }).unwrap()).await.unwrap();
    browser.open(&format!("http://{addr}/ops/console/#/child?id=order")).await;
    browser.shows(r#""number": 9007199254740993"#).await;
    browser.shows("731").await;
    assert_eq!(browser.evaluate("document.querySelector('tr.owner').cells[3].textContent").await, "731");
    assert_eq!(browser.errors, [Value::Null; 0]);
}
