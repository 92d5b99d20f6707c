//! A service that uses everything which haulout keeps in a store. `HAULOUT_STORE` names that store.
//!
//! `bank CONFIG JOURNAL ZONE ''` runs a node, like `service`. `bank CONFIG JOURNAL` runs a client, which only makes transfers, and answers
//! only `load` and `unload`. `src/bank/` reads the results in the ledger.
//!
//! | request | effect |
//! |---|---|
//! | `load` | starts making transfers and payments, and writes their results to the ledger |
//! | `unload` | stops that, and waits for the calls in flight |
//! | `books` | returns from the saved accounts the sum of all balances, the tokens of all debits and those of all credits, with `;` between |
//! | `repeat TOKEN...` | uses these tokens of payments again. It fails unless all calls and sends succeed. |
//! | `statements TOKEN...` | returns the SQL that sends the deposits of these tokens |
//! | `balance` | returns the sum of the balances of all wallets |

mod account;
mod jobs;
#[path = "../counters/ledger.rs"]
mod ledger;
mod payments;
#[path = "../../serving.rs"]
mod serving;
#[path = "../../serving_client.rs"]
mod serving_client;
mod transfers;
mod wallet;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use haulout::{BoxError, ChildSpec, Client, ScopeBuilder, Store, Supervisor};
use serving::Version;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use transfers::Caller;

/// Short, because the scenario waits for it after each crash.
const LEASE: Duration = Duration::from_secs(4);

static STORE: OnceLock<Store> = OnceLock::new();
static IS_LOADED: AtomicBool = AtomicBool::new(false);
static LOAD: Mutex<Option<JoinSet<()>>> = Mutex::const_new(None);

fn store() -> &'static Store {
    STORE.get().expect("it is opened first")
}

fn is_loaded() -> bool {
    IS_LOADED.load(Ordering::Relaxed)
}

async fn load(caller: Caller) {
    IS_LOADED.store(true, Ordering::Relaxed);
    let mut tasks = JoinSet::new();
    for _ in 0..transfers::TASKS {
        tasks.spawn(transfers::transfer_until_unloaded(caller.clone()));
    }
    if let Caller::Node(supervisor) = caller {
        tasks.spawn(payments::use_new_tokens_until_unloaded(supervisor));
    }
    *LOAD.lock().await = Some(tasks);
}

async fn unload() -> Result<(), BoxError> {
    IS_LOADED.store(false, Ordering::Relaxed);
    let tasks = LOAD.lock().await.take().ok_or("it has no load")?;
    tasks.join_all().await;
    Ok(())
}

struct Bank;

impl Version for Bank {
    const NAME: &'static str = "1";

    fn child(_: &str, _: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Err("it has no plain children".into())
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        let scope = scope.store(store().clone());
        let scope = transfers::register(scope);
        let scope = payments::register(scope);
        jobs::register(scope)
    }

    async fn start(_: &Supervisor, _: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Err("it has no plain children".into())
    }

    fn is_listed(id: &str) -> bool {
        jobs::is_in_journal(id)
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["load"] => load(Caller::Node(supervisor.clone())).await,
            ["unload"] => unload().await?,
            ["books"] => return transfers::books().await,
            ["repeat", tokens @ ..] => payments::repeat(supervisor, tokens).await?,
            ["statements", tokens @ ..] => {
                let statements: Result<Vec<_>, _> = tokens.iter().map(|token| payments::statement(token)).collect();
                return Ok(statements?.join("; "));
            }
            ["balance"] => return Ok(payments::balance(supervisor).await?.to_string()),
            _ => return Err("no such request".into()),
        }
        Ok(String::new())
    }
}

async fn serve_client(client: &Client, words: &[&str]) -> Result<String, BoxError> {
    match words {
        ["load"] => load(Caller::Client(client.clone())).await,
        ["unload"] => unload().await?,
        _ => return Err("no such request".into()),
    }
    Ok(String::new())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [config, journal, node_arguments @ ..] = &arguments[..] else {
        return Err("usage: bank CONFIG JOURNAL [ZONE '']".into());
    };
    ledger::open(journal.as_ref())?;
    if node_arguments.is_empty() {
        return serving_client::run(config, serve_client).await;
    }
    jobs::find_branches(journal.as_ref());
    let store = Store::from_env().await?;
    STORE.get_or_init(|| store.lease(LEASE));
    serving::run::<Bank>().await
}
