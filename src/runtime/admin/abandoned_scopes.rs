//! Finds the scopes of a store that have children and no member. No member is left to report such a scope, so the status of the others does.
//!
//! The sessions of a scope stay in the store after its last member has crashed. And roles without seeds share a store without ever meeting.
//! So a session of an unknown node counts as alive if it is renewed.

use std::sync::Arc;
use std::time::Duration;

use super::answers::{Answer, Answers, NO_STORE};
use super::requests::ListAbandoned;
use crate::base::ordered::OrdSet;
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::InstanceId;
use crate::runtime::store::SavedStates;
use crate::runtime::sync::lock;

/// For how long sessions are watched. A live node renews its session at least once a second.
const WATCHED_FOR: Duration = Duration::from_millis(1_500);
const READ_PAUSE: Duration = Duration::from_millis(250);
/// For how long the number of children of a scope without members is reused. Counting reads all of them.
const COUNTED_FOR: Duration = Duration::from_mins(1);
/// How long the search may take, so that a slow store does not hold up the status.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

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
        let search = self.0.timers.timeout(SEARCH_TIMEOUT, self.search(&store, &joined, &active)).await;
        search.unwrap_or(Err(StoreError::Timeout)).map_err(|error| error.to_string())
    }

    async fn search(
        &self,
        store: &SavedStates,
        joined: &[Arc<str>],
        active: &OrdSet<InstanceId>,
    ) -> Result<Vec<(Arc<str>, usize)>, StoreError> {
        store_only!();
        let mut silent = Vec::new();
        for (name, other) in store.of_all_scopes().await? {
            if joined.contains(&name) {
                continue;
            }
            let sessions = other.sessions().await?;
            if sessions.iter().any(|session| active.contains(&session.instance)) {
                lock(&self.0.abandoned_scopes).remove(&name);
            } else {
                silent.push((name, other, sessions));
            }
        }

        let until = self.0.clock.now() + WATCHED_FOR;
        while self.0.clock.now() < until && silent.iter().any(|(_, _, sessions)| !sessions.is_empty()) {
            self.0.timers.sleep(READ_PAUSE).await;
            for (name, other, sessions) in std::mem::take(&mut silent) {
                if sessions.is_empty() || other.sessions().await? == sessions {
                    silent.push((name, other, sessions));
                } else {
                    lock(&self.0.abandoned_scopes).remove(&name);
                }
            }
        }

        let mut abandoned = Vec::new();
        for (name, other, _) in silent {
            let count = self.count_children(&name, &other).await?;
            if count > 0 {
                abandoned.push((name, count));
            }
        }
        Ok(abandoned)
    }

    async fn count_children(&self, name: &Arc<str>, store: &SavedStates) -> Result<usize, StoreError> {
        let now = self.0.clock.now();
        let counted = lock(&self.0.abandoned_scopes).get(name).copied();
        if let Some((at, count)) = counted
            && now.since(at) < COUNTED_FOR
        {
            return Ok(count);
        }
        let count = store.count_children().await?;
        if count > 0 {
            lock(&self.0.abandoned_scopes).insert(name.clone(), (now, count));
        }
        Ok(count)
    }
}
