//! Finds out from the store where a node's version stands among the [releases](crate::proto::store::releases) of its service.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OnceCell;

use super::saved_states::unexpected_answer;
use super::{ScopeName, Store};
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::store::releases::{Release, Releases, releases_key};
use crate::proto::store::request_keys::RequestKey;
use crate::proto::store::{Answer, Operation};
use crate::runtime::system::clock::wall_ms;

/// How long a statement may go without progress. The first actors of a node wait for these statements.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The release of a node in one scope. It never changes once it is known.
#[derive(Default)]
pub(crate) struct OwnRelease {
    /// The actors are registered before their scope has a store and a version.
    lookup: OnceLock<Lookup>,
    release: OnceCell<Release>,
}

struct Lookup {
    store: Store,
    scope: Arc<ScopeName>,
    version: String,
}

impl OwnRelease {
    /// Names the store and the version, which is empty if the node declares none.
    pub(crate) fn bind(&self, store: &Store, cluster: &str, scope: &str, version: &str) {
        store_only!();
        let scope = Arc::new(store.scope_of_node(cluster, scope));
        self.lookup.get_or_init(|| Lookup { store: store.clone(), scope, version: version.into() });
    }

    /// Returns the release, if an earlier [`look_up`](Self::look_up) has succeeded.
    pub(crate) fn get(&self) -> Option<Release> {
        self.release.get().copied()
    }

    /// Returns the release, and adds the version to the store's list if it is new. Concurrent callers share one attempt that succeeds.
    pub(crate) async fn look_up(&self) -> Result<Release, StoreError> {
        let lookup = self.lookup.get().ok_or_else(|| super::invalid("the scope has no store"))?;
        self.release.get_or_try_init(|| lookup.find_or_add()).await.copied()
    }
}

impl Lookup {
    async fn find_or_add(&self) -> Result<Release, StoreError> {
        let releases = self.read().await?;
        if let Some(release) = releases.find(&self.version) {
            return Ok(release);
        }
        let surplus = releases.surplus();
        if !surplus.is_empty() {
            self.run(Operation::DeleteKeys { of: releases_key(), keys: surplus }).await?;
        }
        self.run(Operation::PutKeys(vec![releases.row_for(&self.version, wall_ms())])).await?;
        // Another node of this version may have added it first, with another number.
        self.read().await?.find(&self.version).ok_or_else(unexpected_answer)
    }

    async fn read(&self) -> Result<Releases, StoreError> {
        match self.run(Operation::ListKeys(Some((releases_key(), RequestKey(Bytes::new()))))).await? {
            Answer::Keys(page) => Ok(Releases::new(page)),
            _ => Err(unexpected_answer()),
        }
    }

    async fn run(&self, operation: Operation) -> Result<Answer, StoreError> {
        self.store.run(&self.scope, operation, TIMEOUT).await
    }
}
