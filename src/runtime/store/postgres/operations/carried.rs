//! Asks the store which messages of a batch of commits may travel in their wake calls. The SQL is in `sql/messages/commit.sql`.
//!
//! A receiver normally needs a transaction to fetch a message. The sender's wake call can bring it along instead, but only if no other
//! message is due for that receiver, or it would overtake that one. The commit's statement finds those messages, with the token and the
//! number of each receiver's slot, by which the receiver knows that it has not fetched since (A19).

use tokio_postgres::Row;

use super::message_queries::message_ids;
use crate::proto::store::messages::{Carried, Commit, Committed, MessageId, Outgoing};
use crate::proto::store::transactions::Result;
use crate::runtime::store::columns;
use crate::runtime::store::postgres::results::{get, malformed};
use crate::runtime::store::postgres::statement::{Parameter, ids, numbered};

/// The arguments of `carry_messages` for a batch.
pub(super) struct Carrying<'a> {
    sent_of: Vec<i64>,
    sends: Vec<(MessageId, &'a Outgoing)>,
    sent: Vec<Vec<u8>>,
    targets: Vec<&'a [u8]>,
    failed_of: Vec<i64>,
    failed: Vec<&'a [u8]>,
}

impl<'a> Carrying<'a> {
    /// Returns `None` if the function would have nothing to do.
    pub(super) fn of(commits: &'a [Commit]) -> Option<Self> {
        let (sent_of, sends) = numbered(commits, Commit::carriable);
        let (failed_of, failed) =
            numbered(commits, |commit| message_ids(commit.exchange.failures.iter().map(|(id, _)| id)));
        if sends.is_empty() && failed.is_empty() {
            return None;
        }
        let sent = sends.iter().map(|(id, _)| id.0.to_vec()).collect();
        let targets = ids(sends.iter().map(|(_, send)| &send.to));
        Some(Carrying { sent_of, sends, sent, targets, failed_of, failed })
    }

    pub(super) fn arguments(&self) -> [&dyn Parameter; 5] {
        [&self.sent_of, &self.sent, &self.targets, &self.failed_of, &self.failed]
    }

    /// Adds the result of the function, which has three numbers for each message, to the results of the commits.
    pub(super) fn read(&self, row: &Row, now: u64, results: &mut [Committed]) -> Result<()> {
        let numbers: Vec<i64> = get(row, "carry_messages")?;
        for found in numbers.chunks(3) {
            let &[position, token, number] = found else { return Err(malformed()) };
            let at = usize::try_from(position.saturating_sub(1)).map_err(|_| malformed())?;
            let (id, send) = self.sends.get(at).ok_or_else(malformed)?;
            let token = columns::token(token)?;
            let number = columns::counter(number, "the number of a slot")?;
            let commit = self.sent_of[at] as usize - 1;
            results[commit].carried.push(Carried::new(*id, send, now, token, number));
        }
        Ok(())
    }
}
