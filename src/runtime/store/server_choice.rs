//! Remembers for the status that a store had to choose between database servers when it started.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::now;
use crate::runtime::sync::lock;

/// A store does not watch the servers that it has passed over, so only time ends the problem.
const LISTED_FOR: Duration = Duration::from_secs(3_600);

/// The back end writes it, and the nodes that use the store read it.
#[derive(Clone, Default)]
pub(super) struct ServerChoice(Arc<Mutex<Option<Choice>>>);

struct Choice {
    text: Arc<str>,
    made_at: Instant,
}

impl ServerChoice {
    #[cfg_attr(not(feature = "postgres-no-provider"), allow(dead_code, reason = "only PostgreSQL has several servers"))]
    pub(super) fn note(&self, text: String) {
        *lock(&self.0) = Some(Choice { text: text.into(), made_at: now() });
    }

    pub(super) fn recent(&self) -> Option<Arc<str>> {
        let choice = lock(&self.0);
        let Choice { text, made_at } = choice.as_ref()?;
        (now() < *made_at + LISTED_FOR).then(|| text.clone())
    }
}
