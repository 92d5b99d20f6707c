//! Waiting for conditions.

use std::future::IntoFuture;
use std::time::Duration;

use tokio::time::{sleep, timeout};

/// The timeout of every wait. It is generous, for loaded machines.
pub(crate) const DEADLINE: Duration = Duration::from_mins(1);

/// Waits until a condition holds. Panics after the deadline, with the last reason why it did not hold.
pub(crate) async fn until(what: &str, mut check: impl AsyncFnMut() -> Result<(), String>) {
    let mut reason = String::from("the condition was never checked");
    let watch = async {
        while let Err(why) = check().await {
            reason = why;
            sleep(Duration::from_millis(20)).await;
        }
    };
    if timeout(DEADLINE, watch).await.is_err() {
        panic!("{what}: not within {DEADLINE:?}; last reason: {reason}");
    }
}

/// Awaits something that must not hang.
pub(crate) async fn soon<T>(what: &str, future: impl IntoFuture<Output = T>) -> T {
    match timeout(DEADLINE, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what}: not within {DEADLINE:?}"),
    }
}
