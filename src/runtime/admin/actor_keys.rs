//! Lists the keys of a kind's stored actors. A client has no store, so it asks its node.

use bytes::Bytes;

use super::answers::{Answer, Answers, NO_STORE};
use super::handle::Admin;
use super::requests::ListActors;
use crate::error::AdminError;

impl Answers<'_> {
    pub(super) async fn list_actors(&self, ListActors { scope, kind, after }: ListActors) -> Answer<Vec<String>> {
        let states = self.in_loop(move |access| access.saved_states(scope)).await?.ok_or(NO_STORE)?;
        let prefix = format!("{kind}/");
        let mut after = after.map(|after| Bytes::from(after.into_bytes()));
        loop {
            let ids = states.ids(prefix.as_bytes(), after.as_deref()).await.map_err(|error| error.to_string())?;
            let keys = Vec::from_iter(ids.iter().filter_map(|id| id.id().as_bytes().get(prefix.len()..)));
            // No handle of an actor leads to an id that is not UTF-8.
            let valid = Vec::from_iter(keys.iter().filter_map(|key| String::from_utf8(key.to_vec()).ok()));
            match keys.last() {
                Some(last) if valid.is_empty() => after = Some(Bytes::copy_from_slice(last)),
                _ => return Ok(valid),
            }
        }
    }
}

impl Admin {
    pub(in crate::runtime) async fn actor_keys(
        &self,
        kind: &str,
        after: Option<&str>,
    ) -> Result<Vec<String>, AdminError> {
        self.ask_home(ListActors { scope: self.access.scope, kind: kind.into(), after: after.map(str::to_owned) }).await
    }
}
