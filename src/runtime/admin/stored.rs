//! What the store has of one child: its pending messages, and whether its actor can load its state.
//!
//! Both are read when an operator asks, so they are known for a child that runs nowhere, and after all nodes have restarted.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::answers::{Answer, Answers};
use super::handle::{Admin, BRIEF_TIMEOUT};
use super::requests::{CheckState, FirstMessages, GetMessages, StateCheck};
use crate::admin::{MemberStatus, Report, ScopeStatus};
use crate::error::{CallError, Undelivered};
use crate::proto::InstanceId;
use crate::proto::base::sort::sort_by;
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::saved_state::EncodedState;
use crate::runtime::store::PendingMessage;
use crate::spec::{ChildId, is_actor_of};
use crate::status::MemberInfo;

/// How many messages a description has.
const MESSAGES_MAX: usize = 5;
/// How many members check one state. Each reads it from the store.
const CHECKERS_MAX: usize = 3;
/// How many states one status checks.
const CHECKED_MAX: usize = 5;
const ERROR_CHARS_MAX: usize = 1_000;

impl Answers<'_> {
    pub(super) async fn messages(&self, GetMessages { scope, id }: GetMessages) -> Answer<Option<FirstMessages>> {
        let messages = self.in_loop(move |access| access.messages(scope)).await?.ok_or("the node has no store")?;
        let Ok(page) = messages.page_without_tasks(Some(&id), None).await else { return Ok(None) };
        let first = page.iter().take(MESSAGES_MAX).map(|it| (it.to_bytes().into(), it.listed_at())).collect();
        Ok(Some(FirstMessages { first, count: page.len() }))
    }

    pub(super) async fn check_state(&self, CheckState { scope, id }: CheckState) -> Answer<StateCheck> {
        let states = self.in_loop(move |access| access.saved_states(scope)).await?.ok_or("the node has no store")?;
        let state = states.get(id.as_bytes()).await.map_err(|error| error.to_string())?;
        let actor = id.clone();
        let check = self.in_loop(move |access| access.state_check(scope, &actor)).await?;
        let error = check
            .zip(state.as_ref())
            .and_then(|(check, state)| guarded(|| check(&EncodedState(state.bytes().to_vec().into()))).err());
        let has_failed = error.is_some();
        self.in_loop(move |access| access.note_state_check(scope, &id, has_failed)).await?;
        Ok(StateCheck {
            version: state.map(|state| state.version()),
            error: error.map(|error| error.chars().take(ERROR_CHARS_MAX).collect::<String>().into()),
        })
    }
}

impl Admin {
    /// Returns the first messages to a child and the number of all in their page, from the first of these nodes that can answer.
    pub(super) async fn messages(&self, nodes: &[InstanceId], id: &ChildId) -> Option<(Vec<PendingMessage>, usize)> {
        for node in nodes {
            match self.call(*node, GetMessages { scope: self.access.scope, id: id.clone() }, BRIEF_TIMEOUT).await {
                Ok(reply) => {
                    let FirstMessages { first, count } = reply?;
                    let first = first.iter().filter_map(|(bytes, now)| PendingMessage::listed(id.clone(), bytes, *now));
                    return Some((first.collect(), count));
                }
                // It is older, or has no store.
                Err(CallError::Undelivered(Undelivered::Refused(_))) => {}
                Err(_) => break,
            }
        }
        None
    }

    /// Returns the version of an actor's state, and an error if none of the asked members can load it.
    pub(super) async fn check_state(&self, checkers: Vec<InstanceId>, id: &ChildId) -> StateCheck {
        let request = CheckState { scope: self.access.scope, id: id.clone() };
        let checks = self.ask_each(checkers.into_iter().map(|node| (node, request.clone())).collect()).await;
        let mut checks = Vec::from_iter(checks.into_values());
        sort_by(&mut checks, |a, b| b.error.is_some().cmp(&a.error.is_some()));
        checks.pop().unwrap_or_default()
    }

    /// Checks the states of actors that have failed, and adds those that can't be loaded to the status.
    pub(super) async fn add_unloadable(&self, status: &mut ScopeStatus) {
        let mut suspects = Vec::new();
        for (member, report) in status.reports().filter(|(_, report)| !report.has_store_problem) {
            let own = report.observations.iter().flat_map(|it| it.suspects.iter().enumerate());
            suspects.extend(own.map(|(rank, (id, since))| (rank, member.instance, id, *since)));
        }
        sort_by(&mut suspects, |a, b| a.0.cmp(&b.0));
        let answering = |it: &&MemberStatus| matches!(it.report, Report::Answered(_));
        let members = Vec::from_iter(status.members.iter().filter(answering).map(|it| &it.info));
        let mut checks = JoinSet::new();
        for (_, node, id, since) in suspects.into_iter().take(CHECKED_MAX) {
            // The node itself is asked too, so that it forgets a state that is repaired.
            let (admin, id, mut nodes) = (self.clone(), id.clone(), checkers(&members, id));
            nodes.extend((!nodes.contains(&node)).then_some(node));
            let check = async move { Some((admin.check_state(nodes, &id).await.error?, id, since)) };
            checks.spawn_on(check, &self.access.dispatcher.user);
        }
        let mut found: Vec<(Arc<str>, ChildId, _)> = Vec::new();
        while let Some(ended) = checks.join_next().await {
            found.extend(ended.ok().flatten());
        }
        sort_by(&mut found, |a, b| (&a.1, a.2).cmp(&(&b.1, b.2)));
        found.dedup_by(|next, first| next.1 == first.1);
        status.unloadable = found.into_iter().map(|(error, id, since)| (id, since, error)).collect();
    }
}

/// Returns a few of the members that can run this actor, with as many versions of the service as possible.
pub(super) fn checkers(members: &[&MemberInfo], id: &ChildId) -> Vec<InstanceId> {
    let able = Vec::from_iter(members.iter().filter(|it| it.kinds.iter().any(|kind| is_actor_of(kind, id))));
    let repeats = |at: &usize| able[..*at].iter().any(|other| other.version == able[*at].version);
    let order = (0..able.len()).filter(|at| !repeats(at)).chain((0..able.len()).filter(repeats));
    order.take(CHECKERS_MAX).map(|at| able[at].instance).collect()
}
