//! Deletes idempotency keys before they expire. The SQL is in `sql/actors/key-deletes.sql`.
//!
//! An operator deletes the keys that it names. An actor deletes its keys in a commit, except for those that still guard against a retry,
//! such as the keys of its pending messages. The commit may acknowledge a message whose key must stay too, so it passes a link to that key.

use crate::proto::crdt::ChildKey;
use crate::proto::store::Answer;
use crate::proto::store::messages::Commit;
use crate::proto::store::request_keys::{KeyLink, RequestKey};
use crate::proto::store::transactions::Result;
use crate::runtime::store::postgres::results::count;
use crate::runtime::store::postgres::statement::{Caller, numbered};

/// The arguments of `delete_keys_of_commits` that `write_rows` does not have.
pub(super) struct Deletions<'a> {
    /// The position of each commit that deletes keys, from 1.
    pub(super) of: Vec<i64>,
    pub(super) tags: Vec<Option<Vec<u8>>>,
    pub(super) requests: Vec<Option<&'a [u8]>>,
}

impl<'a> Deletions<'a> {
    pub(super) fn of(commits: &'a [Commit]) -> Self {
        let (of, all) = numbered(commits, |commit| commit.exchange.changes.rows.as_ref()?.key_deletion.as_ref());
        let mut deletions = Deletions { of, tags: Vec::new(), requests: Vec::new() };
        for deletion in all {
            let (tag, request) = match &deletion.own {
                Some(KeyLink::Tag(tag)) => (Some(tag.to_be_bytes().to_vec()), None),
                Some(KeyLink::Request(request)) => (None, Some(request.as_bytes())),
                None => (None, None),
            };
            deletions.tags.push(tag);
            deletions.requests.push(request);
        }
        deletions
    }
}

pub(super) async fn delete(caller: &Caller<'_>, of: &ChildKey, keys: &[RequestKey]) -> Result<Answer> {
    let keys = Vec::from_iter(keys.iter().map(|key| &key.0[..]));
    let row = caller.call_one("delete_keys", &[&of.id().as_bytes(), &keys]).await?;
    Ok(Answer::Edited(count(&row, "_count")?))
}
