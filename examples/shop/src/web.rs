//! The HTTP routes.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{Html, Redirect};
use axum::routing::{get, post};
use axum::{Form, Json, Router};
use haulout::Supervisor;
use haulout::actor::SqlMessage;
use serde::Deserialize;
use sqlx::{AssertSqlSafe, PgPool};

use crate::order::{Order, Paid, Place};
use crate::stock::{ITEMS, Item};

/// The service's own table, and an index for the page.
pub const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS payments (event text PRIMARY KEY, order_id text NOT NULL, cents bigint NOT NULL);
    CREATE INDEX IF NOT EXISTS orders_by_status ON haulout.table_rows USING gin ((value::jsonb) jsonb_path_ops)
      WHERE table_name = 'summary'";

#[derive(Clone)]
pub struct App {
    pub shop: Supervisor,
    pub pool: PgPool,
}

type Failure = (StatusCode, String);

fn failure(is_temporary: bool, error: impl ToString) -> Failure {
    (if is_temporary { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::BAD_REQUEST }, error.to_string())
}

pub fn routes(app: App) -> Router {
    Router::new()
        .route("/", get(page))
        .route("/orders", post(place))
        .route("/webhooks/payments", post(webhook))
        .route("/metrics", get(metrics))
        .with_state(app)
}

#[derive(Deserialize)]
struct NewOrder {
    id: String,
    item: String,
    count: u32,
}

/// A form that is submitted twice has the same id, and gets the first reply.
async fn place(
    State(app): State<App>,
    Form(NewOrder { id, item, count }): Form<NewOrder>,
) -> Result<Redirect, Failure> {
    let placed = app.shop.actor::<Order>(id).call(Place { item, count }).key("place").await;
    placed.map(|()| Redirect::to("/")).map_err(|error| failure(error.is_temporary(), error))
}

#[derive(Deserialize)]
struct Payment {
    event: String,
    order: String,
    cents: u32,
}

/// The payment is recorded and the order hears of it, or neither. A real webhook checks a signature first.
async fn webhook(State(app): State<App>, Json(Payment { event, order, cents }): Json<Payment>) -> Result<(), Failure> {
    let message = SqlMessage::<Order>::new("shop", &order, Paid { cents: cents.into() }).key(&event);
    let (send, parameter) = message.to_postgres().map_err(|error| failure(false, error))?;
    let record = async {
        let mut transaction = app.pool.begin().await?;
        let insert = sqlx::query("INSERT INTO payments VALUES ($1, $2, $3) ON CONFLICT DO NOTHING");
        insert.bind(&event).bind(&order).bind(i64::from(cents)).execute(&mut *transaction).await?;
        sqlx::query(AssertSqlSafe(send)).bind(parameter).execute(&mut *transaction).await?;
        transaction.commit().await
    };
    record.await.map_err(|error| failure(true, error))
}

#[derive(Deserialize)]
struct Filter {
    status: Option<String>,
}

/// It starts no actor, and shows each order as of its last commit.
async fn page(State(app): State<App>, Query(Filter { status }): Query<Filter>) -> Result<Html<String>, Failure> {
    let sql =
        "SELECT actor, value->>'status', (value->>'count') || ' ' || (value->>'item'), (value->>'paid_cents')::bigint,
                 (sum((value->>'paid_cents')::bigint) OVER ())::bigint
               FROM haulout.actor_rows WHERE scope = 'shop' AND kind = 'order' AND table_name = 'summary'
                 AND value @> jsonb_strip_nulls(jsonb_build_object('status', $1::text))
               ORDER BY actor DESC LIMIT 1000";
    let orders = sqlx::query_as::<_, (String, String, String, i64, i64)>(sql).bind(status).fetch_all(&app.pool).await;
    let orders = orders.map_err(|error| failure(true, error))?;

    let mut rows = String::new();
    for (id, status, items, paid, _) in &orders {
        rows += &format!("<tr><td>{}<td>{status}<td>{}<td>{}\n", escaped(id), escaped(items), money(*paid));
    }
    let options = ITEMS.map(|Item { name, cents, .. }| format!("<option value={name}>{name}, {}", money(cents as i64)));
    let total_cents = orders.first().map_or(0, |(.., total_cents)| *total_cents);
    Ok(Html(format!(
        include_str!("page.html"),
        id = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros(),
        items = options.concat(),
        rows = rows,
        total = money(total_cents),
    )))
}

fn money(cents: i64) -> String {
    format!("{}.{:02}", cents / 100, cents % 100)
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

async fn metrics(State(app): State<App>) -> Result<String, StatusCode> {
    app.shop.node().prometheus_text().await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}
