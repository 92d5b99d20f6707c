//! Imports the saved state of one child, with its rows.

use haulout::actor::{StoredRow, StoredRows};
use haulout::{ChildId, DeleteStateError, SavedState, SavedStates};

use super::fingerprints::fingerprint;
use crate::commands::store::state_lines::ImportedState;
use crate::failure::Result;

pub(super) enum Put {
    Written {
        has_replaced: bool,
        /// Why the written state may not work as it did before the export.
        doubt: Option<String>,
    },
    Unchanged,
    LeftOut(&'static str),
}

/// What happens to a stored state or to stored rows that differ from the file's.
#[derive(Clone, Copy)]
pub(super) enum Overwrite {
    Never,
    Always,
    /// Only if they still have this fingerprint, which an interrupted import has recorded.
    IfUnchanged(u64),
}

const HAS_RUN: &str = "it has changed since the import was interrupted: to replace it anyway, import once more";

/// An actor's rows are replaced only if the file has any for it, because an earlier release exports none.
pub(super) async fn put(
    states: SavedStates,
    tables: StoredRows,
    id: &ChildId,
    mut state: ImportedState,
    mut rows: Vec<StoredRow>,
    overwrite: Overwrite,
) -> Result<Put> {
    rows.sort_by(|one, other| (one.table(), one.sort_key()).cmp(&(other.table(), other.sort_key())));
    rows.dedup();

    let stored = states.get(id.as_bytes()).await?;
    // Only an import writes the placeholder, and no actor can have run with it.
    let is_unfinished = stored.as_ref().is_some_and(SavedState::is_unfinished_import);
    if let Some(stored) = &stored
        && !is_unfinished
    {
        let has_run = match overwrite {
            Overwrite::IfUnchanged(before) => fingerprint(&states, &tables, id, !rows.is_empty()).await? != before,
            _ => false,
        };
        state = match state.replacing(stored) {
            Ok(state) => state,
            Err(why) => return Ok(Put::LeftOut(why)),
        };

        let is_same_state = state.bytes == stored.bytes();
        if is_same_state && (rows.is_empty() || has_exactly(&tables, id, &rows).await?) {
            return Ok(Put::Unchanged);
        }
        if has_run {
            return Ok(Put::LeftOut(HAS_RUN));
        }
        if matches!(overwrite, Overwrite::Never) {
            let why = if is_same_state {
                "the store has other rows: add --overwrite to replace them"
            } else {
                "the store has another state: add --overwrite to replace it"
            };
            return Ok(Put::LeftOut(why));
        }
        if rows.is_empty() && !tables.first_of_each(id, 1).await?.is_empty() {
            state.doubt.get_or_insert("the stored rows are kept, because the file has none".into());
        }
    }

    let result = if rows.is_empty() && !is_unfinished {
        states.put(id, state.bytes).await
    } else {
        tables.put(id, state.bytes, &rows).await
    };
    match result {
        Ok(()) => Ok(Put::Written { has_replaced: stored.is_some(), doubt: state.doubt }),
        Err(DeleteStateError::Locked) => {
            Ok(Put::LeftOut("a node holds the lock of this exclusive child: terminate it first"))
        }
        Err(error) => Err(error.into()),
    }
}

/// Whether the stored rows of an actor are these, which are in order.
async fn has_exactly(tables: &StoredRows, id: &ChildId, mut rows: &[StoredRow]) -> Result<bool> {
    let mut page = tables.page(Some(id), None).await?;
    while let Some(last) = page.last() {
        let Some(rest) = rows.strip_prefix(&page[..]) else { return Ok(false) };
        rows = rest;
        page = tables.page(Some(id), Some(last)).await?;
    }
    Ok(rows.is_empty())
}
