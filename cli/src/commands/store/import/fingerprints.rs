//! What `--overwrite` may replace when an interrupted import is repeated.
//!
//! Before it writes a state, such an import records a hash of each child that it is going to replace. A child that matches neither that
//! nor the file has run since, so the repetition leaves it out.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use haulout::actor::StoredRows;
use haulout::{ChildId, SavedState, SavedStates, Store, StoreError};
use tokio::task::JoinSet;
use twox_hash::XxHash3_64;

use super::{CONCURRENT_MAX, Sorted};
use crate::failure::{Exit, Failure, Result};

/// Each takes up to 9 bytes, and a message holds 64 KiB.
const LIST_LEN_MAX: usize = 4_096;

/// A child of the file.
struct Child {
    id: ChildId,
    /// Whether the file has rows for this child. If it has none, an import keeps the rows that are stored.
    has_rows: bool,
}

/// Returns a hash of a child's stored state, and optionally of its rows.
pub(super) async fn fingerprint(
    states: &SavedStates,
    tables: &StoredRows,
    id: &ChildId,
    with_rows: bool,
) -> std::result::Result<u64, StoreError> {
    let mut hasher = XxHash3_64::new();
    let state = states.get(id.as_bytes()).await?;
    let bytes = state.as_ref().map(SavedState::bytes);
    bytes.hash(&mut hasher);
    let mut page = if with_rows { tables.page(Some(id), None).await? } else { Vec::new() };
    while !page.is_empty() {
        for row in &page {
            (row.table(), row.sort_key(), row.value()).hash(&mut hasher);
        }
        page = tables.page(Some(id), page.last()).await?;
    }
    Ok(hasher.finish())
}

/// Records the fingerprints that are missing, and returns those of an interrupted import, by scope and id.
pub(super) async fn record(store: &Store, cluster: &str, all: &mut Sorted) -> Result<BTreeMap<(String, ChildId), u64>> {
    let mut by_scope = BTreeMap::<&str, Vec<Child>>::new();
    for key @ (scope, id) in all.states.keys() {
        by_scope.entry(scope).or_default().push(Child { id: id.clone(), has_rows: all.rows.contains_key(key) });
    }

    let mut earlier = BTreeMap::new();
    for (scope, children) in by_scope {
        let Some(journal) = all.messages.get_mut(scope).and_then(|messages| messages.journal.as_mut()) else {
            continue;
        };
        for (number, children) in (0..).zip(children.chunks(LIST_LEN_MAX)) {
            if let Some(list) = journal.fingerprints.get(&number) {
                let keys = children.iter().map(|child| (scope.to_owned(), child.id.clone()));
                earlier.extend(keys.zip(list.iter().copied()));
                continue;
            }
            let list = read(&store.saved_states(cluster, scope), &store.rows(cluster, scope), children).await?;
            journal.record_fingerprints(number, &list).await?;
        }
    }
    Ok(earlier)
}

async fn read(states: &SavedStates, tables: &StoredRows, children: &[Child]) -> Result<Vec<u64>> {
    let mut list = vec![0; children.len()];
    let mut unread = children.iter().enumerate();
    let mut reads = JoinSet::new();
    loop {
        while reads.len() < CONCURRENT_MAX
            && let Some((at, child)) = unread.next()
        {
            let states = states.clone();
            let tables = tables.clone();
            let id = child.id.clone();
            let with_rows = child.has_rows;
            reads.spawn(async move { (at, fingerprint(&states, &tables, &id, with_rows).await) });
        }
        let Some(ended) = reads.join_next().await else { return Ok(list) };
        let (at, result) = ended.map_err(|error| Failure::new(Exit::Unanswered, error))?;
        list[at] = result?;
    }
}
