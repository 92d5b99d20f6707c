use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use axum::{Json, Router};
use haulout::{CallError, Supervisor};

use crate::account::{Account, Balance, Deposit, Transfer};

type Bank = State<Supervisor>;
type Reply = Result<Json<u64>, (StatusCode, String)>;

pub fn routes(bank: Supervisor) -> Router {
    Router::new()
        .route("/accounts/{name}", get(balance))
        .route("/accounts/{name}/deposits/{key}", put(deposit))
        .route("/accounts/{name}/transfers/{key}", put(transfer))
        .route("/ready", get(ready))
        .route("/live", get(live))
        .route("/metrics", get(metrics))
        .with_state(bank)
}

async fn balance(bank: Bank, Path(name): Path<String>) -> Reply {
    reply(bank.actor::<Account>(name).call(Balance {}).await)
}

async fn deposit(bank: Bank, Path((name, key)): Path<(String, String)>, Json(body): Json<Deposit>) -> Reply {
    reply(bank.actor::<Account>(name).call(body).key(key).await)
}

async fn transfer(bank: Bank, Path((name, key)): Path<(String, String)>, Json(body): Json<Transfer>) -> Reply {
    reply(bank.actor::<Account>(name).call(body).key(key).await)
}

fn reply(result: Result<u64, CallError>) -> Reply {
    result.map(Json).map_err(|error| match error.handler_error() {
        Some(why) => (StatusCode::CONFLICT, why.to_string()),
        None if error.is_key_conflict() => (StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        None if error.is_temporary() => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        None => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    })
}

async fn ready(bank: Bank) -> StatusCode {
    match tokio::time::timeout(Duration::from_millis(500), bank.ready_for_rollout()).await {
        Ok(Ok(())) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn live(bank: Bank) -> StatusCode {
    match bank.node().lateness() {
        Ok(lag) if lag < Duration::from_secs(10) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn metrics(bank: Bank) -> Result<String, StatusCode> {
    bank.node().prometheus_text().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}
