//! A fake payment provider. It keeps its charges in a table, and posts the webhook of each until it has succeeded twice.

use std::net::SocketAddr;
use std::time::Duration;

use haulout::BoxError;
use sqlx::PgPool;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

pub const TABLE: &str = "CREATE TABLE IF NOT EXISTS provider_charges \
                         (key text PRIMARY KEY, order_id text NOT NULL, cents bigint NOT NULL, posted integer NOT NULL DEFAULT 0)";
const DECLINED_ABOVE_CENTS: u64 = 10_000;

#[derive(Clone)]
pub struct Provider(pub PgPool);

impl Provider {
    /// Returns whether the charge is accepted. A key is charged once.
    pub async fn charge(&self, key: &str, order: &str, cents: u64) -> Result<bool, BoxError> {
        if cents <= DECLINED_ABOVE_CENTS {
            let sql = "INSERT INTO provider_charges VALUES ($1, $2, $3) ON CONFLICT DO NOTHING";
            sqlx::query(sql).bind(key).bind(order).bind(cents as i64).execute(&self.0).await?;
        }
        sleep(Duration::from_millis(500)).await;
        Ok(cents <= DECLINED_ABOVE_CENTS)
    }

    pub async fn post_webhooks(self, to: SocketAddr) {
        loop {
            if let Err(error) = self.post_some(to).await {
                eprintln!("the provider will try again: {error}");
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    async fn post_some(&self, to: SocketAddr) -> Result<(), BoxError> {
        let sql = "SELECT key, order_id, cents FROM provider_charges WHERE posted < 2 ORDER BY random() LIMIT 50";
        for (key, order, cents) in sqlx::query_as::<_, (String, String, i64)>(sql).fetch_all(&self.0).await? {
            post(to, &serde_json::json!({"event": key, "order": order, "cents": cents}).to_string()).await?;
            sqlx::query("UPDATE provider_charges SET posted = posted + 1 WHERE key = $1")
                .bind(key)
                .execute(&self.0)
                .await?;
        }
        Ok(())
    }
}

async fn post(to: SocketAddr, body: &str) -> Result<(), BoxError> {
    let mut socket = TcpStream::connect(to).await?;
    let head = "POST /webhooks/payments HTTP/1.0\r\ncontent-type: application/json";
    socket.write_all(format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;

    let mut response = String::new();
    socket.read_to_string(&mut response).await?;
    if response.starts_with("HTTP/1.0 200") { Ok(()) } else { Err(response.into()) }
}
