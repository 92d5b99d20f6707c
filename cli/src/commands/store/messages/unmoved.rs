//! The messages from outside that no node has moved. They have no id yet, so `messages list` only counts them.

use std::time::SystemTime;

use haulout::messages::{OutsideMessage, PendingMessages};
use haulout_console::json;
use serde_json::{Value, json};

use crate::output::{Output, clock};

pub(super) struct Outside {
    /// Of the first page.
    count: usize,
    /// When the oldest was sent.
    pub(super) since: Option<SystemTime>,
}

impl Outside {
    /// A role may lack the right to do this, and then sees none.
    pub(super) async fn read(messages: &PendingMessages) -> Outside {
        let waiting = messages.outside(None).await.unwrap_or_default();
        Outside { count: waiting.len(), since: waiting.first().and_then(OutsideMessage::sent) }
    }

    pub(super) fn json(&self) -> Value {
        json!({"at_least": self.count, "since": self.since.map(json::time)})
    }

    pub(super) fn note(&self, out: &Output) {
        if let Some(since) = self.since {
            out.note(format_args!(
                "Not listed: at least {} from outside, waiting since {} UTC for a node that has opted in.",
                self.count,
                clock(since)
            ));
        }
    }
}
