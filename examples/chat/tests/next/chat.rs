//! The next version of the chat, for the test. Only its room differs.

mod room;
#[path = "../../src/service.rs"]
mod service;
#[path = "../../src/web.rs"]
mod web;

#[tokio::main]
async fn main() -> std::process::ExitCode {
    service::main().await
}
