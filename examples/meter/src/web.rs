use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use axum::{Json, Router};
use haulout::{CallError, Supervisor};

use crate::usage::{Add, Total, Usage};

type Meter = State<Supervisor>;
type Reply = Result<Json<u64>, (StatusCode, String)>;

/// Set at SIGTERM, so that the load balancer stops sending requests.
pub static IS_STOPPING: AtomicBool = AtomicBool::new(false);

pub fn routes(meter: Supervisor) -> Router {
    Router::new()
        .route("/usage/{customer}", get(total))
        .route("/usage/{customer}/{key}", put(add))
        .route("/ready", get(ready))
        .route("/live", get(live))
        .route("/metrics", get(metrics))
        .with_state(meter)
}

async fn total(meter: Meter, Path(customer): Path<String>) -> Reply {
    reply(meter.actor::<Usage>(customer).call(Total {}).await)
}

async fn add(meter: Meter, Path((customer, key)): Path<(String, String)>, Json(add): Json<Add>) -> Reply {
    let key = format!("http-{key}"); // A caller must not be able to use up a key of the job.
    reply(meter.actor::<Usage>(customer).call(add).key(key).await)
}

fn reply(result: Result<u64, CallError>) -> Reply {
    result.map(Json).map_err(|error| match error.handler_error() {
        Some(why) => (StatusCode::CONFLICT, why.to_string()),
        None if error.is_key_conflict() => (StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        None if error.is_temporary() => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        None => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    })
}

async fn ready(meter: Meter) -> StatusCode {
    match tokio::time::timeout(Duration::from_millis(500), meter.ready_for_rollout()).await {
        Ok(Ok(())) if !IS_STOPPING.load(Ordering::Relaxed) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn live(meter: Meter) -> StatusCode {
    match meter.node().lateness() {
        Ok(lag) if lag < Duration::from_secs(10) => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn metrics(meter: Meter) -> Result<String, StatusCode> {
    meter.node().prometheus_text().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}
