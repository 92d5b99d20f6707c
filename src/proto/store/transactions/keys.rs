//! What commits, sweeps and operators do to the idempotency keys of requests.
//!
//! - **O5** Sweeps remove expired keys. A plain delete of their actor does not, because a late webhook would recreate a deleted order.
//! - **O8** A delete with keys spares the generated keys, the key of its own request, and the keys of pending messages. Otherwise a retry
//!   would double a message, or erase the next actor. A moved message has a hash of its key's row in its id for that. The keys go in the
//!   transaction that deletes the state: the commit of a handler, or the erase of S7.

use super::{Result, Tables, Transaction, Visit};
use crate::base::ordered::OrdSet;
use crate::proto::Rule;
use crate::proto::crdt::ChildKey;
use crate::proto::store::messages::{TIME_MAX, micros};
use crate::proto::store::request_keys::{ERASURE_RETENTION, EXPIRY_MARGIN, KeyLink, KeyRow, RecordedCall, RequestKey};
use crate::proto::store::rows::{RowChanges, SWEPT_MAX};
use crate::proto::store::{ANSWER_BYTES_TARGET, Answer, LISTED_MAX};

/// The database's table for the keys of one scope, within one transaction.
#[allow(clippy::missing_errors_doc, reason = "every method fails only if the database does")]
pub trait KeyTables {
    /// Returns a key, even if it has expired.
    fn request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<Option<KeyRow>>;
    /// Inserts or replaces a key.
    fn set_request_key(&mut self, row: &KeyRow) -> Result<()>;
    /// Visits the keys by the bytes of their receiver's id and their own, after this id and key.
    fn request_keys(&mut self, id: &[u8], key: &[u8], visit: Visit<'_, KeyRow>) -> Result<()>;
    /// Removes a key.
    fn remove_request_key(&mut self, to: &ChildKey, key: &RequestKey) -> Result<()>;
    /// Removes up to this many keys that expire before a time. Returns their number.
    ///
    /// With `spares_repeated`, a key stays while a message from outside waits that has it, and was sent before it expired.
    fn remove_expired_keys(&mut self, before: u64, count_max: usize, spares_repeated: bool) -> Result<usize>;
}

impl<T: Tables> Transaction<'_, T> {
    /// Carries out what a commit does to the keys of its actor (O4, O8).
    pub(super) fn change_keys(&mut self, of: &ChildKey, changes: &RowChanges) -> Result<()> {
        if let Some(deletion) = &changes.key_deletion {
            self.delete_unneeded_keys(of, deletion.own.as_ref())?;
        }
        for (key, call) in &changes.calls {
            let expires = self.tables.now().saturating_add(changes.retention_of(key)).min(TIME_MAX);
            self.tables.set_request_key(&KeyRow { to: of.clone(), key: key.clone(), call: call.clone(), expires })?;
        }
        Ok(())
    }

    pub(super) fn delete_named_keys(&mut self, of: &ChildKey, keys: &[RequestKey]) -> Result<Answer> {
        let mut count = 0;
        for key in keys {
            if self.tables.request_key(of, key)?.is_some() {
                count += 1;
            }
            self.tables.remove_request_key(of, key)?;
        }
        Ok(Answer::Edited(count))
    }

    /// Deletes the keys of an actor that is erased from outside. If any was that of a call, it leaves the mark for its retries (O10).
    pub(super) fn erase_keys(&mut self, of: &ChildKey) -> Result<()> {
        let deleted = self.delete_unneeded_keys(of, None)?;
        if deleted.iter().all(RequestKey::is_of_message) {
            return Ok(());
        }
        let now = self.tables.now();
        let expires = now + micros(ERASURE_RETENTION);
        let mark =
            KeyRow { to: of.clone(), key: RequestKey::erasure_mark(), call: RecordedCall::of_erasure(now), expires };
        self.tables.set_request_key(&mark)
    }

    /// Deletes and returns the keys of an actor that guard no retry (O8). `own` is the link of a message that the transaction has
    /// acknowledged.
    fn delete_unneeded_keys(&mut self, of: &ChildKey, own: Option<&KeyLink>) -> Result<Vec<RequestKey>> {
        let mut links = OrdSet::from_iter(own.cloned());
        self.tables.queue(of, 0, &mut |message| {
            if let Some(link) = KeyLink::of(message.id, &message.content.name) {
                links.insert(link);
            }
            true
        })?;

        // Without its key, a message that the next actor with this id will handle could be stored a second time.
        let guards_retry = |row: &KeyRow| {
            let is_linked = || KeyLink::leading_to(row).iter().any(|link| links.contains(link));
            row.key.is_generated() || row.key.is_of_message() && is_linked()
        };
        let spares = self.rules.obeys(Rule::DeletesSpareRetries);
        let mut chosen = Vec::new();
        self.tables.request_keys(of.id().as_bytes(), &[], &mut |row| {
            if row.to != *of {
                return false;
            }
            if !(spares && guards_retry(&row)) {
                chosen.push(row.key);
            }
            true
        })?;

        for key in &chosen {
            self.tables.remove_request_key(of, key)?;
        }
        Ok(chosen)
    }

    /// Removes a bounded number of expired keys, and returns how many (O5).
    pub(super) fn remove_expired_keys(&mut self) -> Result<usize> {
        let horizon = self.tables.now().saturating_sub(micros(EXPIRY_MARGIN));
        // A repeat that was sent in time has to be recognised, however long it waits to be moved (O3).
        let spares_repeated = self.rules.obeys(Rule::KeysOutlastCopies);
        self.tables.remove_expired_keys(horizon, SWEPT_MAX, spares_repeated)
    }

    pub(super) fn list_keys(&mut self, after: Option<&(ChildKey, RequestKey)>) -> Result<Answer> {
        let (id, key) = after.map_or((&[][..], &[][..]), |(to, key)| (to.id().as_bytes(), &key.0));
        let mut rows = Vec::new();
        let mut bytes = 0;
        self.tables.request_keys(id, key, &mut |row| {
            bytes += row.call.reply.len();
            rows.push(row);
            rows.len() < LISTED_MAX && bytes < ANSWER_BYTES_TARGET
        })?;
        Ok(Answer::Keys(rows))
    }

    pub(super) fn put_keys(&mut self, rows: &[KeyRow]) -> Result<Answer> {
        let mut count = 0;
        for row in rows {
            if self.tables.request_key(&row.to, &row.key)?.is_none() {
                self.tables.set_request_key(row)?;
                count += 1;
            }
        }
        Ok(Answer::Edited(count))
    }
}
