//! Finds the scopes of a store that have children and no member. No member is left to report such a scope, so the status of the others does.
//!
//! The sessions of a scope stay in the store after its last member has crashed. And roles without seeds share a store without ever meeting.
//! So a session of an unknown node counts as alive if it is renewed.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::answers::{Answer, Answers, NO_STORE};
use super::requests::ListAbandoned;
use crate::base::ordered::{OrdMap, OrdSet};
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::runtime::rpc::Timers;
use crate::runtime::store::SavedStates;
use crate::runtime::sync::lock;

/// The pauses between the reads of a scope's sessions. A live node renews its session at least once a second.
const READ_PAUSES: [Duration; 3] = [Duration::from_millis(500); 3];
/// For how long the number of children of a scope without members is reused. Counting reads all of them.
const COUNTED_FOR: Duration = Duration::from_mins(1);
/// How long the search may take, so that a slow store does not hold up the status.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(4_500);

impl Answers<'_> {
    pub(super) async fn abandoned_scopes(
        &self,
        ListAbandoned { scope }: ListAbandoned,
    ) -> Answer<Vec<(Arc<str>, usize)>> {
        let store = self.in_loop(move |access| access.saved_states(scope)).await?.ok_or(NO_STORE)?;
        let known = |node: &crate::proto::Node| {
            Some((node.scope_names(), OrdSet::from_iter(node.active().into_iter().map(|member| member.instance))))
        };
        let (joined, active) = self.read(known).await?;
        let search = self.0.timers.timeout(SEARCH_TIMEOUT, self.search(&store, &joined, active)).await;
        search.unwrap_or(Err(StoreError::Timeout)).map_err(|error| error.to_string())
    }

    async fn search(
        &self,
        store: &SavedStates,
        joined: &[Arc<str>],
        active: OrdSet<InstanceId>,
    ) -> Result<Vec<(Arc<str>, usize)>, StoreError> {
        store_only!();
        let active = Arc::new(active);
        let now = self.0.clock.now();
        let mut checks = JoinSet::new();
        for (name, other) in store.of_all_scopes().await? {
            if joined.contains(&name) {
                continue;
            }
            let counted = lock(&self.0.abandoned_scopes).get(&name).copied();
            let counted = counted.filter(|(at, _)| now.since(*at) < COUNTED_FOR);
            let dispatcher = self.0.clone();
            let active = active.clone();
            let check = async move {
                if has_members(&other, &active, &dispatcher.timers).await? {
                    return Ok((name, (now, 0)));
                }
                match counted {
                    Some(counted) => Ok((name, counted)),
                    None => other.count_children().await.map(|count| (name, (now, count))),
                }
            };
            checks.spawn_on(check, &self.0.user);
        }

        let mut abandoned = OrdMap::new();
        while let Some(checked) = checks.join_next().await {
            let (name, (at, count)) = checked.unwrap_or(Err(StoreError::Timeout))?;
            if count > 0 {
                lock(&self.0.abandoned_scopes).insert(name.clone(), (at, count));
                abandoned.insert(name, count);
            } else {
                lock(&self.0.abandoned_scopes).remove(&name);
            }
        }
        Ok(abandoned.into_iter().collect())
    }
}

/// Whether a scope has the session of an active node, or a session that is renewed while it is watched.
async fn has_members(store: &SavedStates, active: &OrdSet<InstanceId>, timers: &Timers) -> Result<bool, StoreError> {
    store_only!();
    let sessions = store.sessions().await?;
    if sessions.is_empty() {
        return Ok(false);
    }
    if sessions.iter().any(|session| active.contains(&session.instance)) {
        return Ok(true);
    }
    for pause in READ_PAUSES {
        timers.sleep(pause).await;
        if store.sessions().await? != sessions {
            return Ok(true);
        }
    }
    Ok(false)
}
