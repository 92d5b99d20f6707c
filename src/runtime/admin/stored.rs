//! What the store has of one child: its pending messages, and whether its actor can load its state.
//!
//! Both are read when an operator asks, so they are known for a child that runs nowhere, and after all nodes have restarted.

use std::sync::Arc;
use std::time::SystemTime;

use tokio::task::JoinSet;

use super::answers::{Answer, Answers};
use super::handle::{Admin, BRIEF_TIMEOUT};
use super::requests::{CheckState, FirstMessages, GetMessages, StateCheck};
use crate::admin::{MemberStatus, Report, ScopeStatus};
use crate::base::sort::sort_by;
use crate::error::{CallError, Undelivered};
use crate::proto::InstanceId;
use crate::runtime::child::kinds::guarded;
use crate::runtime::child::state::saved_state::EncodedState;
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

/// An actor that has failed on a node, perhaps because of its state.
struct FailedActor<'a> {
    /// Its position in the report of that node.
    rank: usize,
    node: InstanceId,
    id: &'a ChildId,
    since: SystemTime,
}

/// An actor whose state none of the asked members can load.
struct Unloadable {
    id: ChildId,
    since: SystemTime,
    error: Arc<str>,
}

impl Answers<'_> {
    pub(super) async fn messages(&self, GetMessages { scope, id }: GetMessages) -> Answer<Option<FirstMessages>> {
        let messages = self.in_loop(move |access| access.messages(scope)).await?.ok_or("the node has no store")?;
        let Ok(page) = messages.page_without_tasks(Some(&id), None).await else { return Ok(None) };
        let first =
            page.iter().take(MESSAGES_MAX).map(|message| (message.to_bytes().into(), message.listed_at())).collect();
        Ok(Some(FirstMessages { first, count: page.len() }))
    }

    pub(super) async fn check_state(&self, CheckState { scope, id }: CheckState) -> Answer<StateCheck> {
        let states = self.in_loop(move |access| access.saved_states(scope)).await?.ok_or("the node has no store")?;
        let state = states.get(id.as_bytes()).await.map_err(|error| error.to_string())?;
        let actor = id.clone();
        let check = self.in_loop(move |access| access.state_check(scope, &actor)).await?;
        let mut error = None;
        if let Some(check) = check
            && let Some(state) = &state
        {
            let encoded = EncodedState(state.bytes().to_vec().into());
            error = guarded(|| check(&encoded)).err();
        }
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
                // That node is older, or has no store.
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
            let Some(observations) = &report.observations else { continue };
            for (rank, (id, since)) in observations.suspects.iter().enumerate() {
                suspects.push(FailedActor { rank, node: member.instance, id, since: *since });
            }
        }
        sort_by(&mut suspects, |a, b| a.rank.cmp(&b.rank));

        let answering = |member: &&MemberStatus| matches!(member.report, Report::Answered(_));
        let members = Vec::from_iter(status.members.iter().filter(answering).map(|member| &member.info));
        let mut checks = JoinSet::new();
        for FailedActor { node, id, since, .. } in suspects.into_iter().take(CHECKED_MAX) {
            let mut nodes = checkers(&members, id);
            // The node itself is asked too, so that it forgets a state that is repaired.
            if !nodes.contains(&node) {
                nodes.push(node);
            }
            let admin = self.clone();
            let id = id.clone();
            let check = async move {
                let error = admin.check_state(nodes, &id).await.error?;
                Some(Unloadable { id, since, error })
            };
            checks.spawn_on(check, &self.access.dispatcher.user);
        }

        let mut found = Vec::new();
        while let Some(ended) = checks.join_next().await {
            if let Ok(Some(unloadable)) = ended {
                found.push(unloadable);
            }
        }
        sort_by(&mut found, |a, b| (&a.id, a.since).cmp(&(&b.id, b.since)));
        found.dedup_by(|next, first| next.id == first.id);
        status.unloadable = found.into_iter().map(|Unloadable { id, since, error }| (id, since, error)).collect();
    }
}

/// Returns a few of the members that can run this actor, with as many versions of the service as possible.
pub(super) fn checkers(members: &[&MemberInfo], id: &ChildId) -> Vec<InstanceId> {
    let able = Vec::from_iter(members.iter().filter(|member| member.kinds.iter().any(|kind| is_actor_of(kind, id))));
    let repeats = |at: &usize| able[..*at].iter().any(|other| other.version == able[*at].version);
    let with_new_version = (0..able.len()).filter(|at| !repeats(at));
    let others = (0..able.len()).filter(repeats);
    with_new_version.chain(others).take(CHECKERS_MAX).map(|at| able[at].instance).collect()
}
