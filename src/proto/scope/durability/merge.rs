//! Merges rows from the store into the table, and handles the answers to writes.

use super::Durability;
use crate::error::StoreError;
use crate::proto::Dot;
use crate::proto::base::ordered::OrdMap;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::unexpected;
use crate::proto::store::{Answer, Difference, Row};

/// The result of merging a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Merged {
    Done,
    /// An open pull may bring the row's version. Nothing was changed.
    Later,
    /// The row exceeds a limit of this node.
    Refused,
}

/// Takes the answer to a read or write apart.
pub(super) fn differences(answer: Answer) -> Result<(u64, OrdMap<ChildKey, Difference>), StoreError> {
    let Answer::Compared { top, differences } = answer else { return Err(unexpected()) };
    Ok((top, differences.into_iter().map(|difference| (difference.key.clone(), difference)).collect()))
}

impl Durability<'_> {
    pub(super) fn held(&self, key: &ChildKey) -> Option<Dot> {
        self.table.record(key).map(|record| record.dot)
    }

    /// Merges the row of a child, and drops the version `ended`, which the store has seen and does not hold (D2). If the store then lacks
    /// something, the child goes into the journal.
    pub(super) fn merge_row(
        &mut self,
        cx: &mut Context,
        key: &ChildKey,
        row: Option<Row>,
        ended: Option<Dot>,
    ) -> Merged {
        let before = self.held(key);
        let stored = row.as_ref().map(|row| row.record.dot);
        let new = row.map(|row| row.record).filter(|record| !self.table.has_seen(record.dot));
        // The table ignores such a version during the pull, so the row has to be merged afterwards.
        if new.as_ref().is_some_and(|record| self.table.desired().is_left_to_pull(record.dot)) {
            return Merged::Later;
        }

        // If the row wins anyway, it goes first, so that the child sees an update and not a terminate.
        let row_wins = match (&new, self.table.record(key)) {
            (Some(new), Some(own)) => new.over == Some(own.dot) || (new.birth, new.dot) > (own.birth, own.dot),
            _ => false,
        };
        if !row_wins {
            self.drop_ended(cx, key, ended);
        }
        if let Some(record) = new {
            let is_accepted = self.writer().merge(cx, key, record);
            if !is_accepted {
                return Merged::Refused;
            }
        }
        self.drop_ended(cx, key, ended);

        let held = self.held(key);
        let has_replaced_own = before.is_some() && before != held && before != ended;
        if held != stored || has_replaced_own {
            self.store.journal.mark(key, stored.into_iter().chain(before));
        }
        Merged::Done
    }

    pub(super) fn drop_ended(&mut self, cx: &mut Context, key: &ChildKey, ended: Option<Dot>) {
        if let Some(ended) = ended
            && self.held(key) == Some(ended)
        {
            self.writer().merge_indirect_removal(cx, key, ended);
        }
    }

    /// Confirms the children of a write that the store holds as they were sent, and queues the others again.
    pub(super) fn handle_written(&mut self, cx: &mut Context, result: Result<Answer, StoreError>) {
        let all = self.store.journal.take_sent();
        let Some((_, (top, mut differences))) = self.store.journal.channel.finish(cx, result.and_then(differences))
        else {
            for sent in all {
                self.store.journal.retry(sent);
            }
            return;
        };
        self.table.replicas().desired.note_top(top);

        for sent in all {
            let key = &sent.key.clone();
            match differences.remove(key) {
                None if sent.runs_here => {
                    let is_waiting = self.store.journal.note_runner(key, sent.held);
                    if is_waiting {
                        self.runner().resume(cx, key);
                    }
                }
                None => {}
                Some(Difference { row: Some(row), .. }) if Some(row.record.dot) == sent.held => {
                    // A back end may read the row after its write, and then finds a version that another node has stored since.
                    let is_taken = sent.runs_here && row.runner.is_some_and(|runner| runner != self.table.me());
                    if is_taken && self.held(key) == sent.held {
                        self.runner().end_temporary(cx, key);
                    } else {
                        self.store.journal.retry(sent);
                    }
                }
                Some(Difference { row, is_over, .. }) => {
                    let ended = if is_over { sent.held } else { None };
                    match self.merge_row(cx, key, row, ended) {
                        Merged::Done => self.store.journal.retry(sent),
                        Merged::Later => {
                            self.store.journal.retry(sent);
                            self.store.journal.channel.pause(cx.now());
                        }
                        Merged::Refused => {}
                    }
                }
            }
        }
    }
}
