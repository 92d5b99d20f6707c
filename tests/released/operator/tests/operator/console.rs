//! The crate `haulout-console`, mounted in a service's own router.

use std::net::SocketAddr;

use haulout::Client;
use haulout_console::{Console, Source, Token, TokenError};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::recorded::{assert_extends, records};
use crate::service::{self, LONG};

/// Sends `METHOD PATH` and returns the status and the body.
async fn request(addr: SocketAddr, request: &str, token: &str, body: &str) -> (u64, String) {
    let text = format!(
        "{request} HTTP/1.1\r\nHost: jobs.internal\r\nAuthorization: Bearer {token}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut connection, mut response) = (TcpStream::connect(addr).await.unwrap(), String::new());
    connection.write_all(text.as_bytes()).await.unwrap();
    timeout(LONG, connection.read_to_string(&mut response)).await.unwrap().unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.into())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_has_its_status_and_its_json() {
    let (read, change) = (Token::new("a-token-for-reading").unwrap(), Token::random().unwrap());
    let source = Source::from(service::start("sqlite::memory:").await);
    let addr = serve(Console::new(read.clone()).scope(source).allow_changes(change.clone())).await;
    let (status, page) = request(addr, "GET /console", "", "").await;
    assert!(status == 200 && page.contains("<html"), "{status} {page}");
    replay("0.1.2/console.jsonl", addr, [&read, &change]).await;
}

pub(crate) async fn serve(console: Console) -> SocketAddr {
    let console = console.allow_host("jobs.internal");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, axum::Router::new().nest("/console", console.router::<()>())).into_future());
    addr
}

pub(crate) async fn replay(file: &str, addr: SocketAddr, [read, change]: [&Token; 2]) {
    for record in records(file) {
        let token = match record["token"].as_str() {
            Some("read") => read.expose(),
            Some("change") => change.expose(),
            _ => "",
        };
        let body = record.get("body").map(Value::to_string).unwrap_or_default();
        let (status, answer) = request(addr, record["request"].as_str().unwrap(), token, &body).await;
        assert_extends(file, &record, ("status", status.into()), &serde_json::from_str(&answer).unwrap());
    }
}

#[test]
fn a_token_must_be_long_and_a_client_is_a_source() {
    let errors = [Token::new("short").unwrap_err(), TokenError::NoRandomness];
    assert_eq!(errors[0], TokenError::Invalid);
    let _: [haulout::BoxError; 2] = errors.map(Into::into);
    let _: fn(Console, Client) -> Console = Console::scope;
}
