//! A minimal HTTP client. It speaks HTTP/1.0, so bodies are not chunked.

use std::net::SocketAddr;

use haulout::BoxError;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;

pub(crate) type Body = Lines<BufReader<TcpStream>>;

/// Sends a request, and returns the body if the status is 200.
pub(crate) async fn request(addr: SocketAddr, line: &str, header: &str, body: &str) -> Result<Body, BoxError> {
    let mut socket = TcpStream::connect(addr).await?;
    socket
        .write_all(format!("{line} HTTP/1.0\r\n{header}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes())
        .await?;
    let mut lines = BufReader::new(socket).lines();
    let status = lines.next_line().await?.ok_or("no response")?;
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    if status.contains(" 200 ") { Ok(lines) } else { Err(format!("{status}: {:?}", lines.next_line().await?).into()) }
}

/// The number and the text of a message.
pub(crate) type Message = (u64, String);

fn parse(json: &str) -> Result<Message, BoxError> {
    let message: Value = serde_json::from_str(json)?;
    Ok((message["number"].as_u64().ok_or("no number")?, message["text"].as_str().ok_or("no text")?.to_owned()))
}

pub(crate) async fn post(addr: SocketAddr, room: usize, key: &str) -> Result<Message, BoxError> {
    let body = serde_json::json!({ "key": key, "text": key, "author": "a test" }).to_string();
    let mut response =
        request(addr, &format!("POST /rooms/{room}/messages"), "content-type: application/json", &body).await?;
    parse(&response.next_line().await?.ok_or("no body")?)
}

pub(crate) async fn follow(addr: SocketAddr, room: usize, after: u64) -> Result<Body, BoxError> {
    request(addr, &format!("GET /rooms/{room}/events"), &format!("last-event-id: {after}"), "").await
}

/// Returns the next message, or `None` if the response has ended.
pub(crate) async fn next_event(events: &mut Body) -> Result<Option<Message>, BoxError> {
    while let Some(line) = events.next_line().await? {
        if let Some(json) = line.strip_prefix("data: ") {
            return parse(json).map(Some);
        }
    }
    Ok(None)
}
