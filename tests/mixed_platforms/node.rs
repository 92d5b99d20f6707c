//! One process of the cluster. It takes requests on stdin, and leaves when that is closed.

use std::time::Duration;

use haulout::actor::ActorOptions;
use haulout::{BoxError, ChildContext, ChildSpec, ChildState, Config, Node, ScopeBuilder, Store, Supervisor, Which};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::account::{Account, Month, Open, Transfer};
use crate::process::{Requests, answer};

pub(crate) const SCOPE: &str = "bank";
/// The number of plain children, which form a group.
pub(crate) const WORKERS: usize = 12;
pub(crate) const OPENING_CENTS: u64 = 1_000_000;
/// Under QEMU, a debug build can take longer than the default of 5 s for one round of payments.
const CALL_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Payment {
    pub(crate) key: u64,
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) cents: u64,
}

/// Each request is answered with a `Result`, whose error is a string.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Returns the id and the node of each running child.
    List,
    /// Opens an account unless it is open, and returns its balance.
    Balance(usize),
    /// Makes these payments at once.
    Pay(Vec<Payment>),
}

pub(crate) async fn join(scope: ScopeBuilder) -> Result<Supervisor, BoxError> {
    let mut workers = Vec::new();
    for number in 0..WORKERS {
        workers.push(ChildSpec::raw(format!("worker/{number}"), "worker", "")?.in_group("workers")?);
    }
    let work = |ctx: ChildContext, _| async move {
        ctx.stopping().await;
        Ok(())
    };
    // No interest is due during the test.
    let options = ActorOptions::default().resource(Month(Duration::from_hours(30 * 24)));
    Ok(scope.kind_fn("worker", work).children(workers).actor_with::<Account>(options).join().await?)
}

pub(crate) async fn serve() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let store = Store::from_env().await?;
    let node = Node::builder(Config::from_env()?).start().await?;
    let bank = join(node.scope(SCOPE).store(store)).await?;
    bank.ready().await?;
    answer(&format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS)).await?;

    let mut requests = Requests::new();
    while let Some(request) = requests.next().await? {
        match request {
            Request::List => reply(list(&bank).await).await?,
            Request::Balance(number) => reply(balance(&bank, number).await).await?,
            Request::Pay(payments) => reply(pay(&bank, payments).await).await?,
        }
    }
    Ok(node.leave().await?)
}

async fn reply(result: Result<impl Serialize, BoxError>) -> Result<(), BoxError> {
    answer(&result.map_err(|error| error.to_string())).await
}

async fn list(bank: &Supervisor) -> Result<Vec<(String, String)>, BoxError> {
    let mut running = Vec::new();
    for child in bank.which_children(Which::Global).await? {
        if let (ChildState::Running, Some(node)) = (child.state, child.node) {
            running.push((child.id.to_string(), node.to_string()));
        }
    }
    Ok(running)
}

async fn balance(bank: &Supervisor, number: usize) -> Result<u64, BoxError> {
    Ok(bank.actor::<Account>(number).call(Open { cents: OPENING_CENTS }).within(CALL_TIME_MAX).await?.cents)
}

async fn pay(bank: &Supervisor, payments: Vec<Payment>) -> Result<(), BoxError> {
    let mut calls = JoinSet::new();
    for Payment { key, from, to, cents } in payments {
        let account = bank.actor::<Account>(from);
        let transfer = Transfer { to: to.to_string(), cents };
        calls.spawn(async move { account.call(transfer).key(key).within(CALL_TIME_MAX).await });
    }
    for result in calls.join_all().await {
        result?;
    }
    Ok(())
}
