//! The messages of an import. A store keeps no trace of a delivered message, so one that it lacks may be new or may be a repeat.

use std::collections::{BTreeMap, BTreeSet};

use haulout::messages::{MessageId, OutsideMessage, PendingMessage, PendingMessages, StoredKey};
use haulout::{ChildId, Store, StoreError};
use haulout_console::json::id_text;

use super::{Progress, Tally};
use crate::arguments::ImportMessages;
use crate::commands::store::messages::Cursor;
use crate::failure::{Exit, Failure, Result};
use crate::output::Output;

/// The messages that a file has for one scope.
#[derive(Default)]
pub(super) struct ScopeMessages {
    /// After `check`, only those that are to be added.
    new: BTreeMap<MessageId, PendingMessage>,
    pub(super) outside: Vec<OutsideMessage>,
    pub(super) keys: Vec<StoredKey>,
    /// How many of them the store has.
    unchanged: usize,
    /// How many other messages the store has, and which of those are alarms.
    others: usize,
    other_alarms: BTreeSet<(ChildId, String)>,
    /// Whether the export has marked the scope as changed.
    pub(super) has_changed: bool,
    /// Whether the file has a state twice, as when exports were concatenated.
    pub(super) has_repeated_states: bool,
    /// Whether this import has written a state.
    pub(super) has_new_states: bool,
    /// The children whose states it has overwritten.
    pub(super) replaced: BTreeSet<ChildId>,
}

fn alarm(message: &PendingMessage) -> Option<(ChildId, String)> {
    Some((message.to().clone(), message.alarm()?.into()))
}

impl ScopeMessages {
    pub(super) fn push(&mut self, message: PendingMessage) {
        self.new.insert(message.id(), message);
    }

    /// Compares them with the store before anything is written, and refuses a risk that the operator has not chosen.
    pub(super) async fn check(
        &mut self,
        (store, cluster): (&Store, &str),
        scope: &str,
        choice: Option<ImportMessages>,
    ) -> Result<()> {
        let (messages, skips) = (store.messages(cluster, scope), choice == Some(ImportMessages::Skip));
        let refused = |why: String| Failure::new(Exit::Refused, format_args!("nothing was imported, because {why}"));
        let unusable = |error| match error {
            StoreError::Permission(_) => refused(format!("the file has durable messages: {error}")),
            error => error.into(),
        };
        match self.compare(Cursor::all(messages.clone())).await {
            // States and children need no rights on the tables for messages.
            Err(StoreError::Permission(_)) if skips || self.new.is_empty() => {}
            result => result.map_err(unusable)?,
        }
        if skips {
            self.new.clear();
            self.outside.clear();
        }
        self.compare_outside(&messages).await.map_err(unusable)?;
        if let Some(id) = self.new.keys().next() {
            // The store lacks this message, so nothing changes. Unlike a listing, it fails without the tables or the right to write.
            messages.retry([*id]).await.map_err(unusable)?;
        }
        let (count, remedy) = (self.new.len() + self.outside.len(), "--messages add or --messages skip");
        if choice.is_some() {
            Ok(())
        } else if self.has_changed || self.has_repeated_states && count > 0 {
            Err(refused(format!(
                "the file does not show the scope {scope} at one moment, so durable messages may be lost or delivered twice. \
                 Export again, or accept that with {remedy}"
            )))
        } else if count > 0 && store.scopes(cluster).await?.iter().any(|it| it == scope) {
            Err(refused(format!(
                "this store already has the scope {scope}, and may have delivered {count} of the file's durable messages before. \
                 Import into a new store, or stop all nodes and choose {remedy}"
            )))
        } else {
            Ok(())
        }
    }

    async fn compare(&mut self, mut stored: Cursor) -> std::result::Result<(), StoreError> {
        while let Some(message) = stored.next().await? {
            // It is not written again, because a node may deliver it meanwhile.
            if self.new.remove(&message.id()).is_some() {
                self.unchanged += 1;
            } else {
                self.others += 1;
                self.other_alarms.extend(alarm(&message).filter(|_| !self.new.is_empty()));
            }
        }
        Ok(())
    }

    async fn compare_outside(&mut self, messages: &PendingMessages) -> std::result::Result<(), StoreError> {
        let (mut page, mut stored) = (Vec::new(), BTreeSet::new());
        while !self.outside.is_empty() {
            page = messages.outside(page.last()).await?;
            if page.is_empty() {
                break;
            }
            stored.extend(page.iter().map(|it| (it.to().clone(), it.to_bytes())));
        }
        self.unchanged += self.outside.extract_if(.., |it| stored.contains(&(it.to().clone(), it.to_bytes()))).count();
        Ok(())
    }

    /// Warns of the stored keys of replaced states that the file lacks. They are kept, because their requests may have had other effects.
    async fn note_other_keys(&self, out: &Output, messages: &PendingMessages) -> std::result::Result<(), StoreError> {
        let ids = || self.replaced.iter();
        let Some((first, last)) = ids().min_by_key(|id| id.as_bytes()).zip(ids().map(ChildId::as_bytes).max()) else {
            return Ok(());
        };
        let known = BTreeSet::from_iter(self.keys.iter().map(|key| (key.to(), key.to_bytes())));
        let is_other =
            |key: &&StoredKey| self.replaced.contains(key.to()) && !known.contains(&(key.to(), key.to_bytes()));
        let (mut page, mut actors) = (messages.keys_from(first).await?, BTreeSet::new());
        while page.first().is_some_and(|key| key.to().as_bytes() <= last) {
            actors.extend(page.iter().filter(is_other).map(|key| key.to().clone()));
            page = messages.keys(page.last()).await?;
        }
        if let Some(example) = actors.first() {
            out.note(format_args!(
                "Overwritten actors that keep idempotency keys which are not in the file: {}, such as {}. A request with such a key \
                 counts as done, even if the imported state lacks its effect. To replay those requests, import into a new store.",
                actors.len(),
                id_text(example)
            ));
        }
        Ok(())
    }

    /// Adds them. The tally must have the states that were left out, and no children yet.
    pub(super) async fn import(
        mut self,
        out: &Output,
        messages: PendingMessages,
        scope: &str,
        tally: &mut Tally,
    ) -> Result<()> {
        match self.note_other_keys(out, &messages).await {
            // States need no rights on the table for keys.
            Err(StoreError::Permission(_)) => {}
            result => result?,
        }
        let conflicts: BTreeSet<_> = tally.left_out.iter().filter(|it| it.0 == scope).map(|it| it.1.clone()).collect();
        // They go with the state, which may lack the effect of their requests, or may have it already.
        self.keys.retain(|key| !conflicts.contains(key.to()));
        self.outside.retain(|message| !conflicts.contains(message.to()));
        let (keys, outside) = (self.keys.len(), self.outside.len());
        let new_keys = messages.put_keys(self.keys).await?;
        messages.put_outside(self.outside).await?;
        (tally.keys, tally.unchanged) = (tally.keys + new_keys, tally.unchanged + keys - new_keys);
        let mut added = Vec::new();
        for message in self.new.into_values() {
            let mut leave_out = |why| tally.left_out.push((scope.into(), message.to().clone(), why));
            if conflicts.contains(message.to()) {
                leave_out("a message is left out with its state, because the stored state may include its effect");
            } else if alarm(&message).is_some_and(|it| self.other_alarms.contains(&it)) {
                leave_out("the store has another alarm of the same name: delete that one to import this one");
            } else {
                added.push(message);
            }
        }
        let count = added.len();
        Progress::new(out).begin(count, format_args!("messages of {scope}"));
        let written = messages.put(added).await?;
        tally.written[2] += written + outside;
        tally.unchanged += self.unchanged + count.saturating_sub(written);
        if self.has_new_states && self.others > 0 {
            out.note(format_args!(
                "The scope {scope} keeps pending messages that are not in the file: {}. The imported states may not match them. \
                 See haulout messages list.",
                self.others
            ));
        }
        if written > 0 && !conflicts.is_empty() {
            out.note(format_args!("In {scope}, imported messages may come from children whose states were left out."));
        }
        Ok(())
    }
}
