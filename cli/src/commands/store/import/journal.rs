//! The progress of an import in one scope, so that repeating the command continues it and adds no message twice.
//!
//! A store keeps no trace of a delivered message. So each batch of messages is written in one transaction with a *mark*: a durable
//! message that never becomes due, to a child that does not exist. Its id is the hash of the file, a step, and whether the scope had all
//! its states. Step 0 means that the import has begun, and step `n + 1` that the states and `n` of the file's messages are done. A
//! finished import deletes its marks.

use haulout::messages::{MessageId, PendingMessage, PendingMessages};
use haulout::{ChildId, StoreError};

const RECEIVER: &str = "haulout:import";
/// The first of January 9999 in microseconds, which is before the rows of tasks.
const DUE: u64 = 253_370_764_800_000_000;
/// With its mark, a batch is one transaction of [`PendingMessages::put`].
pub(super) const BATCH_MAX: usize = 255;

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

pub(super) struct Journal {
    messages: PendingMessages,
    file_hash: u64,
    /// Where an earlier import of the same file was interrupted.
    pub(super) interrupted: Option<Stage>,
    own_marks: Vec<MessageId>,
    /// Those of interrupted imports of other files.
    other_marks: Vec<MessageId>,
}

impl Journal {
    pub(super) async fn read(messages: PendingMessages, file_hash: u64) -> Result<Journal, StoreError> {
        let mut journal =
            Journal { messages, file_hash, interrupted: None, own_marks: Vec::new(), other_marks: Vec::new() };
        let receiver = receiver();
        let mut page = journal.messages.page(Some(&receiver), None).await?;
        while !page.is_empty() {
            for mark in &page {
                match stage_of(mark.id(), file_hash) {
                    Some(stage) => {
                        journal.interrupted = journal.interrupted.max(Some(stage));
                        journal.own_marks.push(mark.id());
                    }
                    None => journal.other_marks.push(mark.id()),
                }
            }
            page = journal.messages.page(Some(&receiver), page.last()).await?;
        }
        Ok(journal)
    }

    /// Deletes the marks of other files. This import may add the same messages, so theirs would no longer say which are missing.
    pub(super) async fn delete_others(&mut self) -> Result<(), StoreError> {
        self.messages.delete(std::mem::take(&mut self.other_marks)).await.map(drop)
    }

    /// Adds up to [`BATCH_MAX`] messages, and records the stage that is reached with them. Returns how many of them were new.
    pub(super) async fn record(&mut self, stage: Stage, mut batch: Vec<PendingMessage>) -> Result<usize, StoreError> {
        // An interrupted import may have recorded it.
        if Some(stage) <= self.interrupted {
            return self.messages.put(batch).await;
        }
        let mark = mark(self.file_hash, stage);
        self.own_marks.push(mark.id());
        batch.push(mark);
        let written = self.messages.put(batch).await?;
        Ok(written.saturating_sub(1))
    }

    /// The marks are deleted in the order of their ids, so the latest one stays if this is interrupted too.
    pub(super) async fn close(self) -> Result<(), StoreError> {
        self.messages.delete(self.own_marks).await.map(drop)
    }
}

fn receiver() -> ChildId {
    ChildId::new(RECEIVER).expect("it has 1 to 255 bytes")
}

fn mark(file_hash: u64, stage: Stage) -> PendingMessage {
    let (step, has_all_states) = match stage {
        Stage::States => (0, false),
        Stage::Messages { done, has_all_states } => (done as u64 + 1, has_all_states),
    };
    let mut id = [0_u8; 20];
    id[..8].copy_from_slice(&file_hash.to_be_bytes());
    id[8..16].copy_from_slice(&step.to_be_bytes());
    id[19] = has_all_states.into();
    // Format 1 of an export: the id, no alarm, the name, nil as the body, the due and the retry time, no attempts, no error and no spec.
    let fields = (1_u8, id, None::<()>, "unfinished import", &[0xc0_u8][..], DUE, DUE, 0_u32, None::<()>, None::<()>);
    let bytes = postcard::to_stdvec(&fields).unwrap_or_default();
    PendingMessage::from_bytes(receiver(), &bytes).expect("every release reads format 1")
}

/// Returns `None` for the mark of another file.
fn stage_of(id: MessageId, file_hash: u64) -> Option<Stage> {
    let id = id.to_string();
    let (step, has_all_states) = id.strip_prefix(&format!("{file_hash}-"))?.split_once('-')?;
    Some(match step.parse::<usize>().ok()? {
        0 => Stage::States,
        step => Stage::Messages { done: step - 1, has_all_states: has_all_states == "1" },
    })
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
        let ids = stages.map(|stage| mark(u64::MAX, stage).id());
        assert!(stages.is_sorted() && ids.is_sorted());
        assert_eq!(ids.map(|id| stage_of(id, u64::MAX)), stages.map(Some));
        assert_eq!(ids.map(|id| stage_of(id, 1)), [None; 4]);
    }
}
