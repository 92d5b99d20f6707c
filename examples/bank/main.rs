//! A bank of actors, in which three customers keep paying each other.
//!
//! ```sh
//! cargo run --features sqlite --example bank
//! ```
//!
//! Run it in several terminals, and kill any or all of them: no cent and no month is lost or doubled. `docs/actors.md` explains it.

mod account;

use std::process::ExitCode;
use std::time::Duration;

use account::{Account, Month, Open, Transfer};
use clap::Parser;
use haulout::actor::ActorOptions;
use haulout::{BoxError, Config, Node, Store, Supervisor};

#[derive(Parser)]
#[command(about = "Runs accounts with transfers and monthly interest")]
struct Flags {
    /// The URL of the store.
    #[arg(long, default_value = "sqlite:bank.db")]
    store: String,
    /// The length of a month in seconds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    month: u32,
}

async fn pay(bank: &Supervisor, from: &str, to: &str) -> Result<Account, BoxError> {
    let account = bank.actor::<Account>(from);
    account.call(Open { cents: 10_000 }).await?;
    Ok(account.call(Transfer { to: to.into(), cents: 250 }).await?)
}

async fn keep_paying(bank: &Supervisor) {
    for (from, to) in [("alice", "bob"), ("bob", "carol"), ("carol", "alice")].into_iter().cycle() {
        match pay(bank, from, to).await {
            Ok(account) => println!(
                "{from} paid {to}, and has {} cents after {} months of interest",
                account.cents, account.months
            ),
            Err(error) => println!("{from} tried to pay {to}: {error}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn serve(node: &Node, flags: Flags) -> Result<(), BoxError> {
    let store = Store::connect(&flags.store).await.map_err(|error| error.to_string())?;
    let options = ActorOptions::default().resource(Month(Duration::from_secs(flags.month.into())));
    let bank = node.scope("bank").store(store).actor_with::<Account>(options).join().await?;
    bank.ready().await?;
    println!("{} is ready; stop it with Ctrl-C", node.addr());
    keep_paying(&bank).await;
    Ok(())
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
