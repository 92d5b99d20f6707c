//! Everything that the cluster knows about one child.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::handle::{Admin, BRIEF_TIMEOUT};
use super::history::{folded, missing};
use super::requests::{ChildHandlers, GetSavedBytes, GetSpec, GetStory, ShowArguments};
use crate::admin::{Explanation, HandlerError, HistoryEntry, RunningHandler};
use crate::error::AdminError;
use crate::runtime::codec::dynamic;
use crate::spec::{ChildId, ChildSpec};

/// Everything that the cluster knows about one child, also after it has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChildDescription {
    /// Where it runs, and why. `None` if it does not exist any more.
    pub explanation: Option<Explanation>,
    /// Its spec. `None` if it was terminated or has completed.
    pub spec: Option<ChildSpec>,
    /// The number of requests in its inbox, or that wait for it to open one. `None` if it has neither, or its node has not answered.
    pub inbox_len: Option<usize>,
    /// The size of its saved state in bytes, or 0 if it has none. `None` without a store, and if the store has not answered.
    pub saved_bytes: Option<usize>,
    /// Its handlers that are running, however briefly. An actor has at most one, unless it runs twice.
    pub handlers: Vec<RunningHandler>,
    /// The latest error, panic or abort of its handlers. A node remembers those of the last 1,000 children that had one.
    pub handler_error: Option<HandlerError>,
    /// What has happened to it, the oldest first. Entries that repeat are folded into one.
    pub history: Vec<HistoryEntry>,
    /// The members whose part of that history is missing, because they are too old or have not answered.
    pub missing: Vec<Arc<str>>,
    arguments: Result<Bytes, AdminError>,
}

impl ChildDescription {
    /// Returns the arguments, as the child's own type serializes them for a format such as JSON. `T` is usually `serde_json::Value`.
    ///
    /// # Errors
    /// [`AdminError::NotFound`] if it has no spec. [`AdminError::Refused`] if no member has registered its kind with a type, or if the
    /// arguments are not a `T`.
    pub fn arguments<T: DeserializeOwned>(&self) -> Result<T, AdminError> {
        let bytes = self.arguments.as_ref().map_err(Clone::clone)?;
        dynamic::read(bytes).map_err(|why| AdminError::Refused(format!("the arguments can't be shown: {why}").into()))
    }
}

impl Admin {
    pub(in crate::runtime) async fn describe(&self, id: ChildId) -> Result<ChildDescription, AdminError> {
        let (scope, members) = (self.access.scope, self.roster().await?);
        let explanation = match self.explain(id.clone()).await {
            Err(AdminError::NotFound) => None,
            explanation => Some(explanation?),
        };
        let spec = self.ask_home(GetSpec { scope, id: id.clone() }).await?;
        let asked =
            members.iter().filter(|it| it.can_answer).map(|it| (it.info.instance, GetStory { scope, id: id.clone() }));
        let stories = self.ask_each(asked.collect()).await;
        let answering: Vec<_> =
            members.iter().filter(|it| !it.can_answer || stories.contains_key(&it.info.instance)).cloned().collect();
        let arguments = match &spec {
            Some(spec) => self.ask_with_kind(&answering, &spec.kind, ShowArguments { scope, spec: spec.clone() }).await,
            None => Err(AdminError::NotFound),
        };
        let saved_bytes = match stories.first_key_value() {
            Some((node, _)) => {
                self.call(*node, GetSavedBytes { scope, id: id.clone() }, BRIEF_TIMEOUT).await.ok().flatten()
            }
            None => None,
        };
        let ChildHandlers { running: handlers, last_error: handler_error } =
            self.child_handlers(stories.keys().copied().collect(), &id).await;
        let (missing, inbox_len) =
            (missing(&members, &stories), stories.values().filter_map(|(_, inbox)| *inbox).max());
        let history = folded(stories.into_values().flat_map(|(story, _)| story).collect());
        let is_remembered = !history.is_empty() || handler_error.is_some();
        if explanation.is_none() && !is_remembered && saved_bytes.is_none_or(|bytes| bytes == 0) {
            return Err(AdminError::NotFound);
        }
        let spec = spec.map(|spec| ChildSpec::of_desired(id, &spec));
        Ok(ChildDescription {
            explanation,
            spec,
            inbox_len,
            saved_bytes,
            handlers,
            handler_error,
            history,
            missing,
            arguments,
        })
    }
}
