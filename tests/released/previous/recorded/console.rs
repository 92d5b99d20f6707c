//! The statuses and the JSON of the console, mounted in a service's own router. Each test repeats, in order, the requests that the
//! release has answered.

use std::net::SocketAddr;

use haulout::Supervisor;
use haulout_console::{Console, Token};
use released_stored::databases::Sqlite;
use released_stored::waiting::LONG;
use released_stored::{v0_1_9, v0_2_0};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::answers::{assert_extends, records};
use crate::{jobs, services};

const CLUSTER: &str = "haulout";
const READ_TOKEN: &str = "a-token-for-reading";
const CHANGE_TOKEN: &str = "a-token-for-changing";

fn console(supervisor: Supervisor) -> Console {
    Console::new(Token::new(READ_TOKEN).unwrap()).scope(supervisor)
}

fn console_with_changes(supervisor: Supervisor) -> Console {
    console(supervisor).allow_changes(Token::new(CHANGE_TOKEN).unwrap())
}

async fn serve(console: Console) -> SocketAddr {
    let console = console.allow_host("jobs.internal");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, axum::Router::new().nest("/console", console.router::<()>())).into_future());
    addr
}

/// Sends `METHOD PATH` and returns the status and the body.
async fn request(addr: SocketAddr, request: &str, token: &str, body: &str) -> (u64, String) {
    let text = format!(
        "{request} HTTP/1.1\r\nHost: jobs.internal\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut connection = TcpStream::connect(addr).await.unwrap();
    let mut response = String::new();
    connection.write_all(text.as_bytes()).await.unwrap();
    timeout(LONG, connection.read_to_string(&mut response)).await.unwrap().unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.into())
}

async fn replay(console: Console, scope: &str) {
    let file = format!("console/{scope}.jsonl");
    let addr = serve(console).await;
    for record in records(&file) {
        let token = match record["token"].as_str() {
            Some("read") => READ_TOKEN,
            Some("change") => CHANGE_TOKEN,
            _ => "",
        };
        let body = record.get("body").map(Value::to_string).unwrap_or_default();
        let (status, answer) = request(addr, record["request"].as_str().unwrap(), token, &body).await;
        assert_extends(&file, &record, "status", status.into(), &serde_json::from_str(&answer).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_needs_no_token() {
    let addr = serve(console(jobs::start("sqlite::memory:").await)).await;
    let (status, page) = request(addr, "GET /console", "", "").await;
    assert!(status == 200 && page.contains("<html"), "{status} {page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_children_have_their_answers() {
    replay(console_with_changes(jobs::start("sqlite::memory:").await), "jobs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_messages_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, store) = services::bank(&sqlite.url).await;
    replay(console(supervisor).store(store, CLUSTER), "bank").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_tasks_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, store) = services::wallets(&sqlite.url).await;
    replay(console(supervisor).store(store, CLUSTER), "wallets").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_dormant_actors_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, store) = services::mail(&sqlite.url).await;
    replay(console(supervisor).store(store, CLUSTER), "mail").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_paused_tasks_have_their_answers() {
    let sqlite = Sqlite::unused();
    let (supervisor, store) = services::press(&sqlite.url).await;
    replay(console(supervisor).store(store, CLUSTER), "press").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_that_suspend_and_move_have_their_answers() {
    let console = console_with_changes(services::post("sqlite::memory:").await);
    replay(console.trust_user_header("X-Forwarded-User"), "post").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_singletons_and_rows_have_their_answers() {
    replay(console_with_changes(services::app("sqlite::memory:").await), "app").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_periodic_jobs_have_their_answers() {
    let sqlite = v0_1_9::RELEASE.restore_sqlite();
    replay(console(services::office(&sqlite.url).await), "office").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn routes_about_the_attempts_of_jobs_have_their_answers() {
    let sqlite = v0_2_0::RELEASE.restore_sqlite();
    replay(console_with_changes(services::agency(&sqlite.url).await), "agency").await;
}
