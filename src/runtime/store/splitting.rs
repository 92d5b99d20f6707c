//! Splits a batch of saves or commits that the database refuses for its data, so that only the guilty ones are rejected (W8).
//!
//! An index, a constraint or a trigger of the user can refuse a value, and a right that only rows need may be revoked while a node runs.
//!
//! - **W8** A batch that the database refuses for its data, or for rights on rows, is split until only the commits that cause the refusal
//!   are rejected. Otherwise a user's index or trigger would stall unrelated actors. A rejected commit with rows fails at once. Any other
//!   is repeated every 250 ms, and fails as in T3 and T5. A rejection does not count against the node (F1).

use std::borrow::Cow;

use super::saved_states::unexpected_answer;
use crate::error::StoreError;
use crate::proto::store::messages::{Commit, Committed};
use crate::proto::store::transactions::Result;
use crate::proto::store::{Answer, Operation};

/// A batch in progress. If a later part fails, the node repeats all, which changes nothing in the earlier ones.
pub(super) struct Splitting<'a> {
    batch: &'a Operation,
    /// The positions of the saves or commits in each part that is left. The last is next.
    parts: Vec<Vec<usize>>,
    results: Vec<Option<Committed>>,
    now: u64,
}

impl<'a> Splitting<'a> {
    /// Returns `None` unless the operation is a batch of saves or commits.
    pub(super) fn new(batch: &'a Operation) -> Option<Self> {
        let (count, parts) = match batch {
            Operation::Save(saves) => (saves.len(), vec![Vec::from_iter(0..saves.len())]),
            Operation::Commit(commits) => (commits.len(), first_parts(commits)),
            _ => return None,
        };
        Some(Splitting { batch, parts, results: vec![None; count], now: 0 })
    }

    pub(super) fn next_part(&self) -> Option<Cow<'a, Operation>> {
        let part = self.parts.last()?;
        if part.len() == self.results.len() {
            return Some(Cow::Borrowed(self.batch));
        }
        match self.batch {
            Operation::Save(saves) => Some(Cow::Owned(Operation::Save(select(saves, part)))),
            Operation::Commit(commits) => Some(Cow::Owned(Operation::Commit(select(commits, part)))),
            _ => None,
        }
    }

    /// Handles the result of that part. `is_for_data` says whether a value may have caused its error.
    pub(super) fn handle(&mut self, result: Result<Answer>, is_for_data: bool) -> Result<()> {
        let part = self.parts.pop().unwrap_or_default();
        match result {
            Ok(Answer::Saved(results)) => {
                for (at, result) in part.into_iter().zip(results) {
                    self.results[at] = Some(result.into());
                }
                Ok(())
            }
            Ok(Answer::Committed { now, results }) => {
                for (at, result) in part.into_iter().zip(results) {
                    self.results[at] = Some(result);
                }
                self.now = now;
                Ok(())
            }
            Ok(_) => Err(unexpected_answer()),
            Err(error @ StoreError::Permission(_)) => self.reject_rows(part, error),
            Err(error) if is_for_data => self.narrow(part, error),
            Err(error) => Err(error),
        }
    }

    /// Rejects the commits of a part that have rows, and tries the others again.
    fn reject_rows(&mut self, part: Vec<usize>, error: StoreError) -> Result<()> {
        let Operation::Commit(commits) = self.batch else { return Err(error) };
        let (with_rows, others): (Vec<_>, Vec<_>) = part.into_iter().partition(|at| has_rows(&commits[*at]));
        if with_rows.is_empty() {
            return Err(error);
        }
        for at in with_rows {
            self.results[at] = Some(Committed::rejected(error.clone()));
        }
        self.parts.push(others);
        Ok(())
    }

    /// Halves a part, or rejects its only save or commit.
    fn narrow(&mut self, mut part: Vec<usize>, error: StoreError) -> Result<()> {
        match part.len() {
            0 => return Err(error),
            1 => {
                self.results[part[0]] = Some(Committed::rejected(error));
                // An empty part shows that the rest of the store works, and reads the clock.
                self.parts.push(Vec::new());
            }
            count => {
                let second_half = part.split_off(count / 2);
                self.parts.push(second_half);
                self.parts.push(part);
            }
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Answer> {
        let results: Option<Vec<_>> = self.results.into_iter().collect();
        let results = results.ok_or_else(unexpected_answer)?;
        if matches!(self.batch, Operation::Commit(_)) {
            return Ok(Answer::Committed { now: self.now, results });
        }
        if results.iter().any(|result| result.rejection.is_some()) {
            return Ok(Answer::SavedOrRejected(results));
        }
        Ok(Answer::Saved(results.iter().map(|result| result.saved).collect()))
    }
}

/// Deleting keys can take seconds, so those commits get a transaction of their own. The others would keep their locks for as long.
fn first_parts(commits: &[Commit]) -> Vec<Vec<usize>> {
    let positions = 0..commits.len();
    let (with_deletes, others): (Vec<_>, Vec<_>) = positions.partition(|at| deletes_keys(&commits[*at]));
    if with_deletes.is_empty() {
        vec![others]
    } else if others.is_empty() {
        vec![with_deletes]
    } else {
        vec![with_deletes, others]
    }
}

fn select<T: Clone>(all: &[T], positions: &[usize]) -> Vec<T> {
    positions.iter().map(|at| all[*at].clone()).collect()
}

fn deletes_keys(commit: &Commit) -> bool {
    commit.exchange.changes.rows.as_ref().is_some_and(|rows| rows.key_deletion.is_some())
}

fn has_rows(commit: &Commit) -> bool {
    commit.exchange.changes.rows.is_some()
}
