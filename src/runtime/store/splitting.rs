//! W8: splits a batch of commits that the database refuses for its rows, so that only the guilty ones fail.
//!
//! An index, a constraint or a trigger of the user can refuse a value, and a role may lack the rights on the tables for rows.

use super::saved_states::unexpected_answer;
use crate::error::StoreError;
use crate::proto::store::Answer;
use crate::proto::store::messages::{Commit, Committed};
use crate::proto::store::transactions::Result;

/// A batch in progress. If a later part fails, the node repeats all, which changes nothing in the earlier ones.
pub(super) struct Splitting<'a> {
    commits: &'a [Commit],
    /// The positions of the commits in each part that is left. The last is next.
    parts: Vec<Vec<usize>>,
    results: Vec<Option<Committed>>,
    now: u64,
}

impl<'a> Splitting<'a> {
    /// Returns `None` if no commit has rows.
    pub(super) fn new(commits: &'a [Commit]) -> Option<Self> {
        if !commits.iter().any(has_rows) {
            return None;
        }
        // Deleting keys needs a later addition than rows do. The lack of that must not fail the rows of others.
        let (with_deletes, others): (Vec<_>, Vec<_>) = (0..commits.len()).partition(|at| deletes_keys(&commits[*at]));
        let mut parts = vec![with_deletes, others];
        parts.retain(|part| !part.is_empty());
        Some(Splitting { commits, parts, results: vec![None; commits.len()], now: 0 })
    }

    pub(super) fn next_part(&self) -> Option<Vec<Commit>> {
        Some(self.parts.last()?.iter().map(|at| self.commits[*at].clone()).collect())
    }

    /// Handles the result of that part. `is_for_data` says whether a value may have caused its error.
    pub(super) fn handle(&mut self, result: Result<Answer>, is_for_data: bool) -> Result<()> {
        let mut part = self.parts.pop().unwrap_or_default();
        let error = match result {
            Ok(Answer::Committed { now, results }) => {
                part.iter().zip(results).for_each(|(at, result)| self.results[*at] = Some(result));
                self.now = now;
                return Ok(());
            }
            Ok(_) => return Err(unexpected_answer()),
            Err(error) => error,
        };
        let is_forbidden = matches!(error, StoreError::Permission(_));
        if !(is_for_data || is_forbidden) || !part.iter().any(|at| has_rows(&self.commits[*at])) {
            return Err(error);
        } else if is_forbidden || part.len() == 1 {
            for at in part.extract_if(.., |at| has_rows(&self.commits[*at])) {
                self.results[at] = Some(Committed::rejected(error.clone()));
            }
        } else {
            self.parts.push(part.split_off(part.len() / 2));
        }
        // Even if it is empty, it shows that the rest of the store works, and reads the clock.
        self.parts.push(part);
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Answer> {
        let results = self.results.into_iter().collect::<Option<_>>().ok_or_else(unexpected_answer)?;
        Ok(Answer::Committed { now: self.now, results })
    }
}

fn deletes_keys(commit: &Commit) -> bool {
    commit.exchange.changes.rows.as_ref().is_some_and(|rows| rows.key_deletion.is_some())
}

fn has_rows(commit: &Commit) -> bool {
    commit.exchange.changes.rows.is_some()
}
