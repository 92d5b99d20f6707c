//! Remembers for the status what a back end has found wrong with its database.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::now;
use crate::runtime::sync::lock;

/// A store does not watch the servers that it has passed over, so only time ends that problem.
const CHOICE_LISTED_FOR: Duration = Duration::from_hours(1);

/// The back end writes them, and the nodes that use the store read them.
#[derive(Clone, Default)]
pub(crate) struct Findings(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    server_choice: Option<(Arc<str>, Instant)>,
    exposure: Option<Arc<str>>,
}

#[cfg_attr(not(feature = "postgres-no-provider"), allow(dead_code, reason = "only PostgreSQL has these problems"))]
impl Findings {
    /// Notes that the store had to choose between database servers when it started.
    pub(super) fn note_server_choice(&self, text: String) {
        lock(&self.0).server_choice = Some((text.into(), now()));
    }

    /// Notes which tables an anonymous role can read, in words. Returns whether that has changed.
    pub(super) fn note_exposure(&self, exposure: Option<Arc<str>>) -> bool {
        std::mem::replace(&mut lock(&self.0).exposure, exposure.clone()) != exposure
    }

    pub(crate) fn server_choice(&self) -> Option<Arc<str>> {
        let (text, made_at) = lock(&self.0).server_choice.clone()?;
        (now() < made_at + CHOICE_LISTED_FOR).then_some(text)
    }

    pub(crate) fn exposure(&self) -> Option<Arc<str>> {
        lock(&self.0).exposure.clone()
    }
}
