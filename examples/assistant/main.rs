//! An assistant with a slow fake model, whose answers stream to the terminal and can be cancelled.
//!
//! ```sh
//! cargo run --features sqlite --example assistant
//! ```
//!
//! Kill it during an answer, and it answers after the next start. With Ctrl-C it finishes the answer first. `docs/tasks.md` explains it.

mod conversation;
mod model;

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Parser;
use conversation::{Command, Conversation, Follow};
use haulout::actor::{ActorOptions, ActorRef};
use haulout::{BoxError, Config, Node, Store};
use model::Model;
use tokio::sync::mpsc;

#[derive(Parser)]
#[command(about = "Answers each line slowly, and keeps the conversation")]
struct Flags {
    /// The URL of the store.
    #[arg(long, default_value = "sqlite:assistant.db")]
    store: String,
    /// The name of the conversation.
    #[arg(long, default_value = "main")]
    conversation: String,
    /// How long the model takes for an answer, in seconds.
    #[arg(long, default_value_t = 10)]
    answer_seconds: u32,
}

/// Prints answers, and subscribes again when the actor has moved.
async fn follow(conversation: ActorRef<Conversation>) {
    loop {
        if let Ok(mut texts) = conversation.subscribe(Follow {}).await {
            while let Some(Ok(text)) = texts.next().await {
                print!("{text}");
                _ = std::io::stdout().flush();
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn obey(conversation: &ActorRef<Conversation>, line: &str) {
    let command = match line.trim() {
        "" => return,
        "/cancel" => Command::Cancel,
        "/status" => Command::Status,
        prompt => Command::Ask(prompt.into()),
    };
    let shows_all = matches!(command, Command::Status);
    match conversation.call(command).await {
        Ok(Conversation { transcript, open }) if shows_all => {
            for (prompt, answer) in &transcript {
                println!("> {prompt}\n{answer}");
            }
            if let Some(prompt) = open {
                println!("> {prompt}\n[being answered]");
            }
        }
        Ok(_) => {}
        Err(error) => println!("[{error}]"),
    }
}

/// Reads on a thread of its own, because tokio's `stdin` would keep the process alive until the next line.
#[allow(clippy::disallowed_methods, reason = "this is an application")]
async fn converse(conversation: ActorRef<Conversation>) {
    let (sender, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
    });

    obey(&conversation, "/status").await;
    println!("Ready. Type a question, /cancel or /status. Stop with Ctrl-C.");
    while let Some(line) = lines.recv().await {
        obey(&conversation, &line).await;
    }
}

async fn serve(node: &Node, flags: Flags) -> Result<(), BoxError> {
    let store = Store::connect(&flags.store).await.map_err(|error| error.to_string())?;
    let bill = Arc::new(|key: &str| eprintln!("[the model is called for {key}]"));
    let model = Model { answer_time: Duration::from_secs(flags.answer_seconds.into()), bill };

    let scope =
        node.scope("assistant").store(store).actor_with::<Conversation>(ActorOptions::default().resource(model));
    let assistant = scope.join().await?;
    assistant.ready().await?;

    tokio::spawn(follow(assistant.actor(&flags.conversation)));
    tokio::spawn(converse(assistant.actor(&flags.conversation)));
    std::future::pending().await
}

#[tokio::main]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), BoxError> {
    let shutdown = haulout::shutdown_signal()?; // first, so that no SIGTERM or Ctrl-C is missed
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_ansi(false).with_writer(std::io::stderr).init();
    let flags = Flags::parse();
    let node = Node::builder(Config::from_env()?).start().await?;
    tokio::select! {
        () = shutdown => {}
        result = serve(&node, flags) => result?,
    }
    Ok(node.leave().await?)
}
