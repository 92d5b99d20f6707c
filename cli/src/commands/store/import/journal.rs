//! The progress of an import in one scope, so that repeating the command continues it and adds no message twice.
//!
//! A store keeps no trace of a delivered message. So each batch of messages is written in one transaction with a *mark*: a durable
//! message that never becomes due, to a child that does not exist. Its id is the hash of the file, a step, and whether the scope had all
//! its states. Step 0 means that the import has begun, and step `n + 1` that the states and `n` of the file's messages are done. A
//! finished import deletes its marks.
//!
//! An import that overwrites also has marks with [fingerprints](super::fingerprints). Their ids end in their number plus 2.

use std::collections::BTreeMap;

use haulout::messages::{MessageId, PendingMessage, PendingMessages};
use haulout::{ChildId, StoreError};

const RECEIVER: &str = "haulout:import";
/// The first of January 9999 in microseconds, which is before the rows of tasks.
const DUE: u64 = 253_370_764_800_000_000;
/// The body of a mark that needs none, in MessagePack.
const NIL: &[u8] = &[0xc0];
/// With its mark, a batch is one transaction of [`PendingMessages::put`].
pub(super) const BATCH_MAX: usize = 255;

/// The last part of the id of the first mark with fingerprints.
const FIRST_FINGERPRINTS: u32 = 2;

pub(in crate::commands::store) fn is_mark(message: &PendingMessage) -> bool {
    message.to().as_bytes() == RECEIVER.as_bytes()
}

/// How far an import has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    States,
    Messages {
        /// How many of the file's messages are done. Those from outside come first.
        done: usize,
        /// Whether no state was left out.
        has_all_states: bool,
    },
}

impl Stage {
    /// Returns the second and the third part of its mark's id.
    fn to_parts(self) -> (u64, u32) {
        match self {
            Stage::States => (0, 0),
            Stage::Messages { done, has_all_states } => (done as u64 + 1, has_all_states.into()),
        }
    }

    fn from_parts(step: u64, last: u32) -> Stage {
        match step.checked_sub(1) {
            None => Stage::States,
            Some(done) => Stage::Messages { done: done as usize, has_all_states: last == 1 },
        }
    }
}

pub(super) struct Journal {
    messages: PendingMessages,
    file_hash: u64,
    /// Where an earlier import of the same file was interrupted.
    pub(super) interrupted: Option<Stage>,
    /// The lists of fingerprints that the interrupted import has recorded, by their number.
    pub(super) fingerprints: BTreeMap<u32, Vec<u64>>,
    own_marks: Vec<MessageId>,
    /// The marks of interrupted imports of other files.
    other_marks: Vec<MessageId>,
}

impl Journal {
    pub(super) async fn read(messages: PendingMessages, file_hash: u64) -> Result<Journal, StoreError> {
        let mut journal = Journal {
            messages,
            file_hash,
            interrupted: None,
            fingerprints: BTreeMap::new(),
            own_marks: Vec::new(),
            other_marks: Vec::new(),
        };
        let receiver = receiver();
        let mut page = journal.messages.page(Some(&receiver), None).await?;
        while !page.is_empty() {
            for mark in &page {
                journal.add(mark);
            }
            page = journal.messages.page(Some(&receiver), page.last()).await?;
        }
        Ok(journal)
    }

    fn add(&mut self, mark: &PendingMessage) {
        let Some((step, last)) = parts_of(mark.id(), self.file_hash) else {
            self.other_marks.push(mark.id());
            return;
        };
        self.own_marks.push(mark.id());
        if last >= FIRST_FINGERPRINTS {
            self.fingerprints.insert(last - FIRST_FINGERPRINTS, mark.decode().unwrap_or_default());
        } else {
            self.interrupted = self.interrupted.max(Some(Stage::from_parts(step, last)));
        }
    }

    /// Records the list with this number. It must fit into a message.
    pub(super) async fn record_fingerprints(&mut self, number: u32, list: &[u64]) -> Result<(), StoreError> {
        let body = rmp_serde::to_vec(list).unwrap_or_default();
        let mark = mark(self.file_hash, 0, FIRST_FINGERPRINTS + number, &body);
        let id = mark.id();
        self.messages.put(vec![mark]).await?;
        self.own_marks.push(id);
        Ok(())
    }

    /// Deletes the marks of other files. This import may add the same messages, so theirs would no longer say which are missing.
    pub(super) async fn delete_others(&mut self) -> Result<(), StoreError> {
        self.messages.delete(std::mem::take(&mut self.other_marks)).await?;
        Ok(())
    }

    /// Adds up to [`BATCH_MAX`] messages, and records the stage that is reached with them. Returns how many of them were new.
    pub(super) async fn record(&mut self, stage: Stage, mut batch: Vec<PendingMessage>) -> Result<usize, StoreError> {
        // An interrupted import may have recorded this stage already.
        if Some(stage) <= self.interrupted {
            return self.messages.put(batch).await;
        }
        let (step, last) = stage.to_parts();
        let mark = mark(self.file_hash, step, last, NIL);
        self.own_marks.push(mark.id());
        batch.push(mark);
        let written = self.messages.put(batch).await?;
        Ok(written.saturating_sub(1))
    }

    /// The marks are deleted in the order of their ids, so the latest one stays if this is interrupted too.
    pub(super) async fn close(self) -> Result<(), StoreError> {
        self.messages.delete(self.own_marks).await?;
        Ok(())
    }
}

fn receiver() -> ChildId {
    ChildId::new(RECEIVER).expect("it has 1 to 255 bytes")
}

fn mark(file_hash: u64, step: u64, last: u32, body: &[u8]) -> PendingMessage {
    let mut id = [0_u8; 20];
    id[..8].copy_from_slice(&file_hash.to_be_bytes());
    id[8..16].copy_from_slice(&step.to_be_bytes());
    id[16..].copy_from_slice(&last.to_be_bytes());
    // Format 1 of an export: the id, no alarm, the name, the body, the due and the retry time, no attempts, no error and no spec.
    let fields = (1_u8, id, None::<()>, "unfinished import", body, DUE, DUE, 0_u32, None::<()>, None::<()>);
    let bytes = postcard::to_vec(&fields).unwrap_or_default();
    PendingMessage::from_bytes(receiver(), &bytes).expect("every release reads format 1")
}

/// Returns the second and the third part of a mark's id, or `None` for the mark of another file.
fn parts_of(id: MessageId, file_hash: u64) -> Option<(u64, u32)> {
    let id = id.to_string();
    let (step, last) = id.strip_prefix(&format!("{file_hash}-"))?.split_once('-')?;
    Some((step.parse().ok()?, last.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_sort_like_their_stages_and_belong_to_one_file() {
        let stages = [
            Stage::States,
            Stage::Messages { done: 0, has_all_states: false },
            Stage::Messages { done: 0, has_all_states: true },
            Stage::Messages { done: 300, has_all_states: false },
        ];
        let ids = stages.map(Stage::to_parts).map(|(step, last)| mark(u64::MAX, step, last, NIL).id());
        assert!(stages.is_sorted() && ids.is_sorted());
        for (stage, id) in stages.into_iter().zip(ids) {
            let (step, last) = parts_of(id, u64::MAX).unwrap();
            assert_eq!(Stage::from_parts(step, last), stage);
            assert_eq!(parts_of(id, 1), None);
        }
    }
}
