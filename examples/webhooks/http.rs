//! A stand-in for an HTTP client, and for the customers' servers. The last part of a URL says how its server behaves.

use std::sync::Arc;
use std::time::Duration;

use haulout::BoxError;

/// How long a server takes to answer.
const LATENCY: Duration = Duration::from_millis(30);
/// What a busy server asks for.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(3);

/// Is told the URL and the event's id of each request. It returns whether it has seen that request before.
pub(crate) type Log = Arc<dyn Fn(&str, &str) -> bool + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Http {
    pub(crate) log: Log,
}

pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) retry_after: Option<Duration>,
}

impl Http {
    /// A real client sends `event_id` in a header, so that the receiver can drop a repeat.
    pub(crate) async fn post(&self, url: &str, event_id: &str, _body: &str) -> Result<Response, BoxError> {
        let is_repeat = (self.log)(url, event_id);
        tokio::time::sleep(LATENCY).await;
        match url.rsplit('/').next() {
            Some("dead") => std::future::pending().await,
            Some("refusing") => Err("connection refused".into()),
            Some("gone") => Ok(Response { status: 410, retry_after: None }),
            Some("busy") if !is_repeat => Ok(Response { status: 429, retry_after: Some(RETRY_AFTER) }),
            _ => Ok(Response { status: 200, retry_after: None }),
        }
    }
}
