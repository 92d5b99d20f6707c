//! Waiting for a condition, with a deadline.

use std::time::Duration;

/// The timeout of every wait.
pub const LONG: Duration = Duration::from_secs(30);

pub async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LONG, poll).await.unwrap_or_else(|_| panic!("not in time: {what}"));
}
