//! Copies the children of a scope out of a store and into one, without a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;

use super::saved_states::{TIMEOUT, unexpected_answer};
use super::{ScopeName, Store};
use crate::error::StoreError;
use crate::proto::crdt::{ChildKey, Desired, Record};
use crate::proto::store::{Answer, Change, Operation, Snapshot};
use crate::proto::{Dot, InstanceId};
use crate::runtime::system::random::random;
use crate::spec::{ChildId, ChildSpec};

/// The first byte of [`StoredChild::to_bytes`]. Users keep exports, so every later version must read this one.
const FORMAT: u8 = 1;
/// How many children one transaction imports. With the largest arguments, that is 16 MiB.
const BATCH_MAX: usize = 256;

/// A child in a store, from [`Store::export_children`].
///
/// Besides the children that run, a store has entries that remember a terminated start-up child or the revision of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChild {
    id: ChildId,
    record: Record<Desired>,
    /// Whether it is temporary and has had its run.
    has_run: bool,
}

/// The result of [`Store::import_children`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Imported {
    /// The number of children that were added.
    pub added: usize,
    /// The number that the store already had with the same spec.
    pub unchanged: usize,
    /// The children that were left out, because the store has another spec for them, or knows that this start-up child has ended.
    pub conflicts: Vec<ChildId>,
}

impl StoredChild {
    /// Returns the id of the child.
    pub fn id(&self) -> &ChildId {
        &self.id
    }

    /// Returns its spec, or `None` for an entry that only remembers something.
    pub fn spec(&self) -> Option<ChildSpec> {
        if self.record.is_ended() {
            return None;
        }
        Some(ChildSpec::of_desired(self.id.clone(), &self.record.value.spec))
    }

    /// Encodes everything but the id. Later versions of haulout can read it.
    pub fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(&(FORMAT, &self.record, self.has_run)).unwrap_or_default()
    }

    /// Reverses [`to_bytes`](Self::to_bytes). Returns `None` if the bytes are damaged, or are of a later version of haulout.
    pub fn from_bytes(id: ChildId, bytes: &[u8]) -> Option<StoredChild> {
        let (exported, rest) = postcard::take_from_bytes::<(u8, Record<Desired>, bool)>(bytes).ok()?;
        let (format, record, has_run) = exported;
        if format != FORMAT || !rest.is_empty() || record.value.spec.is_too_large() {
            return None;
        }
        Some(StoredChild { id, record, has_run })
    }
}

impl Store {
    /// Returns the names of the scopes that a [cluster](crate::Config::cluster) has used in this store, sorted.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    pub async fn scopes(&self, cluster: &str) -> Result<Vec<String>, StoreError> {
        let Answer::Scopes(mut names) = self.run(&name(cluster, ""), Operation::Scopes, TIMEOUT).await? else {
            return Err(unexpected_answer());
        };
        names.sort_unstable();
        Ok(names)
    }

    /// Returns all children of a scope at one moment, sorted by id. Their states are in [`saved_states`](Self::saved_states).
    ///
    /// # Errors
    /// [`StoreError`] if the database fails, or takes longer than 60 s.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(old: haulout::Store, new: haulout::Store) -> Result<(), haulout::StoreError> {
    /// new.import_children("shop", "bank", old.export_children("shop", "bank").await?).await?;
    /// # Ok(()) }
    /// ```
    pub async fn export_children(&self, cluster: &str, scope: &str) -> Result<Vec<StoredChild>, StoreError> {
        let answer = self.run(&name(cluster, scope), Operation::Snapshot { unless: None }, TIMEOUT).await?;
        let Answer::Snapshot(Snapshot { rows: Some(mut rows), .. }) = answer else { return Err(unexpected_answer()) };
        rows.sort_unstable_by(|(a, _), (b, _)| a.id().cmp(b.id()));
        let children = rows.into_iter().map(|(key, row)| StoredChild {
            id: key.id().clone(),
            has_run: row.runner.is_some(),
            record: row.record,
        });
        Ok(children.collect())
    }

    /// Adds exported children to a scope, and never replaces one. Live nodes start them within seconds, so import their states first.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails. Some of the children may have been added, and it is safe to try again.
    pub async fn import_children(
        &self,
        cluster: &str,
        scope: &str,
        children: Vec<StoredChild>,
    ) -> Result<Imported, StoreError> {
        let random =
            random().map(u64::from_be_bytes).map_err(|error| StoreError::Unreachable(error.to_string().into()))?;
        let scope = name(cluster, scope);
        let mut dot = Dot { writer: InstanceId::new(random), n: 0 };
        let mut children: BTreeMap<_, _> =
            children.into_iter().map(|child| (ChildKey::new(child.id.clone()), child)).collect();

        let mut imported = Imported::default();
        while !children.is_empty() {
            let mut batch: BTreeMap<_, _> = std::iter::from_fn(|| children.pop_first()).take(BATCH_MAX).collect();
            let read = Operation::Read(batch.keys().map(|key| (key.clone(), None)).collect());
            let Answer::Compared { top, differences } = self.run(&scope, read, TIMEOUT).await? else {
                return Err(unexpected_answer());
            };
            for difference in differences {
                let Some(child) = batch.remove(&difference.key) else { continue };
                let Some(row) = difference.row else { continue };
                if row.record.value.spec.is_same(&child.record.value.spec) {
                    imported.unchanged += 1;
                } else {
                    imported.conflicts.push(child.id);
                }
            }

            // A new version, because the store refuses one that it has seen end. Those of start-up children follow from their spec.
            let mut changes = Vec::with_capacity(batch.len());
            for (key, StoredChild { mut record, has_run, .. }) in batch {
                if record.birth != 0 {
                    dot.n += 1;
                    record.dot = dot;
                    record.birth = top + 1;
                    record.over = None;
                }
                changes.push(Change { key, removed: SmallVec::new(), record: Some(record), runs_here: has_run });
            }

            let count = changes.len();
            let write = Operation::Write { instance: dot.writer, top: top + 1, changes };
            let Answer::Compared { differences, .. } = self.run(&scope, write, TIMEOUT).await? else {
                return Err(unexpected_answer());
            };
            imported.added += count.saturating_sub(differences.len());
            imported.conflicts.extend(differences.into_iter().map(|difference| difference.key.id().clone()));
        }
        imported.conflicts.sort_unstable();
        Ok(imported)
    }
}

pub(super) fn name(cluster: &str, scope: &str) -> Arc<ScopeName> {
    Arc::new(ScopeName { cluster: cluster.into(), scope: scope.into(), check: Default::default() })
}
