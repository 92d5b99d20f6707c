//! A chat service with rooms on demand. `cargo run -p haulout-chat` runs three processes; `examples/chat/README.md` explains it.

mod room;
mod service;
mod web;

#[tokio::main]
async fn main() -> std::process::ExitCode {
    service::main().await
}
