//! The routes: the page, and the JSON that it asks for.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, DefaultBodyLimit, Query, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{Extensions, HeaderMap, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use haulout::admin::{ChildFilter, ChildOrder, Condition, Plan};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::changes::Change;
use crate::failure::Failure;
use crate::guard::{Guard, Right, TOKEN_HEADER, Token};
use crate::scope::Scope;
use crate::scopes::Scopes;
use crate::source::with_handle;
use crate::stored::Database;
use crate::{json, problems};

/// How many children a page of the list has at most.
const FOUND_MAX: usize = 200;
/// The page sends this header with each request.
const PAGE_HEADER: &str = "x-haulout-page";
const SCRIPT: &str = concat!(
    include_str!("page/elements.js"),
    include_str!("page/requests.js"),
    include_str!("page/tokens.js"),
    include_str!("page/changes.js"),
    include_str!("page/problems.js"),
    include_str!("page/activity.js"),
    include_str!("page/overview.js"),
    include_str!("page/timeline.js"),
    include_str!("page/children.js"),
    include_str!("page/jobs.js"),
    include_str!("page/child.js"),
    include_str!("page/app.js"),
);

pub(crate) struct App {
    pub(crate) guard: Guard,
    pub(crate) scopes: Arc<Scopes>,
    pub(crate) database: Option<Database>,
    pub(crate) user_header: Option<String>,
}

type Answer = Result<Json<Value>, Failure>;

pub(crate) fn routes<S: Clone + Send + Sync + 'static>(app: Arc<App>) -> Router<S> {
    let needing = |right| from_fn_with_state((app.clone(), right), admit);
    Router::new()
        .route("/", get(page).layer(needing(Right::Page)))
        .route("/api/scopes", get(scopes).layer(needing(Right::Read)))
        .route("/api/problems", get(all_problems).layer(needing(Right::Read)))
        .route("/api/timeline", get(timeline).layer(needing(Right::Read)))
        .route("/api/jobs", get(jobs).layer(needing(Right::Read)))
        .route("/api/overview", get(overview).layer(needing(Right::Read)))
        .route("/api/children", get(children).layer(needing(Right::Read)))
        .route("/api/child", get(child).layer(needing(Right::Read)))
        .route("/api/activity", get(activity).layer(needing(Right::Read)))
        .route("/api/stored", get(stored).layer(needing(Right::Read)))
        .route("/api/plan", get(plan).layer(needing(Right::Read)))
        .route("/api/change", post(change).layer(needing(Right::Change)))
        .layer(DefaultBodyLimit::max(4_096))
        .with_state(app)
}

async fn admit(State((app, needed)): State<(Arc<App>, Right)>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let mut response = match app.guard.check(&parts) {
        Ok(right) if right >= needed => {
            parts.extensions.insert(right);
            next.run(Request::from_parts(parts, body)).await
        }
        Ok(_) if needed == Right::Change && app.guard.change.is_none() => {
            Failure(StatusCode::FORBIDDEN, "this console is read-only".into()).into_response()
        }
        Ok(_) => {
            let answer = json!({"error": "the token is missing or wrong", "token_header": TOKEN_HEADER});
            // After any 401, a browser forgets the password that it has for a proxy, and asks for it again.
            let is_of_page = parts.headers.contains_key(PAGE_HEADER);
            let status = if is_of_page { StatusCode::FORBIDDEN } else { StatusCode::UNAUTHORIZED };
            (status, Json(answer)).into_response()
        }
        Err(why) => Failure(StatusCode::FORBIDDEN, why.into()).into_response(),
    };

    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    response
}

/// One document, so that it works at any path. Only its own script and style may run.
async fn page() -> Result<Response, Failure> {
    let nonce = Token::random().map_err(|error| Failure(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let html = format!(
        include_str!("page/index.html"),
        nonce = nonce.expose(),
        style = include_str!("page/style.css"),
        script = SCRIPT
    );
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{0}'; style-src 'nonce-{0}'; connect-src 'self'; img-src data:; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
        nonce.expose()
    );
    Ok(([(CONTENT_SECURITY_POLICY, policy)], Html(html)).into_response())
}

#[derive(Deserialize)]
struct Parameters {
    scope: String,
    id: Option<String>,
    text: Option<String>,
    node: Option<String>,
    condition: Option<Condition>,
    kind: Option<String>,
    limit: Option<usize>,
    #[serde(default)]
    offset: u32,
    #[serde(default)]
    order: ChildOrder,
    #[serde(default)]
    reverse: bool,
    #[serde(default)]
    ignore_case: bool,
    #[serde(default)]
    without_map: bool,
    #[serde(default)]
    brief: bool,
}

impl App {
    fn scope(&self, name: &str) -> Result<Arc<Scope>, Failure> {
        let unknown = || Failure(StatusCode::NOT_FOUND, "this console does not show that scope".into());
        self.scopes.named(name).ok_or_else(unknown)
    }
}

async fn scopes(State(app): State<Arc<App>>, Extension(right): Extension<Right>) -> Json<Value> {
    app.scopes.note_viewer();
    let names = Vec::from_iter(app.scopes.all().iter().map(|scope| scope.name.clone()));
    Json(json!({
        "at": json::time(json::now()),
        "scopes": names,
        "allows_changes": app.guard.change.is_some(),
        "may_change": right == Right::Change,
        "has_store": app.database.is_some(),
    }))
}

async fn all_problems(State(app): State<Arc<App>>) -> Json<Value> {
    Json(problems::of_all(app.scopes.all()).await)
}

/// Returns the events that the requests for the overview have collected. It does not ask the cluster.
async fn timeline(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    Ok(Json(json!({"timeline": app.scope(&query.scope)?.events()})))
}

async fn jobs(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    Ok(Json(app.scope(&query.scope)?.jobs().await?))
}

async fn overview(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    Ok(Json(app.scope(&query.scope)?.overview(!query.without_map, query.brief).await?))
}

async fn activity(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    Ok(Json(app.scope(&query.scope)?.activity().await?))
}

async fn children(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    let mut filter = ChildFilter::default();
    filter.text = query.text;
    filter.node = query.node;
    filter.conditions = Vec::from_iter(query.condition);
    filter.kind = query.kind;
    filter.ignores_case = query.ignore_case;
    filter.order = query.order;
    filter.is_reversed = query.reverse;
    filter.offset = query.offset as usize;
    filter.limit = Some(query.limit.unwrap_or(FOUND_MAX).min(FOUND_MAX));
    Ok(Json(app.scope(&query.scope)?.children(filter).await?))
}

async fn child(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    let scope = app.scope(&query.scope)?;
    let id = json::parse_id(&query.id.unwrap_or_default())?;
    Ok(Json(scope.child(&id).await?))
}

async fn stored(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    let none = || Failure(StatusCode::NOT_FOUND, "this console has no store".into());
    let scope = app.scope(&query.scope)?;
    let database = app.database.as_ref().ok_or_else(none)?;
    let id = json::parse_id(&query.id.unwrap_or_default())?;
    Ok(Json(scope.stored(database, &id).await?))
}

/// Counts what draining a node would move.
async fn plan(State(app): State<Arc<App>>, Query(query): Query<Parameters>) -> Answer {
    let plan = Plan::default().without(query.node.unwrap_or_default()).list_idle_actors();
    let scope = app.scope(&query.scope)?;
    let moves = with_handle!(scope.source, |handle| handle.plan(plan).await)?;
    let stuck = moves.iter().filter(|planned| planned.to.is_none()).count();
    let idle = moves.iter().filter(|planned| planned.is_idle).count();
    Ok(Json(json!({"moving": moves.len() - stuck - idle, "stuck": stuck, "idle": idle})))
}

async fn change(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    extensions: Extensions,
    Json(change): Json<Change>,
) -> Answer {
    // A proxy that appends to a header puts its own value last.
    let last = |name: &str| Some(String::from_utf8_lossy(headers.get_all(name).iter().next_back()?.as_bytes()));
    let user = app.user_header.as_deref().and_then(last).filter(|user| !user.is_empty());
    let forwarded = app.user_header.as_ref().and_then(|_| last("x-forwarded-for"));
    let browser = forwarded.as_deref().and_then(|all| all.rsplit(',').next()?.trim().parse::<std::net::IpAddr>().ok());
    let peer = extensions.get::<ConnectInfo<SocketAddr>>().map(|ConnectInfo(peer)| peer.to_string());
    let from = Vec::from_iter(browser.map(|ip| ip.to_string()).into_iter().chain(peer)).join(",");

    let scope = app.scope(&change.scope)?;
    let action = change.describe();
    let work = change.carry_out(&scope.source);
    with_handle!(scope.source, |handle| handle
        .record_for_console(user.as_deref(), &from, [&action, &change.target], work)
        .await)?;
    scope.invalidate().await;
    Ok(Json(json!({})))
}
