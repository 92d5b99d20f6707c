//! The messages of an import. A store keeps no trace of a delivered message, so one that it lacks may be new or may be a repeat.

use std::collections::{BTreeMap, BTreeSet};

use haulout::messages::{MessageId, OutsideMessage, PendingMessage, PendingMessages, SendError, StoredKey};
use haulout::proto::store::releases::RELEASES_ID;
use haulout::{ChildId, Store, StoreError};
use haulout_console::json::id_text;

use super::journal::{BATCH_MAX, Journal, Stage, is_mark};
use super::{LeftOut, Progress, Tally};
use crate::arguments::ImportMessages;
use crate::commands::store::messages::Cursor;
use crate::failure::{Exit, Failure, Result};
use crate::output::Output;

/// The messages that a file has for one scope.
#[derive(Default)]
pub(super) struct ScopeMessages {
    /// After `check`, `new` and `outside` have only the messages that are to be added.
    new: BTreeMap<MessageId, Numbered<PendingMessage>>,
    outside: Vec<Numbered<OutsideMessage>>,
    /// `None` until `check` has read it.
    pub(super) journal: Option<Journal>,
    pub(super) keys: Vec<StoredKey>,
    /// How many of the file's messages the store has already.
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
    /// The children whose states this import has overwritten.
    pub(super) replaced: BTreeSet<ChildId>,
}

/// A message, and how many of the scope's messages in the file are done once it is.
struct Numbered<T> {
    number: usize,
    message: T,
}

fn alarm(message: &PendingMessage) -> Option<(ChildId, String)> {
    Some((message.to().clone(), message.alarm()?.into()))
}

impl ScopeMessages {
    pub(super) fn push(&mut self, message: PendingMessage) {
        // An earlier release exports marks like other messages.
        if !is_mark(&message) {
            self.new.insert(message.id(), Numbered { number: 0, message });
        }
    }

    pub(super) fn push_outside(&mut self, message: OutsideMessage) {
        self.outside.push(Numbered { number: self.outside.len() + 1, message });
    }

    /// Returns where an earlier import of the same file was interrupted.
    pub(super) fn interrupted(&self) -> Option<Stage> {
        self.journal.as_ref()?.interrupted
    }

    /// Compares the file's messages with the store before anything is written, and refuses a risk that the operator has not chosen.
    pub(super) async fn check(
        &mut self,
        store: &Store,
        cluster: &str,
        scope: &str,
        choice: Option<ImportMessages>,
        file_hash: u64,
    ) -> Result<()> {
        let messages = store.messages(cluster, scope);
        let skips = choice == Some(ImportMessages::Skip);
        let refused = |why: String| Failure::new(Exit::Refused, format_args!("nothing was imported, because {why}"));

        for (number, numbered) in (self.outside.len() + 1..).zip(self.new.values_mut()) {
            numbered.number = number;
        }
        self.compare(Cursor::all(messages.clone())).await?;
        self.journal = Some(Journal::read(messages.clone(), file_hash).await?);

        if skips {
            self.new.clear();
            self.outside.clear();
        }
        self.compare_outside(&messages).await?;
        if let Some(Stage::Messages { done, .. }) = self.interrupted() {
            self.skip(done);
        }

        if choice.is_some() {
            return Ok(());
        }
        let count = self.count();
        let remedy = "--messages add or --messages skip";
        if self.has_changed || self.has_repeated_states && count > 0 {
            return Err(refused(format!(
                "the file does not show the scope {scope} at one moment, so durable messages may be lost or delivered twice. \
                 Export again, or accept that with {remedy}"
            )));
        }
        match self.interrupted() {
            None if count > 0 && store.scopes(cluster).await?.iter().any(|stored| stored == scope) => {
                Err(refused(format!(
                    "this store already has the scope {scope}, and may have delivered {count} of the file's durable messages before. \
                 Import into a new store, or stop all nodes and choose {remedy}"
                )))
            }
            // Messages from outside and their marks are written in separate transactions, so the last batch may have been written without
            // its mark.
            Some(Stage::Messages { .. }) if !self.outside.is_empty() && has_opted_in(&messages).await? => {
                Err(refused(format!(
                    "a node has run in the scope {scope} since this import was interrupted, and may have delivered up to {BATCH_MAX} \
                     of the remaining messages from outside. Those without a key would arrive twice. Stop all nodes and choose {remedy}"
                )))
            }
            _ => Ok(()),
        }
    }

    fn count(&self) -> usize {
        self.new.len() + self.outside.len()
    }

    /// Drops the messages that an interrupted import has done. The store lacks those that were delivered since.
    fn skip(&mut self, done: usize) {
        let count_before = self.count();
        self.new.retain(|_, numbered| numbered.number > done);
        self.outside.retain(|numbered| numbered.number > done);
        self.unchanged += count_before - self.count();
    }

    /// Records that the import has begun. This is its first write, because any other would make a repetition look like a second import.
    pub(super) async fn begin(&mut self) -> Result<()> {
        let count = self.count();
        let Some(journal) = &mut self.journal else { return Ok(()) };
        if count > 0 {
            journal.delete_others().await?;
            journal.record(Stage::States, Vec::new()).await?;
        }
        Ok(())
    }

    async fn compare(&mut self, mut stored: Cursor) -> std::result::Result<(), StoreError> {
        while let Some(message) = stored.next().await? {
            // A message that the store has is not written again, because a node may deliver it meanwhile.
            if self.new.remove(&message.id()).is_some() {
                self.unchanged += 1;
            } else {
                self.others += 1;
                if !self.new.is_empty()
                    && let Some(alarm) = alarm(&message)
                {
                    self.other_alarms.insert(alarm);
                }
            }
        }
        Ok(())
    }

    async fn compare_outside(&mut self, messages: &PendingMessages) -> std::result::Result<(), StoreError> {
        if self.outside.is_empty() {
            return Ok(());
        }
        // Messages from outside have no id, and one statement can send equal ones. So equal messages are counted.
        let mut stored = BTreeMap::<_, usize>::new();
        let mut page = messages.outside(None).await?;
        while !page.is_empty() {
            for message in &page {
                *stored.entry((message.to().clone(), message.to_bytes())).or_default() += 1;
            }
            page = messages.outside(page.last()).await?;
        }

        for numbered in std::mem::take(&mut self.outside) {
            match stored.get_mut(&(numbered.message.to().clone(), numbered.message.to_bytes())) {
                Some(count) if *count > 0 => {
                    *count -= 1;
                    self.unchanged += 1;
                }
                _ => self.outside.push(numbered),
            }
        }
        Ok(())
    }

    /// Warns of the stored keys of replaced states that the file lacks. They are kept, because their requests may have had other effects.
    async fn note_other_keys(&self, out: &Output, messages: &PendingMessages) -> std::result::Result<(), StoreError> {
        let Some(first) = self.replaced.iter().min_by_key(|id| id.as_bytes()) else { return Ok(()) };
        let Some(last) = self.replaced.iter().map(ChildId::as_bytes).max() else { return Ok(()) };

        let known = BTreeSet::from_iter(self.keys.iter().map(|key| (key.to(), key.to_bytes())));
        let is_other =
            |key: &&StoredKey| self.replaced.contains(key.to()) && !known.contains(&(key.to(), key.to_bytes()));
        let mut page = messages.keys_from(first).await?;
        let mut actors = BTreeSet::new();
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

    /// Adds the file's messages to the store. The tally must have the states that were left out, and no children yet.
    pub(super) async fn import(
        &mut self,
        out: &Output,
        messages: PendingMessages,
        scope: &str,
        tally: &mut Tally,
    ) -> Result<()> {
        self.note_other_keys(out, &messages).await?;

        let conflicts: BTreeSet<_> =
            tally.left_out.iter().filter(|entry| entry.scope == scope).map(|entry| entry.id.clone()).collect();
        // Keys and messages from outside are left out with their state. The stored state may lack the effect of their requests, or may have
        // it already.
        self.keys.retain(|key| !conflicts.contains(key.to()));
        self.outside.retain(|numbered| !conflicts.contains(numbered.message.to()));
        for numbered in std::mem::take(&mut self.new).into_values() {
            let message = &numbered.message;
            let why = if conflicts.contains(message.to()) {
                "a message is left out with its state, because the stored state may include its effect"
            } else if alarm(message).is_some_and(|alarm| self.other_alarms.contains(&alarm)) {
                "the store has another alarm of the same name: delete that one to import this one"
            } else {
                self.new.insert(message.id(), numbered);
                continue;
            };
            tally.left_out.push(LeftOut { scope: scope.into(), id: message.to().clone(), why });
        }

        let has_all_states = conflicts.is_empty();
        let count = self.count();
        if count > 0
            && let Some(journal) = &mut self.journal
        {
            journal.record(Stage::Messages { done: 0, has_all_states }, Vec::new()).await?;
        }

        // The list of the service's versions is stored as keys, but no operator would count it among them.
        let versions = self.keys.extract_if(.., |key| key.to().as_bytes() == RELEASES_ID.as_bytes());
        messages.put_keys(versions.collect()).await?;
        let keys = self.keys.len();
        let new_keys = messages.put_keys(std::mem::take(&mut self.keys)).await?;
        tally.keys += new_keys;
        tally.unchanged += keys - new_keys;

        Progress::new(out).begin(count, format_args!("messages of {scope}"));
        let written = self.write(&messages, has_all_states).await?;
        tally.messages += written;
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

    /// Writes the messages in the order of their numbers, and returns how many were new.
    async fn write(&mut self, messages: &PendingMessages, has_all_states: bool) -> Result<usize> {
        let Some(journal) = &mut self.journal else { return Ok(0) };
        let mut written = 0;
        for batch in self.outside.chunks(BATCH_MAX) {
            let done = batch.last().map_or(0, |numbered| numbered.number);
            messages.put_outside(batch.iter().map(|numbered| numbered.message.clone()).collect()).await?;
            journal.record(Stage::Messages { done, has_all_states }, Vec::new()).await?;
            written += batch.len();
        }
        let durable: Vec<_> = self.new.values().collect();
        for batch in durable.chunks(BATCH_MAX) {
            let done = batch.last().map_or(0, |numbered| numbered.number);
            let batch = batch.iter().map(|numbered| numbered.message.clone()).collect();
            written += journal.record(Stage::Messages { done, has_all_states }, batch).await?;
        }
        Ok(written)
    }

    /// Records that the whole import has ended.
    pub(super) async fn finish(self) -> Result<()> {
        if let Some(journal) = self.journal {
            journal.close().await?;
        }
        Ok(())
    }
}

/// Whether a node has ever opted in to messages from outside. It sends one to a kind that does not exist, so nothing is stored.
async fn has_opted_in(messages: &PendingMessages) -> Result<bool> {
    let probe = OutsideMessage::json("haulout:import", "probe", "probe", "{}").map_err(Failure::usage)?;
    Ok(!matches!(messages.send(probe).await, Err(SendError::NotOptedIn)))
}
