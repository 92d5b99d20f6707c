//! axum, reqwest, sqlx and haulout in one process, with rustls's default provider. It needs `.ci/postgres`.

use std::time::Duration;

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use haulout::{BoxError, Store, Supervisor};
use haulout_service_tests::{Add, Log, start};
use serde_json::Value;

const EVENT: &str = r#"{"wei":100000000000000000001,"euros":19.90,"cents":1250}"#;

async fn add(State(supervisor): State<Supervisor>, Json(event): Json<Value>) -> Json<Vec<Value>> {
    Json(supervisor.actor::<Log>("log").call(Add { event }).await.unwrap())
}

/// It is one test, because the provider belongs to the process.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_keeps_its_provider_and_its_json() -> Result<(), BoxError> {
    let server = std::env::var("HAULOUT_TEST_POSTGRES")?.replace("127.0.0.1", "localhost");
    let directory = std::env::var("HAULOUT_TEST_POSTGRES_DIR")?;
    let url = format!("{server}?sslmode=verify-full&sslrootcert={directory}/ca.crt");
    let error = Store::connect(&url).await.unwrap_err();
    assert!(error.to_string().contains("install_default"), "{error}");

    // This installs the only provider. With two of them, it panics.
    #[allow(deprecated, reason = "services and their libraries still call it")]
    let _builder = rustls::ClientConfig::builder();
    let untrusted = Store::connect(&url.replace("ca.crt", "other.crt")).await.unwrap_err();
    assert!(untrusted.to_string().contains("certificate"), "{untrusted}");
    let (node, supervisor) = start(Store::connect(&format!("{url}&channel_binding=require")).await?).await?;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(axum::serve(listener, Router::new().route("/", post(add)).with_state(supervisor)).into_future());
    let client = reqwest::Client::builder().no_proxy().build()?;
    let request = client.post(format!("http://{address}/")).header("content-type", "application/json").body(EVENT);
    assert_eq!(request.send().await?.text().await?, format!("[{EVENT}]"));

    let pool = sqlx::PgPool::connect(&url).await?;
    let price: Value = r#"{"type":"Net","euros":19.90}"#.parse()?;
    sqlx::query("SELECT haulout.send('logs', 'log', 'log', 'price', $1)").bind(price).execute(&pool).await?;
    assert_eq!(tokio::time::timeout(Duration::from_secs(30), stored_price(&pool)).await??, "19.9");
    Ok(node.leave().await?)
}

async fn stored_price(pool: &sqlx::PgPool) -> sqlx::Result<String> {
    loop {
        let query = sqlx::query_scalar("SELECT value->>'euros' FROM haulout.actor_rows");
        if let Some(euros) = query.fetch_optional(pool).await? {
            return Ok(euros);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
