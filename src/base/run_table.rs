//! A map keyed by [`RunId`], stored as a sorted vector.
//!
//! Run ids only grow, so inserts are appends. It needs half the memory of a B-tree, whose nodes stay half full when keys only grow.

use crate::base::ids::RunId;

/// A map from runs to values. Removed entries leave empty rows, which are compacted when they are more than half of all rows.
#[derive(Debug)]
pub struct RunTable<T> {
    rows: Vec<(RunId, Option<T>)>,
    len: usize,
}

impl<T> Default for RunTable<T> {
    fn default() -> Self {
        RunTable { rows: Vec::new(), len: 0 }
    }
}

impl<T> RunTable<T> {
    /// The number of empty rows that is not worth compacting.
    const EMPTY_MIN: usize = 32;

    /// Returns the number of runs.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Inserts a run. This is fastest if it is later than all others.
    pub fn insert(&mut self, run: RunId, value: T) {
        let end = self.rows.len();
        let is_last = self.rows.last().is_none_or(|(last, _)| *last < run);
        let found = if is_last { Err(end) } else { self.find(run) };
        match found {
            Ok(row) => {
                let (_, slot) = &mut self.rows[row];
                if slot.is_none() {
                    self.len += 1;
                }
                *slot = Some(value);
            }
            Err(row) => {
                self.rows.insert(row, (run, Some(value)));
                self.len += 1;
            }
        }
    }

    /// Returns the value for a run.
    pub fn get(&self, run: RunId) -> Option<&T> {
        let row = self.find(run).ok()?;
        self.rows[row].1.as_ref()
    }

    /// Returns the value for a run, mutably.
    pub fn get_mut(&mut self, run: RunId) -> Option<&mut T> {
        let row = self.find(run).ok()?;
        self.rows[row].1.as_mut()
    }

    /// Removes a run.
    pub fn remove(&mut self, run: RunId) -> Option<T> {
        let row = self.find(run).ok()?;
        let removed = self.rows[row].1.take()?;
        self.len -= 1;
        if self.rows.len() > 2 * self.len + Self::EMPTY_MIN {
            self.rows.retain(|(_, value)| value.is_some());
            self.rows.shrink_to(2 * self.len);
        }
        Some(removed)
    }

    /// Iterates over the values, earliest run first.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.rows.iter().filter_map(|(_, value)| value.as_ref())
    }

    fn find(&self, run: RunId) -> Result<usize, usize> {
        // Runs that were started in a batch have consecutive ids, so the distance from the last one usually gives the row.
        let later = self.rows.last().and_then(|(last, _)| usize::try_from(last.0.checked_sub(run.0)?).ok());
        let guess = later.and_then(|later| (self.rows.len() - 1).checked_sub(later));
        if let Some(row) = guess.filter(|row| self.rows[*row].0 == run) {
            return Ok(row);
        }
        self.rows.binary_search_by_key(&run, |(run, _)| *run)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::base::hash::fmix64 as mix;

    /// Goal: the table is an ordered map with at most about twice as many rows as runs. Method: pseudo-random inserts, removals and
    /// updates, first growing and then shrinking, compared with a `BTreeMap`.
    #[test]
    fn runs_are_an_ordered_map_without_many_gaps() {
        let mut runs = RunTable::default();
        let mut model = BTreeMap::new();
        for step in 0..20_000u64 {
            let random = mix(step);
            let any = RunId(mix(random) % (step + 1));
            let is_growing = step < 10_000;
            if random.is_multiple_of(4) != is_growing {
                // Occasionally insert an earlier run.
                let run = if random % 64 < 8 { any } else { RunId(step) };
                runs.insert(run, step);
                model.insert(run, step);
            } else {
                assert_eq!(runs.remove(any), model.remove(&any));
            }
            assert_eq!(runs.get(any), model.get(&any));
            if let Some(value) = runs.get_mut(any) {
                *value += 1;
                *model.get_mut(&any).unwrap() += 1;
            }
            assert_eq!(runs.len(), model.len());
            assert!(runs.rows.len() <= 2 * runs.len() + RunTable::<u64>::EMPTY_MIN);
        }
        assert!(runs.values().eq(model.values()));
    }
}
