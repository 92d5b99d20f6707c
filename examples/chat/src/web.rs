//! The HTTP routes. Any process serves any room.

use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse, Redirect};
use axum::routing::{get, post};
use axum::{Json, Router};
use futures_util::{StreamExt, stream};
use haulout::{CallError, Supervisor, Undelivered};
use tokio::sync::watch;

use crate::room::{Follow, Message, Post, Room};

#[derive(Clone)]
pub(crate) struct App {
    pub(crate) supervisor: Supervisor,
    pub(crate) is_draining: watch::Receiver<bool>,
}

type Failure = (StatusCode, String);

pub(crate) fn routes(app: App) -> Router {
    Router::new()
        .route("/", get(Redirect::temporary("/rooms/lobby")))
        .route("/rooms/{name}", get(Html(include_str!("page.html"))))
        .route("/rooms/{name}/messages", post(post_message).layer(DefaultBodyLimit::max(4_096)))
        .route("/rooms/{name}/events", get(events))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
        .with_state(app)
}

/// A post with the key that its sender has chosen.
#[derive(serde::Deserialize)]
struct Keyed {
    key: String,
    #[serde(flatten)]
    post: Post,
}

/// A post has a key, so the browser may repeat it whenever that can help.
fn failure(error: CallError) -> Failure {
    let status = match error {
        // The name or the key is too long, the key was used for another text, or the text has a NUL.
        CallError::Undelivered(Undelivered::Spec(_) | Undelivered::Unwritable(_) | Undelivered::Refused(_)) => {
            StatusCode::BAD_REQUEST
        }
        _ if error.is_temporary() => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, error.to_string())
}

async fn ready(State(app): State<App>) -> StatusCode {
    let has_joined = tokio::time::timeout(Duration::from_millis(100), app.supervisor.ready()).await == Ok(Ok(()));
    if has_joined && !*app.is_draining.borrow() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

async fn post_message(
    State(app): State<App>,
    Path(name): Path<String>,
    Json(Keyed { key, post }): Json<Keyed>,
) -> Result<Json<Message>, Failure> {
    app.supervisor.actor::<Room>(name).call(post).key(key).await.map(Json).map_err(failure)
}

/// Follows a room through its pages and its moves. If the response ends, the browser reconnects with the number of its last message.
async fn events(
    State(mut app): State<App>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<impl IntoResponse, Failure> {
    let after = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok()).unwrap_or(0);
    let room = app.supervisor.actor::<Room>(name);
    let messages = room.subscribe(Follow { after }).await.map_err(failure)?;
    let events = stream::unfold((room, messages, after), async |(room, mut messages, after)| {
        loop {
            match messages.next().await {
                Some(Ok(message)) => {
                    let event = Event::default().id(message.number.to_string()).json_data(&message);
                    return Some((event, (room, messages, message.number)));
                }
                Some(Err(error)) if !error.is_temporary() => return None,
                Some(Err(_)) | None => messages = room.subscribe(Follow { after }).await.ok()?,
            }
        }
    });
    // An open response would keep the server from shutting down.
    let draining = async move { _ = app.is_draining.wait_for(|is_draining| *is_draining).await };
    Ok(Sse::new(events.take_until(draining)).keep_alive(KeepAlive::default()))
}

async fn metrics(State(app): State<App>) -> Result<String, StatusCode> {
    app.supervisor.node().prometheus_text().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}
