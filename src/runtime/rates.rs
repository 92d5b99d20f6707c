//! Rates that all nodes share. `docs/internals/rates.md` has the rules.
//!
//! Each rate has a hidden scope, which only the nodes that declare it join. Its one child, the `keeper`, hands out the times of permits.
//! Each node has a `pool` of the times that it was granted, which its `asker` refills. `limit` is what a node declares, `handle` what users
//! hold, and `pace` says how many attempts of tasks may line up for permits.

mod asker;
mod handle;
pub(crate) mod keeper;
mod limit;
mod pace;
mod pool;

use std::sync::{Arc, Mutex};

use super::observe::series::Series;
use super::sync::lock;
use crate::error::RateError;
use crate::proto::base::ordered::OrdMap;
pub use handle::SharedRate;
pub use limit::RateLimit;
pub(crate) use pace::Pace;
pub(crate) use pool::Pool;

/// The rates that a node has declared, by their names.
#[derive(Default)]
pub(crate) struct Rates(Mutex<OrdMap<Arc<str>, Arc<Pool>>>);

impl Rates {
    pub(crate) fn get(&self, name: &str) -> Result<SharedRate, RateError> {
        self.pool(name).map(SharedRate::new).ok_or_else(|| RateError::Undeclared(name.into()))
    }

    pub(crate) fn pool(&self, name: &str) -> Option<Arc<Pool>> {
        lock(&self.0).get(&Arc::from(name)).cloned()
    }

    /// Adds a rate, unless the node has one with that name. In that case, returns the existing rate.
    pub(crate) fn insert(&self, pool: &Arc<Pool>) -> Option<Arc<Pool>> {
        let mut pools = lock(&self.0);
        let known = pools.get(&pool.name).cloned();
        if known.is_none() {
            pools.insert(pool.name.clone(), pool.clone());
        }
        known
    }

    pub(crate) fn remove(&self, name: &Arc<str>) {
        lock(&self.0).remove(name);
    }

    pub(crate) fn series(&self) -> Vec<Series> {
        lock(&self.0).values().flat_map(|pool| pool.series()).collect()
    }
}
