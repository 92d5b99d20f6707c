//! An operator's access to the tables of actors: listing, exporting and importing their rows without a node.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::saved_states::{TIMEOUT, UNFINISHED_IMPORT, unexpected_answer};
use super::{DeleteStateError, SavedStates, Store, invalid};
use crate::base::store_gate::store_only;
use crate::error::StoreError;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{Changes, Commit, Exchange};
use crate::proto::store::rows::{
    COMMIT_WRITES_MAX, KEY_BYTES_MAX, ListedRow, Range, RowChanges, RowPosition, VALUE_BYTES_MAX, counted_length,
};
use crate::proto::store::{ANSWER_BYTES_TARGET, Answer, LISTED_MAX, Operation, Save, Saved, row_keys};
use crate::runtime::codec::json;
use crate::spec::{ChildId, NAME_BYTES_MAX};

/// The rows in the [tables](crate::actor::Table) of one scope's actors, from [`Store::rows`].
///
/// Each request times out after 60 s. A database without the tables for rows lists none.
#[derive(Clone, Debug)]
pub struct StoredRows(SavedStates);

/// A row in the table of an actor.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredRow(pub(crate) ListedRow);

impl Store {
    /// Returns the rows of a scope's actors, for an operator. It needs no node. An unknown cluster or scope has none.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// for row in store.rows("shop", "orders").page(None, None).await? {
    ///     println!("{} {} {} {}", row.actor(), row.table(), row.key(), row.value());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn rows(&self, cluster: &str, scope: &str) -> StoredRows {
        StoredRows(self.saved_states(cluster, scope))
    }
}

/// Returns the answer to a listing, or `None` if the store lacks the tables for it.
pub(super) fn unless_missing(result: Result<Answer, StoreError>) -> Result<Option<Answer>, StoreError> {
    match result {
        Err(error) if error.is_older_schema() => Ok(None),
        result => result.map(Some),
    }
}

impl StoredRows {
    /// Returns the next rows of one actor or of all, by the bytes of its id, the table's name and the key: from the beginning, or after
    /// this row.
    ///
    /// A page has up to 1,000 rows, and ends early after 8 MiB. An empty one is the last. Different pages are not read at one moment.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    #[doc(alias = "list", alias = "export")]
    pub async fn page(&self, of: Option<&ChildId>, after: Option<&StoredRow>) -> Result<Vec<StoredRow>, StoreError> {
        self.list(of, after.map(|row| row.0.position.clone()), LISTED_MAX).await
    }

    /// Returns the first rows of each table of an actor: up to `count` of each, but at least one and at most 1,000, for up to 32 tables.
    /// It takes a statement for each table.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    pub async fn first_of_each(&self, of: &ChildId, count: usize) -> Result<Vec<StoredRow>, StoreError> {
        const TABLES_MAX: usize = 32;
        let mut rows = Vec::new();
        let mut after = None;
        for _ in 0..TABLES_MAX {
            let page = self.list(Some(of), after, count.clamp(1, LISTED_MAX)).await?;
            let Some(first) = page.first().map(|row| row.0.position.clone()) else { break };
            rows.extend(page.into_iter().take_while(|row| row.0.position.table == first.table));
            after = Some(RowPosition { key: Range::all().to, ..first });
        }
        Ok(rows)
    }

    /// Like [`page`](Self::page), but returns only the rows of the tables with this name.
    ///
    /// It skips the rest of any other table that a statement has ended in, so it takes up to one statement for each large table.
    ///
    /// # Errors
    /// [`StoreError`] if the database fails.
    ///
    /// # Example
    /// ```no_run
    /// # async fn example(store: haulout::Store) -> Result<(), haulout::StoreError> {
    /// for row in store.rows("shop", "orders").page_of_table("lines", None, None).await? {
    ///     println!("{} {}", row.actor(), row.value());
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn page_of_table(
        &self,
        table: &str,
        of: Option<&ChildId>,
        after: Option<&StoredRow>,
    ) -> Result<Vec<StoredRow>, StoreError> {
        let mut after = after.map(|row| row.0.position.clone());
        loop {
            let mut page = self.list(of, after, LISTED_MAX).await?;
            let Some(last) = page.last().map(|row| row.0.position.clone()) else { return Ok(page) };
            page.retain(|row| row.table() == table);
            if !page.is_empty() {
                return Ok(page);
            }
            after = Some(RowPosition { key: Range::all().to, ..last });
        }
    }

    async fn list(
        &self,
        of: Option<&ChildId>,
        after: Option<RowPosition>,
        count_max: usize,
    ) -> Result<Vec<StoredRow>, StoreError> {
        let operation =
            Operation::ListRows { of: of.cloned().map(ChildKey::new), after: after.map(Box::new), count_max };
        match unless_missing(self.0.store.run(&self.0.scope, operation, TIMEOUT).await)? {
            Some(Answer::Rows(rows)) => Ok(rows.into_iter().map(StoredRow).collect()),
            Some(_) => Err(unexpected_answer()),
            None => Ok(Vec::new()),
        }
    }

    /// Replaces the saved state of an actor and all its tables. It is for imports, and otherwise works like [`SavedStates::put`].
    ///
    /// Up to 10,000 rows or 8 MiB are one transaction with the state. More take several, of which the last writes the state. Until then
    /// the actor has a [placeholder](crate::SavedState::is_unfinished_import) that it can't load, so it never runs with a part of its rows.
    ///
    /// # Errors
    /// As for `SavedStates::put`. [`StoreError::Config`] if a row belongs to another actor, or if a node has tried to start the actor
    /// before the last transaction. The placeholder may stay after an error, so try again.
    #[doc(alias = "import")]
    pub async fn put(&self, id: &ChildId, state: impl Into<Bytes>, rows: &[StoredRow]) -> Result<(), DeleteStateError> {
        if rows.iter().any(|row| row.actor() != id) {
            return Err(invalid("a row belongs to another actor").into());
        }
        let key = ChildKey::new(id.clone());
        let state = SavedStates::limited(state.into())?;
        let batches: Vec<_> = batches(rows).into_iter().map(Arc::new).collect();

        let write = async |token: u64, at: usize| {
            let state = if at + 1 == batches.len() {
                Some(state.clone())
            } else if at == 0 {
                Some(Bytes::from_static(UNFINISHED_IMPORT))
            } else {
                None
            };
            let save = Save { key: key.clone(), token, number: at as u64 + 1, state, kind: None };
            self.commit(save, batches[at].clone()).await
        };

        let token = self.0.with_token(&key, |token| write(token, 0)).await?;
        for at in 1..batches.len() {
            if !write(token, at).await? {
                let why = "an actor has started while its rows were imported: stop all nodes, and import again";
                return Err(invalid(why).into());
            }
        }
        Ok(())
    }

    /// Returns whether the commit has taken effect. If `save` has no state, the stored state is kept.
    async fn commit(&self, save: Save, rows: Arc<RowChanges>) -> Result<bool, StoreError> {
        let changes = Changes { rows: Some(rows), ..Changes::default() };
        let exchange = Exchange { keeps_state: save.state.is_none(), changes, ..Exchange::default() }.into();
        let commit = Operation::Commit(vec![Commit { exchange, ..save.into() }]);
        match self.0.run_in_batch(commit).await? {
            Answer::Committed { mut results, .. } if results.len() == 1 => match results[0].rejection.take() {
                Some(error) => Err(error),
                None => Ok(results[0].saved == Saved::Done),
            },
            _ => Err(unexpected_answer()),
        }
    }
}

/// Returns the transactions that replace all tables by these rows.
fn batches(rows: &[StoredRow]) -> Vec<RowChanges> {
    store_only!();
    let mut batches = Vec::new();
    let mut count = 0;
    let mut bytes = 0;
    let mut batch = RowChanges { drops_all: true, ..RowChanges::default() };
    for StoredRow(ListedRow { position, kind, value }) in rows {
        if count >= COMMIT_WRITES_MAX || bytes >= ANSWER_BYTES_TARGET {
            batches.push(std::mem::take(&mut batch));
            count = 0;
            bytes = 0;
        }
        count += 1;
        bytes += position.key.len() + value.len();
        batch.kind = kind.clone();
        let table = batch.tables.entry(position.table.clone()).or_default();
        table.rows.insert(position.key.clone(), Some(value.clone()));
    }
    batches.push(batch);
    batches
}

impl StoredRow {
    /// Creates a row from what the methods of another have returned. Returns `None` if a part is invalid or exceeds its limit.
    pub fn new(actor: ChildId, kind: &str, table: &str, sort_key: &[u8], value: &str) -> Option<StoredRow> {
        let is_name = |name: &str| (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains('\0');
        let is_valid = is_name(kind)
            && is_name(table)
            && sort_key.len() <= KEY_BYTES_MAX
            && row_keys::to_json(sort_key).is_some()
            && counted_length(value.as_bytes()) <= VALUE_BYTES_MAX
            && json::is_storable(value.as_bytes());
        if !is_valid {
            return None;
        }

        let position =
            RowPosition { of: ChildKey::new(actor), table: table.into(), key: Bytes::copy_from_slice(sort_key) };
        Some(StoredRow(ListedRow { position, kind: kind.into(), value: value.to_owned().into() }))
    }

    /// Returns the id of its actor, which is `KIND/key`.
    pub fn actor(&self) -> &ChildId {
        self.0.position.of.id()
    }

    /// Returns the kind of its actor.
    pub fn kind(&self) -> &str {
        &self.0.kind
    }

    /// Returns the name of its table.
    pub fn table(&self) -> &str {
        &self.0.position.table
    }

    /// Returns its key as JSON, as the view shows it: a number, a string, or for a tuple an array. Bytes are hexadecimal digits.
    pub fn key(&self) -> String {
        row_keys::to_json(self.sort_key()).unwrap_or_else(|| "null".into())
    }

    /// Returns its key as it is stored. These bytes sort like the keys.
    pub fn sort_key(&self) -> &[u8] {
        &self.0.position.key
    }

    /// Returns its value, which is JSON.
    pub fn value(&self) -> &str {
        std::str::from_utf8(&self.0.value).unwrap_or("null")
    }

    /// Deserializes the value, or returns `None` if it is not a `T`.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        json::read(&self.0.value).ok()
    }
}

impl fmt::Debug for StoredRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("StoredRow");
        fields
            .field("actor", self.actor())
            .field("table", &self.table())
            .field("key", &self.key())
            .finish_non_exhaustive()
    }
}
