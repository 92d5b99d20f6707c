//! A service whose actors have tasks, rows and keys in the store that `HAULOUT_STORE` names. It needs 0.1.4, and is built against each
//! release since and today's tree.
//!
//! A token `PID-NUMBER` stands for a payment, which is a call, and a deposit, which is a message from outside. It is the key of both, and
//! its number determines the wallet and the amount. When both have run and the payment's task has finished, the balance is as before.
//!
//! It runs a node like `service`, and also answers:
//!
//! | request | effect |
//! |---|---|
//! | `load` | starts using new tokens, and writes the results to the ledger that `src/payments_ledger.rs` reads |
//! | `unload` | stops that, and waits for the token in flight |
//! | `repeat TOKEN...` | uses these tokens again. It fails unless all calls and sends succeed. |
//! | `statements TOKEN...` | returns the SQL that sends the deposits of these tokens |
//! | `balance` | returns the sum of all balances |

#[path = "../counters/ledger.rs"]
mod ledger;
#[path = "../../serving.rs"]
#[allow(dead_code, reason = "actors write no journal")]
mod serving;
mod wallet;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, process};

use haulout::actor::{ActorOptions, SqlMessage, TaskOptions};
use haulout::{BoxError, ChildSpec, ScopeBuilder, Store, Supervisor};
use serving::Version;
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, JoinSet};
use wallet::{Balance, Deposit, Pay, Settle, Wallet};

const WALLETS: u64 = 12;
/// Each process uses at most 10 new tokens a second.
const PAUSE: Duration = Duration::from_millis(100);
/// Short, because the scenario waits for it after each crash.
const LEASE: Duration = Duration::from_secs(4);
/// Shorter than a task, so that tasks move from one revision to the other.
const GRACE_PERIOD: Duration = Duration::from_millis(200);
/// The time for a new token. After a crash, some fail.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for what must succeed.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(25);

static STORE: OnceLock<Store> = OnceLock::new();
static IS_LOADED: AtomicBool = AtomicBool::new(false);
static LOAD: Mutex<Option<JoinHandle<()>>> = Mutex::const_new(None);

/// Returns the wallet and the amount of a token.
fn wallet_and_cents(token: &str) -> Result<(u64, i64), BoxError> {
    let (_, number) = token.split_once('-').ok_or("a token is PID-NUMBER")?;
    let number: u64 = number.parse()?;
    Ok((number % WALLETS, (1 + number % 100).cast_signed()))
}

/// Makes the call and sends the message of a token, and records what has succeeded.
async fn use_token(supervisor: Supervisor, token: String, timeout: Duration) -> Result<(), BoxError> {
    let (key, cents) = wallet_and_cents(&token)?;
    let wallet = supervisor.actor::<Wallet>(key);
    let pay = async {
        let request = Pay { token: token.clone(), cents, route: vec![key, 7, 3] };
        let row = wallet.call(request).key(&token).within(timeout).await?;
        ledger::append(format!("replied {token} {row}"));
        Ok::<(), BoxError>(())
    };
    let deposit = async {
        wallet.send(Deposit { token: token.clone(), cents }).key(&token).within(timeout).await?;
        ledger::append(format!("sent {token}"));
        Ok::<(), BoxError>(())
    };
    let (paid, deposited) = tokio::join!(pay, deposit);
    paid.and(deposited).map_err(|error| format!("{token}: {error}").into())
}

async fn use_new_tokens_until_unloaded(supervisor: Supervisor) {
    let mut number = 0_u64;
    while IS_LOADED.load(Ordering::Relaxed) {
        let token = format!("{}-{number}", process::id());
        ledger::append(format!("began {token}"));
        if let Err(error) = use_token(supervisor.clone(), token, LOAD_TIMEOUT).await {
            // The ledger shows what has not succeeded, and the scenario repeats that.
            eprintln!("{error}");
        }
        number += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

async fn repeat(supervisor: &Supervisor, tokens: &[&str]) -> Result<(), BoxError> {
    let mut repeats = JoinSet::new();
    for &token in tokens {
        repeats.spawn(use_token(supervisor.clone(), token.into(), REPEAT_TIMEOUT));
    }
    repeats.join_all().await.into_iter().collect()
}

/// Returns the statement of `SqlMessage` with its parameter filled in, for the command-line program of the database.
fn statement(token: &str) -> Result<String, BoxError> {
    let (key, cents) = wallet_and_cents(token)?;
    let message = SqlMessage::<Wallet>::new(serving::SCOPE, key, Deposit { token: token.into(), cents }).key(token);
    let ((sql, parameter), placeholder) = match env::var("HAULOUT_STORE")?.split_once("?schema=") {
        Some((_, schema)) => (message.schema(schema).to_postgres()?, "$1"),
        None => (message.to_sqlite()?, "?1"),
    };
    let literal = format!("'{}'", parameter.replace('\'', "''"));
    Ok(sql.replace('\n', " ").replace(placeholder, &literal))
}

async fn balance(supervisor: &Supervisor) -> Result<i64, BoxError> {
    let mut cents = 0;
    for key in 0..WALLETS {
        cents += supervisor.actor::<Wallet>(key).call(Balance {}).within(REPEAT_TIMEOUT).await?;
    }
    Ok(cents)
}

struct Wallets;

impl Version for Wallets {
    const NAME: &'static str = "1";

    fn child(_: &str, _: String, _: Vec<u8>) -> Result<ChildSpec, BoxError> {
        Err("it has only actors".into())
    }

    fn register(scope: ScopeBuilder) -> ScopeBuilder {
        let store = STORE.get().expect("it is opened first").clone();
        let options = ActorOptions::default().task::<Settle>(TaskOptions::default().grace_period(GRACE_PERIOD));
        scope.store(store).actor_with::<Wallet>(options).outside_messages()
    }

    async fn start(_: &Supervisor, _: ChildSpec, _: Option<Duration>) -> Result<bool, BoxError> {
        Err("it has only actors".into())
    }

    fn is_listed(_: &str) -> bool {
        false
    }

    async fn serve(supervisor: &Supervisor, words: &[&str]) -> Result<String, BoxError> {
        match words {
            ["load"] => {
                IS_LOADED.store(true, Ordering::Relaxed);
                let load = tokio::spawn(use_new_tokens_until_unloaded(supervisor.clone()));
                *LOAD.lock().await = Some(load);
            }
            ["unload"] => {
                IS_LOADED.store(false, Ordering::Relaxed);
                let load = LOAD.lock().await.take().ok_or("it has no load")?;
                load.await?;
            }
            ["repeat", tokens @ ..] => repeat(supervisor, tokens).await?,
            ["statements", tokens @ ..] => {
                let statements: Result<Vec<_>, _> = tokens.iter().map(|token| statement(token)).collect();
                return Ok(statements?.join("; "));
            }
            ["balance"] => return Ok(balance(supervisor).await?.to_string()),
            _ => return Err("no such request".into()),
        }
        Ok(String::new())
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let journal = env::args().nth(2).ok_or("usage: wallets CONFIG JOURNAL ZONE ''")?;
    ledger::open(journal.as_ref())?;
    let store = Store::from_env().await?;
    STORE.get_or_init(|| store.lease(LEASE));
    serving::run::<Wallets>().await
}
