//! Everything that the cluster knows about one child.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::handle::{Admin, BRIEF_TIMEOUT};
use super::history::{folded, missing};
use super::requests::{ChildHandlers, GetSavedBytes, GetSpec, GetStory, ShowArguments, StateCheck};
use super::stored::checkers;
use crate::admin::{Explanation, HandlerError, HistoryEntry, PeriodicStatus, RunningHandler, TaskInfo};
use crate::error::AdminError;
use crate::runtime::codec::dynamic;
use crate::runtime::store::PendingMessage;
use crate::spec::{ChildId, ChildSpec, is_actor_of};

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
    /// The version of an actor's saved state. `None` if it has none or is no actor, and if no member has read it.
    pub saved_version: Option<u32>,
    /// Why an actor can't load its saved state, whether or not it runs. Up to three members with its kind try that for this description,
    /// of different service versions if there are several. `None` if one of them can, or none has answered.
    pub load_error: Option<Arc<str>>,
    /// Its first five pending messages and alarms, by due time.
    pub messages: Vec<PendingMessage>,
    /// Their number, up to 1,000 or 8 MiB. `None` without a store, and if no member could list them.
    pub messages_pending: Option<usize>,
    /// Its handlers that are running, however briefly. An actor has at most one, unless it runs twice.
    pub handlers: Vec<RunningHandler>,
    /// The latest error, panic or abort of its handlers. A node remembers those of the last 1,000 children that had one.
    pub handler_error: Option<HandlerError>,
    /// The progress and the latest attempts of a [periodic job](crate::ScopeBuilder::periodic). `None` for other children, and if no
    /// member knows them.
    pub periodic: Option<PeriodicStatus>,
    /// Up to 100 of an actor's tasks: the failing ones first, and then the oldest.
    pub tasks: Vec<TaskInfo>,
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
        let scope = self.access.scope;
        let members = self.roster().await?;
        let explanation = match self.explain(id.clone()).await {
            Err(AdminError::NotFound) => None,
            explanation => Some(explanation?),
        };
        let spec = self.ask_home(GetSpec { scope, id: id.clone() }).await?;

        let asked = members
            .iter()
            .filter(|member| member.can_answer)
            .map(|member| (member.info.instance, GetStory { scope, id: id.clone() }));
        let stories = self.ask_each(asked.collect()).await;
        let answering: Vec<_> = members
            .iter()
            .filter(|member| !member.can_answer || stories.contains_key(&member.info.instance))
            .cloned()
            .collect();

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

        let nodes = Vec::from_iter(stories.keys().copied());
        let may_be_actor = spec.as_ref().is_none_or(|spec| is_actor_of(&spec.kind, &id));
        let may_have_state = saved_bytes != Some(0);
        let nodes_for_tasks: &[_] = if may_be_actor { &nodes } else { &[] };
        let tasks = self.tasks(nodes_for_tasks, &id, may_have_state);
        let (messages, tasks) = tokio::join!(self.messages(&nodes, &id), tasks);
        let (messages, messages_pending) = messages.unzip();

        let able = Vec::from_iter(answering.iter().filter(|member| member.can_answer).map(|member| &member.info));
        let StateCheck { version: saved_version, error: load_error } = if may_be_actor && may_have_state {
            self.check_state(checkers(&able, &id), &id).await
        } else {
            StateCheck::default()
        };
        let ChildHandlers { running: handlers, last_error: handler_error, periodic } =
            self.child_handlers(nodes, &id).await;

        let missing = missing(&members, &stories);
        let inbox_len = stories.values().filter_map(|(_, inbox)| *inbox).max();
        let history = folded(stories.into_values().flat_map(|(story, _)| story).collect());
        let is_remembered = !history.is_empty() || handler_error.is_some();
        let is_stored = saved_bytes.max(messages_pending).is_some_and(|size| size > 0);
        if explanation.is_none() && !is_remembered && !is_stored {
            return Err(AdminError::NotFound);
        }

        let spec = spec.map(|spec| ChildSpec::of_desired(id, &spec));
        Ok(ChildDescription {
            explanation,
            spec,
            inbox_len,
            saved_bytes,
            saved_version,
            load_error,
            messages: messages.unwrap_or_default(),
            messages_pending,
            handlers,
            handler_error,
            periodic,
            tasks,
            history,
            missing,
            arguments,
        })
    }
}
