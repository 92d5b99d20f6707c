//! The actor and the service that the tests of this module share.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, DeletedRows, Handle, HandleRead, ReadContext, ReadOnly, Recipient, Table};
use haulout::testing::{Cluster, Host};
use haulout::{BoxError, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

pub(super) const SCOPE: &str = "diaries";
pub(super) const NOTES: Table<u64, String> = Table::new("notes");
/// A second table, which a listing of `NOTES` must leave out.
const LENGTHS: Table<u64, usize> = Table::new("lengths");

pub(super) const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Diary {
    notes: u64,
}

/// Adds a row, and returns its key.
#[derive(Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) words: Vec<String>,
}

/// Returns the notes with these keys.
#[derive(Serialize, Deserialize)]
pub(super) struct Read {
    pub(super) keys: Vec<u64>,
}

/// Removes the notes before this key. Returns their number, whether more remain, and what the handler then reads for the keys 1 to 3.
#[derive(Serialize, Deserialize)]
pub(super) struct Expire {
    pub(super) before: u64,
}

/// Sends a note to another diary, if that exists.
#[derive(Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) with: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Erase {}

impl_request! {
    Note as "note" => u64;
    Read as "read" => Vec<Option<String>>;
    Expire as "expire" => (usize, bool, Vec<Option<String>>);
    Share as "share" => ();
    Erase as "erase" => ();
}

impl Actor for Diary {
    const KIND: &'static str = "diary";
    type Requests = (Note, ReadOnly<Read>, Expire, Share, Erase);
}

impl Handle<Note> for Diary {
    async fn handle(&mut self, note: Note, ctx: &mut ActorContext<Self>) -> Result<u64, BoxError> {
        self.notes += 1;
        ctx.table(NOTES).put(&self.notes, &note.words.join(" "));
        ctx.table(LENGTHS).put(&self.notes, &note.words.len());
        Ok(self.notes)
    }
}

impl HandleRead<Read> for Diary {
    async fn handle(&self, read: Read, ctx: &ReadContext<Self>) -> Result<Vec<Option<String>>, BoxError> {
        Ok(ctx.table(NOTES).get_many(&read.keys).await?)
    }
}

impl Handle<Expire> for Diary {
    async fn handle(
        &mut self,
        expire: Expire,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(usize, bool, Vec<Option<String>>), BoxError> {
        let DeletedRows { count, has_more, .. } = ctx.table(NOTES).delete_range(..expire.before).await?;
        let left = ctx.table(NOTES).get_many([&1, &2, &3]).await?;
        Ok((count, has_more, left))
    }
}

impl Handle<Share> for Diary {
    async fn handle(&mut self, share: Share, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        let other: Recipient<'_, Diary, Diary> = ctx.actor::<Diary>(share.with).if_exists();
        other.send(note("shared"));
        Ok(())
    }
}

impl Handle<Erase> for Diary {
    async fn handle(&mut self, _: Erase, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        ctx.delete_with_keys();
        Ok(())
    }
}

pub(super) fn note(text: &str) -> Note {
    Note { words: text.split(' ').map(String::from).collect() }
}

pub(super) async fn service(host: Host) -> Result<Supervisor, BoxError> {
    let scope = host.scope(SCOPE).await?.actor::<Diary>();
    Ok(scope.outside_messages().key_retention(secs(3_600)).join().await?)
}

/// Returns the notes that a diary has committed.
pub(super) fn notes(cluster: &Cluster, diary: &str) -> Vec<String> {
    let rows = cluster.store().rows(format!("diary/{diary}"), NOTES);
    rows.into_iter().map(|(_, text)| text).collect()
}
