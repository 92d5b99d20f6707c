//! Payments from wallets, which have tasks, rows and keys. `src/bank/payments.rs` checks their results.
//!
//! A token `PID-NUMBER` stands for a payment, which is a call, and a deposit, which is a message from outside. It is the key of both, and
//! its number determines the wallet and the amount. When both have run and the payment's task has finished, the balance is as before.

use std::time::Duration;
use std::{env, process};

use haulout::actor::{Actor, ActorOptions, SqlMessage, TaskOptions};
use haulout::{BoxError, Request, ScopeBuilder, Supervisor};
use tokio::task::JoinSet;

use crate::wallet::{Balance, Deposit, Pay, Settle, Wallet};
use crate::{is_loaded, ledger, serving};

const WALLETS: u64 = 12;
/// Each process uses at most 10 new tokens a second.
const PAUSE: Duration = Duration::from_millis(100);
/// Shorter than a task, so that tasks move from one revision to the other.
const GRACE_PERIOD: Duration = Duration::from_millis(200);
/// The time for a new token. After a crash, some fail.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for what must succeed.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(25);

pub(crate) fn register(scope: ScopeBuilder) -> ScopeBuilder {
    let options = ActorOptions::default().task::<Settle>(TaskOptions::default().grace_period(GRACE_PERIOD));
    scope.actor_with::<Wallet>(options).outside_messages()
}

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

pub(crate) async fn use_new_tokens_until_unloaded(supervisor: Supervisor) {
    let mut number = 0_u64;
    while is_loaded() {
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

pub(crate) async fn repeat(supervisor: &Supervisor, tokens: &[&str]) -> Result<(), BoxError> {
    let mut repeats = JoinSet::new();
    for &token in tokens {
        repeats.spawn(use_token(supervisor.clone(), token.into(), REPEAT_TIMEOUT));
    }
    repeats.join_all().await.into_iter().collect()
}

/// Returns a statement for the command-line program of the database. It is that of `SqlMessage` with its parameter filled in. In
/// PostgreSQL, the odd wallets get their deposits from `send_many` instead.
pub(crate) fn statement(token: &str) -> Result<String, BoxError> {
    let (key, cents) = wallet_and_cents(token)?;
    let url = env::var("HAULOUT_STORE")?;
    let schema = url.split_once("?schema=").map(|(_, schema)| schema);
    if let Some(schema) = schema
        && key % 2 == 1
    {
        let body = format!("jsonb_build_object('token', '{token}', 'cents', {cents})");
        let scope = serving::SCOPE;
        let kind = Wallet::KIND;
        let request = Deposit::NAME;
        return Ok(format!(
            "SELECT {schema}.send_many('{scope}', '{kind}', ARRAY['{key}'], '{request}', ARRAY[{body}], ARRAY['{token}'])"
        ));
    }

    let message = SqlMessage::<Wallet>::new(serving::SCOPE, key, Deposit { token: token.into(), cents }).key(token);
    let ((sql, parameter), placeholder) = match schema {
        Some(schema) => (message.schema(schema).to_postgres()?, "$1"),
        None => (message.to_sqlite()?, "?1"),
    };
    let literal = format!("'{}'", parameter.replace('\'', "''"));
    Ok(sql.replace('\n', " ").replace(placeholder, &literal))
}

pub(crate) async fn balance(supervisor: &Supervisor) -> Result<i64, BoxError> {
    let mut cents = 0;
    for key in 0..WALLETS {
        cents += supervisor.actor::<Wallet>(key).call(Balance {}).within(REPEAT_TIMEOUT).await?;
    }
    Ok(cents)
}
