//! Merges rows from the store into the table, and handles the answers to writes.
//!
//! The store decides no conflicts. If it has another version of a child than the node names, it keeps that and returns its row. The node
//! merges the row like a record from a member, and journals the child if the store does not hold the winner. Its next write then removes
//! the loser (D1).
//!
//! - **D1** A write removes versions, and remembers them even if it never held them. It then stores the node's record if the child has no
//!   row and the version is new. Otherwise it returns its row, the node decides by R3, and its next write removes the loser. If a row keeps
//!   the record out, the removals that came with it are ignored too. Without this rule, a late write resurrects a child, or two updates
//!   that overtake each other remove it.
//!
//! The store leaves no trace of a record that it refuses, which is why a placeholder can't lose to an outdated row for good.

use super::Durability;
use crate::base::ordered::OrdMap;
use crate::error::StoreError;
use crate::proto::Dot;
use crate::proto::context::Context;
use crate::proto::crdt::ChildKey;
use crate::proto::scope::store_client::unexpected;
use crate::proto::store::{Answer, Difference, Row};

/// The result of merging a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Merged {
    /// The table reflects the row.
    Done,
    /// An open pull may bring the row's version. Nothing was changed.
    Later,
    /// The row exceeds a limit of this node.
    Refused,
}

/// Returns the store's logical clock and the differences by child, from the answer to a read or write.
pub(super) fn differences(answer: Answer) -> Result<(u64, OrdMap<ChildKey, Difference>), StoreError> {
    let Answer::Compared { top, differences } = answer else { return Err(unexpected()) };
    Ok((top, differences.into_iter().map(|difference| (difference.key.clone(), difference)).collect()))
}

impl Durability<'_> {
    /// Returns the version of a child that this node holds.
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
        let new = row.as_ref().map(|row| &row.record).filter(|record| !self.table.has_seen(record.dot)).cloned();
        // While a pull is open, the table ignores versions that the pull may bring. Such a row has to be merged afterwards.
        if new.as_ref().is_some_and(|record| self.table.desired().is_left_to_pull(record.dot)) {
            return Merged::Later;
        }

        // The order of the merge and the removal matters. If the row wins anyway, it goes first, so that the child sees an update and not a
        // terminate. Otherwise the removal goes first, or the row would lose to a version that has ended.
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
        if let Some(row) = &row {
            self.writer().combine_with_stored(cx, key, &row.record);
        }

        let held = self.held(key);
        // If this node's version has lost to the row, the store has to remember its removal too, or a late write could bring it back.
        let has_replaced_own = before.is_some() && before != held && before != ended;
        if held != stored || has_replaced_own {
            self.store.journal.mark(key, stored.into_iter().chain(before));
        }
        Merged::Done
    }

    /// Removes the version `ended`, which the store has removed, if this node still holds it.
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
                // The store has recorded this node as the runner, so the temporary child may start.
                None if sent.runs_here => {
                    let is_waiting = self.store.journal.note_runner(key, sent.held);
                    if is_waiting {
                        self.runner().continue_start(cx, key);
                    }
                }
                None => {}
                Some(Difference { row: Some(row), .. }) if Some(row.record.dot) == sent.held => {
                    // The row has the version that was sent, and is still reported. Either another node is the runner of this temporary
                    // child, or the back end has read the row after its write and found a version that another node has stored since. In
                    // that case the write is repeated.
                    let is_taken = sent.runs_here && row.runner.is_some_and(|runner| runner != self.table.me());
                    if is_taken && self.held(key) == sent.held {
                        self.runner().end_temporary(cx, key);
                    } else {
                        self.store.journal.retry(sent);
                    }
                }
                // The store holds something else. After the merge the child is written again, until both agree.
                Some(Difference { row, is_over, .. }) => {
                    let ended = if is_over { sent.held } else { None };
                    match self.merge_row(cx, key, row, ended) {
                        Merged::Done => self.store.journal.retry(sent),
                        Merged::Later => {
                            self.store.journal.retry(sent);
                            self.store.journal.channel.pause(cx.now());
                        }
                        // This node can't hold the row, so another write would only get the same answer.
                        Merged::Refused => {}
                    }
                }
            }
        }
    }
}
